//! Test fixtures: members and a mock bus.

use bytes::Bytes;
use kanjo_transport::bus::{BoxFuture, Bus, BusError, Topic};
use kanjo_types::membership::{Member, MemberKind, MemberStatus, Membership, NodeCertificate};
use kanjo_types::quorum::{FinalityMode, Quorum, QuorumRules};
use kanjo_types::record::auxiliary::Links;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

/// Returns a member with dummy keys and addresses.
pub(crate) fn member(name: &str, kind: MemberKind, status: MemberStatus) -> Member {
    let certificate = NodeCertificate {
        name: name.to_owned(),
        kind,
        vote_key: [1; 32],
        transport_key: [2; 32],
        address: "a:1".to_owned(),
        api: "http://a:2".to_owned(),
        attestor: None,
    };
    Member { certificate, status, since_epoch: 0, reason: String::new(), protocol: 1 }
}

/// Returns the epoch 0 membership of `members`.
pub(crate) fn membership(members: impl IntoIterator<Item = Member>) -> Membership {
    Membership {
        epoch: 0,
        links: Links::default(),
        height: 0,
        members: members.into_iter().collect(),
        measurements: Vec::new(),
        rules: QuorumRules { finality: FinalityMode::Majority, floor: Quorum::ONE, base: None },
        protocol: 1,
        upgrade: None,
    }
}

/// Number of concurrent requests with large responses that a connection accepts.
const CALLS_MAX: usize = 16;

/// A mock bus that answers each request asynchronously with `answer` and records the recipients.
pub(crate) struct MockBus<A> {
    pub recipients: Mutex<Vec<u16>>,
    in_flight: Arc<()>,
    answer: A,
}

impl<A: Fn(u16, Topic, Bytes) -> Result<Bytes, BusError>> MockBus<A> {
    pub(crate) fn new(answer: A) -> Self {
        Self { recipients: Mutex::default(), in_flight: Arc::default(), answer }
    }
}

impl<A: Fn(u16, Topic, Bytes) -> Result<Bytes, BusError> + Send + Sync> Bus for MockBus<A> {
    fn call(
        &self,
        to: u16,
        topic: Topic,
        body: Bytes,
        _: Duration,
    ) -> BoxFuture<'static, Result<Bytes, BusError>> {
        self.recipients.lock().push(to);
        let call = Arc::clone(&self.in_flight);
        if Arc::strong_count(&call) > CALLS_MAX + 1 {
            let refused = BusError::Refused("too many requests in flight".to_owned());
            return Box::pin(async move { Err(refused) });
        }
        let answer = (self.answer)(to, topic, body);
        Box::pin(async move {
            tokio::task::yield_now().await;
            drop(call);
            answer
        })
    }

    fn send(&self, _: u16, _: Topic, _: Bytes) {}

    fn publish(&self, _: Topic, _: Bytes) {}
}
