"""Ed25519 keys, and the interface of signers that keep their key elsewhere."""

from __future__ import annotations

import json
import secrets
from collections.abc import Iterable
from os import PathLike
from pathlib import Path
from typing import Any, Protocol

from nacl.bindings import crypto_aead_xchacha20poly1305_ietf_decrypt
from nacl.exceptions import CryptoError
from nacl.pwhash import argon2id
from nacl.signing import SigningKey

from . import types as t
from .codec import to_bytes
from .errors import InvalidArgumentError

# The limits of the `kanjo` command, which stop a crafted file from exhausting the machine.
_MEMORY_KIB_MAX = 1 << 20
_PASSES_MAX = 64


class Signer(Protocol):
    """Signs for one public key, for example through an HSM. `Key` is the signer in memory."""

    @property
    def public_key(self) -> t.PublicKey:
        """The public key in its text form, such as `ed25519:…` or `p256:…`."""

    def sign(self, digest: bytes) -> bytes:
        """Returns the 64-byte signature of a 32-byte digest (`spec/format.md`, section 4)."""


class Key:
    """An Ed25519 private key. Its `repr` shows only the public key."""

    def __init__(self, seed: bytes) -> None:
        if not isinstance(seed, bytes) or len(seed) != 32:
            raise InvalidArgumentError("the seed of a key is 32 bytes")
        self._key = SigningKey(seed)
        self.public_key: t.PublicKey = f"ed25519:{bytes(self._key.verify_key).hex()}"

    @classmethod
    def generate(cls) -> Key:
        """Returns a new random key. Store its `seed()`, or the user's money is lost with it."""
        return cls(secrets.token_bytes(32))

    @classmethod
    def from_file(cls, path: str | PathLike[str], passphrase: str | None = None) -> Key:
        """Reads an Ed25519 key file of the `kanjo` command."""
        content = Path(path).read_bytes()
        try:
            file = json.loads(content)
            if (file["version"], file["kind"]) != (1, "ed25519"):
                raise InvalidArgumentError(f"{path} is not an Ed25519 key file of version 1")
            plain = file["secret"].get("plain")
            key = cls(bytes.fromhex(plain) if plain else _decrypt(file, passphrase))
            if key.public_key == file["public"]:
                return key
        except InvalidArgumentError:
            raise
        except ValueError, KeyError, TypeError, AttributeError:
            pass  # The cause is left out, because it can hold the file's secret.
        raise InvalidArgumentError(f"{path} is not a valid key file")

    def seed(self) -> bytes:
        """Returns the secret, from which `Key(seed)` restores the key."""
        return bytes(self._key)

    def sign(self, digest: bytes) -> bytes:
        return self._key.sign(digest).signature

    def __repr__(self) -> str:
        return f"Key({self.public_key})"


def _decrypt(file: Any, passphrase: str | None) -> bytes:
    sealed = file["secret"]["encrypted"]
    kdf = sealed["kdf"]
    if passphrase is None:
        raise InvalidArgumentError("the key file is encrypted; pass its passphrase")
    if kdf["lanes"] != 1 or kdf["memory_kib"] > _MEMORY_KIB_MAX or kdf["passes"] > _PASSES_MAX:
        raise InvalidArgumentError("the Argon2 parameters of the key file are not supported")
    salt, memory = bytes.fromhex(kdf["salt"]), kdf["memory_kib"] * 1024
    try:
        return crypto_aead_xchacha20poly1305_ietf_decrypt(
            bytes.fromhex(sealed["ciphertext"]),
            f"kanjo/key-file/1/Ed25519/{file['public']}".encode(),
            bytes.fromhex(sealed["nonce"]),
            argon2id.kdf(32, passphrase.encode(), salt, kdf["passes"], memory),
        )
    except CryptoError:
        raise InvalidArgumentError("the passphrase is wrong, or the file was modified") from None


def shared_access(threshold: int, keys: Iterable[t.PublicKey]) -> t.AccessShared:
    """Returns the access for which `threshold` of `keys` must sign, in its canonical order."""
    ordered = sorted(keys, key=lambda key: to_bytes(key, "PublicKey"))
    return t.AccessShared(threshold=threshold, keys=tuple(ordered))
