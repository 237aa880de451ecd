//! The layout and creation of a node's data directory.
//!
//! ```text
//! DIR/genesis.json   the genesis (public)
//! DIR/vote.key       the node's vote key, 64 hexadecimal digits, mode 0600
//! DIR/log/           the block log: the source of truth
//! DIR/watermark/     shows that the directory is not a copy or rolled back; see `watermark`
//! DIR/clock          the time at which the node last ran; see `clock`
//! DIR/protocol       the active protocol version; see `protocol`
//! DIR/state/         the state store, rebuilt from a snapshot and the log when damaged
//! DIR/index/         secondary index, rebuilt from the log when damaged
//! DIR/auth/          credentials, certificates and logs of the API ([`kanjo_auth::files`])
//! ```
//! The directory has mode 0700.

use kanjo_auth::AuthError;
use kanjo_auth::files::private_dir;
use kanjo_runtime::files::{Readers, read_text};
use kanjo_transport::keys::TransportKey;
use kanjo_types::block::{Certificate, Header, Vote, challenge, integrity_answer, vote_digest};
use kanjo_types::genesis::{GenesisError, check_version};
use kanjo_types::membership::{Notice, NoticeSignature, notice_digest};
use kanjo_types::signature::{KeyKind, SecretKey};
use kanjo_types::{ChainId, Genesis, Hash};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

pub use kanjo_replica::storage::layout::{certificates_path, log_path, state_path};

/// Maximum size of a genesis file.
const GENESIS_BYTES_MAX: u64 = 64 << 20;

/// The data directory cannot be created or used.
#[derive(Debug, thiserror::Error)]
pub enum DataError {
    /// The directory already holds a ledger.
    #[error("{0} already holds a ledger; choose another directory or start the node with it")]
    AlreadyExists(PathBuf),
    /// The directory holds no ledger.
    #[error("{0} holds no ledger (no genesis.json); create one with 'kanjo init'")]
    NoLedger(PathBuf),
    /// A file could not be read or written.
    #[error("{path}: {source}")]
    Io {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The directory cannot be made private.
    #[error(transparent)]
    NotPrivate(#[from] AuthError),
    /// The genesis file cannot be parsed.
    #[error("{path} is not a genesis: {reason}")]
    NotAGenesis {
        /// The file.
        path: PathBuf,
        /// The cause.
        reason: String,
    },
    /// The genesis is invalid.
    #[error("{path}: {source}")]
    Genesis {
        /// The file.
        path: PathBuf,
        /// The violated rule.
        source: GenesisError,
    },
    /// The ledger needs a newer release.
    #[error(transparent)]
    Protocol(#[from] kanjo_types::protocol::UnsupportedProtocol),
    /// The vote key does not belong to a voter of the genesis.
    #[error(
        "the vote key in {0} belongs to no voter of the genesis; use the key that was created \
        with the genesis"
    )]
    NotAVoter(PathBuf),
    /// The vote key file is damaged.
    #[error("{0} is not a vote key: expected 64 hexadecimal digits")]
    NotAKey(PathBuf),
}

fn io_error(path: &Path) -> impl FnOnce(io::Error) -> DataError + '_ {
    move |source| DataError::Io { path: path.to_owned(), source }
}

/// Returns the path of the genesis in the data directory `dir`.
pub fn genesis_path(dir: &Path) -> PathBuf {
    dir.join("genesis.json")
}

/// Returns the path of a standalone node's vote key in the data directory `dir`.
pub fn vote_key_path(dir: &Path) -> PathBuf {
    dir.join("vote.key")
}

/// Returns whether the logs in `dir` have the layout of a cluster member.
pub(crate) fn has_certificate_log(dir: &Path) -> bool {
    certificates_path(dir).exists()
}

/// Returns the path of the log that holds a cluster member's block 0.
pub fn genesis_log_path(dir: &Path) -> PathBuf {
    dir.join("genesis-log")
}

/// Returns the path of a cluster member's Raft metadata.
pub fn raft_path(dir: &Path) -> PathBuf {
    dir.join("engine")
}

