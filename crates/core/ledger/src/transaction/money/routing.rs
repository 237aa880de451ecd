//! Routing: the token in which a payee is paid.
//!
//! A **deposit token** is one whose bank has set terms for another bank. [`super::banks`] says
//! which of them are a wallet's.
//!
//! # Invariants
//! - A wallet that has a bank is never paid in another bank's deposit token, unless it asked for
//!   that token or the money goes back to it.
//! - From protocol version 2, it cannot escape its bank's freeze by asking for another token.
//! - A contract is paid in the token that it is sent, because it accounts for each token itself.

use crate::state::State;
use crate::transaction::Transaction;
use crate::transaction::money::Movement;
use kanjo_types::interbank::InterbankRecord;
use kanjo_types::money::Direction;
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::{RowKey, Table};
use kanjo_types::{TokenId, WalletId, protocol};

impl Transaction<'_> {
    /// Returns the token in which the payee of a movement is paid, unless it is the payer's.
    ///
    /// # Errors
    /// [`ResultCode::NoInterbankAgreement`] if the payer's bank has no terms for the payee's.
    #[inline]
    pub(crate) fn route(&self, movement: &Movement) -> Result<Option<TokenId>, ResultCode> {
        let token = movement.posting.token;
        if let Some(decided) = movement.payee_token {
            return Ok((decided != token).then_some(decided));
        }
        if !self.committed().is_deposit_token(token) || movement.to_contract {
            return Ok(None);
        }
        match movement.payee_under(movement.reason.rules().payee_bank) {
            Some(payee) if !self.is_plainly_customer_of(payee.wallet, token) => {
                self.other_bank_of(payee.wallet, token)
            }
            Some(_) | None => Ok(None),
        }
    }

    /// Returns whether the bank of `token` has set terms for that of `other`.
    pub(crate) fn has_terms(&self, token: TokenId, other: TokenId) -> bool {
        self.get::<InterbankRecord>(RowKey::interbank(token, other)).is_some()
    }

    /// Returns whether a payment in `token` may be routed although the payee has a state in it.
    pub(crate) fn has_other_bank(&self, wallet: WalletId, token: TokenId) -> bool {
        self.committed().is_deposit_token(token)
            && match self.recorded_banks(wallet) {
                Some(banks) => !banks.contains(&token),
                None => {
                    self.committed().state_hash(wallet, token).is_some()
                        && !self.is_plainly_customer_of(wallet, token)
                        && self.other_bank_of(wallet, token) != Ok(None)
                }
            }
    }

    /// Returns whether the payee has asked for another bank's token while its own bank has frozen
    /// its incoming money.
    #[inline]
    pub(super) fn evades_freeze(&self, movement: &Movement) -> Result<bool, ResultCode> {
        let Some(asked) = movement.payee_token else { return Ok(false) };
        let payee = movement.homes.map(|(_, home)| home).or(movement.posting.to.wallet());
        let applies = self.follows(protocol::SECOND)
            && movement.reason.rules().payee_bank.applies()
            && self.may_have_rows(Table::Freezes)
            && self.committed().is_deposit_token(asked);
        let Some(payee) = payee.filter(|_| applies) else { return Ok(false) };
        let unrouted = Movement { payee_token: None, ..movement.clone() };
        if !self.visible_rules(&unrouted)?.payee_freeze.applies() {
            return Ok(false);
        }
        let banks = self.banks_of(payee, Some(asked));
        let stops =
            |bank: &TokenId| self.freeze_at(payee, *bank).is_some_and(Direction::stops_incoming);
        Ok(!self.is_currency_of(asked, &banks) && banks.iter().any(stops))
    }

    #[cold]
    fn other_bank_of(
        &self,
        payee: WalletId,
        token: TokenId,
    ) -> Result<Option<TokenId>, ResultCode> {
        if self.takes_any_token(payee) {
            return Ok(None);
        }
        let banks = self.banks_of(payee, Some(token));
        if banks.contains(&token) {
            return Ok(None);
        }
        if let Some(other) = banks.iter().find(|other| self.has_terms(token, **other)) {
            return Ok(Some(*other));
        }
        // A customer needs no new name to be paid in a further currency of its own bank.
        if banks.is_empty() || self.is_currency_of(token, &banks) {
            return Ok(None);
        }
        Err(ResultCode::NoInterbankAgreement)
    }
}

impl State {
    /// Returns whether a payment in `token` needs a search for the payee's bank.
    pub(crate) fn may_be_routed(&self, wallet: WalletId, token: TokenId) -> bool {
        // The rules of the next block are at least as strict as those of the current one.
        self.committed().is_deposit_token(token)
            && !self.read_in(self.next_block(), |tx| tx.is_plainly_customer_of(wallet, token))
    }
}
