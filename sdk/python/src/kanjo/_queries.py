"""The reads of a client. They return what a node says; `_prover` verifies instead."""

from __future__ import annotations

import csv
import io
import itertools
import json
from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import replace
from datetime import date, datetime
from typing import Protocol, TypedDict, Unpack
from urllib.parse import quote

from . import codec
from . import types as t
from ._submitter import receipt_of
from ._text import parse_prefixed
from ._transport import JSON_RPC_PATH, Backoff, Query, Transport, decode, is_temporary
from .account import TransactionBuilder
from .errors import ApiError, InvalidArgumentError, KanjoError, Revert, RevertedError
from .money import Balance, Token
from .operations import Amount, Day, TokenRef, milliseconds
from .transaction import Receipt

#: A statement is held in memory, so its length is bounded. `journal` has no such limit.
STATEMENT_ENTRIES_MAX = 1_000_000
STATEMENT_PAGES_MAX = 100_000


class _Page(Protocol):
    @property
    def next_cursor(self) -> str | None: ...


class PaymentFilter(TypedDict, total=False):
    """The filters of a list of payments or holds. `until` is the first moment after the period."""

    wallet: t.WalletId
    token: TokenRef
    status: t.PaymentStatus
    since: datetime
    until: datetime
    min_amount: Amount
    max_amount: Amount
    external_id: str
    namespace: t.UserId
    page_size: int


def checked(kind: str, text: str) -> str:
    """Returns an id in its canonical text form, which is safe in a path."""
    return str(codec.from_json(kind, text))


def check_statement_size(pages: int, entries: int) -> None:
    if pages > STATEMENT_PAGES_MAX or entries > STATEMENT_ENTRIES_MAX:
        raise InvalidArgumentError("the statement is too long; choose a shorter period")


def _place(event_id: t.EventId) -> tuple[int, ...]:
    """Returns a key that orders event ids. A bare height is the end of its block."""
    parts = event_id.partition("@")[0].split("-")
    if len(parts) not in (1, 3) or not all(part.isdecimal() and len(part) <= 20 for part in parts):
        raise InvalidArgumentError(f"{event_id[:60]!r} is not an event id or a height")
    return (*map(int, parts), 2**32)


