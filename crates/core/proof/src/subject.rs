//! The expected subject of a proof. A valid proof about something else, or about an earlier version
//! of the right row, must not pass as the answer to a question.

use crate::account_statement::VerifiedStatement;
use crate::display::RowKeyLine;
use crate::proof::TokenRange;
use crate::statement::{Fact, Statement};
use crate::utc::TimeRange;
use kanjo_types::record::RowKey;
use kanjo_types::{Table, TokenId, TransactionId, WalletId};
use serde::{Deserialize, Serialize};
use std::fmt;

/// A question that a statement may answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case", deny_unknown_fields)]
pub enum Subject {
    /// All balances of a wallet, or that it does not exist.
    Wallet {
        /// The wallet.
        wallet: WalletId,
    },
    /// All balances of a wallet in a range of tokens that starts at `from`, or that it does not
    /// exist. The statement says where the range ends.
    WalletPage {
        /// The wallet.
        wallet: WalletId,
        /// The first token.
        from: TokenId,
    },
    /// Any current fact about a wallet: its record, one or all of its balances, or their absence.
    AboutWallet {
        /// The wallet.
        wallet: WalletId,
    },
    /// The current version of a row, or that it does not exist.
    Row {
        /// The table.
        table: Table,
        /// The key.
        key: RowKey,
    },
    /// One version of a row, current or not.
    Version {
        /// The table.
        table: Table,
        /// The key.
        key: RowKey,
        /// The version number.
        version: u64,
    },
    /// All rows with `from ≤ key ≤ to`.
    Range {
        /// The table.
        table: Table,
        /// First key.
        from: RowKey,
        /// Last key.
        to: RowKey,
    },
    /// The inclusion and result of a transaction.
    Transaction {
        /// The transaction's id.
        id: TransactionId,
    },
    /// The block at a height.
    Block {
        /// The height.
        height: u64,
    },
    /// That the ledger at one height extends the ledger at an earlier one.
    Extends {
        /// The earlier height.
        from: u64,
        /// The later height.
        to: u64,
    },
    /// The whole statement of a wallet in a token and a range of time.
    Statement {
        /// The wallet.
        wallet: WalletId,
        /// The token.
        token: TokenId,
        /// The start of the range, in milliseconds since 1970-01-01 UTC.
        from_ms: u64,
        /// The first millisecond after the range.
        to_ms: u64,
    },
    /// One page of such a statement. The statement says whether another follows.
    StatementPage {
        /// The wallet.
        wallet: WalletId,
        /// The token.
        token: TokenId,
        /// The start of the range, in milliseconds since 1970-01-01 UTC.
        from_ms: u64,
        /// The first millisecond after the range.
        to_ms: u64,
        /// The last version of the previous page; `None` for the first page.
        after: Option<u64>,
    },
}

