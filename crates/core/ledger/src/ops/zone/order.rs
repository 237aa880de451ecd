//! Orders in a business zone: reserving mirror money and goods, and then delivering or returning
//! them as the financial zone decided.
//!
//! # Invariant
//! Finishing an order cannot fail, because its money may already have moved. Every check is made
//! when it is accepted, and nothing can undo one:
//! - Reserved funds are beyond the reach of payments, reversals, claims and closing.
//! - Neither a mirror token nor goods have overdrafts, so no balance can exceed the supply.
//! - A receiver that has closed its wallet gets it reopened, and its first state is paid for.
//! - Freezes, limits and fees are those that were in force at acceptance.

use crate::execute::OperationResult;
use crate::execute::context::ExecutionContext;
use crate::execute::work::OPERATION;
use crate::ledger::Ledger;
use crate::ops::money::payment::PaymentRules;
use crate::ops::zone::packet::OutgoingPacket;
use kanjo_types::invariant::guaranteed;
use kanjo_types::journal::Account::{self, Balance, Issuance, Reserved};
use kanjo_types::journal::{Item, Posting, PostingKind};
use kanjo_types::money::Leg;
use kanjo_types::outcome::ResultCode;
use kanjo_types::zone::binding::mirror_user;
use kanjo_types::zone::order::{OrderReservation, Payee, ReservedLeg, ZoneOperation};
use kanjo_types::zone::payload::{ORDER_TIMEOUT_SECONDS, OrderPayload, ZonePayload, keys_digest};
use kanjo_types::{Amount, OrderId, TokenId, UserId, WalletId, codec};

/// The token, order and reference that the postings of one payment share.
#[derive(Clone, Copy)]
struct Entry<'a> {
    order: OrderId,
    token: TokenId,
    reference: &'a str,
}

impl Entry<'_> {
    fn posting(self, kind: PostingKind, accounts: (Account, Account), amount: Amount) -> Posting {
        let posting = Posting::new(kind, self.token, accounts, amount);
        posting.with_reference(self.reference).with_item(Item::Order(self.order))
    }
}

/// Returns the sum of an amount and a fee that were reserved together.
fn reserved_sum(amount: Amount, fee: Amount) -> Amount {
    guaranteed(amount.checked_add(fee), "a reservation fits in an amount")
}

impl Ledger {
    pub(crate) fn accept_order(
        &mut self,
        ctx: &ExecutionContext<'_>,
        id: OrderId,
        operation: &ZoneOperation,
    ) -> OperationResult {
        let &ZoneOperation::Order {
            token,
            payer,
            payee,
            amount,
            max_fee,
            ref reference,
            ref goods,
        } = operation
        else {
            return Err(ResultCode::NotPermitted);
        };
        self.token_record(token).ok_or(ResultCode::UnknownToken)?;
        let mirror = self.mirror_token(token).ok_or(ResultCode::NotMirrored)?;
        let (client, origin) = (mirror.client, mirror.origin);
        let financial = self.client(client)?.peer;
        let bound = |owner| {
            let mirror = self.mirror(mirror_user(financial, owner));
            mirror.filter(|it| it.balance(token).is_some()).map(|it| (it.user, it.wallet))
        };
        let (user, wallet) = bound(payer).ok_or(ResultCode::NotBound)?;
        let receiver = match payee {
            Payee::User(payee) => Some(bound(payee).ok_or(ResultCode::PayeeNotBound)?.0),
            Payee::Wallet(_) => None,
        };
        let signer = self.users.get(&user).filter(|_| ctx.signed_by(&user));
        let payer_keys = keys_digest(&signer.ok_or(ResultCode::NotWalletOwner)?.access);
        let total = amount.checked_add(max_fee).ok_or(ResultCode::InsufficientFunds)?;
        self.debit(wallet, token, total)?;
        let reserved = &mut self.stage_state(wallet, token).extra.reserved;
        *reserved = reserved.checked_add(total).ok_or(ResultCode::BalanceOverflow)?;
        let (entry, accounts) =
            (Entry { order: id, token, reference }, (Balance(wallet), Reserved(wallet)));
        self.add_posting(ctx, entry.posting(PostingKind::Hold, accounts, total));
        let goods = self.reserve_goods(ctx, id, goods)?;
        let accepted_ms = ctx.time_ms();
        let held = OrderReservation { token, payer: user, payee: receiver, accepted_ms, goods };
        let (token, reference) = (origin, reference.clone());
        let order =
            OrderPayload { id, token, payer, payer_keys, payee, amount, max_fee, reference };
        // A contract's order has not passed stateless validation.
        if !order.is_valid() {
            return Err(ResultCode::InvalidPacket);
        }
        let packet = OutgoingPacket {
            payload: ZonePayload::Order(order).encode(),
            context: codec::to_bytes(&held),
            lifetime_s: ORDER_TIMEOUT_SECONDS,
            sender: user,
        };
        self.send_packet(ctx, client, packet).map(|_| ())
    }

