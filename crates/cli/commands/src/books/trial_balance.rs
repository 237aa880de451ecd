//! `kanjo trial-balance`: the balances of all accounts of a token, as of a date or a height.

use clap::Args;
use indicatif::{ProgressBar, ProgressStyle};
use kanjo_api::books::{CategoryTotal, TrialBalance, TrialBalanceQuery};
use kanjo_api::journal::AccountKind;
use kanjo_api::{TokenRef, spreadsheet};
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{ALREADY_REPORTED, CliError, CliResult};
use kanjo_cli_kit::output::text::{Align, Table, bold, dim, group_digits, grouped, write_file};
use kanjo_cli_kit::say;
use kanjo_client::Optional as _;
use kanjo_types::books::CATEGORY_SEPARATOR;
use kanjo_types::journal::Side;
use kanjo_types::{Amount, Date, SignedAmount};
use std::collections::BTreeMap;
use std::time::Duration;

/// Options of `kanjo trial-balance`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  kanjo trial-balance --token JPY\n  \
    kanjo trial-balance --token JPY --date 2026-03-31 --csv > march.csv\n\n\
    With books, each category includes those below it. Wallets that are not classified are grouped\n\
    by their labels, or those of their owners. The sums are the node's; see 'kanjo books verify'.")]
pub struct TrialBalanceArgs {
    /// Token symbol or number.
    #[arg(long, value_name = "SYMBOL")]
    token: String,
    /// Count the entries up to this value date, with the categories of that date.
    #[arg(long, value_name = "DATE")]
    date: Option<Date>,
    /// Count only what was recorded up to this block.
    #[arg(long)]
    height: Option<u64>,
    /// The IANA time zone of the date, for a token without books. Default: UTC.
    #[arg(long, value_name = "ZONE", requires = "date")]
    time_zone: Option<String>,
    /// Print CSV for a spreadsheet instead of a table.
    #[arg(long, conflicts_with = "json")]
    csv: bool,
}

/// The names that stand for something else than a category in a trial balance.
const SUMMARY_NAMES: [&str; 5] = ["total", "issuance", "netting", "interbank", "held"];

/// A row of the tree. The rows of level 1 add up to the totals.
struct TreeRow<'a> {
    name: &'a str,
    /// Whether it is a category, and not an account that has none.
    is_category: bool,
    /// The label of the wallets, if the row has only these of the category.
    label: Option<&'a str>,
    normal_side: Side,
    /// The debit balances, the credit balances, and their difference on the normal side.
    amounts: [SignedAmount; 3],
}

/// Returns the parts of a category that labels tell apart, such as card holders and merchants.
fn label_rows<'a>(trial: &'a TrialBalance, of: &'a CategoryTotal) -> Vec<TreeRow<'a>> {
    let mut sums = BTreeMap::<&str, (u128, u128)>::new();
    for line in trial.lines.iter().filter(|it| it.category.as_ref() == Some(&of.category)) {
        if let Some(label) = &line.label {
            let (debit, credit) = sums.entry(label).or_default();
            *debit = debit.saturating_add(line.debit.0);
            *credit = credit.saturating_add(line.credit.0);
        }
    }
    let row = |(label, (debit, credit))| {
        let net = SignedAmount::between(debit, credit);
        let balance = if of.normal_side == Side::Debit { net.negated() } else { net };
        TreeRow {
            name: &of.category,
            is_category: true,
            label: Some(label),
            normal_side: of.normal_side,
            amounts: [Amount(debit).into(), Amount(credit).into(), balance],
        }
    };
    sums.into_iter().map(row).collect()
}

/// Returns the categories, each followed by its labels, and then the accounts that have none.
fn tree(trial: &TrialBalance) -> impl Iterator<Item = TreeRow<'_>> {
    let categories = trial.categories.iter().flat_map(|it| {
        let whole = TreeRow {
            name: &it.category,
            is_category: true,
            label: None,
            normal_side: it.normal_side,
            amounts: [it.debit.into(), it.credit.into(), it.balance],
        };
        [whole].into_iter().chain(label_rows(trial, it))
    });
    let others = trial.lines.iter().filter(|it| it.category.is_none()).map(|it| {
        let net = SignedAmount::between(it.debit.0, it.credit.0);
        let (normal_side, balance) = match it.account {
            AccountKind::Issuance => (Side::Debit, net.negated()),
            _ => (Side::Credit, net),
        };
        let amounts = [it.debit.into(), it.credit.into(), balance];
        TreeRow { name: it.account.name(), is_category: false, label: None, normal_side, amounts }
    });
    categories.chain(others)
}

/// Returns the last name of a category, indented by its level.
pub(super) fn indented(category: &str) -> String {
    let name = category.rsplit(CATEGORY_SEPARATOR).next().unwrap_or_default();
    "  ".repeat(category.matches(CATEGORY_SEPARATOR).count()) + name
}

