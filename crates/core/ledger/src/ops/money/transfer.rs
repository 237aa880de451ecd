//! Transfers, and the look-ups with which every payment between two wallets begins.

use crate::transaction::money::Movement;
use crate::transaction::money::reason::MoveReason;
use crate::transaction::{OperationResult, Transaction};
use kanjo_types::crossing::{RouteRecord, RouteSubject};
use kanjo_types::journal::{Account, AccountPair, Posting, PostingKind};
use kanjo_types::outcome::ResultCode;
use kanjo_types::{Amount, ClientId, TokenId, UserId, WalletId};

/// A payment whose token and payer exist, and whose payee does unless it is on another ledger.
#[derive(Clone, Copy)]
pub(crate) struct Payment {
    pub token: TokenId,
    pub from: WalletId,
    pub from_owner: UserId,
    pub to: WalletId,
    /// The payee's ledger, unless it is this one.
    pub ledger: Option<ClientId>,
    pub amount: Amount,
}

/// Returns why a payment that must stay on this ledger cannot pay `wallet`, which is not here.
fn missing_payee(tx: &Transaction<'_>, wallet: WalletId) -> ResultCode {
    tx.located(wallet).map_or(ResultCode::UnknownTargetWallet, |_| ResultCode::OtherLedger)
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
        Self::now_on(tx, None, token, from, to, amount)
    }

    /// Like [`Payment::now`], for a payee that may be on another `ledger`.
    #[inline]
    pub(crate) fn now_on(
        tx: &mut Transaction<'_>,
        ledger: Option<ClientId>,
        token: TokenId,
        from: WalletId,
        to: WalletId,
        amount: Amount,
    ) -> Result<Self, ResultCode> {
        tx.token_record(token).ok_or(ResultCode::UnknownToken)?;
        let from_owner = tx.wallet_owner(from, token).ok_or(ResultCode::UnknownSourceWallet)?;
        // A payee at another bank must not get a version that changes nothing.
        if ledger.is_none() && !tx.has_other_bank(to, token) {
            tx.wallet_owner(to, token).ok_or_else(|| missing_payee(tx, to))?;
        }
        Ok(Self { token, from, from_owner, to, ledger, amount })
    }

    /// Looks up a payment without staging a wallet state.
    pub(crate) fn later(
        tx: &Transaction<'_>,
        token: TokenId,
        from: WalletId,
        to: WalletId,
        amount: Amount,
    ) -> Result<Self, ResultCode> {
        Self::later_on(tx, None, token, from, to, amount)
    }

    /// Like [`Payment::later`], for a payee that may be on another `ledger`.
    pub(crate) fn later_on(
        tx: &Transaction<'_>,
        ledger: Option<ClientId>,
        token: TokenId,
        from: WalletId,
        to: WalletId,
        amount: Amount,
    ) -> Result<Self, ResultCode> {
        tx.token_record(token).ok_or(ResultCode::UnknownToken)?;
        let from_owner = tx.owner_of(from).ok_or(ResultCode::UnknownSourceWallet)?;
        if ledger.is_none() {
            tx.owner_of(to).ok_or_else(|| missing_payee(tx, to))?;
        }
        Ok(Self { token, from, from_owner, to, ledger, amount })
    }

    /// Notes the payee's ledger for a hold or a schedule, if it is another one that takes payments.
    pub(crate) fn keep_route(&self, tx: &mut Transaction<'_>, of: RouteSubject) -> OperationResult {
        let Some(ledger) = self.ledger else { return Ok(()) };
        tx.check_channel(self.token, ledger, self.amount)?;
        tx.put(RouteRecord::new(of, ledger, None));
        Ok(())
    }

    /// Checks that the payer's owner has signed.
    pub(crate) fn check_signed(&self, tx: &Transaction<'_>) -> OperationResult {
        if tx.signed_by(&self.from_owner) { Ok(()) } else { Err(ResultCode::NotWalletOwner) }
    }

    /// Returns the posting of the payment, without its fee.
    pub(crate) fn posting(&self, kind: PostingKind) -> Posting {
        let (from, to) = (Account::Balance(self.from), Account::on(self.ledger, self.to));
        let accounts = AccountPair { from, to };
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
    let payment = Payment::now_on(tx, tx.located(to), token, from, to, amount)?;
    payment.check_signed(tx)?;
    let posting = payment.posting(PostingKind::Payment).with_reference(reference);
    tx.move_money(Movement::new(MoveReason::Transfer, posting)).map(drop)
}
