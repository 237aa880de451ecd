"""The checks of each kind of proof: first the certificate, then the paths to its header."""

from typing import TypeAlias

from .. import types as t
from ..codec import to_bytes
from ..errors import ProofError
from ..ids import digest, transaction_id
from . import _rows as rows
from . import _table_keys
from ._light_client import LightClient, VerifiedHeader
from ._merkle import is_consistent, require
from ._statement import ProvenStatement, check_statement

#: What a proof shows. Every record, receipt and header in it is verified.
Fact: TypeAlias = (
    t.StateProof
    | t.AbsenceProof
    | t.RangeProof
    | t.RangesProof
    | t.WalletProof
    | t.VersionProof
    | t.TransactionProof
    | t.BlockProof
    | t.ExtendsProof
    | t.ReversalProof
    | ProvenStatement
)


def headers_of(proof: t.Proof) -> list[t.SignedHeader]:
    """Returns the one to three signed headers of a proof."""
    match proof:
        case t.BlockProof(within=t.LaterHeader(at=later)):
            return [proof.at, later]
        case t.ExtendsProof():
            return [proof.earlier, proof.later.at]
        case t.ReversalProof():
            return [proof.original.at, proof.reversal.at, proof.action.at]
        case t.StatementProof():
            return [proof.anchor.at]
    return [proof.at]


def balances_of(proof: t.WalletProof) -> t.ProvenRange:
    """Returns the range of wallet states that a wallet proof covers."""
    wallet = proof.wallet.record
    if not isinstance(wallet, t.WalletRecord):
        raise ProofError("wrong_record", "expected the record of a wallet")
    return t.ProvenRange(
        table="wallet_states",
        from_=rows.state_key(wallet.id, proof.tokens.first),
        to=rows.state_key(wallet.id, proof.tokens.last),
        low=proof.low,
        rows=proof.states,
    )


def check(proof: t.Proof, client: LightClient) -> tuple[VerifiedHeader, Fact]:
    """Verifies a proof, and returns the header at which it holds and what it shows."""
    match proof:
        case t.StatementProof():
            return check(proof.anchor, client)[0], check_statement(proof)
        case t.ExtendsProof():
            return _check_extension(proof, client), proof
        case t.ReversalProof():
            return _check_reversal(proof, client), proof
    at, header = client.check(proof.at), proof.at.header
    match proof:
        case t.StateProof():
            rows.check_row(header, proof.row)
        case t.AbsenceProof():
            leaf = proof.low.leaf
            require(
                leaf.key < proof.key < leaf.next, "not_between", "the leaf does not span the key"
            )
            unlinked = rows.check_low(header, (proof.table, proof.key), proof.key, proof.low)
            require(not unlinked, "not_between", "a row has the key")
        case t.RangeProof():
            rows.check_range(header, proof)
        case t.RangesProof():
            for proven in proof.ranges:
                _check_filter(proven)
                rows.check_range(header, proven)
        case t.WalletProof():
            balances = balances_of(proof)
            rows.check_row(header, proof.wallet)
            rows.check_range(header, balances)
        case t.VersionProof():
            rows.check_version(proof.record, proof)
            if proof.transaction:
                _check_transaction(header, proof.transaction, proof.receipt)
        case t.TransactionProof():
            rows.check_receipt(header, proof.receipt)
            _check_transaction(header, proof.transaction, proof.receipt)
        case t.BlockProof():
            if proof.within:
                _check_later(at, proof.within, client)
        case _:
            raise ProofError("decode", f"{type(proof).__name__} is not supported")
    return at, proof


def _check_filter(proven: t.ProvenRange) -> None:
    if proven.filter is not None:
        bounds = _table_keys.bounds(proven.from_, proven.filter)
        is_same = proven.table == "rows" and bounds == (proven.from_, proven.to)
        require(is_same, "key_mismatch", "the range does not follow from its primary key values")


def _check_transaction(
    header: t.Header, proven: t.ProvenTransaction, receipt: t.ProvenReceipt
) -> None:
    record, body, signatures = proven.record, proven.signed.body, proven.signed.signatures
    require(body.chain == header.chain, "wrong_chain", "the transaction is from another ledger")
    is_same = record.id == receipt.receipt.id == transaction_id(body)
    require(is_same, "wrong_transaction", "the record or receipt is of another transaction")
    witness = digest(
        "kanjo/witness/1", to_bytes(len(signatures), "u32"), *map(to_bytes, signatures)
    )
    require(
        record.witness == witness.hex(), "wrong_witness", "the signatures are not the recorded ones"
    )
    time_ms = header.time_ms
    match body.operations:
        # A transaction that was carried from another ledger keeps its time.
        case [t.OperationCarry(step=t.CarryStepTransaction(value=carried))]:
            time_ms = carried.time_ms if receipt.receipt.result == "ok" else time_ms
    is_same = (record.height, record.time_ms) == (header.height, time_ms)
    is_same = is_same and record.position == receipt.position
    require(is_same, "value_mismatch", "the record has another height, time or position")
    leaf = rows.record_hash(record)
    require(
        receipt.receipt.transaction == leaf, "receipt_mismatch", "the receipt is of another record"
    )
    size, root = header.transactions, header.transactions_root
    rows.check_inclusion(leaf, record.position, size, proven.path, root)


def _check_later(
    earlier: VerifiedHeader, proof: t.LaterHeader, client: LightClient
) -> VerifiedHeader:
    later, root = client.check(proof.at), proof.at.header.history_root
    require(later.height > earlier.height, "not_later", "the later header is not above the earlier")
    rows.check_inclusion(earlier.header, earlier.height, later.height, proof.path, root)
    return later


def _check_extension(proof: t.ExtendsProof, client: LightClient) -> VerifiedHeader:
    later = _check_later(client.check(proof.earlier), proof.later, client)
    old, new = ((it.header.height, it.header.history_root) for it in headers_of(proof))
    is_extended = is_consistent(old, new, proof.consistency)
    require(is_extended, "merkle_path", "the later history does not extend the earlier one")
    return later


def _check_reversal(proof: t.ReversalProof, client: LightClient) -> VerifiedHeader:
    _, at, action_at = (
        check(it, client)[0] for it in (proof.original, proof.reversal, proof.action)
    )
    require(at.header == action_at.header, "header_mismatch", "the rows are at different headers")
    reversal, action = proof.reversal.row.record, proof.action.row.record
    if not (isinstance(reversal, t.ReversalRecord) and isinstance(action, t.ActionRecord)):
        raise ProofError("wrong_record", "expected the records of a reversal and an action")
    receipt, order = proof.original.receipt.receipt, action.action
    require(
        reversal.original == receipt.id, "wrong_transaction", "another transaction was reversed"
    )
    is_same = reversal.original_record == receipt.transaction
    require(is_same, "original_mismatch", "the reversal names another transaction record")
    require(action.id == reversal.action, "action_mismatch", "the reversal names another action")
    require(action.status == "done", "action_not_executed", "the action was not executed")
    is_ordered = (
        isinstance(order, t.AdminActionReverse)
        and order.token == reversal.token
        and any(it.payment.startswith(f"{receipt.id}-") for it in (*order.payments, *order.trail))
    )
    require(is_ordered, "not_ordered", "the action does not reverse this transaction")
    return at
