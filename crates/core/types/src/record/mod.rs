//! Records: hash-linked versions of the rows of the ledger's tables.
//!
//! Every record contains the hashes of its previous version, of the transaction that created it,
//! and of the records that it references. A transaction record contains the hashes of the wallet
//! states that it spends and of the transactions that created them. Every record therefore commits
//! to its entire history, and every transaction commits to the earlier ones that it depends on.

pub mod auxiliary;
mod finished;

pub use crate::row_key::{PARTITIONS, RowKey};

use crate::access::Access;
use crate::amount::Amount;
use crate::block::Header;
use crate::bridge::{BridgeRecord, BridgeTokenRecord, BridgeTransferRecord};
use crate::contract::{EvmAccountRecord, EvmCodeRecord, EvmReceiptRecord, EvmStorageRecord};
use crate::hash::{self, Hash, TAG_RECORD};
use crate::id::{TokenId, TransactionId, UserId, WalletId};
use crate::label::{ExternalIdRecord, LabelRecord};
use crate::membership::Membership;
use crate::netting::{NettingAccount, NettingLimit, NettingRecord};
use crate::policy::TokenRules;
use crate::quota::{QuotaRecord, SuspensionRecord};
use crate::record::auxiliary::{
    ActionRecord, AttributeRecord, AuthorityRecord, BundleRecord, ClaimRecord, ClosureRecord,
    FreezeRecord, PendingRecord, RefundRecord, ReversalRecord, ScheduleRecord, TermsRecord,
};
use crate::relation::RelationRecord;
use crate::row::RowRecord;
use crate::row_key::Links;
use crate::zone::binding::{BindingRecord, MirrorRecord, MirrorTokenRecord, ZonePermitRecord};
use crate::zone::client::ClientRecord;
use crate::zone::packet::{PacketReceipt, PacketRecord};
use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Serialize};

/// A table of the ledger that has a state tree.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    BorshSerialize,
    BorshDeserialize,
    Serialize,
    Deserialize,
)]
#[borsh(use_discriminant = true)]
#[serde(rename_all = "snake_case")]
#[repr(u8)]
pub enum Table {
    /// Users by id.
    Users = 0,
    /// Wallets by id.
    Wallets = 1,
    /// Tokens by number.
    Tokens = 2,
    /// Wallet states by wallet id and token number.
    WalletStates = 3,
    /// Pending payments by id.
    PendingPayments = 4,
    /// On-ledger bundles by id.
    Bundles = 5,
    /// Scheduled and recurring payments by id.
    Schedules = 6,
    /// Holders of roles by scope and role.
    Authorities = 7,
    /// Administrative actions by id.
    Actions = 8,
    /// Wallet terms by wallet id and token number.
    Terms = 9,
    /// Freezes by target and token number.
    Freezes = 10,
    /// Reversed transactions, by a digest of the transaction id and token.
    Reversals = 11,
    /// Claims by id.
    Claims = 12,
    /// Commitments to personal attributes, by user id and a digest of the name.
    Attributes = 13,
    /// The membership of the cluster by epoch.
    Memberships = 14,
    /// User-defined tables and views by number.
    Relations = 15,
    /// Rows of user-defined tables, by a key derived from the primary key ([`crate::row`]).
    Rows = 16,
    /// Nettings by id.
    Nettings = 17,
    /// Netting accounts by netting id and member number.
    NettingAccounts = 18,
    /// Netting limits, by a digest of both wallets and the token.
    NettingLimits = 19,
    /// Usage and individual limits by user id.
    Quotas = 20,
    /// Suspensions by user id.
    Suspensions = 21,
    /// Labels of users and wallets, by their id and kind.
    Labels = 22,
    /// External ids, by a digest of the kind and the id, and then by namespace.
    ExternalIds = 23,
    /// Refunds by payment id.
    Refunds = 24,
    /// Closures by wallet id.
    Closures = 25,
    /// Light clients of other zones by id.
    ZoneClients = 26,
    /// Packets sent to other zones, by client id and slot.
    ZonePackets = 27,
    /// Receipts of packets from other zones, by client id and slot.
    ZoneReceipts = 28,
    /// Issuers' permits by client id and token number.
    ZonePermits = 29,
    /// Bindings by client id, owner and token number.
    Bindings = 30,
    /// Mirror tokens by token number.
    MirrorTokens = 31,
    /// Mirror users by user id.
    Mirrors = 32,
    /// EVM accounts, by a digest of the address.
    EvmAccounts = 33,
    /// Code of contracts by its Keccak-256.
    EvmCode = 34,
    /// Storage of contracts, by digests of the address and the slot.
    EvmStorage = 35,
    /// Calls and logs, by Ethereum hash or transaction id.
    EvmReceipts = 36,
    /// Bridges by id.
    Bridges = 37,
    /// Tokens that may cross, by bridge id and token number.
    BridgeTokens = 38,
    /// Transfers by bridge id, direction and sequence.
    BridgeTransfers = 39,
}

