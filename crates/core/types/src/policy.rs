//! Token policies: the opt-in features and limits of a token.
//!
//! The policy at creation is the token's *charter*, which bounds all later policies. The policy in
//! force may be more lenient for holders than the charter, but stricter only by the [`Amendments`]
//! that the charter reserves. [`Policy::stricter_than`] defines this order field by field.

use crate::amount::Amount;
use crate::hash::{Hash, TAG_REPLACED, digest_of};
use crate::id::WalletId;
use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Serialize};

/// Maximum number of wallet classes of a token.
pub const CLASSES_MAX: usize = 8;
/// 100 %, in basis points.
pub const BASIS_POINTS: u16 = 10_000;
/// The highest annual rate of interest under a policy that names none: 100 %, in parts per million.
pub const INTEREST_MAX_DEFAULT_PPM: u32 = 1_000_000;
/// Maximum reversal window and maximum notice period: ten years of 366 days.
pub const DURATION_MAX_MS: u64 = 10 * 366 * 86_400_000;
/// The notice of an [amendment](Amendments) if the charter has no notice period: 30 days. Without
/// any, a limit of zero would be a freeze that the charter may lack.
pub const AMENDMENT_NOTICE_MS: u64 = 30 * 86_400_000;

/// The handling of funds that a reversal should recover but that were already spent. Variants are
/// ordered from most lenient to strictest for recipients.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    BorshSerialize,
    BorshDeserialize,
    Serialize,
    Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum ClawbackPolicy {
    /// The reversal fails.
    Refuse,
    /// The available balance is taken, and the shortfall becomes a claim on the wallet.
    Claim,
    /// The shortfall is taken from the wallets that received the funds next.
    Follow,
}

/// The conditions under which payments can be reversed.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(deny_unknown_fields)]
pub struct ReversalRule {
    /// How long a payment stays reversible, in milliseconds of ledger time.
    pub window_ms: u64,
    /// The handling of funds that were already spent.
    pub clawback: ClawbackPolicy,
}

/// How a token's fee treats contracts. A contract never pays a fee on top of what it sends, and
/// none is due between two contracts. Variants are ordered from most lenient to strictest.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    BorshSerialize,
    BorshDeserialize,
    Serialize,
    Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum ContractFeePolicy {
    /// Contracts can be paid, and their own payments are free.
    Exempt,
    /// Contracts can be paid, and the fee for their own payments is deducted from the amount.
    Deduct,
    /// Only contracts can pay contracts. What they already hold leaves as under `deduct`.
    #[default]
    Refuse,
}

/// The fee that the payer pays on top of the amount.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(deny_unknown_fields)]
pub struct Fee {
    /// Fixed part, in the token's smallest unit.
    #[serde(rename = "flat_minor")]
    pub flat: Amount,
    /// Proportional part, in 1/10,000 of the amount, rounded down to the smallest unit.
    pub basis_points: u16,
    /// The wallet that receives the fee.
    pub receiver: WalletId,
    /// How the fee treats contracts.
    #[serde(default)]
    pub contracts: ContractFeePolicy,
    /// The wallet from which customers are topped up, and to which they withdraw. A transfer from
    /// or to it has no fee if its owner is the author of the transaction.
    #[serde(default)]
    pub treasury: Option<WalletId>,
}

impl Fee {
    /// Returns a fee that refuses contracts.
    #[must_use]
    pub fn new(flat: Amount, basis_points: u16, receiver: WalletId) -> Self {
        Self {
            flat,
            basis_points,
            receiver,
            contracts: ContractFeePolicy::default(),
            treasury: None,
        }
    }

    /// Returns the fee for paying `amount`, `flat + ⌊amount × basis_points / 10,000⌋`, or `None` on
    /// overflow.
    #[must_use]
    pub fn for_amount(&self, amount: Amount) -> Option<Amount> {
        let share = share_of(amount, u64::from(self.basis_points), u64::from(BASIS_POINTS))?;
        self.flat.checked_add(share)
    }
}

