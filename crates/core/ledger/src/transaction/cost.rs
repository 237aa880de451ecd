//! What a record costs beyond its work: its weight, and its share of users' quotas.
//!
//! The one match here is exhaustive, so a new table must state its cost.

use kanjo_types::quota::Resource;
use kanjo_types::record::Record;
use kanjo_types::record::auxiliary::{
    ActionStatus, BundleStatus, PaymentRequestStatus, PendingStatus, ScheduleStatus,
};
use kanjo_types::row::Value;
use kanjo_types::{UserId, WalletId, codec};

/// Limit on the total [weight](Cost::weight) of the auxiliary records that one transaction writes.
/// The transaction's size alone is no bound, because a small operation can change a lot of existing
/// state, such as 64 linked holds or a bundle with all its legs.
pub(crate) const WEIGHT_MAX: usize = 16_384;
/// The memory that a row takes apart from its content: its slot, links, index entries and state
/// tree nodes. In bytes.
const ROW_BYTES: usize = 512;
/// The storage that a relation id counts for, in bytes. Ids are few and are never used again.
const RELATION_ID_BYTES: usize = 64 << 10;
/// The size up to which an EVM receipt is free, in bytes. The next blocks reuse its slot.
const FREE_RECEIPT_BYTES: usize = 4_096;

/// Whose quota a row uses.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Holder {
    User(UserId),
    OwnerOf(WalletId),
}

/// The share of a user's quotas that a row holds until a later version releases it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Holding {
    pub holder: Holder,
    /// The resource of which it holds one.
    pub counted: Option<Resource>,
    pub storage_bytes: usize,
}

/// The cost of one version of a row.
pub(crate) struct Cost {
    /// The encoded size of the record.
    pub(super) bytes: usize,
    /// 1, plus 1 for each part of a variable-size record. A part is at most 128 bytes
    /// encoded, and 1 KiB decoded.
    pub weight: usize,
    /// The storage that a new row is charged for good, or `None` if it is exempt. Retiring the row
    /// does not release it, because a row does not record who was charged.
    pub(super) permanent_bytes: Option<usize>,
    pub(super) holdings: [Option<Holding>; 2],
}

