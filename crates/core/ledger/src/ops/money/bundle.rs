//! Bundles (atomic multi-party payments whose approvals are collected on the ledger) and
//! conditions.

use crate::execute::OperationResult;
use crate::execute::context::ExecutionContext;
use crate::execute::work::{OPERATION, ROW_SCANNED};
use crate::ledger::Ledger;
use kanjo_types::journal::{Item, PostingKind};
use kanjo_types::money::{Condition, Leg};
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::auxiliary::{BundleParty, BundleRecord, BundleStatus, Links};
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::{BundleId, Hash, TokenId, UserId, WalletId};

impl Ledger {
    /// Checks a condition against the state at this point of the transaction. Writes nothing.
    pub(crate) fn require(
        &mut self,
        ctx: &ExecutionContext<'_>,
        condition: &Condition,
    ) -> OperationResult {
        self.check_condition_references(condition)?;
        let balance = |wallet, token| self.current_state(wallet, token).0;
        let (holds, otherwise) = match *condition {
            Condition::BalanceAtLeast { wallet, token, amount } => {
                (balance(wallet, token) >= amount, ResultCode::BalanceTooLow)
            }
            Condition::BalanceAtMost { wallet, token, amount } => {
                (balance(wallet, token) <= amount, ResultCode::BalanceTooHigh)
            }
            Condition::StateIs { wallet, token, state } => {
                (self.recorded_state(wallet, token) == state, ResultCode::StateChanged)
            }
            Condition::Approved { wallet, token } => {
                (self.terms(wallet, token).approved, ResultCode::WalletNotApproved)
            }
            Condition::NotBefore { time_ms } => (ctx.time_ms() >= time_ms, ResultCode::TooEarly),
            Condition::NotAfter { time_ms } => (ctx.time_ms() <= time_ms, ResultCode::TooLate),
            Condition::RowIs { .. } | Condition::RelationIs { .. } => {
                return self.require_rows(condition);
            }
        };
        if holds { Ok(()) } else { Err(otherwise) }
    }

    /// Returns the hash of the wallet state before this transaction, or zero if there was none.
    fn recorded_state(&self, wallet: WalletId, token: TokenId) -> Hash {
        self.states.get(&(wallet, token)).map_or(Hash::ZERO, |row| row.hash)
    }

    /// Checks that the token and wallet that a condition refers to exist.
    fn check_condition_references(&self, condition: &Condition) -> OperationResult {
        match condition {
            Condition::BalanceAtLeast { wallet, token, .. }
            | Condition::BalanceAtMost { wallet, token, .. }
            | Condition::StateIs { wallet, token, .. }
            | Condition::Approved { wallet, token } => {
                self.token_record(*token).ok_or(ResultCode::UnknownToken)?;
                self.owner_of(*wallet).ok_or(ResultCode::UnknownWallet)?;
                Ok(())
            }
            Condition::NotBefore { .. }
            | Condition::NotAfter { .. }
            | Condition::RowIs { .. }
            | Condition::RelationIs { .. } => Ok(()),
        }
    }

