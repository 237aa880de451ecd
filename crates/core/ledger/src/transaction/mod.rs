//! A running transaction: all that a rule can see and change.
//!
//! A [`Transaction`] borrows the [`State`] immutably and collects its effects in a write set. Only
//! [`commit`] applies a write set, so dropping a transaction discards everything that it did.
//!
//! # Invariants
//! - Rules read the state only through the transaction or through [`Committed`].
//! - Every row that a rule writes is charged to the work budget and to the quotas.
//! - Balances and supplies are private to [`money`].

pub(crate) mod commit;
pub(crate) mod cost;
mod duplicate;
mod key_change;
pub(crate) mod log_budget;
pub(crate) mod money;
mod quota;
pub(crate) mod relations;
pub(crate) mod restrictions;
mod retirement;
pub(crate) mod roles;
pub(crate) mod rows;
pub(crate) mod write_set;

use crate::state::committed::Committed;
use crate::state::settings::Settings;
use crate::state::{BlockContext, State};
use crate::transaction::cost::WEIGHT_MAX;
use crate::transaction::money::crossing::SolePayer;
use crate::transaction::money::dry_run::DryRunNotes;
use crate::transaction::money::limits::DeferredLimit;
use crate::transaction::money::privacy::Restriction;
use crate::transaction::write_set::WriteSet;
use crate::work::ROW_SCANNED;
use kanjo_evm::CallTracer;
use kanjo_expression::WorkBudget;
use kanjo_types::money::Grant;
use kanjo_types::outcome::ResultCode;
use kanjo_types::policy::DURATION_MAX_MS;
use kanjo_types::record::RowKey;
use kanjo_types::transaction::LEDGER;
use kanjo_types::{Access, ChainId, Date, Hash, TransactionId, UserId};
use std::cell::RefCell;
use std::collections::BTreeSet;

/// The result of one operation.
pub(crate) type OperationResult = Result<(), ResultCode>;

/// Who signed a transaction, and when it executes.
#[derive(Clone, Copy)]
pub(crate) struct Context<'a> {
    pub block: BlockContext,
    pub id: TransactionId,
    pub author: UserId,
    /// The signers other than the author.
    pub parties: &'a [UserId],
    /// The header hashes of the blocks that evidence refers to, in ascending order of height.
    pub headers: &'a [(u64, Hash)],
}

impl Context<'_> {
    /// Returns the context of a system transaction, which nobody signs.
    pub(crate) fn system(block: BlockContext, id: TransactionId) -> Self {
        Self { block, id, author: LEDGER, parties: &[], headers: &[] }
    }
}

/// A transaction that is being executed.
pub(crate) struct Transaction<'a> {
    state: &'a State,
    context: Context<'a>,
    operation: u32,
    /// Whether [`Transaction::move_netted`] is running, which checks the funds at its end, or a dry
    /// run must not look at the payer's.
    defers_funds_check: bool,
    deferred_limit: Option<DeferredLimit>,
    /// Present once a payment has left for another ledger.
    sole_payer: Option<SolePayer>,
    /// The value date of the postings from now on.
    pub value_date: Option<Date>,
    /// Whether the accountant has approved the value date as part of an action.
    is_date_approved: bool,
    /// The first operation whose outcome depends on the funds of a user who did not sign.
    first_with_hidden_funds: Option<u32>,
    /// Whether usage is counted but not limited, because another ledger has admitted it.
    pub ignores_quotas: bool,
    /// The key of the external id, if this is a payment and admission has computed that.
    pub external_id: Option<RowKey>,
    /// Present if the transaction is unsigned and will be discarded.
    pub dry_run: Option<&'a RefCell<DryRunNotes>>,
    /// Present if the client that makes contract calls may not read every wallet.
    pub restriction: Option<&'a Restriction>,
    /// Present if the transaction is executed again for a trace.
    pub tracer: Option<&'a RefCell<CallTracer>>,
    /// Borrowed, so that consecutive transactions reuse its allocations.
    pub writes: &'a mut WriteSet,
}

impl<'a> Transaction<'a> {
    /// Begins a transaction, and discards what `writes` held.
    pub(crate) fn begin(state: &'a State, writes: &'a mut WriteSet, context: Context<'a>) -> Self {
        writes.clear();
        Self {
            state,
            context,
            operation: 0,
            defers_funds_check: false,
            deferred_limit: None,
            sole_payer: None,
            value_date: None,
            is_date_approved: false,
            first_with_hidden_funds: None,
            ignores_quotas: false,
            external_id: None,
            dry_run: None,
            restriction: None,
            tracer: None,
            writes,
        }
    }

    pub(crate) fn begin_operation(&mut self, index: u32) {
        self.operation = index;
    }

    /// Returns the index of the current operation.
    pub(crate) fn operation(&self) -> u32 {
        self.operation
    }

