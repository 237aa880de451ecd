//! The drill's clients, and the check of their responses against a ledger.

use kanjo::error::{CliError, CliResult};
use kanjo::load::{Pace, drive};
use kanjo_api::SubmitOutcome;
use kanjo_client::{Client, ClientError, TransactionBuilder};
use kanjo_types::signature::SecretKey;
use kanjo_types::{Amount, Genesis, Operation, ResultCode, TokenId, TransactionId};
use std::collections::{HashMap, HashSet};
use std::ops::ControlFlow;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// The user who pays from its wallet 0 to its wallet 1.
pub const OPERATOR: &str = "operator";
/// VSM, the first token of the genesis.
const TOKEN: TokenId = TokenId(1);
/// A payment that is this far behind its schedule is skipped, so that no burst follows an outage.
const LATENESS_MAX: Duration = Duration::from_secs(1);

/// What a client was told.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Response {
    /// The payment is final at this height.
    Acknowledged(u64),
    /// The payment has had no effect.
    Refused,
    /// The payment may or may not be recorded.
    Unknown,
}

/// One payment, as its client saw it.
pub struct Payment {
    pub id: TransactionId,
    /// The site of the client and of the nodes that it calls.
    pub site: u8,
    pub sent_at: Instant,
    pub answered_at: Instant,
    pub response: Response,
}

impl Payment {
    pub fn is_acknowledged(&self) -> bool {
        matches!(self.response, Response::Acknowledged(_))
    }
}

/// The state that all clients share.
#[derive(Default)]
pub struct Load {
    pub stop: AtomicBool,
    payments: Mutex<Vec<Payment>>,
}

impl Load {
    /// Returns the payments that have been answered, in the order of the responses.
    pub fn payments(&self) -> MutexGuard<'_, Vec<Payment>> {
        self.payments.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sends up to `rate` payments a second through the `clients` of `site`, until it is stopped.
    pub fn run(
        &self,
        (genesis, key): (&Genesis, &SecretKey),
        site: u8,
        clients: Vec<Client>,
        rate: u64,
    ) -> CliResult {
        let wallets = genesis.wallet_id(OPERATOR, 0).zip(genesis.wallet_id(OPERATOR, 1));
        let (user, (from, to)) = (genesis.user_id(OPERATOR).zip(wallets))
            .ok_or_else(|| CliError::new("genesis", "the operator or its wallets are missing"))?;
        let chain = genesis.chain_id();
        let finished = drive(clients, Some(Pace { rate, each: 1 }), |client, turn| {
            let due = turn.wait();
            if self.stop.load(Ordering::Acquire) {
                return Ok(ControlFlow::Break(()));
            }
            if due.elapsed() > LATENESS_MAX {
                return Ok(ControlFlow::Continue(()));
            }
            let reference = format!("{site}-{}", turn.position);
            let transfer =
                Operation::Transfer { token: TOKEN, from, to, amount: Amount(1), reference };
            let signed = TransactionBuilder::new(chain, user).operation(transfer).sign(key);
            let signed = signed.map_err(|error| CliError::new("sign", error))?;
            let sent_at = Instant::now();
            let response = match client.submit(&signed) {
                Ok(SubmitOutcome::Recorded { result: ResultCode::Ok, height, .. }) => {
                    Response::Acknowledged(height)
                }
                Ok(other) => return Err(CliError::new("payment", format!("it failed: {other:?}"))),
                Err(ClientError::OutcomeUnknown { .. }) => Response::Unknown,
                Err(_) => Response::Refused,
            };
            let (id, answered_at) = (signed.body.id(), Instant::now());
            self.payments().push(Payment { id, site, sent_at, answered_at, response });
            Ok(ControlFlow::Continue(()))
        });
        finished.map(drop)
    }
}

/// The payments whose response some executor's ledger contradicts.
#[derive(Debug, Default)]
pub struct Findings {
    /// Acknowledged, but not in the block that the acknowledgement named.
    pub lost: HashSet<TransactionId>,
    /// Recorded more than once.
    pub duplicated: HashSet<TransactionId>,
    /// Recorded although the client was told that it had no effect.
    pub refused_but_recorded: HashSet<TransactionId>,
}

impl Findings {
    /// Compares every response with `ledger`: one executor's transactions and their heights.
    pub fn check(&mut self, payments: &[Payment], ledger: &[(TransactionId, u64)]) {
        let mut heights = HashMap::new();
        for &(id, height) in ledger {
            if heights.insert(id, height).is_some() {
                self.duplicated.insert(id);
            }
        }
        for Payment { id, response, .. } in payments {
            match (response, heights.get(id)) {
                (Response::Acknowledged(at), found) if found != Some(at) => self.lost.insert(*id),
                (Response::Refused, Some(_)) => self.refused_but_recorded.insert(*id),
                _ => continue,
            };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kanjo_types::Hash;

    #[test]
    fn every_contradiction_of_a_response_is_found() {
        let (id, now) = (|n| TransactionId(Hash([n; 32])), Instant::now());
        let paid = Response::Acknowledged(1);
        let responses = [paid, paid, paid, Response::Refused, Response::Unknown];
        let payment = |(n, response)| Payment {
            id: id(n),
            site: 0,
            sent_at: now,
            answered_at: now,
            response,
        };
        let payments: Vec<_> = (0..).zip(responses).map(payment).collect();
        let mut findings = Findings::default();
        findings.check(&payments, &[(id(0), 1), (id(2), 2), (id(3), 2), (id(4), 2), (id(4), 3)]);
        assert_eq!(findings.lost, [id(1), id(2)].into());
        assert_eq!(findings.refused_but_recorded, [id(3)].into());
        assert_eq!(findings.duplicated, [id(4)].into());
    }
}
