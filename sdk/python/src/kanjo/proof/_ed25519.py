"""Ed25519 verification under ZIP 215, the rule by which the ledger accepts a vote.

libsodium's verifier accepts a subset: it rejects points of small order and non-canonical
encodings. With that alone, one voter could make the proofs of its blocks fail here. What it rejects
is therefore checked against the cofactored equation, with libsodium's group operations.
"""

from hashlib import sha512

from nacl import bindings as sodium
from nacl.exceptions import BadSignatureError, CryptoError

_ORDER = 2**252 + 27742317777372353535851937790883648493
_IDENTITY = (1).to_bytes(32, "little")


def _times_cofactor(point: bytes) -> bytes:
    """Returns the canonical encoding of [8]P. Raises `CryptoError` if P is not on the curve."""
    for _ in range(3):
        point = sodium.crypto_core_ed25519_add(point, point)
    return point


def _multiply(scalar: int, point: bytes | None = None) -> bytes:
    """Multiplies a point of the prime-order group, by default the base point."""
    factor = (scalar % _ORDER).to_bytes(32, "little")
    if point == _IDENTITY or not any(factor):
        return _IDENTITY  # libsodium refuses to return it.
    if point is None:
        return sodium.crypto_scalarmult_ed25519_base_noclamp(factor)
    return sodium.crypto_scalarmult_ed25519_noclamp(factor, point)


def is_key(key: bytes) -> bool:
    """Returns whether `key` is a point on the curve that is not of small order."""
    try:
        return _times_cofactor(key) != _IDENTITY
    except CryptoError:
        return False


def verify(key: bytes, message: bytes, signature: bytes) -> bool:
    """Returns whether s is below the group order and [8][s]B = [8]R + [8][k]A."""
    try:
        sodium.crypto_sign_open(signature + message, key)
    except BadSignatureError:
        return _verify_cofactored(key, message, signature)
    return True


def _verify_cofactored(key: bytes, message: bytes, signature: bytes) -> bool:
    r, s = signature[:32], int.from_bytes(signature[32:], "little")
    k = int.from_bytes(sha512(r + key + message).digest(), "little")
    try:
        r8, a8 = _times_cofactor(r), _times_cofactor(key)
    except CryptoError:
        return False
    return s < _ORDER and _multiply(8 * s) == sodium.crypto_core_ed25519_add(r8, _multiply(k, a8))
