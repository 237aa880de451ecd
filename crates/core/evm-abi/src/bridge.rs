//! The messages of a bridge: IBC v2 packets with ICS-20 data in Solidity's ABI encoding, and the
//! attestations of their batches. `spec/format-bridge.md` specifies them.

use crate::{signature, to_alloy};
use alloy_primitives::{B256, Signature, U256, keccak256};
use alloy_sol_types::{SolValue as _, sol};
use kanjo_types::bridge::{
    BridgeDirection, BridgeRecord, BridgeSigners, BridgeTransferRecord, ForeignBlock,
    SIGNATURE_BYTES,
};
use kanjo_types::zone::packet::ERROR_ACKNOWLEDGEMENT;
use kanjo_types::{Address, ChainId, Hash, ResultCode};

/// Maximum number of packets, and of acknowledgements, in a batch.
pub const BATCH_ITEMS_MAX: usize = 16;
/// The prefix of the symbol of one of the ledger's tokens in an inbound denomination.
pub const RETURNING_PREFIX: &str = "transfer/kanjo-0/";
/// The prefix of the address of a guest token in an outbound denomination.
pub const GUEST_PREFIX: &str = "transfer/evm-0/";

const SUCCESS: &[u8] = br#"{"result":"AQ=="}"#;

sol! {
    /// An IBC v2 application payload.
    #[allow(missing_docs)]
    #[derive(Debug, PartialEq, Eq)]
    struct Payload { string sourcePort; string destPort; string version; string encoding; bytes value; }

    /// An IBC v2 packet.
    #[allow(missing_docs)]
    #[derive(Debug, PartialEq, Eq)]
    struct Packet { uint64 sequence; string sourceClient; string destClient; uint64 timeoutTimestamp; Payload[] payloads; }

    /// An ICS-20 transfer.
    #[allow(missing_docs)]
    #[derive(Debug, Default, PartialEq, Eq)]
    struct FungibleTokenPacketData { string denom; string sender; string receiver; uint256 amount; string memo; }

    /// The receiver's answer to a packet.
    #[allow(missing_docs)]
    #[derive(Debug, PartialEq, Eq)]
    struct Acknowledgement { uint64 sequence; bytes value; bool timedOut; bytes32 packetHash; }

    /// A final block. Its time is in seconds.
    #[allow(missing_docs)]
    #[derive(Debug, Default, PartialEq, Eq)]
    struct Head { uint64 number; bytes32 hash; bytes32 stateRoot; uint64 timestamp; }

    /// The attested message: one chain's head, packets and acknowledgements. In an inbound batch,
    /// `ancestor` is that chain's block with the number of the ledger's newest attested one.
    #[allow(missing_docs)]
    #[derive(Debug, Default, PartialEq, Eq)]
    struct Batch { Head head; Packet[] packets; Acknowledgement[] acknowledgements; uint64 epoch; Head ancestor; }
}

impl From<&Head> for ForeignBlock {
    fn from(head: &Head) -> Self {
        let (hash, state_root) = (Hash(head.hash.0), Hash(head.stateRoot.0));
        Self { number: head.number, hash, state_root, time_s: head.timestamp }
    }
}

impl Packet {
    /// Returns the packet of a transfer.
    #[must_use]
    pub fn new(
        direction: BridgeDirection,
        sequence: u64,
        timeout_s: u64,
        data: &FungibleTokenPacketData,
    ) -> Self {
        let (source, destination) = match direction {
            BridgeDirection::Outbound => ("evm-0", "kanjo-0"),
            BridgeDirection::Inbound => ("kanjo-0", "evm-0"),
        };
        let payload = Payload {
            sourcePort: "transfer".into(),
            destPort: "transfer".into(),
            version: "ics20-1".into(),
            encoding: "application/x-solidity-abi".into(),
            value: data.abi_encode().into(),
        };
        Self {
            sequence,
            sourceClient: source.into(),
            destClient: destination.into(),
            timeoutTimestamp: timeout_s,
            payloads: vec![payload],
        }
    }

    /// Returns the hash that binds an acknowledgement to this packet.
    #[must_use]
    pub fn hash(&self) -> Hash {
        Hash(keccak256(self.abi_encode()).0)
    }

    /// Returns the packet of an outbound transfer. One that has failed is relayed again only if a
    /// fork has erased its refusal. It then has a timeout of 0, so that it fails again.
    #[must_use]
    pub fn outbound(transfer: &BridgeTransferRecord) -> Self {
        let data = FungibleTokenPacketData {
            denom: transfer.denom.clone(),
            sender: transfer.wallet.map(|wallet| wallet.to_string()).unwrap_or_default(),
            receiver: transfer.address.to_string(),
            amount: U256::from(transfer.amount.0),
            memo: String::new(),
        };
        let has_failed = transfer.result.is_some_and(|result| !result.is_ok());
        let timeout_s = if has_failed { 0 } else { transfer.timeout_s };
        Self::new(BridgeDirection::Outbound, transfer.sequence, timeout_s, &data)
    }

