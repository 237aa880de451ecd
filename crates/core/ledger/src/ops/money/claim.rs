//! Claims: debts that a reversal creates when the money to be clawed back has already been spent.
//!
//! A wallet that owes claims in a token cannot pay in that token, so incoming funds stay until the
//! claim is settled, which anyone may request. Settlement is part of the reversal: freezes, fees
//! and limits do not apply.

use crate::transaction::money::Movement;
use crate::transaction::money::reason::MoveReason;
use crate::transaction::{OperationResult, Transaction};
use kanjo_types::invariant::guaranteed;
use kanjo_types::journal::{AccountPair, Item, Posting, PostingKind};
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::RowKey;
use kanjo_types::record::auxiliary::{ClaimRecord, Links};
use kanjo_types::{ActionId, Amount, ClaimId, TokenId, WalletId};

/// An amount that one wallet owes another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Debt {
    pub debtor: WalletId,
    pub creditor: WalletId,
    pub amount: u128,
}

pub(crate) fn settle_claim(tx: &mut Transaction<'_>, claim: ClaimId) -> OperationResult {
    let mut record = claim_record(tx, claim).ok_or(ResultCode::UnknownClaim)?.clone();
    let outstanding = record.amount.checked_sub(record.paid);
    let outstanding = guaranteed(outstanding, "no more is paid than is claimed");
    if outstanding == Amount::ZERO {
        return Err(ResultCode::ClaimSettled);
    }
    let (token, debtor, creditor) = (record.token, record.debtor, record.creditor);
    tx.depend_on_funds_of(tx.owner_of(debtor));
    let (balance, _) = tx.current_state(debtor, token);
    let paid = balance.min(outstanding);
    if paid == Amount::ZERO {
        return Err(ResultCode::NothingToPay);
    }
    let claims = tx.claims_mut(debtor, token);
    *claims = guaranteed(claims.checked_sub(paid), "a wallet's state counts all of its claims");
    let accounts = AccountPair::balances(debtor, creditor);
    let posting = Posting::new(PostingKind::Claim, token, accounts, paid);
    tx.move_money(Movement::new(MoveReason::Reversal, posting.with_item(Item::Claim(claim))))?;
    record.paid.0 += paid.0;
    tx.put(record);
    Ok(())
}

fn claim_record<'t>(tx: &'t Transaction<'_>, claim: ClaimId) -> Option<&'t ClaimRecord> {
    tx.get(RowKey::item(claim.0))
}

/// Creates a claim for each debt.
pub(crate) fn create_claims(
    tx: &mut Transaction<'_>,
    token: TokenId,
    action: ActionId,
    debt: &[Debt],
) -> OperationResult {
    for (part, debt) in (0u32..).zip(debt) {
        // A claim of nothing, or of a wallet against itself, could never be settled.
        assert!(debt.amount > 0, "a claim has an amount");
        assert_ne!(debt.debtor, debt.creditor, "a wallet either returns money or receives it");
        let amount = Amount(debt.amount);
        let claims = tx.claims_mut(debt.debtor, token);
        *claims = claims.checked_add(amount).ok_or(ResultCode::BalanceOverflow)?;
        tx.put(ClaimRecord {
            id: ClaimId::derive(tx.id(), tx.operation(), part),
            links: Links::default(),
            token,
            debtor: debt.debtor,
            creditor: debt.creditor,
            amount,
            paid: Amount::ZERO,
            action,
        });
    }
    Ok(())
}
