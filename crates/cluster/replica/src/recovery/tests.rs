use super::*;
use kanjo_consensus::participation::LogPosition;
use kanjo_types::block::Vote;
use kanjo_types::signature::{KeyKind, SecretKey};
use kanjo_types::{Certificate, Hash};
use proptest::prelude::*;

const LATE: Duration = CHECK_WINDOW;

fn key(seed: u8) -> SecretKey {
    SecretKey::from_seed(KeyKind::Ed25519, [seed; 32]).unwrap()
}

/// Returns a member of `voters` with a log up to `height` in `term`, all of which it voted for.
fn local(voters: u16, term: u64, height: u64) -> LocalState {
    let last = LogPosition { term, height };
    LocalState {
        log: HardState { term, last, durable: last },
        sentinel: SentinelMarks { voted: (height > 0).then_some(height), proposed_term: 0 },
        voters: vec![(0..voters).collect()],
        is_leader: false,
        persisted_to: height,
    }
}

/// Starts member 0.
fn start(stored: Option<Watermark>, is_copy: bool, local: &LocalState) -> Recovery {
    let PublicKey::Ed25519(vote_key) = key(1).public() else { unreachable!() };
    Recovery::new(Identity { number: 0, vote_key, secret: Hash([5; 32]) }, stored, is_copy, local)
}

/// Runs two rounds, between which the peers store the incarnation of member 0.
fn announce(recovery: &mut Recovery, local: &LocalState, reports: &mut Reports) {
    recovery.step(local, reports, LATE);
    assert_eq!(recovery.participation(), Participation::Suspended, "no peer has stored it yet");
    for report in reports.values_mut() {
        report.incarnations = recovery.watermark().incarnations.clone();
    }
    recovery.step(local, reports, LATE);
}

fn intact(local: &LocalState) -> Report {
    Report { is_intact: true, ..wiped(local) }
}

fn wiped(local: &LocalState) -> Report {
    start(None, false, local).report(local, None)
}

fn watermark(term: u64, height: u64) -> Watermark {
    Watermark { term, height, voted: Some(height), ..Watermark::default() }
}

#[test]
fn the_loss_of_each_part_of_the_state_is_detected() {
    let loss = |stored, is_copy, change: fn(&mut LocalState)| {
        let mut local = local(3, 4, 20);
        change(&mut local);
        let recovery = start(stored, is_copy, &local);
        let loss = recovery.watermark().loss;
        assert_eq!(recovery.participation() == Participation::Suspended, loss.is_some());
        loss
    };
    let stored = || Some(watermark(3, 15));
    assert_eq!(loss(stored(), false, |_| {}), None);
    assert_eq!(loss(None, false, |_| {}), Some(Loss::NoState));
    assert_eq!(loss(stored(), true, |_| {}), Some(Loss::Copied));
    let term = |found, expected| Some(Loss::TermBehind { found, expected });
    assert_eq!(loss(stored(), false, |it| it.log.term = 0), term(0, 4));
    assert_eq!(loss(stored(), false, |it| it.sentinel.proposed_term = 5), term(4, 5));
    assert_eq!(loss(Some(watermark(6, 15)), false, |_| {}), term(4, 6));
    let log = |found, expected| Some(Loss::LogBehind { found, expected });
    assert_eq!(loss(stored(), false, |it| it.log.last.height = 19), log(19, 20));
    assert_eq!(loss(stored(), false, |it| *it = local(3, 4, 9)), log(9, 15));
    let forgotten = Some(Loss::ForgottenVote { height: 15 });
    assert_eq!(loss(stored(), false, |it| it.sentinel.voted = None), forgotten);
    assert_eq!(loss(stored(), false, |it| it.sentinel.voted = Some(14)), forgotten);
    let unfinished = Some(Watermark { loss: Some(Loss::Copied), ..watermark(3, 15) });
    assert_eq!(loss(unfinished, false, |_| {}), Some(Loss::Copied), "a restart does not clear it");
}

#[test]
fn a_wiped_member_waits_for_both_others_and_then_for_a_durable_log() {
    let (blank, stale, newest) = (local(3, 0, 0), local(3, 1, 5), local(3, 2, 9));
    let mut recovery = start(None, false, &blank);
    recovery.step(&blank, &[(1, intact(&stale))].into(), LATE);
    let waiting = Waiting::IntactVoters { count: 1, among: [2].into() };
    assert_eq!(recovery.progress(), Some((Loss::NoState, waiting)));
    recovery.step(&blank, &[(1, intact(&stale)), (2, wiped(&newest))].into(), LATE);
    assert_eq!(recovery.participation(), Participation::Suspended);

    let mut reports = [(1, intact(&stale)), (2, intact(&newest))].into();
    announce(&mut recovery, &blank, &mut reports);
    assert_eq!(recovery.participation(), Participation::CatchingUp(newest.log.last));
    assert_eq!((recovery.term_floor(), recovery.watermark().votes_from), (2, 5));
    let mut unsynced = newest.clone();
    unsynced.log.durable.height = 8;
    recovery.step(&unsynced, &reports, LATE);
    assert_eq!(recovery.progress(), Some((Loss::NoState, Waiting::Log(9))));
    recovery.step(&newest, &reports, LATE);
    assert_eq!(recovery.participation(), Participation::Full);
    assert_eq!(start(Some(recovery.watermark().clone()), false, &newest).progress(), None);
}

