//! Stateless validation of a transaction, and the checks that its operations declare.
//!
//! Each error identifies the offending field by its path within the operation, such as
//! `legs[2].amount`. [`crate::transaction::TransactionBody::validate`] prepends the path of the
//! operation.

use crate::access::Access;
use crate::amount::Amount;
use crate::bridge::BridgeOperation;
use crate::field::{
    FieldResult, NUMBER_MAX, RefusalError, ValidationError, ValidationResult, check_each,
    check_payment,
};
use crate::id::UserId;
use crate::idempotency::is_valid_key;
use crate::label::LabelTarget;
use crate::money::{
    ActionRequest, AdminAction, Condition, GRANTS_MAX, Grant, LEGS_MAX, Leg, ORIGINALS_MAX,
    OnInsufficientFunds, Recurrence, ReversalEvidence, Role, WAITING_MAX,
};
use crate::outcome::Refusal;
use crate::policy::DURATION_MAX_MS;
use crate::protocol;
use crate::record::Table;
use crate::relation::StagingStep;
use crate::row::RowSelection;
use crate::signature;
use crate::transaction::{
    KEYS_MAX, OPERATIONS_MAX, Operation, TRANSACTION_BYTES_MAX, TransactionBody,
};
use std::collections::BTreeSet;

/// Returns whether protocol version 1 lacks this kind of operation.
fn is_new_kind(operation: &Operation) -> bool {
    use Operation::{Carry, JoinToken, Locate, OpenChannel, SendPackets, ShareUser};
    matches!(
        operation,
        Carry { .. }
            | Locate { .. }
            | OpenChannel { .. }
            | JoinToken { .. }
            | ShareUser { .. }
            | SendPackets { .. }
    )
}

/// Returns whether a condition of it names a table that this version lacks.
fn names_new_table(operation: &Operation) -> bool {
    let is_new = |condition: &Condition| match condition {
        Condition::Unchanged { table, .. } => table.protocol() > protocol::FIRST,
        _ => false,
    };
    match operation {
        Operation::Require { condition } => is_new(condition),
        Operation::ProposeBundle { conditions, .. } => conditions.iter().any(is_new),
        _ => false,
    }
}

/// Returns whether it has another value that this version lacks.
fn has_new_content(operation: &Operation) -> bool {
    match operation {
        Operation::SetGuardians { grant, .. } => grant.holders.is_empty(),
        Operation::Action { request, .. }
            if let AdminAction::ClosePeriod { lines, .. } = &request.action =>
        {
            lines.iter().any(|line| line.account == "remote")
        }
        Operation::Action { evidence, .. } | Operation::ApproveAction { evidence, .. } => {
            evidence.iter().flat_map(ReversalEvidence::postings).any(|(_, it)| it.is_new())
        }
        _ => false,
    }
}

impl TransactionBody {
    /// Returns the first protocol version that has everything in `operations`.
    #[must_use]
    pub fn version_for(operations: &[Operation]) -> u8 {
        let is_new = |it| is_new_kind(it) || names_new_table(it) || has_new_content(it);
        if operations.iter().any(is_new) { protocol::SECOND } else { protocol::FIRST }
    }

