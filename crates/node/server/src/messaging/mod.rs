//! The messaging role: consumes signed transactions from a broker, and publishes their receipts.
//!
//! ```text
//!  transactions/CLIENT ─▶ this node's HTTP API ─▶ receipts/CLIENT ─▶ acknowledgement
//! ```
//! Going through the API subjects the queue to a credential's rights, limits and audit trail.
//!
//! # Invariants
//! - A message is acknowledged only after its outcome is known and the broker has answered its
//!   receipt. Submission is idempotent, so neither a redelivery nor two consumers can pay twice.
//! - No message blocks the queue: an invalid one gets a receipt with the reason.

mod receipt;

use kanjo_api::cluster::NodeRole;
use kanjo_api::retry::{may_be_due_to_one, needs_another_node};
use kanjo_api::{ErrorBody, SubmitOutcome, frames};
use kanjo_auth::{ApiKey, AuthDir, AuthError, ClientAuth, LocalApi};
use kanjo_broker::{BrokerError, Delivery, Publisher, Subscription};
use kanjo_client::{Client, ClientError};
use kanjo_node_data::config::BrokerConfig;
use kanjo_node_data::health::HealthMonitor;
use kanjo_node_data::persist::blocks::HistoryError;
use kanjo_node_data::query::reader::Reader;
use kanjo_node_engine::cluster::ClusterState;
use kanjo_node_engine::cluster::control::roles::QueueState;
use kanjo_types::{SignedTransaction, codec};
use receipt::{Prover, Receipt};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Runtime;
use tokio::task::{JoinError, spawn_blocking};
use tokio::time::sleep;

/// Interval at which the role and the node's health are checked.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Time for which a member gives up the role after a failure. It spans several telemetry reports,
/// so that another member takes over.
const RETRY_DELAY: Duration = Duration::from_secs(4);
/// Number of receipts in memory at a time. Each has the proofs of all membership changes.
const RECEIPTS_MAX: usize = 32;

