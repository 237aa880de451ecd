//! Type erasure that reduces compile time.
//!
//! The compiler proves that a future is `Send` separately in every generic function that awaits it,
//! field by field, through all the types of a syntax tree and a plan. That used to be 90% of this
//! crate's compile time. Behind a trait object, the proof is done once, where the value is created.
//! For the same reason, the futures that those functions await are boxed by non-generic functions.

use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

trait Holds<T>: Send + Sync {
    fn get(&self) -> &T;
}

impl<T: Send + Sync> Holds<T> for T {
    fn get(&self) -> &T {
        self
    }
}

/// A shared value whose large type is hidden behind a trait object.
pub(crate) struct Opaque<T>(Arc<dyn Holds<T>>);

impl<T: Send + Sync + 'static> Opaque<T> {
    pub(crate) fn new(value: T) -> Self {
        Self(Arc::new(value))
    }
}

impl<T> Clone for Opaque<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T> Deref for Opaque<T> {
    type Target = T;

    fn deref(&self) -> &T {
        (*self.0).get()
    }
}

impl<T> AsRef<T> for Opaque<T> {
    fn as_ref(&self) -> &T {
        self
    }
}

impl<T: Default + Send + Sync + 'static> Default for Opaque<T> {
    fn default() -> Self {
        Self::new(T::default())
    }
}

impl<T: fmt::Debug> fmt::Debug for Opaque<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (**self).fmt(f)
    }
}
