//! `kanjo sql serve`: runs a supervised SQL server by itself, for a node that runs elsewhere.

use clap::Args;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::files::read_genesis;
use kanjo_cli_kit::output::text::{bold, dim, line};
use kanjo_cli_kit::say;
use kanjo_cli_kit::server::log_to_stderr;
use kanjo_cli_kit::shutdown::ShutdownSignal;
use kanjo_cli_kit::sql::ServeArgs;
use kanjo_runtime::settings::ConfigArg;
use kanjo_types::Genesis;
use serde_json::json;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Interval at which a shutdown request is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Options of `kanjo sql serve`.
#[derive(Debug, Args)]
#[command(mut_arg("sql", |address| address.required(true)))]
#[command(after_help = "Example:\n  \
    kanjo sql serve --node https://10.0.0.1:8480 --tls-ca ca.crt --api-key-file reports.key \\\n    \
    --data ./reports --sql 127.0.0.1:5433\n\n\
    The key needs the scope 'replicate', and 'submit' for --sql-writes.\n\
    The server copies the node's current rows to --data, follows its final blocks, and is\n\
    restarted if it dies. It trusts that node. 'kanjo sql --sign-with' needs a node that was\n\
    itself started with --sql.")]
pub struct ServeCommand {
    /// Directory for login roles ('kanjo access'), the audit log and the copy of the rows. The
    /// first run stores the node's genesis there, and later runs refuse any other ledger.
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
    #[command(flatten)]
    options: ServeArgs,
    #[command(flatten)]
    config: ConfigArg,
    /// Stop when standard input closes. For programs that run the server as a child process.
    #[arg(long, hide = true)]
    stop_with_stdin: bool,
}

/// Runs `kanjo sql serve`.
pub fn serve(ctx: &Context, args: &ServeCommand) -> CliResult {
    log_to_stderr();
    let mut sql = args.options.listen(ctx, &args.data)?;
    let (client, node) = (ctx.client()?, ctx.node_url());
    // Fails on a witness, which has no rows.
    let chain = client.feed_tip()?.chain;
    // Fails without the scope `replicate`.
    client.feed_rows(u64::MAX)?;
    kanjo_auth::files::private_dir(&args.data)?;
    pin_genesis(&args.data, &client.genesis()?)?;
    let shutdown = ShutdownSignal::listen(args.stop_with_stdin)?;
    sql.follow(node, ctx.auth()?, chain)?;
    let url = sql.url().unwrap_or_default();
    if ctx.json {
        line(&json!({ "sql": url, "node": node, "chain": chain }).to_string());
    } else {
        say!("Serving SQL at {}.", bold(&url));
        say!("  node   {node}");
        say!("  chain  {chain}");
        say!("{}", dim("Ctrl-C stops it."));
    }
    while !shutdown.is_requested() {
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

/// Stores the genesis in `data`, or checks it against the one that is there.
fn pin_genesis(data: &Path, genesis: &Genesis) -> CliResult {
    let path = data.join("genesis.json");
    if !path.exists() {
        let json = serde_json::to_vec_pretty(genesis).map_err(std::io::Error::from);
        let written = json.and_then(|json| std::fs::write(&path, json));
        return written.map_err(|error| CliError::file(&path, error));
    }
    if read_genesis(&path)?.chain_id() == genesis.chain_id() {
        return Ok(());
    }
    let message = format!("the node serves another ledger than the one in {}", path.display());
    Err(CliError::new("wrong_chain", message).hint("check --node, or use another --data DIR"))
}
