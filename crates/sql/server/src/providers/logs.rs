//! Definitions of the SQL tables that are derived from the log of final blocks.

use super::scope::{Scope, SnapshotRows};
use super::values::{Kind, Value};
use crate::error::{SqlError, code};
use kanjo_types::block::Vote;
use kanjo_types::journal::{Posting, PostingKind};
use kanjo_types::stored::{Block, Entry};
use kanjo_types::transaction::{LEDGER, Operation, SignedTransaction, TransactionBody, carried};
use kanjo_types::{Amount, TokenId, WalletId};

/// The data from which the columns of one row are computed.
pub struct LogCell<'a> {
    /// The statement's scope, whose privileges decide which rows of user tables show.
    pub scope: Option<&'a Scope>,
    pub block: &'a Block,
    pub entry: Option<&'a Entry>,
    /// The entry's decoded transaction.
    pub signed: Option<&'a SignedTransaction>,
    /// The index of the operation, row or vote.
    pub part: usize,
}

/// The item that one row of a log table represents.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Granularity {
    Block,
    Vote,
    Transaction,
    /// An issue, redeem or transfer operation.
    Movement,
    /// A row version that holds an order.
    Order,
    /// An event of a contract.
    EvmLog,
}

/// A column of a log table.
pub struct LogColumn {
    pub name: &'static str,
    pub kind: Kind,
    pub nullable: bool,
    pub get: fn(&LogCell<'_>) -> Result<Value, SqlError>,
}

/// An SQL table derived from the block log.
pub struct LogTable {
    pub name: &'static str,
    pub(crate) granularity: Granularity,
    pub columns: Vec<LogColumn>,
}

fn malformed_block() -> SqlError {
    SqlError::new(code::INTERNAL, "unexpected content in a block")
}

impl LogCell<'_> {
    pub(super) fn entry(&self) -> Result<&Entry, SqlError> {
        self.entry.ok_or_else(malformed_block)
    }

    fn scope(&self) -> Result<&Scope, SqlError> {
        self.scope.ok_or_else(|| SqlError::internal("this column needs a statement's privileges"))
    }

    fn signed(&self) -> Result<&SignedTransaction, SqlError> {
        self.signed.ok_or_else(malformed_block)
    }

    fn vote(&self) -> Result<&Vote, SqlError> {
        self.block.certificate.votes.get(self.part).ok_or_else(malformed_block)
    }

    /// Returns the operations as JSON, with a placeholder for each that the client may not read.
    fn body(&self) -> Result<Value, SqlError> {
        let (body, rows) = (&self.signed()?.body, SnapshotRows(&self.scope()?.snapshot));
        let viewer = self.scope()?.viewer();
        let succeeded = self.entry()?.result.is_ok();
        let shown = |it| match viewer.may_read_operation(&rows, body, succeeded, it) {
            true => serde_json::to_string(it).map_err(|_| malformed_block()),
            false => Ok(r#"{"type":"withheld"}"#.to_owned()),
        };
        let operations = body.operations.iter().map(shown).collect::<Result<Vec<_>, _>>()?;
        Ok(Value::Text(format!("[{}]", operations.join(","))))
    }

    /// Returns the hashes of the rows written as JSON, with null for each row that the client may
    /// not read: its hash would confirm a guess of its values.
    fn row_hashes(&self) -> Result<Value, SqlError> {
        let (viewer, rows) = (self.scope()?.viewer(), SnapshotRows(&self.scope()?.snapshot));
        let written = self.entry()?.rows.iter();
        let hashes = written.map(|row| viewer.may_read(&rows, &row.record).then_some(row.hash));
        Ok(Value::json(&hashes.collect::<Vec<_>>()))
    }

    fn movement(&self) -> Result<Movement<'_>, SqlError> {
        movement(&self.signed()?.body, self.part).ok_or_else(malformed_block)
    }
}

/// A movement of money by one operation.
pub(crate) struct Movement<'a> {
    operation: u64,
    kind: &'static str,
    token: TokenId,
    pub from: Option<WalletId>,
    pub to: Option<WalletId>,
    amount: Amount,
    pub reference: &'a str,
}

/// Returns each movement of a transaction, with the `part` that [`LogCell`] needs for it.
pub(crate) fn movements_of(body: &TransactionBody) -> impl Iterator<Item = (usize, Movement<'_>)> {
    let parts = carried(&body.operations).map_or(body.operations.len(), |it| it.postings.len());
    (0..parts).filter_map(|part| Some((part, movement(body, part)?)))
}

