//! Small directory trees in Kubernetes Secrets.
//!
//! A Secret's keys are flat, so `auth/tls.key` has the key `auth__tls.key`.
//!
//! # Invariants
//! - No key names a path outside the tree.
//! - Linking keeps a file that is in the way, such as a restored one, as `NAME.replaced`.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use kanjo_auth::files::{private_dir, write_private};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::note;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

const SEPARATOR: &str = "__";
/// Kubernetes' limits for the content of a Secret and for the length of a key.
const SECRET_BYTES_MAX: u64 = 1 << 20;
const KEY_BYTES_MAX: usize = 253;

/// The Base64 contents of files, by key.
#[derive(Default, Deserialize)]
pub struct SecretFiles {
    data: BTreeMap<String, String>,
}

/// Returns the relative path of a key.
fn path_of(key: &str) -> CliResult<PathBuf> {
    let is_name = |name: &str| {
        name.starts_with(|c: char| c.is_ascii_alphanumeric())
            && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
    };
    if key.len() > KEY_BYTES_MAX || !key.split(SEPARATOR).all(is_name) {
        return Err(CliError::new("secret", format!("{key:?} cannot name a file in a Secret"))
            .hint("start each name with a letter or digit, and continue with those, -, _ and ."));
    }
    Ok(key.split(SEPARATOR).collect())
}

/// Returns the names in a directory, sorted.
pub fn names(dir: &Path) -> CliResult<Vec<String>> {
    let name = |entry: io::Result<fs::DirEntry>| Ok(entry?.file_name().display().to_string());
    let names = fs::read_dir(dir).and_then(|entries| entries.map(name).collect());
    let mut names: Vec<String> = names.map_err(|error| CliError::file(dir, error))?;
    names.sort();
    Ok(names)
}

/// Returns the path of a key in `dir`, after creating its parent.
fn create_parent(dir: &Path, key: &str) -> CliResult<PathBuf> {
    let path = dir.join(path_of(key)?);
    path.parent().map_or(Ok(()), private_dir)?;
    Ok(path)
}

impl SecretFiles {
    /// Reads the files below `dir`. Fails if they do not fit into a Secret.
    pub fn read(dir: &Path) -> CliResult<Self> {
        let (mut files, mut total_bytes) = (Self::default(), 0);
        let mut pending = names(dir)?;
        while let Some(relative) = pending.pop() {
            let (path, key) = (dir.join(&relative), relative.replace('/', SEPARATOR));
            let about = path.metadata().map_err(|error| CliError::file(&path, error))?;
            if path_of(&key)? != Path::new(&relative) {
                return Err(CliError::file(&path, "a name must not contain two underscores"));
            } else if about.is_dir() {
                pending.extend(names(&path)?.iter().map(|name| format!("{relative}/{name}")));
                continue;
            }
            total_bytes += about.len();
            if !about.is_file() || total_bytes > SECRET_BYTES_MAX {
                return Err(CliError::file(&path, "a Secret holds regular files of 1 MiB in all"));
            }
            let content = fs::read(&path).map_err(|error| CliError::file(&path, error))?;
            files.data.insert(key, BASE64_STANDARD.encode(content));
        }
        Ok(files)
    }

    /// Creates `dir` with the files, completely or not at all.
    pub fn write(&self, dir: &Path) -> CliResult {
        if dir.exists() {
            let message = format!("{} exists already", dir.display());
            return Err(CliError::new("already_exists", message).hint("choose another directory"));
        }
        let staging = tempfile::tempdir_in(dir.parent().unwrap_or(dir));
        let staging = staging.map_err(|error| CliError::file(dir, error))?;
        private_dir(staging.path())?;
        for (key, content) in &self.data {
            let path = create_parent(staging.path(), key)?;
            let content = BASE64_STANDARD.decode(content);
            write_private(&path, &content.map_err(|error| CliError::file(key.as_ref(), error))?)?;
        }
        kanjo_runtime::files::rename(staging.path(), dir)
            .map_err(|error| CliError::file(dir, error))
    }

    /// Parses the JSON of a Secret.
    pub fn from_secret(json: impl Read) -> CliResult<Self> {
        serde_json::from_reader(json.take(4 * SECRET_BYTES_MAX)).map_err(|error| {
            CliError::new("secret", format!("the input is not the JSON of a Secret: {error}"))
        })
    }

    /// Returns the Secret `RELEASE-NAME`.
    pub fn to_secret(&self, release: &str, name: &str) -> Value {
        // Not the label `instance`: Argo CD prunes what has that and is not rendered by the chart.
        let labels =
            json!({ "app.kubernetes.io/name": "kanjo", "app.kubernetes.io/part-of": release });
        let metadata = json!({ "name": format!("{release}-{name}"), "labels": labels });
        json!({ "apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": self.data })
    }
}

/// Links each file of the mounted Secret `secret`, apart from `except`, into `data`, and returns
/// their number. Through links, a service sees renewed certificates and revoked credentials.
pub fn link(secret: &Path, data: &Path, except: &[&str]) -> CliResult<usize> {
    let secret = std::path::absolute(secret).map_err(|error| CliError::file(secret, error))?;
    // The kubelet switches `..data` atomically, and only then creates the visible names.
    let secret = Some(secret.join("..data")).filter(|it| it.is_dir()).unwrap_or(secret);
    let mut keys = names(&secret)?;
    keys.retain(|key| !except.contains(&key.as_str()));
    private_dir(data)?;
    for key in &keys {
        let (path, target) = (create_parent(data, key)?, secret.join(key));
        if path.read_link().is_ok_and(|current| current == target) {
            continue;
        } else if path.symlink_metadata().is_ok() {
            let kept = path.with_added_extension("replaced");
            kanjo_runtime::files::rename(&path, &kept)
                .map_err(|error| CliError::file(&path, error))?;
            note(&format!("warning: the Secret replaces a file, now {}", kept.display()));
        }
        std::os::unix::fs::symlink(&target, &path).map_err(|error| CliError::file(&path, error))?;
    }
    Ok(keys.len())
}
