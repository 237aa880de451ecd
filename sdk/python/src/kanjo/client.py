"""The client: its settings, its accounts and the submission of transactions."""

from __future__ import annotations

import asyncio
import json
import ssl
from collections.abc import Iterator, Sequence
from concurrent import futures
from contextlib import contextmanager, suppress
from dataclasses import replace
from os import PathLike
from pathlib import Path

from . import codec, ids
from . import types as t
from ._prover import Prover
from ._submitter import Submission, Submitter
from ._transport import Transport, decode
from .account import Account
from .errors import FailedError, InvalidArgumentError, KanjoError, Revert, UnsupportedGenesisError
from .keys import Signer
from .proof._light_client import STARTING_PROTOCOLS
from .transaction import Receipt, Transaction, has_results

_BATCH_MAX = 65_536
# A worker ends a submission at its deadline; the caller waits this much longer for its verdict.
_VERDICT_GRACE_S = 1.0

# The results of a transaction whose order was paid before.
_DUPLICATES = {"external_id_taken", "already_captured", "payment_request_paid"}


def _check_version(version: int) -> None:
    if version not in STARTING_PROTOCOLS:
        raise UnsupportedGenesisError(version, list(STARTING_PROTOCOLS))


def _supported(genesis: bytes) -> bytes:
    """Checks the version before the text is parsed, which may fail for another build's genesis."""
    with suppress(ValueError, RecursionError):  # The parser reports these.
        match json.loads(genesis):
            case {"version": int(version)}:
                _check_version(version)
    return genesis


def read_genesis(path: str | PathLike[str]) -> t.Genesis:
    """Reads a genesis file. Raises `UnsupportedGenesisError` if it has another version."""
    return codec.parse(t.Genesis, _supported(Path(path).read_bytes()))


@contextmanager
def _reporting_doubt(submission: Submission) -> Iterator[None]:
    """Makes every way out of the wait for a submission say whether money may have moved."""
    try:
        yield
    except KanjoError:
        raise
    except TimeoutError, futures.TimeoutError:
        raise submission.abandon("timed out") from None
    except BaseException as interruption:
        raise interruption from submission.abandon("interrupted")


