//! The steps in which a new ledger takes over the rows and the history of another, its *origin*.
//! `spec/format-export.md#carrying-a-ledger` specifies the rules.
//!
//! ```text
//! empty ── begin ──▶ loading ── transactions, rows, balances ──▶ finish ──▶ open
//! ```
//!
//! # Invariants
//! - A ledger has at most one origin, and gets it before it has a token or a user table.
//! - While it is loading, it takes nothing else but changes of its membership.
//! - A carried transaction keeps its time. Those times do not decrease, and none is after its
//!   block's, so the versions of every balance are in order of time.

use crate::amount::Amount;
use crate::books::{check_category, check_closing, check_time_zone};
use crate::contract::Address;
use crate::field::{
    FieldResult, NUMBER_MAX, ValidationError, ValidationResult, check_each, check_positive,
    check_reference, check_token,
};
use crate::hash::Hash;
use crate::id::{ChainId, RelationId, TokenId, TransactionId, UserId, WalletId};
use crate::interbank::check_banks;
use crate::label::{Label, LabelSubject};
use crate::money::{Grant, check_attribute_name, check_policy};
use crate::outcome::Refusal;
use crate::posting::Posting;
use crate::record::auxiliary::ActionStatus;
use crate::record::{Record, Table};
use crate::row::Value;
use crate::row_key::{Links, RowKey};
use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The tables whose rows a [`CarriedTransaction`] can have. The others hold what is open, or is
/// bound to the chain id or the members of one ledger.
pub const CARRIED_TABLES: [Table; 22] = [
    Table::Users,
    Table::Wallets,
    Table::Tokens,
    Table::Authorities,
    Table::Actions,
    Table::Terms,
    Table::Freezes,
    Table::Reversals,
    Table::Attributes,
    Table::Relations,
    Table::Quotas,
    Table::Suspensions,
    Table::Labels,
    Table::ExternalIds,
    Table::Refunds,
    Table::Closures,
    Table::Books,
    Table::Categories,
    Table::Classifications,
    Table::Accruals,
    Table::Closes,
    Table::WalletBanks,
];

/// The ledger from which another was carried.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(deny_unknown_fields)]
pub struct Origin {
    /// Its chain id.
    pub chain: ChainId,
    /// The height of its last block that was carried.
    pub height: u64,
    /// The hash of that block's header.
    pub header: Hash,
    /// The SHA-256 of the export's `ledger.jsonl`.
    pub export: Hash,
}

/// A ledger's origin, and how much of it has been carried.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct OriginRecord {
    /// The number of the origin, which is 1.
    pub number: u32,
    /// Version and hash links. The version is the number of steps so far.
    pub links: Links,
    /// The other ledger.
    pub origin: Origin,
    /// The time of the last transaction that was carried; 0 before the first.
    pub time_ms: u64,
    /// Whether the last step has been made, which opens the ledger.
    pub is_finished: bool,
}

impl OriginRecord {
    /// The number of the only origin.
    pub const NUMBER: u32 = 1;
}

impl RowKey {
    /// Returns the key of a ledger's origin.
    #[must_use]
    pub fn origin() -> Self {
        Self::padded([&OriginRecord::NUMBER.to_be_bytes()])
    }
}

/// The label that some postings of a carried transaction had, also by inheritance.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CarriedLabel {
    /// The number of the first posting.
    pub first: u32,
    /// The number of postings from that one on.
    pub count: u32,
    /// The user who gave the label.
    pub namespace: UserId,
    /// The external id.
    #[serde(default)]
    pub external_id: Option<String>,
    /// The category.
    #[serde(default)]
    pub category: Option<String>,
    /// Free-form pairs.
    #[serde(default)]
    #[borsh(deserialize_with = "crate::codec::read_ascending")]
    pub metadata: BTreeMap<String, String>,
}

impl CarriedLabel {
    /// Returns the fields that a `label` operation has.
    #[must_use]
    pub fn label(&self) -> Label<'_> {
        Label::new(&self.external_id, &self.category, &self.metadata)
    }

    fn end(&self) -> u64 {
        u64::from(self.first) + u64::from(self.count)
    }
}

/// What a transaction of the origin did, with the ids of this ledger.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CarriedTransaction {
    /// Its id there. What completes an export has none.
    #[serde(default)]
    pub original: Option<TransactionId>,
    /// Its time there, which its record here has too.
    pub time_ms: u64,
    /// The user who asked for it there.
    pub author: UserId,
    /// The versions that it wrote of the [carried tables](CARRIED_TABLES). Their links are ignored.
    #[serde(default)]
    pub rows: Vec<Record>,
    /// Its postings. Each keeps the index of its operation there.
    #[serde(default)]
    pub postings: Vec<Posting>,
    /// The labels of the postings, in their order.
    #[serde(default)]
    pub labels: Vec<CarriedLabel>,
}

impl CarriedTransaction {
    /// Returns the label of the posting with this number.
    #[must_use]
    pub fn label_of(&self, posting: u32) -> Option<&CarriedLabel> {
        let index = self.labels.partition_point(|it| it.end() <= u64::from(posting));
        self.labels.get(index).filter(|it| it.first <= posting)
    }

    fn check(&self) -> ValidationResult {
        check_bounded(self.time_ms, "time_ms")?;
        for (index, row) in self.rows.iter().enumerate() {
            check_row(row).map_err(|error| error.within(&format!("rows[{index}]")))?;
        }
        check_each(&self.postings, "postings", check_posting)?;
        check_each(&self.labels, "labels", |it| it.label().check())?;
        ensure(self.postings.is_sorted_by_key(|it| it.operation), "postings")?;
        let are_in_order = self.labels.is_sorted_by(|a, b| a.end() <= u64::from(b.first))
            && self.labels.iter().all(|it| it.count > 0 && it.end() <= self.postings.len() as u64);
        Ok(ensure(are_in_order, "labels")?)
    }
}

