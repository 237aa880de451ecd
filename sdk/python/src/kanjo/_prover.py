"""The reads of a client that are verified from the genesis.

A signature covers token numbers and smallest units, whereas callers mean symbols and decimals.
Whoever controls that translation controls what is signed, so it comes from the genesis or a proof.

Invariant: a proof counts only for the subject that was asked for.
"""

from __future__ import annotations

import re
import time
from dataclasses import replace
from datetime import date, datetime, timedelta
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from . import codec
from . import types as t
from ._queries import Queries, check_statement_size, checked
from ._transport import Query
from .errors import ApiError, InvalidArgumentError, ProofError
from .money import Token
from .operations import TokenRef, milliseconds
from .proof import Fact, ProvenEntry, ProvenStatement, headers_of, parse_proof, verify_proof
from .proof._rows import big_endian, padded, storage_key, transfer_key
from .proof._subject import TOKEN_MAX

_SYMBOL = re.compile("[A-Z][A-Z0-9]{0,11}")
#: The end of a statement without a last date: the start of the year 10000.
_END_OF_TIME_MS = 253_402_300_800_000


def _expect[T](kind: type[T], proven: object, absence: str) -> T:
    """Returns what a proof shows, or raises the problem of a plain read if it shows an absence."""
    if isinstance(proven, t.AbsenceProof):
        raise ApiError(404, absence, "it is proven not to be in the state")
    if not isinstance(proven, kind):
        raise ProofError("wrong_subject", f"expected a {kind.__name__}")
    return proven


def _start_ms(day: date, days_later: int, time_zone: str) -> int:
    if type(day) is not date:
        raise InvalidArgumentError("the bounds of a statement are dates, without a time")
    try:
        start = datetime(day.year, day.month, day.day, tzinfo=ZoneInfo(time_zone))
        return max(0, milliseconds(start + timedelta(days=days_later)))
    except (ZoneInfoNotFoundError, ValueError, OverflowError, OSError) as error:
        raise InvalidArgumentError(f"invalid date or time zone: {error}") from None


