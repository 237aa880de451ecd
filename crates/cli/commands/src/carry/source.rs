//! The transactions of a ledger that this build reads, from the blocks of a node.

use super::left_behind::{self, Row};
use kanjo_api::feed::BATCH_BLOCKS_MAX;
use kanjo_api::journal::PaymentLabel;
use kanjo_api::payments::{Accounts, History, StoredTransaction, UserVersion, posting_labels};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_client::{Client, Optional as _};
use kanjo_types::carry::CARRIED_TABLES;
use kanjo_types::journal::{Account, AccountPair, Posting, PostingKind};
use kanjo_types::record::auxiliary::ScheduleStatus;
use kanjo_types::stored::{self, IndexedBlock, Location};
use kanjo_types::transaction::{LEDGER, carried};
use kanjo_types::{
    Amount, ChainId, Hash, Operation, Record, ScheduleId, Table, TokenId, TransactionBody,
    TransactionId, UserId, WalletId,
};
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;

/// The size of the earlier blocks that are kept for the labels that postings inherit, in bytes.
const RECENT_BYTES_MAX: usize = 64 << 20;

/// The last block of an export.
#[derive(Clone)]
pub(super) struct Tip {
    /// The name of the ledger.
    pub ledger: String,
    pub chain: ChainId,
    pub height: u64,
    pub header: Hash,
}

/// A successful transaction, or the genesis, in this build's types.
pub(super) struct Recorded {
    pub id: TransactionId,
    pub height: u64,
    pub time_ms: u64,
    pub author: UserId,
    /// Its rows of the carried tables, of balances and of user tables.
    pub rows: Vec<Record>,
    /// Its rows of what may have to be left behind.
    pub standing: Vec<Row>,
    pub postings: Vec<Posting>,
    /// The labels of the postings, by their numbers.
    pub labels: BTreeMap<u32, PaymentLabel>,
}

impl Recorded {
    /// Returns a genesis with these rows, each of whose balances is an issuance.
    pub(super) fn genesis(chain: ChainId, time_ms: u64, rows: Vec<Record>) -> Self {
        let issued = |row: &Record| match row {
            Record::WalletState(it) => Some(issuance(it.wallet, it.token, it.balance)),
            _ => None,
        };
        let postings = rows.iter().filter_map(issued).collect();
        let (id, standing, labels) = (TransactionId(chain.0), Vec::new(), BTreeMap::new());
        Self { id, height: 0, time_ms, author: LEDGER, rows, standing, postings, labels }
    }

    fn is_empty(&self) -> bool {
        self.rows.is_empty() && self.standing.is_empty() && self.postings.is_empty()
    }
}

fn issuance(wallet: WalletId, token: TokenId, amount: Amount) -> Posting {
    let accounts = AccountPair { from: Account::Issuance, to: Account::Balance(wallet) };
    Posting::new(PostingKind::Issue, token, accounts, amount)
}

/// Receives the transactions of a ledger in their order.
pub(super) type Visitor<'a> = &'a mut dyn FnMut(Recorded) -> CliResult;

fn bad_block(height: u64, error: impl std::fmt::Display) -> CliError {
    CliError::new("bad_response", format!("block {height} cannot be read: {error}"))
}

/// Calls `visit` with the height and the bytes of each block up to `last`, which is final.
fn each_block(
    client: &Client,
    last: u64,
    mut visit: impl FnMut(u64, Vec<u8>) -> CliResult,
) -> CliResult {
    let mut next = 0;
    while next <= last {
        let wanted = usize::try_from(last - next + 1).unwrap_or(usize::MAX).min(BATCH_BLOCKS_MAX);
        for bytes in client.feed_blocks(next, wanted)?.blocks {
            visit(next, bytes)?;
            next += 1;
        }
    }
    Ok(())
}

/// The blocks before the one that is being read.
struct Earlier<'a> {
    client: &'a Client,
    /// The blocks that were read last, oldest first, and the sum of their sizes.
    recent: (VecDeque<u64>, usize),
    blocks: HashMap<u64, IndexedBlock>,
    /// Where each schedule that can still pay was created.
    schedules: HashMap<ScheduleId, Location>,
}