/// Returns the movement of a posting that such an operation has made on an earlier ledger.
fn carried_movement(posting: &Posting) -> Option<Movement<'_>> {
    let Posting { operation, token, from, to, amount, ref reference, item, .. } = *posting;
    let kind = match posting.kind {
        // An action, a payment request or a contract has made it.
        _ if item.is_some() => return None,
        PostingKind::Issue => "issue",
        PostingKind::Redeem => "redeem",
        // A payment between banks counts once, in the payer's token.
        PostingKind::Payment if from.wallet().is_some() => "transfer",
        _ => return None,
    };
    let (operation, from, to) = (operation.into(), from.wallet(), to.party());
    Some(Movement { operation, kind, token, from, to, amount, reference })
}

/// Returns the movement of an issue, redeem or transfer operation.
fn movement(body: &TransactionBody, part: usize) -> Option<Movement<'_>> {
    if let Some(carried) = carried(&body.operations) {
        // The balances of a genesis were no operations.
        return carried_movement(carried.postings.get(part).filter(|_| carried.author != LEDGER)?);
    }
    let (kind, token, from, to, amount, reference) = match body.operations.get(part)? {
        Operation::Issue { token, to, amount } => ("issue", token, None, Some(*to), amount, ""),
        Operation::Redeem { token, from, amount } => {
            ("redeem", token, Some(*from), None, amount, "")
        }
        Operation::Transfer { token, from, to, amount, reference } => {
            ("transfer", token, Some(*from), Some(*to), amount, reference.as_str())
        }
        _ => return None,
    };
    Some(Movement {
        operation: part as u64,
        kind,
        token: *token,
        from,
        to,
        amount: *amount,
        reference,
    })
}

