//! `kanjo ledgers relay`: one relayer for each pair of ledgers.

use super::{Peer, RELAYER};
use crate::relay::{account, start_error};
use clap::Args;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::CliResult;
use kanjo_cli_kit::output::text::{self, dim, parse_duration};
use kanjo_cli_kit::say;
use kanjo_cli_kit::server::init_logging;
use kanjo_cli_kit::shutdown::ShutdownSignal;
use kanjo_relay::{Account, Config, Relayer};
use kanjo_runtime::settings::ConfigArg;
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

/// Interval at which it looks for new ledgers, and tries a pair again that did not start.
const SURVEY_INTERVAL: Duration = Duration::from_secs(1);

/// Options of `kanjo ledgers relay`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  kanjo ledgers relay\n\n\
    It keeps no state, and nobody need trust it. Run a second one with --standby, so that payments\n\
    go on if the first stops. Its home directory needs only the connections, the names and the key\n\
    'relayer' that 'kanjo ledgers add' has left.")]
pub struct RelayArgs {
    /// Leave new work to other relayers for this long, such as 2s. Otherwise both do all of it.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    standby: Option<Duration>,
    #[command(flatten)]
    config: ConfigArg,
    /// Stop when standard input closes. For programs that run this as a child process.
    #[arg(long, hide = true)]
    stop_with_stdin: bool,
}

/// A ledger; the home is `None`.
type End = Option<Peer>;

/// Each pair's relayer, or why it has not started.
type Pairs = BTreeMap<[End; 2], Result<Relayer, String>>;

fn account_on(ctx: &Context, end: &End) -> CliResult<Account> {
    let client = end.as_ref().map_or_else(|| ctx.client(), |peer| peer.client(ctx))?;
    account(ctx, ctx.session_of(client, None)?, RELAYER, None, RELAYER)
}

/// Starts the relayers that are missing. One that runs retries every failure itself.
fn survey(ctx: &Context, standby: Duration, ends: &[End], pairs: &mut Pairs) {
    for (position, one) in ends.iter().enumerate() {
        for other in ends.iter().skip(position + 1) {
            let pair = [one.clone(), other.clone()];
            if pairs.get(&pair).is_some_and(Result::is_ok) {
                continue;
            }
            let accounts = account_on(ctx, one).and_then(|it| Ok([it, account_on(ctx, other)?]));
            let start = |accounts| {
                Relayer::start(Config { accounts, listen: None, standby }).map_err(start_error)
            };
            let started = accounts.and_then(start).map_err(|error| error.message);
            let [one, other] = pair.each_ref().map(|it| it.as_ref().map_or("home", |it| &it.name));
            match (&started, pairs.get(&pair)) {
                (Ok(_), _) => tracing::info!("relaying between {one} and {other}"),
                (Err(new), Some(Err(old))) if new == old => {}
                (Err(error), _) => {
                    tracing::warn!("cannot relay between {one} and {other} yet: {error}")
                }
            }
            pairs.insert(pair, started);
        }
    }
}

/// Runs `kanjo ledgers relay`.
pub(super) fn relay(ctx: &Context, args: &RelayArgs) -> CliResult {
    let home = ctx.client()?;
    let ends = |peers: Vec<Peer>| Vec::from_iter(peers.into_iter().map(Some).chain([None]));
    let peers = || home.channels(None).map(|list| Peer::all(&list.channels));
    // While the home is down, the others go on.
    let first = match (peers(), Peer::named(ctx)?) {
        (Err(error), named) if error.is_temporary() && !named.is_empty() => named,
        _ => kanjo_relay::patiently(peers)?,
    };
    let (standby, mut known, mut pairs) =
        (args.standby.unwrap_or_default(), ends(first), Pairs::new());
    init_logging(ctx);
    let shutdown = ShutdownSignal::listen(args.stop_with_stdin)?;
    survey(ctx, standby, &known, &mut pairs);
    if ctx.json {
        text::line(&json!({ "api": home.url(), "ledgers": known.len() }).to_string());
    } else {
        say!("Relaying between {} ledgers, and any that are added.", known.len());
        say!("  Status   {} ledgers status", ctx.program());
        say!("{}", dim("Ctrl-C stops it."));
    }
    let (stop, stopped) = mpsc::channel::<()>();
    std::thread::spawn(move || {
        shutdown.wait();
        drop(stop);
    });
    while stopped.recv_timeout(SURVEY_INTERVAL) == Err(RecvTimeoutError::Timeout) {
        known = peers().map_or(known, ends);
        survey(ctx, standby, &known, &mut pairs);
    }
    Ok(())
}