pub(super) fn print_tree(trial: &TrialBalance, decimals: u8) {
    let digits = |amount: SignedAmount| group_digits(&amount.to_decimal(decimals));
    let [debit, credit, balance] = ["debit", "credit", "balance"].map(|it| (it, Align::Right));
    let mut table = Table::new(&[("category", Align::Left), debit, credit, balance]);
    for row in tree(trial) {
        let name = indented(row.name);
        let is_ambiguous = row.is_category && SUMMARY_NAMES.contains(&name.trim_start());
        let name = match row.label {
            Some(label) => {
                let indent = "  ".repeat(row.name.split(CATEGORY_SEPARATOR).count());
                format!("{indent}of which {}", label.escape_debug())
            }
            None if is_ambiguous => format!("{name} (category)"),
            None => name,
        };
        table.row([name].into_iter().chain(row.amounts.map(digits)));
    }
    let totals = [trial.total_debit, trial.total_credit].map(|it| digits(it.into()));
    table.row(["total".to_owned()].into_iter().chain(totals));
    table.print();
}

fn print_lines(trial: &TrialBalance, decimals: u8) {
    let [accounts, debit, credit] = ["accounts", "debit", "credit"].map(|it| (it, Align::Right));
    let columns = [("account", Align::Left), ("category", Align::Left), accounts, debit, credit];
    let mut table = Table::new(&columns);
    let amounts = |amounts: [Amount; 2]| amounts.map(|it| group_digits(&it.to_decimal(decimals)));
    for line in &trial.lines {
        // JSON, CSV and SQL call held funds `reserved`.
        let is_held = line.account == AccountKind::Reserved;
        let account = if is_held { "held" } else { line.account.name() }.to_owned();
        let category = line.category.as_deref().unwrap_or_default().escape_debug().to_string();
        let cells = [account, category, grouped(line.accounts)];
        table.row(cells.into_iter().chain(amounts([line.debit, line.credit])));
    }
    let total = ["total", "", ""].map(str::to_owned).into_iter();
    table.row(total.chain(amounts([trial.total_debit, trial.total_credit])));
    table.print();
}

fn to_csv(trial: &TrialBalance, decimals: u8) -> String {
    let rows = tree(trial).map(|row| {
        let level = row.name.split(CATEGORY_SEPARATOR).count() + usize::from(row.label.is_some());
        let [debit, credit, balance] = row.amounts.map(|it| it.to_decimal(decimals));
        let side = row.normal_side.name().to_owned();
        let (name, kind) = match row.label {
            Some(label) => (label, "label"),
            None => (row.name, if row.is_category { "category" } else { "account" }),
        };
        [spreadsheet::escape(name), level.to_string(), side, debit, credit, balance, kind.into()]
    });
    spreadsheet::to_csv(
        ["category", "level", "normal_side", "debit", "credit", "balance", "kind"],
        rows,
    )
}

/// Shows the elapsed time on a terminal. The node answers once, so the share that is done is
/// unknown.
fn spinner() -> ProgressBar {
    let style = ProgressStyle::with_template("{spinner} the node is adding up accounts, {elapsed}");
    let spinner = ProgressBar::new_spinner()
        .with_style(style.unwrap_or_else(|_| ProgressStyle::default_spinner()));
    spinner.enable_steady_tick(Duration::from_millis(100));
    spinner
}

/// Runs `kanjo trial-balance`.
pub fn trial_balance(ctx: &Context, args: &TrialBalanceArgs) -> CliResult {
    let session = ctx.session()?;
    let token = session.token(&args.token)?;
    let TrialBalanceArgs { date, height, .. } = *args;
    let (number, time_zone) = (TokenRef::Number(token.id), args.time_zone.clone());
    let has_books = session.client.books(&number).optional()?.is_some();
    let query = TrialBalanceQuery { token: number, date, time_zone, height };
    let spinner = spinner();
    let trial = session.client.trial_balance(&query);
    spinner.finish_and_clear();
    let trial = trial?;
    if args.csv {
        write_file(to_csv(&trial, token.decimals).as_bytes())?;
    } else {
        ctx.output(&trial, || {
            let (symbol, height) = (&token.symbol, trial.height);
            let date = date.map(|date| format!(" as of {date}")).unwrap_or_default();
            say!("{}", bold(&format!("Trial balance of {symbol}{date} at block {height}")));
            let print = if has_books { print_tree } else { print_lines };
            print(&trial, token.decimals);
            if let Some(digest) = trial.digest {
                let is_closed = trial.closed_with == Some(digest);
                let status = match is_closed {
                    _ if trial.is_from_close => ", as the close recorded it; its blocks are pruned",
                    true => ", to which the close commits",
                    false => "",
                };
                say!("{}", dim(&format!("digest {digest}{status}")));
            }
        })?;
    }
    let Some(signed) = trial.closed_with.filter(|it| Some(*it) != trial.digest) else {
        return Ok(());
    };
    let code = if ctx.json { ALREADY_REPORTED } else { "wrong_trial_balance" };
    Err(CliError::new(code, format!("the close of this date commits to another digest, {signed}"))
        .hint("audit the books: kanjo books verify --help"))
}
