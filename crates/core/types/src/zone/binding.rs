//! The rows that tie a financial zone's wallets to their mirrors in a business zone.
//!
//! ```text
//!  financial zone                                     business zone
//!  home wallet ── charge ──▶ zone wallet ── sync ──▶  mirror wallet
//!              ◀── recall ──  (binding)               (mirror)
//! ```
//! A user has at most one zone wallet per zone, and its mirror wallet is wallet 0 of its mirror
//! user. All three ids follow from the user's id in the financial zone.

use crate::amount::{Amount, SignedAmount};
use crate::contract::Address;
use crate::hash::{self, TAG_MIRROR_USER};
use crate::id::{ChainId, ClientId, TokenId, UserId, WalletId, first_16};
use crate::outcome::ResultCode;
use crate::row_key::Links;
use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Serialize};

/// Maximum number of bindings of one user, in all zones and tokens.
pub const BINDINGS_MAX: usize = 256;
/// Maximum number of mirror tokens of a ledger.
pub const MIRROR_TOKENS_MAX: usize = 256;
/// The first four bytes of a zone wallet's number, in big-endian order.
const ZONE_WALLET_PREFIX: [u8; 4] = *b"zone";

/// Returns the number that the zone wallets of `client` have among their owners' wallets.
#[must_use]
pub fn zone_wallet_number(client: ClientId) -> u64 {
    let ([a, b, c, d], [e, f, g, h, ..]) = (ZONE_WALLET_PREFIX, client.0);
    u64::from_be_bytes([a, b, c, d, e, f, g, h])
}

/// Returns whether a wallet number is reserved for zone wallets.
#[must_use]
pub fn is_zone_wallet_number(number: u64) -> bool {
    number.to_be_bytes().starts_with(&ZONE_WALLET_PREFIX)
}

/// Returns the zone wallet of `owner` on the `financial` chain for that chain's `client`.
#[must_use]
pub fn zone_wallet(financial: ChainId, client: ClientId, owner: UserId) -> WalletId {
    WalletId::derive(financial, owner, zone_wallet_number(client))
}

/// Returns the user on the `financial` chain that stands for a contract in the zone of `client`.
#[must_use]
pub fn contract_user(financial: ChainId, client: ClientId, contract: Address) -> UserId {
    UserId::derive(financial, &contract.access(), zone_wallet_number(client))
}

/// Returns the id that a user of the `financial` chain has in every business zone.
#[must_use]
pub fn mirror_user(financial: ChainId, owner: UserId) -> UserId {
    UserId(first_16(hash::digest(TAG_MIRROR_USER, &[&financial.0.0, &owner.0])))
}

/// Returns the wallet on the `business` chain that mirrors the zone wallet of `owner`.
#[must_use]
pub fn mirror_wallet(financial: ChainId, business: ChainId, owner: UserId) -> WalletId {
    WalletId::derive(business, mirror_user(financial, owner), 0)
}

/// All that entered and left a zone wallet other than by its zone's orders. Both sums are modulo
/// 2¹²⁸, so that they can never stop a recall.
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
pub struct ZoneTotals {
    /// Charges, interest, refunds, orders from other banks, and what reversals and claims returned.
    #[serde(rename = "put_in_minor")]
    pub put_in: Amount,
    /// Recalls, refunds, and what reversals and claims took.
    #[serde(rename = "taken_out_minor")]
    pub taken_out: Amount,
}

impl ZoneTotals {
    /// Returns the net change since the `earlier` totals of the same wallet.
    #[must_use]
    pub fn since(self, earlier: Self) -> SignedAmount {
        SignedAmount::between(
            self.taken_out.0.wrapping_sub(earlier.taken_out.0),
            self.put_in.0.wrapping_sub(earlier.put_in.0),
        )
    }
}

/// An issuer's permission to use its token in a business zone. A row of the financial zone.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct ZonePermitRecord {
    /// The client of the business zone.
    pub client: ClientId,
    /// The token.
    pub token: TokenId,
    /// Version and hash links.
    pub links: Links,
    /// Whether holders may bind, charge and order. They can always recall.
    pub allowed: bool,
    /// The home wallet of the zone's contracts; absent if they were never allowed.
    pub custodian: Option<WalletId>,
    /// Number of contracts that have a zone wallet in this token.
    pub contracts: u32,
    /// No further contract gets one once there are this many.
    pub contracts_max: u32,
}

