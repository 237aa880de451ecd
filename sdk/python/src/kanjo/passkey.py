"""Verifies WebAuthn assertions as the ledger does (`spec/format-passkeys.md`)."""

import re
from base64 import urlsafe_b64encode
from hashlib import sha256

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.utils import encode_dss_signature
from cryptography.hazmat.primitives.hashes import SHA256

from . import types as t
from .errors import ProofError
from .ids import digest
from .proof._merkle import require

_PRESENT_AND_VERIFIED, _BACKUP_FLAGS, _BACKED_UP = 0x05, 0x18, 0x10
_ATTESTED, _EXTENSIONS = 0x40, 0x80
_ORDER = 0xFFFFFFFF00000000FFFFFFFFFFFFFFFFBCE6FAADA7179E84F3B9CAC2FC632551
_CLIENT_DATA = re.compile(
    r'\{"type":"webauthn\.get","challenge":"([^"]*)","origin":"([^"]*)"(.*\})', re.DOTALL
)
_REPEAT = re.compile(r'"(?:type|challenge|origin)"|\\u')
_ORIGIN = re.compile(r"(?:https://([a-z0-9.-]+)|http://(localhost))(?::[0-9]{1,5})?")
_SAME_ORIGIN = re.compile(
    r'(?:,"crossOrigin":false)?(?:\}|,(?!.*"(?:cross|top)Origin").*)', re.DOTALL
)


def verify_assertion(key: t.PublicKey, challenge: t.Hash, signature: t.KeySignature) -> None:
    """Verifies that a passkey has signed `challenge`, such as a transaction id.

    Raises `ProofError`, whose code is the verdict of the specification.
    """
    assertion = signature.assertion
    if assertion is None or not key.startswith("passkey:"):
        raise ProofError("key_kind", "only a passkey has an assertion, and it needs one")
    data = assertion.authenticator_data
    flags = data[32] if len(data) > 32 else 0
    has_its_length = 37 < len(data) <= 256 if flags & _EXTENSIONS else len(data) == 37
    is_consistent = has_its_length and not flags & _ATTESTED and flags & _BACKUP_FLAGS != _BACKED_UP
    require(is_consistent, "authenticator_data", "the authenticator data is malformed")
    own = "passkey:" + digest("kanjo/passkey/1", assertion.point, data[:32]).hex()
    require(own == key.lower(), "wrong_key", "it is of another passkey or relying party")
    is_verified = flags & _PRESENT_AND_VERIFIED == _PRESENT_AND_VERIFIED
    require(is_verified, "user_not_verified", "the user was not verified")
    _check_client_data(assertion.client_data, bytes.fromhex(challenge), data[:32])

    message = data + sha256(assertion.client_data).digest()
    r, s = (int.from_bytes(signature.signature[at : at + 32], "big") for at in (0, 32))
    require(s <= _ORDER // 2, "signature", "the signature has a high s")
    try:
        point = ec.EllipticCurvePublicKey.from_encoded_point(ec.SECP256R1(), assertion.point)
        point.verify(encode_dss_signature(r, s), message, ec.ECDSA(SHA256()))
    except ValueError, InvalidSignature:
        raise ProofError("signature", "the signature is invalid") from None


def _check_client_data(data: bytes, challenge: bytes, relying_party_hash: bytes) -> None:
    try:
        fields = _CLIENT_DATA.fullmatch(data.decode()) if len(data) <= 1024 else None
    except UnicodeDecodeError:
        fields = None
    if not fields or _REPEAT.search(fields[3]):
        raise ProofError("client_data", "the client data is malformed")
    expected = urlsafe_b64encode(challenge).decode().rstrip("=")
    require(fields[1] == expected, "challenge", "it signs something else")
    origin = _ORIGIN.fullmatch(fields[2].replace(r":\/\/", "://"))
    host = origin and sha256((origin[1] or origin[2]).encode()).digest()
    require(host == relying_party_hash, "origin", "its origin is not the relying party")
    is_same_origin = bool(_SAME_ORIGIN.fullmatch(fields[3]))
    require(is_same_origin, "cross_origin", "it was made in a cross-origin frame")
