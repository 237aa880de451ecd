//! The settings of a bank link and of its companies, as their JSON files hold them.
//!
//! Amounts are decimal strings in the currency's unit, such as `"1500.25"`. An unknown setting is
//! refused. `docs/guides/bank.md` describes every field.

use kanjo_api::payee_name::is_valid_payee_name;
use kanjo_bank_files::Decimal;
use kanjo_bank_files::iso20022::{Currency, is_bic};
use kanjo_types::{UserId, WalletId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::path::PathBuf;

/// Maximum length of an account number, as for an IBAN.
const ACCOUNT_BYTES_MAX: usize = 34;
/// Maximum length of the name of a company or a person.
const NAME_BYTES_MAX: usize = 40;

/// A setting has a value that cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{setting}: {problem}")]
pub struct SettingError {
    /// The setting.
    pub setting: &'static str,
    /// What is wrong with it.
    pub problem: String,
}

pub(crate) fn require(
    holds: bool,
    setting: &'static str,
    problem: impl ToString,
) -> Result<(), SettingError> {
    holds.then_some(()).ok_or_else(|| SettingError { setting, problem: problem.to_string() })
}

pub(crate) fn check_account(setting: &'static str, text: &str) -> Result<(), SettingError> {
    let is_plain = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    let text_shown = kanjo_bank_files::excerpt(text);
    let problem = format!("the account '{text_shown}' must be 1 to 34 letters, digits and hyphens");
    require(is_plain && (1..=ACCOUNT_BYTES_MAX).contains(&text.len()), setting, problem)
}

pub(crate) fn check_name(setting: &'static str, text: &str) -> Result<(), SettingError> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    let is_name = text.starts_with(|first: char| first.is_ascii_alphanumeric())
        && text.len() <= NAME_BYTES_MAX
        && text.bytes().all(is_allowed);
    require(is_name, setting, format!("'{text}' must be 1 to 40 letters, digits, '-', '_' and '.'"))
}

pub(crate) fn check_currency(code: &str) -> Result<(), SettingError> {
    require(Currency::new(code, 0).is_ok(), "currency", "it must be an ISO 4217 code, such as JPY")
}

/// The contents of `bank.json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Settings {
    /// The symbol of the deposit token.
    pub token: String,
    /// The ISO 4217 code of the deposits. One token is one unit of it.
    pub currency: String,
    /// The user who issues the token.
    pub issuer: UserId,
    /// The issuer's key: a key file, relative to the directory, or a PKCS#11 URI.
    pub key: String,
    /// The bank's business identifier code. A payment file that names another bank is refused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bic: Option<String>,
    /// The IANA time zone of execution dates, statements and daily reports.
    #[serde(default = "utc")]
    pub time_zone: String,
    /// The bank's own people, who read everything and reconcile, but make no request.
    #[serde(default)]
    pub operators: BTreeSet<String>,
    /// The validity of a transaction. One that gets no answer is in doubt for this long.
    #[serde(default = "validity_seconds")]
    pub validity_seconds: u32,
    /// Raised by one when the journal is lost and a new one begins.
    #[serde(default)]
    pub journal_generation: u32,
    /// The core banking system.
    pub core: CoreSettings,
}

/// How the core banking system is reached.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CoreSettings {
    /// Its URL: `https`, unless it is on loopback.
    pub url: String,
    /// The file with its API key, relative to the directory.
    pub api_key_file: PathBuf,
    /// The certificate authority to trust (PEM), instead of the operating system's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca: Option<PathBuf>,
    /// The account that holds the deposits which have become tokens.
    #[serde(default = "control")]
    pub control_account: String,
    /// The account for money that neither a deposit account nor a wallet accepts.
    #[serde(default = "suspense")]
    pub suspense_account: String,
    /// The account against which the net position towards other banks is booked. It must be able to
    /// have a debit balance.
    #[serde(default = "interbank")]
    pub interbank_account: String,
    /// How long a debit is repeated without an answer before it is cancelled.
    #[serde(default = "debit_timeout_seconds")]
    pub debit_timeout_seconds: u32,
}

impl CoreSettings {
    /// Returns the bank's own accounts.
    pub(crate) fn own_accounts(&self) -> [&String; 3] {
        [&self.control_account, &self.suspense_account, &self.interbank_account]
    }
}

