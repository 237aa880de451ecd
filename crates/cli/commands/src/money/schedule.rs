//! `kanjo schedule`: one-off and recurring payments that the ledger executes automatically, and
//! netting of those that are queued for lack of funds.

use super::calendar::CalendarArgs;
use crate::accounts::label::LabelArgs;
use crate::accounts::{quota, wallet};
use crate::listing::{self, ListArgs};
use clap::{Args, Subcommand};
use kanjo_cli_kit::args::parse_on_insufficient_funds;
use kanjo_cli_kit::context::{Context, Session};
use kanjo_cli_kit::describe::{Labels, insufficient_funds_text, operation_text, recurrence_text};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::{Align, Table, bold, dim, utc};
use kanjo_cli_kit::parse::parse_amount;
use kanjo_cli_kit::say;
use kanjo_cli_kit::submit::{
    SendOutcome, SignArgs, earlier_operations, operation_number, pick_signer, send_cosigned,
};
use kanjo_client::{Subject, now_ms};
use kanjo_types::money::{CANCELLED_SCHEDULES_MAX, OnInsufficientFunds};
use kanjo_types::netting::NETTED_MAX;
use kanjo_types::record::auxiliary::{ScheduleRecord, ScheduleStatus};
use kanjo_types::record::{Record, RowKey, Table as LedgerTable};
use kanjo_types::transaction::Schedule;
use kanjo_types::{Amount, Operation, ResultCode, ScheduleId, TokenId, UserId};
use serde_json::json;

/// Maximum number of transactions that one `kanjo schedule cancel --all-of` sends.
const CANCEL_TRANSACTIONS_MAX: usize = 256;

/// Scheduled and recurring payments.
#[derive(Debug, Subcommand)]
pub enum ScheduleCommand {
    /// Schedule a one-off or recurring payment. The owner of the paying wallet signs.
    #[command(after_help = "Example:\n  \
        kanjo schedule new alice landlord 900 --token JPY --first 2027-03-01T09:00 \\\n    \
        --time-zone Asia/Tokyo --every 1month --on-insufficient-funds retry:1d:3\n  \
        kanjo schedule new alice bob 5 --token JPY --first 24h\n  \
        kanjo schedule new alice bob 500 --token JPY --first 1s --on-insufficient-funds wait")]
    New(NewArgs),
    /// Net queued payments: settle as many as possible together, so that each wallet pays only its
    /// net amount. Any user may do this.
    ///
    /// A payment is queued if it was scheduled with '--on-insufficient-funds wait' and could not be
    /// paid. Every node computes which ones settle: higher priorities first, and oldest first
    /// within a priority.
    #[command(
        after_help = "Example:\n  kanjo schedule net JPY\n  kanjo schedule net JPY kjs1… kjs1…"
    )]
    Net(NetArgs),
    /// Limit a wallet's net outflow when queued payments are netted. Its owner signs.
    ///
    /// The limit applies across all future nettings until it is set again. Outgoing payments reduce
    /// the remaining limit and incoming payments increase it.
    #[command(after_help = "Example:\n  \
        kanjo schedule limit alice 1000 --token JPY\n  \
        kanjo schedule limit alice 300 --token JPY --to bob\n  \
        kanjo schedule limit alice none --token JPY --to bob")]
    Limit(LimitArgs),
    /// Cancel a scheduled payment, or all of one payer's. The payer or an operator signs, or for a
    /// single one the payee.
    #[command(after_help = "Example:\n  kanjo schedule cancel kjs1…\n  \
        kanjo schedule cancel --all-of mallory --as operator")]
    Cancel(CancelArgs),
    /// Show a scheduled payment and the result of its latest attempt.
    #[command(after_help = "Example:\n  kanjo schedule show kjs1…")]
    Show {
        /// Schedule id.
        schedule: ScheduleId,
    },
    /// List the scheduled payments of a wallet or a token, newest first.
    #[command(after_help = "Example:\n  kanjo schedule list alice")]
    List(ListArgs),
}

