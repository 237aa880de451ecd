//! The commands of a company's people and of the bank's operators, which call a bank link's API.

use super::LINK;
use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser as _};
use kanjo_bank::api::{CompanyView, Conversion, ImportOptions, ItemView, RequestView, State};
use kanjo_bank::api::{StatementFormat, StatementOptions};
use kanjo_bank::{BankClient, Decimal, FILE_BYTES_MAX};
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{ALREADY_REPORTED, CliError, CliResult, EXIT_UNKNOWN};
use kanjo_cli_kit::files::read_bytes;
use kanjo_cli_kit::output::text::{
    Align, Table, bold, dim, green, group_digits, line, note, parse_duration, red, utc, write_file,
};
use kanjo_cli_kit::say;
use kanjo_client::ClientError;
use std::path::PathBuf;
use std::time::Duration;

/// The bank link that a command calls.
#[derive(Debug, Args)]
pub struct LinkArg {
    /// Address of the bank link [env: KANJO_BANK] [default: that of 'kanjo zone dev', or
    /// http://127.0.0.1:8500].
    #[arg(long, value_name = "URL")]
    bank: Option<String>,
}

/// A company at a bank link.
#[derive(Debug, Args)]
pub struct CompanyArg {
    /// The company [default: your only one].
    #[arg(long, value_name = "NAME")]
    company: Option<String>,
    #[command(flatten)]
    link: LinkArg,
}

/// How long a command follows its request.
#[derive(Debug, Args)]
pub struct WaitArg {
    /// How long to wait for the outcome. The request continues after that.
    #[arg(long, value_name = "DURATION", default_value = "60s", value_parser = parse_duration)]
    wait: Duration,
}

/// The idempotency key of a request.
#[derive(Debug, Args)]
pub struct KeyArg {
    /// A unique value that makes the command safe to repeat [default: a random one].
    #[arg(long, value_name = "KEY")]
    idempotency_key: Option<String>,
}

/// Options of `kanjo bank issue` and `kanjo bank redeem`.
#[derive(Debug, Args)]
pub struct ConvertArgs {
    /// The amount, such as 1500.25.
    amount: Decimal,
    /// The deposit account [default: the company's only one].
    #[arg(long, value_name = "ACCOUNT")]
    account: Option<String>,
    #[command(flatten)]
    of: CompanyArg,
    #[command(flatten)]
    key: KeyArg,
    #[command(flatten)]
    wait: WaitArg,
}

/// Options of `kanjo bank import`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  kanjo bank import transfers.txt --dry-run\n  \
    kanjo bank import pain.001.xml\n\n\
    The transfers are paid in tokens on their execution dates. A file that repeats a transfer is\n\
    reported as a duplicate, and nothing of it is paid.")]
pub struct ImportArgs {
    /// The file.
    file: PathBuf,
    /// Only check the file, and show what would be paid.
    #[arg(long)]
    dry_run: bool,
    /// Pay transfers that equal an earlier one of this file or another, even if all do. A pain.001
    /// needs a new MsgId.
    #[arg(long)]
    allow_duplicates: bool,
    #[command(flatten)]
    key: KeyArg,
    #[command(flatten)]
    of: CompanyArg,
    #[command(flatten)]
    wait: WaitArg,
}

/// A request at a bank link.
#[derive(Debug, Args)]
pub struct RequestArgs {
    /// Id of the request.
    id: String,
    #[command(flatten)]
    link: LinkArg,
}

/// Options of `kanjo bank approve`.
#[derive(Debug, Args)]
pub struct ApproveArgs {
    #[command(flatten)]
    request: RequestArgs,
    #[command(flatten)]
    wait: WaitArg,
}

/// Options of `kanjo bank show`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  kanjo bank show 5f0c8a1d9b3e4c72\n  \
    kanjo bank show 5f0c8a1d9b3e4c72 --format pain.002 > status.xml")]
pub struct ShowArgs {
    #[command(flatten)]
    request: RequestArgs,
    /// Write the status report of a file.
    #[arg(long, value_parser = ["pain.002"], conflicts_with = "json")]
    format: Option<String>,
}

/// Options of `kanjo bank list`.
#[derive(Debug, Args)]
pub struct ListArgs {
    /// Only requests that await approval, are scheduled or are being executed.
    #[arg(long)]
    open: bool,
    /// Only requests that are older than this one.
    #[arg(long, value_name = "ID")]
    before: Option<String>,
    #[command(flatten)]
    of: CompanyArg,
}

