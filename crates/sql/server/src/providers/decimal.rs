//! The function `kanjo.to_decimal(token, amount_minor)`: smallest units as a decimal amount.

use super::scope::scope_of;
use crate::error::{Result, SqlError, SqlResultExt as _, code};
use crate::proofs::Verifier;
use kanjo_mvcc::Content;
use kanjo_sql_types::function::{Call, Function};
use kanjo_sql_types::{Datum, Numeric, Type};
use kanjo_types::TokenId;
use kanjo_types::record::{Record, RowKey, Table};

const NAME: &str = "kanjo.to_decimal";

pub(super) fn function() -> Function {
    let function = Function::scalar(NAME, &[Type::INT8, Type::NUMERIC], Type::NUMERIC, to_decimal);
    function.named(&["token", "amount_minor"]).stable()
}

/// Returns NULL for a token that does not exist, which a failed payment can name. A token's decimal
/// places are public and never change, so this needs no privilege and no precondition.
fn to_decimal(call: &Call<'_>) -> Result<Datum> {
    let given = call.numeric(1)?;
    if !given.is_finite() || given.trim_scale().scale() > 0 {
        let message = format!("{NAME}: {given} is not a whole number of smallest units");
        return Err(SqlError::new(code::BAD_VALUE, message));
    }
    let Ok(token) = u32::try_from(call.int(0)?) else { return Ok(Datum::Null) };
    let key = RowKey::token(TokenId(token));
    if let Some(verifier) = Verifier::of(call.env) {
        verifier.record(Table::Tokens, &[(key, key)]);
    }
    let found = scope_of(call.env)?.snapshot.get(Table::Tokens, &key).sql()?;
    let Some(Content::Record(record)) = found.as_ref().map(|version| &version.content) else {
        return Ok(Datum::Null);
    };
    let Record::Token(token) = record.as_ref() else { return Ok(Datum::Null) };
    let units = given.trim_scale().coefficient().into_owned();
    Ok(Numeric::from_big(units, token.decimals.into()).into())
}
