//! Idempotency keys: their form, and the digests by which the ledger remembers them.
//! `docs/concepts/transactions.md` specifies the rules.

use crate::access::KeySignature;
use crate::hash::{self, TAG_CONTENT, TAG_IDEMPOTENCY};
use crate::id::{UserId, first_16};
use crate::transaction::{Operation, TransactionBody};

/// Maximum length of an idempotency key, in bytes.
pub const IDEMPOTENCY_KEY_BYTES_MAX: usize = 128;
/// The idempotency window of a genesis that names none: 24 hours, in milliseconds.
pub const IDEMPOTENCY_WINDOW_DEFAULT_MS: u64 = 86_400_000;

/// A truncated digest. A collision takes 2⁶⁴ work and needs both inputs to be the attacker's own.
pub type ShortDigest = [u8; 16];

/// Returns whether `key` has 1 … [`IDEMPOTENCY_KEY_BYTES_MAX`] visible ASCII characters.
#[must_use]
pub fn is_valid_key(key: &str) -> bool {
    (1..=IDEMPOTENCY_KEY_BYTES_MAX).contains(&key.len())
        && key.bytes().all(|byte| byte.is_ascii_graphic())
}

/// Returns the digest under which the ledger remembers `author`'s key.
#[must_use]
pub fn key_digest(author: UserId, key: &str) -> ShortDigest {
    first_16(hash::digest(TAG_IDEMPOTENCY, &[&author.0, key.as_bytes()]))
}

impl TransactionBody {
    /// Returns the digest of what a repeat must have in common with the first transaction: the
    /// operations, without the deadlines and the evidence that a client derives anew each time.
    #[must_use]
    pub fn content_digest(&self) -> ShortDigest {
        let mut operations = self.operations.clone();
        for operation in &mut operations {
            match operation {
                Operation::Reserve { expires_ms, .. }
                | Operation::ProposeBundle { expires_ms, .. } => *expires_ms = 0,
                Operation::Action { request, evidence } => {
                    request.expires_ms = 0;
                    evidence.clear();
                }
                Operation::ApproveAction { evidence, .. } => evidence.clear(),
                Operation::Refund { evidence, .. } => evidence.clear(),
                _ => {}
            }
        }
        first_16(hash::digest_of(TAG_CONTENT, &operations))
    }
}

/// Returns `false` if the canonical bytes of a signed transaction certainly hold no idempotency
/// key, without decoding them. The body is followed by a count and that many signatures, and
/// its last byte is zero exactly if it has no key. An assertion has no fixed length, so the search
/// gives up at the `}` that ends a valid one.
#[must_use]
pub fn may_have_key(raw: &[u8]) -> bool {
    let ends = (0..=raw.len()).rev().step_by(KeySignature::PLAIN_BYTES);
    let mut tails = (0..=256u32).zip(ends.filter_map(|end| raw.get(..end)));
    tails.any(|(count, head)| {
        let body = head.strip_suffix(&count.to_le_bytes());
        body.and_then(<[u8]>::last).is_some_and(|last| *last != 0)
            || head.split_last_chunk::<64>().is_some_and(|(before, _)| before.ends_with(b"}"))
    })
}
