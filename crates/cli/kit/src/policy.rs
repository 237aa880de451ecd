//! Command-line options for a token's policy, and its human-readable description.

use crate::args::{parse_amount_or_zero, parse_rate};
use crate::context::Session;
use crate::error::{CliError, CliResult};
use crate::output::text::{duration, parse_duration};
use crate::parse::{ArgError, millis};
use clap::{Args, ValueEnum};
use kanjo_types::policy::{
    Amendments, ClassLimits, ClawbackPolicy, ContractFeePolicy, Fee, Policy, ReversalRule,
};
use kanjo_types::{Amount, WalletId};
use std::collections::BTreeSet;
use std::time::Duration;

/// Options that set a token's policy.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Policy")]
pub struct PolicyArgs {
    /// Maximum of the supply and the credit outstanding together, in tokens.
    #[arg(long, value_name = "AMOUNT")]
    cap: Option<String>,
    /// Allow the freezer role to freeze wallets, users and the whole token.
    #[arg(long)]
    freezable: bool,
    /// Allow the reverser role to reverse payments up to this old.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    reversible: Option<Duration>,
    /// Behaviour of a reversal if the funds were already spent: refuse, leave a claim, or follow
    /// the funds. Default: refuse.
    #[arg(long, value_name = "MODE", value_enum)]
    clawback: Option<ClawbackArg>,
    /// Allow the reverser role to seize an amount from any wallet.
    #[arg(long)]
    seizable: bool,
    /// Flat fee per payment, in tokens.
    #[arg(long, value_name = "AMOUNT")]
    fee_flat: Option<String>,
    /// Proportional fee per payment, in basis points (1/10,000).
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(0..=10_000))]
    fee_bp: Option<u16>,
    /// Wallet that receives the fees.
    #[arg(long, value_name = "WALLET")]
    fee_to: Option<String>,
    /// How the fee treats contracts. Payments between contracts are always free. Default: refuse.
    #[arg(long, value_name = "MODE", value_enum)]
    fee_contracts: Option<ContractFeeArg>,
    /// Treasury of a Wallets Manager, whose top-ups and withdrawals have no fee, or "none".
    /// Default: that of the manager which was set up from this home directory.
    #[arg(long, value_name = "WALLET")]
    fee_treasury: Option<String>,
    /// Require wallets to be approved before they can receive the token.
    #[arg(long)]
    allow_list: bool,
    /// Allow the issuer to lend: with credit limits, and with bookings that overdraw a wallet.
    #[arg(long)]
    credit: bool,
    /// Allow the approver role to set minimum balances.
    #[arg(long)]
    floors: bool,
    /// Limits of a wallet class, such as "balance=5000,payment=100,day=300", or "none". Repeat for
    /// each class. The first is class 0, in which every wallet starts.
    #[arg(long = "class", value_name = "LIMITS", value_parser = parse_class)]
    classes: Vec<ClassLimitsArg>,
    /// Count all wallets of a user together towards the limits on the balance and per day.
    #[arg(long)]
    limits_per_user: bool,
    /// Highest annual rate of interest, paid or charged, such as 18%. Default: 100%.
    #[arg(long, value_name = "PERCENT", value_parser = parse_rate)]
    max_interest: Option<u32>,
}

/// Options that set the charter of a new token.
#[derive(Debug, Args)]
#[command(next_help_heading = "Policy")]
pub struct CharterArgs {
    /// The powers that the issuer keeps, for good. Required unless other options name powers, such
    /// as --seizable. Those add to it, and without it they imply --freezable.
    #[arg(long, value_name = "KIND", value_enum)]
    charter: Option<CharterKind>,
    #[command(flatten)]
    policy: PolicyArgs,
    /// Notice period before a policy change that is unfavourable to holders takes effect. Default:
    /// 30d in a regulated charter. Otherwise none, but 30d for limits below the charter's.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    notice: Option<Duration>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum CharterKind {
    /// Freezes, seizures, reversals for 400 days, credit and minimum balances. Limits, an allow
    /// list and a fee can be added with notice.
    Regulated,
    /// Nothing that other options do not name. Limits can never be introduced or lowered.
    None,
}

