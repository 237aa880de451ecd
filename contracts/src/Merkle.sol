// SPDX-License-Identifier: Apache-2.0
pragma solidity ^0.8.27;

/// @title RFC 6962 Merkle proofs
/// @dev Paths list the lowest sibling first.
library Merkle {
    /// @dev Returns whether leaf `index` of the tree with `size` leaves holds `value`.
    function includes(
        bytes32 root,
        uint256 size,
        uint256 index,
        bytes32 value,
        bytes32[] calldata path
    ) internal pure returns (bool) {
        if (index >= size) return false;
        (bool ok, bytes32 computed,) =
            _climb(sha256(abi.encodePacked(uint8(0), value)), index, size - 1, path);
        return ok && computed == root;
    }

    /// @dev Returns whether the old tree is a prefix of the tree. Requires `oldSize < size`.
    function extends(
        bytes32 root,
        uint256 size,
        bytes32 oldRoot,
        uint256 oldSize,
        bytes32[] calldata path
    ) internal pure returns (bool) {
        if (oldSize == 0) return path.length == 0 && oldRoot == sha256("");
        if (path.length == 0) return false;
        // Start at the old tree's last perfect subtree. The path omits it if it is the whole tree.
        (uint256 index, uint256 last) = (oldSize - 1, size - 1);
        while (index & 1 == 1) (index, last) = (index >> 1, last >> 1);
        bytes32 start = oldRoot;
        if (index != 0) (start, path) = (path[0], path[1:]);
        (bool ok, bytes32 computed, bytes32 prefix) = _climb(start, index, last, path);
        return ok && computed == root && prefix == oldRoot;
    }

    /// @dev Hashes upwards from node `index` of a level whose last node is `last`.
    /// @return ok Whether the path has the right length.
    /// @return root The root of the tree.
    /// @return prefix The root of the tree that ends with the node.
    function _climb(bytes32 node, uint256 index, uint256 last, bytes32[] calldata path)
        private
        pure
        returns (bool ok, bytes32 root, bytes32 prefix)
    {
        (root, prefix) = (node, node);
        uint256 used;
        for (; last > 0; (index, last) = (index >> 1, last >> 1)) {
            if (index == last && index & 1 == 0) continue;
            if (used == path.length) return (false, 0, 0);
            bytes32 sibling = path[used++];
            if (index & 1 == 0) root = _parent(root, sibling);
            else (root, prefix) = (_parent(sibling, root), _parent(sibling, prefix));
        }
        ok = used == path.length;
    }

    function _parent(bytes32 left, bytes32 right) private pure returns (bytes32) {
        return sha256(abi.encodePacked(uint8(1), left, right));
    }
}