/// The default name of the control account.
pub const CONTROL_ACCOUNT: &str = "control";
/// The default name of the suspense account.
pub const SUSPENSE_ACCOUNT: &str = "suspense";
/// The default name of the interbank account.
pub const INTERBANK_ACCOUNT: &str = "interbank";

fn utc() -> String {
    "UTC".to_owned()
}

fn control() -> String {
    CONTROL_ACCOUNT.to_owned()
}

fn suspense() -> String {
    SUSPENSE_ACCOUNT.to_owned()
}

fn interbank() -> String {
    INTERBANK_ACCOUNT.to_owned()
}

fn validity_seconds() -> u32 {
    30
}

fn debit_timeout_seconds() -> u32 {
    600
}

impl Settings {
    /// Returns the default settings. They name the files that [`Directory::create`] writes.
    ///
    /// [`Directory::create`]: crate::Directory::create
    #[must_use]
    pub fn new(token: &str, currency: &str, issuer: UserId, core_url: &str) -> Self {
        Self {
            token: token.to_owned(),
            currency: currency.to_owned(),
            issuer,
            key: "issuer.json".to_owned(),
            bic: None,
            time_zone: utc(),
            operators: BTreeSet::new(),
            validity_seconds: validity_seconds(),
            journal_generation: 0,
            core: CoreSettings {
                url: core_url.to_owned(),
                api_key_file: "core.key".into(),
                ca: None,
                control_account: control(),
                suspense_account: suspense(),
                interbank_account: interbank(),
                debit_timeout_seconds: debit_timeout_seconds(),
            },
        }
    }

    pub(crate) fn check(&self) -> Result<(), SettingError> {
        let core = &self.core;
        check_currency(&self.currency)?;
        require(self.bic.as_deref().is_none_or(is_bic), "bic", "it must have 8 or 11 characters")?;
        self.zone()?;
        self.operators.iter().try_for_each(|name| check_name("operators", name))?;
        let range = "it must be 1 to 3600";
        require((1..=3_600).contains(&self.validity_seconds), "validity_seconds", range)?;
        require((1..=3_600).contains(&core.debit_timeout_seconds), "debit_timeout_seconds", range)?;
        require(!core.url.contains(','), "core.url", "it must be one URL")?;
        check_account("core.control_account", &core.control_account)?;
        check_account("core.suspense_account", &core.suspense_account)?;
        check_account("core.interbank_account", &core.interbank_account)?;
        let differ = BTreeSet::from(core.own_accounts()).len() == core.own_accounts().len();
        require(differ, "core", "the control, suspense and interbank accounts must differ")
    }

    pub(crate) fn zone(&self) -> Result<jiff::tz::TimeZone, SettingError> {
        let period = kanjo_api::journal::Period::parse(None, None, Some(&self.time_zone));
        let invalid = |error| SettingError { setting: "time_zone", problem: format!("{error}") };
        period.map(|period| period.zone).map_err(invalid)
    }
}

/// The contents of `companies/NAME.json`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Company {
    /// The company's user, who owns its wallets.
    pub user: UserId,
    /// That user's key, like [`Settings::key`]. Without it, the bank link can only issue.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// Its deposit accounts, each with its wallet.
    pub accounts: Vec<Mapping>,
    /// The accounts that its files may pay, besides those of the bank's companies.
    #[serde(default)]
    pub payees: Vec<Mapping>,
    /// The people who make requests, by the names of their API keys.
    #[serde(default)]
    pub makers: BTreeSet<String>,
    /// The people who approve the requests of others.
    #[serde(default)]
    pub checkers: BTreeSet<String>,
    /// The people who only read.
    #[serde(default)]
    pub viewers: BTreeSet<String>,
    /// The approval thresholds.
    #[serde(default)]
    pub thresholds: Vec<Threshold>,
    /// The rules for its zone wallets.
    #[serde(default)]
    pub zones: Vec<ZoneRule>,
}

/// A deposit account and the wallet that stands for it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Mapping {
    /// The account: `BANK-BRANCH-NUMBER` as in `0001-001-1234567`, an IBAN or another number.
    pub account: String,
    /// The kind of account, such as `1` for an ordinary deposit. A file must not state another.
    #[serde(default, rename = "type", skip_serializing_if = "Option::is_none")]
    pub account_type: Option<String>,
    /// The wallet.
    pub wallet: WalletId,
    /// The holder's name for statements. For Zengin it must be in kana or Latin letters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
}