impl Table {
    /// Every table, in the order of the state root.
    pub const ALL: [Self; 40] = [
        Self::Users,
        Self::Wallets,
        Self::Tokens,
        Self::WalletStates,
        Self::PendingPayments,
        Self::Bundles,
        Self::Schedules,
        Self::Authorities,
        Self::Actions,
        Self::Terms,
        Self::Freezes,
        Self::Reversals,
        Self::Claims,
        Self::Attributes,
        Self::Memberships,
        Self::Relations,
        Self::Rows,
        Self::Nettings,
        Self::NettingAccounts,
        Self::NettingLimits,
        Self::Quotas,
        Self::Suspensions,
        Self::Labels,
        Self::ExternalIds,
        Self::Refunds,
        Self::Closures,
        Self::ZoneClients,
        Self::ZonePackets,
        Self::ZoneReceipts,
        Self::ZonePermits,
        Self::Bindings,
        Self::MirrorTokens,
        Self::Mirrors,
        Self::EvmAccounts,
        Self::EvmCode,
        Self::EvmStorage,
        Self::EvmReceipts,
        Self::Bridges,
        Self::BridgeTokens,
        Self::BridgeTransfers,
    ];

    /// The auxiliary tables ([`crate::record::auxiliary`]), in the order of the state root.
    pub const AUXILIARY: [Self; 36] = [
        Self::PendingPayments,
        Self::Bundles,
        Self::Schedules,
        Self::Authorities,
        Self::Actions,
        Self::Terms,
        Self::Freezes,
        Self::Reversals,
        Self::Claims,
        Self::Attributes,
        Self::Memberships,
        Self::Relations,
        Self::Rows,
        Self::Nettings,
        Self::NettingAccounts,
        Self::NettingLimits,
        Self::Quotas,
        Self::Suspensions,
        Self::Labels,
        Self::ExternalIds,
        Self::Refunds,
        Self::Closures,
        Self::ZoneClients,
        Self::ZonePackets,
        Self::ZoneReceipts,
        Self::ZonePermits,
        Self::Bindings,
        Self::MirrorTokens,
        Self::Mirrors,
        Self::EvmAccounts,
        Self::EvmCode,
        Self::EvmStorage,
        Self::EvmReceipts,
        Self::Bridges,
        Self::BridgeTokens,
        Self::BridgeTransfers,
    ];
}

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
    pub issued: Amount,
    /// Total ever redeemed.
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
    /// Amount reserved for open pending payments; not included in the balance.
    pub reserved: Amount,
    /// Amount by which the wallet is overdrawn. If this is positive, the balance is zero.
    pub overdraft: Amount,
    /// Sum of the open claims that the wallet owes.
    pub claims: Amount,
    /// The UTC day (days since 1970-01-01) that `paid_today` refers to; zero if that amount is
    /// zero.
    pub day: u32,
    /// Amount paid and reserved on that day. Tracked only if the token has a daily limit.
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
    /// The balance, excluding reserved funds.
    pub balance: Amount,
    /// Reserved funds, overdraft, claims and daily total; `None` if all are zero.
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
    /// Hash of the spent state.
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
    /// Ledger time, milliseconds since 1970-01-01 UTC.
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

