//! Static X25519 transport keys. A node's public key is part of its certificate.

use crate::session::ConnectionError;
use kanjo_runtime::files::Readers;
use snow::params::DHChoice;
use snow::resolvers::{CryptoResolver, DefaultResolver};
use std::fs;
use std::io::Read;
use std::path::Path;
use zeroize::Zeroizing;

/// Size of a public or private key.
pub const KEY_LEN: usize = 32;
/// The public key of a transport key pair.
pub type TransportPublicKey = [u8; KEY_LEN];

const FILE_START: &str = "kanjo-link-key-1 ";
const FILE_LEN: usize = FILE_START.len() + 2 * KEY_LEN + 1;

/// A transport key pair. The private key is zeroized on drop and omitted from `Debug` output.
#[derive(Clone)]
pub struct TransportKey {
    private: Zeroizing<[u8; KEY_LEN]>,
    public: TransportPublicKey,
}

impl std::fmt::Debug for TransportKey {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "LinkKey({})", hex::encode(self.public))
    }
}

impl TransportKey {
    /// Generates a key pair from the operating system's random number generator.
    ///
    /// # Errors
    /// Returns [`ConnectionError::Random`] if no randomness is available.
    pub fn generate() -> Result<Self, ConnectionError> {
        let mut private = Zeroizing::new([0u8; KEY_LEN]);
        getrandom::fill(private.as_mut_slice()).map_err(|_| ConnectionError::Random)?;
        Self::from_private(&private)
    }

    /// Derives the key pair from a private key.
    ///
    /// # Errors
    /// Returns [`ConnectionError::Setup`] if X25519 is unavailable, which cannot happen in this
    /// build.
    pub fn from_private(private: &[u8; KEY_LEN]) -> Result<Self, ConnectionError> {
        let mut agreement =
            DefaultResolver.resolve_dh(&DHChoice::Curve25519).ok_or(ConnectionError::Setup)?;
        agreement.set(private);
        let public = agreement.pubkey().try_into().map_err(|_| ConnectionError::Setup)?;
        Ok(Self { private: Zeroizing::new(*private), public })
    }

    /// Derives a secret for another purpose, which `context` names (BLAKE3 `derive_key`).
    #[must_use]
    pub fn derive(&self, context: &str) -> [u8; 32] {
        blake3::derive_key(context, self.private.as_slice())
    }

    /// Returns the public key.
    #[must_use]
    pub fn public(&self) -> TransportPublicKey {
        self.public
    }

    pub(crate) fn private(&self) -> &[u8; KEY_LEN] {
        &self.private
    }

    /// Reads a key file.
    ///
    /// # Errors
    /// Returns [`ConnectionError::KeyFile`] if the file is unreadable, malformed, or accessible to
    /// users other than its owner.
    pub fn read(path: &Path) -> Result<Self, ConnectionError> {
        let refused =
            |why: String| ConnectionError::KeyFile { path: path.display().to_string(), why };
        let file = fs::File::open(path).map_err(|error| refused(error.to_string()))?;
        let about = file.metadata().map_err(|error| refused(error.to_string()))?;
        if open_to_others(path, &about) {
            return Err(refused("accessible to other users; set its mode to 0600".into()));
        }
        let mut text = Zeroizing::new(Vec::with_capacity(FILE_LEN + 1));
        let read_max = FILE_LEN as u64 + 1;
        file.take(read_max).read_to_end(&mut text).map_err(|error| refused(error.to_string()))?;
        let digits =
            text.strip_prefix(FILE_START.as_bytes()).and_then(|rest| rest.strip_suffix(b"\n"));
        let mut private = Zeroizing::new([0u8; KEY_LEN]);
        digits
            .and_then(|digits| hex::decode_to_slice(digits, private.as_mut_slice()).ok())
            .ok_or_else(|| refused(format!("expected `{FILE_START}` followed by 64 hex digits")))?;
        Self::from_private(&private)
    }