    /// Returns the transfer in an inbound packet, or `None` if it is anything else.
    #[must_use]
    pub fn inbound_data(&self) -> Option<FungibleTokenPacketData> {
        let data = FungibleTokenPacketData::abi_decode(&self.payloads.first()?.value).ok()?;
        let (sequence, timeout_s) = (self.sequence, self.timeoutTimestamp);
        (*self == Self::new(BridgeDirection::Inbound, sequence, timeout_s, &data)).then_some(data)
    }
}

impl Acknowledgement {
    /// Returns the acknowledgement of a packet that had this result.
    #[must_use]
    pub fn new(sequence: u64, packet_hash: Hash, result: ResultCode) -> Self {
        let value = if result.is_ok() { SUCCESS } else { &ERROR_ACKNOWLEDGEMENT };
        Self {
            sequence,
            value: value.into(),
            timedOut: result == ResultCode::PacketTimedOut,
            packetHash: packet_hash.0.into(),
        }
    }

    /// Returns whether this is about the packet of an outbound transfer, with either timeout.
    #[must_use]
    pub fn answers(&self, transfer: &BridgeTransferRecord) -> bool {
        let expired = Packet { timeoutTimestamp: 0, ..Packet::outbound(transfer) };
        [transfer.packet_hash, expired.hash()].contains(&Hash(self.packetHash.0))
    }

    /// Returns the result on the foreign chain, or `None` if the acknowledgement is malformed.
    #[must_use]
    pub fn result(&self) -> Option<ResultCode> {
        let results = [ResultCode::Ok, ResultCode::PacketTimedOut, ResultCode::ForeignRefusal];
        results
            .into_iter()
            .find(|result| *self == Self::new(self.sequence, Hash(self.packetHash.0), *result))
    }
}

impl Batch {
    /// Returns the bytes that are attested.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        self.abi_encode()
    }

    /// Decodes a batch, unless it is malformed or too long.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        // Offsets can point at the same data many times, so a small input can be a large value.
        let config = alloy_sol_types::abi::AbiDecoderConfig::new().memory_limit(1 << 20);
        let batch = Self::abi_decode_with_config(bytes, config).ok()?;
        let items = batch.packets.len().max(batch.acknowledgements.len());
        (items <= BATCH_ITEMS_MAX && batch.encode() == bytes).then_some(batch)
    }
}

/// The two ends of a bridge. An attestation is valid for only one domain and direction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Domain {
    /// The ledger.
    pub ledger: ChainId,
    /// The EIP-155 id of the foreign chain.
    pub chain_id: u64,
    /// The bridge contract.
    pub contract: Address,
}

impl Domain {
    /// Returns the domain of a bridge of `ledger`.
    #[must_use]
    pub fn of(ledger: ChainId, bridge: &BridgeRecord) -> Self {
        Self { ledger, chain_id: bridge.chain_id, contract: bridge.contract }
    }

    /// Returns the digest that signers sign for an encoded batch.
    #[must_use]
    pub fn digest(&self, direction: BridgeDirection, batch: &[u8]) -> B256 {
        let purpose = keccak256(format!("kanjo/bridge/1/{}", direction.name()));
        let (ledger, contract) = (B256::new(self.ledger.0.0), to_alloy(self.contract));
        keccak256((purpose, ledger, self.chain_id, contract, keccak256(batch)).abi_encode())
    }
}

/// Returns the signer of an attestation, or `None` if it is invalid.
#[must_use]
pub fn attester(digest: B256, bytes: &[u8; SIGNATURE_BYTES]) -> Option<Address> {
    let parsed = Signature::from_raw_array(bytes).ok().filter(|it| it.as_bytes() == *bytes)?;
    signature::recover(&parsed, digest)
}

/// Returns whether `signatures` are by enough distinct `signers`, and by nobody else.
#[must_use]
pub fn is_attested(signers: &BridgeSigners, digest: B256, signatures: &[u8]) -> bool {
    let (signatures, rest) = signatures.as_chunks();
    // Both lists ascend, so each search continues where the last one ended.
    let mut left = signers.addresses.iter();
    let is_next = |bytes| attester(digest, bytes).is_some_and(|it| left.any(|next| *next == it));
    rest.is_empty()
        && signatures.len() >= usize::from(signers.threshold)
        && signatures.iter().all(is_next)
}
