//! The rows of the log tables: `blocks`, `journal` and `payment_statuses`.
//!
//! # Invariant
//! A block's rows depend only on the block and on the state at the mirror's height. When the state
//! changes one that is already stored, [`revisions`](super::revisions) updates it.

use super::builtin::Column;
use super::copy::{Layout, Line, Sink};
use super::database::{Database, unsigned};
use super::error::{MirrorError, Result};
use super::ledger::{DecodedBlock, OldBlocks};
use super::records;
use jiff::tz::TimeZone;
use kanjo_api::payments::{
    Movement, MovementKind, PostingLabel, PostingLabels, Returns, StoredTransaction,
};
use kanjo_sql_server::providers::logs::{self, LogCell};
use kanjo_sql_server::providers::rows::TokenCache;
use kanjo_sql_server::providers::values::Kind;
use kanjo_sql_server::providers::{journal, payments};
use kanjo_types::journal::Posting;
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::{PaymentId, TokenId, TransactionId, UserId, WalletId};
use std::collections::{BTreeMap, BTreeSet};

/// The columns that only the mirror's `journal` and `payment_statuses` have.
const EXTRA_COLUMNS: [Column; 2] =
    [("has_own_value_date", Kind::Boolean, false), (LABEL_UNAVAILABLE, Kind::Boolean, false)];

/// The column that says whether an inherited label is in a pruned block.
pub(super) const LABEL_UNAVAILABLE: &str = "is_label_unavailable";

/// A table that has rows for each block.
#[derive(Debug, Clone, Copy)]
pub(super) enum LogTable {
    Blocks,
    Journal,
    Payments,
}

impl LogTable {
    pub(super) const ALL: [Self; 3] = [Self::Blocks, Self::Journal, Self::Payments];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Blocks => "blocks",
            Self::Journal => "journal",
            Self::Payments => "payment_statuses",
        }
    }

    pub(super) fn columns(self) -> Vec<Column> {
        match self {
            Self::Blocks => {
                logs::blocks().columns.iter().map(|it| (it.name, it.kind, it.nullable)).collect()
            }
            Self::Journal => {
                journal::COLUMNS.iter().map(|it| (it.0, it.1, it.2)).chain(EXTRA_COLUMNS).collect()
            }
            Self::Payments => {
                payments::COLUMNS.iter().map(|it| (it.0, it.1, it.2)).chain(EXTRA_COLUMNS).collect()
            }
        }
    }

    pub(super) fn layout(self, database: &Database) -> Layout {
        let key_columns = match self {
            Self::Blocks | Self::Payments => 1,
            Self::Journal => 4,
        };
        let names = self.columns().into_iter().map(|(name, ..)| name);
        Layout::new(database.schemas.builtin(self.name()), key_columns, names)
    }
}

/// Reads the symbols and decimals of the tokens that exist among these keys.
pub(super) fn load_tokens(database: &Database, keys: &BTreeSet<RowKey>) -> Result<TokenCache> {
    let unit = |record| match record {
        Record::Token(token) => Ok((token.id, (token.symbol, token.decimals))),
        _ => Err(MirrorError::Damaged("a token")),
    };
    records::get(database, Table::Tokens, keys)?.into_iter().map(unit).collect()
}

/// Returns what has gone back of the postings of some transactions.
fn load_returns<'a>(
    database: &Database,
    transactions: impl Iterator<Item = (TransactionId, &'a [Posting])>,
) -> Result<BTreeMap<PaymentId, Returns>> {
    let mut keys = Vec::new();
    for (transaction, postings) in transactions {
        let numbers = (0..).take(postings.len());
        keys.extend(numbers.map(|posting| RowKey::refund(PaymentId { transaction, posting })));
    }
    let returns = |record: &Record| match record {
        Record::Refund(it) => Some((it.payment, Returns::of(record))),
        _ => None,
    };
    Ok(records::get(database, Table::Refunds, &keys)?.iter().filter_map(returns).collect())
}

/// Some blocks, and the state that their rows depend on.
pub(super) struct LogRows<'a> {
    blocks: &'a [DecodedBlock],
    tokens: TokenCache,
    zones: BTreeMap<TokenId, TimeZone>,
    /// The payers of failed payments, each with its owner and the height of its creation.
    payers: BTreeMap<WalletId, (UserId, u64)>,
    returns: BTreeMap<PaymentId, Returns>,
}

fn load_payers(
    database: &Database,
    keys: &BTreeSet<RowKey>,
) -> Result<BTreeMap<WalletId, (UserId, u64)>> {
    let mut payers = BTreeMap::new();
    let query = &database
        .schemas
        .adapt("SELECT id, owner, height FROM kanjo.wallets WHERE kanjo_key = ANY($1)");
    if !keys.is_empty() {
        for row in database.query(query, &[&records::key_bytes(keys)])? {
            let (id, owner): (&str, &str) = (row.try_get("id")?, row.try_get("owner")?);
            // A check reports the damaged wallet itself.
            if let (Ok(id), Ok(owner)) = (id.parse(), owner.parse()) {
                payers.insert(id, (owner, unsigned(&row, "height")?));
            }
        }
    }
    Ok(payers)
}

/// Returns the labels of the postings with the `wanted` numbers.
fn labels(
    history: &mut OldBlocks<'_>,
    it: &StoredTransaction,
    wanted: &[u32],
) -> Result<PostingLabels> {
    kanjo_api::payments::posting_labels(history, &it.entry, &it.body, &it.postings, wanted)
}

