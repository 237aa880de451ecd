//! `kanjo zone order`: follows an order through both zones. `kanjo zone pay` reports its own in the
//! same way.

use super::{client_record, connection_of, peer_session};
use crate::inspect::proof::proven_order;
use clap::{Args, ValueEnum};
use kanjo_api::zones::{Order, OrderStatus, OrderView};
use kanjo_cli_kit::context::{Context, Session};
use kanjo_cli_kit::describe::{Labels, leg_text};
use kanjo_cli_kit::error::{ALREADY_REPORTED, CliError, CliResult, hint_for_code};
use kanjo_cli_kit::home::AddressBook;
use kanjo_cli_kit::output::print_json;
use kanjo_cli_kit::output::text::{bold, dim, green, parse_duration, red, utc};
use kanjo_cli_kit::proven::untrusted;
use kanjo_cli_kit::say;
use kanjo_cli_kit::submit::{SendOutcome, orders_of};
use kanjo_client::zones::{FollowError, OrderProgress, OrderWatch, ZonePair};
use kanjo_proof::ProofFile;
use kanjo_types::outcome::ResultCode;
use kanjo_types::zone::order::Payee;
use kanjo_types::{Amount, OrderId, TransactionId, UserId};
use serde_json::json;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// A stage that a command can wait for.
#[derive(Debug, Clone, Copy, ValueEnum)]
pub enum Stage {
    /// The business zone holds everything; the bank may still refuse.
    Accepted,
    /// The financial zone has paid, which is final.
    Settled,
    /// The business zone has moved the mirror money and the goods.
    Delivered,
}

impl From<Stage> for OrderStatus {
    fn from(stage: Stage) -> Self {
        match stage {
            Stage::Accepted => Self::Accepted,
            Stage::Settled => Self::Settled,
            Stage::Delivered => Self::Delivered,
        }
    }
}

/// Options for following an order.
#[derive(Debug, Args)]
pub struct WaitArgs {
    /// How long to wait. An order that no relayer takes to the bank within 60s is returned, once
    /// one runs again.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, default_value = "90s")]
    pub timeout: Duration,
    /// A node of the other zone, by address or name. Default: its named connection.
    #[arg(long, value_name = "URL")]
    pub peer: Option<String>,
}

/// Options of `kanjo zone order`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  kanjo zone order kjo1… --zone retail\n  \
    kanjo zone order kjo1… --zone retail --until delivered\n  \
    kanjo --node financial zone order kjo1… --out settled.proof\n\n\
    Either zone can be asked, and the other is asked too if it has a local name. With --until, the\n\
    exit code is 0 if the order has reached that stage, 1 if it is not paid, and 3 if time ran out.")]
pub struct OrderArgs {
    /// The order's id, or the id of the transaction that placed it.
    id: String,
    /// The business zone, by its local name. Default: the ledger at --node.
    #[arg(long, value_name = "ZONE")]
    zone: Option<String>,
    /// Wait for this stage.
    #[arg(long, value_name = "STAGE")]
    until: Option<Stage>,
    /// Write the proof of the order's status in the ledger that is asked.
    #[arg(long, value_name = "FILE", conflicts_with = "until")]
    out: Option<PathBuf>,
    #[command(flatten)]
    wait: WaitArgs,
}

/// The two zones of an order, as far as they can be reached.
pub(super) struct Zones {
    pub pair: ZonePair,
    pub business: Option<Session>,
    pub financial: Option<Session>,
    /// The financial zone's names, in which people think.
    pub names: AddressBook,
}

/// Adds the mirrors of the financial zone's named users to a business zone's names.
pub(super) fn add_mirror_names(business: &mut Session, pair: ZonePair, names: &AddressBook) {
    names.users.iter().for_each(|(name, owner)| business.book.add_mirror(pair, name, *owner));
}

