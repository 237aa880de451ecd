//! Records: hash-linked versions of the rows of the ledger's tables.
//!
//! Every record contains the hashes of its previous version, of the transaction that created it,
//! and of the records that it references. A transaction record contains the hashes of the wallet
//! states that it spends and of the transactions that created them. Every record therefore commits
//! to its entire history, and every transaction commits to the earlier ones that it depends on.

pub mod auxiliary;
mod declaration;
mod tables;
mod visibility;

pub use crate::row_key::{PARTITIONS, RowKey};
pub use declaration::{
    AuxiliaryRecord, IndexSubject, KeyForm, Retirement, SubjectKind, TableDescriptor, UnknownRow,
};
pub use tables::{CoreTable, Record, Table};
pub use visibility::{Audience, KeyVisibility};

use crate::access::Access;
use crate::amount::Amount;
use crate::block::Header;
use crate::hash::{self, Hash, TAG_RECORD, TAG_SPENT};
use crate::id::{TokenId, TransactionId, UserId, WalletId};
use crate::membership::Membership;
use crate::policy::TokenRules;
use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Serialize};
use smallvec::SmallVec;

/// Number of tables for which the state root has room.
pub const TABLES_MAX: usize = 64;

/// A version of a user.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct UserRecord {
    /// The user id.
    pub id: UserId,
    /// Version number, starting at 1.
    pub version: u64,
    /// The user's keys.
    pub access: Access,
    /// The user who registered this one; the user itself if self-registered or created by the
    /// genesis.
    pub sponsor: UserId,
    /// Hash of the previous version, or zero.
    pub previous: Hash,
    /// Hash of the record of the transaction that created this version.
    pub transaction: Hash,
}

/// A version of a wallet.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct WalletRecord {
    /// The wallet id.
    pub id: WalletId,
    /// Version number, starting at 1.
    pub version: u64,
    /// The user who owns the wallet.
    pub owner: UserId,
    /// Wallet number among the owner's wallets.
    #[serde(with = "crate::wide_integer")]
    pub number: u64,
    /// Hash of the previous version, or zero.
    pub previous: Hash,
    /// Hash of the record of the transaction that created this version.
    pub transaction: Hash,
    /// Hash of the owner's record when this version was created.
    pub owner_record: Hash,
}

/// A version of a token.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct TokenRecord {
    /// The token id.
    pub id: TokenId,
    /// Version number, starting at 1.
    pub version: u64,
    /// Short unique name.
    pub symbol: String,
    /// Long name.
    pub name: String,
    /// Decimal places.
    pub decimals: u8,
    /// The user who issues and redeems the token.
    pub issuer: UserId,
    /// Total ever issued.
    #[serde(rename = "issued_minor")]
    pub issued: Amount,
    /// Total ever redeemed.
    #[serde(rename = "redeemed_minor")]
    pub redeemed: Amount,
    /// Charter and policy; absent if the charter is the default policy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rules: Option<Box<TokenRules>>,
    /// Hash of the previous version, or zero.
    pub previous: Hash,
    /// Hash of the record of the transaction that created this version.
    pub transaction: Hash,
    /// Hash of the issuer's record when this version was created.
    pub issuer_record: Hash,
}

/// The optional amounts of a wallet state besides its balance. Omitted if all are zero.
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
pub struct StateExtra {
    /// Amount on hold; not included in the balance.
    #[serde(rename = "reserved_minor")]
    pub reserved: Amount,
    /// Amount by which the wallet is overdrawn. If this is positive, the balance is zero.
    #[serde(rename = "overdraft_minor")]
    pub overdraft: Amount,
    /// Sum of the open claims that the wallet owes.
    #[serde(rename = "claims_minor")]
    pub claims: Amount,
    /// The UTC day (days since 1970-01-01) that `paid_today` refers to; zero if that amount is
    /// zero.
    pub day: u32,
    /// Amount paid and held on that day. Tracked only if the token has a daily limit.
    #[serde(rename = "paid_today_minor")]
    pub paid_today: Amount,
}

/// A version of a wallet's balance in one token.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct WalletStateRecord {
    /// The wallet.
    pub wallet: WalletId,
    /// The token.
    pub token: TokenId,
    /// Version number, starting at 1.
    pub version: u64,
    /// The balance, excluding held funds.
    #[serde(rename = "balance_minor")]
    pub balance: Amount,
    /// Held funds, overdraft, claims and daily total; `None` if all are zero.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub extra: Option<Box<StateExtra>>,
    /// Hash of the previous version, or zero.
    pub previous: Hash,
    /// Hash of the record of the transaction that created this version.
    pub transaction: Hash,
    /// Hash of the wallet's record when this version was created.
    pub wallet_record: Hash,
    /// Hash of the [`StateJournal`](crate::journal::StateJournal): the postings that led to this
    /// version.
    pub journal: Hash,
}

