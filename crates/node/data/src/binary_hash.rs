//! The hash of the running binary, for Proof of Integrity on a single-node ledger. In a cluster the
//! sentinel measures the binary from outside the process instead.

use kanjo_integrity::measure::hash_binary;
use kanjo_types::Hash;
use std::path::Path;
use std::sync::OnceLock;

/// Returns the configured hash, or else the SHA-256 of this process's binary, which is zeros if the
/// binary cannot be read.
pub fn measurement(configured: Option<Hash>) -> Hash {
    static MEASURED: OnceLock<Hash> = OnceLock::new();
    let measure = || hash_binary(Path::new("/proc/self/exe")).unwrap_or_default();
    configured.unwrap_or_else(|| *MEASURED.get_or_init(measure))
}
