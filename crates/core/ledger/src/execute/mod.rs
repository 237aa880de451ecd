//! Transaction execution: applies one verified transaction to the current state.
//!
//! Operations run in order against a write set. If all succeed, the transaction record is created,
//! then the new record versions, and then the tables are updated. If one fails, the write set is
//! discarded and the failure is recorded under the transaction id. Only a failed
//! [contract call](crate::ops::contract) leaves rows.

pub(crate) mod batch;
pub(crate) mod commit;
pub(crate) mod context;
mod idempotency;
pub(crate) mod journal;
pub(crate) mod parallel;
pub(crate) mod prefetch;
pub(crate) mod work;
pub(crate) mod write_set;

use crate::admission::resolved::StateSlots;
use crate::admission::{
    PreparedTransaction, SignerRecord, VerifiedTransaction, signers_record, unknown_author,
    verify_again,
};
use crate::execute::context::ExecutionContext;
use crate::execute::write_set::{
    PreviousState, UserWrite, WEIGHT_MAX, WalletWrite, WriteKey, weight,
};
use crate::ledger::{BlockContext, Ledger};
use crate::state::dedup::DedupKey;
use crate::state::idempotency::FirstOutcome;
use crate::state::table::Row as _;
use bytes::Bytes;
use kanjo_types::fast_path::FastPath;
use kanjo_types::journal::Posting;
use kanjo_types::outcome::{Refusal, ResultCode};
use kanjo_types::quota::Resource;
use kanjo_types::record::{Record, RowKey, SpentState, StateExtra, Table, TransactionRecord};
use kanjo_types::stored::{Entry, ImpliedKeys, Location, spent_states};
use kanjo_types::transaction::RefusalError;
use kanjo_types::zone::binding::is_zone_wallet_number;
use kanjo_types::{Hash, Operation, TransactionBody, TransactionId, UserId, WalletId, codec};

/// For each written wallet state, whether it is the next one that the operations name.
type NamedRows = smallvec::SmallVec<[bool; 2]>;

/// Number of operations whose wallet states are looked up in one batch.
const LOOK_AHEAD_MAX: usize = 32;
type LookAhead = smallvec::SmallVec<[StateSlots; LOOK_AHEAD_MAX]>;

/// The result of one operation.
pub(crate) type OperationResult = Result<(), ResultCode>;

/// The result of running a transaction's operations, before its write set is committed.
pub(crate) struct Attempt {
    pub author_record: Hash,
    /// The failure code and the index of the failed operation.
    pub failure: Option<(ResultCode, u32)>,
}

/// The parts of a user or system transaction that are needed to record it.
pub(crate) struct TransactionParts<'a> {
    pub raw: &'a Bytes,
    pub id: TransactionId,
    pub witness: Hash,
    pub author_record: Hash,
    pub operations: &'a [Operation],
}

impl<'a> TransactionParts<'a> {
    /// Returns the parts of a transaction submitted by a client.
    pub(crate) fn from_verified(transaction: &'a VerifiedTransaction, author_record: Hash) -> Self {
        let prepared = transaction.prepared();
        Self {
            raw: prepared.raw(),
            id: prepared.id(),
            witness: prepared.witness(),
            author_record,
            operations: &prepared.transaction().body.operations,
        }
    }

    /// Builds the transaction record.
    pub(crate) fn record(
        &self,
        block: BlockContext,
        position: u32,
        spent: Vec<SpentState>,
    ) -> TransactionRecord {
        TransactionRecord {
            id: self.id,
            witness: self.witness,
            height: block.height,
            position,
            time_ms: block.time_ms,
            author_record: self.author_record,
            spent,
        }
    }
}

/// Converts a failure into the result code and the index of the failed operation.
pub(crate) fn result_of(failure: Option<(ResultCode, u32)>) -> (ResultCode, Option<u32>) {
    failure.map_or((ResultCode::Ok, None), |(code, number)| (code, Some(number)))
}