/// Options of `kanjo schedule new`.
#[derive(Debug, Args)]
pub struct NewArgs {
    /// Paying wallet: id or local name.
    from: String,
    /// Receiving wallet: id or local name.
    to: String,
    /// Amount of each payment, in tokens.
    amount: String,
    /// Token symbol or number.
    #[arg(long, value_name = "SYMBOL")]
    token: String,
    #[command(flatten)]
    calendar: CalendarArgs,
    /// Total number of due dates. Default: unlimited.
    #[arg(long, value_name = "N", requires = "every")]
    times: Option<u32>,
    /// Behaviour when a payment cannot be made: skip (this date), stop (permanently), wait or
    /// wait:PRIORITY (queue for netting; 0 to 255), or retry:AFTER:TIMES.
    #[arg(long, value_name = "MODE", value_parser = parse_on_insufficient_funds,
        default_value = "skip")]
    on_insufficient_funds: OnInsufficientFunds,
    /// Payment reference, at most 64 bytes. It is public and permanent: do not include personal
    /// data.
    #[arg(long, value_name = "TEXT", default_value = "")]
    reference: String,
    #[command(flatten)]
    label: LabelArgs,
    #[command(flatten)]
    sign: SignArgs,
}

/// Options of `kanjo schedule cancel`.
#[derive(Debug, Args)]
pub struct CancelArgs {
    /// Schedule id.
    #[arg(required_unless_present = "all_of")]
    schedule: Option<ScheduleId>,
    /// Cancel all active and queued payments from the wallets of this user.
    #[arg(long, value_name = "USER", conflicts_with = "schedule")]
    all_of: Option<String>,
    /// The signer. Default: the first of payer, payee and operators with a local key.
    #[arg(long = "as", value_name = "USER")]
    author: Option<String>,
    #[command(flatten)]
    sign: SignArgs,
}

/// Options of `kanjo schedule net`.
#[derive(Debug, Args)]
pub struct NetArgs {
    /// Token symbol or number.
    token: String,
    /// Payments to net. Default: all queued payments among the token's 20,000 newest schedules.
    schedules: Vec<ScheduleId>,
    /// The signer. Default: the first user with a local key.
    #[arg(long = "as", value_name = "USER")]
    author: Option<String>,
    #[command(flatten)]
    sign: SignArgs,
}

/// Options of `kanjo schedule limit`.
#[derive(Debug, Args)]
pub struct LimitArgs {
    /// Paying wallet: id or local name.
    from: String,
    /// The limit in tokens, or 'none' to remove it.
    limit: String,
    /// Token symbol or number.
    #[arg(long, value_name = "SYMBOL")]
    token: String,
    /// Limit only payments to this wallet. Default: the total to all wallets.
    #[arg(long, value_name = "WALLET")]
    to: Option<String>,
    #[command(flatten)]
    sign: SignArgs,
}

/// Page size of the search for queued payments, which scans at most `SCAN_ROWS_MAX` rows.
const PAGE_SIZE: usize = 200;
const SCAN_ROWS_MAX: usize = 20_000;

/// Runs `kanjo schedule`.
pub fn schedule(ctx: &Context, command: ScheduleCommand) -> CliResult {
    match command {
        ScheduleCommand::New(args) => new(ctx, &args),
        ScheduleCommand::Net(args) => net(ctx, &args),
        ScheduleCommand::Limit(args) => limit(ctx, &args),
        ScheduleCommand::Cancel(args) => cancel(ctx, &args),
        ScheduleCommand::Show { schedule } => show(ctx, schedule),
        ScheduleCommand::List(list) => show_list(ctx, &list),
    }
}

