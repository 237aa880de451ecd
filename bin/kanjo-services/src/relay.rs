//! `kanjo relay`: runs an IBC relayer between two ledgers, and shows the status of one.

use clap::{Args, Subcommand};
use kanjo_cli_kit::context::{Context, PeerArgs, Session};
use kanjo_cli_kit::error::{ALREADY_REPORTED, CliError, CliResult};
use kanjo_cli_kit::output::text::{
    self, Align, Table, bold, dim, green, grouped, parse_duration, red,
};
use kanjo_cli_kit::parse::parse_listen;
use kanjo_cli_kit::say;
use kanjo_cli_kit::server::init_logging;
use kanjo_cli_kit::shutdown::ShutdownSignal;
use kanjo_cli_kit::submit::access_of;
use kanjo_client::{Client, ClientAuth, ClientError, Limits, ServiceClient};
use kanjo_relay::{Account, Config, DirectionStatus, Relayer, StartError, Status};
use kanjo_runtime::settings::ConfigArg;
use serde_json::json;
use std::net::SocketAddr;
use std::time::Duration;

/// Options of `kanjo relay`.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
#[command(after_help = "Examples:\n  \
    kanjo relay --node financial --peer retail --as relayer\n  \
    kanjo relay --node https://bank.example:8480 --api-key-file bank.key --as relayer \\\n    \
    --peer https://10.0.0.1:8480,https://10.0.0.2:8480 --peer-api-key-file retail.key\n\n\
    Relays in both directions, and keeps no state. It is safe to run several. Its user needs no\n\
    money and no role; its credentials need the scopes submit and read-own, and the other zone.")]
pub struct RelayArgs {
    #[command(subcommand)]
    command: Option<RelayCommand>,
    /// The registered user who signs the relayer's transactions.
    #[arg(long = "as", value_name = "USER", required = true)]
    user: Option<String>,
    /// That user's key, by name or path. By default it is looked up in the home directory.
    #[arg(long, value_name = "KEY")]
    key: Option<String>,
    /// Serve /status, /metrics and /health/ready at this address, without authentication. Port 0
    /// picks a free port.
    #[arg(long, value_name = "ADDR", default_value = "127.0.0.1:0", value_parser = parse_listen)]
    listen: SocketAddr,
    /// Leave new work to other relayers for this long, such as 2s. Otherwise both do all of it.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    standby: Option<Duration>,
    #[command(flatten)]
    config: ConfigArg,
    /// Stop when standard input closes. For programs that run the relayer as a child process.
    #[arg(long, hide = true)]
    stop_with_stdin: bool,
    #[command(flatten)]
    peer: PeerArgs,
    /// The user who signs on the other ledger; by default the one with the same local name.
    #[arg(long, value_name = "USER")]
    peer_as: Option<String>,
    /// That user's key. By default it is looked up, or else the same as --key.
    #[arg(long, value_name = "KEY")]
    peer_key: Option<String>,
}

#[derive(Debug, Subcommand)]
enum RelayCommand {
    /// Show what a running relayer is doing. Exits with 1 if it has a problem.
    #[command(after_help = "Example:\n  kanjo relay status http://127.0.0.1:8520")]
    Status {
        /// The address that the relayer printed at its start.
        url: String,
    },
}

/// Converts the error that prevents a relayer from starting to the error of a command.
pub(crate) fn start_error(error: StartError) -> CliError {
    let new = |code, hint| CliError::new(code, &error).hint(hint);
    match error {
        StartError::Node(error) => error.into(),
        StartError::SameChain(_) | StartError::WrongChain { .. } => {
            new("wrong_chain", "check --node and --peer")
        }
        StartError::UnknownZone { .. } => new(
            "unknown_zone",
            "check --node and --peer; each ledger registers the other with 'kanjo zone register'",
        ),
        StartError::Access { .. } => new(
            "forbidden",
            "create one there: kanjo api-key create NAME --data DIR --scope submit,read-own \
             --zone ZONE; pass it with --api-key-file or --peer-api-key-file",
        ),
        StartError::Account { .. } => new(
            "bad_account",
            "check --as, --key, --peer-as and --peer-key; register a user on each ledger with \
             'kanjo user create NAME --key KEY'",
        ),
        StartError::ClockSkew { .. } => {
            new("clock_skew", "synchronise the nodes' clocks; 'kanjo status' shows each")
        }
        StartError::System { .. } => CliError::new("start", &error),
    }
}

/// Runs `kanjo relay`.
pub fn relay(ctx: &Context, args: &RelayArgs) -> CliResult {
    match (&args.command, &args.user) {
        (Some(RelayCommand::Status { url }), _) => status(ctx, url),
        (None, Some(user)) => run(ctx, args, user),
        (None, None) => Err(CliError::usage("--as is required")),
    }
}

