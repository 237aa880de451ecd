//! The hash of the running binary, for Proof of Integrity on a single-node ledger. In a cluster the
//! sentinel measures the binary from outside the process instead.

use kanjo_sentinel::measure::hash_binary;
use kanjo_types::Hash;
use std::path::Path;
use std::sync::OnceLock;

/// Returns the SHA-256 of this process's binary, or zeros if it cannot be read.
pub(crate) fn measurement() -> Hash {
    static MEASURED: OnceLock<Hash> = OnceLock::new();
    *MEASURED.get_or_init(|| hash_binary(Path::new("/proc/self/exe")).unwrap_or_default())
}
