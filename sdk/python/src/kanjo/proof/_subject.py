"""The expected subject: a valid proof about something else must not answer a question."""

from .. import types as t
from ._checks import Fact, balances_of
from ._rows import links_of, row_of, state_key, wallet_row
from ._statement import ProvenStatement

TOKEN_MAX = 2**32 - 1
KeyRange = tuple[t.Table, t.RowKey, t.RowKey]


def _current_ranges(fact: Fact) -> list[KeyRange]:
    """Returns the key ranges of which the fact shows every current row."""
    ranges: list[t.RangeProof | t.ProvenRange] = []
    rows = []
    match fact:
        case t.StateProof():
            rows = [row_of(fact.row.record)]
        case t.AbsenceProof():
            rows = [(fact.table, fact.key)]
        case t.ReversalProof():
            rows = [row_of(fact.reversal.row.record)]
        case t.WalletProof():
            rows, ranges = [row_of(fact.wallet.record)], [balances_of(fact)]
        case t.RangeProof():
            ranges = [fact]
        case t.RangesProof():
            ranges = list(fact.ranges)
    return [(table, key, key) for table, key in rows] + [(r.table, r.from_, r.to) for r in ranges]


def answers(fact: Fact, subject: t.Subject) -> bool:
    """Returns whether a fact answers the question."""
    current = _current_ranges(fact)

    def covers(table: t.Table, first: t.RowKey, last: t.RowKey) -> bool:
        return any(table == own and low <= first <= last <= high for own, low, high in current)

    match subject, fact:
        case t.SubjectRow(table=table, key=key), _:
            return covers(table, key, key)
        case t.SubjectRange(table=table, from_=first, to=last), _:
            return covers(table, first, last)
        case t.SubjectWallet(wallet=wallet), t.WalletProof(wallet=row, tokens=tokens):
            is_whole = (tokens.first, tokens.last) == (0, TOKEN_MAX)
            return is_whole and row_of(row.record) == wallet_row(wallet)
        case t.SubjectWalletPage(wallet=wallet, from_=start), t.WalletProof(
            wallet=row, tokens=tokens
        ):
            return tokens.first == start and row_of(row.record) == wallet_row(wallet)
        case t.SubjectWallet(wallet=wallet) | t.SubjectWalletPage(wallet=wallet), t.AbsenceProof(
            table=table, key=key
        ):
            return (table, key) == wallet_row(wallet)
        case t.SubjectAboutWallet(wallet=wallet), _:
            key, first, last = (
                wallet_row(wallet)[1],
                state_key(wallet, 0),
                state_key(wallet, TOKEN_MAX),
            )
            return covers("wallets", key, key) or any(
                table == "wallet_states" and first <= low and high <= last
                for table, low, high in current
            )
        case t.SubjectVersion(table=table, key=key, version=version), t.VersionProof(
            record=record
        ) | t.StateProof(row=t.ProvenRow(record=record)):
            return row_of(record) == (table, key) and links_of(record).version == version
        case t.SubjectTransaction(id=wanted), t.TransactionProof(receipt=proven):
            return wanted == proven.receipt.id
        case t.SubjectBlock(height=height), t.BlockProof(at=at):
            return height == at.header.height
        case t.SubjectExtends(from_=old, to=new), t.ExtendsProof(earlier=earlier, later=later):
            return (old, new) == (earlier.header.height, later.at.header.height)
        case t.SubjectStatement() as asked, ProvenStatement(after=None, next=None) as page:
            return _is_about(page, asked)
        case t.SubjectStatementPage() as asked_page, ProvenStatement() as page:
            return _is_about(page, asked_page) and page.after == asked_page.after
    return False


def _is_about(page: ProvenStatement, asked: t.SubjectStatement | t.SubjectStatementPage) -> bool:
    found = page.wallet, page.token, page.from_ms, page.to_ms
    return found == (asked.wallet, asked.token, asked.from_ms, asked.to_ms)
