//! What a record costs beyond its work: its weight, and its share of users' quotas.
//!
//! A row holds quota only while it is open or live, so that its holder can always get the quota
//! back. A row that nobody can remove, such as a label or a refund, holds none: it is
//! growth, whose rate the [growth budget](crate::growth_charge) bounds.
//!
//! The one match here is exhaustive, so a new table must state its cost.

use crate::state::indexes::is_open;
use kanjo_types::money::AdminAction;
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
/// The storage of an item apart from its lists, in bytes. It is the same for every version, so that
/// nobody who captures or approves an item can take its holder over the quota.
const ITEM_BYTES: usize = ROW_BYTES + 256;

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
    pub(super) holdings: [Option<Holding>; 2],
}

impl Cost {
    #[expect(clippy::too_many_lines, reason = "one arm for each table")]
    pub(crate) fn of(record: &Record) -> Self {
        let sizes = codec::Sizes::of(record);
        let bytes = sizes.encoded;
        let plain = Self { bytes, weight: 1, holdings: [None; 2] };
        let by_size = Self { weight: 1 + (sizes.effective() - 1) / 128, ..plain };
        let one = |holder, resource, storage_bytes, is_open: bool| {
            [is_open.then_some(Holding { holder, counted: Some(resource), storage_bytes }), None]
        };
        let storage = |user, content_bytes: usize| Holding {
            holder: Holder::User(user),
            counted: None,
            storage_bytes: ROW_BYTES + content_bytes,
        };
        match record {
            Record::Pending(it) => {
                let is_open = it.status == PendingStatus::Open;
                let payer = Holder::OwnerOf(it.from);
                Self {
                    holdings: one(payer, Resource::PendingPayments, ITEM_BYTES, is_open),
                    ..plain
                }
            }
            // Like a hold, it has a timer.
            Record::PaymentRequest(it) => {
                let is_open = it.status == PaymentRequestStatus::Open;
                let payee = Holder::OwnerOf(it.to);
                Self {
                    holdings: one(payee, Resource::PendingPayments, ITEM_BYTES, is_open),
                    ..plain
                }
            }
            Record::Schedule(it) => {
                let holding = Holding {
                    holder: Holder::User(it.payer),
                    counted: (it.status == ScheduleStatus::Active).then_some(Resource::Schedules),
                    storage_bytes: ITEM_BYTES,
                };
                Self { holdings: [is_open(it).then_some(holding), None], ..plain }
            }
            Record::Bundle(it) => {
                let is_open = it.status == BundleStatus::Open;
                let size = ROW_BYTES + bytes;
                let holdings = one(Holder::User(it.proposer), Resource::Bundles, size, is_open);
                Self { weight: 1 + it.legs.len() + it.conditions.len(), holdings, ..plain }
            }
            Record::Action(it) => {
                let ids = it.action.payments().len();
                let is_open =
                    matches!(it.status, ActionStatus::Proposed | ActionStatus::Waiting(_));
                let size = ITEM_BYTES + codec::length(&it.action);
                let holdings = one(Holder::User(it.maker), Resource::Proposals, size, is_open);
                let is_close = matches!(it.action, AdminAction::ClosePeriod { .. });
                let weight = if is_close { by_size.weight } else { 1 + ids / 8 };
                Self { weight, holdings, ..plain }
            }
            Record::Attribute(it) => {
                let (custodian, is_live) = (Holder::User(it.custodian), it.erased_ms.is_none());
                Self {
                    holdings: one(custodian, Resource::Attributes, ITEM_BYTES, is_live),
                    ..plain
                }
            }
            // A member has four texts and two keys; a measurement has a hash and a text.
            Record::Membership(it) => {
                Self { weight: 1 + 5 * it.members.len() + 2 * it.measurements.len(), ..plain }
            }
            // Slots are shared, and their number is bounded.
            Record::ZonePacket(it) => {
                let holdings =
                    one(Holder::User(it.sender), Resource::PendingPayments, 0, it.is_in_flight());
                Self { holdings, ..by_size }
            }
            Record::Relation(it) => {
                let pending = it.open_lease().map_or(0, |lease| codec::length(&lease.kind));
                let comment = it.comment.as_ref().map_or(0, String::len);
                let definition =
                    storage(it.creator, codec::length(&it.kind).max(pending) + comment);
                let holding = Holding { counted: Some(Resource::Relations), ..definition };
                let holdings =
                    [(!it.dropped || it.open_lease().is_some()).then_some(holding), None];
                Self { holdings, ..by_size }
            }
            // The values that a staged row replaces stay charged, so that an abort takes nobody
            // over a quota.
            Record::Row(it) => {
                let size = |values: &[Value]| values.iter().map(Value::memory_bytes).sum();
                let holdings = [
                    it.values.as_deref().map(|values| storage(it.writer, size(values))),
                    it.replaced().map(|old| storage(old.writer, size(&old.values))),
                ];
                Self { holdings, ..by_size }
            }
            Record::Label(_) | Record::Close(_) | Record::Channel(_) | Record::ChannelPacket(_) => {
                by_size
            }
            Record::EvmCode(it) => Self { weight: 1 + it.code.len() / 128, ..plain },
            Record::EvmReceipt(_)
            | Record::ZoneReceipt(_)
            | Record::Netting(_)
            | Record::NettingAccount(_) => by_size,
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
            | Record::Closure(_)
            | Record::Revocation(_)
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
            | Record::Interbank(_)
            | Record::WalletBank(_)
            | Record::Origin(_)
            | Record::Route(_)
            | Record::BridgeTransfer(_) => plain,
        }
    }
}
