//! Backup and restore of the signing keys, local names and settings outside a node's directory.
//!
//! # Invariants
//! - Only encrypted keys are stored, so the restore key alone cannot sign with them.
//! - A restore replaces nothing outside the node's directory.

use kanjo_backup::{FileList, OPERATOR_HOME};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::files::{DOCUMENT_BYTES_MAX, read_text};
use kanjo_cli_kit::home::{AddressBook, Home};
use kanjo_cli_kit::output::text::note;
use kanjo_client::keys::{KeyError, KeyFile, KeyStore};
use kanjo_node::backup::OperatorHome;
use kanjo_types::{ChainId, Genesis, codec};
use std::path::{Path, PathBuf};

const KEYS: &str = "keys";
const NAMES: &str = "names.json";
const SETTINGS: &str = "kanjo.toml";

/// A home directory as a source of a backup. That of a service's account is often empty or
/// unreadable, which is no failure: `kanjo status` asks for each key that no backup has.
pub(crate) struct HomeFiles {
    pub home: Home,
    /// The node's `--config`.
    pub settings: Option<PathBuf>,
}

impl OperatorHome for HomeFiles {
    fn files(&self, genesis: &Genesis) -> FileList {
        let (store, chain) = (self.home.keys(), genesis.chain_id());
        let Ok(book) = self.home.book(chain) else { return FileList::new() };
        // One home can hold the keys of several ledgers.
        let is_of_ledger = |key: &&KeyFile| {
            book.users.contains_key(key.name())
                || genesis.users.iter().any(|user| user.access.keys().contains(&key.public()))
        };
        let keys = store.list().unwrap_or_default();
        let keys = keys.iter().filter(|key| key.is_encrypted()).filter(is_of_ledger);
        let named = keys.filter_map(|key| {
            let name = format!("{KEYS}/{}.json", hex::encode(codec::to_bytes(&key.public())));
            Some((name, store.path(key.name()).ok()?))
        });
        let settings = self.settings.clone().map(|file| (SETTINGS.to_owned(), file));
        named.chain([(NAMES.to_owned(), self.home.book_path(chain))]).chain(settings).collect()
    }

    fn stored(&self, files: &FileList) {
        let keys = files.iter().filter(|(name, _)| name.starts_with(KEYS));
        let keys = keys.filter_map(|(_, path)| KeyStore::load_file(path).ok());
        // Without the mark, `kanjo status` only asks once too often.
        let _ = self.home.mark_saved(&keys.map(|key| key.public()).collect());
    }
}

/// Copies the settings in the restored directory `data` beside it, and returns their path unless
/// there are none, or a file is there.
pub(crate) fn restore_settings(data: &Path) -> CliResult<Option<PathBuf>> {
    let (stored, file) = (data.join(OPERATOR_HOME).join(SETTINGS), data.with_file_name(SETTINGS));
    if !stored.exists() || file.exists() || data.join(SETTINGS).exists() {
        return Ok(None);
    }
    std::fs::copy(stored, &file).map_err(|error| CliError::file(&file, error))?;
    Ok(Some(file))
}

/// Moves the keys and names in the restored directory `data` into `home`. Returns the names of the
/// keys that were new there.
pub(crate) fn restore(home: &Home, data: &Path, chain: ChainId) -> CliResult<Vec<String>> {
    let dir = data.join(OPERATOR_HOME);
    if !dir.exists() {
        return Ok(Vec::new());
    }
    let names = dir.join(NAMES);
    if names.exists() {
        let text = read_text(&names, DOCUMENT_BYTES_MAX)?;
        let old: AddressBook =
            serde_json::from_str(&text).map_err(|error| CliError::file(&names, error))?;
        home.update_book(chain, |book| {
            let users = std::mem::replace(&mut book.users, old.users);
            book.users.extend(users);
            let wallets = std::mem::replace(&mut book.wallets, old.wallets);
            book.wallets.extend(wallets);
            book.treasury = book.treasury.or(old.treasury);
        })?;
    }
    let (store, mut added, mut is_complete) = (home.keys(), Vec::new(), true);
    for key in KeyStore::new(dir.join(KEYS)).list()? {
        if store.find(&key.public())?.is_some() {
            continue;
        }
        match store.save(&key) {
            Ok(_) => added.push(key.name().to_owned()),
            Err(KeyError::Exists(_)) => {
                is_complete = false;
                note(&format!(
                    "warning: the home directory has another key named {}, so the restored one \
                     stays in {}",
                    key.name(),
                    dir.join(KEYS).display()
                ));
            }
            Err(error) => return Err(error.into()),
        }
    }
    if is_complete {
        std::fs::remove_dir_all(&dir).map_err(|error| CliError::file(&dir, error))?;
    }
    Ok(added)
}
