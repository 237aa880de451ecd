//! The signing policy: which operations and amounts a role may have signed.

use kanjo_auth::audit::signing::TokenAmount;
use kanjo_types::amount::ParseAmountError;
use kanjo_types::transaction::signing::Kind;
use kanjo_types::{Amount, Operation, TokenId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The signing policy of a role. The default permits everything.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Limits {
    /// The permitted kinds of operation; all kinds if empty.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub kinds: BTreeSet<Kind>,
    /// Maximum amount per payment, hold, refund, issue or redemption, keyed by token symbol, in
    /// display units. Unless the map is empty, unlisted tokens are refused.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub payment_max: BTreeMap<String, String>,
    /// Maximum total of these per day (UTC), in the same format as `payment_max`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub daily_max: BTreeMap<String, String>,
}

/// The signing policy forbids a transaction. The text continues a sentence about the key.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PolicyError {
    /// The kind of an operation is not permitted.
    #[error("may not sign this kind of operation ({0})")]
    Kind(Kind),
    /// The token does not exist.
    #[error("cannot pay: there is no token {0}")]
    UnknownToken(TokenId),
    /// The limits do not list the token with this symbol.
    #[error("may not pay in {0}")]
    UnlistedToken(String),
    /// The limit for the token with this symbol is not an amount of it.
    #[error("has an invalid {0} limit: {1}")]
    InvalidLimit(String, ParseAmountError),
    /// An amount exceeds a limit.
    #[error("may pay at most {limit} in one {per}")]
    Exceeded {
        /// The limit and the token's symbol.
        limit: String,
        /// `payment` or `day`.
        per: &'static str,
    },
}

/// A limit is not of the form `TOKEN=AMOUNT`.
#[derive(Debug, thiserror::Error)]
pub enum LimitSyntaxError {
    /// The `=` is missing.
    #[error("expected TOKEN=AMOUNT, such as JPY=1000")]
    Form,
    /// The amount is not a decimal number.
    #[error(transparent)]
    Amount(#[from] ParseAmountError),
}

/// Parses `TOKEN=AMOUNT` into an entry of [`Limits::payment_max`] or [`Limits::daily_max`].
///
/// # Errors
/// Returns [`LimitSyntaxError`]. Excess precision is detected only when the limit is applied.
pub fn parse_limit(text: &str) -> Result<(String, String), LimitSyntaxError> {
    let (token, amount) = text.split_once('=').ok_or(LimitSyntaxError::Form)?;
    Amount::parse_decimal(amount, 18)?;
    Ok((token.to_ascii_uppercase(), amount.to_owned()))
}

/// A function that returns a token's symbol and number of decimal places.
pub type TokenLookup<'a> = &'a dyn Fn(TokenId) -> Option<(String, u8)>;

/// Returns the kinds of the given operations.
#[must_use]
pub fn kinds(operations: &[Operation]) -> BTreeSet<Kind> {
    operations.iter().flat_map(Operation::signing_kinds).collect()
}

fn amount_of(operation: &Operation) -> Option<TokenAmount> {
    operation.spends().map(|(token, amount)| TokenAmount { token, amount })
}

/// Returns the total that the operations move or reserve in each token.
#[must_use]
pub fn paid(operations: &[Operation]) -> Vec<TokenAmount> {
    let mut sums: BTreeMap<TokenId, u128> = BTreeMap::new();
    for TokenAmount { token, amount } in operations.iter().filter_map(amount_of) {
        let sum = sums.entry(token).or_default();
        *sum = sum.saturating_add(amount.0);
    }
    sums.into_iter().map(|(token, sum)| TokenAmount { token, amount: Amount(sum) }).collect()
}

impl Limits {
    /// Checks the kinds of the operations and the amount of each.
    pub(crate) fn check(
        &self,
        operations: &[Operation],
        token_of: TokenLookup<'_>,
    ) -> Result<(), PolicyError> {
        let is_permitted = |kind: &Kind| match self.kinds.is_empty() {
            true => *kind != Kind::Other || *self == Self::default(),
            false => self.kinds.contains(kind),
        };
        if let Some(kind) = kinds(operations).into_iter().find(|kind| !is_permitted(kind)) {
            return Err(PolicyError::Kind(kind));
        }
        let mut amounts = operations.iter().filter_map(amount_of);
        amounts.try_for_each(|paid| check_amount(&self.payment_max, "payment", paid, token_of))
    }

    /// Checks what would be the total of a day.
    pub(crate) fn check_day(
        &self,
        total: TokenAmount,
        token_of: TokenLookup<'_>,
    ) -> Result<(), PolicyError> {
        check_amount(&self.daily_max, "day", total, token_of)
    }
}

fn check_amount(
    limits: &BTreeMap<String, String>,
    per: &'static str,
    TokenAmount { token, amount }: TokenAmount,
    token_of: TokenLookup<'_>,
) -> Result<(), PolicyError> {
    if limits.is_empty() {
        return Ok(());
    }
    let (symbol, decimals) = token_of(token).ok_or(PolicyError::UnknownToken(token))?;
    let Some(text) = limits.get(&symbol) else { return Err(PolicyError::UnlistedToken(symbol)) };
    match Amount::parse_decimal(text, decimals) {
        Ok(limit) if amount <= limit => Ok(()),
        Ok(_) => Err(PolicyError::Exceeded { limit: format!("{text} {symbol}"), per }),
        Err(error) => Err(PolicyError::InvalidLimit(symbol, error)),
    }
}
