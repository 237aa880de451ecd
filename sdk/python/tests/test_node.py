"""Signers, reads, proofs and TLS against real nodes, some of them behind a lying proxy."""

import csv
import json
import ssl
import subprocess
import time
import uuid
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from fractions import Fraction
from pathlib import Path
from typing import Any

import pytest
from conftest import Ledger, Proxy, Request, Response

from kanjo import (
    ApiError,
    InvalidArgumentError,
    Kanjo,
    Key,
    Part,
    ProofError,
    UnreachableError,
    shared_access,
)
from kanjo import types as t


def test_a_shared_user_signs_with_its_threshold_beside_another_party(ledger: Ledger) -> None:
    keys = [Key.generate() for _ in range(3)]
    access = shared_access(2, [key.public_key for key in keys])
    ledger.operator.transaction().create_user(access=access).submit()
    board = ledger.kanjo.account(*keys, access=access)
    board.transaction(signed_by=[ledger.payer]).pay(
        from_=ledger.payer.wallet, to=board.wallet, amount="5", token="JPY"
    ).pay(to=ledger.payee, amount="3", token="JPY").submit()
    board.add(
        t.OperationRotateKeys(user=board.user, access=t.AccessSingle(value=keys[0].public_key))
    )
    ledger.kanjo.account(keys[0], user=board.user).pay(to=ledger.payee, amount="2", token="JPY")
    assert ledger.paid() == 5
    with pytest.raises(InvalidArgumentError):
        ledger.kanjo.account(keys[0], access=access)


def test_a_node_cannot_change_the_meaning_of_an_amount(ledger: Ledger, proxy: Proxy) -> None:
    symbol = "T" + uuid.uuid4().hex[:8].upper()
    ledger.operator.create_token(symbol=symbol, name="Test", decimals=2, policy=t.Policy())

    def more_decimals(request: Request) -> Response:
        return 200, json.dumps(json.loads(request.forward()[1])).replace(
            '"decimals": 2', '"decimals": 4'
        ).encode()

    def about(path: str) -> Response:
        return Request(path, None, {}).forward()

    for faults, code in (
        ([more_decimals, more_decimals], "state_root_mismatch"),
        ([Request.forward, lambda _: about("/v1/proofs/tokens/1")], "wrong_subject"),
        ([lambda _: about("/v1/tokens/1")], "wrong_subject"),
    ):
        proxy.faults = list(faults)
        with pytest.raises(ProofError, match=code):
            ledger.connect(proxy.url).pay(to=ledger.payee, amount="1", token=symbol)
    assert all(request.body is None for request in proxy.requests)


def test_the_trust_policy_applies_to_online_proofs(ledger: Ledger) -> None:
    node, status = ledger.kanjo._transport.urls[0].url, ledger.kanjo.status()
    pin = t.TrustedHeader(hash=status.header_hash, height=status.height)
    ledger.payer.pay(to=ledger.payee, amount="1", token="JPY")
    client = ledger.connect(
        node, trust=t.TrustPolicy(trusted_header=pin), max_proof_age_s=600
    ).kanjo
    assert [state.balance_minor for state in client.prove_wallet(ledger.payee).values()] == [1]
    for trust, code in (
        (t.TrustPolicy(trusted_header=replace(pin, hash="00" * 32)), "other_history"),
        (t.TrustPolicy(min_signers=2), "weak_link"),
    ):
        with pytest.raises(ProofError, match=code):
            ledger.connect(node, trust=trust).kanjo.prove_wallet(ledger.payee)
    time.sleep(0.01)
    with pytest.raises(ProofError, match="too_old"):
        ledger.connect(node, max_proof_age_s=0).kanjo.prove_wallet(ledger.payee)


def test_long_statements_are_joined_from_their_pages(ledger: Ledger, proxy: Proxy) -> None:
    for _ in range(5):
        ledger.payer.pay(to=ledger.payee, amount="2", token="JPY", reference='a,"b"')
    wallet, paged = ledger.payer.wallet, ledger.connect(proxy.url).kanjo
    proxy.faults = [lambda it: replace(it, path=it.path + "&limit=2").forward()] * 100
    assert paged.statement(wallet, "JPY") == ledger.kanjo.statement(wallet, "JPY")
    text = paged.statement_csv(wallet, "JPY")
    assert len(proxy.requests) >= 6
    assert text == ledger.kanjo.statement_csv(wallet, "JPY")
    assert text.rfind("\ufeff") == 0
    kinds = [row["kind"] for row in csv.DictReader(text.splitlines())]
    assert kinds == ["opening", "issue", *["payment"] * 5, "closing"]


