//! Requests for the records of any table, their proofs, and the inclusion proofs that reversals
//! carry.

use crate::client::{Client, Page, page_query};
use crate::error::{ClientError, Optional as _};
use kanjo_api::payments::is_duplicate;
use kanjo_api::{HistoryPage, RecordPage, RecordView, SubmitOutcome};
use kanjo_types::carry::OriginRecord;
use kanjo_types::label::ExternalIdRecord;
use kanjo_types::money::{AdminAction, ReversalEvidence};
use kanjo_types::record::{AuxiliaryRecord as _, Record, RowKey, Table};
use kanjo_types::{Address, BridgeId, TokenId, TransactionId, UserId, WalletId};

/// That whose rows are listed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Subject {
    /// A user.
    User(UserId),
    /// A wallet.
    Wallet(WalletId),
    /// A token.
    Token(TokenId),
    /// An EVM address.
    Address(Address),
    /// A bridge.
    Bridge(BridgeId),
    /// The whole ledger, for contracts, EVM receipts and bridges.
    All,
}

impl std::fmt::Display for Subject {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::User(id) => id.fmt(f),
            Self::Wallet(id) => id.fmt(f),
            Self::Token(id) => id.fmt(f),
            Self::Address(address) => address.fmt(f),
            Self::Bridge(id) => id.fmt(f),
            Self::All => f.write_str("all"),
        }
    }
}

impl Client {
    /// Fetches the latest version of a row.
    ///
    /// # Errors
    /// Any [`ClientError`]; [`ClientError::is_not_found`] if there is no such row.
    pub fn record(&self, table: Table, key: RowKey) -> Result<RecordView, ClientError> {
        self.transport.get_json(&row_path(table, key))
    }