    /// Performs all stateless validation: version, counts, amounts, strings and keys.
    ///
    /// # Errors
    /// Returns the first violation and its field. Within an operation, violations are reported in
    /// the order of [`Refusal`].
    pub fn validate(&self) -> Result<(), RefusalError> {
        if protocol::check(self.version).is_err() {
            return Err(RefusalError::new(Refusal::UnsupportedVersion, "version"));
        }
        if self.version < Self::version_for(&self.operations) {
            return Err(RefusalError::new(Refusal::UnsupportedVersion, "version: must be 2"));
        }
        if self.operations.is_empty() {
            return Err(RefusalError::new(Refusal::NoOperations, "operations"));
        }
        if self.operations.len() > OPERATIONS_MAX {
            return Err(RefusalError::new(Refusal::TooManyOperations, "operations"));
        }
        if self.key_count() > KEYS_MAX {
            return Err(RefusalError::new(Refusal::TooLarge, "operations: at most 8,190 keys"));
        }
        signature::cache_keys(
            self.operations.iter().filter_map(|it| it.keys().of_user()).flat_map(Access::keys),
        );
        for (position, operation) in self.operations.iter().enumerate() {
            let parties = match operation {
                Operation::Parties { .. } if position > 0 => Err("users"),
                Operation::Parties { users } => self.check_excludes_author(users, "users"),
                Operation::Carry { .. } if self.operations.len() > 1 => {
                    let field = format!("operations[{position}].type");
                    return Err(RefusalError::new(Refusal::InvalidCarry, field));
                }
                Operation::ProposeBundle { parties, .. } => {
                    self.check_excludes_author(parties, "parties")
                }
                _ => Ok(()),
            };
            parties
                .map_err(|field| ValidationError::new(Refusal::InvalidParties, field))
                .and_then(|()| operation.validate())
                .map_err(|error| error.within(&format!("operations[{position}]")))?;
        }
        self.check_staging()?;
        self.check_zone_evidence()?;
        self.check_envelope()?;
        self.check_crossing()?;
        self.check_channels()?;
        self.check_label_targets()?;
        self.check_dated()?;
        // Each proof may require the header of a different block.
        if self.evidence_count() > ORIGINALS_MAX {
            return Err(RefusalError::new(
                Refusal::TooLarge,
                "operations: at most 256 reversal proofs and refunds",
            ));
        }
        if self.idempotency_key.as_deref().is_some_and(|key| !is_valid_key(key)) {
            return Err(RefusalError::new(Refusal::InvalidIdempotencyKey, "idempotency_key"));
        }
        Ok(())
    }

    /// Verifies that only the first operation has evidence about another zone. Nothing can then
    /// fail before its verification is charged for.
    fn check_zone_evidence(&self) -> Result<(), RefusalError> {
        let has_evidence = |operation: &Operation| {
            matches!(
                operation,
                Operation::RelayPackets { .. } | Operation::ReportMisbehaviour { .. }
            )
        };
        match self.operations.iter().rposition(has_evidence) {
            None | Some(0) => Ok(()),
            Some(at) => {
                Err(RefusalError::new(Refusal::InvalidEvidence, format!("operations[{at}].type")))
            }
        }
    }

    /// Verifies that a staging step is combined only with the operations that it permits.
    fn check_staging(&self) -> Result<(), RefusalError> {
        let mut steps = self.operations.iter().filter_map(|operation| match operation {
            Operation::Stage { step } => Some(step.as_ref()),
            _ => None,
        });
        let Some(step) = steps.next() else { return Ok(()) };
        let is_permitted = |operation: &Operation| {
            operation.is_condition()
                || matches!(operation, Operation::Stage { .. } | Operation::Parties { .. })
                || matches!(step, StagingStep::Publish { .. })
        };
        if steps.next().is_none() && self.operations.iter().all(is_permitted) {
            return Ok(());
        }
        Err(RefusalError::new(Refusal::Malformed, "operations: a staging step must stand alone"))
    }

