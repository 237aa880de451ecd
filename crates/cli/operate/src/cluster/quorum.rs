//! Quorum rules: the options that set them in a genesis, and warnings about fragile memberships.

use clap::{Args, ValueEnum};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::note;
use kanjo_cli_kit::quorum::count;
use kanjo_ledger::ops::governance::membership::forecast;
use kanjo_types::Membership;
use kanjo_types::membership::{MemberKind, MembershipChange};
use kanjo_types::quorum::{FinalityMode, Quorum, QuorumRules};

#[derive(Debug, Clone, Copy, ValueEnum)]
enum FinalityArg {
    /// A majority signs each block. Safe as long as no vote key signs twice.
    Majority,
    /// More than two thirds of the executors sign each block. Safe even if f of 3f+1 keys are
    /// stolen.
    Byzantine,
}

/// Options that set the quorum rules of a new cluster.
#[derive(Debug, Args)]
pub struct QuorumArgs {
    /// Finality mode: the quorum that certifies a block; it cannot be changed. Default: majority.
    #[arg(long, value_name = "MODE")]
    finality: Option<FinalityArg>,
    /// Quorum floor: the minimum number of signers of every block. Default: what the finality mode
    /// needs of all members, growing with the cluster.
    #[arg(long, value_name = "N", requires = "floor_executors")]
    floor_signers: Option<u16>,
    /// The minimum number of executors among those signers.
    #[arg(long, value_name = "N", requires = "floor_signers")]
    floor_executors: Option<u16>,
    /// Shard the history: keep each old block on this many members instead of on all. It must be at
    /// least half of them, and cannot be changed later.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(2..))]
    pub copies: Option<u16>,
}

impl QuorumArgs {
    /// Returns the finality mode.
    pub fn finality(&self) -> FinalityMode {
        match self.finality {
            None | Some(FinalityArg::Majority) => FinalityMode::Majority,
            Some(FinalityArg::Byzantine) => FinalityMode::Byzantine,
        }
    }

    /// Returns the floor, if one was given.
    pub fn floor(&self) -> Option<Quorum> {
        Some(Quorum { signers: self.floor_signers?, executors: self.floor_executors? })
    }

    /// Checks that the options that were given agree with the genesis of an existing cluster.
    pub fn check_unchanged(&self, genesis: QuorumRules) -> CliResult {
        if (self.finality.is_none() || self.finality() == genesis.finality)
            && self.floor().is_none_or(|floor| floor == genesis.floor)
        {
            return Ok(());
        }
        let what = format!("this cluster was created with {}", rules_text(genesis));
        Err(CliError::usage(what).hint("omit these options, or create a new cluster with --dir"))
    }
}

/// Describes the finality mode and the floor.
pub fn rules_text(rules: QuorumRules) -> String {
    let fixed = if rules.base.is_none() { "fixed " } else { "" };
    format!("{} finality and a {fixed}floor of {}", rules.finality.name(), rules.floor)
}

/// Checks a floor for members of these kinds, so that a bad one fails before any key is created.
pub fn check_genesis_floor(
    finality: FinalityMode,
    floor: Option<Quorum>,
    kinds: impl Iterator<Item = MemberKind>,
) -> CliResult {
    let size = count(kinds);
    let is_valid =
        |floor| size.meets(floor) && QuorumRules::new(finality, floor, size).is_permitted();
    let Some(floor) = floor.filter(|floor| !is_valid(*floor)) else { return Ok(()) };
    let mode = finality.name();
    let default = finality.default_floor(size);
    Err(CliError::usage(format!(
        "a floor of {floor} is not possible for {size} under {mode} finality"
    ))
    .hint(format!("omit it to get the default, {default}")))
}

/// Warns about a genesis that protects less than its reader may expect.
pub fn warn_about(genesis: &Membership) {
    if genesis.rules.base.is_none() {
        let floor = genesis.rules.floor;
        note(&format!("warning: with this floor, {floor} may come to be enough to forge proofs"));
    }
    if genesis.rules.finality == FinalityMode::Byzantine && genesis.size().executors < 4 {
        note("warning: with fewer than 4 executors, byzantine finality needs all of them to sign");
    }
}

/// Warns if too few governors of a genesis could sign a disaster recovery, and returns whether
/// enough could. Only their keys in the genesis count, so this cannot be corrected later.
pub fn check_disaster_recovery(genesis: &kanjo_types::Genesis) -> bool {
    let governors = kanjo_types::governors::Governors::of(genesis);
    let able = governors.signers(|_| true).signed_by.len();
    let needed =
        governors.threshold().max(Membership::from_genesis(genesis).rules.floor.signers.into());
    if able < needed {
        note(&format!(
            "WARNING: DISASTER RECOVERY WILL NOT WORK for this ledger, and that cannot be changed later.\n  \
             After the loss of a majority, {needed} governors with Ed25519 keys must sign, or verifiers\n  \
             refuse all later proofs. This genesis has {able}. For production, create it again with\n  \
             one --operator KEY for each governor."
        ));
    }
    able >= needed
}

/// Warns if removing a member lowers the floor, or leaves no voter to spare.
pub fn warn_about_removal(membership: &Membership, removal: &MembershipChange) {
    let Some(next) = forecast(membership, [removal], membership.rules) else { return };
    let (before, after) = (membership.rules.floor, next.rules.floor);
    if after != before {
        note(&format!("warning: this removal lowers the quorum floor from {before} to {after}"));
    }
    if next.count_voters(|_| true).signers == after.signers {
        note(&format!("warning: the floor of {after} will need every remaining voter"));
    }
}
