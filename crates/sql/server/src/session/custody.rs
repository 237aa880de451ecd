//! Signing with custodial keys: passes a role's operations to the custodian, which applies the
//! signing policy and writes the audit log.

use crate::error::{SqlError, code};
use crate::query::engine::Engine;
use crate::session::roles::Role;
use kanjo_client::{BuildError, TransactionBuilder, VALID_FOR_DEFAULT};
use kanjo_custody::{Charge, CustodyError};
use kanjo_mvcc::{Content, Snapshot};
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::transaction::{Operation, SignedTransaction};
use kanjo_types::{Refusal, TokenId, UserId};
use std::time::Duration;

/// Starts a transaction whose validity period fits the ledger's replay window.
pub(super) fn builder(
    engine: &Engine,
    author: UserId,
    idempotency_key: Option<&str>,
) -> Result<TransactionBuilder, SqlError> {
    if let (None, Some(client)) = (engine.valid_for.get(), &engine.client) {
        let unsent = |error| SqlError::new(code::IO, format!("{error}, so nothing was submitted"));
        let window = Duration::from_millis(client.status().map_err(unsent)?.replay_window_ms);
        engine.valid_for.get_or_init(|| VALID_FOR_DEFAULT.min(window / 2));
    }
    let valid_for = engine.valid_for.get().copied().unwrap_or(VALID_FOR_DEFAULT);
    let builder = TransactionBuilder::new(engine.chain, author).valid_for(valid_for);
    Ok(idempotency_key.into_iter().fold(builder, TransactionBuilder::idempotency_key))
}

/// Converts the reason why operations make no valid transaction.
pub(super) fn build_error(error: BuildError) -> SqlError {
    use Refusal::{
        InvalidDecimals, InvalidInterbank, InvalidName, InvalidReference, InvalidSymbol,
        InvalidZone, SameWallet,
    };
    let BuildError::Refused(refused) = error else {
        return SqlError::new(code::IO, error.to_string());
    };
    let code = match refused.refusal {
        // The arguments of `kanjo.pay` and of the functions of zones.
        InvalidDecimals | InvalidInterbank | InvalidName | InvalidReference | InvalidSymbol
        | InvalidZone | SameWallet => code::BAD_VALUE,
        _ => code::LIMIT_EXCEEDED,
    };
    SqlError::new(code, format!("cannot build the transaction: {refused}"))
}

/// Returns a token's symbol and number of decimal places.
fn token(snapshot: &Snapshot, id: TokenId) -> Option<(String, u8)> {
    let found = snapshot.get(Table::Tokens, &RowKey::token(id)).ok()??;
    let Content::Record(record) = &found.content else { return None };
    match record.as_ref() {
        Record::Token(token) => Some((token.symbol.clone(), token.decimals)),
        _ => None,
    }
}

fn not_permitted(message: impl Into<String>) -> SqlError {
    SqlError::new(code::NOT_PERMITTED, message)
}

/// Signs operations with a role's key, if its policy allows them.
pub(crate) fn sign(
    engine: &Engine,
    name: &str,
    role: &Role,
    operations: Vec<Operation>,
    idempotency_key: Option<&str>,
    snapshot: &Snapshot,
) -> Result<(SignedTransaction, Charge), SqlError> {
    let key = role.key.as_ref().ok_or_else(|| {
        let message = "is read-only: this SQL server has no signing key for its user";
        not_permitted(format!("role \"{name}\" {message}"))
    })?;
    let authenticator = &engine.authenticator;
    let limits = authenticator.limits(name).map_err(|error| {
        tracing::error!(%error, "cannot read the roles file: SQL transactions cannot be signed");
        SqlError::new(code::IO, "the SQL server cannot read its roles file")
    })?;
    let role_removed = || not_permitted(format!("role \"{name}\" no longer exists"));
    let limits = limits.ok_or_else(role_removed)?;
    let body = builder(engine, role.user, idempotency_key)?.operations(operations).body();
    let body = body.map_err(build_error)?;
    let role = kanjo_custody::Role { name, limits: &limits, key };
    authenticator.custodian.sign(role, body, &|id| token(snapshot, id)).map_err(|error| {
        let unsent = SqlError::new(code::IO, format!("{error}, so nothing was submitted"));
        match error {
            CustodyError::Policy(why) => not_permitted(format!("the key of role \"{name}\" {why}"))
                .hint("the operator sets the signing policy with `kanjo access`"),
            CustodyError::Key(_) => unsent.hint("the operator must check the PKCS#11 token"),
            CustodyError::Audit(_) => {
                unsent.hint("the operator must check the disk of the SQL server's access directory")
            }
        }
    })
}
