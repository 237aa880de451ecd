//! Payment evidence: proves a payment to the ledger, which keeps no history, so that its receiver
//! can refund it.
//!
//! ```text
//! header hash (known to the ledger) → header → receipt → the receiver's state → its postings
//! ```

use crate::account_statement::StatementVersion;
use crate::proof::{ProvenReceipt, VersionProof};
use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_types::journal::{Posting, StateJournal};
use kanjo_types::{Hash, Header, PaymentId, Record};

/// Proof of all postings of a transaction that touch one wallet. It shows that wallet's balance.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct PaymentEvidence {
    /// The header of the payment's block.
    pub header: Header,
    /// The receipt of the payment's transaction.
    pub receipt: ProvenReceipt,
    /// Zero-based index of the state among the receipt's rows.
    pub index: u32,
    /// RFC 6962 path from the state to the receipt's rows root, lowest first.
    pub path: Vec<Hash>,
    /// The receiver's state after the transaction, and its postings.
    pub version: StatementVersion,
}

impl PaymentEvidence {
    /// Converts the version proof of the receiver's state. Returns `None` for any other record.
    #[must_use]
    pub fn new(proof: VersionProof, journal: StateJournal) -> Option<Self> {
        let VersionProof { at, record, index, path, receipt, transaction: _ } = proof;
        let Record::WalletState(state) = record else { return None };
        let version = StatementVersion { state, journal };
        Some(Self { header: at.header, receipt, index, path, version })
    }

    /// Returns the posting of `payment` if the evidence leads from it to `header_hash`, the hash of
    /// the header at `self.header.height`, and the posting is a payment.
    #[must_use]
    pub fn check(&self, header_hash: Hash, payment: PaymentId) -> Option<&Posting> {
        let StatementVersion { state, journal } = &self.version;
        let record = Record::WalletState(state.clone());
        let is_proven = self.header.hash() == header_hash
            && self.receipt.check_row(&self.header, &record, (self.index, &self.path)).is_ok()
            && journal.hash() == state.journal
            && journal.transaction == payment.transaction;
        journal.posting(payment.posting).filter(|posting| is_proven && posting.kind.is_payment())
    }
}
