//! `kanjo books`: a token's chart of categories, the classification of wallets, and closes.

pub mod booking;
pub mod interest;
pub mod trial_balance;

use clap::{Args, Subcommand, ValueEnum};
use kanjo_api::books::{BooksView, TrialBalance, TrialBalanceQuery, closing_balances};
use kanjo_api::{TokenRef, TokenView};
use kanjo_cli_kit::approvals::{ProposalArgs, earlier_action, order};
use kanjo_cli_kit::context::{Context, Session};
use kanjo_cli_kit::error::{CliError, CliResult, hint_for_code};
use kanjo_cli_kit::output::text::{Align, Table, bold, dim};
use kanjo_cli_kit::proven::untrusted;
use kanjo_cli_kit::roles::{add_holders, holders};
use kanjo_cli_kit::say;
use kanjo_cli_kit::submit::{
    ApprovalRule, SendOutcome, SignArgs, pick_signers, print_sent, send_cosigned,
};
use kanjo_types::books::lineage;
use kanjo_types::journal::Side;
use kanjo_types::money::{AdminAction, Condition, Role};
use kanjo_types::{Date, Hash, Operation, ResultCode, TokenId, UserId};
use serde_json::json;

/// The accountant's commands.
#[derive(Debug, Subcommand)]
pub enum BookkeepingCommand {
    /// Open a token's books, which value dates, interest, closes and imports need.
    #[command(after_help = "Example:\n  kanjo books open --token JPY --time-zone Asia/Tokyo")]
    Open(OpenArgs),
    /// Show the time zone, the chart of categories and the closed periods.
    #[command(after_help = "Example:\n  kanjo books show --token JPY")]
    Show {
        /// Token symbol or number.
        #[arg(long, value_name = "SYMBOL")]
        token: String,
    },
    /// Add categories to the chart, for good. Missing parents are added with the same side.
    #[command(after_help = "Example:\n  \
        kanjo books define assets:loans expenses:interest --token JPY --side debit")]
    Define(DefineArgs),
    /// Put wallets into a category, under which their balances are reported.
    #[command(after_help = "Example:\n  \
        kanjo books classify loan-7 --category assets:loans --token JPY --since 2026-03-01")]
    Classify(ClassifyArgs),
    /// Close the books through a date, for good, and record their trial balance.
    #[command(after_help = "Example:\n  kanjo books close --token JPY --through 2026-03-31")]
    Close(CloseArgs),
}

/// The token, and who signs as its accountant.
#[derive(Debug, Args)]
struct AccountantArgs {
    /// Token symbol or number.
    #[arg(long, value_name = "SYMBOL")]
    token: String,
    /// A signer; can be repeated. Default: the role holders who have a local key.
    #[arg(long = "as", value_name = "USER")]
    signers: Vec<String>,
    #[command(flatten)]
    sign: SignArgs,
}

/// Options of `kanjo books open`.
#[derive(Debug, Args)]
pub struct OpenArgs {
    /// The time zone in which a day ends, such as Asia/Tokyo or the rule JST-9. It is permanent.
    #[arg(long, value_name = "ZONE")]
    time_zone: String,
    /// The category of the wallets that are not classified. It is permanent.
    #[arg(long, value_name = "CATEGORY", default_value = "liabilities:customers")]
    default_category: String,
    #[command(flatten)]
    by: AccountantArgs,
}

/// The side of a balance.
#[derive(Debug, Clone, Copy, ValueEnum)]
pub enum SideArg {
    /// Assets and expenses.
    Debit,
    /// Liabilities, equity and income.
    Credit,
}

impl From<SideArg> for Side {
    fn from(side: SideArg) -> Self {
        match side {
            SideArg::Debit => Self::Debit,
            SideArg::Credit => Self::Credit,
        }
    }
}

/// Options of `kanjo books define`.
#[derive(Debug, Args)]
pub struct DefineArgs {
    /// Categories with all their levels, such as assets:loans.
    #[arg(value_name = "CATEGORY", required = true)]
    categories: Vec<String>,
    /// Their normal side.
    #[arg(long, value_enum)]
    side: SideArg,
    #[command(flatten)]
    by: AccountantArgs,
}

/// Options of `kanjo books classify`.
#[derive(Debug, Args)]
pub struct ClassifyArgs {
    /// Wallet ids or local names.
    #[arg(value_name = "WALLET", required = true)]
    wallets: Vec<String>,
    /// The category.
    #[arg(long)]
    category: String,
    /// The first date on which it applies. Default: today.
    #[arg(long, value_name = "DATE")]
    since: Option<Date>,
    #[command(flatten)]
    by: AccountantArgs,
}

/// Options of `kanjo books close`.
#[derive(Debug, Args)]
pub struct CloseArgs {
    /// Token symbol or number.
    #[arg(long, value_name = "SYMBOL")]
    token: String,
    /// The last date of the period, which must be over.
    #[arg(long, value_name = "DATE")]
    through: Date,
    /// Close only with this digest, which 'kanjo trial-balance --date' has shown.
    #[arg(long, value_name = "HASH")]
    digest: Option<Hash>,
    #[command(flatten)]
    order: ProposalArgs,
}