/// Options of `kanjo bank statement`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  \
    kanjo bank statement --format camt.053 --from 2026-03-01 --to 2026-03-31 > march.xml")]
pub struct StatementArgs {
    /// The deposit account [default: the company's only one].
    #[arg(long, value_name = "ACCOUNT")]
    account: Option<String>,
    /// The format.
    #[arg(long, conflicts_with = "json")]
    #[arg(value_parser = PossibleValuesParser::new(["camt.052", "camt.053", "camt.054", "zengin"])
        .try_map(|name| serde_json::from_value::<StatementFormat>(name.into())))]
    format: StatementFormat,
    /// The first date, in the bank's time zone [default: the start of the ledger].
    #[arg(long, value_name = "DATE")]
    from: Option<String>,
    /// The last date.
    #[arg(long, value_name = "DATE")]
    to: Option<String>,
    #[command(flatten)]
    of: CompanyArg,
}

/// Options of `kanjo bank reconcile`.
#[derive(Debug, Args)]
pub struct ReconcileArgs {
    /// Show the daily report of this date instead.
    #[arg(long, value_name = "DATE")]
    date: Option<String>,
    #[command(flatten)]
    link: LinkArg,
}

fn failed(error: ClientError) -> CliError {
    LINK.error(error)
}

/// Converts the error of a call that may have had its effect. `hint` says how to repeat it.
fn failed_or_unknown(error: ClientError, hint: &str) -> CliError {
    match error {
        ClientError::Refused { status: ..500, .. } | ClientError::Tls { .. } => failed(error),
        error => CliError { exit: EXIT_UNKNOWN, ..CliError::new("outcome_unknown", error) }
            .hint(format!("the request may have arrived; {hint}")),
    }
}

/// Returns the only one of `names`, or an error that asks for `option`.
fn only<'a>(names: impl Iterator<Item = &'a str>, option: &str) -> CliResult<String> {
    match names.collect::<Vec<_>>()[..] {
        [only] => Ok(only.to_owned()),
        ref all => Err(CliError::usage(format!("choose {option}: {}", all.join(", ")))),
    }
}

impl KeyArg {
    /// Returns the key, and the hint for a call whose outcome is unknown.
    fn choose(&self) -> CliResult<(String, String)> {
        let random = getrandom::u64().map_err(|error| CliError::new("no_randomness", error))?;
        let key = self.idempotency_key.clone().unwrap_or_else(|| format!("cli-{random:016x}"));
        if key.is_empty() || !key.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(CliError::usage("--idempotency-key must be visible ASCII characters"));
        }
        let hint = format!("repeat it with --idempotency-key {key}");
        Ok((key, hint))
    }
}

impl LinkArg {
    fn client(&self, ctx: &Context) -> CliResult<BankClient> {
        let (url, auth) = LINK.locate(ctx, self.bank.as_deref())?;
        BankClient::new(&url, &auth).map_err(failed)
    }
}

impl CompanyArg {
    /// Finds the company: the named one, the one that has `account`, or the caller's only one.
    fn open(&self, ctx: &Context, account: Option<&str>) -> CliResult<(BankClient, CompanyView)> {
        let client = self.link.client(ctx)?;
        let status = client.status().map_err(failed)?;
        let has_account =
            |it: &&CompanyView| it.accounts.iter().any(|it| Some(&*it.account) == account);
        let name = match (&self.company, status.companies.iter().find(has_account)) {
            (Some(name), _) | (None, Some(CompanyView { name, .. })) => name.clone(),
            _ if status.companies.is_empty() => "any company".to_owned(),
            _ => only(status.companies.iter().map(|it| &*it.name), "--company")?,
        };
        let found = status.companies.into_iter().find(|company| company.name == name);
        let unknown =
            || CliError::new("unknown_company", format!("{} has no role at {name}", status.person));
        Ok((client, found.ok_or_else(unknown)?))
    }
}

fn account_of(company: &CompanyView, given: Option<&String>) -> CliResult<String> {
    given
        .cloned()
        .map_or_else(|| only(company.accounts.iter().map(|it| &*it.account), "--account"), Ok)
}

/// `BankClient::issue` or `BankClient::redeem`.
type Convert = fn(&BankClient, &str, &str, &Conversion) -> Result<RequestView, ClientError>;

pub(super) fn convert(ctx: &Context, args: &ConvertArgs, send: Convert) -> CliResult {
    let (client, company) = args.of.open(ctx, args.account.as_deref())?;
    let what =
        Conversion { account: account_of(&company, args.account.as_ref())?, amount: args.amount };
    let (key, hint) = args.key.choose()?;
    let sent = send(&client, &company.name, &key, &what);
    let request = sent.map_err(|it| failed_or_unknown(it, &hint))?;
    follow(ctx, &client, request, &args.wait)
}

