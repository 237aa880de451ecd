//! The representation of a row version in the MVCC store.

use crate::error::StoreError;
use crate::keys::{DELETED_ROW, LIVE};
use borsh::BorshDeserialize;
use kanjo_types::codec;
use kanjo_types::record::{Record, StateExtra, Table};
use kanjo_types::relation::RelationRecord;
use kanjo_types::row::RowRecord;
use kanjo_types::stored::Location;
use kanjo_types::{Access, Amount, Hash, UserId};
use std::sync::Arc;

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

    /// Returns whether this is the deletion of a row, and no lease can bring the row back.
    pub(crate) fn is_deletion(&self) -> bool {
        self.row().is_some_and(|row| row.values.is_none() && row.replaced().is_none())
    }

    /// Returns the stored value.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(256);
        let liveness = if self.is_deletion() { DELETED_ROW } else { LIVE };
        codec::append(&(liveness, self.height, self.position, self.number, self.hash), &mut out);
        match &self.content {
            Content::User(user) => codec::append(&(0u8, user.as_ref()), &mut out),
            Content::Wallet(owner) => codec::append(&(1u8, owner), &mut out),
            Content::State(balance, extra) => {
                codec::append(&(2u8, balance, extra.as_deref()), &mut out);
            }
            Content::Record(record) => codec::append(&(3u8, record.as_ref()), &mut out),
        }
        out
    }

    pub(crate) fn decode(mut bytes: &[u8]) -> Result<Self, StoreError> {
        let bytes = &mut bytes;
        let (_, height, position, number, hash, tag) = <(u8, _, _, _, _, u8)>::deserialize(bytes)?;
        let content = match tag {
            0 => Content::User(Arc::new(BorshDeserialize::deserialize(bytes)?)),
            1 => Content::Wallet(BorshDeserialize::deserialize(bytes)?),
            2 => {
                let (balance, extra) = <(_, Option<StateExtra>)>::deserialize(bytes)?;
                Content::State(balance, extra.map(Arc::new))
            }
            _ => Content::Record(Arc::new(BorshDeserialize::deserialize(bytes)?)),
        };
        Ok(Self { height, number, position, hash, content })
    }
}

impl Content {
    /// Creates the content of a wallet state.
    #[must_use]
    pub fn state(balance: Amount, extra: Option<&StateExtra>) -> Self {
        Self::State(balance.0.to_le_bytes(), extra.map(|extra| Arc::new(*extra)))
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