/// Returns `⌊amount × numerator / denominator⌋` without intermediate overflow or rounding. Returns
/// `None` if the result overflows or the denominator is zero. Rounding down ensures that a payer is
/// never overcharged.
#[must_use]
pub fn share_of(amount: Amount, numerator: u64, denominator: u64) -> Option<Amount> {
    let (numerator, denominator) = (u128::from(numerator), u128::from(denominator));
    let whole = amount.0.checked_div(denominator)?.checked_mul(numerator)?;
    // Both factors are below 2^64.
    let rest = amount.0.checked_rem(denominator)?.checked_mul(numerator)?;
    whole.checked_add(rest.checked_div(denominator)?).map(Amount)
}

/// The limits of one wallet class. `None` means no limit.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    BorshSerialize,
    BorshDeserialize,
    Serialize,
    Deserialize,
)]
#[serde(deny_unknown_fields, default)]
pub struct ClassLimits {
    /// Maximum balance, including held funds.
    #[serde(rename = "max_balance_minor")]
    pub max_balance: Option<Amount>,
    /// Maximum amount of one payment, excluding its fee.
    #[serde(rename = "max_payment_minor")]
    pub max_payment: Option<Amount>,
    /// Maximum total of all payments in one UTC day, excluding fees.
    #[serde(rename = "max_day_minor")]
    pub max_day: Option<Amount>,
}

/// The parts in which a later policy may be stricter than the charter, always after notice.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    BorshSerialize,
    BorshDeserialize,
    Serialize,
    Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum Amendments {
    /// The limits of wallet classes can be introduced and lowered.
    #[default]
    Limits,
    /// So can limits per user, an allow list and a fee.
    Controls,
    /// The issuer has given up all amendments.
    Nothing,
}

/// The features and limits of a token. The default permits only issuing, redeeming and paying.
#[derive(
    Clone, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(remote = "Self", deny_unknown_fields, default)]
pub struct Policy {
    /// Maximum of the supply (issued − redeemed) and the [credit](TokenRules::credit) together.
    #[serde(rename = "supply_cap_minor")]
    pub supply_cap: Option<Amount>,
    /// Whether the freezer may freeze wallets, users and the token.
    pub freezable: bool,
    /// The rule for reversals; `None` if payments are irreversible.
    pub reversal: Option<ReversalRule>,
    /// The fee per payment.
    pub fee: Option<Fee>,
    /// Whether a wallet must be approved before it can receive payments.
    pub allow_list: bool,
    /// Whether the issuer may lend: with credit limits, and with bookings that overdraw a wallet.
    pub credit: bool,
    /// Whether the approver may set minimum balances.
    pub floors: bool,
    /// Limits by wallet class. A wallet is in class 0 unless the approver assigns another. A class
    /// without an entry has no limits.
    pub classes: Vec<ClassLimits>,
    /// Notice period before a stricter policy takes effect, in milliseconds. Fixed at creation.
    pub notice_ms: u64,
    /// Whether the reverser may seize an amount from any wallet, without naming a payment.
    pub seizable: bool,
    /// Whether the balance limit and the daily limit of a wallet's class count all wallets of its
    /// owner together. Requires `classes`.
    pub limits_per_user: bool,
    /// Highest annual rate of interest, paid or charged, in parts per million. If absent, 100 %.
    pub max_interest_ppm: Option<u32>,
    /// What a later policy may add to the charter. Fixed at creation. A token whose charter has
    /// only defaults can never have another policy.
    pub amendments: Amendments,
}

crate::compiled_once!(Policy);

