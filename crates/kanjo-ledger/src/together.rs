//! Plain payments that have nothing to do with each other, executed together (mission M23).
//!
//! ```text
//!  payment 1 ─▶ tried ─┐                 ┌▶ 3 hashes ─┐                ┌▶ rows change
//!  payment 2 ─▶ tried ─┼▶ records, links ┼▶ 3 hashes  ├ all at a time ─┼▶ rows change
//!  payment 3 ─▶ tried ─┘                 └▶ 3 hashes ─┘                └▶ rows change
//! ```
//! Each is tried like any other transaction (`execute.rs`), in its turn. But none touches a wallet
//! state that another one does, so no record of one has the hash of another's in it, and they can
//! be hashed side by side. Hashing is most of what a payment takes here.
//!
//! # Invariants
//! - What comes of it is what [`Ledger::execute`] makes of the same transactions one by one.

use crate::admission::Verified;
use crate::commit::StatePlace;
use crate::execute::{Attempt, Taken, result_of};
use crate::ledger::{BlockContext, Ledger};
use crate::table::{Row as _, Slot};
use kanjo_types::record::{Record, TransactionRecord};
use kanjo_types::stored::{Entry, Location};
use kanjo_types::transaction::Refused;
use kanjo_types::{Few, Hash, Operation, WalletId};
use smallvec::SmallVec;

/// Most payments that go together: their hashes fill the widest vector units.
const TOGETHER_MAX: usize = 16;

type Payments<'a> = SmallVec<[&'a Verified; TOGETHER_MAX]>;

/// Of each new state where it goes, and where it was made.
type Places = SmallVec<[(StatePlace, Location); 2 * TOGETHER_MAX]>;

impl Ledger {
    /// Executes as many of the first transactions as are plain payments between wallets of their
    /// own. Gives what [`Ledger::execute`] gives for each, at positions from `position` on, which
    /// refused ones don't take. Empty when the first has to be executed alone.
    pub fn execute_together<'a>(
        &mut self,
        block: BlockContext,
        position: u32,
        transactions: impl Iterator<Item = &'a Verified>,
    ) -> Vec<Result<Entry, Refused>> {
        let together = self.plain_payments(transactions);
        if together.len() < 2 {
            return Vec::new();
        }
        let mut entries = Vec::with_capacity(together.len());
        let mut places = SmallVec::new();
        let mut next = position;
        for transaction in together {
            entries.push(self.attempt(block, transaction).map(|attempt| {
                let at = Location { height: block.height, position: next };
                next = next.saturating_add(1);
                self.unhashed(block, at, transaction, &attempt, &mut places)
            }));
        }
        self.finish_together(&mut entries, places);
        entries
    }

    /// The first of `transactions` that pay from one wallet to another by the plainest rules, all
    /// of them different wallets.
    fn plain_payments<'a>(&self, transactions: impl Iterator<Item = &'a Verified>) -> Payments<'a> {
        let mut touched: SmallVec<[Slot; 2 * TOGETHER_MAX]> = SmallVec::new();
        // Where the states are tells this, without a look at them.
        let is_apart = |transaction: &&Verified| {
            let [Some(payer), Some(payee)] = transaction.places() else { return false };
            let is_apart = payer != payee && !touched.contains(&payer) && !touched.contains(&payee);
            touched.extend([payer, payee]);
            is_apart
        };
        let mut next: Payments<'a> = transactions.take(TOGETHER_MAX).take_while(is_apart).collect();
        // Where the first goes alone, nothing is read for the others: they will come again.
        if next.len() < 2 || !next.first().is_some_and(|first| self.is_plain_payment(first)) {
            return Payments::new();
        }
        self.bring_payments_nearer(&next);
        next.truncate(next.iter().take_while(|payment| self.is_plain_payment(payment)).count());
        next
    }

    /// Can the payment change nothing but its two wallet states? Both are there, nothing stands
    /// beside their balances, the token has no rules, and the keys of the signers are those that
    /// the signatures were checked against.
    fn is_plain_payment(&self, transaction: &Verified) -> bool {
        let operations = &transaction.prepared().transaction().body.operations;
        let [Operation::Transfer { token, from, to, .. }] = operations.as_slice() else {
            return false;
        };
        let [Some(payer), Some(payee)] = transaction.places() else { return false };
        let is_plain = |slot: Slot, wallet: &WalletId| {
            let row = self.states.at(slot);
            row.is_some_and(|row| row.key() == (*wallet, *token) && row.extra.is_none())
        };
        let has_rules = || self.tokens.get(token).is_none_or(|row| row.record.rules.is_some());
        is_plain(payer, from)
            && is_plain(payee, to)
            && !has_rules()
            && self.are_signers_present(transaction)
    }

    /// The payment whose drafts are on the scratch pad as it will be recorded, but for the hashes.
    fn unhashed(
        &self,
        block: BlockContext,
        at: Location,
        transaction: &Verified,
        attempt: &Attempt,
        places: &mut Places,
    ) -> Entry {
        let taken = Taken::sent(transaction, attempt.author_record);
        let (mut spent, mut rows) = (Few::default(), Few::<[_; 2]>::default());
        if attempt.failure.is_none() {
            let (spends, named) = self.spent(taken.operations);
            spent = spends;
            for ((key, draft), named) in self.scratch.states.iter().zip(named) {
                let wallet = self.scratch.found_wallets.get(&key.0).copied();
                let (row, place) = self.state_row(*key, draft, wallet, Hash::ZERO, named);
                rows.push(row);
                places.push((place, at));
            }
            let is_plain = rows.len() == 2 && rows.iter().all(|row| row.named);
            assert!(is_plain, "a plain payment changes its two wallets");
        }
        let record = taken.record(block, at.position, spent);
        let (result, failed_operation) = result_of(attempt.failure);
        let raw = taken.raw.clone();
        Entry { raw, record, hash: Hash::ZERO, result, failed_operation, rows }
    }

    /// Hashes the payments' records, then the states that refer to them, and takes these into the
    /// table.
    fn finish_together(&mut self, entries: &mut [Result<Entry, Refused>], places: Places) {
        let records = entries.iter().flatten().map(|entry| &entry.record);
        let hashes = TransactionRecord::hashes(records);
        for (entry, hash) in entries.iter_mut().flatten().zip(hashes) {
            entry.hash = hash;
            for row in &mut entry.rows {
                if let Record::WalletState(state) = &mut row.record {
                    state.transaction = hash;
                }
            }
        }
        let rows = entries.iter().flatten().flat_map(|entry| &entry.rows);
        let hashes = Record::hashes(rows.map(|row| &row.record));
        assert_eq!(hashes.len(), places.len(), "every state has a place");
        let rows = entries.iter_mut().flatten().flat_map(|entry| &mut entry.rows);
        for ((row, hash), (place, at)) in rows.zip(hashes).zip(places) {
            row.hash = hash;
            self.install_state_row(row, place, at);
        }
    }
}
