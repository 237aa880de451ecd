//! Orders in a business zone: reserving mirror money and goods, and then delivering or returning
//! them as the financial zone decided.
//!
//! # Invariant
//! Finishing an order cannot fail, because its money may already have moved. Every check is made
//! when it is accepted, and nothing can undo one:
//! - Reserved funds are beyond the reach of payments, reversals, seizures, claims and closing.
//! - Neither a mirror token nor goods have overdrafts, so no balance can exceed the supply.
//! - A receiver that has closed its wallet gets it reopened, and its first state is paid for.
//! - Freezes, limits and fees are those that were in force at acceptance.

use crate::ops::money::transfer::Payment;
use crate::ops::zone::client::find_client;
use crate::ops::zone::mirror::{cover_shortfall, find_mirror, mirror_contract};
use crate::ops::zone::packet::{OutgoingPacket, send_packet};
use crate::transaction::money::reason::MoveReason;
use crate::transaction::money::{Delegate, FeeCharge, Movement};
use crate::transaction::{OperationResult, Transaction};
use crate::work::OPERATION;
use kanjo_types::invariant::guaranteed;
use kanjo_types::journal::Account::{Balance, Issuance, Reserved};
use kanjo_types::journal::{AccountPair, Item, Posting, PostingKind};
use kanjo_types::money::Leg;
use kanjo_types::outcome::ResultCode;
use kanjo_types::zone::binding::{MirrorRecord, contract_user, mirror_user};
use kanjo_types::zone::order::{OrderKind, OrderReservation, Payee, ReservedLeg, ZoneOperation};
use kanjo_types::zone::payload::{ORDER_TIMEOUT_SECONDS, OrderPayload, ZonePayload, keys_digest};
use kanjo_types::{Address, Amount, OrderId, TokenId, UserId, WalletId, codec};

/// The token, order and reference that the postings of one payment share.
#[derive(Clone, Copy)]
struct Entry<'a> {
    order: OrderId,
    token: TokenId,
    reference: &'a str,
}

impl Entry<'_> {
    fn movement(
        self,
        reason: MoveReason,
        kind: PostingKind,
        accounts: AccountPair,
        amount: Amount,
    ) -> Movement {
        let posting = Posting::new(kind, self.token, accounts, amount);
        Movement::new(
            reason,
            posting.with_reference(self.reference).with_item(Item::Order(self.order)),
        )
    }

    fn hold(self, reason: MoveReason, wallet: WalletId, amount: Amount) -> Movement {
        self.movement(
            reason,
            PostingKind::Hold,
            AccountPair { from: Balance(wallet), to: Reserved(wallet) },
            amount,
        )
    }

    fn release(self, wallet: WalletId, amount: Amount) -> Movement {
        self.movement(
            MoveReason::Release,
            PostingKind::Release,
            AccountPair { from: Reserved(wallet), to: Balance(wallet) },
            amount,
        )
    }
}

/// What a facade adds to an order. It has checked the allowance, which stands for a signature.
#[derive(Clone, Copy)]
pub(crate) struct FacadeRequest {
    pub kind: OrderKind,
    /// Those who make the order, as far as they are not its payer.
    pub spender: Option<Delegate>,
    pub caller: Option<Delegate>,
    pub payer_contract: Option<Address>,
    pub payee_contract: Option<Address>,
    /// The id that the spender has in the financial zone, if it is a contract.
    pub spender_contract: Option<UserId>,
}

/// Holds the money and goods of an order, and sends it to the financial zone. The payer must sign,
/// unless a facade makes the `request`.
pub(crate) fn accept_order(
    tx: &mut Transaction<'_>,
    id: OrderId,
    operation: &ZoneOperation,
    request: Option<FacadeRequest>,
) -> OperationResult {
    let (order, mut held) = prepare_order(tx, id, operation, request)?;
    let (token, wallet) = (held.token, wallet_of_mirror(tx, held.payer));
    let total = order.paid(order.max_fee).ok_or(ResultCode::InsufficientFunds)?;
    let delegate = request.and_then(|it| it.spender);
    if held.kind == OrderKind::HeldPayout {
        tx.check_allowance(token, Some(wallet), delegate)?;
    } else {
        let entry = Entry { order: id, token, reference: &order.reference };
        tx.move_money(Movement { delegate, ..entry.hold(MoveReason::MirrorHold, wallet, total) })?;
    }
    if let ZoneOperation::Order { goods, .. } = operation {
        held.goods = reserve_goods(tx, id, goods)?;
    }
    // A contract's order has not passed stateless validation.
    if !order.is_valid() {
        return Err(ResultCode::InvalidPacket);
    }
    let client = tx.mirror_token(token).ok_or(ResultCode::NotMirrored)?.client;
    let packet = OutgoingPacket {
        sender: if order.is_from_contract { tx.author() } else { held.payer },
        payload: ZonePayload::Order(order).encode(),
        context: codec::to_bytes(&held),
        lifetime_s: ORDER_TIMEOUT_SECONDS,
    };
    send_packet(tx, client, packet).map(|_| ())
}

