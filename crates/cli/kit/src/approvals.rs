//! Helpers for administrative actions: finding the role holders, proposing, approving, and
//! reporting outstanding approvals.

use crate::context::{Context, Session};
use crate::describe::{Labels, action_text};
use crate::error::{CliError, CliResult};
use crate::output::text::say;
use crate::output::text::{bold, dim, parse_duration, utc};
use crate::parse::millis;
use crate::submit::{
    ApprovalRule, SendOutcome, SignArgs, earlier_operations, operation_number, pick_signers,
    send_cosigned,
};
use clap::Args;
use kanjo_client::{Optional as _, now_ms};
use kanjo_types::money::{
    ActionRequest, AdminAction, Condition, Reason, ReversalEvidence, Role, Scope,
};
use kanjo_types::record::auxiliary::{ActionRecord, ActionStatus};
use kanjo_types::record::{RowKey, Table};
use kanjo_types::{ActionId, Amount, Operation, Record, UserId};
use serde_json::{Value, json};
use std::time::Duration;

/// Options for proposing an administrative action.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Proposal")]
pub struct ProposalArgs {
    /// Reason code: 1 to 16 characters from A-Z, 0-9 and _, such as COURT_ORDER. Required for
    /// freezes, reversals and seizures.
    #[arg(long, value_name = "CODE")]
    pub reason: Option<String>,
    /// Case number or similar, at most 64 bytes. It is permanent: do not include personal data.
    #[arg(long, value_name = "TEXT", default_value = "")]
    pub reference: String,
    /// The proposer; repeat for holders who sign together. Default: the first role holder with a
    /// local key.
    #[arg(long = "as", value_name = "USER")]
    pub signers: Vec<String>,
    /// How long the other holders have to approve, if more approvals are needed.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, default_value = "7d")]
    pub expires_in: Duration,
    /// Signing options.
    #[command(flatten)]
    pub sign: SignArgs,
}

/// The outcome of a transaction that proposed, approved, rejected or executed an action.
pub struct ActionOutcome {
    /// The outcome of the transaction.
    pub sent: SendOutcome,
    /// Action id.
    pub id: ActionId,
    /// The action's current record, or `None` if only a draft was written.
    pub record: Option<ActionRecord>,
}

/// The rules that an action must all meet: that of its role, followed by one for each affected role
/// that has a higher threshold, for each further role, and for the owner of a debited wallet. They
/// only predict what the ledger decides.
pub struct Approvers(Vec<ApprovalRule>);

impl Approvers {
    /// Fetches the holders of the roles that decide on `action`.
    pub fn of(session: &Session, action: &AdminAction) -> CliResult<Self> {
        let token = match action.scope() {
            Scope::Token(token) => session.client.token(token)?,
            Scope::User(user) => return Ok(Self(vec![guardians_of(session, user)?])),
        };
        let ApprovalRule { users, threshold } = crate::roles::holders(&token, action.role());
        let mut rules = vec![ApprovalRule { users: users.clone(), threshold }];
        for affected in &token.authorities {
            if action.affected_roles().contains(&affected.role) && affected.threshold > threshold {
                // The holders of the action's own role count here too.
                let others = affected.holders.iter().filter(|user| !users.contains(user));
                let users = users.iter().chain(others).copied().collect();
                rules.push(ApprovalRule { users, threshold: affected.threshold });
            }
        }
        let further = action.required_further_roles(&token.policy, credit_limit(session, action)?);
        rules.extend(further.iter().map(|role| crate::roles::holders(&token, *role)));
        if let Some(wallet) = action.consenting_wallet() {
            // A role does not show who owns a wallet. The ledger awaits that user all the same.
            let owner = session.client.wallet(wallet).optional()?.map(|it| it.owner);
            rules.push(ApprovalRule::any_of(Vec::from_iter(owner)));
        }
        Ok(Self(rules))
    }

    /// Returns everyone who can approve, starting with the holders of the action's own role.
    pub fn all(&self) -> Vec<UserId> {
        self.awaited(&[])
    }

