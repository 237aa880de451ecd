//! The reasons for which settings are refused.

use std::fmt::Display;
use std::io;
use std::path::PathBuf;

pub(super) type Result<T = ()> = std::result::Result<T, SettingsError>;

/// Why a server's settings cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum SettingsError {
    /// The configuration file cannot be read.
    #[error("{path}: {source}")]
    File {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// A setting is unknown, has an invalid value, or does not fit the others.
    #[error("{origin}: {problem}")]
    Invalid {
        /// The file or the variable that holds the setting.
        origin: String,
        /// What is wrong with it.
        problem: String,
        /// A suggested correction.
        hint: Option<String>,
    },
}

impl SettingsError {
    pub(super) fn invalid(origin: &str, problem: impl Display, hint: Option<String>) -> Self {
        Self::Invalid { origin: origin.to_owned(), problem: problem.to_string(), hint }
    }

    /// Returns a suggested correction, if there is one.
    #[must_use]
    pub fn hint(&self) -> Option<&str> {
        match self {
            Self::File { .. } => None,
            Self::Invalid { hint, .. } => hint.as_deref(),
        }
    }

    /// Returns the exit code: 2 for a usage error, after which a restart is pointless, or else 1.
    #[must_use]
    pub fn exit_code(&self) -> u8 {
        match self {
            Self::File { .. } => 1,
            Self::Invalid { .. } => 2,
        }
    }
}
