//! The naming of a wallet's bank.
//!
//! # Invariants
//! From protocol version 2:
//! - No wallet names a bank that has not agreed.
//! - A bank that is on record stays until it agrees to a change.
//! - No wallet changes its banks while one of them has frozen it.

use crate::transaction::roles::role_assignment;
use crate::transaction::{OperationResult, Transaction};
use kanjo_types::interbank::WalletBankRecord;
use kanjo_types::money::{Role, Scope};
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::auxiliary::Links;
use kanjo_types::{TokenId, WalletId, protocol};

pub(crate) fn set_bank(
    tx: &mut Transaction<'_>,
    wallet: WalletId,
    tokens: &[TokenId],
) -> OperationResult {
    let owner = tx.owner_of(wallet).ok_or(ResultCode::UnknownWallet)?;
    // A bank that opens a wallet for a new customer has no signature of that customer yet.
    let sponsor = tx.sponsor_of(&owner).filter(|_| tx.committed().wallet(wallet).is_none());
    if !tx.signed_by(&owner) && !sponsor.is_some_and(|it| tx.signed_by(&it)) {
        return Err(ResultCode::NotWalletOwner);
    }
    tx.check_not_zone_wallet(wallet)?;
    for &token in tokens {
        tx.token_record(token).ok_or(ResultCode::UnknownToken)?;
        tx.check_not_zone_money(token, &[])?;
    }
    if tx.follows(protocol::SECOND) {
        check_change(tx, wallet, tokens)?;
    }
    tx.put(WalletBankRecord { wallet, links: Links::default(), tokens: tokens.to_vec() });
    Ok(())
}

fn check_change(tx: &Transaction<'_>, wallet: WalletId, tokens: &[TokenId]) -> OperationResult {
    let recorded = tx.recorded_banks(wallet).unwrap_or_default();
    if recorded == tokens {
        return Ok(());
    }
    let is_frozen = |banks: &[TokenId]| banks.iter().any(|it| tx.freeze_at(wallet, *it).is_some());
    if is_frozen(recorded) {
        return Err(ResultCode::SourceFrozen);
    }
    let mut has_consent = recorded.iter().all(|bank| has_signed(tx, *bank));
    for &token in tokens.iter().filter(|it| !recorded.contains(it)) {
        // These count even beside a record, which could name a token of the owner's own making.
        let derived = tx.derived_banks(wallet, Some(token));
        if is_frozen(&derived) && derived != tokens {
            return Err(ResultCode::SourceFrozen);
        }
        has_consent &= derived.contains(&token) || has_accepted(tx, token, wallet);
    }
    if has_consent { Ok(()) } else { Err(ResultCode::BankConsentNeeded) }
}

/// Returns whether an issuer or approver of a token has signed. One suffices, as no money moves.
fn has_signed(tx: &Transaction<'_>, token: TokenId) -> bool {
    let holders = |role| role_assignment(tx, Scope::Token(token), role);
    let mut roles = [Role::Issuer, Role::Approver].into_iter().filter_map(holders);
    roles.any(|role| role.users.iter().any(|user| tx.signed_by(user)))
}

/// Returns whether a bank accepts a wallet: by signing, by having approved it, or through a sponsor
/// who signs and has that bank on record.
fn has_accepted(tx: &Transaction<'_>, token: TokenId, wallet: WalletId) -> bool {
    let sponsor = tx.sponsor_of(&tx.owner_of_actor(wallet)).filter(|it| tx.signed_by(it));
    let of_sponsor = sponsor.and_then(|it| tx.recorded_banks(WalletId::derive(tx.chain(), it, 0)));
    has_signed(tx, token)
        || tx.terms(wallet, token).approved
        || of_sponsor.is_some_and(|banks| banks.contains(&token))
}
