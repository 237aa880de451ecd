"""Submissions to a real node through a faulty network. Money moves once, or the error says so."""

import asyncio
import json
import os
import signal
import subprocess
import sys
import threading
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from conftest import Ledger, Proxy, Request, Response

from kanjo import (
    Account,
    InvalidArgumentError,
    Kanjo,
    OutcomeUnknownError,
    RefusedError,
    Transaction,
    UnreachableError,
    UnsupportedGenesisError,
)

NOBODY = "http://127.0.0.1:1"


def problem(status: int, code: str) -> Callable[[Request], Response]:
    return lambda _: (status, json.dumps({"code": code, "detail": ""}).encode())


def executed(then: Response) -> Callable[[Request], Response]:
    """Returns a fault that executes the request, and replaces its response."""

    def fault(request: Request) -> Response:
        request.forward()
        return then

    return fault


def payment(ledger: Ledger, payer: Account) -> Transaction:
    return payer.transaction().pay(to=ledger.payee, amount="1", token="JPY").sign()


FOREIGN = {
    "outcome": "recorded",
    "id": "ab" * 32,
    "height": 1,
    "position": 0,
    "result": "ok",
    "replayed": True,
}


@pytest.mark.parametrize(
    "response",
    [
        None,
        *[(status, b"<html>") for status in (302, 403, 404, 408, 413, 429, 502)],
        (404, b'{"message": "no route"}'),
        (200, b"{"),
        (200, b'{"outcomes": []}'),
        (200, json.dumps({"outcomes": [FOREIGN]}).encode()),
    ],
)
def test_a_lost_response_is_recovered_with_the_same_bytes(
    ledger: Ledger, proxy: Proxy, response: Response
) -> None:
    proxy.faults = [executed(response), problem(503, "no_leader"), problem(422, "expired")]
    payer = ledger.connect(proxy.url)
    transaction = payment(ledger, payer)
    receipt = payer.kanjo.submit(transaction)
    assert (receipt.id, receipt.replayed, ledger.paid()) == (transaction.id, False, 1)
    assert len({request.body for request in proxy.requests}) == 1


@pytest.mark.parametrize(
    "later", [(503, "no_leader"), (401, "unauthenticated"), (422, "wrong_chain")]
)
def test_a_refusal_after_a_lost_response_is_an_unknown_outcome(
    ledger: Ledger, proxy: Proxy, later: tuple[int, str]
) -> None:
    proxy.faults = [executed(None), *[problem(*later)] * 100]
    with pytest.raises(OutcomeUnknownError) as raised:
        ledger.connect([proxy.url, NOBODY], submit_timeout_s=1).pay(
            to=ledger.payee, amount="1", token="JPY"
        )
    assert raised.value.transaction_id in str(raised.value)
    assert ledger.kanjo.submit(raised.value.transaction).id == raised.value.transaction_id
    assert ledger.paid() == 1


def test_what_was_never_executed_is_not_reported_as_unknown(ledger: Ledger, proxy: Proxy) -> None:
    transaction = payment(ledger, ledger.payer)
    with pytest.raises(UnreachableError):
        ledger.connect(NOBODY).kanjo.submit(transaction)
    proxy.faults = [problem(429, "rate_limited"), problem(401, "unauthenticated")]
    with pytest.raises(RefusedError, match="unauthenticated"):
        ledger.connect([NOBODY, proxy.url]).kanjo.submit(transaction)
    assert ledger.kanjo.outcome(transaction.id) is None


def test_a_silent_node_is_passed_over(ledger: Ledger, proxy: Proxy) -> None:
    done = threading.Event()
    proxy.faults = [lambda _: (500, b"") if done.wait() else None]
    payer = ledger.connect([proxy.url, os.environ["KANJO_NODE"]], submit_timeout_s=6)
    payer.pay(to=ledger.payee, amount="1", token="JPY")
    done.set()
    assert ledger.paid() == 1


