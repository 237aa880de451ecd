//! `kanjo dev`: runs a single-node development ledger on this machine.

use crate::demo::sample::{EMONEY, Sample};
use crate::home::with_development_home;
use clap::Args;
use kanjo_cli_kit::connect::admin_client;
use kanjo_cli_kit::context::{Context, NODE_DEFAULT};
use kanjo_cli_kit::error::CliResult;
use kanjo_cli_kit::external::Binary;
use kanjo_cli_kit::home::AddressBook;
use kanjo_cli_kit::output::text::{bold, dim, grouped, note};
use kanjo_cli_kit::say;
use kanjo_cli_kit::server::log_to_stderr;
use kanjo_cli_kit::shutdown::ShutdownSignal;
use kanjo_cli_kit::sql::{DevServeArgs, Sql};
use kanjo_cli_operate::crypto::CryptoArgs;
use kanjo_cli_operate::init::{development_plan, save_genesis_names};
use kanjo_cli_operate::node::wallets::{Wallets, WalletsArgs};
use kanjo_cli_operate::node::{ListenArgs, abandon_start, run_until_shutdown, start, wait_while};
use kanjo_cli_operate::sign_up::development_sponsor;
use kanjo_cli_operate::split::SplitArgs;
use kanjo_cli_operate::web::{WebApp, browser_url};
use kanjo_node::RunningNode;
use kanjo_runtime::origin::Origin;
use serde_json::json;
use std::path::{Path, PathBuf};

/// The downtime that needs no confirmation of the clock: a development ledger often rests for days.
const DOWNTIME_MAX_MS: u64 = 90 * 86_400_000;
/// The money in the treasury of a new ledger's Wallets Manager.
const TREASURY: &str = "JPY=1000000";

/// Options of `kanjo dev`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  kanjo dev\n  kanjo dev --sample\n\n\
    The first run creates a ledger with open registration and an unencrypted operator key. Later\n\
    runs resume it. Keys and names are stored in DIR/home, unless --home or KANJO_HOME is set.\n\
    Ctrl-C stops the node cleanly.")]
pub struct DevArgs {
    /// Data directory.
    #[arg(long, value_name = "DIR", default_value = "./kanjo-dev")]
    data: PathBuf,
    /// Fill the ledger with a small economy that keeps paying while the node runs.
    #[arg(long)]
    sample: bool,
    #[command(flatten)]
    listen: ListenArgs,
    #[command(flatten)]
    split: SplitArgs,
    #[command(flatten)]
    sql: DevServeArgs,
    #[command(flatten)]
    wallets: WalletsArgs,
    /// Do not start the Wallets Manager, which by default listens at 127.0.0.1:8490 or the next
    /// free port.
    #[arg(long, conflicts_with_all = ["wallets", "webhook"])]
    no_wallets: bool,
    #[command(flatten)]
    crypto: CryptoArgs,
}

/// Runs `kanjo dev`.
pub fn dev(ctx: &Context, args: &DevArgs) -> CliResult {
    let mut config = args.listen.config(&args.data, args.listen.listen)?;
    args.split.for_development().apply(&mut config);
    let mut sql = args.sql.listen(ctx, &args.data)?.of_single_node();
    let ctx = &with_development_home(ctx, &args.data);
    if sql.is_local() {
        sql.act_for(&ctx.home);
    }
    let is_new = !args.data.join("genesis.json").exists();
    if is_new {
        create(ctx, &args.data)?;
    }
    log_to_stderr();
    args.crypto.select()?;
    config.access.passkeys = true;
    config.sponsor = development_sponsor(ctx);
    config.downtime_max_ms = DOWNTIME_MAX_MS;
    config.sql_planner = sql.planner();
    let web = config.web.clone();
    let node = start(config, &mut sql)?;
    let start_clients = || {
        let wallets = start_wallets(ctx, args, is_new, (node.url(), &web))?;
        let sample = || Sample::start(ctx, admin_client(&args.data)?, node.chain());
        CliResult::Ok((wallets, args.sample.then(sample).transpose()?))
    };
    let (mut wallets, sample) = match start_clients() {
        Ok(clients) => clients,
        Err(error) => return Err(abandon_start(node, sql, error)),
    };
    // Install the signal handlers before announcing readiness, so that an immediate signal still
    // causes a clean shutdown.
    let shutdown = ShutdownSignal::listen(false)?;
    let book = ctx.home.book(node.chain())?;
    announce(ctx, args, &node, &sql, wallets.as_ref(), web.is_built(), &book, is_new);
    wait_while(&node, &shutdown, || wallets.as_mut().is_none_or(|it| it.check_running().is_ok()));
    drop(sample);
    run_until_shutdown(node, sql, wallets, &shutdown, |_| {})?;
    if !ctx.json {
        say!();
        say!("Stopped. Run 'kanjo dev' again to resume.");
    }
    Ok(())
}

/// Starts the Wallets Manager, unless it is disabled, or is neither built nor asked for, or the
/// home directory lacks the key with which to set it up.
fn start_wallets(
    ctx: &Context,
    args: &DevArgs,
    is_new: bool,
    console: (&str, &WebApp),
) -> CliResult<Option<Wallets>> {
    let is_asked_for = args.wallets.wallets.is_some() || args.wallets.webhook.is_some();
    if args.no_wallets {
        return Ok(None);
    } else if !is_asked_for && Binary::Services.path().is_err() {
        let advice = Origin::current().programs_advice();
        note(&format!("note: no Wallets Manager: to add it, {advice}, and restart"));
        return Ok(None);
    }
    let options = Vec::from_iter(is_new.then(|| format!("--fund={TREASURY}")));
    match args.wallets.start(ctx, &args.data, &options, console) {
        Err(error) if ["no_key", "passphrase_needed"].contains(&&*error.code) => {
            note(
                "note: no Wallets Manager: the home directory lacks the operator's unencrypted key",
            );
            Ok(None)
        }
        started => started.map(Some),
    }
}

