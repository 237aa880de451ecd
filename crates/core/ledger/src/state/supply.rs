//! The circulating total of each token, which must equal issued − redeemed after every block.
//!
//! The totals follow the installed rows, not the postings, so they check the rules independently.

use crate::state::State;
use kanjo_types::TokenId;
use kanjo_types::block::SupplyChange;
use kanjo_types::record::{self, Record, RowKey};
use std::collections::BTreeMap;

/// The error returned when a token's balances do not add up to its supply.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("token {token}: balances add up to {balances}, issued - redeemed is {outstanding}")]
pub struct SupplyMismatch {
    /// The affected token.
    pub token: TokenId,
    /// The sum of its balances.
    pub balances: u128,
    /// Issued − redeemed.
    pub outstanding: u128,
}

/// Returns the token and amount that a netting holds, or that are on other ledgers. Both count
/// towards the circulating total.
pub(crate) fn held_by_row(record: &Record) -> Option<(TokenId, u128)> {
    match record {
        Record::Netting(netting) => Some((netting.token, netting.held.0)),
        Record::Channel(it) => Some((it.token, it.paid_out().0.wrapping_sub(it.received.amount.0))),
        _ => None,
    }
}

impl State {
    /// Applies a balance change to the token's circulating total. The total may overflow or
    /// underflow temporarily: between the rows of one transaction or of a snapshot. It wraps, and
    /// is exact once all rows are applied, because the issued amount fits in 128 bits.
    pub(crate) fn adjust_circulating(&mut self, token: TokenId, old: u128, new: u128) {
        let position = token.0.saturating_sub(1) as usize;
        if self.circulating.len() <= position {
            self.circulating.resize(position + 1, 0);
        }
        if let Some(total) = self.circulating.get_mut(position) {
            *total = total.wrapping_sub(old).wrapping_add(new);
        }
        if self.changes.touched_tokens.last() != Some(&token) {
            self.changes.touched_tokens.push(token);
        }
    }

    pub(super) fn check_supply(&self, token: TokenId) {
        let Some(row) = self.tokens.get(&token) else { return };
        assert_eq!(
            row.record.issued.0.checked_sub(row.record.redeemed.0),
            Some(self.circulating(token)),
            "balances, reservations, nettings and channels of token {token} add up to its supply"
        );
    }

    pub(super) fn supply_of(&self, token: TokenId) -> Option<SupplyChange> {
        let record = &self.tokens.get(&token)?.record;
        Some(SupplyChange { token, issued: record.issued, redeemed: record.redeemed })
    }

    /// Returns whether only its officers and auditors may learn the totals of a token.
    #[must_use]
    pub fn hides_totals(&self, token: TokenId) -> bool {
        self.committed().hides_totals(token, self.next_block())
    }

    /// Returns a token's circulating total: balances, reservations, netting holdings and the
    /// positions of channels, less overdrafts.
    #[must_use]
    pub fn circulating(&self, token: TokenId) -> u128 {
        let position = token.0.saturating_sub(1) as usize;
        self.circulating.get(position).copied().unwrap_or(0)
    }

    /// Recomputes every token's circulating total from the rows and checks that it equals issued −
    /// redeemed.
    ///
    /// # Errors
    /// [`SupplyMismatch`] for the first token that does not add up.
    pub fn audit_supply(&self) -> Result<(), SupplyMismatch> {
        let mut sums: BTreeMap<TokenId, u128> = BTreeMap::new();
        for row in self.states.scan(RowKey::MIN) {
            let sum = sums.entry(row.token).or_default();
            *sum = sum.wrapping_add(row.worth());
        }
        let tables = [record::Table::Nettings, record::Table::Channels];
        let rows = tables.into_iter().flat_map(|table| self.auxiliary(table).scan(RowKey::MIN));
        for (token, held) in rows.filter_map(|row| held_by_row(&row.record)) {
            let sum = sums.entry(token).or_default();
            *sum = sum.wrapping_add(held);
        }
        for row in self.tokens.scan(RowKey::MIN) {
            let token = row.record.id;
            let balances = sums.remove(&token).unwrap_or(0);
            let outstanding = row.record.issued.0.saturating_sub(row.record.redeemed.0);
            if balances != outstanding || balances != self.circulating(token) {
                return Err(SupplyMismatch { token, balances, outstanding });
            }
        }
        match sums.into_iter().next() {
            Some((token, balances)) => Err(SupplyMismatch { token, balances, outstanding: 0 }),
            None => Ok(()),
        }
    }
}
