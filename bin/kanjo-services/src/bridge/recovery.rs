//! The commands that bring a bridge back after a fork, and that release what is stuck in it.

use super::{bridge_error, connect, find, ledger_adapter};
use clap::Args;
use kanjo_bridge::{SharedHistory, shared_history};
use kanjo_cli_commands::accounts::wallet;
use kanjo_cli_commands::ethereum::RpcArgs;
use kanjo_cli_kit::context::{Context, Session};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::governors::GovernArgs;
use kanjo_cli_kit::output::text::utc;
use kanjo_cli_kit::parse::parse_amount;
use kanjo_cli_kit::say;
use kanjo_cli_kit::submit::{SignArgs, print_sent, send_cosigned};
use kanjo_types::bridge::{BridgeOperation, BridgeRecord, REWIND_MAX};
use kanjo_types::record::{Record, RowKey, Table};
use serde_json::json;

/// Options of `kanjo bridge halt`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  kanjo bridge halt ethereum\n\n\
    Transfers in flight wait until 'kanjo bridge resume'.")]
pub struct HaltArgs {
    /// The bridge.
    bridge: String,
    #[command(flatten)]
    govern: GovernArgs,
}

pub(super) fn halt(ctx: &Context, args: &HaltArgs) -> CliResult {
    let (session, bridge) = find(ctx, &args.bridge)?;
    let operation = BridgeOperation::Halt { bridge: bridge.id };
    let sent = args.govern.send_as_governors(ctx, &session, operation.into())?;
    let next = "The contract refuses deposits once a relayer has told it.";
    print_sent(ctx, json!({ "bridge": bridge.name }), &sent, "The bridge is halted.", next)
}

/// Options of `kanjo bridge rewind` and `resume`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  \
    kanjo bridge rewind ethereum --rpc URL\n  \
    kanjo bridge resume ethereum --rpc URL\n\n\
    Both believe the node at --rpc, so that must be your own, on the branch that will last.")]
pub struct RecoverArgs {
    /// The bridge.
    bridge: String,
    #[command(flatten)]
    rpc: RpcArgs,
    #[command(flatten)]
    govern: GovernArgs,
}

impl RecoverArgs {
    fn compare(&self, ctx: &Context) -> CliResult<(Session, BridgeRecord, SharedHistory)> {
        let (session, bridge) = find(ctx, &self.bridge)?;
        let foreign = connect(&self.rpc, &session, &bridge)?;
        let history = shared_history(&ledger_adapter(&session, &bridge.name)?, &foreign);
        Ok((session, bridge, history.map_err(bridge_error)?))
    }
}

pub(super) fn rewind(ctx: &Context, args: &RecoverArgs) -> CliResult {
    let (session, bridge, SharedHistory { ledger, shared, .. }) = args.compare(ctx)?;
    let step = |from: u64, to: u64| to.max(from.saturating_sub(REWIND_MAX));
    let (received, finished) =
        (step(ledger.received, shared.received), step(ledger.finished, shared.finished));
    let (inbound, outbound) = (ledger.received - received, ledger.finished - finished);
    let is_complete = (received, finished) == (shared.received, shared.finished);
    let json = json!({ "inbound": inbound, "outbound": outbound, "complete": is_complete });
    if ledger == shared {
        return ctx.output(&json, || say!("Both sides have the same history: nothing to rewind."));
    }
    let operation = BridgeOperation::Rewind { bridge: bridge.id, received, finished };
    let sent = args.govern.send_as_governors(ctx, &session, operation.into())?;
    let done = format!("Rewound {inbound} inbound and {outbound} outbound transfers.");
    let next = match is_complete {
        true => format!("See the shortfall before you resume: kanjo bridge show {}", bridge.name),
        false => "There are more: repeat this command.".to_owned(),
    };
    print_sent(ctx, json, &sent, &done, &next)
}