fn new(ctx: &Context, args: &NewArgs) -> CliResult {
    let session = ctx.session()?;
    let token = session.token(&args.token)?;
    let from = session.book.wallet(&args.from)?;
    let to = session.book.wallet(&args.to)?;
    let amount = parse_amount(&args.amount, token.decimals)?;
    let owner = wallet::find(&session, from)?.owner;
    let (mut first_ms, every) = args.calendar.resolve(now_ms())?;
    if args.calendar.is_relative() {
        let earlier = earlier_operations(&session, owner, &args.sign)?;
        let earlier = earlier.iter().find_map(|operation| match operation {
            Operation::Schedule(Schedule { first_ms, .. }) => Some(*first_ms),
            _ => None,
        });
        first_ms = earlier.unwrap_or(first_ms);
    }
    let frequency = every.as_ref().map_or_else(|| "once".to_owned(), recurrence_text);
    let operation = Operation::Schedule(Schedule {
        token: token.id,
        from,
        to,
        amount,
        first_ms,
        every,
        times: args.times,
        on_insufficient_funds: args.on_insufficient_funds,
        reference: args.reference.clone(),
    });
    let operations = args.label.after_payment(vec![operation], 0, &[owner])?;
    let sent = send_cosigned(ctx, &session, &[owner], operations, &args.sign)?;
    let id = ScheduleId::derive(sent.id(), operation_number(&[owner], 0), 0);
    let labels = Labels::of(&session);
    let json = json!({ "schedule": id, "first_ms": first_ms, "sent": sent });
    ctx.output(&json, || {
        if matches!(sent, SendOutcome::Recorded { .. }) {
            let money = bold(&labels.money(token.id, amount));
            let (from, to) = (session.wallet_label(from), session.wallet_label(to));
            say!("Scheduled: {money} from {from} to {to}, {frequency}.");
            say!("  schedule  {id}");
            say!("  first     {}", utc(first_ms));
            say!("  {}", insufficient_funds_text(args.on_insufficient_funds));
        }
        say!("  {}", dim(&sent.summary()));
    })
}

fn read(session: &Session, id: ScheduleId) -> CliResult<ScheduleRecord> {
    let what = format!("scheduled payment {id}");
    match listing::record(session, LedgerTable::Schedules, RowKey::item(id.0), &what)? {
        Record::Schedule(record) => Ok(*record),
        _ => Err(listing::unexpected_record()),
    }
}

fn cancel(ctx: &Context, args: &CancelArgs) -> CliResult {
    let session = ctx.session()?;
    match (args.schedule, &args.all_of) {
        (Some(schedule), _) => cancel_one(ctx, &session, schedule, args),
        (None, Some(payer)) => cancel_all(ctx, &session, session.book.user(payer)?, args),
        (None, None) => Err(CliError::usage("name a schedule, or pass --all-of USER")),
    }
}

/// Picks the signer of a cancellation from `parties` and the operators.
fn canceller(
    ctx: &Context,
    session: &Session,
    parties: &[UserId],
    args: &CancelArgs,
) -> CliResult<UserId> {
    // A suspended user cannot sign, even if its key is here.
    let mut candidates = Vec::new();
    for user in parties {
        if !session.client.user(*user).is_ok_and(|view| view.suspension.is_some()) {
            candidates.push(*user);
        }
    }
    candidates.extend(quota::operators(session)?);
    pick_signer(ctx, session, &candidates, args.author.as_ref(), &args.sign)
}

fn cancel_all(ctx: &Context, session: &Session, payer: UserId, args: &CancelArgs) -> CliResult {
    let signer = canceller(ctx, session, &[payer], args)?;
    let (mut cancelled, mut all_sent) = (0, Vec::new());
    for _ in 0..CANCEL_TRANSACTIONS_MAX {
        let operations = vec![Operation::CancelSchedules { payer }];
        let sent = match send_cosigned(ctx, session, &[signer], operations, &args.sign) {
            Err(error) if error.code == ResultCode::ScheduleEnded.code() => break,
            sent => sent?,
        };
        let rows = match sent {
            SendOutcome::Recorded { id, .. } => session.client.transaction(id)?.rows,
            SendOutcome::Drafted { .. } => Vec::new(),
        };
        let count = rows.iter().filter(|row| matches!(row, Record::Schedule(_))).count();
        cancelled += count;
        all_sent.push(sent);
        if count < CANCELLED_SCHEDULES_MAX {
            break;
        }
    }
    ctx.output(&json!({ "payer": payer, "cancelled": cancelled, "sent": all_sent }), || {
        if args.sign.draft.is_none() {
            let noun = if cancelled == 1 { "schedule" } else { "schedules" };
            say!("{} {cancelled} {noun} of {}.", bold("Cancelled"), session.user_label(payer));
        }
        all_sent.iter().for_each(|sent| say!("  {}", dim(&sent.summary())));
        if cancelled == CANCEL_TRANSACTIONS_MAX * CANCELLED_SCHEDULES_MAX {
            say!("There may be more; run this command again.");
        }
    })
}

