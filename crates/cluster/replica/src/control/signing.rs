//! Signing: has the sentinel sign votes, proposals and notices. Votes that queue up during one
//! request are batched into the next, so that the sentinel writes its durable double-sign guard
//! once for many.
//!
//! # Invariants
//! - A vote is dropped only if the sentinel refuses it, never because the sentinel is unavailable.
//! - The last votes of an epoch are signed before the sentinel learns of the next.

use super::{ControlState, Effect, Host, SentinelState, sleep};
use crate::recovery::SentinelMarks;
use kanjo_consensus::traits::{ProposalRequest, ProposalSigner, ProposalSignerError};
use kanjo_consensus::vote::SignedVote;
use kanjo_integrity::client::{Signer, SignerError};
use kanjo_integrity::rules::{self, Refusal, VoteRequest};
use kanjo_integrity::signing::Status;
use kanjo_runtime::backoff::Backoff;
use kanjo_transport::bus::BoxFuture;
use kanjo_types::Hash;
use kanjo_types::membership::{Notice, NoticeSignature};
use openraft::AsyncRuntime;
use std::sync::Weak;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::oneshot;

/// Maximum number of requests in one message to the sentinel.
const BATCH_MAX: usize = 64;
/// Delay before retrying an unreachable sentinel.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// Idle time after which the sentinel is probed.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// Interval at which a vote checks whether its block has become durable. Once that has taken a
/// while, the disk is full or hangs, and the interval is a tenth of the wait, up to the second.
const DURABILITY_POLL: [Duration; 2] = [Duration::from_micros(200), Duration::from_millis(20)];
/// The delays before retrying a proposal.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), RETRY_DELAY);

type Signatures = Result<Vec<[u8; 64]>, ProposalSignerError>;

/// The sentinel did not sign.
#[derive(Debug, thiserror::Error)]
pub enum SignError {
    /// The signer has ended.
    #[error("this node is stopping")]
    Stopping,
    /// The sentinel is unreachable or refuses.
    #[error(transparent)]
    Sentinel(#[from] SignerError),
}

impl From<Status> for SentinelMarks {
    fn from(status: Status) -> Self {
        let proposed_term = status.highest_proposal.map_or(0, |(term, _)| term);
        Self { voted: status.highest_vote, proposed_term }
    }
}

/// A request to the signer.
pub enum ToSign {
    /// This node's vote for a committed and executed height.
    Vote {
        /// The epoch whose voters certify the height.
        epoch: u64,
        /// The height.
        height: u64,
        /// The hash of its header.
        header: Hash,
        /// The integrity challenge.
        challenge: Hash,
    },
    /// An epoch has begun.
    EnterEpoch {
        /// The epoch.
        epoch: u64,
        /// Signalled once the sentinel refuses earlier ones.
        reply: Option<oneshot::Sender<()>>,
    },
    /// Entries that this node, as leader, is about to append.
    Proposals {
        /// The entries.
        requests: Vec<ProposalRequest>,
        /// Receives their signatures.
        reply: oneshot::Sender<Signatures>,
    },
    /// A statement about a member.
    Notice {
        /// The epoch that it applies to.
        epoch: u64,
        /// The statement.
        notice: Box<Notice>,
        /// Receives its signature.
        reply: oneshot::Sender<Result<NoticeSignature, SignerError>>,
    },
    /// The sentinel's attestation report.
    Attestation {
        /// The nonce of the member that asks.
        nonce: Vec<u8>,
        /// Receives the report.
        reply: oneshot::Sender<Result<Vec<u8>, SignerError>>,
    },
    /// Ends the signer.
    Stop,
}

/// What the driver does after a [step](Signing::step).
#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    /// Nothing.
    Continue,
    /// [Publish](ControlState::publish_votes) these votes, and pass them to finality.
    Signed(Vec<SignedVote>),
    /// The sentinel is unavailable: wait this long, unless the member stops.
    Retry(Duration),
    /// End.
    Stop,
}

/// The signer's state machine. The driver waits for a request for at most [`Signing::patience`],
/// and then calls [`Signing::step`] with those that have arrived.
pub struct Signing {
    sentinel: Box<dyn Signer>,
    votes: Vec<VoteRequest>,
    /// The interval after which to check again, while the next vote waits for the log.
    durability_poll: Duration,
    /// The newest epoch that the sentinel has yet to learn of, and who waits for that.
    entered: Option<(u64, Vec<oneshot::Sender<()>>)>,
}

impl Signing {
    /// Creates an idle signer.
    #[must_use]
    pub fn new(sentinel: Box<dyn Signer>) -> Self {
        Self { sentinel, votes: Vec::new(), durability_poll: Duration::ZERO, entered: None }
    }

