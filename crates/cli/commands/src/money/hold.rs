//! `kanjo hold`: two-phase payments. The types and the JSON call a hold `pending`.

use super::payment::{SearchArgs, external_id, print_list, print_timeline, status_words};
use crate::accounts::label::LabelArgs;
use crate::accounts::wallet;
use crate::listing;
use crate::lookup;
use clap::{Args, Subcommand};
use kanjo_api::payments::{HoldPage, HoldView};
use kanjo_cli_kit::args::{LegArg, parse_amount_or_zero, parse_leg};
use kanjo_cli_kit::context::{Context, Session};
use kanjo_cli_kit::describe::Labels;
use kanjo_cli_kit::dry_run::DryRunArgs;
use kanjo_cli_kit::error::CliResult;
use kanjo_cli_kit::output::text::{bold, dim, parse_duration, utc};
use kanjo_cli_kit::parse::{millis, parse_amount};
use kanjo_cli_kit::say;
use kanjo_cli_kit::submit::{SendOutcome, SignArgs, operation_number};
use kanjo_client::{Subject, now_ms};
use kanjo_types::money::Leg;
use kanjo_types::record::auxiliary::{PendingRecord, PendingStatus};
use kanjo_types::record::{Record, RowKey, Table as LedgerTable};
use kanjo_types::transaction::Reserve;
use kanjo_types::{Amount, Operation, PendingId, TokenId, UserId};
use serde_json::json;
use std::time::Duration;

/// Holds.
#[derive(Debug, Subcommand)]
pub enum HoldCommand {
    /// Hold funds for a payment that its agent later captures or releases.
    #[command(after_help = "Example:\n  \
        kanjo hold create alice hotel 200 --token JPY --expires-in 2d\n  \
        kanjo hold create alice cafe 1000 --token JPY --tolerance 200\n  \
        kanjo hold create alice hotel 200 --token JPY --agent cardco \\\n    \
        --also \"alice pays 5 JPY to cardco\"\n\n\
        Payments linked with --also are captured or released together.")]
    Create(CreateArgs),
    /// Set more money aside for an open hold. The payer signs.
    #[command(after_help = "Example:\n  kanjo hold increase kjp1… 50")]
    Increase(AmountArgs),
    /// Return a part of an open hold to the payer. Its agent signs.
    #[command(after_help = "Example:\n  kanjo hold decrease kjp1… 20")]
    Decrease(AmountArgs),
    /// Postpone the expiry of an open hold. The payer signs.
    #[command(after_help = "Example:\n  kanjo hold extend kjp1… --expires-in 14d")]
    Extend(ExtendArgs),
    /// Capture a hold, which pays its receiver. Its agent signs, by default the receiver.
    #[command(after_help = "Example:\n  kanjo hold capture kjp1…\n  \
        kanjo hold capture kjp1… --amount 180\n  \
        kanjo hold capture kjp1… --amount 60 --keep-rest")]
    Capture(CaptureArgs),
    /// Release a hold, which returns the funds to the payer. Its agent signs.
    #[command(after_help = "Example:\n  kanjo hold release kjp1…")]
    Release(ChangeArgs),
    /// Show a hold with its timeline.
    #[command(after_help = "Example:\n  kanjo hold show kjp1…")]
    Show {
        /// Hold id.
        hold: PendingId,
    },
    /// List holds by wallet, status, time, amount or external id, newest first.
    #[command(after_help = "Example:\n  kanjo hold list alice --status held\n  \
        kanjo hold list --external-id order-1042\n  \
        kanjo hold list --agent cardco")]
    List(ListArgs),
}

/// Options of `kanjo hold list`.
#[derive(Debug, Args)]
pub struct ListArgs {
    #[command(flatten)]
    search: SearchArgs,
    /// Instead of the other filters: the holds that name this user as their agent.
    #[arg(long, value_name = "USER")]
    #[arg(conflicts_with_all = ["wallet", "token", "status", "since", "until"])]
    #[arg(conflicts_with_all = ["min_amount", "max_amount", "external_id", "namespace"])]
    agent: Option<String>,
}

