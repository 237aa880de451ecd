//! Transfers between two wallets.

use crate::transaction::{OperationResult, Transaction};
use kanjo_types::outcome::ResultCode;
use kanjo_types::{Amount, TokenId, WalletId};

pub(crate) fn transfer(
    tx: &mut Transaction<'_>,
    token: TokenId,
    from: WalletId,
    to: WalletId,
    amount: Amount,
) -> OperationResult {
    let payment = tx.payment(token, from, to, amount)?;
    if !tx.signed_by(&payment.from_owner) {
        return Err(ResultCode::NotWalletOwner);
    }
    tx.pay(&payment)
}
