//! Loads a snapshot into the data that is derived from the log: checkpoints and the index.

use super::format::Version;
use super::{InvalidSnapshot, Snapshot, SnapshotError};
use crate::persist::store::BlockStore;
use crate::persist::{HistoryError, index_keys};
use kanjo_ledger::state::dedup::DedupSnapshot;
use kanjo_ledger::state::rows::{AuxiliaryRow, StateRow, TokenRow, UserRow, WalletRow};
use kanjo_replica::history::Absence;
use kanjo_replica::storage::witness::WitnessCheckpoint;
use kanjo_store::checkpoint::CheckpointStore;
use kanjo_store::index::Index;
use kanjo_types::invariant::narrow;
use kanjo_types::membership::Membership;
use kanjo_types::record::PARTITIONS;
use kanjo_types::signature::KeyHint;
use kanjo_types::zone::binding::is_zone_wallet_number;
use kanjo_types::{Access, Genesis, Record, Table, codec};
use std::collections::{HashMap, HashSet};

/// The rows of a partition in the form in which the ledger holds them.
#[derive(Default)]
struct LedgerRows {
    users: Vec<UserRow>,
    wallets: Vec<WalletRow>,
    tokens: Vec<TokenRow>,
    states: Vec<StateRow>,
    auxiliary: HashMap<Table, Vec<AuxiliaryRow>>,
    wallet_slots: HashMap<kanjo_types::WalletId, u32>,
}

impl LedgerRows {
    /// Adds the next row of its table. Returns `None` if no ledger could hold it.
    fn push(&mut self, version: Version) -> Option<()> {
        let (at, hash) = (version.location().into(), version.record.hash());
        // A row of the genesis has no transaction, and is not finished.
        let time_ms = version.transaction.as_ref().map_or(0, |by| by.time_ms);
        match version.record {
            Record::User(user) => {
                let hint = match &user.access {
                    Access::Single(key) => KeyHint::for_key(key),
                    Access::Shared { .. } => KeyHint::default(),
                };
                let (id, sponsor, version) = (user.id, user.sponsor, user.version);
                let access = user.access;
                self.users.push(UserRow { id, access, hint, sponsor, version, hash, at });
            }
            Record::Wallet(wallet) => {
                let (id, owner) = (wallet.id, wallet.owner);
                let is_zone_wallet = is_zone_wallet_number(wallet.number);
                let version = wallet.version.try_into().ok()?;
                self.wallets.push(WalletRow { id, owner, is_zone_wallet, version, hash, at });
                self.wallet_slots.insert(id, self.wallets.len().try_into().ok()?);
            }
            Record::Token(record) => self.tokens.push(TokenRow { record: *record, hash, at }),
            Record::WalletState(state) => self.states.push(StateRow {
                wallet: state.wallet,
                token: state.token,
                wallet_slot: *self.wallet_slots.get(&state.wallet)?,
                balance: state.balance,
                extra: state.extra,
                version: state.version,
                hash,
                transaction: state.transaction,
                at,
            }),
            record => {
                let (table, key) = record.table_and_key()?;
                let rows = self.auxiliary.entry(table).or_default();
                rows.push(AuxiliaryRow::new(key, record, hash, at, time_ms));
            }
        }
        Some(())
    }
}

impl Snapshot {
    /// Returns the encoding of a [`PartitionSnapshot`](kanjo_ledger::PartitionSnapshot) with the
    /// rows of one partition. It remembers no ids and no idempotency keys.
    pub(crate) fn encode_partition(&self, partition: u16) -> Result<Vec<u8>, SnapshotError> {
        let mut rows = LedgerRows::default();
        for version in self.partition(partition)?.into_values().flatten() {
            rows.push(version).ok_or(InvalidSnapshot::Manifest("a balance has no wallet"))?;
        }
        let LedgerRows { users, wallets, tokens, states, mut auxiliary, .. } = rows;
        let auxiliary = Table::AUXILIARY.map(|table| auxiliary.remove(&table).unwrap_or_default());
        let (auxiliary, ids, keys) = (Vec::from(auxiliary), DedupSnapshot::default(), 0u32);
        Ok(codec::to_bytes(&(users, wallets, tokens, states, auxiliary, ids, keys)))
    }

    /// Writes a checkpoint for each partition that has none which the log, starting at height
    /// `first_held`, continues. Crash recovery then needs to know nothing of snapshots.
    pub(crate) fn seed_checkpoints(
        &self,
        store: &CheckpointStore,
        genesis: &Genesis,
        first_held: u64,
        is_witness: bool,
    ) -> Result<(), SnapshotError> {
        let usable = store.list().into_iter().filter(|(_, height)| height + 1 >= first_held);
        let usable: HashSet<u16> = usable.map(|(partition, _)| partition).collect();
        let partitions = (0u16..).take(if is_witness { 1 } else { PARTITIONS });
        let transactions = self.manifest.transactions;
        for partition in partitions.filter(|partition| !usable.contains(partition)) {
            let payload = if is_witness {
                let newest = self.manifest.memberships.last().map(|it| it.membership.clone());
                let membership = newest.unwrap_or_else(|| Membership::from_genesis(genesis));
                codec::to_bytes(&WitnessCheckpoint { transactions, membership })
            } else {
                [codec::to_bytes(&transactions), self.encode_partition(partition)?].concat()
            };
            store.write(partition, self.height(), None, &mut |out| out.write_all(&payload))?;
        }
        Ok(())
    }
}

/// Indexes the rows that were created below height `first`, so that listings are complete,
/// unless the index has passed that point. Repeating it after a crash writes the same entries.
pub(crate) fn seed_index(
    store: &BlockStore,
    index: &Index,
    first: u64,
    is_witness: bool,
    is_stopping: &dyn Fn() -> bool,
) -> Result<(), SnapshotError> {
    let next = index.next_height();
    let Some(base) =
        store.snapshots.newest().filter(|_| first > 0 && next.is_none_or(|next| next <= first))
    else {
        return Ok(());
    };
    for height in next.unwrap_or(first - 1)..first {
        let gap = (height + 1 == first).then(index_keys::gap_entry);
        index.record(height, gap.as_slice())?;
    }
    if is_witness {
        return Ok(());
    }
    let mut created_later = HashSet::new();
    for height in first..=base.height() {
        let block = match store.log.read(height) {
            // Its rows then come from the snapshot too.
            Err(HistoryError::Absent(_, Absence::Lost)) => continue,
            block => block?,
        };
        let rows = block.entries.into_iter().flat_map(|entry| entry.rows);
        let created = rows.filter(|row| row.record.links().is_some_and(|it| it.version == 1));
        created_later.extend(created.filter_map(|row| row.record.table_and_key()));
    }
    let mut items = Vec::new();
    for (number, range) in base.manifest.numbered_ranges() {
        if is_stopping() {
            return Err(SnapshotError::Stopping);
        }
        if range.table == Table::WalletStates {
            continue;
        }
        for (slot, version) in (range.first.max(1)..).zip(base.versions(number)?) {
            if version.record.table_and_key().is_some_and(|it| created_later.contains(&it)) {
                continue;
            }
            // The row's number in its transaction is unknown; it only has to be unique.
            let row = slot.wrapping_mul(narrow(PARTITIONS, "64")) | u32::from(range.partition);
            let at = version.location();
            items.clear();
            index_keys::first_seen_items(&version.record, at.position, row, &mut items);
            index.record(at.height.min(first - 1), &items)?;
        }
    }
    Ok(())
}
