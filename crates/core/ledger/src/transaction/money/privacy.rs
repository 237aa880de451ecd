//! Contract calls of a client that may read only its own users' wallets, and those of contracts.
//!
//! A contract can read any balance, and can try a payment and undo it. The node that runs such a
//! client's call therefore watches it, and withholds an outcome that would reveal another wallet. A
//! transaction is then refused, and no block holds it.
//!
//! # Invariants
//! - A transaction that is not withheld has done exactly what it does without a [`Restriction`].
//!   Replicas and audits know nothing of this module.
//! - A simulation skips the rules about hidden wallets, as a dry run does.
//! - A transaction shows whether a payment fits a hidden balance or limit only by making it. If
//!   the payment fails or is undone, or the transaction fails, the refusal is the same.
//! - A call that is withheld runs on as if the hidden balance were zero or the payment had
//!   passed, so that its duration reveals neither.

use crate::transaction::money::{FeeCharge, Movement};
use crate::transaction::{OperationResult, Transaction};
use kanjo_evm::Privacy;
use kanjo_types::{Address, Amount, ResultCode, UserId, WalletId};
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;

/// The most that a hidden payer can be assumed to have. Otherwise a bisection on the overflow of
/// a payee's balance would find that balance. All payments that the gas allows stay below 2¹²⁴.
const ASSUMED_FUNDS_MAX: Amount = Amount(1 << 112);

/// The rights of a client, and what its calls have touched so far.
#[derive(Debug, Default)]
pub(crate) struct Restriction {
    users: Vec<UserId>,
    is_simulation: bool,
    /// Whether a contract is running. Other operations guard hidden wallets themselves.
    is_in_call: Cell<bool>,
    created: RefCell<BTreeSet<Address>>,
    /// The number of postings up to the last payment that depended on a hidden wallet.
    private_postings: Cell<usize>,
    /// Whether an operation other than a call depended on a hidden wallet.
    has_private_operation: Cell<bool>,
    is_withheld: Cell<bool>,
}

impl Restriction {
    pub(crate) fn of_transaction(users: impl IntoIterator<Item = UserId>) -> Self {
        Self { users: users.into_iter().collect(), ..Self::default() }
    }

    pub(crate) fn of_simulation(users: &[UserId]) -> Self {
        Self { users: users.to_vec(), is_simulation: true, ..Self::default() }
    }

    pub(super) fn is_in_call(&self) -> bool {
        self.is_in_call.get()
    }

    fn withhold(&self) {
        self.is_withheld.set(true);
    }

    /// Returns whether the outcome must be withheld. `has_failed` tells whether the transaction's
    /// payments are not made.
    pub(crate) fn withholds(&self, has_failed: bool) -> bool {
        let is_private = self.private_postings.get() > 0 || self.has_private_operation.get();
        self.is_withheld.get() || (has_failed && is_private)
    }
}

impl Privacy for Transaction<'_> {
    fn note_created(&self, contract: Address) {
        self.restriction.inspect(|it| _ = it.created.borrow_mut().insert(contract));
    }

    fn is_own(&self, address: Address) -> bool {
        let owner = self.owner_of(address.wallet(self.chain()));
        let user = owner.unwrap_or_else(|| address.user(self.chain()));
        self.restriction.is_none_or(|it| it.users.contains(&user))
    }

    fn reveal(&self, owner: Address) -> bool {
        let hiding = self.restriction.filter(|it| self.is_hidden_from(it, owner));
        hiding.inspect(|it| it.withhold()).is_none()
    }

    fn reveal_supply(&self, token: kanjo_types::TokenId) -> bool {
        let hiding =
            self.restriction.filter(|_| self.committed().hides_totals(token, self.block()));
        hiding.inspect(|it| it.withhold()).is_none()
    }
}

