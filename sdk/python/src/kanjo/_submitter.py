"""Submission: coalesces concurrent transactions into requests, and retries them safely.

Invariants:
- A retry resends the same bytes, which the ledger records at most once.
- Once a request may have been executed without an answer, its transactions are *in doubt*. Those
  end only with a recorded outcome, a refusal that proves that they never were recorded, or
  `OutcomeUnknownError`.
- Workers are daemon threads that end with the queue, so they never delay the host's exit.
"""

import threading
import time
from collections import deque
from concurrent.futures import Future
from dataclasses import dataclass, field

from . import types as t
from ._transport import Backoff, Transport, UnsentError, decode, is_foreign, is_node_fault
from .codec import describe
from .errors import (
    ApiError,
    FailedError,
    KanjoError,
    OutcomeUnknownError,
    RefusedError,
    UnreachableError,
)
from .transaction import Receipt, Transaction, created_items

_REQUESTS_MAX = 4
_REQUEST_BYTES_MAX = 4 << 20
_QUEUE_MAX = 100_000

# The node executed nothing, and another node may.
_UNAVAILABLE = {
    "witness",
    "no_leader",
    "no_node",
    "not_ready",
    "starting",
    "stopping",
    "storage_full",
}
# The node executed nothing, and may accept the same bytes later.
_BUSY = {"overloaded", "rate_limited", "request_timeout"}
# With the `invalid_` codes, the refusals that an earlier attempt would have received too.
_CONCLUSIVE = {"idempotency_conflict", "no_operations", "zero_amount", "same_wallet"}


@dataclass
class Submission:
    """A transaction on its way. Only one worker changes it, except that `abandon` ends it."""

    transaction: Transaction
    deadline: float
    future: Future[Receipt] = field(default_factory=Future)
    in_doubt: bool = False
    #: Why the last attempt gave no outcome.
    error: KanjoError = field(default_factory=lambda: UnreachableError("nothing was sent in time"))

    def abandon(self, reason: str) -> KanjoError:
        """Stops the retries, and returns what a caller that no longer waits can know."""
        self.deadline = 0
        if self.future.cancel():
            return UnreachableError(f"the transaction was never sent ({reason})")
        return OutcomeUnknownError(self.transaction, reason)

    def give_up(self) -> None:
        unknown = OutcomeUnknownError(self.transaction, str(self.error))
        self.future.set_exception(unknown if self.in_doubt else self.error)

    def lose(self, error: KanjoError) -> None:
        self.in_doubt, self.error = True, error

    def refuse(self, code: str, detail: str, name: str | None) -> None:
        self.error = RefusedError(code, detail, name, self.transaction.id)
        # With the field `index`, the node could not look up whether the transaction is recorded.
        if code == "already_used" or (code, name) == ("overloaded", "index"):
            self.in_doubt = True
        elif code not in _UNAVAILABLE and code not in _BUSY:
            is_conclusive = code in _CONCLUSIVE or code.startswith("invalid_")
            if is_conclusive or not self.in_doubt:
                self.future.set_exception(self.error)

    def record(self, outcome: t.SubmitOutcomeRecorded) -> None:
        body, is_own = self.transaction.signed.body, outcome.id == self.transaction.id
        if not is_own and not (outcome.replayed and body.idempotency_key):
            self.lose(ApiError(200, "invalid_response", "the outcome is of another transaction"))
            return
        # This call's own resend is not a replay to the caller.
        replayed = outcome.replayed and not (is_own and self.in_doubt)
        try:
            self.future.set_result(receipt_of(outcome, replayed, body))
        except FailedError as failure:
            self.future.set_exception(failure)


def receipt_of(
    outcome: t.SubmitOutcomeRecorded, replayed: bool, body: t.TransactionBody | None
) -> Receipt:
    """Returns the receipt of a successful transaction, and raises `FailedError` for another."""
    created = created_items(body, outcome.id) if body and outcome.result == "ok" else ()
    receipt = Receipt(outcome.id, outcome.height, outcome.position, replayed, created)
    if outcome.result != "ok":
        detail = describe("ResultCode", outcome.result)
        raise FailedError(outcome.result, detail, receipt, outcome.failed_operation)
    return receipt


