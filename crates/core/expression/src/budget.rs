//! The work budget, which bounds execution time without a clock. A unit stands for roughly 10 ns.
//!
//! The ledger charges all work of a transaction to the same budget as its expressions.

use kanjo_types::invariant::narrow;
use kanjo_types::outcome::ResultCode;
use kanjo_types::row::Value;
use std::sync::atomic::{AtomicU64, Ordering};

/// The work budget of a transaction, in units.
pub const TRANSACTION_WORK_MAX: u64 = 1 << 24;
/// The price of one step of an expression, apart from the bytes that it reads.
pub(crate) const EXPRESSION_STEP: usize = 3;
/// The additional price of a step of decimal arithmetic, apart from the length of its operands.
pub(crate) const DECIMAL_STEP: usize = 60;

/// The work that the current transaction has done.
///
/// It is charged through a shared reference, because most work is done while rows are borrowed. The
/// counter is atomic only so that the ledger is `Sync`: one thread uses it.
#[derive(Debug, Default)]
pub struct WorkBudget(AtomicU64);

impl WorkBudget {
    /// Runs `task` with a budget of its own, of `units`, and adds what it used to this one.
    pub(crate) fn within<T>(&self, units: u64, task: impl FnOnce(&Self) -> T) -> T {
        let start = TRANSACTION_WORK_MAX - units;
        let own = Self(AtomicU64::new(start));
        let result = task(&own);
        self.add(narrow(own.spent() - start, "a budget fits the address space"));
        result
    }

    /// Counts work that is bounded by a constant. The next [`WorkBudget::charge`] enforces it.
    pub fn add(&self, units: usize) {
        let spent = self.0.load(Ordering::Relaxed);
        self.0.store(spent.saturating_add(units as u64), Ordering::Relaxed);
    }

    /// Counts work that is about to be done, and fails if the budget does not cover it.
    ///
    /// # Errors
    /// [`ResultCode::WorkLimit`].
    pub fn charge(&self, units: usize) -> Result<(), ResultCode> {
        self.add(units);
        self.check()
    }

    /// Fails if the budget is exceeded.
    ///
    /// # Errors
    /// [`ResultCode::WorkLimit`].
    pub fn check(&self) -> Result<(), ResultCode> {
        let is_exceeded = self.0.load(Ordering::Relaxed) > TRANSACTION_WORK_MAX;
        if is_exceeded { Err(ResultCode::WorkLimit) } else { Ok(()) }
    }

    /// Returns the work done. Work beyond the budget was refused, so it does not count.
    pub fn spent(&self) -> u64 {
        self.0.load(Ordering::Relaxed).min(TRANSACTION_WORK_MAX)
    }
}

/// Returns the price of encoding values as an index key.
pub fn key_work<'a>(values: impl Iterator<Item = &'a Value>) -> usize {
    values.map(|value| 2 + value.variable_bytes() / 8).sum()
}
