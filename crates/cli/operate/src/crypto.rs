//! Selects a node's cryptography, and tests it before the node starts.

use clap::{Args, ValueEnum};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_types::{fast_path, self_test};

/// The environment variable behind `--crypto`, which also reaches the nodes of `cluster dev`.
const VARIABLE: &str = "KANJO_CRYPTO";

/// An implementation of Ed25519 verification and SHA-256. Both give the same results.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Implementation {
    /// Kanjo's batch code for this CPU's vector instructions, after a self-test.
    Simd,
    /// The ed25519-zebra and sha2 libraries only; several times slower.
    Library,
}

/// The option that selects the cryptography.
#[derive(Debug, Args)]
pub struct CryptoArgs {
    /// Implementation of signature verification and hashing [env: KANJO_CRYPTO; default: simd].
    #[arg(long, value_name = "IMPLEMENTATION")]
    crypto: Option<Implementation>,
}

impl CryptoArgs {
    /// Applies the selection to this process and runs the self-test.
    pub fn select(&self) -> CliResult {
        let from_env = || match std::env::var_os(VARIABLE).filter(|value| !value.is_empty()) {
            None => Ok(Implementation::Simd),
            Some(value) => Implementation::from_str(&value.to_string_lossy(), true).map_err(|_| {
                CliError::usage(format!("{VARIABLE} is {value:?}; it must be simd or library"))
            }),
        };
        if self.crypto.map_or_else(from_env, Ok)? == Implementation::Library {
            fast_path::use_library_cryptography();
            tracing::info!("SIMD cryptography is disabled; using the libraries");
        }
        self_test::run().map_err(|error| {
            CliError::new("self_test_failed", error)
                .hint("start the node with --crypto library, and please report the CPU model")
        })
    }
}
