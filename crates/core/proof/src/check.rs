//! Proof verification. Each proof verifies the header's certificate first, then the Merkle paths to
//! that header, and then the verifier's trust policy.

use crate::error::ProofError;
use crate::light_client::{LightClient, VerifiedHeader};
use crate::merkle::{self, MerkleError};
use crate::path::StatePath;
use crate::proof::{
    AbsenceProof, BlockProof, ExtendsProof, LaterHeader, MembershipProof, Proof, ProofBundle,
    ProvenLeaf, ProvenReceipt, ProvenRow, ProvenTransaction, RangeProof, ReversalProof, StateProof,
    TransactionProof, VersionProof, WalletProof,
};
use crate::state::{BlindedLeaf, Leaf};
use crate::statement::{Fact, Statement};
use crate::trust::{HistoryLink, TrustPolicy};
use kanjo_types::money::AdminAction;
use kanjo_types::record::RowKey;
use kanjo_types::record::auxiliary::{ActionRecord, ActionStatus, ReversalRecord};
use kanjo_types::transaction::carried;
use kanjo_types::{Genesis, Hash, Header, Record, Table, codec};
use std::ops::RangeInclusive;

/// Decodes a Borsh-encoded [`ProofBundle`] and verifies it. Never panics on any input; this is the
/// entry point for fuzzing.
///
/// # Errors
/// Returns [`ProofError::Decode`] if the bytes are not a proof, otherwise the errors of
/// [`Proof::check`].
pub fn check_bytes(bytes: &[u8], genesis: &Genesis) -> Result<Statement, ProofError> {
    codec::from_bytes::<ProofBundle>(bytes)?.check(genesis)
}

impl ProofBundle {
    /// Verifies the memberships in order, then the proof.
    ///
    /// # Errors
    /// Returns the first verification failure.
    pub fn check(&self, genesis: &Genesis) -> Result<Statement, ProofError> {
        self.check_with(&mut LightClient::new(genesis)?)
    }

    /// Verifies like [`ProofBundle::check`] with an existing light client, which also advances
    /// through the bundle's memberships.
    ///
    /// # Errors
    /// Returns the first verification failure.
    pub fn check_with(&self, light_client: &mut LightClient) -> Result<Statement, ProofError> {
        self.memberships.iter().try_for_each(|membership| light_client.advance(membership))?;
        self.proof.check_with(light_client)
    }
}

impl Proof {
    /// Verifies the proof against a genesis under the default [`TrustPolicy`], and returns the
    /// proven statement.
    ///
    /// # Errors
    /// Returns the first verification failure.
    pub fn check(&self, genesis: &Genesis) -> Result<Statement, ProofError> {
        self.check_with(&LightClient::new(genesis)?)
    }

    /// Verifies the proof with an existing light client, which avoids validating the genesis again
    /// for every proof.
    ///
    /// # Errors
    /// Returns the first verification failure.
    pub fn check_with(&self, light_client: &LightClient) -> Result<Statement, ProofError> {
        self.check_with_policy(light_client, &TrustPolicy::default(), &[])
    }

    /// Verifies the proof under `policy`. `history` connects its headers to the policy's trusted
    /// header, if there is one.
    ///
    /// # Errors
    /// Returns the first failure: in the proof itself, then the trusted header, the weakest link,
    /// the age and the subject.
    pub fn check_with_policy(
        &self,
        light_client: &LightClient,
        policy: &TrustPolicy,
        history: &[HistoryLink],
    ) -> Result<Statement, ProofError> {
        let (at, fact) = match self {
            Self::State(proof) => proof.check(light_client)?,
            Self::Absence(proof) => proof.check(light_client)?,
            Self::Range(proof) => proof.check(light_client)?,
            Self::Wallet(proof) => proof.check(light_client)?,
            Self::Version(proof) => proof.check(light_client)?,
            Self::Transaction(proof) => proof.check(light_client)?,
            Self::Block(proof) => proof.check(light_client)?,
            Self::Extends(proof) => proof.check(light_client)?,
            Self::Reversal(proof) => proof.check(light_client)?,
            Self::Ranges(proof) => proof.check(light_client)?,
            Self::Statement(proof) => proof.check(light_client)?,
        };
        let trust = policy.check_links(light_client, self, &at, history)?;
        policy.max_age.map_or(Ok(()), |max_age| max_age.check(at.time_ms))?;
        let statement = Statement { chain: light_client.chain(), at, trust, fact };
        match &policy.subject {
            Some(subject) if !subject.is_answered_by(&statement) => {
                let found =
                    statement.fact.to_string().lines().next().unwrap_or_default().to_owned();
                Err(ProofError::WrongSubject { expected: subject.to_string(), found })
            }
            _ => Ok(statement),
        }
    }
}

type CheckResult = Result<(VerifiedHeader, Fact), ProofError>;

