//! The statement that a verified proof establishes, as structured data and as human-readable text.

use crate::account_statement::VerifiedStatement;
use crate::display::{
    MoneyFormat, ReasonLine, RecordLine, RowKeyLine, StateLine, is_reinstated, smallest_units,
};
use crate::light_client::VerifiedHeader;
use crate::proof::TokenRange;
use crate::ranges::VerifiedRange;
use crate::table_display::RangesDisplay;
use crate::trust::TrustReport;
use crate::utc::Utc;
use kanjo_types::membership::CertificateSigners;
use kanjo_types::record::auxiliary::{ActionRecord, ReversalMove, ReversalRecord};
use kanjo_types::record::{RowKey, TransactionRecord, WalletRecord, WalletStateRecord};
use kanjo_types::{Amount, ChainId, Hash, Header, Receipt, Record, SignedTransaction, Table};
use serde::{Deserialize, Serialize};
use std::fmt;

/// Maximum number of rows listed in the human-readable form. Further rows are only counted.
pub(crate) const ROWS_SHOWN_MAX: usize = 20;

/// The result of verifying a proof.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Statement {
    /// Chain id of the ledger.
    pub chain: ChainId,
    /// The final header at which the fact holds; the later one if the proof has two.
    pub at: VerifiedHeader,
    /// The weakest link of the membership chain, and what was demanded of it.
    pub trust: TrustReport,
    /// The proven fact.
    pub fact: Fact,
}

/// A fact that holds at the header of a [`Statement`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Fact {
    /// The record is the current version of its row.
    State {
        /// The record.
        record: Record,
    },
    /// No row of the table has the key. A finished one that had it may have been retired.
    Absence {
        /// The table.
        table: Table,
        /// The key.
        key: RowKey,
    },
    /// These are exactly the rows of the table with `from ≤ key ≤ to`.
    Range {
        /// The table.
        #[serde(rename = "table")]
        rows: Table,
        /// First key.
        from: RowKey,
        /// Last key.
        to: RowKey,
        /// The rows in ascending key order.
        records: Vec<Record>,
    },
    /// The wallet exists and has exactly these balances in a range of tokens.
    Wallet {
        /// The wallet.
        wallet: WalletRecord,
        /// The tokens covered. Nothing is proven about others.
        tokens: TokenRange,
        /// The wallet's state in each of those tokens that it has ever held, in ascending order.
        states: Vec<WalletStateRecord>,
    },
    /// The record was created in this block.
    Version {
        /// The record.
        record: Record,
        /// Receipt of the transaction that created the record.
        receipt: Receipt,
        /// That transaction, if the proof includes it.
        transaction: Option<SignedTransaction>,
    },
    /// The transaction is in this block, with this result.
    Transaction {
        /// The transaction.
        transaction: SignedTransaction,
        /// Hash of its record.
        hash: Hash,
        /// Its record.
        record: TransactionRecord,
        /// Its receipt.
        receipt: Receipt,
    },
    /// The block is final.
    Block {
        /// Its header.
        block: Header,
        /// A later final header whose history contains the block.
        within: Option<VerifiedHeader>,
    },
    /// The ledger at this header is an append-only extension of the ledger at the earlier one.
    Extends {
        /// The earlier header.
        earlier: VerifiedHeader,
    },
    /// Each of these ranges is complete.
    Ranges {
        /// The ranges.
        ranges: Vec<VerifiedRange>,
    },
    /// The transaction is in the ledger and was reversed, or was followed by a reversal's clawback.
    /// The reversal's `moves` say how much of it: that can be a part, or nothing after a
    /// reinstatement.
    Reversal {
        /// The final header of the block that contains the transaction.
        original_at: VerifiedHeader,
        /// The transaction.
        transaction: SignedTransaction,
        /// Its receipt.
        receipt: Receipt,
        /// The reversal record.
        reversal: ReversalRecord,
        /// The action that ordered the reversal.
        action: ActionRecord,
    },
    /// These are all journal lines of a wallet in a token and a range of time, or one page of them.
    Statement(Box<VerifiedStatement>),
}

impl Statement {
    /// Returns the statement as text for people, with its amounts as `money` writes them. The
    /// statement's own [`Display`](fmt::Display) gives them in the smallest units.
    pub fn display<'a>(&'a self, money: MoneyFormat<'a>) -> impl fmt::Display + 'a {
        fmt::from_fn(move |f| {
            self.fact.write(f, money)?;
            writeln!(f, "\n  at      {}", self.at)?;
            writeln!(f, "  header  {}", self.at.header)?;
            writeln!(f, "  signed  {}", SignersLine(&self.at))?;
            writeln!(f, "{}", self.trust)?;
            write!(f, "  ledger  {}", self.chain)
        })
    }
}

impl fmt::Display for Statement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.display(&smallest_units).fmt(f)
    }
}

impl fmt::Display for VerifiedHeader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "height {}, {}", self.height, Utc(self.time_ms))
    }
}

impl fmt::Display for Fact {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write(f, &smallest_units)
    }
}

