//! Batch execution: runs conflict-free [payments](crate::admission::Payment) as a batch and hashes
//! their records in SIMD lanes.
//!
//! ```text
//!  payment 1 ─▶ executed ─┐                 ┌▶ 4 hashes ─┐           ┌▶ rows installed
//!  payment 2 ─▶ executed ─┼▶ records, links ┼▶ 4 hashes  ├─ batched ─┼▶ rows installed
//!  payment 3 ─▶ executed ─┘                 └▶ 4 hashes ─┘           └▶ rows installed
//! ```
//! Each payment is executed in order, by the same rules as any other transaction. Because no two
//! touch the same wallet state, no record contains the hash of another payment's record, so they
//! can be hashed in parallel. Hashing dominates the cost of executing a payment.
//!
//! The exception is the wallet that receives a token's fees. No rule depends on its balance, so
//! each payment is executed as if it were the first to pay a fee. The versions of that wallet are
//! then [chained](link_fees), which takes two hashes per payment that cannot be batched.
//!
//! # Invariants
//! - The results equal those of calling [`Ledger::execute`] on the same transactions one by one.

use crate::admission::{Payment, VerifiedTransaction};
use crate::execute::{Attempt, Ledger};
use crate::state::rows::{AuxiliaryRow, StateRow};
use crate::state::table::Placement;
use crate::state::{BlockContext, State};
use crate::transaction::commit::{TransactionParts, result_of};
use crate::transaction::write_set::WriteSet;
use kanjo_types::fast_path::FastPath;
use kanjo_types::invariant::guaranteed;
use kanjo_types::journal::{Posting, PostingKind, hash_all_journals};
use kanjo_types::record::auxiliary::TermsRecord;
use kanjo_types::record::{
    Record, RowKey, SpentState, Table, TransactionRecord, WalletStateRecord,
};
use kanjo_types::stored::{Entry, Location, Row};
use kanjo_types::transaction::RefusalError;
use kanjo_types::{Amount, Hash, UserId};
use smallvec::SmallVec;

/// Maximum batch size. This many hashes fill the widest SIMD registers.
pub(super) const BATCH_MAX: usize = 16;

type Payments<'a> = SmallVec<[&'a VerifiedTransaction; BATCH_MAX]>;

/// What a payment uses besides the rows that it names.
#[derive(Clone, Copy, Default)]
pub(super) struct Footprint {
    /// The owners of its wallets, if limits per user make it read all their wallets.
    pub owners: Option<[UserId; 2]>,
    /// Whether it may pay a fee.
    pub has_fee: bool,
}

/// Conflict-free payments that are executed, but not hashed or installed.
pub(super) struct PaymentBatch {
    entries: Vec<Entry>,
    /// The postings of all successful payments.
    postings: Vec<Posting>,
}

impl PaymentBatch {
    pub(super) fn with_capacity(payments: usize) -> Self {
        Self { entries: Vec::with_capacity(payments), postings: Vec::with_capacity(payments) }
    }

    /// Hashes the journals, and returns the entries for [`hash_records`].
    pub(super) fn hash_journals(self) -> Vec<Entry> {
        let Self { mut entries, postings } = self;
        let mut rest = postings.as_slice();
        let own = |entry: &Entry| {
            let count = if entry.result.is_ok() { 1 + usize::from(has_fee(entry)) } else { 0 };
            guaranteed(rest.split_off(..count), "a payment has its posting and that of its fee")
        };
        let postings: SmallVec<[_; BATCH_MAX]> = entries.iter().map(own).collect();
        hash_all_journals(&mut entries, postings.iter().copied());
        entries
    }
}

fn fee_of(entry: &Entry) -> Option<&Posting> {
    entry.stored_postings.last().filter(|posting| posting.kind == PostingKind::Fee)
}

fn has_fee(entry: &Entry) -> bool {
    fee_of(entry).is_some()
}

fn location(entry: &Entry) -> Location {
    Location { height: entry.record.height, position: entry.record.position }
}