impl CharterArgs {
    /// Returns the charter. `regulated` is what `--charter regulated` stands for.
    ///
    /// # Errors
    /// Fails with `charter_needed` if the options neither name a power nor give up all of them.
    pub fn charter(&self, session: &Session, decimals: u8, regulated: Policy) -> CliResult<Policy> {
        let is_regulated = self.charter == Some(CharterKind::Regulated);
        let base = if is_regulated { regulated } else { Policy::default() };
        let mut policy = self.policy.apply(session, decimals, base)?;
        if self.charter.is_none()
            && (Policy { supply_cap: None, fee: None, ..policy.clone() }).is_plain()
        {
            let message = "choose the token's charter, which can never be changed";
            return Err(CliError::new("charter_needed", message).hint(
                "add --charter regulated to be able to freeze, seize, reverse and limit this \
                 money, as courts and laws can require; or --charter none, so that nobody ever can",
            ));
        }
        // Only `--charter none` gives up the power that courts ask for most.
        policy.freezable |= self.charter.is_none();
        policy.notice_ms = self.notice.map_or(policy.notice_ms, millis);
        // A plain token has no rules to amend, and stays on the ledger's fast path.
        if self.charter == Some(CharterKind::None) && !policy.is_plain() {
            policy.amendments = Amendments::Nothing;
        }
        Ok(policy)
    }
}

/// Returns the powers that a token with this charter can never have.
pub fn powers_given_up(charter: &Policy) -> Vec<&'static str> {
    let adds_controls = charter.amendments == Amendments::Controls;
    let powers = [
        (charter.freezable, "freezes"),
        (charter.seizable, "seizures"),
        (charter.reversal.is_some(), "reversals"),
        (charter.amendments != Amendments::Nothing && !charter.is_plain(), "new or lower limits"),
        (charter.allow_list || adds_controls, "an allow list"),
        (charter.credit, "credit"),
        (charter.floors, "minimum balances"),
        (charter.fee.is_some() || adds_controls, "a fee"),
    ];
    powers.into_iter().filter(|(is_kept, _)| !is_kept).map(|(_, power)| power).collect()
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum ClawbackArg {
    Refuse,
    Claim,
    Follow,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum ContractFeeArg {
    /// Contracts can be paid, and their own payments are free.
    Exempt,
    /// Contracts can be paid, and the fee for their own payments is deducted from the amount.
    Deduct,
    /// Contracts cannot be paid. What they already hold leaves as under deduct.
    Refuse,
}

/// The limits of a wallet class as given on the command line, in tokens.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClassLimitsArg {
    balance: Option<String>,
    payment: Option<String>,
    day: Option<String>,
}

fn parse_class(text: &str) -> Result<ClassLimitsArg, ArgError> {
    let mut class = ClassLimitsArg::default();
    if text.trim() == "none" {
        return Ok(class);
    }
    for part in text.split(',') {
        let (name, amount) = part.split_once('=').ok_or(ArgError::ClassLimits)?;
        let slot = match name.trim() {
            "balance" => &mut class.balance,
            "payment" => &mut class.payment,
            "day" => &mut class.day,
            _ => return Err(ArgError::ClassLimits),
        };
        if slot.replace(amount.trim().to_owned()).is_some() {
            return Err(ArgError::ClassLimits);
        }
    }
    Ok(class)
}

impl ClassLimitsArg {
    fn limits(&self, decimals: u8) -> CliResult<ClassLimits> {
        let read = |text: &Option<String>| -> CliResult<Option<Amount>> {
            text.as_ref().map(|text| parse_amount_or_zero(text, decimals)).transpose()
        };
        Ok(ClassLimits {
            max_balance: read(&self.balance)?,
            max_payment: read(&self.payment)?,
            max_day: read(&self.day)?,
        })
    }
}

impl PolicyArgs {
    /// Returns `base` with these options applied.
    pub fn apply(&self, session: &Session, decimals: u8, base: Policy) -> CliResult<Policy> {
        let mut policy = base;
        if let Some(cap) = &self.cap {
            policy.supply_cap = Some(parse_amount_or_zero(cap, decimals)?);
        }
        policy.freezable |= self.freezable;
        policy.seizable |= self.seizable;
        policy.limits_per_user |= self.limits_per_user;
        policy.allow_list |= self.allow_list;
        policy.credit |= self.credit;
        policy.floors |= self.floors;
        policy.max_interest_ppm = self.max_interest.or(policy.max_interest_ppm);
        policy.reversal = self.reversal(policy.reversal)?;
        policy.fee = self.fee(session, decimals, policy.fee)?;
        if !self.classes.is_empty() {
            let limits = self.classes.iter().map(|class| class.limits(decimals));
            policy.classes = limits.collect::<CliResult<_>>()?;
        }
        if policy.limits_per_user && policy.classes.is_empty() {
            return Err(CliError::usage("--limits-per-user needs limits: --class LIMITS"));
        }
        Ok(policy)
    }

