//! Suspension of users by operators.
//!
//! A suspended user can sign nothing, and its schedules stop as they fall due. Its money stays its
//! own: payments to it arrive, and what it agreed to earlier can still be completed by others.

use crate::execute::OperationResult;
use crate::execute::context::ExecutionContext;
use crate::ledger::Ledger;
use kanjo_types::money::Reason;
use kanjo_types::outcome::{Refusal, ResultCode};
use kanjo_types::quota::SuspensionRecord;
use kanjo_types::record::auxiliary::Links;
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::transaction::RefusalError;
use kanjo_types::{TransactionBody, UserId};

impl Ledger {
    /// Checks that no signer of a transaction is suspended. This takes one look-up per signer, so
    /// admission runs it before it verifies signatures.
    ///
    /// # Errors
    /// [`Refusal::SignerSuspended`].
    pub fn check_not_suspended(&self, body: &TransactionBody) -> Result<(), RefusalError> {
        let rows = self.auxiliary(Table::Suspensions);
        if rows.is_empty() {
            return Ok(());
        }
        // Reads the table alone: the write set still holds the previous transaction.
        let is_suspended = |user: &UserId| {
            let record = rows.get(&RowKey::user(*user)).map(|row| &row.record);
            matches!(record, Some(Record::Suspension(record)) if record.suspended)
        };
        let field = if is_suspended(&body.author) {
            "body.author"
        } else if body.parties().iter().any(is_suspended) {
            "body.operations[0].users"
        } else {
            return Ok(());
        };
        Err(RefusalError::new(Refusal::SignerSuspended, field))
    }

    /// Returns a user's latest suspension or resumption, including pending writes.
    pub(crate) fn suspension(&self, user: UserId) -> Option<&SuspensionRecord> {
        match self.auxiliary_record(Table::Suspensions, RowKey::user(user))? {
            Record::Suspension(record) => Some(record),
            _ => None,
        }
    }

    pub(crate) fn is_suspended(&self, user: UserId) -> bool {
        self.suspension(user).is_some_and(|record| record.suspended)
    }

    /// Returns the first signer who is an operator.
    pub(crate) fn signing_operator(&self, ctx: &ExecutionContext<'_>) -> Option<UserId> {
        ctx.signers().find(|signer| self.is_operator(signer))
    }

    /// Suspends or resumes a user, from the next transaction on.
    pub(crate) fn set_suspended(
        &mut self,
        ctx: &ExecutionContext<'_>,
        user: UserId,
        suspended: bool,
        reason: &Reason,
    ) -> OperationResult {
        self.check_users_known(&[user])?;
        let operator = self.signing_operator(ctx).ok_or(ResultCode::NotPermitted)?;
        if self.is_operator(&user) || self.governors.contains(&user) {
            return Err(ResultCode::ProtectedUser);
        }
        match (self.is_suspended(user), suspended) {
            (true, true) => return Err(ResultCode::UserSuspended),
            (false, false) => return Err(ResultCode::NotSuspended),
            _ => {}
        }
        if self.mirror(user).is_some_and(|mirror| mirror.suspended) {
            return Err(ResultCode::MirrorUser);
        }
        self.stage_auxiliary(Record::Suspension(Box::new(SuspensionRecord {
            user,
            links: Links::default(),
            suspended,
            since_ms: ctx.time_ms(),
            operator,
            reason: reason.clone(),
        })));
        self.touch_bindings_of(user)
    }

    /// Checks that the user has been able to veto a recovery of its keys for all of the last
    /// `delay_ms`. Otherwise an operator and the guardians together could take over its wallets.
    pub(crate) fn check_could_veto(
        &self,
        user: UserId,
        delay_ms: u64,
        time_ms: u64,
    ) -> OperationResult {
        match self.suspension(user) {
            Some(record) if record.suspended => Err(ResultCode::UserSuspended),
            Some(record) if record.since_ms.saturating_add(delay_ms) > time_ms => {
                Err(ResultCode::ActionNotReady)
            }
            _ => Ok(()),
        }
    }
}