pub(super) fn column(
    name: &'static str,
    kind: Kind,
    get: fn(&LogCell<'_>) -> Result<Value, SqlError>,
) -> LogColumn {
    LogColumn { name, kind, nullable: false, get }
}

pub(super) fn optional(
    name: &'static str,
    kind: Kind,
    get: fn(&LogCell<'_>) -> Result<Value, SqlError>,
) -> LogColumn {
    LogColumn { name, kind, nullable: true, get }
}

pub(super) fn height() -> LogColumn {
    column("height", Kind::Bigint, |cell| Ok(Value::Bigint(cell.block.header.height)))
}

pub(super) fn time() -> LogColumn {
    column("time", Kind::Time, |cell| Ok(Value::Time(cell.block.header.time_ms)))
}

pub(super) fn position() -> LogColumn {
    column("position", Kind::Bigint, |cell| {
        Ok(Value::Bigint(u64::from(cell.entry()?.record.position)))
    })
}

fn result() -> LogColumn {
    column("result", Kind::Text, |cell| Ok(Value::name(&cell.entry()?.result)))
}

fn failed_operation() -> LogColumn {
    optional("failed_operation", Kind::Bigint, |cell| {
        Ok(Value::option(cell.entry()?.failed_operation, |failed| Value::Bigint(failed.into())))
    })
}

/// Returns all log tables.
pub(crate) fn tables() -> Vec<LogTable> {
    vec![
        blocks(),
        certificates(),
        transactions(),
        transfers(),
        receipts(),
        super::orders::table(),
        super::evm_logs::table(),
    ]
}

/// Returns the definition of the table `blocks`.
pub fn blocks() -> LogTable {
    let columns = vec![
        height(),
        column("hash", Kind::Text, |cell| Ok(Value::text(cell.block.header.hash()))),
        time(),
        optional("previous", Kind::Text, |cell| {
            Ok(Value::option(cell.block.header.parents.first(), Value::text))
        }),
        column("producer", Kind::Bigint, |cell| {
            Ok(Value::Bigint(cell.block.header.producer.into()))
        }),
        column("transactions", Kind::Bigint, |cell| {
            Ok(Value::Bigint(cell.block.header.transactions.into()))
        }),
        column("transactions_root", Kind::Text, |cell| {
            Ok(Value::text(cell.block.header.transactions_root))
        }),
        column("receipts_root", Kind::Text, |cell| {
            Ok(Value::text(cell.block.header.receipts_root))
        }),
        column("state_root", Kind::Text, |cell| Ok(Value::text(cell.block.header.state_root))),
        column("history_root", Kind::Text, |cell| Ok(Value::text(cell.block.header.history_root))),
        column("membership_hash", Kind::Text, |cell| {
            Ok(Value::text(cell.block.header.membership_hash))
        }),
        column("fees", Kind::Text, |cell| Ok(Value::json(&cell.block.header.fees))),
        column("supply", Kind::Text, |cell| Ok(Value::json(&cell.block.header.supply))),
        column("sub_blocks", Kind::Text, |cell| Ok(Value::json(&cell.block.header.sub_blocks))),
    ];
    LogTable { name: "blocks", granularity: Granularity::Block, columns }
}

fn certificates() -> LogTable {
    let columns = vec![
        height(),
        column("epoch", Kind::Bigint, |cell| Ok(Value::Bigint(cell.block.certificate.epoch))),
        column("voter", Kind::Bigint, |cell| Ok(Value::Bigint(cell.vote()?.voter.into()))),
        column("answer", Kind::Text, |cell| Ok(Value::text(cell.vote()?.answer))),
        column("signature", Kind::Text, |cell| {
            Ok(Value::Text(hex::encode(cell.vote()?.signature)))
        }),
    ];
    LogTable { name: "certificates", granularity: Granularity::Vote, columns }
}

fn transactions() -> LogTable {
    let columns = vec![
        column("id", Kind::Text, |cell| Ok(Value::text(cell.entry()?.record.id))),
        height(),
        position(),
        time(),
        column("author", Kind::Text, |cell| Ok(Value::text(cell.signed()?.body.author))),
        result(),
        failed_operation(),
        column("operations", Kind::Bigint, |cell| {
            Ok(Value::Bigint(cell.signed()?.body.operations.len() as u64))
        }),
        column("body", Kind::Text, |cell| cell.body()),
        optional("valid_until", Kind::Time, |cell| {
            Ok(Value::Time(cell.signed()?.body.valid_until_ms))
        }),
        column("hash", Kind::Text, |cell| Ok(Value::text(cell.entry()?.hash))),
        column("witness", Kind::Text, |cell| Ok(Value::text(cell.entry()?.record.witness))),
        optional("author_record", Kind::Text, |cell| {
            Ok(Value::hash(cell.entry()?.record.author_record))
        }),
        column("spent", Kind::Text, |cell| Ok(Value::json(&cell.entry()?.record.spent))),
        optional("idempotency_key", Kind::Text, |cell| {
            Ok(Value::option(cell.signed()?.body.idempotency_key.as_ref(), Value::text))
        }),
    ];
    LogTable { name: "transactions", granularity: Granularity::Transaction, columns }
}

fn transfers() -> LogTable {
    let columns = vec![
        column("transaction_id", Kind::Text, |cell| Ok(Value::text(cell.entry()?.record.id))),
        height(),
        position(),
        column("time", Kind::Time, |cell| Ok(Value::Time(cell.entry()?.record.time_ms))),
        column("operation", Kind::Bigint, |cell| Ok(Value::Bigint(cell.movement()?.operation))),
        column("kind", Kind::Text, |cell| Ok(Value::text(cell.movement()?.kind))),
        column("token", Kind::Bigint, |cell| Ok(Value::Bigint(cell.movement()?.token.0.into()))),
        optional("from_wallet", Kind::Text, |cell| {
            Ok(Value::option(cell.movement()?.from, Value::text))
        }),
        optional("to_wallet", Kind::Text, |cell| {
            Ok(Value::option(cell.movement()?.to, Value::text))
        }),
        column("amount_minor", Kind::Units, |cell| Ok(Value::units(cell.movement()?.amount))),
        column("reference", Kind::Text, |cell| Ok(Value::text(cell.movement()?.reference))),
        result(),
    ];
    LogTable { name: "transfers", granularity: Granularity::Movement, columns }
}

fn receipts() -> LogTable {
    let columns = vec![
        column("transaction_id", Kind::Text, |cell| Ok(Value::text(cell.entry()?.record.id))),
        height(),
        position(),
        time(),
        column("transaction_hash", Kind::Text, |cell| Ok(Value::text(cell.entry()?.hash))),
        result(),
        failed_operation(),
        column("rows", Kind::Bigint, |cell| Ok(Value::Bigint(cell.entry()?.rows.len() as u64))),
        column("row_hashes", Kind::Text, |cell| cell.row_hashes()),
    ];
    LogTable { name: "receipts", granularity: Granularity::Transaction, columns }
}
