//! Lets concurrent requests share one query to the node.
//!
//! # Invariant
//! A caller gets only the answer to a query that began after its call, so unlike a cache this is
//! never out of date.

use crate::problem::Result;
use kanjo_api::ErrorBody;
use parking_lot::Mutex;
use std::time::Instant;

/// The latest query, with the time at which it began. A failure is shared too, or each caller would
/// wait for its own timeout in turn.
pub(crate) struct Coalescer<T>(Mutex<Option<(Instant, std::result::Result<T, ErrorBody>)>>);

impl<T> Default for Coalescer<T> {
    fn default() -> Self {
        Self(Mutex::new(None))
    }
}

impl<T: Clone> Coalescer<T> {
    pub(crate) fn ask(&self, query: impl FnOnce() -> Result<T>) -> Result<T> {
        self.ask_since(Instant::now(), query)
    }

    fn ask_since(&self, called_at: Instant, query: impl FnOnce() -> Result<T>) -> Result<T> {
        let mut latest = self.0.lock();
        latest.take_if(|(began_at, _)| *began_at <= called_at);
        let ask = || (Instant::now(), query().map_err(|error| error.body));
        Ok(latest.get_or_insert_with(ask).1.clone()?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn only_a_caller_that_came_before_a_query_gets_its_answer() {
        let coalescer = Coalescer::default();
        let before = Instant::now().checked_sub(Duration::from_millis(1)).unwrap();
        let mut during = before;
        let first = coalescer.ask(|| {
            during = Instant::now();
            Ok(1)
        });
        let later = [before, during].map(|at| coalescer.ask_since(at, || Ok(2)).ok());
        assert_eq!((first.ok(), later), (Some(1), [Some(1), Some(2)]));
    }
}
