//! `kanjo action`: administrative actions and their maker-checker approval by role holders.

use crate::listing::{self, ListArgs};
use clap::{Args, Subcommand};
use kanjo_cli_kit::approvals::{
    ActionOutcome, ApprovalArgs, Approvers, ProposalArgs, advance_proposal, fetch_action, order,
    print_action_status, status_label,
};
use kanjo_cli_kit::context::{Context, Session};
use kanjo_cli_kit::describe::{Labels, action_text};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::{Align, Table, bold, clipped, dim};
use kanjo_cli_kit::say;
use kanjo_types::money::AdminAction;
use kanjo_types::record::auxiliary::{ActionRecord, ActionStatus};
use kanjo_types::record::{Record, RowKey, Table as LedgerTable};
use kanjo_types::{ActionId, Hash, Operation};
use serde_json::json;

/// Administrative actions.
#[derive(Debug, Subcommand)]
pub enum ActionCommand {
    /// List the actions concerning a token or a user, newest first.
    #[command(after_help = "Example:\n  kanjo action list GBP\n  kanjo action list GBP --open")]
    List {
        /// Which ones to list.
        #[command(flatten)]
        list: ListArgs,
        /// Only list actions that have been neither executed nor rejected.
        #[arg(long)]
        open: bool,
    },
    /// Show an action: its content, reason, proposer and outstanding approvals.
    #[command(after_help = "Example:\n  kanjo action show kja1…")]
    Show {
        /// Action id.
        action: ActionId,
    },
    /// Approve a proposal as a holder of the required role. The last required approval executes it.
    #[command(after_help = "Example:\n  kanjo action approve kja1… --as bob")]
    Approve(ApprovalArgs),
    /// Reject a proposal, as a holder of the required role, as its proposer, or as the user whose
    /// keys it would replace.
    #[command(after_help = "Example:\n  kanjo action reject kja1… --as bob")]
    Reject(ApprovalArgs),
    /// Execute an approved action whose delay has passed.
    #[command(after_help = "Example:\n  kanjo action finish kja1… --as alice")]
    Finish(ApprovalArgs),
    /// Record on the ledger that a block was audited, as an auditor of a token.
    #[command(
        after_help = "Example:\n  kanjo verify --data ./copy     # prints the last header's hash\n  \
        kanjo action audit JPY --height 1200 --header 9f3c… --reference \"audit 2026-4\""
    )]
    Audit(AuditArgs),
}

/// Options of `kanjo action audit`.
#[derive(Debug, Args)]
pub struct AuditArgs {
    /// Symbol or number of the token whose auditor signs.
    token: String,
    /// Height of the block.
    #[arg(long)]
    height: u64,
    /// Hash of the block's header, as computed by the audit.
    #[arg(long, value_name = "HASH")]
    header: Hash,
    #[command(flatten)]
    order: ProposalArgs,
}

/// Runs `kanjo action`.
pub fn action(ctx: &Context, command: ActionCommand) -> CliResult {
    match command {
        ActionCommand::List { list, open } => show_list(ctx, &list, open),
        ActionCommand::Show { action } => show(ctx, action),
        ActionCommand::Approve(args) => approve(ctx, &args),
        ActionCommand::Reject(args) => reject(ctx, &args),
        ActionCommand::Finish(args) => finish(ctx, &args),
        ActionCommand::Audit(args) => audit(ctx, &args),
    }
}

fn audit(ctx: &Context, args: &AuditArgs) -> CliResult {
    let session = ctx.session()?;
    let token = session.token(&args.token)?;
    let height = args.height;
    let header = args.header;
    let on_ledger = session.client.block(height)?.hash;
    if on_ledger != header {
        let found = format!("block {height} of this ledger has header {on_ledger}, not {header}");
        return Err(CliError::new("header_mismatch", found).hint(
            "check the height and hash; if both are correct, this node has a different history",
        ));
    }
    let action = AdminAction::Audit { token: token.id, height, header };
    let outcome = order(ctx, &session, action, Vec::new(), &args.order, Some("AUDIT"))?;
    if ctx.json {
        let extra = json!({ "height": height, "header": header });
        return ctx.output(&outcome.json(extra), || {});
    }
    let done = format!("{} header {header}.", bold(&format!("Audited: block {height},")));
    outcome.print(ctx, &session, &done)
}

/// Maximum width of an action's description in a list, in characters. `action show` prints it in
/// full.
const WIDTH_MAX: usize = 72;

fn show_list(ctx: &Context, list: &ListArgs, open: bool) -> CliResult {
    let session = ctx.session()?;
    let labels = Labels::of(&session);
    let mut page = listing::page(&session, LedgerTable::Actions, list)?;
    if open {
        page.records.retain(|view| match &view.record {
            Record::Action(action) => {
                matches!(action.status, ActionStatus::Proposed | ActionStatus::Waiting(_))
            }
            _ => false,
        });
    }
    let table = Table::new(&[
        ("action", Align::Left),
        ("status", Align::Left),
        ("by", Align::Left),
        ("reason", Align::Left),
        ("what", Align::Left),
    ]);
    listing::print_page(ctx, &page, table, |record| match record {
        Record::Action(action) => Some(vec![
            action.id.to_string(),
            status_label(action.status).to_owned(),
            session.user_label(action.maker),
            action.reason.code.clone(),
            clipped(&action_text(&action.action, &labels), WIDTH_MAX),
        ]),
        _ => None,
    })
}

