//! The proofs of a token for clients that may not learn its totals.
//!
//! They need its symbol, decimals and policy, which are in one row with the totals. So all of them
//! get the same proof, of the height at which the first asked, until the policy changes. It shows
//! the totals of that one moment, and no payment.

use super::proof::row_proof;
use super::{Api, ApiResult};
use axum::Json;
use kanjo_node_data::query::proofs::ProofTarget;
use kanjo_proof::{Proof, ProofFile};
use kanjo_types::record::TokenRecord;
use kanjo_types::{Record, TokenId};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The most proofs that are kept. Beyond that, the newest token gives way: anyone may be able to
/// create tokens, and must not get a bank's proof renewed that way.
const PROOFS_MAX: usize = 1_024;

/// The proofs that have been given out, by token.
#[derive(Default)]
pub(super) struct PublicTokenProofs(Mutex<BTreeMap<TokenId, ProofFile>>);

fn has_policy_of(file: &ProofFile, current: &TokenRecord) -> bool {
    let Proof::State(proof) = &file.proof else { return false };
    let Record::Token(proven) = &proof.row.record else { return false };
    let [proven, current] = [&**proven, current]
        .map(|it| it.rules.as_deref().map(|rules| (&rules.policy, &rules.scheduled_policy)));
    proven == current
}

/// Returns the proof of a token's row that everyone may have.
pub(super) async fn public_proof(api: Arc<Api>, token: TokenId) -> ApiResult<ProofFile> {
    let kept = api.token_proofs.0.lock().get(&token).cloned();
    let is_current = |file: &ProofFile| {
        let ledger = api.reader.ledger.read();
        ledger.tokens().get(&token).is_some_and(|row| has_policy_of(file, &row.record))
    };
    if let Some(file) = kept.filter(is_current) {
        return Ok(Json(file));
    }
    let Json(file) = row_proof(api.clone(), ProofTarget::Token(token)).await?;
    let mut proofs = api.token_proofs.0.lock();
    proofs.insert(token, file.clone());
    if proofs.len() > PROOFS_MAX {
        proofs.pop_last();
    }
    Ok(Json(file))
}
