//! Routing: the token in which a payee is paid.
//!
//! A **deposit token** is one whose bank has set terms for another bank. A wallet's **banks** are
//! the tokens that its owner has named or, until then, the deposit tokens that it has held. A
//! ledger therefore needs no row for the customers that it had before its first agreement.
//!
//! # Invariants
//! - A wallet that has a bank is never paid in another bank's deposit token, unless it asked for
//!   that token or the money goes back to it.
//! - A contract is paid in the token that it is sent, because it accounts for each token itself.

use crate::state::State;
use crate::transaction::Transaction;
use crate::transaction::money::Movement;
use crate::work::ROW_SCANNED;
use kanjo_types::interbank::{InterbankRecord, WalletBankRecord};
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::{RowKey, Table};
use kanjo_types::{TokenId, WalletId};

/// How many of a wallet's tokens are examined for its bank, lowest numbers first. Anyone can issue
/// a new token to a wallet, and must not thereby make a timer or a packet run out of work.
const HELD_TOKENS_MAX: usize = 64;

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
        if !self.is_deposit_token(token) || movement.to_contract {
            return Ok(None);
        }
        match movement.payee_under(movement.reason.rules().payee_bank) {
            Some(payee) if !self.is_customer_of(payee.wallet, token) => {
                self.other_bank_of(payee.wallet, token)
            }
            Some(_) | None => Ok(None),
        }
    }

    /// Like a policy, a bank's first terms take effect from the next transaction.
    fn is_deposit_token(&self, token: TokenId) -> bool {
        let (table, (first, last)) = (Table::InterbankAgreements, RowKey::range_of_token(token));
        !self.committed().is_empty(table)
            && self.committed().range(table, first, last).next().is_some()
    }

    /// Returns whether the bank of `token` has set terms for that of `other`.
    pub(crate) fn has_terms(&self, token: TokenId, other: TokenId) -> bool {
        self.get::<InterbankRecord>(RowKey::interbank(token, other)).is_some()
    }

    fn named_banks(&self, wallet: WalletId) -> Option<&[TokenId]> {
        let record = self.get::<WalletBankRecord>(RowKey::wallet(wallet))?;
        Some(record.tokens.as_slice()).filter(|tokens| !tokens.is_empty())
    }

    /// Returns whether a payment in `token` may be routed although the payee has a state in it.
    pub(crate) fn names_other_bank(&self, wallet: WalletId, token: TokenId) -> bool {
        self.is_deposit_token(token)
            && self.named_banks(wallet).is_some_and(|banks| !banks.contains(&token))
    }

    /// Returns whether `token` is among the banks of a wallet. This reads at most two rows.
    fn is_customer_of(&self, wallet: WalletId, token: TokenId) -> bool {
        match self.named_banks(wallet) {
            Some(banks) => banks.contains(&token),
            None => {
                self.writes.states.position(&(wallet, token)).is_some()
                    || self.committed().state_hash(wallet, token).is_some()
            }
        }
    }

    /// Returns the banks of a wallet: those that it names, in their order, or else those whose
    /// tokens it has held, in order of token number. The latter include a bank that has not yet
    /// answered the terms of `payer_token`.
    fn banks_of(&self, wallet: WalletId, payer_token: Option<TokenId>) -> Vec<TokenId> {
        if let Some(named) = self.named_banks(wallet) {
            return named.to_vec();
        } else if self.committed().is_empty(Table::InterbankAgreements) {
            return Vec::new();
        }
        let is_bank = |token: &TokenId| {
            self.work().add(ROW_SCANNED);
            self.is_deposit_token(*token)
                || payer_token.is_some_and(|it| self.has_terms(it, *token))
        };
        self.committed().tokens_of(wallet).take(HELD_TOKENS_MAX).filter(is_bank).collect()
    }

    #[cold]
    fn other_bank_of(
        &self,
        payee: WalletId,
        token: TokenId,
    ) -> Result<Option<TokenId>, ResultCode> {
        // A zone wallet takes no ordinary payment, which the rules of the token report.
        if self.is_zone_wallet(payee) || self.is_contract_wallet(payee) {
            return Ok(None);
        }
        let banks = self.banks_of(payee, Some(token));
        if let Some(other) = banks.iter().find(|other| self.has_terms(token, **other)) {
            return Ok(Some(*other));
        }
        // A customer needs no new name to be paid in a further currency of its own bank.
        let issuer = |token| self.token_record(token).map(|it| it.issuer);
        if banks.is_empty() || banks.iter().any(|bank| issuer(*bank) == issuer(token)) {
            return Ok(None);
        }
        Err(ResultCode::NoInterbankAgreement)
    }
}

impl State {
    /// Returns the deposit tokens in which a wallet is paid: those that its owner has named, or
    /// else those that it has held.
    #[must_use]
    pub fn banks_of(&self, wallet: WalletId) -> Vec<TokenId> {
        self.read(|tx| tx.banks_of(wallet, None))
    }

    /// Like [`Transaction::names_other_bank`], between transactions.
    pub(crate) fn names_other_bank(&self, wallet: WalletId, token: TokenId) -> bool {
        !self.committed().is_empty(Table::WalletBanks)
            && self.read(|tx| tx.names_other_bank(wallet, token))
    }
}