impl Ledger {
    /// Executes a transaction at `position` in `block`. The caller must record the returned entry,
    /// whether the transaction succeeded or failed.
    ///
    /// # Errors
    /// A refusal, which changes nothing and must not be recorded: the transaction is for another
    /// chain, has expired or is valid for too long, its id or idempotency key is already used, a
    /// signer is unknown or suspended, its signatures no longer match the signers' keys, or the
    /// block [is full](Ledger::is_block_full).
    pub fn execute(
        &mut self,
        block: BlockContext,
        position: u32,
        transaction: &VerifiedTransaction,
    ) -> Result<Entry, RefusalError> {
        let Attempt { author_record, failure } = self.attempt(block, position, transaction)?;
        Ok(self.conclude(
            block,
            position,
            &TransactionParts::from_verified(transaction, author_record),
            failure,
        ))
    }

    /// Marks the id and the idempotency key as used, and runs the operations against the write set.
    ///
    /// # Errors
    /// See [`Ledger::execute`].
    pub(crate) fn attempt(
        &mut self,
        block: BlockContext,
        position: u32,
        transaction: &VerifiedTransaction,
    ) -> Result<Attempt, RefusalError> {
        let author_record = self.admit(block, transaction)?;
        let failure = self.run_operations(block, transaction);
        self.block_work += self.transaction_work();
        self.remember_outcome(block, position, transaction.prepared(), failure);
        Ok(Attempt { author_record, failure })
    }

    /// Runs every check that can refuse the transaction, and marks its id as used. Returns the hash
    /// of its signers' records.
    fn admit(
        &mut self,
        block: BlockContext,
        transaction: &VerifiedTransaction,
    ) -> Result<Hash, RefusalError> {
        let prepared = transaction.prepared();
        self.check_admissible(block, transaction)?;
        // A leader executes transactions before `begin_block` is called.
        self.rebuild_stale_indexes();
        let body = &prepared.transaction().body;
        let author_record = self.author_record(transaction)?;
        if let Some(fingerprint) = prepared.fingerprint() {
            self.check_key_available(fingerprint, block.time_ms)?;
        }
        if body.ethereum().is_none() {
            let key = DedupKey::of(prepared);
            self.dedup_window.insert(key);
            if let Some(undo) = &mut self.undo {
                undo.current().ids.push(key);
            }
        }
        self.executed_height = block.height;
        Ok(author_record)
    }

    /// Runs the operations against a new write set. Returns the failure code and the index of the
    /// failed operation, if there is one.
    fn run_operations(
        &mut self,
        block: BlockContext,
        transaction: &VerifiedTransaction,
    ) -> Option<(ResultCode, u32)> {
        let prepared = transaction.prepared();
        let body = &prepared.transaction().body;
        self.write_set.clear();
        self.write_set.author = body.author;
        self.write_set.work.add(work::of_transaction(prepared.transaction(), prepared.raw().len()));
        self.load_resolved_reads(transaction);
        let mut ctx = ExecutionContext {
            block,
            id: prepared.id(),
            number: 0,
            author: body.author,
            parties: body.parties(),
            headers: transaction.headers(),
        };
        let mut failure = None;
        let mut ahead = LookAhead::new();
        for (number, operation) in (0u32..).zip(&body.operations) {
            ctx.number = number;
            if body.operations.len() > 1 && FastPath::ResolvedReads.enter() {
                if ahead.is_empty() {
                    let rest = body.operations.get(number as usize..).unwrap_or_default();
                    ahead = self.look_ahead(rest);
                }
                self.write_set.state_slots = ahead.pop().unwrap_or_default();
            }
            if let Err(code) = self.apply_within_limits(&ctx, operation) {
                failure = Some((code, number));
                break;
            }
        }
        if failure.is_none() && !self.write_set.relations.is_untouched() {
            failure = self.finish_relations().err();
        }
        if let Some(trace) = self.write_set.trace.take() {
            failure = self.finish_calls(*trace, failure);
        }
        failure
    }