/// Sets the hash of an entry's record, and the links of its rows to that.
fn set_hash(entry: &mut Entry, hash: Hash) {
    entry.hash = hash;
    for row in &mut entry.rows {
        if let Record::WalletState(state) = &mut row.record {
            state.transaction = hash;
        } else {
            guaranteed(row.record.links_mut(), "an external id has links").transaction = hash;
        }
    }
}

/// Makes each version of a fee receiver's state follow the one before it, instead of the committed
/// one. Hashes those versions, and the transaction records that spend them. With `blinds`, it
/// blinds the spent state of the receiver.
fn link_fees(entries: &mut [Entry], blinds: bool) {
    let mut newest = SmallVec::<[(WalletStateRecord, Hash, Location); 1]>::new();
    for entry in entries.iter_mut().filter(|entry| has_fee(entry)) {
        let at = location(entry);
        let fee = guaranteed(fee_of(entry), "a fee has a posting").amount;
        let row = guaranteed(entry.rows.last_mut(), "the receiver's state is the last row");
        let Record::WalletState(state) = &mut row.record else { unreachable!("it is a state") };
        let same = newest.iter().position(|(other, ..)| other.key() == state.key());
        if let Some((previous, hash, previous_at)) = same.map(|it| newest.remove(it)) {
            state.balance =
                guaranteed(previous.balance.checked_add(fee), "no balance can overflow");
            (state.version, state.previous) = (previous.version + 1, hash);
            row.previous_at = previous_at;
            let spent = guaranteed(entry.record.spent.last_mut(), "the receiver's is spent last");
            *spent = SpentState { state: hash, transaction: previous.transaction };
        }
        entry.record.spent.last_mut().filter(|_| blinds).into_iter().for_each(SpentState::blind);
        set_hash(entry, entry.record.hash());
        let row = guaranteed(entry.rows.last_mut(), "the receiver's state is the last row");
        row.hash = row.record.hash();
        newest.extend(row.state().map(|state| (state.clone(), row.hash, at)));
    }
}

/// Hashes the transaction records of conflict-free payments, then the rows that link to them. The
/// entries must be in order of position, and their journals must be hashed. With `blinds`, it first
/// blinds their spent states.
pub(super) fn hash_records(entries: &mut [Entry], blinds: bool) {
    if blinds {
        SpentState::blind_all(entries.iter_mut().flat_map(|entry| {
            let known = entry.record.spent.len() - usize::from(has_fee(entry));
            entry.record.spent.iter_mut().take(known)
        }));
    }
    link_fees(entries, blinds);
    let records = entries.iter().filter(|entry| !has_fee(entry)).map(|entry| &entry.record);
    let hashes = TransactionRecord::hashes(records);
    let without_fee = entries.iter_mut().filter(|entry| !has_fee(entry));
    without_fee.zip(hashes).for_each(|(entry, hash)| set_hash(entry, hash));
    let is_unhashed = |row: &Row| row.hash == Hash::ZERO;
    let rows = entries.iter().flat_map(|entry| &entry.rows).filter(|row| is_unhashed(row));
    let hashes = Record::hashes(rows.map(|row| &row.record));
    let rows = entries.iter_mut().flat_map(|entry| &mut entry.rows).filter(|row| is_unhashed(row));
    rows.zip(hashes).for_each(|(row, hash)| row.hash = hash);
}

