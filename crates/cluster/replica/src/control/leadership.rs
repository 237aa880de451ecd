//! Leadership: whose proposals a member appends, and when it counts as the leader itself.

use super::{Effect, Host};
use kanjo_consensus::entry::EntryHead;
use kanjo_consensus::raft::{RaftNode, Role};
use kanjo_consensus::traits::{ProposalCheck, ProposalError};
use kanjo_types::PublicKey;
use kanjo_types::signature::verify;
use openraft::async_runtime::watch::WatchReceiver as _;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

/// Accepts only proposals signed by a known member's sentinel. A height's epoch is unknown until it
/// is executed, so this check does not restrict which member leads; Raft's own rules do.
///
/// The host is held weakly because it owns Raft, which owns this check.
pub struct SentinelSignatureCheck<H>(pub Weak<H>);

impl<H: Host> ProposalCheck for SentinelSignatureCheck<H> {
    fn accepts_time(&self, time_ms: u64, is_committed: bool) -> bool {
        let host = self.0.upgrade();
        host.is_some_and(|host| host.with_clock(|clock| clock.accepts(time_ms, is_committed)))
    }

    fn check(&self, _from: u16, entry: &EntryHead) -> Result<(), ProposalError> {
        if entry.index == 0 {
            return Ok(());
        }
        let host = self.0.upgrade().ok_or(ProposalError::Stopping)?;
        let known = host.state().effective_membership();
        let member =
            known.member(entry.proposer).ok_or(ProposalError::UnknownProposer(entry.proposer))?;
        let key = PublicKey::Ed25519(member.certificate.vote_key);
        if verify(&key, &entry.proposal(host.chain()), &entry.signature) {
            return Ok(());
        }
        Err(ProposalError::BadSignature { index: entry.index, proposer: entry.proposer })
    }
}

/// Keeps the leading term and the commit index in the [state](super::ControlState) up to date, and
/// notifies finality of leadership changes. Runs until Raft stops.
pub async fn watch_role<H: Host>(host: Arc<H>, raft: RaftNode<H::Runtime>) {
    let state = host.state();
    let (mut status, mut signing_blocked) = (raft.subscribe(), state.signing_blocked.subscribe());
    let mut resigned_term = state.resigned_term.subscribe();
    loop {
        // A leader that cannot get its proposals signed counts as no longer leading.
        let is_blocked = *signing_blocked.borrow_and_update();
        // Raft reports a step-down only once it is durable, which on a hung disk is never.
        let resigned = *resigned_term.borrow_and_update();
        let (leads, term) = {
            let status = status.borrow_and_update();
            state.committed.store(status.committed.unwrap_or(0), Ordering::Relaxed);
            (status.role == Role::Leader && !is_blocked && status.term > resigned, status.term)
        };
        let leading = if leads { term } else { 0 };
        let before = state.leading_term.swap(leading, Ordering::AcqRel);
        if before != leading {
            tracing::info!(term, leads, "leadership");
            if before != 0 {
                host.perform(Effect::Role(None));
            }
            if leads {
                host.perform(Effect::Role(Some(term)));
            }
        }
        let is_over = tokio::select! {
            biased;
            changed = status.changed() => changed.is_err(),
            changed = resigned_term.changed() => changed.is_err(),
            changed = signing_blocked.changed() => changed.is_err(),
        };
        if is_over {
            return;
        }
    }
}
