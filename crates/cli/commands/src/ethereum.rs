//! The option that names an EVM chain's node, and the errors of Ethereum's JSON-RPC.

use clap::Args;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_ethereum::{EthereumClient, EthereumError};

/// The node of the foreign chain.
#[derive(Debug, Args)]
pub struct RpcArgs {
    /// JSON-RPC URL of the foreign chain's node [env: KANJO_FOREIGN_RPC].
    #[arg(long, value_name = "URL")]
    rpc: Option<String>,
}

impl RpcArgs {
    /// Returns a client of that node. Fails if its URL is missing or unsafe.
    pub fn client(&self) -> CliResult<EthereumClient> {
        let url = self.rpc.clone().or_else(|| std::env::var("KANJO_FOREIGN_RPC").ok());
        let missing =
            || CliError::usage("name the foreign chain's node with --rpc or KANJO_FOREIGN_RPC");
        EthereumClient::new(&url.ok_or_else(missing)?).map_err(ethereum_error)
    }
}

/// Converts the error of a JSON-RPC request to the error of a command.
pub fn ethereum_error(error: EthereumError) -> CliError {
    let plain = CliError::new(error.code(), &error);
    match error {
        EthereumError::Tls(error) => error.into(),
        EthereumError::Unreachable(_) => plain.hint("check --rpc"),
        EthereumError::Refused { .. }
        | EthereumError::Throttled(_)
        | EthereumError::Reverted(_)
        | EthereumError::NoContract(_) => plain,
    }
}
