//! A signed release: `SHA256SUMS.minisig` signs `SHA256SUMS`, which lists the archive.
//! See <https://jedisct1.github.io/minisign/> for the signature's format.

use super::platform::{is_word, run};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::files::{SETTINGS_BYTES_MAX, read_text};
use kanjo_integrity::measure::hash_binary;
use kanjo_types::Hash;
use minisign_verify::{PublicKey, Signature};
use semver::Version;
use std::fmt::Display;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use tempfile::TempDir;

const TARBALL: &str = "release.tar.gz";
const ROOT: &str = "release";
const UNPACK_TIMEOUT: Duration = Duration::from_secs(600);

/// A verified release, in a private directory where nobody else can change it.
pub(super) struct Release {
    pub version: Version,
    pub archive_hash: Hash,
    /// SHA-256 of `bin/kanjo`.
    pub binary_hash: Hash,
    pub sentinel_hash: Hash,
    /// The newest protocol version that it supports.
    pub protocol: u8,
    /// What it has at its root and in `bin`, one path on each line.
    pub entries: String,
    pub dir: TempDir,
}

fn untrusted(path: &Path, problem: impl Display) -> CliError {
    CliError::new("untrusted_release", format!("{}: {problem}", path.display()))
        .hint("nothing was changed; check --release-key, and download the release again")
}

/// Returns the contents of `SHA256SUMS` in `dir`, if the key in `key_file` has signed it.
fn signed_checksums(dir: &Path, key_file: &Path) -> CliResult<String> {
    let key = PublicKey::decode(&read_text(key_file, SETTINGS_BYTES_MAX)?);
    let key = key.map_err(|_| CliError::file(key_file, "not a minisign public key"))?;
    let checksums = read_text(&dir.join("SHA256SUMS"), SETTINGS_BYTES_MAX)?;
    let path = dir.join("SHA256SUMS.minisig");
    Signature::decode(&read_text(&path, SETTINGS_BYTES_MAX)?)
        .and_then(|signature| key.verify(checksums.as_bytes(), &signature, false))
        .map_err(|error| untrusted(&path, error))?;
    Ok(checksums)
}

/// Parses a line `HASH  kanjo-VERSION-linux-ARCH.tar.gz`, if it is for the wanted architecture.
fn tarball_entry<'a>(line: &'a str, wanted: Option<&str>) -> Option<(Hash, &'a str, Version)> {
    let (hash, name) = line.split_once("  ").filter(|(_, name)| is_word(name))?;
    let stem = name.strip_prefix("kanjo-")?.strip_suffix(".tar.gz")?;
    let (version, arch) = stem.rsplit_once("-linux-")?;
    wanted.is_none_or(|it| it == arch).then_some((hash.parse().ok()?, name, version.parse().ok()?))
}

/// Parses the line `protocol VERSION` that `cargo xtask dist` writes into a manifest.
pub(super) fn protocol_in(manifest: &str) -> Option<u8> {
    manifest.lines().find_map(|line| line.strip_prefix("protocol ")?.parse().ok())
}

/// Reads a release's protocol version. An archive without a manifest promises only the first.
fn protocol_of(manifest: &Path) -> CliResult<u8> {
    if !manifest.exists() {
        return Ok(kanjo_types::protocol::FIRST);
    }
    let version = protocol_in(&read_text(manifest, SETTINGS_BYTES_MAX)?);
    version.ok_or_else(|| untrusted(Path::new("MANIFEST"), "it names no protocol version"))
}

impl Release {
    /// Verifies and unpacks the release in `source`.
    pub(super) fn open(source: &Path, key_file: &Path, arch: Option<&str>) -> CliResult<Self> {
        let checksums = signed_checksums(source, key_file)?;
        let entries: Vec<_> = checksums.lines().filter_map(|it| tarball_entry(it, arch)).collect();
        let [(archive_hash, name, version)] = entries.try_into().map_err(|all: Vec<_>| {
            CliError::usage(format!("SHA256SUMS lists {} matching archives, not one", all.len()))
                .hint("--arch selects kanjo-VERSION-linux-ARCH.tar.gz")
        })?;
        let dir = tempfile::Builder::new().permissions(Permissions::from_mode(0o700)).tempdir();
        let dir = dir.map_err(|error| CliError::file(&std::env::temp_dir(), error))?;
        let (original, copy, root) =
            (source.join(name), dir.path().join(TARBALL), dir.path().join(ROOT));
        let hash = |path: &Path| hash_binary(path).map_err(|error| CliError::file(path, error));
        fs::copy(&original, &copy).map_err(|error| CliError::file(&original, error))?;
        if hash(&copy)? != archive_hash {
            return Err(untrusted(&original, "it does not match the signed checksum"));
        }
        fs::create_dir(&root).map_err(|error| CliError::file(&root, error))?;
        let mut tar = Command::new("tar");
        tar.arg("-xzf").arg(copy).arg("-C").arg(&root).arg("--strip-components=1");
        run("unpack the release with tar", &mut tar, UNPACK_TIMEOUT)?;
        // The signature does not cover what a link points to.
        let mut find = Command::new("find");
        find.args([".", "!", "-type", "f", "!", "-type", "d"]).current_dir(&root);
        if let Some(entry) = run("list the release", &mut find, UNPACK_TIMEOUT)?.lines().next() {
            return Err(untrusted(&original, format!("{entry} is not a regular file")));
        }
        let binary_hash = hash(&root.join("bin/kanjo"))?;
        let sentinel_hash = hash(&root.join("bin/kanjo-sentinel"))?;
        let protocol = protocol_of(&root.join("MANIFEST"))?;
        let mut list = Command::new("sh");
        list.args(["-c", "ls -A; ls -Ad bin/*"]).current_dir(&root);
        let entries = run("list the release", &mut list, UNPACK_TIMEOUT)?;
        Ok(Self { version, archive_hash, binary_hash, sentinel_hash, protocol, entries, dir })
    }

    pub(super) fn tarball(&self) -> PathBuf {
        self.dir.path().join(TARBALL)
    }

    /// Returns the directory of the unpacked archive.
    pub(super) fn root(&self) -> PathBuf {
        self.dir.path().join(ROOT)
    }
}
