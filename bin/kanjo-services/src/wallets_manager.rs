//! `kanjo wallets-manager`: sets up, runs and administers a Wallets Manager.

mod init;
mod rotation;
mod webhook;

use clap::{Args, Subcommand};
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::credentials::{self, Files};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::{Align, Table, bold, line, note};
use kanjo_cli_kit::parse::parse_listen;
use kanjo_cli_kit::say;
use kanjo_cli_kit::server::{AccessArgs, LimitArgs, bind_near, log_as_child, log_to_stderr};
use kanjo_cli_kit::shutdown::ShutdownSignal;
use kanjo_client::keys::{KeyFile, Passphrase};
use kanjo_custody::{Limits, parse_limit};
use kanjo_runtime::settings::ConfigArg;
use kanjo_wallets::directory::{ANY_CLIENT, Directory, KEY_NAME, KeyEntry, client_of};
use kanjo_wallets::{Config, Keyring, KeyringError, Server, StartError};
use serde_json::json;
use std::collections::BTreeMap;
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// How long the manager of a node waits for that of the node's previous run to end.
const PREDECESSOR_TIMEOUT: Duration = Duration::from_secs(45);

/// Commands of the Wallets Manager.
#[derive(Debug, Subcommand)]
pub enum WalletsManagerCommand {
    /// Set up a Wallets Manager: its key, user, treasury, quotas and credentials.
    Init(Box<init::InitArgs>),
    /// Serve the REST API.
    Serve(Box<ServeArgs>),
    /// Show the signing limits of the API clients, or change those of one.
    Limit(SigningLimitArgs),
    /// List the webhooks, or add, change or remove one.
    Webhook(Box<webhook::WebhookArgs>),
    /// Replace the key of the manager and of all its customers, while it serves.
    RotateKey(rotation::RotateKeyArgs),
    /// Show the manager's keys, and check on the ledger which customers have the newest one.
    #[command(after_help = "Example:\n  kanjo wallets-manager key-status --data ./manager\n\n\
        Needs no passphrase, and a credential with the scope read-all. The exit code is 1 if a\n\
        rotation is unfinished, or if someone else has replaced a customer's keys.")]
    KeyStatus(DataArg),
    /// Verify the hash chain of the audit log of signatures, and show its newest entries.
    #[command(after_help = "Example:\n  kanjo wallets-manager audit --data ./manager")]
    Audit {
        #[command(flatten)]
        data: DataArg,
        /// Number of entries to show.
        #[arg(long, value_name = "N", default_value_t = 20)]
        limit: usize,
        /// Read the log of 'rotate-key' instead of that of the server.
        #[arg(long)]
        rotation: bool,
    },
}

/// The directory that a command works on.
#[derive(Debug, Args)]
pub struct DataArg {
    /// Directory of the Wallets Manager.
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
}

impl DataArg {
    fn open(&self) -> CliResult<Directory> {
        Some(Directory::new(&self.data)).filter(Directory::exists).ok_or_else(|| {
            let data = self.data.display();
            CliError::new("no_manager", format!("{data} is not the directory of a Wallets Manager"))
                .hint(format!("create one: kanjo wallets-manager init --data {data} --ledger DIR"))
        })
    }
}

/// Options of `kanjo wallets-manager serve`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  \
    kanjo wallets-manager serve --data ./manager --passphrase-file secret.txt \\\n    \
    --node https://10.0.0.1:8480,https://10.0.0.2:8480\n\n\
    The credential for the nodes, by default node.key in --data, needs the scopes submit and\n\
    read-all. The passphrase unlocks the key file, or is the PIN of the token. Create the keys of\n\
    clients with 'kanjo api-key create'.")]
pub struct ServeArgs {
    #[command(flatten)]
    data: DataArg,
    /// Listen address; port 0 picks a free port. An address that other machines can reach needs
    /// TLS: see 'kanjo tls init'.
    #[arg(long, value_name = "ADDR", default_value = "127.0.0.1:8490", value_parser = parse_listen)]
    listen: SocketAddr,
    /// Use the node that runs in this directory on this machine, in place of --node and its
    /// credential.
    #[arg(long, value_name = "DIR")]
    ledger: Option<PathBuf>,
    /// If the default port is taken, use the next free one. For 'kanjo dev'.
    #[arg(long, hide = true)]
    or_next_port: bool,
    #[command(flatten)]
    access: AccessArgs,
    #[command(flatten)]
    limits: LimitArgs,
    #[command(flatten)]
    config: ConfigArg,
    /// Stop when standard input closes. For programs that run the manager as a child process.
    #[arg(long, hide = true)]
    stop_with_stdin: bool,
}

