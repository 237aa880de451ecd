"""What the books of a token commit to. See `docs/concepts/books.md`."""

from . import types as t
from .codec import to_bytes
from .errors import InvalidArgumentError
from .ids import digest


def _closing_lines(report: t.TrialBalance) -> tuple[t.ClosingLine, ...]:
    """Returns the sums by account and category that are not zero, in the order of a close."""
    sums: dict[tuple[str, str], tuple[int, int]] = {}
    for line in report.lines:
        if line.debit_minor or line.credit_minor:
            debit, credit = sums.get(key := (line.account, line.category or ""), (0, 0))
            sums[key] = debit + line.debit_minor, credit + line.credit_minor
    return tuple(
        t.ClosingLine(account=account, category=category, debit_minor=debit, credit_minor=credit)
        for (account, category), (debit, credit) in sorted(sums.items())
    )


def trial_balance_digest(report: t.TrialBalance) -> t.Hash:
    """Returns the digest with which a close commits to the lines of a dated trial balance."""
    lines = _closing_lines(report)
    parts = [to_bytes(report.token, "u32"), to_bytes(report.date, "Date")]
    parts.append(to_bytes(len(lines), "u32"))
    parts += [to_bytes(line, "ClosingLine") for line in lines]
    return digest("kanjo/trial/1", *parts).hex()


def closing_action(report: t.TrialBalance) -> t.AdminActionClosePeriod:
    """Returns the action that closes the books with a trial balance.

    It commits to the lines that the caller has seen, whatever digest the node has sent with them.
    """
    if report.date is None or not report.is_over:
        raise InvalidArgumentError(
            "expected a trial balance as of a date that had ended by its last block"
        )
    return t.AdminActionClosePeriod(
        token=report.token,
        through=report.date,
        height=report.height,
        trial_balance=trial_balance_digest(report),
        lines=_closing_lines(report),
    )


def due_accruals(page: t.AccrualPage) -> list[t.Accrual]:
    """Returns the accruals above zero that were not already paid through the period's last day.

    One that overlaps another paid period stays, so that the ledger refuses it.
    """
    last = page.terms.period.last
    return [it for it in page.accruals if it.amount_minor and it.accrued_through != last]
