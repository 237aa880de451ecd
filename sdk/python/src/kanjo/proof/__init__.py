"""Verifies proofs from the genesis file, without a node (`spec/format-proofs.md`)."""

from dataclasses import dataclass

from .. import codec
from .. import types as t
from ..errors import InvalidArgumentError, ProofError
from ..ids import chain_id
from ._checks import Fact, check, headers_of
from ._light_client import LightClient, VerifiedHeader
from ._merkle import require
from ._statement import Accounts, ProvenEntry, ProvenStatement
from ._subject import answers
from ._trust import TrustReport, check_age, check_links

__all__ = [
    "Accounts",
    "Fact",
    "ProvenEntry",
    "ProvenStatement",
    "TrustReport",
    "VerifiedHeader",
    "VerifiedProof",
    "headers_of",
    "parse_proof",
    "verify_proof",
]

_FILE_VERSION = 2
_FILE_BYTES_MAX = 64 << 20


@dataclass(frozen=True)
class VerifiedProof:
    """A proof that has passed all checks and the trust policy. It says nothing of later blocks."""

    at: VerifiedHeader
    trust: TrustReport
    fact: Fact


def parse_proof(text: str | bytes) -> t.ProofFile:
    """Parses a proof file, without verifying it. Raises `ProofError` with the code `decode`."""
    require(len(text) <= _FILE_BYTES_MAX, "decode", "a proof file has at most 64 MiB")
    try:
        return codec.parse(t.ProofFile, text)
    except InvalidArgumentError as error:
        raise ProofError("decode", error.detail) from None


def verify_proof(
    file: str | bytes | t.ProofFile, genesis: t.Genesis, policy: t.TrustPolicy | None = None
) -> VerifiedProof:
    """Verifies a proof file, given as its JSON text or parsed. Raises `ProofError` if it fails.

    Set `policy.subject` to what you asked for. Without it, any true statement passes.
    """
    # The round trip validates the policy, and puts its ids and hashes into lower case.
    policy = codec.from_json(t.TrustPolicy, codec.to_json(policy or t.TrustPolicy()))
    # The genesis comes first: the proof of a ledger with other formats may not parse.
    client = LightClient(genesis)
    file = file if isinstance(file, t.ProofFile) else parse_proof(file)
    require(file.kanjo_proof == _FILE_VERSION, "decode", "the file's version is not supported")
    require(file.chain == chain_id(genesis), "wrong_chain", "the proof is from another ledger")
    for membership in file.memberships:
        client.advance(membership)
    at, fact = check(file.proof, client)
    trust = check_links(policy, client, headers_of(file.proof), file.history_links)
    if policy.max_age:
        check_age(policy.max_age, at.time_ms)
    if policy.subject:
        require(answers(fact, policy.subject), "wrong_subject", f"expected {policy.subject}")
    return VerifiedProof(at, trust, fact)
