//! Integer conversions that an invariant makes infallible.

/// Converts a value that is known to fit. Never pass it a value that a client controls.
///
/// # Panics
/// Panics with `invariant` if the value does not fit.
#[track_caller]
#[expect(clippy::expect_used, reason = "a broken invariant must not become a wrong number")]
pub(crate) fn exact<T: TryFrom<U>, U>(value: U, invariant: &'static str) -> T {
    T::try_from(value).ok().expect(invariant)
}
