//! Webhooks: the endpoints to which a manager delivers its events, as files in its directory.
//!
//! ```text
//! NAME/settings.json   NAME/secret   NAME/id   NAME/cursor.json   NAME/cursor.json.parked/
//! ```
//! On each further ledger a webhook has a *lane* of its own, with the cursor `cursor-LEDGER.json`.
//!
//! # Invariants
//! - A webhook exists while it has settings, which are written last and removed first.
//! - Its settings name its first event, so none is lost before the manager reads them.

mod supervisor;

pub(crate) use supervisor::{Monitors, Roster, Supervisor};

use crate::directory::{self, Directory};
use crate::http::cursors;
use crate::http::events::{RESTORED, type_names};
use crate::ledgers::LedgerEntry;
use kanjo_api::events::EventId;
use kanjo_auth::AuthError;
use kanjo_auth::files::{private_dir, write_private};
use kanjo_events::secrets::Secrets;
use kanjo_events::{
    Destination, Endpoint, ParkedEvents, RelayError, TypePattern, TypePatternError, WEBHOOK_SCHEME,
    WebhookOptions,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::iter::once;
use std::path::PathBuf;

/// Maximum number of webhooks of one manager.
const WEBHOOKS_MAX: usize = 16;
/// Maximum length of a webhook's name, in bytes.
const NAME_BYTES_MAX: usize = 64;
/// The id of a webhook without such a file, as release 0.1.0 created them.
const FIRST_ID: &str = "0";

/// A webhook cannot be read or changed.
#[derive(Debug, thiserror::Error)]
pub enum WebhookError {
    /// The name is unusable.
    #[error("{0:?} cannot name a webhook: use 1 to {NAME_BYTES_MAX} letters, digits, '-' and '_'")]
    Name(String),
    /// A pattern matches no type of event.
    #[error("{0:?} is no type of the manager's events: {1}")]
    Type(String, TypePatternError),
    /// There are too many.
    #[error("a manager has at most {WEBHOOKS_MAX} webhooks; remove one first")]
    TooMany,
    /// A setting or a file is unusable, or the node refuses the events.
    #[error(transparent)]
    Relay(#[from] RelayError),
}

/// The contents of `settings.json`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WebhookSettings {
    /// Where the events are sent.
    pub endpoint: Endpoint,
    /// The patterns of their types; all types if there is none.
    pub types: Vec<String>,
    /// The id after which delivery began.
    pub after: EventId,
    /// The same on the further ledgers, by name. On one that is missing, it began when that was
    /// added.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub starts: BTreeMap<String, EventId>,
    /// How they are sent.
    pub delivery: WebhookOptions,
}

impl WebhookSettings {
    /// Returns the settings that deliver all events after `after` to `url`, with default options.
    #[must_use]
    pub fn new(url: &str, after: EventId) -> Self {
        let endpoint = Endpoint { url: url.to_owned(), ..Endpoint::default() };
        let (types, starts, delivery) = Default::default();
        Self { endpoint, types, after, starts, delivery }
    }
}

/// All of a webhook but its progress.
#[derive(Serialize, Deserialize)]
pub(crate) struct Definition {
    id: String,
    pub settings: WebhookSettings,
    secrets: Secrets,
}

/// The files of one webhook, which need not exist.
#[derive(Debug, Clone)]
pub struct Webhook {
    name: String,
    root: PathBuf,
    /// The further ledger whose lane this is.
    pub(crate) ledger: Option<String>,
}

fn file_error(path: PathBuf) -> impl FnOnce(io::Error) -> WebhookError {
    |error| RelayError::File { path, problem: error.to_string() }.into()
}

impl Webhook {
    /// Returns the webhook with this name.
    ///
    /// # Errors
    /// Returns [`WebhookError::Name`].
    pub fn named(directory: &Directory, name: &str) -> Result<Self, WebhookError> {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
        if !(1..=NAME_BYTES_MAX).contains(&name.len()) || !name.bytes().all(is_allowed) {
            return Err(WebhookError::Name(name.to_owned()));
        }
        let root = directory.path().join("webhooks").join(name);
        Ok(Self { name: name.to_owned(), root, ledger: None })
    }

    /// Returns its lanes: on the home ledger, and on each of `ledgers`.
    pub(crate) fn lanes(&self, ledgers: &[LedgerEntry]) -> impl Iterator<Item = Self> {
        let further = ledgers.iter().map(|it| Some(it.name.clone()));
        once(None).chain(further).map(|ledger| Self { ledger, ..self.clone() })
    }

    /// Returns the name of its lane, which on the home ledger is its own.
    pub(crate) fn lane(&self) -> String {
        self.ledger.as_ref().map_or_else(|| self.name.clone(), |it| format!("{}@{it}", self.name))
    }

    /// Returns the webhooks of a manager, by name.
    ///
    /// # Errors
    /// Fails if the directory is unreadable.
    pub fn all(directory: &Directory) -> Result<Vec<Self>, WebhookError> {
        let path = directory.path().join("webhooks");
        let entries = match path.read_dir().and_then(Iterator::collect::<io::Result<Vec<_>>>) {
            Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            entries => entries.map_err(file_error(path))?,
        };
        let named =
            entries.iter().filter_map(|it| Self::named(directory, it.file_name().to_str()?).ok());
        let mut all: Vec<_> = named.filter(Self::exists).collect();
        all.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(all)
    }

    /// Returns its name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns whether it has settings.
    #[must_use]
    pub fn exists(&self) -> bool {
        self.settings_file().exists()
    }

    pub(crate) fn settings_file(&self) -> PathBuf {
        self.root.join("settings.json")
    }

    /// Returns the file with the [secrets](Secrets) that sign its requests.
    #[must_use]
    pub fn secret_file(&self) -> PathBuf {
        self.root.join("secret")
    }

    /// Returns the file with its cursor.
    #[must_use]
    pub fn cursor_file(&self) -> PathBuf {
        let ledger = self.ledger.as_ref().map_or_else(String::new, |it| format!("-{it}"));
        self.root.join(format!("cursor{ledger}.json"))
    }

    /// Returns its parked events.
    #[must_use]
    pub fn parked(&self) -> ParkedEvents {
        ParkedEvents::of(&self.cursor_file())
    }

    /// Reads its settings.
    ///
    /// # Errors
    /// Fails if the file is unreadable, invalid or accessible to other users.
    pub fn settings(&self) -> Result<WebhookSettings, WebhookError> {
        Ok(directory::read(&self.settings_file()).map_err(RelayError::from)?)
    }

    /// Creates it with a new secret, or replaces its settings. Returns its secrets.
    ///
    /// # Errors
    /// Fails if a setting is invalid, or a file cannot be written.
    pub fn save(
        &self,
        directory: &Directory,
        settings: &WebhookSettings,
    ) -> Result<Secrets, WebhookError> {
        patterns(settings)?;
        settings.endpoint.resolve(WEBHOOK_SCHEME).map_err(RelayError::from)?;
        if !self.exists() {
            if Self::all(directory)?.len() >= WEBHOOKS_MAX {
                return Err(WebhookError::TooMany);
            }
            let id = getrandom::u64().map_err(|_| RelayError::from(AuthError::Randomness))?;
            self.begin(&format!("{id:016x}"))?;
            Secrets::generate()?.write(&self.secret_file())?;
        }
        self.destination(settings)?;
        directory::write(&self.settings_file(), settings).map_err(RelayError::from)?;
        Ok(Secrets::read(&self.secret_file())?)
    }

    /// Starts its directory anew.
    fn begin(&self, id: &str) -> Result<(), WebhookError> {
        self.remove()?;
        let written =
            private_dir(&self.root).and_then(|()| write_private(&self.id_file(), id.as_bytes()));
        Ok(written.map_err(RelayError::from)?)
    }

    fn id_file(&self) -> PathBuf {
        self.root.join("id")
    }

    /// Returns what tells it from earlier webhooks of its name.
    pub(crate) fn id(&self) -> Result<String, WebhookError> {
        match std::fs::read_to_string(self.id_file()) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(FIRST_ID.to_owned()),
            read => Ok(read.map_err(file_error(self.id_file()))?.trim().to_owned()),
        }
    }

    pub(crate) fn definition(&self) -> Result<Definition, WebhookError> {
        let secrets = Secrets::read(&self.secret_file())?;
        Ok(Definition { id: self.id()?, settings: self.settings()?, secrets })
    }

    /// Gives it the definition that another process has. It keeps its progress if the id is the
    /// same, and its relay if only the secrets differ.
    pub(crate) fn adopt(&self, new: &Definition) -> Result<(), WebhookError> {
        if !self.exists() || self.id()? != new.id {
            self.begin(&new.id)?;
        }
        new.secrets.write(&self.secret_file())?;
        if !self.settings().is_ok_and(|own| own == new.settings) {
            directory::write(&self.settings_file(), &new.settings).map_err(RelayError::from)?;
        }
        Ok(())
    }

    /// Moves its files to a name that no webhook can have, and returns that.
    pub(crate) fn set_aside(&self) -> Result<PathBuf, WebhookError> {
        let kept = self.root.with_added_extension(format!("replaced-{}", kanjo_auth::now_ms()));
        kanjo_runtime::files::rename(&self.root, &kept).map_err(file_error(self.root.clone()))?;
        Ok(kept)
    }

    pub(crate) fn remove_cursor(&self) -> Result<(), WebhookError> {
        std::fs::remove_file(self.cursor_file()).map_err(file_error(self.cursor_file()))
    }

    /// Removes it, with its cursor and its parked events.
    ///
    /// # Errors
    /// Fails if a file cannot be removed.
    pub fn remove(&self) -> Result<(), WebhookError> {
        let settings = std::fs::remove_file(self.settings_file());
        for removed in [settings, std::fs::remove_dir_all(&self.root)] {
            if removed.as_ref().is_err_and(|error| error.kind() != ErrorKind::NotFound) {
                removed.map_err(file_error(self.root.clone()))?;
            }
        }
        Ok(())
    }

    fn destination(&self, settings: &WebhookSettings) -> Result<Destination, WebhookError> {
        let receiver =
            Destination::webhook(&settings.endpoint, self.secret_file(), settings.delivery)?;
        Ok(receiver.with_id_prefix(cursors::prefix(self.ledger.as_deref())))
    }
}

fn patterns(settings: &WebhookSettings) -> Result<Vec<TypePattern>, WebhookError> {
    let parse = |text: &String| {
        let names = type_names().into_iter().chain([RESTORED.to_owned()]).collect();
        TypePattern::parse(text, names).map_err(|it| WebhookError::Type(text.clone(), it))
    };
    settings.types.iter().map(parse).collect()
}