fn cancel_one(
    ctx: &Context,
    session: &Session,
    schedule: ScheduleId,
    args: &CancelArgs,
) -> CliResult {
    let record = read(session, schedule)?;
    // A payer may not be allowed to read the payee's wallet.
    let payee = session.client.wallet(record.to).ok().map(|view| view.owner);
    let parties: Vec<UserId> = std::iter::once(record.payer).chain(payee).collect();
    let signer = canceller(ctx, session, &parties, args)?;
    let operation = Operation::CancelSchedule { schedule };
    let sent = send_cosigned(ctx, session, &[signer], vec![operation], &args.sign)?;
    ctx.output(&json!({ "schedule": schedule, "sent": sent }), || {
        if matches!(sent, SendOutcome::Recorded { .. }) {
            let count = if record.paid == 1 { "payment" } else { "payments" };
            say!("{} after {} {count}.", bold("Cancelled"), record.paid);
        }
        say!("  {}", dim(&sent.summary()));
    })
}

/// Returns a token's queued payments, oldest first.
fn queued(session: &Session, token: TokenId) -> CliResult<Vec<ScheduleId>> {
    let (mut found, mut cursor) = (Vec::new(), None::<String>);
    for _ in 0..SCAN_ROWS_MAX / PAGE_SIZE {
        let subject = Subject::Token(token);
        let page =
            session.client.records(LedgerTable::Schedules, subject, PAGE_SIZE, cursor.as_deref());
        let page = match page {
            // Only retired rows can be missing, and those are not queued.
            Err(error) if cursor.is_some() && error.code() == Some("dropped") => break,
            page => page?,
        };
        found.extend(page.records.iter().filter_map(|view| match &view.record {
            Record::Schedule(one) if one.status == ScheduleStatus::Waiting => Some(one.id),
            _ => None,
        }));
        cursor = page.next_cursor;
        if cursor.is_none() {
            break;
        }
    }
    found.reverse();
    Ok(found)
}

/// Returns the payments in `named` that are still queued.
fn still_queued(session: &Session, named: &[ScheduleId]) -> CliResult<Vec<ScheduleId>> {
    let mut found = Vec::new();
    for id in named {
        if read(session, *id)?.status == ScheduleStatus::Waiting {
            found.push(*id);
        }
    }
    Ok(found)
}

fn net(ctx: &Context, args: &NetArgs) -> CliResult {
    let session = ctx.session()?;
    let token = session.token(&args.token)?.id;
    let schedules = match args.schedules.as_slice() {
        [] => queued(&session, token)?,
        named => still_queued(&session, named)?,
    };
    if schedules.is_empty() {
        let message = format!("there are no queued payments in {}", args.token);
        let next = "a payment is queued if it was scheduled with '--on-insufficient-funds wait' \
            and could not be paid";
        return Err(CliError::new("nothing_settles", message).hint(next));
    }
    let candidates: Vec<_> = session.book.users.values().copied().collect();
    let author = pick_signer(ctx, &session, &candidates, args.author.as_ref(), &args.sign)?;
    let mut failed = None;
    // Try chunk by chunk, so that old payments that cannot settle do not block newer ones.
    for chunk in schedules.chunks(NETTED_MAX) {
        let mut chunk = chunk.to_vec();
        chunk.sort_unstable();
        chunk.dedup();
        let operations = vec![Operation::NetPayments { token, schedules: chunk.clone() }];
        match send_cosigned(ctx, &session, &[author], operations, &args.sign) {
            Ok(sent) => return print_netted(ctx, &session, &chunk, &sent),
            Err(fail) if fail.code == ResultCode::NothingSettles.code() => failed = Some(fail),
            Err(fail) => return Err(fail),
        }
    }
    failed.map_or(Ok(()), |fail| {
        Err(fail.hint("the payers must first receive funds or raise their limits"))
    })
}