class Kanjo(Prover):
    """A client of one ledger. It is thread-safe; share one in a process.

    Args:
        nodes: The URLs of nodes or gateways. The client moves to the next when one fails.
        genesis: The genesis or the path of its file, from which all proofs are verified. Without
            it, the client fetches the genesis and so trusts the first node that answers.
        api_key: Sent only over TLS, or to a loopback address.
        tls: The TLS settings, for a private CA or a client certificate.
        trust: The minimum signers and the trusted header for all proofs.
        max_proof_age_s: Rejects proofs of the current state whose block is older.
        timeout_s: The time for a read, with all its attempts.
        submit_timeout_s: The time for a submission, with all its attempts.
        valid_for_s: The validity of a signed transaction, at most half the replay window.
        max_batch: The number of concurrent transactions that may share a request.

    Raises:
        UnsupportedGenesisError: The ledger was created by a build with other formats.
    """

    def __init__(
        self,
        nodes: str | Sequence[str],
        *,
        genesis: t.Genesis | str | PathLike[str] | None = None,
        api_key: str | None = None,
        tls: ssl.SSLContext | None = None,
        trust: t.TrustPolicy | None = None,
        max_proof_age_s: float | None = None,
        timeout_s: float = 30,
        submit_timeout_s: float = 60,
        valid_for_s: float = 120,
        max_batch: int = 1_000,
    ) -> None:
        if not all(0 < it < 1e9 for it in (timeout_s, submit_timeout_s, valid_for_s)):
            raise InvalidArgumentError("durations must be positive and finite")
        if not 1 <= max_batch <= _BATCH_MAX:
            raise InvalidArgumentError(f"max_batch must be 1 to {_BATCH_MAX}")
        urls = [url.strip() for url in nodes.split(",")] if isinstance(nodes, str) else nodes
        self._transport = Transport(urls, api_key, tls, timeout_s)
        self._submitter = Submitter(self._transport, submit_timeout_s, max_batch)
        self._wait_s = submit_timeout_s + _VERDICT_GRACE_S
        if genesis is None:
            genesis = decode(t.Genesis, _supported(self._transport.get("/v1/genesis")))
        elif isinstance(genesis, t.Genesis):
            _check_version(genesis.version)
        else:
            genesis = read_genesis(genesis)
        super().__init__(genesis, trust or t.TrustPolicy(), max_proof_age_s)
        self.chain = ids.chain_id(genesis)
        self.valid_for_ms = min(int(valid_for_s * 1000), genesis.rules.replay_window_ms // 2)

    def __enter__(self) -> Kanjo:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Ends subscriptions and retries, and closes the connections. It does not wait."""
        self._transport.close()

    def account(
        self,
        *signers: Signer,
        user: t.UserId | None = None,
        access: t.Access | None = None,
        wallet: t.WalletId | None = None,
    ) -> Account:
        """Returns the account for which `signers` sign, without asking the ledger.

        Pass `access` for an m-of-n user, and `user` if its keys have changed since it was created.
        `wallet` is the one that pays by default; otherwise that is the user's wallet number 0.
        """
        return Account(self, signers, user, access, wallet)

    def submit(self, transaction: Transaction) -> Receipt:
        """Submits a transaction, retrying on any node, and returns when it is final.

        Raises `FailedError`, `RefusedError` or `UnreachableError` if it moved no money, and
        `OutcomeUnknownError` if it may have. If another exception interrupts the wait, such as
        `KeyboardInterrupt`, its `__cause__` is the one of these errors that applies.
        """
        submission = self._submitter.submission(transaction)
        with _reporting_doubt(submission):
            self._submitter.enqueue(submission)
            return self._wait(submission)

    async def submit_async(self, transaction: Transaction) -> Receipt:
        """Works like `submit` without blocking the event loop. Cancellation is an interruption."""
        submission = self._submitter.submission(transaction)
        with _reporting_doubt(submission):
            self._submitter.enqueue(submission)
            outcome = asyncio.wait_for(asyncio.wrap_future(submission.future), self._wait_s)
            try:
                receipt = await outcome
                if not has_results(transaction):
                    return receipt
            except FailedError as error:
                if error.code != "reverted" and error.code not in _DUPLICATES:
                    raise
            # The rest reads from a node, which blocks.
            return await asyncio.to_thread(self._wait, submission)

    def _wait(self, submission: Submission) -> Receipt:
        try:
            receipt = submission.future.result(self._wait_s)
        except FailedError as error:
            raise self._explained(error) from None
        return self._with_results(receipt) if has_results(submission.transaction) else receipt

    def _explained(self, error: FailedError) -> FailedError:
        """Adds why a contract reverted, or the original of a duplicate, if a node can be asked."""
        receipt, operation = error.receipt, error.failed_operation
        if error.code == "reverted" and (calls := self._with_results(receipt).calls):
            revert = Revert(calls[0].output)
            detail = repr(revert.reason) if revert.reason else error.detail
            return FailedError(error.code, detail, receipt, operation, revert)
        if error.code in _DUPLICATES:
            with suppress(KanjoError):
                if original := self.transaction(receipt.id).duplicate_of:
                    detail = f"this is a duplicate of {original}, which stands"
                    return FailedError(error.code, detail, receipt, operation, None, original)
        return error

    def _with_results(self, receipt: Receipt) -> Receipt:
        """Adds the calls and transfers. A failure to read them never changes the outcome."""
        try:
            rows = self.transaction(receipt.id).rows
        except KanjoError:
            return receipt
        calls = (call for it in rows if isinstance(it, t.EvmReceiptRecord) for call in it.calls)
        transfers = (it for it in rows if isinstance(it, t.BridgeTransferRecord))
        return replace(receipt, calls=tuple(calls), transfers=tuple(transfers))
