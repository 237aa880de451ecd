//! Automatic charging and sweeping of zone wallets.
//!
//! A rule makes an ordinary request without a maker, which needs no approval: the company has
//! agreed to the rule, and the money stays in its own wallets.
//!
//! # Invariants
//! - A rule has at most one open request, and reads the balance only when it has none.
//! - The charges of a rule in any 24 hours are at most its `daily_charge_max`, whatever the zone
//!   spends and whatever a node reports.

use crate::api::RequestKind;
use crate::bank::Bank;
use crate::config::{Company, ZoneRule};
use crate::request::{Case, Item, Movement, Request, total};
use kanjo_client::{ClientError, now_ms};
use kanjo_types::zone::binding::zone_wallet;
use kanjo_types::{Amount, ClientId, WalletId};
use std::time::Duration;

const POLL: Duration = Duration::from_secs(1);
/// The pause after a rule's request has failed, since the next one would probably fail too.
const FAILURE_PAUSE_MS: u64 = 60_000;

/// The reason why a rule is not applied.
#[derive(Debug, thiserror::Error)]
enum RuleError {
    #[error("the ledger has given no usable answer")]
    Ledger(#[source] ClientError),
    #[error("the ledger has no zone of this name")]
    UnknownZone,
    #[error("the company has not bound a wallet to the zone")]
    NotBound,
    #[error("the last request failed with {0}")]
    Failed(String),
    #[error("daily_charge_max is used up")]
    DailyMax,
    #[error("the home wallet is empty")]
    NoFunds,
    #[error("the journal cannot be written")]
    Journal,
}

impl From<ClientError> for RuleError {
    fn from(error: ClientError) -> Self {
        if error.is_not_found() { Self::UnknownZone } else { Self::Ledger(error) }
    }
}

impl Bank {
    /// Applies all rules until the bank link stops.
    pub(crate) fn apply_zone_rules(&self) {
        while self.sleep(POLL) {
            for (name, company) in &self.config.companies {
                for rule in company.zones.iter().take_while(|_| self.sleep(Duration::ZERO)) {
                    let (key, applied) =
                        ((name.clone(), rule.zone.clone()), self.apply(name, company, rule));
                    let problems = &mut self.shared.lock().zone_problems;
                    match applied {
                        Ok(()) => drop(problems.remove(&key)),
                        Err(error) if problems.insert(key, error.to_string()).is_none() => {
                            tracing::warn!(
                                company = name,
                                zone = rule.zone,
                                ?error,
                                "rule not applied"
                            );
                        }
                        Err(_) => {}
                    }
                }
            }
        }
    }

    /// Returns what a rule has charged in the last 24 hours, or `None` if it has an open request.
    fn charged(&self, name: &str, rule: &ZoneRule) -> Result<Option<u128>, RuleError> {
        let (shared, now_ms) = (self.shared.lock(), now_ms());
        let book = shared.journal.state().map_err(|_| RuleError::Journal)?;
        let is_own = |case: &&Case| {
            case.request.maker.is_none()
                && case.request.items.iter().all(|it| it.account == rule.zone)
        };
        // A rule's requests do not overlap, so none before the first old one is recent.
        let own = book.of(name).map(|(_, case)| case).filter(is_own);
        let mut own = own.take_while(|case| case.is_recent(now_ms)).peekable();
        if let Some(last) = own.peek() {
            if !last.open.is_empty() {
                return Ok(None);
            }
            let reason = last.sagas.first().and_then(|saga| saga.reason.clone());
            if let Some(reason) = reason.filter(|_| now_ms < last.updated_ms + FAILURE_PAUSE_MS) {
                return Err(RuleError::Failed(reason));
            }
        }
        self.ledger.client.require_height(book.height);
        let charges = own.filter(|case| case.request.kind == RequestKind::Charge);
        Ok(Some(total(charges.flat_map(Case::live_items))))
    }

    fn balance(&self, wallet: WalletId) -> Result<u128, ClientError> {
        let page = self.ledger.client.wallet_page(wallet, self.ledger.token)?;
        Ok(page
            .balances
            .iter()
            .find(|it| it.token == self.ledger.token)
            .map_or(0, |it| it.balance.gain()))
    }

    fn apply(&self, name: &str, company: &Company, rule: &ZoneRule) -> Result<(), RuleError> {
        let Some(charged) = self.charged(name, rule)? else { return Ok(()) };
        let bindings = self
            .ledger
            .client
            .bindings(&rule.zone, Some(company.user), None, kanjo_api::PAGE_MAX)?
            .bindings;
        let binding = bindings.into_iter().find(|it| it.token == self.ledger.token);
        let (home, balance) =
            binding.and_then(|it| Some((it.home?, it.balance.0))).ok_or(RuleError::NotBound)?;
        let target = self.units(rule.target);
        let (kind, movement, amount): (_, fn(ClientId) -> Movement, _) = if rule
            .sweep_above
            .is_some_and(|above| balance > self.units(above))
        {
            (RequestKind::Sweep, Movement::Sweep, balance - target)
        } else if rule.charge_below.is_some_and(|below| balance < self.units(below)) {
            let left = rule.daily_charge_max.map_or(0, |it| self.units(it)).saturating_sub(charged);
            match (left, self.balance(home)?) {
                (0, _) => return Err(RuleError::DailyMax),
                (_, 0) => return Err(RuleError::NoFunds),
                (_, funds) => {
                    (RequestKind::Charge, Movement::Charge, (target - balance).min(left).min(funds))
                }
            }
        } else {
            return Ok(());
        };
        let client = self.ledger.client.zone(&rule.zone)?.id;
        let wallet = zone_wallet(self.config.genesis.chain_id(), client, company.user);
        let item = Item {
            movement: movement(client),
            account: rule.zone.clone(),
            wallet,
            amount: Amount(amount),
        };
        let draft = self.draft(name, company, kind).map_err(|_| RuleError::Journal)?;
        let accepted = self.accept(&mut self.shared.lock(), Request { items: vec![item], ..draft });
        accepted.map(drop).map_err(|_| RuleError::Journal)
    }
}