impl Policy {
    /// Returns the charter of a regulated issuer. It can freeze, seize, reverse for 400 days, and
    /// grant credit. With 30 days' notice, it can add limits, an allow list and a fee.
    #[must_use]
    pub fn regulated() -> Self {
        Self {
            freezable: true,
            seizable: true,
            // Payment services law gives a payer up to 13 months to dispute a payment.
            reversal: Some(ReversalRule {
                window_ms: 400 * 86_400_000,
                clawback: ClawbackPolicy::Claim,
            }),
            credit: true,
            floors: true,
            notice_ms: AMENDMENT_NOTICE_MS,
            amendments: Amendments::Controls,
            ..Self::default()
        }
    }

    /// Validates the bounds that do not depend on ledger state.
    ///
    /// # Errors
    /// Returns the name of the field that is out of range.
    pub fn check(&self) -> Result<(), &'static str> {
        let too_long = |duration: u64| duration > DURATION_MAX_MS;
        if self.reversal.is_some_and(|rule| rule.window_ms == 0 || too_long(rule.window_ms)) {
            return Err("reversal.window_ms");
        }
        if self.fee.is_some_and(|fee| fee.basis_points > BASIS_POINTS) {
            return Err("fee.basis_points");
        }
        if self.fee.is_some_and(|fee| fee.basis_points == 0 && fee.flat.0 == 0) {
            return Err("fee");
        }
        if self.classes.len() > CLASSES_MAX {
            return Err("classes");
        }
        if self.limits_per_user && self.classes.is_empty() {
            return Err("limits_per_user");
        }
        if too_long(self.notice_ms) {
            return Err("notice_ms");
        }
        Ok(())
    }

    /// Returns `true` for the default policy, which adds no checks to a payment.
    #[must_use]
    pub fn is_plain(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the digest by which a [condition](crate::money::Condition::PolicyIs) names it.
    #[must_use]
    pub fn digest(&self) -> Hash {
        digest_of(TAG_REPLACED, self)
    }

    /// Returns the limits of a wallet class.
    #[must_use]
    pub fn limits(&self, class: u8) -> ClassLimits {
        self.classes.get(usize::from(class)).copied().unwrap_or_default()
    }

    /// Returns the highest annual rate of interest, in parts per million.
    #[must_use]
    pub fn interest_limit_ppm(&self) -> u32 {
        self.max_interest_ppm.unwrap_or(INTEREST_MAX_DEFAULT_PPM)
    }

    /// Returns whether this policy has a higher supply cap than `other`, or enables credit.
    #[must_use]
    pub fn permits_more_money_than(&self, other: &Self) -> bool {
        let is_higher = |old| self.supply_cap.is_none_or(|new| new > old);
        other.supply_cap.is_some_and(is_higher) || (self.credit && !other.credit)
    }

    /// Returns the first field in which this policy goes beyond `charter` and the amendments that
    /// it reserves, or `None` if the charter permits the policy.
    #[must_use]
    pub fn exceeds(&self, charter: &Self) -> Option<&'static str> {
        let mut bound = charter.clone();
        if charter.amendments != Amendments::Nothing {
            bound.classes.clone_from(&self.classes);
        }
        if charter.amendments == Amendments::Controls {
            bound = Self { fee: self.fee, allow_list: true, limits_per_user: true, ..bound };
        }
        self.stricter_than(&bound)
    }

    /// Returns the first field in which this policy is stricter for holders than `other`, or `None`
    /// if there is none.
    ///
    /// Each of these counts as stricter:
    /// - a higher supply cap, or its removal;
    /// - newly enabled freezing, seizure, allow-list, credit, floors or limits per user;
    /// - a new reversal rule, a longer window or a stricter [`ClawbackPolicy`];
    /// - a higher fee, whoever receives it, a stricter [`ContractFeePolicy`], or the end of a
    ///   [treasury](Fee::treasury)'s exemption;
    /// - a lower limit for any class;
    /// - a higher maximum rate of interest;
    /// - a different notice period, or different amendments.
    #[must_use]
    pub fn stricter_than(&self, other: &Self) -> Option<&'static str> {
        let newly = |new: bool, old: bool| new && !old;
        let lower = |new: Option<Amount>, old: Option<Amount>| match (new, old) {
            (Some(new), Some(old)) => new < old,
            (Some(_), None) => true,
            (None, _) => false,
        };
        let fee = |policy: &Self| {
            policy.fee.map_or((Amount::ZERO, 0), |fee| (fee.flat, fee.basis_points))
        };
        let ((flat, points), (old_flat, old_points)) = (fee(self), fee(other));
        let reversal = match (self.reversal, other.reversal) {
            (None, _) => false,
            (Some(_), None) => true,
            (Some(new), Some(old)) => new.window_ms > old.window_ms || new.clawback > old.clawback,
        };
        let classes = (0u8..).take(CLASSES_MAX).any(|class| {
            let (new, old) = (self.limits(class), other.limits(class));
            lower(new.max_balance, old.max_balance)
                || lower(new.max_payment, old.max_payment)
                || lower(new.max_day, old.max_day)
        });
        let fees = self.fee.zip(other.fee);
        let ends_exemption =
            |(new, old): (Fee, Fee)| old.treasury.is_some() && new.treasury != old.treasury;
        let checks = [
            ("supply_cap", lower(other.supply_cap, self.supply_cap)),
            ("freezable", newly(self.freezable, other.freezable)),
            ("reversal", reversal),
            ("fee", flat > old_flat || points > old_points),
            ("fee.contracts", fees.is_some_and(|(new, old)| new.contracts > old.contracts)),
            ("fee.treasury", fees.is_some_and(ends_exemption)),
            ("allow_list", newly(self.allow_list, other.allow_list)),
            ("credit", newly(self.credit, other.credit)),
            ("floors", newly(self.floors, other.floors)),
            ("classes", classes),
            ("seizable", newly(self.seizable, other.seizable)),
            ("limits_per_user", newly(self.limits_per_user, other.limits_per_user)),
            ("max_interest_ppm", self.interest_limit_ppm() > other.interest_limit_ppm()),
            ("notice_ms", self.notice_ms != other.notice_ms),
            ("amendments", self.amendments != other.amendments),
        ];
        checks.into_iter().find(|(_, stricter)| *stricter).map(|(field, _)| field)
    }
}

