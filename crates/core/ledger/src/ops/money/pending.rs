//! Pending (two-phase) payments: reserve, then post, void or expire, either singly or as a linked
//! chain.
//!
//! # Invariant
//! A wallet's reserved amount in a token equals the sum of the amounts and fees of its open pending
//! payments in that token, including those in chains, and of what its orders in flight hold.

use crate::execute::OperationResult;
use crate::execute::context::ExecutionContext;
use crate::execute::work::OPERATION;
use crate::ledger::Ledger;
use crate::ops::money::payment::Payment;
use kanjo_types::journal::{Account, Item, Posting, PostingKind};
use kanjo_types::money::CHAIN_MAX;
use kanjo_types::outcome::ResultCode;
use kanjo_types::policy::DURATION_MAX_MS;
use kanjo_types::record::auxiliary::{Links, PendingRecord, PendingStatus};
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::{Amount, Operation, PendingId};

impl Ledger {
    pub(crate) fn reserve(
        &mut self,
        ctx: &ExecutionContext<'_>,
        operation: &Operation,
    ) -> OperationResult {
        let Operation::Reserve { token, from, to, amount, expires_ms, agent, linked, reference } =
            operation
        else {
            return Err(ResultCode::NotPermitted);
        };
        let payment = self.future_payment(*token, *from, *to, *amount)?;
        if agent.is_some_and(|agent| !self.user_known(&agent)) {
            return Err(ResultCode::UnknownUser);
        }
        if !ctx.signed_by(&payment.from_owner) {
            return Err(ResultCode::NotWalletOwner);
        }
        let latest = ctx.time_ms().saturating_add(DURATION_MAX_MS);
        if !(ctx.time_ms()..=latest).contains(expires_ms) {
            return Err(ResultCode::InvalidTime);
        }
        let id = PendingId::derive(ctx.id, ctx.number, 0);
        let chain = if *linked { self.join_chain(id, *expires_ms)? } else { id };
        let fee = self.reserve_money(ctx, &payment)?;
        self.write_set.chain = Some(chain);
        let pending = PendingRecord {
            id,
            links: Links::default(),
            token: *token,
            from: *from,
            to: *to,
            amount: *amount,
            fee,
            created_ms: ctx.time_ms(),
            expires_ms: *expires_ms,
            agent: *agent,
            chain,
            members: Vec::new(),
            reference: reference.clone(),
            status: PendingStatus::Open,
        };
        let accounts = (Account::Balance(*from), Account::Reserved(*from));
        let total = amount.checked_add(fee).ok_or(ResultCode::InsufficientFunds)?;
        self.add_posting(ctx, posting(&pending, PostingKind::Hold, accounts, total));
        self.stage_pending(pending);
        Ok(())
    }

    /// Links a pending payment to the chain of the previous reservation in this transaction.
    /// Returns the head of the chain.
    fn join_chain(&mut self, id: PendingId, expires_ms: u64) -> Result<PendingId, ResultCode> {
        let head = self.write_set.chain.and_then(|head| self.pending(head));
        let mut head = head.ok_or(ResultCode::InvalidChain)?.clone();
        // This transaction may already have posted or voided the chain.
        let can_join = head.status == PendingStatus::Open
            && head.expires_ms == expires_ms
            && head.members.len() + 1 < CHAIN_MAX;
        if !can_join {
            return Err(ResultCode::InvalidChain);
        }
        let chain = head.id;
        head.members.push(id);
        self.stage_pending(head);
        Ok(chain)
    }

