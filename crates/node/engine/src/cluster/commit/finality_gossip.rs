//! Finality gossip: a member that holds a certificate announces its height and voters, and members
//! that missed votes fetch the certificate at once.
//!
//! ```text
//!   certified ──▶ topic final: height, header, epoch, voters ──▶ other members
//!                                                                  │ if their next height
//!   certificates ◀── topic fetch ◀─────────────────────────────────┘ stays uncertified
//! ```
//! Announcements are rate-limited and carry only the newest height, which implies all lower ones.
//! They are not trusted: they only trigger a fetch.

use crate::cluster::ClusterState;
use crate::cluster::commit::fetch;
use crate::cluster::commit::finality::Event;
use crate::cluster::error::MalformedMessage;
use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;
use crossbeam_channel::Sender;
use kanjo_node_data::persist::store::BlockStore;
use kanjo_proof::light_client::SignedHeader;
use kanjo_replica::failover::has_vote;
use kanjo_transport::bus::Topic;
use kanjo_types::membership::MEMBERS_MAX;
use kanjo_types::{Hash, codec};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::Notify;

/// Minimum interval between the leader's announcements.
const LEADER_INTERVAL: Duration = Duration::from_millis(25);
/// Minimum interval between a follower's announcements, which are a fallback for the leader's.
const FOLLOWER_INTERVAL: Duration = Duration::from_millis(250);
/// Time to wait for votes in flight before fetching.
const GRACE: Duration = Duration::from_millis(25);
/// Timeout of a fetch.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// Delay after an unsuccessful fetch.
const RETRY_DELAY: Duration = Duration::from_millis(250);
/// Number of certificates requested per fetch.
const FETCH_COUNT: u32 = 64;
/// Maximum size of an announcement, reached when all members voted.
const BYTES_MAX: usize = 64 + 2 * MEMBERS_MAX;

/// An announcement that a height is final, with the voters of its certificate.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct FinalityAnnouncement {
    pub height: u64,
    pub header: Hash,
    pub epoch: u64,
    /// Member numbers in ascending order.
    pub voters: Vec<u16>,
}

impl FinalityAnnouncement {
    fn from_signed(signed: &SignedHeader) -> Self {
        Self {
            height: signed.header.height,
            header: signed.header.hash(),
            epoch: signed.certificate.epoch,
            voters: signed.certificate.votes.iter().map(|vote| vote.voter).collect(),
        }
    }

    fn decode(body: &[u8]) -> Result<Self, MalformedMessage> {
        if body.len() > BYTES_MAX {
            return Err(MalformedMessage::AnnouncementTooLong);
        }
        let announcement: Self = codec::from_bytes(body)?;
        if !announcement.voters.is_sorted_by(|a, b| a < b) {
            return Err(MalformedMessage::VotersOutOfOrder);
        }
        Ok(announcement)
    }
}

/// The latest final height announced by each member.
#[derive(Default)]
pub(crate) struct Announcements {
    by_member: Mutex<BTreeMap<u16, u64>>,
    updated: Notify,
}

impl Announcements {
    /// Decodes and records a member's announcement.
    ///
    /// # Errors
    /// Returns the reason if the announcement is malformed.
    pub(crate) fn receive(
        &self,
        from: u16,
        body: &[u8],
    ) -> Result<FinalityAnnouncement, MalformedMessage> {
        let announcement = FinalityAnnouncement::decode(body)?;
        // Overwrite rather than take the maximum: a restarted member may be lower than before.
        self.by_member.lock().insert(from, announcement.height);
        self.updated.notify_one();
        Ok(announcement)
    }

    pub(crate) fn height_of(&self, member: u16) -> Option<u64> {
        self.by_member.lock().get(&member).copied()
    }

    /// Returns the highest announced height and the member that announced it.
    pub(crate) fn highest(&self) -> Option<(u64, u16)> {
        self.by_member.lock().iter().map(|(member, height)| (*height, *member)).max()
    }
}

/// Announces locally final heights until the runtime shuts down.
pub async fn announce(store: Arc<BlockStore>, cluster: Arc<ClusterState>) {
    let mut tips = store.watch_tip();
    while tips.changed().await.is_ok() {
        let height = tips.borrow_and_update().height;
        // The certificate is normally still in memory, so this rarely touches the disk.
        if let Ok(signed) = store.log.logs_only().signed_header(height) {
            let body = Bytes::from(codec::to_bytes(&FinalityAnnouncement::from_signed(&signed)));
            cluster.bus.publish(Topic::Final, body);
        }
        let leads = cluster.leading_term.load(Ordering::Acquire) != 0;
        tokio::time::sleep(if leads { LEADER_INTERVAL } else { FOLLOWER_INTERVAL }).await;
    }
}