fn show(ctx: &Context, id: ActionId) -> CliResult {
    let session = ctx.session()?;
    let record = fetch_action(&session, id)?;
    if ctx.json {
        return ctx.output(&record, || {});
    }
    let record = without_revoked_approvals(&session, record)?;
    let next = print_action_status(&session, id, &record)?;
    say!("  role    {}", record.action.role().name());
    say!("  maker   {}", session.user_label(record.maker));
    let reference = &record.reason.reference;
    let reference = if reference.is_empty() { String::new() } else { format!(", \"{reference}\"") };
    say!("  reason  {}{reference}", record.reason.code);
    // The action names a whole payment only by its id, but an officer must see what it approves.
    let labels = Labels::of(&session);
    for id in record.action.payments() {
        let text = match session.client.movement(id) {
            Ok(it) => {
                let sides = [it.from, it.to].map(|it| it.map(|it| session.wallet_label(it)));
                let [from, to] = sides.map(|it| it.unwrap_or_else(|| "no wallet".to_owned()));
                format!("{} from {from} to {to}, says the node", labels.money(it.token, it.amount))
            }
            Err(error) => format!("cannot be read: {error}"),
        };
        say!("  payment {id}: {text}");
    }
    if let Some(user) = record.rejected_by {
        say!("  rejected by {}", session.user_label(user));
    }
    next.iter().for_each(|next| ctx.suggest(next));
    Ok(())
}

/// Removes from an open proposal the approvals that their users have revoked since. The ledger does
/// so only with the next approval.
fn without_revoked_approvals(
    session: &Session,
    mut record: ActionRecord,
) -> CliResult<ActionRecord> {
    if record.status == ActionStatus::Proposed {
        let key = RowKey::item(record.id.0);
        for user in std::mem::take(&mut record.approved_by) {
            if !listing::has_revoked_since(session, user, LedgerTable::Actions, key)? {
                record.approved_by.push(user);
            }
        }
    }
    Ok(record)
}

fn print_outcome(
    ctx: &Context,
    session: &Session,
    outcome: &ActionOutcome,
    done: &str,
) -> CliResult {
    if ctx.json {
        return ctx.output(&outcome.json(json!({})), || {});
    }
    outcome.print(ctx, session, done)
}

/// Approves a proposal.
pub fn approve(ctx: &Context, args: &ApprovalArgs) -> CliResult {
    let session = ctx.session()?;
    let record = without_revoked_approvals(&session, fetch_action(&session, args.action)?)?;
    let labels = Labels::of(&session);
    if let AdminAction::ClosePeriod { token, through, trial_balance, .. } = record.action {
        crate::books::check_digest(&session, token, through, trial_balance)?;
    }
    let approvers = Approvers::of(&session, &record.action)?;
    let mut candidates = approvers.awaited(&record.approved_by);
    if candidates.is_empty() {
        // All have approved. Let the ledger fail the request: its error is clearer than "no key".
        candidates = approvers.all();
    }
    let outcome = advance_proposal(ctx, &session, &candidates, args, |signers| {
        // The ledger accepts inclusion proofs only with the approval that executes a reversal.
        let executes = approvers.missing(&[&record.approved_by, signers].concat()) == 0;
        let evidence =
            if executes { session.client.evidence_for(&record.action)? } else { Vec::new() };
        Ok(Operation::ApproveAction { action: args.action, evidence })
    })?;
    let done =
        format!("{}: {}.", bold("Approved and executed"), action_text(&record.action, &labels));
    print_outcome(ctx, &session, &outcome, &done)
}

/// Rejects a proposal.
pub fn reject(ctx: &Context, args: &ApprovalArgs) -> CliResult {
    let session = ctx.session()?;
    let record = fetch_action(&session, args.action)?;
    let mut candidates = Approvers::of(&session, &record.action)?.all();
    candidates.insert(0, record.maker);
    if let AdminAction::Recover { user, .. } = &record.action {
        candidates.insert(0, *user);
    }
    let outcome = advance_proposal(ctx, &session, &candidates, args, |_| {
        Ok(Operation::RejectAction { action: args.action })
    })?;
    let labels = Labels::of(&session);
    ctx.output(&outcome.json(json!({})), || {
        if outcome.record.is_some() {
            say!("{}: {}.", bold("Rejected"), action_text(&record.action, &labels));
        }
        say!("  {}", dim(&outcome.sent.summary()));
    })
}

/// Executes an approved action whose delay has passed.
pub fn finish(ctx: &Context, args: &ApprovalArgs) -> CliResult {
    let session = ctx.session()?;
    let record = fetch_action(&session, args.action)?;
    let labels = Labels::of(&session);
    // Any user may do this: try the role holders first, then everyone in the address book.
    let mut candidates = Approvers::of(&session, &record.action)?.all();
    candidates.extend(session.book.users.values().copied());
    let outcome = advance_proposal(ctx, &session, &candidates, args, |_| {
        Ok(Operation::FinishAction { action: args.action })
    })?;
    let done = format!("{}: {}.", bold("Done"), action_text(&record.action, &labels));
    print_outcome(ctx, &session, &outcome, &done)
}