/// Options of `kanjo hold create`.
#[derive(Debug, Args)]
pub struct CreateArgs {
    /// Paying wallet: id or local name.
    from: String,
    /// Receiving wallet: id or local name.
    to: String,
    /// Amount to set aside, in tokens.
    amount: String,
    /// Token symbol or number.
    #[arg(long, value_name = "SYMBOL")]
    token: String,
    /// How long the hold can be captured. After that the funds are released automatically.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, default_value = "7d")]
    expires_in: Duration,
    /// How much more than is on hold the agent may capture, such as a tip, in tokens. It is not set
    /// aside.
    #[arg(long, value_name = "AMOUNT", conflicts_with = "also")]
    tolerance: Option<String>,
    /// The user who captures or releases the hold. Default: the receiver.
    #[arg(long, value_name = "USER")]
    agent: Option<String>,
    /// Payment reference, at most 64 bytes. It is public and permanent: do not include personal
    /// data.
    #[arg(long, value_name = "TEXT", default_value = "")]
    reference: String,
    /// A linked payment to hold as well, such as "alice pays 5 JPY to bob". Can be repeated.
    #[arg(long, value_name = "PAYMENT", value_parser = parse_leg)]
    also: Vec<LegArg>,
    #[command(flatten)]
    label: LabelArgs,
    #[command(flatten)]
    sign: SignArgs,
    #[command(flatten)]
    mode: DryRunArgs,
}

/// Options of every command that changes a hold.
#[derive(Debug, Args)]
pub struct ChangeArgs {
    /// Hold id. For linked payments, the id of the first one.
    hold: PendingId,
    /// The signer; repeat for users who sign together. Default: the payer for an increase or an
    /// extension, and otherwise the agent. If the payer has revoked its standing authority since,
    /// the agent needs the payer or an operator to capture, and the payer can release with an
    /// operator.
    #[arg(long = "as", value_name = "USER")]
    signers: Vec<String>,
    #[command(flatten)]
    sign: SignArgs,
    #[command(flatten)]
    mode: DryRunArgs,
}

/// Options of `kanjo hold increase` and `decrease`.
#[derive(Debug, Args)]
pub struct AmountArgs {
    /// The difference, in tokens.
    #[arg(index = 2)]
    amount: String,
    #[command(flatten)]
    change: ChangeArgs,
}

/// Options of `kanjo hold extend`.
#[derive(Debug, Args)]
pub struct ExtendArgs {
    /// How long from now the hold can be captured. It must then expire later than before.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    expires_in: Duration,
    #[command(flatten)]
    change: ChangeArgs,
}

/// Options of `kanjo hold capture`.
#[derive(Debug, Args)]
pub struct CaptureArgs {
    /// Amount to capture, in tokens, up to what is on hold plus the tolerance. Default: what is on
    /// hold.
    #[arg(long, value_name = "AMOUNT")]
    amount: Option<String>,
    /// Keep the rest on hold for further captures. By default it is released.
    #[arg(long, requires = "amount")]
    keep_rest: bool,
    #[command(flatten)]
    change: ChangeArgs,
}

/// Who signs a change unless `--as` names others.
#[derive(Clone, Copy)]
enum Party {
    Payer,
    Agent,
}

/// Runs `kanjo hold`.
pub fn hold(ctx: &Context, command: HoldCommand) -> CliResult {
    match command {
        HoldCommand::Create(args) => create(ctx, &args),
        HoldCommand::Increase(args) => change(ctx, &args.change, Party::Payer, |hold, decimals| {
            let amount = parse_amount(&args.amount, decimals)?;
            Ok(Operation::IncreaseHold { pending: hold.id, token: hold.token, amount })
        }),
        HoldCommand::Decrease(args) => change(ctx, &args.change, Party::Agent, |hold, decimals| {
            let amount = parse_amount(&args.amount, decimals)?;
            Ok(Operation::DecreaseHold { pending: hold.id, amount })
        }),
        HoldCommand::Extend(args) => change(ctx, &args.change, Party::Payer, |hold, _| {
            let expires_ms = now_ms().saturating_add(millis(args.expires_in));
            Ok(Operation::ExtendHold { pending: hold.id, expires_ms })
        }),
        HoldCommand::Capture(args) => change(ctx, &args.change, Party::Agent, |hold, decimals| {
            let amount = args.amount.as_ref().map(|it| parse_amount(it, decimals)).transpose()?;
            Ok(Operation::Post { pending: hold.id, amount, keep_rest: args.keep_rest })
        }),
        HoldCommand::Release(args) => {
            change(ctx, &args, Party::Agent, |hold, _| Ok(Operation::Void { pending: hold.id }))
        }
        HoldCommand::Show { hold } => show(ctx, hold),
        HoldCommand::List(args) => list(ctx, &args),
    }
}

