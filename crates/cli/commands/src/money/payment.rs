//! `kanjo payment`: the status and timeline of a payment, and lists of payments and holds. These
//! are as the node reports them.

use crate::lookup;
use clap::{Args, Subcommand};
use kanjo_api::TokenRef;
use kanjo_api::journal::{PaymentLabel, PaymentPage, PaymentView};
use kanjo_api::payments::{MovementKind, MovementPage, PaymentQuery, PaymentStatus, PaymentStep};
use kanjo_cli_kit::context::{Context, Session};
use kanjo_cli_kit::describe::Labels;
use kanjo_cli_kit::error::CliResult;
use kanjo_cli_kit::output::text::{
    Align, Table, TimeArg, bold, dim, label_text, note, parse_when, utc,
};
use kanjo_cli_kit::parse::{millis, parse_amount};
use kanjo_cli_kit::say;
use kanjo_client::now_ms;
use kanjo_types::{Amount, ResultCode, TokenId};

/// Number of pages after which a list stops and prints its cursor.
const PAGES_MAX: usize = 100;
/// The columns of a list of payments or movements.
const TITLES: [&str; 8] = ["time", "kind", "status", "from", "to", "amount", "external id", "id"];

/// Payments.
#[derive(Debug, Subcommand)]
pub enum PaymentCommand {
    /// Show a payment with its present status and its timeline.
    #[command(after_help = "Example:\n  kanjo payment show 3f9c…e1")]
    Show {
        /// Payment id, as in a statement, or the id of a transaction with exactly one payment.
        payment: String,
    },
    /// List payments, newest first.
    #[command(after_help = "Example:\n  kanjo payment list alice --since 7d\n  \
        kanjo payment list --status reversed --token JPY --min-amount 10000\n  \
        kanjo payment list --external-id order-1042\n\n\
        Payments and holds that failed are listed only with --status failed. For refunds,\n\
        reversals and all else that moves money, use 'kanjo payment movements'.")]
    List(SearchArgs),
    /// List all movements of money, newest first: also top-ups, refunds, reversals and interest.
    #[command(after_help = "Example:\n  kanjo payment movements --external-id order-1042\n  \
        kanjo payment movements shop --kind withdrawal --since 30d\n\n\
        An external id finds all of its money, oldest first, and then the declined attempts.")]
    Movements {
        /// The filters.
        #[command(flatten)]
        search: SearchArgs,
        /// Only this kind, such as top_up, payment, refund, reversal or fee. Default: all but fees.
        #[arg(long, value_parser = |name: &str| MovementKind::try_from(name.to_owned()))]
        kind: Option<MovementKind>,
    },
}

/// Options that select payments or holds.
#[derive(Debug, Args)]
pub struct SearchArgs {
    /// The wallet that pays or is paid: id, local name or external id. Default: all.
    wallet: Option<String>,
    /// Token symbol or number.
    #[arg(long, value_name = "SYMBOL")]
    token: Option<String>,
    /// The present status: captured, partly_refunded, refunded, partly_reversed or reversed; for a
    /// payment also paid, failed, pending or returned; for a hold also held, released or expired.
    #[arg(long)]
    status: Option<PaymentStatus>,
    /// Only those from this time on: a UTC time, or a duration before now such as 7d.
    #[arg(long, value_name = "TIME", value_parser = parse_when)]
    since: Option<TimeArg>,
    /// Only those before this time.
    #[arg(long, value_name = "TIME", value_parser = parse_when)]
    until: Option<TimeArg>,
    /// The least amount, in tokens.
    #[arg(long, value_name = "AMOUNT", requires = "token")]
    min_amount: Option<String>,
    /// The greatest amount, in tokens.
    #[arg(long, value_name = "AMOUNT", requires = "token")]
    max_amount: Option<String>,
    /// Only those with this external id.
    #[arg(long, value_name = "ID")]
    external_id: Option<String>,
    /// The user who gave the external id, if several have used it.
    #[arg(long, value_name = "USER")]
    namespace: Option<String>,
    /// Maximum number to list. All that an external id finds is listed, except the payments of a
    /// schedule.
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u16).range(1..))]
    limit: u16,
    /// Continue an earlier listing.
    #[arg(long, value_name = "CURSOR")]
    cursor: Option<String>,
}

/// A page of items, and the cursor of the next one.
type Page<T> = (Vec<T>, Option<String>);

