//! Arrays of one dimension (section 8.15 of the PostgreSQL manual).
//!
//! # Invariants
//! An empty array has the lower bound 1, and the upper bound of any array is below `i32::MAX`.

mod functions;

pub(crate) use functions::functions;

use crate::function::{RowSet, single_column};
use crate::{Datum, Environment, Result, SqlError, Type, code, io, text};

/// An array, `int2vector` or `oidvector`.
#[derive(Clone, Debug)]
pub struct Array {
    /// The index of the first element.
    pub lower: i32,
    /// The elements, which may be NULL.
    pub elements: Vec<Datum>,
}

impl Array {
    /// Creates an array whose first index is 1.
    #[must_use]
    pub fn new(elements: Vec<Datum>) -> Self {
        Self { lower: 1, elements }
    }

    /// Returns the index of the last element.
    #[must_use]
    pub fn upper(&self) -> i64 {
        i64::from(self.lower) + self.elements.len() as i64 - 1
    }

    /// Returns `array[index]`, which is NULL outside the bounds.
    #[must_use]
    pub fn get(&self, index: i64) -> Datum {
        let offset = usize::try_from(index.saturating_sub(self.lower.into()));
        offset.ok().and_then(|offset| self.elements.get(offset)).cloned().into()
    }

    /// Returns `array[lower:upper]`, where an omitted bound is the array's own.
    #[must_use]
    pub fn slice(&self, lower: Option<i64>, upper: Option<i64>) -> Self {
        let lower = lower.unwrap_or(i64::MIN).max(self.lower.into());
        let upper = upper.unwrap_or(i64::MAX).min(self.upper());
        Self::new((lower..=upper).map(|index| self.get(index)).collect())
    }

    /// Converts each element, and keeps the bounds.
    ///
    /// # Errors
    /// Fails if a conversion fails or the result is too large.
    pub fn try_map(
        &self,
        env: &dyn Environment,
        mut convert: impl FnMut(&Datum) -> Result<Datum>,
    ) -> Result<Datum> {
        let mut builder = Builder::default();
        for element in &self.elements {
            builder.push(convert(element)?, env)?;
        }
        builder.finish(self.lower)
    }

    /// Joins the text forms of the elements. NULLs are left out unless `null` stands for them.
    pub(crate) fn join(
        &self,
        element: Type,
        separator: &str,
        null: Option<&str>,
        env: &dyn Environment,
    ) -> Result<String> {
        let texts = self.elements.iter().filter_map(|value| match value {
            Datum::Null => null.map(|null| Ok(null.to_owned())),
            _ => Some(io::to_text(value, element, env)),
        });
        text::join(texts, separator, env)
    }
}

/// Collects values within the size limit of one value.
#[derive(Clone, Default)]
pub(crate) struct Builder {
    elements: Vec<Datum>,
    bytes: usize,
}

impl Builder {
    pub(crate) fn push(&mut self, value: Datum, env: &dyn Environment) -> Result<()> {
        self.bytes += value.total_bytes();
        env.check_interrupt()?;
        env.check_value_size(self.bytes)?;
        self.elements.push(value);
        Ok(())
    }

    pub(crate) fn len(&self) -> usize {
        self.elements.len()
    }

    pub(crate) fn into_elements(self) -> Vec<Datum> {
        self.elements
    }

    pub(crate) fn finish(self, lower: i32) -> Result<Datum> {
        let array = Array {
            lower: if self.elements.is_empty() { 1 } else { lower },
            elements: self.elements,
        };
        if array.upper() >= i32::MAX.into() {
            return Err(SqlError::new(
                code::LIMIT_EXCEEDED,
                format!("array lower bound is too large: {lower}"),
            ));
        }
        Ok(array.into())
    }
}

/// Creates an array, and stops as soon as it is too large.
pub(crate) fn build(
    lower: i32,
    elements: impl IntoIterator<Item = Datum>,
    env: &dyn Environment,
) -> Result<Datum> {
    let mut builder = Builder::default();
    elements.into_iter().try_for_each(|element| builder.push(element, env))?;
    builder.finish(lower)
}

/// Returns one row for each element of an array, and none for NULL.
pub(crate) fn rows(array: Datum) -> RowSet {
    let Datum::Array(array) = array else { return single_column([]) };
    single_column((array.lower.into()..=array.upper()).map(move |index| array.get(index)))
}

/// Returns the refusal of an array with several dimensions.
#[must_use]
pub fn multidimensional() -> SqlError {
    SqlError::not_supported("multidimensional arrays are not supported")
}