/// Options of `kanjo wallets-manager limit`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  \
    kanjo wallets-manager limit shop --data ./manager --payment-max JPY=5000 --daily-max JPY=900000\n\n\
    Payments, holds, refunds, top-ups and withdrawals all count. A limit that you do not name stays\n\
    as it is. The process of this directory applies the change at once, and the others within a\n\
    second. A daily limit holds for all processes together.")]
#[command(group = clap::ArgGroup::new("change").multiple(true).requires("client"))]
pub struct SigningLimitArgs {
    /// Name of the client's API key, or '*' for each client that has no limits of its own.
    #[arg(requires = "change")]
    client: Option<String>,
    #[command(flatten)]
    data: DataArg,
    /// Maximum amount per request; repeat for several tokens. Tokens that are not listed are
    /// refused.
    #[arg(long, value_name = "TOKEN=AMOUNT", value_parser = parse_limit, group = "change")]
    payment_max: Vec<(String, String)>,
    /// Maximum total per day (UTC); used like --payment-max.
    #[arg(long, value_name = "TOKEN=AMOUNT", value_parser = parse_limit, group = "change")]
    daily_max: Vec<(String, String)>,
    /// Remove the client's own limits.
    #[arg(long, group = "change", conflicts_with_all = ["payment_max", "daily_max"])]
    remove: bool,
    /// Exempt the client from all limits, also from those of '*'.
    #[arg(long, group = "change", conflicts_with_all = ["payment_max", "daily_max", "remove"])]
    unlimited: bool,
}

/// Runs `kanjo wallets-manager`.
pub fn wallets_manager(ctx: &Context, command: &WalletsManagerCommand) -> CliResult {
    match command {
        WalletsManagerCommand::Init(args) => init::init(ctx, args),
        WalletsManagerCommand::Serve(args) => serve(ctx, args),
        WalletsManagerCommand::Limit(args) => limit(ctx, args),
        WalletsManagerCommand::Webhook(args) => webhook::webhook(ctx, args),
        WalletsManagerCommand::RotateKey(args) => rotation::rotate_key(ctx, args),
        WalletsManagerCommand::KeyStatus(data) => rotation::key_status(ctx, &data.open()?),
        WalletsManagerCommand::Audit { data, limit, rotation } => {
            let directory = data.open()?;
            let log = if *rotation { directory.rotation_audit() } else { directory.audit() };
            credentials::audit(ctx, &log, *limit)
        }
    }
}

/// Returns a path as the settings keep it. One inside the directory is relative, so that the
/// directory can be copied.
fn relative_to(directory: &Directory, path: &Path) -> CliResult<PathBuf> {
    let absolute =
        |path: &Path| std::path::absolute(path).map_err(|error| CliError::file(path, error));
    let path = absolute(path)?;
    let base = absolute(directory.path())?;
    Ok(path.strip_prefix(base).unwrap_or(&path).to_owned())
}

fn require_encrypted(key: &KeyFile) -> CliResult {
    let refusal = || CliError::usage("a Wallets Manager does not keep an unencrypted key");
    key.is_encrypted().then_some(()).ok_or_else(refusal)
}

/// Returns the passphrase or PIN of the keys that have no file for it, if there are any.
fn passphrase(ctx: &Context, keys: &[KeyEntry]) -> CliResult<Option<Passphrase>> {
    match keys.iter().find(|key| key.passphrase_file.is_none()) {
        Some(KeyEntry { pkcs11: Some(uri), .. }) => Ok(ctx.pkcs11(uri)?.map(|(_, pin)| pin)),
        Some(_) => ctx.passphrase_for(KEY_NAME).map(Some),
        None => Ok(None),
    }
}

fn keyring_error(error: KeyringError) -> CliError {
    match error {
        KeyringError::Files(error) => error.into(),
        KeyringError::Key(error) => error.into(),
        KeyringError::WrongKey(..) => CliError::new("wrong_key", error),
        KeyringError::UsedKey(_) => {
            CliError::new("used_key", error).hint("generate another: kanjo key new --help")
        }
        KeyringError::TooManyKeys => CliError::new("too_many_keys", error),
    }
}

