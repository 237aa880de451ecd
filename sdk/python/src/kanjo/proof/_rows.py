"""Row keys, record hashes, and the checks of rows, ranges and receipts against a header."""

from collections.abc import Sequence
from operator import attrgetter

from .. import types as t
from ..codec import _SCHEMA, to_bytes
from ..errors import ProofError
from ..ids import digest
from ._merkle import blind, partition_of, require, root_from_path, state_root
from ._runs import open_runs

ZERO = "0" * 64
Row = tuple[t.Table, t.RowKey]

# For each class of record: its table, and the path and type of the fields that its key joins.
_TABLES = {getattr(t, it["class"]): it for it in _SCHEMA["Record"]["variants"] if "table" in it}


def padded(*parts: bytes) -> t.RowKey:
    return b"".join(parts).ljust(32, b"\0").hex()


def big_endian(number: int, kind: str = "u32") -> bytes:
    return to_bytes(number, kind)[::-1]


def wallet_row(wallet: t.WalletId) -> Row:
    return "wallets", padded(to_bytes(wallet, "WalletId"))


def state_key(wallet: t.WalletId, token: t.TokenId) -> t.RowKey:
    return padded(to_bytes(wallet, "WalletId"), big_endian(token))


def storage_key(address: t.Address, slot: t.Hash) -> t.RowKey:
    return _evm_key(address, "Address")[:32] + _evm_key(slot, "Hash")[:32]


def transfer_key(bridge: t.BridgeId, direction: t.BridgeDirection, sequence: int) -> t.RowKey:
    prefix = to_bytes(bridge, "BridgeId") + to_bytes(direction, "BridgeDirection")
    return padded(prefix, big_endian(sequence, "u64"))


def _evm_key(value: str, kind: str) -> t.RowKey:
    return digest("kanjo/evm-key/1", to_bytes(value, kind)).hex()


def _item(*parts: bytes) -> bytes:
    return digest("kanjo/item/1", *parts)


def row_of(record: t.Record) -> Row:
    """Returns the table and key of a record (`spec/format.md`, section 6)."""
    if isinstance(record, t.TransactionRecord):
        raise ProofError("wrong_record", "a transaction record is not a row")
    declaration = _TABLES[type(record)]
    parts = [_key_part(attrgetter(path)(record), kind) for path, kind in declaration["key"]]
    return declaration["table"], padded(*parts) if parts else _computed_key(record)


def _key_part(value: int | str, kind: str) -> bytes:
    return big_endian(value, kind) if isinstance(value, int) else to_bytes(value, kind)


def _computed_key(record: t.Record) -> t.RowKey:
    """Returns a key that is not a concatenation of fields."""
    match record:
        case t.AuthorityRecord(scope=t.ScopeToken(value=token)):
            return padded(big_endian(token), b"\0", to_bytes(record.role, "Role"))
        case t.AuthorityRecord():
            user = to_bytes(record.scope.value, "UserId")
            return padded(user, b"\1", to_bytes(record.role, "Role"))
        case t.FreezeRecord():
            target = to_bytes(record.target, "FreezeTarget").ljust(17, b"\0")
            return padded(target[1:], target[:1], big_endian(record.token))
        case t.ReversalRecord():
            original = bytes.fromhex(record.original)
            return _item(original, b"reversal", big_endian(record.token)).hex()
        case t.AttributeRecord():
            name = _item(b"attribute", record.name.encode())
            return padded(to_bytes(record.user, "UserId"), name[:16])
        case t.NettingLimit():
            payer, number = to_bytes(record.from_, "WalletId"), big_endian(record.token)
            payee = b"\1" + to_bytes(record.to, "WalletId") if record.to else bytes(17)
            return _item(payer, b"netting limit", number, payee).hex()
        case t.LabelRecord():
            subject = to_bytes(record.subject, "LabelSubject")
            return padded(subject[1:17], subject[:1])
        case t.ExternalIdRecord():
            kind = to_bytes(record.subject, "LabelSubject")[:1]
            name = digest("kanjo/ext-id/1", kind, record.external_id.encode())
            return padded(name[:16], to_bytes(record.namespace, "UserId"))
        case t.RefundRecord():
            payment = to_bytes(record.payment, "PaymentId")
            return padded(payment[:28], payment[32:][::-1])
        case t.BindingRecord():
            client, owner = to_bytes(record.client, "ClientId"), to_bytes(record.owner, "UserId")
            return padded(client[:12], owner, big_endian(record.token))
        case t.CategoryRecord():
            name = _item(b"category", record.category.encode())
            return padded(big_endian(record.token), name[:16])
        case t.CloseRecord():
            return padded(big_endian(record.token), to_bytes(record.through, "Date")[::-1])
        case t.EvmAccountRecord():
            return _evm_key(record.address, "Address")
        case t.EvmStorageRecord():
            return storage_key(record.address, record.slot)
    raise ProofError("wrong_record", f"the key of a {type(record).__name__} is unknown")


