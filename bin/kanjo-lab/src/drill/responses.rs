//! The responses that a drill's clients received, and their check against a ledger.

use kanjo_types::TransactionId;
use std::collections::{HashMap, HashSet};
use std::time::Instant;

/// What a client was told.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Response {
    /// The payment is final at this height.
    Acknowledged(u64),
    /// The payment has had no effect.
    Refused,
    /// The payment may or may not be recorded.
    Unknown,
}

/// One payment, as its client saw it.
pub struct Payment {
    pub id: TransactionId,
    /// The site of the client and of the nodes that it calls; 0 if there is only one.
    pub site: u8,
    pub sent_at: Instant,
    pub answered_at: Instant,
    pub response: Response,
}

impl Payment {
    pub fn is_acknowledged(&self) -> bool {
        matches!(self.response, Response::Acknowledged(_))
    }
}

/// The payments whose response some executor's ledger contradicts.
#[derive(Debug, Default)]
pub struct Findings {
    /// Acknowledged, but not in the block that the acknowledgement named.
    pub lost: HashSet<TransactionId>,
    /// Recorded more than once.
    pub duplicated: HashSet<TransactionId>,
    /// Recorded although the client was told that it had no effect.
    pub refused_but_recorded: HashSet<TransactionId>,
}

impl Findings {
    /// Compares every response with `ledger`: one executor's transactions and their heights.
    pub fn check(&mut self, payments: &[Payment], ledger: &[(TransactionId, u64)]) {
        let mut heights = HashMap::new();
        for &(id, height) in ledger {
            if heights.insert(id, height).is_some() {
                self.duplicated.insert(id);
            }
        }
        for Payment { id, response, .. } in payments {
            match (response, heights.get(id)) {
                (Response::Acknowledged(at), found) if found != Some(at) => self.lost.insert(*id),
                (Response::Refused, Some(_)) => self.refused_but_recorded.insert(*id),
                _ => continue,
            };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kanjo_types::Hash;

    #[test]
    fn every_contradiction_of_a_response_is_found() {
        let (id, now) = (|n| TransactionId(Hash([n; 32])), Instant::now());
        let paid = Response::Acknowledged(1);
        let responses = [paid, paid, paid, Response::Refused, Response::Unknown];
        let payment = |(n, response)| Payment {
            id: id(n),
            site: 0,
            sent_at: now,
            answered_at: now,
            response,
        };
        let payments: Vec<_> = (0..).zip(responses).map(payment).collect();
        let mut findings = Findings::default();
        findings.check(&payments, &[(id(0), 1), (id(2), 2), (id(3), 2), (id(4), 2), (id(4), 3)]);
        assert_eq!(findings.lost, [id(1), id(2)].into());
        assert_eq!(findings.refused_but_recorded, [id(3)].into());
        assert_eq!(findings.duplicated, [id(4)].into());
    }
}
