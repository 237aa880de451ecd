//! On-ledger records of netting: the members, their balances and the current round.
//!
//! Each member's balance is confidential and stored as a commitment; `kanjo-netting` defines the
//! commitments and their proofs. The total of all members is public and counts toward the token's
//! supply. Messages and settlements are opaque bytes here, which `kanjo-netting` decodes.
//!
//! Public payments that are queued for lack of funds ([`crate::money::OnInsufficientFunds::Wait`])
//! are netted without commitments. Payers can cap their net outflow with a [`NettingLimit`].

use crate::access::PublicKey;
use crate::amount::Amount;
use crate::field::FieldResult;
use crate::hash::{self, Hash, TAG_NETTING};
use crate::id::{NettingId, ScheduleId, TokenId, UserId, WalletId, first_16};
use crate::outcome::Refusal;
use crate::row_key::Links;
use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Maximum number of members, so that a settlement among all of them fits in one transaction.
pub const MEMBERS_MAX: usize = 128;
/// Maximum size of a message in bytes; enough for a member's obligations to and from all others.
pub const MESSAGE_BYTES_MAX: usize = 65_536;
/// Maximum number of messages per member and round.
pub const MESSAGES_MAX: u8 = 200;
/// Maximum decimal places of a netted token, because committed amounts have 63 bits.
pub const DECIMALS_MAX: u8 = 8;
/// Maximum number of queued payments netted in one operation.
pub const NETTED_MAX: usize = 2_048;
/// Maximum duration of a round, in milliseconds: one day.
pub const ROUND_MAX_MS: u64 = 86_400_000;
/// Time after a wind-down in which only a proven balance is paid, in milliseconds: 30 days. After
/// it, the issuer can divide what is left among the members that have proven none.
pub const CLOSING_PERIOD_MS: u64 = 30 * 86_400_000;

/// A hidden amount: a Pedersen commitment on ristretto255. JSON form: 64 hexadecimal digits.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    Hash,
    BorshSerialize,
    BorshDeserialize,
    Serialize,
    Deserialize,
)]
#[serde(transparent)]
pub struct Commitment(#[serde(with = "crate::row::hexadecimal")] pub [u8; 32]);

impl Commitment {
    /// The commitment to zero with no blinding factor.
    pub const ZERO: Self = Self([0; 32]);
}

/// The amount and blinding factor of a member's balance, encrypted with the member's own key, so
/// that it can recover them from the ledger.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    BorshSerialize,
    BorshDeserialize,
    Serialize,
    Deserialize,
)]
pub struct EncryptedOpening {
    /// The balance after the member's latest settlement. Zero before the first one, when nothing is
    /// encrypted.
    pub nonce: Commitment,
    /// The amount plus a key stream, modulo 2⁶⁴. The ledger adds deposits and subtracts
    /// withdrawals.
    #[serde(with = "crate::wide_integer")]
    pub amount: u64,
    /// The blinding factor XOR a key stream. JSON form: 64 hexadecimal digits.
    #[serde(with = "crate::row::hexadecimal")]
    pub blinding: [u8; 32],
}

/// A member of a netting. Its index in the member list is its number.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(deny_unknown_fields)]
pub struct NettingMember {
    /// The ledger user who posts messages, deposits and withdraws for this member.
    pub user: UserId,
    /// Ed25519 key that signs the member's obligations.
    pub key: PublicKey,
    /// X25519 key for key agreement with other members. JSON form: 64 hexadecimal digits.
    #[serde(with = "crate::row::hexadecimal")]
    pub agreement_key: [u8; 32],
}

/// The time limits of a round's phases, in milliseconds.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(deny_unknown_fields)]
pub struct NettingTimeouts {
    /// Time limit for posting tallies.
    pub gathering_ms: u64,
    /// Time limit for posting proofs, counted from the last change to the statement to prove.
    pub proving_ms: u64,
    /// Time from the opening of a round to its settlement deadline, after which the next round can
    /// open.
    pub round_ms: u64,
}

/// A netting and its latest round.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct NettingRecord {
    /// The netting id.
    pub id: NettingId,
    /// Version and hash links.
    pub links: Links,
    /// The token.
    pub token: TokenId,
    /// Digest of the context and the members. Signatures between members are bound to it.
    pub roster: Hash,
    /// Digest of the members' off-ledger agreement.
    pub context: Hash,
    /// Number of members.
    pub members: u16,
    /// Time limits of each round.
    pub timeouts: NettingTimeouts,
    /// Total funds of all members.
    #[serde(rename = "held_minor")]
    pub held: Amount,
    /// Number of rounds opened so far.
    pub round: u64,
    /// Ledger time at which the latest round opened.
    pub opened_ms: u64,
    /// Number of messages that each member has posted in the latest round.
    pub message_counts: Vec<u8>,
    /// Number of settlements so far.
    pub settled: u64,
    /// Root over the content of the latest settlement; zero if there is none.
    pub settlement: Hash,
    /// The members that the token's rules have excluded from the latest round, in ascending order.
    pub excluded: Vec<u16>,
    /// Ledger time at which the issuer wound the netting down, if it has.
    pub wound_down_ms: Option<u64>,
}

