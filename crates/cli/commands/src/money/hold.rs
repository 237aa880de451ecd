//! `kanjo hold`: two-phase payments. The types and the JSON call a hold `pending`.

use super::payment::{SearchArgs, print_timeline, search_holds, status_words};
use crate::accounts::label::LabelArgs;
use crate::accounts::wallet;
use crate::listing::{self, ListArgs};
use clap::{Args, Subcommand};
use kanjo_api::RecordView;
use kanjo_api::payments::HoldView;
use kanjo_cli_kit::args::{LegArg, parse_leg};
use kanjo_cli_kit::context::{Context, Session};
use kanjo_cli_kit::describe::Labels;
use kanjo_cli_kit::error::CliResult;
use kanjo_cli_kit::output::text::{Align, Table, bold, dim, parse_duration, utc};
use kanjo_cli_kit::parse::{millis, parse_amount};
use kanjo_cli_kit::say;
use kanjo_cli_kit::submit::{SendOutcome, SignArgs, operation_number, send_cosigned};
use kanjo_client::now_ms;
use kanjo_types::money::Leg;
use kanjo_types::record::auxiliary::{PendingRecord, PendingStatus};
use kanjo_types::record::{Record, RowKey, Table as LedgerTable};
use kanjo_types::{Operation, PendingId, UserId};
use serde_json::json;
use std::time::Duration;

/// Holds.
#[derive(Debug, Subcommand)]
pub enum HoldCommand {
    /// Hold funds for a payment that its agent later captures or releases.
    #[command(after_help = "Example:\n  \
        kanjo hold create alice hotel 200 --token JPY --expires-in 2d\n  \
        kanjo hold create alice hotel 200 --token JPY --agent cardco \\\n    \
        --also \"alice pays 5 JPY to cardco\"\n\n\
        Payments linked with --also are captured or released together.")]
    #[command(alias = "reserve")]
    Create(CreateArgs),
    /// Capture a hold, which pays its receiver. Its agent signs, by default the receiver.
    #[command(after_help = "Example:\n  kanjo hold capture kjp1…\n  \
        kanjo hold capture kjp1… --amount 180")]
    #[command(alias = "post")]
    Capture(CaptureArgs),
    /// Release a hold, which returns the funds to the payer. Its agent signs.
    #[command(after_help = "Example:\n  kanjo hold release kjp1…")]
    #[command(alias = "void")]
    Release(SettleArgs),
    /// Show a hold with its timeline.
    #[command(after_help = "Example:\n  kanjo hold show kjp1…")]
    Show {
        /// Hold id.
        hold: PendingId,
    },
    /// List the holds of a wallet, an agent or a token, newest first.
    #[command(after_help = "Example:\n  kanjo hold list alice")]
    List(ListArgs),
    /// Find holds by wallet, status, time, amount or external id, newest first.
    #[command(after_help = "Example:\n  kanjo hold search alice --status held\n  \
        kanjo hold search --external-id order-1042")]
    Search(SearchArgs),
}

/// Options of `kanjo hold create`.
#[derive(Debug, Args)]
pub struct CreateArgs {
    /// Paying wallet: id or local name.
    from: String,
    /// Receiving wallet: id or local name.
    to: String,
    /// Maximum amount that can be captured, in tokens.
    amount: String,
    /// Token symbol or number.
    #[arg(long, value_name = "SYMBOL")]
    token: String,
    /// How long the hold can be captured. After that the funds are released automatically.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, default_value = "7d")]
    expires_in: Duration,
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
}

/// Options of `kanjo hold release`.
#[derive(Debug, Args)]
pub struct SettleArgs {
    /// Hold id. For linked payments, the id of the first one.
    hold: PendingId,
    /// The signer; repeat for users who sign together. Default: the hold's agent. If the payer has
    /// revoked its standing authority since, the agent needs the payer or an operator to capture,
    /// and the payer can release with an operator.
    #[arg(long = "as", value_name = "USER")]
    signers: Vec<String>,
    #[command(flatten)]
    sign: SignArgs,
}

/// Options of `kanjo hold capture`.
#[derive(Debug, Args)]
pub struct CaptureArgs {
    #[command(flatten)]
    settle: SettleArgs,
    /// Amount to capture, in tokens (default: all). The remainder is released.
    #[arg(long, value_name = "AMOUNT")]
    amount: Option<String>,
}

