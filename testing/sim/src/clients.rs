//! Simulated clients. Each sends one payment at a time, and retries the same transaction through
//! any gateway until it learns the outcome.

use crate::context::SimContext;
use crate::fixtures;
use crate::gateway::{self, GatewayResult};
use crate::member::Outcome;
use crate::rng::SimRng;
use crate::time::{clock_ms, sleep, spawn};
use bytes::Bytes;
use kanjo_types::outcome::Refusal;
use kanjo_types::{SignedTransaction, TransactionId, codec};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// Validity period of a transaction, in milliseconds.
const VALID_MS: u64 = 60_000;

/// State shared by all clients.
pub struct Clients {
    sim: Arc<SimContext>,
    accounts: u64,
    salt: AtomicU64,
    stopped: AtomicBool,
    sent: AtomicU64,
    done: AtomicU64,
}

impl Clients {
    /// Starts `count` clients.
    #[must_use]
    pub fn start(sim: &Arc<SimContext>, count: u64, accounts: u64) -> Arc<Self> {
        let clients = Arc::new(Self {
            sim: sim.clone(),
            accounts,
            salt: AtomicU64::new(0),
            stopped: AtomicBool::new(false),
            sent: AtomicU64::new(0),
            done: AtomicU64::new(0),
        });
        for number in 0..count {
            let (clients, rng) = (clients.clone(), sim.rng.fork());
            spawn(async move { clients.pay(number, &rng).await });
        }
        clients
    }

    /// Stops the clients from starting new payments.
    pub fn stop(&self) {
        self.stopped.store(true, Ordering::Release);
    }

    /// Returns the number of transactions sent, and the number whose outcome is known.
    #[must_use]
    pub fn counts(&self) -> (u64, u64) {
        (self.sent.load(Ordering::Relaxed), self.done.load(Ordering::Relaxed))
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.stopped.load(Ordering::Acquire)
    }

    async fn pay(&self, number: u64, rng: &SimRng) {
        if let Some(schedule) = fixtures::schedule(&self.sim.genesis).filter(|_| number == 0) {
            self.send(&schedule, rng).await;
        }
        while !self.is_stopped() {
            sleep(rng.micros(1_000, 30_000)).await;
            let from = number % self.accounts.max(1);
            let to = (from + 1 + rng.below(self.accounts.saturating_sub(1))) % self.accounts.max(1);
            // Some amounts exceed the balance, so those payments are recorded as failed.
            let amount = u128::from(rng.between(1, 3_000));
            let salt = self.salt.fetch_add(1, Ordering::Relaxed);
            let until = clock_ms(0) + VALID_MS;
            let payment = fixtures::payment(&self.sim.genesis, from, to, amount, until, salt);
            let Some(payment) = payment else { return };
            self.send(&payment, rng).await;
        }
    }

    /// Submits a transaction, retrying until its outcome is known or the attempts run out. Returns
    /// the outcome only if a receipt was received.
    pub(crate) async fn send(
        &self,
        transaction: &SignedTransaction,
        rng: &SimRng,
    ) -> Option<Outcome> {
        self.submit(transaction, rng, true).await
    }

    /// Works like [`Self::send`], but always retries a transaction that no leader has accepted.
    pub(crate) async fn send_until_accepted(&self, transaction: &SignedTransaction, rng: &SimRng) {
        self.submit(transaction, rng, false).await;
    }

    async fn submit(
        &self,
        transaction: &SignedTransaction,
        rng: &SimRng,
        may_give_up: bool,
    ) -> Option<Outcome> {
        let (id, raw) = (transaction.body.id(), Bytes::from(codec::to_bytes(transaction)));
        let sim = &self.sim;
        self.sent.fetch_add(1, Ordering::Relaxed);
        for attempt in 0..200u32 {
            match gateway::submit(sim, id, raw.clone(), rng).await {
                GatewayResult::Completed(
                    outcome @ Outcome::Recorded { id, height, position, result },
                ) => {
                    sim.checker.acknowledged(id, (height, position, result));
                    self.done.fetch_add(1, Ordering::Relaxed);
                    return Some(outcome);
                }
                // An earlier attempt succeeded through a gateway that has since crashed. An id is
                // accepted only once.
                GatewayResult::Completed(Outcome::Refused(Refusal::AlreadyUsed)) => {
                    if sim.checker.inclusion_of(id).is_none() {
                        let text =
                            format!("{id} was refused as already used, but is in no final block");
                        sim.checker.report_violation(text);
                    }
                    self.done.fetch_add(1, Ordering::Relaxed);
                    return None;
                }
                GatewayResult::Completed(Outcome::Refused(Refusal::NoLeader))
                | GatewayResult::Unknown => {
                    sleep(rng.micros(2_000, 40_000)).await;
                }
                // Some clients retry. The others rely on the refusal being final.
                GatewayResult::NotAccepted(_)
                    if attempt > 0 || rng.below(2) == 0 || !may_give_up =>
                {
                    sleep(rng.micros(2_000, 40_000)).await;
                }
                GatewayResult::NotAccepted(refusal) => {
                    sim.checker.not_accepted(id);
                    return self.refused(refusal, attempt);
                }
                GatewayResult::Completed(Outcome::Refused(refusal)) => {
                    return self.refused(refusal, attempt);
                }
            }
        }
        None
    }

    fn refused(&self, refusal: Refusal, attempt: u32) -> Option<Outcome> {
        self.sim.trace.record(format!("client: refused, {refusal} ({attempt})"));
        self.done.fetch_add(1, Ordering::Relaxed);
        None
    }

    /// Returns whether a member's response is consistent with the certified blocks.
    pub(crate) fn is_proven(sim: &SimContext, id: TransactionId, response: Outcome) -> bool {
        let inclusion = sim.checker.inclusion_of(id);
        match response {
            Outcome::Recorded { height, position, result, .. } => {
                inclusion == Some((height, position, result))
            }
            Outcome::Refused(Refusal::NoLeader) => true,
            Outcome::Refused(Refusal::AlreadyUsed) => inclusion.is_some(),
            Outcome::Refused(_) => !sim.is_adversary_active(),
        }
    }
}
