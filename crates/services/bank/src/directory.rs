//! The directory of a bank link.
//!
//! ```text
//! DIR/bank.json            the settings
//! DIR/companies/NAME.json  the settings of one company
//! DIR/genesis.json         the ledger, against which the nodes' proofs are verified
//! DIR/issuer.json          the issuer's key file, unless the key is in a token
//! DIR/keys/NAME.json       a company's key file, likewise
//! DIR/core.key             the API key for the core banking system
//! DIR/journal/             the write-ahead log of requests and their steps
//! DIR/reports/             the daily reconciliation reports
//! DIR/audit/               the audit log of signatures
//! DIR/auth/                credentials, certificate and request logs, as for a node
//! ```

use crate::config::{Company, SettingError, Settings, check_name, require};
use kanjo_auth::files::{private_dir, write_private};
use kanjo_auth::{ApiKey, AuthDir, AuthError, Scope, add_credential};
use kanjo_client::keys::{KeyError, KeyFile, KeyStore};
use kanjo_runtime::files::read_text;
use kanjo_types::Genesis;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// A directory cannot be read or written.
#[derive(Debug, thiserror::Error)]
pub enum DirectoryError {
    /// A file is unreadable, unwritable or malformed.
    #[error(transparent)]
    File(#[from] AuthError),
    /// A key file cannot be stored.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// A setting in this file is invalid.
    #[error("{0}: {1}")]
    Setting(PathBuf, SettingError),
    /// The file or directory is not replaced.
    #[error("{0} already exists")]
    Exists(PathBuf),
}

/// All settings of a bank link, checked against each other.
#[derive(Debug, Clone)]
pub struct Configuration {
    /// The ledger.
    pub genesis: Genesis,
    /// The bank's settings.
    pub settings: Settings,
    /// The companies, by name.
    pub companies: BTreeMap<String, Company>,
}

impl Configuration {
    /// Returns the keys that the settings name.
    #[must_use]
    pub fn keys(&self) -> BTreeSet<&str> {
        let companies = self.companies.values().filter_map(|company| company.key.as_deref());
        companies.chain([self.settings.key.as_str()]).collect()
    }

    /// Adds a company, unless it claims an account of the bank or of another company.
    fn add(&mut self, name: &str, company: Company) -> Result<(), SettingError> {
        check_name("the company's name", name)?;
        company.check()?;
        for person in &self.settings.operators {
            let acts = company.makers.contains(person) || company.checkers.contains(person);
            require(!acts, "makers and checkers", format!("{person} is an operator of the bank"))?;
        }
        let core = &self.settings.core;
        for account in company.accounts.iter().map(|it| &it.account) {
            let is_free = !core.own_accounts().contains(&account);
            require(is_free, "accounts", format!("{account} is the bank's own account"))?;
        }
        for (other_name, other) in &self.companies {
            for (own, theirs) in [(&company, other), (other, &company)] {
                for mapping in &own.accounts {
                    let mut payees = theirs.payees.iter().filter(|it| it.wallet != mapping.wallet);
                    let clashes = theirs.accounts.iter().any(|it| it.account == mapping.account)
                        || payees.any(|it| it.account == mapping.account);
                    let problem = format!("{other_name} also maps {}", mapping.account);
                    require(!clashes, "accounts", problem)?;
                }
            }
        }
        self.companies.insert(name.to_owned(), company);
        Ok(())
    }
}

/// The directory of a bank link.
#[derive(Debug, Clone)]
pub struct Directory(PathBuf);

impl Directory {
    /// Returns the directory at `path`, which need not exist.
    pub fn new(path: impl Into<PathBuf>) -> Self {
        Self(path.into())
    }

    /// Returns the directory's path.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// Returns the directory of the audit log of signatures.
    #[must_use]
    pub fn audit(&self) -> PathBuf {
        self.0.join("audit")
    }

    /// Returns the path of a company's settings.
    #[must_use]
    pub fn company_path(&self, name: &str) -> PathBuf {
        self.0.join("companies").join(format!("{name}.json"))
    }

    fn settings_path(&self) -> PathBuf {
        self.0.join(kanjo_auth::files::BANK_LINK_FILE)
    }

    /// Returns whether [`Directory::create`] has completed here.
    #[must_use]
    pub fn exists(&self) -> bool {
        self.settings_path().exists()
    }

