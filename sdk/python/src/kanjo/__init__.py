"""Client for Kanjo, a relational ledger for digital money. Start with `Kanjo`."""

from . import books, codec, ids, types
from .account import Account, TransactionBuilder
from .client import Kanjo, read_genesis
from .errors import (
    ApiError,
    FailedError,
    InvalidArgumentError,
    KanjoError,
    LedgerRestoredError,
    OutcomeUnknownError,
    ProofError,
    RefusedError,
    Revert,
    RevertedError,
    UnreachableError,
    UnsupportedGenesisError,
    WebhookError,
)
from .keys import Key, Signer, shared_access
from .money import Balance, Token
from .operations import Entry, Leg, Part
from .passkey import verify_assertion
from .proof import ProvenStatement, VerifiedProof, verify_proof
from .transaction import Receipt, Transaction
from .webhooks import verify_webhook
from .zone import OrderReturnedError, Zone

__all__ = [
    "Account",
    "ApiError",
    "Balance",
    "Entry",
    "FailedError",
    "InvalidArgumentError",
    "Kanjo",
    "KanjoError",
    "Key",
    "LedgerRestoredError",
    "Leg",
    "OrderReturnedError",
    "OutcomeUnknownError",
    "Part",
    "ProofError",
    "ProvenStatement",
    "Receipt",
    "RefusedError",
    "Revert",
    "RevertedError",
    "Signer",
    "Token",
    "Transaction",
    "TransactionBuilder",
    "UnreachableError",
    "UnsupportedGenesisError",
    "VerifiedProof",
    "WebhookError",
    "Zone",
    "books",
    "codec",
    "ids",
    "read_genesis",
    "shared_access",
    "types",
    "verify_assertion",
    "verify_proof",
    "verify_webhook",
]
