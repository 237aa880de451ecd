"""One codec for each form in `spec/types.json`, and the codecs of the primitives.

Invariants:
- Every conversion checks its input, and raises `ValueError` for an invalid one.
- Decoding is canonical: bytes that decode encode to the same bytes.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from datetime import date
from typing import Any, NamedTuple, Protocol

from ._text import KEY_BYTES, format_key, parse_address, parse_hex, parse_key

JSON_NUMBER_MAX = 2**53 - 1
_DIGITS = re.compile("-?[0-9]{1,39}")


def expect[T](kind: type[T], value: object) -> T:
    """Returns `value` if it has this type. A `bool` is not an `int`."""
    if not isinstance(value, kind) or (kind is int and isinstance(value, bool)):
        raise ValueError(f"expected {kind.__name__}, not {type(value).__name__}")
    return value


@dataclass
class Reader:
    """A position in binary input."""

    data: bytes
    position: int = 0

    def take(self, length: int) -> bytes:
        if self.position + length > len(self.data):
            raise ValueError("the input ends too early")
        self.position += length
        return self.data[self.position - length : self.position]

    def count(self) -> int:
        return int.from_bytes(self.take(4), "little")

    def flag(self) -> bool:
        (byte,) = self.take(1)
        if byte > 1:
            raise ValueError("a flag must be 0 or 1")
        return bool(byte)


def _counted(count: int, content: bytes) -> bytes:
    return count.to_bytes(4, "little") + content


class Codec(Protocol):
    """Converts values of one type to and from Borsh (`encode`, `decode`) and JSON."""

    def encode(self, value: Any) -> bytes: ...
    def decode(self, reader: Reader) -> Any: ...
    def dump(self, value: Any) -> Any: ...
    def load(self, json: Any) -> Any: ...


class Integer:
    """An integer. A wide one is a string in JSON."""

    def __init__(self, size: int, *, signed: bool = False, wide: bool = False) -> None:
        self.size, self.signed, self.wide = size, signed, wide
        self.low = -(1 << 8 * size - 1) if signed else 0
        self.high = self.low + (1 << 8 * size) - 1

    def _checked(self, value: object) -> int:
        number = expect(int, value)
        if not self.low <= number <= self.high:
            raise ValueError(f"expected an integer from {self.low} to {self.high}")
        return number

    def encode(self, value: Any) -> bytes:
        return self._checked(value).to_bytes(self.size, "little", signed=self.signed)

    def decode(self, reader: Reader) -> int:
        return int.from_bytes(reader.take(self.size), "little", signed=self.signed)

    def dump(self, value: Any) -> Any:
        return str(self._checked(value)) if self.wide else self._checked(value)

    def load(self, json: Any) -> int:
        if self.wide and isinstance(json, str) and _DIGITS.fullmatch(json):
            return self._checked(int(json))
        if self.wide and abs(expect(int, json)) > JSON_NUMBER_MAX:
            raise ValueError("a number this large may have been rounded; write it as a string")
        return self._checked(json)


class Boolean:
    def encode(self, value: Any) -> bytes:
        return bytes([expect(bool, value)])

    def decode(self, reader: Reader) -> bool:
        return reader.flag()

    def load(self, json: Any) -> bool:
        return expect(bool, json)

    dump = load


@dataclass
class Bytes:
    """Bytes, which are hexadecimal in JSON. Without a fixed length they are counted."""

    length: int | None

    def encode(self, value: Any) -> bytes:
        raw = expect(bytes, value)
        if self.length is None:
            return _counted(len(raw), raw)
        if len(raw) != self.length:
            raise ValueError(f"expected {self.length} bytes, not {len(raw)}")
        return raw

    def decode(self, reader: Reader) -> bytes:
        return reader.take(reader.count() if self.length is None else self.length)

    def dump(self, value: Any) -> str:
        return expect(bytes, value).hex()

    def load(self, json: Any) -> bytes:
        return parse_hex(expect(str, json), self.length)


@dataclass
class Text:
    """A string in Python and in JSON, with a binary form of its own."""

    parse: Callable[[str], bytes]
    read: Callable[[Reader], str]
    ignores_case: bool = True

    def encode(self, value: Any) -> bytes:
        return self.parse(expect(str, value))

    def decode(self, reader: Reader) -> str:
        return self.read(reader)

    def load(self, json: Any) -> str:
        self.encode(json)
        return str(json.lower() if self.ignores_case else json)

    dump = load


def _read_key(reader: Reader) -> str:
    kind = reader.take(1)
    if kind[0] >= len(KEY_BYTES):
        raise ValueError("unknown kind of key")
    return format_key(kind + reader.take(KEY_BYTES[kind[0]]))


def _parse_payment(text: str) -> bytes:
    transaction, _, number = text.partition("-")
    if not re.fullmatch("0|[1-9][0-9]{0,9}", number):
        raise ValueError("a payment id is a transaction id, a hyphen and a number")
    return parse_hex(transaction, 32) + Integer(4).encode(int(number))


def _parse_date(text: str) -> bytes:
    is_in_range = re.fullmatch("[0-9]{4}-[0-9]{2}-[0-9]{2}", text) and "1900" < text < "9999"
    if not is_in_range:
        raise ValueError("a date is YYYY-MM-DD, in the years 1900 to 9998")
    date.fromisoformat(text)
    return Integer(4).encode(int(text.replace("-", "")))


def _read_date(reader: Reader) -> str:
    digits = str(reader.count())
    text = f"{digits[:4]}-{digits[4:6]}-{digits[6:]}"
    _parse_date(text)
    return text


STRING = Text(
    lambda text: Bytes(None).encode(text.encode()),
    lambda reader: reader.take(reader.count()).decode(),
    ignores_case=False,
)

PRIMITIVES: dict[str, Codec] = {
    **{f"u{8 * size}": Integer(size) for size in (1, 2, 4, 8)},
    **{f"i{8 * size}": Integer(size, signed=True) for size in (2, 4, 8)},
    "wide_u64": Integer(8, wide=True),
    "wide_i64": Integer(8, signed=True, wide=True),
    "bool": Boolean(),
    "string": STRING,
    "bytes": Bytes(None),
    "Amount": Integer(16, wide=True),
    "SignedAmount": Integer(17, signed=True, wide=True),
    "Hash": Text(lambda text: parse_hex(text, 32), lambda reader: reader.take(32).hex()),
    "Address": Text(parse_address, lambda it: f"0x{it.take(20).hex()}"),
    "PublicKey": Text(parse_key, _read_key),
    "PaymentId": Text(_parse_payment, lambda reader: f"{reader.take(32).hex()}-{reader.count()}"),
    "EventId": STRING,
    "Date": Text(_parse_date, _read_date),
}


@dataclass
class Option:
    inner: Codec

    def encode(self, value: Any) -> bytes:
        return b"\0" if value is None else b"\1" + self.inner.encode(value)

    def decode(self, reader: Reader) -> Any:
        return self.inner.decode(reader) if reader.flag() else None

    def dump(self, value: Any) -> Any:
        return None if value is None else self.inner.dump(value)

    def load(self, json: Any) -> Any:
        return None if json is None else self.inner.load(json)


@dataclass
class List:
    """A list or tuple in Python. It decodes as a tuple, so that decoded values are immutable."""

    item: Codec

    def encode(self, value: Any) -> bytes:
        items = _sequence(value)
        return _counted(len(items), b"".join(map(self.item.encode, items)))

    def decode(self, reader: Reader) -> tuple[Any, ...]:
        return tuple(self.item.decode(reader) for _ in range(reader.count()))

    def dump(self, value: Any) -> list[Any]:
        return list(map(self.item.dump, _sequence(value)))

    def load(self, json: Any) -> tuple[Any, ...]:
        return tuple(map(self.item.load, expect(list, json)))


def _sequence(value: object) -> list[Any] | tuple[Any, ...]:
    return value if isinstance(value, tuple) else expect(list, value)


@dataclass
class Tuple:
    items: list[Codec]

    def _pairs(self, value: object) -> zip[tuple[Codec, Any]]:
        return zip(self.items, _sequence(value), strict=True)

    def encode(self, value: Any) -> bytes:
        return b"".join(codec.encode(item) for codec, item in self._pairs(value))

    def decode(self, reader: Reader) -> tuple[Any, ...]:
        return tuple(codec.decode(reader) for codec in self.items)

    def dump(self, value: Any) -> list[Any]:
        return [codec.dump(item) for codec, item in self._pairs(value)]

    def load(self, json: Any) -> tuple[Any, ...]:
        return tuple(codec.load(item) for codec, item in self._pairs(json))


class Map:
    """A map with string keys. Python orders strings by code point, which is the order of UTF-8."""

    def __init__(self, value: Codec) -> None:
        self.value, self.pairs = value, List(Tuple([STRING, value]))

    def _items(self, value: object) -> list[tuple[str, Any]]:
        members = value if isinstance(value, Mapping) else expect(dict, value)
        return [(key, members[key]) for key in sorted(map(STRING.load, members))]

    def encode(self, value: Any) -> bytes:
        return self.pairs.encode(self._items(value))

    def decode(self, reader: Reader) -> dict[str, Any]:
        pairs = self.pairs.decode(reader)
        if list(pairs) != self._items(dict(pairs)):
            raise ValueError("the keys of a map must be distinct and ascending")
        return dict(pairs)

    def dump(self, value: Any) -> dict[str, Any]:
        return {key: self.value.dump(member) for key, member in self._items(value)}

    def load(self, json: Any) -> dict[str, Any]:
        return {key: self.value.load(member) for key, member in self._items(json)}


class Field(NamedTuple):
    name: str
    attribute: str
    codec: Codec
    #: The field's entry in the schema, with `default` and `omit` if it has them.
    options: Mapping[str, Any]

    def convert[T](self, conversion: Callable[[Any], T], value: object) -> T:
        """Applies a conversion, and names the field if it fails."""
        try:
            return conversion(value)
        except ValueError as error:
            raise ValueError(f"{self.name}: {error}") from None


@dataclass
class Struct:
    cls: type[Any]
    fields: list[Field]
    deny_unknown: bool

    def encode(self, value: Any) -> bytes:
        expect(self.cls, value)
        parts = [it.convert(it.codec.encode, getattr(value, it.attribute)) for it in self.fields]
        return b"".join(parts)

    def decode(self, reader: Reader) -> Any:
        return self.cls(**{it.attribute: it.codec.decode(reader) for it in self.fields})

    def dump(self, value: Any) -> dict[str, Any]:
        expect(self.cls, value)
        members = {}
        for field in self.fields:
            json = field.convert(field.codec.dump, getattr(value, field.attribute))
            if not field.options.get("omit") or json != field.options["default"]:
                members[field.name] = json
        return members

    def load(self, json: Any) -> Any:
        members, values = expect(dict, json), {}
        if self.deny_unknown and (unknown := members.keys() - {it.name for it in self.fields}):
            raise ValueError(f"unknown field {min(unknown)[:60]!r}")
        for field in self.fields:
            if field.name in members:
                values[field.attribute] = field.convert(field.codec.load, members[field.name])
            elif "default" not in field.options:
                raise ValueError(f"the field {field.name!r} is missing")
        return self.cls(**values)


@dataclass
class Wrapper:
    """The class of a variant whose content is a single `value`."""

    cls: type[Any]
    inner: Codec

    def encode(self, value: Any) -> bytes:
        return self.inner.encode(value.value)

    def decode(self, reader: Reader) -> Any:
        return self.cls(value=self.inner.decode(reader))

    def dump(self, value: Any) -> Any:
        return self.inner.dump(value.value)

    def load(self, json: Any) -> Any:
        return self.cls(value=self.inner.load(json))


class Variant(NamedTuple):
    name: str
    number: int
    #: Both are `None` for a variant without content, whose value is its name.
    cls: type | None
    codec: Codec | None


class Enum:
    def __init__(self, name: str, tag: str | None, variants: list[Variant]) -> None:
        self.name, self.tag = name, tag
        self.by_value = {variant.cls or variant.name: variant for variant in variants}
        self.by_number = {variant.number: variant for variant in variants}
        self.by_name = {variant.name: variant for variant in variants}

    def _find(self, variants: Mapping[Any, Variant], key: object) -> Variant:
        if key not in variants:
            raise ValueError(f"{key!r:.60} is not a variant of {self.name}")
        return variants[key]

    def variant_of(self, value: object) -> Variant:
        return self._find(self.by_value, value if isinstance(value, str) else type(value))

    def encode(self, value: Any) -> bytes:
        _, number, _, codec = self.variant_of(value)
        return bytes([number]) + (codec.encode(value) if codec else b"")

    def decode(self, reader: Reader) -> Any:
        name, _, _, codec = self._find(self.by_number, reader.take(1)[0])
        return codec.decode(reader) if codec else name

    def dump(self, value: Any) -> Any:
        name, _, _, codec = self.variant_of(value)
        if self.tag:
            return {self.tag: name, **(codec.dump(value) if codec else {})}
        return {name: codec.dump(value)} if codec else name

    def load(self, json: Any) -> Any:
        content: Any
        if self.tag:
            content = dict(expect(dict, json))
            name = expect(str, content.pop(self.tag, None))
        elif isinstance(json, str):
            name, content = json, None
        elif len(expect(dict, json)) == 1:
            ((name, content),) = json.items()
        else:
            raise ValueError(f"a {self.name} is a string, or an object with one member")
        codec = self._find(self.by_name, name).codec
        if codec is None and content:
            raise ValueError(f"the variant {name} has no content")
        return codec.load(content) if codec else name


class Deferred:
    """A codec that is looked up on use, so that a type can contain itself."""

    def __init__(self, find: Callable[[], Codec]) -> None:
        self.encode = lambda value: find().encode(value)
        self.decode = lambda reader: find().decode(reader)
        self.dump = lambda value: find().dump(value)
        self.load = lambda json: find().load(json)
