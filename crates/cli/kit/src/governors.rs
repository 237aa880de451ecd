//! Who governs a ledger: its governors, the options that select among them, and its members.

use crate::context::{Context, Session};
use crate::error::{CliError, CliResult};
use crate::proven::untrusted;
use crate::submit::{ApprovalRule, SendOutcome, SignArgs, pick_signers, send_cosigned};
use crate::trust::{link_to, proof_error};
use clap::Args;
use kanjo_proof::evidence::Succession;
use kanjo_proof::{ProofFile, TrustPolicy, TrustedHeader};
use kanjo_types::{Genesis, Membership, Operation, UserId};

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

/// Returns a ledger's current membership as proven from `genesis`, and the height of its newest
/// block.
pub fn current_membership(
    session: &Session,
    genesis: &Genesis,
    policy: &TrustPolicy,
    trusted: Option<TrustedHeader>,
) -> CliResult<(Membership, u64)> {
    let text = session.client.proof_of_block(session.status.height)?;
    let mut file = ProofFile::from_json(&text).map_err(untrusted)?;
    if let Some(trusted) = trusted {
        link_to(&session.client, &mut file, trusted)?;
    }
    let at = file.check_with_policy(genesis, policy).map_err(|it| proof_error(&it))?.at;
    let founders = Membership::from_genesis(genesis);
    let found = Succession::between(&founders, &file.memberships, at.epoch, at.epoch);
    Ok((found.ok_or_else(|| untrusted("the proof lacks its membership"))?.trusted, at.height))
}
