//! The signing task. Models the node's `cluster/commit/signing.rs`, with an in-process sentinel
//! whose double-sign guard is on the node's disk.

use super::{Event, Member};
use crate::context::{InjectedBug, NodeSettings, SimContext};
use crate::equivocator;
use crate::error::{Cause, RequestError, StartError};
use crate::fixtures;
use crate::time::{ms, sleep, timeout};
use kanjo_consensus::traits::{self, ProposalRequest, ProposalSignerError};
use kanjo_consensus::vote::SignedVote;
use kanjo_replica::recovery::SentinelMarks;
use kanjo_sentinel::client::{LocalParts, LocalSigner, Signer, SignerError};
use kanjo_sentinel::rules::{self, VoteRequest};
use kanjo_store::disk::Disk;
use kanjo_store::faults::FaultyDisk;
use kanjo_store::slots::SlotFile;
use kanjo_transport::bus::BoxFuture;
use kanjo_types::block::{Vote, integrity_answer, proposal_digest, vote_digest};
use kanjo_types::membership::{Notice, NoticeSignature, notice_digest};
use kanjo_types::signature::{KeyKind, SecretKey};
use kanjo_types::{ChainId, Hash};
use std::num::NonZeroU64;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::sync::oneshot;

/// Maximum number of requests per message to the sentinel.
const BATCH_MAX: usize = 32;
/// Retry interval for an unresponsive sentinel.
const RETRY_INTERVAL: Duration = ms(100);
/// Initial back-off before retrying a proposal signature. It doubles up to [`RETRY_INTERVAL`].
const BACKOFF_INITIAL: Duration = ms(10);

type Signatures = Result<Vec<[u8; 64]>, ProposalSignerError>;

/// A signing request.
pub(crate) enum SignRequest {
    Vote {
        epoch: u64,
        height: u64,
        header: Hash,
        challenge: Hash,
    },
    Proposals {
        requests: Vec<ProposalRequest>,
        reply: oneshot::Sender<Signatures>,
    },
    Notice {
        epoch: u64,
        notice: Box<Notice>,
        reply: oneshot::Sender<Result<NoticeSignature, RequestError>>,
    },
    EnterEpoch(u64),
    /// No new request: retry the pending votes.
    Retry,
    Stop,
}

/// A sentinel, or its stand-in for a stolen key or the `guard-off` bug.
pub(crate) enum Sentinel {
    /// The real signer with its double-sign guard.
    Guarded(Box<LocalSigner>),
    /// A signer that signs anything.
    Unguarded(Box<Unguarded>),
}

/// A vote key without a double-sign guard.
pub(crate) struct Unguarded {
    key: SecretKey,
    chain: ChainId,
    certificate: Hash,
}

fn cannot_open(error: impl Into<Cause>) -> StartError {
    StartError::Sentinel(error.into())
}

impl Sentinel {
    pub(crate) fn open(
        sim: &SimContext,
        me: u16,
        disk: &FaultyDisk,
        settings: NodeSettings,
    ) -> Result<Self, StartError> {
        let certificate = fixtures::certificate(me, settings.kind);
        let vote_seed = fixtures::vote_seed(me);
        // Only the Byzantine member loses its guard, since one such sentinel is enough for a fork.
        let is_off =
            sim.injected_bug == Some(InjectedBug::GuardOff) && settings.byzantine.is_some();
        if is_off || settings.has_stolen_key {
            let key = SecretKey::from_seed(KeyKind::Ed25519, vote_seed).map_err(cannot_open)?;
            let (chain, certificate) = (sim.chain, certificate.hash(sim.chain));
            return Ok(Self::Unguarded(Box::new(Unguarded { key, chain, certificate })));
        }
        let slot = |name: &str| {
            let disk: Arc<dyn Disk> = Arc::new(disk.clone());
            SlotFile::open(disk, &Path::new("/sentinel").join(name)).map_err(cannot_open)
        };
        let (guard, record) = slot("guard")?;
        let (counter, count) = slot("counter")?;
        let parts = LocalParts {
            vote_seed,
            attestor_seed: fixtures::attestor_seed(me),
            guard: (Box::new(guard), record),
            counter: (Box::new(counter), count),
            unsynced: None,
            counter_sync_heights: NonZeroU64::MIN.saturating_add(63),
        };
        let signer = LocalSigner::open(parts, sim.chain, &certificate, fixtures::BINARY_HASH);
        signer.map(|signer| Self::Guarded(Box::new(signer))).map_err(cannot_open)
    }

