//! The audit of blocks that arrive one by one, from a source that is not trusted.

use super::{Auditor, Finding, Workspace, finding_for};
use kanjo_proof::Subtrees as _;
use kanjo_proof::light_client::LightClient;
use kanjo_types::stored::{Block, decode_block};
use kanjo_types::{Genesis, fast_path};

/// Verifies and executes consecutive blocks, from block 0 on.
pub struct BlockVerifier(Auditor);

impl BlockVerifier {
    /// Starts before block 0.
    ///
    /// # Errors
    /// Returns a [`Finding`] if the genesis is invalid.
    pub fn new(genesis: &Genesis) -> Result<Self, Finding> {
        let light_client = LightClient::new(genesis);
        let light_client = light_client.map_err(|it| finding_for("genesis", it.to_string()))?;
        Ok(Self(Auditor::new(genesis, light_client, &Workspace::default().storage())))
    }

    /// Returns the height of the next block.
    #[must_use]
    pub fn next_height(&self) -> u64 {
        self.0.history.len()
    }

    /// Decodes the next block, and checks all that [`verify`](super::verify) checks of a block.
    ///
    /// # Errors
    /// Returns the first [`Finding`]. The verifier is then unusable.
    pub fn verify(&mut self, bytes: &[u8]) -> Result<Block, Finding> {
        let (height, chain) = (self.next_height(), self.0.light_client.chain());
        let verified = fast_path::disabled(|| {
            let block = decode_block(bytes, chain);
            let block = block.map_err(|error| finding_for("block", error.to_string()))?;
            self.0.check_block(height, &block).map(|_| block)
        });
        verified.map_err(|finding| Finding { height: Some(height), ..finding })
    }
}
