//! `kanjo terminal import`, `list` and `export`: a terminal's obligations as files and tables.

use super::{
    TerminalDirArgs, call_terminal, load_arrangement, obligations, record_obligations, setup_error,
    signed,
};
use clap::{Args, ValueEnum};
use jiff::Timestamp;
use kanjo_bank_files::FILE_BYTES_MAX;
use kanjo_bank_files::iso20022::MessageHeader;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{ALREADY_REPORTED, CliError, CliResult};
use kanjo_cli_kit::files::read_bytes;
use kanjo_cli_kit::output::print_json;
use kanjo_cli_kit::output::text::{Align, Table, green, note, write_file};
use kanjo_cli_kit::say;
use kanjo_terminal::config::{self, Arrangement};
use kanjo_terminal::control::{self, Instruction, ListedObligation, Request, Response};
use kanjo_terminal::files::{self, Import};
use serde_json::json;
use std::path::{Path, PathBuf};

/// Maximum number of problems in an error message. JSON output lists all.
const PROBLEMS_SHOWN_MAX: usize = 100;

/// Options of `kanjo terminal import`.
#[derive(Debug, Args)]
pub struct ImportArgs {
    #[command(flatten)]
    at: TerminalDirArgs,
    /// The file to import.
    file: PathBuf,
    /// Check the file and show what would be booked, without booking it.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    csv: kanjo_table::Options,
}

/// Export formats.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Format {
    /// Comma-separated values.
    Csv,
    /// ISO 20022: credit transfers between banks.
    #[value(alias = "pacs.009")]
    Pacs009,
}

/// A subset of the obligations.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Selection {
    /// Those that a round has settled.
    Settled,
    /// All others.
    Unsettled,
    /// Those that wait for their settlement date.
    Held,
}

/// Options of `kanjo terminal list`.
#[derive(Debug, Args)]
pub struct ListArgs {
    #[command(flatten)]
    at: TerminalDirArgs,
    /// Include only these obligations.
    #[arg(long, value_enum, value_name = "STATE")]
    only: Option<Selection>,
}

/// Options of `kanjo terminal export`.
#[derive(Debug, Args)]
pub struct ExportArgs {
    #[command(flatten)]
    list: ListArgs,
    /// Output format.
    #[arg(long, value_enum, default_value_t = Format::Csv)]
    format: Format,
}

/// Runs `kanjo terminal import`.
pub(super) fn import(ctx: &Context, args: &ImportArgs) -> CliResult {
    let dir = &args.at.data;
    let all = load_arrangement(dir)?;
    let me = config::secret(dir).and_then(|it| it.terminal(dir, &all)).map_err(setup_error)?.me();
    let bytes = read_bytes(&args.file, FILE_BYTES_MAX as u64)?;
    let Import { instructions, problems } =
        files::read(&bytes, &args.csv, &all, me).map_err(setup_error)?;
    let (lines, owed): (Vec<usize>, Vec<Instruction>) = instructions.into_iter().unzip();
    let mut problems: Vec<_> = problems.iter().map(|it| (it.line, it.fault.to_string())).collect();
    if control::is_running(dir) {
        let Response::Problems(found) = call_terminal(dir, &all, &Request::Check(owed.clone()))?
        else {
            return Err(CliError::new("terminal", "unexpected response from the terminal"));
        };
        problems.extend(found.into_iter().filter_map(|(at, why)| Some((*lines.get(at)?, why))));
    } else if args.dry_run && problems.is_empty() {
        note("The terminal is not running, so payments that it already has are not detected.");
    }
    if !problems.is_empty() {
        problems.sort_by_key(|(line, _)| *line);
        return Err(refusal(ctx, &args.file, &problems));
    }
    if !args.dry_run {
        record_obligations(dir, &all, owed.clone())?;
    }
    report(ctx, &all, args.dry_run, &lines, &owed)
}

fn refusal(ctx: &Context, file: &Path, problems: &[(usize, String)]) -> CliError {
    let shown = problems.iter().take(PROBLEMS_SHOWN_MAX);
    let mut text: String = shown.map(|(line, why)| format!("\n  line {line}: {why}")).collect();
    if problems.len() > PROBLEMS_SHOWN_MAX {
        text += &format!("\n  and {} more; --json lists all", problems.len() - PROBLEMS_SHOWN_MAX);
    }
    let error = CliError::file(file, format!("nothing was imported{text}"));
    if !ctx.json {
        return error;
    }
    let mut output = error.to_json();
    let problems = problems.iter().map(|(line, why)| json!({ "line": line, "reason": why }));
    if let Some(output) = output.as_object_mut() {
        output.insert("problems".to_owned(), problems.collect());
    }
    print_json(&output);
    CliError::new(ALREADY_REPORTED, "")
}

