"""The driver for the conformance scenario. `spec/conformance.md` defines its protocol."""

import json
import re
import sys
import threading
import uuid
from concurrent.futures import Future, ThreadPoolExecutor
from datetime import UTC, date, datetime, timedelta
from fractions import Fraction
from itertools import islice
from queue import Queue
from typing import Any

from kanjo import (
    Account,
    Entry,
    FailedError,
    Kanjo,
    KanjoError,
    Key,
    LedgerRestoredError,
    Leg,
    Part,
    Receipt,
    codec,
)

Arguments = dict[str, Any]


class Driver:
    """Each public method is a call. All others are operations of an account."""

    def __init__(self) -> None:
        self.accounts: dict[str, Account] = {}
        self.received: Queue[Any] = Queue()
        self.stopping = threading.Event()
        self.tasks: list[Future[list[str]]] = []

    def _keep(self, name: str, account: Account) -> Any:
        self.accounts[name] = account
        return {"user": account.user, "wallet": account.wallet}

    def _translate(self, request: Arguments) -> Arguments:
        """Converts the arguments of a request to those of the SDK."""
        arguments = {"from_" if name == "from" else name: it for name, it in request.items()}
        for name in {"expires", "first"} & {name.removesuffix("_ms") for name in arguments}:
            elapsed = timedelta(milliseconds=arguments.pop(f"{name}_ms"))
            arguments[f"{name}_at"] = datetime.fromtimestamp(0, UTC) + elapsed
        for name in [it for it in ("since", "until") if f"{it}_ms" in arguments]:
            arguments[name] = datetime.fromtimestamp(arguments.pop(f"{name}_ms") / 1e3, UTC)
        if "months" in arguments:
            months, zone = arguments.pop("months"), arguments.pop("time_zone")
            arguments["every"] = self.kanjo.every(months, "months", zone)
        elif {"time_zone", "from_"} <= arguments.keys():
            arguments |= {name: date.fromisoformat(arguments[name]) for name in ("from_", "to")}
        if "legs" in arguments:
            arguments["legs"] = [Leg(**self._translate(leg)) for leg in arguments["legs"]]
        if "entries" in arguments:
            arguments["entries"] = [Entry(**entry) for entry in arguments["entries"]]
        if "share" in arguments:
            arguments["share"] = Fraction(*arguments["share"])
        if "parts" in arguments:
            arguments["parts"] = [Part(**self._translate(part)) for part in arguments["parts"]]
        for name in {"condition", "operation", "policy"} & arguments.keys():
            arguments[name] = codec.from_json(name.title(), arguments[name])
        return arguments

    def perform(self, call: str, **request: Any) -> Any:
        arguments = self._translate(request)
        target = self if hasattr(self, call) else self.accounts[arguments.pop("by")]
        result = getattr(target, call)(**arguments)
        return _receipt(result) if isinstance(result, Receipt) else result

    def connect(self, nodes: list[str], genesis: str, operator_key: str) -> Any:
        self.kanjo = Kanjo(nodes, genesis=genesis)
        return self._keep("operator", self.kanjo.account(Key.from_file(operator_key)))

    def create_user(self, by: str, name: str, **label: Any) -> Any:
        return self._keep(name, self.accounts[by].create_user(key=Key.generate(), **label))

    def _build(self, by: str, operations: list[Arguments], **options: Any) -> Any:
        signed_by = [self.accounts[name] for name in options.pop("signed_by", [])]
        builder = self.accounts[by].transaction(signed_by=signed_by, **options)
        for operation in operations:
            getattr(builder, operation.pop("call"))(**self._translate(operation))
        return builder

    def transaction(self, submissions: int = 1, **request: Any) -> Receipt:
        signed = self._build(**request).sign()
        return [self.kanjo.submit(signed) for _ in range(submissions)][-1]

    def dry_run(self, **request: Any) -> Any:
        return codec.to_json(self.kanjo.dry_run(self._build(**request)))

    def attest_payee_name(self, by: str, user: str, name: str) -> Any:
        return codec.to_json(self.accounts[by].attest_payee_name(user=user, name=name))

    def payee_name(self, wallet: str) -> Any:
        return codec.to_json(self.kanjo.payee_name(wallet))

    def get_request(self, id: str) -> Any:
        return codec.to_json(self.kanjo.payment_request(id))

    def prove_request(self, id: str) -> Any:
        return self.kanjo.prove_payment_request(id).status

    def books(self, token: str) -> Any:
        return codec.to_json(self.kanjo.books(token))

    def trial_balance(self, **query: Any) -> Any:
        return codec.to_json(self.kanjo.trial_balance(**query))

    def close_period(self, by: str, **query: Any) -> Receipt:
        return self.accounts[by].close_period(trial_balance=self.kanjo.trial_balance(**query))

    def accruals(self, **query: Any) -> Any:
        return [codec.to_json(it) for page in self.kanjo.accruals(**query) for it in page.accruals]

    def pay_interest(self, by: str, **query: Any) -> Any:
        options = {name: query.pop(name, None) for name in ("counterparty", "value_date")}
        pages = self.kanjo.accruals(**query)
        receipts = [self.accounts[by].pay_interest(accruals=page, **options) for page in pages]
        return [_receipt(it) for it in receipts if it]

    def interbank_position(self, token: str) -> Any:
        return codec.to_json(self.kanjo.interbank_position(token))

    def balance(self, wallet: str, token: str) -> Any:
        held = self.kanjo.balance(wallet, token)
        names = "balance", "reserved", "available", "booked"
        freezes = {"frozen": held.frozen, "freezes": list(map(codec.to_json, held.freezes))}
        return {name: f"{getattr(held, name):f}" for name in names} | freezes

    def journal(self, wallet: str, token: str, limit: int) -> Any:
        return list(map(codec.to_json, self.kanjo.journal(wallet, token, page_size=limit)))

    def wallets(self, owner: str, limit: int) -> Any:
        return [wallet.id for wallet in self.kanjo.wallets(owner=owner, page_size=limit)]

    def find_user(self, **query: str) -> Any:
        return (user := self.kanjo.find_user(**query)) and user.id

    def find_payment(self, **query: str) -> Any:
        return (payment := self.kanjo.find_payment(**query)) and payment.id

    def get_payment(self, id: str) -> Any:
        return codec.to_json(self.kanjo.payment(id))

    def get_hold(self, id: str) -> Any:
        return codec.to_json(self.kanjo.hold(id))

    def payments(self, limit: int, **filters: Any) -> Any:
        return list(map(codec.to_json, self.kanjo.payments(page_size=limit, **filters)))

    def holds(self, limit: int, **filters: Any) -> Any:
        return list(map(codec.to_json, self.kanjo.holds(page_size=limit, **filters)))

    def outcome_of_key(self, user: str, key: str) -> Receipt | None:
        return self.kanjo.outcome_of_key(user, key)

    def statement(self, **period: Any) -> Any:
        found = self.kanjo.statement(**period)
        closing = found.closing_booked_minor, found.closing_available_minor
        return _summary(found.opening_booked_minor, *closing, len(found.entries))

    def prove_statement(self, **period: Any) -> Any:
        proven = self.kanjo.prove_statement(**period)
        closing, count = proven.closing, sum(entry.is_booked for entry in proven.entries)
        return _summary(
            proven.opening.booked_minor, closing.booked_minor, closing.balance_minor, count
        )

    def prove_wallet(self, wallet: str) -> Any:
        return {
            token: str(it.balance_minor) for token, it in self.kanjo.prove_wallet(wallet).items()
        }

    def prove_transaction(self, id: str) -> Any:
        return self.kanjo.prove_transaction(id).receipt.receipt.result

    def subscribe(self, **subscription: str) -> None:
        received = self.received = Queue()

        def collect() -> None:
            for event in self.kanjo.events(**subscription):
                received.put(codec.to_json(event))

        threading.Thread(target=collect, daemon=True).start()

    def events(self, count: int) -> Any:
        return list(islice(iter(self.received.get, None), count))

    def start_payments(self, by: str, concurrency: int, **payment: Any) -> None:
        def pay(has_key: bool) -> list[str]:
            ids = []
            while not self.stopping.is_set():
                key = str(uuid.uuid4()) if has_key else None
                ids.append(self.accounts[by].pay(**payment, idempotency_key=key).id)
            return ids

        pool = ThreadPoolExecutor(concurrency)
        self.tasks = [pool.submit(pay, task % 2 == 0) for task in range(concurrency)]

    def stop_payments(self) -> Any:
        self.stopping.set()
        return [paid for task in self.tasks for paid in task.result()]


def _receipt(receipt: Receipt) -> Any:
    created = [item.id for item in receipt.created]
    return {"id": receipt.id, "replayed": receipt.replayed, "created": created}


def _summary(opening: int, closing: int, available: int, entries: int) -> Any:
    balances = {"opening": str(opening), "closing": str(closing), "available": str(available)}
    return {**balances, "entries": entries}


def main() -> None:
    driver = Driver()
    for line in sys.stdin.buffer:
        try:
            response = {"ok": driver.perform(**json.loads(line))}
        except KanjoError as error:
            print(error, file=sys.stderr)
            words = re.findall("[A-Z][a-z]+", type(error).__name__)[:-1]
            response = {"error": {"kind": "_".join(words).lower(), "code": error.code}}
            if isinstance(error, LedgerRestoredError):
                common = {"common_height": error.common_height, "resume_after": error.resume_after}
                response["error"] |= common
            if isinstance(error, FailedError) and error.duplicate_of:
                response["error"]["duplicate_of"] = error.duplicate_of
        print(json.dumps(response), flush=True)


if __name__ == "__main__":
    main()
