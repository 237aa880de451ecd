//! Zero-copy JSON access. Values are slices of the original text, so numbers never lose precision.

use crate::error::{SqlError, code};
use kanjo_types::invariant::narrow;
use kanjo_types::json::is_well_formed;
use std::borrow::Cow;
use std::collections::BTreeMap;

/// A well-formed JSON value without surrounding whitespace, within the ledger's nesting limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Json<'a>(&'a str);

impl<'a> Json<'a> {
    pub(super) fn parse(text: &'a str) -> Result<Self, SqlError> {
        if is_well_formed(text) {
            return Ok(Self(text.trim()));
        }
        let shown: String = text.chars().take(80).collect();
        let message = format!("invalid input syntax for type json: \"{shown}\"");
        Err(SqlError::new(code::BAD_TEXT, message))
    }

    /// Returns the original text.
    pub(super) fn raw(self) -> &'a str {
        self.0
    }

    /// Returns the type name, as `jsonb_typeof` does.
    pub(super) fn kind(self) -> &'static str {
        match self.0.as_bytes().first() {
            Some(b'{') => "object",
            Some(b'[') => "array",
            Some(b'"') => "string",
            Some(b't' | b'f') => "boolean",
            Some(b'n') => "null",
            _ => "number",
        }
    }

    /// Returns the contents of a string, `None` for null, and the original text for other values.
    pub(super) fn text(self) -> Option<Cow<'a, str>> {
        match self.kind() {
            "null" => None,
            "string" => Some(unquoted(self.0)),
            _ => Some(Cow::Borrowed(self.0)),
        }
    }

    /// Splits the contents of the outer brackets at top-level commas.
    fn parts(self, open: char, close: char) -> Vec<&'a str> {
        let inner = self.0.strip_prefix(open).and_then(|rest| rest.strip_suffix(close));
        let Some(inner) = inner else { return Vec::new() };
        let mut parts = Vec::new();
        let mut rest = inner;
        while let Some(end) = find_top_level(rest, b',') {
            let (part, more) = rest.split_at(end);
            parts.push(part.trim());
            rest = more.get(1..).unwrap_or_default();
        }
        if !rest.trim().is_empty() {
            parts.push(rest.trim());
        }
        parts
    }

    /// Returns the elements of an array, or an empty list for other values.
    pub(super) fn elements(self) -> Vec<Self> {
        self.parts('[', ']').into_iter().map(Self).collect()
    }

    /// Returns the members of an object in order. For duplicate keys, the last one wins.
    pub(super) fn members(self) -> Vec<(Cow<'a, str>, Self)> {
        let parts = self.parts('{', '}').into_iter().filter_map(|part| {
            let (key, value) = part.split_at(find_top_level(part, b':')?);
            Some((unquoted(key.trim()), Self(value.get(1..)?.trim())))
        });
        let mut members: Vec<(Cow<'a, str>, Self)> = parts.collect();
        let mut seen = std::collections::BTreeSet::new();
        members.reverse();
        members.retain(|(key, _)| seen.insert(key.clone()));
        members.reverse();
        members
    }

    pub(super) fn member(self, key: &str) -> Option<Self> {
        self.members().into_iter().find_map(|(of, value)| (of == key).then_some(value))
    }

    /// Returns the element at an index. Negative indexes count from the end.
    pub(super) fn element(self, at: i64) -> Option<Self> {
        let elements = self.elements();
        let at = if at < 0 { at.checked_add(i64::try_from(elements.len()).ok()?)? } else { at };
        elements.get(usize::try_from(at).ok()?).copied()
    }

    /// Follows a path of object keys and array indexes.
    pub(super) fn at<'k>(self, path: impl IntoIterator<Item = &'k str>) -> Option<Self> {
        path.into_iter().try_fold(self, |value, step| match value.kind() {
            "array" => value.element(step.trim().parse().ok()?),
            _ => value.member(step),
        })
    }

    /// Returns whether this value contains `other`, as defined by `@>`.
    pub(super) fn contains(self, other: Self) -> bool {
        match (self.kind(), other.kind()) {
            ("object", "object") => {
                let mine: BTreeMap<_, _> = self.members().into_iter().collect();
                let mut wanted = other.members().into_iter();
                wanted.all(|(key, value)| {
                    mine.get(&key).is_some_and(|mine| {
                        // An array contains a bare scalar only at the top level.
                        mine.kind() == value.kind() && mine.contains(value)
                    })
                })
            }
            ("array", "array") => {
                let mine = self.elements();
                other.elements().into_iter().all(|wanted| {
                    let mut alike = mine.iter().filter(|mine| mine.kind() == wanted.kind());
                    alike.any(|mine| mine.contains(wanted))
                })
            }
            ("array", "object") => false,
            ("array", _) => self.elements().into_iter().any(|mine| mine.equivalent(other)),
            _ => self.equivalent(other),
        }
    }

    pub(super) fn equivalent(self, other: Self) -> bool {
        self.kind() == other.kind() && self.canonical() == other.canonical()
    }

    /// Returns a canonical text that is identical for equal values.
    pub(super) fn canonical(self) -> String {
        let mut out = String::with_capacity(self.0.len());
        self.push_canonical(&mut out);
        out
    }

    fn push_canonical(self, out: &mut String) {
        match self.kind() {
            "object" => {
                out.push('{');
                let members: BTreeMap<_, _> = self.members().into_iter().collect();
                for (key, value) in members {
                    out.push_str(&quoted(&key));
                    out.push(':');
                    value.push_canonical(out);
                    out.push(',');
                }
                out.push('}');
            }
            "array" => {
                out.push('[');
                for value in self.elements() {
                    value.push_canonical(out);
                    out.push(',');
                }
                out.push(']');
            }
            "string" => out.push_str(&quoted(&unquoted(self.0))),
            "number" => push_number(self.0, out),
            _ => out.push_str(self.0),
        }
    }
}