/// Returns the path of a cluster member's transport key.
pub fn transport_key_path(dir: &Path) -> PathBuf {
    dir.join("transport.key")
}

/// Returns the path of the file that says which ledger the state store belongs to.
pub(crate) fn state_chain_path(dir: &Path) -> PathBuf {
    state_path(dir).join("chain")
}

/// Returns whether the state store in `dir` is known to belong to `chain`.
pub(crate) fn has_state_of(dir: &Path, chain: ChainId) -> bool {
    fs::read(state_chain_path(dir)).is_ok_and(|stored| stored == chain.0.0)
}

/// Returns the height up to which the state of `chain` in `dir` was flushed.
pub fn flushed_height(dir: &Path, chain: ChainId) -> Option<u64> {
    kanjo_store::state::stored_height(&state_path(dir)).filter(|_| has_state_of(dir, chain))
}

/// Returns the path of the index in the data directory `dir`.
pub fn index_path(dir: &Path) -> PathBuf {
    dir.join("index")
}

/// Creates the data directory of a new single-node ledger.
///
/// # Errors
/// Returns [`DataError`]; an existing ledger is never modified.
pub fn create(dir: &Path, genesis: &Genesis, vote_secret: [u8; 32]) -> Result<(), DataError> {
    let path = genesis_path(dir);
    genesis.check().map_err(|source| DataError::Genesis { path: path.clone(), source })?;
    if path.exists() || log_path(dir).exists() {
        return Err(DataError::AlreadyExists(dir.to_owned()));
    }
    let key = vote_key(vote_secret);
    if voter_position(genesis, &key).is_none() {
        return Err(DataError::NotAVoter(vote_key_path(dir)));
    }
    private_dir(dir)?;
    let json = serde_json::to_string_pretty(genesis).map_err(|error| DataError::NotAGenesis {
        path: path.clone(),
        reason: error.to_string(),
    })?;
    write_durably(&vote_key_path(dir), hex::encode(vote_secret).as_bytes(), Readers::Owner)?;
    mark_original(dir)?;
    // Write the genesis last: without it, the directory does not count as a ledger.
    write_durably(&path, json.as_bytes(), Readers::Anyone)
}

/// Lets a standalone node sign from `dir`, whether or not it is a copy. Operators use
/// `kanjo restore confirm`, which checks the directory first.
///
/// # Errors
/// Returns [`DataError`] if the watermark cannot be written.
pub fn mark_original(dir: &Path) -> Result<(), DataError> {
    super::watermark::mark_original(dir).map_err(io_error(dir))
}

/// Creates the data directory of a cluster member, with the genesis and its transport key. The vote
/// key stays with its sentinel.
///
/// # Errors
/// Returns [`DataError`]; an existing ledger is never modified.
pub fn create_member(dir: &Path, genesis: &Genesis, link: &TransportKey) -> Result<(), DataError> {
    let path = genesis_path(dir);
    genesis.check().map_err(|source| DataError::Genesis { path: path.clone(), source })?;
    if path.exists() || log_path(dir).exists() {
        return Err(DataError::AlreadyExists(dir.to_owned()));
    }
    private_dir(dir)?;
    let json = serde_json::to_string_pretty(genesis).map_err(|error| DataError::NotAGenesis {
        path: path.clone(),
        reason: error.to_string(),
    })?;
    let key_path = transport_key_path(dir);
    link.write_new(&key_path).map_err(|error| DataError::Io {
        path: key_path.clone(),
        source: io::Error::other(error),
    })?;
    write_durably(&path, json.as_bytes(), Readers::Anyone)
}

fn write_durably(path: &Path, bytes: &[u8], readers: Readers) -> Result<(), DataError> {
    kanjo_runtime::files::replace(path, bytes, readers).map_err(io_error(path))
}

/// Reads and validates the genesis of the ledger in `dir`. Everything that opens a data directory
/// begins with this.
///
/// # Errors
/// Returns [`DataError`] if the genesis is missing or invalid, or the ledger needs a newer release.
pub fn load_genesis(dir: &Path) -> Result<Genesis, DataError> {
    let path = genesis_path(dir);
    if !path.exists() {
        return Err(DataError::NoLedger(dir.to_owned()));
    }
    super::protocol::check(dir)?;
    read_genesis(&path)
}

