//! The signing policy: which operations and amounts a role may have signed.

use kanjo_auth::audit::signing::TokenAmount;
use kanjo_types::amount::ParseAmountError;
use kanjo_types::relation::{ACL_SCHEMA, RelationChange, RelationKind};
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
    /// There is a limit per `payment` or `day`, and nothing bounds the amount that it applies to.
    #[error("has a limit per {0}, so it may not sign for an unbounded amount")]
    Unbounded(&'static str),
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
    let of = |operation: &Operation| match creates_acl(operation) {
        true => BTreeSet::from([Kind::Grant]),
        false => operation.signing_kinds(),
    };
    operations.iter().flat_map(of).collect()
}

/// Returns whether an operation creates the view that carries the grants on a built-in table. The
/// first `GRANT` or `REVOKE` does that, and it changes who may read the table.
fn creates_acl(operation: &Operation) -> bool {
    let Operation::Define { change, .. } = operation else { return false };
    matches!(&**change, RelationChange::Create { schema, kind: RelationKind::View(_), .. }
        if schema == ACL_SCHEMA)
}

/// Returns the total that the operations move or reserve in each token.
#[must_use]
pub fn paid(operations: &[Operation]) -> Vec<TokenAmount> {
    Assessment::of(operations).paid()
}

/// What one operation pays or reserves, as the limits count it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Outlay {
    /// The token.
    pub token: TokenId,
    /// The amount that counts towards the daily total.
    pub amount: Amount,
    /// Whether the operation cannot pay more than `amount`.
    pub is_bounded: bool,
    /// The largest single payment to which it can lead, if that is known.
    pub payment: Option<Amount>,
}

impl Outlay {
    fn of(operation: &Operation) -> Option<Self> {
        let (token, amount) = operation.spends()?;
        // A hold is one payment however often it is increased, and an increase omits the total.
        let is_whole = !matches!(operation, Operation::IncreaseHold { .. });
        Some(Self { token, amount, is_bounded: true, payment: is_whole.then_some(amount) })
    }
}

/// What the limits apply to in a transaction. A server that builds its operations itself may know
/// more about them than they state, such as the total of a hold that one of them increases.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Assessment {
    /// The kinds of its operations.
    pub kinds: BTreeSet<Kind>,
    /// All that they pay or reserve.
    pub outlays: Vec<Outlay>,
}

impl Assessment {
    /// Returns what the operations state themselves.
    #[must_use]
    pub fn of(operations: &[Operation]) -> Self {
        let outlays = operations.iter().filter_map(Outlay::of).collect();
        Self { kinds: kinds(operations), outlays }
    }

    /// Returns the amount that counts towards the daily total of each token.
    #[must_use]
    pub fn paid(&self) -> Vec<TokenAmount> {
        let mut sums: BTreeMap<TokenId, u128> = BTreeMap::new();
        for Outlay { token, amount, .. } in &self.outlays {
            let sum = sums.entry(*token).or_default();
            *sum = sum.saturating_add(amount.0);
        }
        sums.into_iter().map(|(token, sum)| TokenAmount { token, amount: Amount(sum) }).collect()
    }
}

impl Limits {
    /// Checks the kinds of the operations and the amount of each.
    pub(crate) fn check(
        &self,
        assessment: &Assessment,
        token_of: TokenLookup<'_>,
    ) -> Result<(), PolicyError> {
        let is_permitted = |kind: &Kind| match self.kinds.is_empty() {
            true => *kind != Kind::Other || *self == Self::default(),
            false => self.kinds.contains(kind),
        };
        if let Some(kind) = assessment.kinds.iter().find(|kind| !is_permitted(kind)) {
            return Err(PolicyError::Kind(*kind));
        }
        for &Outlay { token, is_bounded, payment, .. } in &assessment.outlays {
            if let Some(amount) = payment {
                let payment = TokenAmount { token, amount };
                check_amount(&self.payment_max, "payment", payment, token_of)?;
            } else if !self.payment_max.is_empty() {
                return Err(PolicyError::Unbounded("payment"));
            }
            if !is_bounded && !self.daily_max.is_empty() {
                return Err(PolicyError::Unbounded("day"));
            }
        }
        Ok(())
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
