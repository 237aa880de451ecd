//! The names of a mirror's schemas. With a prefix, one database holds several ledgers.

use super::error::{MirrorError, Result};
use kanjo_types::hash::{self, TAG_ITEM};
use std::fmt::Display;
use std::str::FromStr;

const PREFIX_BYTES_MAX: usize = 16;
/// The keys of the writer's advisory lock without a prefix, as statements have them.
const WRITER_LOCK: &str = "1801547370, 1";

/// The prefix of a mirror's schemas, which by default is none.
#[derive(Debug, Clone, Default)]
pub struct Schemas {
    /// It ends with its only underscore, so no name of one mirror is that of another.
    prefix: String,
}

impl FromStr for Schemas {
    type Err = MirrorError;

    fn from_str(text: &str) -> Result<Self> {
        let is_valid = text.len() <= PREFIX_BYTES_MAX
            && text.starts_with(|it: char| it.is_ascii_lowercase())
            && text.bytes().all(|it| it.is_ascii_lowercase() || it.is_ascii_digit())
            && !["ledger", "pg"].contains(&text);
        let rule = "a prefix has 1 to 16 of a-z and 0-9, starts with a letter, and is neither \
            'ledger' nor 'pg'";
        let valid = is_valid.then(|| Self { prefix: format!("{text}_") });
        valid.ok_or_else(|| MirrorError::Unsuitable(rule.to_owned()))
    }
}

impl Schemas {
    /// Returns the name that a schema has in this mirror, or that of a table with its schema.
    pub(super) fn name(&self, name: impl Display) -> String {
        format!("{}{name}", self.prefix)
    }

    /// Returns the name of one of the ledger's own tables.
    pub(super) fn builtin(&self, table: &str) -> String {
        self.name(format_args!("kanjo.{table}"))
    }

    /// Adapts statements that are written for a mirror without a prefix. They must hold no text
    /// from the ledger.
    pub(super) fn adapt(&self, statements: &str) -> String {
        if self.prefix.is_empty() {
            return statements.to_owned();
        }
        let [a, b, c, d, ..] = hash::digest(TAG_ITEM, &[b"mirror", self.prefix.as_bytes()]).0;
        let lock = format!("1801547371, {}", u32::from_le_bytes([a, b, c, d]) >> 1);
        let rename = |text: String, old| text.replace(old, &self.name(old));
        ["kanjo.", "kanjo_mirror."].into_iter().fold(statements.replace(WRITER_LOCK, &lock), rename)
    }
}