    /// Returns the users whose approval would bring the action closer to its execution.
    pub fn awaited(&self, agreed: &[UserId]) -> Vec<UserId> {
        // A change of the roles can meet all rules. Any further approval then executes the action.
        let is_met = self.missing(agreed) == 0;
        let unmet = self.0.iter().filter(|rule| is_met || rule.missing(agreed) > 0);
        let mut awaited = Vec::new();
        for user in unmet.flat_map(|rule| &rule.users) {
            if !agreed.contains(user) && !awaited.contains(user) {
                awaited.push(*user);
            }
        }
        awaited
    }

    /// Returns how many approvals are needed at least, besides those of `agreed`.
    pub fn missing(&self, agreed: &[UserId]) -> usize {
        self.0.iter().map(|rule| rule.missing(agreed)).max().unwrap_or(0)
    }
}

/// Returns the present credit limit of the wallet whose terms an action sets.
fn credit_limit(session: &Session, action: &AdminAction) -> CliResult<Amount> {
    let &AdminAction::SetTerms { token, wallet, .. } = action else { return Ok(Amount::ZERO) };
    let row =
        session.client.record(Table::Terms, RowKey::wallet_state(wallet, token)).optional()?;
    Ok(match row.map(|it| it.record) {
        Some(Record::Terms(terms)) => terms.credit,
        _ => Amount::ZERO,
    })
}

fn guardians_of(session: &Session, user: UserId) -> CliResult<ApprovalRule> {
    let key = RowKey::authority(Scope::User(user), Role::Guardian);
    match session.client.record(Table::Authorities, key).map(|view| view.record) {
        Ok(Record::Authority(it)) if !it.holders.is_empty() => {
            Ok(ApprovalRule { users: it.holders, threshold: it.threshold })
        }
        Err(error) if !error.is_not_found() => Err(error.into()),
        _ => {
            let name = session.user_label(user);
            Err(CliError::new("no_guardians", format!("{name} has no guardians")).hint(
                "users must appoint them before losing their keys: kanjo recovery \
                guardians USER …",
            ))
        }
    }
}

/// Returns the action that was already ordered with the idempotency key of `args`, by the user who
/// would order `action`. See [`earlier_operations`].
pub fn earlier_action(
    ctx: &Context,
    session: &Session,
    action: &AdminAction,
    args: &ProposalArgs,
) -> CliResult<Option<AdminAction>> {
    if args.sign.idempotency_key.is_none() {
        return Ok(None);
    }
    let holders = Approvers::of(session, action)?.all();
    let signers =
        pick_signers(ctx, session, ApprovalRule::any_of(holders), &args.signers, &args.sign)?;
    let Some(&author) = signers.first() else { return Ok(None) };
    Ok(earlier_operations(session, author, &args.sign)?.into_iter().find_map(|it| match it {
        Operation::Action { request, .. } => Some(request.action),
        _ => None,
    }))
}

/// Proposes an action, which executes at once if the signers reach the threshold. Without a
/// `default_reason`, `--reason` is required.
pub fn order(
    ctx: &Context,
    session: &Session,
    action: AdminAction,
    evidence: Vec<ReversalEvidence>,
    args: &ProposalArgs,
    default_reason: Option<&str>,
) -> CliResult<ActionOutcome> {
    let code = args.reason.as_deref().or(default_reason);
    let code = code.ok_or_else(|| {
        CliError::usage("a reason is required: pass --reason CODE, such as FRAUD")
    })?;
    let reason = Reason { code: code.to_owned(), reference: args.reference.clone() };
    let approvers = Approvers::of(session, &action)?;
    let signers = pick_signers(
        ctx,
        session,
        ApprovalRule::any_of(approvers.all()),
        &args.signers,
        &args.sign,
    )?;
    // The ledger accepts inclusion proofs only with the approval that executes a reversal.
    let evidence = if approvers.missing(&signers) == 0 { evidence } else { Vec::new() };
    let expires_in = millis(args.expires_in);
    let order = ActionRequest { action, reason, expires_ms: now_ms().saturating_add(expires_in) };
    let is_draft = args.sign.draft.is_some();
    let condition = if is_draft { unchanged_row(session, &order.action)? } else { None };
    let condition = condition.map(|condition| Operation::Require { condition });
    let operation = Operation::Action { request: Box::new(order), evidence };
    let operations = std::iter::once(operation).chain(condition).collect();
    let sent = send_cosigned(ctx, session, &signers, operations, &args.sign)?;
    let id = ActionId::derive(sent.id(), operation_number(&signers, 0), 0);
    fetch_outcome(session, sent, id)
}

