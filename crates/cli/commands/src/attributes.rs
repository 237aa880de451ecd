//! Local store of personal attributes: the values and salts that open commitments on the ledger.
//!
//! ```text
//! HOME/attributes/<chain 16>/USER.NAME.json   { version, chain, user, name, value, salt }
//! ```
//! Files are readable only by their owner. Erasing overwrites a file with zeros, fsyncs it and
//! removes it. Storage that retains old blocks (snapshots, flash) may still hold the data, and
//! copies elsewhere are not affected.

use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_client::AttributeOpening;
use kanjo_runtime::files::{Readers, create_dirs};
use kanjo_types::{ChainId, UserId};
use serde::{Deserialize, Serialize};
use std::fs::{self, OpenOptions};
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

const VERSION: u8 = 1;

/// The attributes stored in a home directory for one ledger.
pub struct AttributeStore {
    directory: PathBuf,
    chain: ChainId,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct AttributeFile {
    version: u8,
    chain: ChainId,
    user: UserId,
    opening: AttributeOpening,
}

impl AttributeStore {
    /// Returns the store for `chain` under `home`.
    pub fn new(home: &Path, chain: ChainId) -> Self {
        let name: String = chain.to_string().chars().take(16).collect();
        Self { directory: home.join("attributes").join(name), chain }
    }

    /// Returns the path of an attribute's file, or a usage error if `name` is invalid.
    pub fn path(&self, user: UserId, name: &str) -> CliResult<PathBuf> {
        let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_';
        if name.is_empty() || name.len() > 32 || !name.chars().all(is_allowed) {
            return Err(CliError::usage(format!(
                "invalid attribute name '{name}': use 1 to 32 characters from a-z, 0-9 and _"
            )));
        }
        Ok(self.directory.join(format!("{user}.{name}.json")))
    }

    /// Stores attributes whose commitments `send` submits. They are staged first, because a
    /// commitment that nobody can open is worse than an orphaned file, and they stay staged if the
    /// outcome is unknown.
    pub fn commit<T>(
        &self,
        openings: &[(UserId, AttributeOpening)],
        send: impl FnOnce() -> CliResult<T>,
    ) -> CliResult<T> {
        openings.iter().try_for_each(|(user, opening)| self.prepare(*user, opening))?;
        let sent = send();
        let is_unknown =
            |code| matches!(code, "outcome_unknown" | "timeout" | "unreachable" | "bad_response");
        if !sent.as_ref().is_err_and(|error| is_unknown(error.code.as_str())) {
            openings
                .iter()
                .try_for_each(|(user, it)| self.finish(*user, &it.name, sent.is_ok()))?;
        }
        sent
    }

    /// Returns the users of whom an attribute with this name is stored, in order.
    pub fn users_with(&self, name: &str) -> CliResult<Vec<UserId>> {
        let failed = |error| CliError::file(&self.directory, error);
        let files = match fs::read_dir(&self.directory) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            files => files.map_err(failed)?,
        };
        let (suffix, mut users) = (format!(".{name}.json"), Vec::new());
        for file in files {
            let file = file.map_err(failed)?.file_name();
            let user = file.to_str().and_then(|it| it.strip_suffix(&suffix));
            users.extend(user.and_then(|it| it.parse::<UserId>().ok()));
        }
        users.sort_unstable();
        Ok(users)
    }

    /// Stages an attribute in a separate file next to the current one. Call
    /// [`AttributeStore::finish`] once it is known whether the ledger recorded the commitment.
    fn prepare(&self, user: UserId, opening: &AttributeOpening) -> CliResult {
        let path = self.path(user, &opening.name)?;
        let failed = |error: std::io::Error| CliError::file(&path, error);
        create_dirs(&self.directory, Readers::Owner).map_err(failed)?;
        let stored =
            AttributeFile { version: VERSION, chain: self.chain, user, opening: opening.clone() };
        let json =
            serde_json::to_vec_pretty(&stored).map_err(|error| CliError::file(&path, error))?;
        let json = Zeroizing::new(json);
        let staged = staged(&path);
        erase_file(&staged)?;
        kanjo_runtime::files::create(&staged, &json, Readers::Owner).map_err(failed)
    }

    /// Replaces the current attribute with the staged one if the ledger `accepted` the commitment,
    /// and otherwise erases the staged one.
    fn finish(&self, user: UserId, name: &str, accepted: bool) -> CliResult {
        let path = self.path(user, name)?;
        if !accepted {
            erase_file(&staged(&path))?;
            return Ok(());
        }
        erase_file(&path)?;
        kanjo_runtime::files::rename(&staged(&path), &path)
            .map_err(|error| CliError::file(&path, error))
    }

