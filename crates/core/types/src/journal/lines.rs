//! Journal lines: the debit and the credit of each posting, with the wallet's running balances.
//!
//! A block holds only the states after each transaction, so running balances are computed backwards
//! from those. No earlier block is needed.

use super::{Account, Posting, Side, StateJournal};
use crate::amount::{Amount, SignedAmount};
use crate::block::Header;
use crate::date::Date;
use crate::id::{PaymentId, TokenId, TransactionId, WalletId};
use crate::record::{StateExtra, WalletStateRecord};
use crate::stored::{Block, Entry, Row};
use jiff::tz::TimeZone;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The postings do not fit the wallet states, so they are not from a valid block.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the postings of transaction {0} do not explain its wallet states")]
pub struct JournalError(pub TransactionId);

/// The two accounts of a wallet in one token.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Balances {
    /// The balance less the overdraft.
    #[serde(rename = "balance_minor")]
    pub balance: SignedAmount,
    /// The held funds.
    #[serde(rename = "reserved_minor")]
    pub reserved: Amount,
}

impl Balances {
    /// Returns the accounts of a wallet state with these fields.
    #[must_use]
    pub fn new(balance: Amount, extra: &StateExtra) -> Self {
        let balance = SignedAmount::between(extra.overdraft.0, balance.0);
        Self { balance, reserved: extra.reserved }
    }

    /// Returns the accounts of a wallet state.
    #[must_use]
    pub fn of(state: &WalletStateRecord) -> Self {
        Self::new(state.balance, &state.extra())
    }

    /// Debits or credits one of the wallet's accounts. Returns `None` if it leaves its range.
    #[must_use]
    pub fn apply(mut self, account: Account, side: Side, amount: Amount) -> Option<Self> {
        match (account, side) {
            (Account::Reserved(_), Side::Debit) => {
                self.reserved = self.reserved.checked_sub(amount)?
            }
            (Account::Reserved(_), Side::Credit) => {
                self.reserved = self.reserved.checked_add(amount)?
            }
            (_, Side::Debit) => self.balance = self.balance.checked_sub(amount.into())?,
            (_, Side::Credit) => self.balance = self.balance.checked_add(amount.into())?,
        }
        Some(self)
    }
}

/// One side of a posting.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JournalLine {
    /// Transaction id; the chain id for a balance of the genesis.
    pub transaction: TransactionId,
    /// Block height.
    pub height: u64,
    /// Zero-based position in the block.
    pub position: u32,
    /// Block time, in milliseconds since 1970-01-01 UTC.
    pub time_ms: u64,
    /// The posting's number in its transaction.
    pub number: u32,
    /// The posting.
    pub posting: Posting,
    /// The side.
    pub side: Side,
    /// The wallet's accounts after this line; `None` if the account belongs to no wallet.
    pub after: Option<Balances>,
}

impl Posting {
    /// Returns both sides with their accounts, the debit first.
    #[must_use]
    pub fn sides(&self) -> [(Side, Account); 2] {
        [(Side::Debit, self.from), (Side::Credit, self.to)]
    }
}

impl JournalLine {
    /// Returns the account that the line changes.
    #[must_use]
    pub fn account(&self) -> Account {
        if self.side == Side::Debit { self.posting.from } else { self.posting.to }
    }

    /// Returns the account on the other side.
    #[must_use]
    pub fn counterparty(&self) -> Account {
        if self.side == Side::Debit { self.posting.to } else { self.posting.from }
    }

    /// Returns the value date: the posting's own, or else that of the block's time in `zone`.
    #[must_use]
    pub fn value_date(&self, zone: &TimeZone) -> Date {
        self.posting.value_date.unwrap_or_else(|| Date::at(self.time_ms, zone))
    }

    /// Returns the amount, which is negative for a debit.
    #[must_use]
    pub fn change(&self) -> SignedAmount {
        let amount = SignedAmount::from(self.posting.amount);
        if self.side == Side::Debit { amount.negated() } else { amount }
    }