#[test]
fn the_leader_must_answer_unless_every_voter_does() {
    let (blank, other) = (local(5, 0, 0), local(5, 2, 9));
    let mut reports: Reports = (1..4).map(|number| (number, intact(&other))).collect();
    let mut recovery = start(None, false, &blank);
    recovery.step(&blank, &reports, LATE);
    assert_eq!(recovery.progress(), Some((Loss::NoState, Waiting::LeaderOr([4].into()))));
    reports.get_mut(&1).unwrap().is_leader = true;
    announce(&mut recovery, &blank, &mut reports);
    assert_eq!(recovery.participation(), Participation::CatchingUp(other.log.last));
}

#[test]
fn the_voters_of_the_newest_log_count_and_not_those_of_the_genesis() {
    let (blank, old) = (local(3, 0, 0), local(3, 1, 5));
    let voters = vec![[0, 1, 2].into(), [0, 3, 4].into()];
    let joint = LocalState { voters, is_leader: true, ..local(3, 2, 9) };
    let mut recovery = start(None, false, &blank);
    recovery.step(&blank, &[(1, intact(&old)), (2, intact(&joint))].into(), LATE);
    let waiting = Waiting::IntactVoters { count: 2, among: [3, 4].into() };
    assert_eq!(recovery.progress(), Some((Loss::NoState, waiting)));
}

#[test]
fn founding_takes_a_request_and_every_member_blank() {
    let blank = local(3, 0, 0);
    let all: Reports = [(1, wiped(&blank)), (2, wiped(&blank))].into();
    let found = |local: &LocalState, reports: &Reports| {
        let mut recovery = start(None, false, local);
        (recovery.request(OperatorRequest::Found, local, reports, 0), recovery.participation())
    };
    let mut recovery = start(None, false, &blank);
    recovery.step(&blank, &all, LATE);
    assert_eq!(recovery.progress(), Some((Loss::NoState, Waiting::Founding)));

    let waiting =
        |members: &[u16]| Answer::Waiting(Waiting::Answers(members.iter().copied().collect()));
    let refused = (Answer::Refused(Refusal::AlreadyFounded), Participation::Suspended);
    assert_eq!(
        found(&blank, &[(1, wiped(&blank))].into()),
        (waiting(&[2]), Participation::Suspended)
    );
    assert_eq!(found(&blank, &[(1, wiped(&blank)), (2, wiped(&local(3, 1, 1)))].into()), refused);
    let signed = SentinelMarks { voted: Some(0), proposed_term: 0 };
    assert_eq!(found(&LocalState { sentinel: signed, ..blank.clone() }, &all), refused);
    assert_eq!(found(&blank, &all), (waiting(&[1, 2]), Participation::Full));

    let founder = Report { is_founder: true, ..intact(&blank) };
    recovery.step(&blank, &[(1, founder.clone())].into(), LATE);
    assert_eq!(recovery.participation(), Participation::Suspended, "member 2 may have a history");
    recovery.step(&blank, &[(1, founder), (2, wiped(&blank))].into(), LATE);
    assert_eq!(recovery.participation(), Participation::Full);
}

#[test]
fn the_override_continues_from_the_newest_log_that_answers() {
    let force = |local: &LocalState, mut reports: Reports| {
        let mut recovery = start(None, false, local);
        recovery.request(OperatorRequest::AcceptLoss, local, &reports, 0);
        assert_eq!(recovery.participation(), Participation::Suspended, "no peer has the timeline");
        reports.values_mut().for_each(|it| it.timelines = recovery.timelines().clone());
        (
            recovery.request(OperatorRequest::AcceptLoss, local, &reports, 0),
            recovery.participation(),
        )
    };
    let (blank, newest) = (local(3, 0, 0), local(3, 2, 9));
    let catching_up = (Answer::Done(9), Participation::CatchingUp(newest.log.last));
    assert_eq!(force(&blank, [(1, wiped(&blank)), (2, wiped(&newest))].into()), catching_up);
    assert_eq!(force(&newest, [(1, wiped(&blank))].into()), catching_up);
    assert_eq!(force(&newest, [].into()).0, Answer::Waiting(Waiting::Answers([1, 2].into())));
    assert_eq!(force(&blank, [(1, wiped(&blank))].into()).0, Answer::Refused(Refusal::NoHistory));
    let ahead = LocalState { sentinel: local(3, 2, 12).sentinel, ..blank };
    let refusal = Refusal::SentinelAhead { voted: 12, available: 9 };
    assert_eq!(force(&ahead, [(1, intact(&newest))].into()).0, Answer::Refused(refusal));
}

