"""Contracts and bridges against a real node."""

import asyncio
import json
import secrets
from collections.abc import Callable

import pytest
from conftest import Ledger, Proxy, Request, Response

from kanjo import ApiError, FailedError, Key, Revert, RevertedError, codec, ids
from kanjo import types as t

#: A contract that stores its input in slot 0.
CODE = bytes.fromhex("645f355f55005f526005601bf3")


def transfer(to: t.Address, units: int) -> bytes:
    return bytes.fromhex(f"a9059cbb{to[2:]:0>64}{units:064x}")


def test_a_contract_is_deployed_called_and_proven(ledger: Ledger, proxy: Proxy) -> None:
    kanjo, payer = ledger.kanjo, ledger.payer
    yen = ids.token_address(kanjo.token("JPY").id)
    contract = payer.deploy_contract(code=CODE).calls[0].created
    assert contract
    payer.call_contract(to=contract, input=(42).to_bytes(32, "big"))
    assert [kanjo.prove_storage(contract, slot) for slot in (0, 2**256 - 1)] == [42, 0]
    receipt = payer.call_contract(to=yen, input=transfer(contract, 5))
    (call,) = receipt.calls
    assert ids.wallet_of_address(kanjo.chain, call.from_) == payer.wallet
    assert kanjo.balance(ids.wallet_of_address(kanjo.chain, contract), "JPY").balance == 5
    balance_of = bytes.fromhex(f"70a08231{contract[2:]:0>64}")
    assert kanjo.read_contract(to=yen, input=balance_of) == call.logs[0].data

    assert kanjo.prove_evm_receipt(receipt.id).calls == receipt.calls
    proxy.faults = [lambda _: (410, b'{"code": "retired", "detail": ""}')]
    assert ledger.connect(proxy.url).kanjo.prove_evm_receipt(receipt.id).calls == receipt.calls
    assert proxy.requests[-1].path.endswith("?version=1")


def test_a_revert_has_its_data_and_reason(ledger: Ledger) -> None:
    kanjo, payer = ledger.kanjo, ledger.payer
    yen = ids.token_address(kanjo.token("JPY").id)
    data = transfer(ids.wallet_address(kanjo.account(Key.generate()).wallet), 1)
    signed = payer.transaction().call_contract(to=yen, input=data).sign()
    with pytest.raises(FailedError, match="unknown_target_wallet") as failure:
        asyncio.run(kanjo.submit_async(signed))
    with pytest.raises(RevertedError) as read:
        kanjo.read_contract(to=yen, input=data, sender=ids.wallet_address(payer.wallet))
    assert read.value.revert == failure.value.revert
    assert Revert(read.value.revert.data[:70]).reason is None


def test_only_temporary_errors_are_retried(ledger: Ledger, proxy: Proxy) -> None:
    def rpc(code: int, message: str) -> Callable[[Request], Response]:
        return lambda _: (200, json.dumps({"error": {"code": code, "message": message}}).encode())

    def unavailable(_: Request) -> Response:
        return 503, b'{"code": "block_unavailable", "detail": ""}'

    payer, yen = ledger.connect(proxy.url), ids.token_address(ledger.kanjo.token("JPY").id)
    decimals = bytes.fromhex("313ce567")
    proxy.faults = [unavailable, rpc(-32002, "behind: Retry."), rpc(-32005, "rate_limited: Wait.")]
    assert payer.kanjo.read_contract(to=yen, input=decimals) == bytes(32)
    for error in (-32002, "dropped: Gone."), (-32005, "too large"), (-32000, "forbidden: No."):
        proxy.faults = [rpc(*error)]
        with pytest.raises(ApiError, match="call_failed"):
            payer.kanjo.read_contract(to=yen, input=decimals)
    proxy.faults = [unavailable]
    assert payer.deploy_contract(code=CODE).calls


def test_an_outcome_stands_if_its_results_cannot_be_read(ledger: Ledger, proxy: Proxy) -> None:
    payer = ledger.connect(proxy.url)
    proxy.faults = [Request.forward, lambda _: (200, b"?")] * 2
    assert payer.deploy_contract(code=CODE).calls == ()
    with pytest.raises(FailedError) as failure:
        payer.call_contract(to=ids.token_address(1), input=b"")
    assert (failure.value.code, failure.value.revert) == ("reverted", None)


def test_a_transfer_over_a_bridge_is_proven_to_be_in_flight(ledger: Ledger) -> None:
    kanjo, name, to = ledger.kanjo, "b" + secrets.token_hex(8), "0x" + secrets.token_hex(20)
    bridge, token = ids.bridge_id(kanjo.chain, name), kanjo.token("JPY").id
    signers = t.BridgeSigners(addresses=[to], threshold=1)
    for operation in (
        t.BridgeOperationRegister(name=name, chain_id=1, contract=to, signers=signers),
        t.BridgeOperationAllow(bridge=bridge, token=token, limits=t.BridgeLimits(daily_minor=100)),
    ):
        ledger.operator.add(t.OperationBridge(operation=operation))
    (sent,) = ledger.payer.bridge_send(bridge=bridge, to=to, amount="7", token=token).transfers
    proven = kanjo.prove_bridge_transfer(bridge, sent.sequence)
    assert (proven.amount_minor, proven.result) == (7, None)
    with pytest.raises(ApiError, match="unknown_record"):
        kanjo.prove_bridge_transfer(bridge, 1, "inbound")


@pytest.mark.parametrize("key", ["passkey:" + "ab" * 32, "address:" + "ab" * 20])
def test_keys_that_are_not_points_decode(key: str) -> None:
    assert codec.from_bytes("PublicKey", codec.to_bytes(key, "PublicKey")) == key