/// How far a business zone is informed of a binding's latest change.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum SyncStatus {
    /// A sync can be sent from this ledger time on, which is zero unless the last one failed.
    Due(u64),
    /// The packet with this sequence is in flight.
    Sent(u64),
    /// The business zone has applied it.
    Synced,
}

/// A zone wallet in one token. A row of the financial zone.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct BindingRecord {
    /// The client of the business zone.
    pub client: ClientId,
    /// The owner of the zone wallet.
    pub owner: UserId,
    /// The token.
    pub token: TokenId,
    /// Version and hash links.
    pub links: Links,
    /// The zone wallet.
    pub wallet: WalletId,
    /// The wallet that charges come from and recalls go to. Its freezes, claims, approval and
    /// limits also govern the zone wallet.
    pub home: WalletId,
    /// The totals that a sync reports.
    pub totals: ZoneTotals,
    /// How far the business zone is informed.
    pub status: SyncStatus,
    /// Number of consecutive syncs that failed.
    pub failures: u8,
    /// Why the last of them failed.
    pub error: Option<ResultCode>,
    /// False if the owner has unbound it. Money that still arrives, such as a refund, can only be
    /// recalled.
    pub is_bound: bool,
    /// The business zone's contract for which the owner stands. The home wallet is then that of
    /// the custodian.
    pub contract: Option<Address>,
}

impl BindingRecord {
    /// Returns the wallet on the `business` chain that mirrors the zone wallet.
    #[must_use]
    pub fn mirror_wallet(&self, financial: ChainId, business: ChainId) -> WalletId {
        let of_user = || mirror_wallet(financial, business, self.owner);
        self.contract.map_or_else(of_user, |contract| contract.wallet(business))
    }

    /// Returns the ledger time from which a relayer should have a sync sent, or `None` if the
    /// latest change is in flight or applied.
    #[must_use]
    pub fn sync_due_ms(&self) -> Option<u64> {
        match self.status {
            SyncStatus::Due(time_ms) => Some(time_ms),
            SyncStatus::Sent(_) | SyncStatus::Synced => None,
        }
    }
}

/// Marks a token as the mirror of a financial zone's token. A row of the business zone.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct MirrorTokenRecord {
    /// The mirror token.
    pub token: TokenId,
    /// Version and hash links.
    pub links: Links,
    /// The client of the financial zone.
    pub client: ClientId,
    /// The token's id in the financial zone.
    pub origin: TokenId,
    /// Number of mirror wallets in this token.
    pub wallets: u32,
    /// The limit on `wallets`, which bounds the memory that the financial zone can claim.
    pub wallets_max: u32,
}

/// What a business zone knows of one binding.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
pub struct MirrorBalance {
    /// The mirror token.
    pub token: TokenId,
    /// The token's id in the financial zone.
    pub origin: TokenId,
    /// The sequence of the newest sync that was applied.
    pub sequence: u64,
    /// The totals of that sync.
    pub totals: ZoneTotals,
    /// What was taken out in the financial zone but was not in the mirror wallet's balance. The
    /// next money to arrive covers it, so if it is positive, the balance is zero.
    #[serde(rename = "shortfall_minor")]
    pub shortfall: Amount,
    /// False if the owner has unbound the zone wallet.
    pub is_bound: bool,
}

/// A mirror user. A row of the business zone.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct MirrorRecord {
    /// The mirror user. For a contract, this is only the key of the row.
    pub user: UserId,
    /// Version and hash links.
    pub links: Links,
    /// The client of the financial zone.
    pub client: ClientId,
    /// The user's id in the financial zone.
    pub owner: UserId,
    /// The mirror wallet. That of a contract is the wallet at its address.
    pub wallet: WalletId,
    /// Whether the user is suspended in the financial zone.
    pub suspended: bool,
    /// One entry per bound token, in order of first sync.
    pub balances: Vec<MirrorBalance>,
    /// How often the user has revoked its standing authority in the financial zone.
    pub revocations: u64,
}

impl MirrorRecord {
    /// Returns the entry of a mirror token.
    #[must_use]
    pub fn balance(&self, token: TokenId) -> Option<&MirrorBalance> {
        self.balances.iter().find(|balance| balance.token == token)
    }
}
