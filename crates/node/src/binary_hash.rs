//! The hash of the running binary, for Proof of Integrity on a single-node ledger. In a cluster the
//! sentinel measures the binary from outside the process instead.

use kanjo_types::Hash;
use sha2::{Digest, Sha256};
use std::fs::File;
use std::io::Read;
use std::sync::OnceLock;

/// Returns the SHA-256 of this process's binary, or zeros if it cannot be read.
pub(crate) fn measurement() -> Hash {
    static MEASURED: OnceLock<Hash> = OnceLock::new();
    *MEASURED.get_or_init(|| measure().unwrap_or_default())
}

fn measure() -> std::io::Result<Hash> {
    let mut file = File::open("/proc/self/exe")?;
    let mut hasher = Sha256::new();
    let mut buffer = vec![0u8; 1 << 20];
    loop {
        let read = file.read(&mut buffer)?;
        let Some(part) = buffer.get(..read).filter(|part| !part.is_empty()) else { break };
        hasher.update(part);
    }
    Ok(Hash(hasher.finalize().into()))
}
