//! Gridlock resolution: selects the queued payments that can settle together when not all can be
//! paid. The algorithm is from Bech and Soramäki (2001), "Gridlock resolution in interbank payment
//! systems".
//!
//! Start with all payments. While a party would exceed its funds or limits, remove its last
//! payment: the newest one with the lowest priority. This reduces another party's income, so repeat
//! until no party is short. The result is the largest set that respects each payer's removal order,
//! regardless of the order in which parties are examined. With bilateral limits, payments to the
//! limited payee are removed first and the order of examination does matter. It is therefore part
//! of the protocol: lowest party first.
//!
//! The algorithm needs all amounts in the clear. The ledger uses it to settle queued payments
//! deterministically on every node. A [`round`](crate::round) reaches the same result without
//! revealing amounts.

use crate::obligation::{Obligation, Party};
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of payments in a queue. Together with the maximum amount, it keeps sums within
/// 127 bits.
pub const QUEUE_MAX: usize = 1 << 20;
/// Maximum amount of one payment; see [`QUEUE_MAX`].
pub const AMOUNT_MAX: u128 = 1 << 106;

/// A queued payment. `P` identifies a party, such as a bank or a wallet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct QueuedPayment<P> {
    /// The sender.
    pub payer: P,
    /// The recipient.
    pub payee: P,
    /// The amount, at most [`AMOUNT_MAX`].
    pub amount: u128,
    /// Payments with a higher priority are removed last.
    pub priority: u8,
}

impl From<&Obligation> for QueuedPayment<Party> {
    fn from(one: &Obligation) -> Self {
        let Obligation { payer, payee, amount, .. } = *one;
        Self { payer, payee, amount: amount.into(), priority: 0 }
    }
}

/// The funds and limits that constrain payers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Limits<P> {
    /// Available funds per party; 0 if absent.
    pub funds: BTreeMap<P, u128>,
    /// Multilateral limits: the maximum net amount a party pays to all others together.
    pub multilateral: BTreeMap<P, u128>,
    /// Bilateral limits: the maximum net amount per payer and payee.
    pub bilateral: BTreeMap<P, BTreeMap<P, u128>>,
}

impl<P> Default for Limits<P> {
    fn default() -> Self {
        Self { funds: BTreeMap::new(), multilateral: BTreeMap::new(), bilateral: BTreeMap::new() }
    }
}

/// The outcome of gridlock resolution.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Resolution<P> {
    /// Whether each payment settles, in queue order.
    pub settles: Vec<bool>,
    /// Each party's net amount (received minus paid). The amounts sum to zero.
    pub nets: BTreeMap<P, i128>,
}

struct State<'a, P> {
    queue: &'a [QueuedPayment<P>],
    limits: &'a Limits<P>,
    settles: Vec<bool>,
    nets: BTreeMap<P, i128>,
    /// Net flow and limit for each (payer, payee) pair that has a bilateral limit.
    flows: BTreeMap<(P, P), (i128, u128)>,
    /// For each payer, the payees whose bilateral limit is exceeded.
    overpaid: BTreeMap<P, BTreeSet<P>>,
    /// Queue indexes per payer; the last one is removed next.
    by_payer: BTreeMap<P, Vec<usize>>,
    /// Queue indexes per pair with a bilateral limit; the last one is removed next.
    by_pair: BTreeMap<(P, P), Vec<usize>>,
}

/// Converts to `i128`, saturating. Amounts up to [`AMOUNT_MAX`] always fit.
fn signed(amount: u128) -> i128 {
    i128::try_from(amount).unwrap_or(i128::MAX)
}

impl<'a, P: Copy + Ord> State<'a, P> {
    fn new(queue: &'a [QueuedPayment<P>], limits: &'a Limits<P>) -> Self {
        assert!(queue.len() <= QUEUE_MAX, "a queue has at most {QUEUE_MAX} payments");
        assert!(queue.iter().all(|one| one.amount <= AMOUNT_MAX), "amounts have at most 106 bits");
        let pairs = limits.bilateral.iter();
        let flows: BTreeMap<(P, P), (i128, u128)> = pairs
            .flat_map(|(payer, all)| all.iter().map(|(to, max)| ((*payer, *to), (0, *max))))
            .collect();
        let mut by_pair: BTreeMap<(P, P), Vec<usize>> =
            flows.keys().map(|pair| (*pair, Vec::new())).collect();
        let mut by_payer: BTreeMap<P, Vec<usize>> = BTreeMap::new();
        let mut nets = BTreeMap::new();
        for (index, one) in queue.iter().enumerate() {
            let QueuedPayment { payer, payee, amount, .. } = *one;
            *nets.entry(payer).or_default() -= signed(amount);
            *nets.entry(payee).or_default() += signed(amount);
            by_payer.entry(payer).or_default().push(index);
            if let Some(indexes) = by_pair.get_mut(&(payer, payee)) {
                indexes.push(index);
            }
        }
        // The sort is stable, so within a priority the newest payment stays last.
        let priority = |index: &usize| queue.get(*index).map(|one| std::cmp::Reverse(one.priority));
        for indexes in by_payer.values_mut().chain(by_pair.values_mut()) {
            indexes.sort_by_key(priority);
        }
        let (settles, overpaid) = (vec![true; queue.len()], BTreeMap::new());
        let mut state = Self { queue, limits, settles, nets, flows, overpaid, by_payer, by_pair };
        queue.iter().for_each(|one| state.add_flow(one.payer, one.payee, signed(one.amount)));
        state
    }

