//! The representation of a row version in the MVCC store.

use kanjo_types::codec::Sizes;
use kanjo_types::record::{CoreTable, Record, StateExtra, Table};
use kanjo_types::relation::RelationRecord;
use kanjo_types::row::RowRecord;
use kanjo_types::stored::Location;
use kanjo_types::{Access, Amount, Hash, UserId};
use std::sync::Arc;

/// The size of the reference counts of an [`Arc`].
const ARC_BYTES: usize = 2 * size_of::<usize>();
const USER_BYTES: usize = ARC_BYTES + size_of::<(Access, UserId)>();
const RECORD_BYTES: usize = ARC_BYTES + size_of::<Record>();

/// The content of a row. Users, wallets and wallet states can number in the millions, so they are
/// stored without their key fields and hash links.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Content {
    /// A user's keys, and the sponsor who registered the user.
    User(Arc<(Access, UserId)>),
    /// A wallet's owner.
    Wallet(UserId),
    /// A wallet's balance in one token, and the optional extra state. The balance is stored as
    /// little-endian bytes to avoid the 16-byte alignment of `u128`.
    State([u8; 16], Option<Arc<StateExtra>>),
    /// The full record, for all other tables.
    Record(Arc<Record>),
}

/// A version of a row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Version {
    height: u64,
    /// The version number, starting at 1.
    pub number: u64,
    position: u32,
    /// The hash of the record.
    pub hash: Hash,
    /// The row's content.
    pub content: Content,
}

impl Version {
    /// Creates a version that was written at location `at`.
    #[must_use]
    pub fn new(number: u64, hash: Hash, at: Location, content: Content) -> Self {
        Self { height: at.height, position: at.position, number, hash, content }
    }

    /// Creates a version from a record. Returns `None` for a transaction record, which is not a
    /// row.
    #[must_use]
    pub fn from_record(record: &Record, hash: Hash, at: Location) -> Option<Self> {
        let content = match record {
            Record::Transaction(_) => return None,
            Record::User(user) => Content::User(Arc::new((user.access.clone(), user.sponsor))),
            Record::Wallet(wallet) => Content::Wallet(wallet.owner),
            Record::WalletState(state) => Content::state(state.balance, state.extra.as_deref()),
            _ => Content::Record(Arc::new(record.clone())),
        };
        Some(Self::new(record.version(), hash, at, content))
    }

    /// Returns the record, if this is a row of a user table.
    #[must_use]
    pub fn row(&self) -> Option<&RowRecord> {
        let Content::Record(record) = &self.content else { return None };
        let Record::Row(row) = record.as_ref() else { return None };
        Some(row)
    }

    /// Returns the record, if this is a relation.
    #[must_use]
    pub fn relation(&self) -> Option<&RelationRecord> {
        let Content::Record(record) = &self.content else { return None };
        let Record::Relation(relation) = record.as_ref() else { return None };
        Some(relation)
    }

    /// Returns the location in the block log at which it was written.
    #[must_use]
    pub fn at(&self) -> Location {
        Location { height: self.height, position: self.position }
    }
}

impl Content {
    /// Creates the content of a wallet state.
    #[must_use]
    pub fn state(balance: Amount, extra: Option<&StateExtra>) -> Self {
        Self::State(balance.0.to_le_bytes(), extra.map(|extra| Arc::new(*extra)))
    }

    /// Estimates the memory that the content owns, in bytes.
    pub(crate) fn heap_bytes(&self) -> usize {
        match self {
            Self::User(user) => match &user.0 {
                Access::Single(_) => USER_BYTES,
                Access::Shared { keys, .. } => USER_BYTES + size_of_val(keys.as_slice()),
            },
            Self::Wallet(_) | Self::State(_, None) => 0,
            Self::State(_, Some(_)) => ARC_BYTES + size_of::<StateExtra>(),
            Self::Record(record) => RECORD_BYTES + Sizes::of(record.as_ref()).decoded,
        }
    }

    /// Returns the least memory that the content of a row of `table` owns, in bytes.
    pub(crate) fn heap_bytes_min(table: Table) -> usize {
        match table.as_core() {
            Some(CoreTable::Users) => USER_BYTES,
            Some(CoreTable::Wallets | CoreTable::WalletStates) => 0,
            Some(CoreTable::Tokens) | None => RECORD_BYTES,
        }
    }

    /// Returns whether this content is valid for a row of `table`.
    #[must_use]
    pub fn belongs_to(&self, table: Table) -> bool {
        match self {
            Self::User(_) => table == Table::Users,
            Self::Wallet(_) => table == Table::Wallets,
            Self::State(..) => table == Table::WalletStates,
            Self::Record(record) => record.table_and_key().is_some_and(|(place, _)| place == table),
        }
    }
}
