//! The checks of an import against the ledger, before anything is written. They leave out what an
//! earlier run has written.

use super::batch::{Phase, SIGNERS_MAX};
use super::plan::{Plan, Presence};
use super::source::{net, signed};
use super::table::{Origin, Problems};
use kanjo_api::PAGE_MAX;
use kanjo_api::dry_run::DryRunRequest;
use kanjo_cli_kit::context::Session;
use kanjo_cli_kit::error::CliResult;
use kanjo_cli_kit::keyring::{Keyring, parties};
use kanjo_client::Optional as _;
use kanjo_client::Page;
use kanjo_types::books::{CATEGORIES_MAX, CATEGORY_SEPARATOR, ImportedDays};
use kanjo_types::journal::Side;
use kanjo_types::money::Direction;
use kanjo_types::quota::Resource;
use kanjo_types::record::{RowKey, Table};
use kanjo_types::{Amount, Date, Operation, Record, ResultCode, WalletId};
use std::collections::HashMap;

/// What is still to be written of an account.
#[derive(Clone, Copy, Default)]
struct Pending {
    has_setup: bool,
    /// Whether some of its entries are written already.
    is_started: bool,
    first_date: Option<Date>,
    /// The sums of its parts that are net credits, and of those that are net debits.
    credits: u128,
    debits: u128,
}

/// The checks, and what they have found.
pub(super) struct Checker<'a> {
    pub session: &'a Session,
    pub plan: &'a mut Plan,
    /// Receives the owners who must sign.
    pub keyring: &'a mut Keyring,
    pub problems: &'a mut Problems,
}

