//! Finds the ledger on which a request runs.
//!
//! A route is written for one ledger. As soon as it knows its payer, it
//! [settles](Manager::settle_on) on that one's ledger, and is run again there if that is another. A
//! route that starts from the id of a hold or the like is tried on each ledger until one has it.

use super::Ledger;
use crate::manager::Manager;
use crate::problem::{self, LEDGER_UNAVAILABLE, Result};
use kanjo_http::ApiError;
use kanjo_types::invariant::guaranteed;
use kanjo_types::label::LabelTarget;
use kanjo_types::transaction::{PayRequest, Refund, Reserve, Schedule, Split};
use kanjo_types::{ClientId, Operation, ResultCode, WalletId};
use std::collections::BTreeSet;

/// The codes of what one ledger lacks and another may have, by how much they say about it.
const MISSES: [&str; 9] = [
    "unknown_hold",
    "unknown_schedule",
    "unknown_payment_request",
    "unknown_action",
    "unknown_payment",
    "unknown_split",
    "unknown_transaction",
    "dropped",
    LEDGER_UNAVAILABLE,
];

fn rank_of_miss(error: &ApiError) -> Option<usize> {
    MISSES.iter().position(|code| *code == error.body.code)
}

/// Returns the wallets that an operation pays, or sets money aside for.
pub(crate) fn payees(operation: &Operation) -> Vec<WalletId> {
    if let Operation::Transfer { to, .. }
    | Operation::Issue { to, .. }
    | Operation::Refund(Refund { to, .. })
    | Operation::Reserve(Reserve { to, .. })
    | Operation::Schedule(Schedule { to, .. })
    | Operation::PayRequest(PayRequest { to, .. }) = operation
    {
        return vec![*to];
    }
    let Operation::Split(Split { parts, .. }) = operation else { return Vec::new() };
    parts.iter().map(|part| part.to).collect()
}

impl Manager {
    pub(crate) fn has_several_ledgers(&self) -> bool {
        self.ledgers.len() > 1
    }

    /// Returns this ledger's name for operators, if it is one of several.
    pub(crate) fn ledger_name(&self) -> Option<String> {
        self.has_several_ledgers().then(|| self.ledger.name().unwrap_or("home").to_owned())
    }

    /// Returns the index of every ledger, beginning with this one's.
    pub(crate) fn indexes(&self) -> impl Iterator<Item = usize> + use<> {
        let (own, count) = (self.ledger.index, self.ledgers.len());
        (0..count).map(move |step| (own + step) % count)
    }

    /// Returns the ledger of which this one has the client `client`, if the manager serves it.
    pub(crate) fn ledger_behind(&self, client: ClientId) -> Option<&Ledger> {
        self.ledgers
            .iter()
            .map(|it| &**it)
            .find(|it| ClientId::derive(self.chain, it.chain) == client)
    }

    /// Binds the request to a ledger, because `field` names something that is there.
    pub(crate) fn settle_on(&self, ledger: usize, field: &str) -> Result<()> {
        if *self.anchor.get_or_init(|| ledger) != ledger {
            let detail = "This takes money from wallets on two ledgers, which cannot be done all or \
                nothing. Make a request for each payer.";
            return Err(problem::invalid(ResultCode::OtherLedger.code(), detail, field));
        }
        if ledger == self.ledger.index { Ok(()) } else { Err(problem::elsewhere()) }
    }

    /// Runs `work` on the ledger on which it settles, or else on the first that has its subject.
    pub(crate) fn routed<T>(&self, work: impl Fn(&Self) -> Result<T>) -> Result<T> {
        if !self.has_several_ledgers() {
            return work(self);
        }
        let mut misses = Vec::new();
        for index in self.indexes() {
            let manager = self.on(index);
            match (work(&manager), manager.anchor.get()) {
                (Err(_), Some(&ledger)) if ledger != index => {
                    let settled = self.on(ledger);
                    settled.anchor.get_or_init(|| ledger);
                    return work(&settled);
                }
                (Err(miss), None) if rank_of_miss(&miss).is_some() => misses.push(miss),
                (result, _) => return result,
            }
        }
        Err(guaranteed(misses.into_iter().max_by_key(rank_of_miss), "there is a ledger"))
    }

    /// Returns what the first ledger that has it returns. Only if all have answered is there none.
    pub(crate) fn anywhere<T>(
        &self,
        find: impl Fn(&Self) -> Result<Option<T>>,
    ) -> Result<Option<T>> {
        if !self.has_several_ledgers() {
            return find(self);
        }
        let mut outcome = Ok(None);
        for index in self.indexes() {
            match find(&self.on(index)) {
                Ok(None) => {}
                Err(miss) if rank_of_miss(&miss).is_some() => outcome = Err(miss),
                found => return found,
            }
        }
        outcome
    }

    /// Returns whether `operations` pay a wallet on another ledger.
    pub(crate) fn crosses(&self, operations: &[Operation]) -> Result<bool> {
        for wallet in operations.iter().flat_map(payees).filter(|_| self.has_several_ledgers()) {
            if self.party_of(wallet)?.ledger != self.ledger.index {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Tells this ledger where those payees of `operations` are that other ledgers have.
    pub(crate) fn locate_payees(&self, operations: &mut Vec<Operation>) -> Result<()> {
        if !self.has_several_ledgers() {
            return Ok(());
        }
        let mut located = Vec::new();
        // The evidence of a refund says where its payee is.
        let unlocated = operations.iter().filter(|it| !matches!(it, Operation::Refund(_)));
        for wallet in BTreeSet::from_iter(unlocated.flat_map(payees)) {
            let other = self.ledgers.get(self.party_of(wallet)?.ledger);
            let other = other.filter(|it| it.index != self.ledger.index);
            let ledger = other.map(|it| ClientId::derive(self.chain, it.chain));
            located.extend(ledger.map(|ledger| Operation::Locate { wallet, ledger }));
        }
        for operation in operations.iter_mut() {
            if let Operation::Label { target: LabelTarget::Operation(index), .. } = operation {
                *index += u32::try_from(located.len()).unwrap_or(0);
            }
        }
        let start = usize::from(matches!(operations.first(), Some(Operation::Parties { .. })));
        operations.splice(start..start, located);
        Ok(())
    }
}
