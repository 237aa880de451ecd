//! Proof verification errors.

use crate::account_statement::StatementError;
use crate::merkle::MerkleError;
use crate::path::StatePathError;
use crate::trust::Link;
use crate::utc::Span;
use kanjo_types::codec::DecodeError;
use kanjo_types::genesis::GenesisError;
use kanjo_types::membership::CertificateError;
use kanjo_types::quorum::Quorum;
use kanjo_types::record::RowKey;
use kanjo_types::{ActionId, ChainId, Hash, Table, TransactionId};

/// The first failure found while verifying a proof.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProofError {
    /// The genesis to verify against is invalid.
    #[error("the genesis is invalid: {0}")]
    Genesis(#[from] GenesisError),
    /// The bytes do not decode as a proof.
    #[error("cannot decode the proof: {0}")]
    Decode(#[from] DecodeError),
    /// The header version is not supported.
    #[error("unsupported header version {0}; this software supports version 1")]
    HeaderVersion(u8),
    /// The proof belongs to a different ledger.
    #[error("the proof is for ledger {found}, but the genesis is for ledger {expected}")]
    WrongChain {
        /// Chain id of the genesis.
        expected: ChainId,
        /// Chain id in the proof.
        found: ChainId,
    },
    /// The certificate's epoch is not known yet.
    #[error(
        "the certificate is from epoch {found}, but only epochs 0 to {known} are known \
            (the proof must include all memberships since the genesis)"
    )]
    Epoch {
        /// Epoch of the certificate.
        found: u64,
        /// Latest known epoch.
        known: u64,
    },
    /// The header's height is outside the certificate's epoch.
    #[error("the voters of epoch {epoch} cannot certify height {height}")]
    WrongEpoch {
        /// Epoch of the certificate.
        epoch: u64,
        /// Height of the header.
        height: u64,
    },
    /// A membership proof is out of sequence.
    #[error("got a membership proof for epoch {found}; expected epoch {expected}")]
    NotNextEpoch {
        /// The epoch that follows the latest known one.
        expected: u64,
        /// Epoch of the proven membership.
        found: u64,
    },
    /// A membership changes something that no transaction can.
    #[error("the membership of epoch {epoch} changes the finality mode or a member's identity")]
    BrokenSuccession {
        /// Epoch of the membership.
        epoch: u64,
    },
    /// The certificate has too few votes, votes from non-voters, bad signatures, or too few
    /// executors.
    #[error("the certificate does not count: {0}")]
    Certificate(#[from] CertificateError),
    /// A record has the wrong kind.
    #[error("the proof contains a record from {found}; expected {expected}")]
    WrongRecord {
        /// The required kind.
        expected: &'static str,
        /// The kind in the proof.
        found: &'static str,
    },
    /// The path is for a different table or partition than the row.
    #[error(
        "the path is for {found:?} partition {found_partition}, but the row belongs to \
            {expected:?} partition {expected_partition}"
    )]
    WrongPartition {
        /// Table of the row.
        expected: Table,
        /// Partition of the row.
        expected_partition: u16,
        /// Table of the path.
        found: Table,
        /// Partition of the path.
        found_partition: u16,
    },
    /// The state path is malformed.
    #[error("the path for key {} is malformed: {error}", .key.0)]
    StatePath {
        /// Key of the leaf.
        key: RowKey,
        /// The cause.
        error: StatePathError,
    },
    /// The path leads to a different state root.
    #[error("the path for key {} leads to state root {computed}, but the header has {expected}", .key.0)]
    StateRootMismatch {
        /// Key of the leaf.
        key: RowKey,
        /// State root of the header.
        expected: Hash,
        /// State root computed from the path.
        computed: Hash,
    },
    /// The low leaf does not enclose the key.
    #[error(
        "key {} is not strictly between {} and {}, so its absence is not proven",
        .key.0, .low.0, .next.0
    )]
    NotBetween {
        /// The key claimed to be absent.
        key: RowKey,
        /// Key of the low leaf.
        low: RowKey,
        /// Next key of the low leaf.
        next: RowKey,
    },
    /// The range is reversed, spans two partitions, or starts at the minimum key.
    #[error(
        "invalid range from {} to {}: it must be ascending, start above zero and stay in \
            one partition",
        .from.0, .to.0
    )]
    InvalidRange {
        /// First key of the range.
        from: RowKey,
        /// Last key of the range.
        to: RowKey,
    },
    /// The range's keys do not match the primary key values that it claims to cover.
    #[error("the requested primary key values do not match the range from {} to {}",
        .from.0, .to.0)]
    KeyMismatch {
        /// First key.
        from: RowKey,
        /// Last key.
        to: RowKey,
    },
    /// The low leaf is inside the range.
    #[error("the low leaf has key {}, which is not below the start of the range, {}", .low.0, .from.0)]
    LowNotBelow {
        /// Key of the low leaf.
        low: RowKey,
        /// First key of the range.
        from: RowKey,
    },
    /// A row is missing from the range, or an extra row is present.
    #[error("expected {} as the next key, but the proof continues with {}", .expected.0, .found.0)]
    BrokenList {
        /// The key that the previous leaf points to.
        expected: RowKey,
        /// Key of the row in the proof.
        found: RowKey,
    },
    /// A row is outside the range.
    #[error("key {} is outside the range from {} to {}", .key.0, .from.0, .to.0)]
    OutsideRange {
        /// Key of the row.
        key: RowKey,
        /// First key of the range.
        from: RowKey,
        /// Last key of the range.
        to: RowKey,
    },
    /// The list stops before the end of the range.
    #[error("the list stops before key {}, which is in the range up to {}", .next.0, .to.0)]
    TruncatedRange {
        /// Key that the last leaf points to.
        next: RowKey,
        /// Last key of the range.
        to: RowKey,
    },
    /// A Merkle path in one of the header's trees is invalid.
    #[error("in the {tree} tree: {error}")]
    Tree {
        /// `transactions`, `receipts`, `rows` or `history`.
        tree: &'static str,
        /// The cause.
        error: MerkleError,
    },
    /// The receipt and the record belong to different transactions.
    #[error("the receipt is for transaction {receipt}, but the record was created by {record}")]
    ReceiptMismatch {
        /// Transaction of the receipt.
        receipt: Hash,
        /// The transaction that created the record.
        record: Hash,
    },
    /// A part of the proof has a different transaction id.
    #[error("the {part} is for transaction {found}, but the signed transaction is {expected}")]
    WrongTransaction {
        /// `record` or `receipt`.
        part: &'static str,
        /// Id of the signed transaction.
        expected: TransactionId,
        /// Id found in that part.
        found: TransactionId,
    },
    /// The record commits to different signatures.
    #[error("the record's witness digest is {expected}, but the signatures hash to {found}")]
    WrongWitness {
        /// Witness digest in the record.
        expected: Hash,
        /// Digest of the signatures in the proof.
        found: Hash,
    },
    /// Two parts of the proof disagree on a value.
    #[error("{what} is {found} in one part and {expected} in the other; they must agree")]
    ValueMismatch {
        /// Name of the value.
        what: &'static str,
        /// The value in the authoritative part.
        expected: u64,
        /// The value in the dependent part.
        found: u64,
    },
    /// The heights are not ascending.
    #[error("height {later} is not after height {earlier}; the second header must be later")]
    NotLater {
        /// Height of the first header.
        earlier: u64,
        /// Height of the second header.
        later: u64,
    },
    /// The reversal and its action are proven at different headers.
    #[error(
        "the action is proven at header {action} and the reversal at header {reversal}; they must \
        be the same"
    )]
    HeaderMismatch {
        /// Header at which the reversal is proven.
        reversal: Hash,
        /// Header at which the action is proven.
        action: Hash,
    },
    /// The reversal refers to a different transaction record.
    #[error(
        "the reversal refers to transaction record {found}, but the transaction's record is \
        {expected}"
    )]
    OriginalMismatch {
        /// Record hash of the transaction in the proof.
        expected: Hash,
        /// Record hash in the reversal.
        found: Hash,
    },
    /// The action is not the one that ordered the reversal.
    #[error("the proof contains action {found}, but the reversal refers to {expected}")]
    ActionMismatch {
        /// Action id in the reversal.
        expected: ActionId,
        /// Action id in the proof.
        found: ActionId,
    },
    /// The action has not been executed.
    #[error("action {0} has not been executed")]
    ActionNotExecuted(ActionId),
    /// The action does not order this reversal.
    #[error(
        "action {action} does not reverse transaction {original} with this token and reversal kind"
    )]
    NotOrdered {
        /// The action.
        action: ActionId,
        /// The original transaction.
        original: TransactionId,
    },
    /// The versions of a wallet state do not prove the statement.
    #[error(transparent)]
    Statement(#[from] StatementError),
    /// The file does not connect the proof to the trusted header.
    #[error("the file has no link between the proof and the trusted header")]
    NotLinked,
    /// The proof and the trusted header belong to different histories.
    #[error("the proof and the trusted header disagree about the block at height {height}")]
    OtherHistory {
        /// The lower of the two headers' heights.
        height: u64,
    },
    /// The proof's memberships do not pass through the one that the trusted header names.
    #[error(
        "the proof does not come from the voters that the trusted header at height {height} names"
    )]
    OtherVoters {
        /// Height of the trusted header.
        height: u64,
    },
    /// A certificate that the proof depends on has fewer signers than the policy demands.
    #[error("the proof rests on {link}, but every link must have {required}")]
    WeakLink {
        /// The first such certificate.
        link: Link,
        /// The policy's minimum.
        required: Quorum,
        /// The highest minimum that the proof would meet.
        least: Quorum,
    },
    /// The statement is older than the policy allows.
    #[error("the proof is {} s old, but at most {} is allowed", .age_ms / 1_000, Span(*.max_ms))]
    TooOld {
        /// Its age in milliseconds.
        age_ms: u64,
        /// The limit in milliseconds.
        max_ms: u64,
    },
    /// The statement's time is ahead of the verifier's clock.
    #[error("the proof's time is {} s ahead of this clock", .ahead_ms / 1_000)]
    InTheFuture {
        /// The difference in milliseconds.
        ahead_ms: u64,
    },
    /// The statement does not answer the verifier's question.
    #[error("the proof should show {expected}, but it shows: {found}")]
    WrongSubject {
        /// A description of the expected subject.
        expected: String,
        /// The first line of the proven fact.
        found: String,
    },
}

