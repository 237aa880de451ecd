//! Carryover of files from one manifest to the next. A node that is wiped or reset to an old copy
//! keeps its id, so its files would otherwise displace better ones.
//!
//! # Invariants
//! - Every line of an audit log that a manifest lists is in all later manifests of that node.
//! - Once a manifest has a credentials file, all later ones do: without it a server is open.
//! - The same holds for the files from an operator's home directory, which not every writer has.

use crate::BackupError;
use crate::format::FileEntry;
use kanjo_types::Hash;

/// The directory of a restored node that holds the displaced files, by manifest sequence number.
pub const SUPERSEDED: &str = "superseded";
/// The directory of a restored node that holds the files from an operator's home directory.
pub const OPERATOR_HOME: &str = "operator-home";
const AUDIT_LOGS: [&str; 2] = ["auth/audit/", "access/audit/"];
const CREDENTIALS: [&str; 4] = [
    "auth/credentials.json",
    "auth/known-credentials.json",
    "access/roles.json",
    "access/revoked.json",
];

/// Reads a chunk from the backup.
type ChunkReader<'a> = dyn Fn(&Hash) -> Result<Vec<u8>, BackupError> + 'a;

/// Returns the entries of the `previous` manifest, number `sequence`, that the next one must list
/// besides the `current` files.
pub(crate) fn carried_over(
    sequence: u64,
    previous: &[FileEntry],
    current: &[FileEntry],
    read: &ChunkReader<'_>,
) -> Result<Vec<FileEntry>, BackupError> {
    let (mut kept, mut logs, mut credentials) = (Vec::new(), Vec::new(), Vec::new());
    for old in previous {
        let new = current.iter().find(|new| new.path == old.path);
        let is_credentials = CREDENTIALS.contains(&old.path.as_str());
        let top = old.path.split('/').next();
        let is_needed = is_credentials || top == Some(OPERATOR_HOME);
        if top == Some(SUPERSEDED) || is_needed && new.is_none() {
            kept.push(old.clone());
        } else if is_credentials && new != Some(old) {
            credentials.push(old);
        } else if AUDIT_LOGS.iter().any(|dir| old.path.starts_with(dir)) {
            match is_prefix(&old.chunks, new.map_or(&[], |new| &new.chunks), read) {
                // A damaged version cannot be kept, and the node's own copy repairs the backup.
                Ok(true) | Err(BackupError::Damaged { .. }) => {}
                Ok(false) => logs.push(old),
                Err(error) => return Err(error),
            }
        }
    }
    // An audit log that went back shows that the credentials may have, too.
    if !logs.is_empty() {
        kept.extend(logs.into_iter().chain(credentials).map(|old| FileEntry {
            path: format!("{SUPERSEDED}/{sequence}/{}", old.path),
            chunks: old.chunks.clone(),
        }));
    }
    Ok(kept)
}

/// Returns whether the content of `new` starts with that of `old`. It reads only chunks that
/// differ, and holds at most three.
fn is_prefix(old: &[Hash], new: &[Hash], read: &ChunkReader<'_>) -> Result<bool, BackupError> {
    let common = old.iter().zip(new).take_while(|(old, new)| old == new).count();
    let (mut new, mut buffer) = (new.iter().skip(common), Vec::new());
    for chunk in old.iter().skip(common) {
        let expected = read(chunk)?;
        while buffer.len() < expected.len() {
            let Some(next) = new.next() else { return Ok(false) };
            buffer.extend(read(next)?);
        }
        if !buffer.starts_with(&expected) {
            return Ok(false);
        }
        buffer.drain(..expected.len());
    }
    Ok(true)
}
