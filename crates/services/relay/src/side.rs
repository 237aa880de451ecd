//! One of a relayer's two ledgers: its nodes, the relayer's account, and its latest backlog.

use crate::error::Failure;
use kanjo_api::health::Problem;
use kanjo_api::relay::{Backlog, Channels};
use kanjo_api::{SubmitOutcome, frames};
use kanjo_client::{Client, ClientError, EvidenceOf, TransactionBuilder};
use kanjo_proof::evidence::PacketEvidence;
use kanjo_types::signature::SecretKey;
use kanjo_types::zone::client::ClientStatus;
use kanjo_types::{ChainId, ClientId, Operation, TransactionBody, UserId, codec, protocol};
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// The relayer's access to one ledger.
#[derive(Debug)]
pub struct Account {
    /// The ledger's nodes or gateways, with a credential that may submit and may read the zone.
    pub client: Client,
    /// Any registered user. It needs no money and no role.
    pub user: UserId,
    /// The key with which that user signs alone.
    pub key: SecretKey,
}

/// A backlog and the time at which it arrived.
#[derive(Debug)]
pub(crate) struct View {
    pub backlog: Backlog,
    at: Instant,
}

impl View {
    pub(crate) fn new(backlog: Backlog) -> Arc<Self> {
        Arc::new(Self { backlog, at: Instant::now() })
    }

    /// Returns the ledger's clock. The relayer's own wall clock is never used.
    pub(crate) fn now_ms(&self) -> u64 {
        let elapsed_ms = u64::try_from(self.at.elapsed().as_millis()).unwrap_or(u64::MAX);
        self.backlog.time_ms.saturating_add(elapsed_ms)
    }

    /// Returns the status of the ledger's client of the other one.
    pub(crate) fn status(&self) -> ClientStatus {
        self.backlog.client.status(self.now_ms())
    }

    pub(crate) fn is_active(&self) -> bool {
        self.status() == ClientStatus::Active
    }
}

pub(crate) struct Side {
    pub account: Account,
    /// The name that the other ledger has for this one.
    pub name: String,
    pub chain: ChainId,
    /// This ledger's client of the other one.
    pub client: ClientId,
    pub valid_for: Duration,
    /// Starts at a random number, so that two relayers with one key send different transactions.
    pub salt: AtomicU64,
    pub view: Mutex<Arc<View>>,
    /// Why the backlog cannot be read.
    pub outage: Mutex<Option<Problem>>,
    /// When this ledger last had the header that its peer's client holds.
    pub compared: Mutex<Option<Instant>>,
    /// The relayer's transactions that the ledger has recorded.
    pub transactions: Counter,
}

impl Side {
    pub(crate) fn view(&self) -> Arc<View> {
        self.view.lock().clone()
    }

    pub(crate) fn failure(&self, source: ClientError) -> Failure {
        Failure::Node { ledger: self.name.clone(), source: Box::new(source) }
    }

    /// Fetches evidence about this ledger for its `peer`.
    pub(crate) fn evidence(
        &self,
        peer: &Self,
        rows: EvidenceOf<'_>,
    ) -> Result<PacketEvidence, Failure> {
        let epoch = peer.view().backlog.client.trust.epoch;
        self.account.client.packet_evidence(self.client, epoch, rows).map_err(|it| self.failure(it))
    }

    /// Fetches this ledger's sides of its channels to the other, or waits for a change `after` a
    /// height.
    pub(crate) fn channels(&self, after: Option<u64>) -> Result<Channels, Failure> {
        match self.account.client.channels_to(self.client, after) {
            // The other zone may run an earlier release, which has no such route.
            Err(error) if error.is_not_found() => Ok(Channels { height: 0, channels: Vec::new() }),
            other => other.map_err(|error| self.failure(error)),
        }
    }

    /// Submits one operation and waits until it is final.
    pub(crate) fn submit(&self, operation: Operation) -> Result<(), Failure> {
        self.submit_as(protocol::FIRST, operation)
    }

    /// The same for an operation that needs this `version` of the protocol.
    pub(crate) fn submit_as(&self, version: u8, operation: Operation) -> Result<(), Failure> {
        let Account { client, user, key } = &self.account;
        let builder = TransactionBuilder::new(self.chain, *user).operation(operation);
        let builder = builder.at(self.view().now_ms()).valid_for(self.valid_for);
        let body = builder.body_with_salt(self.salt.fetch_add(1, Ordering::Relaxed));
        let signed = TransactionBody { version, ..body }.sign(key);
        // A request of its own: coalescing would make batches wait for each other.
        let mut request = Vec::new();
        frames::append(&codec::to_bytes(&signed), &mut request);
        let response = client.submit_frames(&request).map_err(|error| self.failure(error))?;
        response.outcomes.into_iter().try_for_each(|outcome| {
            let ledger = self.name.clone();
            match outcome {
                SubmitOutcome::Refused { refusal, field } => {
                    Err(Failure::Refused { ledger, refusal, field })
                }
                SubmitOutcome::Recorded { result, .. } => {
                    self.transactions.inc();
                    if result.is_ok() { Ok(()) } else { Err(Failure::Failed { ledger, result }) }
                }
            }
        })
    }
}
