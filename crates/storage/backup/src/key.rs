//! The key hierarchy.
//!
//! ```text
//! restore key (offline) ─┬─▶ shared key ──────┬─ backup key (on every node)
//!                        └─▶ X25519 public ───┘
//! shared key + a node's own secret ─▶ node key, stored wrapped to the X25519 key (Noise N)
//! ```
//! A cluster's backup holds every member's vote key. With one symmetric key, whoever took over one
//! member could sign for a quorum.

use crate::BackupError;
use curve25519_dalek::MontgomeryPoint;
use std::str::FromStr;
use zeroize::Zeroizing;

const BACKUP_PREFIX: &str = "kanjo-backup-key-1 ";
const RESTORE_PREFIX: &str = "kanjo-restore-key-1 ";
const NOISE: &str = "Noise_N_25519_ChaChaPoly_BLAKE2s";
/// An ephemeral public key, the node key and a tag.
pub(crate) const WRAPPED_BYTES: usize = 32 + 32 + 16;

pub(crate) type Secret = Zeroizing<[u8; 32]>;

pub(crate) fn derive(purpose: &str, material: &[u8]) -> Secret {
    Zeroizing::new(blake3::derive_key(&format!("kanjo 2026 backup v1 {purpose}"), material))
}

fn noise() -> Result<snow::Builder<'static>, snow::Error> {
    Ok(snow::Builder::new(NOISE.parse()?))
}

/// The key that writes backups and reads their blocks. It cannot read other nodes' files.
#[derive(Clone)]
pub struct BackupKey {
    pub(crate) shared: Secret,
    pub(crate) recipient: [u8; 32],
}

impl BackupKey {
    /// Returns the content of the key's file.
    #[must_use]
    pub fn encode(&self) -> Zeroizing<String> {
        let (shared, recipient) = (hex::encode(*self.shared), hex::encode(self.recipient));
        Zeroizing::new(format!("{BACKUP_PREFIX}{shared}{recipient}{}\n", self.checksum()))
    }

    /// No node can use the recipient's key, so damage to it would show only in a restore.
    fn checksum(&self) -> String {
        let keys = Zeroizing::new([*self.shared, self.recipient]);
        hex::encode(derive("checksum", keys.as_flattened()).get(..4).unwrap_or_default())
    }

    pub(crate) fn node_key(&self, node_secret: &[u8]) -> Secret {
        derive("node", &Zeroizing::new([self.shared.as_slice(), node_secret].concat()))
    }

    pub(crate) fn wrap(&self, node_key: &Secret) -> Result<Vec<u8>, BackupError> {
        let wrap = || -> Result<Vec<u8>, snow::Error> {
            let mut state = noise()?.remote_public_key(&self.recipient)?.build_initiator()?;
            let mut message = vec![0; 2 * WRAPPED_BYTES];
            let length = state.write_message(node_key.as_slice(), &mut message)?;
            message.truncate(length);
            Ok(message)
        };
        wrap().map_err(|_| BackupError::Encryption)
    }
}

/// The key that reads everything in a backup. No node needs it.
pub struct RestoreKey(Secret);

impl RestoreKey {
    /// Generates a key.
    ///
    /// # Errors
    /// Fails if the system has no randomness.
    pub fn generate() -> Result<Self, BackupError> {
        let mut seed = Secret::default();
        getrandom::fill(seed.as_mut_slice()).map_err(|_| BackupError::Encryption)?;
        Ok(Self(seed))
    }

    /// Returns the content of the key's file.
    #[must_use]
    pub fn encode(&self) -> Zeroizing<String> {
        Zeroizing::new(format!("{RESTORE_PREFIX}{}\n", hex::encode(*self.0)))
    }

    /// Returns the key for the nodes.
    #[must_use]
    pub fn backup_key(&self) -> BackupKey {
        let recipient = MontgomeryPoint::mul_base_clamped(*self.private()).to_bytes();
        BackupKey { shared: derive("shared", self.0.as_slice()), recipient }
    }

    fn private(&self) -> Secret {
        derive("recipient", self.0.as_slice())
    }

    pub(crate) fn unwrap_node_key(&self, wrapped: &[u8]) -> Option<Secret> {
        let private = self.private();
        let builder = noise().ok()?.local_private_key(private.as_slice()).ok()?;
        let mut key = Zeroizing::new([0; WRAPPED_BYTES]);
        let mut state = builder.build_responder().ok()?;
        let length = state.read_message(wrapped, key.as_mut_slice()).ok()?;
        Some(Zeroizing::new(key.get(..length)?.try_into().ok()?))
    }
}

/// Either key, as parsed from its file.
pub enum Key {
    /// A backup key.
    Backup(BackupKey),
    /// A restore key.
    Restore(RestoreKey),
}

impl Key {
    /// Returns the backup key, which a restore key includes.
    #[must_use]
    pub fn backup_key(&self) -> BackupKey {
        match self {
            Self::Backup(key) => key.clone(),
            Self::Restore(key) => key.backup_key(),
        }
    }
}

impl FromStr for Key {
    type Err = BackupError;

    fn from_str(text: &str) -> Result<Self, BackupError> {
        let decode = |digits: &str| {
            let mut bytes = Secret::default();
            let decoded = hex::decode_to_slice(digits.trim_end(), bytes.as_mut_slice());
            decoded.map(|()| bytes).map_err(|_| BackupError::InvalidKey)
        };
        if let Some(seed) = text.strip_prefix(RESTORE_PREFIX) {
            return Ok(Self::Restore(RestoreKey(decode(seed)?)));
        }
        let parts = text.strip_prefix(BACKUP_PREFIX).and_then(|rest| rest.split_at_checked(64));
        let (shared, rest) = parts.ok_or(BackupError::InvalidKey)?;
        let (recipient, checksum) = rest.split_at_checked(64).ok_or(BackupError::InvalidKey)?;
        let key = BackupKey { shared: decode(shared)?, recipient: *decode(recipient)? };
        let is_intact = key.checksum() == checksum.trim_end();
        is_intact.then_some(Self::Backup(key)).ok_or(BackupError::InvalidKey)
    }
}