pub(super) fn import(ctx: &Context, args: &ImportArgs) -> CliResult {
    let ImportArgs { file, dry_run, allow_duplicates, .. } = args;
    let bytes = read_bytes(file, FILE_BYTES_MAX as u64)?;
    let ((client, company), (key, hint)) = (args.of.open(ctx, None)?, args.key.choose()?);
    let send = |dry_run| {
        client.import(
            &company.name,
            &key,
            &bytes,
            ImportOptions { dry_run, allow_duplicates: *allow_duplicates },
        )
    };
    let report = match send(*dry_run) {
        // Only a dry run lists every fault.
        Err(error) if error.code() == Some("invalid_file") => send(true)
            .ok()
            .filter(|report| report.request.is_none())
            .ok_or_else(|| failed(error))?,
        sent if *dry_run => sent.map_err(failed)?,
        sent => sent.map_err(|it| failed_or_unknown(it, &hint))?,
    };
    match &report.request {
        Some(request) if *dry_run => ctx.output(request, || print_request(request)),
        Some(request) => follow(ctx, &client, request.clone(), &args.wait),
        None => {
            ctx.output(&report, || {
                report
                    .problems
                    .iter()
                    .for_each(|it| say!("{} line {}: {}", red("✗"), it.line, it.message));
                say!("Nothing of {} was imported.", file.display());
            })?;
            Err(CliError::new(ALREADY_REPORTED, "the file is refused"))
        }
    }
}

pub(super) fn approve(ctx: &Context, ApproveArgs { request, wait }: &ApproveArgs) -> CliResult {
    let client = request.link.client(ctx)?;
    let approved =
        client.approve(&request.id).map_err(|it| failed_or_unknown(it, "repeat the command"))?;
    follow(ctx, &client, approved, wait)
}

pub(super) fn cancel(ctx: &Context, args: &RequestArgs) -> CliResult {
    let cancelled = args.link.client(ctx)?.cancel(&args.id);
    let request = cancelled.map_err(|it| failed_or_unknown(it, "repeat the command"))?;
    ctx.output(&request, || print_request(&request))
}

pub(super) fn show(ctx: &Context, ShowArgs { request, format }: &ShowArgs) -> CliResult {
    let client = request.link.client(ctx)?;
    if format.is_some() {
        return write_file(&client.status_report(&request.id).map_err(failed)?);
    }
    let request = client.request(&request.id, Duration::ZERO).map_err(failed)?;
    ctx.output(&request, || print_request(&request))
}

/// Waits for a request's outcome and prints it. The exit code tells the outcome.
fn follow(ctx: &Context, client: &BankClient, sent: RequestView, wait: &WaitArg) -> CliResult {
    let request = match client.request(&sent.id, wait.wait) {
        Ok(latest) => RequestView { replayed: sent.replayed, ..latest },
        Err(error) => {
            note(&format!("warning: cannot follow the request: {error}"));
            sent
        }
    };
    ctx.output(&request, || print_request(&request))?;
    let reported = CliError::new(ALREADY_REPORTED, request.state.name());
    match request.state {
        State::Completed | State::AwaitingApproval | State::Scheduled => Ok(()),
        State::Processing => Err(CliError { exit: EXIT_UNKNOWN, ..reported }),
        _ => Err(reported),
    }
}

fn item_state(item: &ItemView) -> String {
    let details: Vec<&str> =
        [&item.step, &item.reason, &item.delay].into_iter().flatten().map(|it| &**it).collect();
    let mut state = item.state.name().replace('_', " ");
    state.extend(item.duplicate_of.as_ref().map(|original| format!(" of {original}")));
    if details.is_empty() { state } else { format!("{state} ({})", details.join("; ")) }
}

