//! `kanjo sql`: the SQL client, as an interactive shell or for scripts.
//!
//! ```text
//!       repl ─┐
//!  -c, stdin ─┴▶ console ──▶ statements ──▶ connection ──▶ any PostgreSQL server
//!                   └◀───────── output ◀────────┘
//!                                 └◀── verify: with --verify, checks against proven rows
//! ```

mod complete;
mod connection;
mod console;
mod describe;
mod output;
mod repl;
mod report;
mod sign;
mod statements;
mod verify;

use crate::serve::{ServeCommand, serve};
use clap::{Args, Subcommand};
use connection::{Connection, Target, URL_DEFAULT};
use console::Console;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::trust::TrustArgs;
use output::OutputFormat;
use std::io::IsTerminal as _;
use std::path::PathBuf;
use verify::Verifier;

/// Options of `kanjo sql`.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
#[command(after_help = "Example:\n  kanjo sql\n  \
    kanjo sql -c 'SELECT symbol, max(amount) AS most FROM balances GROUP BY symbol' --csv\n  \
    kanjo sql --url postgresql://127.0.0.1:5433/kanjo --json < report.sql\n  \
    kanjo sql --verify --genesis genesis.json -c 'SELECT * FROM invoices WHERE id = 1'\n\n\
    On a terminal this is a REPL with history and completion; \\? lists its commands. With -c,\n\
    or if standard input is not a terminal, it runs statements until the first error and then\n\
    exits with 1.\n\n\
    --json prints one object per statement: {\"columns\": […], \"rows\": [{…}], \"count\": N},\n\
    or one with \"error\". smallint, integer, bigint up to 2^53 - 1, real and double precision\n\
    become JSON numbers, and boolean becomes true or false. All other types become strings,\n\
    including numeric (amounts), which JSON parsers would round. A duplicate column name gets\n\
    the suffix _2.\n\
    --csv prints a header and the rows; NULL and the empty string are both empty fields.\n\
    The default format shows control characters as symbols and NULL as NULL, and never truncates.")]
pub struct SqlArgs {
    #[command(subcommand)]
    subcommand: Option<SqlCommand>,
    /// One or more statements separated by semicolons, or a command such as '\dt'. Can be repeated.
    #[arg(short = 'c', long = "command", value_name = "SQL")]
    statements: Vec<String>,
    /// URL of the SQL server [env: KANJO_SQL; default: postgresql://127.0.0.1:5433/kanjo].
    #[arg(long, value_name = "URL")]
    url: Option<String>,
    /// Role to log in as. Default: the user in the URL, or else the operating system user.
    #[arg(long, short = 'U')]
    user: Option<String>,
    /// Database name. Default: the one in the URL, or else kanjo.
    #[arg(long, short = 'd')]
    database: Option<String>,
    /// Require TLS and verify the server against the certificates in this PEM file. Without this
    /// option, TLS is used if the server offers it; sslmode=require in the URL makes it mandatory.
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
    /// Print CSV with a header.
    #[arg(long)]
    csv: bool,
    /// With --csv, write for a spreadsheet: a byte order mark, CRLF, and an apostrophe before text
    /// that it would run or change.
    #[arg(long, requires = "csv")]
    excel: bool,
    /// Verify results against the genesis file, and report for each one whether it is proven or
    /// only computed by the server. With --trusted-header, links to it are fetched from --node.
    #[arg(long, requires = "genesis")]
    verify: bool,
    /// The ledger's genesis file, from a source you trust.
    #[arg(long, value_name = "FILE", requires = "verify")]
    genesis: Option<PathBuf>,
    #[command(flatten)]
    trust: TrustArgs,
    /// Sign locally with this key instead of a custodial key: the SQL server behind --node
    /// plans the statements, and the resulting transaction is shown before you sign it.
    #[arg(long, value_name = "KEY[@USER]", requires = "statements")]
    #[arg(conflicts_with_all = ["csv", "url"])]
    sign_with: Option<String>,
    #[command(flatten)]
    consent: sign::Consent,
}

/// Subcommands of `kanjo sql`.
#[derive(Debug, Subcommand)]
enum SqlCommand {
    /// Serve SQL for a node that runs elsewhere (--node).
    Serve(ServeCommand),
}

/// Runs `kanjo sql`.
pub fn sql(ctx: &Context, args: &SqlArgs) -> CliResult {
    if let Some(SqlCommand::Serve(command)) = &args.subcommand {
        return serve(ctx, command);
    }
    if let Some(key) = &args.sign_with {
        return sign::sign(ctx, key, &args.statements, &args.consent);
    }
    let form = match (ctx.json, args.csv) {
        (true, true) => return Err(CliError::usage("--json and --csv cannot be used together")),
        (true, false) => OutputFormat::Json,
        (false, true) if args.excel => OutputFormat::Excel,
        (false, true) => OutputFormat::Csv,
        (false, false) => OutputFormat::Aligned,
    };
    let from_env = std::env::var("KANJO_SQL").ok().filter(|url| !url.is_empty());
    let url = args.url.clone().or(from_env).unwrap_or_else(|| URL_DEFAULT.to_owned());
    let (user, database) = (args.user.as_deref(), args.database.as_deref());
    let target = Target::new(&url, user, database, args.ca.as_deref())?;
    let is_repl = args.statements.is_empty() && std::io::stdin().is_terminal();
    let genesis = args.genesis.as_deref().map(kanjo_cli_kit::files::read_genesis).transpose()?;
    let node = match args.trust.trusted_header() {
        Some(_) if !args.verify => return Err(CliError::usage("--trusted-header needs --verify")),
        Some(_) => Some(ctx.client()?),
        None => None,
    };
    let connection = Connection::open(target.with_login_from(&ctx.home.secrets()))?;
    let verifier = genesis.map(|genesis| Verifier::new(genesis, args.trust.clone(), node));
    if args.excel {
        kanjo_cli_kit::output::text::write_file(
            kanjo_api::spreadsheet::BYTE_ORDER_MARK.as_bytes(),
        )?;
    }
    let mut console = Console::new(connection, form, is_repl);
    if let Some(verifier) = verifier {
        console.verify(verifier);
    }
    if is_repl {
        return repl::run(&mut console, &ctx.home);
    }
    if args.statements.is_empty() {
        return console.script(std::io::stdin().lock());
    }
    args.statements.iter().try_for_each(|text| console.text(text).map(|_| ()))
}
