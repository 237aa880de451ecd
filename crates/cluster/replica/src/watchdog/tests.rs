use super::*;
use crate::clock::{Prior, Reading};
use crate::finality::testing::genesis;
use kanjo_types::membership::MemberKind;

const BOOT: u64 = 1_800_000_000_000;

/// Member 0 of three, whose peers' behaviour a test sets.
struct Member {
    watchdog: Watchdog,
    clock: LedgerClock,
    membership: Membership,
    raft: RaftStatus,
    now_ms: u64,
    acknowledged_ms: u64,
    next_final: u64,
    unpersisted: Option<u64>,
    /// The flush that execution waits for.
    flushing: Option<u64>,
    is_transferring: bool,
    /// The time since which the sentinel has not answered.
    sentinel_hangs_since_ms: Option<u64>,
    peer_delays_ms: [u64; 3],
    /// The peers that are running.
    up: Vec<u16>,
    /// The peers' clock error, signing ability and leadership; `None` while they are silent.
    peers: Option<(u64, bool, Result<u64, NotReady>)>,
}

impl Member {
    fn new(role: Role) -> Self {
        let raft = RaftStatus {
            role,
            term: 1,
            leader: Some(u16::from(role != Role::Leader)),
            last_log: Some(9),
            committed: Some(9),
            voters: vec![BTreeSet::from([0, 1, 2])],
            learners: BTreeSet::new(),
            progress: BTreeMap::new(),
            stopped: None,
        };
        Self {
            watchdog: Watchdog::default(),
            clock: LedgerClock::start(Reading { wall_ms: BOOT, monotonic_ms: 0 }, Prior::None),
            membership: Membership::from_genesis(&genesis(&[MemberKind::Executor; 3])),
            raft,
            now_ms: 0,
            acknowledged_ms: 0,
            next_final: 10,
            unpersisted: None,
            flushing: None,
            is_transferring: false,
            sentinel_hangs_since_ms: None,
            peer_delays_ms: [0; 3],
            up: vec![1],
            peers: Some((0, true, Ok(10))),
        }
    }

    /// Runs for `time_ms`, and returns the last decision.
    fn run(&mut self, time_ms: u64) -> Decision {
        let mut decision = None;
        for _ in 0..time_ms / 100 {
            self.now_ms += 100;
            self.clock.observe(Reading { wall_ms: BOOT + self.now_ms, monotonic_ms: self.now_ms });
            if let Some((error_ms, can_sign, leadership)) = self.peers {
                let time_ms = BOOT + self.now_ms + error_ms;
                let clock =
                    ClockReport { ledger_ms: time_ms, wall_ms: time_ms, is_confirmed: false };
                let report = PeerReport {
                    clock,
                    can_sign,
                    is_behind: false,
                    is_disk_low: false,
                    builds_snapshot: false,
                    disk_delays_ms: self.peer_delays_ms,
                    leadership,
                };
                for peer in &self.up {
                    self.watchdog.receive(&mut self.clock, *peer, self.now_ms, report);
                }
                self.acknowledged_ms = self.now_ms;
            }
            let seen = Observation {
                me: 0,
                raft: &self.raft,
                quorum_silence: Some(Duration::from_millis(self.now_ms - self.acknowledged_ms)),
                quorum_timeout: Duration::from_millis(1_500),
                membership: &self.membership,
                next_final: self.next_final,
                unpersisted: self.unpersisted,
                flushing: self.flushing,
                waits_for_flush: self.flushing.is_some(),
                signing_seen_at: Duration::from_millis(
                    self.sentinel_hangs_since_ms.unwrap_or(self.now_ms),
                ),
                is_transferring: self.is_transferring,
                last_block_ms: 0,
                has_uncommitted: false,
                can_sign: true,
            };
            decision = Some(self.watchdog.tick(&mut self.clock, &seen));
        }
        decision.unwrap()
    }

    fn not_ready(&self) -> Option<NotReady> {
        self.watchdog.not_ready(self.now_ms).map(|(reason, _)| reason)
    }
}

const CARRY_ON: Decision = Decision { step_down: None, may_campaign: true };

#[test]
fn an_idle_member_stays_ready_until_it_is_cut_off_or_suspended() {
    for role in [Role::Leader, Role::Follower] {
        let mut member = Member::new(role);
        assert_eq!(member.not_ready(), Some(NotReady::NoLeader));
        assert_eq!((member.run(60_000), member.not_ready()), (CARRY_ON, None));
        assert!(member.watchdog.not_ready(member.now_ms + STALENESS_MAX_MS + 1).is_some());
        member.peers = None;
        assert_eq!(member.run(1_500).step_down, None);
        assert!(member.watchdog.report(&member.clock, 10).leadership.is_err());
        let expected = (role == Role::Leader).then_some(StepDown::QuorumLost);
        assert_eq!(member.run(100).step_down, expected);
        member.raft.role = Role::Follower;
        member.run(2_100);
        assert_eq!(member.not_ready(), Some(NotReady::NoLeader));
    }
}

