//! The holders of a token, ranked by a fuzzy scan of the wallet states.
//!
//! An index by balance would cost every payment two updates, so a page reads all states instead.
//!
//! # Invariants
//! - A page is of one height: the scan is rolled back like that of the trial balance.
//! - The scan keeps in memory one page, and the wallets that change while it runs.

use crate::persist::blocks::HistoryError;
use crate::query::reader::Reader;
use crate::query::trial_balance::{balances_before, scan, visit_lines};
use kanjo_api::journal::booked_balance;
use kanjo_api::statistics::{Holder, HolderPage};
use kanjo_ledger::State;
use kanjo_ledger::state::table::Row as _;
use kanjo_types::journal::{Account, Balances};
use kanjo_types::record::RowKey;
use kanjo_types::{Amount, TokenId, WalletId};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

/// A holder's position in the ranking. Its text form is `AMOUNT.WALLET`.
pub(crate) type Rank = (Reverse<u128>, WalletId);

/// Parses a page's `next_cursor`.
pub fn parse_rank(text: &str) -> Option<Rank> {
    let (amount, wallet) = text.split_once('.')?;
    Some((Reverse(amount.parse().ok()?), wallet.parse().ok()?))
}

/// A page of holders in progress.
pub struct HolderScan {
    token: TokenId,
    after: Option<Rank>,
    limit: usize,
    /// The height of the page.
    height: u64,
    /// The greatest height of a version that the scan has seen.
    pub newest_height: u64,
    /// The wallets that changed after `height`, with their balances when they were scanned.
    changed: BTreeMap<WalletId, Balances>,
    /// The first holders after `after`: one more than the page has, if there is a next page.
    best: BinaryHeap<Rank>,
    total: u64,
}

impl HolderScan {
    /// Scans for the first `limit` holders after a rank. Wait until `newest_height` is final, and
    /// then call [`HolderScan::finish`].
    pub fn new(reader: &Reader, token: TokenId, after: Option<Rank>, limit: usize) -> Self {
        let (height, changed, best) = (reader.tip().height, BTreeMap::new(), BinaryHeap::new());
        let mut it =
            Self { token, after, limit, height, newest_height: height, changed, best, total: 0 };
        scan(reader, State::states, RowKey::MIN, |_, states| {
            for state in states.iter().filter(|state| state.token == token) {
                let balances = Balances::new(state.balance, &state.extra());
                if state.location().height > height {
                    it.newest_height = it.newest_height.max(state.location().height);
                    it.changed.insert(state.wallet, balances);
                } else {
                    it.add(state.wallet, balances);
                }
            }
            true
        });
        it
    }

    fn add(&mut self, wallet: WalletId, balances: Balances) {
        let amount = booked_balance(balances).gain();
        let rank = (Reverse(amount), wallet);
        self.total += u64::from(amount > 0);
        if amount == 0 || Some(rank) <= self.after {
            return;
        }
        if self.best.len() <= self.limit {
            self.best.push(rank);
        } else if let Some(mut last) = self.best.peek_mut().filter(|last| rank < **last) {
            *last = rank;
        }
    }

    /// Rolls back the wallets that changed during the scan, and returns the page.
    pub fn finish(mut self, reader: &Reader) -> Result<HolderPage, HistoryError> {
        visit_lines(reader, self.token, self.height + 1..=self.newest_height, |line| {
            if let Account::Balance(wallet) | Account::Reserved(wallet) = line.account()
                && self.changed.remove(&wallet).is_some()
            {
                self.add(wallet, balances_before(line)?);
            }
            Some(())
        })?;
        // The wallets that remain got new versions in which no money moved.
        for (wallet, balances) in std::mem::take(&mut self.changed) {
            self.add(wallet, balances);
        }
        let has_next = self.best.len() > self.limit;
        let holder = |(Reverse(amount), wallet)| Holder { wallet, amount: Amount(amount) };
        let ranks = self.best.into_sorted_vec().into_iter().take(self.limit);
        let holders: Vec<Holder> = ranks.map(holder).collect();
        let last = holders.last().filter(|_| has_next);
        let next_cursor = last.map(|it| format!("{}.{}", it.amount.0, it.wallet));
        Ok(HolderPage { holders, total: self.total, next_cursor })
    }
}
