"""Light client: follows the membership from the genesis, and verifies signed headers.

A certificate is valid only for the heights of its own epoch, so former voters cannot sign new
blocks and new voters cannot sign old ones. In a disaster recovery, the governors of the genesis
sign in place of the voters.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from .. import types as t
from ..codec import to_bytes
from ..ids import chain_id, digest
from . import _ed25519
from ._merkle import require
from ._rows import ZERO, check_version, header_hash

#: The genesis versions that this SDK reads, and the protocol version at which each starts.
STARTING_PROTOCOLS: dict[int, int] = {8: 1, 9: 2}
#: The voter number of the first governor's first key.
_GOVERNOR_KEY_FIRST = 0x8000


@dataclass(frozen=True)
class VerifiedHeader:
    """A header that a quorum of its epoch has signed."""

    height: int
    time_ms: int
    #: The header's hash, which can serve as a `TrustedHeader` later.
    header: t.Hash
    epoch: int
    signed_by: tuple[str, ...]
    #: The number of executors among the signers: 0 if they are governors, in a disaster recovery.
    executors: int
    #: The number of voters in the epoch.
    voters: int

    @property
    def signed(self) -> t.Quorum:
        return t.Quorum(signers=len(self.signed_by), executors=self.executors)


def meets(found: t.Quorum, needed: t.Quorum) -> bool:
    return found.signers >= needed.signers and found.executors >= needed.executors


def _count(members: Sequence[t.Member]) -> t.Quorum:
    executors = sum(member.certificate.kind == "executor" for member in members)
    return t.Quorum(signers=len(members), executors=executors)


def _default_floor(finality: t.FinalityMode, size: t.Quorum) -> t.Quorum:
    if finality == "majority":
        return t.Quorum(signers=size.signers // 2 + 1, executors=2 if size.executors >= 3 else 1)
    executors = 2 * size.executors // 3 + 1
    return t.Quorum(signers=executors, executors=executors)


def _quorum(membership: t.Membership, voters: int) -> t.Quorum:
    least, floor = t.Quorum(signers=voters // 2 + 1, executors=1), membership.rules.floor
    if membership.rules.finality == "byzantine":
        established = [it for it in membership.members if it.status not in ("standby", "removed")]
        least = _default_floor("byzantine", _count(established))
    return t.Quorum(
        signers=max(least.signers, floor.signers), executors=max(least.executors, floor.executors)
    )


def _founder(voter: t.Voter, protocol: int) -> t.Member:
    endpoint = voter.endpoint or t.VoterEndpoint(key=bytes(32), address="", api="")
    certificate = t.NodeCertificate(
        name=voter.name,
        kind=voter.kind,
        vote_key=voter.key,
        transport_key=endpoint.key,
        address=endpoint.address,
        api=endpoint.api,
        attestor=endpoint.attestor,
    )
    return t.Member(
        certificate=certificate, status="voting", since_epoch=0, reason="", protocol=protocol
    )


def _first_membership(genesis: t.Genesis) -> t.Membership:
    """Returns epoch 0, after checking the parts of the genesis on which certificates depend."""
    keys = [voter.key for voter in genesis.voters]
    is_supported = genesis.version in STARTING_PROTOCOLS
    require(is_supported, "genesis", "the ledger was created by another build of Kanjo")
    are_valid = len(set(keys)) == len(keys) and all(map(_ed25519.is_key, keys))
    require(are_valid, "genesis", "the keys of the voters must be valid and distinct")
    protocol = STARTING_PROTOCOLS[genesis.version]
    members = tuple(_founder(voter, protocol) for voter in genesis.voters)
    finality = genesis.cluster.finality
    default = _default_floor(finality, _count(members))
    floor = genesis.cluster.floor or default
    base = floor if meets(floor, default) else None
    is_permitted = 1 <= floor.executors <= floor.signers and (finality == "majority" or bool(base))
    require(is_permitted and meets(_count(members), floor), "genesis", "the floor is invalid")
    return t.Membership(
        epoch=0,
        links=t.Links(version=0, previous=ZERO, transaction=ZERO),
        height=0,
        members=members,
        measurements=genesis.cluster.measurements,
        rules=t.QuorumRules(finality=finality, floor=floor, base=base),
        protocol=protocol,
        upgrade=None,
    )


def _check_order(votes: Sequence[t.Vote]) -> None:
    numbers = [vote.voter for vote in votes]
    require(numbers == sorted(set(numbers)), "vote_order", "votes must be distinct and sorted")


def _check_governors(
    genesis: t.Genesis, message: bytes, votes: Sequence[t.Vote]
) -> tuple[str, ...]:
    """Verifies the votes of a recovery certificate, and returns the governors who signed."""
    accesses = {user.name: user.access for user in genesis.users}
    thresholds: dict[str, int] = {}
    keys: list[tuple[str, t.PublicKey]] = []
    for name in genesis.cluster.governors:
        require(name in accesses, "genesis", "a governor is not a user of the genesis")
        match accesses[name]:
            case t.AccessShared(threshold=threshold, keys=shared):
                thresholds[name] = threshold
                keys += [(name, key) for key in shared]
            case t.AccessSingle(value=key):
                thresholds[name] = 1
                keys.append((name, key))
    _check_order(votes)
    usable = {
        number: (name, bytes.fromhex(key.removeprefix("ed25519:")))
        for number, (name, key) in enumerate(keys, _GOVERNOR_KEY_FIRST)
        if key.startswith("ed25519:")
    }
    for vote in votes:
        require(vote.voter in usable, "unknown_governor", f"{vote.voter} is not a governor's key")
        name, public = usable[vote.voter]
        is_valid = vote.answer == ZERO and _ed25519.verify(public, message, vote.signature)
        require(is_valid, "bad_vote", f"the signature of {name} is invalid")
    owners = [usable[vote.voter][0] for vote in votes]
    names = tuple(name for name, least in thresholds.items() if owners.count(name) >= least)
    needed = max(genesis.cluster.threshold, 1)
    require(len(names) >= needed, "not_enough_governors", f"{needed} governors must sign")
    return names


class LightClient:
    """The memberships that are proven so far, by epoch."""

    def __init__(self, genesis: t.Genesis) -> None:
        self.chain = chain_id(genesis)
        self._genesis = genesis
        self.memberships = [_first_membership(genesis)]
        #: Item n is the header with which epoch n certified epoch n + 1.
        self.links: list[VerifiedHeader] = []

    def advance(self, proof: t.MembershipProof) -> None:
        """Adds the membership of the next epoch."""
        at, proven, last = self.check(proof.at), proof.membership, self.memberships[-1]
        check_version(proven, proof)
        if proven.epoch <= last.epoch and self.memberships[proven.epoch] == proven:
            return
        is_next = (proven.epoch, at.epoch) == (last.epoch + 1, last.epoch)
        require(is_next, "not_next_epoch", f"expected the membership of epoch {last.epoch + 1}")
        require(proven.height == at.height, "value_mismatch", "the membership has another height")
        kept = [member.certificate for member in proven.members[: len(last.members)]]
        require(
            proven.rules.finality == last.rules.finality
            and kept == [member.certificate for member in last.members],
            "broken_succession",
            f"epoch {proven.epoch} changes the finality mode or the certificate of a member",
        )
        self.memberships.append(proven)
        self.links.append(at)

    def check(self, signed: t.SignedHeader) -> VerifiedHeader:
        """Verifies that a quorum of the right epoch signed the header."""
        header, epoch, votes = signed.header, signed.certificate.epoch, signed.certificate.votes
        require(header.version == 1, "header_version", "the header's version is not supported")
        require(header.chain == self.chain, "wrong_chain", "the header is from another ledger")
        require(epoch < len(self.memberships), "unknown_epoch", f"epoch {epoch} is not proven")
        membership, *successor = self.memberships[epoch : epoch + 2]
        require(
            (epoch == 0 or header.height > membership.height)
            and all(header.height <= it.height for it in successor),
            "wrong_epoch",
            f"epoch {epoch} cannot certify height {header.height}",
        )
        hash_ = header_hash(header)
        subject = to_bytes(epoch, "u64") + to_bytes(header.height, "u64") + bytes.fromhex(hash_)
        if votes and votes[0].voter >= _GOVERNOR_KEY_FIRST:
            names = _check_governors(self._genesis, digest("kanjo/recovery/1", subject), votes)
            count = len(self._genesis.cluster.governors)
            return VerifiedHeader(header.height, header.time_ms, hash_, epoch, names, 0, count)
        voters = {n: it for n, it in enumerate(membership.members) if it.status == "voting"}
        quorum = _quorum(membership, len(voters))
        require(len(votes) >= quorum.signers, "not_enough_votes", f"{quorum.signers} are needed")
        _check_order(votes)
        for vote in votes:
            require(vote.voter in voters, "unknown_voter", f"member {vote.voter} is not a voter")
            key = voters[vote.voter].certificate.vote_key
            message = digest("kanjo/vote/1", subject, bytes.fromhex(vote.answer))
            is_valid = _ed25519.verify(key, message, vote.signature)
            require(is_valid, "bad_vote", f"the signature of voter {vote.voter} is invalid")
        signers = [voters[vote.voter] for vote in votes]
        executors = _count(signers).executors
        is_enough = executors >= quorum.executors
        require(is_enough, "not_enough_executors", f"{quorum.executors} must sign")
        names = tuple(member.certificate.name for member in signers)
        return VerifiedHeader(
            header.height, header.time_ms, hash_, epoch, names, executors, len(voters)
        )
