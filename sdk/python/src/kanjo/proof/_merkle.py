"""Merkle paths in RFC 6962 trees and state trees (`spec/format-proofs.md`, sections 2, 3)."""

from collections.abc import Sequence
from hashlib import sha256

from blake3 import blake3

from .. import types as t
from ..codec import to_bytes
from ..errors import ProofError
from ..ids import digest

_EMPTY = sha256().hexdigest()
_PARTITIONS = 64
_TREES = 4096
_ROW_KEY, _LEAF_KEY, _NODE_KEY = (
    blake3(derive_key_context=f"kanjo 2026 state {part} v1").digest()
    for part in ("row", "leaf", "node")
)


def require(condition: bool, code: str, detail: str) -> None:
    """Raises a `ProofError` unless the condition holds."""
    if not condition:
        raise ProofError(code, detail)


def _node(left: t.Hash, right: t.Hash) -> t.Hash:
    return sha256(bytes.fromhex("01" + left + right)).hexdigest()


def _shape(index: int, size: int) -> tuple[int, int]:
    """Returns how many hashes of a path are inside the tree, and how many on its right border."""
    inner = (index ^ (size - 1)).bit_length()
    return inner, (index >> inner).bit_count()


def root_from_path(leaf: t.Hash, index: int, size: int, path: Sequence[t.Hash]) -> t.Hash | None:
    """Returns the root to which a path leads, or `None` if it does not fit the tree."""
    inner, border = _shape(index, size)
    if index >= size or len(path) != inner + border:
        return None
    root = sha256(bytes.fromhex("00" + leaf)).hexdigest()
    for level, sibling in enumerate(path):
        is_left = level >= inner or index >> level & 1
        root = _node(sibling, root) if is_left else _node(root, sibling)
    return root


def is_consistent(
    earlier: tuple[int, t.Hash], later: tuple[int, t.Hash], path: Sequence[t.Hash]
) -> bool:
    """Returns whether a tree (size, root) extends a smaller one (RFC 9162, section 2.1.4)."""
    (size, root), (later_size, later_root) = earlier, later
    if size == 0:
        return not path and root == _EMPTY
    # The path starts at the earlier tree's last perfect subtree, unless that is the whole tree.
    hashes = [root, *path] if size.bit_count() == 1 else path
    shift = (size & -size).bit_length() - 1
    inner, border = _shape(size - 1, later_size)
    if len(hashes) != 1 + inner - shift + border:
        return False
    old = new = hashes[0]
    for level, sibling in enumerate(hashes[1:], shift):
        if level >= inner or (size - 1) >> level & 1:
            old, new = _node(sibling, old), _node(sibling, new)
        else:
            new = _node(new, sibling)
    return (old, new) == (root, later_root)


def partition_of(key: t.RowKey) -> int:
    return int(key[:2], 16) >> 2


def blind(row: t.Hash) -> t.Hash:
    """Returns the form in which a leaf holds the hash of its row."""
    return blake3(bytes.fromhex(row) + bytes(32), key=_ROW_KEY).hexdigest()


def state_node(left: t.Hash, right: t.Hash) -> t.Hash:
    return blake3(bytes.fromhex(left + right), key=_NODE_KEY).hexdigest()


def split_path(path: t.StatePath) -> tuple[Sequence[t.Hash], Sequence[t.Hash]]:
    """Returns the siblings in the tree, and what follows them about sorted runs."""
    depth = (path.leaves - 1).bit_length() if path.table == "external_ids" else len(path.siblings)
    return path.siblings[:depth], path.siblings[depth:]


def state_root(leaf: t.BlindedLeaf, path: t.StatePath) -> t.Hash | None:
    """Returns the state root to which a path leads, or `None` if it does not fit its tree."""
    siblings, runs = split_path(path)
    is_shaped = len(siblings) == (path.leaves - 1).bit_length() and len(runs) <= 1
    if not path.slot < path.leaves <= 2**32 or not is_shaped:
        return None
    tree = to_bytes(path.table, "Table") + to_bytes(path.partition, "u16")
    content = bytes.fromhex(leaf.key + leaf.next + leaf.blinded_row) + tree + bytes(29)
    node = blake3(content, key=_LEAF_KEY).hexdigest()
    for level, sibling in enumerate(siblings):
        node = state_node(sibling, node) if path.slot >> level & 1 else state_node(node, sibling)
    tag, roots = f"kanjo/part/{1 + len(runs)}", map(bytes.fromhex, (node, *runs))
    partition = digest(tag, tree, to_bytes(path.leaves, "u64"), *roots).hex()
    top = root_from_path(partition, _PARTITIONS * tree[0] + path.partition, _TREES, path.partitions)
    return top and digest("kanjo/state/1", bytes.fromhex(top)).hex()
