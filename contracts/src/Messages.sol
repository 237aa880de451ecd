// SPDX-License-Identifier: Apache-2.0
pragma solidity ^0.8.27;

// The bridge's messages, as spec/format-bridge.md specifies them. Times are in seconds.

struct Payload {
    string sourcePort;
    string destPort;
    string version;
    string encoding;
    bytes value;
}

struct Packet {
    uint64 sequence;
    string sourceClient;
    string destClient;
    uint64 timeoutTimestamp;
    Payload[] payloads;
}

struct FungibleTokenPacketData {
    string denom;
    string sender;
    string receiver;
    uint256 amount;
    string memo;
}

struct Acknowledgement {
    uint64 sequence;
    bytes value;
    bool timedOut;
    bytes32 packetHash;
}

struct Head {
    uint64 number;
    bytes32 hash;
    bytes32 stateRoot;
    uint64 timestamp;
}

struct Batch {
    Head head;
    Packet[] packets;
    Acknowledgement[] acknowledgements;
    uint64 epoch;
    Head ancestor;
}
