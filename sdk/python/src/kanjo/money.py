"""Exact amounts. Nothing here rounds, and nothing depends on the `decimal` context."""

import re
from dataclasses import dataclass
from decimal import Decimal

from . import types as t
from .errors import InvalidArgumentError

_DECIMAL = re.compile(r"[0-9]+(\.[0-9]+)?")
_UNITS_MAX = 2**128 - 1
_UNITS_DIGITS_MAX = len(str(_UNITS_MAX))


@dataclass(frozen=True)
class Token:
    """The permanent properties of a token, which give its amounts their meaning."""

    id: t.TokenId
    symbol: str
    decimals: int

    def to_units(self, amount: Decimal | str) -> t.Amount:
        """Converts an amount in display units, such as `"12.50"`, to smallest units.

        A float is refused because it is inexact, and an int because its unit is ambiguous.
        """
        if isinstance(amount, str) and _DECIMAL.fullmatch(amount):
            amount = Decimal(amount)
        if not isinstance(amount, Decimal) or not amount.is_finite() or amount.is_signed():
            raise InvalidArgumentError(
                f"{amount!r:.60} is not an amount: pass a Decimal or a string such as '12.50'"
            )
        if amount.is_zero():
            return 0
        digits = "".join(map(str, amount.as_tuple().digits)).rstrip("0")
        zeros = amount.adjusted() + 1 + self.decimals - len(digits)
        if zeros < 0:
            raise InvalidArgumentError(f"{self.symbol} has only {self.decimals} decimal places")
        if len(digits) + zeros > _UNITS_DIGITS_MAX or int(digits + "0" * zeros) > _UNITS_MAX:
            raise InvalidArgumentError("the amount exceeds 2^128 - 1 smallest units")
        return int(digits + "0" * zeros)

    def from_units(self, units: int) -> Decimal:
        """Converts smallest units, which may be negative, to display units with all places."""
        return Decimal(f"{units:d}E-{self.decimals}")


@dataclass(frozen=True)
class Balance:
    """What a wallet holds of one token, in display units."""

    token: Token
    #: The balance less any overdraft. It excludes the reserved funds.
    balance: Decimal
    #: The funds that open holds reserve.
    reserved: Decimal
    #: What the wallet can pay now unless it is frozen, given its floor, credit and claims.
    available: Decimal
    #: The balance and the reserved funds, as on a statement.
    booked: Decimal
    #: The payments that freezes block now. It is known once the wallet has held the token.
    frozen: t.Direction | None
    #: Those freezes, each with its end.
    freezes: tuple[t.FreezeView, ...]