impl Fact {
    fn write(&self, f: &mut fmt::Formatter<'_>, money: MoneyFormat<'_>) -> fmt::Result {
        match self {
            Self::State { record } => write!(f, "{} is current", RecordLine(record, money)),
            Self::Absence { table, key } if table.retires_items() => {
                write!(
                    f,
                    "there is no {}, unless it was finished and retired",
                    RowKeyLine(*table, *key)
                )
            }
            Self::Absence { table: table @ Table::Reversals, key } => write!(
                f,
                "there is no {}\n  the key covers one transaction and one token that its payees \
                 got; between banks, that is not the payer's token",
                RowKeyLine(*table, *key)
            ),
            Self::Absence { table, key } => {
                write!(f, "there is no {}", RowKeyLine(*table, *key))
            }
            Self::Range { rows, from, to, records } => {
                write!(f, "{} rows of {rows:?} from {} to {}", records.len(), from.0, to.0)?;
                write_lines(f, records.iter(), money)
            }
            Self::Statement(statement) => statement.write(f, money),
            Self::Ranges { ranges } => write!(f, "{}", RangesDisplay(ranges, money)),
            Self::Wallet { wallet, tokens, states } => {
                write!(f, "wallet {} of user {} holds", wallet.id, wallet.owner)?;
                if *tokens != TokenRange::ALL {
                    write!(f, ", of tokens {} to {} only,", tokens.first, tokens.last)?;
                }
                if states.is_empty() {
                    write!(f, " nothing")?;
                }
                for state in states.iter().take(ROWS_SHOWN_MAX) {
                    write!(f, "\n  {}", StateLine(state, money))?;
                }
                write_rest(f, states.len())
            }
            Self::Version { record, receipt, .. } => {
                write!(f, "{} was created by transaction {}", RecordLine(record, money), receipt.id)
            }
            Self::Transaction { transaction, record, receipt, .. } => {
                let operations = transaction.body.operations.len();
                write!(f, "transaction {} of user {}", receipt.id, transaction.body.author)?;
                let word = if operations == 1 { "operation" } else { "operations" };
                write!(f, "\n  {operations} {word}, position {}", record.position)?;
                write!(f, "\n  result  {}", receipt.result)
            }
            Self::Block { block, within } => {
                write!(f, "block {} with {} transactions", block.height, block.transactions)?;
                match within {
                    Some(later) => write!(f, " is in the history of {later}"),
                    None => write!(f, " is final"),
                }
            }
            Self::Extends { earlier } => {
                write!(f, "the ledger extends the one at {earlier}, header {}", earlier.header)
            }
            Self::Reversal { original_at, transaction, reversal, action, .. } => {
                let (original, author) = (reversal.original, transaction.body.author);
                write!(f, "transaction {original} of user {author}")?;
                write!(f, "\n  block   {original_at}")?;
                write!(
                    f,
                    "\n  payments reversed in token {} by action {}",
                    reversal.token, action.id
                )?;
                write!(f, "\n  reason  {}", ReasonLine(&action.reason))?;
                write_moves(f, reversal, money)
            }
        }
    }
}

/// Writes how much of the transaction stands reversed. The record does not say who had the money.
fn write_moves(
    f: &mut fmt::Formatter<'_>,
    reversal: &ReversalRecord,
    money: MoneyFormat<'_>,
) -> fmt::Result {
    if is_reinstated(reversal) {
        return write!(f, "\n  all of that was reinstated: nothing stands reversed");
    }
    let money = |amount| money(reversal.token, amount);
    for ReversalMove { wallet, taken, given } in reversal.moves.iter().take(ROWS_SHOWN_MAX) {
        for (amount, verb) in [(taken, "received"), (given, "paid")] {
            if *amount > Amount::ZERO {
                write!(f, "\n  {} reversed of what wallet {wallet} {verb}", money(*amount))?;
            }
        }
    }
    write_rest(f, reversal.moves.len())?;
    // A payer at another bank has no move in this token.
    let add = |(taken, given): (u128, u128), it: &ReversalMove| {
        (taken.saturating_add(it.taken.0), given.saturating_add(it.given.0))
    };
    let (taken, given) = reversal.moves.iter().fold((0, 0), add);
    if let crossed @ 1.. = taken.saturating_sub(given) {
        let crossed = money(Amount(crossed));
        write!(f, "\n  {crossed} of it went back to another bank, at par in that bank's token")?;
    }
    if given > 0 {
        write!(f, "\n  this does not show whether all was recovered, or a claim remains")?;
    }
    Ok(())
}

fn write_lines<'a>(
    f: &mut fmt::Formatter<'_>,
    records: impl ExactSizeIterator<Item = &'a Record>,
    money: MoneyFormat<'_>,
) -> fmt::Result {
    let count = records.len();
    for record in records.take(ROWS_SHOWN_MAX) {
        write!(f, "\n  {}", RecordLine(record, money))?;
    }
    write_rest(f, count)
}

pub(crate) fn write_rest(f: &mut fmt::Formatter<'_>, count: usize) -> fmt::Result {
    match count.saturating_sub(ROWS_SHOWN_MAX) {
        0 => Ok(()),
        rest => write!(f, "\n  … and {rest} more"),
    }
}

/// Displays the voters who signed a header.
struct SignersLine<'a>(&'a VerifiedHeader);

impl fmt::Display for SignersLine<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let CertificateSigners { signed_by, executors, voters } = &self.0.signers;
        let (votes, shown) = (signed_by.len(), signed_by.get(..ROWS_SHOWN_MAX));
        write!(f, "by {}", shown.unwrap_or(signed_by).join(", "))?;
        if let rest @ 1.. = votes.saturating_sub(ROWS_SHOWN_MAX) {
            write!(f, " and {rest} more")?;
        }
        if *executors == 0 {
            return write!(f, " ({votes} of {voters} governors, in a disaster recovery)");
        }
        let word = if *voters == 1 { "voter" } else { "voters" };
        let kind = if *executors == 1 { "executor" } else { "executors" };
        write!(f, " ({votes} of {voters} {word}, including {executors} {kind})")
    }
}