/// A row of a user table.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CarriedRow {
    /// The user whose storage quota holds it.
    pub writer: UserId,
    /// One value for each column.
    pub values: Vec<Value>,
}

/// The balance that a wallet must have once everything is carried.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(deny_unknown_fields)]
pub struct CarriedBalance {
    /// The wallet.
    pub wallet: WalletId,
    /// The token.
    pub token: TokenId,
    /// The balance.
    #[serde(rename = "balance_minor")]
    pub balance: Amount,
    /// The overdraft.
    #[serde(rename = "overdraft_minor")]
    pub overdraft: Amount,
}

/// A step of a `carry` operation.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum CarryStep {
    /// Records the origin, and closes the ledger for everything else.
    Begin(Origin),
    /// Repeats the effects of a transaction.
    Transaction(CarriedTransaction),
    /// Inserts rows into a user table. Their foreign keys are not checked, so any order will do.
    Rows {
        /// The table.
        relation: RelationId,
        /// The rows.
        rows: Vec<CarriedRow>,
    },
    /// Fails unless wallets have the balances of the origin, and nothing on hold.
    Balances(Vec<CarriedBalance>),
    /// Opens the ledger. No step can follow.
    Finish,
}

impl CarryStep {
    pub(crate) fn check(&self) -> ValidationResult {
        match self {
            Self::Begin(origin) => Ok(check_bounded(origin.height, "begin.height")?),
            Self::Transaction(it) => it.check().map_err(|error| error.within("transaction")),
            Self::Rows { .. } | Self::Balances(_) | Self::Finish => Ok(()),
        }
    }

    /// Returns the number of rows, postings and balances.
    #[must_use]
    pub fn size(&self) -> usize {
        match self {
            Self::Transaction(it) => it.rows.len() + it.postings.len(),
            Self::Rows { rows, .. } => rows.len(),
            Self::Balances(balances) => balances.len(),
            Self::Begin(_) | Self::Finish => 0,
        }
    }

    /// Returns the number of public keys.
    pub(crate) fn key_count(&self) -> usize {
        let Self::Transaction(it) = self else { return 0 };
        let keys = |row: &Record| match row {
            Record::User(user) => user.access.keys().len(),
            _ => 0,
        };
        it.rows.iter().map(keys).sum()
    }
}

fn ensure(is_valid: bool, field: &'static str) -> FieldResult {
    if is_valid { Ok(()) } else { Err((Refusal::InvalidCarry, field)) }
}

fn check_bounded(number: u64, field: &'static str) -> FieldResult {
    if number > NUMBER_MAX { Err((Refusal::NumberTooLarge, field)) } else { Ok(()) }
}

fn check_posting(posting: &Posting) -> FieldResult {
    check_positive(&posting.amount)?;
    check_reference(&posting.reference)?;
    ensure(posting.other_ledger().is_none(), "to")?;
    ensure(!(posting.from.changes_supply() && posting.to.changes_supply()), "to")
}

/// Checks what the rules take for granted in a row, as far as that needs no state.
fn check_row(row: &Record) -> ValidationResult {
    let is_carried = row.table_and_key().is_some_and(|(table, _)| CARRIED_TABLES.contains(&table));
    ensure(is_carried, "table")?;
    let checked = match row {
        Record::User(it) if Address::of_keyless(&it.access).is_some() => Ok(()),
        Record::User(it) => it.access.check().map_err(|_| (Refusal::InvalidKeys, "access")),
        Record::Token(it) => {
            let rules = it.rules.iter();
            let scheduled =
                rules.clone().filter_map(|it| Some(&it.scheduled_policy.as_ref()?.policy));
            let mut policies = rules.flat_map(|it| [&it.charter, &it.policy]).chain(scheduled);
            policies.try_for_each(check_policy)?;
            check_token(&it.symbol, &it.name, it.decimals)
        }
        // A user who has removed its guardians keeps a row without holders.
        Record::Authority(it) if it.holders.is_empty() => {
            ensure(it.scope.user().is_some(), "holders")
        }
        Record::Authority(it) => {
            Grant { role: it.role, holders: it.holders.clone(), threshold: it.threshold }.check()
        }
        Record::Action(it) => ensure(
            !matches!(it.status, ActionStatus::Proposed | ActionStatus::Waiting(_)),
            "status",
        ),
        Record::Attribute(it) => check_attribute_name(&it.name),
        Record::Relation(it) => ensure(it.lease.is_none() && it.purge.is_none(), "lease"),
        Record::Label(it) => {
            ensure(!matches!(it.subject, LabelSubject::Payment { .. }), "subject")?;
            Label::new(&it.external_id, &it.category, &it.metadata).check()
        }
        Record::ExternalId(it) => {
            let external_id = Some(it.external_id.as_str());
            Label { external_id, category: None, metadata: &BTreeMap::new() }.check()
        }
        Record::Refund(it) => ensure(
            it.claims.is_empty() && it.returned() <= it.paid && it.unrecovered <= it.reversed,
            "paid_minor",
        ),
        Record::Books(it) => check_time_zone(&it.time_zone)
            .and(check_category(&it.default_category, "default_category")),
        Record::Category(it) => check_category(&it.category, "category"),
        Record::Classification(it) => check_category(&it.category, "category"),
        Record::Close(it) => check_closing(it.token, it.through, &it.lines, it.trial_balance),
        Record::WalletBank(it) => check_banks(&it.tokens),
        _ => Ok(()),
    };
    checked.map_err(ValidationError::from)
}