impl Ledger {
    /// Executes the longest prefix of `transactions`, up to the batch size, that consists of
    /// [payments](crate::PreparedTransaction::is_payment) between distinct wallets. It ends early
    /// if the block becomes full, and after a failure, whose charge decides whether the next one
    /// can be recorded.
    ///
    /// Returns the result of [`Ledger::execute`] for each. Positions are assigned from `position`
    /// onwards, skipping refused transactions. Returns an empty list if the first transaction must
    /// be executed alone.
    pub fn execute_batch<'a>(
        &mut self,
        block: BlockContext,
        position: u32,
        mut transactions: impl Iterator<Item = &'a VerifiedTransaction>,
    ) -> Vec<Result<Entry, RefusalError>> {
        self.execute_batch_dyn(block, position, &mut transactions)
    }

    /// Not generic, so that it is compiled once, with this crate's optimisation level.
    fn execute_batch_dyn(
        &mut self,
        block: BlockContext,
        position: u32,
        transactions: &mut dyn Iterator<Item = &VerifiedTransaction>,
    ) -> Vec<Result<Entry, RefusalError>> {
        let payments = self.conflict_free_payments(transactions, block.time_ms);
        if payments.len() < 2 || !FastPath::SimpleTransfers.enter() {
            return Vec::new();
        }
        let mut batch = PaymentBatch::with_capacity(payments.len());
        let mut admissions = SmallVec::<[_; BATCH_MAX]>::new();
        let (mut next, mut failed_author) = (position, None);
        for transaction in payments.iter().copied() {
            if self.is_block_full() || failed_author.is_some() {
                break;
            }
            admissions.push(self.attempt(block, next, transaction, None).map(|attempt| {
                self.state.add_to_batch(
                    &mut self.writes,
                    &mut batch,
                    block,
                    next,
                    transaction,
                    &attempt,
                );
                next = next.saturating_add(1);
                let author = || transaction.prepared().transaction().body.author;
                failed_author = attempt.failure.map(|_| author());
            }));
        }
        let mut entries = batch.hash_journals();
        hash_records(&mut entries, self.state.blinds_spent_states(block));
        let admitted = payments.iter().zip(&admissions).filter(|(_, it)| it.is_ok());
        for (entry, (transaction, _)) in entries.iter().zip(admitted) {
            self.state.install_external_id(entry, transaction);
            self.state.install_states(entry);
        }
        if let (Some(author), Some(entry)) = (failed_author, entries.last_mut()) {
            self.state.charge_failure(block, entry, author, self.writes.log_charge);
        }
        let mut entries = entries.into_iter();
        let mut entry = |()| guaranteed(entries.next(), "an admitted payment has an entry");
        admissions.into_iter().map(|admission| admission.map(&mut entry)).collect()
    }
}

