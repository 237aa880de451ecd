//! Clearing of divisible debts: settles as much of each debt as its debtor can pay.
//!
//! First, every cycle of debts is cancelled, which needs no funds. Then each debtor pays from its
//! funds and from what it receives. One that is short pays its creditors in proportion to their
//! claims, as in Eisenberg and Noe (2001), "Systemic risk in financial systems".
//!
//! Payments that must settle whole go through [`gridlock`](crate::gridlock) instead.
//!
//! # Invariants
//! - No party pays more, net, than its funds.
//! - A party that still owes has no funds left, and the remaining debts form no cycle. A second
//!   clearing therefore settles nothing.
//! - The result depends on the order of the debts, which is therefore part of the protocol.

use kanjo_types::invariant::guaranteed;
use std::collections::BTreeMap;

/// What one party owes another. `P` identifies a party, such as a bank or a wallet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Debt<P> {
    /// The party that owes.
    pub debtor: P,
    /// The party that is owed.
    pub creditor: P,
    /// The amount, in smallest units.
    pub amount: u128,
}

/// Returns the amount that settles of each debt, in order. A party without an entry in `funds` has
/// none. The number of steps is at most quadratic in that of the debts.
///
/// # Panics
/// If the sum of one party's debts overflows.
#[must_use]
pub fn clear<P: Copy + Ord>(debts: &[Debt<P>], mut funds: BTreeMap<P, u128>) -> Vec<u128> {
    let mut open = BTreeMap::<P, Vec<OpenDebt<P>>>::new();
    for (index, &Debt { debtor, creditor, amount }) in debts.iter().enumerate() {
        open.entry(debtor).or_default().push(OpenDebt { index, creditor, amount });
    }
    let mut remaining = BTreeMap::new();
    for (debtor, mut own) in cancel_cycles(open).into_iter().rev() {
        own.sort_by_key(|it| it.index);
        let claims: Vec<u128> = own.iter().map(|it| it.amount).collect();
        let available = funds.remove(&debtor).unwrap_or(0);
        for (debt, paid) in own.iter().zip(shares(&claims, available)) {
            let received = funds.entry(debt.creditor).or_default();
            *received = received.saturating_add(paid);
            remaining.insert(debt.index, debt.amount - paid);
        }
    }
    let settled = |(index, debt): (usize, &Debt<P>)| {
        debt.amount - remaining.get(&index).copied().unwrap_or(0)
    };
    debts.iter().enumerate().map(settled).collect()
}

/// What is left of the debt at `index`.
struct OpenDebt<P> {
    index: usize,
    creditor: P,
    amount: u128,
}

/// A debtor in the depth-first search.
struct Visit<P> {
    /// The debts that are not examined yet. The search follows the last.
    unexamined: Vec<OpenDebt<P>>,
    /// The debts that are part of no cycle.
    acyclic: Vec<OpenDebt<P>>,
}

/// Reduces each cycle of debts by its smallest one, until none is left. Returns the debtors with
/// their remaining debts, each after all of its creditors.
fn cancel_cycles<P: Copy + Ord>(open: BTreeMap<P, Vec<OpenDebt<P>>>) -> Vec<(P, Vec<OpenDebt<P>>)> {
    let visit = |(debtor, unexamined)| (debtor, Visit { unexamined, acyclic: Vec::new() });
    let mut waiting: BTreeMap<P, Visit<P>> = open.into_iter().map(visit).collect();
    let (mut path, mut done) = (Vec::<(P, Visit<P>)>::new(), Vec::new());
    while let Some((debtor, mut visit)) = path.pop().or_else(|| waiting.pop_first()) {
        let Some(&OpenDebt { creditor, .. }) = visit.unexamined.last() else {
            done.push((debtor, visit.acyclic));
            continue;
        };
        if let Some(next) = waiting.remove_entry(&creditor) {
            path.extend([(debtor, visit), next]);
            continue;
        }
        let start = path.iter().map(|it| it.0).chain([debtor]).position(|it| it == creditor);
        if start.is_none() {
            visit.acyclic.extend(visit.unexamined.pop());
        }
        path.push((debtor, visit));
        let Some(start) = start else { continue };
        let mut cycle = path.split_off(start);
        let amounts = cycle.iter().filter_map(|(_, it)| Some(it.unexamined.last()?.amount));
        let smallest = guaranteed(amounts.min(), "a cycle has a debt");
        for (_, Visit { unexamined, .. }) in &mut cycle {
            guaranteed(unexamined.last_mut(), "the search has followed a debt").amount -= smallest;
            unexamined.pop_if(|it| it.amount == 0);
        }
        waiting.extend(cycle);
    }
    done
}