#[test]
fn a_follower_is_ready_only_once_it_has_what_its_leader_had() {
    let mut member = Member::new(Role::Follower);
    member.peers = Some((0, true, Ok(500)));
    member.run(3_000);
    assert_eq!(member.not_ready(), Some(NotReady::CatchingUp));
    // Under load it is always slightly behind.
    for height in 500..600 {
        (member.peers, member.next_final) = (Some((0, true, Ok(height + 5))), height);
        member.run(100);
        assert_eq!(member.not_ready(), None);
    }
    member.peers = Some((0, true, Err(NotReady::Stalled)));
    member.run(2_100);
    assert_eq!(member.not_ready(), Some(NotReady::Stalled));
    (member.peers, member.raft.leader) = (Some((0, true, Ok(0))), Some(2));
    member.run(100);
    member.run(5_000);
    assert_eq!(member.not_ready(), Some(NotReady::NoLeader), "only the leader's word counts");
}

#[test]
fn a_leader_is_ready_only_while_it_can_finalise_blocks() {
    let mut member = Member::new(Role::Leader);
    member.next_final = 9;
    member.run(1_000);
    assert_eq!(member.not_ready(), Some(NotReady::CatchingUp));
    member.next_final = 10;
    member.run(100);
    assert_eq!(member.watchdog.report(&member.clock, 10).leadership, Ok(10));
    member.raft.last_log = Some(10);
    assert_eq!((member.run(6_000), member.not_ready()), (CARRY_ON, Some(NotReady::Stalled)));
    (member.next_final, member.peers) = (11, Some((0, false, Ok(0))));
    member.run(100);
    assert_eq!(member.not_ready(), Some(NotReady::NoCertificateQuorum));
}

#[test]
fn a_leader_whose_time_is_disputed_steps_down_and_does_not_campaign() {
    let mut member = Member::new(Role::Leader);
    member.peers = Some((60_000, true, Ok(0)));
    let step_down = Some(StepDown::Clock(ClockProblem::NoMajority));
    assert_eq!(member.run(2_000), Decision { step_down, may_campaign: false });
    member.raft.role = Role::Follower;
    member.run(5_000);
    assert_eq!(member.not_ready(), Some(NotReady::Clock(ClockProblem::NoMajority)));
    member.peers = Some((0, true, Ok(0)));
    assert_eq!(member.run(100), CARRY_ON);
}

#[test]
fn a_leader_whose_disk_stalls_steps_down_if_the_others_can_go_on() {
    let mut member = Member::new(Role::Leader);
    member.unpersisted = Some(5);
    assert_eq!(member.run(2 * DISK_STALL_MS), CARRY_ON, "member 2 is down");
    member.up.push(2);
    let step_down = Some(StepDown::DiskStalled);
    assert_eq!(member.run(100), Decision { step_down, may_campaign: false });
    assert!(!member.watchdog.report(&member.clock, 0).can_sign, "no leader yields to it");
    for height in 6..9 {
        member.unpersisted = Some(height);
        assert_eq!(member.run(DISK_STALL_MS), CARRY_ON, "the disk is only slow");
    }
}

#[test]
fn a_leader_waits_for_its_flush_unless_the_others_flush_much_faster() {
    let mut member = Member::new(Role::Leader);
    (member.up, member.peer_delays_ms, member.flushing) = (vec![1, 2], [0, 4_000, 0], Some(1));
    assert_eq!(member.run(12_000), CARRY_ON);
    assert!(member.watchdog.report(&member.clock, 0).can_sign, "backpressure is not failure");
    assert_eq!(member.run(200).step_down, Some(StepDown::DiskStalled));
    member.flushing = Some(2);
    assert_eq!(member.run(100), CARRY_ON);
    assert_eq!(member.watchdog.report(&member.clock, 0).disk_delays_ms, [0, 12_200, 100]);
}

#[test]
fn a_leader_waits_for_its_sentinel_unless_the_others_sign_much_faster() {
    let mut member = Member::new(Role::Leader);
    (member.up, member.peer_delays_ms) = (vec![1, 2], [0, 0, 1_000]);
    member.sentinel_hangs_since_ms = Some(0);
    assert_eq!(member.run(3_000), CARRY_ON);
    assert_eq!(member.run(200).step_down, Some(StepDown::DiskStalled));
    member.peer_delays_ms = [0, 0, 2_000];
    assert_eq!(member.run(100), CARRY_ON);
}

#[test]
fn a_leader_stays_ready_while_a_large_block_crosses_a_slow_link() {
    let mut member = Member::new(Role::Leader);
    member.run(1_000);
    (member.raft.last_log, member.is_transferring) = (Some(10), true);
    assert_eq!((member.run(60_000), member.not_ready()), (CARRY_ON, None));
    member.raft.committed = Some(10);
    assert_eq!((member.run(6_000), member.not_ready()), (CARRY_ON, Some(NotReady::Stalled)));
}

#[test]
fn a_member_with_a_future_block_does_not_lead_until_that_is_replaced() {
    let mut member = Member::new(Role::Leader);
    member.raft.last_log = Some(10);
    let examined = [(); 3].map(|()| member.watchdog.should_examine_log(&member.raft));
    assert_eq!(examined, [false, true, false]);
    member.watchdog.set_uncommitted(Some((10, BOOT + 3_600_000)));
    let step_down = Some(StepDown::FutureBlock);
    assert_eq!(member.run(100), Decision { step_down, may_campaign: false });
    (member.raft.role, member.raft.committed) = (Role::Follower, Some(10));
    assert_eq!(member.run(100), CARRY_ON);
}
