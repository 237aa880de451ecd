"""The vectors of the specification, and forgeries derived from them."""

import json
import runpy
from collections.abc import Iterator
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any

import pytest

from kanjo import InvalidArgumentError, ProofError, codec, ids, verify_assertion, verify_proof
from kanjo import types as t
from kanjo.proof import VerifiedHeader, _ed25519, _rows, _table_keys

SDK = Path(__file__).parents[1]


def vectors(name: str) -> Any:
    loaded = json.loads((SDK / f"../../spec/vectors/{name}.json").read_bytes())
    assert loaded, f"{name}.json is empty"
    return loaded


ENCODING, PROOFS = vectors("encoding"), vectors("proofs")
# These vectors are inputs of hashes that only a node computes, not values of a type.
NOT_TYPES = {"Signers", "Attribute"}
VALUES = [vector for vector in ENCODING if vector["type"] not in NOT_TYPES]


def kind_of(vector: Any) -> str:
    return {"Evidence": "ReversalEvidence"}.get(vector["type"]) or str(vector["type"])


def values_of(kind: str) -> Iterator[tuple[Any, Any]]:
    found = [vector for vector in VALUES if vector["type"] == kind]
    assert found
    return ((codec.from_json(kind, it["json"]), it.get("derived", {})) for it in found)


def verify(vector: Any, file: Any) -> Any:
    genesis = codec.from_json(t.Genesis, PROOFS["geneses"][vector["genesis"]])
    return verify_proof(json.dumps(file), genesis, codec.from_json(t.TrustPolicy, vector["policy"]))


def test_the_generated_files_are_current() -> None:
    for path, text in runpy.run_path(str(SDK / "tools/generate.py"))["generate"]().items():
        assert path.read_text(encoding="utf-8") == text, "run `cargo xtask types`"


@pytest.mark.parametrize("vector", VALUES, ids=lambda it: f"{it['type']} {it['name']}")
def test_json_and_bytes_convert_into_each_other(vector: Any) -> None:
    kind, data = kind_of(vector), bytes.fromhex(vector["bytes"])
    value = codec.from_json(kind, vector["json"])
    assert codec.to_bytes(value, kind) == data
    assert codec.from_bytes(kind, data) == value
    assert codec.to_json(value, kind) == vector["json"]
    for damaged in data[:-1], data + b"\0":
        with pytest.raises(InvalidArgumentError):
            codec.from_bytes(kind, damaged)


def test_whatever_decodes_encodes_to_the_same_bytes() -> None:
    for vector in (it for it in VALUES if it["type"] == "Operation"):
        data = bytes.fromhex(vector["bytes"])
        for at in range(min(len(data), 160)):
            changed = data[:at] + bytes([data[at] ^ 0x82]) + data[at + 1 :]
            try:
                value = codec.from_bytes("Operation", changed)
            except InvalidArgumentError:
                continue
            assert codec.to_bytes(value, "Operation") == changed


def test_ids_and_hashes_are_the_specified_ones() -> None:
    for access, derived in values_of("Access"):
        user = ids.user_id(derived["chain"], access)
        assert user == derived["user_0"]
        assert ids.user_id(derived["chain"], access, 1) == derived["user_1"]
        assert ids.wallet_id(derived["chain"], user, 7) == derived["wallet_7_of_user_0"]
    for kind in "PendingId", "BundleId", "ScheduleId", "ActionId", "ClaimId":
        for item, derived in values_of(kind):
            assert ids.item_id(item[:3], derived["transaction"], 2, 1) == item
    for genesis, derived in values_of("Genesis"):
        assert ids.chain_id(genesis) == derived["chain_id"]
    for body, derived in values_of("TransactionBody"):
        assert ids.transaction_id(body) == derived["id"]
    for header, derived in values_of("Header"):
        assert _rows.header_hash(header) == derived["hash"]


def test_row_keys_are_the_specified_ones() -> None:
    for record, derived in values_of("Record"):
        assert _rows.record_hash(record) == derived["hash"]
        if not isinstance(record, t.TransactionRecord):
            table, key = _rows.row_of(record)
            assert (str(codec.to_bytes(table, "Table")[0]), key) == (
                derived["table"],
                derived["row_key"],
            )
    for value, derived in values_of("Value"):
        bounds = _table_keys.bounds("c" + "0" * 63, t.PrimaryKeyFilterKey(value=[value]))
        assert (bounds and bounds[0]) == derived.get("row_key_in_table_3")


