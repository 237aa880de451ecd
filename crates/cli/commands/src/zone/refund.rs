//! `kanjo zone refund` and `reverse`: return the money of one order, in the financial zone.

use super::binding::POLL_INTERVAL;
use super::find_zone;
use crate::governance::reverse::reverse_order;
use crate::money::refund::{RefundArgs, refund_payment};
use clap::{Arg, Args};
use kanjo_api::zones::{Order, OrderStatus};
use kanjo_cli_kit::approvals::ProposalArgs;
use kanjo_cli_kit::context::{Context, Session};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::{note, parse_duration};
use kanjo_cli_kit::proven::untrusted;
use kanjo_client::Client;
use kanjo_client::zones::{SettledOrder, SettledOrderError};
use kanjo_types::zone::order::Payee;
use std::time::{Duration, Instant};

/// Options that both commands share.
#[derive(Debug, Args)]
struct ZoneArgs {
    /// The business zone, if several have used the order's id.
    #[arg(long, value_name = "ZONE")]
    zone: Option<String>,
    /// How long to wait for the business zone to confirm the change, which is final anyway.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, default_value = "5s")]
    wait: Duration,
}

/// Options of `kanjo zone refund`.
#[derive(Debug, Args)]
#[command(
    mut_args(name_order),
    after_help = "Example:\n  kanjo zone refund kjo1… 2000 --reference \"one ticket\"\n\n\
    The payee signs. The money goes back to the payer's zone wallet, also at another bank, and the\n\
    mirrors follow. Neither the fee nor the goods are returned."
)]
pub struct OrderRefundArgs {
    #[command(flatten)]
    zone: ZoneArgs,
    #[command(flatten)]
    refund: RefundArgs,
}

/// Makes the first argument of `kanjo refund` an order.
fn name_order(arg: Arg) -> Arg {
    if arg.get_id() == "payment" { arg.value_name("ORDER").help("The order's id") } else { arg }
}

/// Options of `kanjo zone reverse`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  kanjo zone reverse kjo1… --reason FRAUD\n  \
    kanjo zone reverse kjo1… --reason OVERCHARGE --amount 500\n\n\
    The reverser of the payee's token signs. Other orders that were settled with this one stay, and\n\
    neither the fee nor the goods are returned. Between banks, the payee must still have the money.")]
pub struct OrderReversalArgs {
    /// The order's id.
    #[arg(value_name = "ORDER")]
    id: String,
    /// Amount in tokens. Default: what earlier refunds and reversals have left.
    #[arg(long, value_name = "AMOUNT")]
    amount: Option<String>,
    #[command(flatten)]
    zone: ZoneArgs,
    #[command(flatten)]
    proposal: ProposalArgs,
}

fn explain(error: SettledOrderError) -> CliError {
    match error {
        SettledOrderError::NotSettled(OrderStatus::Accepted | OrderStatus::Delivered) => {
            CliError::new("mirror_token", "this ledger is the order's business zone")
                .hint("select the financial zone with --node")
        }
        SettledOrderError::NotSettled(_) => CliError::new("not_refundable", error),
        SettledOrderError::NoEvidence => CliError::new("forbidden", error),
        SettledOrderError::WrongPayment => untrusted(error),
        SettledOrderError::Client(error) => error.into(),
    }
}

impl ZoneArgs {
    fn fetch(&self, session: &Session, id: &str) -> CliResult<SettledOrder> {
        let id = id.parse().map_err(|error| CliError::new("bad_id", error))?;
        let zone = self.zone.as_ref().map(|zone| find_zone(session, zone)).transpose()?;
        SettledOrder::fetch(&session.client, id, zone.map(|it| it.id)).map_err(explain)
    }

    /// Waits until the mirrors of the order's parties have followed, as far as the client may read
    /// their bindings.
    fn await_mirrors(&self, client: &Client, order: &Order) {
        let is_behind = |owner, token| {
            let page = client.bindings(order.client, Some(owner), None, 1);
            let mut bindings = page.into_iter().flat_map(|page| page.bindings);
            bindings.any(|it| it.token == token && it.synced == Some(false))
        };
        let (started, payee_token) = (Instant::now(), order.payee_token.unwrap_or(order.token));
        while is_behind(order.payer, order.token)
            || matches!(order.payee, Payee::User(payee) if is_behind(payee, payee_token))
        {
            if started.elapsed() >= self.wait {
                return note("The business zone's mirrors follow when a relayer reaches it.");
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}

/// Runs `kanjo zone refund`.
pub fn refund(ctx: &Context, args: &OrderRefundArgs) -> CliResult {
    let session = ctx.session()?;
    let SettledOrder { order, payment } = args.zone.fetch(&session, &args.refund.payment)?;
    let client = session.client.clone();
    refund_payment(ctx, session, payment, &args.refund)?;
    args.zone.await_mirrors(&client, &order);
    Ok(())
}

/// Runs `kanjo zone reverse`.
pub fn reverse(ctx: &Context, args: &OrderReversalArgs) -> CliResult {
    let session = ctx.session()?;
    let settled = args.zone.fetch(&session, &args.id)?;
    let evidence = settled.reversal_evidence(&session.client).map_err(explain)?;
    let (amount, proposal) = (args.amount.as_deref(), args.proposal.clone());
    reverse_order(ctx, &session, &settled, evidence, amount, proposal)?;
    args.zone.await_mirrors(&session.client, &settled.order);
    Ok(())
}
