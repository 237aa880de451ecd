//! The signing thread: has the sentinel sign votes, proposals and statements. Votes that queue up
//! during one request are batched into the next, so that the sentinel writes its durable
//! double-sign guard once for many.

use crate::cluster::commit::finality::Event;
use crate::cluster::{ClusterState, SentinelState};
use crate::health::HealthMonitor;
use crate::metrics::{Metrics, Stage};
use crossbeam_channel::{Receiver, Sender};
use kanjo_consensus::traits::{ProposalRequest, ProposalSigner, ProposalSignerError};
use kanjo_consensus::vote::SignedVote;
use kanjo_sentinel::client::{Signer, SignerError};
use kanjo_sentinel::rules::{self, Refusal, VoteRequest};
use kanjo_transport::bus::BoxFuture;
use kanjo_types::Hash;
use kanjo_types::membership::{Notice, NoticeSignature};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// Maximum number of requests in one message to the sentinel.
const BATCH_MAX: usize = 64;
/// Delay before retrying an unreachable sentinel.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// Idle time after which the sentinel is probed.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// Initial backoff before retrying a proposal; it doubles up to [`RETRY_DELAY`].
const BACKOFF_INITIAL: Duration = Duration::from_millis(20);

type Signatures = Result<Vec<[u8; 64]>, ProposalSignerError>;

/// A request to the signing thread.
pub(crate) enum ToSign {
    /// This node's vote for a committed and executed height.
    Vote { epoch: u64, height: u64, header: Hash, challenge: Hash },
    /// This epoch has begun. The reply, if any, is sent once the sentinel refuses earlier ones.
    EnterEpoch { epoch: u64, reply: Option<oneshot::Sender<()>> },
    /// Entries that this node, as leader, is about to append.
    Proposals { requests: Vec<ProposalRequest>, reply: oneshot::Sender<Signatures> },
    /// A statement about a member.
    Notice {
        epoch: u64,
        notice: Box<Notice>,
        reply: oneshot::Sender<Result<NoticeSignature, SignerError>>,
    },
    /// The sentinel's attestation report for a member's nonce.
    Attestation { nonce: Vec<u8>, reply: oneshot::Sender<Result<Vec<u8>, SignerError>> },
    /// Ends the thread.
    Stop,
}

/// The signing thread.
pub(crate) struct SigningThread {
    pub health: HealthMonitor,
    pub metrics: Arc<Metrics>,
    pub cluster: Arc<ClusterState>,
    pub requests: Receiver<ToSign>,
    pub finality: Sender<Event>,
    pub signer: Box<dyn Signer>,
}

impl SigningThread {
    /// Runs until the channel is closed or the node stops.
    pub(crate) fn run(mut self) {
        let cpu = self.metrics.thread(Stage::Certificate);
        let mut votes: Vec<VoteRequest> = Vec::new();
        let mut entered: Option<(u64, Vec<oneshot::Sender<()>>)> = None;
        loop {
            *self.cluster.signing_seen_at.lock() = Instant::now();
            let first = if votes.is_empty() && entered.is_none() {
                match self.requests.recv_timeout(PROBE_INTERVAL) {
                    Ok(request) => Some(request),
                    Err(error) if error.is_timeout() => {
                        self.probe();
                        None
                    }
                    Err(_) => return,
                }
            } else {
                self.requests.try_recv().ok()
            };
            let more: Vec<ToSign> = self.requests.try_iter().take(BATCH_MAX).collect();
            for request in first.into_iter().chain(more) {
                match request {
                    ToSign::Vote { epoch, height, header, challenge } => {
                        votes.push(VoteRequest { epoch, height, header, challenge });
                    }
                    ToSign::EnterEpoch { epoch, reply } => {
                        let (newest, replies) = entered.get_or_insert_default();
                        *newest = epoch.max(*newest);
                        replies.extend(reply);
                    }
                    ToSign::Stop => return,
                    other => self.handle(other),
                }
            }
            // The last votes of an epoch must be signed before the sentinel learns of the next.
            let is_available = match votes.is_empty() {
                false => self.vote(&mut votes),
                true => self.enter_epoch(&mut entered),
            };
            if !is_available {
                if self.health.stopping() {
                    return;
                }
                std::thread::sleep(RETRY_DELAY);
            }
            cpu.lap();
        }
    }

    /// Checks an idle sentinel, so that readiness does not depend on traffic.
    fn probe(&mut self) {
        let stopped = |why| SignerError::Refused(Refusal::Stopped(why));
        match self.signer.status().and_then(|it| it.stopped.map(stopped).map_or(Ok(()), Err)) {
            Err(error) => self.report_unavailable(&error),
            Ok(()) if matches!(self.cluster.sentinel(), SentinelState::Refusing(_)) => {}
            Ok(()) => self.cluster.mark_sentinel_available(),
        }
    }

    fn handle(&mut self, request: ToSign) {
        match request {
            ToSign::Vote { .. } | ToSign::EnterEpoch { .. } | ToSign::Stop => {}
            ToSign::Proposals { requests, reply } => {
                let requests: Vec<_> = requests.into_iter().map(to_sentinel).collect();
                let signed = self.signer.proposals(&requests);
                match &signed {
                    Err(error) if is_transient(error) => self.report_unavailable(error),
                    Ok(_) => self.cluster.mark_sentinel_available(),
                    Err(_) => {}
                }
                let _ = reply.send(signed.map_err(to_proposal_error));
            }
            ToSign::Notice { epoch, notice, reply } => {
                let signed = self.signer.notice(self.cluster.me, epoch, &notice);
                let _ = reply.send(signed);
            }
            ToSign::Attestation { nonce, reply } => {
                let evidence = self.signer.evidence(&nonce);
                let _ = reply.send(evidence);
            }
        }
    }

