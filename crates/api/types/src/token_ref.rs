//! References to tokens in requests: by number or by symbol.

use crate::schema::text_schema;
use kanjo_types::TokenId;
use kanjo_types::transaction::check_token;
use serde::{Deserialize, Serialize, Serializer};
use std::fmt;
use std::str::FromStr;

/// A token as a path or query parameter names it. A symbol starts with a letter, so the two forms
/// never collide.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub enum TokenRef {
    /// The token's number.
    Number(TokenId),
    /// The token's symbol.
    Symbol(String),
}

/// The text is neither a token number nor a symbol.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("Specify a token by its number, such as 1, or by its symbol in capitals, such as JPY.")]
pub struct TokenRefError;

impl Default for TokenRef {
    /// Returns token 1.
    fn default() -> Self {
        Self::Number(TokenId(1))
    }
}

impl FromStr for TokenRef {
    type Err = TokenRefError;

    fn from_str(text: &str) -> Result<Self, TokenRefError> {
        if text.len() <= 10 && text.bytes().all(|byte| byte.is_ascii_digit()) {
            return text.parse().map(|it| Self::Number(TokenId(it))).map_err(|_| TokenRefError);
        }
        check_token(text, text, 0).map_err(|_| TokenRefError)?;
        Ok(Self::Symbol(text.to_owned()))
    }
}

impl TryFrom<String> for TokenRef {
    type Error = TokenRefError;

    fn try_from(text: String) -> Result<Self, TokenRefError> {
        text.parse()
    }
}

impl fmt::Display for TokenRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(id) => id.0.fmt(f),
            Self::Symbol(symbol) => symbol.fmt(f),
        }
    }
}

impl Serialize for TokenRef {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

text_schema!(
    TokenRef,
    "A token's number or its symbol.",
    "^([0-9]{1,10}|[A-Z][A-Z0-9]{0,11})$",
    "JPY"
);