    /// Fetches what this ledger has carried from another, or `None` if it began on its own.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub fn origin(&self) -> Result<Option<OriginRecord>, ClientError> {
        let found = self.record(Table::Origins, RowKey::origin()).optional()?;
        Ok(found.and_then(|it| OriginRecord::from_record(&it.record).cloned()))
    }

    /// Fetches the row of `external_ids` with this key, or `None` if there is none.
    ///
    /// # Errors
    /// Any other [`ClientError`].
    pub fn external_id(&self, key: RowKey) -> Result<Option<ExternalIdRecord>, ClientError> {
        Ok(match self.record(Table::ExternalIds, key).optional()?.map(|view| view.record) {
            Some(Record::ExternalId(record)) => Some(*record),
            _ => None,
        })
    }

    /// Returns the id of what a transaction has repeated, if it has failed as a duplicate and a
    /// node can name the original.
    #[must_use]
    pub fn original_of(&self, outcome: &SubmitOutcome) -> Option<String> {
        match *outcome {
            SubmitOutcome::Recorded { id, result, .. } if is_duplicate(result) => {
                self.transaction(id).ok()?.duplicate_of
            }
            SubmitOutcome::Recorded { .. } | SubmitOutcome::Refused { .. } => None,
        }
    }

    /// Fetches versions of a row, newest first.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn record_history(
        &self,
        table: Table,
        key: RowKey,
        page: Page,
    ) -> Result<HistoryPage, ClientError> {
        let query = page_query(page, '?');
        self.transport.get_json(&format!("{}/history{query}", row_path(table, key)))
    }

    /// Fetches further versions of a row, newest first, continuing at an earlier page's
    /// `next_cursor`.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn record_history_from_cursor(
        &self,
        table: Table,
        key: RowKey,
        cursor: &str,
        limit: usize,
    ) -> Result<HistoryPage, ClientError> {
        let query = format!("?cursor={cursor}&limit={limit}");
        self.transport.get_json(&format!("{}/history{query}", row_path(table, key)))
    }

    /// Fetches the rows of a table that concern a user, a wallet or a token, newest first. `cursor`
    /// is the previous page's `next_cursor`.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn records(
        &self,
        table: Table,
        subject: Subject,
        limit: usize,
        cursor: Option<&str>,
    ) -> Result<RecordPage, ClientError> {
        let cursor = cursor.map_or_else(String::new, |cursor| format!("&cursor={cursor}"));
        let table = table.name();
        self.transport.get_json(&format!("/v1/records/{table}?of={subject}&limit={limit}{cursor}"))
    }

    /// Fetches a proof of a row in any table, or of its absence.
    ///
    /// # Errors
    /// Any [`ClientError`]; the code is `retired` for a finished item that has left the state.
    pub fn proof_of_record(&self, table: Table, key: RowKey) -> Result<String, ClientError> {
        self.proof(&format!("records/{}/{}", table.name(), key.0))
    }

    /// Fetches a proof of one version of a row in any table.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn proof_of_record_version(
        &self,
        table: Table,
        key: RowKey,
        version: u64,
    ) -> Result<String, ClientError> {
        self.proof(&format!("records/{}/{}?version={version}", table.name(), key.0))
    }

    /// Like [`Client::proof_of_record`], but fetches the proof of a retired item's last version
    /// instead of failing. Returns the proof with the subject that it must have.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn proof_of_last_version(
        &self,
        table: Table,
        key: RowKey,
    ) -> Result<(String, kanjo_proof::Subject), ClientError> {
        match self.proof_of_record(table, key) {
            Err(error) if error.code() == Some("retired") => {
                let version = self.record(table, key)?.record.version();
                let proof = self.proof_of_record_version(table, key, version)?;
                Ok((proof, kanjo_proof::Subject::Version { table, key, version }))
            }
            proof => Ok((proof?, kanjo_proof::Subject::Row { table, key })),
        }
    }

    /// Fetches a proof of the complete contents of several key ranges at one height. Each range is
    /// a table, its first key and its last key.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn proof_of_ranges(
        &self,
        ranges: &[(Table, RowKey, RowKey)],
    ) -> Result<String, ClientError> {
        let range = |(table, from, to): &(Table, RowKey, RowKey)| {
            format!("{}.{}.{}", table.name(), from.0, to.0)
        };
        let ranges: Vec<String> = ranges.iter().map(range).collect();
        self.proof(&format!("ranges?of={}", ranges.join(",")))
    }

    /// Fetches a proof of how a transaction was reversed in a token, comprising the transaction,
    /// the reversal record and the action that ordered it; or a proof that it was not reversed.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn proof_of_reversal(
        &self,
        original: TransactionId,
        token: TokenId,
    ) -> Result<String, ClientError> {
        self.proof(&format!("reversals/{original}?token={token}"))
    }

    /// Fetches a transaction's postings, with an inclusion proof against its block's header.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn evidence(&self, id: TransactionId) -> Result<ReversalEvidence, ClientError> {
        let evidence: ReversalEvidence =
            self.transport.get_json(&format!("/v1/transactions/{id}/reversal-evidence"))?;
        // A reversal is built from these ids, so the node must not be able to substitute one.
        if evidence.record.id != id {
            return Err(self.transport.bad_response("the evidence is for another transaction"));
        }
        Ok(evidence)
    }

    /// Fetches the inclusion proofs that the operation which executes `action` must carry, without
    /// what is not needed for its payments. Most actions need none.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn evidence_for(&self, action: &AdminAction) -> Result<Vec<ReversalEvidence>, ClientError> {
        let (payments, transactions) = (action.payments(), action.reversed_transactions());
        transactions.into_iter().map(|id| Ok(self.evidence(id)?.trimmed(&payments))).collect()
    }
}

fn row_path(table: Table, key: RowKey) -> String {
    format!("/v1/records/{}/{}", table.name(), key.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tables_are_named_as_in_json() {
        for table in Table::ALL {
            let json = serde_json::to_string(&table).expect("json");
            assert_eq!(json, format!("\"{}\"", table.name()));
        }
    }
}
