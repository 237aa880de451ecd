//! The holders of roles, and the check that enough of them have signed.

use crate::transaction::{OperationResult, Transaction};
use kanjo_types::money::{Role, Scope};
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::RowKey;
use kanjo_types::record::auxiliary::AuthorityRecord;
use kanjo_types::{TokenId, UserId};

/// The holders of a role, how many of them must approve an action, and the delay before it then
/// takes effect.
pub(crate) struct RoleAssignment<'a> {
    pub users: &'a [UserId],
    pub threshold: usize,
    pub delay_ms: u64,
}

/// Returns the record of a role's holders as it was before this transaction. Like new keys, new
/// holders take effect from the next transaction. For a token created in this transaction,
/// returns its initial holders.
fn authority_record<'t>(
    tx: &'t Transaction<'_>,
    scope: Scope,
    role: Role,
) -> Option<&'t AuthorityRecord> {
    let key = RowKey::authority(scope, role);
    let is_new = matches!(scope, Scope::Token(token) if tx.committed().token(token).is_none());
    if is_new { tx.get(key) } else { tx.committed().get(key) }
}

/// Returns the holders of a role. Without an authority record, a token's roles are held by its
/// issuer alone, and a user has no guardians (`None`).
pub(crate) fn role_assignment<'t>(
    tx: &'t Transaction<'_>,
    scope: Scope,
    role: Role,
) -> Option<RoleAssignment<'t>> {
    if let Some(record) = authority_record(tx, scope, role) {
        return Some(RoleAssignment {
            users: &record.holders,
            threshold: usize::from(record.threshold),
            delay_ms: record.delay_ms,
        });
    }
    match scope {
        Scope::Token(token) => {
            let users = std::slice::from_ref(&tx.token_record(token)?.issuer);
            Some(RoleAssignment { users, threshold: 1, delay_ms: 0 })
        }
        Scope::User(_) => None,
    }
}

impl Transaction<'_> {
    /// Checks that as many holders of a token's role have signed as its threshold demands.
    pub(crate) fn check_role(&self, token: TokenId, role: Role) -> OperationResult {
        let held = role_assignment(self, Scope::Token(token), role);
        let held = held.ok_or(ResultCode::UnknownToken)?;
        let signing = || held.users.iter().copied().filter(|user| self.signed_by(user));
        match (signing().count(), role) {
            (0, Role::Issuer) => Err(ResultCode::NotIssuer),
            (0, Role::Accountant) => Err(ResultCode::NotAccountant),
            (0, _) => Err(ResultCode::NotHolder),
            (count, _) if count < held.threshold => Err(ResultCode::ApprovalNeeded),
            _ if held.threshold == 1 => Ok(()),
            _ => self.check_separate_keys(&[], &signing().collect::<Vec<_>>()),
        }
    }
}
