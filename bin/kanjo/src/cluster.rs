//! `kanjo cluster`: creates, inspects, compares and reconfigures clusters.

use clap::Subcommand;
use kanjo_cli_devnet::cluster_dev::DevArgs;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::CliResult;
use kanjo_cli_operate::cluster::{compare, enroll, floor, govern, init, recover, replace, status};
use kanjo_cli_operate::disaster;

/// Cluster commands.
#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Run a complete cluster on this machine, with each node and sentinel in its own process.
    Dev(DevArgs),
    /// Create the genesis and node directories of a new cluster, without starting it.
    Init(init::InitArgs),
    /// Found a new cluster, once all of its members are running. Needed exactly once.
    Found(recover::FoundArgs),
    /// Let a wiped or restored member continue although too few intact members remain. Can lose
    /// acknowledged payments.
    Recover(recover::RecoverArgs),
    /// Continue from one survivor after a majority of the members is lost for good. Governors sign.
    #[command(subcommand)]
    Disaster(disaster::DisasterCommand),
    /// Show members, leader, heights, lag, roles, integrity and suspected faults, as seen by the
    /// node at --node.
    Status(status::StatusArgs),
    /// Compare the state of all nodes at one height, table by table.
    Compare(compare::CompareArgs),
    /// Prepare the directory of a gateway or a joining node: its key, credentials and certificate.
    Enroll(enroll::EnrollArgs),
    /// Admit a node, given its certificate.
    Add(govern::AddArgs),
    /// Remove a node permanently.
    Remove(govern::RemoveArgs),
    /// Remove a node and admit its successor, for example after its disk and its keys were lost.
    Replace(replace::ReplaceArgs),
    /// Readmit a quarantined node.
    Readmit(govern::MemberArgs),
    /// Lower, raise or restore the quorum floor: the fewest signers that a block may have.
    Floor(floor::FloorArgs),
    /// Allow a binary, so that nodes running it may vote.
    Allow(govern::AllowArgs),
    /// Remove a binary from the allow list.
    Disallow(govern::DisallowArgs),
    /// Activate a protocol version that all members support: its formats and rules then apply.
    Activate(govern::ActivateArgs),
    /// Release the lock of an upgrade that was abandoned.
    Unlock(govern::UnlockArgs),
}

/// Runs `kanjo cluster`.
pub fn cluster(ctx: &Context, command: &ClusterCommand) -> CliResult {
    match command {
        ClusterCommand::Dev(args) => kanjo_cli_devnet::cluster_dev::run(ctx, args),
        ClusterCommand::Init(args) => init::run(ctx, args),
        ClusterCommand::Found(args) => recover::found(ctx, args),
        ClusterCommand::Recover(args) => recover::recover(ctx, args),
        ClusterCommand::Disaster(command) => disaster::run(ctx, command),
        ClusterCommand::Replace(args) => replace::replace(ctx, args),
        ClusterCommand::Status(args) => status::run(ctx, args),
        ClusterCommand::Compare(args) => compare::run(ctx, args),
        ClusterCommand::Enroll(args) => enroll::run(ctx, args),
        ClusterCommand::Add(args) => govern::add(ctx, args),
        ClusterCommand::Remove(args) => govern::remove(ctx, args),
        ClusterCommand::Readmit(args) => govern::readmit(ctx, args),
        ClusterCommand::Floor(args) => floor::run(ctx, args),
        ClusterCommand::Allow(args) => govern::allow(ctx, args),
        ClusterCommand::Disallow(args) => govern::disallow(ctx, args),
        ClusterCommand::Activate(args) => govern::activate(ctx, args),
        ClusterCommand::Unlock(args) => govern::unlock(ctx, args),
    }
}
