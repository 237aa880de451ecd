//! Narrowing conversions of counts that the node itself bounds.

/// Converts a count to a smaller integer type.
///
/// # Panics
/// Panics if it does not fit, so never pass a count that comes from outside unchecked.
#[track_caller]
#[expect(clippy::expect_used, reason = "a count beyond its bound is a broken invariant")]
pub(crate) fn narrow<T: TryFrom<usize>>(count: usize) -> T {
    T::try_from(count).ok().expect("the count is within its bound")
}