/// A policy change that has been announced but is not in force yet.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct ScheduledPolicy {
    /// The new policy.
    pub policy: Policy,
    /// Ledger time at which it takes effect.
    pub from_ms: u64,
}

/// The policies of a token. A token with the default charter has none.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(remote = "Self")]
pub struct TokenRules {
    /// The policy at creation, which bounds every later policy.
    pub charter: Policy,
    /// The policy in force, unless `coming` has taken effect.
    pub policy: Policy,
    /// An announced policy change.
    pub scheduled_policy: Option<ScheduledPolicy>,
    /// The credit outstanding: for each wallet, the greater of its credit limit and its overdraft.
    #[serde(rename = "credit_minor")]
    pub credit: Amount,
    /// The highest that `credit` has been.
    #[serde(rename = "credit_peak_minor")]
    pub credit_peak: Amount,
}

crate::compiled_once!(TokenRules);

impl TokenRules {
    /// Returns the rules of a new token, or `None` if its charter is the default policy.
    #[must_use]
    pub fn new(charter: &Policy) -> Option<Box<Self>> {
        let rules = || Self {
            charter: charter.clone(),
            policy: charter.clone(),
            scheduled_policy: None,
            credit: Amount::ZERO,
            credit_peak: Amount::ZERO,
        };
        (!charter.is_plain()).then(|| Box::new(rules()))
    }