/// Returns `: CODE` for an order that is not paid, and otherwise nothing.
pub(super) fn reason_suffix(order: &Order) -> String {
    let reason = order.result.filter(|result| !result.is_ok());
    reason.map(|result| format!(": {}", result.code())).unwrap_or_default()
}

/// Returns what was refunded and what was reversed of an order, leaving out zeros.
pub(super) fn returns(view: &OrderView) -> impl Iterator<Item = (&'static str, Amount)> {
    let all = [("refunded", view.refunded), ("reversed", view.reversed)].into_iter();
    all.filter_map(|(name, sum)| Some((name, sum.filter(|sum| *sum != Amount::ZERO)?)))
}

/// Returns the local names of an order's payer and payee, or else their ids. A payee at another
/// bank comes with its token.
pub(super) fn party_names(view: &OrderView, names: &AddressBook) -> [String; 2] {
    let OrderView { order, payee_symbol, .. } = view;
    let token = payee_symbol.clone().or_else(|| Some(format!("token {}", order.payee_token?)));
    let token = token.map(|it| format!(" in {it}")).unwrap_or_default();
    let payee = match order.payee {
        Payee::User(id) => user_name(names, id),
        Payee::Wallet(id) => {
            let wallet = names.wallet_name(id).map_or_else(|| id.to_string(), str::to_owned);
            format!("{wallet} outside the zone")
        }
    };
    [user_name(names, order.payer), payee + &token]
}

pub(super) fn user_name(names: &AddressBook, user: UserId) -> String {
    names.user_name(user).map_or_else(|| user.to_string(), str::to_owned)
}

/// Returns the error for an order that the bank has refused, or that timed out.
fn unpaid_error(order: &Order) -> CliError {
    let id = order.id;
    let state = match order.status {
        _ if order.is_from_contract => {
            "Nothing was paid. A contract's payout stays on hold for its payee, until someone calls \
             the token's retryPayout or claimPayout."
        }
        OrderStatus::Returned => "Nothing was paid, and the money and the goods are back.",
        _ => "Nothing was paid, and the money and the goods will be returned.",
    };
    let Some(result) = order.result.filter(|result| *result != ResultCode::PacketTimedOut) else {
        let message = format!("Order {id} did not reach the financial zone in time. {state}");
        let next = if order.is_from_contract { "retry the payout" } else { "pay again" };
        return CliError::new(ResultCode::PacketTimedOut.code(), message)
            .hint(format!("check the relayers, and {next}"));
    };
    let message = format!("The bank refused order {id}: {} {state}", result.message());
    let hint = hint_for_code(result.code()).map(|hint| format!("in the financial zone, {hint}"));
    CliError { hint, ..CliError::new(result.code(), message) }
}

impl Zones {
    /// Asks both zones, and waits for a stage if one is given. Also returns whether it was reached.
    fn watch(
        &self,
        id: OrderId,
        wait: Option<(Stage, Duration)>,
    ) -> CliResult<(OrderProgress, bool)> {
        let (stage, timeout) = wait.unwrap_or((Stage::Accepted, Duration::ZERO));
        let financial = self.financial.as_ref().map(|session| &session.client);
        let mut progress = OrderProgress::default();
        if let Some(business) = &self.business {
            let mut watch = OrderWatch::new(&business.client, id);
            if let Some(client) = financial {
                watch = watch.with_financial(client, self.pair);
            }
            progress = match watch.wait(stage.into(), timeout) {
                Ok(progress) => progress,
                Err(FollowError::Timeout { progress, .. }) => *progress,
                Err(FollowError::Client(error)) => return Err(error.into()),
            };
        }
        if let Some(client) = financial.filter(|_| progress.financial.is_none()) {
            progress.financial = client.order(id, Some(self.pair.business_client()), false).ok();
        }
        let is_reached = progress.has_reached(stage.into());
        Ok((progress, is_reached))
    }

