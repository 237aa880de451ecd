//! What the threads of a member share about the cluster.

use crate::blocks::Recent;
use crate::cluster::checks::Checks;
use crate::cluster::evidence::Findings;
use crate::cluster::manager::ToManager;
use crate::cluster::measures::Measured;
use crate::cluster::past_roots::{KeptRoots, ROOTS_MIN};
use crate::cluster::validity::Heard;
use bytes::Bytes;
use kanjo_consensus::engine::Engine;
use kanjo_consensus::vote::{SignedVote, encode_votes};
use kanjo_link::bus::{Bus, Topic};
use kanjo_link::mesh::{Mesh, Peer};
use kanjo_proof::trust::SignedHeader;
use kanjo_types::membership::{Member, MemberStatus, Membership, Notice};
use kanjo_types::signature::{learn_roots, roots_of};
use kanjo_types::{Certificate, Hash};
use openraft_rt_tokio::TokioRuntime;
use parking_lot::{Mutex, RwLock};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use tokio::sync::{Notify, mpsc, oneshot, watch};

/// Own votes kept, to be sent again to those who missed them.
const VOTES_KEPT: usize = 64;
/// How long links to a member that is removed stay, so that it hears of it.
const PART_AFTER: Duration = Duration::from_secs(3);
/// A leader that says nothing for so long is gone; many times what the engine waits.
const LEADER_SILENT_MAX: Duration = Duration::from_secs(2);
/// A leader says something every 50 ms. After so long without a word it hangs, or its process is
/// ending: the system closes the links of one with gigabytes only when it has taken them back. Its
/// heir waits a little longer, as after broken links.
const SILENT_AFTER: Duration = Duration::from_millis(300);
/// Doubts kept for the status page.
const DOUBTS_KEPT: usize = 64;

/// Most roots in a message, which is 1 MiB then.
pub(crate) const ROOTS_MAX: usize = 1 << 14;

/// How the sentinel is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum SentinelState {
    /// Nothing was asked yet.
    #[default]
    Unknown,
    /// It votes.
    Answers,
    /// It can't be reached; why.
    Silent(String),
    /// It refuses to vote; why.
    Refuses(String),
}

/// What is fixed for this run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Own {
    /// SHA-256 of this node's program, as its sentinel measured it.
    pub program: Hash,
    /// What vouches for the sentinel.
    pub attestor: Option<&'static str>,
    /// Roles it takes by configuration.
    pub takes: Option<u8>,
    /// Members that are reached elsewhere than their certificates say.
    pub link_via: BTreeMap<String, String>,
}

/// Milliseconds since then.
pub(crate) fn age_ms(at: Instant) -> u64 {
    u64::try_from(at.elapsed().as_millis()).unwrap_or(u64::MAX)
}

/// Other members to link to, some of them `via` other addresses than their certificates say;
/// `going` were removed and have not been told for long.
pub(crate) fn peers(
    membership: &Membership,
    me: u16,
    going: &[u16],
    via: Option<&BTreeMap<String, String>>,
) -> Vec<Peer> {
    let others = membership.numbered().filter(|(number, member)| {
        *number != me && (!is_removed(member) || going.contains(number))
    });
    let peer = |(number, member): (u16, &Member)| Peer {
        number,
        key: member.certificate.link_key,
        address: via
            .and_then(|via| via.get(&member.certificate.name))
            .unwrap_or(&member.certificate.address)
            .clone(),
    };
    others.map(peer).collect()
}

fn is_removed(member: &Member) -> bool {
    member.status == MemberStatus::Removed
}

/// An executor that had a vote and wants it back.
fn is_away(member: &Member) -> bool {
    member.executes() && matches!(member.status, MemberStatus::Left | MemberStatus::Ejected)
}

/// Members whose links are up.
pub(super) fn reachable(mesh: &Mesh) -> BTreeSet<u16> {
    let up = mesh.peers().into_iter().filter(|peer| peer.connected.iter().all(|up| *up));
    up.map(|peer| peer.peer.number).collect()
}

