//! Key escrow: files that the backup key encrypts, and only the restore key decrypts.
//!
//! ```text
//! escrow := recipient:32  wrapped random key:80  object under that key
//! ```

use crate::format::Cipher;
use crate::key::{Secret, WRAPPED_BYTES};
use crate::{BackupError, BackupKey, RestoreKey};
use kanjo_types::Hash;
use zeroize::Zeroizing;

const NAME: &str = "escrow";

impl BackupKey {
    /// Encrypts the contents of `files` to the restore key.
    ///
    /// # Errors
    /// Fails if the system has no randomness.
    pub fn escrow(&self, files: &[Vec<u8>]) -> Result<Vec<u8>, BackupError> {
        let mut key = Secret::default();
        getrandom::fill(key.as_mut_slice()).map_err(|_| BackupError::Encryption)?;
        let object = Cipher::new(&key, Hash::default()).seal(NAME, &files)?;
        Ok([self.recipient.to_vec(), self.wrap(&key)?, object].concat())
    }

    /// Returns whether `escrow` was made for this key's restore key.
    #[must_use]
    pub fn is_recipient_of(&self, escrow: &[u8]) -> bool {
        escrow.starts_with(&self.recipient)
    }
}

impl RestoreKey {
    /// Returns the files in an escrow, or `None` if it is damaged or was made for another key.
    #[must_use]
    pub fn open_escrow(&self, escrow: &[u8]) -> Option<Zeroizing<Vec<Vec<u8>>>> {
        let rest = escrow.strip_prefix(&self.backup_key().recipient)?;
        let (wrapped, object) = rest.split_at_checked(WRAPPED_BYTES)?;
        let cipher = Cipher::new(&self.unwrap_node_key(wrapped)?, Hash::default());
        cipher.open(NAME, object).ok().map(Zeroizing::new)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_restore_key_opens_an_intact_escrow() {
        let (key, other) = (RestoreKey::generate().unwrap(), RestoreKey::generate().unwrap());
        let files = [b"vote key".to_vec(), Vec::new()];
        let escrow = key.backup_key().escrow(&files).unwrap();
        assert_eq!(*key.open_escrow(&escrow).unwrap(), files);
        assert!(!other.backup_key().is_recipient_of(&escrow));
        assert!(other.open_escrow(&escrow).is_none());
        for at in (0..escrow.len()).step_by(7) {
            let mut changed = escrow.clone();
            changed[at] ^= 1;
            assert!(key.open_escrow(&changed).is_none(), "{at}");
            assert!(key.open_escrow(&escrow[..at]).is_none(), "{at}");
        }
    }
}
