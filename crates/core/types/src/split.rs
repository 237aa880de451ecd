//! Splits: one payment that is divided among several payees, without losing a unit to rounding.
//!
//! # Invariant
//! The amounts that [`apportion`] returns add up to the total, and each differs from its exact
//! share by less than one unit.

use crate::amount::Amount;
use crate::field::{FieldResult, ValidationResult, check_each, check_positive, check_reference};
use crate::id::WalletId;
use crate::outcome::Refusal;
use crate::policy::share_of;
use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;

/// Maximum number of parts in a split.
pub const PARTS_MAX: usize = 64;

/// How much of a split one payee receives.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Portion {
    /// Exactly this amount.
    #[serde(rename = "amount_minor")]
    Amount(Amount),
    /// A fraction of the total, such as 1/3, or 25/1000 for 2.5 %.
    Share {
        /// At least 1.
        numerator: u32,
        /// At least the numerator. The shares of a split need a common denominator below 2^32.
        denominator: u32,
    },
    /// All that the other parts leave. A split has at most one.
    Remainder,
}

/// A payee of a split.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(deny_unknown_fields)]
pub struct SplitPart {
    /// Receiving wallet.
    pub to: WalletId,
    /// How much it receives.
    pub portion: Portion,
}

impl SplitPart {
    /// Returns the amount, if it does not depend on the total.
    #[must_use]
    pub fn fixed(&self) -> Option<Amount> {
        if let Portion::Amount(amount) = self.portion { Some(amount) } else { None }
    }

    fn share(&self) -> (u64, u64) {
        match self.portion {
            Portion::Share { numerator, denominator } => (numerator.into(), denominator.into()),
            Portion::Amount(_) | Portion::Remainder => (0, 1),
        }
    }
}

fn gcd(a: u64, b: u64) -> u64 {
    if b == 0 { a } else { gcd(b, a % b) }
}

/// Returns the share of each part as a numerator over a common denominator, and that denominator.
fn weights(parts: &[SplitPart]) -> Option<(Vec<u64>, u64)> {
    let common = parts.iter().try_fold(1, |common: u64, part| {
        let (_, denominator) = part.share();
        Some(common / gcd(common, denominator) * denominator)
            .filter(|it| (1..=u32::MAX.into()).contains(it))
    })?;
    let weight = |(numerator, denominator)| common / denominator * numerator;
    Some((parts.iter().map(SplitPart::share).map(weight).collect(), common))
}

/// Returns the amount of each part, which can be zero, or `None` if the parts do not fit `total`.
///
/// Shares are rounded down, and the remainder part receives the rest. Without one, the exact parts
/// must add up to the total. The units that rounding leaves then go to the shares that lost most by
/// it, and among equals to the first (Hamilton's largest remainder method).
#[must_use]
pub fn apportion(total: Amount, parts: &[SplitPart]) -> Option<Vec<Amount>> {
    let (weights, common) = weights(parts)?;
    let rounded_down = |(part, weight): (&SplitPart, &u64)| {
        part.fixed().or_else(|| share_of(total, *weight, common))
    };
    let mut amounts: Vec<_> =
        parts.iter().zip(&weights).map(rounded_down).collect::<Option<_>>()?;
    let left = amounts.iter().copied().try_fold(total, Amount::checked_sub)?;
    if let Some(remainder) = parts.iter().position(|part| part.portion == Portion::Remainder) {
        *amounts.get_mut(remainder)? = left;
        return Some(amounts);
    }
    let common = u128::from(common);
    let lost = weights.iter().map(|weight| total.0 % common * u128::from(*weight) % common);
    let mut losers: Vec<(u128, &mut Amount)> = lost.zip(&mut amounts).collect();
    if left.0.checked_mul(common)? != losers.iter().map(|(lost, _)| lost).sum::<u128>() {
        return None;
    }
    losers.sort_by_key(|(lost, _)| Reverse(*lost));
    for (_, amount) in losers.into_iter().take(usize::try_from(left.0).ok()?) {
        amount.0 += 1;
    }
    Some(amounts)
}

