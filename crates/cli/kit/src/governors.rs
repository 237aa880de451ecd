//! Signing as a ledger's governors: who they are, and the options that select among them.

use crate::context::{Context, Session};
use crate::error::{CliError, CliResult};
use crate::submit::{ApprovalRule, SendOutcome, SignArgs, pick_signers, send_cosigned};
use clap::Args;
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
        candidates: ApprovalRule,
        operation: Operation,
    ) -> CliResult<SendOutcome> {
        let signers = pick_signers(ctx, session, candidates, &self.signers, &self.sign)?;
        send_cosigned(ctx, session, &signers, vec![operation], &self.sign)
    }
}

/// Returns the governors, or the operators if there are none, and how many of them must sign.
pub fn governors_or_operators(session: &Session) -> CliResult<ApprovalRule> {
    let genesis = session.proven.genesis()?;
    if genesis.cluster.governors.is_empty() {
        let operators = genesis.rules.operators.iter().filter_map(|name| genesis.user_id(name));
        return Ok(ApprovalRule::any_of(operators.collect()));
    }
    governors(session)
}

/// Returns the governors named in the genesis and their signature threshold.
pub fn governors(session: &Session) -> CliResult<ApprovalRule> {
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
    Ok(ApprovalRule { users, threshold: cluster.threshold })
}
