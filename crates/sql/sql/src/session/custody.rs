//! Signing with custodial keys. This is the only place where they are used: the signing policy is
//! checked first, and every signature is in the audit log before its transaction is submitted.

use crate::error::{SqlError, code};
use crate::query::engine::Engine;
use crate::session::roles::Role;
use kanjo_access::audit::writer::AuditEvent;
use kanjo_access::custody::{self, TokenAmount};
use kanjo_client::{BuildError, TransactionBuilder, now_ms};
use kanjo_mvcc::{Content, Snapshot};
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::transaction::{Operation, SignedTransaction};
use kanjo_types::{TokenId, TransactionId};

/// A transaction signed with a custodial key.
pub(crate) struct CustodialTransaction {
    pub transaction: SignedTransaction,
    pub spending: SpendingRecord,
}

/// The data needed to refund the daily limit if a signed transaction has no effect.
pub(crate) struct SpendingRecord {
    id: TransactionId,
    role: String,
    paid: Vec<TokenAmount>,
    time_ms: u64,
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
    (name, role): (&str, &Role),
    operations: Vec<Operation>,
    snapshot: &Snapshot,
) -> Result<CustodialTransaction, SqlError> {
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
    let time_ms = now_ms();
    let token_of = |id| token(snapshot, id);
    let allowed = authenticator.spent.authorize(name, &limits, &operations, &token_of, time_ms);
    allowed.map_err(|error| {
        not_permitted(error.0).hint("the operator sets the signing policy with `kanjo access`")
    })?;
    let (paid, kinds) = (custody::paid(&operations), custody::kinds(&operations));
    let signed = TransactionBuilder::new(engine.chain, role.user).operations(operations).sign(key);
    let transaction = signed.map_err(|error| {
        authenticator.spent.refund(name, &paid, time_ms);
        match error {
            BuildError::Refused(refused) => {
                let message = format!("cannot build the transaction: {refused}");
                SqlError::new(code::LIMIT_EXCEEDED, message)
            }
            BuildError::NoRandomness(_) => SqlError::new(code::IO, error.to_string()),
        }
    })?;
    let (id, name) = (transaction.body.id(), name.to_owned());
    let event = AuditEvent::Signed {
        role: name.clone(),
        user: role.user,
        transaction: id,
        kinds,
        paid: paid.clone(),
    };
    let spending = SpendingRecord { id, role: name, paid, time_ms };
    // Daily totals are rebuilt from the log on restart, and any client can force a restart by
    // exceeding the memory limit. A payment that was submitted first could escape its limit.
    if let Some(Err(error)) = authenticator.audit_log().map(|log| log.append_and_wait(event)) {
        spending.refund(engine);
        return Err(SqlError::new(code::IO, format!("{error}, so nothing was submitted"))
            .hint("the operator must check the disk of the SQL server's access directory"));
    }
    Ok(CustodialTransaction { transaction, spending })
}

impl SpendingRecord {
    /// Removes the transaction's payments from the daily total, once it is known to have had no
    /// effect.
    pub(crate) fn refund(self, engine: &Engine) {
        let Self { id: transaction, role, paid, time_ms } = self;
        if !paid.is_empty() {
            engine.authenticator.spent.refund(&role, &paid, time_ms);
            engine.authenticator.audit(AuditEvent::Undone { role, transaction, paid });
        }
    }
}
