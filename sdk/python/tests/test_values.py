"""Amounts, ids, keys, webhooks and errors, without a node."""

import base64
import json
import pickle
from datetime import UTC, datetime, timedelta
from decimal import Decimal, localcontext
from typing import Any

import pytest
from standardwebhooks import Webhook

from kanjo import (
    InvalidArgumentError,
    Kanjo,
    Key,
    RefusedError,
    Token,
    WebhookError,
    codec,
    verify_webhook,
)
from kanjo import types as t
from kanjo.ids import wallet_of_address

EURO = Token(3, "EUR", 2)
WALLET = "kjw1lml0alh7lml0alh7lml0alh7lceewzk9"
USER = "kju1qyqszqgpqyqszqgpqyqszqgpqyejq29j"


@pytest.mark.parametrize("decimals", [0, 2, 30])
def test_amounts_are_exact_whatever_the_decimal_context(decimals: int) -> None:
    token = Token(1, "X", decimals)
    with localcontext() as context:
        context.prec = 2
        for units in 0, 1, 10, 1250, 10**30, 2**128 - 1:
            assert token.to_units(token.from_units(units)) == units
            assert token.to_units(f"{token.from_units(units):f}") == units
    assert str(EURO.from_units(-5)) == "-0.05"
    assert EURO.to_units("12.5000") == EURO.to_units(Decimal("0.125E2")) == 1250


@pytest.mark.parametrize(
    "amount",
    [12.5, 12, True, None, "", "1e2", "-1", " 1", "1_0", "1.", "\u0661", "0.001", str(2**128)]
    + [Decimal(text) for text in ("NaN", "Infinity", "-1", "1E999999999", "1E-999999999")],
)
def test_an_inexact_or_ambiguous_amount_is_refused(amount: Any) -> None:
    with pytest.raises(InvalidArgumentError):
        EURO.to_units(amount)


def test_a_mistyped_id_is_refused() -> None:
    assert codec.from_json("WalletId", WALLET.upper()) == WALLET
    for text in (
        WALLET[:-1] + "q",
        WALLET.title(),
        USER,
        WALLET + "q",
        "",
        WALLET.upper().replace("K", "\u212a"),
    ):
        with pytest.raises(InvalidArgumentError):
            codec.to_bytes(text, "WalletId")


def test_an_invalid_field_is_named() -> None:
    transfer = {"type": "transfer", "token": 1, "from": WALLET, "to": WALLET, "amount_minor": "1"}
    for change, named in (
        ({"token": True}, "token"),
        ({"memo": ""}, "memo"),
        ({"amount_minor": 2**53}, "amount_minor"),
    ):
        with pytest.raises(InvalidArgumentError, match=named):
            codec.from_json("Operation", transfer | change)


def test_a_key_does_not_print_its_secret() -> None:
    key = Key.generate()
    assert Key(key.seed()).public_key == key.public_key
    assert repr(key) == f"Key({key.public_key})"


def test_an_error_survives_pickling() -> None:
    error = RefusedError("expired", "too late", "valid_until_ms", "00")
    copy = pickle.loads(pickle.dumps(error))
    assert (type(copy), str(copy), vars(copy)) == (RefusedError, str(error), vars(error))


@pytest.mark.parametrize(
    "node", ["http://ledger.example", "http://127.0.0.1.example", "http://10.0.0.1"]
)
def test_an_api_key_is_never_sent_unencrypted(node: str) -> None:
    with pytest.raises(InvalidArgumentError, match="unencrypted"):
        Kanjo(["https://ledger.example", node], api_key="kanjo_sk_secret")


def test_only_a_recent_authentic_webhook_passes() -> None:
    secret, other = ("whsec_" + base64.b64encode(bytes([n] * 32)).decode() for n in (1, 2))
    event = t.Event(
        id="7-0-0",
        type="transaction.succeeded",
        transaction_id="ab" * 32,
        height=7,
        time_ms=1,
        author=USER,
        result="ok",
        entries=(),
        continued=False,
    )
    body = json.dumps({"type": event.type, "timestamp": "", "data": codec.to_json(event)}).encode()

    def headers(key: str, age_minutes: int) -> dict[str, str]:
        time = datetime.now(UTC) - timedelta(minutes=age_minutes)
        signature = Webhook(key).sign(event.id, time, body)
        seconds = str(int(time.timestamp()))
        return {
            "Webhook-Id": event.id,
            "Webhook-Timestamp": seconds,
            "Webhook-Signature": signature,
        }

    assert verify_webhook(secret + "\n", headers(secret, 0), body) == event
    for key in (secret, other):
        assert verify_webhook(f"{secret}\n{other}\n", headers(key, 0), body) == event
    with pytest.raises(InvalidArgumentError):
        verify_webhook("\n", headers(secret, 0), body)
    for sent, content in (
        (headers(other, 0), body),
        (headers(secret, 6), body),
        (headers(secret, 0), body + b" "),
        ({}, body),
    ):
        with pytest.raises(WebhookError):
            verify_webhook(secret, sent, content)


def test_an_address_in_mixed_case_must_have_its_checksum() -> None:
    chain, digits = "00" * 32, "5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed"  # From EIP-55.
    spellings = digits, digits.lower(), digits.upper()
    assert len({wallet_of_address(chain, f"0x{it}") for it in spellings}) == 1
    for right, wrong in ("5aA", "5AA"), ("Aed", "aed"), ("605", "606"):
        with pytest.raises(InvalidArgumentError, match="EIP-55"):
            wallet_of_address(chain, f"0x{digits.replace(right, wrong)}")


def test_only_days_that_exist_are_dates() -> None:
    assert codec.from_bytes("Date", (20240229).to_bytes(4, "little")) == "2024-02-29"
    for text in "2023-02-29", "1899-12-31", "9999-01-01", "20240229", str(datetime(2024, 2, 29)):
        with pytest.raises(InvalidArgumentError):
            codec.to_bytes(text, "Date")
    for number in 0, 20230229, 20241301, 2024021, 202402011, 2**32 - 1:
        with pytest.raises(InvalidArgumentError):
            codec.from_bytes("Date", number.to_bytes(4, "little"))