impl State {
    /// Returns the leading payments of `transactions` that have no row in common.
    fn conflict_free_payments<'a>(
        &self,
        transactions: impl Iterator<Item = &'a VerifiedTransaction>,
        time_ms: u64,
    ) -> Payments<'a> {
        let mut states: SmallVec<[_; 2 * BATCH_MAX]> = SmallVec::new();
        let mut external_ids: SmallVec<[_; BATCH_MAX]> = SmallVec::new();
        // The keys alone reveal most conflicts, without reading the rows.
        let is_conflict_free = |transaction: &&'a VerifiedTransaction| {
            let Some(payment) = transaction.prepared().payment() else { return false };
            let is_conflict_free = !payment.written().iter().any(|key| states.contains(key))
                && !payment.external_id.is_some_and(|key| external_ids.contains(&key));
            states.extend(payment.written());
            external_ids.extend(payment.external_id);
            is_conflict_free
        };
        let mut next: Payments<'a> =
            transactions.take(BATCH_MAX).take_while(is_conflict_free).collect();
        // If the first must run alone, skip the prefetch: the others will be offered again.
        if next.len() < 2 || next.first().and_then(|it| self.footprint(it, time_ms)).is_none() {
            return Payments::new();
        }
        self.warm_payments(next.iter().map(|it| it.prepared()));
        let mut users: SmallVec<[_; 2 * BATCH_MAX]> = SmallVec::new();
        let is_conflict_free = |transaction: &&&VerifiedTransaction| {
            self.footprint(transaction, time_ms).is_some_and(|Footprint { owners, .. }| {
                let is_conflict_free = !owners.iter().flatten().any(|it| users.contains(it));
                users.extend(owners.into_iter().flatten());
                is_conflict_free
            })
        };
        next.truncate(next.iter().take_while(is_conflict_free).count());
        next
    }

    /// Returns the footprint of a payment that, if it succeeds, writes only its external id and
    /// existing wallet states: the payer's, the payee's, and that of a third user's fee receiver.
    /// No payment changes what this depends on.
    pub(super) fn footprint(
        &self,
        transaction: &VerifiedTransaction,
        time_ms: u64,
    ) -> Option<Footprint> {
        let Payment { states: [from, to], crosses, .. } = transaction.prepared().payment()?;
        if from == to || !self.are_signers_current(transaction) || self.may_be_routed(to.0, to.1) {
            return None;
        }
        if crosses && self.wallets().contains(&to.0) {
            return None;
        }
        let payer = self.states().get(&from)?;
        // A payee on another ledger adds no row to the payer's.
        let payee = if crosses { payer } else { self.states().get(&to)? };
        let token = &self.tokens().get(&from.1)?.record;
        let Some(rules) = token.rules.as_deref() else { return Some(Footprint::default()) };
        let policy = rules.at(time_ms);
        let owners = policy.limits_per_user.then_some([payer.summary.owner, payee.summary.owner]);
        let receiver = match policy.fee {
            Some(fee) => Some(self.states().get(&(fee.receiver, token.id))?),
            None => None,
        };
        let is_party = |receiver: &StateRow| {
            [payer.wallet, payee.wallet].contains(&receiver.wallet)
                || owners.is_some_and(|owners| owners.contains(&receiver.summary.owner))
        };
        // A change of an overdraft writes the record of a debt.
        let may_change_debt = || {
            let terms = self.committed().get::<TermsRecord>(RowKey::wallet_state(from.0, from.1));
            let mut rows = [payer, payee].into_iter().chain(receiver);
            terms.is_some_and(|terms| terms.credit > Amount::ZERO)
                || rows.any(|row| row.extra().overdraft > Amount::ZERO)
        };
        // No balance exceeds this sum, so the receiver's cannot overflow within a batch.
        token.issued.checked_add(rules.credit)?;
        let is_excluded =
            receiver.is_some_and(is_party) || rules.credit > Amount::ZERO && may_change_debt();
        (!is_excluded).then_some(Footprint { owners, has_fee: receiver.is_some() })
    }

    /// Installs the external id of a hashed payment. It takes the next slot, so this must be done
    /// in order of position.
    pub(super) fn install_external_id(&mut self, entry: &Entry, of: &VerifiedTransaction) {
        let row = entry.rows.first().filter(|row| row.state().is_none());
        if let Some((Row { record, hash, .. }, key)) = row.zip(of.prepared().external_id) {
            let (at, time_ms) = (location(entry).into(), entry.record.time_ms);
            let row = AuxiliaryRow::new(key, record.clone(), *hash, at, time_ms);
            self.place_auxiliary(Table::ExternalIds, row, Placement::Latest);
        }
    }

    /// Installs the wallet states of a hashed payment, counts its fee, and sends it if it crosses.
    pub(super) fn install_states(&mut self, entry: &Entry) {
        for (row, state) in entry.rows.iter().filter_map(|row| Some((row, row.state()?))) {
            // The versions were built before any was installed. If two payments had a wallet state
            // in common, the second would overwrite the first, and money would be lost.
            let current = self.states().get(&state.key()).map(|current| current.hash);
            assert_eq!(current, Some(state.previous), "a batch has no conflicts");
            self.install(row, location(entry), entry.record.time_ms);
        }
        fee_of(entry).inspect(|fee| self.add_fees(&[(fee.token, fee.amount)]));
        // If the payment crosses, it implies no posting, so the stored ones have their numbers.
        self.add_to_outbox(&entry.record, &entry.stored_postings, &[]);
    }

    /// Adds the payment in the write set to `batch`, with its hashes left at zero.
    pub(super) fn add_to_batch(
        &self,
        writes: &mut WriteSet,
        batch: &mut PaymentBatch,
        block: BlockContext,
        position: u32,
        transaction: &VerifiedTransaction,
        attempt: &Attempt,
    ) {
        let parts = TransactionParts::from_verified(transaction, attempt.author_record);
        let (mut spent, mut rows, mut stored_postings) = Default::default();
        if attempt.failure.is_none() {
            let named;
            (spent, named) = writes.spent(parts.operations);
            (rows, stored_postings) = (self.payment_rows(writes, &named), writes.stored_postings());
            writes.drain_postings(&mut batch.postings);
        }
        let record = parts.record(block, position, spent);
        let (result, failed_operation) = result_of(attempt.failure);
        let (raw, hash) = (parts.raw.clone(), Hash::ZERO);
        batch.entries.push(Entry {
            raw,
            record,
            hash,
            result,
            failed_operation,
            rows,
            stored_postings,
        });
    }
}
