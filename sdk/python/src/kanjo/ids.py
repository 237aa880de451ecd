"""Tagged hashes, and the ids that a client can compute by itself (`spec/format.md`, section 2)."""

from hashlib import sha256

from . import types as t
from ._text import format_id
from .codec import to_bytes

TRANSACTION_TAG = "kanjo/tx-id/v1"


def digest(tag: str, *parts: bytes) -> bytes:
    """Returns SHA-256 of the padded tag and the parts."""
    return sha256(b"".join((tag.encode().ljust(16, b"\0"), *parts))).digest()


def chain_id(genesis: t.Genesis) -> t.ChainId:
    """Returns the id of the ledger that a genesis defines."""
    return digest("kanjo/genesis/1", to_bytes(genesis)).hex()


def transaction_id(body: t.TransactionBody) -> t.TransactionId:
    """Returns the id of a transaction, which its signers sign."""
    return digest(TRANSACTION_TAG, to_bytes(body)).hex()


def user_id(chain: t.ChainId, access: t.Access, number: int = 0) -> t.UserId:
    """Returns the id of the user that is registered with these keys and this number."""
    parts = to_bytes(chain, "Hash"), to_bytes(number, "u64"), to_bytes(access, "Access")
    return format_id("kju", digest("kanjo/user-id/1", *parts)[:16])


def wallet_id(chain: t.ChainId, owner: t.UserId, number: int = 0) -> t.WalletId:
    """Returns the id of a user's wallet with this number."""
    user = to_bytes(owner, "UserId")
    raw = digest("kanjo/wallet/1", to_bytes(chain, "Hash"), user, to_bytes(number, "u64"))
    # The top six bits are the partition, which a wallet shares with its owner.
    return format_id("kjw", bytes([user[0] & 0xFC | raw[0] & 0x03]) + raw[1:16])


def item_id(prefix: str, transaction: t.TransactionId, operation: int, part: int = 0) -> str:
    """Returns the id of an item that an operation creates. The prefix of a hold is `kjp`."""
    numbers = to_bytes(operation, "u32") + to_bytes(part, "u32")
    raw = digest("kanjo/item/1", to_bytes(transaction, "Hash"), prefix.encode(), numbers)
    return format_id(prefix, raw[:16])


def client_id(host: t.ChainId, peer: t.ChainId) -> t.ClientId:
    """Returns the id of the light client that the ledger `host` keeps of the ledger `peer`."""
    raw = digest("kanjo/item/1", to_bytes(host, "Hash"), b"zone client", to_bytes(peer, "Hash"))
    return format_id("kjz", raw[:16])


def mirror_user(financial: t.ChainId, user: t.UserId) -> t.UserId:
    """Returns the id that a user of the `financial` zone has in every business zone."""
    raw = digest("kanjo/mirror/1", to_bytes(financial, "Hash"), to_bytes(user, "UserId"))
    return format_id("kju", raw[:16])


def bridge_id(chain: t.ChainId, name: str) -> t.BridgeId:
    """Returns the id of the bridge with this name."""
    raw = digest("kanjo/item/1", to_bytes(chain, "Hash"), b"bridge", name.encode())
    return format_id("kjg", raw[:16])


def attribute_commitment(salt: bytes, name: str, value: str) -> t.Hash:
    """Returns the commitment to a personal attribute. The salt is 32 random bytes."""
    key = name.encode()
    return digest("kanjo/attrib/1", salt, to_bytes(len(key), "u64"), key, value.encode()).hex()


def wallet_address(wallet: t.WalletId) -> t.Address:
    """Returns the EVM address of a wallet, unless it belongs to a contract or an Ethereum key."""
    return "0x" + (b"kjw1" + to_bytes(wallet, "WalletId")).hex()


def token_address(token: t.TokenId) -> t.Address:
    """Returns the address at which a token is an ERC-20 and ERC-223 contract."""
    return "0x" + (b"kjt1" + bytes(12) + to_bytes(token, "u32")[::-1]).hex()


def wallet_of_address(chain: t.ChainId, address: t.Address) -> t.WalletId:
    """Returns the wallet that holds the money of an address, whether or not it exists."""
    raw = to_bytes(address, "Address")
    if raw.startswith(b"kjw1"):
        return format_id("kjw", raw[4:])
    return wallet_id(chain, user_id(chain, t.AccessSingle(value=f"address:{raw.hex()}")))