/// The task that fetches certificates whose votes did not arrive.
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct CertificateFetcher {
    pub cluster: Arc<ClusterState>,
    /// Returns the lowest height without a certificate.
    pub next_height: Arc<dyn Fn() -> u64 + Send + Sync>,
    /// Returns Raft's commit index.
    pub committed: Arc<dyn Fn() -> Option<u64> + Send + Sync>,
    pub finality: Sender<Event>,
}

impl CertificateFetcher {
    /// Runs until the runtime shuts down.
    pub async fn run(self) {
        loop {
            self.cluster.announcements.updated.notified().await;
            while let Some((next, from)) = self.missing() {
                tokio::time::sleep(GRACE).await;
                if self.missing() != Some((next, from)) || !self.cluster.counts_votes_at(next) {
                    // Votes are still arriving, or the height waits for its execution.
                    continue;
                }
                if !self.fetch(next, from).await {
                    tokio::time::sleep(RETRY_DELAY).await;
                    break;
                }
            }
        }
    }

    /// Returns the next height and a member that holds its certificate, if only other members'
    /// votes are missing: this node has voted already, or cannot vote.
    fn missing(&self) -> Option<(u64, u16)> {
        let next = (self.next_height)();
        let (announced, from) = self.cluster.announcements.highest()?;
        let is_committed = (self.committed)().is_some_and(|committed| committed >= next);
        let membership = self.cluster.membership();
        let me = membership.member(self.cluster.me)?;
        let may_vote =
            me.executes() && has_vote(&membership, self.cluster.me, &self.cluster.binary_hash());
        let has_no_vote_pending =
            !may_vote || self.cluster.has_voted(next) || self.cluster.recovery.skips_vote(next);
        (announced >= next && is_committed && has_no_vote_pending).then_some((next, from))
    }

