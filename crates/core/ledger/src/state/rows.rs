//! In-memory rows: the latest version of each record, without the fields that only the block log
//! needs to keep.

use crate::state::table::Row;
use borsh::io::{self, Read, Write};
use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_proof::state::leaf_group_size;
use kanjo_types::invariant::{guaranteed, narrow};
use kanjo_types::record::{Record, RowKey, StateExtra, Table, TokenRecord};
use kanjo_types::signature::KeyHint;
use kanjo_types::stored::Location;
use kanjo_types::{Access, Amount, Hash, TokenId, UserId, WalletId};

/// The location of a record version, packed into 64 bits: the height, and the position in the low
/// 24 bits. 2²⁴ transactions is far above the block limit, and 2⁴⁰ heights last a century at full
/// speed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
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

/// Encoded in checkpoints as a `u64` height and a `u32` position.
impl BorshSerialize for PackedLocation {
    fn serialize<W: Write>(&self, writer: &mut W) -> io::Result<()> {
        let Location { height, position } = (*self).into();
        (height, position).serialize(writer)
    }
}

impl BorshDeserialize for PackedLocation {
    fn deserialize_reader<R: Read>(reader: &mut R) -> io::Result<Self> {
        let (height, position) = BorshDeserialize::deserialize_reader(reader)?;
        let too_large =
            || io::Error::new(io::ErrorKind::InvalidData, "block height or position out of range");
        Self::new(height, position).ok_or_else(too_large)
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

/// The latest state of a wallet in one token. It occupies exactly two cache lines, because every
/// payment accesses two of these rows at random.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
#[repr(align(64))]
pub struct StateRow {
    /// The wallet.
    pub wallet: WalletId,
    /// The token.
    pub token: TokenId,
    /// The slot of the wallet's row, which is in the same partition. It saves a look-up per
    /// payment.
    pub wallet_slot: u32,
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
}

const _: () = assert!(size_of::<StateRow>() == 128);

impl StateRow {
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
}

impl AuxiliaryRow {
    /// Creates the row of a version that was written at ledger time `time_ms`.
    #[must_use]
    pub fn new(key: RowKey, record: Record, hash: Hash, at: PackedLocation, time_ms: u64) -> Self {
        Self { key, finished_ms: record.is_finished().then_some(time_ms), record, hash, at }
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
}

impl Row for UserRow {
    type Key = UserId;
    const LEAF_GROUP_LEN: u32 = leaf_group_size(Table::Users);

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
    const LEAF_GROUP_LEN: u32 = leaf_group_size(Table::Wallets);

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
    const LEAF_GROUP_LEN: u32 = leaf_group_size(Table::WalletStates);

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
