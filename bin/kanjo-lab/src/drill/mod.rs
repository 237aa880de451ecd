//! `kanjo drill`: failure, tampering and attack tests on a temporary ledger, with reports.

mod attack;
mod common;
mod recorder;
mod regions;
mod report;
mod sakura;
mod sakura_checkpoint;
mod sakura_setup;
mod schedule;
mod shards;
mod soak;
mod tamper;

use clap::Subcommand;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::CliResult;

/// Run load, failure and attack tests on a temporary cluster and check the results.
#[derive(Debug, Subcommand)]
pub enum DrillCommand {
    /// Repeat the 2016 e-money experiment of Sakura Internet and Tech Bureau, with node failures.
    #[command(after_help = "Example:\n  kanjo drill sakura --accounts 108000 --duration 60s\n  \
        kanjo drill sakura --only spread --data ./drill --report sakura.md\n  \
        kanjo drill sakura --only one --unpaced --report killed.md\n\n\
        Starts three nodes. N accounts hold 1 … N, and each pays its whole balance, signed with\n\
        its own key. The first pass spreads payments over all nodes; the second, on a new cluster\n\
        with a witness, sends them to one. Midway, two of the three nodes go offline (stopped\n\
        gracefully in the first pass, killed in the second) and then recover. After each pass the\n\
        total received must equal 1 + 2 + … + N, all nodes must have the same state, and the\n\
        whole ledger is verified. By default it has the size and the pace of the original, and\n\
        the payments of each pass take an hour. With --data, the same command resumes a drill\n\
        that was interrupted.")]
    Sakura(sakura::SakuraArgs),
    /// Cut off each of two regions and a witness site in turn, under load and with network delay.
    #[command(after_help = regions::HELP)]
    Regions(regions::RegionsArgs),
    /// Split and join the chain of a sharded cluster, then add and kill nodes under load.
    #[command(after_help = shards::HELP)]
    Shards(shards::ShardsArgs),
    /// Run all features at once on three nodes, under kills, partitions and bit flips.
    #[command(after_help = soak::HELP)]
    Soak(soak::SoakArgs),
    /// Test tamper detection by modifying every kind of byte in a stopped node's data and in
    /// proofs.
    #[command(after_help = tamper::HELP)]
    Tamper(tamper::TamperArgs),
    /// Attack a cluster under honest load (forgery, replay, equivocation, floods) and measure the
    /// impact.
    #[command(after_help = attack::HELP)]
    Attack(attack::AttackArgs),
}

/// Runs `kanjo drill`.
pub fn run(ctx: &Context, command: &DrillCommand) -> CliResult {
    match command {
        DrillCommand::Sakura(args) => sakura::run(ctx, args),
        DrillCommand::Regions(args) => regions::run(ctx, args),
        DrillCommand::Shards(args) => shards::run(ctx, args),
        DrillCommand::Soak(args) => soak::run(ctx, args),
        DrillCommand::Tamper(args) => tamper::run(ctx, args),
        DrillCommand::Attack(args) => attack::run(ctx, args),
    }
}
