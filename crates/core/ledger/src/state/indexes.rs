//! The indexes that are derived from the rows and kept in the state store: the timer queue, the
//! open schedules and holds of each payer, the syncs that each zone waits for, the approved
//! recoveries of each user, the rows of user tables by height and by the items that they mention,
//! and the wallets of each user in the tokens whose charter has limits per user.
//!
//! # Invariants
//! - All but the last hold exactly the [entries](Entries) of the current rows.
//! - The last has every wallet that has a state in such a token. It may have others, because a
//!   rollback removes no entry. A wallet's id determines its owner, so such an entry is never
//!   wrong, and readers skip it.

use crate::state::State;
use crate::state::relations::{ITEM_TABLES, mentioned_items};
use crate::state::rows::AuxiliaryRow;
use crate::state::table::Row as _;
use kanjo_cache::{Head, Kind, OrderedMap, Pool, Prefetch};
use kanjo_types::invariant::guaranteed;
use kanjo_types::money::AdminAction;
use kanjo_types::policy::Amendments;
use kanjo_types::record::auxiliary::{
    ActionStatus, BundleStatus, PaymentRequestStatus, PendingStatus, ScheduleRecord, ScheduleStatus,
};
use kanjo_types::record::{Record, RowKey, Table, TokenRecord};
use kanjo_types::{ClientId, Hash, Operation, RelationId, TokenId, UserId, WalletId};
use std::collections::BTreeSet;

/// Returns `true` if the schedule can still pay.
pub(crate) fn is_open(schedule: &ScheduleRecord) -> bool {
    matches!(schedule.status, ScheduleStatus::Active | ScheduleStatus::Waiting)
}

/// Returns the ledger time, in milliseconds, at which the record's timer fires, and the operation
/// that then runs.
#[expect(clippy::too_many_lines, reason = "one arm for each table")]
fn timer_of(record: &Record) -> Option<(u64, Operation)> {
    let version = record.version();
    match record {
        // The first payment of a linked chain carries the timer for the whole chain.
        Record::Pending(it) => {
            let has_timer = it.status == PendingStatus::Open && it.chain == it.id;
            let due_ms = it.expires_ms.checked_add(1).filter(|_| has_timer)?;
            Some((due_ms, Operation::ExpirePending { pending: it.id }))
        }
        Record::PaymentRequest(it) => {
            let is_open = it.status == PaymentRequestStatus::Open;
            let due_ms = it.expires_ms.checked_add(1).filter(|_| is_open)?;
            Some((due_ms, Operation::ExpireRequest { request: it.id }))
        }
        Record::Bundle(it) => {
            let due_ms =
                it.expires_ms.checked_add(1).filter(|_| it.status == BundleStatus::Open)?;
            Some((due_ms, Operation::DeclineBundle { bundle: it.id }))
        }
        Record::Action(it) => match (it.status, &it.action) {
            (ActionStatus::Proposed, _) => {
                Some((it.expires_ms.checked_add(1)?, Operation::RejectAction { action: it.id }))
            }
            (ActionStatus::Waiting(due_ms), AdminAction::SetGuardians { .. }) => {
                Some((due_ms, Operation::FinishAction { action: it.id }))
            }
            _ => None,
        },
        Record::Schedule(it) => (it.status == ScheduleStatus::Active)
            .then_some((it.next_ms, Operation::RunSchedule { schedule: it.id, version })),
        Record::Relation(it) => {
            let due_ms = match it.open_lease() {
                Some(lease) => lease.expires_ms?,
                None => it.purge?.due_ms,
            };
            Some((due_ms, Operation::PurgeRelation { relation: it.number, version }))
        }
        Record::Row(_)
        | Record::Netting(_)
        | Record::NettingAccount(_)
        | Record::Reversal(_)
        | Record::Bridge(_)
        | Record::BridgeTransfer(_)
        | Record::EvmReceipt(_)
        | Record::EvmStorage(_)
        | Record::Label(_)
        | Record::Attribute(_)
        | Record::Authority(_)
        | Record::Revocation(_)
        | Record::NettingLimit(_)
        | Record::EvmAccount(_)
        | Record::ZoneClient(_)
        | Record::ZonePacket(_)
        | Record::ZoneReceipt(_)
        | Record::Binding(_)
        | Record::Mirror(_)
        | Record::User(_)
        | Record::Wallet(_)
        | Record::Token(_)
        | Record::WalletState(_)
        | Record::Transaction(_)
        | Record::Membership(_)
        | Record::Closure(_)
        | Record::Terms(_)
        | Record::Freeze(_)
        | Record::Claim(_)
        | Record::Quota(_)
        | Record::Suspension(_)
        | Record::ExternalId(_)
        | Record::Refund(_)
        | Record::ZonePermit(_)
        | Record::MirrorToken(_)
        | Record::EvmCode(_)
        | Record::Books(_)
        | Record::Category(_)
        | Record::Classification(_)
        | Record::Accrual(_)
        | Record::Close(_)
        | Record::Interbank(_)
        | Record::WalletBank(_)
        | Record::Origin(_)
        | Record::Channel(_)
        | Record::ChannelPacket(_)
        | Record::Route(_)
        | Record::BridgeToken(_) => None,
    }
}