#[test]
fn members_that_are_released_in_turn_start_one_timeline_at_their_last_certificate() {
    let own = LocalState { persisted_to: 7, ..local(3, 2, 9) };
    let release = |peer: Report, now_ms| {
        let (mut recovery, reports) = (start(None, false, &own), [(1, peer)].into());
        recovery.step(&own, &reports, LATE);
        recovery.request(OperatorRequest::AcceptLoss, &own, &reports, now_ms);
        recovery.report(&own, None)
    };
    let second = release(release(wiped(&own), 50), 60);
    assert_eq!(second.timelines.0, [Restore { timeline: 50, height: 6 }].into());
    let restored_again = Report { accepted: None, ..second };
    assert_eq!(release(restored_again, 70).timelines.common_height(50), Some(6));
}

#[test]
fn only_a_majority_convinces_an_intact_member_of_a_restore_below_its_certificates() {
    let own = local(3, 1, 9);
    let believes = |height, peers: u16| {
        let timelines = Timelines([Restore { timeline: 5, height }].into());
        let report = Report { timelines, ..intact(&own) };
        let mut recovery = start(Some(watermark(1, 9)), false, &own);
        recovery.step(&own, &(1..=peers).map(|peer| (peer, report.clone())).collect(), LATE);
        recovery.timelines().current() == 5
    };
    assert_eq!([believes(8, 1), believes(7, 1), believes(7, 2)], [true, false, true]);
}

#[test]
fn only_its_own_signature_convinces_a_member_that_it_was_rolled_back() {
    let own = local(3, 1, 5);
    let after = |signer: u8, height: u64| {
        let (header, answer) = (Hash([7; 32]), Hash::ZERO);
        let signature = key(signer).sign(&vote_digest(0, height, &header, &answer));
        let certificate =
            Certificate { epoch: 0, votes: vec![Vote { voter: 0, answer, signature }] };
        let tip = Some(CertifiedHash { height, header, certificate });
        let mut recovery = start(Some(watermark(1, 5)), false, &own);
        recovery.step(&own, &[(1, Report { tip, ..intact(&own) })].into(), Duration::ZERO);
        (recovery.watermark().loss, recovery.participation())
    };
    assert_eq!(after(1, 6), (Some(Loss::ForgottenVote { height: 6 }), Participation::Suspended));
    assert_eq!(after(2, 6), (None, Participation::LogOnly));
    assert_eq!(after(1, 5), (None, Participation::LogOnly));
}

#[test]
fn the_original_of_a_copy_that_has_run_is_held_back() {
    let state = local(3, 1, 5);
    let mut copy = start(Some(watermark(1, 5)), true, &state);
    let mut reports = [(1, intact(&state)), (2, intact(&state))].into();
    announce(&mut copy, &state, &mut reports);
    let original = |report: Report| {
        let mut original = start(Some(watermark(1, 5)), false, &state);
        original.step(&state, &[(1, report)].into(), LATE);
        (original.watermark().loss, original.participation())
    };
    assert_eq!(original(reports[&1].clone()), (Some(Loss::Superseded), Participation::Suspended));
    let forged = [(0, Incarnation::new(&Hash::ZERO, 1))].into();
    assert_eq!(
        original(Report { incarnations: forged, ..intact(&state) }),
        (None, Participation::Full)
    );
}

#[test]
fn a_starting_member_waits_for_a_superseded_peer_to_notice() {
    let state = local(3, 1, 5);
    let recovered =
        Report { incarnations: [(1, Incarnation::new(&Hash::ZERO, 2))].into(), ..intact(&state) };
    let mut before = start(Some(watermark(1, 5)), false, &state);
    before.step(&state, &[(1, recovered)].into(), LATE);
    assert!(before.watermark().is_urgent(&watermark(1, 5)));
    let after = |report: Report, uptime| {
        let mut restarted = start(Some(before.watermark().clone()), false, &state);
        restarted.step(&state, &[(1, report)].into(), uptime);
        restarted.participation()
    };
    assert_eq!(after(intact(&state), LATE), Participation::LogOnly);
    assert_eq!(after(wiped(&state), LATE), Participation::Full);
    assert_eq!(after(intact(&state), SUPERSEDED_WINDOW), Participation::Full);
}

proptest! {
    /// Whichever majority held an entry, a floor is never below it.
    #[test]
    fn a_floor_covers_every_quorum(
        others in proptest::collection::vec((any::<bool>(), 0..3u8, any::<bool>()), 1..7),
    ) {
        let voters = u16::try_from(others.len() + 1).unwrap();
        let holders = 1 + others.iter().filter(|(holds, ..)| *holds).count();
        let reports = (1..).zip(&others).filter_map(|(number, (holds, state, leads))| {
            let state_of = LocalState { is_leader: *leads, ..local(voters, 1, 5 + u64::from(*holds)) };
            [None, Some(wiped(&local(voters, 0, 0))), Some(intact(&state_of))][usize::from(*state)]
                .clone()
                .map(|report| (number, report))
        });
        if let Ok(floor) = survey::floor(0, &[], &reports.collect())
            && holders > usize::from(voters) / 2
        {
            prop_assert_eq!(floor.log.height, 6);
        }
    }
}
