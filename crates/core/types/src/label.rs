//! Labels: an application's external id, category and metadata for a user, wallet or payment.
//! `docs/concepts/labels.md` specifies the rules.

use crate::codec::read_ascending;
use crate::id::{TransactionId, UserId, WalletId};
use crate::outcome::Refusal;
use crate::record::auxiliary::Links;
use crate::transaction::{Operation, RefusalError, TransactionBody};
use crate::validate::FieldResult;
use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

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

impl Label<'_> {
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

impl Operation {
    /// Returns the target and the content of a `label` operation.
    #[must_use]
    pub fn as_label(&self) -> Option<(LabelTarget, Label<'_>)> {
        let Self::Label { target, external_id, category, metadata } = self else { return None };
        let (external_id, category) = (external_id.as_deref(), category.as_deref());
        Some((*target, Label { external_id, category, metadata }))
    }

    /// Returns whether the operation moves money, now or later, and can therefore be labelled.
    #[must_use]
    pub fn can_be_labelled(&self) -> bool {
        matches!(
            self,
            Self::Issue { .. }
                | Self::Redeem { .. }
                | Self::Transfer { .. }
                | Self::Reserve { .. }
                | Self::Post { .. }
                | Self::ProposeBundle { .. }
                | Self::AgreeBundle { .. }
                | Self::Schedule { .. }
                | Self::PayInterest { .. }
                | Self::Refund { .. }
        )
    }
}

impl TransactionBody {
    /// Returns the labels of the transaction's operations, by the index of the labelled operation.
    #[must_use]
    pub fn payment_labels(&self) -> BTreeMap<u32, Label<'_>> {
        let of_payment = |operation| match Operation::as_label(operation)? {
            (LabelTarget::Operation(index), label) => Some((index, label)),
            _ => None,
        };
        self.operations.iter().filter_map(of_payment).collect()
    }

    /// Verifies that each label of a payment names an earlier operation that has no other label.
    pub(crate) fn check_label_targets(&self) -> Result<(), RefusalError> {
        let mut labelled = BTreeSet::new();
        for (position, operation) in self.operations.iter().enumerate() {
            let Some((LabelTarget::Operation(index), _)) = operation.as_label() else { continue };
            let target =
                self.operations.get(index as usize).filter(|_| (index as usize) < position);
            if !target.is_some_and(Operation::can_be_labelled) || !labelled.insert(index) {
                let field = format!("operations[{position}].target");
                return Err(RefusalError::new(Refusal::InvalidLabel, field));
            }
        }
        Ok(())
    }
}
