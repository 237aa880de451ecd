"""Row keys, record hashes, and the checks of rows, ranges and receipts against a header."""

from collections.abc import Sequence

from .. import types as t
from ..codec import to_bytes
from ..errors import ProofError
from ..ids import digest
from ._merkle import blind, partition_of, require, root_from_path, state_root

ZERO = "0" * 64
Row = tuple[t.Table, t.RowKey]

# The tables whose key is just an id: the table, the field and the field's type.
_KEYED_BY_ID: dict[type, tuple[t.Table, str, str]] = {
    t.UserRecord: ("users", "id", "UserId"),
    t.WalletRecord: ("wallets", "id", "WalletId"),
    t.PendingRecord: ("pending_payments", "id", "PendingId"),
    t.BundleRecord: ("bundles", "id", "BundleId"),
    t.ScheduleRecord: ("schedules", "id", "ScheduleId"),
    t.ActionRecord: ("actions", "id", "ActionId"),
    t.ClaimRecord: ("claims", "id", "ClaimId"),
    t.RowRecord: ("rows", "key", "Hash"),
    t.NettingRecord: ("nettings", "id", "NettingId"),
    t.QuotaRecord: ("quotas", "user", "UserId"),
    t.SuspensionRecord: ("suspensions", "user", "UserId"),
    t.ClosureRecord: ("closures", "wallet", "WalletId"),
    t.ClientRecord: ("zone_clients", "id", "ClientId"),
    t.MirrorRecord: ("mirrors", "user", "UserId"),
    t.EvmCodeRecord: ("evm_code", "code_hash", "Hash"),
    t.EvmReceiptRecord: ("evm_receipts", "hash", "Hash"),
    t.BridgeRecord: ("bridges", "id", "BridgeId"),
}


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


def _zone_key(client: t.ClientId, number: int) -> t.RowKey:
    return padded(to_bytes(client, "ClientId"), big_endian(number))


def _item(*parts: bytes) -> bytes:
    return digest("kanjo/item/1", *parts)


def row_of(record: t.Record) -> Row:
    """Returns the table and key of a record (`spec/format.md`, section 6)."""
    match record:
        case t.TransactionRecord():
            raise ProofError("wrong_record", "a transaction record is not a row")
        case t.TokenRecord():
            return "tokens", padded(big_endian(record.id))
        case t.WalletStateRecord():
            return "wallet_states", state_key(record.wallet, record.token)
        case t.TermsRecord():
            return "terms", state_key(record.wallet, record.token)
        case t.AuthorityRecord(scope=t.ScopeToken(value=token)):
            return "authorities", padded(big_endian(token), b"\0", to_bytes(record.role, "Role"))
        case t.AuthorityRecord():
            user = to_bytes(record.scope.value, "UserId")
            return "authorities", padded(user, b"\1", to_bytes(record.role, "Role"))
        case t.FreezeRecord():
            target = to_bytes(record.target, "FreezeTarget").ljust(17, b"\0")
            return "freezes", padded(target[1:], target[:1], big_endian(record.token))
        case t.ReversalRecord():
            original = bytes.fromhex(record.original)
            return "reversals", _item(original, b"reversal", big_endian(record.token)).hex()
        case t.AttributeRecord():
            name = _item(b"attribute", record.name.encode())
            return "attributes", padded(to_bytes(record.user, "UserId"), name[:16])
        case t.Membership():
            return "memberships", padded(big_endian(record.epoch, "u64"))
        case t.RelationRecord():
            return "relations", padded(big_endian(record.number))
        case t.NettingAccount():
            netting = to_bytes(record.netting, "NettingId")
            return "netting_accounts", padded(netting, big_endian(record.number, "u16"))
        case t.NettingLimit():
            payer, number = to_bytes(record.from_, "WalletId"), big_endian(record.token)
            payee = b"\1" + to_bytes(record.to, "WalletId") if record.to else bytes(17)
            return "netting_limits", _item(payer, b"netting limit", number, payee).hex()
        case t.LabelRecord():
            subject = to_bytes(record.subject, "LabelSubject")
            return "labels", padded(subject[1:17], subject[:1])
        case t.ExternalIdRecord():
            kind = to_bytes(record.subject, "LabelSubject")[:1]
            name = digest("kanjo/ext-id/1", kind, record.external_id.encode())
            return "external_ids", padded(name[:16], to_bytes(record.namespace, "UserId"))
        case t.RefundRecord():
            payment = to_bytes(record.payment, "PaymentId")
            return "refunds", padded(payment[:28], payment[32:][::-1])
        case t.PacketRecord():
            return "zone_packets", _zone_key(record.packet.source_client, record.slot)
        case t.PacketReceipt():
            return "zone_receipts", _zone_key(record.packet.destination_client, record.slot)
        case t.ZonePermitRecord():
            return "zone_permits", _zone_key(record.client, record.token)
        case t.BindingRecord():
            client, owner = to_bytes(record.client, "ClientId"), to_bytes(record.owner, "UserId")
            return "bindings", padded(client[:12], owner, big_endian(record.token))
        case t.MirrorTokenRecord():
            return "mirror_tokens", padded(big_endian(record.token))
        case t.EvmAccountRecord():
            return "evm_accounts", _evm_key(record.address, "Address")
        case t.EvmStorageRecord():
            return "evm_storage", storage_key(record.address, record.slot)
        case t.BridgeTokenRecord(bridge=bridge):
            return "bridge_tokens", padded(to_bytes(bridge, "BridgeId"), big_endian(record.token))
        case t.BridgeTransferRecord(bridge=bridge):
            return "bridge_transfers", transfer_key(bridge, record.direction, record.sequence)
    table, field, type_name = _KEYED_BY_ID[type(record)]
    return table, padded(to_bytes(getattr(record, field), type_name))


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


def check_range(header: t.Header, proven: t.RangeProof | t.ProvenRange) -> None:
    """Verifies that the rows are all those of the range."""
    first, last, low = proven.from_, proven.to, proven.low
    is_valid = ZERO < first <= last and partition_of(first) == partition_of(last)
    require(is_valid, "invalid_range", "a range must be ascending and within one partition")
    require(low.leaf.key < first, "low_not_below", "the lower bound is not below the range")
    check_leaf(header, (proven.table, first), low.leaf, low.path)
    following = low.leaf.next
    for row in proven.rows:
        table, key = check_row(header, row)
        require(table == proven.table, "wrong_record", f"expected a row of {proven.table}")
        require(key == following, "broken_list", f"the row {following} is missing")
        require(first <= key <= last, "outside_range", f"the row {key} is outside the range")
        following = row.next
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