/// Runs `kanjo hold`.
pub fn hold(ctx: &Context, command: HoldCommand) -> CliResult {
    match command {
        HoldCommand::Create(args) => create(ctx, &args),
        HoldCommand::Capture(args) => settle(ctx, &args.settle, Some(args.amount.as_deref())),
        HoldCommand::Release(args) => settle(ctx, &args, None),
        HoldCommand::Show { hold } => show(ctx, hold),
        HoldCommand::List(list) => show_list(ctx, &list),
        HoldCommand::Search(args) => search_holds(ctx, &args),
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
    let expires_in = millis(args.expires_in);
    let expires_ms = now_ms().saturating_add(expires_in);
    let owners = legs.iter().map(|leg| Ok(wallet::find(&session, leg.from)?.owner));
    let signers = owners.collect::<CliResult<Vec<UserId>>>()?;
    let operations = legs.iter().enumerate().map(|(number, leg)| Operation::Reserve {
        token: leg.token,
        from: leg.from,
        to: leg.to,
        amount: leg.amount,
        expires_ms,
        agent,
        linked: number > 0,
        reference: leg.reference.clone(),
        tolerance: kanjo_types::Amount::ZERO,
    });
    let operations = args.label.after_payment(operations.collect(), 0, &signers)?;
    let sent = send_cosigned(ctx, &session, &signers, operations, &args.sign)?;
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
                let (from, to) = (session.wallet_label(leg.from), session.wallet_label(leg.to));
                let money = bold(&labels.money(leg.token, leg.amount));
                say!("Holding {money} from {from} for {to}.");
            }
            say!("  hold     {head}");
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

/// Returns the users who must sign for a chain of linked payments: the agent of each payment.
fn agents(session: &Session, head: &PendingRecord) -> CliResult<Vec<UserId>> {
    let mut agents = Vec::new();
    let members = head.members.iter().map(|id| read(session, *id));
    for one in std::iter::once(Ok(head.clone())).chain(members) {
        let one = one?;
        let agent = match one.agent {
            Some(agent) => agent,
            None => wallet::find(session, one.to)?.owner,
        };
        if !agents.contains(&agent) {
            agents.push(agent);
        }
    }
    Ok(agents)
}

/// Captures the hold if `capture` is `Some` (with the amount, if given), and otherwise releases it.
fn settle(ctx: &Context, args: &SettleArgs, capture: Option<Option<&str>>) -> CliResult {
    let session = ctx.session()?;
    let before = read(&session, args.hold)?;
    let signers = match args.signers.as_slice() {
        [] => agents(&session, &before)?,
        named => named.iter().map(|user| session.book.user(user)).collect::<CliResult<_>>()?,
    };
    let decimals = session.proven.denomination(before.token)?.decimals;
    let operation = match capture {
        Some(amount) => Operation::Post {
            pending: args.hold,
            amount: amount.map(|text| parse_amount(text, decimals)).transpose()?,
            keep_rest: false,
        },
        None => Operation::Void { pending: args.hold },
    };
    let sent = send_cosigned(ctx, &session, &signers, vec![operation], &args.sign)?;
    let after = match &sent {
        SendOutcome::Recorded { .. } => Some(read(&session, args.hold)?),
        SendOutcome::Drafted { .. } => None,
    };
    let labels = Labels::of(&session);
    let status = after.as_ref().map(|record| record.status);
    ctx.output(&json!({ "pending": args.hold, "status": status, "sent": sent }), || {
        if let Some(record) = &after {
            say!("{}: {}.", bold("Done"), status_text(record, None, &labels));
            if !record.members.is_empty() {
                say!("  with {} linked to it", record.members.len());
            }
        }
        say!("  {}", dim(&sent.summary()));
    })
}

fn status_text(record: &PendingRecord, is_disputed: Option<bool>, labels: &Labels<'_>) -> String {
    match record.status {
        PendingStatus::Open if is_disputed == Some(true) => "open, disputed".to_owned(),
        PendingStatus::Open => "open".to_owned(),
        PendingStatus::Posted(amount) => format!("captured {}", labels.money(record.token, amount)),
        PendingStatus::Voided => "released".to_owned(),
        PendingStatus::Expired => "expired, funds released".to_owned(),
    }
}

/// Returns what to add to the status of a hold if some of its capture has gone back.
fn returned_text(hold: &HoldView) -> String {
    if hold.status.is_returned() {
        format!(", {}", status_words(hold.status))
    } else {
        String::new()
    }
}

/// The JSON output of `kanjo hold show`.
#[derive(serde::Serialize)]
struct Shown<'a> {
    #[serde(flatten)]
    record: &'a PendingRecord,
    /// `null` if the credential may not read the payer's rows.
    disputed: Option<bool>,
    /// The status and timeline, which are not proven.
    reported: &'a HoldView,
}