class Submitter:
    """Sends at once while few requests are in flight; otherwise transactions share the next one."""

    def __init__(self, transport: Transport, timeout_s: float, batch_max: int) -> None:
        self._transport, self._timeout_s, self._batch_max = transport, timeout_s, batch_max
        self._queue: deque[Submission] = deque()
        self._workers: set[threading.Thread] = set()
        self._lock = threading.Lock()

    def submission(self, transaction: Transaction) -> Submission:
        return Submission(transaction, time.monotonic() + self._timeout_s)

    def enqueue(self, submission: Submission) -> None:
        with self._lock:
            if len(self._queue) >= _QUEUE_MAX:
                detail = "too many transactions are waiting to be sent"
                raise RefusedError("overloaded", detail, None, submission.transaction.id)
            self._queue.append(submission)
            # The threads of a parent process are not alive after a fork.
            self._workers = {worker for worker in self._workers if worker.is_alive()}
            if len(self._workers) < _REQUESTS_MAX:
                worker = threading.Thread(target=self._work, name="kanjo-submit", daemon=True)
                worker.start()
                self._workers.add(worker)

    def _work(self) -> None:
        while batch := self._next_batch():
            try:
                self._deliver(batch)
            except Exception as error:
                for submission in _unresolved(batch):
                    submission.lose(UnreachableError(repr(error)))
                    submission.give_up()

    def _next_batch(self) -> list[Submission]:
        batch: list[Submission] = []
        size = 0
        with self._lock:
            while self._queue and len(batch) < self._batch_max:
                size += len(self._queue[0].transaction.data)
                if batch and size > _REQUEST_BYTES_MAX:
                    break
                submission = self._queue.popleft()
                if submission.future.set_running_or_notify_cancel():
                    batch.append(submission)
            if not batch:
                self._workers.discard(threading.current_thread())
        return batch

    def _deliver(self, batch: list[Submission]) -> None:
        """Resolves every submission of the batch."""
        backoff, closed = Backoff(len(self._transport.urls)), self._transport.closed
        retry_at = time.monotonic()
        while True:
            for it in batch:
                is_late = time.monotonic() >= it.deadline or closed.is_set()
                if is_late or (backoff.is_hopeless and not it.in_doubt):
                    it.give_up()
            if not (batch := _unresolved(batch)):
                return
            deadline = min(submission.deadline for submission in batch)
            if time.monotonic() < retry_at:
                # The deadline of one submission does not shorten the pause of the others.
                closed.wait(min(retry_at, deadline) - time.monotonic())
                continue
            error = self._attempt(batch, deadline)
            if not (batch := _unresolved(batch)):
                return
            retry_at = time.monotonic() + backoff.next_pause_s(error)

    def _attempt(self, batch: list[Submission], deadline: float) -> KanjoError | None:
        """Sends one request, and returns its error if it failed as a whole."""
        frames = (it.transaction.data for it in batch)
        body = b"".join(len(frame).to_bytes(4, "little") + frame for frame in frames)
        timeout_s = self._transport.attempt_timeout_s(self._timeout_s, deadline, len(body))
        try:
            answer = self._transport.request("/v1/transactions", timeout_s, body)
            outcomes = decode(t.BatchSubmitResponse, answer).outcomes
            if len(outcomes) != len(batch):
                raise ApiError(200, "invalid_response", "the number of outcomes is wrong")
        except KanjoError as error:
            self._fail(batch, error)
            return error
        for submission, outcome in zip(batch, outcomes, strict=True):
            if isinstance(outcome, t.SubmitOutcomeRefused):
                detail = describe("Refusal", outcome.refusal)
                submission.refuse(outcome.refusal, detail, outcome.field or None)
            else:
                self._transport.observe(outcome.height)
                submission.record(outcome)
        if any(submission.error.code not in _BUSY for submission in _unresolved(batch)):
            self._transport.fail_over()
        return None

    def _fail(self, batch: list[Submission], error: KanjoError) -> None:
        if isinstance(error, UnsentError):
            for submission in batch:
                submission.error = error
        elif isinstance(error, ApiError) and is_foreign(error):
            # A proxy can respond with any status after it has passed the request on.
            for submission in batch:
                submission.lose(error)
            if len(batch) > 1 and error.status == 413:
                self._deliver_halves(batch)
            elif not is_node_fault(error):  # Otherwise the transport has moved on.
                self._transport.fail_over()
        elif not isinstance(error, ApiError) or not (
            400 <= error.status < 500 or error.code in _UNAVAILABLE
        ):
            for submission in batch:
                submission.lose(error)
        elif len(batch) > 1 and error.status in (400, 403, 413, 422):
            # One transaction can cause the rejection of a request, and must not fail the others.
            self._deliver_halves(batch)
        else:
            for submission in batch:
                submission.refuse(error.code, error.detail, error.field)

    def _deliver_halves(self, batch: list[Submission]) -> None:
        self._deliver(batch[: len(batch) // 2])
        self._deliver(batch[len(batch) // 2 :])


def _unresolved(batch: list[Submission]) -> list[Submission]:
    return [submission for submission in batch if not submission.future.done()]