class Queries(ABC):
    """Reads. Each reflects at least the transactions that this client has submitted."""

    _transport: Transport
    chain: t.ChainId

    @abstractmethod
    def token(self, token: TokenRef) -> Token: ...

    def _pages[Page: _Page](self, kind: type[Page], path: str, query: Query) -> Iterator[Page]:
        page = self._transport.read(kind, path, query)
        yield page
        while page.next_cursor is not None:
            page = self._transport.read(kind, path, {**query, "cursor": page.next_cursor})
            yield page

    def status(self) -> t.Status:
        """Returns a node's height and state."""
        return self._transport.read(t.Status, "/v1/status")

    def user(self, user: t.UserId) -> t.UserView:
        """Returns a user with its keys, label and wallets."""
        return self._transport.read(t.UserView, f"/v1/users/{checked('UserId', user)}")

    def wallet(self, wallet: t.WalletId) -> t.WalletView:
        """Returns a wallet with its first 1,000 balances, in smallest units."""
        return self._transport.read(t.WalletView, f"/v1/wallets/{checked('WalletId', wallet)}")

    def balance(self, wallet: t.WalletId, token: TokenRef) -> Balance:
        """Returns what a wallet holds of a token, in display units."""
        unit, path = self.token(token), f"/v1/wallets/{checked('WalletId', wallet)}"
        for held in self._transport.read(t.WalletView, path, {"from_token": unit.id}).balances:
            if held.token == unit.id:
                units = (
                    held.balance_minor,
                    held.reserved_minor,
                    held.available_minor,
                    held.booked_minor,
                )
                balance, reserved, available, booked = map(unit.from_units, units)
                freezes = tuple(held.freezes)
                return Balance(unit, balance, reserved, available, booked, held.frozen, freezes)
        zero = unit.from_units(0)
        return Balance(unit, zero, zero, zero, zero, None, ())

    def transaction(self, transaction: t.TransactionId) -> t.TransactionView:
        """Returns a recorded transaction with its result and journal entries."""
        path = f"/v1/transactions/{checked('Hash', transaction)}"
        return self._transport.read(t.TransactionView, path)

    def read_contract(
        self, *, to: t.Address, input: bytes, sender: t.Address | None = None
    ) -> bytes:
        """Runs a call without recording it, and returns its output or raises `RevertedError`."""
        call = {
            "from": None if sender is None else checked("Address", sender),
            "to": checked("Address", to),
            "input": "0x" + codec.to_json(input, "bytes"),
        }
        request = {"jsonrpc": "2.0", "id": 1, "method": "eth_call", "params": [call]}
        response = self._transport.get(JSON_RPC_PATH, body=json.dumps(request))
        with suppress(ValueError, RecursionError):
            match json.loads(response):
                case {"result": str(output)}:
                    return parse_prefixed(output)
                case {"error": {"message": str(message), "data": str(data)}}:
                    raise RevertedError(message, Revert(parse_prefixed(data)))
                case {"error": {"message": str(message)}}:
                    raise ApiError(200, "call_failed", message)
        raise ApiError(200, "invalid_response", "expected a JSON-RPC response")

    def outcome(self, transaction: t.TransactionId) -> Receipt | None:
        """Returns the receipt, without `created`, or raises `FailedError`.

        `None` means "not yet": a transaction can be recorded until its validity ends.
        """
        query = {"ids": checked("Hash", transaction)}
        found = self._transport.read(t.BatchSubmitResponse, "/v1/transactions", query).outcomes
        return self._receipt(found[0]) if found else None

    def outcome_of_key(self, author: t.UserId, idempotency_key: str) -> Receipt | None:
        """Works like `outcome`, for the first transaction with an idempotency key."""
        path = f"/v1/users/{checked('UserId', author)}/idempotency-keys/"
        # With its dots escaped, the key `..` does not climb the path.
        path += quote(idempotency_key, safe="").replace(".", "%2E")
        try:
            outcome: t.SubmitOutcome = decode("SubmitOutcome", self._transport.get(path))
        except ApiError as error:
            if error.code == "unknown_idempotency_key":
                return None
            raise
        return self._receipt(outcome)

    def _receipt(self, outcome: t.SubmitOutcome) -> Receipt:
        if not isinstance(outcome, t.SubmitOutcomeRecorded):
            raise ApiError(200, "invalid_response", "expected a recorded outcome")
        self._transport.observe(outcome.height)
        return receipt_of(outcome, True, None)

    def payment(self, payment: str) -> t.PaymentView:
        """Returns a payment by its id, or by the id of a transaction with one payment.

        Check its `status`: it may have failed, or have been refunded or reversed.
        """
        payment = checked("PaymentId" if "-" in str(payment) else "Hash", payment)
        found = self._transport.read(t.PaymentView, f"/v1/payments/{payment}")
        if payment not in (found.id, found.id.partition("-")[0]):
            raise ApiError(200, "invalid_response", "the node answered with another payment")
        return found

    def find_payment(self, *, external_id: str, namespace: t.UserId) -> t.PaymentView | None:
        """Returns the payment to which the user `namespace` gave this external id.

        Of a bundle, a split or a hold with several captures, it returns one, and `payments` lists
        all. An issue or a refund is not a payment.
        """
        query = {"external_id": external_id, "namespace": namespace}
        return next(iter(self._transport.read(t.PaymentPage, "/v1/payments", query).payments), None)

    def hold(self, hold: t.PendingId) -> t.HoldView:
        """Returns a hold with its status and timeline."""
        return self._transport.read(t.HoldView, f"/v1/holds/{checked('PendingId', hold)}")

    def payment_request(self, request: t.PaymentRequestId) -> t.PaymentRequestView:
        """Returns the terms and the status of a payment request."""
        path = f"/v1/payment-requests/{checked('PaymentRequestId', request)}"
        return self._transport.read(t.PaymentRequestView, path)

    def payee_name(self, wallet: t.WalletId) -> t.PayeeName:
        """Returns the name that the sponsor of a wallet's owner attests. Show it to a payer."""
        path = f"/v1/wallets/{checked('WalletId', wallet)}/payee-name"
        return self._transport.read(t.PayeeName, path)

    def dry_run(self, transaction: TransactionBuilder) -> t.DryRun:
        """Returns the outcome and the fees that a transaction would have now.

        Nothing is signed or recorded. That it would fail is not an error: check `result`.
        """
        operations = [codec.to_json(it, "Operation") for it in transaction._operations]
        request = json.dumps({"author": transaction.user, "operations": operations})
        return self._transport.read(t.DryRun, "/v1/dry-runs", body=request)

    def _payment_query(self, filters: PaymentFilter) -> Query:
        if unknown := filters.keys() - PaymentFilter.__annotations__.keys():
            raise InvalidArgumentError(f"there is no filter {min(unknown)!r}")
        token = None if (name := filters.get("token")) is None else self.token(name)

        def units(amount: Amount | None) -> int | None:
            if amount is None:
                return None
            if token is None:
                raise InvalidArgumentError("a filter on the amount needs a token")
            return token.to_units(amount)

        since, until = filters.get("since"), filters.get("until")
        return {
            **{key: filters.get(key) for key in ("wallet", "status", "external_id", "namespace")},
            "token": token and token.id,
            "from_ms": since and milliseconds(since),
            "to_ms": until and milliseconds(until),
            "min_amount_minor": units(filters.get("min_amount")),
            "max_amount_minor": units(filters.get("max_amount")),
            "limit": filters.get("page_size"),
        }

    def payments(self, **filters: Unpack[PaymentFilter]) -> Iterator[t.PaymentView]:
        """Iterates over the payments that match all filters, newest first.

        Those that failed are listed only with `status="failed"`.
        """
        for page in self._pages(t.PaymentPage, "/v1/payments", self._payment_query(filters)):
            yield from page.payments

    def holds(self, **filters: Unpack[PaymentFilter]) -> Iterator[t.HoldView]:
        """Iterates over the holds that match all filters, newest first."""
        for page in self._pages(t.HoldPage, "/v1/holds", self._payment_query(filters)):
            yield from page.holds

    def find_user(self, *, external_id: str, namespace: t.UserId) -> t.UserSummary | None:
        """Returns the user to which the user `namespace` gave this external id."""
        return next(
            self.users(
                external_id=checked("string", external_id), namespace=checked("UserId", namespace)
            ),
            None,
        )

    def find_wallet(self, *, external_id: str, namespace: t.UserId) -> t.WalletSummary | None:
        """Returns the wallet to which the user `namespace` gave this external id."""
        return next(
            self.wallets(
                external_id=checked("string", external_id), namespace=checked("UserId", namespace)
            ),
            None,
        )

    def users(
        self,
        *,
        sponsor: t.UserId | None = None,
        category: str | None = None,
        external_id: str | None = None,
        namespace: t.UserId | None = None,
        page_size: int | None = None,
    ) -> Iterator[t.UserSummary]:
        """Iterates over the users that match all filters, fetching pages as needed."""
        label = {"category": category, "external_id": external_id, "namespace": namespace}
        for page in self._pages(
            t.UserPage, "/v1/users", {**label, "sponsor": sponsor, "limit": page_size}
        ):
            yield from page.users

    def wallets(
        self,
        *,
        owner: t.UserId | None = None,
        category: str | None = None,
        external_id: str | None = None,
        namespace: t.UserId | None = None,
        page_size: int | None = None,
    ) -> Iterator[t.WalletSummary]:
        """Iterates over the wallets that match all filters, fetching pages as needed."""
        label = {"category": category, "external_id": external_id, "namespace": namespace}
        for page in self._pages(
            t.WalletPage, "/v1/wallets", {**label, "owner": owner, "limit": page_size}
        ):
            yield from page.wallets

    def journal(
        self, wallet: t.WalletId, token: TokenRef, *, page_size: int | None = None
    ) -> Iterator[t.JournalEntry]:
        """Iterates over a wallet's journal entries in a token, oldest first."""
        path = f"/v1/wallets/{checked('WalletId', wallet)}/journal"
        for page in self._pages(
            t.JournalPage, path, {"token": self.token(token).id, "limit": page_size}
        ):
            yield from page.entries

    def statement(
        self,
        wallet: t.WalletId,
        token: TokenRef,
        *,
        from_: date | None = None,
        to: date | None = None,
        time_zone: str | None = None,
        by: t.DateBasis | None = None,
    ) -> t.Statement:
        """Returns a wallet's whole statement. Both dates are included.

        The default time zone is that of the token's books, or else UTC. In the books' zone, entries
        are selected by their value dates, unless `by` is `"booking_date"`.
        """
        query = {"token": self.token(token).id, "from": from_, "to": to, "time_zone": time_zone}
        query["by"] = by
        pages, count = [], 0
        for page in self._pages(
            t.Statement, f"/v1/wallets/{checked('WalletId', wallet)}/statement", query
        ):
            pages.append(page)
            count += len(page.entries) + len(page.hold_entries)
            check_statement_size(len(pages), count)
        return replace(
            pages[-1],
            opening_booked_minor=pages[0].opening_booked_minor,
            opening_reserved_minor=pages[0].opening_reserved_minor,
            opening_available_minor=pages[0].opening_available_minor,
            total_debits_minor=sum(page.total_debits_minor for page in pages),
            total_credits_minor=sum(page.total_credits_minor for page in pages),
            entries=tuple(entry for page in pages for entry in page.entries),
            hold_entries=tuple(entry for page in pages for entry in page.hold_entries),
        )

    def statement_csv(
        self,
        wallet: t.WalletId,
        token: TokenRef,
        *,
        from_: date | None = None,
        to: date | None = None,
        time_zone: str | None = None,
        by: t.DateBasis | None = None,
    ) -> str:
        """Returns the same statement as CSV, with decimal amounts and a byte order mark."""
        query = {"token": self.token(token).id, "from": from_, "to": to, "time_zone": time_zone}
        query["by"] = by
        path = f"/v1/wallets/{checked('WalletId', wallet)}/statement"
        rows: list[list[str]] = []
        cursor = None
        for page in itertools.count(1):
            text = self._transport.get(path, {**query, "format": "csv", "cursor": cursor})
            header, opening, *entries, end = csv.reader(io.StringIO(text.decode(), newline=""))
            rows += entries if rows else [header, opening, *entries]
            check_statement_size(page, len(rows))
            if end[header.index("kind")] == "closing":
                break
            cursor = end[header.index("item")]
        joined = io.StringIO()
        csv.writer(joined).writerows([*rows, end])
        return joined.getvalue()

    def trial_balance(
        self,
        token: TokenRef,
        *,
        date: Day | None = None,
        height: int | None = None,
        time_zone: str | None = None,
    ) -> t.TrialBalance:
        """Returns the balances of all accounts of a token, summed by category.

        It counts the entries up to a value date and a block, by default all. `time_zone` is that
        of the date, for a token without books.
        """
        cutoff = {"date": date, "height": height, "time_zone": time_zone}
        query = {"token": self.token(token).id, **cutoff}
        return self._transport.read(t.TrialBalance, "/v1/trial-balance", query)

    def books(self, token: TokenRef) -> t.BooksView:
        """Returns the chart and the closed periods of a token."""
        return self._transport.read(t.BooksView, "/v1/books", {"token": self.token(token).id})

    def accruals(
        self,
        token: TokenRef,
        *,
        from_: Day,
        to: Day,
        rate_ppm: int,
        day_count: t.DayCount,
        rounding: t.Rounding,
        wallets: Iterable[t.WalletId] | None = None,
        category: str | None = None,
        side: t.Side = "credit",
    ) -> Iterator[t.AccrualPage]:
        """Iterates over pages of the interest on end-of-day balances, for a period that is over.

        Name up to 100 `wallets`, or a `category` for all that are in it or below it. Pay each page
        before you take the next, because back-dated interest makes earlier reads out of date.
        """
        named = None if wallets is None else ",".join(wallets)
        subject = {"token": self.token(token).id, "wallets": named, "category": category}
        terms = {"rate_ppm": rate_ppm, "day_count": day_count, "rounding": rounding}
        query = {**subject, "side": side, "from": from_, "to": to, **terms}
        return self._pages(t.AccrualPage, "/v1/accruals", query)

    def interbank_position(self, token: TokenRef) -> t.InterbankPosition:
        """Returns the agreements of the bank that issues a token, and what is owed under them."""
        query = {"token": self.token(token).id}
        return self._transport.read(t.InterbankPosition, "/v1/interbank", query)

    def time_zone_rule(self, name: str) -> str:
        """Returns the POSIX TZ rule of an IANA time zone, which is what the ledger stores."""
        return self._transport.read(t.TimeZoneView, "/v1/time-zones", {"name": name}).rule

    def every(self, count: int, unit: t.CalendarUnit, time_zone: str) -> t.Recurrence:
        """Returns the period of a schedule in the calendar of a zone such as `Asia/Tokyo`."""
        return t.RecurrenceLocal(unit=unit, count=count, time_zone=self.time_zone_rule(time_zone))

    def events(
        self, *, after: t.EventId | None = None, wallet: t.WalletId | None = None
    ) -> Iterator[t.Event]:
        """Subscribes to the events after an id: `"0"` for all, and by default from now on.

        The iterator waits for new events, and resumes on any node without a gap or a repeat. It
        outlasts outages, and ends when the client is closed. It raises `LedgerRestoredError` if a
        restore has lost the block of its last id.
        """
        if after is None:
            status = self.status()
            after = f"{status.height}@{status.timeline}"
        return self._events(after, _place(checked("string", after)), wallet)

    def _events(
        self, after: t.EventId, place: tuple[int, ...], wallet: t.WalletId | None
    ) -> Iterator[t.Event]:
        backoff = Backoff(len(self._transport.urls))
        while not self._transport.closed.is_set():
            try:
                query = {"after": after, "wallet": wallet, "wait": "true"}
                page = self._transport.read(t.EventPage, "/v1/events", query)
            except KanjoError as error:
                if not is_temporary(error):
                    raise
                self._transport.closed.wait(backoff.next_pause_s(error))
                continue
            backoff = Backoff(len(self._transport.urls))
            if page.chain != self.chain:
                raise ApiError(200, "wrong_chain", "the node serves another ledger")
            for event in page.events:
                if _place(event.id) > place:
                    after, place = event.id, _place(event.id)
                    self._transport.observe(event.height)
                    yield event
            if _place(page.next_after) > place:
                after, place = page.next_after, _place(page.next_after)