/// Returns whether a hold is open, and its payer has revoked its standing authority since. Returns
/// `None` if the credential may not read that.
fn is_disputed(session: &Session, hold: &RecordView) -> CliResult<Option<bool>> {
    let Record::Pending(record) = &hold.record else { return Err(listing::unexpected_record()) };
    if record.status != PendingStatus::Open {
        return Ok(Some(false));
    }
    let payer = match session.client.wallet(record.from) {
        Err(error) if error.is_not_found() => return Ok(None),
        wallet => wallet?.owner,
    };
    let is_later = |it: RecordView| (it.height, it.position) > (hold.height, hold.position);
    Ok(Some(listing::revocation(session, payer)?.is_some_and(is_later)))
}

fn show(ctx: &Context, id: PendingId) -> CliResult {
    let session = ctx.session()?;
    let record = read(&session, id)?;
    let labels = Labels::of(&session);
    let agents = agents(&session, &record)?;
    let view = session.client.record(LedgerTable::PendingPayments, RowKey::item(id.0))?;
    let is_disputed = is_disputed(&session, &view)?;
    let reported = &session.client.hold(id)?;
    ctx.output(&json!(Shown { record: &record, disputed: is_disputed, reported }), || {
        say!("Hold {}", bold(&id.to_string()));
        say!(
            "  status   {}{}",
            status_text(&record, is_disputed, &labels),
            returned_text(reported)
        );
        say!("  from     {}", session.wallet_label(record.from));
        say!("  to       {}", session.wallet_label(record.to));
        say!("  amount   {}", labels.money(record.token, record.amount));
        if record.fee.0 > 0 {
            say!("  fee      {} held on top", labels.money(record.token, record.fee));
        }
        let names: Vec<String> = agents.iter().map(|agent| session.user_label(*agent)).collect();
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
        let timeline = (reported.timeline.as_slice(), reported.is_complete);
        print_timeline(&session, record.token, reported.label.as_ref(), timeline);
    })
}

fn show_list(ctx: &Context, list: &ListArgs) -> CliResult {
    let session = ctx.session()?;
    let labels = Labels::of(&session);
    let page = listing::page(&session, LedgerTable::PendingPayments, list)?;
    let table = Table::new(&[
        ("hold", Align::Left),
        ("status", Align::Left),
        ("from", Align::Left),
        ("to", Align::Left),
        ("amount", Align::Right),
        ("until", Align::Left),
    ]);
    let mut disputed = std::collections::BTreeMap::new();
    let mut returned = std::collections::BTreeMap::new();
    for view in page.records.iter().filter(|_| !ctx.json) {
        if let Record::Pending(hold) = &view.record
            && hold.status != PendingStatus::Open
        {
            returned.insert(hold.id, returned_text(&session.client.hold(hold.id)?));
        }
        disputed.insert(view.record.table_and_key(), is_disputed(&session, view)?);
    }
    let is_disputed = |record: &Record| disputed.get(&record.table_and_key()).copied().flatten();
    listing::print_page(ctx, &page, table, |record| match record {
        Record::Pending(one) => Some(vec![
            one.id.to_string(),
            status_text(one, is_disputed(record), &labels)
                + returned.get(&one.id).map_or("", String::as_str),
            session.wallet_label(one.from),
            session.wallet_label(one.to),
            labels.money(one.token, one.amount),
            utc(one.expires_ms),
        ]),
        _ => None,
    })
}