impl ProofError {
    /// Returns the stable name of the failed check, as `spec/format-proofs.md` lists it.
    #[must_use]
    pub fn code(&self) -> &'static str {
        match self {
            Self::Genesis(_) => "genesis",
            Self::Decode(_) => "decode",
            Self::HeaderVersion(_) => "header_version",
            Self::WrongChain { .. } => "wrong_chain",
            Self::Epoch { .. } => "unknown_epoch",
            Self::WrongEpoch { .. } => "wrong_epoch",
            Self::NotNextEpoch { .. } => "not_next_epoch",
            Self::BrokenSuccession { .. } => "broken_succession",
            Self::Certificate(CertificateError::Epoch { .. }) => "wrong_epoch",
            Self::Certificate(CertificateError::NotEnoughVotes { .. }) => "not_enough_votes",
            Self::Certificate(CertificateError::VoteOrder(_)) => "vote_order",
            Self::Certificate(CertificateError::UnknownVoter { .. }) => "unknown_voter",
            Self::Certificate(CertificateError::NotEnoughExecutors { .. }) => {
                "not_enough_executors"
            }
            Self::Certificate(CertificateError::BadVote(_)) => "bad_vote",
            Self::Certificate(CertificateError::UnknownGovernor(_)) => "unknown_governor",
            Self::Certificate(CertificateError::NotEnoughGovernors { .. }) => {
                "not_enough_governors"
            }
            Self::WrongRecord { .. } => "wrong_record",
            Self::WrongPartition { .. } => "wrong_partition",
            Self::StatePath { .. } => "state_path",
            Self::StateRootMismatch { .. } => "state_root_mismatch",
            Self::NotBetween { .. } => "not_between",
            Self::InvalidRange { .. } => "invalid_range",
            Self::KeyMismatch { .. } => "key_mismatch",
            Self::LowNotBelow { .. } => "low_not_below",
            Self::BrokenList { .. } => "broken_list",
            Self::OutsideRange { .. } => "outside_range",
            Self::TruncatedRange { .. } => "truncated_range",
            Self::Tree { .. } => "merkle_path",
            Self::ReceiptMismatch { .. } => "receipt_mismatch",
            Self::WrongTransaction { .. } => "wrong_transaction",
            Self::WrongWitness { .. } => "wrong_witness",
            Self::ValueMismatch { .. } => "value_mismatch",
            Self::NotLater { .. } => "not_later",
            Self::HeaderMismatch { .. } => "header_mismatch",
            Self::OriginalMismatch { .. } => "original_mismatch",
            Self::ActionMismatch { .. } => "action_mismatch",
            Self::ActionNotExecuted(_) => "action_not_executed",
            Self::NotOrdered { .. } => "not_ordered",
            Self::Statement(error) => error.code(),
            Self::NotLinked => "not_linked",
            Self::OtherHistory { .. } => "other_history",
            Self::OtherVoters { .. } => "other_voters",
            Self::WeakLink { .. } => "weak_link",
            Self::TooOld { .. } => "too_old",
            Self::InTheFuture { .. } => "in_the_future",
            Self::WrongSubject { .. } => "wrong_subject",
        }
    }
}
