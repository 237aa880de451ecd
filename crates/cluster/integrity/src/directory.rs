//! The sentinel's data directory: keys, guard record and settings. Created by `init` and opened by
//! `run`.
//!
//! ```text
//! DIR/                0700
//!   vote.key          0600  the vote key; written last, so it marks a completed `init`
//!   channel.key       0600  the sentinel's transport key
//!   settings.json           the attestor's kind and location
//!   guard                   the guard's record (`kanjo_store::slots`)
//!   status.sock             serves the status while the sentinel runs
//! ATTESTOR/           0700  software attestor only: DIR/attestor, or preferably elsewhere
//!   attestor.key      0600
//!   counter
//!   counter.unsynced
//! ```
//! Keys are not encrypted: anyone who can read the directory has the vote key.
//!
//! # Invariants
//! - A vote key is never overwritten, and a fresh guard record is never created for an existing
//!   key, except by [`restore_guard`].

use crate::appraisal::pinned;
use crate::attestor::software::{SoftwareAttestor, UnsyncedCounter};
use crate::attestor::tpm2::Tpm2Attestor;
use crate::attestor::{Attestor, AttestorError, AttestorKind};
use crate::double_sign_guard::{Guard, GuardError};
use crate::evidence::TrustAnchor;
use crate::rules::GuardState;
use crate::signing::GuardedKey;
use crate::tpm::{Address, TpmError};
use ed25519_zebra::{SigningKey, VerificationKeyBytes};
use kanjo_runtime::files::{Readers, create_dirs};
use kanjo_store::disk::{Disk, RealDisk};
use kanjo_store::slots::{SlotError, SlotFile};
use kanjo_transport::keys::TransportKey;
use kanjo_transport::session::ConnectionError;
use serde::{Deserialize, Serialize};
use std::fs::{self, Permissions};
use std::io::{self, Read};
use std::num::NonZeroU64;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use zeroize::Zeroizing;

const KEY_START: &str = "kanjo-vote-key-1 ";
const KEY_FILE_MAX: u64 = 256;
/// The files from which [`restore_guard`] rebuilds a sentinel. A key escrow has them in this order.
pub const PORTABLE_FILES: [&str; 4] =
    ["vote.key", "channel.key", "settings.json", "attestor/attestor.key"];

