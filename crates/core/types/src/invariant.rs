//! Assertions that yield a value.
//!
//! A broken invariant stops the process. Continuing with a default could put a wrong value into a
//! hash or a message, which is worse for a ledger than a crash. These functions must never see
//! outside input that has not been checked against the invariant.

/// Returns the value that `invariant` guarantees.
///
/// # Panics
/// Panics with `invariant` if there is none.
#[must_use]
#[inline]
#[track_caller]
#[expect(clippy::expect_used, reason = "this is the assertion")]
pub fn guaranteed<T>(value: Option<T>, invariant: &'static str) -> T {
    value.expect(invariant)
}

/// Converts a value to a narrower type that `invariant` guarantees it to fit in.
///
/// # Panics
/// Panics with `invariant` if it does not fit.
#[must_use]
#[inline]
#[track_caller]
pub fn narrow<T: TryFrom<U>, U>(value: U, invariant: &'static str) -> T {
    guaranteed(T::try_from(value).ok(), invariant)
}

#[cfg(test)]
mod tests {
    use super::narrow;

    #[test]
    #[should_panic(expected = "a count fits in a byte")]
    fn a_value_that_does_not_fit_names_the_broken_invariant() {
        assert_eq!(narrow::<u8, _>(255, "255 fits"), u8::MAX);
        let _: u8 = narrow(256, "a count fits in a byte");
    }
}