class Prover(Queries):
    """Verified reads. They raise `ProofError` if a node's proof is forged or is too weak."""

    def __init__(self, genesis: t.Genesis, trust: t.TrustPolicy, max_age_s: float | None) -> None:
        if trust.subject or trust.max_age:
            raise InvalidArgumentError(
                "the client sets `subject`; for `max_age`, pass `max_proof_age_s`"
            )
        if trust.trusted_header and trust.trusted_header.height is None:
            raise InvalidArgumentError("a client's trusted header needs its height")
        self.genesis, self._trust, self._max_age_s = genesis, trust, max_age_s
        founding = [Token(n, it.symbol, it.decimals) for n, it in enumerate(genesis.tokens, 1)]
        self._tokens: dict[str | int, Token] = {
            key: it for it in founding for key in (it.id, it.symbol)
        }

    def _prove(self, path: str, subject: t.Subject, query: Query | None = None) -> Fact:
        file = parse_proof(self._transport.get(f"/v1/proofs/{path}", query))
        policy, pin = replace(self._trust, subject=subject), self._trust.trusted_header
        if pin and pin.height is not None:
            heights = {signed.header.height for signed in headers_of(file.proof)} - {pin.height}
            links = tuple(self._link(*sorted((height, pin.height))) for height in heights)
            file = replace(file, history_links=links)
        # A proof of the past has an old header by nature. A token's symbol and decimals stay.
        anchor = file.proof.anchor if isinstance(file.proof, t.StatementProof) else file.proof
        is_past = isinstance(anchor, t.VersionProof | t.TransactionProof)
        if self._max_age_s is not None and not is_past and not path.startswith("tokens/"):
            limit = t.MaxAge(now_ms=time.time_ns() // 1_000_000, age_ms=int(self._max_age_s * 1000))
            policy = replace(policy, max_age=limit)
        return verify_proof(file, self.genesis, policy).fact

    def _link(self, earlier: int, later: int) -> t.HistoryLink:
        file = parse_proof(
            self._transport.get("/v1/proofs/extends", {"from": earlier, "to": later})
        )
        if not isinstance(proof := file.proof, t.ExtendsProof):
            raise ProofError("not_linked", "the node gave no link to the trusted header")
        return t.HistoryLink(
            earlier=proof.earlier.header, later=proof.later.at.header, path=proof.later.path
        )

    def _prove_row[T](self, kind: type[T], path: str, subject: t.SubjectRow, absence: str) -> T:
        proof = _expect(t.StateProof, self._prove(path, subject), absence)
        return _expect(kind, proof.row.record, absence)

    def token(self, token: TokenRef) -> Token:
        """Returns a token's number, symbol and decimals, from the genesis or a proof."""
        key = token.id if isinstance(token, Token) else token
        if not (type(key) is int or (isinstance(key, str) and _SYMBOL.fullmatch(key))):
            raise InvalidArgumentError(f"{key!r:.60} is not the symbol or number of a token")
        found = self._tokens.get(key) or self._prove_token(key)
        if key not in (found.id, found.symbol):
            raise ProofError("wrong_subject", f"the node answered with {found.symbol}, not {key}")
        if isinstance(token, Token) and token != found:
            raise InvalidArgumentError(f"{token} is not a token of this ledger")
        return found

    def _prove_token(self, key: str | int) -> Token:
        number = (
            key
            if isinstance(key, int)
            else self._transport.read(t.TokenView, f"/v1/tokens/{key}").id
        )
        subject = t.SubjectRow(table="tokens", key=padded(big_endian(number)))
        record = self._prove_row(t.TokenRecord, f"tokens/{number}", subject, "unknown_token")
        found = Token(record.id, record.symbol, record.decimals)
        self._tokens[found.id] = self._tokens[found.symbol] = found
        return found

    def _prove_item[
        Item: (t.PendingRecord, t.PaymentRequestRecord, t.BundleRecord, t.EvmReceiptRecord)
    ](self, kind: type[Item], table: t.Table, item: bytes, absence: str) -> Item:
        """Returns the current version of an item, which is its last one if it is retired."""
        key = padded(item)
        path = f"records/{table}/{key}"
        try:
            return self._prove_row(kind, path, t.SubjectRow(table=table, key=key), absence)
        except ApiError as error:
            if error.code != "retired":
                raise
        reported = self._transport.read(t.RecordView, f"/v1/{path}").record
        version = _expect(kind, reported, absence).links.version
        subject = t.SubjectVersion(table=table, key=key, version=version)
        proof = _expect(t.VersionProof, self._prove(path, subject, {"version": version}), absence)
        record = _expect(kind, proof.record, absence)
        if not isinstance(record, t.EvmReceiptRecord) and record.status == "open":
            raise ProofError("wrong_subject", "the item can have a later version")
        return record

    def prove_hold(self, hold: t.PendingId) -> t.PendingRecord:
        """Returns a hold with its status."""
        item = codec.to_bytes(hold, "PendingId")
        return self._prove_item(t.PendingRecord, "pending_payments", item, "unknown_pending")

    def prove_payment_request(self, request: t.PaymentRequestId) -> t.PaymentRequestRecord:
        """Returns a payment request with its status. The client must be able to read its row."""
        item, absence = codec.to_bytes(request, "PaymentRequestId"), "unknown_payment_request"
        return self._prove_item(t.PaymentRequestRecord, "payment_requests", item, absence)

    def prove_bundle(self, bundle: t.BundleId) -> t.BundleRecord:
        """Returns a bundle with its legs and parties."""
        item = codec.to_bytes(bundle, "BundleId")
        return self._prove_item(t.BundleRecord, "bundles", item, "unknown_bundle")

    def prove_storage(self, contract: t.Address, slot: int) -> int:
        """Returns the value of a contract's storage slot, which is 0 if it was never written."""
        if type(slot) is not int or slot >> 256:
            raise InvalidArgumentError("a slot is an unsigned 256-bit integer")
        asked = checked("Address", contract), f"{slot:064x}"
        subject = t.SubjectRow(table="evm_storage", key=storage_key(*asked))
        match self._prove(f"records/evm_storage/{subject.key}", subject):
            case t.AbsenceProof():
                return 0
            case t.StateProof(row=t.ProvenRow(record=t.EvmStorageRecord() as row)):
                if (row.address, row.slot) == asked:
                    return int(row.value, 16)
        raise ProofError("wrong_subject", "the proof is not of this slot")

    def prove_evm_receipt(self, transaction: str) -> t.EvmReceiptRecord:
        """Returns a transaction's calls, by its Ethereum hash if it has one, or else by its id.

        Receipts are retired, so `unknown_record` does not prove that there was none.
        """
        key = codec.to_bytes(str(transaction).removeprefix("0x"), "Hash")
        return self._prove_item(t.EvmReceiptRecord, "evm_receipts", key, "unknown_record")

    def prove_bridge_transfer(
        self, bridge: t.BridgeId, sequence: int, direction: t.BridgeDirection = "outbound"
    ) -> t.BridgeTransferRecord:
        """Returns a transfer. Its `result` is `None` in flight, then `ok` or why it is refunded."""
        row = t.SubjectRow(table="bridge_transfers", key=transfer_key(bridge, direction, sequence))
        path = f"records/{row.table}/{row.key}"
        return self._prove_row(t.BridgeTransferRecord, path, row, "unknown_record")

    def prove_wallet(self, wallet: t.WalletId) -> dict[t.TokenId, t.WalletStateRecord]:
        """Returns a wallet's state in every token that it has held."""
        path, first = f"wallets/{checked('WalletId', wallet)}", 0
        states = {}
        while first <= TOKEN_MAX:
            subject = t.SubjectWalletPage(wallet=wallet, from_=first)
            page = _expect(
                t.WalletProof, self._prove(path, subject, {"from_token": first}), "unknown_wallet"
            )
            if not page.states and page.tokens.last < TOKEN_MAX:
                raise ProofError("truncated_range", "a page of balances is empty but not the last")
            for row in page.states:
                state = _expect(t.WalletStateRecord, row.record, "unknown_state")
                states[state.token] = state
            first = page.tokens.last + 1
        return states

    def prove_transaction(self, transaction: t.TransactionId) -> t.TransactionProof:
        """Returns a recorded transaction. Its result, which can be a failure, is in the receipt."""
        path, subject = (
            f"transactions/{checked('Hash', transaction)}",
            t.SubjectTransaction(id=transaction),
        )
        return _expect(t.TransactionProof, self._prove(path, subject), "unknown_transaction")

    def prove_statement(
        self,
        wallet: t.WalletId,
        token: TokenRef,
        *,
        from_: date | None = None,
        to: date | None = None,
        time_zone: str = "UTC",
    ) -> ProvenStatement:
        """Returns a statement that is proven complete. Both dates are included."""
        asked = t.SubjectStatementPage(
            wallet=checked("WalletId", wallet),
            token=self.token(token).id,
            from_ms=0 if from_ is None else _start_ms(from_, 0, time_zone),
            to_ms=_END_OF_TIME_MS if to is None else _start_ms(to, 1, time_zone),
        )
        pages: list[ProvenStatement] = []
        entries: list[ProvenEntry] = []
        while not pages or asked.after is not None:
            query = {
                "token": asked.token,
                "from_ms": asked.from_ms,
                "to_ms": asked.to_ms,
                "after": asked.after,
            }
            fact = self._prove(f"wallets/{asked.wallet}/statement", asked, query)
            pages.append(page := _expect(ProvenStatement, fact, "unknown_wallet"))
            entries += page.entries
            check_statement_size(len(pages), len(entries))
            asked = replace(asked, after=page.next)
        return replace(pages[-1], after=None, opening=pages[0].opening, entries=tuple(entries))
