//! `kanjo gateway`: runs a proxy that serves the node API and routes submissions to the leader.

use crate::web::WebArgs;
use clap::Args;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::{bold, dim};
use kanjo_cli_kit::parse::parse_listen;
use kanjo_cli_kit::say;
use kanjo_cli_kit::server::{AccessArgs, LimitArgs, init_logging};
use kanjo_cli_kit::shutdown::ShutdownSignal;
use kanjo_gateway::{Config, GatewayHandle, StartError};
use kanjo_runtime::settings::ConfigArg;
use serde_json::json;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

/// Options of `kanjo gateway`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  \
    kanjo gateway --data ./bank/gateway --nodes https://10.0.0.1:8480,https://10.0.0.2:8480\n\n\
    Submissions go to the leader and are retried after a failover, taking effect exactly once.\n\
    Queries go to the nodes round-robin. The gateway holds no ledger data. It logs to\n\
    standard error: KANJO_LOG sets the level, and --json logs one JSON object per line. Ctrl-C\n\
    stops it.")]
pub struct GatewayArgs {
    /// Comma-separated API addresses of the cluster's nodes.
    #[arg(long, value_name = "URL,URL,…", value_delimiter = ',', required = true)]
    nodes: Vec<String>,
    /// Listen address; port 0 picks a free port.
    #[arg(long, value_name = "ADDR", default_value = "127.0.0.1:8470", value_parser = parse_listen)]
    listen: SocketAddr,
    /// Directory that 'kanjo cluster enroll' created: the gateway's key, credentials, certificate
    /// and logs. Without it, the gateway serves only a development ledger, on loopback.
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    #[command(flatten)]
    access: AccessArgs,
    #[command(flatten)]
    web: WebArgs,
    /// Timeout for one submission, in seconds. Clients should use a longer one.
    #[arg(long, value_name = "SECONDS", default_value_t = 30,
        value_parser = clap::value_parser!(u64).range(1..=3_600))]
    deadline: u64,
    #[command(flatten)]
    limits: LimitArgs,
    #[command(flatten)]
    config: ConfigArg,
    /// Stop when standard input closes. For programs that run the gateway as a child process.
    #[arg(long, hide = true)]
    stop_with_stdin: bool,
}

/// Runs `kanjo gateway`.
pub fn gateway(ctx: &Context, args: &GatewayArgs) -> CliResult {
    let mut config = Config::new(args.nodes.clone());
    if let Some(data) = &args.data {
        // A mistyped directory must not become a gateway without credentials.
        kanjo_cli_kit::credentials::server_dirs(data)?;
    }
    (config.listen, config.data) = (args.listen, args.data.clone());
    config.access = args.access.config();
    config.deadline = Duration::from_secs(args.deadline);
    config.limits = args.limits.limits()?;
    config.web = args.web.load()?;
    init_logging(ctx);
    let shutdown = ShutdownSignal::listen(args.stop_with_stdin)?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .thread_name("kanjo-gateway")
        .enable_all()
        .build()
        .map_err(|error| CliError::new("start", error))?;
    runtime.block_on(async {
        let gateway = kanjo_gateway::start(config).await.map_err(start_error)?;
        announce(ctx, args, &gateway);
        shutdown.requested().await;
        gateway.stop().await;
        CliResult::Ok(())
    })?;
    if !ctx.json {
        say!("Stopped.");
    }
    Ok(())
}

fn start_error(error: StartError) -> CliError {
    match error {
        StartError::Listen { .. } => {
            CliError::new("start", error).hint("choose another address: --listen 127.0.0.1:0")
        }
        StartError::Access(error) => error.into(),
        StartError::NoNodes | StartError::BadNode(_) => CliError::usage(error),
    }
}

fn announce(ctx: &Context, args: &GatewayArgs, gateway: &GatewayHandle) {
    let api = gateway.url();
    let address = gateway.address();
    if ctx.json {
        let json = json!({ "api": api, "address": address.to_string(), "nodes": args.nodes });
        kanjo_cli_kit::output::text::line(&json.to_string());
        return;
    }
    say!("Gateway to {} nodes.", bold(&args.nodes.len().to_string()));
    say!("  API  {api}");
    say!("{}", dim("Use it like a node: kanjo --node URL … . Ctrl-C stops it."));
}