fn print_request(request: &RequestView) {
    let RequestView { id, company, currency, approvals_required, approved_by, .. } = request;
    let (kind, amount) = (request.kind.name(), group_digits(&request.amount));
    let mut state = match &request.items[..] {
        [only] if only.line.is_none() => item_state(only),
        _ => request.state.name().replace('_', " "),
    };
    let mark = match request.state {
        _ if id.is_empty() => {
            state = "valid; nothing was imported".to_owned();
            green("✓")
        }
        State::Completed => green("✓"),
        open if open.is_open() || open == State::Cancelled => dim("•"),
        _ => red("✗"),
    };
    if request.replayed {
        say!("This repeats an earlier request, so nothing was added.");
    }
    say!("{mark} {} of {amount} {currency} for {company}: {state}", bold(kind));
    let approvals =
        format!("{} of {approvals_required}  {}", approved_by.len(), approved_by.join(", "));
    let account = request.items.first().filter(|item| item.line.is_none());
    for (name, value) in [
        ("request", Some(id).filter(|id| !id.is_empty())),
        (
            if request.maker.is_some() { "account" } else { "zone" },
            account.map(|item| &item.account),
        ),
        ("maker", request.maker.as_ref()),
        ("approvals", (*approvals_required > 0).then_some(&approvals)),
        ("cancelled by", request.cancelled_by.as_ref()),
    ] {
        value.inspect(|value| say!("  {name:12}  {}", value.trim_end()));
    }
    if account.is_none() {
        print_transfers(&request.items, id.is_empty());
    }
    if request.state == State::Duplicate {
        say!("Nothing of this file was paid. Remove the duplicates, or pay them again with");
        say!("--allow-duplicates; a pain.001 then needs a MsgId that has not been paid.");
    }
}

fn print_transfers(items: &[ItemView], is_dry_run: bool) {
    let (left, right) = (|title| (title, Align::Left), |title| (title, Align::Right));
    let columns = [
        right("line"),
        left("date"),
        left("from"),
        left("to"),
        right("amount"),
        left("reference"),
        left("state"),
    ];
    let mut table = Table::new(&columns).indented(2);
    for item in items {
        let text = |text: &Option<String>| text.clone().unwrap_or_default();
        table.row([
            item.line.unwrap_or_default().to_string(),
            text(&item.date),
            item.account.clone(),
            text(&item.payee),
            group_digits(&item.amount),
            text(&item.reference),
            if is_dry_run { "valid".to_owned() } else { item_state(item) },
        ]);
    }
    table.print();
}

pub(super) fn list(ctx: &Context, args: &ListArgs) -> CliResult {
    let (client, company) = args.of.open(ctx, None)?;
    let page = client.requests(&company.name, args.open, args.before.as_deref()).map_err(failed)?;
    ctx.output(&page, || {
        let titles = ["request", "made", "kind", "amount", "maker", "state"];
        let mut table = Table::new(
            &titles.map(|it| (it, if it == "amount" { Align::Right } else { Align::Left })),
        );
        for it in &page.requests {
            let (kind, state) = (it.kind.name().to_owned(), it.state.name().replace('_', " "));
            let maker = it.maker.clone().unwrap_or_else(|| "a rule".to_owned());
            table.row([
                it.id.clone(),
                utc(it.created_ms),
                kind,
                group_digits(&it.amount),
                maker,
                state,
            ]);
        }
        table.print();
        page.next_before
            .as_ref()
            .inspect(|id| say!("{}", dim(&format!("For older ones, add --before {id}"))));
    })
}

pub(super) fn statement(ctx: &Context, args: &StatementArgs) -> CliResult {
    let (client, company) = args.of.open(ctx, args.account.as_deref())?;
    let options =
        StatementOptions { format: args.format, from: args.from.clone(), to: args.to.clone() };
    let file =
        client.statement(&company.name, &account_of(&company, args.account.as_ref())?, &options);
    write_file(&file.map_err(failed)?)
}

pub(super) fn status(ctx: &Context, link: &LinkArg) -> CliResult {
    let status = link.client(ctx)?.status().map_err(failed)?;
    ctx.output(&status, || {
        let state = status.not_ready.as_ref().map_or(green("ready"), |it| red(it));
        say!("Bank link for {} in {}: {state}", bold(&status.token), status.currency);
        say!(
            "You are {}{}; today is {}.",
            status.person,
            if status.operator { ", an operator" } else { "" },
            status.today
        );
        for CompanyView { name, accounts, awaiting_approval, in_progress, zone_problems } in
            &status.companies
        {
            say!(
                "{}: {awaiting_approval} awaiting approval, {in_progress} in progress",
                bold(name)
            );
            accounts.iter().for_each(|it| say!("  {}  {}", it.account, it.wallet));
            zone_problems.iter().for_each(|it| say!("  zone {it}"));
        }
    })
}

pub(super) fn reconcile(ctx: &Context, args: &ReconcileArgs) -> CliResult {
    let report = args.link.client(ctx)?.reconciliation(args.date.as_deref()).map_err(failed)?;
    ctx.output(&report, || line(report.to_string().trim_end()))?;
    report.balanced.then_some(()).ok_or_else(|| CliError::new(ALREADY_REPORTED, "not balanced"))
}