    /// Reports an order. With `wait`, it is an error unless the order reaches that stage and is not
    /// known to be unpaid. `sent` is the transaction that has just placed it.
    pub(super) fn follow(
        &self,
        ctx: &Context,
        id: OrderId,
        wait: Option<(Stage, Duration)>,
        sent: Option<&SendOutcome>,
    ) -> CliResult {
        let (progress, is_reached) = self.watch(id, wait)?;
        let latest = progress.latest().map(|view| &view.order);
        let error = wait.and_then(|_| match (latest, progress.is_paid()) {
            (Some(order), Some(false)) => Some(unpaid_error(order)),
            _ if is_reached => None,
            (_, Some(true)) => Some(CliError::not_delivered(id)),
            _ => Some(CliError::order_unknown(id, "no zone has reported it in time")),
        });
        ctx.progress.end(None);
        let error =
            error.map(|error| CliError { transaction: sent.map(|it| it.id().into()), ..error });
        if !ctx.json {
            self.print(&progress);
            return error.map_or(Ok(()), Err);
        }
        let reported = error.as_ref().map(CliError::to_json).unwrap_or_default();
        print_json(&json!({
            "order": id, "status": latest.map(|order| order.status), "paid": progress.is_paid(),
            "result": latest.and_then(|order| order.result), "fee_minor": latest.and_then(|order| order.fee),
            "business": progress.business, "financial": progress.financial, "sent": sent,
            "error": reported.get("error"),
        }));
        error.map_or(Ok(()), |error| Err(CliError { code: ALREADY_REPORTED.to_owned(), ..error }))
    }

    fn print(&self, progress: &OrderProgress) {
        let local = progress.business.as_ref().zip(self.business.as_ref());
        let local = local.or(progress.financial.as_ref().zip(self.financial.as_ref()));
        let (Some((view, session)), Some(OrderView { order: latest, .. })) =
            (local, progress.latest())
        else {
            return;
        };
        let (order, labels) = (&view.order, Labels::of(session));
        let paint = match latest.status.is_paid() {
            Some(true) => green,
            Some(false) => red,
            None => bold,
        };
        say!("Order {} is {}.", bold(&order.id.to_string()), paint(latest.status.name()));
        let [payer, payee] = party_names(view, &self.names);
        let money = |amount| labels.money(order.token, amount);
        let fee = latest.fee.filter(|fee| *fee != Amount::ZERO);
        let fee = fee.map(|fee| format!(", and a fee of {}", money(fee))).unwrap_or_default();
        say!("  payment    {} from {payer} to {payee}{fee}", money(order.amount));
        order.goods.iter().for_each(|leg| say!("  goods      {}", leg_text(leg, &labels)));
        if !order.reference.is_empty() {
            say!("  reference  {:?}", order.reference);
        }
        if let Some(time_ms) = order.accepted_ms {
            say!("  accepted   {}  {}", utc(time_ms), dim("in the business zone"));
        }
        for (view, zone) in [(&progress.financial, "financial"), (&progress.business, "business")] {
            let Some(view) = view.as_ref().filter(|it| it.order.status != OrderStatus::Accepted)
            else {
                continue;
            };
            let place = format!(
                "in block {} of the {zone} zone{}",
                view.height,
                reason_suffix(&view.order)
            );
            say!("  {:<10} {}  {}", view.order.status.name(), utc(view.time_ms), dim(&place));
        }
        for (name, sum) in progress.financial.iter().flat_map(returns) {
            say!("  {name:<10} {}", money(sum));
            // A reversal between banks leaves no claim.
            if name == "reversed" && order.payee_token.is_none() {
                let caveat = dim("This includes anything that is still owed as a claim.");
                say!("             {caveat}");
            }
        }
    }
}