/// Runs one of the accountant's commands.
pub fn books(ctx: &Context, command: &BookkeepingCommand) -> CliResult {
    let session = ctx.session()?;
    match command {
        BookkeepingCommand::Open(args) => open(ctx, &session, args),
        BookkeepingCommand::Show { token } => show(ctx, &session, token),
        BookkeepingCommand::Define(args) => define(ctx, &session, args),
        BookkeepingCommand::Classify(args) => classify(ctx, &session, args),
        BookkeepingCommand::Close(args) => close(ctx, &session, args),
    }
}

/// Returns the error for what the ledger would answer with `result`.
pub(crate) fn failure(result: ResultCode) -> CliError {
    let hint = hint_for_code(result.code()).map(str::to_owned);
    CliError { hint, ..CliError::new(result.code(), result.message()) }
}

pub(crate) fn books_of(session: &Session, token: TokenId) -> CliResult<BooksView> {
    Ok(session.client.books(&TokenRef::Number(token))?)
}

/// Returns the users in `names`, and as many further holders of `roles` as must sign.
pub(crate) fn signers_for(
    ctx: &Context,
    session: &Session,
    token: &TokenView,
    roles: &[Role],
    names: &[String],
    sign: &SignArgs,
) -> CliResult<Vec<UserId>> {
    let mut signers = names.iter().map(|it| session.book.user(it)).collect::<CliResult<_>>()?;
    add_holders(ctx, session, token, roles, &mut signers, sign).map(|()| signers)
}

/// Returns an operation that does nothing. An idle ledger needs one to see that a day has ended.
fn no_operation() -> Vec<Operation> {
    vec![Operation::Require { condition: Condition::NotBefore { time_ms: 1 } }]
}

impl AccountantArgs {
    fn send(
        &self,
        ctx: &Context,
        session: &Session,
        token: &TokenView,
        operations: Vec<Operation>,
    ) -> CliResult<SendOutcome> {
        let signers =
            signers_for(ctx, session, token, &[Role::Accountant], &self.signers, &self.sign)?;
        send_cosigned(ctx, session, &signers, operations, &self.sign)
    }
}

fn open(ctx: &Context, session: &Session, args: &OpenArgs) -> CliResult {
    let token = session.token(&args.by.token)?;
    let time_zone = match kanjo_api::time_zone::rule(&args.time_zone) {
        Err(_) if kanjo_api::time_zone::is_rule(&args.time_zone) => args.time_zone.clone(),
        rule => rule.map_err(CliError::usage)?,
    };
    let default_category = args.default_category.clone();
    let json =
        json!({ "token": token.id, "time_zone": time_zone, "default_category": default_category });
    let operation = Operation::OpenBooks { token: token.id, time_zone, default_category };
    let sent = args.by.send(ctx, session, &token, vec![operation])?;
    let done = format!("Opened the books of {} in {}.", token.symbol, args.time_zone);
    print_sent(ctx, json, &sent, &done, "")
}

fn show(ctx: &Context, session: &Session, token: &str) -> CliResult {
    let token = session.token(token)?;
    let books = books_of(session, token.id)?;
    ctx.output(&books, || {
        say!("Books of {}", bold(&token.symbol));
        say!("  time zone       {}", books.time_zone);
        say!("  today           {}", books.today);
        let closed = books.closed_through.map(|date| date.to_string());
        say!("  closed through  {}", closed.as_deref().unwrap_or("never closed"));
        say!("  default         {}\n", books.default_category);
        let mut chart = Table::new(&[("category", Align::Left), ("normal side", Align::Left)]);
        for it in &books.categories {
            chart.row([trial_balance::indented(&it.category), it.normal_side.name().to_owned()]);
        }
        chart.print();
        let columns = [("close", Align::Left), ("block", Align::Right), ("digest", Align::Left)];
        let mut closes = Table::new(&columns);
        for it in &books.closes {
            closes.row([
                it.through.to_string(),
                it.height.to_string(),
                it.trial_balance.to_string(),
            ]);
        }
        if !books.closes.is_empty() {
            say!();
            closes.print();
        }
    })
}

fn define(ctx: &Context, session: &Session, args: &DefineArgs) -> CliResult {
    let token = session.token(&args.by.token)?;
    let chart = books_of(session, token.id)?.categories;
    let mut added: Vec<&str> = Vec::new();
    for named in &args.categories {
        for category in lineage(named) {
            // The ledger refuses a named category that exists.
            let is_new = category == named || chart.iter().all(|it| it.category != category);
            if is_new && !added.contains(&category) {
                added.push(category);
            }
        }
    }
    let normal_side = Side::from(args.side);
    let operations = added.iter().map(|it| Operation::DefineCategory {
        token: token.id,
        category: (*it).to_owned(),
        normal_side,
    });
    let sent = args.by.send(ctx, session, &token, operations.collect())?;
    let done =
        format!("Defined with the normal side {}: {}.", normal_side.name(), added.join(", "));
    let json = json!({ "token": token.id, "categories": added, "normal_side": normal_side });
    print_sent(ctx, json, &sent, &done, "")
}

