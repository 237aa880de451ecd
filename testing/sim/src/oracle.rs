//! The oracle for a sharded ledger, on which no member has the whole state: serial execution.

use kanjo_ledger::block::genesis_block;
use kanjo_ledger::block::validate::{BlockMismatch, check_block, reexecute};
use kanjo_ledger::{BlockContext, Ledger, SupplyMismatch, VerifiedTransaction};
use kanjo_proof::StateTree;
use kanjo_types::stored::Block;
use kanjo_types::{Genesis, Hash};

/// A difference between a final block and serial execution.
#[derive(Debug, thiserror::Error)]
pub(crate) enum OracleError {
    #[error(transparent)]
    Invalid(#[from] BlockMismatch),
    #[error("serial execution gives other entries or another state root")]
    Differs,
    #[error(transparent)]
    Supply(#[from] SupplyMismatch),
}

/// The whole state after the final blocks.
pub(crate) struct Oracle {
    ledger: Ledger,
    trees: StateTree,
}

impl Oracle {
    pub(crate) fn new(genesis: &Genesis) -> Self {
        let (block, _, trees) = genesis_block(genesis);
        let mut ledger = Ledger::with_sharding(genesis, false);
        ledger.redo(&block, |_| true);
        Self { ledger, trees }
    }

    /// Executes the next block that has transactions. `headers` are the hashes by height.
    pub(crate) fn check(&mut self, block: &Block, headers: &[Hash]) -> Result<(), OracleError> {
        let (Self { ledger, trees }, header) = (self, &block.header);
        let raws = block.entries.iter().map(|entry| entry.raw.clone()).collect();
        let checked = check_block(header.chain, raws, |batch| ledger.look_up(batch))?;
        let mut headers = |it: &VerifiedTransaction| {
            let wanted = it.required_header_heights();
            (0..header.height)
                .zip(headers.iter().copied())
                .filter(|it| wanted.contains(&it.0))
                .collect()
        };
        let context = BlockContext { height: header.height, time_ms: header.time_ms };
        let entries = reexecute(ledger, context, checked, &mut headers)?;
        trees.update(&ledger.end_block().leaves);
        ledger.audit_supply()?;
        (entries == block.entries && trees.root() == header.state_root)
            .then_some(())
            .ok_or(OracleError::Differs)
    }
}