/// The reason why consuming has stopped. The broker redelivers what was not acknowledged.
#[derive(Debug, thiserror::Error)]
enum QueueError {
    #[error(transparent)]
    Broker(#[from] BrokerError),
    #[error("cannot submit with broker-api-key-file: {0}")]
    Submit(#[from] ClientError),
    #[error("the cluster has no leader")]
    NoLeader,
    #[error(transparent)]
    Auth(#[from] AuthError),
    #[error("cannot prove a transaction: {0}")]
    History(#[from] HistoryError),
    #[error(transparent)]
    Task(#[from] JoinError),
}

/// The consumer of the transaction queue. It is idle unless this node has the messaging role.
pub(crate) struct Consumer {
    pub config: BrokerConfig,
    pub auth: AuthDir,
    pub reader: Arc<Reader>,
    pub cluster: Option<Arc<ClusterState>>,
    pub health: HealthMonitor,
}

async fn until(condition: impl Fn() -> bool) {
    while !condition() {
        sleep(POLL_INTERVAL).await;
    }
}

impl Consumer {
    /// Runs until the node stops.
    pub(crate) fn run(self, runtime: Runtime) {
        runtime.block_on(async {
            tokio::select! {
                () = self.follow_role() => {}
                () = until(|| self.health.stopping()) => {}
            }
        });
        self.report(QueueState::Unavailable);
        // A submission may still be waiting for its response.
        runtime.shutdown_background();
    }

    async fn follow_role(&self) {
        let (broker, mut logged) = (&self.config.broker, String::new());
        loop {
            self.report(QueueState::Standby);
            until(|| self.has_role()).await;
            let error = tokio::select! {
                Err(error) = self.consume(&mut logged) => error,
                () = until(|| !self.has_role()) => continue,
            };
            self.report(QueueState::Unavailable);
            broker.metrics.failures.inc();
            if std::mem::replace(&mut logged, error.to_string()) != logged {
                tracing::warn!(?broker, %error, "cannot consume the transaction queue");
            }
            sleep(RETRY_DELAY).await;
        }
    }

    /// An isolated member would assign itself every role, so it also needs a leader.
    fn has_role(&self) -> bool {
        self.cluster.as_ref().is_none_or(|cluster| {
            cluster.live_leader().is_some() && cluster.has_role(NodeRole::Messaging)
        })
    }

    fn report(&self, state: QueueState) {
        self.config.broker.metrics.consuming.set((state == QueueState::Consuming).into());
        self.cluster.iter().for_each(|cluster| *cluster.telemetry.queue.lock() = state);
    }

    /// Returns a client of this node, with the current certificate and key.
    async fn client(&self) -> Result<Client, QueueError> {
        let local = LocalApi::read(&self.auth)?;
        let api_key = self.config.api_key_file.as_deref().map(ApiKey::read).transpose()?;
        let auth = ClientAuth { api_key, ..local.auth(&self.auth.admin_key())? };
        let client = Client::with_auth(&local.url, Default::default(), &auth)?;
        // A key without the right to submit must not empty the queue with refusals.
        Ok(spawn_blocking(move || client.submit_frames(&[]).map(|_| client)).await??)
    }

    async fn consume(&self, logged: &mut String) -> Result<Infallible, QueueError> {
        let (client, broker) = (self.client().await?, &self.config.broker);
        let (mut publisher, mut inbox) = broker.open(Subscription::Transactions).await?;
        self.report(QueueState::Consuming);
        loop {
            let deliveries = inbox.receive().await?;
            let requests: Vec<_> = deliveries.iter().map(receipt::parse).collect();
            let (client, valid) = (client.clone(), requests.iter().flatten().cloned().collect());
            let mut outcomes = spawn_blocking(move || submit(&client, valid)).await??.into_iter();
            let mut receipts = requests.into_iter().map(|request| match request {
                Ok(_) => outcomes.next().unwrap_or_else(|| unreachable!("one for each submitted")),
                Err(problem) => Receipt::malformed(problem),
            });
            let mut prover = Prover::new(&self.reader);
            for chunk in deliveries.chunks(RECEIPTS_MAX) {
                self.reply(&mut publisher, &mut prover, chunk, &mut receipts).await?;
            }
            logged.clear();
        }
    }

    /// Publishes the next receipts, and acknowledges their `deliveries`.
    async fn reply(
        &self,
        publisher: &mut Publisher,
        prover: &mut Prover<'_>,
        deliveries: &[Delivery],
        receipts: impl Iterator<Item = Receipt>,
    ) -> Result<(), QueueError> {
        let (metrics, mut messages) = (&self.config.broker.metrics, Vec::new());
        for (delivery, receipt) in deliveries.iter().zip(receipts) {
            match delivery.reply(prover.encode(receipt).await?) {
                Some(message) => messages.push(message),
                None => {
                    metrics.discarded.inc();
                    tracing::warn!("discarded a message whose topic has no valid client name");
                }
            }
        }
        metrics.receipts.inc_by(messages.len() as u64);
        // One client's full or missing queue must not hold up the others.
        metrics.undelivered.inc_by(publisher.publish(messages).await?);
        for delivery in deliveries {
            publisher.acknowledge(delivery).await?;
        }
        Ok(())
    }
}

/// Submits transactions in order, and returns a receipt for each.
fn submit(client: &Client, mut batch: Vec<SignedTransaction>) -> Result<Vec<Receipt>, QueueError> {
    if batch.is_empty() {
        return Ok(Vec::new());
    }
    let mut bytes = Vec::new();
    batch.iter().for_each(|it| frames::append(&codec::to_bytes(it), &mut bytes));
    let outcomes: Vec<Result<SubmitOutcome, ErrorBody>> = match client.submit_frames(&bytes) {
        Ok(it) if it.outcomes.iter().any(needs_another_node) => return Err(QueueError::NoLeader),
        Ok(it) => it.outcomes.into_iter().map(Ok).collect(),
        Err(ClientError::Refused { body, .. }) if may_be_due_to_one(&body) => match batch.len() {
            1 => vec![Err(body)],
            count => {
                let rest = batch.split_off(count / 2);
                let mut receipts = submit(client, batch)?;
                receipts.extend(submit(client, rest)?);
                return Ok(receipts);
            }
        },
        Err(error) => return Err(error.into()),
    };
    Ok(batch.iter().zip(outcomes).map(|(it, outcome)| Receipt::of(&it.body, outcome)).collect())
}