fn report(
    ctx: &Context,
    all: &Arrangement,
    is_dry_run: bool,
    lines: &[usize],
    owed: &[Instruction],
) -> CliResult {
    let today = all.today().map_err(setup_error)?;
    let payment = |(line, one): (&usize, &Instruction)| {
        json!({
            "line": line,
            "to": one.to,
            "amount_minor": one.amount.to_string(),
            "reference": one.reference,
            "date": one.date,
            "held": one.held_until(&today).is_some(),
        })
    };
    let payments: Vec<_> = lines.iter().zip(owed).map(payment).collect();
    let output = json!({ "obligations": owed.len(), "dry_run": is_dry_run, "payments": payments });
    ctx.output(&output, || {
        let mut table = Table::new(&[
            ("line", Align::Right),
            ("to", Align::Left),
            ("amount", Align::Right),
            ("reference", Align::Left),
            ("due", Align::Left),
        ]);
        for (line, one) in lines.iter().zip(owed) {
            let due = one.held_until(&today).map_or("now".into(), |it| format!("held until {it}"));
            let amount = signed(one.amount.into(), all);
            table.row([line.to_string(), one.to.clone(), amount, one.reference.clone(), due]);
        }
        table.print();
        let total = signed(owed.iter().map(|one| i128::from(one.amount)).sum(), all);
        let what = format!("{} of {total} {}", obligations(owed.len() as u64), all.currency);
        if is_dry_run {
            say!("{what} would be recorded; nothing has changed");
        } else {
            say!("{} {what} recorded", green("✓"));
        }
    })
}

fn fetch(args: &ListArgs) -> CliResult<(Arrangement, Vec<ListedObligation>)> {
    let all = load_arrangement(&args.at.data)?;
    let Response::List(mut listed) = call_terminal(&args.at.data, &all, &Request::List)? else {
        return Err(CliError::new("terminal", "unexpected response from the terminal"));
    };
    if let Response::Status { counterparties, .. } =
        call_terminal(&args.at.data, &all, &Request::Status)?
    {
        for other in counterparties.iter().filter(|other| !other.reconciled) {
            note(&format!(
                "warning: the obligations with {} are not reconciled yet; some may be missing, or \
                shown as unsettled although they were paid",
                other.bank
            ));
        }
    }
    listed.retain(|one| match args.only {
        Some(Selection::Settled) => one.settled_in.is_some(),
        Some(Selection::Unsettled) => one.settled_in.is_none(),
        Some(Selection::Held) => one.held_until.is_some(),
        None => true,
    });
    Ok((all, listed))
}

/// Runs `kanjo terminal list`.
pub(super) fn list(ctx: &Context, args: &ListArgs) -> CliResult {
    let (all, listed) = fetch(args)?;
    let row = |one: &ListedObligation| {
        json!({
            "from": one.from,
            "to": one.to,
            "amount_minor": one.amount.to_string(),
            "reference": one.reference,
            "signed": one.signed,
            "settled": one.settled_in.is_some(),
            "round": one.settled_in,
            "held_until": one.held_until,
        })
    };
    ctx.output(&json!({ "obligations": listed.iter().map(row).collect::<Vec<_>>() }), || {
        let left = |title| (title, Align::Left);
        let amount = ("amount", Align::Right);
        let mut table =
            Table::new(&[left("from"), left("to"), amount, left("reference"), left("state")]);
        for one in &listed {
            let state = match (one.settled_in, &one.held_until) {
                (Some(round), _) => format!("settled in round {round}"),
                (None, Some(date)) => format!("held until {date}"),
                (None, None) if one.signed => "signed".to_owned(),
                (None, None) => "not signed yet".to_owned(),
            };
            let amount = signed(one.amount.into(), &all);
            table.row([one.from.clone(), one.to.clone(), amount, one.reference.clone(), state]);
        }
        table.print();
    })
}

/// Runs `kanjo terminal export`.
pub(super) fn export(ctx: &Context, args: &ExportArgs) -> CliResult {
    if ctx.json {
        return Err(CliError::usage("an export is not JSON: use 'kanjo terminal list --json'"));
    }
    let (all, listed) = fetch(&args.list)?;
    let text = match args.format {
        Format::Csv => files::write_csv(&listed, &all),
        Format::Pacs009 => {
            let left_out = listed.iter().filter(|one| !one.signed).count() as u64;
            if left_out > 0 {
                note(&format!("{} left out: not yet signed by both banks", obligations(left_out)));
            }
            let created = Timestamp::now();
            let header =
                MessageHeader { id: &format!("KANJO-{}", created.as_millisecond()), created };
            let today = all.unit().map_err(setup_error)?.time_zone.to_datetime(created).date();
            files::write_pacs009(&listed, &all, header, today).map_err(|error| {
                CliError::new("file", error).hint("--format csv can hold every obligation")
            })?
        }
    };
    write_file(text.as_bytes())
}