    pub(crate) fn committed(&self) -> Committed<'a> {
        self.state.committed()
    }

    pub(crate) fn settings(&self) -> &'a Settings {
        &self.state.settings
    }

    pub(crate) fn chain(&self) -> ChainId {
        self.settings().chain
    }

    /// Returns the transaction id, from which the ids of the items that it creates are derived.
    pub(crate) fn id(&self) -> TransactionId {
        self.context.id
    }

    pub(crate) fn block(&self) -> BlockContext {
        self.context.block
    }

    /// Returns whether the rules of a protocol version, or of a later one, apply.
    pub(crate) fn follows(&self, protocol: u8) -> bool {
        self.committed().protocol(self.block()) >= protocol
    }

    pub(crate) fn time_ms(&self) -> u64 {
        self.context.block.time_ms
    }

    /// Checks that a deadline has not passed, and is at most [`DURATION_MAX_MS`] ahead.
    pub(crate) fn check_deadline(&self, expires_ms: u64) -> OperationResult {
        let allowed = self.time_ms()..=self.time_ms().saturating_add(DURATION_MAX_MS);
        if allowed.contains(&expires_ms) { Ok(()) } else { Err(ResultCode::InvalidTime) }
    }

    pub(crate) fn headers(&self) -> &'a [(u64, Hash)] {
        self.context.headers
    }

    pub(crate) fn author(&self) -> UserId {
        self.context.author
    }

    /// Returns all signers, the author first.
    pub(crate) fn signers(&self) -> impl Iterator<Item = UserId> + use<'a> {
        std::iter::once(self.author()).chain(self.context.parties.iter().copied())
    }

    pub(crate) fn signed_by(&self, user: &UserId) -> bool {
        self.author() == *user || self.context.parties.contains(user)
    }

    /// Runs `rule` as if `user` were the only signer. With [`LEDGER`], it has nobody's authority.
    pub(crate) fn on_behalf_of<T>(&mut self, user: UserId, rule: impl FnOnce(&mut Self) -> T) -> T {
        let outer = self.context;
        self.context = Context { author: user, parties: &[], ..outer };
        let result = rule(self);
        self.context = outer;
        result
    }

    /// Runs `rule` as if the block had an earlier time.
    pub(crate) fn at_time<T>(&mut self, time_ms: u64, rule: impl FnOnce(&mut Self) -> T) -> T {
        let outer = std::mem::replace(&mut self.context.block.time_ms, time_ms);
        let result = rule(self);
        self.context.block.time_ms = outer;
        result
    }

    /// Runs `rule`, and discards its effects if it fails. Its work counts either way.
    pub(crate) fn atomically<T>(
        &mut self,
        rule: impl FnOnce(&mut Self) -> Result<T, ResultCode>,
    ) -> Result<T, ResultCode> {
        let savepoint = self.writes.savepoint();
        let result = rule(self);
        if result.is_err() {
            self.writes.rollback_to(savepoint);
        }
        self.writes.release(savepoint);
        result
    }

    /// Discards all effects of a transaction that has failed. The rows that it writes from now on
    /// are committed despite the failure.
    pub(crate) fn restart_after_failure(&mut self) {
        let work = (std::mem::take(&mut self.writes.work), self.writes.gas_work);
        self.writes.clear();
        (self.writes.work, self.writes.gas_work) = work;
        self.writes.survives_failure = true;
    }

    /// Completes the write set for the commit.
    pub(crate) fn finish(mut self) {
        assert!(self.dry_run.is_none(), "a dry run is never committed");
        assert!(!self.defers_funds_check, "every deferred check of funds has been made");
        assert!(!self.writes.has_savepoint(), "every savepoint has been released");
        self.stage_quota_records();
    }

    pub(crate) fn work(&self) -> &WorkBudget {
        &self.writes.work
    }

    /// Counts work that is about to be done, and fails if the budget does not cover it.
    pub(crate) fn charge_work(&self, units: usize) -> OperationResult {
        self.writes.work.charge(units)
    }

    /// Checks that the transaction is still within its work budget, the weight limit and the
    /// quotas.
    pub(crate) fn check_limits(&self) -> OperationResult {
        self.work().check()?;
        if self.writes.weight > WEIGHT_MAX {
            return Err(ResultCode::WorkLimit);
        }
        if self.writes.is_over_quota { Err(ResultCode::QuotaExceeded) } else { Ok(()) }
    }

    /// Checks that none of the users in `new` has a key in common with another, or with one of
    /// `earlier`. Whoever holds that key could otherwise be both maker and checker.
    pub(crate) fn check_separate_keys(
        &self,
        earlier: &[UserId],
        new: &[UserId],
    ) -> OperationResult {
        // The keys that signed count, whatever this transaction has replaced them with.
        let keys = |user: &UserId| {
            let signing = self.committed().user(*user).map(|row| &row.access);
            signing
                .into_iter()
                .chain(self.keys_of(*user))
                .flat_map(Access::keys)
                .collect::<BTreeSet<_>>()
        };
        let mut seen: BTreeSet<_> = earlier.iter().flat_map(keys).collect();
        self.work().add(ROW_SCANNED * (earlier.len() + new.len()));
        let are_separate = new.iter().flat_map(keys).all(|key| seen.insert(key));
        if are_separate { Ok(()) } else { Err(ResultCode::SharedKey) }
    }

    /// Checks that the holders of a role exist and, if several must approve, that no two have a key
    /// in common. A check at the approval alone would not do, because that key can replace itself.
    pub(crate) fn check_holders(&self, grant: &Grant) -> OperationResult {
        self.check_users_known(&grant.holders)?;
        if grant.threshold > 1 { self.check_separate_keys(&[], &grant.holders) } else { Ok(()) }
    }

    /// Returns the first signer who is an operator.
    pub(crate) fn signing_operator(&self) -> Option<UserId> {
        self.signers().find(|signer| self.settings().is_operator(signer))
    }
}

impl State {
    /// Runs a query with the look-ups of the rules, on an empty write set.
    pub(crate) fn read<T>(&self, query: impl FnOnce(&Transaction<'_>) -> T) -> T {
        self.read_in(self.latest_block(), query)
    }

    /// Like [`State::read`], under the rules of `block`.
    pub(crate) fn read_in<T>(
        &self,
        block: BlockContext,
        query: impl FnOnce(&Transaction<'_>) -> T,
    ) -> T {
        let context = Context::system(block, TransactionId::default());
        query(&Transaction::begin(self, &mut WriteSet::default(), context))
    }
}