fn print_netted(
    ctx: &Context,
    session: &Session,
    netted: &[ScheduleId],
    sent: &SendOutcome,
) -> CliResult {
    // The transaction has already succeeded, so a failed read is not an error.
    let left = match sent {
        SendOutcome::Recorded { .. } => still_queued(session, netted).ok().map(|left| left.len()),
        SendOutcome::Drafted { .. } => None,
    };
    let paid = left.map(|left| netted.len() - left);
    ctx.output(&json!({ "paid": paid, "total": netted.len(), "sent": sent }), || {
        if let Some(paid) = paid {
            say!("{} {paid} of {} queued payments.", bold("Paid"), netted.len());
        }
        say!("  {}", dim(&sent.summary()));
    })
}

fn limit(ctx: &Context, args: &LimitArgs) -> CliResult {
    let session = ctx.session()?;
    let token = session.token(&args.token)?;
    let from = session.book.wallet(&args.from)?;
    let to = args.to.as_ref().map(|to| session.book.wallet(to)).transpose()?;
    let max_amount = match args.limit.as_str() {
        "none" => None,
        max_amount => {
            Some(Amount::parse_decimal(max_amount, token.decimals).map_err(CliError::usage)?)
        }
    };
    let owner = wallet::find(&session, from)?.owner;
    let operation = Operation::LimitNetting { token: token.id, from, to, max_amount };
    let sent = send_cosigned(ctx, &session, &[owner], vec![operation.clone()], &args.sign)?;
    let labels = Labels::of(&session);
    ctx.output(&json!({ "sent": sent }), || {
        say!("Requested: {}.", operation_text(&operation, &labels));
        say!("  {}", dim(&sent.summary()));
    })
}

fn status_label(status: ScheduleStatus) -> &'static str {
    match status {
        ScheduleStatus::Active => "active",
        ScheduleStatus::Ended => "ended, no due dates left",
        ScheduleStatus::Stopped => "stopped, could not be paid",
        ScheduleStatus::Cancelled => "cancelled",
        ScheduleStatus::Waiting => "queued for netting",
    }
}

fn show(ctx: &Context, id: ScheduleId) -> CliResult {
    let session = ctx.session()?;
    let record = read(&session, id)?;
    let labels = Labels::of(&session);
    ctx.output(&record, || {
        say!("Scheduled payment {}", bold(&id.to_string()));
        say!("  status  {}", status_label(record.status));
        say!("  from    {}", session.wallet_label(record.from));
        say!("  to      {}", session.wallet_label(record.to));
        say!("  amount  {}", labels.money(record.token, record.amount));
        let frequency = record.every.as_ref().map_or_else(|| "once".to_owned(), recurrence_text);
        let times = record.times.map_or_else(String::new, |times| format!(", {times} times"));
        say!(
            "  repeat  {frequency}{times}; {}",
            insufficient_funds_text(record.on_insufficient_funds)
        );
        if record.status == ScheduleStatus::Active {
            say!("  next    {}", utc(record.next_ms));
        }
        say!("  paid    {} {}", record.paid, if record.paid == 1 { "time" } else { "times" });
        if let Some(last) = record.last_attempt {
            say!("  last    {}: {}", utc(last.at_ms), last.result);
        }
        if !record.reference.is_empty() {
            say!("  for     {}", record.reference);
        }
    })
}

fn show_list(ctx: &Context, list: &ListArgs) -> CliResult {
    let session = ctx.session()?;
    let labels = Labels::of(&session);
    let page = listing::page(&session, LedgerTable::Schedules, list)?;
    let table = Table::new(&[
        ("schedule", Align::Left),
        ("status", Align::Left),
        ("from", Align::Left),
        ("to", Align::Left),
        ("amount", Align::Right),
        ("repeat", Align::Left),
        ("next", Align::Left),
        ("paid", Align::Right),
    ]);
    listing::print_page(ctx, &page, table, |record| match record {
        Record::Schedule(one) => Some(vec![
            one.id.to_string(),
            status_label(one.status).to_owned(),
            session.wallet_label(one.from),
            session.wallet_label(one.to),
            labels.money(one.token, one.amount),
            one.every.as_ref().map_or_else(|| "once".to_owned(), recurrence_text),
            if one.status == ScheduleStatus::Active { utc(one.next_ms) } else { String::new() },
            one.paid.to_string(),
        ]),
        _ => None,
    })
}