    /// Verifies that `users` excludes the author, who is implicitly a party.
    fn check_excludes_author(
        &self,
        users: &[UserId],
        field: &'static str,
    ) -> Result<(), &'static str> {
        if users.contains(&self.author) { Err(field) } else { Ok(()) }
    }

    /// Verifies that each label of a payment names an earlier operation that has no other label.
    fn check_label_targets(&self) -> Result<(), RefusalError> {
        let mut labelled = BTreeSet::new();
        for (position, operation) in self.operations.iter().enumerate() {
            let Some((LabelTarget::Operation(index), _)) = operation.as_label() else { continue };
            let target =
                self.operations.get(index as usize).filter(|_| (index as usize) < position);
            if !target.is_some_and(Operation::can_be_labelled) || !labelled.insert(index) {
                let field = format!("operations[{position}].target");
                return Err(RefusalError::new(Refusal::InvalidLabel, field));
            }
        }
        Ok(())
    }

    /// Verifies that each value date is used, and only by operations that can have one.
    fn check_dated(&self) -> Result<(), RefusalError> {
        let is_date = |operation: &Operation| matches!(operation, Operation::ValueDate { .. });
        let operations = self.operations.iter().enumerate();
        for (position, operation) in operations.skip_while(|(_, it)| !is_date(it)) {
            let is_valid = if is_date(operation) {
                self.operations.get(position + 1).is_some_and(Operation::can_be_dated)
            } else {
                let is_payment_label =
                    matches!(operation.as_label(), Some((LabelTarget::Operation(_), _)));
                operation.can_be_dated() || operation.is_condition() || is_payment_label
            };
            if !is_valid {
                let field = format!("operations[{position}].type");
                return Err(RefusalError::new(Refusal::NoValueDate, field));
            }
        }
        Ok(())
    }

    /// Verifies that an Ethereum transaction is in its envelope, and nowhere else.
    fn check_envelope(&self) -> Result<(), RefusalError> {
        match self.operations.iter().find_map(Operation::as_ethereum) {
            Some((sender, raw)) if *self != Self::envelope(self.chain, sender, raw.to_vec()) => {
                Err(RefusalError::new(Refusal::InvalidEthereum, "operations: not its envelope"))
            }
            _ => Ok(()),
        }
    }

    /// Verifies that channels are opened in transactions of their own. The rules of a token can
    /// then rely on those that it had before the transaction.
    fn check_channels(&self) -> Result<(), RefusalError> {
        let opens = |it: &Operation| {
            matches!(it, Operation::OpenChannel { .. } | Operation::JoinToken { .. })
        };
        let is_permitted = |it: &Operation| {
            opens(it) || matches!(it, Operation::Parties { .. } | Operation::RegisterZone { .. })
        };
        if self.operations.iter().any(opens) && !self.operations.iter().all(is_permitted) {
            return Err(RefusalError::new(Refusal::InvalidChannel, "operations"));
        }
        Ok(())
    }

    /// Verifies that a send or a relay stands alone, and that other operations on bridges are
    /// combined only with each other. They cannot be reversed, and must not shield a payment.
    fn check_crossing(&self) -> Result<(), RefusalError> {
        let crosses = |operation: &Operation| match operation {
            Operation::Bridge { operation } => {
                matches!(**operation, BridgeOperation::Send { .. } | BridgeOperation::Relay { .. })
            }
            _ => false,
        };
        let count = self.operations.len() - usize::from(!self.parties().is_empty());
        let on_bridges = self.operations.iter().filter(|it| matches!(it, Operation::Bridge { .. }));
        let is_mixed = (1..count).contains(&on_bridges.count());
        if is_mixed || (self.operations.len() > 1 && self.operations.iter().any(crosses)) {
            return Err(RefusalError::new(Refusal::InvalidBridge, "operations"));
        }
        Ok(())
    }
}

/// The check of an operation that only the ledger itself may author.
pub(super) const SYSTEM_ONLY: FieldResult = Err((Refusal::SystemOnly, "type"));

/// Prepends `parent` to the field path of an error.
pub(super) fn within(
    parent: &str,
    result: Result<(), impl Into<ValidationError>>,
) -> ValidationResult {
    result.map_err(|error| error.into().within(parent))
}

pub(super) fn check_keys(access: &Access) -> FieldResult {
    access.check().map_err(|_| (Refusal::InvalidKeys, "access"))
}

pub(super) fn check_selection(selection: &RowSelection) -> FieldResult {
    if selection.is_valid() { Ok(()) } else { Err((Refusal::Malformed, "ranges")) }
}

pub(super) fn check_request_numbers(request: &ActionRequest) -> FieldResult {
    match request.action {
        AdminAction::Freeze { until_ms: Some(until_ms), .. } => {
            check_number(until_ms, "action.until_ms")?;
        }
        AdminAction::Audit { height, .. } | AdminAction::ClosePeriod { height, .. } => {
            check_number(height, "action.height")?
        }
        _ => {}
    }
    check_number(request.expires_ms, "expires_ms")
}

/// Validates a 64-bit field that is a number in JSON and has no tighter bound.
pub(super) fn check_number(value: u64, field: &'static str) -> FieldResult {
    if value > NUMBER_MAX { Err((Refusal::NumberTooLarge, field)) } else { Ok(()) }
}