def test_signatures_are_accepted_exactly_as_under_zip_215() -> None:
    for vector in vectors("zip215"):
        key, digest, signature = (
            bytes.fromhex(vector[it]) for it in ("key", "digest", "signature")
        )
        assert _ed25519.verify(key, digest, signature) == vector["accept"], vector["name"]
        assert _ed25519._verify_cofactored(key, digest, signature) == vector["accept"]


def link(header: VerifiedHeader) -> Any:
    signed = asdict(header.signed)
    return {
        "epoch": header.epoch,
        "height": header.height,
        "signed": signed,
        "voters": header.voters,
    }


@pytest.mark.parametrize("vector", PROOFS["vectors"], ids=lambda it: it["name"])
def test_proofs_get_the_specified_verdict(vector: Any) -> None:
    if vector["verdict"] != "accepted":
        with pytest.raises(ProofError) as raised:
            verify(vector, vector["file"])
        assert raised.value.code == vector["verdict"]
        return
    proven = verify(vector, vector["file"])
    trust, lowered = proven.trust, proven.trust.lowered_floor
    assert json.loads(json.dumps(asdict(proven.at))) == vector["statement"]["at"]
    if fact := vector["statement"].get("fact"):
        found = proven.fact
        assert (found.next, found.is_final) == (fact["next"], fact["is_final"])
        accounts = [found.opening, *(entry.after for entry in found.entries), found.closing]
        expected = [fact["opening"], *(line["after"] for line in fact["lines"]), fact["closing"]]
        assert [
            {name: str(units) for name, units in asdict(it).items()} for it in accounts
        ] == expected
        sides = [(line["side"], line["posting"]) for line in fact["lines"]]
        assert [(it.direction, codec.to_json(it.posting)) for it in found.entries] == sides
    assert vector["statement"]["trust"] == {
        **asdict(trust),
        "weakest_link": link(trust.weakest_link),
        "fewest_executors": link(trust.fewest_executors),
        "recovery": trust.recovery and link(trust.recovery),
        "lowered_floor": lowered and {"epoch": lowered[0], "floor": asdict(lowered[1])},
    }


def mutations(value: Any) -> Iterator[Any]:
    """Yields copies of a JSON value in which one number or hash is changed."""
    if isinstance(value, dict):
        for name, member in value.items():
            yield from ({**value, name: changed} for changed in mutations(member))
    elif isinstance(value, list) and value:
        yield from ([changed, *value[1:]] for changed in mutations(value[0]))
    elif type(value) is int:
        yield value + 1
    elif isinstance(value, str) and value[-1:].isdigit():
        yield value[:-1] + str(int(value[-1]) ^ 1)


# These fields choose the question. Another value can be another true statement.
QUESTIONS = {"key", "from", "to", "tokens", "ranges", "from_ms", "to_ms", "after"}


def test_no_changed_proof_passes() -> None:
    accepted = [it for it in PROOFS["vectors"] if it["verdict"] == "accepted"]
    for vector in {it["file"]["proof"]["kind"]: it for it in reversed(accepted)}.values():
        proof = vector["file"]["proof"]
        for changed in mutations({name: proof[name] for name in proof.keys() - QUESTIONS}):
            with pytest.raises(ProofError):
                verify(vector, {**vector["file"], "proof": proof | changed})


@pytest.mark.parametrize("text", ["", "[]", '{"kanjo_proof": 2}', "[" * 100_000, b"\xff"], ids=len)
def test_what_is_not_a_proof_is_a_proof_error(text: str | bytes) -> None:
    genesis, _ = next(values_of("Genesis"))
    with pytest.raises(ProofError, match=r"^decode"):
        verify_proof(text, genesis)


def test_a_proof_of_another_genesis_version_is_not_called_malformed() -> None:
    genesis, _ = next(values_of("Genesis"))
    with pytest.raises(ProofError, match=r"^genesis"):
        verify_proof('{"kanjo_proof": 2}', replace(genesis, version=1))


@pytest.mark.parametrize("vector", vectors("passkeys"), ids=lambda vector: vector["name"])
def test_every_assertion_gets_its_verdict(vector: Any) -> None:
    signature = codec.from_json(t.KeySignature, vector["signature"])
    key = codec.from_json("PublicKey", vector["key"])
    try:
        verify_assertion(key, vector["challenge"], signature)
        verdict = "accepted"
    except ProofError as error:
        verdict = error.code
    assert verdict == vector["verdict"]