impl Subject {
    /// Returns whether `statement` answers this question.
    #[must_use]
    pub fn is_answered_by(&self, statement: &Statement) -> bool {
        let fact = &statement.fact;
        let current = current_ranges(fact);
        let covers = |table, from, to| {
            current.iter().any(|range| range.0 == table && range.1 <= from && to <= range.2)
        };
        match (self, fact) {
            (Self::Row { table, key }, _) => covers(*table, *key, *key),
            (Self::Range { table, from, to }, _) => from <= to && covers(*table, *from, *to),
            (Self::Wallet { wallet }, Fact::Wallet { wallet: found, tokens, .. }) => {
                *wallet == found.id && *tokens == TokenRange::ALL
            }
            (Self::WalletPage { wallet, from }, Fact::Wallet { wallet: found, tokens, .. }) => {
                *wallet == found.id && tokens.first == *from
            }
            (
                Self::Wallet { wallet } | Self::WalletPage { wallet, .. },
                Fact::Absence { table, key },
            ) => (*table, *key) == (Table::Wallets, RowKey::wallet(*wallet)),
            (Self::AboutWallet { wallet }, _) => {
                let (key, (_, from, to)) =
                    (RowKey::wallet(*wallet), balances(*wallet, TokenRange::ALL));
                let is_balance = |(table, first, last): &KeyRange| {
                    *table == Table::WalletStates && from <= *first && *last <= to
                };
                covers(Table::Wallets, key, key) || current.iter().any(is_balance)
            }
            (
                Self::Version { table, key, version },
                Fact::Version { record, .. } | Fact::State { record },
            ) => record.table_and_key() == Some((*table, *key)) && record.version() == *version,
            (Self::Transaction { id }, Fact::Transaction { receipt, .. }) => *id == receipt.id,
            (Self::Block { height }, Fact::Block { block, .. }) => *height == block.height,
            (Self::Extends { from, to }, Fact::Extends { earlier }) => {
                (*from, *to) == (earlier.height, statement.at.height)
            }
            (_, Fact::Statement(page)) => {
                let VerifiedStatement { wallet, token, from_ms, to_ms, after, next, .. } = **page;
                let is_whole = after.is_none() && next.is_none();
                *self == Self::StatementPage { wallet, token, from_ms, to_ms, after }
                    || is_whole && *self == Self::Statement { wallet, token, from_ms, to_ms }
            }
            _ => false,
        }
    }
}

type KeyRange = (Table, RowKey, RowKey);

fn balances(wallet: WalletId, tokens: TokenRange) -> KeyRange {
    let key = |token| RowKey::wallet_state(wallet, token);
    (Table::WalletStates, key(tokens.first), key(tokens.last))
}

/// Returns the key ranges whose current rows `fact` shows completely.
fn current_ranges(fact: &Fact) -> Vec<KeyRange> {
    let row = |(table, key)| (table, key, key);
    match fact {
        Fact::State { record } => record.table_and_key().map(row).into_iter().collect(),
        Fact::Absence { table, key } => vec![row((*table, *key))],
        Fact::Range { rows, from, to, .. } => vec![(*rows, *from, *to)],
        Fact::Ranges { ranges } => ranges.iter().map(|one| (one.table, one.from, one.to)).collect(),
        Fact::Wallet { wallet, tokens, .. } => {
            vec![row((Table::Wallets, RowKey::wallet(wallet.id))), balances(wallet.id, *tokens)]
        }
        Fact::Reversal { reversal, .. } => {
            vec![row((Table::Reversals, RowKey::reversal(reversal.original, reversal.token)))]
        }
        Fact::Version { .. }
        | Fact::Transaction { .. }
        | Fact::Block { .. }
        | Fact::Statement(_)
        | Fact::Extends { .. } => Vec::new(),
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Wallet { wallet } => write!(f, "all balances of wallet {wallet}"),
            Self::WalletPage { wallet, from } => {
                write!(f, "the balances of wallet {wallet} from token {from} on")
            }
            Self::AboutWallet { wallet } => write!(f, "the current state of wallet {wallet}"),
            Self::Row { table, key } => write!(f, "the current {}", RowKeyLine(*table, *key)),
            Self::Version { table, key, version } => {
                write!(f, "version {version} of {}", RowKeyLine(*table, *key))
            }
            Self::Range { table, from, to } => {
                write!(f, "all rows of {table:?} from {} to {}", from.0, to.0)
            }
            Self::Transaction { id } => write!(f, "transaction {id}"),
            Self::Block { height } => write!(f, "block {height}"),
            Self::Extends { from, to } => write!(f, "the extension from height {from} to {to}"),
            Self::Statement { wallet, token, from_ms, to_ms }
            | Self::StatementPage { wallet, token, from_ms, to_ms, .. } => {
                let range = TimeRange(*from_ms, *to_ms);
                write!(f, "the statement of wallet {wallet} in token {token} {range}")?;
                match self {
                    Self::StatementPage { after: Some(it), .. } => write!(f, " after version {it}"),
                    _ => Ok(()),
                }
            }
        }
    }
}
