//! `kanjo terminal ring`: ring netting, in which one message passes through all banks (patent JP
//! 6971127).

use super::{call_terminal, load_arrangement, signed};
use clap::Args;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::{bold, dim, green};
use kanjo_cli_kit::say;
use kanjo_terminal::config::Arrangement;
use kanjo_terminal::control::{Request, Response};
use kanjo_terminal::rings::{RingRequest, RingStatus};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Timeout for a ring to complete. Terminals retry their connections for 30 seconds.
const RING_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Options of `kanjo terminal ring`.
#[derive(Debug, Args)]
pub struct RingArgs {
    /// Directory of the terminal.
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
    /// All banks of the arrangement, in ring order. Default: a random order that the banks generate
    /// jointly.
    #[arg(value_name = "BANK", conflicts_with_all = ["id", "next", "last", "begin"])]
    order: Vec<String>,
    /// Do not mask the amounts. Each bank then reveals its position, and those of earlier banks, to
    /// the next bank.
    #[arg(long)]
    plain: bool,
    /// Id of a ring in which each bank's successor is set manually. Use the same id at every bank.
    #[arg(long, value_name = "N", requires = "successor")]
    id: Option<u64>,
    /// With --id: the next bank in the ring.
    #[arg(long, value_name = "BANK", group = "successor", requires = "id")]
    next: Option<String>,
    /// With --id and --plain: this bank is the last one.
    #[arg(
        long,
        group = "successor",
        requires = "id",
        requires = "plain",
        conflicts_with = "begin"
    )]
    last: bool,
    /// With --id: this bank starts the ring. Run this command after those of all other banks.
    #[arg(long, requires = "id")]
    begin: bool,
}

/// Runs `kanjo terminal ring`.
pub fn ring(ctx: &Context, args: &RingArgs) -> CliResult {
    let (dir, is_masked) = (&args.data, !args.plain);
    let arrangement = load_arrangement(dir)?;
    let order = match args.id {
        None => RingRequest::Start { order: args.order.clone(), is_masked },
        Some(id) => {
            RingRequest::Manual { id, next: args.next.clone(), begins: args.begin, is_masked }
        }
    };
    let Response::Done(id) = call_terminal(dir, &arrangement, &Request::Ring(order))? else {
        return Err(CliError::new("terminal", "unexpected response from the terminal"));
    };
    if args.id.is_some() && !args.begin {
        return ctx.output(&serde_json::json!({ "ready": true }), || {
            say!("{} ready for the ring", green("✓"));
            say!("  {}", dim("The first bank starts it; see 'kanjo terminal status'."));
        });
    }
    let status = wait(dir, &arrangement, id)?;
    if let (None, Some(why)) = (&status.imbalance, &status.error) {
        return Err(CliError::new("ring", why)
            .hint("a ring needs all of its banks; start a new one when they are available"));
    }
    if status.imbalance.as_deref().is_some_and(|sum| sum != "0") {
        let message = format!(
            "positions add up to {} instead of 0",
            format_amount(status.imbalance.as_ref(), &arrangement)
        );
        return Err(CliError::new("ring", message).hint(
            "if an obligation was signed during the ring, run it again; otherwise two \
                banks have different records or one lied: compare their 'kanjo terminal \
                export' output pairwise",
        ));
    }
    ctx.output(&status, || print_ring_status(&status, &arrangement))
}

fn wait(dir: &Path, arrangement: &Arrangement, id: u64) -> CliResult<RingStatus> {
    let start = Instant::now();
    loop {
        let Response::Ring(status) = call_terminal(dir, arrangement, &Request::RingStatus)? else {
            return Err(CliError::new("terminal", "unexpected response from the terminal"));
        };
        let status = status.filter(|status| status.id == id);
        let status =
            status.ok_or_else(|| CliError::new("ring", "another ring has replaced this one"))?;
        match status {
            status if status.imbalance.is_some() || status.error.is_some() => return Ok(*status),
            status if start.elapsed() > RING_TIMEOUT => {
                let next = match &status.waits_for {
                    Some(bank) => {
                        format!("{bank} has not revealed its random bytes for the ring order")
                    }
                    None => "a bank is not responding or has no successor configured; the ring \
                        cannot identify which"
                        .to_owned(),
                };
                return Err(
                    CliError::new("ring", "the ring did not complete within a minute").hint(next)
                );
            }
            _ => std::thread::sleep(POLL_INTERVAL),
        }
    }
}

fn format_amount(amount: Option<&String>, arrangement: &Arrangement) -> String {
    let amount = amount.and_then(|amount| amount.parse::<i128>().ok()).unwrap_or_default();
    format!("{} {}", signed(amount, arrangement), arrangement.currency)
}

/// Prints this bank's view of a ring.
pub fn print_ring_status(status: &RingStatus, arrangement: &Arrangement) {
    let state = match (&status.imbalance, &status.error) {
        (Some(sum), _) if sum == "0" => "closed: all positions add up to 0".to_owned(),
        (Some(_), _) => {
            format!("positions add up to {}", format_amount(status.imbalance.as_ref(), arrangement))
        }
        (None, Some(why)) => why.clone(),
        (None, None) => "in progress".to_owned(),
    };
    say!("  ring {} {state}", bold(&status.id.to_string()));
    if !status.order.is_empty() {
        say!("    order  {}", status.order.join(" → "));
    }
    if status.is_masked {
        return say!("    {}", dim("The amounts were masked and have no meaning on their own."));
    }
    if status.received.is_some() {
        say!(
            "    got    {} from the previous bank",
            format_amount(status.received.as_ref(), arrangement)
        );
    }
    if status.sent.is_some() {
        say!("    pays   {} to the next bank", format_amount(status.sent.as_ref(), arrangement));
    }
}
