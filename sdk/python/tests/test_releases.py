"""The proofs that each release has written, which must verify for ever."""

import json
from pathlib import Path

from kanjo import codec, verify_proof
from kanjo import types as t

FIXTURES = Path(__file__).parents[3] / "testing/fixtures"


def test_the_proofs_of_every_release_verify() -> None:
    files = sorted(FIXTURES.glob("*/proofs/*/*.proof"))
    assert files
    for file in files:
        genesis = json.loads(file.with_name("genesis.json").read_bytes())
        verify_proof(file.read_bytes(), codec.from_json(t.Genesis, genesis))
