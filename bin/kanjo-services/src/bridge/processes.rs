//! The long-running processes of a bridge: signers and relayers.

use super::{AccountArgs, bridge_error, connect, ethereum_key, find, ledger_adapter};
use crate::relay::account;
use clap::Args;
use kanjo_bridge::{
    Attester, EthereumAdapter, LedgerAdapter, Monitor, RELAYER_KEY_FILE, Relayer, RemoteSigner,
    Signer, anchor,
};
use kanjo_cli_commands::ethereum::RpcArgs;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::files::read_genesis;
use kanjo_cli_kit::output::text::{bold, dim, line, parse_duration};
use kanjo_cli_kit::parse::parse_listen;
use kanjo_cli_kit::say;
use kanjo_cli_kit::server::{AccessArgs, init_logging};
use kanjo_cli_kit::shutdown::ShutdownSignal;
use kanjo_client::{ApiKey, ClientAuth};
use kanjo_runtime::settings::ConfigArg;
use kanjo_types::bridge::BridgeDirection::{Inbound, Outbound};
use serde_json::{Value, json};
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The pause after a relayer found nothing to do, or failed.
const IDLE_PAUSE: Duration = Duration::from_secs(1);

fn bind(address: SocketAddr) -> CliResult<(TcpListener, SocketAddr)> {
    let bound = TcpListener::bind(address).and_then(|it| it.local_addr().map(|at| (it, at)));
    bound.map_err(|error| {
        let error = CliError::new("start", format!("cannot listen at {address}: {error}"));
        error.hint("choose another address with --listen")
    })
}

/// Announces a process, and returns when it is asked to stop.
fn run_until_stopped(ctx: &Context, with_stdin: bool, json: &Value, lines: &[String]) -> CliResult {
    let shutdown = ShutdownSignal::listen(with_stdin)?;
    if ctx.json {
        line(&json.to_string());
    } else {
        lines.iter().for_each(|text| line(text));
        say!("{}", dim("Ctrl-C stops it."));
    }
    shutdown.wait();
    Ok(())
}

/// Options of `kanjo bridge sign`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  \
    kanjo bridge sign ethereum --key signer --genesis genesis.json --data ./signer --rpc URL\n\n\
    The signer believes the node at --rpc, so that must be your own. Its credential for the ledger\n\
    needs the scope read-all. Give DIR/relayer.key to the relayers.")]
pub struct SignArgs {
    /// The bridge.
    bridge: String,
    /// The signer's secp256k1 key, by name or path. It needs no money.
    #[arg(long, value_name = "KEY")]
    key: String,
    /// The ledger's genesis file, against which everything from the ledger is verified.
    #[arg(long, value_name = "FILE")]
    genesis: PathBuf,
    /// Directory for the relayers' credentials and the access log; created if it does not exist.
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
    /// Listen address. One that other machines can reach needs TLS: see 'kanjo tls init'.
    #[arg(long, value_name = "ADDR", default_value = "127.0.0.1:8530", value_parser = parse_listen)]
    listen: SocketAddr,
    #[command(flatten)]
    config: ConfigArg,
    /// Stop when standard input closes. For programs that run it as a child process.
    #[arg(long, hide = true)]
    stop_with_stdin: bool,
    #[command(flatten)]
    rpc: RpcArgs,
    #[command(flatten)]
    access: AccessArgs,
}

pub(super) fn sign(ctx: &Context, args: &SignArgs) -> CliResult {
    let key = ethereum_key(ctx, &args.key)?;
    let genesis = read_genesis(&args.genesis)?;
    let ledger =
        LedgerAdapter::new(ctx.client()?, genesis, kanjo_cli_kit::proven::policy()?, &args.bridge);
    let address = key.address();
    let domain = ledger.domain().map_err(bridge_error)?;
    let foreign = EthereumAdapter::connect(args.rpc.client()?, domain);
    let foreign = Arc::new(foreign.and_then(EthereumAdapter::check_history).map_err(bridge_error)?);
    init_logging(ctx);
    if !ledger.bridge().map_err(bridge_error)?.signers.addresses.contains(&address) {
        tracing::warn!(%address, "the ledger does not trust this signer yet");
    }
    let signer = Signer { key, domain, ledger: Arc::new(ledger), foreign };
    let server = signer
        .serve(&args.data, &args.access.config(), bind(args.listen)?.0)
        .map_err(bridge_error)?;
    let api = server.url();
    let key_file = args.data.join(RELAYER_KEY_FILE);
    let lines = [
        format!("Signing for {} as {address}.", bold(&args.bridge)),
        format!("  Relayers add  --signer {api}={}", key_file.display()),
    ];
    let json = json!({ "api": api, "address": address, "key_file": key_file });
    run_until_stopped(ctx, args.stop_with_stdin, &json, &lines)
}

