//! Authenticated encryption of the messages on one route, with ChaCha20-Poly1305 (RFC 8439). The
//! format is in `spec/format-links.md`.
//!
//! # Invariants
//! - The nonce is the number of earlier messages, and is not sent. A receiver therefore accepts
//!   exactly a prefix of what was sealed, whatever the broker adds, repeats, drops or reorders.

use bytes::Bytes;
use chacha20poly1305::aead::Aead as _;
use chacha20poly1305::{ChaCha20Poly1305, KeyInit as _, Nonce};

/// One end of a route. Its key must be used for no other route.
pub(crate) struct Cipher {
    aead: ChaCha20Poly1305,
    /// The number of messages sealed or opened.
    pub count: u64,
}

impl Cipher {
    pub(crate) fn new(key: [u8; 32]) -> Self {
        Self { aead: ChaCha20Poly1305::new(&key.into()), count: 0 }
    }

    fn nonce(&self) -> Nonce {
        let mut nonce = [0; 12];
        nonce[4..].copy_from_slice(&self.count.to_le_bytes());
        nonce.into()
    }

    /// Returns the next envelope of the member `sender`.
    pub(crate) fn seal(&mut self, sender: u16, plaintext: &[u8]) -> Bytes {
        let Ok(ciphertext) = self.aead.encrypt(&self.nonce(), plaintext) else {
            unreachable!("a message is shorter than 256 GiB")
        };
        self.count += 1;
        [&sender.to_le_bytes(), ciphertext.as_slice()].concat().into()
    }

    /// Returns the plaintext if this is the next message. Anything else changes nothing.
    pub(crate) fn open(&mut self, ciphertext: &[u8]) -> Option<Bytes> {
        let plaintext = self.aead.decrypt(&self.nonce(), ciphertext).ok()?;
        self.count += 1;
        Some(plaintext.into())
    }
}

/// Splits an envelope into its alleged sender and its ciphertext.
pub(crate) fn split(envelope: &[u8]) -> Option<(u16, &[u8])> {
    envelope.split_first_chunk().map(|(sender, rest)| (u16::from_le_bytes(*sender), rest))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::{collection::vec, option, prop_assert_eq, proptest};

    /// The vector of the specification, computed with OpenSSL.
    #[test]
    fn an_envelope_matches_its_vector() {
        let mut cipher = Cipher { count: 1, ..Cipher::new([7; 32]) };
        assert_eq!(
            hex::encode(cipher.seal(2, b"\x04vote")),
            "0200be255f1440789e454c555d411af7a202f15c435ade"
        );
    }

    proptest! {
        #[test]
        fn only_the_next_unaltered_message_is_accepted(
            schedule in vec((0..4u8, option::of(0..17usize)), 0..60),
        ) {
            let (mut sender, mut receiver) = (Cipher::new([1; 32]), Cipher::new([1; 32]));
            let sent: Vec<Bytes> = (0..4).map(|number| sender.seal(0, &[number])).collect();
            let mut next = 0;
            for (number, altered) in schedule {
                let mut ciphertext = split(&sent[usize::from(number)]).unwrap().1.to_vec();
                altered.inspect(|at| ciphertext[*at] ^= 1);
                let expected = (number == next && altered.is_none()).then(|| vec![number].into());
                next += u8::from(expected.is_some());
                prop_assert_eq!(receiver.open(&ciphertext), expected);
            }
        }
    }
}