/// A version of a row of any table.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(remote = "Self", tag = "table", rename_all = "snake_case")]
pub enum Record {
    /// A row of `users`.
    User(UserRecord),
    /// A row of `wallets`.
    Wallet(WalletRecord),
    /// A row of `tokens`.
    Token(Box<TokenRecord>),
    /// A row of `wallet_states`.
    WalletState(WalletStateRecord),
    /// A row of `transactions`.
    Transaction(Box<TransactionRecord>),
    /// A row of `pending_payments`.
    Pending(Box<PendingRecord>),
    /// A row of `bundles`.
    Bundle(Box<BundleRecord>),
    /// A row of `schedules`.
    Schedule(Box<ScheduleRecord>),
    /// A row of `authorities`.
    Authority(Box<AuthorityRecord>),
    /// A row of `actions`.
    Action(Box<ActionRecord>),
    /// A row of `terms`.
    Terms(Box<TermsRecord>),
    /// A row of `freezes`.
    Freeze(Box<FreezeRecord>),
    /// A row of `reversals`.
    Reversal(Box<ReversalRecord>),
    /// A row of `claims`.
    Claim(Box<ClaimRecord>),
    /// A row of `attributes`.
    Attribute(Box<AttributeRecord>),
    /// A row of `memberships`.
    Membership(Box<Membership>),
    /// A row of `relations`.
    Relation(Box<RelationRecord>),
    /// A row of `rows`.
    Row(Box<RowRecord>),
    /// A row of `nettings`.
    Netting(Box<NettingRecord>),
    /// A row of `netting_accounts`.
    NettingAccount(Box<NettingAccount>),
    /// A row of `netting_limits`.
    NettingLimit(Box<NettingLimit>),
    /// A row of `quotas`.
    Quota(Box<QuotaRecord>),
    /// A row of `suspensions`.
    Suspension(Box<SuspensionRecord>),
    /// A row of `labels`.
    Label(Box<LabelRecord>),
    /// A row of `external_ids`.
    ExternalId(Box<ExternalIdRecord>),
    /// A row of `refunds`.
    Refund(Box<RefundRecord>),
    /// A row of `closures`.
    Closure(Box<ClosureRecord>),
    /// A row of `zone_clients`.
    ZoneClient(Box<ClientRecord>),
    /// A row of `zone_packets`.
    ZonePacket(Box<PacketRecord>),
    /// A row of `zone_receipts`.
    ZoneReceipt(Box<PacketReceipt>),
    /// A row of `zone_permits`.
    ZonePermit(Box<ZonePermitRecord>),
    /// A row of `bindings`.
    Binding(Box<BindingRecord>),
    /// A row of `mirror_tokens`.
    MirrorToken(Box<MirrorTokenRecord>),
    /// A row of `mirrors`.
    Mirror(Box<MirrorRecord>),
    /// A row of `evm_accounts`.
    EvmAccount(Box<EvmAccountRecord>),
    /// A row of `evm_code`.
    EvmCode(Box<EvmCodeRecord>),
    /// A row of `evm_storage`.
    EvmStorage(Box<EvmStorageRecord>),
    /// A row of `evm_receipts`.
    EvmReceipt(Box<EvmReceiptRecord>),
    /// A row of `bridges`.
    Bridge(Box<BridgeRecord>),
    /// A row of `bridge_tokens`.
    BridgeToken(Box<BridgeTokenRecord>),
    /// A row of `bridge_transfers`.
    BridgeTransfer(Box<BridgeTransferRecord>),
}

