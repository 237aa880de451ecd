//! Transfers, and the look-ups with which every payment between two wallets begins.

use crate::transaction::money::Movement;
use crate::transaction::money::reason::MoveReason;
use crate::transaction::{OperationResult, Transaction};
use kanjo_types::journal::{AccountPair, Posting, PostingKind};
use kanjo_types::outcome::ResultCode;
use kanjo_types::{Amount, TokenId, UserId, WalletId};

/// A payment whose token and wallets exist.
#[derive(Clone, Copy)]
pub(crate) struct Payment {
    pub token: TokenId,
    pub from: WalletId,
    pub from_owner: UserId,
    pub to: WalletId,
    pub amount: Amount,
}

impl Payment {
    /// Looks up a payment that is about to be made, and stages the wallets' existing states.
    pub(crate) fn now(
        tx: &mut Transaction<'_>,
        token: TokenId,
        from: WalletId,
        to: WalletId,
        amount: Amount,
    ) -> Result<Self, ResultCode> {
        tx.token_record(token).ok_or(ResultCode::UnknownToken)?;
        let from_owner = tx.wallet_owner(from, token).ok_or(ResultCode::UnknownSourceWallet)?;
        // A payee at another bank must not get a version that changes nothing.
        if !tx.has_other_bank(to, token) {
            tx.wallet_owner(to, token).ok_or(ResultCode::UnknownTargetWallet)?;
        }
        Ok(Self { token, from, from_owner, to, amount })
    }

    /// Looks up a payment without staging a wallet state.
    pub(crate) fn later(
        tx: &Transaction<'_>,
        token: TokenId,
        from: WalletId,
        to: WalletId,
        amount: Amount,
    ) -> Result<Self, ResultCode> {
        tx.token_record(token).ok_or(ResultCode::UnknownToken)?;
        let from_owner = tx.owner_of(from).ok_or(ResultCode::UnknownSourceWallet)?;
        tx.owner_of(to).ok_or(ResultCode::UnknownTargetWallet)?;
        Ok(Self { token, from, from_owner, to, amount })
    }

    /// Checks that the payer's owner has signed.
    pub(crate) fn check_signed(&self, tx: &Transaction<'_>) -> OperationResult {
        if tx.signed_by(&self.from_owner) { Ok(()) } else { Err(ResultCode::NotWalletOwner) }
    }

    /// Returns the posting of the payment, without its fee.
    pub(crate) fn posting(&self, kind: PostingKind) -> Posting {
        let accounts = AccountPair::balances(self.from, self.to);
        Posting::new(kind, self.token, accounts, self.amount)
    }
}

pub(crate) fn transfer(
    tx: &mut Transaction<'_>,
    token: TokenId,
    from: WalletId,
    to: WalletId,
    amount: Amount,
    reference: &str,
) -> OperationResult {
    let payment = Payment::now(tx, token, from, to, amount)?;
    payment.check_signed(tx)?;
    let posting = payment.posting(PostingKind::Payment).with_reference(reference);
    tx.move_money(Movement::new(MoveReason::Transfer, posting)).map(drop)
}
