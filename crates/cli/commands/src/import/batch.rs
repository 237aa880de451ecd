//! The division of an import into transactions.
//!
//! # Invariant
//! It depends only on the files, so a resumed import has the same batches. An import that was
//! interrupted relies on that: after a change here, change the text in [`Source::digest`] too.

use super::source::{Source, net};
use kanjo_types::books::IMPORTED_ENTRIES_MAX;
use kanjo_types::transaction::{OPERATIONS_MAX, TRANSACTION_BYTES_MAX};
use std::ops::Range;

/// Maximum number of accounts in a batch. Each takes up to five operations.
const ACCOUNTS_MAX: usize = 1_600;
/// Maximum number of entries in a batch.
const ENTRIES_MAX: usize = 15_000;
/// Maximum number of accounts in a batch that their owners must sign.
const DEBITED_ACCOUNTS_MAX: usize = 10;
/// Maximum number of users who sign such a batch apart from those owners.
pub(super) const SIGNERS_MAX: usize = 16 - DEBITED_ACCOUNTS_MAX;

// An account's operations have at most 450 bytes, and an entry 89. Work and weight are then below
// their limits too.
const _: () =
    assert!(5 * ACCOUNTS_MAX + 2 <= OPERATIONS_MAX && ENTRIES_MAX <= IMPORTED_ENTRIES_MAX);
const _: () = assert!(450 * ACCOUNTS_MAX + 89 * ENTRIES_MAX + 8_192 <= TRANSACTION_BYTES_MAX);

/// The batches of one phase can be written in any order, once the earlier phases are complete.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    /// Creates and classifies each account, with its first entries unless they are a net debit.
    Accounts,
    /// The further net credits of accounts with long histories.
    Credits,
    /// The net debits. They come last, because the supply cannot be negative.
    Debits,
}

/// The part of an account that one batch writes.
pub(super) struct Part {
    pub account: usize,
    pub entries: Range<usize>,
}

/// One transaction.
pub(super) struct Batch {
    pub number: usize,
    pub phase: Phase,
    pub parts: Vec<Part>,
    pub entries: usize,
}

/// Returns the indexes of an account's entries.
pub(super) fn entries_of(source: &Source, account: usize) -> Range<usize> {
    let start = source.entries.partition_point(|it| it.account < account);
    start..source.entries.partition_point(|it| it.account <= account)
}

/// Returns the batches, in order of their phases.
pub(super) fn divide(source: &Source) -> Vec<Batch> {
    let (mut accounts, mut credits, mut debits) = (Vec::new(), Vec::new(), Vec::new());
    let (mut histories, mut start) =
        (source.entries.chunk_by(|a, b| a.account == b.account).peekable(), 0);
    for account in 0..source.accounts.len() {
        let own = histories.next_if(|it| it.first().is_some_and(|it| it.account == account));
        let mut first = Part { account, entries: 0..0 };
        for (position, entries) in own.unwrap_or_default().chunks(ENTRIES_MAX).enumerate() {
            let part = Part { account, entries: start..start + entries.len() };
            start += entries.len();
            match (net(entries) < 0, position) {
                (true, _) => debits.push(part),
                (false, 0) => first = part,
                (false, _) => credits.push(part),
            }
        }
        accounts.push(first);
    }
    let mut batches: Vec<Batch> = Vec::new();
    for (phase, parts, parts_max) in [
        (Phase::Accounts, accounts, ACCOUNTS_MAX),
        (Phase::Credits, credits, ACCOUNTS_MAX),
        (Phase::Debits, debits, DEBITED_ACCOUNTS_MAX),
    ] {
        for part in parts {
            let (number, entries) = (batches.len(), part.entries.len());
            match batches.last_mut() {
                Some(it)
                    if it.phase == phase
                        && it.parts.len() < parts_max
                        && it.entries + entries <= ENTRIES_MAX =>
                {
                    it.entries += entries;
                    it.parts.push(part);
                }
                _ => batches.push(Batch { number, phase, parts: vec![part], entries }),
            }
        }
    }
    batches
}