/// Checks the parties of an order, and returns its payload and its reservation without the goods.
fn prepare_order(
    tx: &Transaction<'_>,
    id: OrderId,
    operation: &ZoneOperation,
    request: Option<FacadeRequest>,
) -> Result<(OrderPayload, OrderReservation), ResultCode> {
    let &ZoneOperation::Order { token, payer, payee, amount, max_fee, ref reference, .. } =
        operation
    else {
        return Err(ResultCode::NotPermitted);
    };
    tx.token_record(token).ok_or(ResultCode::UnknownToken)?;
    let mirror = tx.mirror_token(token).ok_or(ResultCode::NotMirrored)?;
    let (client, origin) = (mirror.client, mirror.origin);
    let financial = find_client(tx, client)?.peer;
    let (payer_contract, payee_contract) =
        request.map_or((None, None), |it| (it.payer_contract, it.payee_contract));
    let kind = request.map_or(OrderKind::Payment, |it| it.kind);
    let mirror_of = |owner| find_mirror(tx, mirror_user(financial, owner));
    let from = mirror_of(payer).filter(|it| it.balance(token).is_some_and(|it| it.is_bound));
    let user = from.ok_or(ResultCode::NotBound)?.user;
    let (receiver, payee_token) = match payee {
        Payee::User(payee) if payee_contract.is_some() => {
            let is_new = mirror_of(payee).is_none_or(|it| it.balance(token).is_none());
            if is_new && mirror.wallets >= mirror.wallets_max {
                return Err(ResultCode::MirrorLimit);
            }
            if let Some(contract) = mirror_of(payee).filter(|_| kind == OrderKind::Prepayment) {
                check_not_short(contract, token)?;
            }
            (Some(mirror_user(financial, payee)), None)
        }
        Payee::User(payee) => {
            let to = mirror_of(payee).ok_or(ResultCode::PayeeNotBound)?;
            (Some(to.user), Some(token_of_payee(to, origin)?))
        }
        Payee::Wallet(_) => (None, None),
    };
    let signer = tx.committed().user(user).filter(|_| request.is_some() || tx.signed_by(&user));
    let keys = payer_contract.map(Address::access).or_else(|| signer.map(|it| it.access.clone()));
    // A contract's fee is part of its amount, and none is due between contracts.
    let max_fee = match (payer_contract, payee_contract) {
        (None, _) => max_fee,
        (Some(_), None) => max_fee.min(Amount(amount.0.saturating_sub(1))),
        (Some(_), Some(_)) => Amount::ZERO,
    };
    // Only the financial zone knows the token's freezes, and only those of its own users.
    let original = |it: Option<Delegate>| {
        find_mirror(tx, it?.user).filter(|it| it.client == client).map(|it| it.owner)
    };
    let order = OrderPayload {
        id,
        token: origin,
        payer,
        payer_keys: keys_digest(&keys.ok_or(ResultCode::NotWalletOwner)?),
        payee,
        amount,
        max_fee,
        reference: reference.clone(),
        spender: request.and_then(|it| original(it.spender).or_else(|| original(it.caller))),
        payee_token: payee_token.filter(|it| *it != origin),
        is_from_contract: payer_contract.is_some(),
        payee_contract,
        spender_contract: request.and_then(|it| it.spender_contract),
    };
    let (accepted_ms, goods) = (tx.time_ms(), Vec::new());
    Ok((order, OrderReservation { token, payer: user, payee: receiver, accepted_ms, goods, kind }))
}

/// Moves what was prepaid to a contract into its balance. The facade has checked the amount.
pub(crate) fn release_prepayment(
    tx: &mut Transaction<'_>,
    order: OrderId,
    contract: Address,
    token: TokenId,
    amount: Amount,
) -> OperationResult {
    let zone = find_client(tx, tx.mirror_token(token).ok_or(ResultCode::NotMirrored)?.client)?;
    let user = mirror_user(zone.peer, contract_user(zone.peer, zone.counterparty, contract));
    let mirror = find_mirror(tx, user).ok_or(ResultCode::PayeeNotBound)?;
    check_not_short(mirror, token)?;
    let release = Entry { order, token, reference: "" }.release(mirror.wallet, amount);
    tx.move_money(release).map(drop)
}

/// Checks that a contract has no shortfall, which would take a deposit that it then accounts for.
fn check_not_short(contract: &MirrorRecord, token: TokenId) -> OperationResult {
    let is_short = contract.balance(token).is_some_and(|it| it.shortfall > Amount::ZERO);
    if is_short { Err(ResultCode::ClaimOpen) } else { Ok(()) }
}

/// Returns the token in which a user is paid: the payer's, or else the only one that the user has
/// bound. Both are ids of the financial zone.
fn token_of_payee(payee: &MirrorRecord, payer_token: TokenId) -> Result<TokenId, ResultCode> {
    let bound: Vec<_> =
        payee.balances.iter().filter(|it| it.is_bound).map(|it| it.origin).collect();
    match bound.as_slice() {
        bound if bound.contains(&payer_token) => Ok(payer_token),
        &[only] => Ok(only),
        _ => Err(ResultCode::PayeeNotBound),
    }
}