impl SearchArgs {
    /// Fetches pages until the limit is reached, because a filtered page can be short or empty.
    pub(super) fn collect<T>(
        &self,
        session: &Session,
        fetch: impl Fn(&PaymentQuery) -> CliResult<Page<T>>,
    ) -> CliResult<Page<T>> {
        let token = self.token.as_ref().map(|token| session.token(token)).transpose()?;
        let amount = |text: Option<&String>| {
            text.zip(token.as_ref()).map(|(text, it)| parse_amount(text, it.decimals)).transpose()
        };
        let past_ms = |time| match time {
            TimeArg::In(ago) => now_ms().saturating_sub(millis(ago)),
            TimeArg::At(ms) => ms,
        };
        let mut query = PaymentQuery {
            wallet: self.wallet.as_ref().map(|it| lookup::wallet(session, it)).transpose()?,
            token: token.as_ref().map(|it| TokenRef::Number(it.id)),
            status: self.status,
            from_ms: self.since.map(past_ms),
            to_ms: self.until.map(past_ms),
            min_amount: amount(self.min_amount.as_ref())?,
            max_amount: amount(self.max_amount.as_ref())?,
            external_id: self.external_id.clone(),
            namespace: self.namespace.as_ref().map(|it| lookup::user(session, it)).transpose()?,
            cursor: self.cursor.clone(),
            limit: None,
        };
        let mut items = Vec::new();
        for _ in 0..PAGES_MAX {
            query.limit = Some(usize::from(self.limit) - items.len());
            let (page, next) = match fetch(&query) {
                // Show what was found. The printed cursor leads to the error.
                Err(_) if !items.is_empty() => break,
                page => page?,
            };
            items.extend(page);
            query.cursor = next;
            if query.cursor.is_none() || items.len() >= usize::from(self.limit) {
                break;
            }
        }
        if items.len() > usize::from(self.limit) {
            note("--limit does not apply: the payments of this external id come in one page.");
        }
        Ok((items, query.cursor))
    }
}

/// Runs `kanjo payment`.
pub fn payment(ctx: &Context, command: PaymentCommand) -> CliResult {
    match command {
        PaymentCommand::Show { payment } => show(ctx, &payment),
        PaymentCommand::List(args) => list(ctx, &args),
        PaymentCommand::Movements { search, kind } => movements(ctx, &search, kind),
    }
}

/// Returns a status in words.
pub(super) fn status_words(status: PaymentStatus) -> String {
    status.name().replace('_', " ")
}

/// Returns the status of a payment in words, with the reason for a failure.
pub(super) fn status_text(payment: &PaymentView) -> String {
    outcome_text(payment.status, payment.failure)
}

fn outcome_text(status: PaymentStatus, failure: Option<ResultCode>) -> String {
    status_words(status) + &failure.map(|it| format!(": {}", it.code())).unwrap_or_default()
}

fn kind_text(kind: MovementKind) -> String {
    kind.name().replace('_', " ")
}

/// Prints the label and the timeline of a payment or hold.
pub(super) fn print_timeline(
    session: &Session,
    token: TokenId,
    label: Option<&PaymentLabel>,
    steps: &[PaymentStep],
    is_complete: bool,
) {
    if let Some(it) = label {
        say!(
            "  label    {}",
            label_text(it.external_id.as_ref(), it.category.as_ref(), &it.metadata)
        );
    }
    let left = Align::Left;
    let labels = Labels::of(session);
    let columns = [("time", left), ("step", left), ("amount", Align::Right), ("transaction", left)];
    let mut table = Table::new(&columns).indented(2);
    for step in steps {
        let kind = step.kind.name().replace('_', " ");
        let money = labels.money(token, step.amount);
        table.row([utc(step.time_ms), kind, money, step.transaction_id.to_string()]);
    }
    say!();
    table.print();
    if !is_complete {
        say!("  {}", dim("Steps or a label may be missing: the node could not read some blocks."));
    }
}