crate::compiled_once!(Record);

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

    /// Returns the table and key of the row, or `None` for a transaction, which belongs to its
    /// block's tree and not to the state.
    #[must_use]
    pub fn table_and_key(&self) -> Option<(Table, RowKey)> {
        Some(match self {
            Self::User(record) => (Table::Users, RowKey::user(record.id)),
            Self::Wallet(record) => (Table::Wallets, RowKey::wallet(record.id)),
            Self::Token(record) => (Table::Tokens, RowKey::token(record.id)),
            Self::WalletState(record) => {
                (Table::WalletStates, RowKey::wallet_state(record.wallet, record.token))
            }
            Self::Transaction(_) => return None,
            Self::Pending(record) => (Table::PendingPayments, RowKey::item(record.id.0)),
            Self::Bundle(record) => (Table::Bundles, RowKey::item(record.id.0)),
            Self::Schedule(record) => (Table::Schedules, RowKey::item(record.id.0)),
            Self::Authority(record) => {
                (Table::Authorities, RowKey::authority(record.scope, record.role))
            }
            Self::Action(record) => (Table::Actions, RowKey::item(record.id.0)),
            Self::Terms(record) => {
                (Table::Terms, RowKey::wallet_state(record.wallet, record.token))
            }
            Self::Freeze(record) => (Table::Freezes, RowKey::freeze(record.token, record.target)),
            Self::Reversal(record) => {
                (Table::Reversals, RowKey::reversal(record.original, record.token))
            }
            Self::Claim(record) => (Table::Claims, RowKey::item(record.id.0)),
            Self::Attribute(record) => {
                (Table::Attributes, RowKey::attribute(record.user, &record.name))
            }
            Self::Membership(record) => (Table::Memberships, RowKey::epoch(record.epoch)),
            Self::Relation(record) => (Table::Relations, RowKey::relation(record.number)),
            Self::Row(record) => (Table::Rows, record.key),
            Self::Netting(record) => (Table::Nettings, RowKey::item(record.id.0)),
            Self::NettingAccount(record) => {
                (Table::NettingAccounts, RowKey::netting_account(record.netting, record.number))
            }
            Self::NettingLimit(record) => {
                (Table::NettingLimits, RowKey::netting_limit(record.token, record.from, record.to))
            }
            Self::Quota(record) => (Table::Quotas, RowKey::user(record.user)),
            Self::Suspension(record) => (Table::Suspensions, RowKey::user(record.user)),
            Self::Label(record) => (Table::Labels, RowKey::label(record.subject)),
            Self::ExternalId(record) => {
                let ExternalIdRecord { subject, external_id, namespace, .. } = &**record;
                (Table::ExternalIds, RowKey::external_id(subject.kind(), external_id, *namespace))
            }
            Self::Refund(record) => (Table::Refunds, RowKey::refund(record.payment)),
            Self::Closure(record) => (Table::Closures, RowKey::wallet(record.wallet)),
            Self::ZoneClient(record) => (Table::ZoneClients, RowKey::item(record.id.0)),
            Self::ZonePacket(record) => {
                (Table::ZonePackets, RowKey::slot(record.packet.source_client, record.slot))
            }
            Self::ZoneReceipt(record) => {
                (Table::ZoneReceipts, RowKey::slot(record.packet.destination_client, record.slot))
            }
            Self::ZonePermit(record) => {
                (Table::ZonePermits, RowKey::zone_permit(record.client, record.token))
            }
            Self::Binding(record) => {
                (Table::Bindings, RowKey::binding(record.client, record.owner, record.token))
            }
            Self::MirrorToken(record) => (Table::MirrorTokens, RowKey::token(record.token)),
            Self::Mirror(record) => (Table::Mirrors, RowKey::user(record.user)),
            Self::EvmAccount(it) => (Table::EvmAccounts, RowKey::evm_account(it.address)),
            Self::EvmCode(it) => (Table::EvmCode, RowKey(it.code_hash)),
            Self::EvmStorage(it) => (Table::EvmStorage, RowKey::evm_storage(it.address, it.slot)),
            Self::EvmReceipt(it) => (Table::EvmReceipts, RowKey(it.hash)),
            Self::Bridge(it) => (Table::Bridges, RowKey::item(it.id.0)),
            Self::BridgeToken(it) => {
                (Table::BridgeTokens, RowKey::bridge_token(it.bridge, it.token))
            }
            Self::BridgeTransfer(it) => (
                Table::BridgeTransfers,
                RowKey::bridge_transfer(it.bridge, it.direction, it.sequence),
            ),
        })
    }

    /// Returns the version and hash links of an auxiliary record, or `None` for other records.
    #[must_use]
    pub fn links(&self) -> Option<&Links> {
        Some(match self {
            Self::Pending(record) => &record.links,
            Self::Bundle(record) => &record.links,
            Self::Schedule(record) => &record.links,
            Self::Authority(record) => &record.links,
            Self::Action(record) => &record.links,
            Self::Terms(record) => &record.links,
            Self::Freeze(record) => &record.links,
            Self::Reversal(record) => &record.links,
            Self::Claim(record) => &record.links,
            Self::Attribute(record) => &record.links,
            Self::Membership(record) => &record.links,
            Self::Relation(record) => &record.links,
            Self::Row(record) => &record.links,
            Self::Netting(record) => &record.links,
            Self::NettingAccount(record) => &record.links,
            Self::NettingLimit(record) => &record.links,
            Self::Quota(record) => &record.links,
            Self::Suspension(record) => &record.links,
            Self::Label(record) => &record.links,
            Self::ExternalId(record) => &record.links,
            Self::Refund(record) => &record.links,
            Self::Closure(record) => &record.links,
            Self::ZoneClient(record) => &record.links,
            Self::ZonePacket(record) => &record.links,
            Self::ZoneReceipt(record) => &record.links,
            Self::ZonePermit(record) => &record.links,
            Self::Binding(record) => &record.links,
            Self::MirrorToken(record) => &record.links,
            Self::Mirror(record) => &record.links,
            Self::EvmAccount(record) => &record.links,
            Self::EvmCode(record) => &record.links,
            Self::EvmStorage(record) => &record.links,
            Self::EvmReceipt(record) => &record.links,
            Self::Bridge(record) => &record.links,
            Self::BridgeToken(record) => &record.links,
            Self::BridgeTransfer(record) => &record.links,
            Self::User(_)
            | Self::Wallet(_)
            | Self::Token(_)
            | Self::WalletState(_)
            | Self::Transaction(_) => return None,
        })
    }

    /// Returns a mutable reference to [`Record::links`].
    pub fn links_mut(&mut self) -> Option<&mut Links> {
        Some(match self {
            Self::Pending(record) => &mut record.links,
            Self::Bundle(record) => &mut record.links,
            Self::Schedule(record) => &mut record.links,
            Self::Authority(record) => &mut record.links,
            Self::Action(record) => &mut record.links,
            Self::Terms(record) => &mut record.links,
            Self::Freeze(record) => &mut record.links,
            Self::Reversal(record) => &mut record.links,
            Self::Claim(record) => &mut record.links,
            Self::Attribute(record) => &mut record.links,
            Self::Membership(record) => &mut record.links,
            Self::Relation(record) => &mut record.links,
            Self::Row(record) => &mut record.links,
            Self::Netting(record) => &mut record.links,
            Self::NettingAccount(record) => &mut record.links,
            Self::NettingLimit(record) => &mut record.links,
            Self::Quota(record) => &mut record.links,
            Self::Suspension(record) => &mut record.links,
            Self::Label(record) => &mut record.links,
            Self::ExternalId(record) => &mut record.links,
            Self::Refund(record) => &mut record.links,
            Self::Closure(record) => &mut record.links,
            Self::ZoneClient(record) => &mut record.links,
            Self::ZonePacket(record) => &mut record.links,
            Self::ZoneReceipt(record) => &mut record.links,
            Self::ZonePermit(record) => &mut record.links,
            Self::Binding(record) => &mut record.links,
            Self::MirrorToken(record) => &mut record.links,
            Self::Mirror(record) => &mut record.links,
            Self::EvmAccount(record) => &mut record.links,
            Self::EvmCode(record) => &mut record.links,
            Self::EvmStorage(record) => &mut record.links,
            Self::EvmReceipt(record) => &mut record.links,
            Self::Bridge(record) => &mut record.links,
            Self::BridgeToken(record) => &mut record.links,
            Self::BridgeTransfer(record) => &mut record.links,
            Self::User(_)
            | Self::Wallet(_)
            | Self::Token(_)
            | Self::WalletState(_)
            | Self::Transaction(_) => return None,
        })
    }

    /// Returns the version number, or 0 for a transaction, which is not versioned.
    #[must_use]
    pub fn version(&self) -> u64 {
        match self {
            Self::User(record) => record.version,
            Self::Wallet(record) => record.version,
            Self::Token(record) => record.version,
            Self::WalletState(record) => record.version,
            Self::Transaction(_) => 0,
            _ => self.links().map_or(0, |links| links.version),
        }
    }

    /// Returns the hash of the previous version, or zero for a first version or a transaction.
    #[must_use]
    pub fn previous(&self) -> Hash {
        match self {
            Self::User(record) => record.previous,
            Self::Wallet(record) => record.previous,
            Self::Token(record) => record.previous,
            Self::WalletState(record) => record.previous,
            Self::Transaction(_) => Hash::ZERO,
            _ => self.links().map_or(Hash::ZERO, |links| links.previous),
        }
    }

    /// Returns the record hash of the transaction that created this record, or zero for a
    /// transaction.
    #[must_use]
    pub fn transaction(&self) -> Hash {
        match self {
            Self::User(record) => record.transaction,
            Self::Wallet(record) => record.transaction,
            Self::Token(record) => record.transaction,
            Self::WalletState(record) => record.transaction,
            Self::Transaction(_) => Hash::ZERO,
            _ => self.links().map_or(Hash::ZERO, |links| links.transaction),
        }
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
