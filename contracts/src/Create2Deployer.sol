// SPDX-License-Identifier: Apache-2.0
pragma solidity ^0.8.27;

/// @title Deploys a contract at the address that it would have on Ethereum
/// @dev No constructor runs. The compiled code is part of the ledger's format. The ledger decides
/// who may call it.
contract Create2Deployer {
    /// @notice Takes a salt of 32 bytes and the creation code. Returns the address as 20 bytes.
    fallback(bytes calldata input) external returns (bytes memory) {
        (bytes32 salt, bytes memory code) = (bytes32(input[:32]), input[32:]);
        address created;
        assembly ("memory-safe") {
            created := create2(0, add(code, 32), mload(code), salt)
            if iszero(created) {
                let reason := mload(0x40)
                returndatacopy(reason, 0, returndatasize())
                revert(reason, returndatasize())
            }
        }
        return abi.encodePacked(created);
    }
}
