//! The JSON form of integers that can exceed 2⁵³: a string of decimal digits.
//!
//! JavaScript and many other JSON parsers read every number as an IEEE 754 double, which rounds
//! larger integers (RFC 8259, section 6). A rounded salt changes the transaction id, and with it
//! breaks the signature and every proof. Use this module as `#[serde(with = "wide_integer")]`.
//!
//! # Invariants
//! - The output is always a string, whatever the value.
//! - A JSON number is accepted as input only if no parser can have rounded it.

use serde::de::{Error, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt::{self, Display};
use std::marker::PhantomData;
use std::str::FromStr;

/// The largest integer that every JSON parser represents exactly: 2⁵³ − 1.
pub const JSON_NUMBER_MAX: u64 = (1 << 53) - 1;

/// An integer with the JSON form of this module, for use inside collections and `json!`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Wide<T>(pub T);

impl<T: Display> Serialize for Wide<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serialize(&self.0, serializer)
    }
}

impl<'de, T: FromStr> Deserialize<'de> for Wide<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserialize(deserializer).map(Self)
    }
}

/// Writes `value` as a string.
///
/// # Errors
/// Those of the serializer.
pub fn serialize<T: Display, S: Serializer>(value: &T, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(value)
}

/// Reads a string of decimal digits, or a JSON integer within ±[`JSON_NUMBER_MAX`].
///
/// # Errors
/// Any other value, or one outside the range of `T`.
pub fn deserialize<'de, T: FromStr, D: Deserializer<'de>>(deserializer: D) -> Result<T, D::Error> {
    deserializer.deserialize_any(IntegerVisitor(PhantomData))
}

/// The same JSON form for an `Option<u64>`.
#[expect(missing_docs, reason = "as in the parent module")]
pub mod option {
    use crate::wide_integer::{Deserialize, Deserializer, Serialize, Serializer, Wide};

    pub fn serialize<S: Serializer>(value: &Option<u64>, to: S) -> Result<S::Ok, S::Error> {
        value.map(Wide).serialize(to)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Option<u64>, D::Error> {
        Ok(Option::<Wide<u64>>::deserialize(from)?.map(|wide| wide.0))
    }
}

/// The same JSON form for the values of a map.
#[expect(missing_docs, reason = "as in the parent module")]
pub mod values {
    use crate::wide_integer::{Deserialize, Deserializer, Serializer, Wide};
    use std::collections::BTreeMap;

    type Map<T> = BTreeMap<String, T>;

    pub fn serialize<S: Serializer>(map: &Map<u64>, to: S) -> Result<S::Ok, S::Error> {
        to.collect_map(map.iter().map(|(name, value)| (name, Wide(value))))
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Map<u64>, D::Error> {
        Ok(Map::<Wide<u64>>::deserialize(from)?
            .into_iter()
            .map(|(name, wide)| (name, wide.0))
            .collect())
    }
}

struct IntegerVisitor<T>(PhantomData<T>);

impl<T: FromStr> IntegerVisitor<T> {
    fn visit_number<E: Error>(self, value: impl Display, magnitude: u64) -> Result<T, E> {
        if magnitude > JSON_NUMBER_MAX {
            return Err(E::custom(format!(
                "the number {value} is too large for JSON and may have been rounded; write it as \
                 a string, in quotes"
            )));
        }
        self.visit_str(&value.to_string())
    }
}

impl<T: FromStr> Visitor<'_> for IntegerVisitor<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "an integer of type {} in a string, such as \"12\"", std::any::type_name::<T>())
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<T, E> {
        text.parse().map_err(|_| {
            let excerpt: String = text.chars().take(60).collect();
            E::invalid_value(serde::de::Unexpected::Str(&excerpt), &self)
        })
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<T, E> {
        self.visit_number(value, value)
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<T, E> {
        self.visit_number(value, value.unsigned_abs())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read<T: FromStr>(json: &str) -> Result<T, serde_json::Error> {
        serde_json::from_str::<Wide<T>>(json).map(|wide| wide.0)
    }

    #[test]
    fn small_and_large_values_are_written_as_strings() {
        let written = serde_json::to_string(&[Wide(0), Wide(i64::MIN)]).expect("json");
        assert_eq!(written, r#"["0","-9223372036854775808"]"#);
        assert_eq!(read::<u64>(r#""18446744073709551615""#).expect("fits"), u64::MAX);
    }

    #[test]
    fn a_number_is_accepted_only_if_it_cannot_have_been_rounded() {
        assert_eq!(read::<u64>("9007199254740991").expect("exact"), JSON_NUMBER_MAX);
        assert_eq!(read::<i64>("-9007199254740991").expect("exact"), -9_007_199_254_740_991);
        for rounded in ["9007199254740992", "-9007199254740992"] {
            let error = read::<i64>(rounded).expect_err("may be rounded").to_string();
            assert!(error.contains("write it as a string"), "{error}");
        }
        for invalid in ["1.5", "1e3", "-1", r#""""#, r#""1.0""#, r#""18446744073709551616""#] {
            assert!(read::<u64>(invalid).is_err(), "{invalid}");
        }
    }
}