def test_an_interruption_names_the_transaction(ledger: Ledger, proxy: Proxy) -> None:
    done = threading.Event()

    def interrupt(_: Request) -> Response:
        signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGALRM)
        return (500, b"") if done.wait() else None

    proxy.faults = [interrupt]
    payer, handler = (
        ledger.connect(proxy.url),
        signal.signal(signal.SIGALRM, signal.default_int_handler),
    )
    with pytest.raises(KeyboardInterrupt) as raised:
        payer.pay(to=ledger.payee, amount="1", token="JPY")
    signal.signal(signal.SIGALRM, handler)
    done.set()
    assert isinstance(raised.value.__cause__, OutcomeUnknownError)


def test_concurrent_payments_share_requests_but_not_their_fate(
    ledger: Ledger, proxy: Proxy
) -> None:
    payer, queued = ledger.connect(proxy.url), threading.Event()
    transactions = [payment(ledger, payer) for _ in range(40)]
    forbidden, cancelled = transactions[-1], transactions[-2]

    def judge(request: Request) -> Response:
        queued.wait()
        is_forbidden = forbidden.data in (request.body or b"")
        return problem(403, "forbidden")(request) if is_forbidden else request.forward()

    async def submit_all() -> list[Any]:
        tasks = []
        for transaction in transactions:
            tasks.append(asyncio.create_task(payer.kanjo.submit_async(transaction)))
            await asyncio.sleep(0)
            while len(proxy.requests) < min(len(tasks), 4):
                await asyncio.sleep(0.001)
        tasks[transactions.index(cancelled)].cancel()
        await asyncio.wait([tasks[-2]])
        queued.set()
        return await asyncio.gather(*tasks, return_exceptions=True)

    proxy.faults = [judge] * 100
    *receipts, _, refusal = asyncio.run(submit_all())
    assert [receipt.id for receipt in receipts] == [it.id for it in transactions[:-2]]
    assert isinstance(refusal, RefusedError)
    assert ledger.paid() == 38
    assert len(proxy.requests) < 20


def test_a_builder_pays_once_and_ignores_no_argument(ledger: Ledger) -> None:
    builder = ledger.payer.transaction().pay(to=ledger.payee, amount="1", token="JPY")
    assert builder.submit().id == builder.submit().id
    with pytest.raises(InvalidArgumentError, match="already signed"):
        builder.pay(to=ledger.payee, amount="1", token="JPY")
    with pytest.raises(InvalidArgumentError, match="idempotency"):
        ledger.payer.pay(to=ledger.payee, amount="1", token="JPY", idempotency="a")  # type: ignore[call-arg]
    assert ledger.paid() == 1


def test_a_submission_in_flight_does_not_keep_the_process_alive(
    ledger: Ledger, proxy: Proxy
) -> None:
    done = threading.Event()
    proxy.faults = [lambda _: (500, b"") if done.wait() else None]
    code = f"""if True:
        import asyncio, kanjo, os
        genesis = os.environ["KANJO_DEV"] + "/genesis.json"
        client = kanjo.Kanjo("{proxy.url}", genesis=genesis, submit_timeout_s=600)
        transaction = kanjo.Transaction.from_bytes({payment(ledger, ledger.payer).data!r})
        try:
            asyncio.run(asyncio.wait_for(client.submit_async(transaction), 0.2))
        except asyncio.TimeoutError:
            pass"""
    subprocess.run([sys.executable, "-c", code], check=True, timeout=60)
    done.set()


def test_another_genesis_version_is_refused(ledger: Ledger, proxy: Proxy, tmp_path: Path) -> None:
    text, file = b'{"version": 200, "unknown_to_this_build": true}', tmp_path / "genesis.json"
    file.write_bytes(text)
    proxy.faults.append(lambda _: (200, text))
    for genesis in (None, file, replace(ledger.kanjo.genesis, version=200)):
        with pytest.raises(UnsupportedGenesisError) as refusal:
            Kanjo(proxy.url, genesis=genesis)
        assert (refusal.value.code, refusal.value.version) == ("unsupported_format", 200)
    assert [it.path for it in proxy.requests] == ["/v1/genesis"]
