//! A bank's limits and priorities for netting rounds, stored in their own file. Other banks learn
//! only which limits exist, not their values.

use crate::config::{Arrangement, SetupError, read_json, write_json};
use kanjo_netting::Party;
use kanjo_netting::round::LIMITS_MAX;
use kanjo_netting::terminal::Preferences;
use kanjo_types::wide_integer;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::Path;

const FILE: &str = "limits.json";

/// The reason a limit or priority cannot be set.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PreferenceError {
    /// The name is not that of another bank of the arrangement.
    #[error("there is no other bank '{0}'")]
    UnknownBank(String),
    /// There would be more than [`LIMITS_MAX`] bilateral limits.
    #[error("bilateral limits can be set for at most {LIMITS_MAX} banks")]
    TooManyLimits,
}

/// The stored limits and priorities. Banks are identified by name, so the file outlives an
/// arrangement. Amounts are in smallest units.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PreferencesFile {
    /// The currency and decimal places of the amounts, which must match the arrangement.
    #[serde(default)]
    pub currency: Option<(String, u8)>,
    /// Multilateral limit: the maximum net payment to all other banks in a round.
    #[serde(default, skip_serializing_if = "Option::is_none", with = "wide_integer::option")]
    pub multilateral: Option<u64>,
    /// Bilateral limits: the maximum net payment to each bank in a round.
    #[serde(default, with = "wide_integer::values")]
    pub bilateral: BTreeMap<String, u64>,
    /// Priority per payee. Payments with a higher priority are deferred last.
    #[serde(default)]
    pub priorities: BTreeMap<String, u8>,
}

/// A change to a limit or priority.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PreferenceChange {
    /// Sets the limit for one bank, or for all together. An amount of `None` removes the limit.
    Limit(Option<String>, Option<u64>),
    /// Sets a bank's priority. Payments with a higher priority are deferred later.
    Priority(String, u8),
}

impl PreferencesFile {
    /// Reads the file of the terminal in `dir`, or returns the defaults if there is none.
    ///
    /// # Errors
    /// [`SetupError`] if it cannot be read or is for another currency.
    pub fn read(dir: &Path, all: &Arrangement) -> Result<Self, SetupError> {
        let path = dir.join(FILE);
        if !path.exists() {
            return Ok(Self::default());
        }
        let file: Self = read_json(&path)?;
        let (currency, decimals) = (&all.currency, all.decimals);
        match &file.currency {
            Some((of, places)) if (of, *places) != (currency, decimals) => {
                let why = format!(
                    "these limits are in {of} with {places} decimal places, but the \
                        arrangement is in {currency} with {decimals}: remove the file, start \
                        the terminal, and set them again"
                );
                Err(SetupError::Content { path, why })
            }
            _ => Ok(file),
        }
    }

    /// Replaces the file atomically and durably.
    ///
    /// # Errors
    /// [`SetupError::Io`] if writing or syncing fails.
    pub fn write(&self, dir: &Path) -> Result<(), SetupError> {
        write_json(&dir.join(FILE), self)
    }

    /// Returns the preferences with `change` applied.
    ///
    /// # Errors
    /// [`PreferenceError`] if the bank is unknown or there are too many limits.
    pub fn with(
        mut self,
        change: &PreferenceChange,
        all: &Arrangement,
        me: Party,
    ) -> Result<Self, PreferenceError> {
        let named = |name: &str| {
            let found = all.find(name).filter(|party| *party != me);
            let found = found.map(|party| all.name_of(party));
            found.ok_or_else(|| PreferenceError::UnknownBank(name.to_owned()))
        };
        self.currency = Some((all.currency.clone(), all.decimals));
        match change {
            PreferenceChange::Limit(None, max) => self.multilateral = *max,
            PreferenceChange::Limit(Some(bank), Some(max)) => {
                self.bilateral.insert(named(bank)?, *max);
            }
            PreferenceChange::Limit(Some(bank), None) => {
                self.bilateral.remove(&named(bank)?);
            }
            PreferenceChange::Priority(bank, 0) => {
                self.priorities.remove(&named(bank)?);
            }
            PreferenceChange::Priority(bank, priority) => {
                self.priorities.insert(named(bank)?, *priority);
            }
        }
        if self.resolve(all).bilateral.len() > LIMITS_MAX {
            return Err(PreferenceError::TooManyLimits);
        }
        Ok(self)
    }

    /// Resolves bank names against an arrangement, ignoring banks that are not in it.
    #[must_use]
    pub fn resolve(&self, all: &Arrangement) -> Preferences {
        fn of<T: Copy>(named: &BTreeMap<String, T>, all: &Arrangement) -> BTreeMap<Party, T> {
            named.iter().filter_map(|(name, value)| Some((all.find(name)?, *value))).collect()
        }
        Preferences {
            multilateral: self.multilateral,
            bilateral: of(&self.bilateral, all),
            priorities: of(&self.priorities, all),
        }
    }
}