/// See the [module](self).
pub(crate) struct ClusterState {
    /// This member's number.
    pub me: u16,
    pub is_witness: bool,
    pub recent: Recent,
    pub bus: Arc<dyn Bus>,
    /// Height after the last certificate on disk.
    pub kept_to: AtomicU64,
    /// Certificates wait because the disk is full.
    pub kept_waits: AtomicBool,
    /// The lowest block made here that is not committed, and since when.
    made: Mutex<Option<(u64, Instant)>>,
    /// Term in which this node leads; 0 when it does not.
    pub leading_term: AtomicU64,
    /// The newest committed height, as the leader says; this node may not have it yet.
    pub committed: AtomicU64,
    membership: RwLock<Arc<Membership>>,
    /// With members that stand in the log and not yet in the ledger.
    foreseen: RwLock<Option<Arc<Membership>>>,
    changed: Notify,
    /// The newest epoch that was proven to this node from elsewhere.
    told: AtomicU64,
    /// When members sent something of the engine's last.
    engine_heard: Mutex<BTreeMap<u16, Instant>>,
    /// When links to members that were removed end.
    part_at: Mutex<Option<Instant>>,
    sentinel: Mutex<SentinelState>,
    /// The engine stands still: it waits for a sentinel that is away.
    signing_waits: watch::Sender<bool>,
    doubts: Mutex<BTreeMap<u16, (Instant, String)>>,
    votes: Mutex<VecDeque<SignedVote>>,
    notices: mpsc::UnboundedSender<Notice>,
    links: OnceLock<Arc<Mesh>>,
    engine: OnceLock<Engine<TokioRuntime>>,
    manager: OnceLock<mpsc::UnboundedSender<ToManager>>,
    own: OnceLock<Own>,
    pub measured: Measured,
    /// What other sentinels gave as evidence.
    pub evidence: Findings,
    /// What others said is final.
    pub heard: Heard,
    /// For members that are away.
    pub past_roots: KeptRoots,
    pub checks: Checks,
}

impl ClusterState {
    pub(crate) fn new(
        me: u16,
        membership: Arc<Membership>,
        recent: Recent,
        bus: Arc<dyn Bus>,
        notices: mpsc::UnboundedSender<Notice>,
        past_roots: KeptRoots,
    ) -> Self {
        let is_witness = membership.member(me).is_some_and(|me| !me.executes());
        Self {
            me,
            is_witness,
            recent,
            bus,
            kept_to: AtomicU64::new(0),
            kept_waits: AtomicBool::new(false),
            made: Mutex::default(),
            leading_term: AtomicU64::new(0),
            committed: AtomicU64::new(0),
            membership: RwLock::new(membership),
            foreseen: RwLock::default(),
            changed: Notify::new(),
            told: AtomicU64::new(0),
            engine_heard: Mutex::default(),
            part_at: Mutex::default(),
            sentinel: Mutex::default(),
            signing_waits: watch::Sender::new(false),
            doubts: Mutex::default(),
            votes: Mutex::default(),
            notices,
            links: OnceLock::new(),
            engine: OnceLock::new(),
            manager: OnceLock::new(),
            own: OnceLock::new(),
            measured: Measured::default(),
            evidence: Findings::default(),
            heard: Heard::default(),
            past_roots,
            checks: Checks::default(),
        }
    }

    /// The newest membership that this node has executed.
    pub(crate) fn membership(&self) -> Arc<Membership> {
        self.membership.read().clone()
    }

    /// Whom to link with and whose proposals to append: the members, and those that the log adds
    /// ([`kanjo_member::foresight`]).
    pub(crate) fn known(&self) -> Arc<Membership> {
        self.foreseen.read().clone().unwrap_or_else(|| self.membership())
    }

    /// Takes members that stand in the log, until another membership is executed.
    pub(crate) fn foresee(&self, foreseen: Arc<Membership>) {
        if let Some(links) = self.links() {
            links.set_peers(peers(&foreseen, self.me, &[], self.link_via()));
        }
        *self.foreseen.write() = Some(foreseen);
    }