def test_reads_return_typed_views_and_follow_own_writes(ledger: Ledger, proxy: Proxy) -> None:
    payer = ledger.connect(proxy.url)
    kanjo, receipt = payer.kanjo, payer.pay(to=ledger.payee, amount="3", token="JPY")
    proxy.faults = [lambda _: None, lambda _: (503, b'{"code": "behind", "detail": ""}')]
    assert kanjo.transaction(receipt.id).entries[1].wallet == ledger.payee
    assert proxy.requests[-1].headers["kanjo-at-least"] == str(receipt.height)
    assert list(kanjo.user(payer.user).wallets) == [kanjo.wallet(payer.wallet).id]
    assert kanjo.outcome(receipt.id) == replace(receipt, replayed=True)
    assert kanjo.outcome_of_key(payer.user, "..") is None
    trial = kanjo.trial_balance("JPY")
    assert trial.total_debit_minor == trial.total_credit_minor >= 1000
    with pytest.raises(ApiError, match="unknown_transaction"):
        kanjo.transaction("00" * 32)


def test_a_subscription_starts_now_and_ends_with_its_client(ledger: Ledger) -> None:
    events = ledger.kanjo.events(wallet=ledger.payer.wallet)
    receipt = ledger.payer.pay(to=ledger.payee, amount="1", token="JPY")
    assert next(events).transaction_id == receipt.id
    ledger.kanjo.close()
    assert list(events) == []


def test_a_secured_node_is_used_with_its_ca_an_api_key_and_an_encrypted_key(tmp_path: Path) -> None:
    (tmp_path / "passphrase").write_text("correct horse")
    command = ["kanjo", "--json", "--home=home", "--passphrase-file=passphrase"]
    for line in (
        "init bank",
        "tls init --data bank",
        "api-key create app --data bank --scope submit,read-all --out app.key",
    ):
        subprocess.run(command + line.split(), cwd=tmp_path, check=True, capture_output=True)
    key_file = tmp_path / "home/keys/operator.json"
    for passphrase in None, "wrong":
        with pytest.raises(InvalidArgumentError, match="passphrase"):
            Key.from_file(key_file, passphrase)
    command += ["node", "--data=bank", "--listen=127.0.0.1:0", "--stop-with-stdin"]
    with subprocess.Popen(
        command, cwd=tmp_path, stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as node:
        assert node.stdout and node.stdin
        announcement = b""
        while not announcement.endswith(
            (b"\n}\n", b"}\n") if announcement.count(b"\n") < 2 else b"\n}\n"
        ):
            announcement += node.stdout.readline() or pytest.fail("the node did not start")
        url, api_key = json.loads(announcement)["api"], (tmp_path / "app.key").read_text()
        tls = ssl.create_default_context(cafile=tmp_path / "bank/auth/ca.crt")
        with Kanjo(url, api_key=api_key, tls=tls) as kanjo:
            kanjo.account(Key.from_file(key_file, "correct horse")).create_user(key=Key.generate())
        with (
            Kanjo(url, genesis=kanjo.genesis, tls=tls) as anonymous,
            pytest.raises(ApiError, match="unauthenticated"),
        ):
            anonymous.status()
        with (
            Kanjo(url, genesis=kanjo.genesis, api_key=api_key) as distrustful,
            pytest.raises(UnreachableError, match="certificate"),
        ):
            distrustful.account(Key.generate()).create_wallet(number=1)
        node.stdin.close()
        node.stdout.read()


def test_an_ambiguous_split_or_request_is_not_signed(ledger: Ledger) -> None:
    builder, third = ledger.payer.transaction(), Fraction(1, 3)
    portions: list[Any] = [
        {},
        {"share": 0.5},
        {"share": third, "amount": "1"},
        {"share": third, "remainder": True},
    ]
    for portion in portions:
        with pytest.raises(InvalidArgumentError):
            builder.split(amount="9", token="JPY", parts=[Part(to=ledger.payee, **portion)])
    missing: Any = None
    with pytest.raises(InvalidArgumentError):
        builder.split(amount=missing, token="JPY", parts=[Part(to=ledger.payee, remainder=True)])

    expiry = datetime.now(UTC) + timedelta(hours=1)
    request = ledger.operator.request_payment(amount="9", token="JPY", expires_at=expiry).request_id
    with pytest.raises(InvalidArgumentError):
        builder.pay_request(request=request, amount="1")
