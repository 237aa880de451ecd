"""Statement proofs: a chain of wallet states, each of which commits to its postings.

The comments number the steps of "Checking a statement" in `spec/format-proofs.md`.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import Literal

from .. import types as t
from ..codec import to_bytes
from ..ids import digest
from ._merkle import require
from ._rows import record_hash, row_of, state_key

_AMOUNT_MAX = 2**128 - 1


@dataclass(frozen=True)
class Accounts:
    """The two accounts of a wallet in one token, in smallest units."""

    #: The balance less the overdraft, without the reserved funds.
    balance_minor: int = 0
    reserved_minor: int = 0

    @property
    def booked_minor(self) -> int:
        """The booked balance, which includes the reserved funds."""
        return self.balance_minor + self.reserved_minor


@dataclass(frozen=True)
class ProvenEntry:
    """The side of a posting that changes one of the wallet's accounts."""

    transaction_id: t.TransactionId
    height: int
    time_ms: int
    #: The posting's number in its transaction.
    number: int
    posting: t.Posting
    account: Literal["balance", "reserved"]
    direction: t.Side
    #: The wallet's accounts after this entry.
    after: Accounts

    @property
    def is_booked(self) -> bool:
        """Whether the posting does more than set money aside or release it, within one wallet."""
        match self.posting.from_, self.posting.to:
            case t.AccountBalance(value=payer), t.AccountReserved(value=payee):
                return payer != payee
            case t.AccountReserved(value=payer), t.AccountBalance(value=payee):
                return payer != payee
        return True


@dataclass(frozen=True)
class ProvenStatement:
    """All entries of a wallet in a token with `from_ms <= time_ms < to_ms`, or a page of them."""

    wallet: t.WalletId
    token: t.TokenId
    from_ms: int
    to_ms: int
    #: The last version of the previous page; `None` if this starts the statement.
    after: int | None
    #: The `after` of the next page; `None` if this ends the statement.
    next: int | None
    #: Whether the period is over, so that no entry can be added.
    is_final: bool
    opening: Accounts
    closing: Accounts
    entries: tuple[ProvenEntry, ...]


def _accounts(state: t.WalletStateRecord) -> Accounts:
    extra = state.extra
    return (
        Accounts(state.balance_minor - extra.overdraft_minor, extra.reserved_minor)
        if extra
        else Accounts(state.balance_minor)
    )


def _check_chain(proof: t.StatementProof) -> None:
    """Steps 3 to 5."""
    anchor, versions = proof.anchor, proof.versions
    if isinstance(anchor, t.AbsenceProof):
        anchored, row = None, (anchor.table, anchor.key)
    else:
        anchored = anchor.row.record if isinstance(anchor, t.StateProof) else anchor.record
        row = row_of(anchored)
    is_own = row == ("wallet_states", state_key(proof.wallet, proof.token))
    require(is_own, "wrong_record", "the anchor is not about the statement's wallet and token")
    require(
        (versions[-1].state if versions else None) == anchored
        and all(record_hash(a.state) == b.state.previous for a, b in pairwise(versions)),
        "broken_list",
        "the versions are not a chain that ends with the anchor",
    )
    for version in versions:
        is_own = digest("kanjo/journal/1", to_bytes(version.journal)).hex() == version.state.journal
        require(is_own, "journal_mismatch", f"version {version.state.version} has other postings")


def _base(proof: t.StatementProof) -> t.StatementVersion | None:
    """Step 6: returns the version that gives the opening balances, if there is one."""
    first = proof.versions[0] if proof.versions else None
    if proof.after is not None:
        is_next = first is not None and first.state.version == proof.after
        require(is_next, "truncated_range", "the page does not follow the previous one")
        return first
    if first is None or first.journal.time_ms < proof.from_ms:
        return first
    require(first.state.version == 1, "truncated_range", "the start of the statement is missing")
    return None


def _entries(page: Sequence[t.StatementVersion], accounts: Accounts) -> list[ProvenEntry]:
    """Step 9: applies the postings to the opening balances."""
    entries = []
    for version in page:
        state, journal = version.state, version.journal
        mismatch = "journal_mismatch", f"the postings do not lead to version {state.version}"
        for numbered in journal.postings:
            posting = numbered.posting
            for account, change in (
                (posting.from_, -posting.amount_minor),
                (posting.to, posting.amount_minor),
            ):
                if not isinstance(account, t.AccountBalance | t.AccountReserved):
                    continue
                if (account.value, posting.token) != (state.wallet, state.token):
                    continue
                is_reserved = isinstance(account, t.AccountReserved)
                accounts = Accounts(
                    accounts.balance_minor + (0 if is_reserved else change),
                    accounts.reserved_minor + (change if is_reserved else 0),
                )
                is_in_range = (
                    0 <= accounts.reserved_minor <= _AMOUNT_MAX >= abs(accounts.balance_minor)
                )
                require(is_in_range, *mismatch)
                entries.append(
                    ProvenEntry(
                        transaction_id=journal.transaction,
                        height=journal.height,
                        time_ms=journal.time_ms,
                        number=numbered.number,
                        posting=posting,
                        account="reserved" if is_reserved else "balance",
                        direction="debit" if change < 0 else "credit",
                        after=accounts,
                    )
                )
        require(accounts == _accounts(state), *mismatch)
    return entries


def check_statement(proof: t.StatementProof) -> ProvenStatement:
    """Verifies a statement whose anchor is verified."""
    from_ms, to_ms = proof.from_ms, proof.to_ms
    require(from_ms < to_ms, "invalid_range", "the statement's range must end after it starts")
    _check_chain(proof)
    base = _base(proof)
    page = proof.versions[1:] if base else proof.versions
    # Step 7.
    is_bounded = bool(page) and page[-1].journal.time_ms >= to_ms
    page = page[:-1] if is_bounded else page
    require(
        (base is None or base.journal.time_ms < to_ms)
        and all(from_ms <= version.journal.time_ms < to_ms for version in page),
        "outside_range",
        "a version is outside the statement's range",
    )
    # Step 8.
    is_continued = not is_bounded and isinstance(proof.anchor, t.VersionProof)
    require(bool(page) or not is_continued, "truncated_range", "the statement's end is missing")
    opening = _accounts(base.state) if base else Accounts()
    entries = _entries(page, opening)
    return ProvenStatement(
        wallet=proof.wallet,
        token=proof.token,
        from_ms=from_ms,
        to_ms=to_ms,
        after=proof.after,
        next=page[-1].state.version if is_continued else None,
        is_final=not is_continued and proof.anchor.at.header.time_ms >= to_ms,
        opening=opening,
        closing=entries[-1].after if entries else opening,
        entries=tuple(entries),
    )