    /// An older one than is known, as when a node that was told the newest catches up, changes
    /// nothing.
    pub(crate) fn set_membership(&self, membership: Arc<Membership>) {
        let before = {
            let mut newest = self.membership.write();
            if membership.epoch < newest.epoch {
                return;
            }
            std::mem::replace(&mut *newest, membership.clone())
        };
        *self.foreseen.write() = None;
        tracing::info!(epoch = membership.epoch, "membership");
        let stood = |number: &u16| before.member(*number).is_some_and(|member| !is_removed(member));
        let removed = membership.numbered().filter(|(_, member)| is_removed(member));
        let going: Vec<u16> =
            removed.map(|(number, _)| number).filter(|number| stood(number)).collect();
        if let Some(links) = self.links() {
            links.set_peers(peers(&membership, self.me, &going, self.link_via()));
        }
        if !going.is_empty() {
            *self.part_at.lock() = Some(Instant::now() + PART_AFTER);
        }
        self.changed.notify_one();
    }

    /// Takes a membership that was proven to this node and that it may not have executed.
    pub(crate) fn learn(&self, membership: Arc<Membership>) {
        self.told.fetch_max(membership.epoch, Ordering::AcqRel);
        self.set_membership(membership);
    }

    /// Was this epoch, or a later one, proven to this node from elsewhere?
    pub(crate) fn was_told(&self, epoch: u64) -> bool {
        self.told.load(Ordering::Acquire) >= epoch
    }

    fn link_via(&self) -> Option<&BTreeMap<String, String>> {
        self.own.get().map(|own| &own.link_via)
    }

    /// Ends the links to members that were removed, once they had time to hear of it.
    pub(crate) fn part_with_removed(&self) {
        let mut part_at = self.part_at.lock();
        if part_at.is_some_and(|at| at <= Instant::now()) {
            *part_at = None;
            if let Some(links) = self.links() {
                links.set_peers(peers(&self.membership(), self.me, &[], self.link_via()));
            }
        }
    }

    /// Waits for the next change of the membership; for one that waits.
    pub(crate) async fn membership_changed(&self) {
        self.changed.notified().await;
    }

    pub(crate) fn set_links(&self, links: Arc<Mesh>) {
        let _ = self.links.set(links);
    }

    pub(crate) fn set_engine(&self, engine: Engine<TokioRuntime>) {
        let _ = self.engine.set(engine);
    }

    pub(crate) fn set_manager(&self, manager: mpsc::UnboundedSender<ToManager>) {
        let _ = self.manager.set(manager);
    }

    pub(crate) fn set_own(&self, own: Own) {
        let _ = self.own.set(own);
    }

    pub(crate) fn own(&self) -> Own {
        self.own.get().cloned().unwrap_or_default()
    }

    /// SHA-256 of this node's program.
    pub(crate) fn program(&self) -> Hash {
        self.own.get().map(|own| own.program).unwrap_or_default()
    }

    pub(crate) fn takes(&self) -> Option<u8> {
        self.own.get().and_then(|own| own.takes)
    }

    /// Leaves the quorum, as far as others go on without this node.
    pub(crate) async fn leave(&self) -> Result<(), String> {
        let gone = || "the cluster's manager is gone".to_owned();
        let (reply, left) = oneshot::channel();
        let manager = self.manager.get().ok_or_else(gone)?;
        manager.send(ToManager::Leave(reply)).map_err(|_| gone())?;
        left.await.map_err(|_| gone())?
    }

    /// A member sent something of the engine's.
    pub(crate) fn heard_from(&self, member: u16) {
        self.engine_heard.lock().insert(member, Instant::now());
    }

    /// Who leads, if it is this node or was heard of late. The engine names the last leader also
    /// when that is gone, until there is another one.
    pub(crate) fn heard_leader(&self) -> Option<u16> {
        let leader = self.engine()?.now().leader?;
        let is_heard = |at: &Instant| at.elapsed() < LEADER_SILENT_MAX;
        let leads = leader == self.me
            && self.leading_term.load(Ordering::Acquire) != 0
            && !self.signing_waits();
        (leads || self.engine_heard.lock().get(&leader).is_some_and(is_heard)).then_some(leader)
    }

    /// Did another leader fall silent?
    pub(crate) fn is_silent(&self, leader: u16) -> bool {
        self.is_unheard_for(leader, SILENT_AFTER)
    }