/// Returns the condition that keeps a draft of new terms, holders or a policy from overwriting a
/// change made before it is submitted. The ledger does the same for a proposal.
fn unchanged_row(session: &Session, action: &AdminAction) -> CliResult<Option<Condition>> {
    let height = session.status.height;
    let row = |table, key| Some(Condition::Unchanged { table, from: key, to: key, height });
    Ok(if let AdminAction::SetTerms { token, wallet, .. } = *action {
        row(Table::Terms, RowKey::wallet_state(wallet, token))
    } else if let AdminAction::SetRole { grant, .. } = action {
        row(Table::Authorities, RowKey::authority(action.scope(), grant.role))
    } else if let AdminAction::SetPolicy { token, .. } = *action {
        // The token's row would not do, because every issue and redemption changes it.
        Some(Condition::PolicyIs { token, digest: session.client.token(token)?.policy.digest() })
    } else {
        None
    })
}

/// Options that select a proposal and the users who sign.
#[derive(Debug, Args)]
pub struct ApprovalArgs {
    /// Action id.
    pub action: ActionId,
    /// The signer; repeat for holders who sign together. Default: the first eligible user with a
    /// local key.
    #[arg(long = "as", value_name = "USER")]
    pub signers: Vec<String>,
    /// Signing options.
    #[command(flatten)]
    pub sign: SignArgs,
}

/// Approves, rejects or executes a proposal, signed by the users named with `--as` or by one of
/// `candidates`. `operation` builds the operation for the chosen signers.
pub fn advance_proposal(
    ctx: &Context,
    session: &Session,
    candidates: &[UserId],
    args: &ApprovalArgs,
    operation: impl FnOnce(&[UserId]) -> CliResult<Operation>,
) -> CliResult<ActionOutcome> {
    let signers = pick_signers(
        ctx,
        session,
        ApprovalRule::any_of(candidates.to_vec()),
        &args.signers,
        &args.sign,
    )?;
    let operations = vec![operation(&signers)?];
    let sent = send_cosigned(ctx, session, &signers, operations, &args.sign)?;
    fetch_outcome(session, sent, args.action)
}

fn fetch_outcome(session: &Session, sent: SendOutcome, id: ActionId) -> CliResult<ActionOutcome> {
    let record = match &sent {
        SendOutcome::Recorded { .. } => Some(fetch_action(session, id)?),
        SendOutcome::Drafted { .. } => None,
    };
    Ok(ActionOutcome { sent, id, record })
}

/// Fetches an action's record and verifies its proof: an approval names only the id.
pub fn fetch_action(session: &Session, id: ActionId) -> CliResult<ActionRecord> {
    match session.proven.record(Table::Actions, RowKey::item(id.0))? {
        Some(Record::Action(record)) => Ok(*record),
        _ => {
            Err(CliError::new("unknown_action", format!("there is no action {id} on this ledger"))
                .hint("list the actions: kanjo action list TOKEN"))
        }
    }
}

/// Returns the name of an action's status, as used in JSON.
pub fn status_label(status: ActionStatus) -> &'static str {
    match status {
        ActionStatus::Proposed => "proposed",
        ActionStatus::Waiting(_) => "waiting",
        ActionStatus::Done => "done",
        ActionStatus::Rejected => "rejected",
        ActionStatus::Expired => "expired",
    }
}

