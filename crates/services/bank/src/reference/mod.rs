//! The reference core bank: deposit accounts in one currency behind the [core banking
//! interface](crate::core_bank), for demonstrations and tests, and as a model for an adapter.
//!
//! ```text
//! DIR/core-bank.json   the currency and the opening balances
//! DIR/bank.key         the API key for a bank link
//! DIR/admin.key        the API key that also opens, changes and closes accounts
//! DIR/journal/         the write-ahead log of bookings
//! DIR/auth/            credentials, certificate and request logs, as for a node
//! ```

mod accounts;
pub(crate) mod http;

use crate::config::{CONTROL_ACCOUNT, INTERBANK_ACCOUNT, SUSPENSE_ACCOUNT, SettingError};
use crate::config::{check_account, check_currency, require};
use crate::directory::{DirectoryError, create_empty, read_json, write_json};
use crate::journal::DurableState;
use crate::server::StartError;
use accounts::Accounts;
use kanjo_auth::{AccessConfig, ApiKey, Gate, Scope, add_credential};
use kanjo_bank_files::Decimal;
use kanjo_http::server::HttpService;
use kanjo_limits::{Limiter, Limits, raise_descriptor_limit};
use kanjo_types::hash::{Tag, digest_of};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::TcpListener;
use std::path::Path;
use std::sync::Arc;

/// The name of the file with the API key for a bank link.
pub const BANK_KEY_FILE: &str = "bank.key";
/// The name of the file with the administrator's API key.
pub const ADMIN_KEY_FILE: &str = "admin.key";
const TAG_OPENING: Tag = Tag(b"kanjo/core-op/1\0");

/// The contents of `core-bank.json`. They cannot change once the journal exists.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Settings {
    /// The ISO 4217 code.
    pub currency: String,
    /// The currency's decimal places.
    pub decimals: u8,
    /// The opening balances.
    pub accounts: BTreeMap<String, Decimal>,
}

impl Settings {
    /// Returns settings with these accounts, and with a control, a suspense and an interbank
    /// account, which are empty unless they are listed.
    pub fn new<'a>(
        currency: &str,
        decimals: u8,
        accounts: impl IntoIterator<Item = (&'a str, Decimal)>,
    ) -> Self {
        let own = [CONTROL_ACCOUNT, SUSPENSE_ACCOUNT, INTERBANK_ACCOUNT]
            .map(|name| (name, Decimal::default()));
        let accounts =
            own.into_iter().chain(accounts).map(|(name, balance)| (name.to_owned(), balance));
        Self { currency: currency.to_owned(), decimals, accounts: accounts.collect() }
    }

    /// Returns the opening balances in the currency's smallest units.
    fn balances(&self) -> Result<BTreeMap<String, u128>, SettingError> {
        check_currency(&self.currency)?;
        require(self.decimals <= 18, "decimals", "it must be at most 18")?;
        let balance = |(account, balance): (&String, &Decimal)| {
            check_account("accounts", account)?;
            let units = balance.units(self.decimals);
            require(units.is_some(), "accounts", format!("{balance} has too many decimal places"))?;
            Ok((account.clone(), units.unwrap_or(0)))
        };
        self.accounts.iter().map(balance).collect()
    }
}

/// Creates the directory of a reference core bank, and returns the API key for a bank link.
///
/// # Errors
/// Returns [`DirectoryError`] if a setting is invalid, or the directory is not empty.
pub fn create(dir: &Path, settings: &Settings) -> Result<ApiKey, DirectoryError> {
    let path = dir.join(kanjo_auth::files::CORE_BANK_FILE);
    settings.balances().map_err(|error| DirectoryError::Setting(path.clone(), error))?;
    create_empty(dir)?;
    let scopes = [Scope::Submit, Scope::ReadAll, Scope::Administer];
    add_credential(dir, "admin", &scopes)?.write(&dir.join(ADMIN_KEY_FILE))?;
    let key = add_credential(dir, "bank", &[Scope::Submit, Scope::ReadAll])?;
    key.write(&dir.join(BANK_KEY_FILE))?;
    write_json(&path, settings)?;
    Ok(key)
}

/// Recovers the core bank in `dir` from its journal, and serves it until the result is dropped.
///
/// # Errors
/// Returns [`StartError`] if the directory is unusable or in use, or if other machines can reach
/// the listener and there is no certificate.
pub fn serve(
    dir: &Path,
    access: &AccessConfig,
    listener: TcpListener,
) -> Result<HttpService, StartError> {
    let path = dir.join(kanjo_auth::files::CORE_BANK_FILE);
    let settings: Settings = read_json(&path)?;
    let balances = settings.balances().map_err(|error| DirectoryError::Setting(path, error))?;
    let owner = digest_of(TAG_OPENING, &(&settings.currency, settings.decimals, &balances));
    let accounts = Accounts::new(settings.currency, settings.decimals, balances);
    let journal = DurableState::open(&dir.join("journal"), owner, accounts)?;
    let gate = Arc::new(Gate::for_service(dir, listener.local_addr()?, access, http::ROUTES)?);
    let limiter = Limiter::new(Limits::default().within_descriptors(raise_descriptor_limit()));
    Ok(HttpService::start("kanjo-core-bank", listener, http::router(journal), gate, limiter)?)
}