impl Transaction<'_> {
    fn is_hidden_from(&self, restriction: &Restriction, address: Address) -> bool {
        !(address == Address::ZERO
            || address.is_predeployed()
            || self.is_own(address)
            || restriction.created.borrow().contains(&address)
            || self.has_code(address))
    }

    fn is_wallet_hidden_from(&self, restriction: &Restriction, wallet: WalletId) -> bool {
        let keys = self.keys_of(self.owner_of_actor(wallet));
        let address = keys.map(|keys| Address::of_owned(self.chain(), wallet, keys));
        address.is_none_or(|address| self.is_hidden_from(restriction, address))
    }

    /// Runs a contract call under the transaction's restriction, if it has one.
    pub(crate) fn watch_call<T>(&mut self, call: impl FnOnce(&mut Self) -> T) -> T {
        let Some(restriction) = self.restriction else { return call(self) };
        restriction.is_in_call.set(true);
        let result = call(self);
        restriction.is_in_call.set(false);
        self.check_not_undone(restriction);
        result
    }

    /// Notes whether the other operations depended on the funds or the balance limit of a user who
    /// did not sign. A failure is then withheld: whether a later call has run, or its receipt has
    /// exceeded a limit, would show whether they had passed.
    pub(crate) fn note_private_operations(&self) {
        if let Some(restriction) = self.restriction {
            let is_private =
                self.first_with_hidden_funds.is_some() || self.deferred_limit.is_some();
            restriction.has_private_operation.set(is_private);
        }
    }

    /// Only a movement adds postings, so a check before each and at the end finds every rollback.
    fn check_not_undone(&self, restriction: &Restriction) {
        if self.postings().len() < restriction.private_postings.get() {
            restriction.withhold();
        }
    }

    /// Applies a rule that depends on no wallet of the payment, such as the limit between two
    /// banks. A client that may not read its rows learns the result only by making the payment.
    pub(super) fn among_others(
        &mut self,
        rule: impl FnOnce(&mut Self) -> OperationResult,
    ) -> OperationResult {
        let restriction = self.restriction.filter(|it| it.is_in_call());
        if self.skips_others_rules() || restriction.is_some_and(|it| it.is_simulation) {
            return Ok(());
        }
        let result = rule(self);
        let Some(restriction) = restriction else { return result };
        restriction.private_postings.set(self.postings().len());
        result.inspect_err(|_| restriction.withhold()).or(Ok(()))
    }

    /// Makes a contract's movement under a restriction.
    #[cold]
    pub(super) fn move_restricted(
        &mut self,
        restriction: &Restriction,
        movement: Movement,
    ) -> Result<FeeCharge, ResultCode> {
        self.check_not_undone(restriction);
        let is_hidden = |wallet| self.is_wallet_hidden_from(restriction, wallet);
        let hidden @ [hidden_payer, hidden_payee] =
            movement.parties().map(|it| it.is_some_and(is_hidden));
        let mut rules = movement.reason.rules();
        if !restriction.is_simulation {
            let policy = self.policy(movement.posting.token, self.time_ms());
            let mut classes = policy.into_iter().flat_map(|policy| &policy.classes);
            let may_decline = self.may_have_freezes(movement.posting.token)
                || classes.any(|it| it.max_balance.is_some());
            if !(hidden_payer || hidden_payee && may_decline) {
                return self.move_under(movement, rules);
            }
            let savepoint = self.writes.savepoint();
            let moved = self.move_under(movement.clone(), rules);
            // A payer's own rules come before the payee's limit, so their failure reveals nothing.
            let is_private = moved.is_err_and(|code| {
                hidden_payer
                    || matches!(code, ResultCode::BalanceLimit | ResultCode::WalletUnavailable)
            });
            if is_private {
                self.writes.rollback_to(savepoint);
            }
            self.writes.release(savepoint);
            if !is_private {
                return moved.inspect(|_| restriction.private_postings.set(self.postings().len()));
            }
            restriction.withhold();
        }
        if hidden_payer && movement.posting.amount > ASSUMED_FUNDS_MAX {
            restriction.withhold();
            return Err(ResultCode::ReasonWithheld);
        }
        self.skip_private_rules(&movement, &mut rules, hidden)?;
        self.defers_funds_check = hidden_payer;
        let moved = self.move_under(movement, rules);
        self.defers_funds_check = false;
        moved
    }
}
