//! The signatures of transactions whose signers have one key each. A key signs once, however many
//! users and transactions of a batch it stands for.

use crate::custodian::SigningRequest;
use crate::key::SigningKey;
use crate::pkcs11::Pkcs11Error;
use kanjo_types::batch_signature::{self, BATCH_MAX};
use kanjo_types::passkey::Assertion;
use kanjo_types::protocol::SECOND;
use kanjo_types::{Hash, KeySignature, PublicKey, TransactionId};
use std::iter::{once, repeat};
use std::sync::Arc;

/// A token's failure is that of all the transactions which needed the signature.
type Result<T> = std::result::Result<T, Arc<Pkcs11Error>>;

/// The signatures of one digest that have been made.
struct Signatures {
    digest: Hash,
    made: Vec<(PublicKey, Result<[u8; 64]>)>,
}

impl Signatures {
    fn new(digest: Hash) -> Self {
        Self { digest, made: Vec::new() }
    }

    fn of_key(&mut self, key: &SigningKey) -> Result<[u8; 64]> {
        if let Some((_, made)) = self.made.iter().find(|(public, _)| *public == key.public()) {
            return made.clone();
        }
        let signature = key.sign(&self.digest).map_err(Arc::new);
        self.made.push((key.public(), signature.clone()));
        signature
    }

    fn of(
        &mut self,
        request: &SigningRequest<'_>,
        mut path: Option<Assertion>,
    ) -> Result<Vec<KeySignature>> {
        let SigningRequest { role, party_keys, body, .. } = request;
        let keys = once(role.key).chain(party_keys.iter().copied()).chain(repeat(role.key));
        let sign = |(position, key)| {
            let (signature, assertion) = (self.of_key(key)?, path.take().map(Box::new));
            Ok(KeySignature { key: position, assertion, signature })
        };
        (0..=u8::MAX).zip(keys.take(1 + body.parties().len())).map(sign).collect()
    }
}

/// Returns the root and the paths of a batch, unless each transaction must be signed alone.
fn tree(requests: &[&SigningRequest<'_>], ids: &[TransactionId]) -> Option<(Hash, Vec<Assertion>)> {
    if ids.len() < 2 || requests.iter().any(|it| it.body.version < SECOND) {
        return None;
    }
    let mut blindings = vec![[0; 32]; ids.len()];
    getrandom::fill(blindings.as_flattened_mut()).ok()?;
    batch_signature::tree(&Vec::from_iter(ids.iter().copied().zip(blindings)))
}

/// Returns the id and the signatures of each transaction.
pub(crate) fn sign_together(
    requests: &[&SigningRequest<'_>],
) -> Vec<Result<(TransactionId, Vec<KeySignature>)>> {
    let mut all = Vec::with_capacity(requests.len());
    for batch in requests.chunks(BATCH_MAX) {
        let ids = Vec::from_iter(batch.iter().map(|it| it.body.id()));
        let requests = batch.iter().zip(ids.iter().copied());
        if let Some((root, paths)) = tree(batch, &ids) {
            let mut shared = Signatures::new(root);
            all.extend(
                requests.zip(paths).map(|((it, id), path)| Ok((id, shared.of(it, Some(path))?))),
            );
        } else {
            all.extend(requests.map(|(it, id)| Ok((id, Signatures::new(id.0).of(it, None)?))));
        }
    }
    all
}