/// An error in creating or opening a sentinel directory.
#[derive(Debug, thiserror::Error)]
pub enum DirectoryError {
    /// The directory is already initialised.
    #[error("{0} already contains a vote key, which is never overwritten")]
    Exists(PathBuf),
    /// The directory is not initialised.
    #[error("{0} contains no vote key; create a sentinel with: kanjo-sentinel init --dir {0}")]
    Missing(PathBuf),
    /// A file cannot be read or written, or is invalid.
    #[error("{path}: {why}", path = path.display())]
    File {
        /// The file's path.
        path: PathBuf,
        /// The reason.
        why: String,
    },
    /// The channel key cannot be generated, read or written.
    #[error(transparent)]
    ChannelKey(#[from] ConnectionError),
    /// A slot file (guard record or counter) cannot be opened.
    #[error(transparent)]
    Slot(#[from] SlotError),
    /// The guard failed or refused to open.
    #[error(transparent)]
    Guard(#[from] GuardError),
    /// The attestor failed.
    #[error(transparent)]
    Attestor(#[from] AttestorError),
}

/// The kind and location of a sentinel's attestor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "attestor", rename_all = "snake_case", deny_unknown_fields)]
pub enum AttestorSettings {
    /// The file-based attestor.
    Software {
        /// The attestor's directory. A relative path is resolved against the sentinel's directory.
        dir: PathBuf,
    },
    /// A TPM.
    Tpm2 {
        /// `swtpm:HOST:PORT[:CONTROL_PORT]` or `device:PATH`.
        tpm: String,
        /// NV index of the counter.
        counter_index: u32,
        /// Bit mask of the PCRs to quote: bit n selects PCR n.
        registers: u32,
    },
}

/// The settings chosen at `init`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    /// The attestor.
    #[serde(flatten)]
    pub attestor: AttestorSettings,
    /// Maximum number of signed heights between durable counter increments.
    pub counter_sync_heights: NonZeroU64,
}

/// The public keys and attestation values of a newly created sentinel.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct SentinelInfo {
    /// The public vote key, for the node's certificate.
    #[serde(with = "hex::serde")]
    pub vote_key: [u8; 32],
    /// The public channel key, for the node's configuration.
    #[serde(with = "hex::serde")]
    pub channel_key: [u8; 32],
    /// The kind of attestor.
    pub attestor: AttestorKind,
    /// The key that verifiers pin, in hex: the software attestor's Ed25519 key, or x ‖ y of the
    /// TPM's attestation key.
    pub attestation_key: String,
    /// Current values of the quoted PCRs; empty unless the attestor is a TPM.
    pub pcrs: std::collections::BTreeMap<u8, kanjo_types::Hash>,
    /// The attestation key and PCRs in the form used in a node certificate.
    pub pinned: kanjo_types::membership::Attestor,
}

/// A sentinel that is ready to sign.
pub struct OpenSentinel {
    /// The vote key and its guard.
    pub signing: GuardedKey,
    /// The sentinel's transport key.
    pub channel_key: TransportKey,
    /// The settings chosen at `init`.
    pub settings: Settings,
}

/// The status of a sentinel that is not running, read from its files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct OfflineStatus {
    /// The public vote key.
    #[serde(with = "hex::serde")]
    pub vote_key: [u8; 32],
    /// The public channel key.
    #[serde(with = "hex::serde")]
    pub channel_key: [u8; 32],
    /// The ledger that the sentinel is bound to, if any.
    pub chain: Option<kanjo_types::id::ChainId>,
    /// The counter value in the guard's record.
    pub count: u64,
    /// The highest height voted for.
    pub highest_vote: Option<u64>,
}

/// Returns the path of the socket on which a running sentinel serves its status.
#[must_use]
pub fn status_socket(dir: &Path) -> PathBuf {
    dir.join("status.sock")
}

/// Creates a sentinel's keys, guard record and attestor.
///
/// # Errors
/// Fails if the directory is already initialised, or on a file or attestor error. A failed call can
/// be retried.
pub fn init(dir: &Path, settings: &Settings) -> Result<SentinelInfo, DirectoryError> {
    let vote_path = dir.join("vote.key");
    if vote_path.exists() {
        return Err(DirectoryError::Exists(dir.to_owned()));
    }
    make_private_dir(dir)?;
    let mut parts = open_attestor(dir, &settings.attestor, true)?;
    let seed = random_seed()?;
    let vote_key = VerificationKeyBytes::from(&SigningKey::from(*seed)).into();
    let (mut guard, _) = SlotFile::open(disk(), &dir.join("guard"))?;
    Guard::create(vote_key, &mut guard, parts.attestor.as_mut())?;
    let channel_path = dir.join("channel.key");
    if channel_path.exists() {
        // Left over from an interrupted `init`.
        fs::remove_file(&channel_path).map_err(file_error(&channel_path))?;
    }
    let channel = TransportKey::generate()?;
    channel.write_new(&channel_path)?;
    let text = serde_json::to_string_pretty(settings).map_err(|error| DirectoryError::File {
        path: dir.join("settings.json"),
        why: error.to_string(),
    })?;
    write_file(&dir.join("settings.json"), text.as_bytes())?;
    write_seed(&vote_path, &seed)?;
    let channel_key = channel.public();
    let OpenAttestor { attestor, trust } = parts;
    let (attestation_key, pcrs) = match &trust {
        TrustAnchor::Software { key } => (hex::encode(key), crate::tpm::Pcrs::new()),
        TrustAnchor::Tpm2 { key, pcrs } => (hex::encode(key.to_bytes()), pcrs.clone()),
    };
    let (attestor, pinned) = (attestor.kind(), pinned(&trust));
    Ok(SentinelInfo { vote_key, channel_key, attestor, attestation_key, pcrs, pinned })
}

/// Opens a sentinel for signing, which durably increments its counter. `tpm` overrides the stored
/// TPM address.
///
/// # Errors
/// Fails if the directory is not initialised, is locked by another process, or the guard refuses to
/// open.
pub fn open(dir: &Path, tpm: Option<&str>) -> Result<OpenSentinel, DirectoryError> {
    let seed = read_vote_seed(dir)?;
    let mut settings = read_settings(dir)?;
    if let (AttestorSettings::Tpm2 { tpm: address, .. }, Some(given)) =
        (&mut settings.attestor, tpm)
    {
        given.clone_into(address);
    }
    let channel_key = TransportKey::read(&dir.join("channel.key"))?;
    if !portable_files(dir)?.is_empty() {
        replace_damaged_records(dir, &settings)?;
    }
    let (store, record) = SlotFile::open(disk(), &dir.join("guard"))?;
    let attestor = open_attestor(dir, &settings.attestor, false)?.attestor;
    let key = VerificationKeyBytes::from(&SigningKey::from(*seed)).into();
    let heights = settings.counter_sync_heights;
    let guard = Guard::open(key, Box::new(store), record.as_deref(), attestor, heights)?;
    Ok(OpenSentinel { signing: GuardedKey::new(*seed, guard), channel_key, settings })
}

/// Replaces a counter or a guard that fails its checksums, as [`restore_guard`] does after a lost
/// disk. The node's watermark then shows that votes were forgotten, and it recovers before it takes
/// part again.
///
/// This is only for an attestor beside the guard, which whoever can damage the guard could also
/// reset. Any other is meant to withstand that, so its sentinel needs a new key instead.
fn replace_damaged_records(dir: &Path, settings: &Settings) -> Result<(), DirectoryError> {
    let (guard, counter) = (dir.join("guard"), dir.join("attestor/counter"));
    let replace = |path: &Path, record: &[u8]| {
        tracing::warn!(path = %path.display(), "replacing a damaged file");
        SlotFile::replace_damaged(&RealDisk, path, record)
    };
    let record = match SlotFile::open(disk(), &guard) {
        Err(error) if error.is_damage() => None,
        opened => Some(opened?.1.ok_or(GuardError::Missing)?),
    };
    if SlotFile::open(disk(), &counter).is_err_and(|error| error.is_damage()) {
        let state = record.as_deref().map(GuardState::from_record).transpose();
        let count = state.map_err(GuardError::Record)?.map_or(0, |state| state.count);
        replace(&counter, &count.to_le_bytes())?;
    }
    if record.is_none() {
        let key = VerificationKeyBytes::from(&SigningKey::from(*read_vote_seed(dir)?)).into();
        let count = open_attestor(dir, &settings.attestor, false)?.attestor.count()?;
        replace(&guard, &GuardState::new(key, count).to_record())?;
    }
    Ok(())
}

/// Reads a sentinel's status from its files without starting it.
///
/// # Errors
/// Fails if the directory is not initialised or the guard's record is unreadable.
pub fn offline_status(dir: &Path) -> Result<OfflineStatus, DirectoryError> {
    let seed = read_vote_seed(dir)?;
    let path = dir.join("guard");
    let bytes = fs::read(&path).map_err(file_error(&path))?;
    let refused = |why: String| DirectoryError::File { path: path.clone(), why };
    let record = kanjo_store::slots::decode(&bytes).map_err(|fault| refused(fault.to_string()))?;
    let record = record.ok_or(GuardError::Missing)?;
    let state = GuardState::from_record(&record.payload).map_err(GuardError::Record)?;
    Ok(OfflineStatus {
        vote_key: VerificationKeyBytes::from(&SigningKey::from(*seed)).into(),
        channel_key: TransportKey::read(&dir.join("channel.key"))?.public(),
        chain: state.chain,
        count: state.count,
        highest_vote: state.highest_vote().map(|signed| signed.height),
    })
}

/// Returns the files from which [`restore_guard`] can rebuild the sentinel in `dir`. There are none
/// unless its attestor is in its default place: any other is meant to detect a restore.
///
/// # Errors
/// Fails if the settings are malformed.
pub fn portable_files(dir: &Path) -> Result<&'static [&'static str], DirectoryError> {
    // The sentinel may belong to another user, or be elsewhere.
    if fs::File::open(dir.join("vote.key")).is_err() {
        return Ok(&[]);
    }
    let default = fs::canonicalize(dir).map_err(file_error(dir))?.join("attestor");
    Ok(match read_settings(dir)?.attestor {
        AttestorSettings::Software { dir: attestor }
            if fs::canonicalize(dir.join(&attestor)).is_ok_and(|found| found == default) =>
        {
            &PORTABLE_FILES
        }
        _ => &[],
    })
}

