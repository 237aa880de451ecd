//! `eth_sendRawTransaction`: puts transactions in their envelopes and submits them.
//!
//! There is no mempool. A transaction that has overtaken its predecessor waits here, in its own
//! request, which the client's limits cover.

use super::error::{RpcError, RpcResult};
use super::{Rpc, charge};
use crate::access::forbidden;
use crate::limits::run_as_query;
use crate::submit::submit_raw;
use alloy_primitives::{B256, Bytes};
use kanjo_api::SubmitOutcome;
use kanjo_auth::Scope;
use kanjo_evm::EthereumTransaction;
use kanjo_ledger::CallError;
use kanjo_limits::{FairSemaphore, RequestKind};
use kanjo_types::contract::ContractRules;
use kanjo_types::{Address, ChainId, Refusal, SignedTransaction, TransactionBody, codec};
use serde_json::json;
use std::sync::LazyLock;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// How long a transaction waits for its sender's earlier nonces.
const EARLY_NONCE_WAIT: Duration = Duration::from_secs(5);

static RECOVERIES: LazyLock<FairSemaphore> = LazyLock::new(|| FairSemaphore::per_four_cores(2));

struct Envelope {
    hash: B256,
    sender: Address,
    nonce: u64,
    bytes: bytes::Bytes,
}

fn wrap(chain: ChainId, rules: &ContractRules, raw: Bytes) -> RpcResult<Envelope> {
    let transaction = EthereumTransaction::decode(&raw)?;
    transaction.check(rules)?;
    let sender = transaction.sender()?;
    let body = TransactionBody::envelope(chain, sender, raw.into());
    let bytes = codec::to_bytes(&SignedTransaction { body, signatures: Vec::new() }).into();
    Ok(Envelope { hash: transaction.hash().0.into(), sender, nonce: transaction.nonce(), bytes })
}

fn result_of(envelope: &Envelope, outcome: &SubmitOutcome) -> RpcResult {
    let (refusal, field) = match outcome {
        SubmitOutcome::Refused { refusal, field } if *refusal != Refusal::AlreadyUsed => {
            (refusal, field)
        }
        _ => return Ok(json!(envelope.hash)),
    };
    let (sender, detail) = (envelope.sender, field.split_once(": ").map_or("", |(_, it)| it));
    Err(match refusal {
        Refusal::NonceTooLow => RpcError::refused(format_args!("nonce too low: {detail}")),
        Refusal::NonceTooHigh => RpcError::refused(format_args!("nonce too high: {detail}")),
        Refusal::UnknownAuthor => RpcError::refused(format_args!(
            "{refusal} An operator can register it: kanjo contract register {sender}"
        )),
        Refusal::Overloaded => RpcError::limit(refusal),
        Refusal::GrowthBudgetExceeded => RpcError::limit(format_args!("{refusal} ({detail})")),
        _ => RpcError::refused(refusal),
    })
}

impl Rpc<'_> {
    async fn wrap_all(&self, raws: Vec<RpcResult<Bytes>>) -> RpcResult<Vec<RpcResult<Envelope>>> {
        if !self.client.has(Scope::Submit) {
            return Err(forbidden("Sending a transaction needs the scope submit.").into());
        }
        charge(RequestKind::Submit)?;
        let (reader, rules, customer) =
            (self.api.reader.clone(), self.rules.clone(), self.customer.clone());
        let one = move |raw: RpcResult<Bytes>| -> RpcResult<Envelope> {
            let envelope = wrap(reader.chain(), &rules, raw?)?;
            // A customer would never see the receipt, and might pay again.
            let sender = || reader.ledger.read().user_of(envelope.sender);
            if customer.as_ref().is_some_and(|users| !users.contains(&sender())) {
                return Err(CallError::Sender.into());
            }
            Ok(envelope)
        };
        let all = move || Ok(raws.into_iter().map(one).collect());
        Ok(run_as_query(&RECOVERIES, all).await?)
    }

    /// Submits transactions in order, and returns the hash of each once it is final.
    pub(super) async fn send_all(&self, raws: Vec<RpcResult<Bytes>>) -> Vec<RpcResult> {
        let mut results = vec![Ok(json!(null)); raws.len()];
        if raws.is_empty() {
            return results;
        }
        let envelopes = match self.wrap_all(raws).await {
            Ok(envelopes) => envelopes,
            Err(error) => return vec![Err(error); results.len()],
        };
        let mut open = Vec::new();
        for (envelope, result) in envelopes.into_iter().zip(&mut results) {
            match envelope {
                Ok(envelope) => open.push((envelope, result)),
                Err(error) => *result = Err(error),
            }
        }
        let (deadline, reader) = (Instant::now() + EARLY_NONCE_WAIT, &self.api.reader);
        let mut tip = reader.store.watch_tip();
        'rounds: while !open.is_empty() {
            let raws = open.iter().map(|(envelope, _)| envelope.bytes.clone()).collect();
            let mut outcomes = match submit_raw(self.api, self.client, raws).await {
                Ok(outcomes) => outcomes.into_iter(),
                Err(error) => {
                    open.into_iter().for_each(|(_, result)| *result = Err(error.clone().into()));
                    break;
                }
            };
            open.retain_mut(|(envelope, result)| {
                let outcome = outcomes.next().inspect(|it| **result = result_of(envelope, it));
                matches!(
                    outcome,
                    Some(SubmitOutcome::Refused { refusal: Refusal::NonceTooHigh, .. })
                )
            });
            open.sort_by_key(|(envelope, _)| envelope.nonce);
            let is_early = |it: &Envelope| reader.ledger.read().nonce(it.sender) < it.nonce;
            while !open.is_empty() && open.iter().all(|(envelope, _)| is_early(envelope)) {
                if !matches!(timeout_at(deadline, tip.changed()).await, Ok(Ok(()))) {
                    break 'rounds;
                }
            }
        }
        results
    }
}