impl Earlier<'_> {
    fn keep(&mut self, height: u64, bytes: Vec<u8>) -> CliResult {
        let block = IndexedBlock::new(bytes).map_err(|error| bad_block(height, error))?;
        let (order, bytes) = &mut self.recent;
        while *bytes > RECENT_BYTES_MAX
            && let Some(oldest) = order.pop_front().and_then(|it| self.blocks.remove(&it))
        {
            *bytes -= oldest.size_bytes();
        }
        *bytes += block.size_bytes();
        order.push_back(height);
        self.blocks.insert(height, block);
        Ok(())
    }

    /// Returns the labels that the node shows for a transaction's postings.
    fn labels(&mut self, it: &StoredTransaction) -> CliResult<BTreeMap<u32, PaymentLabel>> {
        let numbers: Vec<u32> = (0..).take(it.postings.len()).collect();
        let mut labels = posting_labels(self, &it.entry, &it.body, &it.postings, &numbers)?;
        // The repayment of a chargeback finds its label through its claim, which is not carried.
        for repayment in it.movements().filter(|it| it.posting.kind == PostingKind::Claim) {
            labels.insert(repayment.number, repayment.label(self)?);
        }
        let owned = labels.into_iter().filter_map(|(number, it)| Some((number, it.label?)));
        Ok(owned.map(|(number, label)| (number, Arc::unwrap_or_clone(label))).collect())
    }

    fn recorded(&mut self, transaction: StoredTransaction) -> CliResult<Recorded> {
        // The postings of a scheduled payment that has bounced are only what it attempted.
        let has_paid = transaction.failure.is_none();
        let labels = if has_paid { self.labels(&transaction)? } else { BTreeMap::new() };
        let at = transaction.at();
        let StoredTransaction { entry, body, postings, .. } = transaction;
        let (mut rows, mut standing) = (Vec::new(), Vec::new());
        for record in entry.rows.into_iter().map(|row| row.record) {
            if let Record::Schedule(it) = &record {
                match it.status {
                    ScheduleStatus::Active | ScheduleStatus::Waiting => {
                        _ = self.schedules.entry(it.id).or_insert(at);
                    }
                    _ => _ = self.schedules.remove(&it.id),
                }
            }
            let Some((table, _)) = record.table_and_key() else { continue };
            if left_behind::TABLES.contains(&table) {
                let row = serde_json::to_value(&record).map_err(|it| bad_block(at.height, it))?;
                standing.push((table, row));
            }
            if CARRIED_TABLES.contains(&table) || matches!(table, Table::WalletStates | Table::Rows)
            {
                rows.push(record);
            }
        }
        Ok(Recorded {
            id: entry.record.id,
            height: at.height,
            time_ms: entry.record.time_ms,
            author: carried(&body.operations).map_or(body.author, |it| it.author),
            rows,
            standing,
            postings: if has_paid { postings.into_vec() } else { Vec::new() },
            labels,
        })
    }
}

impl History for Earlier<'_> {
    type Error = CliError;

    fn transaction(&mut self, at: Location) -> CliResult<Option<Arc<StoredTransaction>>> {
        if !self.blocks.contains_key(&at.height) {
            let bytes = self.client.feed_blocks(at.height, 1)?.blocks.pop().unwrap_or_default();
            self.keep(at.height, bytes)?;
        }
        let read = |block: &IndexedBlock| block.entry(at.position).and_then(StoredTransaction::new);
        let found = self.blocks.get(&at.height).map(read).transpose();
        Ok(found.map_err(|error| bad_block(at.height, error))?.map(Arc::new))
    }

    fn may_read_label(&self, _: &TransactionBody, _: &Operation) -> bool {
        true
    }

    fn oldest_version(&mut self, schedule: ScheduleId, known: Location) -> CliResult<Location> {
        Ok(self.schedules.get(&schedule).copied().unwrap_or(known))
    }
}

/// Labels need no accounts, only the place of a transaction.
impl Accounts for Earlier<'_> {
    fn owner(&self, _: WalletId) -> Option<UserId> {
        None
    }

    fn user(&self, _: UserId) -> Option<UserVersion> {
        None
    }

    fn locate(&mut self, id: TransactionId, _: u64) -> CliResult<Option<Location>> {
        let found = self.client.transaction(id).optional()?;
        Ok(found.map(|it| Location { height: it.height, position: it.position }))
    }
}

/// Reads the blocks from the genesis up to `tip`.
pub(super) fn read(client: &Client, tip: &Tip, visit: Visitor<'_>) -> CliResult {
    let (recent, blocks, schedules) = Default::default();
    let mut earlier = Earlier { client, recent, blocks, schedules };
    // The history of a ledger that has moved before is older than its genesis, which therefore
    // waits for the time of the first transaction.
    let mut genesis: Option<Recorded> = None;
    each_block(client, tip.height, |height, bytes| {
        let block = stored::decode_block(&bytes, tip.chain).map_err(|it| bad_block(height, it))?;
        if height == 0 {
            let rows = block.genesis_rows.into_iter().map(|row| row.record).collect();
            genesis = Some(Recorded::genesis(tip.chain, block.header.time_ms, rows));
            return Ok(());
        }
        earlier.keep(height, bytes)?;
        for entry in block.entries.into_iter().filter(|entry| entry.result.is_ok()) {
            let transaction = StoredTransaction::new(entry).map_err(|it| bad_block(height, it))?;
            let recorded = earlier.recorded(transaction)?;
            if let Some(first) = genesis.take_if(|_| !recorded.is_empty()) {
                visit(Recorded { time_ms: first.time_ms.min(recorded.time_ms), ..first })?;
            }
            visit(recorded)?;
        }
        Ok(())
    })?;
    genesis.map_or(Ok(()), visit)
}