    /// Loads an attribute. Returns `None` if it is not stored.
    pub fn load(&self, user: UserId, name: &str) -> CliResult<Option<AttributeOpening>> {
        let path = self.path(user, name)?;
        let bytes = match fs::read(&path) {
            Ok(bytes) => Zeroizing::new(bytes),
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(CliError::file(&path, error)),
        };
        let stored: AttributeFile = serde_json::from_slice(&bytes).map_err(|error| {
            CliError::file(&path, format!("not a valid attribute file: {error}"))
        })?;
        if stored.version != VERSION || stored.chain != self.chain || stored.user != user {
            return Err(CliError::file(
                &path,
                "the attribute file has a different version, ledger or user",
            ));
        }
        Ok(Some(stored.opening))
    }

    /// Overwrites and removes an attribute and any staged copy. Returns `false` if neither existed.
    pub fn erase(&self, user: UserId, name: &str) -> CliResult<bool> {
        let path = self.path(user, name)?;
        let staged = erase_file(&staged(&path))?;
        Ok(erase_file(&path)? || staged)
    }
}

fn staged(path: &Path) -> PathBuf {
    path.with_extension("json.new")
}

/// Overwrites the file with zeros and fsyncs it before unlinking it. Returns `false` if the file
/// does not exist.
fn erase_file(path: &Path) -> CliResult<bool> {
    let failed = |error: std::io::Error| CliError::file(path, error);
    let length = match fs::symlink_metadata(path) {
        Ok(found) if found.is_file() => found.len(),
        Ok(_) => return Err(CliError::file(path, "not a regular file; left unchanged")),
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(false),
        Err(error) => return Err(failed(error)),
    };
    let mut file = OpenOptions::new().write(true).open(path).map_err(failed)?;
    let zeros = vec![0u8; usize::try_from(length).unwrap_or(0)];
    file.write_all(&zeros).and_then(|()| file.sync_all()).map_err(failed)?;
    fs::remove_file(path).map_err(failed)?;
    kanjo_runtime::files::sync_parent(path).map_err(failed)?;
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn an_attribute_is_stored_replaced_and_erased() {
        let home = tempfile::tempdir().expect("temp dir");
        let store = AttributeStore::new(home.path(), ChainId::default());
        let user = UserId([7; 16]);
        let draw = |value| AttributeOpening::generate("legal_name", value).expect("random");
        let (first, second) = (draw("Alice"), draw("Alice Example"));
        store.prepare(user, &first).expect("written");
        assert_eq!(store.load(user, "legal_name").expect("read"), None, "only staged so far");
        store.finish(user, "legal_name", true).expect("settled");
        assert_eq!(store.load(user, "legal_name").expect("read"), Some(first.clone()));
        let mode = fs::metadata(store.path(user, "legal_name").expect("path")).expect("there");
        assert_eq!(mode.permissions().mode() & 0o777, 0o600);
        store.prepare(user, &second).expect("written");
        store.finish(user, "legal_name", false).expect("discarded");
        assert_eq!(store.load(user, "legal_name").expect("read"), Some(first));
        store.prepare(user, &second).expect("written");
        store.finish(user, "legal_name", true).expect("settled");
        assert_eq!(store.load(user, "legal_name").expect("read"), Some(second));
        assert!(store.erase(user, "legal_name").expect("erased"));
        assert!(!store.erase(user, "legal_name").expect("nothing there"));
        assert_eq!(store.load(user, "legal_name").expect("read"), None);
        let directory = store.path(user, "legal_name").expect("path");
        let left = fs::read_dir(directory.parent().expect("directory")).expect("read").count();
        assert_eq!(left, 0, "no file is left");
    }

    #[test]
    fn a_value_is_kept_while_its_commitment_may_be_on_the_ledger() {
        let home = tempfile::tempdir().expect("temp dir");
        let (store, user) = (AttributeStore::new(home.path(), ChainId::default()), UserId([7; 16]));
        let openings = [(user, AttributeOpening::generate("name", "Alice").expect("random"))];
        for (code, is_kept) in [("outcome_unknown", true), ("not_custodian", false)] {
            store.commit::<()>(&openings, || Err(CliError::new(code, ""))).expect_err("fails");
            assert_eq!(staged(&store.path(user, "name").expect("path")).exists(), is_kept);
        }
    }

    #[test]
    fn names_stay_inside_the_store() {
        let store = AttributeStore::new(Path::new("/nowhere"), ChainId::default());
        for bad in ["", "../up", "Name", "a b", &"x".repeat(33)] {
            assert_eq!(store.path(UserId::default(), bad).expect_err("refused").code, "usage");
        }
    }
}