    /// See [`Signer::has_forgotten_votes`].
    #[must_use]
    pub fn has_forgotten_votes(&self) -> bool {
        self.sentinel.has_forgotten_votes()
    }

    fn is_idle(&self) -> bool {
        self.votes.is_empty() && self.entered.is_none()
    }

    /// Returns how long the driver may wait for a request before the next step.
    #[must_use]
    pub fn patience(&self) -> Duration {
        if self.is_idle() { PROBE_INTERVAL } else { self.durability_poll }
    }

    /// Takes a bounded number of `requests`, and works off one batch. Blocks on the sentinel.
    ///
    /// A vote waits until its height is below `logged_to`, the end of the durable log. Followers
    /// can commit a block that their leader has not stored. If it voted for that, it could not tell
    /// after a power failure whether it has lost its log.
    pub fn step<R: AsyncRuntime>(
        &mut self,
        state: &ControlState<R>,
        requests: impl Iterator<Item = ToSign>,
        logged_to: u64,
    ) -> Step {
        let mut needs_probe = self.is_idle();
        for request in requests.take(BATCH_MAX) {
            needs_probe = false;
            match request {
                ToSign::Vote { epoch, height, header, challenge } => {
                    self.votes.push(VoteRequest { epoch, height, header, challenge });
                }
                ToSign::EnterEpoch { epoch, reply } => {
                    let (newest, replies) = self.entered.get_or_insert_default();
                    *newest = epoch.max(*newest);
                    replies.extend(reply);
                }
                ToSign::Proposals { requests, reply } => {
                    let _ = reply.send(self.propose(state, requests));
                }
                ToSign::Notice { epoch, notice, reply } => {
                    let _ = reply.send(self.sentinel.notice(state.me, epoch, &notice));
                }
                ToSign::Attestation { nonce, reply } => {
                    let _ = reply.send(self.sentinel.evidence(&nonce));
                }
                ToSign::Stop => return Step::Stop,
            }
        }
        if needs_probe {
            self.probe(state);
        }
        let durable = self.votes.iter().take_while(|vote| vote.height < logged_to).count();
        let (poll, [poll_min, poll_max]) =
            (std::mem::take(&mut self.durability_poll), DURABILITY_POLL);
        let step = match durable {
            0 if self.votes.is_empty() => self.enter_epoch(state),
            0 => {
                self.durability_poll = (poll + poll / 10).clamp(poll_min, poll_max);
                Step::Continue
            }
            count => self.vote(state, count.min(BATCH_MAX)),
        };
        *state.signing_seen_at.lock() = state.uptime();
        step
    }

    /// Checks an idle sentinel, so that readiness does not depend on traffic.
    fn probe<R: AsyncRuntime>(&mut self, state: &ControlState<R>) {
        let stopped = |why| SignerError::Refused(Refusal::Stopped(why));
        match self.sentinel.status().and_then(|it| it.stopped.map(stopped).map_or(Ok(()), Err)) {
            Err(error) => mark_unreachable(state, &error),
            Ok(()) if matches!(state.sentinel(), SentinelState::Refusing(_)) => {}
            Ok(()) => *state.sentinel.lock() = SentinelState::Available,
        }
    }

    fn propose<R: AsyncRuntime>(
        &mut self,
        state: &ControlState<R>,
        requests: Vec<ProposalRequest>,
    ) -> Signatures {
        let convert = |request: ProposalRequest| {
            let ProposalRequest { term, height, content } = request;
            rules::ProposalRequest { term, height, content }
        };
        let requests: Vec<_> = requests.into_iter().map(convert).collect();
        observe(state, self.sentinel.proposals(&requests)).map_err(|error| {
            match is_transient(&error) {
                true => ProposalSignerError::Unreachable(error.to_string()),
                false => ProposalSignerError::Refused(error.to_string()),
            }
        })
    }

    /// Announces the pending epoch, if any.
    fn enter_epoch<R: AsyncRuntime>(&mut self, state: &ControlState<R>) -> Step {
        let Some((epoch, replies)) = &mut self.entered else { return Step::Continue };
        if let Err(error) = self.sentinel.enter_epoch(*epoch) {
            mark_unreachable(state, &error);
            return Step::Retry(RETRY_DELAY);
        }
        *state.sentinel.lock() = SentinelState::Available;
        for reply in replies.drain(..) {
            let _ = reply.send(());
        }
        self.entered = None;
        Step::Continue
    }

