//! What one node has recorded, and its comparison with the clients' history. Does no I/O.

use super::{Balances, Kind, Violation};
use crate::workload::{FUNDS, Payment, Receipt, Response, TOKEN};
use kanjo_types::{Hash, Header, TransactionId, WalletId};
use std::collections::HashMap;

/// The answers of one node.
#[derive(Default, Clone)]
pub(super) struct Ledger {
    /// The header of each block, oldest first.
    pub(super) headers: Vec<Header>,
    /// The hashes in the node's list of blocks, newest first.
    pub(super) listed_hashes: Vec<Hash>,
    /// The transactions in the blocks, each with its height.
    pub(super) transactions: Vec<(TransactionId, u64)>,
    /// The receipts that the index has for the clients' payments.
    pub(super) receipts: HashMap<TransactionId, Receipt>,
}

impl Ledger {
    /// Checks that the blocks and the index agree with each other, and with every response.
    pub(super) fn check(&self, payments: &[Payment]) -> Vec<Violation> {
        let mut violations = Vec::new();
        if self.headers.iter().rev().map(Header::hash).ne(self.listed_hashes.iter().copied()) {
            let detail = format!("the list of {} blocks is wrong", self.listed_hashes.len());
            violations.push(Violation::new(Kind::History, detail));
        }
        let mut heights = HashMap::new();
        for &(id, height) in &self.transactions {
            if heights.insert(id, height).is_some() {
                let detail = format!("{id}, again at height {height}");
                violations.push(Violation::new(Kind::Duplicated(id), detail));
            }
        }
        for &Payment { id, ref response, .. } in payments {
            let height = heights.get(&id).copied();
            let receipt = self.receipts.get(&id);
            let is_consistent = receipt.map(|it| it.height) == height;
            let kind = match response {
                Response::Acknowledged(_) if receipt.is_none() || height.is_none() => {
                    Kind::Lost(id)
                }
                Response::Acknowledged(told) if receipt != Some(told) || !is_consistent => {
                    Kind::Mismatch(id)
                }
                Response::Refused(_) if receipt.is_some() || height.is_some() => {
                    Kind::RefusedButRecorded(id)
                }
                Response::Unknown(_) if !is_consistent => Kind::History,
                Response::Acknowledged(_) | Response::Refused(_) | Response::Unknown(_) => continue,
            };
            let found = format!("block {height:?} and receipt {receipt:?}");
            let detail = format!("{id}: {found}, but the client received {response:?}");
            violations.push(Violation::new(kind, detail));
        }
        violations
    }

    /// Checks that this node agrees with the `first` one, also on the unknown outcomes.
    pub(super) fn compare(&self, first: &Self) -> Option<Violation> {
        let part = if self.headers != first.headers || self.transactions != first.transactions {
            "blocks"
        } else if self.receipts != first.receipts {
            "receipts"
        } else {
            return None;
        };
        Some(Violation::new(Kind::Divergence, format!("the {part} differ from the first node's")))
    }

