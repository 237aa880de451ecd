//! Signing as a ledger's governors: who they are, and the options that select among them.

use crate::context::{Context, Session};
use crate::error::{CliError, CliResult};
use crate::output::text::note;
use crate::submit::{SendOutcome, SignArgs, pick_signers, send_cosigned};
use clap::Args;
use kanjo_api::cluster::NodeView;
use kanjo_types::membership::{MemberKind, MemberStatus, MembershipChange};
use kanjo_types::{Operation, UserId};

/// Options that select the governors who sign.
#[derive(Debug, Args)]
pub struct GovernArgs {
    /// Governor who signs; repeat if several signatures are required. Default: governors with local
    /// keys.
    #[arg(long = "as", value_name = "USER")]
    pub signers: Vec<String>,
    /// How they sign.
    #[command(flatten)]
    pub sign: SignArgs,
}

impl GovernArgs {
    /// Signs and submits, or drafts, an operation that governs zones. The governors sign, or one
    /// operator if the ledger has none.
    pub fn send_as_governors(
        &self,
        ctx: &Context,
        session: &Session,
        operation: Operation,
    ) -> CliResult<SendOutcome> {
        self.send_as(ctx, session, governors_or_operators(session)?, operation)
    }

    /// Signs and submits, or drafts, an operation as a threshold of `candidates`.
    pub fn send_as(
        &self,
        ctx: &Context,
        session: &Session,
        candidates: (Vec<kanjo_types::UserId>, u8),
        operation: Operation,
    ) -> CliResult<SendOutcome> {
        let signers = pick_signers(ctx, session, candidates, &self.signers, &self.sign)?;
        send_cosigned(ctx, session, &signers, vec![operation], &self.sign)
    }
}

/// Returns the governors, or the operators if there are none, and how many of them must sign.
pub fn governors_or_operators(session: &Session) -> CliResult<(Vec<UserId>, u8)> {
    let genesis = session.proven.genesis()?;
    if genesis.cluster.governors.is_empty() {
        let operators = genesis.rules.operators.iter().filter_map(|name| genesis.user_id(name));
        return Ok((operators.collect(), 1));
    }
    governors(session)
}

/// Returns the governors named in the genesis and their signature threshold.
pub fn governors(session: &Session) -> CliResult<(Vec<UserId>, u8)> {
    let genesis = session.client.genesis()?;
    let cluster = &genesis.cluster;
    let users: Vec<UserId> =
        cluster.governors.iter().filter_map(|name| genesis.user_id(name)).collect();
    if users.is_empty() {
        return Err(CliError::new(
            "no_governors",
            "the genesis names no governors, so nobody can authorise this change",
        ));
    }
    Ok((users, cluster.threshold))
}

/// Checks that a quorum of voters would still run allowed binaries after `changes`. Otherwise
/// nothing could become final, not even a transaction that allows their binary again. The ledger
/// does not know which binaries run, so this asks a node.
///
/// # Errors
/// Fails with `too_few_voters`, or if the node cannot be reached.
pub fn check_quorum_remains<'a>(
    ctx: &Context,
    changes: impl IntoIterator<Item = &'a MembershipChange>,
) -> CliResult {
    let (mut added, mut removed) = (Vec::new(), Vec::new());
    for change in changes {
        if let MembershipChange::Allow { measurement } = change {
            added.push(measurement.binary_hash);
        } else if let MembershipChange::Disallow { binary_hash } = change {
            removed.push(*binary_hash);
        }
    }
    if added.is_empty() && removed.is_empty() {
        return Ok(());
    }
    let status = ctx.client()?.cluster()?;
    // An empty list allows every binary, so its first entry excludes all others.
    let is_first = status.measurements.is_empty() && !added.is_empty();
    let loses_vote = |node: &NodeView| {
        node.binary_hash
            .is_some_and(|it| removed.contains(&it) || (is_first && !added.contains(&it)))
    };
    let is_allowed = |node: &NodeView| {
        node.allowed != Some(false) || node.binary_hash.is_some_and(|it| added.contains(&it))
    };
    let voters = status.nodes.iter().filter(|node| node.status == MemberStatus::Voting);
    let (losers, mut left): (Vec<_>, Vec<_>) = voters.partition(|node| loses_vote(node));
    if losers.is_empty() {
        return Ok(());
    }
    left.retain(|node| is_allowed(node));
    let names = Vec::from_iter(losers.iter().map(|node| node.name.as_str())).join(", ");
    let executors = left.iter().filter(|node| node.kind == MemberKind::Executor).count();
    if left.len() < status.quorum || executors < status.quorum_executors {
        let what = format!(
            "the binary of {names} would no longer be allowed: only {} voters would be left, and \
             {} are needed, {} of them executors",
            left.len(),
            status.quorum,
            status.quorum_executors
        );
        return Err(CliError::new("too_few_voters", what)
            .hint("restart them with another allowed binary first, or pass --force"));
    }
    note(&format!("warning: the votes of {names} will no longer count, because of their binary"));
    Ok(())
}