    /// Returns the policy in force at the given ledger time.
    #[must_use]
    pub fn at(&self, time_ms: u64) -> &Policy {
        match &self.scheduled_policy {
            Some(coming) if coming.from_ms <= time_ms => &coming.policy,
            _ => &self.policy,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limits(max_day: u128) -> ClassLimits {
        ClassLimits { max_day: Some(Amount(max_day)), ..ClassLimits::default() }
    }

    #[test]
    fn stricter_than_names_the_stricter_field() {
        let plain = Policy::default();
        let fee = |flat, basis_points| Policy {
            fee: Some(Fee::new(Amount(flat), basis_points, WalletId([1; 16]))),
            ..Policy::default()
        };
        let reversal = |window_ms, clawback| Policy {
            reversal: Some(ReversalRule { window_ms, clawback }),
            ..Policy::default()
        };
        let exempt = |fee| Fee { contracts: ContractFeePolicy::Exempt, ..fee };
        let treasury = |byte| Policy {
            fee: fee(1, 0).fee.map(|fee| Fee { treasury: Some(WalletId([byte; 16])), ..fee }),
            ..Policy::default()
        };
        let cap = |cap| Policy { supply_cap: Some(Amount(cap)), ..Policy::default() };
        let classes = |classes| Policy { classes, ..Policy::default() };
        let stricter = [
            (plain.clone(), cap(5), "supply_cap"),
            (cap(6), cap(5), "supply_cap"),
            (Policy { freezable: true, ..plain.clone() }, plain.clone(), "freezable"),
            (reversal(1, ClawbackPolicy::Refuse), plain.clone(), "reversal"),
            (reversal(2, ClawbackPolicy::Refuse), reversal(1, ClawbackPolicy::Follow), "reversal"),
            (reversal(1, ClawbackPolicy::Follow), reversal(1, ClawbackPolicy::Claim), "reversal"),
            (fee(1, 0), plain.clone(), "fee"),
            (fee(1, 9), fee(2, 8), "fee"),
            (
                fee(1, 0),
                Policy { fee: fee(1, 0).fee.map(exempt), ..plain.clone() },
                "fee.contracts",
            ),
            (fee(1, 0), treasury(2), "fee.treasury"),
            (treasury(3), treasury(2), "fee.treasury"),
            (Policy { allow_list: true, ..plain.clone() }, plain.clone(), "allow_list"),
            (classes(vec![limits(4)]), classes(vec![limits(5)]), "classes"),
            (classes(vec![limits(4), limits(1)]), classes(vec![limits(4)]), "classes"),
            (Policy { seizable: true, ..plain.clone() }, plain.clone(), "seizable"),
            (Policy { limits_per_user: true, ..plain.clone() }, plain.clone(), "limits_per_user"),
            (
                plain.clone(),
                Policy { max_interest_ppm: Some(9), ..plain.clone() },
                "max_interest_ppm",
            ),
            (Policy { notice_ms: 1, ..plain.clone() }, plain.clone(), "notice_ms"),
        ];
        for (new, old, field) in stricter {
            assert_eq!(new.stricter_than(&old), Some(field), "{new:?} against {old:?}");
            assert_eq!(new.stricter_than(&new), None);
        }
        assert_eq!(cap(5).stricter_than(&plain), None);
        assert_eq!(plain.stricter_than(&fee(1, 1)), None);
        assert_eq!(treasury(2).stricter_than(&fee(1, 0)), None);
        assert_eq!(fee(1, 8).stricter_than(&fee(1, 9)), None);
        assert_eq!(classes(vec![limits(6)]).stricter_than(&classes(vec![limits(5)])), None);
    }

    #[test]
    fn shares_are_exact_and_rounded_down() {
        assert_eq!(share_of(Amount(999), 1, 1_000), Some(Amount(0)));
        assert_eq!(share_of(Amount(1_000), 25, 10_000), Some(Amount(2)));
        assert_eq!(share_of(Amount(u128::MAX), 10_000, 10_000), Some(Amount(u128::MAX)));
        assert_eq!(share_of(Amount(u128::MAX), 10_001, 10_000), None);
        assert_eq!(share_of(Amount(u128::MAX), 1, 3), Some(Amount(u128::MAX / 3)));
        assert_eq!(share_of(Amount(1), 1, 0), None);
    }
}