    /// Returns what `payments` must leave in the `wallets` of a workload. The index decides only
    /// about those that were not acknowledged.
    pub(super) fn expected_balances(
        &self,
        wallets: impl Iterator<Item = WalletId>,
        payments: &[Payment],
    ) -> Balances {
        let mut balances = Balances::new(TOKEN);
        wallets.for_each(|wallet| balances.issue(wallet, FUNDS));
        for payment in payments {
            let receipt = payment.response.receipt().or(self.receipts.get(&payment.id).copied());
            if receipt.is_some_and(|receipt| receipt.result.is_ok()) {
                for transfer in &payment.transfers {
                    let amount = u64::try_from(transfer.amount).unwrap_or(u64::MAX);
                    balances.pay(transfer.from, transfer.to, amount);
                }
            }
        }
        balances
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checker::Findings;
    use crate::workload::Transfer;
    use kanjo_types::ResultCode;
    use std::time::Instant;

    const PAYER: WalletId = WalletId([1; 16]);
    const PAYEE: WalletId = WalletId([2; 16]);

    fn id(number: u8) -> TransactionId {
        TransactionId(Hash([number; 32]))
    }

    fn receipt(number: u8, height: u64) -> Receipt {
        Receipt { id: id(number), height, position: 0, result: ResultCode::Ok }
    }

    /// Returns payments 0 to 2, of 1, 10 and 100: one acknowledged at height 1, one refused and
    /// one unknown.
    fn payments() -> Vec<Payment> {
        let payment = |number: u8, response| Payment {
            id: id(number),
            site: 0,
            sent_at: Instant::now(),
            answered_at: Instant::now(),
            response,
            transfers: vec![Transfer { from: PAYER, to: PAYEE, amount: 10u128.pow(number.into()) }],
        };
        vec![
            payment(0, Response::Acknowledged(receipt(0, 1))),
            payment(1, Response::Refused("overloaded".to_owned())),
            payment(2, Response::Unknown("outcome_unknown".to_owned())),
        ]
    }

    fn ledger(receipts: &[Receipt]) -> Ledger {
        Ledger {
            transactions: receipts.iter().map(|it| (it.id, it.height)).collect(),
            receipts: receipts.iter().map(|it| (it.id, *it)).collect(),
            ..Ledger::default()
        }
    }

    fn check(ledger: &Ledger) -> Vec<Kind> {
        ledger.check(&payments()).iter().map(|violation| violation.kind).collect()
    }

    #[test]
    fn an_unknown_payment_counts_only_if_it_is_recorded_as_paid() {
        let failed = Receipt { result: ResultCode::InsufficientFunds, ..receipt(2, 2) };
        for (unknown, paid) in [(None, 1), (Some(failed), 1), (Some(receipt(2, 2)), 101)] {
            let receipts: Vec<_> = [receipt(0, 1)].into_iter().chain(unknown).collect();
            let ledger = ledger(&receipts);
            assert_eq!(check(&ledger), []);
            let balances = ledger.expected_balances([PAYER, PAYEE].into_iter(), &payments());
            assert_eq!(balances.wallets[&PAYEE].spendable, i128::from(FUNDS) + paid);
        }
    }

    #[test]
    fn a_payment_that_the_blocks_or_the_index_lack_is_lost() {
        let whole = ledger(&[receipt(0, 1)]);
        let lost = [Kind::Lost(id(0))];
        assert_eq!(check(&ledger(&[])), lost);
        assert_eq!(check(&Ledger { transactions: Vec::new(), ..whole.clone() }), lost);
        assert_eq!(check(&Ledger { receipts: HashMap::new(), ..whole }), lost);
    }

    #[test]
    fn another_height_position_or_result_is_a_mismatch() {
        let told = receipt(0, 1);
        let failed = Receipt { result: ResultCode::InsufficientFunds, ..told };
        for recorded in [receipt(0, 2), Receipt { position: 1, ..told }, failed] {
            assert_eq!(check(&ledger(&[recorded])), [Kind::Mismatch(id(0))]);
        }
    }

    #[test]
    fn every_contradiction_of_a_response_is_found() {
        let ledger = ledger(&[receipt(0, 2), receipt(1, 2), receipt(2, 2), receipt(2, 3)]);
        let findings = Findings::of(&ledger.check(&payments()));
        assert_eq!(findings.lost, [id(0)].into());
        assert_eq!(findings.refused_but_recorded, [id(1)].into());
        assert_eq!(findings.duplicated, [id(2)].into());
        assert_eq!(Findings::of(&Ledger::default().check(&payments())).lost, [id(0)].into());
    }

    #[test]
    fn nodes_must_agree_on_an_unknown_payment() {
        let without = ledger(&[receipt(0, 1)]);
        let with = ledger(&[receipt(0, 1), receipt(2, 2)]);
        assert!(with.compare(&with).is_none());
        assert_eq!(with.compare(&without).map(|it| it.kind), Some(Kind::Divergence));
        assert_eq!(check(&Ledger { transactions: without.transactions, ..with }), [Kind::History]);
    }
}