    /// Runs the checks of a payment, then moves the amount and the fee from the payer's balance to
    /// its reserved funds. Returns the fee.
    pub(crate) fn reserve_money(
        &mut self,
        ctx: &ExecutionContext<'_>,
        payment: &Payment,
    ) -> Result<Amount, ResultCode> {
        let Payment { token, from, amount, .. } = *payment;
        let fee = self.charge_payment(ctx, self.rules(token, ctx.time_ms()), payment)?;
        let total = amount.checked_add(fee).ok_or(ResultCode::InsufficientFunds)?;
        // With a credit line, more can be reserved than was ever issued, so this can overflow.
        let write = self.stage_state(from, token);
        let reserved = write.extra.reserved.checked_add(total);
        write.extra.reserved = reserved.ok_or(ResultCode::BalanceOverflow)?;
        let held = write.balance.checked_add(write.extra.reserved);
        held.map(|_| fee).ok_or(ResultCode::BalanceOverflow)
    }

    /// Posts a pending payment, or all payments of a chain in order.
    pub(crate) fn post(
        &mut self,
        ctx: &ExecutionContext<'_>,
        pending: PendingId,
        amount: Option<Amount>,
    ) -> OperationResult {
        let chain = self.open_chain(ctx, pending)?;
        let is_single = chain.len() == 1;
        self.write_set.work.charge(OPERATION * (chain.len() - 1))?;
        for (number, pending) in chain.into_iter().enumerate() {
            if number == 0 {
                check_post(&pending, is_single, amount, ctx.time_ms())?;
            }
            let amount = amount.unwrap_or(pending.amount);
            self.post_one(ctx, pending, amount)?;
        }
        Ok(())
    }

    fn post_one(
        &mut self,
        ctx: &ExecutionContext<'_>,
        pending: PendingRecord,
        amount: Amount,
    ) -> OperationResult {
        let PendingRecord { token, from, to, .. } = pending;
        let payment = self.payment(token, from, to, amount)?;
        self.check_open(token, &[to])?;
        let rules = self.rules(token, ctx.time_ms());
        // Charge the current fee, capped at the fee that was reserved.
        let fee = match rules {
            None => Amount::ZERO,
            Some(rules) => {
                self.check_freezes_and_approval(ctx, rules, &payment)?;
                let fee = self.fee_of(rules.fee, from, amount);
                fee.map_or(pending.fee, |fee| fee.min(pending.fee))
            }
        };
        self.release(ctx, &pending, PostingKind::Release, amount, fee)?;
        let accounts = (Account::Reserved(from), Account::Balance(to));
        self.add_posting(ctx, posting(&pending, PostingKind::Capture, accounts, amount));
        self.credit(to, token, amount)?;
        if let Some(rules) = rules {
            if rules.limited {
                self.check_balance_limit(to, token, ctx.time_ms())?;
            }
            self.collect_fee(token, rules.fee_receiver(), fee)?;
        }
        self.stage_pending(PendingRecord { status: PendingStatus::Posted(amount), ..pending });
        Ok(())
    }

    /// Releases a reservation. The caller must credit `paid` and `fee` to their receivers. The rest
    /// returns to the payer, and the unpaid amount to its daily limit.
    fn release(
        &mut self,
        ctx: &ExecutionContext<'_>,
        pending: &PendingRecord,
        kind: PostingKind,
        paid: Amount,
        fee: Amount,
    ) -> OperationResult {
        let PendingRecord { token, from, .. } = *pending;
        let total = pending.amount.checked_add(pending.fee);
        let total = total.ok_or(ResultCode::BalanceOverflow)?;
        let unpaid = pending.amount.checked_sub(paid).ok_or(ResultCode::ExceedsReserved)?;
        let unneeded = pending.fee.checked_sub(fee).ok_or(ResultCode::ExceedsReserved)?;
        let extra = &mut self.stage_state(from, token).extra;
        let reserved = extra.reserved.checked_sub(total);
        extra.reserved = reserved.ok_or(ResultCode::InsufficientFunds)?;
        let back = unpaid.checked_add(unneeded).ok_or(ResultCode::BalanceOverflow)?;
        self.credit(from, token, back)?;
        let accounts = (Account::Reserved(from), Account::Balance(from));
        self.add_posting(ctx, posting(pending, kind, accounts, back));
        self.uncount_payment((from, token), unpaid, pending.created_ms, ctx.time_ms());
        Ok(())
    }