    /// Remembers the outcome of a transaction under its idempotency key, if it has one.
    fn remember_outcome(
        &mut self,
        block: BlockContext,
        position: u32,
        prepared: &PreparedTransaction,
        failure: Option<(ResultCode, u32)>,
    ) {
        if let Some(fingerprint) = prepared.fingerprint() {
            let (result, failed_operation) = result_of(failure);
            let at = Location { height: block.height, position };
            let outcome = FirstOutcome { id: prepared.id(), at, result, failed_operation };
            self.remember_key(*fingerprint, outcome, block.time_ms);
        }
    }

    /// Looks up the wallet-state slots of the next operations, in reverse order. The look-ups are
    /// independent, so their cache misses overlap and a batch takes a fraction of the time.
    fn look_ahead(&self, operations: &[Operation]) -> LookAhead {
        let next = operations.get(..LOOK_AHEAD_MAX).unwrap_or(operations);
        let slots = |operation: &Operation| match operation {
            Operation::Transfer { token, from, to, .. } => {
                [*from, *to].map(|wallet| self.states.find(&(wallet, *token)))
            }
            _ => StateSlots::default(),
        };
        let ahead: LookAhead = next.iter().rev().map(slots).collect();
        self.prefetch_wallets(ahead.iter().flatten().flatten().copied());
        ahead
    }

    /// Builds the transaction's entry and, if it succeeded, commits the write set.
    pub(crate) fn conclude(
        &mut self,
        block: BlockContext,
        position: u32,
        parts: &TransactionParts<'_>,
        failure: Option<(ResultCode, u32)>,
    ) -> Entry {
        let (spent, named) =
            if failure.is_none() { self.spent(parts.operations) } else { Default::default() };
        let record = parts.record(block, position, spent);
        let hash = record.hash();
        self.executed_height = block.height;
        let (rows, stored_postings) = if failure.is_none() || self.write_set.survives_failure {
            self.stage_quota_records();
            (self.commit(&record, hash, &named), self.write_set.stored_postings())
        } else {
            Default::default()
        };
        let (result, failed_operation) = result_of(failure);
        Entry {
            raw: parts.raw.clone(),
            record,
            hash,
            result,
            failed_operation,
            rows,
            stored_postings,
        }
    }

    fn check_admissible(
        &self,
        block: BlockContext,
        transaction: &VerifiedTransaction,
    ) -> Result<(), RefusalError> {
        let prepared = transaction.prepared();
        let body = &prepared.transaction().body;
        if body.chain != self.chain() {
            return Err(RefusalError::new(Refusal::WrongChain, "body.chain"));
        }
        self.check_not_repeated(transaction, block.time_ms)?;
        self.check_validity(prepared, block.time_ms)?;
        body.ethereum().map_or(Ok(()), |ethereum| self.check_ethereum(ethereum, false))?;
        if self.is_block_full() {
            return Err(RefusalError::new(
                Refusal::Overloaded,
                "block: its work budget is used up",
            ));
        }
        Ok(())
    }

    /// Runs the checks at `time_ms` that need no signature verification.
    ///
    /// # Errors
    /// The first of [`Refusal::Expired`], [`Refusal::ValidTooLong`], [`Refusal::AlreadyUsed`] and
    /// [`Refusal::SignerSuspended`] that applies. An Ethereum transaction has
    /// [`Refusal::InvalidEthereum`] and [`Refusal::NonceTooLow`] in place of the first three.
    pub fn check_validity(
        &self,
        transaction: &PreparedTransaction,
        time_ms: u64,
    ) -> Result<(), RefusalError> {
        let body = &transaction.transaction().body;
        if let Some(ethereum) = body.ethereum() {
            self.check_ethereum(ethereum, true)?;
            return self.check_not_suspended(body);
        }
        if body.valid_until_ms < time_ms {
            return Err(RefusalError::new(Refusal::Expired, "body.valid_until_ms"));
        }
        self.check_within_replay_window(body, time_ms)?;
        if self.dedup_window.contains(DedupKey::of(transaction)) {
            return Err(RefusalError::new(Refusal::AlreadyUsed, "id"));
        }
        self.check_not_suspended(body)
    }