    /// Returns the id of the posting, if it is a payment.
    #[must_use]
    pub fn payment(&self) -> Option<PaymentId> {
        let id = PaymentId { transaction: self.transaction, posting: self.number };
        self.posting.kind.is_payment().then_some(id)
    }

    /// Returns the payment that the posting refunds, if it is a refund.
    #[must_use]
    pub fn refunded_payment(&self) -> Option<PaymentId> {
        self.posting.counts_against().filter(|_| self.posting.kind == super::PostingKind::Refund)
    }
}

/// The accounts of wallets, at some point of a transaction.
type Wallets = BTreeMap<(WalletId, TokenId), Balances>;

impl StateJournal {
    /// Returns the wallet's accounts before the transaction that wrote `state`, and its lines.
    ///
    /// # Errors
    /// Returns [`JournalError`] if a running balance is out of range.
    pub fn lines(
        &self,
        state: &WalletStateRecord,
    ) -> Result<(Balances, Vec<JournalLine>), JournalError> {
        let mut wallets = Wallets::from([(state.key(), Balances::of(state))]);
        let mut lines = self.roll_back(&mut wallets)?;
        lines.retain(|line| line.after.is_some());
        Ok((wallets.into_values().next().unwrap_or_default(), lines))
    }

    /// Undoes the postings in `wallets`, last first. Returns both lines of each, in order, with
    /// running balances for those wallets.
    fn roll_back(&self, wallets: &mut Wallets) -> Result<Vec<JournalLine>, JournalError> {
        let Self { transaction, height, position, time_ms, .. } = *self;
        let mut lines = Vec::with_capacity(2 * self.postings.len());
        for numbered in self.postings.iter().rev() {
            let (number, posting) = (numbered.number, &numbered.posting);
            for (side, account) in posting.sides().into_iter().rev() {
                let wallet = account.wallet().and_then(|it| wallets.get_mut(&(it, posting.token)));
                let after = wallet.as_deref().copied();
                if let Some(wallet) = wallet {
                    let before = wallet.apply(account, side.opposite(), posting.amount);
                    *wallet = before.ok_or(JournalError(transaction))?;
                }
                let posting = posting.clone();
                lines.push(JournalLine {
                    transaction,
                    height,
                    position,
                    time_ms,
                    number,
                    posting,
                    side,
                    after,
                });
            }
        }
        lines.reverse();
        Ok(lines)
    }
}

fn wallets_of(rows: &[Row]) -> Wallets {
    rows.iter().filter_map(Row::state).map(|state| (state.key(), Balances::of(state))).collect()
}

/// Returns all lines of a transaction: for each posting in order, its debit and then its credit. A
/// failed transaction has none.
///
/// # Errors
/// Returns [`JournalError`] if the entry is not from a valid block.
pub fn entry_lines(entry: &Entry) -> Result<Vec<JournalLine>, JournalError> {
    let record = &entry.record;
    let numbered = |(number, posting)| super::NumberedPosting { number, posting };
    let journal = StateJournal {
        transaction: record.id,
        height: record.height,
        position: record.position,
        time_ms: record.time_ms,
        postings: (0u32..).zip(entry.postings()?).map(numbered).collect(),
    };
    journal.roll_back(&mut wallets_of(&entry.rows))
}

/// Returns all lines of a block in order. Those of block 0 issue the balances of the genesis.
///
/// # Errors
/// Returns [`JournalError`] if the block is not valid.
pub fn block_lines(block: &Block) -> Result<Vec<JournalLine>, JournalError> {
    let mut lines = Vec::new();
    let Header { chain, time_ms, .. } = block.header;
    for (index, row) in block.genesis_rows.iter().enumerate() {
        let Some(state) = row.state() else { continue };
        let journal = StateJournal::of_genesis(chain, time_ms, index, state.key(), state.balance);
        lines.extend(journal.roll_back(&mut wallets_of(std::slice::from_ref(row)))?);
    }
    for entry in &block.entries {
        lines.extend(entry_lines(entry)?);
    }
    Ok(lines)
}