pub(super) fn check_condition(condition: &Condition) -> FieldResult {
    match condition {
        Condition::NotBefore { time_ms } | Condition::NotAfter { time_ms } => {
            check_number(*time_ms, "time_ms")
        }
        Condition::UserIs { version, .. } => check_number(*version, "version"),
        Condition::Unchanged { table: Table::Rows | Table::Relations, .. } => {
            Err((Refusal::Malformed, "table"))
        }
        Condition::Unchanged { from, to, .. } if from > to => Err((Refusal::Malformed, "to")),
        Condition::Unchanged { height, .. } => check_number(*height, "height"),
        _ => Ok(()),
    }
}

/// A transaction with forged evidence is recorded as failed, so its numbers reach the JSON too.
pub(super) fn check_evidence_numbers(evidence: &ReversalEvidence) -> FieldResult {
    let ReversalEvidence { header, record, states, .. } = evidence;
    check_number(header.height.max(header.time_ms), "header")?;
    check_number(record.height.max(record.time_ms), "record")?;
    states.iter().try_for_each(|it| check_number(it.state.version, "states"))
}

pub(super) fn check_schedule(
    amount: Amount,
    every: Option<&Recurrence>,
    times: Option<u32>,
    on_insufficient_funds: OnInsufficientFunds,
) -> FieldResult {
    every.map_or(Ok(()), Recurrence::check)?;
    if times == Some(0) || (times.is_some() && every.is_none()) {
        return Err((Refusal::InvalidSchedule, "times"));
    }
    on_insufficient_funds.check()?;
    let waits = matches!(on_insufficient_funds, OnInsufficientFunds::Wait { .. });
    if waits && (every.is_some() || amount > WAITING_MAX) {
        return Err((Refusal::InvalidSchedule, "on_insufficient_funds"));
    }
    if let Some(Recurrence::Milliseconds(length)) = every {
        check_number(*length, "every.milliseconds")?;
    }
    if let OnInsufficientFunds::Retry { after_ms, .. } = on_insufficient_funds {
        check_number(after_ms, "on_insufficient_funds.retry.after_ms")?;
    }
    Ok(())
}

pub(super) fn check_bundle(conditions: &[Condition], legs: &[Leg]) -> ValidationResult {
    if conditions.len() > LEGS_MAX {
        return Err(ValidationError::new(Refusal::InvalidBundle, "conditions"));
    }
    if !(1..=LEGS_MAX).contains(&legs.len()) {
        return Err(ValidationError::new(Refusal::InvalidBundle, "legs"));
    }
    check_each(legs, "legs", |leg| check_payment(leg.from, leg.to, &leg.amount, &leg.reference))
}

/// Validates a token's grants: each role at most once, in ascending order.
pub(super) fn check_grants(grants: &[Grant]) -> ValidationResult {
    if grants.len() > GRANTS_MAX || !grants.is_sorted_by(|a, b| a.role < b.role) {
        return Err(ValidationError::new(Refusal::InvalidRole, "grants"));
    }
    check_each(grants, "grants", Grant::check_token_role)
}

pub(super) fn check_guardians(grant: &Grant, delay_ms: u64) -> ValidationResult {
    if grant.role != Role::Guardian {
        return Err(ValidationError::new(Refusal::InvalidRole, "grant.role"));
    }
    if !grant.holders.is_empty() || grant.threshold > 1 {
        grant.check().map_err(|error| ValidationError::from(error).within("grant"))?;
    }
    if delay_ms > DURATION_MAX_MS {
        return Err(ValidationError::new(Refusal::InvalidRole, "delay_ms"));
    }
    Ok(())
}

/// Validates the number of reversal proofs. Only a reversal may carry any, at most one per
/// transaction.
pub(super) fn check_evidence(evidence: &[ReversalEvidence], may_reverse: bool) -> FieldResult {
    let max = if may_reverse { ORIGINALS_MAX } else { 0 };
    if evidence.len() > max { Err((Refusal::InvalidReversal, "evidence")) } else { Ok(()) }
}

/// A refund in the same transaction raises its size limit, but must not raise this one.
pub(super) fn check_zone_evidence(evidence: &[u8]) -> FieldResult {
    if evidence.len() > TRANSACTION_BYTES_MAX {
        Err((Refusal::TooLarge, "evidence"))
    } else {
        Ok(())
    }
}
