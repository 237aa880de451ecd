//! `kanjo node confirm-clock`: confirms a node's system clock after a jump or a long downtime.

use clap::Args;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::{parse_time, utc};
use kanjo_cli_kit::say;
use std::path::PathBuf;

/// Options of `kanjo node confirm-clock`.
#[derive(Debug, Args)]
#[command(
    after_help = "Example:\n  kanjo node confirm-clock --data ./bank 2027-03-01T09:30:00Z\n\n\
    A node ignores a jump of its system clock until it is confirmed. Read the time from an\n\
    independent source, not from that machine: everything due by then is paid at once, and the\n\
    ledger's time can never go back. In a cluster, confirm it on one member; the system clocks of\n\
    a majority must agree."
)]
pub struct ConfirmClockArgs {
    /// The current time in UTC, to within five minutes.
    #[arg(value_name = "TIME", value_parser = parse_time)]
    time: u64,
    /// Data directory of the node, whose local admin key is used. Without it, the request goes to
    /// --node with your own credential.
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
}

/// Runs `kanjo node confirm-clock`.
pub fn confirm(ctx: &Context, args: &ConfirmClockArgs) -> CliResult {
    let clock = ctx.admin_client(args.data.as_deref())?.confirm_clock(args.time)?;
    if clock.time_ms != clock.system_time_ms {
        let what = "the system clocks of a majority do not agree with this node's";
        return Err(CliError::new("clock_mismatch", what)
            .hint("correct the members' clocks; the confirmation stands for one minute"));
    }
    ctx.output(&clock, || say!("The ledger clock is at {}.", utc(clock.time_ms)))
}