    /// Fetches certificates from `member`. Returns `true` if any arrived.
    async fn fetch(&self, from_height: u64, member: u16) -> bool {
        let Some(signed) =
            fetch::request(&*self.cluster.bus, member, from_height, FETCH_COUNT, REQUEST_TIMEOUT)
                .await
        else {
            return false;
        };
        tracing::debug!(from_height, member, "fetched certificates whose votes are missing");
        self.finality.send(Event::Fetched(signed)).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::testing::{MockBus, member, membership};
    use kanjo_consensus::vote::SignedVote;
    use kanjo_types::block::{Header, Vote};
    use kanjo_types::membership::{MemberKind, MemberStatus, Membership};
    use kanjo_types::{Certificate, ChainId};

    fn signed(height: u64) -> SignedHeader {
        let header = Header {
            version: 1,
            chain: ChainId(Hash::ZERO),
            height,
            parents: Vec::new(),
            time_ms: 0,
            producer: 0,
            transactions: 0,
            transactions_root: Hash::ZERO,
            receipts_root: Hash::ZERO,
            state_root: Hash::ZERO,
            history_root: Hash::ZERO,
            membership_hash: Hash::ZERO,
            fees: Vec::new(),
            supply: Vec::new(),
            sub_blocks: Vec::new(),
        };
        let vote = |voter| Vote { voter, answer: Hash::ZERO, signature: [0; 64] };
        SignedHeader {
            header,
            certificate: Certificate { epoch: 3, votes: [0, 2].map(vote).into() },
        }
    }

    fn encoded(height: u64) -> Vec<u8> {
        codec::to_bytes(&FinalityAnnouncement::from_signed(&signed(height)))
    }

    #[test]
    fn announcements_round_trip_and_malformed_ones_are_rejected() {
        let read = FinalityAnnouncement::decode(&encoded(7)).expect("reads");
        assert_eq!((read.height, read.epoch, read.voters.as_slice()), (7, 3, [0, 2].as_slice()));
        assert_eq!(read.header, signed(7).header.hash());
        assert!(FinalityAnnouncement::decode(&[encoded(7), vec![0]].concat()).is_err());
        assert!(FinalityAnnouncement::decode(&[]).is_err());
        for voters in [vec![2, 0], vec![1, 1]] {
            let wrong =
                FinalityAnnouncement { voters, ..FinalityAnnouncement::from_signed(&signed(7)) };
            assert!(FinalityAnnouncement::decode(&codec::to_bytes(&wrong)).is_err());
        }
        let all = (0..2_000).collect();
        let long =
            FinalityAnnouncement { voters: all, ..FinalityAnnouncement::from_signed(&signed(7)) };
        assert!(FinalityAnnouncement::decode(&codec::to_bytes(&long)).is_err());
    }

    proptest::proptest! {
        /// The bytes come from an untrusted peer: decoding must not panic, and the encoding must be
        /// canonical.
        #[test]
        fn any_bytes_are_a_notice_or_an_error(
            tail in proptest::collection::vec(proptest::prelude::any::<u8>(), 0..80),
            whole in proptest::prelude::any::<bool>(),
        ) {
            let body = if whole { [&encoded(7)[..48], &tail].concat() } else { tail };
            if let Ok(read) = FinalityAnnouncement::decode(&body) {
                proptest::prop_assert_eq!(codec::to_bytes(&read), body);
            }
        }
    }

    #[test]
    fn the_highest_announced_height_is_reported() {
        let announced = Announcements::default();
        assert_eq!(announced.highest(), None);
        announced.receive(1, &encoded(7)).expect("taken");
        announced.receive(2, &encoded(9)).expect("taken");
        assert_eq!((announced.highest(), announced.height_of(1)), (Some((9, 2)), Some(7)));
    }

    fn three() -> Arc<Membership> {
        let voting = |name| member(name, MemberKind::Executor, MemberStatus::Voting);
        Arc::new(membership(["a", "b", "c"].map(voting)))
    }

    #[tokio::test]
    async fn a_member_that_catches_up_fetches_nothing_while_it_executes() {
        let others = MockBus::new(|_, _, _| Ok(Bytes::from(codec::to_bytes(&vec![signed(5)]))));
        let members = [("a", MemberStatus::Left), ("b", MemberStatus::Voting)];
        let members = members.map(|(name, status)| member(name, MemberKind::Executor, status));
        let (members, (notices, _kept)) =
            (Arc::new(membership(members)), tokio::sync::mpsc::unbounded_channel());
        let cluster =
            Arc::new(ClusterState::new(0, members, Arc::default(), Arc::new(others), notices));
        let (finality, events) = crossbeam_channel::unbounded();
        let (next_height, committed) = (Arc::new(|| 5), Arc::new(|| Some(900)));
        let fetcher =
            CertificateFetcher { cluster: cluster.clone(), next_height, committed, finality };
        cluster.counts_votes_to.store(5, Ordering::Release);
        cluster.announcements.receive(1, &encoded(900)).expect("taken");
        tokio::spawn(fetcher.run());
        tokio::time::sleep(10 * GRACE).await;
        assert_eq!(events.len(), 0);
        // The cluster may be idle, so this must not need another announcement.
        cluster.counts_votes_to.store(6, Ordering::Release);
        let fetched = move || events.recv_timeout(Duration::from_secs(20)).is_ok();
        assert!(tokio::task::spawn_blocking(fetched).await.expect("ends"));
    }

    #[tokio::test]
    async fn a_certificate_with_missing_votes_is_fetched_from_its_announcer() {
        let others = Arc::new(MockBus::new(|_, topic, _| {
            assert_eq!(topic, Topic::Fetch);
            Ok(Bytes::from(codec::to_bytes(&vec![signed(5)])))
        }));
        let (notices, _kept) = tokio::sync::mpsc::unbounded_channel();
        let (recent, bus) = (Arc::default(), others.clone());
        let cluster = Arc::new(ClusterState::new(0, three(), recent, bus, notices));
        let (finality, events) = crossbeam_channel::unbounded();
        let next = Arc::new(std::sync::atomic::AtomicU64::new(5));
        let fetcher = CertificateFetcher {
            cluster: cluster.clone(),
            next_height: {
                let next = next.clone();
                Arc::new(move || next.load(Ordering::Acquire))
            },
            committed: Arc::new(|| Some(5)),
            finality,
        };
        cluster.announcements.receive(2, &encoded(5)).expect("taken");
        assert_eq!(fetcher.missing(), None, "it has not voted yet");
        let vote = Vote { voter: 0, answer: Hash::ZERO, signature: [0; 64] };
        cluster.publish_votes(
            &*cluster.bus,
            &[SignedVote { epoch: 0, height: 5, header: Hash::ZERO, vote }],
        );
        assert_eq!(fetcher.missing(), Some((5, 2)));
        cluster.counts_votes_to.store(6, Ordering::Release);
        let running = tokio::spawn(fetcher.run());
        let fetched = tokio::task::spawn_blocking(move || {
            let event = events.recv_timeout(Duration::from_secs(20)).expect("an event");
            // Advance the height, as the finality thread would.
            next.store(6, Ordering::Release);
            event
        });
        let Event::Fetched(certificates) = fetched.await.expect("ends") else {
            panic!("unexpected event")
        };
        assert_eq!(certificates, [signed(5)]);
        assert!(
            others.recipients.lock().iter().all(|asked| *asked == 2),
            "only the announcer is asked"
        );
        running.abort();
    }
}