/// Returns whether any policy of a token can have limits per user.
pub(crate) fn may_limit_users(token: &TokenRecord) -> bool {
    let charter = token.rules.as_ref().map(|rules| &rules.charter);
    charter.is_some_and(|it| it.limits_per_user || it.amendments == Amendments::Controls)
}

/// The length of an entry: the index, the parts that it is sorted by, padding, and a row's key.
pub(crate) const ENTRY_BYTES: usize = 61;

type Entry = [u8; ENTRY_BYTES];

/// An index, with the parts that it is sorted by.
#[derive(Clone, Copy)]
enum Index {
    /// The time at which a timer fires, and its table. It is the first, so that the earliest timer
    /// is known without a read.
    Due,
    /// The payer of an active or waiting schedule.
    Schedules,
    /// The client of a binding that needs a sync, and the time from which that is due.
    Syncs,
    /// The paying wallet of an open hold, its token, and its time of creation. That time and the
    /// row's key are inverted, so that the newest comes first.
    Holds,
    /// A token and a user. The row is a wallet.
    Owners,
    /// A user table, and the height of the row's latest version.
    Changes,
    /// The table and id of an item that the row [mentions](mentioned_items), and the row's table.
    Mentions,
    /// The user of a waiting recovery that was approved under protocol version 2, which sets its
    /// `replaces`. The stores of release 0.1.0 have no entries for earlier ones.
    Recoveries,
}

/// Returns `tag` followed by `parts`. `fill` takes the place of whatever they leave out.
pub(super) fn padded<const N: usize>(tag: u8, parts: &[&[u8]], fill: u8) -> [u8; N] {
    let mut entry = [fill; N];
    let start = std::iter::once(tag).chain(parts.iter().copied().flatten().copied());
    entry.iter_mut().zip(start).for_each(|(to, from)| *to = from);
    entry
}

fn entry(index: Index, parts: &[&[u8]], fill: u8, key: RowKey) -> Entry {
    let mut entry: Entry = padded(index as u8, parts, fill);
    *guaranteed(entry.last_chunk_mut(), "an entry ends with a key") = key.0.0;
    entry
}

fn key_in(entry: &Entry) -> RowKey {
    RowKey(Hash(*guaranteed(entry.last_chunk(), "an entry ends with a key")))
}

fn inverted(key: RowKey) -> RowKey {
    RowKey(Hash(key.0.0.map(|byte| !byte)))
}

/// The entries of one version of a row.
#[derive(Default)]
pub(crate) struct Entries([Option<Entry>; 2], BTreeSet<Entry>);

/// Returns the id of an item, which is the start of its row's key.
fn item_id(key: &RowKey) -> &[u8; 16] {
    guaranteed(key.0.0.first_chunk(), "a key is longer than an id")
}

