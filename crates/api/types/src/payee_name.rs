//! Payee names: the name that a user's sponsor has registered, which a payer sees before it pays.
//!
//! A name is personal data, so the ledger holds only a commitment to it, as the attribute
//! [`PAYEE_NAME`]. The sponsor gives the name and its salt to the nodes, which check it against
//! that commitment on every read.

use crate::schema;
use kanjo_types::money::attribute_commitment;
use kanjo_types::{Hash, UserId, WalletId};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The name of the attribute.
pub const PAYEE_NAME: &str = "payee_name";
/// The path at which a sponsor publishes a name.
pub const PAYEE_NAMES_PATH: &str = "/v1/payee-names";
/// Maximum length of a name, in characters, as in ISO 20022.
pub const PAYEE_NAME_CHARS_MAX: usize = 140;

/// A user's name, with the salt that opens the commitment to it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PayeeNameOpening {
    /// The user.
    #[schema(value_type = schema::UserId)]
    pub user: UserId,
    /// 1 to 140 characters, without control or invisible ones.
    #[schema(examples("Cafe Sakura"))]
    pub name: String,
    /// The salt of the attribute `payee_name`.
    #[schema(value_type = schema::Hash)]
    pub salt: Hash,
}

impl PayeeNameOpening {
    /// Returns the commitment that it opens.
    #[must_use]
    pub fn commitment(&self) -> Hash {
        attribute_commitment(&self.salt.0, PAYEE_NAME, &self.name)
    }
}

/// Returns whether a name can be shown as it is. Invisible characters and those that change the
/// direction of text could make it look like another.
#[must_use]
pub fn is_valid_payee_name(name: &str) -> bool {
    let is_invisible = |c: char| {
        c.is_control()
            || matches!(c, '\u{ad}' | '\u{61c}' | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{feff}')
            || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}')
            || matches!(
                c,
                '\u{34f}' | '\u{115f}' | '\u{1160}' | '\u{180e}' | '\u{2800}' | '\u{3164}'
            )
            || matches!(c, '\u{ffa0}' | '\u{e0000}'..='\u{e007f}')
    };
    // Joiners and variation selectors are part of some scripts, but are no name by themselves.
    name.chars().any(char::is_alphanumeric)
        && (1..=PAYEE_NAME_CHARS_MAX).contains(&name.chars().count())
        && name.trim() == name
        && !name.chars().any(is_invisible)
}

/// Whether a wallet has a registered name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum PayeeNameStatus {
    /// The sponsor of its owner attests this name.
    Attested,
    /// No name is attested, or there is no such wallet.
    Unregistered,
    /// A name is attested, but no reachable node has it. Its sponsor must publish it again.
    Unavailable,
}

/// The registered name of a wallet's owner.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PayeeName {
    /// The wallet.
    #[schema(value_type = schema::WalletId)]
    pub wallet: WalletId,
    /// Whether it has a name.
    pub status: PayeeNameStatus,
    /// The name; null unless the status is `attested`.
    #[schema(examples("Cafe Sakura"))]
    pub name: Option<String>,
    /// The sponsor who attests it; null if the status is `unregistered`.
    #[schema(value_type = Option<schema::UserId>)]
    pub sponsor: Option<UserId>,
}

/// Where a published name is stored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PublishedName {
    /// The number of nodes that have stored it.
    pub copies: u32,
    /// The executors that have not. Each fetches it from another when it is asked for it.
    pub missing: Vec<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_must_be_visible() {
        for name in ["Cafe Sakura", "葛\u{e0100}城", "می\u{200c}خانه"] {
            assert!(is_valid_payee_name(name), "{name}");
        }
        for name in ["", " a", "\u{200d}", "\u{3164}", "a\u{2800}", "a\u{e0041}", "a\u{202e}b"] {
            assert!(!is_valid_payee_name(name), "{name:?}");
        }
    }
}