fn create(ctx: &Context, args: &CreateArgs) -> CliResult {
    let session = ctx.session()?;
    let token = session.token(&args.token)?;
    let first = Leg {
        token: token.id,
        from: session.book.wallet(&args.from)?,
        to: session.book.wallet(&args.to)?,
        amount: parse_amount(&args.amount, token.decimals)?,
        reference: args.reference.clone(),
    };
    let mut legs = vec![first];
    for also in &args.also {
        legs.push(also.resolve(&session)?);
    }
    let agent = args.agent.as_ref().map(|agent| session.book.user(agent)).transpose()?;
    let tolerance = args.tolerance.as_ref().map(|it| parse_amount_or_zero(it, token.decimals));
    let tolerance = tolerance.transpose()?.unwrap_or_default();
    let expires_in = millis(args.expires_in);
    let expires_ms = now_ms().saturating_add(expires_in);
    let owners = legs.iter().map(|leg| Ok(wallet::find(&session, leg.from)?.owner));
    let signers = owners.collect::<CliResult<Vec<UserId>>>()?;
    let operations = legs.iter().enumerate().map(|(number, leg)| {
        Operation::Reserve(Reserve {
            token: leg.token,
            from: leg.from,
            to: leg.to,
            amount: leg.amount,
            expires_ms,
            agent,
            linked: number > 0,
            reference: leg.reference.clone(),
            tolerance,
        })
    });
    let operations = args.label.after_payment(operations.collect(), 0, &signers)?;
    let Some(sent) = args.mode.send(ctx, &session, &signers, operations, &args.sign)? else {
        return Ok(());
    };
    let id = |number| PendingId::derive(sent.id(), operation_number(&signers, number), 0);
    let ids: Vec<PendingId> = (0u32..).zip(&legs).map(|(number, _)| id(number)).collect();
    let head = id(0);
    let expires_ms = match sent {
        SendOutcome::Recorded { replayed: true, .. } => read(&session, head)?.expires_ms,
        _ => expires_ms,
    };
    let labels = Labels::of(&session);
    let json = json!({ "pending": head, "chain": ids, "expires_ms": expires_ms, "sent": sent });
    ctx.output(&json, || {
        if matches!(sent, SendOutcome::Recorded { .. }) {
            for leg in &legs {
                let from = session.wallet_label(leg.from);
                let to = session.wallet_label(leg.to);
                let money = bold(&labels.money(leg.token, leg.amount));
                say!("Holding {money} from {from} for {to}.");
            }
            say!("  hold     {head}");
            print_tolerance(&labels, token.id, tolerance);
            say!("  until    {}; then released automatically", utc(expires_ms));
        }
        say!("  {}", dim(&sent.summary()));
        if matches!(sent, SendOutcome::Recorded { .. }) {
            ctx.suggest(&format!("hold capture {head}"));
        }
    })
}

fn read(session: &Session, id: PendingId) -> CliResult<PendingRecord> {
    let what = format!("hold {id}");
    match listing::record(session, LedgerTable::PendingPayments, RowKey::item(id.0), &what)? {
        Record::Pending(record) => Ok(*record),
        _ => Err(listing::unexpected_record()),
    }
}

/// Returns the payer or the agent of each payment in a chain, without repeats.
fn users_of(session: &Session, head: &PendingRecord, party: Party) -> CliResult<Vec<UserId>> {
    let mut users = Vec::new();
    let members = head.members.iter().map(|id| read(session, *id));
    for one in std::iter::once(Ok(head.clone())).chain(members) {
        let one = one?;
        let user = match (party, one.agent) {
            (Party::Payer, _) => wallet::find(session, one.from)?.owner,
            (Party::Agent, None) => wallet::find(session, one.to)?.owner,
            (Party::Agent, Some(agent)) => agent,
        };
        if !users.contains(&user) {
            users.push(user);
        }
    }
    Ok(users)
}