pub(crate) fn check_split(
    from: WalletId,
    total: Option<Amount>,
    parts: &[SplitPart],
    reference: &str,
) -> ValidationResult {
    let invalid = (Refusal::InvalidSplit, "parts");
    total.as_ref().map_or(Ok(()), check_positive)?;
    let remainders = parts.iter().filter(|part| part.portion == Portion::Remainder).count();
    if !(1..=PARTS_MAX).contains(&parts.len()) || remainders > 1 {
        return Err(invalid.into());
    }
    check_each(parts, "parts", |part| check_part(from, part))?;
    check_reference(reference)?;
    let (weights, common) = weights(parts).ok_or(invalid)?;
    let (shared, has_fixed) =
        (weights.iter().sum::<u64>(), parts.iter().any(|it| it.fixed().is_some()));
    let fits = match total {
        Some(total) => apportion(total, parts).is_some(),
        None => remainders == 1 || shared == common,
    };
    let leaves_room = shared < common || (shared == common && !has_fixed);
    if fits && leaves_room { Ok(()) } else { Err(invalid.into()) }
}

fn check_part(from: WalletId, part: &SplitPart) -> FieldResult {
    match part.portion {
        Portion::Amount(Amount::ZERO) => Err((Refusal::ZeroAmount, "portion")),
        _ if part.to == from => Err((Refusal::SameWallet, "to")),
        Portion::Share { numerator, denominator } if !(1..=denominator).contains(&numerator) => {
            Err((Refusal::InvalidSplit, "portion"))
        }
        Portion::Amount(_) | Portion::Share { .. } | Portion::Remainder => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const REST: Portion = Portion::Remainder;

    fn share(numerator: u32, denominator: u32) -> Portion {
        Portion::Share { numerator, denominator }
    }

    fn fixed(amount: u128) -> Portion {
        Portion::Amount(Amount(amount))
    }

    fn parts(portions: &[Portion]) -> Vec<SplitPart> {
        portions.iter().map(|&portion| SplitPart { to: WalletId([2; 16]), portion }).collect()
    }

    fn divide(total: u128, portions: &[Portion]) -> Option<Vec<u128>> {
        Some(apportion(Amount(total), &parts(portions))?.into_iter().map(|it| it.0).collect())
    }

    #[test]
    fn rounding_loses_nothing() {
        assert_eq!(divide(100, &[share(1, 3); 3]), Some(vec![34, 33, 33]));
        assert_eq!(divide(10, &[share(1, 7), share(2, 7), share(4, 7)]), Some(vec![1, 3, 6]));
        assert_eq!(divide(1, &[share(1, 2), share(1, 2)]), Some(vec![1, 0]));
        assert_eq!(divide(999, &[REST, share(25, 1_000), fixed(100)]), Some(vec![875, 24, 100]));
        assert_eq!(divide(200, &[fixed(100), share(1, 3), share(1, 6)]), Some(vec![100, 67, 33]));
    }

    #[test]
    fn parts_that_do_not_fit_are_refused() {
        let is_valid = |total: Option<u128>, portions: &[Portion]| {
            check_split(WalletId([1; 16]), total.map(Amount), &parts(portions), "").is_ok()
        };
        assert!(is_valid(None, &[fixed(5), REST]) && is_valid(Some(5), &[fixed(5), REST]));
        // 99 % must not pass for everything, although rounding down leaves as little.
        assert!(!is_valid(Some(10), &[share(33, 100); 3]));
        assert!(!is_valid(Some(1), &[share(2, 3), share(2, 3), REST]));
        assert!(!is_valid(Some(4), &[fixed(5), REST]) && !is_valid(Some(6), &[fixed(5)]));
        assert!(!is_valid(None, &[fixed(5)]) && !is_valid(None, &[fixed(5), share(1, 1)]));
        assert!(!is_valid(None, &[REST, REST]) && !is_valid(None, &[]));
        assert!(!is_valid(None, &[share(1, 0), REST]) && !is_valid(None, &[share(0, 1), REST]));
        assert!(!is_valid(None, &[share(1, 65_537), share(1, 65_539), REST]));
    }

    proptest! {
        #[test]
        fn shares_add_up_and_are_within_one_unit(
            total in prop_oneof![0..1_000u128, any::<u128>()],
            weights in prop::collection::vec(1..1_000_000u32, 1..=PARTS_MAX),
        ) {
            let common: u32 = weights.iter().sum();
            let portions: Vec<_> = weights.iter().map(|weight| share(*weight, common)).collect();
            let amounts = divide(total, &portions).unwrap();
            prop_assert_eq!(amounts.iter().sum::<u128>(), total);
            for (amount, weight) in amounts.into_iter().zip(weights) {
                let floor = share_of(Amount(total), weight.into(), common.into()).unwrap().0;
                prop_assert!(amount - floor <= 1);
            }
        }
    }
}
