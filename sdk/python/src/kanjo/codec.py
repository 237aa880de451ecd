"""Converts the values of `kanjo.types` to and from their binary (Borsh) and JSON forms.

A type is given as its class or, for an enum or alias such as `Operation`, as its name. Every
function raises `InvalidArgumentError` for a value or input that is not valid.
"""

import json
from collections.abc import Callable
from functools import cache
from importlib.resources import files
from typing import Any, overload

from . import _codecs, types
from ._codecs import Codec
from ._text import format_id, parse_id
from .errors import InvalidArgumentError

_SCHEMA = json.loads(files(__package__).joinpath("schema.json").read_bytes())


def _shape(shape: Any) -> Codec:
    match shape:
        case {"option": inner}:
            return _codecs.Option(_shape(inner))
        case {"list": "Value"}:
            return _codecs.List(_codecs.Deferred(lambda: _named("Value")))
        case {"list": item}:
            return _codecs.List(_shape(item))
        case {"map": value}:
            return _codecs.Map(_shape(value))
        case {"tuple": items}:
            return _codecs.Tuple(list(map(_shape, items)))
        case {"bytes": length}:
            return _codecs.Bytes(length)
    return _named(shape)


def _struct(name: str, fields: list[Any], definition: Any) -> Codec:
    converted = [
        _codecs.Field(it["name"], it["attribute"], _shape(it["type"]), it) for it in fields
    ]
    return _codecs.Struct(getattr(types, name), converted, "deny_unknown" in definition)


def _variant(variant: Any, definition: Any) -> _codecs.Variant:
    if "class" not in variant:
        return _codecs.Variant(variant["name"], variant["number"], None, None)
    cls = getattr(types, variant["class"])
    if "fields" in variant:
        content = _struct(variant["class"], variant["fields"], definition)
    else:
        content = _shape(variant["type"])
        content = content if "tag" in definition else _codecs.Wrapper(cls, content)
    return _codecs.Variant(variant["name"], variant["number"], cls, content)


@cache
def _named(name: str) -> Codec:
    if name in _codecs.PRIMITIVES:
        return _codecs.PRIMITIVES[name]
    match definition := _SCHEMA.get(name):
        case {"kind": "id", "prefix": prefix}:
            return _codecs.Text(
                lambda text: parse_id(prefix, text),
                lambda reader: format_id(prefix, reader.take(16)),
            )
        case {"kind": "alias", "type": target}:
            return _shape(target)
        case {"kind": "struct", "fields": fields}:
            return _struct(name, fields, definition)
        case {"kind": "enum", "variants": variants}:
            converted = [_variant(variant, definition) for variant in variants]
            return _codecs.Enum(name, definition.get("tag"), converted)
    raise ValueError("not the name of a type; for a variant, pass the name of its enum")


def _convert[T](kind: type | str, conversion: Callable[[Codec], T]) -> T:
    name = kind if isinstance(kind, str) else kind.__name__
    try:
        return conversion(_named(name))
    except (ValueError, RecursionError) as error:
        raise InvalidArgumentError(f"invalid {name}: {error}") from None


def to_bytes(value: object, kind: str | None = None) -> bytes:
    """Returns the canonical bytes of a value. `kind` is needed unless it is a struct."""
    return _convert(kind or type(value), lambda codec: codec.encode(value))


def to_json(value: object, kind: str | None = None) -> Any:
    """Returns the JSON form of a value, ready for `json.dumps`."""
    return _convert(kind or type(value), lambda codec: codec.dump(value))


@overload
def from_bytes[T](kind: type[T], data: bytes) -> T: ...
@overload
def from_bytes(kind: str, data: bytes) -> Any: ...
def from_bytes(kind: type | str, data: bytes) -> Any:
    """Decodes canonical bytes."""

    def decode(codec: Codec) -> Any:
        reader = _codecs.Reader(data)
        value = codec.decode(reader)
        if reader.position < len(data):
            raise ValueError("bytes follow the value")
        return value

    return _convert(kind, decode)


@overload
def from_json[T](kind: type[T], data: object) -> T: ...
@overload
def from_json(kind: str, data: object) -> Any: ...
def from_json(kind: type | str, data: object) -> Any:
    """Converts what `json.loads` returned."""
    return _convert(kind, lambda codec: codec.load(data))


def parse[T](kind: type[T] | str, text: str | bytes) -> T:
    """Parses JSON text."""
    value: T = _convert(kind, lambda codec: codec.load(json.loads(text)))
    return value


def describe(enum: str, code: str) -> str:
    """Returns the message of a `ResultCode` or a `Refusal`."""
    return str(next(it["message"] for it in _SCHEMA[enum]["variants"] if it["name"] == code))