/// Returns the entry of a recovery that guardians have approved and that waits for its delay.
fn recovery_entry(key: RowKey, record: &Record) -> Option<Entry> {
    let Record::Action(it) = record else { return None };
    let AdminAction::Recover { user, .. } = &it.action else { return None };
    let waits = matches!(it.status, ActionStatus::Waiting(_)) && !it.replaces.is_zero();
    waits.then(|| entry(Index::Recoveries, &[&user.0], 0, key))
}

impl Entries {
    pub(crate) fn of(table: Table, row: &AuxiliaryRow) -> Self {
        let (key, record) = (row.key, &row.record);
        let due = timer_of(record)
            .map(|(due_ms, _)| entry(Index::Due, &[&due_ms.to_be_bytes(), &[table as u8]], 0, key));
        let open = match record {
            Record::Schedule(it) if is_open(it) => {
                Some(entry(Index::Schedules, &[&it.payer.0], 0, key))
            }
            Record::Binding(it) => (it.sync_due_ms())
                .map(|due_ms| entry(Index::Syncs, &[&it.client.0, &due_ms.to_be_bytes()], 0, key)),
            Record::Pending(it) if it.status == PendingStatus::Open => {
                let (token, age) = (it.token.0.to_be_bytes(), (!it.created_ms).to_be_bytes());
                Some(entry(Index::Holds, &[&it.from.0, &token, &age], 0, inverted(key)))
            }
            _ => recovery_entry(key, record),
        };
        let change = if let Record::Row(it) = record {
            let (number, height) = (it.relation.0, row.location().height);
            Some(entry(Index::Changes, &[&number.to_be_bytes(), &height.to_be_bytes()], 0, key))
        } else {
            None
        };
        let mention = |(of, item): (Table, RowKey)| {
            entry(Index::Mentions, &[&[of as u8], item_id(&item), &[table as u8]], 0, key)
        };
        Self([due, open.or(change)], mentioned_items(record).map(mention).collect())
    }
}

/// All derived indexes, as one ordered set.
pub(crate) struct Indexes(pub(super) OrderedMap<ENTRY_BYTES, ()>);

impl Indexes {
    pub(crate) fn new(pool: &Pool, head: Head<ENTRY_BYTES>) -> Self {
        Self(OrderedMap::new(pool, Kind::Indexes.into(), head))
    }

    /// Replaces the entries of a row's `old` version by those of its `new` one.
    pub(crate) fn replace(&mut self, old: Entries, new: Entries) {
        for (old, new) in old.0.into_iter().zip(new.0).filter(|(old, new)| old != new) {
            old.inspect(|old| _ = self.0.remove(old));
            new.inspect(|new| _ = self.0.insert(*new, ()));
        }
        old.1.difference(&new.1).for_each(|old| _ = self.0.remove(old));
        new.1.difference(&old.1).for_each(|new| _ = self.0.insert(*new, ()));
    }

