"""The text forms of ids, hashes and keys (`spec/format.md`, section 3)."""

import re
from functools import lru_cache

from bech32 import CHARSET, bech32_hrp_expand, bech32_polymod, convertbits
from Cryptodome.Hash import keccak

# BIP 350: bech32m is bech32 with another constant in the checksum.
_BECH32M = 0x2BC830A3
_HEX = re.compile("[0-9a-fA-F]*")
_KEY_KINDS = {"ed25519": 0, "p256": 1, "secp256k1": 2, "passkey": 3, "address": 4}
#: The length of each kind of key, by its number.
KEY_BYTES = (32, 33, 33, 32, 20)


def parse_hex(text: str, length: int | None = None) -> bytes:
    """Decodes hexadecimal digits. Unlike `bytes.fromhex`, it accepts no spaces."""
    if not _HEX.fullmatch(text) or (length is not None and len(text) != 2 * length):
        raise ValueError(f"expected {2 * length if length else 'only'} hexadecimal digits")
    return bytes.fromhex(text)


def parse_prefixed(text: str, length: int | None = None) -> bytes:
    """Decodes `0x` and hexadecimal digits."""
    if not text.startswith("0x"):
        raise ValueError("expected 0x and hexadecimal digits")
    return parse_hex(text[2:], length)


def parse_address(text: str) -> bytes:
    """Decodes an EVM address. If it is in mixed case, it must have its EIP-55 checksum."""
    raw, digits = parse_prefixed(text, 20), text[2:]
    lower = digits.lower()
    if digits not in (lower, digits.upper()):
        nibbles = keccak.new(data=lower.encode(), digest_bits=256).hexdigest()
        if digits != "".join(it.upper() if nibbles[i] >= "8" else it for i, it in enumerate(lower)):
            raise ValueError("the address has a wrong EIP-55 checksum (mistyped?)")
    return raw


def format_id(prefix: str, raw: bytes) -> str:
    """Returns the text form of the 16 bytes of an id."""
    groups = convertbits(raw, 8, 5) or []
    checksum = bech32_polymod(bech32_hrp_expand(prefix) + groups + [0] * 6) ^ _BECH32M
    groups += [checksum >> shift & 31 for shift in range(25, -1, -5)]
    return prefix + "1" + "".join(CHARSET[group] for group in groups)


@lru_cache(maxsize=16_384)
def parse_id(prefix: str, text: str) -> bytes:
    """Returns the 16 bytes of an id in lower or upper case."""
    if len(text) == len(prefix) + 33 and text.isascii():
        groups = [CHARSET.find(letter) for letter in text.lower()[len(prefix) + 1 : -6]]
        raw = bytes(convertbits(groups, 5, 8, pad=False) or [])
        canonical = format_id(prefix, raw)
        if text in (canonical, canonical.upper()):
            return raw
    raise ValueError(f"{text[:60]!r} is not an id of the form {prefix}1…, or is mistyped")


def format_key(raw: bytes) -> str:
    """Returns the text form of a public key's binary form."""
    return f"{list(_KEY_KINDS)[raw[0]]}:{raw[1:].hex()}"


def parse_key(text: str) -> bytes:
    """Returns the binary form of a public key, by which keys are sorted."""
    kind, _, digits = text.partition(":")
    if kind not in _KEY_KINDS:
        raise ValueError("a public key starts with ed25519:, p256:, secp256k1: or passkey:")
    return bytes([_KEY_KINDS[kind]]) + parse_hex(digits, KEY_BYTES[_KEY_KINDS[kind]])