/// Verifies that `path` is in the table and partition of `key`.
fn check_partition(table: Table, key: RowKey, path: &StatePath) -> Result<(), ProofError> {
    if (path.table, path.partition) != (table, key.partition()) {
        return Err(ProofError::WrongPartition {
            expected: table,
            expected_partition: key.partition(),
            found: path.table,
            found_partition: path.partition,
        });
    }
    Ok(())
}

/// Verifies the state root that the path of the leaf with `key` has led to.
fn check_root(header: &Header, key: RowKey, computed: Hash) -> Result<(), ProofError> {
    if computed != header.state_root {
        return Err(ProofError::StateRootMismatch { key, expected: header.state_root, computed });
    }
    Ok(())
}

impl ProvenLeaf {
    /// Verifies the lower bound of a range against the header, and returns the keys of the unlinked
    /// rows in that range.
    fn check(
        &self,
        header: &Header,
        table: Table,
        range: &RangeInclusive<RowKey>,
    ) -> Result<Vec<RowKey>, ProofError> {
        let (Self { leaf, path }, key) = (self, self.leaf.key);
        check_partition(table, *range.start(), path)?;
        let (root, unlinked) =
            path.root_below(leaf, range).map_err(|error| ProofError::StatePath { key, error })?;
        check_root(header, key, root).map(|()| unlinked)
    }
}

fn kind(record: &Record) -> &'static str {
    record.table().map_or("transactions", |table| table.descriptor().plural)
}

impl ProvenRow {
    /// Verifies the row against the header and returns its table and key.
    fn check(&self, header: &Header) -> Result<(Table, RowKey), ProofError> {
        let wrong = ProofError::WrongRecord { expected: "a table row", found: kind(&self.record) };
        let (table, key) = self.record.table_and_key().ok_or(wrong)?;
        let leaf = Leaf { key, next: self.next, row: self.record.hash() };
        check_partition(table, key, &self.path)?;
        let root = self.path.root(&leaf.blind());
        check_root(header, key, root.map_err(|error| ProofError::StatePath { key, error })?)?;
        Ok((table, key))
    }
}

impl StateProof {
    pub(crate) fn check(&self, light_client: &LightClient) -> CheckResult {
        let at = light_client.check(&self.at)?;
        self.row.check(&self.at.header)?;
        Ok((at, Fact::State { record: self.row.record.clone() }))
    }
}

impl AbsenceProof {
    pub(crate) fn check(&self, light_client: &LightClient) -> CheckResult {
        let at = light_client.check(&self.at)?;
        let BlindedLeaf { key: low, next, .. } = self.low.leaf;
        if !(low < self.key && self.key < next) {
            return Err(ProofError::NotBetween { key: self.key, low, next });
        }
        if let [next, ..] = self.low.check(&self.at.header, self.table, &(self.key..=self.key))?[..]
        {
            return Err(ProofError::NotBetween { key: self.key, low, next });
        }
        Ok((at, Fact::Absence { table: self.table, key: self.key }))
    }
}

/// Verifies that `rows` are exactly the rows of `table` with `from ≤ key ≤ to`.
pub(crate) fn check_range(
    header: &Header,
    table: Table,
    from: RowKey,
    to: RowKey,
    low: &ProvenLeaf,
    rows: &[ProvenRow],
) -> Result<(), ProofError> {
    if from <= RowKey::MIN || from > to || from.partition() != to.partition() {
        return Err(ProofError::InvalidRange { from, to });
    }
    if low.leaf.key >= from {
        return Err(ProofError::LowNotBelow { low: low.leaf.key, from });
    }
    let mut unlinked = low.check(header, table, &(from..=to))?.into_iter().peekable();
    let mut linked = low.leaf.next;
    let lower = |linked: RowKey, other: Option<&RowKey>| other.map_or(linked, |it| linked.min(*it));
    for row in rows {
        let (found_table, key) = row.check(header)?;
        if found_table != table {
            let found = kind(&row.record);
            return Err(ProofError::WrongRecord { expected: "a row of the range's table", found });
        }
        let next = lower(linked, unlinked.peek());
        if key != next {
            return Err(ProofError::BrokenList { expected: next, found: key });
        }
        if key < from || key > to {
            return Err(ProofError::OutsideRange { key, from, to });
        }
        if unlinked.next_if_eq(&key).is_none() {
            linked = row.next;
        }
    }
    let next = lower(linked, unlinked.peek());
    if next <= to { Err(ProofError::TruncatedRange { next, to }) } else { Ok(()) }
}

impl RangeProof {
    fn check(&self, light_client: &LightClient) -> CheckResult {
        let at = light_client.check(&self.at)?;
        let (table, from, to) = (self.table, self.from, self.to);
        check_range(&self.at.header, table, from, to, &self.low, &self.rows)?;
        let records = self.rows.iter().map(|row| row.record.clone()).collect();
        Ok((at, Fact::Range { rows: table, from, to, records }))
    }
}