    /// Was the last word of another leader so long ago?
    pub(crate) fn is_unheard_for(&self, leader: u16, time: Duration) -> bool {
        let heard = self.engine_heard.lock().get(&leader).copied();
        leader != self.me && heard.is_some_and(|at| at.elapsed() >= time)
    }

    /// What the leader says is committed, as long as this member has no vote; else 0. Nothing
    /// proves that height, so it must not make a voter put off its index or take others' words.
    pub(crate) fn height_to_reach(&self) -> u64 {
        let status = self.membership.read().member(self.me).map(|me| me.status);
        if status == Some(MemberStatus::Voting) {
            0
        } else {
            self.committed.load(Ordering::Relaxed)
        }
    }

    /// Did an executor leave that wants its vote back?
    pub(crate) fn is_somebody_away(&self) -> bool {
        self.membership().members.iter().any(is_away)
    }

    /// Is another executor on its way back? It is linked, and has no vote yet.
    pub(crate) fn somebody_returns(&self) -> bool {
        let linked = self.links().map(|links| reachable(links)).unwrap_or_default();
        let membership = self.membership();
        linked.into_iter().any(|number| membership.member(number).is_some_and(is_away))
    }

    pub(crate) fn links(&self) -> Option<&Arc<Mesh>> {
        self.links.get()
    }

    pub(crate) fn engine(&self) -> Option<&Engine<TokioRuntime>> {
        self.engine.get()
    }

    /// Base URL of the leader's API, as the engine and the membership know.
    pub(crate) fn leader_api(&self) -> Option<Arc<str>> {
        let leader = self.engine()?.now().leader?;
        if leader == self.me && self.signing_waits() {
            // Others may have another one by now.
            return None;
        }
        let membership = self.membership();
        let api = &membership.member(leader)?.certificate.api;
        Some(Arc::from(api.trim_end_matches('/')))
    }

    /// The lowest block made here that is not committed.
    pub(crate) fn note_made(&self, lowest: Option<u64>) {
        let mut made = self.made.lock();
        if made.map(|(height, _)| height) != lowest {
            *made = lowest.map(|height| (height, Instant::now()));
        }
    }

    /// For how long a block made here has waited to be committed.
    pub(crate) fn made_waits(&self) -> Option<Duration> {
        self.made.lock().map(|(_, since)| since.elapsed())
    }

    // ---- Certificates and votes ----

    /// A certificate that can be read before it is on disk.
    pub(crate) fn keep_recent(&self, signed: &SignedHeader) {
        self.recent.write().insert(signed.header.height, signed.clone());
    }

    /// Later votes make a certificate stronger, as long as it is not on disk.
    pub(crate) fn strengthen(&self, height: u64, certificate: Certificate) {
        if let Some(signed) = self.recent.write().get_mut(&height) {
            signed.certificate = certificate;
        }
    }

    /// Tells the other executors what was found when the signatures of a block were checked, which
    /// spares them a quarter of the work. Of a transaction with several it is the last.
    pub(crate) fn tell_roots(&self, rs: &[[u8; 32]]) {
        let roots = roots_of(rs.iter().copied());
        let known = self.known();
        for roots in roots.chunks(ROOTS_MAX) {
            let body = Bytes::copy_from_slice(roots.as_flattened());
            let others = known.numbered().filter(|(to, other)| *to != self.me && other.executes());
            others.for_each(|(to, _)| self.bus.send(to, Topic::Roots, body.clone()));
        }
    }

    /// Keeps for others what was found for a block made here, as long as an executor is away.
    pub(crate) fn keep_roots(&self, height: u64, rs: &[[u8; 32]]) {
        if !self.is_somebody_away() {
            self.past_roots.forget();
        } else if rs.len() >= ROOTS_MIN {
            self.past_roots.keep(height, &roots_of(rs.iter().copied()));
        }
    }

    /// Takes what a member [tells](Self::tell_roots).
    pub(crate) fn hear_roots(&self, from: u16, body: &[u8]) {
        match body.as_chunks() {
            (roots, []) if roots.len() <= ROOTS_MAX => learn_roots(roots),
            _ => self.note_doubt(from, format!("sent roots of {} bytes", body.len())),
        }
    }