    /// Records a new bundle. The signers count as having agreed. If they include all parties, the
    /// bundle is paid immediately.
    pub(crate) fn propose_bundle(
        &mut self,
        ctx: &ExecutionContext<'_>,
        parties: &[UserId],
        conditions: &[Condition],
        legs: &[Leg],
        expires_ms: u64,
    ) -> OperationResult {
        self.write_set.work.charge(ROW_SCANNED * (conditions.len() + legs.len()))?;
        if parties.iter().any(|party| !self.user_known(party)) {
            return Err(ResultCode::UnknownUser);
        }
        conditions.iter().try_for_each(|condition| self.check_condition_references(condition))?;
        let is_party = |user: &UserId| *user == ctx.author || parties.contains(user);
        let mut all_payers_in = true;
        for leg in legs {
            let payment = self.future_payment(leg.token, leg.from, leg.to, leg.amount)?;
            all_payers_in &= is_party(&payment.from_owner);
        }
        if !all_payers_in {
            return Err(ResultCode::NotParty);
        }
        if expires_ms <= ctx.time_ms() {
            return Err(ResultCode::InvalidTime);
        }
        let mut users: Vec<UserId> = parties.iter().copied().chain([ctx.author]).collect();
        users.sort_unstable();
        let party = |user: UserId| BundleParty { user, agreed: ctx.signed_by(&user) };
        self.pay_when_agreed(
            ctx,
            BundleRecord {
                id: BundleId::derive(ctx.id, ctx.number, 0),
                links: Links::default(),
                proposer: ctx.author,
                parties: users.into_iter().map(party).collect(),
                conditions: conditions.to_vec(),
                legs: legs.to_vec(),
                expires_ms,
                status: BundleStatus::Open,
            },
        )
    }

    pub(crate) fn agree_bundle(
        &mut self,
        ctx: &ExecutionContext<'_>,
        bundle: BundleId,
    ) -> OperationResult {
        let mut bundle = self.bundle(ctx, bundle)?;
        if ctx.time_ms() > bundle.expires_ms {
            return Err(ResultCode::BundleExpired);
        }
        let mut changed = false;
        for party in bundle.parties.iter_mut().filter(|party| ctx.signed_by(&party.user)) {
            changed |= !party.agreed;
            party.agreed = true;
        }
        if !changed {
            return Err(ResultCode::AlreadyAgreed);
        }
        self.pay_when_agreed(ctx, bundle)
    }

    /// Declines an open bundle, even an expired one. Any party may do so, whether or not it has
    /// agreed.
    pub(crate) fn decline_bundle(
        &mut self,
        ctx: &ExecutionContext<'_>,
        bundle: BundleId,
    ) -> OperationResult {
        let bundle = self.bundle(ctx, bundle)?;
        let declined = BundleRecord { status: BundleStatus::Declined, ..bundle };
        self.stage_auxiliary(Record::Bundle(Box::new(declined)));
        Ok(())
    }

    /// Returns the bundle `id`, provided that it is open and a signer is one of its parties.
    fn bundle(&self, ctx: &ExecutionContext<'_>, id: BundleId) -> Result<BundleRecord, ResultCode> {
        let record = self.auxiliary_record(Table::Bundles, RowKey::item(id.0));
        let Some(Record::Bundle(bundle)) = record else {
            return Err(ResultCode::UnknownBundle);
        };
        if !bundle.parties.iter().any(|party| ctx.signed_by(&party.user)) {
            return Err(ResultCode::NotParty);
        }
        if bundle.status != BundleStatus::Open {
            return Err(ResultCode::BundleClosed);
        }
        Ok(BundleRecord::clone(bundle))
    }

    /// Stages the bundle. If all parties have agreed, first checks its conditions and pays its legs
    /// in order.
    fn pay_when_agreed(
        &mut self,
        ctx: &ExecutionContext<'_>,
        mut bundle: BundleRecord,
    ) -> OperationResult {
        if bundle.parties.iter().all(|party| party.agreed) {
            let steps = bundle.conditions.len() + bundle.legs.len();
            self.write_set.work.charge(OPERATION * steps)?;
            for condition in &bundle.conditions {
                self.require(ctx, condition)?;
            }
            for leg in &bundle.legs {
                let payment = self.payment(leg.token, leg.from, leg.to, leg.amount)?;
                let posting = payment.posting(PostingKind::Bundle).with_reference(&leg.reference);
                self.add_posting(ctx, posting.with_item(Item::Bundle(bundle.id)));
                self.pay(ctx, &payment)?;
            }
            bundle.status = BundleStatus::Done;
        }
        self.stage_auxiliary(Record::Bundle(Box::new(bundle)));
        Ok(())
    }
}