def links_of(record: t.Record) -> t.Links:
    """Returns the links of a row. The four basic tables hold them as fields of their own."""
    if isinstance(record, t.TransactionRecord):
        raise ProofError("wrong_record", "a transaction record is not a row")
    if isinstance(record, t.UserRecord | t.WalletRecord | t.TokenRecord | t.WalletStateRecord):
        return t.Links(
            version=record.version, previous=record.previous, transaction=record.transaction
        )
    return record.links


def record_hash(record: t.Record) -> t.Hash:
    return digest("kanjo/record/1", to_bytes(record, "Record")).hex()


def header_hash(header: t.Header) -> t.Hash:
    return digest("kanjo/header/1", to_bytes(header)).hex()


def check_leaf(header: t.Header, row: Row, leaf: t.BlindedLeaf, path: t.StatePath) -> None:
    """Verifies that the leaf is in the partition of `row`, in the state of the header."""
    table, key = row
    is_placed = (path.table, path.partition) == (table, partition_of(key))
    require(is_placed, "wrong_partition", f"the path is not in the partition of {table} {key}")
    root = state_root(leaf, path)
    require(root is not None, "state_path", f"the path of {leaf.key} does not fit its tree")
    require(root == header.state_root, "state_root_mismatch", f"{leaf.key} is not in the state")


def check_row(header: t.Header, proven: t.ProvenRow) -> Row:
    """Verifies that a record is the current version of its row, and returns the row."""
    row, blinded = row_of(proven.record), blind(record_hash(proven.record))
    leaf = t.BlindedLeaf(key=row[1], next=proven.next, blinded_row=blinded)
    check_leaf(header, row, leaf, proven.path)
    return row


def check_low(header: t.Header, first: Row, last: t.RowKey, low: t.ProvenLeaf) -> list[t.RowKey]:
    """Verifies the lower bound of a range, and returns the keys of its unlinked rows."""
    path, unlinked = open_runs(low.path, first[1], last)
    check_leaf(header, first, low.leaf, path)
    return unlinked


def check_range(header: t.Header, proven: t.RangeProof | t.ProvenRange) -> None:
    """Verifies that the rows are all those of the range."""
    first, last, low = proven.from_, proven.to, proven.low
    is_valid = ZERO < first <= last and partition_of(first) == partition_of(last)
    require(is_valid, "invalid_range", "a range must be ascending and within one partition")
    require(low.leaf.key < first, "low_not_below", "the lower bound is not below the range")
    unlinked = check_low(header, (proven.table, first), last, low)[::-1]
    linked = low.leaf.next
    for row in proven.rows:
        table, key = check_row(header, row)
        following = min([linked, *unlinked[-1:]])
        require(table == proven.table, "wrong_record", f"expected a row of {proven.table}")
        require(key == following, "broken_list", f"the row {following} is missing")
        require(first <= key <= last, "outside_range", f"the row {key} is outside the range")
        if key == linked:
            linked = row.next
        else:
            unlinked.pop()
    following = min([linked, *unlinked[-1:]])
    require(following > last, "truncated_range", f"the row {following} is missing")


def check_inclusion(
    leaf: t.Hash, index: int, size: int, path: Sequence[t.Hash], root: t.Hash
) -> None:
    is_included = root_from_path(leaf, index, size, path) == root
    require(is_included, "merkle_path", f"the path of {leaf} does not lead to {root}")


def check_receipt(header: t.Header, proven: t.ProvenReceipt) -> None:
    # The genesis has no transactions, but one receipt that covers its rows.
    size = header.transactions if header.height else 1
    leaf = digest("kanjo/receipt/1", to_bytes(proven.receipt)).hex()
    check_inclusion(leaf, proven.position, size, proven.path, header.receipts_root)


def check_version(record: t.Record, proof: t.VersionProof | t.MembershipProof) -> None:
    """Verifies that the block of the proof created the record."""
    transaction, receipt = links_of(record).transaction, proof.receipt.receipt
    check_receipt(proof.at.header, proof.receipt)
    is_same = receipt.transaction == transaction
    require(is_same, "receipt_mismatch", "the receipt is of another transaction than the record")
    check_inclusion(record_hash(record), proof.index, receipt.rows, proof.path, receipt.rows_root)