/// Returns the offset of the first `byte` outside strings and brackets.
fn find_top_level(text: &str, byte: u8) -> Option<usize> {
    let (mut depth, mut in_string, mut escaped) = (0usize, false, false);
    text.bytes().position(|next| {
        if in_string {
            let ends = next == b'"' && !escaped;
            escaped = next == b'\\' && !escaped;
            in_string = !ends;
            return false;
        }
        match next {
            b'"' => in_string = true,
            b'{' | b'[' => depth += 1,
            b'}' | b']' => depth = depth.saturating_sub(1),
            _ => return next == byte && depth == 0,
        }
        false
    })
}

/// Decodes a JSON string literal.
fn unquoted(string: &str) -> Cow<'_, str> {
    let inner = string.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
    match inner {
        Some(inner) if !inner.contains('\\') => Cow::Borrowed(inner),
        // A lone surrogate is well-formed JSON but encodes no character.
        _ => serde_json::from_str(string).map_or(Cow::Borrowed(string), Cow::Owned),
    }
}

/// Encodes text as a JSON string literal.
pub(super) fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

/// Appends a number in canonical form, so that `1.50e1` equals `15`.
fn push_number(text: &str, out: &mut String) {
    let (number, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (sign, number) = match number.strip_prefix('-') {
        Some(rest) => ("-", rest),
        None => ("", number),
    };
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let digits = format!("{whole}{fraction}");
    let digits = digits.trim_start_matches('0');
    let kept = digits.trim_end_matches('0');
    let zeros: i64 = narrow(digits.len() - kept.len(), "a length fits i64");
    let places: i64 = narrow(fraction.len(), "a length fits i64");
    let exponent = exponent.parse::<i64>().ok();
    let exponent = exponent.and_then(|exponent| exponent.checked_add(zeros)?.checked_sub(places));
    match (kept.is_empty(), exponent) {
        (true, _) => out.push('0'),
        (false, Some(exponent)) => out.push_str(&format!("{sign}{kept}e{exponent}")),
        // The exponent overflows: keep the original text.
        (false, None) => out.push_str(text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ORDER: &str = r#" {"id": 7, "lines": [{"sku": "a,\"b", "price": 12345678901234567890.10},
        {"sku": "c"}], "paid": null, "id": 8} "#;

    #[test]
    fn extracted_values_keep_their_original_text() {
        let order = Json::parse(ORDER).unwrap();
        let at = |path: &[&str]| order.at(path.iter().copied()).map(Json::raw);
        assert_eq!(at(&["id"]), Some("8"), "the last duplicate wins");
        assert_eq!(at(&["lines", "0", "price"]), Some("12345678901234567890.10"));
        assert_eq!(at(&["lines", "-1", "sku"]), Some("\"c\""));
        assert_eq!(at(&["lines", "2"]), None);
        assert_eq!(at(&["id", "more"]), None);
        let sku = order.at(["lines", "0", "sku"]).unwrap();
        assert_eq!(sku.text().as_deref(), Some("a,\"b"));
        assert_eq!(order.member("paid").unwrap().text(), None);
        assert_eq!(order.members().len(), 3);
        assert_eq!(Json::parse("[]").unwrap().elements(), []);
        assert_eq!(Json::parse("{\"a\" 1}").unwrap_err().code, code::BAD_TEXT);
    }

    /// The expected values are from PostgreSQL 15.
    #[test]
    fn containment_and_equality_ignore_formatting() {
        let contains = [
            (r#"{"a": 1, "b": 2}"#, r#"{"b": 2.0}"#, true),
            (r#"{"a": {"b": 1, "c": 2}}"#, r#"{"a": {"c": 2}}"#, true),
            ("[1, 2, 3]", "[3, 1, 1]", true),
            ("[1, 2]", "1", true),
            ("1", "[1]", false),
            (r#"{"a": [1]}"#, r#"{"a": 1}"#, false),
            ("[[1, 2]]", "[1]", false),
            ("[[1, 2]]", "[[1]]", true),
            (r#"{"a": 1}"#, "{}", true),
            ("[1]", "{}", false),
            (r#"[{"a": 1}]"#, r#"{"a": 1}"#, false),
        ];
        for (one, other, expected) in contains {
            let (one, other) = (Json::parse(one).unwrap(), Json::parse(other).unwrap());
            assert_eq!(one.contains(other), expected, "{one:?} @> {other:?}");
        }
        let equivalent =
            |one, other| Json::parse(one).unwrap().equivalent(Json::parse(other).unwrap());
        assert!(equivalent(r#"{"b":[1e2,-0],"a":"\u0041"}"#, r#"{ "a": "A", "b": [100.0, 0] }"#));
        assert!(!equivalent("[1, 2]", "[2, 1]"));
        assert!(!equivalent("1", "\"1\""));
    }
}