impl WalletProof {
    fn check(&self, light_client: &LightClient) -> CheckResult {
        let at = light_client.check(&self.at)?;
        let Record::Wallet(wallet) = &self.wallet.record else {
            let found = kind(&self.wallet.record);
            return Err(ProofError::WrongRecord { expected: "a wallet", found });
        };
        self.wallet.check(&self.at.header)?;
        let tokens = self.tokens;
        let key = |token| RowKey::wallet_state(wallet.id, token);
        let first = key(tokens.first);
        let last = key(tokens.last);
        check_range(&self.at.header, Table::WalletStates, first, last, &self.low, &self.states)?;
        let states = self.states.iter().filter_map(|row| match &row.record {
            Record::WalletState(state) => Some(state.clone()),
            _ => None,
        });
        Ok((at, Fact::Wallet { wallet: wallet.clone(), tokens, states: states.collect() }))
    }
}

fn tree_error(tree: &'static str) -> impl Fn(MerkleError) -> ProofError {
    move |error| ProofError::Tree { tree, error }
}

fn ensure_equal(what: &'static str, expected: u64, found: u64) -> Result<(), ProofError> {
    if expected == found {
        Ok(())
    } else {
        Err(ProofError::ValueMismatch { what, expected, found })
    }
}

impl ProvenReceipt {
    fn check(&self, header: &Header) -> Result<(), ProofError> {
        // The genesis has no transactions, but one receipt that covers its rows.
        let size = if header.height == 0 { 1 } else { u64::from(header.transactions) };
        let (leaf, position) = (self.receipt.hash(), u64::from(self.position));
        merkle::verify_inclusion(leaf, position, size, &self.path, header.receipts_root)
            .map_err(tree_error("receipts"))
    }

    /// Verifies the receipt against the header, and that `record` is among the receipt's rows at
    /// the index and path in `inclusion`.
    pub(crate) fn check_row(
        &self,
        header: &Header,
        record: &Record,
        inclusion: (u32, &[Hash]),
    ) -> Result<(), ProofError> {
        self.check(header)?;
        let (receipt, found) = (&self.receipt, record.transaction());
        if receipt.transaction != found {
            return Err(ProofError::ReceiptMismatch {
                receipt: receipt.transaction,
                record: found,
            });
        }
        let (index, path) = inclusion;
        let (index, size) = (u64::from(index), u64::from(receipt.rows));
        merkle::verify_inclusion(record.hash(), index, size, path, receipt.rows_root)
            .map_err(tree_error("rows"))
    }
}

impl MembershipProof {
    /// Verifies the path from the row to the header. [`LightClient::advance`] verifies the
    /// certificate.
    pub(crate) fn check_row(&self) -> Result<(), ProofError> {
        let record = Record::Membership(Box::new(self.membership.clone()));
        self.receipt.check_row(&self.at.header, &record, (self.index, &self.path))
    }
}

impl ProvenTransaction {
    /// Verifies the transaction against the header and an already verified receipt. Returns the
    /// hash of the transaction record.
    fn check(&self, header: &Header, receipt: &ProvenReceipt) -> Result<Hash, ProofError> {
        let (record, id) = (&self.record, self.signed.body.id());
        let found_chain = self.signed.body.chain;
        if found_chain != header.chain {
            return Err(ProofError::WrongChain { expected: header.chain, found: found_chain });
        }
        for (part, found) in [("record", record.id), ("receipt", receipt.receipt.id)] {
            if found != id {
                return Err(ProofError::WrongTransaction { part, expected: id, found });
            }
        }
        let witness = self.signed.witness();
        if record.witness != witness {
            return Err(ProofError::WrongWitness { expected: record.witness, found: witness });
        }
        ensure_equal("the height", header.height, record.height)?;
        let operations = &self.signed.body.operations;
        let carried = carried(operations).filter(|_| receipt.receipt.result.is_ok());
        ensure_equal("the time", carried.map_or(header.time_ms, |it| it.time_ms), record.time_ms)?;
        ensure_equal("the position", u64::from(record.position), u64::from(receipt.position))?;
        let hash = record.hash();
        if receipt.receipt.transaction != hash {
            let receipt = receipt.receipt.transaction;
            return Err(ProofError::ReceiptMismatch { receipt, record: hash });
        }
        let (position, size) = (u64::from(record.position), u64::from(header.transactions));
        merkle::verify_inclusion(hash, position, size, &self.path, header.transactions_root)
            .map_err(tree_error("transactions"))?;
        Ok(hash)
    }
}

