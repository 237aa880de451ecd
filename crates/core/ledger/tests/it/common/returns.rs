//! An independent check that no posting is returned beyond its amount, and that its record misses
//! nothing that went back.
//!
//! The sums come from the postings of the blocks. Where these do not show to which payment money
//! belongs, as after netting, a sum is too low, but it is never too high.

use kanjo_types::journal::{Item, Posting, PostingKind};
use kanjo_types::money::AdminAction;
use kanjo_types::record::auxiliary::ActionStatus;
use kanjo_types::stored::Entry;
use kanjo_types::{PaymentId, Record};
use std::collections::{BTreeMap, BTreeSet};

/// The reversible postings so far, each with the money that its payer has got back.
#[derive(Default)]
pub struct Returns {
    postings: BTreeMap<PaymentId, (Posting, u128)>,
    /// The kinds of the postings by which money went back.
    pub ways: BTreeSet<&'static str>,
    /// The number of reinstatements.
    pub reinstated: usize,
}

impl Returns {
    /// Adds what a transaction has returned, and checks the sums.
    pub fn check(&mut self, entry: &Entry) {
        let records = || entry.rows.iter().map(|row| &row.record);
        let actions = records().filter_map(|record| match record {
            Record::Action(it) if it.status == ActionStatus::Done => Some(&it.action),
            _ => None,
        });
        let actions: Vec<_> = actions.collect();
        let reversals = actions.iter().filter(|it| matches!(it, AdminAction::Reverse { .. }));
        let reversed: Vec<_> = reversals.flat_map(|it| it.payments()).collect();
        let mut changed = Vec::new();
        for (number, posting) in (0..).zip(&entry.postings().unwrap()) {
            if posting.is_reversible() {
                let id = PaymentId { transaction: entry.record.id, posting: number };
                self.postings.insert(id, (posting.clone(), 0));
            }
            // Of the two legs between banks, only one debits a wallet.
            let returned = posting.from.wallet().and(self.payment_of(entry, &reversed, posting));
            if let Some((_, sum)) = returned.and_then(|id| self.postings.get_mut(&id)) {
                *sum += posting.amount.0;
                self.ways.insert(posting.kind.name());
                changed.extend(returned);
            }
        }
        actions.into_iter().for_each(|action| self.subtract(action));
        for id in changed {
            let (posting, sum) = &self.postings[&id];
            assert!(*sum <= posting.amount.0, "{sum} went back of {posting:?}");
            let counted = records().find_map(|record| match record {
                Record::Refund(it) if it.payment == id => Some(it.returned().0 - it.unrecovered.0),
                _ => None,
            });
            assert!(Some(*sum) <= counted, "{sum} went back of {posting:?}, counted {counted:?}");
        }
    }

    /// Returns the payment that `posting` returns, if that is certain.
    fn payment_of(
        &self,
        entry: &Entry,
        reversed: &[PaymentId],
        posting: &Posting,
    ) -> Option<PaymentId> {
        match (posting.kind, posting.item?) {
            (PostingKind::Refund | PostingKind::Seizure, Item::Payment(id)) => Some(id),
            (PostingKind::Claim, Item::Claim(id)) => {
                entry.rows.iter().find_map(|row| match &row.record {
                    Record::Claim(claim) if claim.id == id => claim.payment,
                    _ => None,
                })
            }
            (PostingKind::Reversal, _) => {
                let way_back = (posting.token, posting.to.party(), posting.from.party());
                let is_undone = |(it, _): &(Posting, u128)| {
                    (it.token, it.from.party(), it.to.party()) == way_back
                };
                let mut undone =
                    reversed.iter().filter(|id| self.postings.get(id).is_some_and(is_undone));
                undone.next().copied().filter(|_| undone.next().is_none())
            }
            _ => None,
        }
    }

    /// Subtracts the most that an action can have let stand again.
    fn subtract(&mut self, action: &AdminAction) {
        let is_reinstated = matches!(action, AdminAction::Reinstate { .. });
        self.reinstated += usize::from(is_reinstated);
        for id in action.payments() {
            let Some((posting, _)) = self.postings.get(&id) else { continue };
            let (payment, amount) = match (action, posting.item) {
                (AdminAction::Reinstate { payments, .. }, _) => {
                    let part = payments.iter().find(|it| it.payment == id).unwrap();
                    (id, part.amount.unwrap_or(posting.amount))
                }
                (_, Some(Item::Payment(refunded))) => (refunded, posting.amount),
                _ => continue,
            };
            if let Some((_, sum)) = self.postings.get_mut(&payment) {
                *sum = sum.saturating_sub(amount.0);
            }
        }
    }
}
