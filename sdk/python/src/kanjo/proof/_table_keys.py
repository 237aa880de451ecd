"""The row keys of user-defined tables (`spec/format-tables.md`)."""

import re
from collections.abc import Sequence

from .. import types as t
from ..ids import digest

_KEY_BYTES_MAX = 1024
_DAY_MICROSECONDS = 86_400_000_000
_NUMERIC = re.compile(r"(-?)(0|[1-9][0-9]{0,16382})(?:\.([0-9]{1,16383}))?")


def _biased(number: int, size: int) -> bytes:
    return (number + (1 << 8 * size - 1)).to_bytes(size, "big")


def _terminated(raw: bytes) -> bytes:
    return raw.replace(b"\0", b"\0\xff") + b"\0\0"


def _numeric(text: str) -> bytes:
    found = _NUMERIC.fullmatch(text)
    if not found:
        return {"-Infinity": b"\0", "Infinity": b"\4"}.get(text, b"\5")
    sign, whole, fraction = found.groups("")
    significant = (whole + fraction).lstrip("0")
    if not significant:
        return b"\5" if sign else b"\2"
    digits = significant.rstrip("0")
    pairs = bytes(1 + int(digits[at : at + 2].ljust(2, "0")) for at in range(0, len(digits), 2))
    magnitude = _biased(len(significant) - len(fraction), 2) + pairs + b"\0"
    return b"\1" + bytes(byte ^ 0xFF for byte in magnitude) if sign else b"\3" + magnitude


def ordered(value: t.Value) -> bytes:
    """Returns the encoding that sorts in the order of the values."""
    match value:
        case t.ValueBoolean():
            return bytes([value.value])
        case t.ValueInteger() | t.ValueTimestamp() | t.ValueTime():
            return _biased(value.value, 8)
        case t.ValueDate():
            return _biased(value.value, 4)
        case t.ValueNumeric():
            return _numeric(value.value)
        case t.ValueFloat():
            is_negative, magnitude = divmod(value.value, 2**63)
            is_nan = magnitude > 0x7FF << 52
            return b"\xff" * 8 if is_nan else _biased(-magnitude if is_negative else magnitude, 8)
        case t.ValueInterval():
            return _biased((value.months * 30 + value.days) * _DAY_MICROSECONDS + value.micros, 10)
        case t.ValueUuid():
            return value.value
        case t.ValueText() | t.ValueJson():
            return _terminated(value.value.encode())
        case t.ValueBytes():
            return _terminated(value.value)
        case t.ValueArray():
            items = (b"\2" if item == "null" else b"\1" + ordered(item) for item in value.value)
            return b"".join(items) + b"\0"
        case "null":
            return b""


def _ordered_key(values: Sequence[t.Value]) -> bytes | None:
    if any(value == "null" or isinstance(value, t.ValueJson) for value in values):
        return None
    return b"".join(map(ordered, values))


def bounds(key: t.RowKey, wanted: t.PrimaryKeyFilter) -> tuple[t.RowKey, t.RowKey] | None:
    """Returns the first and last row key that a filter covers in the table of `key`."""
    table = key[:8]
    if isinstance(wanted, t.PrimaryKeyFilterBetween):
        first, last = map(_ordered_key, wanted.value)
        if first is None or last is None:
            return None
        return table + first[:12].ljust(28, b"\0").hex(), table + last[:12].ljust(28, b"\xff").hex()
    encoded = _ordered_key(wanted.value)
    if encoded is None or len(encoded) > _KEY_BYTES_MAX:
        return None
    number = int(f"{int(table, 16):032b}"[::-1], 2)
    tail = digest("kanjo/row-key/1", number.to_bytes(4, "little"), encoded)
    row = table + (encoded[:12].ljust(12, b"\0") + tail[:16]).hex()
    return row, row