/// Gives the restored [`portable_files`] in `dir` a blank guard. The caller must hold the member
/// back as recovering, because the sentinel has forgotten what it signed.
///
/// # Errors
/// Fails if there is a guard already, or on a file error.
pub fn restore_guard(dir: &Path) -> Result<(), DirectoryError> {
    let (mut guard, record) = SlotFile::open(disk(), &dir.join("guard"))?;
    if record.is_some() {
        return Err(DirectoryError::Exists(dir.to_owned()));
    }
    let attestor = AttestorSettings::Software { dir: "attestor".into() };
    let (settings, path) =
        (Settings { attestor, ..read_settings(dir)? }, dir.join("settings.json"));
    let text = serde_json::to_vec_pretty(&settings).map_err(|it| file_error(&path)(it.into()))?;
    write_file(&path, &text)?;
    let key = VerificationKeyBytes::from(&SigningKey::from(*read_vote_seed(dir)?)).into();
    let mut attestor = open_attestor(dir, &settings.attestor, false)?.attestor;
    Guard::create(key, &mut guard, attestor.as_mut())?;
    Ok(())
}

struct OpenAttestor {
    attestor: Box<dyn Attestor>,
    trust: TrustAnchor,
}

fn open_attestor(
    home: &Path,
    settings: &AttestorSettings,
    make: bool,
) -> Result<OpenAttestor, DirectoryError> {
    match settings {
        AttestorSettings::Software { dir } => {
            let dir = &home.join(dir);
            let key_path = dir.join("attestor.key");
            make_private_dir(dir)?;
            if make && !key_path.exists() {
                write_seed(&key_path, &*random_seed()?)?;
            }
            let seed = read_seed(&key_path)?;
            let (counter, record) = SlotFile::open(disk(), &dir.join("counter"))?;
            let path = dir.join("counter.unsynced");
            let unsynced =
                Some(UnsyncedCounter::open(&RealDisk, &path).map_err(file_error(&path))?);
            let (counter, record) = (Box::new(counter), record.as_deref());
            let attestor = SoftwareAttestor::open(*seed, counter, record, unsynced)?;
            let trust = TrustAnchor::Software { key: attestor.public() };
            Ok(OpenAttestor { attestor: Box::new(attestor), trust })
        }
        AttestorSettings::Tpm2 { tpm, counter_index, registers } => {
            let address: Address =
                tpm.parse().map_err(|error: TpmError| AttestorError::Tpm(error))?;
            let mut attestor = Tpm2Attestor::open(&address, *counter_index, *registers)?;
            let trust =
                TrustAnchor::Tpm2 { key: attestor.attestation_key(), pcrs: attestor.pcrs()? };
            Ok(OpenAttestor { attestor: Box::new(attestor), trust })
        }
    }
}