fn append_extras(line: &mut Line, posting: &Posting, label: Option<&PostingLabel>) {
    line.boolean(posting.value_date.is_some()).boolean(label.is_some_and(|it| it.is_unavailable));
}

impl<'a> LogRows<'a> {
    /// Reads the state for `blocks`. Only the transactions that pass `may_have_returns` can have
    /// been refunded or reversed.
    pub(super) fn load(
        database: &Database,
        blocks: &'a [DecodedBlock],
        may_have_returns: impl Fn(TransactionId) -> bool,
    ) -> Result<Self> {
        let transactions = || blocks.iter().flat_map(|block| &block.transactions);
        let failed =
            || transactions().filter(|it| it.failure.is_some()).flat_map(|it| &it.postings);
        let posted = blocks.iter().flat_map(|block| &block.lines).map(|line| &line.posting);
        let tokens: BTreeSet<TokenId> = posted.chain(failed()).map(|it| it.token).collect();
        let tokens = tokens.into_iter().map(RowKey::token).collect();
        let zone = |record| match record {
            Record::Books(books) => Ok((books.token, books.zone())),
            _ => Err(MirrorError::Damaged("the record of a token's books")),
        };
        let zones = records::get(database, Table::Books, &tokens)?.into_iter().map(zone);
        let payers = failed().filter_map(|it| it.from.wallet()).map(RowKey::wallet).collect();
        let returned = transactions().map(|it| (it.entry.record.id, it.postings.as_slice()));
        Ok(Self {
            blocks,
            tokens: load_tokens(database, &tokens)?,
            zones: zones.collect::<Result<_>>()?,
            payers: load_payers(database, &payers)?,
            returns: load_returns(database, returned.filter(|it| may_have_returns(it.0)))?,
        })
    }

    /// Inserts the rows of all log tables.
    pub(super) fn insert(&self, database: &Database, history: &mut OldBlocks<'_>) -> Result<()> {
        LogTable::ALL.into_iter().try_for_each(|table| {
            database.copy_in(&table.layout(database), |sink| self.lines(table, history, sink))
        })
    }

    /// Passes the rows of a table to `sink`.
    pub(super) fn lines(
        &self,
        table: LogTable,
        history: &mut OldBlocks<'_>,
        sink: Sink<'_>,
    ) -> Result<()> {
        let (mut line, header) = (Line::default(), logs::blocks());
        for decoded in self.blocks {
            match table {
                LogTable::Blocks => {
                    let block = &decoded.block;
                    let cell = LogCell { scope: None, block, entry: None, signed: None, part: 0 };
                    line.start();
                    for column in &header.columns {
                        line.value((column.get)(&cell)?)?;
                    }
                    sink(line.as_str())?;
                }
                LogTable::Journal => self.journal(decoded, history, &mut line, sink)?,
                LogTable::Payments => {
                    for transaction in &decoded.transactions {
                        self.payments(transaction, history, &mut line, sink)?;
                    }
                }
            }
        }
        Ok(())
    }

    fn zone(&self, token: TokenId) -> &TimeZone {
        static UTC: TimeZone = TimeZone::UTC;
        self.zones.get(&token).unwrap_or(&UTC)
    }

    fn journal(
        &self,
        block: &DecodedBlock,
        history: &mut OldBlocks<'_>,
        out: &mut Line,
        sink: Sink<'_>,
    ) -> Result<()> {
        for lines in block.lines.chunk_by(|a, b| a.position == b.position) {
            let numbers: Vec<u32> = lines.iter().step_by(2).map(|line| line.number).collect();
            let position = lines.first().map_or(0, |line| line.position as usize);
            // The genesis has lines, but no transactions.
            let labels = match block.transactions.get(position) {
                Some(transaction) => labels(history, transaction, &numbers)?,
                None => PostingLabels::new(),
            };
            for line in lines {
                let (label, token) = (labels.get(&line.number), line.posting.token);
                let unit = self.tokens.get(&token).ok_or(MirrorError::Damaged("a token"))?;
                let cell = journal::Cell {
                    line,
                    label: label.and_then(|it| it.label.as_deref()),
                    symbol: &unit.0,
                    decimals: unit.1,
                    zone: self.zone(token),
                };
                out.start();
                for (.., get) in journal::COLUMNS {
                    out.value(get(&cell))?;
                }
                append_extras(out, &line.posting, label);
                sink(out.as_str())?;
            }
        }
        Ok(())
    }

    fn payments(
        &self,
        transaction: &StoredTransaction,
        history: &mut OldBlocks<'_>,
        out: &mut Line,
        sink: Sink<'_>,
    ) -> Result<()> {
        // A wallet that was created later must not change the rows of an earlier block.
        let owner = |wallet| {
            self.payers.get(&wallet).filter(|it| it.1 <= transaction.at().height).map(|it| it.0)
        };
        let listed =
            Vec::from_iter(transaction.payments().filter(|it| payments::has_row(*it, owner)));
        let labels =
            labels(history, transaction, &Vec::from_iter(listed.iter().map(|it| it.number)))?;
        for movement @ Movement { number, posting, .. } in listed {
            let label = labels.get(&number);
            let cell = payments::Cell {
                movement,
                kind: MovementKind::Posting(posting.kind),
                returns: self.returns.get(&movement.id()).copied().unwrap_or_default(),
                label: label.and_then(|it| it.label.as_deref()),
                unit: self.tokens.get(&posting.token),
                zone: self.zone(posting.token),
            };
            out.start();
            for (.., get) in payments::COLUMNS {
                out.value(get(&cell))?;
            }
            append_extras(out, posting, label);
            sink(out.as_str())?;
        }
        Ok(())
    }
}
