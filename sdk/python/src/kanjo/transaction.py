"""Signed transactions and their receipts."""

from __future__ import annotations

from dataclasses import dataclass, field

from . import codec, ids
from . import types as t
from .errors import InvalidArgumentError

# The operations whose item id follows from the transaction id: the item's kind and prefix.
_ITEMS: dict[type, tuple[t.ItemKind, str]] = {
    t.OperationReserve: ("pending", "kjp"),
    t.OperationRequestPayment: ("payment_request", "kjr"),
    t.OperationProposeBundle: ("bundle", "kjb"),
    t.OperationSchedule: ("schedule", "kjs"),
    t.OperationAction: ("action", "kja"),
    t.ZoneOperationOrder: ("order", "kjo"),
}


@dataclass(frozen=True)
class Transaction:
    """A signed transaction. Submitting it any number of times records it at most once."""

    id: t.TransactionId
    signed: t.SignedTransaction = field(repr=False)
    #: The canonical bytes. Store them before submitting, to resume after a crash.
    data: bytes = field(repr=False)

    @classmethod
    def from_bytes(cls, data: bytes) -> Transaction:
        """Restores a transaction from its `data`."""
        signed = codec.from_bytes(t.SignedTransaction, data)
        return cls(ids.transaction_id(signed.body), signed, data)


@dataclass(frozen=True)
class Receipt:
    """The place of a transaction in a final block."""

    #: After a repeat with an idempotency key, this is the id of the first transaction.
    id: t.TransactionId
    height: int
    position: int
    #: Whether an earlier call recorded the transaction, so that this one changed nothing.
    replayed: bool
    created: tuple[t.Created, ...]
    #: Its deployments and calls. Empty in a look-up, and if they could not be read afterwards.
    calls: tuple[t.EvmCall, ...] = ()
    #: What it sent over bridges. Empty like `calls`.
    transfers: tuple[t.BridgeTransferRecord, ...] = ()

    def _created(self, kind: t.ItemKind) -> str:
        found = [item.id for item in self.created if item.kind == kind]
        if len(found) != 1:
            raise InvalidArgumentError(f"{len(found)} items of kind {kind} were created")
        return found[0]

    @property
    def hold_id(self) -> t.PendingId:
        """The id of the only hold that the transaction created."""
        return self._created("pending")

    @property
    def request_id(self) -> t.PaymentRequestId:
        """The id of the only payment request that the transaction created."""
        return self._created("payment_request")

    @property
    def schedule_id(self) -> t.ScheduleId:
        """The id of the only schedule that the transaction created."""
        return self._created("schedule")

    @property
    def bundle_id(self) -> t.BundleId:
        """The id of the only bundle that the transaction proposed."""
        return self._created("bundle")

    @property
    def order_id(self) -> t.OrderId:
        """The id of the only order that the transaction placed in a business zone."""
        return self._created("order")

    @property
    def wallet_id(self) -> t.WalletId:
        """The id of the only wallet that the transaction created."""
        return self._created("wallet")


def created_items(body: t.TransactionBody, recorded_id: t.TransactionId) -> tuple[t.Created, ...]:
    """Returns what the operations create in the transaction `recorded_id`."""
    created = []
    for index, outer in enumerate(body.operations):
        operation = outer.operation if isinstance(outer, t.OperationZone) else outer
        kind: t.ItemKind
        if isinstance(operation, t.OperationCreateUser):
            kind, item = "user", ids.user_id(body.chain, operation.access, operation.number)
        elif isinstance(operation, t.OperationCreateWallet):
            kind, item = "wallet", ids.wallet_id(body.chain, operation.owner, operation.number)
        elif type(operation) in _ITEMS:
            kind, prefix = _ITEMS[type(operation)]
            item = ids.item_id(prefix, recorded_id, index)
        else:
            continue
        created.append(t.Created(operation=index, kind=kind, id=item))
    return tuple(created)


def has_results(transaction: Transaction) -> bool:
    """Returns whether an operation has a result that only the transaction's rows hold."""
    return any(
        isinstance(it, t.OperationContract)
        or (isinstance(it, t.OperationBridge) and isinstance(it.operation, t.BridgeOperationSend))
        for it in transaction.signed.body.operations
    )