    /// Creates the directory. `key` is the issuer's key file, unless `settings` name a PKCS#11 key.
    ///
    /// # Errors
    /// Returns [`DirectoryError`] if a setting is invalid, or the directory is not empty.
    pub fn create(
        &self,
        genesis: &Genesis,
        settings: &Settings,
        key: Option<KeyFile>,
        core_key: &ApiKey,
    ) -> Result<(), DirectoryError> {
        settings.check().map_err(|it| DirectoryError::Setting(self.settings_path(), it))?;
        create_empty(&self.0)?;
        private_dir(&self.0.join("companies"))?;
        if let Some(key) = key {
            KeyStore::new(&self.0).save(&key.renamed("issuer")?)?;
        }
        core_key.write(&self.0.join(&settings.core.api_key_file))?;
        write_json(&self.0.join("genesis.json"), genesis)?;
        Ok(write_json(&self.settings_path(), settings)?)
    }

    /// Adds a company. If there is a `key`, it is stored, and becomes the company's key.
    ///
    /// # Errors
    /// Returns [`DirectoryError`] if the company exists or a setting is invalid.
    pub fn add_company(
        &self,
        name: &str,
        mut company: Company,
        key: Option<KeyFile>,
    ) -> Result<(), DirectoryError> {
        let (path, mut all) = (self.company_path(name), self.load()?);
        if all.companies.contains_key(name) {
            return Err(DirectoryError::Exists(path));
        }
        if key.is_some() {
            company.key = Some(format!("keys/{name}.json"));
        }
        all.add(name, company.clone()).map_err(|it| DirectoryError::Setting(path.clone(), it))?;
        if let Some(key) = key {
            KeyStore::new(self.0.join("keys")).save(&key.renamed(name)?)?;
        }
        Ok(write_json(&path, &company)?)
    }

    /// Creates the API key of a person whom the settings name.
    ///
    /// # Errors
    /// Returns [`DirectoryError`] if the name is taken.
    pub fn add_person(&self, name: &str) -> Result<ApiKey, DirectoryError> {
        Ok(add_credential(&self.0, name, &[Scope::Submit, Scope::Monitor])?)
    }

    /// Reads and checks all settings.
    ///
    /// # Errors
    /// Returns [`DirectoryError`], which names the file and the setting.
    pub fn load(&self) -> Result<Configuration, DirectoryError> {
        let settings: Settings = read_json(&self.settings_path())?;
        settings.check().map_err(|it| DirectoryError::Setting(self.settings_path(), it))?;
        let genesis = read_json(&self.0.join("genesis.json"))?;
        let mut all = Configuration { genesis, settings, companies: BTreeMap::new() };
        let companies = self.0.join("companies");
        let entries = companies.read_dir().and_then(|it| it.map(|it| Ok(it?.path())).collect());
        let paths: BTreeSet<PathBuf> = entries.map_err(io_error(&companies))?;
        for path in paths {
            let file = path.file_name().unwrap_or_default().to_string_lossy();
            // Editors leave such files behind.
            if file.starts_with('.') || file.ends_with('~') {
                continue;
            }
            let invalid = |error| DirectoryError::Setting(path.clone(), error);
            let name = file.strip_suffix(".json");
            require(name.is_some(), "the file's name", "it must end in .json").map_err(invalid)?;
            all.add(name.unwrap_or_default(), read_json(&path)?).map_err(invalid)?;
        }
        Ok(all)
    }
}

pub(crate) fn create_empty(path: &Path) -> Result<(), DirectoryError> {
    if path.read_dir().is_ok_and(|mut entries| entries.next().is_some()) {
        return Err(DirectoryError::Exists(path.to_owned()));
    }
    Ok(AuthDir::create(path).map(drop)?)
}

pub(crate) fn io_error(path: &Path) -> impl FnOnce(std::io::Error) -> AuthError {
    |source| AuthError::Io { path: path.to_owned(), source }
}

fn malformed(path: &Path, error: impl ToString) -> AuthError {
    AuthError::Content { path: path.to_owned(), problem: error.to_string() }
}

/// Maximum size of a genesis, a company or a report.
const JSON_BYTES_MAX: u64 = 256 << 20;

/// Reads a file of a private directory. It holds no secret, so its own mode does not matter.
pub(crate) fn read_json<T: DeserializeOwned>(path: &Path) -> Result<T, AuthError> {
    let text = read_text(path, JSON_BYTES_MAX).map_err(io_error(path))?;
    let mut json = serde_json::Deserializer::from_str(&text);
    let value = serde_path_to_error::deserialize(&mut json).map_err(|it| malformed(path, it))?;
    json.end().map(|()| value).map_err(|it| malformed(path, it))
}

pub(crate) fn write_json(path: &Path, value: &impl Serialize) -> Result<(), AuthError> {
    let json = serde_json::to_string_pretty(value).map_err(|it| malformed(path, it))? + "\n";
    write_private(path, json.as_bytes())
}
