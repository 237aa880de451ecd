//! `kanjo drill`: exercises on a cluster of its own, with a report.

mod attack;
mod ending;
mod plot;
mod report;
mod sakura;
mod schedule;
mod tamper;
mod watch;

use crate::context::Context;
use crate::fail::Done;
use clap::Subcommand;

/// Exercises on a cluster of its own: load, failures, and whether everything is still right.
#[derive(Debug, Subcommand)]
pub enum DrillCommand {
    /// The e-money experiment of Sakura Internet and Tech Bureau (2016), with its failures.
    #[command(after_help = "Example:\n  kanjo drill sakura --accounts 108000 --duration 60s\n  \
        kanjo drill sakura --report docs/reports/sakura.md\n  \
        kanjo drill sakura --only one --unpaced --report killed.md\n\n\
        Starts three nodes and a witness. N accounts hold 1 … N; each pays its whole balance, signed\n\
        by its own key: first spread over all nodes, then, on a new cluster, all to one. In the middle two\n\
        of the three nodes are stopped, the first time as planned, the second time killed, and come\n\
        back. Each time what was received must be 1 + 2 + … + N, all nodes must hold the same, and\n\
        the whole ledger is verified. At full size: 90 minutes on two cores, and 67 GiB of disk.")]
    Sakura(sakura::SakuraArgs),
    /// Change every kind of byte in a stopped node's data and in a proof, and see what notices.
    #[command(after_help = tamper::HELP)]
    Tamper(tamper::TamperArgs),
    /// Attack a cluster under honest load: forge, replay, equivocate, flood, and see what it costs.
    #[command(after_help = attack::HELP)]
    Attack(attack::AttackArgs),
}

/// Runs `kanjo drill`.
pub fn run(ctx: &Context, command: &DrillCommand) -> Done {
    match command {
        DrillCommand::Sakura(args) => sakura::run(ctx, args),
        DrillCommand::Tamper(args) => tamper::run(ctx, args),
        DrillCommand::Attack(args) => attack::run(ctx, args),
    }
}
