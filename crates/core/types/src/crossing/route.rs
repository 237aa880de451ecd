//! Routes: the other ledger of something that outlives its transaction. An id does not say which
//! ledger has it.

use crate::hash::{TAG_ROUTE, digest_of};
use crate::id::{ClientId, PaymentId, PendingId, ScheduleId, UserId};
use crate::row_key::{Links, RowKey};
use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Serialize};

/// What has a route.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum RouteSubject {
    /// A hold whose payee is on the other ledger.
    Hold(PendingId),
    /// A schedule whose payee is there.
    Schedule(ScheduleId),
    /// A payment to or from there, of which something has gone back.
    Payment(PaymentId),
    /// A user that was copied from there, the home ledger of a token.
    User(UserId),
}

/// The other ledger of a hold, a schedule, a payment or a user.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct RouteRecord {
    /// The digest of the subject.
    pub key: RowKey,
    /// Version and hash links.
    pub links: Links,
    /// The subject.
    pub subject: RouteSubject,
    /// This ledger's client of the other one.
    pub ledger: ClientId,
    /// For a payment, its id there.
    pub other_id: Option<PaymentId>,
}

impl RouteRecord {
    /// Returns the route of `subject`.
    #[must_use]
    pub fn new(subject: RouteSubject, ledger: ClientId, other_id: Option<PaymentId>) -> Self {
        Self { key: RowKey::route(subject), links: Links::default(), subject, ledger, other_id }
    }
}

impl RowKey {
    /// Returns the key of a route. It is a digest, because other ledgers choose some of the ids.
    #[must_use]
    pub fn route(subject: RouteSubject) -> Self {
        Self(digest_of(TAG_ROUTE, &subject))
    }
}