    /// Announces the pending epoch, if any. Returns `false` if that must be retried.
    fn enter_epoch(&mut self, entered: &mut Option<(u64, Vec<oneshot::Sender<()>>)>) -> bool {
        let Some((epoch, replies)) = entered else { return true };
        if let Err(error) = self.signer.enter_epoch(*epoch) {
            self.report_unavailable(&error);
            return false;
        }
        self.cluster.mark_sentinel_available();
        for reply in replies.drain(..) {
            let _ = reply.send(());
        }
        *entered = None;
        true
    }

    /// Signs and publishes a batch of votes. Returns `false` if the sentinel is unavailable and the
    /// votes must be retried.
    fn vote(&mut self, requests: &mut Vec<VoteRequest>) -> bool {
        let batch: Vec<VoteRequest> = requests.iter().take(BATCH_MAX).copied().collect();
        let mut signed = Vec::with_capacity(batch.len());
        match self.vote_once(&batch) {
            Ok(votes) => signed = votes,
            Err(error) if is_transient(&error) => return false,
            // One refused vote fails the whole batch, so retry them individually.
            Err(_) => {
                for request in &batch {
                    match self.vote_once(std::slice::from_ref(request)) {
                        Ok(votes) => signed.extend(votes),
                        Err(error) if is_transient(&error) => return false,
                        // This node is catching up; an epoch ends only when all of it is final.
                        Err(SignerError::Refused(Refusal::StaleEpoch { .. })) => {}
                        Err(error) => {
                            let height = request.height;
                            tracing::error!(height, %error, "the sentinel refused to sign a vote");
                            self.cluster
                                .mark_sentinel_refusing(format!("height {height}: {error}"));
                        }
                    }
                }
            }
        }
        requests.drain(..batch.len());
        self.cluster.publish_votes(&signed);
        let _ = self.finality.send(Event::Signed(signed));
        true
    }

    fn vote_once(&mut self, requests: &[VoteRequest]) -> Result<Vec<SignedVote>, SignerError> {
        match self.signer.votes(self.cluster.me, requests) {
            Ok(votes) => {
                self.cluster.mark_sentinel_available();
                let signed = |(request, vote): (&VoteRequest, _)| SignedVote {
                    epoch: request.epoch,
                    height: request.height,
                    header: request.header,
                    vote,
                };
                Ok(requests.iter().zip(votes).map(signed).collect())
            }
            Err(error) => {
                if is_transient(&error) {
                    self.report_unavailable(&error);
                }
                Err(error)
            }
        }
    }

    fn report_unavailable(&self, error: &SignerError) {
        if self.cluster.mark_sentinel_unreachable(error.to_string()) {
            tracing::warn!(%error, "the sentinel is unavailable");
        }
    }
}

/// Returns whether the error lasts only until the sentinel is restarted or can measure this process
/// again.
fn is_transient(error: &SignerError) -> bool {
    matches!(
        error,
        SignerError::Unreachable { .. }
            | SignerError::Refused(Refusal::Stopped(_) | Refusal::Measurement(_))
    )
}

fn to_sentinel(request: ProposalRequest) -> rules::ProposalRequest {
    let ProposalRequest { term, height, content } = request;
    rules::ProposalRequest { term, height, content }
}

/// Converts a sentinel error to Raft's error type.
fn to_proposal_error(error: SignerError) -> ProposalSignerError {
    if is_transient(&error) {
        ProposalSignerError::Unreachable(error.to_string())
    } else {
        ProposalSignerError::Refused(error.to_string())
    }
}

/// Signs log entries for Raft through the sentinel. While the sentinel is unavailable, signing
/// blocks and so does Raft; without heartbeats, the other members elect a new leader. When the
/// sentinel returns, Raft resumes and learns who leads.
///
/// The cluster state is held weakly because it owns Raft, which owns this signer. A strong cycle
/// would keep it in memory, and the log open, after the node has stopped.
pub(crate) struct SentinelProposalSigner {
    pub requests: Sender<ToSign>,
    pub health: HealthMonitor,
    pub cluster: Weak<ClusterState>,
}

impl SentinelProposalSigner {
    fn set_blocked(cluster: &Weak<ClusterState>, waits: bool) {
        if let Some(cluster) = cluster.upgrade() {
            cluster.set_signing_blocked(waits);
        }
    }
}

impl ProposalSigner for SentinelProposalSigner {
    fn sign(&self, requests: Vec<ProposalRequest>) -> BoxFuture<'static, Signatures> {
        let (signing, health) = (self.requests.clone(), self.health.clone());
        let cluster = self.cluster.clone();
        Box::pin(async move {
            let mut backoff = BACKOFF_INITIAL;
            loop {
                match sign_once(&signing, requests.clone()).await {
                    Err(ProposalSignerError::Unreachable(_)) if !health.stopping() => {
                        Self::set_blocked(&cluster, true);
                        tokio::time::sleep(backoff).await;
                        backoff = backoff.saturating_mul(2).min(RETRY_DELAY);
                    }
                    signed => {
                        Self::set_blocked(&cluster, false);
                        return signed;
                    }
                }
            }
        })
    }

    fn is_blocked(&self) -> bool {
        self.cluster.upgrade().is_some_and(|cluster| cluster.signing_blocked())
    }
}

async fn sign_once(signing: &Sender<ToSign>, requests: Vec<ProposalRequest>) -> Signatures {
    let stopping = || ProposalSignerError::Unreachable("the node is stopping".to_owned());
    let (reply, answer) = oneshot::channel();
    signing.send(ToSign::Proposals { requests, reply }).map_err(|_| stopping())?;
    answer.await.map_err(|_| stopping())?
}