impl Mapping {
    /// Maps an account of any kind.
    #[must_use]
    pub fn new(account: &str, wallet: WalletId) -> Self {
        Self { account: account.to_owned(), account_type: None, wallet, name: None }
    }
}

/// A limit on what a company moves in 24 hours with fewer than a number of approvals.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Threshold {
    /// The limit.
    pub above: Decimal,
    /// The number of checkers, other than its maker, who must approve a request beyond it.
    pub approvals: u8,
}

/// Keeps a zone wallet's balance near a target.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ZoneRule {
    /// The name of the business zone, to which the company must have bound a wallet.
    pub zone: String,
    /// The balance after a charge or a sweep.
    pub target: Decimal,
    /// The balance below which the zone wallet is charged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub charge_below: Option<Decimal>,
    /// The most that is charged in 24 hours, which bounds what a corrupt zone can drain.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub daily_charge_max: Option<Decimal>,
    /// The balance above which the zone wallet is swept.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sweep_above: Option<Decimal>,
}

impl ZoneRule {
    fn check(&self) -> Result<(), SettingError> {
        let (below, above) = (self.charge_below, self.sweep_above);
        check_name("zones.zone", &self.zone)?;
        require(below.or(above).is_some(), "zones", "a rule needs charge_below or sweep_above")?;
        let is_bounded = below.is_some() == self.daily_charge_max.is_some();
        require(is_bounded, "zones", "charge_below and daily_charge_max go together")?;
        let is_ordered =
            below.is_none_or(|it| it <= self.target) && above.is_none_or(|it| it >= self.target);
        require(is_ordered, "zones.target", "it must be from charge_below to sweep_above")
    }

    fn amounts(&self) -> impl Iterator<Item = Decimal> {
        let all = [Some(self.target), self.charge_below, self.daily_charge_max, self.sweep_above];
        all.into_iter().flatten()
    }
}

impl Company {
    pub(crate) fn check(&self) -> Result<(), SettingError> {
        require(!self.accounts.is_empty(), "accounts", "a company needs at least one")?;
        let mut seen = BTreeSet::new();
        for (setting, mappings) in [("accounts", &self.accounts), ("payees", &self.payees)] {
            for Mapping { account, name, .. } in mappings {
                check_account(setting, account)?;
                let problem = format!("the name of {account} must be 1 to 140 visible characters");
                require(name.as_deref().is_none_or(is_valid_payee_name), setting, problem)?;
                require(seen.insert(account), setting, format!("{account} is listed twice"))?;
            }
        }
        self.makers.iter().try_for_each(|name| check_name("makers", name))?;
        self.checkers.iter().try_for_each(|name| check_name("checkers", name))?;
        self.viewers.iter().try_for_each(|name| check_name("viewers", name))?;
        for &Threshold { approvals, .. } in &self.thresholds {
            require(approvals > 0, "thresholds.approvals", "it must be at least 1")?;
            for maker in &self.makers {
                let others = self.checkers.iter().filter(|checker| *checker != maker).count();
                let problem = format!("{maker} needs {approvals} other checkers, but has {others}");
                require(others >= approvals.into(), "thresholds", problem)?;
            }
        }
        self.zones.iter().try_for_each(ZoneRule::check)?;
        let zones: BTreeSet<_> = self.zones.iter().map(|rule| &rule.zone).collect();
        require(zones.len() == self.zones.len(), "zones", "a zone has two rules")?;
        require(zones.is_empty() || self.key.is_some(), "zones", "a rule needs the company's key")
    }

    /// Checks that the token can represent every amount.
    pub(crate) fn check_precision(&self, decimals: u8) -> Result<(), SettingError> {
        let fits = |setting, amount: Decimal| {
            let problem = format!("{amount} has more than the token's {decimals} decimal places");
            require(amount.units(decimals).is_some(), setting, problem)
        };
        self.thresholds.iter().try_for_each(|it| fits("thresholds", it.above))?;
        self.zones.iter().flat_map(ZoneRule::amounts).try_for_each(|it| fits("zones", it))
    }

    /// Returns whether `person` has any role at the company.
    pub(crate) fn employs(&self, person: &str) -> bool {
        [&self.makers, &self.checkers, &self.viewers].iter().any(|role| role.contains(person))
    }
}
