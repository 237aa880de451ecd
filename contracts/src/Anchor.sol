// SPDX-License-Identifier: Apache-2.0
pragma solidity ^0.8.27;

import {Bytes} from "@openzeppelin/contracts/utils/Bytes.sol";
import {Merkle} from "./Merkle.sol";
import {Batch, Head} from "./Messages.sol";
import {SignerSet} from "./SignerSet.sol";

/// @title A ledger's headers on the foreign chain
/// @notice The bridge's signers attest each header, but even they cannot rewrite anchored history.
/// Headers, receipts and records are in their Borsh encodings (spec/format.md).
contract Anchor {
    using Merkle for bytes32;

    /// @notice A receipt of the block with `header`. That header is the one anchored at
    /// `anchorHeight`, with an empty `historyPath`, or is in its history.
    struct ReceiptProof {
        uint64 anchorHeight;
        bytes header;
        bytes32[] historyPath;
        bytes receipt;
        uint32 position;
        bytes32[] receiptPath;
    }

    struct Checkpoint {
        bytes32 hash;
        bytes32 historyRoot;
    }

    struct Header {
        bytes32 hash;
        uint64 height;
        uint64 receipts;
        bytes32 receiptsRoot;
        bytes32 historyRoot;
    }

    /// @notice The bridge whose signers attest headers.
    SignerSet public immutable bridge;
    /// @notice The ledger's chain id.
    bytes32 public immutable ledger;
    /// @notice The anchored headers; zero at other heights.
    mapping(uint64 height => Checkpoint) public checkpoints;
    uint64 private _height;

    event Anchored(uint64 indexed height, bytes32 hash);

    error MalformedHeader();
    error MalformedReceipt();
    error WrongLedger();
    /// @notice The header is not the head of the attested batch.
    error HeadMismatch();
    error NotHigher(uint64 latest, uint64 found);
    /// @notice The paths do not prove that the header extends the latest anchored one.
    error InconsistentHistory();
    error UnknownAnchor(uint64 height);
    error HeaderNotIncluded();
    error ReceiptNotIncluded();
    error RecordNotIncluded();

    constructor(address bridge_) {
        bridge = SignerSet(bridge_);
        ledger = bridge.ledger();
    }

    /// @notice Returns the highest anchored header. The hash is zero if there is none.
    function latest() external view returns (uint64 height, bytes32 hash) {
        return (_height, checkpoints[_height].hash);
    }

    /// @notice Anchors the head of an attested batch. Both paths are empty for the first anchor.
    /// @param consistency The path from the latest header's history to the new one's.
    /// @param inclusion The path of the latest header in the new one's history.
    function anchor(
        bytes memory batch,
        bytes memory signatures,
        bytes calldata header,
        bytes32[] calldata consistency,
        bytes32[] calldata inclusion
    ) external {
        bridge.verify(batch, signatures);
        Head memory head = abi.decode(batch, (Batch)).head;
        Header memory h = _parse(header);
        require(h.hash == head.hash && h.height == head.number, HeadMismatch());
        require(_extendsLatest(h, consistency, inclusion), InconsistentHistory());
        _height = h.height;
        checkpoints[h.height] = Checkpoint(h.hash, h.historyRoot);
        emit Anchored(h.height, h.hash);
    }

    /// @notice Reverts unless the receipt is anchored. Failed transactions have receipts too.
    /// @return transactionId The id of the receipt's transaction.
    /// @return result Its result code (spec/codes.md), which is 0 if it succeeded.
    function verifyReceipt(ReceiptProof calldata proof)
        public
        view
        returns (bytes32 transactionId, uint8 result)
    {
        Checkpoint memory c = checkpoints[proof.anchorHeight];
        require(c.hash != 0, UnknownAnchor(proof.anchorHeight));
        Header memory h = _parse(proof.header);
        require(
            h.hash == c.hash
                ? proof.historyPath.length == 0
                : c.historyRoot.includes(proof.anchorHeight, h.height, h.hash, proof.historyPath),
            HeaderNotIncluded()
        );
        // Bytes: id 32, transaction 32, result 1, failed operation 1 or 5, rows root 32, rows 4.
        bytes calldata receipt = proof.receipt;
        require(receipt.length == 102 || receipt.length == 106, MalformedReceipt());
        bytes32 hash = _digest("kanjo/receipt/1", receipt);
        require(
            h.receiptsRoot.includes(h.receipts, proof.position, hash, proof.receiptPath),
            ReceiptNotIncluded()
        );
        return (bytes32(receipt), uint8(receipt[64]));
    }

    /// @notice Reverts unless an anchored transaction created this version of a record. A later
    /// transaction may have replaced it.
    function verifyRecord(
        ReceiptProof calldata proof,
        bytes calldata record,
        uint32 index,
        bytes32[] calldata path
    ) external view returns (bytes32 transactionId) {
        (transactionId,) = verifyReceipt(proof);
        bytes32 hash = _digest("kanjo/record/1", record);
        bytes calldata rows = proof.receipt[proof.receipt.length - 36:];
        require(
            bytes32(rows).includes(_integer(rows[32:]), index, hash, path), RecordNotIncluded()
        );
    }

    function _extendsLatest(
        Header memory h,
        bytes32[] calldata consistency,
        bytes32[] calldata inclusion
    ) private view returns (bool) {
        Checkpoint memory last = checkpoints[_height];
        if (last.hash == 0) return consistency.length == 0 && inclusion.length == 0;
        require(h.height > _height, NotHigher(_height, h.height));
        return h.historyRoot.includes(h.height, _height, last.hash, inclusion)
            && h.historyRoot.extends(h.height, last.historyRoot, _height, consistency);
    }

    function _parse(bytes calldata header) private view returns (Header memory h) {
        // Bytes: version 1, chain 32, height 8, number of parents 4, and 32 for each parent.
        require(header.length >= 45 && header[0] == 0x01, MalformedHeader());
        require(bytes32(header[1:]) == ledger, WrongLedger());
        uint256 offset = 45 + 32 * _integer(header[41:45]);
        // Then: time 8, producer 2, transactions 4, five hashes, and lists that are not read.
        require(header.length >= offset + 182, MalformedHeader());
        bytes calldata rest = header[offset:];
        h.hash = _digest("kanjo/header/1", header);
        h.height = _integer(header[33:41]);
        // The genesis has no transactions, but one receipt.
        h.receipts = h.height == 0 ? 1 : _integer(rest[10:14]);
        h.receiptsRoot = bytes32(rest[46:]);
        h.historyRoot = bytes32(rest[110:]);
    }

    /// @dev Decodes a little-endian integer of up to 8 bytes.
    function _integer(bytes calldata data) private pure returns (uint64) {
        return uint64(Bytes.reverseBytes8(bytes8(data)));
    }

    function _digest(bytes16 tag, bytes calldata data) private pure returns (bytes32) {
        return sha256(abi.encodePacked(tag, data));
    }
}
