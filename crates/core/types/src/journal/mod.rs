//! The journal: double-entry postings that explain every change of a balance.
//!
//! ```text
//! transaction ──▶ postings ──▶ two lines each: a debit of `from`, a credit of `to`
//!                    │
//!                    ▼ those that touch the wallet and token
//!               StateJournal ──hash──▶ state v ──previous──▶ state v − 1 ──▶ …
//! ```
//! Each version of a wallet state commits to the postings that led to it, so the chain of a
//! wallet's states proves its complete statement and shows nothing about other wallets' balances.
//!
//! # Invariants
//! - A posting moves a positive amount, so debits equal credits in every transaction and token.
//! - A state's [`Balances`] are those of its previous version plus the postings of its journal.
//! - Every running balance fits in a [`SignedAmount`].

mod commitment;
mod lines;

pub use crate::posting::{
    Account, AccountPair, AccruedPeriod, Arrival, Item, NumberedPosting, Posting, PostingKind,
    Postings, Side,
};
pub use commitment::{PostingIndex, StateJournal, hash_all_journals, hash_journals};
pub use lines::{Balances, JournalError, JournalLine, block_lines, entry_lines};

#[cfg(doc)]
use crate::amount::SignedAmount;
use crate::transaction::{Operation, carried};

impl Posting {
    /// Returns the first posting of a successful operation with this index, if it follows from the
    /// operation alone. Blocks do not store such postings. It lacks the value date that an earlier
    /// operation may have set. A transfer to another bank has its two legs instead.
    #[must_use]
    pub fn implied_by(index: u32, operation: &Operation) -> Option<Self> {
        use Account::{Balance, Issuance};
        let posting = match operation {
            Operation::Issue { token, to, amount } => {
                let accounts = AccountPair { from: Issuance, to: Balance(*to) };
                Self::new(PostingKind::Issue, *token, accounts, *amount)
            }
            Operation::Redeem { token, from, amount } => {
                let accounts = AccountPair { from: Balance(*from), to: Issuance };
                Self::new(PostingKind::Redeem, *token, accounts, *amount)
            }
            Operation::Transfer { token, from, to, amount, reference } => {
                let accounts = AccountPair::balances(*from, *to);
                Self::new(PostingKind::Payment, *token, accounts, *amount).with_reference(reference)
            }
            _ => return None,
        };
        Some(Self { operation: index, ..posting })
    }
}

/// Returns all postings of a successful transaction: for each operation, the one that it implies
/// and then its `stored` ones, which must be in order of operations. A transfer to another bank
/// or ledger implies none, because its legs are stored. A carried transaction has all its own.
#[must_use]
pub fn all_postings(operations: &[Operation], stored: &[Posting]) -> Postings {
    if let Some(carried) = carried(operations) {
        return carried.postings.iter().cloned().collect();
    }
    let (mut all, mut stored) = (Postings::new(), stored.iter().peekable());
    let mut value_date = None;
    for (index, operation) in (0u32..).zip(operations) {
        if let Operation::ValueDate { date } = operation {
            value_date = Some(*date);
        }
        if !stored.peek().is_some_and(|it| it.operation == index && it.has_two_legs()) {
            let implied = Posting::implied_by(index, operation);
            all.extend(implied.map(|it| Posting { value_date, ..it }));
        }
        while let Some(posting) = stored.next_if(|posting| posting.operation == index) {
            all.push(posting.clone());
        }
    }
    all
}