    fn check_within_replay_window(
        &self,
        body: &TransactionBody,
        time_ms: u64,
    ) -> Result<(), RefusalError> {
        if body.valid_until_ms.saturating_sub(time_ms) > self.replay_window_ms {
            return Err(RefusalError::new(Refusal::ValidTooLong, "body.valid_until_ms"));
        }
        Ok(())
    }

    /// Returns the cost of re-verifying the signatures during execution, in units of one Ed25519
    /// verification. It is 0 unless a signer's keys have changed since verification.
    #[must_use]
    pub fn reverification_cost(&self, transaction: &VerifiedTransaction) -> usize {
        if self.are_signers_current(transaction) {
            return 0;
        }
        let keys = self.author_keys(transaction.prepared().transaction());
        keys.map_or(0, |keys| keys.cost())
    }

    /// Returns `true` if the signatures were verified against the signers' current records.
    pub(crate) fn are_signers_current(&self, transaction: &VerifiedTransaction) -> bool {
        let is_unchanged = self.is_current(transaction.resolved());
        let is_current = |signer: &SignerRecord| {
            let is_at = |slot| self.users.at(slot).is_some_and(|row| row.hash == signer.record);
            signer.slot.is_some_and(|slot| is_unchanged || is_at(slot))
        };
        transaction.signers().iter().all(is_current)
    }

    /// Returns the hash of the author's current record, after re-verifying the signatures if the
    /// keys have changed. The hash is zero for a self-registering user. With several signers it is
    /// a digest of all their records.
    fn author_record(&self, transaction: &VerifiedTransaction) -> Result<Hash, RefusalError> {
        let checked = transaction.signers();
        if self.are_signers_current(transaction) {
            return Ok(signers_record(checked));
        }
        let prepared = transaction.prepared();
        let keys = self.author_keys(prepared.transaction()).ok_or_else(unknown_author)?;
        if keys.signers() != checked {
            verify_again(prepared, &keys)?;
        }
        Ok(signers_record(keys.signers()))
    }

    /// Returns the spent states and, for each written state, whether it is the next one that the
    /// operations name.
    pub(crate) fn spent(&self, operations: &[Operation]) -> (Vec<SpentState>, NamedRows) {
        if FastPath::SimpleTransfers.enter()
            && let Some(plain) = self.spent_by_single_transfer(operations)
        {
            return plain;
        }
        let mut walk = ImpliedKeys::new(operations);
        let writes = || self.write_set.states.iter();
        let named: NamedRows = writes().map(|(key, _)| walk.is_next(*key)).collect();
        let kept = writes()
            .zip(&named)
            .map(|((key, write), named)| (*key, *named && write.extra.canonical().is_none()));
        let spent_of = |key| {
            let before = self.write_set.states.get(&key)?.before?;
            Some(SpentState { state: before.hash, transaction: before.transaction })
        };
        let spent = spent_states(operations, kept).into_iter().filter_map(spent_of).collect();
        (spent, named)
    }

    /// Fast path of `spent` for a single transfer that touched only its two wallets. Builds no
    /// intermediate lists.
    fn spent_by_single_transfer(
        &self,
        operations: &[Operation],
    ) -> Option<(Vec<SpentState>, NamedRows)> {
        let [Operation::Transfer { token, from, to, .. }] = operations else { return None };
        let mut writes = self.write_set.states.iter();
        let (payer, payee) = (writes.next()?, writes.next()?);
        let plain = writes.next().is_none()
            && payer.0 == (*from, *token)
            && payee.0 == (*to, *token)
            && payer.1.extra == StateExtra::default()
            && payee.1.extra == StateExtra::default();
        let spent_of = |before: PreviousState| SpentState {
            state: before.hash,
            transaction: before.transaction,
        };
        let spent = || payer.1.before.map(spent_of).into_iter().collect();
        plain.then(|| (spent(), smallvec::smallvec![true, true]))
    }