/// Sends the operation that `build` returns for the hold and its token's decimals, and prints the
/// hold's new state.
fn change(
    ctx: &Context,
    args: &ChangeArgs,
    party: Party,
    build: impl FnOnce(&PendingRecord, u8) -> CliResult<Operation>,
) -> CliResult {
    let session = ctx.session()?;
    let before = read(&session, args.hold)?;
    let signers = match args.signers.as_slice() {
        [] => users_of(&session, &before, party)?,
        named => named.iter().map(|user| session.book.user(user)).collect::<CliResult<_>>()?,
    };
    let operation = build(&before, session.proven.denomination(before.token)?.decimals)?;
    let is_capture = matches!(operation, Operation::Post { .. });
    let Some(sent) = args.mode.send(ctx, &session, &signers, vec![operation], &args.sign)? else {
        return Ok(());
    };
    let after = match &sent {
        SendOutcome::Recorded { .. } => Some(read(&session, args.hold)?),
        SendOutcome::Drafted { .. } => None,
    };
    let after = after.as_ref();
    let captures = after.filter(|_| is_capture).map(|it| session.client.hold(it.id)).transpose()?;
    let payment =
        captures.and_then(|it| it.payments.into_iter().find(|it| it.transaction == sent.id()));
    let json = json!({
        "pending": args.hold, "status": after.map(|it| it.status), "payment": payment,
        "remaining_minor": after.map(PendingRecord::remaining), "captured_minor": after.map(|it| it.captured),
        "expires_ms": after.map(|it| it.expires_ms), "sent": sent,
    });
    ctx.output(&json, || {
        if let Some(record) = after {
            say!("{}: {}.", bold("Done"), status_text(record, &Labels::of(&session)));
            if !record.members.is_empty() {
                say!("  with {} linked to it", record.members.len());
            }
            payment.iter().for_each(|payment| say!("  payment  {payment}"));
            if record.status == PendingStatus::Open {
                say!("  until    {}", utc(record.expires_ms));
            }
        }
        say!("  {}", dim(&sent.summary()));
    })
}

/// Describes what is on hold and what all captures have paid.
fn status_text(record: &PendingRecord, labels: &Labels<'_>) -> String {
    let money = |amount| labels.money(record.token, amount);
    let captured = money(record.captured);
    let remaining = money(record.remaining());
    match (record.status, record.captured > Amount::ZERO) {
        (PendingStatus::Open, false) => format!("open, {remaining} on hold"),
        (PendingStatus::Open, true) => format!("open, {remaining} on hold, {captured} captured"),
        (PendingStatus::Posted { .. }, _) if record.changes == 0 => format!("captured {captured}"),
        (PendingStatus::Posted { .. }, _) => format!("captured {captured} in total"),
        (PendingStatus::Voided, false) => "released".to_owned(),
        (PendingStatus::Voided, true) => format!("captured {captured}, the rest released"),
        (PendingStatus::Expired, false) => "expired, funds released".to_owned(),
        (PendingStatus::Expired, true) => format!("captured {captured}, the rest expired"),
    }
}

fn print_tolerance(labels: &Labels<'_>, token: TokenId, tolerance: Amount) {
    if tolerance > Amount::ZERO {
        say!("  up to    {} more can be captured", labels.money(token, tolerance));
    }
}

/// Returns what to add to the status of a hold if it is disputed, or some of its capture has gone
/// back.
fn remark(hold: &HoldView) -> String {
    if hold.is_disputed {
        ", disputed".to_owned()
    } else if hold.status.is_returned() {
        format!(", {}", status_words(hold.status))
    } else {
        String::new()
    }
}

/// The JSON output of `kanjo hold show`.
#[derive(serde::Serialize)]
struct Shown<'a> {
    /// The proven row. Its member `disputed` is replaced, because the row may predate the dispute.
    #[serde(flatten)]
    record: &'a PendingRecord,
    disputed: bool,
    /// What is on hold, without its fee.
    #[serde(rename = "remaining_minor")]
    remaining: Amount,
    /// The status and timeline, which are not proven.
    reported: &'a HoldView,
}