fn classify(ctx: &Context, session: &Session, args: &ClassifyArgs) -> CliResult {
    let token = session.token(&args.by.token)?;
    let category = &args.category;
    let since = args.since;
    let books = books_of(session, token.id)?;
    let wallets = args.wallets.iter().map(|it| session.book.wallet(it));
    let wallets = wallets.collect::<CliResult<Vec<_>>>()?;
    let operations = wallets.iter().map(|&wallet| Operation::Classify {
        token: token.id,
        wallet,
        category: category.clone(),
        since,
    });
    let sent = args.by.send(ctx, session, &token, operations.collect())?;
    let since = since.unwrap_or(books.today);
    let done = format!("Classified as {category} since {since}: {}.", args.wallets.join(", "));
    let json =
        json!({ "token": token.id, "wallets": wallets, "category": category, "since": since });
    print_sent(ctx, json, &sent, &done, "")
}

/// Fetches the trial balance as of a date, and computes its digest from the lines.
fn closing_balance(
    session: &Session,
    token: TokenId,
    date: Date,
) -> CliResult<(TrialBalance, Hash)> {
    let number = TokenRef::Number(token);
    let query = TrialBalanceQuery { token: number, date: Some(date), ..Default::default() };
    let trial = session.client.trial_balance(&query)?;
    let digest = closing_balances(&trial.lines).map(|it| it.digest(token, date));
    let digest = digest.filter(|it| Some(*it) == trial.digest);
    Ok((trial, digest.ok_or_else(|| untrusted("the trial balance does not have its digest"))?))
}

fn wrong_digest(date: Date, expected: Hash, found: Hash) -> CliError {
    let message = format!("the trial balance as of {date} has the digest {found}, not {expected}");
    CliError::new("wrong_trial_balance", message).hint(format!(
        "something was back-dated since, or the digest is wrong; review it, and close anew: \
         kanjo trial-balance --token SYMBOL --date {date}"
    ))
}

/// Checks that a proposed close commits to the present trial balance. The ledger cannot.
pub(crate) fn check_digest(
    session: &Session,
    token: TokenId,
    date: Date,
    digest: Hash,
) -> CliResult {
    match closing_balance(session, token, date)? {
        (trial, _) if !trial.is_over => Err(failure(ResultCode::PeriodNotOver)),
        (_, found) if found != digest => Err(wrong_digest(date, digest, found)),
        _ => Ok(()),
    }
}

fn close(ctx: &Context, session: &Session, args: &CloseArgs) -> CliResult {
    let token = session.token(&args.token)?;
    let through = args.through;
    if through >= books_of(session, token.id)?.today {
        return Err(failure(ResultCode::PeriodNotOver));
    }
    let (mut trial, mut digest) = closing_balance(session, token.id, through)?;
    if !trial.is_over && args.order.sign.draft.is_none() {
        let sign = SignArgs { idempotency_key: None, ..args.order.sign.clone() };
        let holders = ApprovalRule::any_of(holders(&token, Role::Accountant).users);
        let signers = pick_signers(ctx, session, holders, &args.order.signers, &sign)?;
        send_cosigned(ctx, session, &signers, no_operation(), &sign)?;
        ctx.progress.end(None);
        (trial, digest) = closing_balance(session, token.id, through)?;
    }
    if !trial.is_over {
        return Err(failure(ResultCode::PeriodNotOver));
    }
    if let Some(expected) = args.digest.filter(|it| *it != digest) {
        return Err(wrong_digest(through, expected, digest));
    }
    let lines = closing_balances(&trial.lines).unwrap_or_default().lines();
    let at = |height| AdminAction::ClosePeriod {
        token: token.id,
        through,
        height,
        trial_balance: digest,
        lines: lines.clone(),
    };
    // A retry must repeat the height of the first attempt.
    let action = match earlier_action(ctx, session, &at(trial.height), &args.order)? {
        Some(AdminAction::ClosePeriod { height, .. }) => at(height),
        _ => at(trial.height),
    };
    let outcome = order(ctx, session, action, Vec::new(), &args.order, Some("CLOSE"))?;
    if ctx.json {
        let extra = json!({ "through": through, "digest": digest, "trial_balance": trial });
        return ctx.output(&outcome.json(extra), || {});
    }
    trial_balance::print_tree(&trial, token.decimals);
    say!("{}", dim(&format!("digest {digest}")));
    let done = bold(&format!("Closed the books of {} through {through}.", token.symbol));
    outcome.print(ctx, session, &done)
}