    /// Signs the first `count` of the pending votes.
    fn vote<R: AsyncRuntime>(&mut self, state: &ControlState<R>, count: usize) -> Step {
        let batch: Vec<VoteRequest> = self.votes.iter().take(count).copied().collect();
        let mut signed = Vec::new();
        match self.vote_once(state, &batch) {
            Ok(votes) => signed = votes,
            Err(error) if is_transient(&error) => return Step::Retry(RETRY_DELAY),
            // One refused vote fails the whole batch, so retry them individually.
            Err(_) => {
                for request in &batch {
                    match self.vote_once(state, std::slice::from_ref(request)) {
                        Ok(votes) => signed.extend(votes),
                        Err(error) if is_transient(&error) => return Step::Retry(RETRY_DELAY),
                        // This node is catching up through an epoch that has ended. All blocks of
                        // that epoch are final, so the vote is not needed.
                        Err(SignerError::Refused(Refusal::StaleEpoch { .. })) => {}
                        Err(error) => mark_refusing(state, request.height, &error),
                    }
                }
            }
        }
        self.votes.drain(..batch.len());
        Step::Signed(signed)
    }

    fn vote_once<R: AsyncRuntime>(
        &mut self,
        state: &ControlState<R>,
        requests: &[VoteRequest],
    ) -> Result<Vec<SignedVote>, SignerError> {
        let votes = observe(state, self.sentinel.votes(state.me, requests))?;
        let signed = |(request, vote): (&VoteRequest, _)| SignedVote {
            epoch: request.epoch,
            height: request.height,
            header: request.header,
            vote,
        };
        Ok(requests.iter().zip(votes).map(signed).collect())
    }
}

/// Updates the sentinel's state from its response.
fn observe<R: AsyncRuntime, T>(
    state: &ControlState<R>,
    response: Result<T, SignerError>,
) -> Result<T, SignerError> {
    match &response {
        Ok(_) => *state.sentinel.lock() = SentinelState::Available,
        Err(error) if is_transient(error) => mark_unreachable(state, error),
        Err(_) => {}
    }
    response
}

fn mark_unreachable<R: AsyncRuntime>(state: &ControlState<R>, error: &SignerError) {
    if !state.is_sentinel_unreachable() {
        tracing::warn!(%error, "the sentinel is unavailable");
    }
    *state.sentinel.lock() = SentinelState::Unreachable(error.to_string());
}

fn mark_refusing<R: AsyncRuntime>(state: &ControlState<R>, height: u64, error: &SignerError) {
    let refusing = SentinelState::Refusing(format!("height {height}: {error}"));
    let before = std::mem::replace(&mut *state.sentinel.lock(), refusing);
    if !matches!(error, SignerError::Refused(Refusal::StaleVote { .. })) {
        tracing::error!(height, %error, "the sentinel refused to sign a vote");
    } else if !matches!(before, SentinelState::Refusing(_)) {
        // Warn only once: a member that has lost certificates executes thousands of such heights.
        tracing::warn!(height, %error, "not voting on heights that the sentinel has passed");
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

/// Signs log entries for Raft through the sentinel. While the sentinel is unavailable, signing
/// blocks and Raft sends no heartbeats, so the other members elect a new leader. When the sentinel
/// returns, Raft resumes and learns who leads.
///
/// The host is held weakly because it owns Raft, which owns this signer. A strong cycle would keep
/// it in memory, and the log open, after the node has stopped.
pub struct SentinelProposalSigner<H>(pub Weak<H>);

impl<H: Host> ProposalSigner for SentinelProposalSigner<H> {
    fn sign(&self, requests: Vec<ProposalRequest>) -> BoxFuture<'static, Signatures> {
        let host = self.0.clone();
        let stopping = || ProposalSignerError::Unreachable("the node is stopping".to_owned());
        Box::pin(async move {
            let host = host.upgrade().ok_or_else(stopping)?;
            let mut backoff = BACKOFF;
            loop {
                let (reply, answer) = oneshot::channel();
                host.perform(Effect::Sign(ToSign::Proposals { requests: requests.clone(), reply }));
                let signed = answer.await.unwrap_or_else(|_| Err(stopping()));
                let is_blocked = matches!(signed, Err(ProposalSignerError::Unreachable(_)))
                    && !host.is_stopping()
                    && !host.state().is_raft_stopping.load(Ordering::Acquire);
                let update = |was: &mut bool| std::mem::replace(was, is_blocked) != is_blocked;
                host.state().signing_blocked.send_if_modified(update);
                if !is_blocked {
                    return signed;
                }
                sleep::<H>(backoff.next_delay()).await;
            }
        })
    }

    fn is_blocked(&self) -> bool {
        self.0.upgrade().is_some_and(|host| host.state().signing_blocked())
    }
}