    /// Adds `amount` to the net flow from `payer` to `payee`.
    fn add_flow(&mut self, payer: P, payee: P, amount: i128) {
        for (from, to, change) in [(payer, payee, amount), (payee, payer, -amount)] {
            let Some((flow, max)) = self.flows.get_mut(&(from, to)) else { continue };
            *flow += change;
            let payees = self.overpaid.entry(from).or_default();
            if *flow > 0 && flow.unsigned_abs() > *max {
                payees.insert(to);
            } else {
                payees.remove(&to);
            }
        }
    }

    fn is_short(&self, party: P) -> bool {
        let funds = self.limits.funds.get(&party).copied().unwrap_or(0);
        let max = self.limits.multilateral.get(&party).map_or(funds, |limit| funds.min(*limit));
        self.nets.get(&party).is_some_and(|net| *net < 0 && net.unsigned_abs() > max)
    }

    /// Returns a payee for which `party` exceeds its bilateral limit.
    fn overpaid(&self, party: P) -> Option<P> {
        self.overpaid.get(&party)?.first().copied()
    }

    /// Removes the last payment of `party` (to `payee`, if given) and returns its payee.
    fn remove_last(&mut self, party: P, payee: Option<P>) -> Option<P> {
        let indexes = match payee {
            Some(payee) => self.by_pair.get_mut(&(party, payee)),
            None => self.by_payer.get_mut(&party),
        }?;
        let (settles, one) = loop {
            let index = indexes.pop()?;
            // The payment may already have been removed through the other index.
            let settles = self.settles.get_mut(index)?;
            if *settles {
                break (settles, self.queue.get(index)?);
            }
        };
        *settles = false;
        let QueuedPayment { payer, payee, amount, .. } = *one;
        let amount = signed(amount);
        self.nets.entry(payer).and_modify(|net| *net += amount);
        self.nets.entry(payee).and_modify(|net| *net -= amount);
        self.add_flow(payer, payee, -amount);
        Some(payee)
    }
}

