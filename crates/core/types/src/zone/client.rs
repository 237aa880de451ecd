//! Light clients: what one ledger knows and trusts about another.
//!
//! ```text
//!  register_zone ──► active ──two certified headers of one height──► frozen ──┐
//!                     ▲  └────no header for a trusting period──────► expired ─┤
//!                     └─────────────────────── revive_zone ───────────────────┘
//! ```
//! A client stores only the hash of the peer's newest membership. Evidence brings the membership
//! itself, so its signatures can be verified without any state.

use crate::field::{NUMBER_MAX, ValidationError, ValidationResult};
use crate::hash::{self, Hash, TAG_ITEM};
use crate::id::{ChainId, ClientId, first_16};
use crate::membership::Membership;
use crate::outcome::Refusal;
use crate::quorum::Quorum;
use crate::row_key::Links;
use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Serialize};

/// Maximum number of clients of one ledger.
pub const CLIENTS_MAX: usize = 1_024;
/// Maximum length of a zone's name, in characters.
pub const ZONE_NAME_CHARS_MAX: usize = 32;
/// Maximum and default number of packets that can be in flight to one peer.
pub const SLOTS_MAX: u32 = 65_536;
/// The default trusting period: 14 days, in milliseconds.
pub const TRUSTING_PERIOD_MS: u64 = 14 * 86_400_000;
/// The shortest trusting period, in milliseconds.
pub const TRUSTING_PERIOD_MIN_MS: u64 = 1_000;
/// The longest trusting period: 366 days, in milliseconds.
pub const TRUSTING_PERIOD_MAX_MS: u64 = 366 * 86_400_000;
/// How far a peer's header may be ahead of this ledger's time, in milliseconds.
pub const CLOCK_DRIFT_MAX_MS: u64 = 60_000;

impl ClientId {
    /// Derives the id of the client that the ledger `host` keeps of the ledger `peer`. Each side
    /// can compute the other's id, and no two pairs of ledgers share one.
    #[must_use]
    pub fn derive(host: ChainId, peer: ChainId) -> Self {
        Self(first_16(hash::digest(TAG_ITEM, &[&host.0.0, b"zone client", &peer.0.0])))
    }
}

/// The point from which a client follows its peer, and what it demands of each certificate.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(deny_unknown_fields)]
pub struct ClientTrust {
    /// The peer's epoch.
    pub epoch: u64,
    /// Hash of the record of that epoch's membership, as in a header's `membership_hash`.
    pub membership: Hash,
    /// Only headers above this height count, whether to prove rows or to freeze the client.
    pub height: u64,
    /// The signers that every certificate needs, even if the peer lowers its own floor.
    pub required: Quorum,
    /// The client expires if its newest header is older than this, in milliseconds.
    pub trusting_period_ms: u64,
}

impl ClientTrust {
    /// Trusts `membership` above `height`, for the default period, and requires its quorum floor.
    #[must_use]
    pub fn new(membership: &Membership, height: u64) -> Self {
        Self {
            epoch: membership.epoch,
            membership: membership.hash(),
            height,
            required: membership.rules.floor,
            trusting_period_ms: TRUSTING_PERIOD_MS,
        }
    }

    pub(crate) fn check(&self) -> ValidationResult {
        let periods = TRUSTING_PERIOD_MIN_MS..=TRUSTING_PERIOD_MAX_MS;
        let checks = [
            (self.epoch <= NUMBER_MAX, "trust.epoch"),
            (self.height <= NUMBER_MAX, "trust.height"),
            (self.required.is_valid_floor(), "trust.required"),
            (periods.contains(&self.trusting_period_ms), "trust.trusting_period_ms"),
        ];
        let invalid = checks.into_iter().find(|(is_valid, _)| !is_valid);
        invalid.map_or(Ok(()), |(_, field)| Err(ValidationError::new(Refusal::InvalidZone, field)))
    }
}

/// Whether a client can be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ClientStatus {
    /// It sends and receives packets.
    Active,
    /// The peer certified two headers of one height.
    Frozen,
    /// Its newest header is older than the trusting period.
    Expired,
}

impl ClientStatus {
    /// Returns the name that JSON uses.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::Frozen => "frozen",
            Self::Expired => "expired",
        }
    }
}

/// The light client of another zone, with the counters of the packets sent to it.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct ClientRecord {
    /// The client id.
    pub id: ClientId,
    /// Version and hash links.
    pub links: Links,
    /// This ledger's unique name for the peer, such as `retail`.
    pub name: String,
    /// Chain id of the peer.
    pub peer: ChainId,
    /// The id of the peer's client of this ledger.
    pub counterparty: ClientId,
    /// What is trusted. Its epoch and membership advance with the peer's.
    pub trust: ClientTrust,
    /// Height of the newest verified header; the trusted height before the first.
    pub height: u64,
    /// Hash of that header; zero before the first.
    pub header: Hash,
    /// The start of the trusting period: the time of that header, or of the registration or revival
    /// if that is later.
    pub updated_ms: u64,
    /// The height at which the peer certified two headers, if the client is frozen.
    pub frozen_height: Option<u64>,
    /// Maximum number of packets in flight to the peer.
    pub slots: u32,
    /// All slots that have ever held a packet are below this number.
    pub slots_used: u32,
    /// The slot that the next packet tries first.
    pub next_slot: u32,
    /// The sequence of the next packet, starting at 1.
    pub next_sequence: u64,
    /// Number of packets sent and neither acknowledged nor timed out.
    pub in_flight: u32,
    /// Number of packets received from the peer.
    pub received: u64,
}

impl ClientRecord {
    /// Returns the last ledger time at which the client is not expired.
    #[must_use]
    pub fn expires_ms(&self) -> u64 {
        self.updated_ms.saturating_add(self.trust.trusting_period_ms)
    }

    /// Returns the status at the given ledger time.
    #[must_use]
    pub fn status(&self, time_ms: u64) -> ClientStatus {
        if self.frozen_height.is_some() {
            ClientStatus::Frozen
        } else if time_ms > self.expires_ms() {
            ClientStatus::Expired
        } else {
            ClientStatus::Active
        }
    }
}

/// Returns whether `name` has 1 to 32 characters of `a`-`z`, `0`-`9` and `-`, and starts with a
/// letter. Such a name is too short to be taken for an id.
#[must_use]
pub fn is_zone_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    name.len() <= ZONE_NAME_CHARS_MAX
        && name.starts_with(|first: char| first.is_ascii_lowercase())
        && name.bytes().all(is_allowed)
}

/// Validates the fields of a registration.
pub(crate) fn check_zone(name: &str, trust: &ClientTrust, slots: Option<u32>) -> ValidationResult {
    if !is_zone_name(name) {
        return Err(ValidationError::new(Refusal::InvalidZone, "name"));
    }
    if slots.is_some_and(|slots| !(1..=SLOTS_MAX).contains(&slots)) {
        return Err(ValidationError::new(Refusal::InvalidZone, "slots"));
    }
    trust.check()
}
