//! Options for sub-chains.

use clap::Args;
use kanjo_node::Config;
use kanjo_types::sub_chain::SUB_CHAINS_MAX;

/// A development ledger splits early and on any machine, so that a small load shows it.
const DEVELOPMENT: SplitArgs = SplitArgs { sub_chains: Some(4), split_rate: Some(500) };

/// Options that decide when the chain splits.
#[derive(Debug, Clone, Copy, Args)]
pub struct SplitArgs {
    /// Split the chain into at most this many sub-chains under load; 1 never splits (default: one
    /// per two cores, or 4 in a development ledger).
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=SUB_CHAINS_MAX as i64))]
    sub_chains: Option<u8>,
    /// Split a chain or sub-chain above this many payments per second (default: 50000, or 500 in a
    /// development ledger).
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    split_rate: Option<u64>,
}

impl SplitArgs {
    /// Fills in the defaults of a development ledger.
    pub fn for_development(self) -> Self {
        Self {
            sub_chains: self.sub_chains.or(DEVELOPMENT.sub_chains),
            split_rate: self.split_rate.or(DEVELOPMENT.split_rate),
        }
    }

    /// Applies the options that were given.
    pub fn apply(self, config: &mut Config) {
        config.sub_chains_max = self.sub_chains.map_or(config.sub_chains_max, usize::from);
        config.split_rate = self.split_rate.unwrap_or(config.split_rate);
    }

    /// Returns the same options for a child process.
    pub fn options(self) -> impl Iterator<Item = String> {
        let count = self.sub_chains.map(|count| format!("--sub-chains={count}"));
        count.into_iter().chain(self.split_rate.map(|rate| format!("--split-rate={rate}")))
    }
}
