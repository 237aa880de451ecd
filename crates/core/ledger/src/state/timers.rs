//! The timer queue: an index of the rows that fall due at a ledger time. It is derived from the
//! rows.

use crate::state::State;
use kanjo_types::record::auxiliary::{
    PaymentRequestStatus, PendingStatus, ScheduleRecord, ScheduleStatus,
};
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::{ClientId, Operation, TokenId, UserId, WalletId};
use std::collections::BTreeSet;

/// Returns `true` if the schedule can still pay.
pub(crate) fn is_open(schedule: &ScheduleRecord) -> bool {
    matches!(schedule.status, ScheduleStatus::Active | ScheduleStatus::Waiting)
}

/// Returns the ledger time, in milliseconds, at which the record's timer fires, and the operation
/// that then runs.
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
        | Record::Bundle(_)
        | Record::Action(_)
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
        | Record::BridgeToken(_) => None,
    }
}

/// The paying wallet of an open hold, its token, and its time of creation.
type HoldKey = (WalletId, TokenId, u64);

/// The keys under which one version of a row is in the [`TimerQueue`].
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct TimerKeys {
    due_ms: Option<u64>,
    /// For a schedule that is active or waiting, its payer.
    payer: Option<UserId>,
    /// For a binding that needs a sync, its client and the time from which that is due.
    sync: Option<(ClientId, u64)>,
    hold: Option<HoldKey>,
}

impl TimerKeys {
    pub(crate) fn of(record: &Record) -> Self {
        let payer = match record {
            Record::Schedule(schedule) if is_open(schedule) => Some(schedule.payer),
            _ => None,
        };
        let sync = match record {
            Record::Binding(binding) => {
                binding.sync_due_ms().map(|due_ms| (binding.client, due_ms))
            }
            _ => None,
        };
        let hold = match record {
            Record::Pending(it) if it.status == PendingStatus::Open => {
                Some((it.from, it.token, it.created_ms))
            }
            _ => None,
        };
        Self { due_ms: timer_of(record).map(|(due_ms, _)| due_ms), payer, sync, hold }
    }
}

/// The timers in order of due time, the open schedules and holds of each payer, and the syncs that
/// each zone waits for. Derived from the rows.
#[derive(Default)]
pub(crate) struct TimerQueue {
    due: BTreeSet<(u64, Table, RowKey)>,
    schedules: BTreeSet<(UserId, RowKey)>,
    syncs: BTreeSet<((ClientId, u64), RowKey)>,
    holds: BTreeSet<(HoldKey, RowKey)>,
}

impl TimerQueue {
    /// Replaces the entries of a row's `old` version by those of its `new` one.
    pub(crate) fn replace(&mut self, table: Table, key: RowKey, old: TimerKeys, new: TimerKeys) {
        if let Some(due_ms) = old.due_ms {
            self.due.remove(&(due_ms, table, key));
        }
        if let Some(payer) = old.payer {
            self.schedules.remove(&(payer, key));
        }
        if let Some(sync) = old.sync {
            self.syncs.remove(&(sync, key));
        }
        if let Some(hold) = old.hold {
            self.holds.remove(&(hold, key));
        }
        self.holds.extend(new.hold.map(|hold| (hold, key)));
        self.syncs.extend(new.sync.map(|sync| (sync, key)));
        self.due.extend(new.due_ms.map(|due_ms| (due_ms, table, key)));
        self.schedules.extend(new.payer.map(|payer| (payer, key)));
    }

    /// Removes the entries of all rows in a partition.
    pub(crate) fn clear_partition(&mut self, partition: u16) {
        self.due.retain(|(_, _, key)| key.partition() != partition);
        self.schedules.retain(|(_, key)| key.partition() != partition);
        self.syncs.retain(|(_, key)| key.partition() != partition);
        self.holds.retain(|(_, key)| key.partition() != partition);
    }

    /// Returns the rows whose timers are due at `time_ms`, earliest first.
    pub(crate) fn due_at(&self, time_ms: u64) -> impl Iterator<Item = (Table, RowKey)> + '_ {
        let due = self.due.iter().take_while(move |(due_ms, _, _)| *due_ms <= time_ms);
        due.map(|(_, table, key)| (*table, *key))
    }

    /// Returns the keys of a payer's active and waiting schedules, in ascending order.
    pub(crate) fn schedules_of(&self, payer: UserId) -> impl Iterator<Item = RowKey> + '_ {
        self.schedules.range((payer, RowKey::MIN)..=(payer, RowKey::MAX)).map(|(_, key)| *key)
    }

    /// Returns the keys of a wallet's open holds in a token, newest first.
    pub(crate) fn holds_of(
        &self,
        wallet: WalletId,
        token: TokenId,
    ) -> impl Iterator<Item = RowKey> + '_ {
        let all = ((wallet, token, 0), RowKey::MIN)..=((wallet, token, u64::MAX), RowKey::MAX);
        self.holds.range(all).rev().map(|(_, key)| *key)
    }
}

impl State {
    /// Returns the keys of a client's bindings whose sync is due at `time_ms`. Those whose last
    /// sync failed come last.
    pub fn due_syncs(&self, client: ClientId, time_ms: u64) -> impl Iterator<Item = RowKey> + '_ {
        let (first, last) = (((client, 0), RowKey::MIN), ((client, time_ms), RowKey::MAX));
        self.timers.syncs.range(first..=last).map(|(_, key)| *key)
    }

    /// Returns the time of the earliest timer, in milliseconds.
    #[must_use]
    pub fn next_due_ms(&self) -> Option<u64> {
        self.timers.due.first().map(|(due_ms, _, _)| *due_ms)
    }

    pub(crate) fn timer_operation(&self, table: Table, key: RowKey) -> Option<Operation> {
        timer_of(&self.auxiliary(table).get(&key)?.record).map(|(_, operation)| operation)
    }
}
