//! Labels: an application's external id, category and metadata for a user, wallet or payment.
//! `docs/concepts/payments.md#labels` specifies the rules.

use crate::codec::read_ascending;
use crate::field::FieldResult;
use crate::hash::{self, Hash, TAG_EXTERNAL_ID, Trailing};
use crate::id::{TransactionId, UserId, WalletId, first_16};
use crate::outcome::Refusal;
use crate::row_key::{Links, RowKey};
use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Maximum length of an external id, in bytes.
pub const EXTERNAL_ID_BYTES_MAX: usize = 128;
/// Maximum length of a category or of a metadata key, in bytes.
pub const CATEGORY_BYTES_MAX: usize = 64;
/// Maximum number of metadata pairs in a label.
pub const METADATA_PAIRS_MAX: usize = 16;
/// Maximum length of a metadata value, in bytes.
pub const METADATA_VALUE_BYTES_MAX: usize = 256;

/// The target of a `label` operation.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum LabelTarget {
    /// A user.
    User(UserId),
    /// A wallet.
    Wallet(WalletId),
    /// The payments of the earlier operation of the same transaction that has this index.
    Operation(u32),
}

/// The kind of thing that is labelled. Each kind has its own external ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LabelKind {
    /// A user.
    User = 0,
    /// A wallet.
    Wallet = 1,
    /// An operation that pays.
    Payment = 2,
}

/// A user, wallet or payment that has a label.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum LabelSubject {
    /// A user.
    User(UserId),
    /// A wallet.
    Wallet(WalletId),
    /// The payments of one operation.
    Payment {
        /// The transaction.
        transaction: TransactionId,
        /// Zero-based index of the operation.
        operation: u32,
    },
}

impl LabelTarget {
    /// Returns what a label of the transaction with this id names.
    #[must_use]
    pub fn subject(self, transaction: TransactionId) -> LabelSubject {
        match self {
            Self::User(user) => LabelSubject::User(user),
            Self::Wallet(wallet) => LabelSubject::Wallet(wallet),
            Self::Operation(operation) => LabelSubject::Payment { transaction, operation },
        }
    }
}

impl LabelSubject {
    /// Returns the kind of the subject.
    #[must_use]
    pub fn kind(self) -> LabelKind {
        match self {
            Self::User(_) => LabelKind::User,
            Self::Wallet(_) => LabelKind::Wallet,
            Self::Payment { .. } => LabelKind::Payment,
        }
    }
}

/// The label of a user or wallet. The label of a payment stays in its transaction.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct LabelRecord {
    /// The user or wallet.
    pub subject: LabelSubject,
    /// Version and hash links.
    pub links: Links,
    /// The user who set the label.
    pub namespace: UserId,
    /// The subject's id in that user's own systems.
    pub external_id: Option<String>,
    /// The category, such as `merchant`.
    pub category: Option<String>,
    /// Free-form pairs.
    #[borsh(deserialize_with = "read_ascending")]
    pub metadata: BTreeMap<String, String>,
}

/// The permanent assignment of an external id.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct ExternalIdRecord {
    /// The user who assigned the id.
    pub namespace: UserId,
    /// The external id.
    pub external_id: String,
    /// Version and hash links.
    pub links: Links,
    /// What the id names.
    pub subject: LabelSubject,
}

/// The fields of a `label` operation other than its target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Label<'a> {
    /// The subject's id in the author's own systems.
    pub external_id: Option<&'a str>,
    /// The category.
    pub category: Option<&'a str>,
    /// Free-form pairs.
    pub metadata: &'a BTreeMap<String, String>,
}

impl<'a> Label<'a> {
    /// Borrows the fields of an operation.
    #[must_use]
    pub fn new(
        external_id: &'a Option<String>,
        category: &'a Option<String>,
        metadata: &'a BTreeMap<String, String>,
    ) -> Self {
        Self { external_id: external_id.as_deref(), category: category.as_deref(), metadata }
    }

    pub(crate) fn check(self) -> FieldResult {
        let fits = |text: &str, max| text.len() <= max && !text.chars().any(char::is_control);
        let is_name = |text: &str, max| !text.is_empty() && fits(text, max);
        let is_pair = |(key, value): (&String, &String)| {
            is_name(key, CATEGORY_BYTES_MAX) && fits(value, METADATA_VALUE_BYTES_MAX)
        };
        let field = if !self.external_id.is_none_or(|id| is_name(id, EXTERNAL_ID_BYTES_MAX)) {
            "external_id"
        } else if !self.category.is_none_or(|category| is_name(category, CATEGORY_BYTES_MAX)) {
            "category"
        } else if self.metadata.len() > METADATA_PAIRS_MAX || !self.metadata.iter().all(is_pair) {
            "metadata"
        } else {
            return Ok(());
        };
        Err((Refusal::InvalidLabel, field))
    }
}

impl RowKey {
    /// Returns the key of the label of a user or wallet. No row has the key of a payment.
    #[must_use]
    pub fn label(subject: LabelSubject) -> Self {
        let id = match subject {
            LabelSubject::User(user) => user.0,
            LabelSubject::Wallet(wallet) => wallet.0,
            LabelSubject::Payment { transaction, .. } => first_16(transaction.0),
        };
        Self::padded([&id, &[subject.kind() as u8]])
    }

    /// Returns the key of an external id. The keys of one id in all namespaces are adjacent.
    #[must_use]
    pub fn external_id(kind: LabelKind, external_id: &str, namespace: UserId) -> Self {
        let digest = hash::digest_of(TAG_EXTERNAL_ID, &preimage(kind, external_id));
        Self::in_namespace(digest, namespace)
    }

    fn in_namespace(digest: Hash, namespace: UserId) -> Self {
        Self::padded([&first_16(digest), &namespace.0])
    }

    /// Computes [`RowKey::external_id`] for several ids of payments at a time.
    pub fn payment_ids<'a>(
        ids: impl Iterator<Item = (&'a str, UserId)> + Clone,
    ) -> impl Iterator<Item = Self> {
        let preimages = ids.clone().map(|(id, _)| preimage(LabelKind::Payment, id));
        let digests = hash::digests_of(TAG_EXTERNAL_ID, preimages).into_iter();
        digests.zip(ids).map(|(digest, (_, namespace))| Self::in_namespace(digest, namespace))
    }
}

fn preimage(kind: LabelKind, external_id: &str) -> (u8, Trailing<'_>) {
    (kind as u8, Trailing(external_id.as_bytes()))
}
