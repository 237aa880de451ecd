//! The everyday payments of the sample economy.

use super::{CUSTOMERS, Economy, Member, SHOPS, SplitMix64, Tokens};
use kanjo_api::SubmitOutcome;
use kanjo_cli_kit::error::CliResult;
use kanjo_client::now_ms;
use kanjo_types::invariant::guaranteed;
use kanjo_types::outcome::ResultCode;
use kanjo_types::transaction::Reserve;
use kanjo_types::{Amount, Operation, PendingId, TokenId};
use std::time::Duration;

/// The amount by which a customer tops up an empty wallet, in smallest units.
pub(super) const TOP_UP: Amount = Amount(100_000);
/// The time from one rush hour to the next.
const CYCLE_MS: u64 = 120_000;

/// Returns the time until the next payment: on average 0.1 s in a rush, and 0.6 s between two.
pub(super) fn pause(now_ms: u64, rng: &mut SplitMix64) -> Duration {
    let from_rush = (now_ms % CYCLE_MS).abs_diff(CYCLE_MS / 2);
    Duration::from_millis(rng.below(200 + from_rush / 60))
}

/// Returns a payment between two members.
pub(super) fn transfer(
    token: TokenId,
    from: &Member,
    to: &Member,
    amount: u64,
    reference: &str,
) -> Operation {
    let (amount, reference) = (Amount(amount.into()), reference.to_owned());
    Operation::Transfer { token, from: from.wallet, to: to.wallet, amount, reference }
}

/// Returns a hold that the payee may capture for a week.
pub(super) fn hold(
    token: TokenId,
    from: &Member,
    to: &Member,
    amount: u64,
    reference: &str,
) -> Operation {
    Operation::Reserve(Reserve {
        token,
        from: from.wallet,
        to: to.wallet,
        amount: Amount(amount.into()),
        expires_ms: now_ms() + 7 * 86_400_000,
        agent: None,
        linked: false,
        reference: reference.to_owned(),
        tolerance: Amount::ZERO,
    })
}

fn pick<T>(items: impl IntoIterator<Item = T>, index: u64) -> T {
    guaranteed(items.into_iter().nth(index as usize), "the index was drawn below the length")
}

impl Economy {
    /// Lets one random customer do something: mostly buy, and sometimes pay a friend.
    pub(super) fn act(&self, tokens: Tokens, rng: &mut SplitMix64) -> CliResult {
        let count = CUSTOMERS.len() as u64;
        let first = rng.below(count);
        let customer = pick(&self.customers, first);
        let friend = pick(&self.customers, (first + 1 + rng.below(count - 1)) % count);
        // The lesser of two draws favours the cheap shops, which come first.
        let shop = rng.below(SHOPS.len() as u64).min(rng.below(SHOPS.len() as u64));
        let (shop, (_, _, item, price)) = pick(self.shops.iter().zip(SHOPS), shop);
        let price = (price / 2 + rng.below(price)) / 10 * 10;
        let receipt = format!("{item} #{}", 10_000 + rng.below(90_000));
        let (token, operation) = match rng.below(20) {
            0 | 1 => (tokens.yen, transfer(tokens.yen, customer, friend, price, "Split the bill")),
            2 => (tokens.dollar, transfer(tokens.dollar, customer, friend, price + 5, "Travel")),
            3 => (tokens.yen, hold(tokens.yen, customer, shop, price * 2, &receipt)),
            _ => (tokens.yen, transfer(tokens.yen, customer, shop, price, &receipt)),
        };
        let is_hold = matches!(operation, Operation::Reserve(_));
        let (author, follow_up) = match self.attempt(customer, vec![operation])? {
            SubmitOutcome::Recorded { result: ResultCode::InsufficientFunds, .. } => {
                (&self.operator, Operation::Issue { token, to: customer.wallet, amount: TOP_UP })
            }
            SubmitOutcome::Recorded { id, result, .. } if result.is_ok() && is_hold => {
                let amount = Some(Amount(price.into()));
                let pending = PendingId::derive(id, 0, 0);
                (shop, Operation::Post { pending, amount, keep_rest: false })
            }
            // Other failures are part of the picture: someone may have frozen this wallet.
            _ => return Ok(()),
        };
        self.attempt(author, vec![follow_up]).map(drop)
    }
}
