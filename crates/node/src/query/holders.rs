//! The holders of a token, ranked by a fuzzy scan of the wallet states.
//!
//! An index by balance would cost every payment two updates, so a page reads all states instead.
//!
//! # Invariants
//! - The scan keeps one page in memory, and holds the ledger's lock for one chunk at a time.

use crate::query::reader::Reader;
use crate::query::trial_balance::scan;
use kanjo_api::statistics::{Holder, HolderPage};
use kanjo_ledger::Ledger;
use kanjo_ledger::state::table::Row as _;
use kanjo_types::{Amount, TokenId, WalletId};
use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// A holder's position in the ranking. Its text form is `AMOUNT.WALLET`.
pub(crate) type Rank = (Reverse<u128>, WalletId);

/// Parses a page's `next_cursor`.
pub(crate) fn parse_rank(text: &str) -> Option<Rank> {
    let (amount, wallet) = text.split_once('.')?;
    Some((Reverse(amount.parse().ok()?), wallet.parse().ok()?))
}

/// Returns the first `limit` holders after a rank, and the height that must be final before they
/// are reported.
pub(crate) fn rank_holders(
    reader: &Reader,
    token: TokenId,
    after: Option<Rank>,
    limit: usize,
) -> (HolderPage, u64) {
    let mut best = BinaryHeap::<Rank>::with_capacity(limit);
    let (mut total, mut remaining, mut height) = (0, 0, 0);
    scan(reader, (kanjo_types::Table::WalletStates, Ledger::states), |_, _, state| {
        if state.token != token {
            return;
        }
        height = state.location().height.max(height);
        let amount = state.balance.0.saturating_add(state.extra().reserved.0);
        let rank = (Reverse(amount), state.wallet);
        total += u64::from(amount > 0);
        if amount == 0 || Some(rank) <= after {
            return;
        }
        remaining += 1;
        if best.len() < limit {
            best.push(rank);
        } else if let Some(mut last) = best.peek_mut().filter(|last| rank < **last) {
            *last = rank;
        }
    });
    let holder = |(Reverse(amount), wallet)| Holder { wallet, amount: Amount(amount) };
    let holders: Vec<Holder> = best.into_sorted_vec().into_iter().map(holder).collect();
    let last = holders.last().filter(|_| remaining > limit);
    let next_cursor = last.map(|it| format!("{}.{}", it.amount.0, it.wallet));
    (HolderPage { holders, total, next_cursor }, height)
}