impl NettingRecord {
    /// Returns the last ledger time at which the latest round can settle.
    #[must_use]
    pub fn until_ms(&self) -> u64 {
        self.opened_ms.saturating_add(self.timeouts.round_ms)
    }

    /// Returns whether a round is open at the given ledger time.
    #[must_use]
    pub fn is_open(&self, time_ms: u64) -> bool {
        self.round > 0 && time_ms <= self.until_ms() && self.wound_down_ms.is_none()
    }
}

/// The settled part of one member's obligations to another.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
pub struct SettledObligations {
    /// Number of the creditor member.
    pub to: u16,
    /// Number of settled obligations.
    pub count: u64,
    /// Commitment to their sum.
    pub total: Commitment,
}

/// A member's account in a netting.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct NettingAccount {
    /// The netting.
    pub netting: NettingId,
    /// The member's number.
    pub number: u16,
    /// Version and hash links.
    pub links: Links,
    /// The member's user and keys.
    pub member: NettingMember,
    /// Commitment to the member's balance.
    pub balance: Commitment,
    /// The member's settled obligations, in ascending order of creditor.
    pub settled_obligations: Vec<SettledObligations>,
    /// The only wallet that the member pays in from and out to: its user's wallet number 0. The
    /// token's rules for this wallet apply to the hidden balance too.
    pub wallet: WalletId,
    /// The opening of `balance`, which only the member can decrypt.
    pub opening: EncryptedOpening,
}

/// A cap on a wallet's net outflow through the netting of queued payments, cumulative since it was
/// set.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct NettingLimit {
    /// The token.
    pub token: TokenId,
    /// The wallet that the limit applies to.
    pub from: WalletId,
    /// The counterparty of a bilateral limit; absent for a multilateral limit.
    pub to: Option<WalletId>,
    /// Version and hash links.
    pub links: Links,
    /// The limit as set; `None` if it was lifted.
    #[serde(rename = "max_amount_minor")]
    pub max_amount: Option<Amount>,
    /// The remaining allowance: the limit minus payments made since, plus payments received.
    #[serde(rename = "remaining_minor")]
    pub remaining: Amount,
}

impl NettingId {
    /// Derives the id of the netting of this roster in `token`. There is at most one.
    #[must_use]
    pub fn derive(roster: &Hash, token: TokenId) -> Self {
        Self(first_16(hash::digest(TAG_NETTING, &[&roster.0, &token.0.to_le_bytes()])))
    }
}

fn invalid(field: &'static str) -> FieldResult {
    Err((Refusal::InvalidNetting, field))
}

/// Validates the members and time limits of a new netting.
pub(crate) fn check_netting(members: &[NettingMember], times: &NettingTimeouts) -> FieldResult {
    let users: BTreeSet<UserId> = members.iter().map(|member| member.user).collect();
    let are_ed25519 = members.iter().all(|member| matches!(member.key, PublicKey::Ed25519(_)));
    if !(2..=MEMBERS_MAX).contains(&members.len()) || users.len() < members.len() || !are_ed25519 {
        return invalid("members");
    }
    let NettingTimeouts { gathering_ms, proving_ms, round_ms } = *times;
    let minimum = gathering_ms.checked_add(proving_ms);
    let fits =
        gathering_ms > 0 && proving_ms > 0 && minimum.is_some_and(|minimum| minimum <= round_ms);
    if !fits || round_ms > ROUND_MAX_MS {
        return invalid("timeouts");
    }
    Ok(())
}

/// Validates a list of queued payments.
pub(crate) fn check_netted(schedules: &[ScheduleId]) -> FieldResult {
    let fits = (1..=NETTED_MAX).contains(&schedules.len()) && schedules.is_sorted_by(|a, b| a < b);
    if fits { Ok(()) } else { invalid("schedules") }
}

/// Validates the size of a round message.
pub(crate) fn check_message(message: &[u8]) -> FieldResult {
    if (1..=MESSAGE_BYTES_MAX).contains(&message.len()) { Ok(()) } else { invalid("message") }
}
