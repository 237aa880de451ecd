"""A business zone together with its financial zone. See `docs/guides/zones.md`."""

from __future__ import annotations

import time
from collections.abc import Iterable
from dataclasses import replace
from typing import Unpack

from . import ids
from . import types as t
from ._queries import checked
from ._transport import Query
from .account import Account, TransactionBuilder
from .client import Kanjo
from .errors import ApiError, InvalidArgumentError, KanjoError, OutcomeUnknownError
from .money import Token
from .operations import Amount, LabelOptions, Leg, Options, TokenRef
from .proof._light_client import LightClient
from .proof._rows import record_hash
from .transaction import Receipt, Transaction

_BINDINGS_MAX = 256
_POLL_INTERVAL_S = 0.05
_TRUSTING_PERIOD_MS = 14 * 86_400_000
# Longer than an order's timeout, so that one that the bank never sees comes back in this time.
_WAIT_S = 90


class CosignedOptions(Options, total=False):
    """What a transaction accepts that may need several users, such as governors."""

    signed_by: Iterable[Account]


class OrderOptions(CosignedOptions, total=False):
    """What a payment in a business zone accepts."""

    #: The greatest fee that the payer accepts. By default, the one that the financial zone quotes.
    max_fee: Amount
    reference: str
    #: Payments in the business zone's own tokens, which are made only if the bank pays.
    #: `signed_by` must hold the owners of the wallets that they come from.
    goods: Iterable[Leg]


class OrderReturnedError(KanjoError):
    """An order was not paid, and its money and goods are back. The code is the bank's reason."""

    def __init__(self, order: t.OrderView) -> None:
        super().__init__(order.result or "returned", f"order {order.id} was returned")
        self.order = order


def _require_ledger(ledger: Kanjo, account: Account) -> None:
    if account.kanjo.chain != ledger.chain:
        raise InvalidArgumentError(f"{account} is not an account of {ledger.genesis.name}")


def _begin(ledger: Kanjo, author: Account, options: CosignedOptions) -> TransactionBuilder:
    if unknown := options.keys() - CosignedOptions.__annotations__.keys():
        raise InvalidArgumentError(f"unknown argument {min(unknown)!r}")
    others = list(options.get("signed_by", ()))
    for account in (author, *others):
        _require_ledger(ledger, account)
    return author.transaction(idempotency_key=options.get("idempotency_key"), signed_by=others)


def _submit(
    ledger: Kanjo, author: Account, operation: t.ZoneOperation, options: CosignedOptions
) -> Receipt:
    return _begin(ledger, author, options).add(t.OperationZone(operation=operation)).submit()


def _check_wait(wait_s: float) -> None:
    if not 0 <= wait_s < 1e9:
        raise InvalidArgumentError("wait_s must be finite and not negative")


