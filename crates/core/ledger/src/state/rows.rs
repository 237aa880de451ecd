//! The rows of the state: the latest version of each record, without the fields that only the block
//! log needs to keep.

use crate::state::table::Row;
use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_cache::Value;
use kanjo_types::invariant::{guaranteed, narrow};
use kanjo_types::record::{
    Record, RowKey, StateExtra, TokenRecord, UserRecord, WalletRecord, WalletStateRecord,
};
use kanjo_types::signature::KeyHint;
use kanjo_types::stored::Location;
use kanjo_types::zone::binding::is_zone_wallet_number;
use kanjo_types::{Access, Amount, Hash, TokenId, UserId, WalletId, codec};

/// The location of a record version, packed into 64 bits: the height, and the position in the low
/// 24 bits. 2²⁴ transactions is far above the block limit, and 2⁴⁰ heights last a century at full
/// speed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct PackedLocation(u64);

const POSITION_BITS: u32 = 24;

impl PackedLocation {
    fn new(height: u64, position: u32) -> Option<Self> {
        let fits = height >> (u64::BITS - POSITION_BITS) == 0 && position >> POSITION_BITS == 0;
        fits.then(|| Self(height << POSITION_BITS | u64::from(position)))
    }
}

impl From<Location> for PackedLocation {
    fn from(location: Location) -> Self {
        let at = Self::new(location.height, location.position);
        guaranteed(at, "a block holds fewer than 2^24 transactions")
    }
}

impl From<PackedLocation> for Location {
    fn from(PackedLocation(at): PackedLocation) -> Self {
        let position = at & ((1 << POSITION_BITS) - 1);
        Self { height: at >> POSITION_BITS, position: narrow(position, "a position has 24 bits") }
    }
}

/// The latest version of a user.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct UserRow {
    /// The user's id.
    pub id: UserId,
    /// The user's keys.
    pub access: Access,
    /// The point-decompression hint of the key, if the user has a single key.
    pub hint: KeyHint,
    /// The user that registered this one.
    pub sponsor: UserId,
    /// The version number of the record.
    pub version: u64,
    /// The hash of the record.
    pub hash: Hash,
    /// The location of this version in the block log.
    pub at: PackedLocation,
}

impl UserRow {
    pub(super) fn new(user: &UserRecord, hash: Hash, at: PackedLocation) -> Self {
        let UserRecord { id, sponsor, version, .. } = *user;
        // This is cheap for a new user, whose key was validated shortly before.
        let hint = match &user.access {
            Access::Single(key) => KeyHint::for_key(key),
            Access::Shared { .. } => KeyHint::default(),
        };
        Self { id, access: user.access.clone(), hint, sponsor, version, hash, at }
    }
}

/// The latest version of a wallet.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct WalletRow {
    /// The wallet's id.
    pub id: WalletId,
    /// The wallet's owner.
    pub owner: UserId,
    /// Whether it is a zone wallet, which follows from its number.
    pub is_zone_wallet: bool,
    /// The version number of the record.
    pub version: u32,
    /// The hash of the record.
    pub hash: Hash,
    /// The location of this version in the block log.
    pub at: PackedLocation,
}

impl WalletRow {
    pub(super) fn new(wallet: &WalletRecord, hash: Hash, at: PackedLocation) -> Self {
        let (id, is_zone_wallet) = (wallet.id, is_zone_wallet_number(wallet.number));
        let version = narrow(wallet.version, "a wallet has one version");
        Self { id, owner: wallet.owner, is_zone_wallet, version, hash, at }
    }

    pub(crate) fn summary(&self) -> WalletSummary {
        let Self { owner, is_zone_wallet, hash, .. } = *self;
        WalletSummary { owner, is_zone_wallet, hash }
    }
}

/// What a payment needs of a wallet. A wallet never changes, so each of its states has a copy, and
/// a payment reads no wallet row.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct WalletSummary {
    pub owner: UserId,
    pub is_zone_wallet: bool,
    /// The hash of the wallet record.
    pub hash: Hash,
}

/// The latest version of a token.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct TokenRow {
    /// The full record, which is affordable because there are few tokens.
    pub record: TokenRecord,
    /// The hash of the record.
    pub hash: Hash,
    /// The location of this version in the block log.
    pub at: PackedLocation,
}

/// The latest state of a wallet in one token.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct StateRow {
    /// The wallet.
    pub wallet: WalletId,
    /// The token.
    pub token: TokenId,
    /// The spendable balance.
    pub balance: Amount,
    /// Reserved funds, overdraft, claims and the daily total, if any is set.
    pub extra: Option<Box<StateExtra>>,
    /// The version number of the record.
    pub version: u64,
    /// The hash of the record.
    pub hash: Hash,
    /// The hash of the record of the transaction that produced this version.
    pub transaction: Hash,
    /// The location of this version in the block log.
    pub at: PackedLocation,
    pub(crate) summary: WalletSummary,
}