/// Options of `kanjo bridge relay`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  \
    kanjo bridge relay ethereum --as relayer --foreign-key gas --rpc URL \\\n    \
    --signer https://a.example:8530=a.key --signer https://b.example:8530=b.key\n\n\
    It keeps no state, and several can run, each with a --foreign-key that nothing else uses. Its\n\
    credential for the ledger needs the scopes submit and read-all.")]
pub struct RelayArgs {
    /// The bridge.
    bridge: String,
    /// A signer's URL and the file with its API key. Repeat it for each signer.
    #[arg(long = "signer", value_name = "URL=FILE", required = true)]
    signers: Vec<String>,
    /// The certificate authorities of the signers, if the system does not know them.
    #[arg(long, value_name = "FILE")]
    signer_ca: Option<PathBuf>,
    /// The user who submits to the ledger. It needs no money and no role.
    #[arg(long = "as", value_name = "USER")]
    user: String,
    /// That user's key, by name or path. By default it is looked up in the home directory.
    #[arg(long, value_name = "KEY")]
    key: Option<String>,
    /// How often to anchor each chain's newest final block on the other.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, default_value = "1h")]
    anchor_every: Duration,
    /// Serve /metrics and /health/ready at this address, without authentication.
    #[arg(long, value_name = "ADDR", default_value = "127.0.0.1:0", value_parser = parse_listen)]
    listen: SocketAddr,
    #[command(flatten)]
    config: ConfigArg,
    /// Stop when standard input closes. For programs that run it as a child process.
    #[arg(long, hide = true)]
    stop_with_stdin: bool,
    #[command(flatten)]
    account: AccountArgs,
}

impl RelayArgs {
    fn signer(&self, text: &str) -> CliResult<Arc<dyn Attester>> {
        let usage = || CliError::usage("--signer takes URL=FILE, as 'kanjo bridge sign' prints it");
        let (url, file) = text.split_once('=').ok_or_else(usage)?;
        let api_key = Some(ApiKey::read(Path::new(file))?);
        let ca = self.signer_ca.clone();
        Ok(Arc::new(
            RemoteSigner::new(url, &ClientAuth { api_key, ca, ..ClientAuth::default() })
                .map_err(bridge_error)?,
        ))
    }
}

/// Runs `step` until the process ends, which is safe at any point. The step is told whether an
/// anchor is due, and returns the number of items relayed and whether it anchored.
fn repeat(every: Duration, step: impl Fn(bool) -> (Option<usize>, bool) + Send + 'static) {
    std::thread::spawn(move || {
        let mut anchored: Option<Instant> = None;
        loop {
            let (items, has_anchored) = step(anchored.is_none_or(|at| at.elapsed() >= every));
            anchored = has_anchored.then(Instant::now).or(anchored);
            if items.unwrap_or(0) == 0 {
                std::thread::sleep(IDLE_PAUSE);
            }
        }
    });
}

pub(super) fn relay(ctx: &Context, args: &RelayArgs) -> CliResult {
    let signers = args.signers.iter().map(|text| args.signer(text)).collect::<CliResult<_>>()?;
    let (session, bridge) = find(ctx, &args.bridge)?;
    let ledger = ledger_adapter(&session, &bridge.name)?;
    let foreign = connect(&args.account.rpc, &session, &bridge)?;
    let foreign = foreign.check_history().map_err(bridge_error)?;
    let account = account(ctx, session, &args.user, args.key.as_deref(), &args.user)?;
    let ledger = Arc::new(ledger.with_relayer(account.user, account.key));
    let foreign = Arc::new(foreign.with_relayer(ethereum_key(ctx, &args.account.foreign_key)?));
    let domain = ledger.domain().map_err(bridge_error)?;
    let relayer =
        Arc::new(Relayer { domain, ledger: ledger.clone(), foreign: foreign.clone(), signers });
    init_logging(ctx);
    let monitor = Monitor::default();
    let (listener, address) = bind(args.listen)?;
    let _server = monitor.serve(listener).map_err(bridge_error)?;
    let inbound = (relayer.clone(), monitor.clone());
    repeat(args.anchor_every, move |is_due| {
        let items = inbound.1.record("inbound", inbound.0.relay(Inbound, is_due));
        (items, is_due && items.is_some())
    });
    repeat(args.anchor_every, move |is_due| {
        let items = monitor.record("outbound", relayer.relay(Outbound, false));
        let publish = || anchor::publish(&relayer, &ledger, &foreign).map(|_| 0);
        (items, is_due && monitor.record("anchor", publish()).is_some())
    });
    let api = format!("http://{address}");
    let lines =
        [format!("Relaying over {}.", bold(&bridge.name)), format!("  Status  {api}/health/ready")];
    run_until_stopped(ctx, args.stop_with_stdin, &json!({ "api": api }), &lines)
}