class Zone:
    """The operations that concern both ledgers. Holders are accounts of the financial zone.

    All ids follow from the two genesis files, so no node can redirect money to another zone.
    """

    def __init__(self, financial: Kanjo, business: Kanjo) -> None:
        if financial.chain == business.chain:
            raise InvalidArgumentError("the two zones are the same ledger")
        self.financial, self.business = financial, business
        #: The financial zone's light client of the business zone.
        self.id = ids.client_id(financial.chain, business.chain)
        #: The business zone's light client of the financial zone.
        self.counterparty = ids.client_id(business.chain, financial.chain)

    def register(
        self, governor: Account, *, name: str, **options: Unpack[CosignedOptions]
    ) -> Receipt:
        """Registers the other ledger in the ledger of `governor`. Both sides must do so."""
        host, peer = self.financial, self.business
        if governor.kanjo.chain == peer.chain:
            host, peer = peer, host
        first = LightClient(peer.genesis).memberships[0]
        trust = t.ClientTrust(
            epoch=0,
            membership=record_hash(first),
            height=0,
            required=first.rules.floor,
            trusting_period_ms=_TRUSTING_PERIOD_MS,
        )
        operation = t.OperationRegisterZone(name=name, peer=peer.chain, trust=trust)
        return _begin(host, governor, options).add(operation).submit()

    def allow(
        self,
        issuer: Account,
        *,
        token: TokenRef,
        allowed: bool = True,
        **options: Unpack[CosignedOptions],
    ) -> Receipt:
        """Allows a token in the zone. With `allowed=False`, holders can only recall."""
        number = self.financial.token(token).id
        operation = t.ZoneOperationAllow(client=self.id, token=number, allowed=allowed)
        return _submit(self.financial, issuer, operation, options)

    def allow_contracts(
        self,
        issuer: Account,
        *,
        token: TokenRef,
        custodian: Account,
        contracts_max: int,
        **options: Unpack[CosignedOptions],
    ) -> Receipt:
        """Lets the zone's contracts hold a token. The custodian's wallet answers for them."""
        if custodian.user != issuer.user:
            options["signed_by"] = [*options.get("signed_by", ()), custodian]
        operation = t.ZoneOperationAllowContracts(
            client=self.id,
            token=self.financial.token(token).id,
            custodian=custodian.wallet,
            contracts_max=contracts_max,
        )
        return _submit(self.financial, issuer, operation, options)

    def create_mirror_token(
        self,
        governor: Account,
        *,
        token: TokenRef,
        wallets_max: int,
        symbol: str | None = None,
        **options: Unpack[CosignedOptions],
    ) -> Receipt:
        """Creates the mirror of a financial zone's token, as a governor of the business zone."""
        original = self.financial.token(token)
        operation = t.ZoneOperationMirrorToken(
            client=self.counterparty,
            origin=original.id,
            symbol=original.symbol if symbol is None else symbol,
            name=f"Mirror of {original.symbol}",
            decimals=original.decimals,
            wallets_max=wallets_max,
        )
        return _submit(self.business, governor, operation, options)

    def bind(
        self, holder: Account, *, token: TokenRef, **options: Unpack[CosignedOptions]
    ) -> Receipt:
        """Binds the holder's wallet to the zone, which can then spend what is charged into it."""
        number = self.financial.token(token).id
        operation = t.ZoneOperationBind(client=self.id, token=number, home=holder.wallet)
        return _submit(self.financial, holder, operation, options)

    def charge(
        self,
        holder: Account,
        *,
        amount: Amount,
        token: TokenRef,
        **options: Unpack[CosignedOptions],
    ) -> Receipt:
        """Moves money into the zone. It can be spent there once it is `synced`."""
        unit = self.financial.token(token)
        operation = t.ZoneOperationCharge(
            client=self.id, token=unit.id, owner=holder.user, amount_minor=unit.to_units(amount)
        )
        return _submit(self.financial, holder, operation, options)

    def recall(
        self,
        holder: Account,
        *,
        token: TokenRef,
        amount: Amount | None = None,
        **options: Unpack[CosignedOptions],
    ) -> Receipt:
        """Takes money back from the zone, by default all of it. The zone need not be running."""
        unit = self.financial.token(token)
        units = None if amount is None else unit.to_units(amount)
        operation = t.ZoneOperationRecall(
            client=self.id, token=unit.id, owner=holder.user, amount_minor=units
        )
        return _submit(self.financial, holder, operation, options)

    def unbind(
        self, holder: Account, *, token: TokenRef, **options: Unpack[CosignedOptions]
    ) -> Receipt:
        """Recalls all of a token, and ends the zone's right to spend it or pay it to the holder."""
        number = self.financial.token(token).id
        operation = t.ZoneOperationUnbind(client=self.id, token=number, owner=holder.user)
        return _submit(self.financial, holder, operation, options)

    def synced(self, holder: Account, *, wait_s: float = _WAIT_S) -> bool:
        """Waits until the business zone knows of all of a holder's changes, or for `wait_s`."""
        _check_wait(wait_s)
        path, end = f"/v1/zones/{self.id}/bindings", time.monotonic() + wait_s
        query: Query = {"owner": holder.user, "limit": _BINDINGS_MAX}
        while bindings := self.financial._transport.read(t.BindingPage, path, query).bindings:
            is_synced = all(binding.synced for binding in bindings)
            if is_synced or time.monotonic() >= end:
                return is_synced
            time.sleep(_POLL_INTERVAL_S)
        raise InvalidArgumentError(f"{holder} has no binding to this zone")

    def mirror(self, holder: Account) -> Account:
        """Returns the holder's account in the business zone, which has the same keys."""
        _require_ledger(self.financial, holder)
        signers = (signer for _, signer in holder._signers)
        user = ids.mirror_user(self.financial.chain, holder.user)
        return self.business.account(*signers, user=user, access=holder.access)

    def mirror_wallet(self, user: t.UserId) -> t.WalletId:
        """Returns the wallet that holds a user's mirror money and goods in the business zone."""
        return ids.wallet_id(self.business.chain, ids.mirror_user(self.financial.chain, user))

    def order(
        self,
        payer: Account,
        *,
        to: str,
        amount: Amount,
        token: TokenRef,
        **options: Unpack[OrderOptions],
    ) -> t.OrderId:
        """Orders a payment like `pay`, but returns once it is `accepted`."""
        return self.business.submit(self._sign(payer, to, amount, token, options)).order_id

    def pay(
        self,
        payer: Account,
        *,
        to: str,
        amount: Amount,
        token: TokenRef,
        wait_s: float = _WAIT_S,
        **options: Unpack[OrderOptions],
    ) -> t.OrderView:
        """Pays in a mirror token, and returns once the order is `delivered`.

        `to` is an id of the financial zone: a user in this zone, or an ordinary wallet outside it.
        Raises `OrderReturnedError` if the bank refused or the order timed out,
        `OutcomeUnknownError` if it may still be paid, and otherwise what `Kanjo.submit` does.
        """
        _check_wait(wait_s)
        transaction = self._sign(payer, to, amount, token, options)
        order_id = self.business.submit(transaction).order_id
        unknown = OutcomeUnknownError(transaction, f"order {order_id} is not finished")
        try:
            order = self.follow(order_id, wait_s=wait_s)
        except KanjoError as error:
            raise unknown from error
        except BaseException as interruption:
            raise interruption from unknown
        if order.status == "returned":
            raise OrderReturnedError(order)
        if order.status != "delivered":
            raise unknown
        return order

    def status(self, order_id: t.OrderId) -> t.OrderView:
        """Returns an order. Until it is delivered or returned, this asks the financial zone too."""
        order = self.follow(order_id, wait_s=0)
        if order.status != "accepted":
            return order
        try:
            seen = self.financial._transport.read(
                t.OrderView, f"/v1/orders/{order.id}", {"zone": self.id}
            )
        except ApiError as error:
            if error.code == "unknown_order":
                return order
            raise
        return replace(order, status=seen.status, result=seen.result, fee_minor=seen.fee_minor)

    def follow(self, order_id: t.OrderId, *, wait_s: float = _WAIT_S) -> t.OrderView:
        """Waits until an order is delivered or returned. After `wait_s`, it is still `accepted`."""
        _check_wait(wait_s)
        path, end = f"/v1/orders/{checked('OrderId', order_id)}", time.monotonic() + wait_s
        while True:
            wait = time.monotonic() < end
            order = self.business._transport.read(t.OrderView, path, {"wait": str(wait).lower()})
            if order.status != "accepted" or not wait:
                return order

    def payment(self, order_id: t.OrderId) -> t.PaymentView:
        """Returns the payment with which the financial zone has credited the payee of an order."""
        path = f"/v1/orders/{checked('OrderId', order_id)}"
        order = self.financial._transport.read(t.OrderView, path, {"zone": self.id})
        if order.payment is None:
            raise ApiError(404, "unknown_payment", "the order was not paid")
        return self.financial.payment(order.payment)

    def refund(
        self,
        payee: Account,
        *,
        order: t.OrderId,
        amount: Amount | None = None,
        reference: str = "",
        **options: Unpack[LabelOptions],
    ) -> Receipt:
        """Returns all or part of an order. The payer gets the money back in the zone."""
        _require_ledger(self.financial, payee)
        payment = self.payment(order).id
        return payee.refund(payment=payment, amount=amount, reference=reference, **options)

    def _sign(
        self, payer: Account, to: str, amount: Amount, token: TokenRef, options: OrderOptions
    ) -> Transaction:
        mirror, unit = self.mirror(payer), self.business.token(token)
        units, max_fee = unit.to_units(amount), options.pop("max_fee", None)
        operation = t.ZoneOperationOrder(
            token=unit.id,
            payer=payer.user,
            payee=t.PayeeUser(value=to) if str(to).startswith("kju") else t.PayeeWallet(value=to),
            amount_minor=units,
            max_fee_minor=self._quote_fee(unit, units)
            if max_fee is None
            else unit.to_units(max_fee),
            reference=options.pop("reference", ""),
            goods=tuple(map(mirror._leg, options.pop("goods", ()))),
        )
        options["signed_by"] = [
            it if it.kanjo.chain == self.business.chain else self.mirror(it)
            for it in options.get("signed_by", ())
        ]
        return (
            _begin(self.business, mirror, options).add(t.OperationZone(operation=operation)).sign()
        )

    def _quote_fee(self, mirror: Token, units: int) -> int:
        """The quote is unproven. A false one cannot change the fee, which the ledger sets."""
        zone = self.business._transport.read(t.ZoneView, f"/v1/zones/{self.counterparty}")
        for it in zone.tokens:
            if it.role == "mirror" and it.token == mirror.id:
                token = self.financial._transport.read(t.TokenView, f"/v1/tokens/{it.origin}")
                fee = token.policy.fee
                return fee.flat_minor + units * fee.basis_points // 10_000 if fee else 0
        raise InvalidArgumentError(f"{mirror.symbol} is not a mirror token")