pub(crate) fn start_error(error: StartError) -> CliError {
    match error {
        StartError::Files(error) => error.into(),
        StartError::Node(error) => error.into(),
        StartError::Locked(_) | StartError::Io(_) => CliError::new("start", error),
    }
}

fn bind(args: &ServeArgs) -> CliResult<TcpListener> {
    let address = args.listen;
    let near = args.or_next_port.then(|| bind_near(address.port())).flatten();
    near.map_or_else(|| TcpListener::bind(address), Ok).map_err(|error| {
        CliError::new("start", format!("the Wallets Manager can't listen at {address}: {error}"))
            .hint("choose another address: --listen 127.0.0.1:0")
    })
}

fn serve(ctx: &Context, args: &ServeArgs) -> CliResult {
    let directory = args.data.open()?;
    let is_child = args.ledger.is_some() && args.stop_with_stdin;
    // The manager of a node that was killed still finishes its requests.
    let deadline = Instant::now() + PREDECESSOR_TIMEOUT;
    while is_child && directory.is_served()? && Instant::now() < deadline {
        std::thread::sleep(Duration::from_millis(100));
    }
    let limits = args.limits.limits()?;
    let passphrase = passphrase(ctx, &directory.settings()?.keys())?;
    let client = match &args.ledger {
        Some(ledger) => ctx.admin_client(Some(ledger))?,
        None => ctx.client_with_default_key(&directory.path().join(init::NODE_KEY_FILE))?,
    };
    let keyring = Keyring::open(directory, passphrase).map_err(keyring_error)?;
    let nodes = args.ledger.as_ref().map_or(ctx.node_url(), |_| client.url()).to_owned();
    let policy = kanjo_cli_kit::proven::policy()?;
    let access = args.access.config();
    match is_child {
        true => log_as_child(),
        false => log_to_stderr(),
    }
    let shutdown = ShutdownSignal::listen(args.stop_with_stdin)?;
    let config = Config { keyring, client, policy, access, limits };
    let server = Server::start(config, bind(args)?).map_err(start_error)?;
    let api = server.url();
    let user = server.user();
    if ctx.json {
        line(&json!({ "api": api, "user": user, "nodes": nodes }).to_string());
    } else {
        say!("Wallets Manager running on {}.", bold(&args.data.data.display().to_string()));
        say!("  API    {api}/v1, described at {api}/docs");
        say!("  user   {user}");
        say!("  nodes  {nodes}");
    }
    shutdown.wait();
    drop(server);
    if !ctx.json {
        say!("Stopped.");
    }
    Ok(())
}

fn limit(ctx: &Context, args: &SigningLimitArgs) -> CliResult {
    let directory = args.data.open()?;
    let settings = match args.client.as_deref().map(client_of) {
        None => directory.settings()?,
        Some(client) if args.remove => directory.update(|it| drop(it.limits.remove(client)))?,
        Some(client) => {
            // A mistyped name must not leave the real client without limits.
            let files = Files::open(&[directory.path().to_owned()], &[])?.files;
            let mut credentials = files.iter().flat_map(|(_, file)| file.all());
            if client != ANY_CLIENT && !credentials.any(|it| client_of(&it.name) == client) {
                note(&format!("warning: this directory has no API key named '{client}' yet"));
            }
            directory.update(|it| match args.unlimited {
                true => drop(it.limits.insert(client.to_owned(), Limits::default())),
                false => it.set_limits(client, &args.payment_max, &args.daily_max),
            })?
        }
    };
    ctx.output(&settings.limits, || {
        let text = |amounts: &BTreeMap<String, String>| {
            let amounts: Vec<String> =
                amounts.iter().map(|(of, max)| format!("{max} {of}")).collect();
            if amounts.is_empty() { "unlimited".to_owned() } else { amounts.join(", ") }
        };
        let mut table =
            Table::new(&["client", "per payment", "per day"].map(|it| (it, Align::Left)));
        let mut all = settings.limits.clone();
        all.entry(ANY_CLIENT.to_owned()).or_default();
        for (client, limits) in all {
            table.row([client, text(&limits.payment_max), text(&limits.daily_max)]);
        }
        table.print();
    })
}
