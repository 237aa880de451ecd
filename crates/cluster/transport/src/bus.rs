//! The message bus abstraction: [`Bus`] sends requests and messages, and [`Handler`] receives them.
//!
//! ```text
//!   consensus, votes, notices, fetch         consensus, votes, notices, fetch
//!            │ call/send/publish                        ▲ Handler
//!            ▼                                          │
//!           Bus ───────── topic, sender, bytes ─────── Bus
//! ```
//!
//! This module is independent of sockets. The built-in implementation is [`crate::mesh`].
//! `kanjo-broker` adds a message broker to it, and the simulator has its own.
//!
//! # Delivery guarantees
//! - The sender's member number passed to a handler is authenticated.
//! - A body arrives complete and unaltered, or not at all.
//! - A call completes exactly once, with a response or with an error. The peer may have handled a
//!   call that failed, so calls must be idempotent.
//! - A call of the [control class](crate::mesh::TrafficClass) ends within its time to live (TTL).
//!   Any other is a transfer, which continues for as long as bytes move.
//! - One-way messages ([`Bus::send`], [`Bus::publish`]) are best effort. They are dropped if a
//!   queue is full or the receiver is offline, may be reordered, and are never persisted.
//! - Every queue is bounded.

use bytes::Bytes;
use std::future::Future;
use std::pin::Pin;
use std::time::Duration;

/// A boxed `Send` future.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// The type of a message, which determines how it is routed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Topic {
    /// Raft log replication.
    Append = 0,
    /// Raft election votes and heartbeats.
    Elect = 1,
    /// Raft leadership transfer.
    Transfer = 2,
    /// State transfer to a lagging node. Reserved: requests currently fail.
    Snapshot = 3,
    /// Votes on block headers.
    Votes = 4,
    /// Signed notices from members about themselves or other members.
    Notices = 5,
    /// Announcements of finalised heights.
    Final = 6,
    /// Requests for blocks and certificates.
    Fetch = 7,
    /// Capacity and latency reports, used to assign roles.
    Telemetry = 8,
    /// Remote attestation: a sentinel's report for the requester's nonce.
    Attestation = 9,
    /// Obligations exchanged between netting terminals.
    Netting = 10,
    /// The ring protocol between netting terminals.
    Ring = 11,
    /// Liveness probe: an empty request that is answered at once with the member's clock and
    /// readiness.
    Ping = 12,
    /// Reports of a member's own state, and conflicting certificates.
    Recovery = 13,
    /// Keys and confirmations of the routes through a message broker.
    Broker = 14,
    /// The blocks that a member holds, and the placement of old blocks.
    Placement = 15,
    /// Final blocks, for queries, backfill and repair.
    History = 16,
    /// Changes of the API's credentials.
    Credentials = 17,
    /// Payee names, which are kept off the ledger.
    PayeeNames = 18,
    /// The shared settings of Wallets Managers.
    SharedSettings = 19,
}

impl Topic {
    /// All topics, indexed by number.
    pub const ALL: [Self; 20] = [
        Self::Append,
        Self::Elect,
        Self::Transfer,
        Self::Snapshot,
        Self::Votes,
        Self::Notices,
        Self::Final,
        Self::Fetch,
        Self::Telemetry,
        Self::Attestation,
        Self::Netting,
        Self::Ring,
        Self::Ping,
        Self::Recovery,
        Self::Broker,
        Self::Placement,
        Self::History,
        Self::Credentials,
        Self::PayeeNames,
        Self::SharedSettings,
    ];

    /// Returns the topic's name, as used in metrics.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Append => "append",
            Self::Elect => "elect",
            Self::Transfer => "transfer",
            Self::Snapshot => "snapshot",
            Self::Votes => "votes",
            Self::Notices => "notices",
            Self::Final => "final",
            Self::Fetch => "fetch",
            Self::Telemetry => "telemetry",
            Self::Attestation => "attestation",
            Self::Netting => "netting",
            Self::Ring => "ring",
            Self::Ping => "ping",
            Self::Recovery => "recovery",
            Self::Broker => "broker",
            Self::Placement => "placement",
            Self::History => "history",
            Self::Credentials => "credentials",
            Self::PayeeNames => "payee_names",
            Self::SharedSettings => "shared_settings",
        }
    }

    /// Returns the topic's number on the wire.
    #[must_use]
    pub const fn number(self) -> u8 {
        self as u8
    }

    /// Returns the topic with this number, if any.
    #[must_use]
    pub fn from_number(number: u8) -> Option<Self> {
        Self::ALL.get(usize::from(number)).copied()
    }
}

impl std::fmt::Display for Topic {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(self.name())
    }
}

/// The reason a call failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BusError {
    /// The member is unknown or not connected, or the connection broke before it responded.
    #[error("member {to} is unreachable: {why}")]
    Unreachable {
        /// The target member.
        to: u16,
        /// A human-readable reason.
        why: String,
    },
    /// No response arrived within the TTL, or a transfer stopped moving.
    #[error("the request timed out")]
    Timeout,
    /// The peer responded with an error.
    #[error("refused: {0}")]
    Refused(String),
    /// The body exceeds the bus's size limit.
    #[error("the message is too large")]
    TooLarge,
    /// The bus has been shut down.
    #[error("the bus is closed")]
    Closed,
}

/// A [`Handler`]'s rejection of a request. Only its text crosses the wire, so a handler converts
/// its own errors to this type last, and leaves out anything that the peer must not learn.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Rejection(String);

impl Rejection {
    /// Creates a rejection that tells the peer `reason`.
    pub fn new(reason: impl std::fmt::Display) -> Self {
        Self(reason.to_string())
    }
}

impl From<Rejection> for BusError {
    fn from(rejection: Rejection) -> Self {
        Self::Refused(rejection.0)
    }
}

/// Sends requests and messages to the ledger's members.
pub trait Bus: Send + Sync {
    /// Sends a request to a member and waits up to `ttl` for the response. For a transfer, `ttl` is
    /// the least time for which it may make no progress.
    fn call(
        &self,
        to: u16,
        topic: Topic,
        body: Bytes,
        ttl: Duration,
    ) -> BoxFuture<'static, Result<Bytes, BusError>>;

    /// Sends a one-way message to a member. Drops it if it cannot be queued immediately.
    fn send(&self, to: u16, topic: Topic, body: Bytes);

    /// Broadcasts a one-way message to all other members, on the same terms as `send`.
    fn publish(&self, topic: Topic, body: Bytes);

    /// Returns whether log entries are on their way to a member over a link that needs long for
    /// them. The log is then slow, but not stalled.
    fn is_transferring_entries(&self) -> bool {
        false
    }
}

/// Receives requests and messages from a bus. Must not block, because it runs on the bus's tasks.
pub trait Handler: Send + Sync {
    /// Handles a request. The caller receives an error as [`BusError::Refused`]. The future is
    /// dropped when the request's TTL expires or the connection breaks.
    fn call(
        &self,
        from: u16,
        topic: Topic,
        body: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, Rejection>>;

    /// Handles a one-way message.
    fn message(&self, from: u16, topic: Topic, body: Bytes);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topics_keep_their_numbers_and_have_different_names() {
        for (number, topic) in (0u8..).zip(Topic::ALL) {
            assert_eq!(topic.number(), number);
            assert_eq!(Topic::from_number(number), Some(topic));
            assert_eq!(Topic::ALL.iter().filter(|other| other.name() == topic.name()).count(), 1);
        }
        assert_eq!(Topic::from_number(20), None);
    }
}