impl VersionProof {
    pub(crate) fn check(&self, light_client: &LightClient) -> CheckResult {
        let at = light_client.check(&self.at)?;
        if self.record.table_and_key().is_none() {
            let found = kind(&self.record);
            return Err(ProofError::WrongRecord { expected: "a table row", found });
        }
        self.receipt.check_row(&self.at.header, &self.record, (self.index, &self.path))?;
        if let Some(transaction) = &self.transaction {
            transaction.check(&self.at.header, &self.receipt)?;
        }
        let signed = self.transaction.as_ref().map(|transaction| transaction.signed.clone());
        let (record, receipt) = (self.record.clone(), self.receipt.receipt.clone());
        Ok((at, Fact::Version { record, receipt, transaction: signed }))
    }
}

impl TransactionProof {
    fn check(&self, light_client: &LightClient) -> CheckResult {
        let at = light_client.check(&self.at)?;
        self.receipt.check(&self.at.header)?;
        let hash = self.transaction.check(&self.at.header, &self.receipt)?;
        Ok((
            at,
            Fact::Transaction {
                transaction: self.transaction.signed.clone(),
                hash,
                record: self.transaction.record.clone(),
                receipt: self.receipt.receipt.clone(),
            },
        ))
    }
}

impl LaterHeader {
    /// Verifies that the history tree of the later header contains `earlier`.
    fn check(
        &self,
        light_client: &LightClient,
        earlier: &VerifiedHeader,
    ) -> Result<VerifiedHeader, ProofError> {
        let later = light_client.check(&self.at)?;
        if later.height <= earlier.height {
            return Err(ProofError::NotLater { earlier: earlier.height, later: later.height });
        }
        let (leaf, root) = (earlier.header, self.at.header.history_root);
        merkle::verify_inclusion(leaf, earlier.height, later.height, &self.path, root)
            .map_err(tree_error("history"))?;
        Ok(later)
    }
}

impl BlockProof {
    fn check(&self, light_client: &LightClient) -> CheckResult {
        let at = light_client.check(&self.at)?;
        let within =
            self.within.as_ref().map(|later| later.check(light_client, &at)).transpose()?;
        Ok((at, Fact::Block { block: self.at.header.clone(), within }))
    }
}

impl ExtendsProof {
    fn check(&self, light_client: &LightClient) -> CheckResult {
        let earlier = light_client.check(&self.earlier)?;
        let later = self.later.check(light_client, &earlier)?;
        merkle::verify_consistency(
            earlier.height,
            later.height,
            self.earlier.header.history_root,
            self.later.at.header.history_root,
            &self.consistency,
        )
        .map_err(tree_error("history"))?;
        Ok((later, Fact::Extends { earlier }))
    }
}

/// Verifies that the action was executed and that it orders this reversal.
fn check_reversal_action(
    reversal: &ReversalRecord,
    action: &ActionRecord,
) -> Result<(), ProofError> {
    let original = reversal.original;
    if action.id != reversal.action {
        return Err(ProofError::ActionMismatch { expected: reversal.action, found: action.id });
    }
    if action.status != ActionStatus::Done {
        return Err(ProofError::ActionNotExecuted(action.id));
    }
    let order = &action.action;
    let ordered = matches!(order, AdminAction::Reverse { token, .. } if *token == reversal.token)
        && order.reversed_transactions().contains(&original);
    if ordered { Ok(()) } else { Err(ProofError::NotOrdered { action: action.id, original }) }
}

impl ReversalProof {
    fn check(&self, light_client: &LightClient) -> CheckResult {
        let (original_at, original) = self.original.check(light_client)?;
        let (at, _) = self.reversal.check(light_client)?;
        let (action_at, _) = self.action.check(light_client)?;
        if at.header != action_at.header {
            return Err(ProofError::HeaderMismatch {
                reversal: at.header,
                action: action_at.header,
            });
        }
        let wrong = |expected, found| ProofError::WrongRecord { expected, found: kind(found) };
        let Record::Reversal(reversal) = &self.reversal.row.record else {
            return Err(wrong("a reversal", &self.reversal.row.record));
        };
        let Record::Action(action) = &self.action.row.record else {
            return Err(wrong("an administrative action", &self.action.row.record));
        };
        let Fact::Transaction { transaction, hash, receipt, .. } = original else {
            return Err(ProofError::NotOrdered { action: action.id, original: reversal.original });
        };
        if reversal.original != receipt.id {
            let (expected, found) = (receipt.id, reversal.original);
            return Err(ProofError::WrongTransaction { part: "reversal", expected, found });
        }
        if reversal.original_record != hash {
            let found = reversal.original_record;
            return Err(ProofError::OriginalMismatch { expected: hash, found });
        }
        check_reversal_action(reversal, action)?;
        let (reversal, action) = (reversal.as_ref().clone(), action.as_ref().clone());
        Ok((at, Fact::Reversal { original_at, transaction, receipt, reversal, action }))
    }
}