    /// Returns the entries that start with at least `from` and at most `to`.
    fn between<'a>(
        &'a self,
        index: Index,
        from: &[&[u8]],
        to: &[&[u8]],
    ) -> impl Iterator<Item = &'a Entry> + use<'a> {
        let last = entry(index, to, u8::MAX, RowKey::MAX);
        self.0.range(&entry(index, from, 0, RowKey::MIN), last).map(|link| link.key)
    }

    /// Returns the rows whose timers are due at `time_ms`, earliest first.
    pub(crate) fn due_at(&self, time_ms: u64) -> impl Iterator<Item = (Table, RowKey)> + '_ {
        self.between(Index::Due, &[], &[&time_ms.to_be_bytes()]).map(|entry| {
            let table = guaranteed(Table::ALL.get(usize::from(entry[9])), "an entry names a table");
            (*table, key_in(entry))
        })
    }

    /// Returns the keys of a payer's active and waiting schedules, in ascending order.
    pub(crate) fn schedules_of(&self, payer: UserId) -> impl Iterator<Item = RowKey> + '_ {
        self.between(Index::Schedules, &[&payer.0], &[&payer.0]).map(key_in)
    }

    pub(crate) fn has_waiting_recovery(&self, user: UserId) -> bool {
        self.between(Index::Recoveries, &[&user.0], &[&user.0]).next().is_some()
    }

    /// Returns the keys of a wallet's open holds in a token, newest first.
    pub(crate) fn holds_of(
        &self,
        wallet: WalletId,
        token: TokenId,
    ) -> impl Iterator<Item = RowKey> + '_ {
        let parts = [&wallet.0[..], &token.0.to_be_bytes()];
        self.between(Index::Holds, &parts, &parts).map(|entry| inverted(key_in(entry)))
    }

    /// Returns the rows of a user table whose latest version is above `height`, oldest first.
    pub(crate) fn changed_above(
        &self,
        table: RelationId,
        height: u64,
    ) -> impl Iterator<Item = RowKey> + '_ {
        let (table, from) = (table.0.to_be_bytes(), height.saturating_add(1).to_be_bytes());
        self.between(Index::Changes, &[&table, &from], &[&table]).map(key_in)
    }

    /// Returns whether a user table holds the id of the item that has this row.
    pub(crate) fn is_mentioned(&self, (table, key): (Table, RowKey)) -> bool {
        let parts = [&[table as u8][..], item_id(&key)];
        ITEM_TABLES.contains(&table)
            && self.between(Index::Mentions, &parts, &parts).next().is_some()
    }

    /// Returns a user's wallets that may have a state in `token`, in ascending order.
    pub(crate) fn wallets_of(
        &self,
        user: UserId,
        token: TokenId,
    ) -> impl Iterator<Item = WalletId> + '_ {
        let parts = [&token.0.to_be_bytes()[..], &user.0];
        let wallet = |entry| key_in(entry).0.0.first_chunk().copied().map(WalletId);
        self.between(Index::Owners, &parts, &parts).filter_map(wallet)
    }
}

impl State {
    /// Returns the entry of a wallet's state in the index of owners, if its token needs that.
    fn owner_entry(&self, (wallet, token): (WalletId, TokenId), owner: UserId) -> Option<Entry> {
        self.tokens.get(&token).filter(|row| may_limit_users(&row.record))?;
        Some(entry(Index::Owners, &[&token.0.to_be_bytes(), &owner.0], 0, RowKey::wallet(wallet)))
    }

    /// Indexes a wallet that has got a state.
    pub(super) fn index_owner(&mut self, state: (WalletId, TokenId), owner: UserId) {
        if let Some(entry) = self.owner_entry(state, owner) {
            self.indexes.0.insert(entry, ());
        }
    }

    /// Names to `prefetch` what adding the first version of a wallet's state will read.
    pub(crate) fn prefetch_new_state(
        &self,
        state: (WalletId, TokenId),
        owner: UserId,
        prefetch: &mut Prefetch,
    ) {
        self.states.prefetch_new(&state, prefetch);
        self.owner_entry(state, owner).inspect(|it| self.indexes.0.prefetch_new(it, prefetch));
    }

    /// Returns the keys of a client's bindings whose sync is due at `time_ms`. Those whose last
    /// sync failed come last.
    pub fn due_syncs(&self, client: ClientId, time_ms: u64) -> impl Iterator<Item = RowKey> + '_ {
        let last = [&client.0[..], &time_ms.to_be_bytes()];
        self.indexes.between(Index::Syncs, &[&client.0], &last).map(key_in)
    }

    /// Returns the time of the earliest timer, in milliseconds.
    #[must_use]
    pub fn next_due_ms(&self) -> Option<u64> {
        let [index, rest @ ..] = self.indexes.0.head().first?;
        rest.first_chunk().filter(|_| index == Index::Due as u8).copied().map(u64::from_be_bytes)
    }

    pub(crate) fn timer_operation(&self, table: Table, key: RowKey) -> Option<Operation> {
        timer_of(&self.auxiliary(table).get(&key)?.record).map(|(_, operation)| operation)
    }
}