/// Selects the payments of `queue` (ordered oldest first) that can settle within `limits`.
///
/// # Panics
/// If there are more than [`QUEUE_MAX`] payments, or an amount exceeds [`AMOUNT_MAX`].
#[must_use]
pub fn resolve<P: Copy + Ord>(queue: &[QueuedPayment<P>], limits: &Limits<P>) -> Resolution<P> {
    let mut state = State::new(queue, limits);
    let mut worklist: BTreeSet<P> = state.nets.keys().copied().collect();
    while let Some(party) = worklist.pop_first() {
        loop {
            let overpaid = state.overpaid(party);
            if overpaid.is_none() && !state.is_short(party) {
                break;
            }
            // A party that is short has at least one payment left.
            let Some(payee) = state.remove_last(party, overpaid) else { break };
            worklist.insert(payee);
        }
    }
    Resolution { settles: state.settles, nets: state.nets }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn queue(payments: &[(u16, u16, u128, u8)]) -> Vec<QueuedPayment<u16>> {
        let one = |&(payer, payee, amount, priority): &(u16, u16, u128, u8)| QueuedPayment {
            payer,
            payee,
            amount,
            priority,
        };
        payments.iter().map(one).collect()
    }

    fn funds(all: &[u128]) -> Limits<u16> {
        let funds = (0..).zip(all.iter().copied()).collect();
        Limits { funds, ..Limits::default() }
    }

    fn limit(limits: &mut Limits<u16>, payer: u16, payee: u16, max: u128) {
        limits.bilateral.entry(payer).or_default().insert(payee, max);
    }

    #[test]
    fn a_payment_cycle_settles_without_funds() {
        let circle = queue(&[(0, 1, 100, 0), (1, 2, 100, 0), (2, 0, 100, 0)]);
        let resolved = resolve(&circle, &Limits::default());
        assert_eq!(resolved.settles, [true; 3]);
        assert!(resolved.nets.values().all(|net| *net == 0));
    }

    #[test]
    fn the_newest_lowest_priority_payment_is_removed_first() {
        let all = queue(&[(0, 1, 10, 0), (0, 1, 10, 5), (0, 1, 10, 0)]);
        assert_eq!(resolve(&all, &funds(&[20])).settles, [true, true, false]);
        assert_eq!(resolve(&all, &funds(&[10])).settles, [false, true, false]);
        assert_eq!(resolve(&all, &funds(&[9])).settles, [false; 3]);
    }

    #[test]
    fn limits_apply_to_net_flows() {
        let all = queue(&[(0, 1, 50, 0), (0, 2, 50, 0), (1, 0, 30, 0)]);
        let mut limits = funds(&[100, 0, 0]);
        assert_eq!(resolve(&all, &limits).settles, [true; 3]);
        limit(&mut limits, 0, 1, 19);
        assert_eq!(
            resolve(&all, &limits).settles,
            [false, true, false],
            "party 1 depends on the deferred payment"
        );
        limit(&mut limits, 0, 1, 20);
        assert_eq!(resolve(&all, &limits).settles, [true; 3]);
        limits.multilateral.insert(0, 69);
        assert_eq!(resolve(&all, &limits).settles, [true, false, true]);
    }

    /// Returns the number of settling payments of each payer.
    fn settled(
        resolved: &Resolution<u16>,
        queue: &[QueuedPayment<u16>],
        parties: u16,
    ) -> Vec<usize> {
        let of = |party| {
            let own = queue.iter().zip(&resolved.settles);
            own.filter(|(one, settles)| one.payer == party && **settles).count()
        };
        (0..parties).map(of).collect()
    }

    proptest! {
        /// Exhaustive check: no feasible selection settles more payments for any bank.
        #[test]
        fn no_other_choice_settles_more(
            payments in proptest::collection::vec((0u16..3, 1u16..3, 1u128..20), 1..9),
            given in proptest::collection::vec(0u128..25, 3),
        ) {
            let payments: Vec<_> = payments.iter()
                .map(|(payer, off, amount)| (*payer, (payer + off) % 3, *amount, 0)).collect();
            let all = queue(&payments);
            let resolved = resolve(&all, &funds(&given));
            let found = settled(&resolved, &all, 3);
            let of = |party: u16| -> Vec<&QueuedPayment<u16>> {
                all.iter().filter(|one| one.payer == party).collect()
            };
            let own = [of(0), of(1), of(2)];
            let fits = |choice: [usize; 3]| {
                let mut left: Vec<i128> = given.iter().copied().map(signed).collect();
                for one in own.iter().zip(choice).flat_map(|(own, count)| own.iter().take(count)) {
                    left[usize::from(one.payer)] -= signed(one.amount);
                    left[usize::from(one.payee)] += signed(one.amount);
                }
                left.iter().all(|left| *left >= 0)
            };
            prop_assert!(fits([found[0], found[1], found[2]]));
            for a in 0..=own[0].len() {
                for b in 0..=own[1].len() {
                    for c in 0..=own[2].len() {
                        let within = a <= found[0] && b <= found[1] && c <= found[2];
                        prop_assert!(within || !fits([a, b, c]), "{:?} settles more than {:?}", (a, b, c), found);
                    }
                }
            }
        }

        /// No party exceeds its funds or its limits, including bilateral ones.
        #[test]
        fn settled_payments_respect_every_limit(
            payments in proptest::collection::vec((0u16..5, 1u16..5, 1u128..50, 0u8..3), 1..60),
            given in proptest::collection::vec(0u128..80, 5),
            multilateral in proptest::collection::btree_map(0u16..5, 0u128..60, 0..4),
            to_one in proptest::collection::btree_map((0u16..5, 0u16..5), 0u128..40, 0..10),
        ) {
            let payments: Vec<_> = payments.iter()
                .map(|(payer, off, amount, priority)| (*payer, (payer + off) % 5, *amount, *priority)).collect();
            let all = queue(&payments);
            let mut limits = Limits { multilateral, ..funds(&given) };
            to_one.iter().for_each(|((payer, payee), max)| limit(&mut limits, *payer, *payee, *max));
            let resolved = resolve(&all, &limits);
            let kept = || all.iter().zip(&resolved.settles).filter(|(_, settles)| **settles).map(|(one, _)| one);
            let flow = |payer: u16, payee: u16| -> i128 {
                kept().filter(|one| (one.payer, one.payee) == (payer, payee)).map(|one| signed(one.amount)).sum()
            };
            for payer in 0..5 {
                let out: i128 = (0..5).map(|other| flow(payer, other) - flow(other, payer)).sum();
                let max = limits.multilateral.get(&payer).map_or(given[usize::from(payer)], |max| *max.min(&given[usize::from(payer)]));
                prop_assert!(out <= signed(max));
                prop_assert_eq!(resolved.nets.get(&payer).copied().unwrap_or(0), -out);
                for payee in 0..5 {
                    let max = to_one.get(&(payer, payee)).copied().unwrap_or(u128::MAX);
                    prop_assert!(flow(payer, payee) - flow(payee, payer) <= signed(max));
                }
            }
        }
    }
}