    /// Returns what has been signed. A key without a guard remembers nothing.
    pub(crate) fn marks(&mut self) -> Result<SentinelMarks, StartError> {
        let Self::Guarded(signer) = self else { return Ok(SentinelMarks::default()) };
        let status = signer.status().map_err(cannot_open)?;
        let proposed_term = status.highest_proposal.map_or(0, |(term, _)| term);
        Ok(SentinelMarks { voted: status.highest_vote, proposed_term })
    }

    fn votes(&mut self, me: u16, requests: &[VoteRequest]) -> Result<Vec<Vote>, SignerError> {
        match self {
            Self::Guarded(signer) => signer.votes(me, requests),
            Self::Unguarded(key) => Ok(requests.iter().map(|asked| key.vote(me, asked)).collect()),
        }
    }

    fn proposals(&mut self, requests: &[ProposalRequest]) -> Result<Vec<[u8; 64]>, SignerError> {
        match self {
            Self::Guarded(signer) => {
                let asked = |request: &ProposalRequest| {
                    let ProposalRequest { term, height, content } = *request;
                    rules::ProposalRequest { term, height, content }
                };
                signer.proposals(&requests.iter().map(asked).collect::<Vec<_>>())
            }
            Self::Unguarded(key) => Ok(requests.iter().map(|asked| key.propose(asked)).collect()),
        }
    }

    fn notice(
        &mut self,
        me: u16,
        epoch: u64,
        notice: &Notice,
    ) -> Result<NoticeSignature, SignerError> {
        match self {
            Self::Guarded(signer) => signer.notice(me, epoch, notice),
            Self::Unguarded(key) => {
                let digest = notice_digest(key.chain, epoch, notice);
                Ok(NoticeSignature { member: me, signature: key.key.sign(&digest) })
            }
        }
    }
}

impl Unguarded {
    fn vote(&self, me: u16, asked: &VoteRequest) -> Vote {
        let VoteRequest { epoch, height, header, challenge } = asked;
        let answer = integrity_answer(&fixtures::BINARY_HASH, &self.certificate, challenge, header);
        let signature = self.key.sign(&vote_digest(*epoch, *height, header, &answer));
        Vote { voter: me, answer, signature }
    }

    fn propose(&self, asked: &ProposalRequest) -> [u8; 64] {
        let ProposalRequest { term, height, content } = asked;
        self.key.sign(&proposal_digest(self.chain, *term, *height, content))
    }
}

/// State of the signing task.
pub(crate) struct SigningTask {
    pub member: Arc<Member>,
    pub sentinel: Sentinel,
}

impl SigningTask {
    pub(crate) async fn run(mut self, mut requests: UnboundedReceiver<SignRequest>) {
        let mut votes: Vec<VoteRequest> = Vec::new();
        let mut entered = None;
        loop {
            let first = if votes.is_empty() && entered.is_none() {
                requests.recv().await
            } else {
                // Retry the votes that the sentinel has not signed yet.
                timeout(RETRY_INTERVAL, requests.recv()).await.unwrap_or(Some(SignRequest::Retry))
            };
            let Some(first) = first else { return };
            // Simulate a write, an fsync and a counter increment.
            sleep(self.member.sim.disk_latency(self.member.me)).await;
            let mut group = vec![first];
            while group.len() < BATCH_MAX
                && let Ok(next) = requests.try_recv()
            {
                group.push(next);
            }
            for request in group {
                if !self.member.is_alive() {
                    return;
                }
                match request {
                    SignRequest::Vote { epoch, height, header, challenge } => {
                        votes.push(VoteRequest { epoch, height, header, challenge });
                    }
                    SignRequest::EnterEpoch(epoch) => entered = entered.max(Some(epoch)),
                    SignRequest::Stop => return self.close(),
                    other => self.answer(other),
                }
            }
            if !votes.is_empty() && !self.is_unavailable() {
                let count = votes.len().min(BATCH_MAX);
                let batch: Vec<VoteRequest> = votes.drain(..count).collect();
                self.vote(&batch);
            }
            // The last votes of an epoch must be signed before the sentinel learns of the next.
            if let Some(epoch) = entered.take_if(|_| votes.is_empty() && !self.is_unavailable())
                && let Sentinel::Guarded(signer) = &mut self.sentinel
                && let Err(error) = signer.enter_epoch(epoch)
            {
                self.member.log(format!("the sentinel did not enter epoch {epoch}: {error}"));
            }
        }
    }