impl Cost {
    #[expect(clippy::too_many_lines, reason = "one arm for each table")]
    pub(crate) fn of(record: &Record) -> Self {
        let sizes = codec::Sizes::of(record);
        let bytes = sizes.encoded;
        // The first byte is the variant of the record.
        let content = bytes - 1;
        let plain = Self {
            bytes,
            weight: 1,
            permanent_bytes: Some(ROW_BYTES + bytes),
            holdings: [None; 2],
        };
        let by_size = Self { weight: 1 + (sizes.effective() - 1) / 128, ..plain };
        let one = |holder, resource, is_open: bool| {
            [is_open.then_some(Holding { holder, counted: Some(resource), storage_bytes: 0 }), None]
        };
        let storage = |user, storage_bytes| Holding {
            holder: Holder::User(user),
            counted: None,
            storage_bytes,
        };
        match record {
            Record::Pending(it) => {
                let is_open = it.status == PendingStatus::Open;
                Self {
                    holdings: one(Holder::OwnerOf(it.from), Resource::PendingPayments, is_open),
                    ..plain
                }
            }
            // Like a hold, it has a timer.
            Record::PaymentRequest(it) => {
                let is_open = it.status == PaymentRequestStatus::Open;
                let holdings = one(Holder::OwnerOf(it.to), Resource::PendingPayments, is_open);
                Self { holdings, ..plain }
            }
            Record::Schedule(it) => {
                let is_active = it.status == ScheduleStatus::Active;
                Self {
                    holdings: one(Holder::User(it.payer), Resource::Schedules, is_active),
                    ..plain
                }
            }
            Record::Bundle(it) => {
                let is_open = it.status == BundleStatus::Open;
                let holdings = one(Holder::User(it.proposer), Resource::Bundles, is_open);
                Self { weight: 1 + it.legs.len() + it.conditions.len(), holdings, ..plain }
            }
            Record::Action(it) => {
                let ids = it.action.reversed_transactions().len();
                let is_open =
                    matches!(it.status, ActionStatus::Proposed | ActionStatus::Waiting(_));
                let holdings = one(Holder::User(it.maker), Resource::Proposals, is_open);
                Self { weight: 1 + ids / 4, holdings, ..plain }
            }
            // A member has four texts and two keys; a measurement has a hash and a text. No quota
            // may keep the governors from changing the membership.
            Record::Membership(it) => Self {
                weight: 1 + 5 * it.members.len() + 2 * it.measurements.len(),
                permanent_bytes: None,
                ..plain
            },
            // No quota may keep an owner from closing a wallet, or from locking out a thief.
            Record::Closure(_) | Record::Revocation(_) => Self { permanent_bytes: None, ..plain },
            // Slots are shared, and their number is bounded.
            Record::ZonePacket(it) => {
                let holdings =
                    one(Holder::User(it.sender), Resource::PendingPayments, it.is_in_flight());
                Self { permanent_bytes: None, holdings, ..by_size }
            }
            Record::Relation(it) => {
                let pending = it.open_lease().map_or(0, |lease| codec::length(&lease.kind));
                let comment = it.comment.as_ref().map_or(0, String::len);
                let definition =
                    storage(it.creator, codec::length(&it.kind).max(pending) + comment);
                let holding = Holding { counted: Some(Resource::Relations), ..definition };
                let holdings =
                    [(!it.dropped || it.open_lease().is_some()).then_some(holding), None];
                Self { permanent_bytes: Some(RELATION_ID_BYTES), holdings, ..by_size }
            }
            // The values that a staged row replaces stay charged, so that an abort takes nobody
            // over a quota.
            Record::Row(it) => {
                let size = |values: &[Value]| values.iter().map(Value::memory_bytes).sum();
                let holdings = [
                    it.values.as_deref().map(|values| storage(it.writer, size(values))),
                    it.replaced().map(|old| storage(old.writer, size(&old.values))),
                ];
                Self { permanent_bytes: Some(ROW_BYTES), holdings, ..by_size }
            }
            Record::Label(it) => {
                let holdings = [Some(storage(it.namespace, content)), None];
                Self { permanent_bytes: Some(ROW_BYTES), holdings, ..by_size }
            }
            // This is a wallet's nonce. Paying needs no storage, also through a facade.
            Record::EvmAccount(it) if it.address.is_reserved() => {
                Self { permanent_bytes: Some(0), ..plain }
            }
            Record::EvmCode(it) => Self { weight: 1 + it.code.len() / 128, ..plain },
            Record::EvmReceipt(_) => {
                Self { permanent_bytes: Some(bytes.saturating_sub(FREE_RECEIPT_BYTES)), ..by_size }
            }
            Record::ZoneReceipt(_) | Record::Netting(_) | Record::NettingAccount(_) => by_size,
            Record::User(_)
            | Record::Wallet(_)
            | Record::Token(_)
            | Record::WalletState(_)
            | Record::Transaction(_)
            | Record::Authority(_)
            | Record::Terms(_)
            | Record::Freeze(_)
            | Record::Reversal(_)
            | Record::Claim(_)
            | Record::Attribute(_)
            | Record::NettingLimit(_)
            | Record::Quota(_)
            | Record::Suspension(_)
            | Record::ExternalId(_)
            | Record::Refund(_)
            | Record::ZoneClient(_)
            | Record::ZonePermit(_)
            | Record::Binding(_)
            | Record::MirrorToken(_)
            | Record::Mirror(_)
            | Record::EvmAccount(_)
            | Record::EvmStorage(_)
            | Record::Bridge(_)
            | Record::BridgeToken(_)
            | Record::Books(_)
            | Record::Category(_)
            | Record::Classification(_)
            | Record::Accrual(_)
            | Record::Close(_)
            | Record::Interbank(_)
            | Record::BridgeTransfer(_) => plain,
        }
    }
}