    pub(crate) fn void(
        &mut self,
        ctx: &ExecutionContext<'_>,
        pending: PendingId,
    ) -> OperationResult {
        let chain = self.open_chain(ctx, pending)?;
        self.release_chain(ctx, chain, PendingStatus::Voided)
    }

    /// Releases an expired reservation. Runs as a system transaction for the head of an open chain,
    /// and cannot fail then, because balance plus reserved funds never overflows.
    pub(crate) fn expire_pending(
        &mut self,
        ctx: &ExecutionContext<'_>,
        pending: PendingId,
    ) -> OperationResult {
        let chain = self.chain_of(pending).ok_or(ResultCode::UnknownPending)?;
        self.release_chain(ctx, chain, PendingStatus::Expired)
    }

    fn release_chain(
        &mut self,
        ctx: &ExecutionContext<'_>,
        chain: Vec<PendingRecord>,
        status: PendingStatus,
    ) -> OperationResult {
        let is_expired = status == PendingStatus::Expired;
        let kind = if is_expired { PostingKind::Expiry } else { PostingKind::Release };
        for pending in chain {
            self.release(ctx, &pending, kind, Amount::ZERO, Amount::ZERO)?;
            self.stage_pending(PendingRecord { status, ..pending });
        }
        Ok(())
    }

    /// Returns the payments of a chain, head first, provided that it is open and the signers may
    /// post or void it.
    fn open_chain(
        &self,
        ctx: &ExecutionContext<'_>,
        head: PendingId,
    ) -> Result<Vec<PendingRecord>, ResultCode> {
        let chain = self.chain_of(head).ok_or(ResultCode::UnknownPending)?;
        let signed = |pending: &PendingRecord| {
            let agent = pending.agent.or_else(|| self.owner_of(pending.to));
            agent.is_some_and(|agent| ctx.signed_by(&agent))
        };
        if !chain.iter().all(signed) {
            return Err(ResultCode::NotAgent);
        }
        // The payments of a chain are always settled together.
        if chain.iter().any(|pending| pending.status != PendingStatus::Open) {
            return Err(ResultCode::AlreadySettled);
        }
        Ok(chain)
    }

    /// Returns a pending payment and those linked to it, or `None` if `head` is not the head of a
    /// chain.
    fn chain_of(&self, head: PendingId) -> Option<Vec<PendingRecord>> {
        let head = self.pending(head).filter(|pending| pending.chain == pending.id)?;
        let members = head.members.iter().map(|member| self.pending(*member));
        std::iter::once(Some(head)).chain(members).map(|pending| pending.cloned()).collect()
    }

    fn pending(&self, id: PendingId) -> Option<&PendingRecord> {
        match self.auxiliary_record(Table::PendingPayments, RowKey::item(id.0))? {
            Record::Pending(pending) => Some(pending),
            _ => None,
        }
    }

    fn stage_pending(&mut self, pending: PendingRecord) {
        self.stage_auxiliary(Record::Pending(Box::new(pending)));
    }
}

/// Returns a posting that a pending payment causes.
fn posting(
    pending: &PendingRecord,
    kind: PostingKind,
    accounts: (Account, Account),
    amount: Amount,
) -> Posting {
    let posting = Posting::new(kind, pending.token, accounts, amount);
    posting.with_reference(&pending.reference).with_item(Item::Pending(pending.id))
}

/// Checks the preconditions of posting: the payment has not expired, a chain is posted in full, and
/// the amount does not exceed the reservation.
fn check_post(
    head: &PendingRecord,
    is_single: bool,
    amount: Option<Amount>,
    time_ms: u64,
) -> OperationResult {
    if time_ms > head.expires_ms {
        return Err(ResultCode::PendingExpired);
    }
    let Some(amount) = amount else { return Ok(()) };
    if !is_single {
        return Err(ResultCode::PartOfChain);
    }
    if amount > head.amount { Err(ResultCode::ExceedsReserved) } else { Ok(()) }
}