    /// Returns whether the sentinel is unavailable, and records that for the other tasks.
    fn is_unavailable(&self) -> bool {
        let is_unavailable = self.member.sim.is_sentinel_unavailable(self.member.me);
        self.member.is_sentinel_unavailable.store(is_unavailable, Ordering::Release);
        is_unavailable
    }

    fn answer(&mut self, request: SignRequest) {
        match request {
            SignRequest::Vote { .. }
            | SignRequest::EnterEpoch(_)
            | SignRequest::Retry
            | SignRequest::Stop => {}
            SignRequest::Proposals { reply, .. } if self.is_unavailable() => {
                let _ = reply.send(Err(ProposalSignerError::Unreachable(
                    "the sentinel is unavailable".to_owned(),
                )));
            }
            SignRequest::Proposals { requests, reply } => {
                let signed = self.sentinel.proposals(&requests);
                let _ = reply.send(signed.map_err(to_proposal_error));
            }
            SignRequest::Notice { reply, .. } if self.is_unavailable() => {
                let _ = reply.send(Err(RequestError::SentinelUnavailable));
            }
            SignRequest::Notice { epoch, notice, reply } => {
                let signed = self.sentinel.notice(self.member.me, epoch, &notice);
                let _ = reply.send(signed.map_err(RequestError::from));
            }
        }
    }

    fn close(self) {
        if let Sentinel::Guarded(signer) = self.sentinel {
            // Closing can fail if the disk has lost power.
            let _ = signer.close();
        }
    }

    fn vote(&mut self, requests: &[VoteRequest]) {
        let mut signed = Vec::with_capacity(requests.len());
        match self.vote_once(requests) {
            Ok(votes) => signed = votes,
            // One refused request fails the whole batch, so retry them individually.
            Err(_) => {
                for request in requests {
                    match self.vote_once(std::slice::from_ref(request)) {
                        Ok(votes) => signed.extend(votes),
                        Err(error) => self
                            .member
                            .log(format!("no vote at height {}: {error}", request.height)),
                    }
                }
            }
        }
        self.member.publish_votes(&signed);
        // Hide the conflicting votes from the Byzantine member's own finality task.
        signed.retain(|vote| !equivocator::is_conflicting_vote(&self.member, vote));
        let _ = self.member.inboxes.finality.send(Event::Signed(signed));
    }

    fn vote_once(&mut self, requests: &[VoteRequest]) -> Result<Vec<SignedVote>, SignerError> {
        let votes = self.sentinel.votes(self.member.me, requests)?;
        let signed = |(request, vote): (&VoteRequest, Vote)| SignedVote {
            epoch: request.epoch,
            height: request.height,
            header: request.header,
            vote,
        };
        Ok(requests.iter().zip(votes).map(signed).collect())
    }
}

fn to_proposal_error(error: SignerError) -> ProposalSignerError {
    match error {
        SignerError::Unreachable { .. } => ProposalSignerError::Unreachable(error.to_string()),
        other => ProposalSignerError::Refused(other.to_string()),
    }
}

/// Signs log entries for Raft. Blocks, and so blocks Raft, while the sentinel is unavailable.
pub(crate) struct SentinelProposalSigner {
    pub member: Arc<Member>,
}

impl traits::ProposalSigner for SentinelProposalSigner {
    fn sign(&self, requests: Vec<ProposalRequest>) -> BoxFuture<'static, Signatures> {
        let member = self.member.clone();
        Box::pin(async move {
            let mut pause = BACKOFF_INITIAL;
            loop {
                match sign_once(&member, requests.clone()).await {
                    Err(ProposalSignerError::Unreachable(_)) if member.is_alive() => {
                        member.is_signing_blocked.store(true, Ordering::Release);
                        sleep(pause).await;
                        pause = pause.saturating_mul(2).min(RETRY_INTERVAL);
                    }
                    signed => {
                        member.is_signing_blocked.store(false, Ordering::Release);
                        return signed;
                    }
                }
            }
        })
    }

    fn is_blocked(&self) -> bool {
        self.member.is_signing_blocked.load(Ordering::Acquire)
    }
}

async fn sign_once(member: &Member, requests: Vec<ProposalRequest>) -> Signatures {
    let stopping = || ProposalSignerError::Unreachable("the node is stopping".to_owned());
    let (reply, answer) = oneshot::channel();
    member
        .inboxes
        .signer
        .send(SignRequest::Proposals { requests, reply })
        .map_err(|_| stopping())?;
    answer.await.map_err(|_| stopping())?
}