pub(super) fn resume(ctx: &Context, args: &RecoverArgs) -> CliResult {
    let (session, bridge, SharedHistory { head, ledger, shared }) = args.compare(ctx)?;
    if ledger != shared {
        let message = "the ledger has acted on transfers that the foreign chain no longer has";
        let hint = format!("undo them first: kanjo bridge rewind {}", bridge.name);
        return Err(CliError::new("foreign_fork", message).hint(hint));
    }
    let operation = BridgeOperation::Resume { bridge: bridge.id, head };
    let sent = args.govern.send_as_governors(ctx, &session, operation.into())?;
    let done = format!("The bridge continues from block {}.", head.number);
    let next = format!("See what is still missing: kanjo bridge check {}", bridge.name);
    print_sent(ctx, json!({ "head": head }), &sent, &done, &next)
}

/// Options of `kanjo bridge cover`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  kanjo bridge cover ethereum bank 100 --token JPY\n\n\
    The money is not returned. A deposit that the new branch repeats lowers the shortfall by\n\
    itself, so the command is refused until the erased deposits have timed out.")]
pub struct CoverArgs {
    /// The bridge.
    bridge: String,
    /// Paying wallet: id or local name.
    from: String,
    /// Amount in tokens, at most the shortfall.
    amount: String,
    /// The token's symbol or number on this ledger.
    #[arg(long, value_name = "SYMBOL")]
    token: String,
    /// Pay although an erased deposit can still be repeated. The payment is then lost.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    sign: SignArgs,
}

pub(super) fn cover(ctx: &Context, args: &CoverArgs) -> CliResult {
    let (session, bridge) = find(ctx, &args.bridge)?;
    let (token, from) = (session.token(&args.token)?, session.book.wallet(&args.from)?);
    let amount = parse_amount(&args.amount, token.decimals)?;
    let row =
        session.proven.record(Table::BridgeTokens, RowKey::bridge_token(bridge.id, token.id))?;
    if let Some(Record::BridgeToken(bridged)) = row.filter(|_| !args.force) {
        let last_ms = bridged.erased.iter().map(|it| it.timeout_s.saturating_mul(1_000)).max();
        if let Some(last_ms) = last_ms.filter(|last_ms| *last_ms > kanjo_client::now_ms()) {
            let message = format!("an erased deposit can be repeated until {}", utc(last_ms));
            return Err(CliError::new("deposit_may_repeat", message)
                .hint("wait until then, with a relayer running, or risk the payment: --force"));
        }
    }
    let operation = BridgeOperation::Cover { bridge: bridge.id, token: token.id, from, amount };
    let owner = wallet::find(&session, from)?.owner;
    let sent = send_cosigned(ctx, &session, &[owner], vec![operation.into()], &args.sign)?;
    let done = format!("Covered {} {} of the shortfall.", args.amount, token.symbol);
    let next = format!("See what is still missing: kanjo bridge check {}", bridge.name);
    print_sent(ctx, json!({ "token": token.id, "amount_minor": amount }), &sent, &done, &next)
}

/// Options of `kanjo bridge claim`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  kanjo bridge claim ethereum 17 --as alice\n\n\
    A refund waits if it would exceed the sender's balance limit, or a fork has drained the escrow.")]
pub struct ClaimArgs {
    /// The bridge.
    bridge: String,
    /// The number of the outbound transfer, as 'kanjo bridge show' lists it.
    sequence: u64,
    /// The user who submits. Anyone may; the money goes to the sender.
    #[arg(long = "as", value_name = "USER")]
    user: String,
    #[command(flatten)]
    sign: SignArgs,
}

pub(super) fn claim(ctx: &Context, args: &ClaimArgs) -> CliResult {
    let (session, bridge) = find(ctx, &args.bridge)?;
    let operation = BridgeOperation::Claim { bridge: bridge.id, sequence: args.sequence };
    let user = session.book.user(&args.user)?;
    let sent = send_cosigned(ctx, &session, &[user], vec![operation.into()], &args.sign)?;
    let next = format!("See the transfer: kanjo bridge show {}", bridge.name);
    print_sent(ctx, json!({ "sequence": args.sequence }), &sent, "The sender is refunded.", &next)
}