fn show(ctx: &Context, id: &str) -> CliResult {
    let session = ctx.session()?;
    let payment = PaymentView { evidence: None, ..session.client.payment(id)? };
    ctx.output(&payment, || {
        let labels = Labels::of(&session);
        say!("Payment {}", bold(&payment.id.to_string()));
        say!("  status   {}", status_text(&payment));
        say!("  kind     {}", kind_text(payment.movement_kind));
        let bank = |token: Option<TokenId>| {
            token.map(|it| format!(", at the bank of {}", labels.symbol(it))).unwrap_or_default()
        };
        say!("  from     {}{}", session.wallet_label(payment.from), bank(payment.payer_token));
        say!("  to       {}{}", session.wallet_label(payment.to), bank(payment.payee_token));
        if let Some(date) = payment.value_date {
            say!("  value    {date}");
        }
        let sums = [
            ("amount", payment.token, payment.amount),
            ("fee", payment.payer_token.unwrap_or(payment.token), payment.fee),
            ("refunded", payment.token, payment.refunded),
            ("reversed", payment.token, payment.reversed),
        ];
        for (name, token, amount) in sums.into_iter().filter(|it| it.2 != Amount::ZERO) {
            say!("  {name:8} {}", labels.money(token, amount));
        }
        if payment.unrecovered != Amount::ZERO {
            let money = labels.money(payment.token, payment.unrecovered);
            say!(
                "           {}",
                dim(&format!("Of this, {money} became a claim and is not paid."))
            );
        }
        if !payment.reference.is_empty() {
            say!("  for      {}", payment.reference);
        }
        if let Some(item) = &payment.item {
            say!("  made by  {item}");
        }
        let label = payment.label.as_ref();
        print_timeline(&session, payment.token, label, &payment.timeline, payment.is_complete);
    })
}

/// Prints the rows of a list, and how to continue it.
pub(super) fn print_list<const N: usize>(
    titles: [&'static str; N],
    rows: Vec<[String; N]>,
    next_cursor: Option<&String>,
) {
    let is_money = |title| matches!(title, "amount" | "on hold" | "captured");
    let columns = titles.map(|it| (it, if is_money(it) { Align::Right } else { Align::Left }));
    let mut table = Table::new(&columns);
    let is_empty = rows.is_empty();
    rows.into_iter().for_each(|row| table.row(row));
    match (is_empty, next_cursor) {
        (true, None) => say!("None."),
        (true, Some(_)) => say!("None so far."),
        (false, _) => table.print(),
    }
    if let Some(cursor) = next_cursor {
        say!("{}", dim(&format!("More: add --cursor {cursor}")));
    }
}

/// Returns the external id of a label, or an empty cell.
pub(super) fn external_id(label: Option<&PaymentLabel>) -> String {
    label.and_then(|it| it.external_id.clone()).unwrap_or_default()
}

fn list(ctx: &Context, args: &SearchArgs) -> CliResult {
    let session = ctx.session()?;
    let (payments, next_cursor) = args.collect(&session, |query| {
        Ok(session.client.payments(query).map(|page| (page.payments, page.next_cursor))?)
    })?;
    let page = PaymentPage { transaction_id: None, payments, next_cursor };
    ctx.output(&page, || {
        let labels = Labels::of(&session);
        let rows = page.payments.iter().map(|it| {
            let [from, to] = [it.from, it.to].map(|wallet| session.wallet_label(wallet));
            let money = labels.money(it.token, it.amount);
            let name = external_id(it.label.as_ref());
            let (kind, status) = (kind_text(it.movement_kind), status_text(it));
            [utc(it.time_ms), kind, status, from, to, money, name, it.id.to_string()]
        });
        print_list(TITLES, rows.collect(), page.next_cursor.as_ref());
    })
}

fn movements(ctx: &Context, args: &SearchArgs, kind: Option<MovementKind>) -> CliResult {
    let session = ctx.session()?;
    let (movements, next_cursor) = args.collect(&session, |query| {
        Ok(session.client.movements(query, kind).map(|page| (page.movements, page.next_cursor))?)
    })?;
    let page = MovementPage { movements, next_cursor };
    ctx.output(&page, || {
        let labels = Labels::of(&session);
        let rows = page.movements.iter().map(|it| {
            let [from, to] = [it.from, it.to]
                .map(|side| side.map(|wallet| session.wallet_label(wallet)).unwrap_or_default());
            let (money, name) = (labels.money(it.token, it.amount), external_id(it.label.as_ref()));
            let (kind, status) = (kind_text(it.kind), outcome_text(it.status, it.failure));
            [utc(it.time_ms), kind, status, from, to, money, name, it.id.to_string()]
        });
        print_list(TITLES, rows.collect(), page.next_cursor.as_ref());
    })
}
