//! Execution under pseudo-random splits, for comparison with serial execution.

use kanjo_ledger::{
    BlockContext, Ledger, Parallelism, SubChainTask, SubChainThreads, VerifiedTransaction,
};
use kanjo_types::Hash;
use kanjo_types::stored::Entry;
use kanjo_types::sub_chain::SubChains;
use kanjo_types::transaction::RefusalError;
use std::cell::RefCell;

/// Runs each task on a new thread, and records the task sizes of each wave.
#[derive(Default)]
pub struct TestThreads {
    /// Waves up to this size stay on the caller's thread.
    pub inline_max: usize,
    pub waves: RefCell<Vec<Vec<usize>>>,
}

impl SubChainThreads for TestThreads {
    fn transfers_min(&self) -> usize {
        self.inline_max + 1
    }

    fn run(&self, tasks: &mut [SubChainTask<'_>]) {
        self.waves.borrow_mut().push(tasks.iter().map(SubChainTask::transfers).collect());
        std::thread::scope(|scope| {
            for task in tasks.iter_mut().rev() {
                scope.spawn(|| task.run());
            }
        });
    }
}

/// Derives 2 to 16 sub-chains from `seed`.
pub fn random_split(Hash(seed): Hash) -> SubChains {
    let boundaries = seed[1..].iter().take(1 + usize::from(seed[0] % 15));
    let split =
        |chains: SubChains, at: &u8| chains.split_at(u16::from(1 + at % 63)).unwrap_or(chains);
    boundaries.fold(SubChains::default(), split)
}

/// Executes transactions from `position` on, in parallel wherever possible.
pub fn execute_split(
    ledger: &mut Ledger,
    block: BlockContext,
    position: usize,
    transactions: &[VerifiedTransaction],
    parallelism: Parallelism<'_>,
) -> Vec<Result<Entry, RefusalError>> {
    let (mut outcomes, mut position) = (Vec::new(), u32::try_from(position).unwrap());
    while let rest @ [next, ..] = &transactions[outcomes.len()..] {
        ledger.state_mut().trim();
        let mut executed = ledger.execute_parallel(block, position, rest.iter(), parallelism);
        if executed.is_empty() {
            executed.push(ledger.execute(block, position, next));
        }
        position += u32::try_from(executed.iter().flatten().count()).unwrap();
        outcomes.extend(executed);
    }
    outcomes
}