/// Reads and validates a genesis file.
///
/// # Errors
/// Returns [`DataError`] if the file cannot be read or parsed, or the genesis is invalid.
pub fn read_genesis(path: &Path) -> Result<Genesis, DataError> {
    let invalid = |reason: String| DataError::NotAGenesis { path: path.to_owned(), reason };
    let bytes = read_text(path, GENESIS_BYTES_MAX).map_err(io_error(path))?.into_bytes();
    let refused = |source| DataError::Genesis { path: path.to_owned(), source };
    check_version(&bytes).map_err(|error| refused(error.into()))?;
    let genesis: Genesis =
        serde_json::from_slice(&bytes).map_err(|error| invalid(error.to_string()))?;
    genesis.check().map_err(refused)?;
    Ok(genesis)
}

fn vote_key(secret: [u8; 32]) -> SecretKey {
    let key = SecretKey::from_seed(KeyKind::Ed25519, secret);
    #[allow(clippy::expect_used)] // Any 32 bytes are an Ed25519 secret key.
    key.expect("any 32 bytes are an Ed25519 secret key")
}

fn voter_position(genesis: &Genesis, key: &SecretKey) -> Option<u16> {
    let public = key.public();
    let is_mine = |key: &[u8; 32]| kanjo_types::PublicKey::Ed25519(*key) == public;
    let position = genesis.voters.iter().position(|voter| is_mine(&voter.key))?;
    u16::try_from(position).ok()
}

/// Returns the free bytes on the file system of `dir`, or `None` if they cannot be determined.
pub fn disk_free(dir: &Path) -> Option<u64> {
    let stats = rustix::fs::statvfs(dir).ok()?;
    Some(stats.f_bavail.saturating_mul(stats.f_frsize))
}

/// The node's vote key and its position among the voters.
pub struct Voter {
    pub(crate) key: SecretKey,
    /// The index among the voters of the genesis.
    pub position: u16,
    /// The hash of the node's certificate.
    pub(crate) certificate: Hash,
}

impl Voter {
    /// Signs a notice of `epoch`, as a member's sentinel would.
    pub fn sign(&self, chain: ChainId, epoch: u64, notice: &Notice) -> NoticeSignature {
        let signature = self.key.sign(&notice_digest(chain, epoch, notice));
        NoticeSignature { member: self.position, signature }
    }

    /// Returns the certificate of a ledger's only voter for `header`. There is no proposal
    /// signature, and the integrity answer is computed in-process for the running binary.
    pub fn certify(&self, measurement: &Hash, epoch: u64, header: &Header) -> Certificate {
        let hash = header.hash();
        let parent = header.parents.first().copied().unwrap_or_default();
        let seed = challenge(&parent, &[]);
        let answer = integrity_answer(measurement, &self.certificate, &seed, &hash);
        let signature = self.key.sign(&vote_digest(epoch, header.height, &hash, &answer));
        Certificate { epoch, votes: vec![Vote { voter: self.position, answer, signature }] }
    }
}

/// Reads a standalone node's vote key. Fails unless it is that of a voter in the genesis.
pub fn load_voter(dir: &Path, genesis: &Genesis) -> Result<Voter, DataError> {
    let path = vote_key_path(dir);
    let text = fs::read_to_string(&path).map_err(io_error(&path))?;
    let mut secret = [0u8; 32];
    hex::decode_to_slice(text.trim(), &mut secret).map_err(|_| DataError::NotAKey(path.clone()))?;
    let key = vote_key(secret);
    let position = voter_position(genesis, &key).ok_or(DataError::NotAVoter(path))?;
    let mine = genesis.voters.get(usize::from(position));
    let certificate = mine.map(|voter| voter.certificate().hash(genesis.chain_id()));
    Ok(Voter { key, position, certificate: certificate.unwrap_or_default() })
}