    fn reserve_goods(
        &mut self,
        ctx: &ExecutionContext<'_>,
        order: OrderId,
        goods: &[Leg],
    ) -> Result<Vec<ReservedLeg>, ResultCode> {
        self.write_set.work.charge(OPERATION * goods.len())?;
        let mut reserved = Vec::<ReservedLeg>::with_capacity(goods.len());
        for leg in goods {
            let Leg { token, from, to, amount, ref reference } = *leg;
            let payment = self.future_payment(token, from, to, amount)?;
            if !ctx.signed_by(&payment.from_owner) {
                return Err(ResultCode::NotWalletOwner);
            }
            let rules = self.token_record(token).and_then(|record| record.rules.as_deref());
            if rules.is_some_and(|rules| rules.charter.credit) {
                return Err(ResultCode::InvalidGoods);
            }
            let fee = self.reserve_money(ctx, &payment)?;
            let (entry, accounts) =
                (Entry { order, token, reference }, (Balance(from), Reserved(from)));
            self.add_posting(
                ctx,
                entry.posting(PostingKind::Hold, accounts, reserved_sum(amount, fee)),
            );
            let fee_receiver =
                self.rules(token, ctx.time_ms()).and_then(PaymentRules::fee_receiver);
            reserved.push(ReservedLeg { leg: leg.clone(), fee, fee_receiver });
            let alike = reserved.iter().filter(|it| (it.leg.token, it.leg.to) == (token, to));
            let incoming = alike.fold(0u128, |sum, it| sum.saturating_add(it.leg.amount.0));
            self.check_room((to, to), token, ctx.time_ms(), Amount(incoming))?;
            if self.states.find(&(to, token)).is_none() {
                self.account_for_new_state(token);
            }
        }
        Ok(reserved)
    }

    /// Moves the mirror money and the goods of an order that was settled for `fee`.
    pub(super) fn deliver_order(
        &mut self,
        ctx: &ExecutionContext<'_>,
        (order, held): (&OrderPayload, &OrderReservation),
        fee: Amount,
    ) {
        let (token, from) = (held.token, self.wallet_of_mirror(held.payer));
        let entry = Entry { order: order.id, token, reference: &order.reference };
        match held.payee.map(|payee| self.wallet_of_mirror(payee)) {
            Some(to) => self.pay_reserved(ctx, entry, PostingKind::Order, (from, to), order.amount),
            None => self.redeem_reserved(ctx, entry, PostingKind::Redeem, from, order.amount),
        }
        self.redeem_reserved(ctx, Entry { reference: "", ..entry }, PostingKind::Fee, from, fee);
        let unused = guaranteed(order.max_fee.checked_sub(fee), "the fee is at most the maximum");
        self.pay_reserved(ctx, entry, PostingKind::Release, (from, from), unused);
        for user in std::iter::once(held.payer).chain(held.payee) {
            self.cover_shortfall(ctx, user, token);
        }
        for ReservedLeg { leg, fee, fee_receiver } in &held.goods {
            let entry = Entry { order: order.id, token: leg.token, reference: &leg.reference };
            self.pay_reserved(ctx, entry, PostingKind::Order, (leg.from, leg.to), leg.amount);
            if let Some(receiver) = fee_receiver.filter(|_| *fee > Amount::ZERO) {
                let entry = Entry { reference: "", ..entry };
                self.pay_reserved(ctx, entry, PostingKind::Fee, (leg.from, receiver), *fee);
                self.write_set.fees.push((leg.token, *fee));
            }
        }
    }

    /// Gives back all that a refused or timed-out order holds.
    pub(super) fn return_order(
        &mut self,
        ctx: &ExecutionContext<'_>,
        (order, held): (&OrderPayload, &OrderReservation),
    ) {
        let (token, wallet) = (held.token, self.wallet_of_mirror(held.payer));
        let entry = Entry { order: order.id, token, reference: &order.reference };
        let total = reserved_sum(order.amount, order.max_fee);
        self.pay_reserved(ctx, entry, PostingKind::Release, (wallet, wallet), total);
        self.cover_shortfall(ctx, held.payer, token);
        for ReservedLeg { leg, fee, .. } in &held.goods {
            let Leg { token, from, amount, ref reference, .. } = *leg;
            let (entry, total) =
                (Entry { order: order.id, token, reference }, reserved_sum(amount, *fee));
            self.pay_reserved(ctx, entry, PostingKind::Release, (from, from), total);
            self.uncount_payment((from, token), amount, held.accepted_ms, ctx.time_ms());
        }
    }

    fn wallet_of_mirror(&self, user: UserId) -> WalletId {
        guaranteed(self.mirror(user), "an order's mirror users exist").wallet
    }

    pub(crate) fn unreserve(&mut self, wallet: WalletId, token: TokenId, amount: Amount) {
        let reserved = &mut self.stage_state(wallet, token).extra.reserved;
        *reserved = guaranteed(reserved.checked_sub(amount), "funds stay reserved");
    }

    /// Moves reserved funds to a wallet's balance, whatever the token's rules now say.
    fn pay_reserved(
        &mut self,
        ctx: &ExecutionContext<'_>,
        entry: Entry<'_>,
        kind: PostingKind,
        (from, to): (WalletId, WalletId),
        amount: Amount,
    ) {
        self.unreserve(from, entry.token, amount);
        self.reopen(ctx, to);
        assert!(self.credit(to, entry.token, amount).is_ok(), "no balance exceeds the supply");
        self.add_posting(ctx, entry.posting(kind, (Reserved(from), Balance(to)), amount));
    }

    /// Redeems reserved mirror money whose original has left the zone.
    fn redeem_reserved(
        &mut self,
        ctx: &ExecutionContext<'_>,
        entry: Entry<'_>,
        kind: PostingKind,
        from: WalletId,
        amount: Amount,
    ) {
        self.unreserve(from, entry.token, amount);
        self.book_redemption(ctx, entry.posting(kind, (Reserved(from), Issuance), amount));
    }
}