/// Resolves an order's id, or the id of a transaction that placed one order.
fn order_id(session: &Session, text: &str) -> CliResult<OrderId> {
    let Ok(id) = text.parse::<TransactionId>() else {
        return text.parse().map_err(|error| CliError::new("bad_id", error));
    };
    let view = session.client.transaction(id)?;
    match orders_of(&view.transaction.body, id).as_slice() {
        _ if !view.result.is_ok() => Err(CliError::new(
            view.result.code(),
            format!("transaction {id} failed, and placed no order"),
        )),
        [only] if view.withheld_operations.is_empty() => only.parse().map_err(untrusted),
        _ => Err(CliError::usage(format!(
            "transaction {id} did not place exactly one order; pass the order's id"
        ))),
    }
}

/// Finds an order in the ledger of `session`, or else, unless that was chosen with `--zone`, in
/// those of its zones that have local names: the financial zone knows an order only once a relayer
/// has brought it.
fn locate(ctx: &Context, args: &OrderArgs) -> CliResult<(Session, OrderView)> {
    let session = ctx.zone_session(args.zone.as_deref())?;
    let id = order_id(&session, &args.id)?;
    let error = match session.client.order(id, None, false) {
        Ok(view) => return Ok((session, view)),
        Err(error) if args.zone.is_some() => return Err(error.into()),
        Err(error) if error.is_not_found() || error.code() == Some("dropped") => error,
        Err(error) => return Err(error.into()),
    };
    for zone in session.client.zones()? {
        if let Some((_, connection)) = connection_of(ctx, zone.peer)?
            && let Ok(view) = connection.client()?.order(id, None, false)
        {
            return Ok((ctx.session_of(connection.client()?, Some(zone.peer))?, view));
        }
    }
    Err(CliError::from(error).hint("ask the business zone that accepted it: --zone ZONE"))
}

/// Writes the proof of an order's status, once it is verified.
fn write_proof(ctx: &Context, session: &Session, view: &OrderView, path: &Path) -> CliResult {
    let Order { id, client, .. } = view.order;
    let text = session.client.proof_of_order(id, Some(client))?;
    let statement = session.proven.check(&ProofFile::from_json(&text).map_err(untrusted)?, None)?;
    let proven = proven_order(&statement).filter(|it| (it.id, it.client) == (id, client));
    let order = proven.ok_or_else(|| untrusted(format!("the proof is not about order {id}")))?;
    std::fs::write(path, &text).map_err(|error| CliError::file(path, error))?;
    let (status, ledger, path) = (order.status.name(), &session.status.ledger, path.display());
    ctx.output(
        &json!({ "file": path.to_string(), "proven": order, "height": statement.at.height }),
        || {
            say!(
                "Proof written to {}: order {id} is {status} in '{ledger}'.",
                bold(&path.to_string())
            );
            ctx.suggest(&format!("proof check {path} --genesis GENESIS_FILE"));
        },
    )
}

/// Runs `kanjo zone order`.
pub fn show(ctx: &Context, args: &OrderArgs) -> CliResult {
    let (session, view) = locate(ctx, args)?;
    if let Some(path) = &args.out {
        return write_proof(ctx, &session, &view, path);
    }
    let (own, peer) = (session.status.chain, client_record(&session, view.order.client)?.peer);
    let other = peer_session(ctx, peer, args.wait.peer.as_deref());
    let is_financial = matches!(view.order.status, OrderStatus::Settled | OrderStatus::Refused);
    let needs_other =
        args.wait.peer.is_some() || is_financial && matches!(args.until, Some(Stage::Delivered));
    let other = if needs_other { Some(other?) } else { other.ok() };
    let (pair, mut business, financial) = match is_financial {
        true => (ZonePair { financial: own, business: peer }, other, Some(session)),
        false => (ZonePair { financial: peer, business: own }, Some(session), other),
    };
    let names = ctx.home.book(pair.financial)?;
    business.iter_mut().for_each(|business| add_mirror_names(business, pair, &names));
    let wait = args.until.map(|stage| (stage, args.wait.timeout));
    Zones { pair, business, financial, names }.follow(ctx, view.order.id, wait, None)
}