    /// Writes the key to a new file with mode 0600, then fsyncs the file and its directory.
    ///
    /// # Errors
    /// Returns [`ConnectionError::KeyFile`] if the file already exists or cannot be written.
    pub fn write_new(&self, path: &Path) -> Result<(), ConnectionError> {
        let refused = |error: std::io::Error| {
            let path = path.display().to_string();
            ConnectionError::KeyFile { path, why: error.to_string() }
        };
        let mut text = Zeroizing::new(Vec::with_capacity(FILE_LEN));
        let mut digits = Zeroizing::new([0u8; 2 * KEY_LEN]);
        hex::encode_to_slice(*self.private, digits.as_mut_slice())
            .map_err(|_| ConnectionError::Setup)?;
        text.extend_from_slice(FILE_START.as_bytes());
        text.extend_from_slice(digits.as_slice());
        text.push(b'\n');
        kanjo_runtime::files::create(path, &text, Readers::Owner).map_err(refused)
    }
}

/// Returns `false` for the low-order points, including zero. Their shared secret is predictable, so
/// anyone could impersonate a member admitted with such a key.
#[must_use]
pub fn is_usable(public: &TransportPublicKey) -> bool {
    let Some(mut agreement) = DefaultResolver.resolve_dh(&DHChoice::Curve25519) else {
        return false;
    };
    // Any private key works, because clamping makes it a multiple of the cofactor.
    agreement.set(&[1; KEY_LEN]);
    let mut secret = [0u8; KEY_LEN];
    agreement.dh(public, &mut secret).is_ok() && secret != [0; KEY_LEN]
}

#[cfg(unix)]
fn open_to_others(path: &Path, about: &fs::Metadata) -> bool {
    !kanjo_runtime::files::is_private(path, about)
}

#[cfg(not(unix))]
fn open_to_others(_: &Path, _: &fs::Metadata) -> bool {
    false
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn key_files_round_trip_and_invalid_ones_are_rejected() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("transport.key");
        let key = TransportKey::generate().unwrap();
        key.write_new(&path).unwrap();
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(TransportKey::read(&path).unwrap().public(), key.public());
        assert!(key.write_new(&path).is_err(), "a key is never overwritten");

        fs::set_permissions(&path, fs::Permissions::from_mode(0o640)).unwrap();
        assert!(TransportKey::read(&path).unwrap_err().to_string().contains("0600"));
        fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
        let mut text = fs::read(&path).unwrap();
        text.push(b'\n');
        fs::write(&path, &text).unwrap();
        assert!(TransportKey::read(&path).is_err(), "trailing bytes");
    }

    #[test]
    fn keys_of_low_order_are_not_usable() {
        let mut one = [0; 32];
        one[0] = 1;
        // u = p − 1, p, and a point of order 8 (RFC 7748's curve, little-endian).
        let near = |first: u8| {
            let mut key = [0xff; 32];
            (key[0], key[31]) = (first, 0x7f);
            key
        };
        let eighth: [u8; 32] = [
            0xe0, 0xeb, 0x7a, 0x7c, 0x3b, 0x41, 0xb8, 0xae, 0x16, 0x56, 0xe3, 0xfa, 0xf1, 0x9f,
            0xc4, 0x6a, 0xda, 0x09, 0x8d, 0xeb, 0x9c, 0x32, 0xb1, 0xfd, 0x86, 0x62, 0x05, 0x16,
            0x5f, 0x49, 0xb8, 0x00,
        ];
        for key in [[0; 32], one, near(0xec), near(0xed), eighth] {
            assert!(!is_usable(&key), "{}", hex::encode(key));
        }
        assert!(is_usable(&TransportKey::generate().unwrap().public()));
    }

    #[test]
    fn the_public_key_matches_rfc_7748() {
        // Alice's key pair from RFC 7748, section 6.1.
        let alice: [u8; 32] = [
            0x77, 0x07, 0x6d, 0x0a, 0x73, 0x18, 0xa5, 0x7d, 0x3c, 0x16, 0xc1, 0x72, 0x51, 0xb2,
            0x66, 0x45, 0xdf, 0x4c, 0x2f, 0x87, 0xeb, 0xc0, 0x99, 0x2a, 0xb1, 0x77, 0xfb, 0xa5,
            0x1d, 0xb9, 0x2c, 0x2a,
        ];
        let key = TransportKey::from_private(&alice).unwrap();
        assert_eq!(
            hex::encode(key.public()),
            "8520f0098930a754748b7ddcb43ef75a0dbf3a0d26381af4eba4a98eaa9b4e6a"
        );
    }
}
