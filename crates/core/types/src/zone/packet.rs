//! IBC v2 packets and acknowledgements, and the rows that hold them.
//!
//! These rows are never removed, so packets share *slots*. The sender chooses a free slot, and
//! the receiver stores its receipt under the same number.
//!
//! # Invariants
//! - A sender's slot keeps its packet until that is acknowledged or timed out, and is not reused in
//!   the transaction that finishes it. Every outcome is therefore a row version in the log.
//! - A receiver's slot takes only a higher sequence, so it keeps its acknowledgement for as long as
//!   the sender needs it.

use crate::hash::Hash;
use crate::id::{ClientId, UserId};
use crate::outcome::ResultCode;
use crate::row_key::Links;
use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Serialize};

/// Maximum length of a payload's value and of an acknowledgement, in bytes.
pub const PAYLOAD_BYTES_MAX: usize = 8_192;
/// Maximum length of a port, version or encoding, in bytes.
pub const PORT_BYTES_MAX: usize = 128;

/// The acknowledgement of every packet that an application refuses: the SHA-256 of
/// `UNIVERSAL_ERROR_ACKNOWLEDGEMENT`.
pub const ERROR_ACKNOWLEDGEMENT: [u8; 32] = [
    0x47, 0x74, 0xd4, 0xa5, 0x75, 0x99, 0x3f, 0x96, 0x3b, 0x1c, 0x06, 0x57, 0x37, 0x36, 0x61, 0x7a,
    0x45, 0x7a, 0xbe, 0xf8, 0x58, 0x91, 0x78, 0xdb, 0x8d, 0x10, 0xc9, 0x4b, 0x4a, 0xb5, 0x11, 0xab,
];

/// The first byte of what a commitment hashes.
const IBC_VERSION: u8 = 2;

fn sha256(parts: &[&[u8]]) -> [u8; 32] {
    kanjo_sha256::digest(&[], parts)
}

/// What one application sends to another.
#[derive(
    Clone, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
pub struct Payload {
    /// The sending application.
    pub source_port: String,
    /// The receiving application.
    pub destination_port: String,
    /// The version of the application's protocol.
    pub version: String,
    /// The encoding of `value`, as a media type.
    pub encoding: String,
    /// The application's data. JSON form: hexadecimal digits.
    #[serde(with = "crate::row::hexadecimal")]
    pub value: Vec<u8>,
}

impl Payload {
    fn texts(&self) -> [&str; 4] {
        [&self.source_port, &self.destination_port, &self.version, &self.encoding]
    }

    /// Returns whether no field is empty or too long, and the texts are visible ASCII.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        let is_valid = |text: &str| {
            (1..=PORT_BYTES_MAX).contains(&text.len())
                && text.bytes().all(|it| it.is_ascii_graphic())
        };
        self.texts().into_iter().all(is_valid)
            && (1..=PAYLOAD_BYTES_MAX).contains(&self.value.len())
    }

    fn hash(&self) -> [u8; 32] {
        let texts = self.texts().map(|text| sha256(&[text.as_bytes()]));
        sha256(&[texts.as_flattened(), &sha256(&[&self.value])])
    }
}

/// An IBC v2 packet with one payload.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct Packet {
    /// The packet's number among those of its source client, starting at 1.
    pub sequence: u64,
    /// The sender's client of the receiver.
    pub source_client: ClientId,
    /// The receiver's client of the sender.
    pub destination_client: ClientId,
    /// The receiver's ledger time from which the packet can no longer be received, in seconds since
    /// 1970-01-01 UTC.
    pub timeout_s: u64,
    /// The content.
    pub payload: Payload,
}

impl Packet {
    /// Returns whether the packet has timed out at a time of the receiving ledger.
    #[must_use]
    pub fn is_timed_out(&self, time_ms: u64) -> bool {
        time_ms / 1_000 >= self.timeout_s
    }

    /// Returns the IBC v2 commitment to the packet.
    #[must_use]
    pub fn commitment(&self) -> Hash {
        let destination = sha256(&[self.destination_client.to_string().as_bytes()]);
        let timeout = sha256(&[&self.timeout_s.to_be_bytes()]);
        Hash(sha256(&[&[IBC_VERSION], &destination, &timeout, &sha256(&[&self.payload.hash()])]))
    }

