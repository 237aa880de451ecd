//! The audit's check of signatures, with the reference library and one at a time.

use super::{Finding, finding_for, with_position};
use kanjo_ledger::admission::verify_one_by;
use kanjo_ledger::{Ledger, VerifiedTransaction, prepare};
use kanjo_types::fast_path;
use kanjo_types::signature::SignatureCheck;
use kanjo_types::stored::Entry;
use kanjo_types::transaction::RefusalError;
use std::collections::HashMap;

/// Minimum number of signatures that justifies another thread.
const SIGNATURES_MIN: usize = 32;

/// The signatures that have passed among some transactions. A Wallets Manager signs up to 64
/// payments at once, and each carries that signature twice.
#[derive(Default)]
pub(super) struct ValidSignatures(HashMap<[u8; 64], SignatureCheck>);

impl ValidSignatures {
    /// Verifies a signature, unless it has passed with the same key and digest.
    fn verify(&mut self, check: &SignatureCheck) -> bool {
        let is_valid = self.0.get(&check.signature) == Some(check) || check.is_valid();
        self.0.extend(is_valid.then_some((check.signature, *check)));
        is_valid
    }
}

/// Decodes a transaction and verifies its signatures against its signers' current keys.
pub(super) fn check_signatures(
    ledger: &Ledger,
    entry: &Entry,
    valid: &mut ValidSignatures,
) -> Result<VerifiedTransaction, Finding> {
    let finding =
        |record, error: RefusalError| with_position(entry, finding_for(record, error.to_string()));
    let prepared = prepare(entry.raw.clone(), ledger.chain());
    let prepared = prepared.map_err(|error| finding("transaction", error))?;
    let keys = ledger.author_keys(prepared.transaction());
    verify_one_by(prepared, keys, &mut |check| valid.verify(check))
        .map_err(|error| finding("signature", error))
}

/// Runs [`check_signatures`] on all cores. Yields `None` for a transaction that does not pass.
pub(super) fn check_signatures_parallel(
    ledger: &Ledger,
    entries: &[Entry],
) -> Vec<Option<VerifiedTransaction>> {
    let check = |part: &[Entry]| -> Vec<_> {
        let mut valid = ValidSignatures::default();
        let checked = part.iter().map(|entry| check_signatures(ledger, entry, &mut valid).ok());
        fast_path::disabled(|| checked.collect())
    };
    let each = entries.len().div_ceil(crate::parallel::cores()).max(SIGNATURES_MIN);
    if entries.len() <= each {
        return check(entries);
    }
    std::thread::scope(|scope| {
        let parts = entries.chunks(each).map(|part| scope.spawn(move || check(part)));
        let parts: Vec<_> = parts.collect();
        let joined = parts.into_iter().map(|part| part.join());
        joined
            .flat_map(|part| part.unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
            .collect()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use kanjo_types::Hash;
    use kanjo_types::signature::{KeyKind, SecretKey};

    #[test]
    fn a_signature_that_has_passed_does_not_pass_for_another_key_or_digest() {
        let [key, other] =
            [1, 2].map(|it| SecretKey::from_seed(KeyKind::Ed25519, [it; 32]).unwrap());
        let digest = Hash([7; 32]);
        let signed = SignatureCheck { key: key.public(), digest, signature: key.sign(&digest) };
        let of_other_key = SignatureCheck { key: other.public(), ..signed };
        let of_other_digest = SignatureCheck { digest: Hash([8; 32]), ..signed };
        let mut valid = ValidSignatures::default();
        let checks = [signed, of_other_key, of_other_key, signed, of_other_digest, of_other_digest];
        assert_eq!(checks.map(|it| valid.verify(&it)), [true, false, false, true, false, false]);
    }
}