impl StateRow {
    #[inline]
    pub(super) fn new(
        state: &WalletStateRecord,
        summary: WalletSummary,
        hash: Hash,
        at: PackedLocation,
    ) -> Self {
        let WalletStateRecord { wallet, token, balance, version, transaction, .. } = *state;
        let extra = state.extra.clone();
        Self { wallet, token, balance, extra, version, hash, transaction, at, summary }
    }

    /// Returns the extra fields, or their defaults if none is set.
    #[must_use]
    pub fn extra(&self) -> StateExtra {
        self.extra.as_deref().copied().unwrap_or_default()
    }

    /// Returns the net worth: balance + reserved − overdraft, modulo 2¹²⁸.
    #[must_use]
    pub fn worth(&self) -> u128 {
        self.extra().net_position(self.balance)
    }
}

/// The latest version of a row in an auxiliary table ([`kanjo_types::record::Table::AUXILIARY`]).
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct AuxiliaryRow {
    /// The row's key.
    pub key: RowKey,
    /// The full record.
    pub record: Record,
    /// The hash of the record.
    pub hash: Hash,
    /// The location of this version in the block log.
    pub at: PackedLocation,
    /// The ledger time of this version, if it is [finished](Record::is_finished).
    pub finished_ms: Option<u64>,
    /// The memory that the record owns, in bytes. Measuring it takes a pass over the record.
    heap_bytes: u32,
}

impl AuxiliaryRow {
    /// Creates the row of a version that was written at ledger time `time_ms`.
    #[must_use]
    pub fn new(key: RowKey, record: Record, hash: Hash, at: PackedLocation, time_ms: u64) -> Self {
        let heap_bytes = narrow(codec::Sizes::of(&record).decoded, "a record is far below 4 GiB");
        let finished_ms = record.is_finished().then_some(time_ms);
        Self { key, record, hash, at, finished_ms, heap_bytes }
    }
}

impl Value for UserRow {
    fn touch(&self) -> u8 {
        u8::from(matches!(self.access, Access::Single(_))) ^ self.sponsor.0[0] ^ self.hash.0[31]
    }

    fn heap_bytes(&self) -> usize {
        match &self.access {
            Access::Single(_) => 0,
            Access::Shared { .. } => size_of_val(self.access.keys()),
        }
    }
}

impl Value for WalletRow {
    fn touch(&self) -> u8 {
        self.owner.0[0] ^ self.hash.0[31]
    }
}

impl Value for TokenRow {
    fn heap_bytes(&self) -> usize {
        codec::Sizes::of(&self.record).decoded
    }
}

impl Value for StateRow {
    fn touch(&self) -> u8 {
        let summary = self.summary.owner.0[0] ^ self.summary.hash.0[31];
        self.hash.0[0]
            ^ self.transaction.0[31]
            ^ self.balance.0 as u8
            ^ self.token.0 as u8
            ^ summary
    }

    fn heap_bytes(&self) -> usize {
        self.extra.as_deref().map_or(0, size_of_val)
    }
}

impl Value for AuxiliaryRow {
    fn heap_bytes(&self) -> usize {
        self.heap_bytes as usize
    }
}

impl Row for AuxiliaryRow {
    type Key = RowKey;

    fn key(&self) -> RowKey {
        self.key
    }

    fn row_key(key: &RowKey) -> RowKey {
        *key
    }

    fn hash(&self) -> Hash {
        self.hash
    }

    fn location(&self) -> Location {
        self.at.into()
    }

    fn finished_ms(&self) -> Option<u64> {
        self.finished_ms
    }
}

impl Row for UserRow {
    type Key = UserId;

    fn key(&self) -> UserId {
        self.id
    }

    fn row_key(key: &UserId) -> RowKey {
        RowKey::user(*key)
    }

    fn hash(&self) -> Hash {
        self.hash
    }

    fn location(&self) -> Location {
        self.at.into()
    }
}

impl Row for WalletRow {
    type Key = WalletId;

    fn key(&self) -> WalletId {
        self.id
    }

    fn row_key(key: &WalletId) -> RowKey {
        RowKey::wallet(*key)
    }

    fn hash(&self) -> Hash {
        self.hash
    }

    fn location(&self) -> Location {
        self.at.into()
    }
}

impl Row for TokenRow {
    type Key = TokenId;

    fn key(&self) -> TokenId {
        self.record.id
    }

    fn row_key(key: &TokenId) -> RowKey {
        RowKey::token(*key)
    }

    fn hash(&self) -> Hash {
        self.hash
    }

    fn location(&self) -> Location {
        self.at.into()
    }
}

impl Row for StateRow {
    type Key = (WalletId, TokenId);

    fn key(&self) -> Self::Key {
        (self.wallet, self.token)
    }

    fn row_key(key: &Self::Key) -> RowKey {
        RowKey::wallet_state(key.0, key.1)
    }

    fn hash(&self) -> Hash {
        self.hash
    }

    fn location(&self) -> Location {
        self.at.into()
    }
}