impl Checker<'_> {
    pub(super) fn check(&mut self) -> CliResult {
        self.check_chart();
        let pending = self.check_entries();
        let mut wallets = HashMap::new();
        for (index, pending) in pending.iter().enumerate() {
            let presence = self.plan.account(index).1.presence;
            if presence == Presence::Existing {
                self.check_alias(index, &mut wallets);
                self.check_classification(index, *pending)?;
                self.check_start(index, *pending)?;
                self.check_existing(index, *pending)?;
            } else if presence != Presence::Unknown {
                self.check_new(index, *pending);
            }
            self.check_account(index, *pending)?;
        }
        self.check_supply(&pending);
        self.check_sponsor()
    }

    fn money(&self, amount: i128) -> String {
        format!(
            "{} {}",
            signed(amount).to_decimal(self.plan.token.decimals),
            self.plan.token.symbol
        )
    }

    fn check_chart(&mut self) {
        let Plan { source, sides, .. } = &*self.plan;
        for it in &source.categories {
            let parent = it.name.rsplit_once(CATEGORY_SEPARATOR).map(|(parent, _)| parent);
            if let Some(parent) = parent.filter(|it| !sides.contains_key(*it)) {
                self.problems.add(it.origin, format!("its parent {parent:?} is not defined"));
            }
            if sides.get(&it.name) != Some(&it.normal_side) {
                self.problems.add(it.origin, "the chart has it with the other normal side");
            }
        }
        if sides.len() > CATEGORIES_MAX as usize {
            self.problems.add(None, ResultCode::ChartFull.message());
        }
    }

    /// Checks each entry that is not written yet, and sums them by account.
    fn check_entries(&mut self) -> Vec<Pending> {
        let (plan, books) = (&*self.plan, &self.plan.books);
        let mut all = vec![Pending::default(); plan.targets.len()];
        for (batch, part) in
            plan.batches.iter().flat_map(|it| it.parts.iter().map(move |part| (it, part)))
        {
            let (entries, (account, target)) = (plan.entries(part), plan.account(part.account));
            let Some(pending) = all.get_mut(part.account) else { continue };
            if plan.is_written(batch) {
                pending.is_started |= !entries.is_empty();
                continue;
            }
            pending.has_setup |= batch.phase == Phase::Accounts;
            let first_date = entries.first().map(|it| it.entry.date);
            pending.first_date = pending.first_date.into_iter().chain(first_date).min();
            let sum = if batch.phase == Phase::Debits {
                &mut pending.debits
            } else {
                &mut pending.credits
            };
            *sum += net(entries).unsigned_abs();
            for it in entries {
                let date = it.entry.date;
                if date > books.today {
                    self.problems.add(it.origin, format!("{date} is in the future"));
                } else if let Some(closed) = books.closed_through.filter(|it| date <= *it) {
                    self.problems
                        .add(it.origin, format!("{date} is in the period closed through {closed}"));
                }
            }
            if target.presence == Presence::Unknown {
                let reason = format!("{:?} is neither a customer nor a wallet", account.name);
                for origin in entries.iter().map(|it| it.origin).chain([account.origin]) {
                    self.problems.add(origin, &reason);
                }
            }
        }
        all
    }

    /// Returns the last row of an account, to which a problem of its balance is attributed.
    fn last_row(&self, index: usize) -> Origin {
        self.plan.history(index).last().map_or(self.plan.account(index).0.origin, |it| it.origin)
    }

    fn is_debit_normal(&self, index: usize) -> bool {
        let category = self.plan.account(index).0.category.as_ref();
        category.and_then(|it| self.plan.sides.get(it)) == Some(&Side::Debit)
    }

    /// Checks the balance of a customer who has nothing but what this import books.
    fn check_new(&mut self, index: usize, pending: Pending) {
        let ((account, target), policy) = (self.plan.account(index), &self.plan.token.policy);
        if account.is_incomplete || pending.first_date.is_none() {
            return;
        }
        let balance = if pending.debits > 0 { net(self.plan.history(index)) } else { 0 };
        let limit = policy.classes.first().and_then(|it| it.max_balance);
        let reason = if balance < 0 && !policy.credit {
            format!("ends at {}, but the token permits no credit", self.money(balance))
        } else if balance < 0 && !self.is_debit_normal(index) {
            format!("ends at {}, but is not in a debit category", self.money(balance))
        } else if target.presence != Presence::New {
            return;
        } else if policy.allow_list {
            "needs the token's approval: import the customers alone first, and approve them"
                .to_owned()
        } else if let Some(limit) = limit.filter(|it| pending.credits > it.0) {
            format!("is above the balance limit of {}", self.money(limit.0.cast_signed()))
        } else {
            return;
        };
        self.problems.add(self.last_row(index), format!("{:?} {reason}", account.name));
    }

    /// Checks an account's category, and that its owner can sign for a net debit.
    fn check_account(&mut self, index: usize, pending: Pending) -> CliResult {
        let (account, target) = self.plan.account(index);
        if let Some(category) =
            account.category.as_ref().filter(|it| !self.plan.sides.contains_key(*it))
        {
            self.problems.add(account.origin, format!("the category {category:?} is not defined"));
        }
        if pending.debits == 0 || account.is_incomplete {
            return Ok(());
        }
        let can_sign = match target.presence {
            Presence::New | Presence::Imported => {
                self.keyring.add(target.owner, self.plan.access(account))
            }
            Presence::Existing => self.keyring.add_registered(self.session, target.owner)?,
            Presence::Unknown => true,
        };
        if !can_sign {
            let reason = "must sign for its net debits, but has no key here";
            self.problems
                .add(self.last_row(index), format!("the owner of {:?} {reason}", account.name));
        }
        Ok(())
    }

    fn check_alias(&mut self, index: usize, wallets: &mut HashMap<WalletId, usize>) {
        let (account, target) = self.plan.account(index);
        if let Some(other) = wallets.insert(target.wallet, index) {
            let (name, other) = (&account.name, &self.plan.account(other).0.name);
            self.problems.add(account.origin, format!("{name:?} is the same wallet as {other:?}"));
        }
    }

    /// Returns a row about an account's wallet in the token.
    fn record(&self, table: Table, index: usize) -> CliResult<Option<Record>> {
        let key = RowKey::wallet_state(self.plan.account(index).1.wallet, self.plan.token.id);
        Ok(self.plan.client.record(table, key).optional()?.map(|it| it.record))
    }

    /// Finds out whether an existing wallet changes its category, and checks that it can.
    fn check_classification(&mut self, index: usize, pending: Pending) -> CliResult {
        let (account, target) = self.plan.account(index);
        let mut changes = target.needs_classifying && pending.has_setup;
        if changes {
            let (present, since) = match self.record(Table::Classifications, index)? {
                Some(Record::Classification(it)) => (it.category, it.since),
                _ => (self.plan.books.default_category.clone(), Date::MIN),
            };
            changes = account.category.as_ref() != Some(&present);
            if changes && pending.first_date.is_some_and(|date| date < since) {
                let reason = format!(
                    "its entries start before {since}, when it was put in {present}; to replace \
                     that category, use kanjo books classify --since"
                );
                self.problems.add(account.origin, reason);
            }
        }
        if let Some(target) = self.plan.targets.get_mut(index) {
            target.needs_classifying = changes;
        }
        Ok(())
    }

    /// Returns the date on which an account's first category starts, with that category, unless it
    /// has none or has one on `date`.
    fn later_category(&self, index: usize, date: Date) -> CliResult<Option<(Date, String)>> {
        let Plan { client, token, .. } = &*self.plan;
        let key = RowKey::wallet_state(self.plan.account(index).1.wallet, token.id);
        let (table, mut first) = (Table::Classifications, None::<(Date, String)>);
        let mut next = client.record_history(table, key, Page::default()).optional()?;
        while let Some(page) = next {
            for version in page.versions {
                let Record::Classification(it) = version.record else { continue };
                if it.since <= date {
                    return Ok(None);
                }
                if first.as_ref().is_none_or(|(since, _)| it.since < *since) {
                    first = Some((it.since, it.category));
                }
            }
            let more = |it: String| client.record_history_from_cursor(table, key, &it, PAGE_MAX);
            next = page.next_cursor.map(more).transpose()?;
        }
        Ok(first)
    }

    /// Checks that no entry of an existing wallet precedes its category.
    fn check_start(&mut self, index: usize, pending: Pending) -> CliResult {
        let Some(first_date) = pending.first_date else { return Ok(()) };
        let category = self.later_category(index, first_date)?;
        let (plan, (account, target)) = (&*self.plan, self.plan.account(index));
        let category =
            category.filter(|it| !target.needs_classifying && it.1 != plan.books.default_category);
        let (name, symbol, wallet) = (&account.name, &plan.token.symbol, target.wallet);
        for it in plan.history(index).iter().filter(|it| it.entry.date >= first_date) {
            let date = it.entry.date;
            if let Some((since, category)) = category.as_ref().filter(|it| date < it.0) {
                let reason = format!(
                    "{name:?} is in {category} only since {since}; first run: kanjo books classify \
                     {wallet} --category {category} --token {symbol} --since {first_date}"
                );
                self.problems.add(it.origin, reason);
            }
        }
        Ok(())
    }

    /// Checks the entries of an existing wallet against its state and its rules.
    fn check_existing(&mut self, index: usize, pending: Pending) -> CliResult {
        let (plan, (account, target)) = (&*self.plan, self.plan.account(index));
        let Some(first_date) = pending.first_date else { return Ok(()) };
        let (token, to, name) = (plan.token.id, target.wallet, &account.name);
        let mut balances =
            plan.client.wallet_page(to, token).optional()?.into_iter().flat_map(|it| it.balances);
        let state = balances.find(|it| it.token == token);
        if let Some((_, origin)) =
            account.opening.filter(|_| state.is_some() && !pending.is_started)
        {
            self.problems
                .add(origin, format!("{name:?} has entries already, so it cannot be opened"));
        }
        let entries = || plan.history(index).iter().filter(|it| it.entry.date >= first_date);
        if let Some(Record::Accrual(past)) = self.record(Table::Accruals, index)? {
            let days = ImportedDays::of(plan.number(), entries().map(|it| &it.entry));
            if let Some(earlier) = days.and_then(|days| past.overlapped_import(days)) {
                let reason = format!(
                    "an earlier import has covered {name:?} through {}; leave those days out",
                    earlier.last
                );
                let row = entries().find(|it| it.entry.date >= earlier.first);
                self.problems.add(row.map_or(account.origin, |it| it.origin), reason);
            }
            if let Some(through) = past.paid_through.max(past.charged_through) {
                for it in entries().filter(|it| it.entry.date <= through) {
                    self.problems
                        .add(it.origin, format!("{name:?} has had interest through {through}"));
                }
            }
        }
        // An issuance is subject to the same rules as the credits, and it can be tried.
        let issue = Operation::Issue { token, to, amount: Amount(pending.credits.max(1)) };
        let operations =
            parties(plan.sponsor, plan.signers.iter().copied()).into_iter().chain([issue]);
        let request = DryRunRequest { author: plan.sponsor, operations: operations.collect() };
        let mut result = plan.client.dry_run(&request)?.result;
        let has_debits = entries().any(|it| it.entry.side == Side::Debit);
        let is_debit_normal = match target.needs_classifying {
            true => self.is_debit_normal(index),
            false => matches!(
                self.record(Table::Classifications, index)?,
                Some(Record::Classification(it)) if it.normal_side == Side::Debit
            ),
        };
        let funds = pending.credits.saturating_add(state.as_ref().map_or(0, |it| it.available.0));
        if has_debits && state.and_then(|it| it.frozen).is_some_and(Direction::stops_outgoing) {
            result = ResultCode::SourceFrozen;
        } else if pending.debits > funds
            && !(is_debit_normal && plan.token.policy.credit)
            && !account.is_incomplete
        {
            result = ResultCode::InsufficientFunds;
        }
        // The last two are reported once, for the whole import.
        if !matches!(result, ResultCode::Ok | ResultCode::SupplyCap | ResultCode::TokenFrozen) {
            let reason = format!("{name:?}: {}: {}", result.code(), result.message());
            self.problems.add(self.last_row(index), reason);
        }
        Ok(())
    }

    fn check_supply(&mut self, pending: &[Pending]) {
        let token = &self.plan.token;
        if token.frozen.is_some() && pending.iter().any(|it| it.first_date.is_some()) {
            self.problems.add(None, "the token is frozen");
        }
        let peak = pending.iter().fold(token.supply.0, |sum, it| sum.saturating_add(it.credits));
        let debits: u128 = pending.iter().map(|it| it.debits).sum();
        let is_above =
            |cap: Amount| peak > cap.0.saturating_sub(token.credit.0).max(token.supply.0);
        if token.policy.supply_cap.is_some_and(is_above) {
            self.problems.add(None, "the credit balances would take the supply above its cap");
        }
        if debits > peak {
            let excess = self.money((debits - peak).cast_signed());
            let reason =
                "the supply cannot be negative, so add the accounts that fund them, such as equity";
            self.problems.add(
                None,
                format!("the debit balances exceed the credit balances by {excess}; {reason}"),
            );
        }
        if debits > 0 && self.plan.signers.len() > SIGNERS_MAX {
            self.problems
                .add(None, format!("at most {SIGNERS_MAX} role holders can sign debit balances"));
        }
    }

    /// Checks that the sponsor may register the customers, and has the quota for them.
    fn check_sponsor(&mut self) -> CliResult {
        let Plan { client, sponsor, targets, .. } = &*self.plan;
        let Some(mut quotas) = client.user(*sponsor)?.quotas else { return Ok(()) };
        let has_own_limit = matches!(
            client.record(Table::Quotas, RowKey::user(*sponsor)).optional()?.map(|it| it.record),
            Some(Record::Quota(it)) if it.own_limit(Resource::Users).is_some()
        );
        if !has_own_limit && !self.session.proven.genesis()?.rules.open_registration {
            *quotas.limits.get_mut(Resource::Users) = 0;
        }
        let users = targets.iter().filter(|it| it.presence == Presence::New).count() as u64;
        let total = quotas.used.users.saturating_add(users);
        if users > 0 && total > quotas.limits.users {
            let user = self.session.user_label(self.plan.sponsor);
            let command = format!("kanjo user quota {user} --set users={total}");
            let problem = format!("the quota users is too low; an operator raises it: {command}");
            self.problems.add(None, problem);
        }
        Ok(())
    }
}
