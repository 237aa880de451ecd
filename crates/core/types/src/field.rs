//! Validation of single fields: the shared bounds and checks, and errors that name the field.

use crate::amount::Amount;
use crate::id::WalletId;
use crate::outcome::Refusal;

/// Maximum length of a payment reference, in bytes.
pub const REFERENCE_BYTES_MAX: usize = 64;
/// Maximum length of a token symbol, in characters.
pub const SYMBOL_CHARS_MAX: usize = 12;
/// Maximum length of a token name, in bytes.
pub const NAME_BYTES_MAX: usize = 64;
/// Maximum time, duration or counter in an operation: the last millisecond of the year 9999. The
/// sum of two such values is still far below 2⁵³, so times stay exact as JSON numbers.
pub const NUMBER_MAX: u64 = 253_402_300_799_999;
/// Maximum decimal places of a token.
pub const DECIMALS_MAX: u8 = 30;

/// A refusal, with the field that caused it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{refusal} (field: {field})")]
pub struct RefusalError {
    /// The reason for the refusal.
    pub refusal: Refusal,
    /// Path of the offending field, such as `operations[3].amount`.
    pub field: String,
}

impl RefusalError {
    /// Creates a refusal caused by `field`.
    #[must_use]
    pub fn new(refusal: Refusal, field: impl Into<String>) -> Self {
        Self { refusal, field: field.into() }
    }
}

/// A validation result whose error names a direct field.
pub(crate) type FieldResult = Result<(), (Refusal, &'static str)>;

/// A validation result whose error has a nested field path.
pub(crate) type ValidationResult = Result<(), ValidationError>;

/// A refusal and the path of the offending field, relative to the value being validated.
pub(crate) struct ValidationError {
    refusal: Refusal,
    field: String,
}

impl From<(Refusal, &'static str)> for ValidationError {
    fn from((refusal, field): (Refusal, &'static str)) -> Self {
        Self::new(refusal, field)
    }
}

impl ValidationError {
    pub(crate) fn new(refusal: Refusal, field: &str) -> Self {
        Self { refusal, field: field.to_owned() }
    }

    /// Prepends `parent` to the field path.
    pub(crate) fn within(self, parent: &str) -> Self {
        Self { field: format!("{parent}.{}", self.field), ..self }
    }
}

impl From<ValidationError> for RefusalError {
    fn from(error: ValidationError) -> Self {
        Self { refusal: error.refusal, field: error.field }
    }
}

/// Validates each item and adds its index to the path of any error.
pub(crate) fn check_each<T>(
    items: &[T],
    parent: &str,
    check: impl Fn(&T) -> FieldResult,
) -> ValidationResult {
    for (position, item) in items.iter().enumerate() {
        check(item).map_err(|error| {
            ValidationError::from(error).within(&format!("{parent}[{position}]"))
        })?;
    }
    Ok(())
}

pub(crate) fn check_payment(
    from: WalletId,
    to: WalletId,
    amount: &Amount,
    reference: &str,
) -> FieldResult {
    check_positive(amount)?;
    if from == to {
        return Err((Refusal::SameWallet, "to"));
    }
    check_reference(reference)
}

pub(crate) fn check_positive(amount: &Amount) -> FieldResult {
    if amount.0 == 0 { Err((Refusal::ZeroAmount, "amount")) } else { Ok(()) }
}

pub(crate) fn check_reference(reference: &str) -> FieldResult {
    if reference.len() > REFERENCE_BYTES_MAX || reference.chars().any(char::is_control) {
        return Err((Refusal::InvalidReference, "reference"));
    }
    Ok(())
}

/// Validates a token's symbol, name and decimal places.
///
/// # Errors
/// Returns the refusal and the offending field.
pub fn check_token(symbol: &str, name: &str, decimals: u8) -> Result<(), (Refusal, &'static str)> {
    let symbol_is_valid = symbol.len() <= SYMBOL_CHARS_MAX
        && symbol.bytes().next().is_some_and(|byte| byte.is_ascii_uppercase())
        && symbol.bytes().all(|byte| byte.is_ascii_uppercase() || byte.is_ascii_digit());
    if !symbol_is_valid {
        return Err((Refusal::InvalidSymbol, "symbol"));
    }
    if name.is_empty() || name.len() > NAME_BYTES_MAX || name.chars().any(char::is_control) {
        return Err((Refusal::InvalidName, "name"));
    }
    if decimals > DECIMALS_MAX {
        return Err((Refusal::InvalidDecimals, "decimals"));
    }
    Ok(())
}