fn disk() -> Arc<dyn Disk> {
    Arc::new(RealDisk)
}

fn file_error(path: &Path) -> impl Fn(io::Error) -> DirectoryError {
    let path = path.to_owned();
    move |error| DirectoryError::File { path: path.clone(), why: error.to_string() }
}

fn make_private_dir(dir: &Path) -> Result<(), DirectoryError> {
    create_dirs(dir, Readers::Owner).map_err(file_error(dir))?;
    if kanjo_runtime::files::is_private(dir, &fs::metadata(dir).map_err(file_error(dir))?) {
        return Ok(());
    }
    fs::set_permissions(dir, Permissions::from_mode(0o700)).map_err(file_error(dir))
}

fn random_seed() -> Result<Zeroizing<[u8; 32]>, DirectoryError> {
    let mut seed = Zeroizing::new([0u8; 32]);
    getrandom::fill(seed.as_mut_slice()).map_err(|_| ConnectionError::Random)?;
    Ok(seed)
}

fn write_seed(path: &Path, seed: &[u8; 32]) -> Result<(), DirectoryError> {
    let text = Zeroizing::new(format!("{KEY_START}{}\n", hex::encode(seed)));
    kanjo_runtime::files::create(path, text.as_bytes(), Readers::Owner).map_err(file_error(path))
}

fn write_file(path: &Path, content: &[u8]) -> Result<(), DirectoryError> {
    kanjo_runtime::files::replace(path, content, Readers::Owner).map_err(file_error(path))
}

fn read_vote_seed(dir: &Path) -> Result<Zeroizing<[u8; 32]>, DirectoryError> {
    let path = dir.join("vote.key");
    if path.exists() { read_seed(&path) } else { Err(DirectoryError::Missing(dir.to_owned())) }
}

fn read_seed(path: &Path) -> Result<Zeroizing<[u8; 32]>, DirectoryError> {
    let refused = |why: &str| DirectoryError::File { path: path.to_owned(), why: why.to_owned() };
    let file = fs::File::open(path).map_err(file_error(path))?;
    if !kanjo_runtime::files::is_private(path, &file.metadata().map_err(file_error(path))?) {
        return Err(refused("accessible to other users; set its mode to 0600"));
    }
    let mut text = Zeroizing::new(String::new());
    file.take(KEY_FILE_MAX).read_to_string(&mut text).map_err(file_error(path))?;
    let digits = text.strip_prefix(KEY_START).map(str::trim_end);
    let mut seed = Zeroizing::new([0u8; 32]);
    digits
        .and_then(|digits| hex::decode_to_slice(digits, seed.as_mut_slice()).ok())
        .ok_or_else(|| refused("not a valid vote key file"))?;
    Ok(seed)
}

fn read_settings(dir: &Path) -> Result<Settings, DirectoryError> {
    let path = dir.join("settings.json");
    let text = fs::read_to_string(&path).map_err(file_error(&path))?;
    serde_json::from_str(&text)
        .map_err(|error| DirectoryError::File { path, why: error.to_string() })
}