    /// Charges for an operation, applies it, and checks the transaction's limits.
    fn apply_within_limits(
        &mut self,
        ctx: &ExecutionContext<'_>,
        operation: &Operation,
    ) -> OperationResult {
        self.write_set.work.charge(self.operation_work(operation))?;
        self.write_set.postings.extend(Posting::implied_by(ctx.number, operation));
        let first_stored = self.write_set.postings.len();
        self.apply(ctx, operation)?;
        self.add_postings_to_bindings(first_stored)?;
        self.check_limits()
    }

    fn apply(&mut self, ctx: &ExecutionContext<'_>, operation: &Operation) -> OperationResult {
        match operation {
            Operation::CreateUser { access, number } => {
                if !self.may_register_users(ctx.author) {
                    return Err(ResultCode::NotPermitted);
                }
                let id = UserId::derive(self.chain(), access, *number);
                if self.user_known(&id) {
                    return Err(ResultCode::UserExists);
                }
                if id != ctx.author {
                    self.use_quota(ctx.author, Resource::Users, 1);
                }
                self.stage_user(id, UserWrite { access: access.clone(), sponsor: ctx.author });
                Ok(())
            }
            Operation::CreateWallet { owner, number } => self.create_wallet(ctx, *owner, *number),
            Operation::CreateToken { .. } => self.create_token(ctx, operation),
            Operation::Issue { token, to, amount } => self.issue(ctx, *token, *to, *amount),
            Operation::Redeem { token, from, amount } => self.redeem(ctx, *token, *from, *amount),
            Operation::Transfer { token, from, to, amount, .. } => {
                self.transfer(ctx, *token, *from, *to, *amount)
            }
            Operation::RotateKeys { user, access } => {
                self.check_users_known(&[*user])?;
                if !ctx.signed_by(user) {
                    return Err(ResultCode::NotYourUser);
                }
                self.replace_keys(*user, access)
            }
            Operation::SetQuota { user, resource, limit } => {
                self.set_quota(ctx, *user, *resource, *limit)
            }
            Operation::SuspendUser { user, reason } => self.set_suspended(ctx, *user, true, reason),
            Operation::ResumeUser { user, reason } => self.set_suspended(ctx, *user, false, reason),
            Operation::Label { .. } => self.label(ctx, operation),
            Operation::CloseWallet { wallet } => self.close_wallet(ctx, *wallet),
            Operation::Refund { .. } => self.refund(ctx, operation),
            Operation::RegisterZone { name, peer, trust, slots } => {
                self.register_zone(ctx, (name, *peer), **trust, *slots)
            }
            Operation::ReviveZone { client, trust } => self.revive_zone(ctx, *client, **trust),
            Operation::RelayPackets { client, evidence } => {
                self.relay_packets(ctx, *client, evidence)
            }
            Operation::ReportMisbehaviour { client, evidence } => {
                self.report_misbehaviour(ctx, *client, evidence)
            }
            Operation::Zone { operation } => self.apply_zone(ctx, operation),
            Operation::Contract { operation } => self.apply_contract(ctx, operation),
            Operation::Bridge { operation } => self.apply_bridge(ctx, operation),
            _ => self.apply_extended(ctx, operation),
        }
    }

