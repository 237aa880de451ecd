"""The errors of the SDK. Each has a stable `code`, by which programs should decide."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from .transaction import Receipt, Transaction


class KanjoError(Exception):
    """The base of all errors of the SDK."""

    def __init__(self, code: str, detail: str) -> None:
        super().__init__(f"{code}: {detail}")
        self.code = code
        self.detail = detail

    def __reduce__(self) -> tuple[Any, ...]:
        # Task queues pickle errors, and the default would call `__init__` with the message alone.
        return Exception.__new__, (type(self),), {**vars(self), "args": self.args}


class InvalidArgumentError(KanjoError, ValueError):
    """An argument is invalid. No transaction was sent."""

    def __init__(self, detail: str) -> None:
        super().__init__("invalid_argument", detail)


class UnsupportedGenesisError(KanjoError):
    """The ledger was created by a build of Kanjo whose formats this SDK cannot read or sign."""

    def __init__(self, version: int, supported: list[int]) -> None:
        super().__init__(
            "unsupported_format",
            f"the ledger's genesis has version {version}, and this SDK reads the versions "
            f"{supported}; use the SDK of the build that created the ledger",
        )
        self.version = version


class RefusedError(KanjoError):
    """The ledger refused the transaction. This call recorded nothing."""

    def __init__(self, code: str, detail: str, field: str | None, transaction_id: str) -> None:
        super().__init__(code, f"{detail} ({field})" if field else detail)
        self.field = field
        self.transaction_id = transaction_id


@dataclass(frozen=True)
class Revert:
    """Why a contract reverted, in its own words."""

    data: bytes

    @property
    def reason(self) -> str | None:
        """The message, if `data` is Solidity's `Error(string)`."""
        end = 68 + int.from_bytes(self.data[36:68], "big")
        is_message = self.data[:36].hex() == f"08c379a0{32:064x}" and end <= len(self.data)
        return self.data[68:end].decode(errors="replace") if is_message else None


class RevertedError(KanjoError):
    """A read-only call reverted."""

    def __init__(self, detail: str, revert: Revert) -> None:
        super().__init__("reverted", detail)
        self.revert = revert


class FailedError(KanjoError):
    """The transaction is recorded as failed, for example with `insufficient_funds`.

    No money moved. A repeat with the same idempotency key fails in the same way.
    """

    def __init__(
        self,
        code: str,
        detail: str,
        receipt: Receipt,
        operation: int | None,
        revert: Revert | None = None,
        duplicate_of: str | None = None,
    ) -> None:
        super().__init__(code, detail)
        self.receipt = receipt
        self.failed_operation = operation
        #: Why a contract reverted, if the code is `reverted` and the node could be asked.
        self.revert = revert
        #: The transaction, user or wallet that this one repeats, if the node could be asked. The
        #: code is then `external_id_taken`, `already_captured` or `payment_request_paid`.
        self.duplicate_of = duplicate_of


class OutcomeUnknownError(KanjoError):
    """The transaction may or may not be recorded.

    Submit `transaction` again, repeat the call with the same idempotency key, or look up
    `transaction_id`. Signing it anew without a key can pay twice.
    """

    def __init__(self, transaction: Transaction, reason: str) -> None:
        super().__init__(
            "outcome_unknown",
            f"transaction {transaction.id} may have been recorded ({reason}); submit it again",
        )
        self.transaction = transaction
        self.transaction_id = transaction.id


class ApiError(KanjoError):
    """A node answered with a problem (RFC 9457), or with something unreadable."""

    def __init__(self, status: int, code: str, detail: str, field: str | None = None) -> None:
        super().__init__(code, detail)
        self.status = status
        self.field = field
        #: How long a client that got a 429 should wait.
        self.retry_after_s = 0


class LedgerRestoredError(ApiError):
    """The ledger was restored, and may have lost what this client has seen above `common_height`.

    That includes acknowledged payments. Later reads of the client succeed, but an event id above
    that height stays refused.
    """

    def __init__(
        self, detail: str, field: str | None, common_height: int, resume_after: str
    ) -> None:
        super().__init__(409, "ledger_restored", detail, field)
        #: The last block that is known to be unchanged.
        self.common_height = common_height
        #: The event id of the end of that block.
        self.resume_after = resume_after


class UnreachableError(KanjoError):
    """No node answered. If this ends a submission, the transaction was never sent."""

    def __init__(self, detail: str) -> None:
        super().__init__("unreachable", detail)


class ProofError(KanjoError):
    """A proof is invalid or fails the trust policy. `spec/format-proofs.md` lists the codes."""


class WebhookError(KanjoError):
    """A webhook request is not authentic, is too old or is malformed."""

    def __init__(self, detail: str) -> None:
        super().__init__("invalid_webhook", detail)
