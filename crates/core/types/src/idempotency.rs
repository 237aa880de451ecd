//! Idempotency keys: their form, and the digests by which the ledger remembers them.
//! `docs/concepts/transactions.md` specifies the rules.

use crate::access::KeySignature;
use crate::hash::{self, TAG_IDEMPOTENCY, Trailing};
use crate::id::{UserId, first_16};
use crate::outcome::ResultCode;

/// Maximum length of an idempotency key, in bytes.
pub const IDEMPOTENCY_KEY_BYTES_MAX: usize = 128;
/// The idempotency window of a genesis that names none: 24 hours, in milliseconds.
pub const IDEMPOTENCY_WINDOW_DEFAULT_MS: u64 = 86_400_000;

/// A truncated digest. A collision takes 2⁶⁴ work and needs both inputs to be the attacker's own.
pub type ShortDigest = [u8; 16];

/// Returns whether a transaction with this result uses up its key. One that has lost a race for
/// rows does not, because it must be planned again, and then has other conditions and changes.
#[must_use]
pub fn uses_up_key(result: ResultCode) -> bool {
    use ResultCode::{
        DefinitionChanged, ForeignKeyViolation, NoSuchLease, NotUnique, RowChanged, RowExists,
        StillReferenced, TableLocked,
    };
    !matches!(
        result,
        RowChanged
            | DefinitionChanged
            | TableLocked
            | NoSuchLease
            | RowExists
            | NotUnique
            | ForeignKeyViolation
            | StillReferenced
    )
}

/// Returns whether `key` has 1 … [`IDEMPOTENCY_KEY_BYTES_MAX`] visible ASCII characters.
#[must_use]
pub fn is_valid_key(key: &str) -> bool {
    (1..=IDEMPOTENCY_KEY_BYTES_MAX).contains(&key.len())
        && key.bytes().all(|byte| byte.is_ascii_graphic())
}

fn preimage((author, key): (UserId, &str)) -> (UserId, Trailing<'_>) {
    (author, Trailing(key.as_bytes()))
}

/// Returns the digest under which the ledger remembers `author`'s key.
#[must_use]
pub fn key_digest(author: UserId, key: &str) -> ShortDigest {
    first_16(hash::digest_of(TAG_IDEMPOTENCY, &preimage((author, key))))
}

/// Computes [`key_digest`] for several keys at a time.
pub fn key_digests<'a>(
    keys: impl Iterator<Item = (UserId, &'a str)>,
) -> impl Iterator<Item = ShortDigest> {
    hash::digests_of(TAG_IDEMPOTENCY, keys.map(preimage)).into_iter().map(first_16)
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