    /// Applies the operations other than the basic ones. See `docs/concepts/money.md`.
    fn apply_extended(
        &mut self,
        ctx: &ExecutionContext<'_>,
        operation: &Operation,
    ) -> OperationResult {
        match operation {
            Operation::Parties { .. } => Ok(()),
            Operation::Require { condition } => self.require(ctx, condition),
            Operation::Reserve { .. } => self.reserve(ctx, operation),
            Operation::Post { pending, amount } => self.post(ctx, *pending, *amount),
            Operation::Void { pending } => self.void(ctx, *pending),
            Operation::ProposeBundle { parties, conditions, legs, expires_ms } => {
                self.propose_bundle(ctx, parties, conditions, legs, *expires_ms)
            }
            Operation::AgreeBundle { bundle } => self.agree_bundle(ctx, *bundle),
            Operation::DeclineBundle { bundle } => self.decline_bundle(ctx, *bundle),
            Operation::Schedule { .. } => self.schedule(ctx, operation),
            Operation::CancelSchedule { schedule } => self.cancel_schedule(ctx, *schedule),
            Operation::CancelSchedules { payer } => self.cancel_schedules(ctx, *payer),
            Operation::SetAttribute { user, name, commitment } => {
                self.set_attribute(ctx, *user, name, *commitment)
            }
            Operation::EraseAttribute { user, name } => self.erase_attribute(ctx, *user, name),
            Operation::SetGuardians { grant, delay_ms } => {
                self.set_guardians(ctx, grant, *delay_ms)
            }
            Operation::Action { request: order, evidence } => {
                self.order_action(ctx, order, evidence)
            }
            Operation::ApproveAction { action, evidence } => {
                self.approve_action(ctx, *action, evidence)
            }
            Operation::RejectAction { action } => self.reject_action(ctx, *action),
            Operation::FinishAction { action } => self.finish_action(ctx, *action),
            Operation::SettleClaim { claim } => self.settle_claim(ctx, *claim),
            Operation::PayInterest { .. } => self.pay_interest(ctx, operation),
            Operation::ChangeMembership { change } => self.change_membership(ctx, change),
            Operation::Define { relation, expected, change } => {
                self.define(ctx, *relation, *expected, change)
            }
            Operation::Write { relation, definition, changes } => {
                self.write(ctx, *relation, *definition, changes)
            }
            Operation::RequireUnchanged { relation, height, rows } => {
                self.require_unchanged(ctx, *relation, *height, rows)
            }
            Operation::Stage { step } => self.stage(ctx, step),
            Operation::CreateNetting { token, context, members, timeouts } => {
                self.create_netting(ctx, *token, *context, members, *timeouts)
            }
            Operation::PayIntoNetting { netting, member, from, amount } => {
                self.pay_into_netting(ctx, (*netting, *member), *from, *amount)
            }
            Operation::PayOutOfNetting { netting, member, to, amount, proof } => {
                self.pay_out_of_netting(ctx, (*netting, *member), *to, *amount, proof)
            }
            Operation::OpenNettingRound { netting, member } => {
                self.open_netting_round(ctx, (*netting, *member))
            }
            Operation::PostToNetting { netting, member, round, message } => {
                self.post_to_netting(ctx, (*netting, *member), *round, message)
            }
            Operation::SettleNetting { netting, member, settlement } => {
                self.settle_netting(ctx, (*netting, *member), settlement)
            }
            Operation::NetPayments { token, schedules } => {
                self.net_payments(ctx, *token, schedules)
            }
            Operation::LimitNetting { token, from, to, max_amount } => {
                self.limit_netting(ctx, (*token, *from, *to), *max_amount)
            }
            // The basic operations are handled by `apply`. System operations never get here,
            // because validation refuses them from clients.
            _ => Err(ResultCode::NotPermitted),
        }
    }

    /// Checks that the transaction is still within its work budget, the weight limit and the
    /// quotas.
    pub(crate) fn check_limits(&self) -> OperationResult {
        self.write_set.work.check()?;
        if self.write_set.weight > WEIGHT_MAX {
            return Err(ResultCode::WorkLimit);
        }
        if self.write_set.is_over_quota { Err(ResultCode::QuotaExceeded) } else { Ok(()) }
    }

    pub(crate) fn user_known(&self, id: &UserId) -> bool {
        self.write_set.users.position(id).is_some() || self.users.find(id).is_some()
    }