/// Hash links to a wallet state that a transaction spends and to the transaction that created that
/// state.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
pub struct SpentState {
    /// Hash of the spent state. From protocol version 2, the `kanjo/spent/1` digest of that hash.
    pub state: Hash,
    /// Hash of the record of the transaction that created the state.
    pub transaction: Hash,
}

/// The ledger's record of a transaction. The records that the transaction creates refer to its
/// hash.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct TransactionRecord {
    /// Transaction id: the digest of the signed body.
    pub id: TransactionId,
    /// Digest of the signatures.
    pub witness: Hash,
    /// Block height.
    pub height: u64,
    /// Zero-based position in the block.
    pub position: u32,
    /// Ledger time, milliseconds since 1970-01-01 UTC. It is that of the block, except that a
    /// transaction which was carried from another ledger keeps its earlier time.
    pub time_ms: u64,
    /// Hash of the author's record, whose keys the signatures were verified against. Zero for
    /// self-registration and for system transactions. With several signers, it is the
    /// [`crate::hash::TAG_SIGNERS`] digest of all their record hashes, the author's first.
    pub author_record: Hash,
    /// The spent states: first those that the operations pay from, in order of first payment, then
    /// the other changed states in row order ([`crate::stored::spent_states`]). Empty for a failed
    /// transaction.
    pub spent: Vec<SpentState>,
}

impl SpentState {
    /// Hides the state's hash. That is a field of the state's next version, so a payee who knew it
    /// could find the payer's balance by trying all amounts against the next payment's link.
    pub fn blind(&mut self) {
        self.state = hash::digest(TAG_SPENT, &[&self.state.0]);
    }

    /// [Blinds](Self::blind) several at a time.
    pub fn blind_all<'a>(all: impl Iterator<Item = &'a mut Self>) {
        // Those of a batch of payments need no allocation.
        let all = SmallVec::<[_; 32]>::from_iter(all);
        let states = SmallVec::<[&[u8]; 32]>::from_iter(all.iter().map(|it| &it.state.0[..]));
        let blinded = hash::digests(TAG_SPENT, &states);
        drop(states);
        all.into_iter().zip(blinded).for_each(|(spent, blinded)| spent.state = blinded);
    }
}

impl StateExtra {
    /// Returns the canonical form: `day` is zero if nothing was paid, and the result is `None` if
    /// all fields are zero.
    #[must_use]
    pub fn canonical(mut self) -> Option<Box<Self>> {
        if self.paid_today == Amount::ZERO {
            self.day = 0;
        }
        (self != Self::default()).then(|| Box::new(self))
    }

    /// Returns `balance` + reserved − overdraft, modulo 2¹²⁸.
    #[must_use]
    pub fn net_position(&self, balance: Amount) -> u128 {
        balance.0.wrapping_add(self.reserved.0).wrapping_sub(self.overdraft.0)
    }
}

impl WalletStateRecord {
    /// Returns the wallet and the token.
    #[must_use]
    pub fn key(&self) -> (WalletId, TokenId) {
        (self.wallet, self.token)
    }

    /// Returns the optional amounts, which are all zero if absent.
    #[must_use]
    pub fn extra(&self) -> StateExtra {
        self.extra.as_deref().copied().unwrap_or_default()
    }

    /// Returns balance + reserved − overdraft, modulo 2¹²⁸. Summed over all wallets of a token,
    /// this equals issued − redeemed.
    #[must_use]
    pub fn net_position(&self) -> u128 {
        self.extra().net_position(self.balance)
    }
}

impl TransactionRecord {
    /// The Borsh variant tag of a transaction in [`Record`].
    const KIND: u8 = 4;

    /// Returns the [`Record::hash`] of this record.
    #[must_use]
    pub fn hash(&self) -> Hash {
        hash::digest_of(TAG_RECORD, &(Self::KIND, self))
    }

    /// Computes [`Record::hash`] for a batch of transaction records.
    #[must_use]
    pub fn hashes<'a>(records: impl Iterator<Item = &'a Self>) -> Vec<Hash> {
        hash::digests_of(TAG_RECORD, records.map(|record| (Self::KIND, record)))
    }
}

impl Record {
    /// Returns the record's hash: `SHA-256("kanjo/record/1" ‖ canonical bytes)`.
    #[must_use]
    pub fn hash(&self) -> Hash {
        hash::digest_of(TAG_RECORD, self)
    }

    /// Computes [`Record::hash`] for a batch of records.
    #[must_use]
    pub fn hashes<'a>(records: impl Iterator<Item = &'a Self>) -> Vec<Hash> {
        hash::digests_of(TAG_RECORD, records)
    }
}

impl Membership {
    /// Returns the hash of this membership's record, which headers commit to.
    #[must_use]
    pub fn hash(&self) -> Hash {
        Record::Membership(Box::new(self.clone())).hash()
    }
}

impl Header {
    /// Returns the `membership_hash` of this header's child, after which `membership` is the latest
    /// one. It is computed only if that child created the membership.
    #[must_use]
    pub fn next_membership_hash(&self, membership: &Membership) -> Hash {
        if membership.height > self.height { membership.hash() } else { self.membership_hash }
    }
}