fn show(ctx: &Context, id: PendingId) -> CliResult {
    let session = ctx.session()?;
    let record = read(&session, id)?;
    let labels = Labels::of(&session);
    let agents = users_of(&session, &record, Party::Agent)?;
    let reported = &session.client.hold(id)?;
    let remaining = record.remaining();
    ctx.output(
        &json!(Shown { record: &record, disputed: reported.is_disputed, remaining, reported }),
        || {
            say!("Hold {}", bold(&id.to_string()));
            say!("  status   {}{}", status_text(&record, &labels), remark(reported));
            say!("  from     {}", session.wallet_label(record.from));
            say!("  to       {}", session.wallet_label(record.to));
            say!("  amount   {}", labels.money(record.token, record.amount));
            let is_open = record.status == PendingStatus::Open;
            let fee_held =
                Amount(if is_open { record.fee.0.saturating_sub(record.fee_paid.0) } else { 0 });
            let sums = [
                ("fee", record.fee_paid, " paid"),
                ("fee", fee_held, " held on top"),
                ("taken", record.taken, " by seizures or reversals"),
                ("refunded", reported.refunded, ""),
                ("reversed", reported.reversed, ""),
            ];
            for (name, amount, note) in sums.into_iter().filter(|(_, it, _)| *it > Amount::ZERO) {
                say!("  {name:8} {}{note}", labels.money(record.token, amount));
            }
            if is_open {
                print_tolerance(&labels, record.token, record.tolerance);
            }
            let names: Vec<String> =
                agents.iter().map(|agent| session.user_label(*agent)).collect();
            say!("  agent    {}", names.join(" and "));
            say!("  created  {}", utc(record.created_ms));
            say!("  until    {}", utc(record.expires_ms));
            if !record.reference.is_empty() {
                say!("  for      {}", record.reference);
            }
            if record.chain != id {
                say!("  part of  {}", record.chain);
            }
            for member in &record.members {
                say!("  with     {member}");
            }
            reported.payments.iter().for_each(|payment| say!("  payment  {payment}"));
            let label = reported.label.as_ref();
            print_timeline(&session, record.token, label, &reported.timeline, reported.is_complete);
        },
    )
}

fn list(ctx: &Context, args: &ListArgs) -> CliResult {
    let session = ctx.session()?;
    let agent = args.agent.as_ref().map(|it| lookup::user(&session, it)).transpose()?;
    let (holds, next_cursor) = args.search.collect(&session, |query| {
        let Some(agent) = agent else {
            return Ok(session.client.holds(query).map(|page| (page.holds, page.next_cursor))?);
        };
        // Only the rows are indexed by agent, and a row does not know of refunds and reversals.
        let table = LedgerTable::PendingPayments;
        let limit = query.limit.unwrap_or(1);
        let page =
            session.client.records(table, Subject::User(agent), limit, query.cursor.as_deref())?;
        let holds = page.records.iter().map(|view| match &view.record {
            Record::Pending(hold) => Ok(session.client.hold(hold.id)?),
            _ => Err(listing::unexpected_record()),
        });
        Ok((holds.collect::<CliResult<_>>()?, page.next_cursor))
    })?;
    let page = HoldPage { holds, next_cursor };
    ctx.output(&page, || {
        let labels = Labels::of(&session);
        let rows = page.holds.iter().map(|it| {
            let [from, to] = [it.from, it.to].map(|wallet| session.wallet_label(wallet));
            let [amount, held, captured] =
                [it.amount, it.remaining, it.captured].map(|sum| labels.money(it.token, sum));
            let status =
                if it.is_disputed { "disputed".to_owned() } else { status_words(it.status) };
            let name = external_id(it.label.as_ref());
            [it.id.to_string(), status, from, to, amount, held, captured, utc(it.expires_ms), name]
        });
        let titles = [
            "hold",
            "status",
            "from",
            "to",
            "amount",
            "on hold",
            "captured",
            "until",
            "external id",
        ];
        print_list(titles, rows.collect(), page.next_cursor.as_ref());
    })
}
