"""The money operations, with amounts in display units and tokens by symbol.

An `Account` submits each as a transaction of its own and returns the `Receipt`. A
`TransactionBuilder` collects them into one atomic transaction. This module has those that do more
than convert their arguments; the others are generated, in `_plain_operations.py`.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from fractions import Fraction
from typing import TYPE_CHECKING, TypeAlias, TypedDict, Unpack

from . import types as t
from .books import closing_action
from .codec import from_json, to_bytes
from .errors import ApiError, FailedError, InvalidArgumentError
from .money import Token

if TYPE_CHECKING:
    from .client import Kanjo

#: A symbol such as `"JPY"`, a token's number, or a `Token`.
TokenRef: TypeAlias = str | int | Token
#: An amount in display units, such as `Decimal("12.50")` or `"12.50"`.
Amount: TypeAlias = Decimal | str
#: A day in the time zone of a token's books, as a `date` or as `"2026-03-31"`.
Day: TypeAlias = date | str

_APPROVAL_TIME = timedelta(days=7)
_EPOCH = datetime.fromtimestamp(0, UTC)


class Options(TypedDict, total=False):
    """What every operation accepts."""

    #: Makes a repeat of the same call return the first outcome, even from another process.
    idempotency_key: str | None


class LabelOptions(Options, total=False):
    """What operations accept whose result can have a label. Labels are public and permanent."""

    #: An id from your own system. It is unique among the author's ids of its kind.
    external_id: str | None
    category: str | None
    metadata: Mapping[str, str] | None


@dataclass(frozen=True, kw_only=True)
class Leg:
    """One payment of a bundle, or the goods of an order."""

    from_: t.WalletId
    to: t.WalletId
    amount: Amount
    token: TokenRef
    reference: str = ""


@dataclass(frozen=True, kw_only=True)
class Part:
    """A payee of a split. It has one of `amount`, `share` and `remainder`."""

    to: t.WalletId
    amount: Amount | None = None
    #: A fraction of the total, such as `Fraction(1, 3)` or `Fraction("0.025")`.
    share: Fraction | None = None
    #: Whether it receives what the other parts leave.
    remainder: bool = False


@dataclass(frozen=True, kw_only=True)
class Entry:
    """An entry of a wallet in the ledger from which it is moved in."""

    date: Day
    #: `credit` if money arrived in the wallet.
    side: t.Side
    amount: Amount
    reference: str = ""


def _portion(part: Part, token: Token) -> t.Portion:
    match part.amount, part.share, part.remainder:
        case None, None, True:
            return "remainder"
        case None, Fraction() as share, False:
            return t.PortionShare(numerator=share.numerator, denominator=share.denominator)
        case amount, None, False if amount is not None:
            return t.PortionAmountMinor(value=token.to_units(amount))
    raise InvalidArgumentError("a part needs one of an amount, a Fraction as share, and remainder")


def milliseconds(time: datetime) -> int:
    """Returns a time as the ledger counts it."""
    if not isinstance(time, datetime) or time.utcoffset() is None:
        raise InvalidArgumentError("a time must be a datetime with a time zone")
    return (time - _EPOCH) // timedelta(milliseconds=1)


def sorted_users(users: Iterable[t.UserId]) -> tuple[t.UserId, ...]:
    """Returns users in the order of their binary form, which the ledger requires."""
    return tuple(sorted(set(users), key=lambda user: to_bytes(user, "UserId")))


class Operations[R](ABC):
    """Builds operations for one author. `from_` defaults to the author's `wallet`."""

    kanjo: Kanjo
    user: t.UserId
    wallet: t.WalletId
    _idempotency_key: str | None = None

    @abstractmethod
    def add(self, operation: t.Operation, **options: Unpack[LabelOptions]) -> R:
        """Performs any operation of `kanjo.types`, whose amounts are in smallest units."""

    def _units(self, amount: Amount, token: TokenRef) -> tuple[t.TokenId, t.Amount]:
        found = self.kanjo.token(token)
        return found.id, found.to_units(amount)

    def _units_of_hold(self, amount: Amount, hold: t.PendingId) -> tuple[t.TokenId, t.Amount]:
        return self._units(amount, self.kanjo.prove_hold(hold).token)

    def _leg(self, leg: Leg) -> t.Leg:
        token, units = self._units(leg.amount, leg.token)
        return t.Leg(
            token=token, from_=leg.from_, to=leg.to, amount_minor=units, reference=leg.reference
        )

    def create_wallet(
        self, *, number: int, owner: t.UserId | None = None, **options: Unpack[LabelOptions]
    ) -> R:
        """Creates a wallet for the author, or for a user that the author has created."""
        owner = self.user if owner is None else owner
        return self.add(t.OperationCreateWallet(owner=owner, number=number), **options)

    def pay(
        self,
        *,
        to: t.WalletId,
        amount: Amount,
        token: TokenRef,
        from_: t.WalletId | None = None,
        reference: str = "",
        **options: Unpack[LabelOptions],
    ) -> R:
        """Transfers money. The payer pays any fee on top.

        A payee at another bank gets that bank's token, at par.
        """
        (token, units), from_ = self._units(amount, token), self._payer(from_)
        operation = t.OperationTransfer(
            token=token, from_=from_, to=to, amount_minor=units, reference=reference
        )
        return self.add(operation, **options)

    def split(
        self,
        *,
        amount: Amount,
        token: TokenRef,
        parts: Iterable[Part],
        from_: t.WalletId | None = None,
        reference: str = "",
        **options: Unpack[LabelOptions],
    ) -> R:
        """Pays several wallets at once. Each part is a payment with its own id and fee.

        `amount` is the total without fees, or `"all"` for all that the wallet can pay without
        credit. All parts share the label.
        """
        unit = self.kanjo.token(token)
        operation = t.OperationSplit(
            token=unit.id,
            from_=self._payer(from_),
            amount_minor=None if amount == "all" else unit.to_units(amount),
            parts=tuple(t.SplitPart(to=it.to, portion=_portion(it, unit)) for it in parts),
            reference=reference,
        )
        return self.add(operation, **options)

    def pay_request(
        self,
        *,
        request: t.PaymentRequestId,
        to: t.WalletId | None = None,
        amount: Amount | None = None,
        token: TokenRef | None = None,
        from_: t.WalletId | None = None,
        **options: Unpack[LabelOptions],
    ) -> R:
        """Pays a request. The ledger checks its terms, whether they are stated or come from a node.

        State `to`, `amount` and `token` as the payer saw them, or none to pay whatever it asks for.
        """
        if to is not None and amount is not None and token is not None:
            token, units = self._units(amount, token)
        elif (to, amount, token) == (None, None, None):
            terms = self.kanjo.payment_request(request)
            to, token, units = terms.to, terms.token, terms.amount_minor
        else:
            raise InvalidArgumentError("state all of `to`, `amount` and `token`, or none")
        operation = t.OperationPayRequest(
            request=request, token=token, from_=self._payer(from_), to=to, amount_minor=units
        )
        return self.add(operation, **options)

    def increase_hold(self, *, hold: t.PendingId, amount: Amount, **options: Unpack[Options]) -> R:
        """Sets more money aside for a hold of which the author is the payer."""
        token, units = self._units_of_hold(amount, hold)
        return self.add(
            t.OperationIncreaseHold(pending=hold, token=token, amount_minor=units), **options
        )

    def decrease_hold(self, *, hold: t.PendingId, amount: Amount, **options: Unpack[Options]) -> R:
        """Returns a part of a hold to the payer."""
        _, units = self._units_of_hold(amount, hold)
        return self.add(t.OperationDecreaseHold(pending=hold, amount_minor=units), **options)

    def capture(
        self,
        *,
        hold: t.PendingId,
        amount: Amount | None = None,
        keep_rest: bool = False,
        **options: Unpack[LabelOptions],
    ) -> R:
        """Pays all or part of a hold, or more within its tolerance.

        The rest returns to the payer, unless `keep_rest` keeps it on hold for further captures.
        """
        units = None if amount is None else self._units_of_hold(amount, hold)[1]
        return self.add(
            t.OperationPost(pending=hold, amount_minor=units, keep_rest=keep_rest), **options
        )

    def refund(
        self,
        *,
        payment: str,
        amount: Amount | None = None,
        reference: str = "",
        **options: Unpack[LabelOptions],
    ) -> R:
        """Returns part of a payment that the author received, or by default what is left of it.

        `payment` is a payment id, such as that of one part of a split, or the id of a transaction
        with one payment.
        """
        # The ledger compares the token and the wallets with the evidence, so a node cannot lie.
        paid = self.kanjo.payment(payment)
        if paid.failure is not None:
            raise InvalidArgumentError("the payment failed, so it cannot be refunded")
        if paid.payee_token is not None:
            # Between banks, the payee refunds its own leg, which directly precedes the payer's.
            transaction, _, posting = paid.id.partition("-")
            paid = self.kanjo.payment(f"{transaction}-{int(posting) - 1}")
        if paid.evidence is None:
            raise ApiError(403, "forbidden", "a refund needs the right to read the payee's wallet")
        if amount is None:
            units = self._rest_of(paid, options.get("idempotency_key") or self._idempotency_key)
        else:
            units = self._units(amount, paid.token)[1]
        operation = t.OperationRefund(
            payment=paid.id,
            token=paid.token,
            from_=paid.to,
            to=paid.from_,
            amount_minor=units,
            reference=reference,
            evidence=from_json("bytes", paid.evidence),
        )
        return self.add(operation, **options)

    def _rest_of(self, paid: t.PaymentView, key: str | None) -> t.Amount:
        """Returns the amount of a refund that names none.

        A retry must repeat the amount of the first attempt, which has changed what is left.
        """
        try:
            first = self.kanjo.outcome_of_key(self.user, key) if key else None
        except FailedError as error:
            first = error.receipt
        earlier = self.kanjo.transaction(first.id).transaction.body.operations if first else ()
        for operation in reversed(earlier):
            if isinstance(operation, t.OperationRefund) and operation.payment == paid.id:
                return operation.amount_minor
        # If nothing is left, the ledger's failure says why.
        return paid.refundable_minor or paid.amount_minor

    def schedule(
        self,
        *,
        to: t.WalletId,
        amount: Amount,
        token: TokenRef,
        first_at: datetime,
        every: t.Recurrence | None = None,
        times: int | None = None,
        on_insufficient_funds: t.OnInsufficientFunds = "skip",
        from_: t.WalletId | None = None,
        reference: str = "",
        **options: Unpack[LabelOptions],
    ) -> R:
        """Has the ledger pay later, once or repeatedly. `Kanjo.every` builds calendar periods."""
        token, units = self._units(amount, token)
        operation = t.OperationSchedule(
            token=token,
            from_=self._payer(from_),
            to=to,
            amount_minor=units,
            first_ms=milliseconds(first_at),
            every=every,
            times=times,
            on_insufficient_funds=on_insufficient_funds,
            reference=reference,
        )
        return self.add(operation, **options)

    def propose_bundle(
        self,
        *,
        parties: Iterable[t.UserId],
        legs: Iterable[Leg],
        expires_at: datetime,
        conditions: Sequence[t.Condition] = (),
        **options: Unpack[LabelOptions],
    ) -> R:
        """Proposes an atomic exchange, which is paid when all the other `parties` have agreed."""
        operation = t.OperationProposeBundle(
            parties=sorted_users(set(parties) - {self.user}),
            conditions=tuple(conditions),
            legs=tuple(map(self._leg, legs)),
            expires_ms=milliseconds(expires_at),
        )
        return self.add(operation, **options)

    def import_entries(
        self,
        *,
        token: TokenRef,
        wallet: t.WalletId,
        entries: Iterable[Entry],
        **options: Unpack[LabelOptions],
    ) -> R:
        """Books a wallet's entries from another ledger, as the token's issuer and accountant."""
        unit = self.kanjo.token(token)
        converted = tuple(
            t.ImportedEntry(
                date=str(it.date),
                side=it.side,
                amount_minor=unit.to_units(it.amount),
                reference=it.reference,
            )
            for it in entries
        )
        operation = t.OperationImportEntries(token=unit.id, wallet=wallet, entries=converted)
        return self.add(operation, **options)

    def close_period(
        self,
        *,
        trial_balance: t.TrialBalance,
        reference: str = "",
        expires_at: datetime | None = None,
        **options: Unpack[Options],
    ) -> R:
        """Closes the books for good through the date of a trial balance, as an accountant.

        If the role needs further approvals, this proposes the close, by default for 7 days.
        """
        request = t.ActionRequest(
            action=closing_action(trial_balance),
            reason=t.Reason(code="PERIOD_END", reference=reference),
            expires_ms=milliseconds(expires_at or datetime.now(UTC) + _APPROVAL_TIME),
        )
        return self.add(t.OperationAction(request=request), **options)

    def set_interbank_terms(
        self,
        *,
        token: TokenRef,
        other: TokenRef,
        limit: Amount,
        settlement_token: TokenRef,
        mode: t.SettlementMode,
        wallet: t.WalletId | None = None,
        enabled: bool = True,
        **options: Unpack[Options],
    ) -> R:
        """Sets the terms of the bank that issues `token` for payments to and from another.

        The other bank may owe it at most `limit`. It settles from and to `wallet`.
        """
        token, units = self._units(limit, token)
        terms = t.InterbankTerms(
            enabled=enabled,
            limit_minor=units,
            settlement_token=self.kanjo.token(settlement_token).id,
            wallet=self._payer(wallet),
            mode=mode,
        )
        operation = t.OperationSetInterbankTerms(
            token=token, other=self.kanjo.token(other).id, terms=terms
        )
        return self.add(operation, **options)

    def set_bank(
        self,
        *,
        tokens: Sequence[TokenRef],
        wallet: t.WalletId | None = None,
        **options: Unpack[Options],
    ) -> R:
        """Names the bank of `wallet` by its token, or by one for each currency.

        What the wallet is paid in another bank's token then arrives in that of its own.
        """
        if isinstance(tokens, str):
            raise InvalidArgumentError("tokens must be a list, such as ['BJPY']")
        numbers = tuple(self.kanjo.token(token).id for token in tokens)
        return self.add(t.OperationSetBank(wallet=self._payer(wallet), tokens=numbers), **options)

    def _payer(self, wallet: t.WalletId | None) -> t.WalletId:
        return self.wallet if wallet is None else wallet