    pub(crate) fn sponsor_of(&self, id: &UserId) -> Option<UserId> {
        let write = self.write_set.users.get(id).map(|write| write.sponsor);
        write.or_else(|| self.users.get(id).map(|row| row.sponsor))
    }

    /// Stages a new version of a user.
    pub(crate) fn stage_user(&mut self, user: UserId, write: UserWrite) {
        if let Some(existing) = self.write_set.users.get_mut(&user) {
            *existing = write;
        } else {
            self.write_set.users.push(user, write);
            self.write_set.order.push(WriteKey::User(user));
        }
    }

    fn create_wallet(
        &mut self,
        ctx: &ExecutionContext<'_>,
        owner: UserId,
        number: u64,
    ) -> OperationResult {
        let sponsor = self.sponsor_of(&owner).ok_or(ResultCode::UnknownUser)?;
        if !ctx.signed_by(&owner) && !ctx.signed_by(&sponsor) {
            return Err(ResultCode::NotPermitted);
        }
        if is_zone_wallet_number(number) {
            return Err(ResultCode::ZoneWallet);
        }
        let id = WalletId::derive(self.chain(), owner, number);
        if self.write_set.wallets.position(&id).is_some() || self.wallets.find(&id).is_some() {
            return Err(ResultCode::WalletExists);
        }
        if number != 0 {
            let signer = if ctx.signed_by(&owner) { owner } else { sponsor };
            self.use_quota(signer, Resource::Wallets, 1);
        }
        self.stage_wallet(id, WalletWrite { owner, number });
        Ok(())
    }

    /// Stages a wallet that does not exist yet.
    pub(crate) fn stage_wallet(&mut self, id: WalletId, write: WalletWrite) {
        self.write_set.wallets.push(id, write);
        self.write_set.order.push(WriteKey::Wallet(id));
    }

    /// Returns the latest version of an auxiliary row, including this transaction's pending writes.
    pub(crate) fn auxiliary_record(&self, table: Table, key: RowKey) -> Option<&Record> {
        if !self.write_set.auxiliary.is_empty()
            && let Some(write) = self.write_set.auxiliary.get(&(table, key))
        {
            return Some(write);
        }
        let rows = self.auxiliary(table);
        if rows.is_empty() {
            return None;
        }
        rows.get(&key).map(|row| &row.record)
    }

    /// Returns the hash of the latest recorded version of an auxiliary row, or zero if there is
    /// none.
    pub(crate) fn auxiliary_hash(&self, table: Table, key: RowKey) -> Hash {
        self.auxiliary(table).get(&key).map_or(Hash::ZERO, |row| row.hash())
    }

    /// Stages a new version of an auxiliary row, and charges its weight, work and quotas.
    pub(crate) fn stage_auxiliary(&mut self, record: Record) {
        let Some((table, key)) = record.table_and_key() else { return };
        self.write_set.weight = self.write_set.weight.saturating_add(weight(&record));
        self.write_set.work.add(work::of_record(codec::length(&record)));
        self.account_for(table, key, &record);
        self.stage_version(table, key, record);
    }

    /// Stages a new version of an auxiliary row free of charge. Sets its version number and the
    /// link to the previous version; the link to the transaction is set on commit.
    pub(crate) fn stage_version(&mut self, table: Table, key: RowKey, mut record: Record) {
        let old = self.auxiliary(table).get(&key);
        let version = old.map_or(0, |row| row.record.version()) + 1;
        let previous = old.map_or(Hash::ZERO, |row| row.hash());
        if let Some(links) = record.links_mut() {
            *links = kanjo_types::record::auxiliary::Links {
                version,
                previous,
                transaction: Hash::ZERO,
            };
        }
        if let Some(existing) = self.write_set.auxiliary.get_mut(&(table, key)) {
            *existing = record;
        } else {
            self.write_set.auxiliary.push((table, key), record);
            self.write_set.order.push(WriteKey::Auxiliary(table, key));
        }
    }
}