/// Divides `available` in proportion to `claims`, and gives no claim more than its amount. What the
/// rounding leaves goes to the first claims.
fn shares(claims: &[u128], available: u128) -> Vec<u128> {
    let total = claims.iter().try_fold(0, |sum: u128, it| sum.checked_add(*it));
    let total = guaranteed(total, "the debts of one party fit in 128 bits");
    if available >= total {
        return claims.to_vec();
    }
    // The product must fit in 128 bits, so large amounts are scaled down. That only rounds down.
    let shift = u64::BITS.saturating_sub(total.leading_zeros());
    let divisor = (total >> shift) + u128::from(shift > 0);
    let share = |claim: &u128| ((claim >> shift) * (available >> shift) / divisor) << shift;
    let mut shares: Vec<u128> = claims.iter().map(share).collect();
    let mut rest = available - shares.iter().sum::<u128>();
    for (share, claim) in shares.iter_mut().zip(claims) {
        let more = rest.min(claim - *share);
        (*share, rest) = (*share + more, rest - more);
    }
    shares
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn debts(list: &[(u8, u8, u128)]) -> Vec<Debt<u8>> {
        list.iter().map(|&(debtor, creditor, amount)| Debt { debtor, creditor, amount }).collect()
    }

    #[test]
    fn a_cycle_needs_no_funds_and_a_short_debtor_pays_in_proportion() {
        let ring = debts(&[(0, 1, 10), (1, 2, 10), (2, 3, 10), (3, 0, 12)]);
        assert_eq!(clear(&ring, BTreeMap::new()), [10; 4]);
        let short = debts(&[(1, 3, 500), (0, 1, 300), (0, 2, 100)]);
        assert_eq!(clear(&short, BTreeMap::from([(0, 41)])), [31, 31, 10]);
        let large = debts(&[(0, 1, 3 << 100), (0, 2, 1 << 100)]);
        let settled = clear(&large, BTreeMap::from([(0, 1 << 101)]));
        assert_eq!(settled.iter().sum::<u128>(), 1 << 101);
        assert!(settled[1].abs_diff(1 << 99) < 1 << 45, "{settled:?}");
    }

    proptest! {
        #[test]
        fn nobody_overspends_and_nothing_more_can_settle(
            list in proptest::collection::vec((0u8..6, 1u8..6, 1u128..50), 0..25),
            given in proptest::collection::vec(0u128..40, 6),
            scale in prop_oneof![Just(1), Just((1u128 << 99) + 1)],
        ) {
            let scaled = |&(from, off, amount): &(u8, u8, u128)| {
                (from, (from + off) % 6, amount * scale)
            };
            let mut debts = debts(&list.iter().map(scaled).collect::<Vec<_>>());
            let mut funds: BTreeMap<u8, u128> = (0..).zip(given.iter().map(|it| it * scale)).collect();
            let settled = clear(&debts, funds.clone());
            for (debt, paid) in debts.iter().zip(&settled) {
                *funds.get_mut(&debt.creditor).unwrap() += paid;
            }
            for (debt, paid) in debts.iter_mut().zip(&settled) {
                let own = funds.get_mut(&debt.debtor).unwrap();
                prop_assert!(*paid <= debt.amount && paid <= own);
                (debt.amount, *own) = (debt.amount - paid, *own - paid);
            }
            debts.retain(|it| it.amount > 0);
            prop_assert!(debts.iter().all(|it| funds[&it.debtor] == 0));
            // Without a cycle, some creditor owes nothing, until no debt is left.
            while !debts.is_empty() {
                let debtors: Vec<_> = debts.iter().map(|it| it.debtor).collect();
                debts.retain(|it| debtors.contains(&it.creditor));
                prop_assert!(debts.len() < debtors.len(), "a cycle is left: {debts:?}");
            }
        }
    }
}