fn create(ctx: &Context, data: &Path) -> CliResult {
    let genesis = development_plan(ctx, "Kanjo development ledger")?.create(data)?;
    save_genesis_names(ctx, &genesis)
}

fn announce(
    ctx: &Context,
    args: &DevArgs,
    node: &RunningNode,
    sql: &Sql,
    wallets: Option<&Wallets>,
    has_web: bool,
    book: &AddressBook,
    is_new: bool,
) {
    let api = node.url().to_owned();
    let origin = Origin::current();
    if ctx.json {
        let json = json!({
            "address": node.address().to_string(), "api": api, "chain": node.chain(),
            "height": node.height(), "data": args.data, "home": ctx.home.directory(),
            "web": has_web.then(|| browser_url(&api)), "sample": args.sample,
            "new": is_new, "sql": sql.url(),
            "sql_build_command": origin.build_command().filter(|_| sql.is_not_built()),
            "wallets": wallets.map(|it| &it.url),
            "wallets_key_file": wallets.map(|it| &it.key_file),
        });
        kanjo_cli_kit::output::text::line(&json.to_string());
        return;
    }
    let data = args.data.display();
    let state = if is_new {
        "new".to_owned()
    } else {
        format!("resumed at height {}", grouped(node.height()))
    };
    say!();
    say!("  {}  {}", bold("kanjo dev"), dim("one node on this machine, with data stored on disk"));
    say!();
    say!("  ledger    {data} ({state})");
    if has_web {
        say!("  browser   {}, for the explorer, console and wallet", bold(&browser_url(&api)));
    } else {
        say!("  browser   missing; to add it, {}, and restart", origin.web_advice());
    }
    say!("  API       {api}/v1, described at {api}/v1/openapi.json");
    say!("  Ethereum  {api}/v1/eth, the JSON-RPC URL for ethers, viem and Foundry");
    if let Some(Wallets { url, key_file, .. }) = wallets {
        let key_file = key_file.display();
        say!("  wallets   {url}/v1, described at {url}/docs; API key in {key_file}");
    }
    if let Some(url) = sql.url() {
        say!("  SQL       {url}, for psql and other clients");
    }
    if sql.is_not_built() {
        say!("  SQL       missing; to add it, {}, and restart", origin.programs_advice());
    }
    say!("  chain     {}", node.chain());
    say!("  operator  an unencrypted key in {}/keys", ctx.home.directory().display());
    if args.sample {
        say!("  sample    customers pay in {EMONEY}; its officers' keys are 'maker' and 'checker'");
    }
    say!();
    say!("  {}", bold("Try next, from this directory in another terminal"));
    say!();
    for (caption, command) in suggestions(ctx, args, &api, sql, book) {
        if !caption.is_empty() {
            say!("  {}", dim(&format!("# {caption}")));
        }
        say!("  {command}");
    }
    say!();
    say!("  {}", dim("Ctrl-C stops the node; the next 'kanjo dev' resumes the ledger."));
}

/// Returns example commands that can be pasted unchanged, each with a caption.
fn suggestions(
    ctx: &Context,
    args: &DevArgs,
    api: &str,
    sql: &Sql,
    book: &AddressBook,
) -> Vec<(String, String)> {
    let mut prefix = ctx.program_with_home();
    let program = ctx.program();
    if api != NODE_DEFAULT {
        prefix.push_str(&format!("--node {api} "));
    }
    let data = args.data.display();
    let mut list: Vec<(String, String)> = Vec::new();
    let mut add = |caption: &str, command: String| list.push((caption.to_owned(), command));
    if !book.wallets.contains_key("alice") {
        if !ctx.home.keys().path("alice").is_ok_and(|path| path.exists()) {
            add(
                "create a user with her own key and wallet",
                format!("{prefix}key new alice --no-passphrase"),
            );
        }
        add("", format!("{prefix}user create alice --key alice --with-wallet"));
    }
    add(
        "make a payment: it is signed locally and final when the command returns",
        format!("{prefix}pay operator alice 12.50 --token VSM"),
    );
    add("issue yen as the operator", format!("{prefix}token issue JPY alice 50000"));
    add("look at the results", format!("{prefix}wallet history alice --token VSM"));
    add("", format!("{prefix}block list"));
    if let Some(url) = sql.url() {
        let query = "SELECT symbol, count(*) AS wallets, max(amount) AS most FROM balances \
                        GROUP BY symbol";
        add("query all balances in SQL", format!("{program} sql --url {url} -c \"{query}\""));
    }
    add(
        "fetch a proof of her balance and verify it offline against the genesis",
        format!("{prefix}proof state alice VSM --out alice.proof"),
    );
    add("", format!("{program} proof check alice.proof --genesis {data}/genesis.json"));
    add(
        "after Ctrl-C: re-execute the whole ledger from its genesis",
        format!("{program} verify --data {data}"),
    );
    list
}
