//! Interest payments on current balances.

use crate::ops::money::supply::check_issuer;
use crate::transaction::money::Movement;
use crate::transaction::money::reason::MoveReason;
use crate::transaction::{OperationResult, Transaction};
use kanjo_types::journal::{Account, Posting, PostingKind};
use kanjo_types::outcome::ResultCode;
use kanjo_types::policy::share_of;
use kanjo_types::{Amount, Operation, TokenId, WalletId};

/// An annual rate in parts per million, applied for `days` out of a `year` of days.
#[derive(Clone, Copy)]
struct Rate {
    ppm: u32,
    days: u16,
    year: u16,
}

impl Rate {
    /// Returns `⌊balance × ppm × days / (1,000,000 × year)⌋`, or `None` if that exceeds 2¹²⁸ − 1.
    fn interest_on(self, balance: Amount) -> Option<Amount> {
        let share = u64::from(self.ppm) * u64::from(self.days);
        share_of(balance, share, 1_000_000 * u64::from(self.year))
    }
}

/// Pays interest to each wallet in order, on its balance at that point. The paying wallet gets
/// none, and a wallet that is listed twice is paid twice. Fees and limits do not apply.
pub(crate) fn pay_interest(tx: &mut Transaction<'_>, operation: &Operation) -> OperationResult {
    let Operation::PayInterest { token, from, to, rate_ppm, days, year } = operation else {
        return Err(ResultCode::NotPermitted);
    };
    let (token, from) = (*token, *from);
    tx.token_record(token).ok_or(ResultCode::UnknownToken)?;
    let owner = tx.owner_of(from).ok_or(ResultCode::UnknownSourceWallet)?;
    if to.iter().any(|wallet| tx.owner_of(*wallet).is_none()) {
        return Err(ResultCode::UnknownTargetWallet);
    }
    let targets: Vec<WalletId> = to.iter().copied().filter(|wallet| *wallet != from).collect();
    check_issuer(tx, token)?;
    if !tx.signed_by(&owner) {
        return Err(ResultCode::NotWalletOwner);
    }
    check_interest(tx, token, from, &targets)?;
    let rate = Rate { ppm: *rate_ppm, days: *days, year: *year };
    let mut paid = false;
    for wallet in targets {
        let (balance, _) = tx.current_state(wallet, token);
        // On overflow, no wallet could hold enough to pay the interest.
        let interest = rate.interest_on(balance).ok_or(ResultCode::InsufficientFunds)?;
        if interest == Amount::ZERO {
            continue;
        }
        tx.move_money(interest_payment(token, from, Account::Balance(wallet), interest))?;
        paid = true;
    }
    if paid { Ok(()) } else { Err(ResultCode::NothingToPay) }
}

fn interest_payment(token: TokenId, from: WalletId, to: Account, amount: Amount) -> Movement {
    let accounts = (Account::Balance(from), to);
    Movement::new(
        MoveReason::Interest,
        Posting::new(PostingKind::Interest, token, accounts, amount),
    )
}

/// Checks the payer and every receiver, including those whose interest will round to zero. As in
/// a single payment, a frozen receiver is reported before the payer's open claim.
fn check_interest(
    tx: &Transaction<'_>,
    token: TokenId,
    from: WalletId,
    targets: &[WalletId],
) -> OperationResult {
    // No rule applies to the clearing account, so the first check is of the payer alone.
    let receivers = targets.iter().map(|wallet| Account::Balance(*wallet));
    let check = |to| tx.check_movement(&interest_payment(token, from, to, Amount::ZERO)).err();
    let failures = std::iter::once(Account::Clearing).chain(receivers).filter_map(check);
    failures.min_by_key(|code| *code == ResultCode::ClaimOpen).map_or(Ok(()), Err)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interest_is_exact_and_rounded_down() {
        let rate = |ppm, days, year| Rate { ppm, days, year };
        let cases = [
            (rate(20_000, 365, 365), 1_000, Some(20)),
            (rate(20_000, 1, 365), 1_000_000, Some(54)),
            (rate(20_000, 1, 360), 1_000_000, Some(55)),
            (rate(20_000, 1, 366), 18_299, Some(0)),
            (rate(20_000, 1, 366), 18_300, Some(1)),
            (rate(20_000, 1, 365), 0, Some(0)),
            (rate(1_000_000, 365, 365), u128::MAX, Some(u128::MAX)),
            (rate(1_000_000, 366, 365), u128::MAX, None),
            (rate(u32::MAX, u16::MAX, 360), 360_000_000, Some(281_470_681_677_825)),
        ];
        for (rate, balance, interest) in cases {
            let Rate { ppm, days, year } = rate;
            let found = rate.interest_on(Amount(balance)).map(|amount| amount.0);
            assert_eq!(found, interest, "{balance} at {ppm} for {days} of {year} days");
        }
    }
}
