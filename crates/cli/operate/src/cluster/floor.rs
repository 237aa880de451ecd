//! `kanjo cluster floor`: changes the quorum floor.

use super::govern::{change_membership, proven_membership};
use clap::Args;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::governors::GovernArgs;
use kanjo_cli_kit::output::text::note;
use kanjo_types::membership::MembershipChange;
use kanjo_types::quorum::Quorum;

/// Options of `kanjo cluster floor`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  \
    kanjo cluster floor --signers 1 --executors 1 --reason \"power test on two sites\"\n  \
    kanjo cluster floor --restore --reason \"test finished\"\n\n\
    A floor below the default lets members leave or be ejected until that few remain. Their keys\n\
    can then forge proofs for ever, so verifiers refuse all later proofs unless they opt in or\n\
    trust a later header. 'kanjo cluster status' shows the current floor.")]
pub struct FloorArgs {
    /// Minimum number of signers of every block.
    // Not named `signers`, which would clash with the governors who sign.
    #[arg(long = "signers", value_name = "N")]
    #[arg(required_unless_present = "restore", requires = "executors")]
    count: Option<u16>,
    /// Minimum number of executors among them.
    #[arg(long, value_name = "N", requires = "count")]
    executors: Option<u16>,
    /// Return to the floor that the genesis defines.
    #[arg(long, conflicts_with_all = ["count", "executors"])]
    restore: bool,
    /// Reason for the change, recorded on the ledger.
    #[arg(long)]
    reason: String,
    #[command(flatten)]
    govern: GovernArgs,
}

/// Runs `kanjo cluster floor`.
pub fn run(ctx: &Context, args: &FloorArgs) -> CliResult {
    let floor = args.count.zip(args.executors);
    let floor = floor.map(|(signers, executors)| Quorum { signers, executors });
    let done = match floor {
        Some(floor) if !floor.is_valid_floor() => {
            return Err(CliError::usage("--executors must be from 1 to the number of --signers"));
        }
        Some(floor) => format!("The quorum floor is {floor}"),
        None => "The quorum floor follows the genesis".to_owned(),
    };
    let change = MembershipChange::SetFloor { floor, reason: args.reason.clone() };
    if let Some(floor) = floor {
        warn_if_lower(proven_membership(ctx)?.rules.floor, floor);
    }
    change_membership(ctx, change, &args.govern, &done)
}

fn warn_if_lower(current: Quorum, floor: Quorum) {
    if !floor.meets(current) {
        note(&format!(
            "warning: this lowers the quorum floor from {current} to {floor}. Once so few have \
                signed a block, their keys can forge proofs for ever, and verifiers refuse all \
                later proofs that fall below the genesis floor unless they opt in."
        ));
    }
}