    pub(crate) fn publish_votes(&self, votes: &[SignedVote]) {
        if votes.is_empty() {
            return;
        }
        self.bus.publish(Topic::Votes, encode_votes(votes));
        let mut kept = self.votes.lock();
        kept.extend(votes.iter().copied());
        let surplus = kept.len().saturating_sub(VOTES_KEPT);
        kept.drain(..surplus);
    }

    /// Is this node's vote for a height, one of the newest, given?
    pub(crate) fn has_voted(&self, height: u64) -> bool {
        self.votes.lock().iter().any(|vote| vote.height == height)
    }

    /// Sends own votes above `height` again: a message may have been lost.
    pub(crate) fn repeat_votes(&self, above: u64) {
        let votes: Vec<SignedVote> =
            self.votes.lock().iter().filter(|vote| vote.height >= above).copied().collect();
        if !votes.is_empty() {
            self.bus.publish(Topic::Votes, encode_votes(&votes));
        }
    }

    // ---- What is wrong ----

    pub(crate) fn note_doubt(&self, member: u16, why: String) {
        let mut doubts = self.doubts.lock();
        if doubts.len() < DOUBTS_KEPT || doubts.contains_key(&member) {
            doubts.insert(member, (Instant::now(), why));
        }
    }

    /// Doubts by member, with their age in milliseconds; a member may be there twice.
    pub(crate) fn doubts(&self) -> Vec<(u16, u64, String)> {
        let noted = self.doubts.lock().clone().into_iter();
        let noted = noted.map(|(member, (at, why))| (member, at, why));
        let all = noted.chain(self.evidence.refused());
        all.map(|(member, at, why)| (member, age_ms(at), why)).collect()
    }

    /// A notice to be brought to the ledger.
    pub(crate) fn offer_notice(&self, notice: Notice) {
        let _ = self.notices.send(notice);
    }

    pub(crate) fn sentinel(&self) -> SentinelState {
        self.sentinel.lock().clone()
    }

    pub(crate) fn sentinel_answers(&self) {
        *self.sentinel.lock() = SentinelState::Answers;
    }

    /// True when it was not known before.
    pub(crate) fn sentinel_silent(&self, why: String) -> bool {
        let mut sentinel = self.sentinel.lock();
        let is_news = !matches!(*sentinel, SentinelState::Silent(_));
        *sentinel = SentinelState::Silent(why);
        is_news
    }

    pub(crate) fn set_signing_waits(&self, waits: bool) {
        self.signing_waits.send_if_modified(|now| std::mem::replace(now, waits) != waits);
    }

    pub(crate) fn signing_waits(&self) -> bool {
        *self.signing_waits.borrow()
    }

    pub(crate) fn watch_signing(&self) -> watch::Receiver<bool> {
        self.signing_waits.subscribe()
    }

    pub(crate) fn sentinel_refuses(&self, why: String) {
        *self.sentinel.lock() = SentinelState::Refuses(why);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::testing::{Others, member, membership};
    use kanjo_types::membership::MemberKind;

    #[test]
    fn a_leader_cannot_talk_a_voter_into_being_far_behind() {
        use MemberStatus::{Ejected, Left, Standby, Voting};
        for (status, expected) in [(Voting, 0), (Left, 900), (Ejected, 900), (Standby, 900)] {
            let members = Arc::new(membership([member("a", MemberKind::Executor, status)]));
            let bus = Arc::new(Others::new(|_, _, body| Ok(body)));
            let disk = Arc::new(kanjo_store::disk::RealDisk);
            let dir = tempfile::tempdir().expect("a directory");
            let roots = KeptRoots::within(disk, dir.path().to_owned());
            let (notices, _) = mpsc::unbounded_channel();
            let cluster = ClusterState::new(0, members, Arc::default(), bus, notices, roots);
            cluster.committed.store(900, Ordering::Relaxed);
            assert_eq!(cluster.height_to_reach(), expected, "{status:?}");
        }
    }
}