    fn reversal(&self, base: Option<ReversalRule>) -> CliResult<Option<ReversalRule>> {
        let window = self.reversible.map(millis);
        let clawback = self.clawback.map(|clawback| match clawback {
            ClawbackArg::Refuse => ClawbackPolicy::Refuse,
            ClawbackArg::Claim => ClawbackPolicy::Claim,
            ClawbackArg::Follow => ClawbackPolicy::Follow,
        });
        let window_ms = match (window, base, clawback) {
            (Some(window_ms), ..) => window_ms,
            (None, Some(base), _) => base.window_ms,
            (None, None, None) => return Ok(None),
            (None, None, Some(_)) => {
                return Err(CliError::usage("--clawback needs --reversible DURATION"));
            }
        };
        let clawback =
            clawback.or(base.map(|base| base.clawback)).unwrap_or(ClawbackPolicy::Refuse);
        Ok(Some(ReversalRule { window_ms, clawback }))
    }

    fn fee(&self, session: &Session, decimals: u8, base: Option<Fee>) -> CliResult<Option<Fee>> {
        if self.fee_flat.is_none()
            && self.fee_bp.is_none()
            && self.fee_to.is_none()
            && self.fee_contracts.is_none()
            && self.fee_treasury.is_none()
        {
            return Ok(base);
        }
        let receiver = match (&self.fee_to, base) {
            (Some(wallet), _) => session.book.wallet(wallet)?,
            (None, Some(base)) => base.receiver,
            (None, None) => return Err(CliError::usage("a fee needs a receiver: --fee-to WALLET")),
        };
        let flat = match &self.fee_flat {
            Some(flat) => parse_amount_or_zero(flat, decimals)?,
            None => base.map_or(Amount::ZERO, |base| base.flat),
        };
        let basis_points = self.fee_bp.unwrap_or_else(|| base.map_or(0, |base| base.basis_points));
        let contracts = match self.fee_contracts {
            Some(ContractFeeArg::Exempt) => ContractFeePolicy::Exempt,
            Some(ContractFeeArg::Deduct) => ContractFeePolicy::Deduct,
            Some(ContractFeeArg::Refuse) => ContractFeePolicy::Refuse,
            None => base.map(|base| base.contracts).unwrap_or_default(),
        };
        let treasury = match self.fee_treasury.as_deref() {
            Some("none") => None,
            Some(wallet) => Some(session.book.wallet(wallet)?),
            None => base.map_or_else(|| only_treasury(session), |base| Ok(base.treasury))?,
        };
        Ok(Some(Fee { flat, basis_points, receiver, contracts, treasury }))
    }
}

/// Returns the treasury that a new fee exempts by default: that of the only Wallets Manager.
fn only_treasury(session: &Session) -> CliResult<Option<WalletId>> {
    let all = BTreeSet::from_iter(session.managers.keys().copied().chain(session.book.treasury));
    if all.len() < 2 {
        return Ok(all.first().copied());
    }
    let names = Vec::from_iter(all.iter().map(|it| session.wallet_label(*it))).join(", ");
    let message = format!(
        "a fee can exempt the top-ups and withdrawals of one Wallets Manager, but there are {names}"
    );
    Err(CliError::usage(message)
        .hint("choose one with --fee-treasury NAME, or --fee-treasury none"))
}

/// A part of a policy that can be removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum PolicyPart {
    /// The supply cap.
    Cap,
    /// Freezing.
    Freezable,
    /// Reversals.
    Reversible,
    /// Seizures.
    Seizable,
    /// The fee.
    Fee,
    /// The allow-list.
    AllowList,
    /// Overdrafts.
    Credit,
    /// Minimum balances.
    Floors,
    /// Wallet classes and their limits.
    Classes,
    /// Counting all wallets of a user together.
    LimitsPerUser,
}

impl PolicyPart {
    /// Removes this part from `policy`.
    pub fn drop_from(self, policy: &mut Policy) {
        match self {
            Self::Cap => policy.supply_cap = None,
            Self::Freezable => policy.freezable = false,
            Self::Reversible => policy.reversal = None,
            Self::Fee => policy.fee = None,
            Self::AllowList => policy.allow_list = false,
            Self::Credit => policy.credit = false,
            Self::Floors => policy.floors = false,
            Self::Seizable => policy.seizable = false,
            Self::Classes => (policy.classes, policy.limits_per_user) = (Vec::new(), false),
            Self::LimitsPerUser => policy.limits_per_user = false,
        }
    }
}

