"""The trust policy: what a verifier demands of a proof beyond the ledger's own rules.

Whoever holds the keys that signed one link can invent everything after it. The minimum number of
signers therefore comes from the genesis or from the verifier, never from the proof.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import pairwise

from .. import types as t
from ..errors import ProofError
from ._light_client import LightClient, VerifiedHeader, meets
from ._merkle import require, root_from_path
from ._rows import header_hash, record_hash

_CLOCK_SKEW_MAX_MS = 300_000


@dataclass(frozen=True)
class TrustReport:
    """How strong the certificates are that a proof depends on, from the genesis on."""

    finality: t.FinalityMode
    #: What the policy required of each link.
    required: t.Quorum
    #: The link with the fewest signers.
    weakest_link: VerifiedHeader
    fewest_executors: VerifiedHeader
    #: The epoch and the value of the lowest floor that governors have lowered the quorum to.
    lowered_floor: tuple[int, t.Quorum] | None
    #: The highest link that governors signed in a disaster recovery. Blocks that were final before
    #: it may be missing from this history.
    recovery: VerifiedHeader | None
    trusted_height: int | None


def check_links(
    policy: t.TrustPolicy,
    client: LightClient,
    signed: Sequence[t.SignedHeader],
    history: Sequence[t.HistoryLink],
) -> TrustReport:
    """Applies `trusted_header`, `min_signers` and `min_executors` to the headers of a proof."""
    epoch, rules = max(it.certificate.epoch for it in signed), client.memberships[0].rules
    links = client.links[:epoch] + [client.check(it) for it in signed]
    trusted = None
    if policy.trusted_header:
        trusted = _check_pin(policy.trusted_header, client, [it.header for it in signed], history)
    signers = rules.floor.signers if policy.min_signers is None else policy.min_signers
    executors = policy.min_executors
    executors = min(rules.floor.executors, signers) if executors is None else executors
    required = t.Quorum(signers=signers, executors=executors)
    # Every quorum of voters has an executor, so a link without one is the governors'.
    recoveries = [link for link in links if link.executors == 0]
    of_governors = t.Quorum(signers=signers, executors=0)
    for link in links:
        is_strong = meets(link.signed, required if link.executors else of_governors)
        require(
            (trusted is not None and link.height <= trusted) or is_strong,
            "weak_link",
            f"height {link.height} has {link.signed}, and the policy requires {required}",
        )
    lowered = [
        (later.epoch, later.rules.floor)
        for earlier, later in pairwise(client.memberships[: epoch + 1])
        if not meets(later.rules.floor, earlier.rules.floor)
    ]
    return TrustReport(
        finality=rules.finality,
        required=required,
        weakest_link=min(links, key=lambda link: (len(link.signed_by), link.executors)),
        fewest_executors=min(links, key=lambda link: link.executors),
        lowered_floor=min(lowered, key=lambda it: (it[1].signers, it[1].executors), default=None),
        recovery=max(recoveries, key=lambda link: link.height, default=None),
        trusted_height=trusted,
    )


def check_age(limit: t.MaxAge, time_ms: int) -> None:
    age_ms = limit.now_ms - time_ms
    require(age_ms <= limit.age_ms, "too_old", f"the header is {age_ms} ms old")
    require(-age_ms <= _CLOCK_SKEW_MAX_MS, "in_the_future", f"the header is {-age_ms} ms ahead")


def _check_pin(
    pin: t.TrustedHeader,
    client: LightClient,
    headers: list[t.Header],
    history: Sequence[t.HistoryLink],
) -> int:
    """Verifies that the headers share a history with the trusted one, and returns its height."""
    known = headers + [header for link in history for header in (link.earlier, link.later)]
    trusted = next((header for header in known if header_hash(header) == pin.hash), None)
    if trusted is None:
        has_rival = any(header.height == pin.height for header in known)
        require(
            not has_rival, "other_history", "the proof has another header at the trusted height"
        )
        raise ProofError("not_linked", "the proof has no link to the trusted header")
    require(
        trusted.chain == client.chain, "wrong_chain", "the trusted header is from another ledger"
    )
    require(pin.height in (None, trusted.height), "value_mismatch", "the trusted height differs")
    for header in headers:
        if header.height > trusted.height:
            _check_ancestry(trusted, header, history)
            # Former voters can put any header into an invented history, so ancestry is not enough.
            voters = [it for it in client.memberships if it.height <= trusted.height][-1]
            is_same = record_hash(voters) == trusted.membership_hash
            require(is_same, "other_voters", "the trusted header names other voters")
        elif header != trusted:
            _check_ancestry(header, trusted, history)
    return trusted.height


def _check_ancestry(earlier: t.Header, later: t.Header, history: Sequence[t.HistoryLink]) -> None:
    fork = "other_history", f"the histories differ at height {earlier.height}"
    require(earlier.height != later.height, *fork)
    heights = earlier.height, later.height
    paths = [it.path for it in history if (it.earlier.height, it.later.height) == heights]
    require(bool(paths), "not_linked", f"the proof has no link between the heights {heights}")
    require(root_from_path(header_hash(earlier), *heights, paths[0]) == later.history_root, *fork)
