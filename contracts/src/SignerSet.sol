// SPDX-License-Identifier: Apache-2.0
pragma solidity ^0.8.27;

import {Ownable2Step} from "@openzeppelin/contracts/access/Ownable2Step.sol";
import {ECDSA} from "@openzeppelin/contracts/utils/cryptography/ECDSA.sol";

/// @title The m-of-n signers who attest a ledger's batches
abstract contract SignerSet is Ownable2Step {
    bytes32 private constant PURPOSE = keccak256("kanjo/bridge/1/outbound");
    uint256 private constant SIGNERS_MAX = 16;
    uint256 private constant SIGNATURE_BYTES = 65;

    /// @notice The ledger's chain id.
    bytes32 public immutable ledger;
    uint8 private _threshold;
    address[] private _signers;

    event SignersChanged(address[] signers, uint8 threshold);

    /// @notice There must be 1 to 16 ascending signers, and a threshold of more than half of them.
    error InvalidSigners();
    error MalformedSignatures();
    error TooFewSignatures(uint256 found, uint8 threshold);
    /// @notice The signatures are not in strictly ascending order of signer.
    error UnorderedSigner(address signer);
    /// @notice A signature is not by a current signer, or is for another message.
    error UnknownSigner(address signer);

    constructor(bytes32 ledger_, address[] memory accounts, uint8 threshold) {
        ledger = ledger_;
        _setSigners(accounts, threshold);
    }

    /// @notice Replaces the signers, with immediate effect.
    function setSigners(address[] calldata accounts, uint8 threshold) external onlyOwner {
        _setSigners(accounts, threshold);
    }

    /// @notice Returns the signers in ascending order, and how many of them must sign.
    function signers() external view returns (address[] memory accounts, uint8 threshold) {
        return (_signers, _threshold);
    }

    /// @notice Reverts unless the current signers attested `batch` for this contract.
    function verify(bytes calldata batch, bytes calldata signatures) public view {
        require(signatures.length % SIGNATURE_BYTES == 0, MalformedSignatures());
        uint256 count = signatures.length / SIGNATURE_BYTES;
        require(count >= _threshold, TooFewSignatures(count, _threshold));
        bytes32 digest =
            keccak256(abi.encode(PURPOSE, ledger, block.chainid, address(this), keccak256(batch)));
        address previous;
        for (uint256 i; signatures.length > 0; signatures = signatures[SIGNATURE_BYTES:]) {
            address signer = ECDSA.recoverCalldata(digest, signatures[:SIGNATURE_BYTES]);
            require(signer > previous, UnorderedSigner(signer));
            while (i < _signers.length && _signers[i] != signer) ++i;
            require(i < _signers.length, UnknownSigner(signer));
            previous = signer;
        }
    }

    function _setSigners(address[] memory accounts, uint8 threshold) private {
        uint256 n = accounts.length;
        require(n <= SIGNERS_MAX && threshold > n / 2 && threshold <= n, InvalidSigners());
        for (uint256 i; i < n; ++i) {
            require(accounts[i] > (i == 0 ? address(0) : accounts[i - 1]), InvalidSigners());
        }
        _signers = accounts;
        _threshold = threshold;
        emit SignersChanged(accounts, threshold);
    }
}