/// Describes a policy, one line per part. Returns no lines for a plain policy.
pub fn policy_lines(
    policy: &Policy,
    money: &dyn Fn(Amount) -> String,
    wallet: &dyn Fn(WalletId) -> String,
) -> Vec<String> {
    let mut lines = Vec::new();
    if let Some(cap) = policy.supply_cap {
        lines.push(format!("at most {} in circulation", money(cap)));
    }
    if policy.freezable {
        lines.push("wallets, users and the token can be frozen".to_owned());
    }
    if let Some(rule) = policy.reversal {
        let clawback = match rule.clawback {
            ClawbackPolicy::Refuse => "refused if the funds were already spent",
            ClawbackPolicy::Claim => "leaves a claim if the funds were already spent",
            ClawbackPolicy::Follow => "follows the funds if they were already spent",
        };
        let window = duration(rule.window_ms);
        lines.push(format!("payments can be reversed for {window}; {clawback}"));
    }
    if policy.seizable {
        lines.push("money can be seized from any wallet".to_owned());
    }
    if let Some(fee) = policy.fee {
        let receiver = wallet(fee.receiver);
        let share = basis_points_to_percent(fee.basis_points);
        let parts = [
            (fee.flat != Amount::ZERO).then(|| money(fee.flat)),
            (fee.basis_points > 0).then_some(share),
        ];
        let parts: Vec<String> = parts.into_iter().flatten().collect();
        lines
            .push(format!("each payment has a fee of {}, paid to {receiver}", parts.join(" and ")));
        lines.push(String::from(match fee.contracts {
            ContractFeePolicy::Exempt => "contracts pay no fee",
            ContractFeePolicy::Deduct => "the fee is deducted from what contracts pay out",
            ContractFeePolicy::Refuse => "contracts cannot be paid, because of the fee",
        }));
        let treasury = fee.treasury.map(wallet);
        lines.extend(
            treasury
                .map(|it| format!("top-ups and withdrawals by {it} have no fee within the bank")),
        );
    }
    if policy.allow_list {
        lines.push("wallets must be approved before they receive".to_owned());
    }
    if policy.credit {
        lines.push("wallets can be given credit".to_owned());
    }
    if let Some(ppm) = policy.max_interest_ppm {
        lines.push(format!("interest is at most {} a year", rate_text(ppm)));
    }
    if policy.floors {
        lines.push("wallets can be given a minimum balance".to_owned());
    }
    for (class, limits) in policy.classes.iter().enumerate() {
        lines.push(format!("class {class}: {}", limits_text(limits, money)));
    }
    if policy.limits_per_user {
        lines.push("the limits count all wallets of a user together".to_owned());
    }
    if policy.amendments == Amendments::Controls {
        lines.push("limits, an allow list and a fee can be added with notice".to_owned());
    }
    if policy.notice_ms > 0 {
        let notice = duration(policy.notice_ms);
        lines.push(format!("changes unfavourable to holders are announced {notice} in advance"));
    }
    lines
}

/// Formats a rate in parts per million as a percentage: 25,000 becomes `2.5%`.
pub fn rate_text(ppm: u32) -> String {
    let digits = Amount(ppm.into()).to_decimal(4);
    format!("{}%", digits.trim_end_matches('0').trim_end_matches('.'))
}

/// Formats basis points as a percentage: 25 becomes `0.25%`.
fn basis_points_to_percent(points: u16) -> String {
    format!("{}%", Amount(u128::from(points)).to_decimal(2))
}

fn limits_text(limits: &ClassLimits, money: &dyn Fn(Amount) -> String) -> String {
    let parts = [
        limits.max_balance.map(|most| format!("holds at most {}", money(most))),
        limits.max_payment.map(|most| format!("pays at most {} per payment", money(most))),
        limits.max_day.map(|most| format!("at most {} per day", money(most))),
    ];
    let parts: Vec<String> = parts.into_iter().flatten().collect();
    if parts.is_empty() { "no limits".to_owned() } else { parts.join(", ") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn classes_are_read_in_any_order() {
        let class = parse_class("day=3, balance=5").expect("fine");
        let limits = class.limits(2).expect("fine");
        assert_eq!(limits.max_day, Some(Amount(300)));
        assert_eq!(limits.max_balance, Some(Amount(500)));
        assert_eq!(limits.max_payment, None);
        assert_eq!(parse_class("none"), Ok(ClassLimitsArg::default()));
        for bad in ["", "balance", "weight=3", "day=1,day=2"] {
            assert!(parse_class(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn every_policy_part_can_be_removed() {
        let mut policy = Policy {
            supply_cap: Some(Amount(5)),
            freezable: true,
            reversal: Some(ReversalRule { window_ms: 1, clawback: ClawbackPolicy::Claim }),
            fee: Some(Fee::new(Amount(1), 0, WalletId([1; 16]))),
            allow_list: true,
            credit: true,
            floors: true,
            classes: vec![ClassLimits::default()],
            notice_ms: 0,
            seizable: true,
            limits_per_user: true,
            max_interest_ppm: None,
            amendments: Amendments::Limits,
        };
        PolicyPart::value_variants().iter().for_each(|part| part.drop_from(&mut policy));
        assert!(policy.is_plain());
    }

    #[test]
    fn shares_are_shown_in_percent() {
        assert_eq!(basis_points_to_percent(25), "0.25%");
        assert_eq!(basis_points_to_percent(10_000), "100.00%");
    }
}