fn reserve_goods(
    tx: &mut Transaction<'_>,
    order: OrderId,
    goods: &[Leg],
) -> Result<Vec<ReservedLeg>, ResultCode> {
    tx.charge_work(OPERATION * goods.len())?;
    let mut reserved = Vec::<ReservedLeg>::with_capacity(goods.len());
    for leg in goods {
        let Leg { token, from, to, amount, ref reference } = *leg;
        let payment = Payment::later(tx, token, from, to, amount)?;
        payment.check_signed(tx)?;
        let rules = tx.token_record(token).and_then(|record| record.rules.as_deref());
        if rules.is_some_and(|rules| rules.charter.credit) {
            return Err(ResultCode::InvalidGoods);
        }
        let alike = reserved.iter().filter(|it| (it.leg.token, it.leg.to) == (token, to));
        let expected = Amount(alike.fold(amount.0, |sum, it| sum.saturating_add(it.leg.amount.0)));
        let hold = Entry { order, token, reference }.hold(MoveReason::GoodsHold, from, amount);
        let fee = tx.move_money(Movement { beneficiary: Some(to), expected, ..hold })?;
        reserved.push(ReservedLeg {
            leg: leg.clone(),
            fee: fee.amount,
            fee_receiver: fee.receiver,
        });
    }
    Ok(reserved)
}

/// Moves the mirror money and the goods of an order that was settled for `fee`.
pub(super) fn deliver_order(
    tx: &mut Transaction<'_>,
    order: &OrderPayload,
    held: &OrderReservation,
    fee: Amount,
) {
    let (token, from) = (held.token, wallet_of_mirror(tx, held.payer));
    let entry = Entry { order: order.id, token, reference: &order.reference };
    if let Some(contract) = order.payee_contract {
        mirror_contract(tx, contract, token);
    }
    // Mirror money is redeemed if its original has left the zone wallets, as a fee always does.
    let payee = held.payee.filter(|_| order.mirrored_payee().is_some());
    let (kind, to) = match payee {
        Some(payee) => (PostingKind::Order, Balance(wallet_of_mirror(tx, payee))),
        None => (PostingKind::Redeem, Issuance),
    };
    let mut pay = |entry: Entry<'_>, kind, to, amount| {
        tx.move_guaranteed(entry.movement(
            MoveReason::MirrorUpdate,
            kind,
            AccountPair { from: Reserved(from), to },
            amount,
        ));
    };
    pay(entry, kind, to, order.received(fee));
    pay(Entry { reference: "", ..entry }, PostingKind::Fee, Issuance, fee);
    let unused = guaranteed(order.max_fee.checked_sub(fee), "the fee is at most the maximum");
    if !order.is_from_contract {
        tx.move_guaranteed(entry.release(from, unused));
    }
    if let (OrderKind::Prepayment, Balance(contract)) = (held.kind, to) {
        tx.move_guaranteed(entry.hold(MoveReason::MirrorUpdate, contract, order.received(fee)));
    }
    for user in std::iter::once(held.payer).chain(payee) {
        cover_shortfall(tx, user, token);
    }
    for ReservedLeg { leg, fee, fee_receiver } in &held.goods {
        let entry = Entry { order: order.id, token: leg.token, reference: &leg.reference };
        let accounts = AccountPair { from: Reserved(leg.from), to: Balance(leg.to) };
        let delivery =
            entry.movement(MoveReason::GoodsDelivery, PostingKind::Order, accounts, leg.amount);
        let held_fee = FeeCharge { amount: *fee, receiver: *fee_receiver };
        tx.move_guaranteed(Movement { held_fee, ..delivery });
    }
}

/// Gives back all that a refused or timed-out order holds.
pub(super) fn return_order(
    tx: &mut Transaction<'_>,
    order: &OrderPayload,
    held: &OrderReservation,
) {
    let (token, wallet) = (held.token, wallet_of_mirror(tx, held.payer));
    let entry = Entry { order: order.id, token, reference: &order.reference };
    // A contract has accounted for its payout, so that money remains the payee's.
    if matches!(held.kind, OrderKind::Payment | OrderKind::Prepayment) {
        let total = guaranteed(order.paid(order.max_fee), "a reservation fits in an amount");
        tx.move_guaranteed(entry.release(wallet, total));
    }
    cover_shortfall(tx, held.payer, token);
    for ReservedLeg { leg, fee, .. } in &held.goods {
        let Leg { token, from, amount, ref reference, .. } = *leg;
        let total = guaranteed(amount.checked_add(*fee), "a reservation fits in an amount");
        tx.move_guaranteed(Entry { order: order.id, token, reference }.release(from, total));
        tx.uncount_payment(from, token, amount, held.accepted_ms);
    }
}

fn wallet_of_mirror(tx: &Transaction<'_>, user: UserId) -> WalletId {
    guaranteed(find_mirror(tx, user), "an order's mirror users exist").wallet
}