/// Waits a moment for a ledger that is unavailable, and names the node that refuses a credential.
fn reach(client: &Client) -> CliResult {
    let url = client.url().to_owned();
    match kanjo_relay::patiently(|| client.status()) {
        Err(source @ ClientError::Refused { status: 401 | 403, .. }) => {
            Err(start_error(StartError::Access { url, source: Box::new(source) }))
        }
        other => Ok(other.map(drop)?),
    }
}

/// Resolves a user and its key: the `given` one, else one that the ledger lists, else `fallback`.
pub(crate) fn account(
    ctx: &Context,
    session: Session,
    name: &str,
    given: Option<&str>,
    fallback: &str,
) -> CliResult<Account> {
    let ledger = &session.status.ledger;
    let in_ledger = |error: CliError| CliError {
        message: format!("on '{ledger}', {}", error.message),
        ..error
    };
    let user = session.book.user(name).map_err(in_ledger)?;
    // A credential that is limited to a zone cannot read the user.
    let listed = || {
        let access = access_of(&session.client, user).ok()?;
        access.keys().iter().find_map(|key| ctx.home.keys().find(key).ok()?)
    };
    let file = match given {
        Some(given) => ctx.key(given)?,
        None => listed().map_or_else(|| ctx.key(fallback), Ok).map_err(|_| {
            let error = CliError::new("no_key", format!("no key of {name} is known"));
            in_ledger(error.hint("check that the user exists, or pass --key and --peer-key"))
        })?,
    };
    Ok(Account { client: session.client, user, key: ctx.unlock(&file)? })
}

fn run(ctx: &Context, args: &RelayArgs, user: &str) -> CliResult {
    let connection = args.peer.connection(&ctx.home)?;
    let peer = connection.client()?;
    reach(&ctx.client()?).and_then(|()| reach(&peer))?;
    let key = args.key.as_deref();
    let peer_user = args.peer_as.as_deref().unwrap_or(user);
    let peer_key = args.peer_key.as_deref();
    let peer_fallback = key.unwrap_or(peer_user);
    let accounts = [
        account(ctx, ctx.session()?, user, key, user)?,
        account(ctx, ctx.session_of(peer, connection.chain)?, peer_user, peer_key, peer_fallback)?,
    ];
    init_logging(ctx);
    let listen = Some(args.listen);
    let standby = args.standby.unwrap_or_default();
    let relayer = Relayer::start(Config { accounts, listen, standby }).map_err(start_error)?;
    let shutdown = ShutdownSignal::listen(args.stop_with_stdin)?;
    let api = format!("http://{}", relayer.address().unwrap_or(args.listen));
    let Status { directions: [DirectionStatus { from, to, .. }, _], problems, .. } =
        relayer.status();
    problems.iter().for_each(|problem| tracing::warn!("{problem}"));
    if ctx.json {
        text::line(&json!({ "api": api, "zones": [from, to] }).to_string());
    } else {
        say!("Relaying between {} and {}.", bold(&from), bold(&to));
        say!("  Status   {} relay status {api}", ctx.program());
        say!("  Metrics  {api}/metrics");
        say!("{}", dim("Ctrl-C stops it."));
    }
    shutdown.wait();
    Ok(())
}

/// A row of the status: its title, and its value for one direction.
type Row = (&'static str, fn(&DirectionStatus) -> String);

const ROWS: [Row; 13] = [
    ("", |it| format!("{} → {}", it.from, it.to)),
    ("height", |it| grouped(it.height)),
    ("verified height", |it| grouped(it.client_height)),
    ("client", |it| it.client_status.name().to_owned()),
    ("client expires", |it| text::utc(it.client_expires_ms)),
    ("packets in flight", |it| grouped(it.in_flight)),
    ("oldest, seconds", |it| grouped(it.oldest_ms / 1_000)),
    ("syncs due", |it| grouped(it.syncs_due)),
    ("messages waiting", |it| grouped(it.messages_waiting)),
    ("packets relayed", |it| grouped(it.packets)),
    ("acknowledged", |it| grouped(it.acknowledgements)),
    ("timed out", |it| grouped(it.timeouts)),
    ("failed attempts", |it| grouped(it.failures)),
];

fn status(ctx: &Context, url: &str) -> CliResult {
    let relayer = ServiceClient::new(url, Limits::default(), &ClientAuth::default())?;
    let status: Status = relayer.get_json("/status").map_err(|error| {
        CliError::from(error).hint("pass the address that 'kanjo relay' printed at its start")
    })?;
    ctx.output(&status, || {
        let [one, other] = &status.directions;
        let mut table = Table::new(&[("", Align::Left), ("", Align::Right), ("", Align::Right)]);
        for (title, value) in ROWS {
            table.row([title.to_owned(), value(one), value(other)]);
        }
        table.lines().iter().filter(|line| !line.trim().is_empty()).for_each(|line| say!("{line}"));
        status.problems.iter().for_each(|problem| say!("{} {problem}", red("✗")));
        if status.ready {
            say!("{} No problems.", green("✓"));
        }
    })?;
    if status.ready { Ok(()) } else { Err(CliError::new(ALREADY_REPORTED, "")) }
}
