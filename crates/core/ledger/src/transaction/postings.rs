//! Postings: the rules record each movement of money here, next to the change of the balances.
//!
//! # Invariants
//! - The postings of a successful transaction explain exactly how its wallet states changed.
//! - A fee's posting directly follows that of its payment.

use crate::transaction::Transaction;
use crate::transaction::write_set::WriteSet;
use crate::work::POSTING;
use kanjo_types::invariant::guaranteed;
use kanjo_types::journal::{Account, Balances, Posting, PostingKind};
use kanjo_types::{Amount, WalletId};
use smallvec::SmallVec;

impl Transaction<'_> {
    /// Adds a posting of the current operation, unless its amount is zero. The postings that
    /// operations imply are added before these run.
    pub(crate) fn add_posting(&mut self, posting: Posting) {
        self.writes.push_posting(Posting { operation: self.operation(), ..posting });
    }

    /// Adds the fee for the last posting, from the same account.
    pub(crate) fn add_fee_posting(&mut self, receiver: WalletId, amount: Amount) {
        let payment = guaranteed(self.writes.postings.last(), "a fee follows its payment");
        let (kind, to) = (PostingKind::Fee, Account::Balance(receiver));
        let fee = Posting { kind, to, amount, reference: String::new(), ..*payment };
        self.writes.push_posting(fee);
    }
}

impl WriteSet {
    fn push_posting(&mut self, posting: Posting) {
        if posting.amount > Amount::ZERO {
            self.work.add(POSTING);
            self.postings.push(posting);
        }
    }

    /// Returns the postings that the operations do not imply.
    pub(crate) fn stored_postings(&self) -> Vec<Posting> {
        self.postings.iter().filter(|posting| !posting.is_implied()).cloned().collect()
    }

    /// Asserts that the postings lead from the previous version of every written state to its new
    /// one, and touch no other state.
    pub(crate) fn assert_postings_explain_states(&self) {
        let before = self.states.iter().map(|(_, write)| write.before.map(|it| it.balances));
        let mut running: SmallVec<[Balances; 4]> = before.map(Option::unwrap_or_default).collect();
        for posting in &self.postings {
            for (side, account) in posting.sides() {
                let Some(wallet) = account.wallet() else { continue };
                let position = self.states.position(&(wallet, posting.token));
                let balances = position.and_then(|position| running.get_mut(position));
                let balances = guaranteed(balances, "a posting's wallet states are written");
                let next = balances.apply(account, side, posting.amount);
                *balances = guaranteed(next, "a running balance stays in range");
            }
        }
        let after = self.states.iter().map(|(_, it)| Balances::new(it.balance, &it.extra));
        assert!(after.eq(running), "the postings explain every changed wallet state");
    }
}
