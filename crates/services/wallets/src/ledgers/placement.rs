//! Chooses the ledger of a new customer.
//!
//! Before a customer is created on another ledger, the home gets a *placeholder*: a user that has
//! its external id, and the ledger's name as its category. The home thus keeps external ids unique,
//! and sends a repeat of the request to the same ledger.
//!
//! # Invariants
//! - A placeholder alone is no customer. If its request went no further, the next one with that
//!   external id creates the customer where the placeholder says.
//! - Nobody can sign for a placeholder.

use super::HOME;
use crate::idempotency::Intent;
use crate::manager::Manager;
use crate::plan::Plan;
use crate::problem::{self, Result};
use kanjo_api::SubmitOutcome;
use kanjo_api::accounts::AccountQuery;
use kanjo_custody::Kind;
use kanjo_types::hash::{self, Tag};
use kanjo_types::invariant::guaranteed;
use kanjo_types::label::LabelTarget;
use kanjo_types::{Access, Operation, PublicKey, TransactionBody, UserId};
use std::collections::BTreeMap;
use std::sync::LazyLock;

const TAG_PLACEHOLDER: Tag = Tag(b"kanjo/wm-place/1");
/// Below this many transactions per second, ledgers count as about equally idle.
const IDLE_LOAD: u64 = 100;

/// The first digest that is a valid public key. Its secret is as hard to find as any other.
static PLACEHOLDER: LazyLock<Access> = LazyLock::new(|| {
    let key = |attempt: u32| PublicKey::Ed25519(hash::digest_of(TAG_PLACEHOLDER, &attempt).0);
    let valid = (0..).map(|attempt| Access::Single(key(attempt))).find(|it| it.check().is_ok());
    guaranteed(valid, "many digests are valid keys")
});

pub(crate) fn is_placeholder(access: &Access) -> bool {
    *access == *PLACEHOLDER
}

/// Returns the index of one of `loads`, with a chance that falls as the load rises.
fn draw(loads: &[(usize, u64)], random: u64) -> Option<usize> {
    let weight = |load: u64| (1 << 40) / load.saturating_add(IDLE_LOAD) + 1;
    let (drawn, mut sum) = (random.checked_rem(loads.iter().map(|it| weight(it.1)).sum())?, 0);
    let found = loads.iter().find(|(_, load)| {
        sum += weight(*load);
        drawn < sum
    });
    found.map(|(index, _)| *index)
}

impl Manager {
    fn ledger_named(&self, name: Option<&str>) -> Result<usize> {
        let found = self.ledgers.iter().find(|it| it.name() == name).map(|it| it.index);
        found.ok_or_else(|| {
            problem::ledger_unavailable(
                "a customer is on a ledger that this process has yet to learn of",
            )
        })
    }

    /// Returns the ledger to which an external id belongs, if any customer or placeholder has it.
    pub(crate) fn ledger_of_id(&self, external_id: &str) -> Result<Option<usize>> {
        let (external_id, namespace) = (Some(external_id.to_owned()), Some(self.user));
        let query = AccountQuery { external_id, namespace, ..AccountQuery::default() };
        let page = self.on(HOME).node()?.users(&query).map_err(problem::of_query)?;
        let Some(user) = page.users.into_iter().next() else { return Ok(None) };
        let label = user.label.filter(|_| is_placeholder(&user.access));
        self.ledger_named(label.and_then(|it| it.category).as_deref()).map(Some)
    }

    /// Returns the ledger on which the request goes on whose transaction on the home is `body`.
    fn ledger_after(&self, body: &TransactionBody) -> Result<usize> {
        match body.operations.as_slice() {
            [Operation::CreateUser { access, .. }, Operation::Label { category, .. }]
                if is_placeholder(access) =>
            {
                self.ledger_named(category.as_deref())
            }
            _ => Ok(HOME),
        }
    }

    /// Returns the ledger that an earlier request with this key or this external id has chosen.
    fn earlier_choice(&self, intent: &Intent, external_id: Option<&str>) -> Result<Option<usize>> {
        let node = self.node()?;
        let first = intent.key().map(|key| problem::optional(node.outcome_by_key(self.user, key)));
        let first = first.transpose()?.flatten();
        if let Some(SubmitOutcome::Recorded { id, result, .. }) = first
            && result.is_ok()
        {
            let body = node.transaction(id).map_err(problem::of_query)?.transaction.body;
            return self.ledger_after(&body).map(Some);
        }
        let of_id = external_id.map_or(Ok(None), |id| self.ledger_of_id(id))?;
        // The home repeats its failure.
        Ok(of_id.or(first.map(|_| HOME)))
    }

    /// Returns the ledger on which to create a customer. It must be called on the home.
    pub(crate) fn place(&self, intent: &Intent, external_id: Option<&str>) -> Result<usize> {
        if let Some(ledger) = self.earlier_choice(intent, external_id)? {
            return Ok(ledger);
        }
        let load = |it: &super::Ledger| {
            Some(it.watch.sight()).filter(|it| !it.is_down()).map(|it| it.load)
        };
        let loads =
            Vec::from_iter(self.ledgers.iter().filter_map(|it| Some((it.index, load(it)?))));
        let random = || getrandom::u64().map_err(problem::signing_unavailable);
        let chosen = draw(&loads, random()?).unwrap_or(HOME);
        let name = self.ledgers.get(chosen).and_then(|it| it.name());
        let Some(name) = name.filter(|_| external_id.or(intent.key()).is_some()) else {
            return Ok(chosen);
        };

        let (access, number) = (PLACEHOLDER.clone(), random()?);
        let label = Operation::Label {
            target: LabelTarget::User(UserId::derive(self.chain, &access, number)),
            external_id: external_id.map(str::to_owned),
            category: Some(name.to_owned()),
            metadata: BTreeMap::new(),
        };
        let plan = Plan::assessed(
            vec![Operation::CreateUser { access, number }, label],
            Kind::Label,
            None,
        );
        let submitted = self.prepare(intent, plan).and_then(|order| self.submit(order));
        let receipt = self.conclude(intent, submitted)?;
        match receipt.failure {
            // It is a repeat, of a request that has got further.
            None if receipt.ledger != HOME => Ok(receipt.ledger),
            None => self.ledger_after(&receipt.body),
            Some(_) => Ok(self.earlier_choice(intent, external_id)?.unwrap_or(HOME)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_ledgers_share_new_customers_and_a_busy_one_gets_few() {
        let share_of_first = |loads: &[(usize, u64)]| {
            let randoms = (0..10_000_u64).map(|it| it.wrapping_mul(0x9e37_79b9_7f4a_7c15));
            randoms.filter(|random| draw(loads, *random) == Some(0)).count() / 100
        };
        assert!((23..=26).contains(&share_of_first(&[(0, 0), (1, 0), (2, 0), (3, 0)])));
        assert!((2..=3).contains(&share_of_first(&[(0, 3_000), (1, 0)])));
        assert_eq!(draw(&[], 1), None);
    }
}
