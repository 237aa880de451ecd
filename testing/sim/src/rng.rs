//! The seeded random number generator from which all randomness in a run derives.

use kanjo_store::faults::SeededRng;
use kanjo_types::invariant::narrow;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

/// A shared generator; clones draw from the same stream.
#[derive(Clone)]
pub struct SimRng(Arc<Mutex<SeededRng>>);

impl SimRng {
    /// Creates a generator whose output is determined by `seed`.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self(Arc::new(Mutex::new(SeededRng::new(seed))))
    }

    /// Returns a separate stream seeded from this one.
    #[must_use]
    pub fn fork(&self) -> Self {
        Self::new(self.next_u64())
    }

    /// Returns the next 64 bits.
    #[must_use]
    pub fn next_u64(&self) -> u64 {
        self.0.lock().next_u64()
    }

    /// Returns a number below `bound`, or 0 if `bound` is 0.
    #[must_use]
    pub fn below(&self, bound: u64) -> u64 {
        self.0.lock().below(bound)
    }

    /// Works like [`Self::below`] for a narrower type, which must hold every number below `bound`.
    #[must_use]
    pub fn below_as<T: TryFrom<u64>>(&self, bound: u64) -> T {
        narrow(self.below(bound), "the type holds every number below the bound")
    }

    /// Returns a number in `min..=max`.
    #[must_use]
    pub fn between(&self, min: u64, max: u64) -> u64 {
        min.saturating_add(self.below(max.saturating_sub(min).saturating_add(1)))
    }

    /// Returns `true` with a probability of `ppm` parts per million.
    #[must_use]
    pub fn chance_ppm(&self, ppm: u32) -> bool {
        self.0.lock().hits(ppm)
    }

    /// Returns a duration of `min..=max` microseconds.
    #[must_use]
    pub fn micros(&self, min: u64, max: u64) -> Duration {
        Duration::from_micros(self.between(min, max))
    }

    /// Returns a random element, or `None` if `from` is empty.
    #[must_use]
    pub fn pick<T: Copy>(&self, from: &[T]) -> Option<T> {
        let index = usize::try_from(self.below(from.len() as u64)).ok()?;
        from.get(index).copied()
    }
}