impl ActionOutcome {
    /// Returns the JSON output, merged with the fields of `extra`.
    pub fn json(&self, extra: Value) -> Value {
        let mut json = json!({
            "action": self.id,
            "status": self.record.as_ref().map(|record| status_label(record.status)),
            "approved_by": self.record.as_ref().map(|record| &record.approved_by),
            "sent": self.sent,
        });
        if let (Some(all), Value::Object(extra)) = (json.as_object_mut(), extra) {
            all.extend(extra);
        }
        json
    }

    /// Prints `done` if the action was executed, and otherwise its status and the next command.
    pub fn print(&self, ctx: &Context, session: &Session, done: &str) -> CliResult {
        let Some(record) = &self.record else {
            say!("  {}", dim(&self.sent.summary()));
            return Ok(());
        };
        match record.status {
            ActionStatus::Done => {
                say!("{done}");
                say!("  action  {}", self.id);
                say!("  {}", dim(&self.sent.summary()));
                Ok(())
            }
            _ => {
                let next = print_action_status(session, self.id, record)?;
                say!("  {}", dim(&self.sent.summary()));
                next.iter().for_each(|next| ctx.suggest(next));
                Ok(())
            }
        }
    }
}

/// Prints an action's status with its outstanding approvals or remaining delay. Returns the command
/// to suggest next.
pub fn print_action_status(
    session: &Session,
    id: ActionId,
    record: &ActionRecord,
) -> CliResult<Option<String>> {
    let labels = Labels::of(session);
    let changes_guardians = matches!(record.action, AdminAction::SetGuardians { .. });
    let head = match record.status {
        ActionStatus::Proposed => "Proposed, awaiting approval",
        ActionStatus::Waiting(_) if changes_guardians => "Waiting for the guardians' delay",
        ActionStatus::Waiting(_) => "Approved, not executed yet",
        ActionStatus::Done => "Done",
        ActionStatus::Rejected => "Rejected",
        ActionStatus::Expired => "Expired",
    };
    say!("{}: {}.", bold(head), action_text(&record.action, &labels));
    say!("  action  {id}");
    let names = |users: &[UserId]| {
        users.iter().map(|user| session.user_label(*user)).collect::<Vec<_>>().join(", ")
    };
    match record.status {
        ActionStatus::Proposed => {
            let approvers = Approvers::of(session, &record.action)?;
            let agreed = &record.approved_by;
            let count = approvers.all().iter().filter(|user| agreed.contains(user)).count();
            let threshold = count + approvers.missing(agreed);
            let open = approvers.awaited(agreed);
            let is_own = approvers.0.iter().skip(1).all(|rule| rule.missing(agreed) == 0);
            let role = if is_own { record.action.role().name() } else { "approval" };
            say!("  signers {count} of {threshold} required: {}", names(agreed));
            let awaited =
                if open.is_empty() { "the wallet's owner".to_owned() } else { names(&open) };
            say!("  needs   another {role} by {}: {awaited}", utc(record.expires_ms));
            let first = open.first().map(|user| session.user_label(*user));
            Ok(first.map(|first| format!("action approve {id} --as {first}")))
        }
        ActionStatus::Waiting(ready_ms) if changes_guardians => {
            say!("  waits   until {}; the user or a guardian can veto it", utc(ready_ms));
            say!("  veto    kanjo recovery veto {id} --as NAME");
            Ok(None)
        }
        ActionStatus::Waiting(ready_ms) => {
            say!("  signers {}", names(&record.approved_by));
            say!("  waits   until {}; after that anyone can finish it", utc(ready_ms));
            Ok(Some(format!("action finish {id}")))
        }
        ActionStatus::Done | ActionStatus::Rejected | ActionStatus::Expired => {
            say!("  signers {}", names(&record.approved_by));
            Ok(None)
        }
    }
}