    /// Returns the IBC v2 path of the packet's commitment, on the sender.
    #[must_use]
    pub fn commitment_path(&self) -> Vec<u8> {
        self.path(self.source_client, 1)
    }

    /// Returns the IBC v2 path of the packet's receipt, on the receiver.
    #[must_use]
    pub fn receipt_path(&self) -> Vec<u8> {
        self.path(self.destination_client, 2)
    }

    /// Returns the IBC v2 path of the commitment to the packet's acknowledgement, on the receiver.
    #[must_use]
    pub fn acknowledgement_path(&self) -> Vec<u8> {
        self.path(self.destination_client, 3)
    }

    fn path(&self, client: ClientId, kind: u8) -> Vec<u8> {
        [client.to_string().as_bytes(), &[kind], &self.sequence.to_be_bytes()].concat()
    }
}

/// Returns the IBC v2 commitment to the acknowledgement of a packet with one payload.
#[must_use]
pub fn acknowledgement_commitment(acknowledgement: &[u8]) -> Hash {
    Hash(sha256(&[&[IBC_VERSION], &sha256(&[acknowledgement])]))
}

/// The receiving application's answer to a packet.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct Acknowledgement {
    /// `ok`, or the reason why the packet was refused and had no effect.
    pub result: ResultCode,
    /// The application's data, or the universal error acknowledgement if the packet was refused.
    /// JSON form: hexadecimal digits.
    #[serde(with = "crate::row::hexadecimal")]
    pub value: Vec<u8>,
}

impl Acknowledgement {
    /// Converts an application's answer.
    #[must_use]
    pub fn new(answer: Result<Vec<u8>, ResultCode>) -> Self {
        match answer {
            Ok(value) => Self { result: ResultCode::Ok, value },
            Err(result) => Self { result, value: ERROR_ACKNOWLEDGEMENT.to_vec() },
        }
    }

    /// Returns the application's data.
    ///
    /// # Errors
    /// The reason why the packet was refused.
    pub fn answer(&self) -> Result<&[u8], ResultCode> {
        if self.result.is_ok() { Ok(&self.value) } else { Err(self.result) }
    }
}

/// The status of a packet on its sender.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PacketStatus {
    /// The sender does not know the outcome yet.
    InFlight,
    /// The receiver executed or refused the packet.
    Acknowledged(Acknowledgement),
    /// The receiver did not take the packet before its timeout, and never will.
    TimedOut,
}

/// The latest packet in one of a sender's slots.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct PacketRecord {
    /// The packet.
    pub packet: Packet,
    /// The slot, among those of the packet's source client.
    pub slot: u32,
    /// Version and hash links.
    pub links: Links,
    /// The IBC v2 commitment to the packet.
    pub commitment: Hash,
    /// The user whose quota the packet uses while it is in flight; the zero id for nobody.
    pub sender: UserId,
    /// What the sending application needs to finish the packet, such as an order's goods. It is
    /// not part of the packet. JSON form: hexadecimal digits.
    #[serde(with = "crate::row::hexadecimal")]
    pub context: Vec<u8>,
    /// Height of the block that sent the packet.
    pub sent_height: u64,
    /// Ledger time of that block.
    pub sent_ms: u64,
    /// Height of the block that finished the packet.
    pub finished_height: Option<u64>,
    /// The current status.
    pub status: PacketStatus,
}

impl PacketRecord {
    /// Returns whether the packet is neither acknowledged nor timed out.
    #[must_use]
    pub fn is_in_flight(&self) -> bool {
        self.status == PacketStatus::InFlight
    }
}

/// The latest packet that was received from one of a peer's slots, with its acknowledgement.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct PacketReceipt {
    /// The packet. Its payload is empty if the result is `invalid_packet`.
    pub packet: Packet,
    /// The sender's slot.
    pub slot: u32,
    /// Version and hash links.
    pub links: Links,
    /// The application's answer.
    pub acknowledgement: Acknowledgement,
    /// The IBC v2 commitment to the acknowledgement.
    pub commitment: Hash,
    /// Height of the block that received the packet.
    pub received_height: u64,
    /// Ledger time of that block.
    pub received_ms: u64,
}
