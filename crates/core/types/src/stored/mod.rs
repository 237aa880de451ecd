//! The block log encoding: everything needed for redo, proofs and history traversal, without
//! redundancy.
//!
//! Derivable data is omitted and recomputed on reading: the chain id inside each transaction,
//! transaction ids and hashes, the postings and keys of wallet states that the operations imply,
//! and the spent states. All integers are little-endian or [`Compact`] (see `spec/format.md`):
//!
//! ```text
//! block  := format:u8=2  header:Header  certificate:Certificate  count:Compact  entry*count
//!           rows:Compact  row*rows                 (rows of the genesis; none above height 0)
//! entry  := length:Compact  transaction without its chain id, or 0 and a compact transfer
//!           (`stored/compact_transfer.rs`)
//!           result:u8  detail:Compact  author_record:32
//!           spent:Compact  transaction_hash:32*spent  rows:Compact  row*rows
//!           postings:Compact  Posting*postings     (only those that the operations do not imply)
//! row    := 0:u8 state                                      wallet state with an implied key
//!         | 1:u8 record:Record at                           any other record
//!         | 2:u8 wallet:16 token:Compact extra:Option<StateExtra> state    other wallet state
//!         | 3:u8 record:Record key:32 at                    new row, and the row that it retires
//! state  := version:Compact balance:Compact wallet_record:32 [previous:32 at]
//! at     := height:Compact position:Compact                 location of the previous version
//! ```
//! After a failure, `detail` is the failed operation + 1. After a success, it is 1 if the entry has
//! [blinded](SpentState::blind) spent states, and otherwise 0.
//!
//! A wallet state has `previous` and `at` only if its version is above 1. It is of kind 0 if it is
//! the next of [`touched_states`] and has no `extra`, and of kind 2 otherwise. In both cases it
//! consumes the next touched state if that is its key.

use crate::amount::Amount;
use crate::block::{Certificate, Header, Receipt};
use crate::codec::{self, Compact, DecodeError};
use crate::contract::EvmReceiptRecord;
use crate::hash::{self, Hash, TAG_TRANSACTION, TAG_WITNESS};
use crate::id::{ChainId, TokenId, TransactionId, UserId, WalletId};
use crate::invariant::{guaranteed, narrow};
use crate::journal::{self, JournalError, Posting, Postings};
use crate::outcome::ResultCode;
use crate::record::{Record, SpentState, StateExtra, TransactionRecord, WalletStateRecord};
use crate::row_key::RowKey;
use crate::transaction::{Operation, SignedTransaction, carried, id_of_body_bytes};
use borsh::BorshDeserialize;
use borsh::io::{Error, ErrorKind};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

mod compact_transfer;
mod compare;
mod partial;

pub use compare::{BlockComparison, is_stored_as};
pub use partial::{IndexedBlock, changes_membership, decode_transactions};

/// The current block format version.
pub const BLOCK_FORMAT: u8 = 2;
/// Maximum [decoded size](codec) of one record, in bytes. No transaction can write a larger one.
const RECORD_DECODED_BYTES_MAX: usize = 32 << 20;
/// The decoded size of a block's records that is allowed however [dense](codec::DENSE_RATIO) they
/// are, in bytes. The ledger's limit on the weight of a block keeps valid ones below it.
const RECORDS_DECODED_BYTES_ALLOWED: usize = 64 << 20;

/// The location of a transaction in the ledger.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Location {
    /// Height of the block.
    pub height: u64,
    /// Zero-based position in the block.
    pub position: u32,
}

/// A finished row that has left the state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RetiredRow {
    /// The row's key.
    pub key: RowKey,
    /// Location of the transaction that wrote its last version.
    pub at: Location,
}

/// A new version of a row, with the location of its previous version.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Row {
    /// The record.
    pub record: Record,
    /// Hash of the record.
    pub hash: Hash,
    /// Location of the transaction that created the previous version; meaningless for a first
    /// version.
    pub previous_at: Location,
    /// Whether this is the wallet state that comes next in [`touched_states`], so that its key need
    /// not be stored.
    pub implied: bool,
    /// For a first version, the row of the same table and partition whose slot it took, if any.
    pub retired: Option<Box<RetiredRow>>,
}

impl Row {
    /// Creates a row that is stored with its key and retires no other, and computes its hash.
    #[must_use]
    pub fn new(record: Record, previous_at: Location) -> Self {
        Self { hash: record.hash(), record, previous_at, implied: false, retired: None }
    }

    /// Returns the record if it is a wallet state.
    #[must_use]
    pub fn state(&self) -> Option<&WalletStateRecord> {
        match &self.record {
            Record::WalletState(state) => Some(state),
            _ => None,
        }
    }

    /// Sets the journal hash if the record is a wallet state.
    pub fn set_journal(&mut self, hash: Hash) {
        if let Record::WalletState(state) = &mut self.record {
            state.journal = hash;
        }
    }
}

/// A transaction in a block, with its result and effects.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// Canonical bytes of the [`SignedTransaction`].
    pub raw: Bytes,
    /// The transaction record.
    pub record: TransactionRecord,
    /// Hash of the record.
    pub hash: Hash,
    /// The result code.
    pub result: ResultCode,
    /// Zero-based index of the operation that failed.
    pub failed_operation: Option<u32>,
    /// The new row versions: first all records other than wallet states, then the wallet states,
    /// each in order of first access.
    pub rows: Vec<Row>,
    /// The postings that the operations do not imply, in order. [`Entry::postings`] returns all.
    pub stored_postings: Vec<Posting>,
}

impl Entry {
    /// Returns the transaction's EVM receipt, if it has one.
    #[must_use]
    pub fn evm_receipt(&self) -> Option<&EvmReceiptRecord> {
        self.rows.iter().rev().find_map(|row| match &row.record {
            Record::EvmReceipt(receipt) => Some(receipt.as_ref()),
            _ => None,
        })
    }

    /// Returns all postings of the transaction in order; none if it failed.
    ///
    /// # Errors
    /// Returns [`JournalError`] if `raw` is not a signed transaction.
    pub fn postings(&self) -> Result<Postings, JournalError> {
        if !self.result.is_ok() {
            return Ok(Postings::new());
        }
        let signed: SignedTransaction =
            codec::from_bytes(&self.raw).map_err(|_| JournalError(self.record.id))?;
        Ok(journal::all_postings(&signed.body.operations, &self.stored_postings))
    }

    /// Estimates the memory that the entry takes, in bytes.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        let boxed = self.rows.iter().filter(|row| row.state().is_none());
        let boxed: usize = boxed.map(|row| codec::Sizes::of(&row.record).decoded).sum();
        size_of::<Self>() + 2 * self.raw.len() + size_of_val(self.rows.as_slice()) + boxed
    }

    /// Returns the partition that decides the transaction's [sub-chain](crate::sub_chain): that of
    /// the first wallet whose state it writes, or else of its author. The payments that one service
    /// sends for its customers are thus spread like those that they send themselves.
    ///
    /// # Panics
    /// Panics if `raw` is too short to be a transaction.
    #[must_use]
    pub fn partition(&self) -> u16 {
        let author = || RowKey::user(guaranteed(author_of(&self.raw), "an entry is a transaction"));
        let payer = self.rows.iter().find_map(Row::state);
        payer.map_or_else(author, |state| RowKey::wallet(state.wallet)).partition()
    }

    /// Returns the receipt, given the Merkle root over the hashes of `rows`.
    #[must_use]
    pub fn receipt(&self, rows_root: Hash) -> Receipt {
        Receipt {
            id: self.record.id,
            transaction: self.hash,
            result: self.result,
            failed_operation: self.failed_operation,
            rows_root,
            rows: narrow(self.rows.len(), "a transaction writes fewer than 2^32 rows"),
        }
    }
}

/// Returns the author of an encoded transaction, which follows its chain id.
#[must_use]
pub fn author_of(raw: &[u8]) -> Option<UserId> {
    raw.get(CHAIN_END..)?.first_chunk().copied().map(UserId)
}

/// A block with its certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Block {
    /// The header.
    pub header: Header,
    /// The quorum certificate.
    pub certificate: Certificate,
    /// Transactions in order.
    pub entries: Vec<Entry>,
    /// Rows of the genesis; none above height 0.
    pub genesis_rows: Vec<Row>,
}

/// Returns the receipt of the genesis. No transaction created its rows, so the chain id takes the
/// place of one.
#[must_use]
pub fn genesis_receipt(chain: ChainId, rows: usize, rows_root: Hash) -> Receipt {
    Receipt {
        id: TransactionId(chain.0),
        transaction: chain.0,
        result: ResultCode::Ok,
        failed_operation: None,
        rows_root,
        rows: narrow(rows, "a genesis has fewer than 2^32 rows"),
    }
}

/// Keys of wallet states. Those of a payment need no allocation.
pub type StateKeys = smallvec::SmallVec<[(WalletId, TokenId); 4]>;

/// Returns the distinct wallet states that `operations` touch, in order of first access.
#[must_use]
pub fn touched_states(operations: &[Operation]) -> StateKeys {
    distinct(operations.iter().flat_map(|operation| operation.touches().into_iter().flatten()))
}

/// Returns the distinct wallet states that `operations` pay from, in order of first payment.
#[must_use]
pub fn paying_states(operations: &[Operation]) -> StateKeys {
    distinct(operations.iter().filter_map(|operation| match operation {
        Operation::Redeem { token, from, .. } | Operation::Transfer { token, from, .. } => {
            Some((*from, *token))
        }
        _ => None,
    }))
}

/// A cursor over the wallet state keys that a transaction's operations imply, advanced in row
/// order.
pub struct ImpliedKeys {
    touched: std::iter::Peekable<<StateKeys as IntoIterator>::IntoIter>,
}

impl ImpliedKeys {
    /// Creates a cursor for a transaction with these operations.
    #[must_use]
    pub fn new(operations: &[Operation]) -> Self {
        Self { touched: touched_states(operations).into_iter().peekable() }
    }

    /// Consumes the next implied key if it equals `key`, and returns whether it did.
    pub fn is_next(&mut self, key: (WalletId, TokenId)) -> bool {
        self.touched.next_if_eq(&key).is_some()
    }

    fn take(&mut self) -> Option<(WalletId, TokenId)> {
        self.touched.next()
    }
}

/// Returns the states whose previous versions a transaction spends: first those that the operations
/// pay from, then those stored with an explicit key (kind 2). `rows` yields the transaction's
/// wallet states in order, each as its key and whether it is stored in the short form.
#[must_use]
pub fn spent_states(
    operations: &[Operation],
    rows: impl Iterator<Item = ((WalletId, TokenId), bool)>,
) -> StateKeys {
    let paying = paying_states(operations);
    // Row keys are distinct, so only the paying states can appear twice.
    let others = rows.filter_map(|(key, is_short)| (!is_short).then_some(key));
    distinct(paying.into_iter().chain(others))
}

fn distinct(keys: impl Iterator<Item = (WalletId, TokenId)>) -> StateKeys {
    let mut found = StateKeys::default();
    let mut seen = std::collections::HashSet::new();
    for key in keys {
        // A simple transfer has two keys; a hash set only pays off for batches.
        let is_new = if found.len() < 8 {
            !found.contains(&key)
        } else {
            if seen.is_empty() {
                seen.extend(found.iter().copied());
            }
            seen.insert(key)
        };
        if is_new {
            found.push(key);
        }
    }
    found
}

const CHAIN_START: usize = 1;
const CHAIN_END: usize = 33;

/// Returns whether an entry has spent states, and does not name them by their plain hashes.
fn has_blinded_spent(entry: &Entry) -> bool {
    let mut previous = entry.rows.iter().filter_map(Row::state).map(|state| state.previous);
    entry.record.spent.first().is_some_and(|spent| !previous.any(|it| it == spent.state))
}

/// Appends one entry to a block under construction.
pub fn append_entry(entry: &Entry, out: &mut Vec<u8>) {
    append_raw(&entry.raw, out);
    out.push(entry.result as u8);
    let failed = entry.failed_operation.map_or(0, |operation| u128::from(operation) + 1);
    codec::append(&Compact(if has_blinded_spent(entry) { 1 } else { failed }), out);
    out.extend_from_slice(&entry.record.author_record.0);
    append_count(entry.record.spent.len(), out);
    entry.record.spent.iter().for_each(|spent| out.extend_from_slice(&spent.transaction.0));
    append_rows(&entry.rows, out);
    append_count(entry.stored_postings.len(), out);
    entry.stored_postings.iter().for_each(|posting| codec::append(posting, out));
}

fn append_raw(raw: &[u8], out: &mut Vec<u8>) {
    if compact_transfer::append(raw, out) {
        return;
    }
    let (version, rest) = match (raw.get(..CHAIN_START), raw.get(CHAIN_END..)) {
        (Some(version), Some(rest)) => (version, rest),
        _ => (&[][..], &[][..]),
    };
    append_count(version.len() + rest.len(), out);
    out.extend_from_slice(version);
    out.extend_from_slice(rest);
}

fn append_count(count: usize, out: &mut Vec<u8>) {
    codec::append(&Compact(count as u128), out);
}

fn append_rows(rows: &[Row], out: &mut Vec<u8>) {
    append_count(rows.len(), out);
    for row in rows {
        if let Record::WalletState(state) = &row.record {
            if is_short(row, state) {
                out.push(0);
            } else {
                out.push(2);
                codec::append(&state.wallet, out);
                codec::append(&Compact(u128::from(state.token.0)), out);
                codec::append(&state.extra, out);
            }
            append_state(state, row.previous_at, out);
        } else if let Some(retired) = &row.retired {
            out.push(3);
            codec::append(&row.record, out);
            codec::append(&retired.key, out);
            append_location(retired.at, out);
        } else {
            out.push(1);
            codec::append(&row.record, out);
            append_location(row.previous_at, out);
        }
    }
}

fn append_state(state: &WalletStateRecord, previous_at: Location, out: &mut Vec<u8>) {
    codec::append(&Compact(u128::from(state.version)), out);
    codec::append(&Compact(state.balance.0), out);
    out.extend_from_slice(&state.wallet_record.0);
    if state.version > 1 {
        out.extend_from_slice(&state.previous.0);
        append_location(previous_at, out);
    }
}

fn append_location(at: Location, out: &mut Vec<u8>) {
    codec::append(&Compact(u128::from(at.height)), out);
    codec::append(&Compact(u128::from(at.position)), out);
}

/// Appends the head of a block. The caller appends the entries next, then calls [`append_tail`].
pub fn append_head(header: &Header, certificate: &Certificate, out: &mut Vec<u8>) {
    out.push(BLOCK_FORMAT);
    codec::append(header, out);
    codec::append(certificate, out);
    codec::append(&Compact(u128::from(header.transactions)), out);
}

/// Appends the part of a block after its entries: the genesis rows.
pub fn append_tail(genesis_rows: &[Row], out: &mut Vec<u8>) {
    // The genesis has no operations to imply keys, so its wallet states are stored in full.
    append_count(genesis_rows.len(), out);
    for row in genesis_rows {
        out.push(1);
        codec::append(&row.record, out);
        append_location(row.previous_at, out);
    }
}

/// Encodes a whole block.
#[must_use]
pub fn encode_block(block: &Block) -> Vec<u8> {
    let mut out = Vec::with_capacity(512 + 420 * block.entries.len());
    append_head(&block.header, &block.certificate, &mut out);
    block.entries.iter().for_each(|entry| append_entry(entry, &mut out));
    append_tail(&block.genesis_rows, &mut out);
    out
}

type ReadResult<T> = Result<T, Error>;

fn invalid(text: impl Into<String>) -> Error {
    Error::new(ErrorKind::InvalidData, text.into())
}

fn take<'a>(input: &mut &'a [u8], length: usize) -> ReadResult<&'a [u8]> {
    let (taken, rest) = input.split_at_checked(length).ok_or_else(|| {
        invalid(format!("expected {length} bytes, but only {} remain", input.len()))
    })?;
    *input = rest;
    Ok(taken)
}

fn take_value<T: BorshDeserialize>(input: &mut &[u8]) -> ReadResult<T> {
    <T as BorshDeserialize>::deserialize(input)
}

/// Reads a record, and subtracts its decoded size from `left`.
fn take_record(input: &mut &[u8], left: &mut usize) -> ReadResult<Record> {
    let taken = codec::take_within(input, RECORD_DECODED_BYTES_MAX.min(*left));
    let (record, bytes) = taken.map_err(|error| match error {
        DecodeError::Malformed(why) => invalid(why),
        _ => invalid("the records take too much memory once decoded"),
    })?;
    *left -= bytes;
    Ok(record)
}

/// Returns the decoded size that the records in `input` may have together, in bytes.
fn records_allowance(input: &[u8]) -> usize {
    input.len().saturating_mul(codec::DENSE_RATIO).saturating_add(RECORDS_DECODED_BYTES_ALLOWED)
}

/// Reads an item count and bounds it by the remaining input (one byte per item), so that a forged
/// count cannot cause a large allocation.
fn take_count(input: &mut &[u8]) -> ReadResult<usize> {
    let count = Compact::read_u64(input)?;
    match usize::try_from(count) {
        Ok(count) if count <= input.len() => Ok(count),
        _ => Err(invalid(format!(
            "the count is {count} items, but only {} bytes remain",
            input.len()
        ))),
    }
}

fn take_location(input: &mut &[u8]) -> ReadResult<Location> {
    Ok(Location { height: Compact::read_u64(input)?, position: Compact::read_u32(input)? })
}

/// Decodes only the header and certificate at the start of a block.
///
/// # Errors
/// Returns [`DecodeError`] if they are not canonical or the format is unknown.
pub fn decode_head(bytes: &[u8]) -> Result<(Header, Certificate), DecodeError> {
    let mut input = bytes;
    read_head(&mut input).map_err(|error| DecodeError::Malformed(error.to_string()))
}

fn read_head(input: &mut &[u8]) -> ReadResult<(Header, Certificate)> {
    let format = take_value::<u8>(input)?;
    if format != BLOCK_FORMAT {
        return Err(invalid(format!(
            "unsupported block format {format}; this release supports format {BLOCK_FORMAT}, so \
                the block is damaged or needs a newer release"
        )));
    }
    Ok((take_value::<Header>(input)?, take_value::<Certificate>(input)?))
}

/// Decodes a block. `chain` restores the chain id of its transactions.
///
/// The hashes in the result are computed from the content. The caller must verify them against the
/// header.
///
/// # Errors
/// Returns [`DecodeError`] if the bytes are not the encoding of exactly one block.
pub fn decode_block(bytes: &[u8], chain: ChainId) -> Result<Block, DecodeError> {
    let mut input = bytes;
    let block =
        read_block(&mut input, chain).map_err(|error| DecodeError::Malformed(error.to_string()))?;
    if input.is_empty() { Ok(block) } else { Err(DecodeError::TrailingBytes(input.len())) }
}

fn read_block(input: &mut &[u8], chain: ChainId) -> ReadResult<Block> {
    let (header, certificate) = read_head(input)?;
    let count = take_count(input)?;
    if count as u128 != u128::from(header.transactions) {
        return Err(invalid(format!(
            "{count} transactions follow, the header says {}",
            header.transactions
        )));
    }
    let mut entries = Vec::with_capacity(count.min(16_384));
    let mut inputs = Vec::with_capacity(count.min(16_384));
    let mut left = records_allowance(input);
    for position in 0..header.transactions {
        let (entry, hash_input) = read_entry(input, chain, &header, position, &mut left)?;
        entries.push(entry);
        inputs.push(hash_input);
    }
    let genesis_count = take_count(input)?;
    let mut genesis_rows = Vec::with_capacity(genesis_count.min(65_536));
    for _ in 0..genesis_count {
        genesis_rows.push(read_row(input, None, &mut left)?);
    }
    if header.height > 0 && !genesis_rows.is_empty() {
        return Err(invalid("genesis rows in a block above height 0"));
    }
    hash_entries(&mut entries, &inputs);
    hash_rows(&mut genesis_rows);
    Ok(Block { header, certificate, entries, genesis_rows })
}

/// What the hashes of an entry need besides the entry.
struct HashInput {
    /// The length of the signed body, in bytes.
    body_length: usize,
    postings: Postings,
}

/// Reads an entry without computing its hashes. `left` is as for [`take_record`].
fn read_entry(
    input: &mut &[u8],
    chain: ChainId,
    header: &Header,
    position: u32,
    left: &mut usize,
) -> ReadResult<(Entry, HashInput)> {
    let raw = read_raw(input, chain)?;
    let transaction = SignedTransaction::decode(&raw)
        .map_err(|error| invalid(format!("transaction {position}: {error}")))?;
    let result = take_value::<ResultCode>(input)?;
    let (is_blinded, failed_operation) = match Compact::read_u64(input)? {
        0 => (false, None),
        1 if result.is_ok() => (true, None),
        above => {
            let failed = u32::try_from(above - 1).ok().filter(|_| !result.is_ok());
            (false, Some(failed.ok_or_else(|| invalid("an impossible failed operation"))?))
        }
    };
    let author_record = take_value::<Hash>(input)?;
    let spent_count = take_count(input)?;
    let spent_transactions =
        (0..spent_count).map(|_| take_value::<Hash>(input)).collect::<ReadResult<Vec<Hash>>>()?;
    let row_count = take_count(input)?;
    let operations = &transaction.body.operations;
    let mut implied = ImpliedKeys::new(operations);
    let mut rows = Vec::with_capacity(row_count.min(65_536));
    for _ in 0..row_count {
        rows.push(read_row(input, Some(&mut implied), left)?);
    }
    let mut spent = restore_spent(operations, &rows, &spent_transactions)?;
    if is_blinded {
        spent.first().ok_or_else(|| invalid("blinded spent states, but none is listed"))?;
        spent.iter_mut().for_each(SpentState::blind);
    }
    let operations = if result.is_ok() { operations.as_slice() } else { &[] };
    let record = TransactionRecord {
        id: TransactionId(Hash::ZERO),
        witness: Hash::ZERO,
        height: header.height,
        position,
        time_ms: carried(operations).map_or(header.time_ms, |it| it.time_ms),
        author_record,
        spent,
    };
    let stored_postings = read_postings(input, operations.len())?;
    let postings = journal::all_postings(operations, &stored_postings);
    let hash_input = HashInput { body_length: body_length(&raw, &transaction), postings };
    let hash = Hash::ZERO;
    Ok((Entry { raw, record, hash, result, failed_operation, rows, stored_postings }, hash_input))
}

/// Reads the stored postings of a transaction that has executed this many operations successfully.
fn read_postings(input: &mut &[u8], operations: usize) -> ReadResult<Vec<Posting>> {
    let count = take_count(input)?;
    let postings = (0..count).map(|_| take_value(input)).collect::<ReadResult<Vec<Posting>>>()?;
    let is_stored = |it: &Posting| !it.is_implied() && (it.operation as usize) < operations;
    if postings.iter().all(is_stored) && postings.is_sorted_by_key(|it| it.operation) {
        return Ok(postings);
    }
    Err(invalid("a stored posting is implied, out of order, or of no successful operation"))
}

/// Computes the hashes of decoded entries in batched passes, because row hashes depend on the
/// hashes of journals and transaction records, which depend on ids.
fn hash_entries(entries: &mut [Entry], inputs: &[HashInput]) {
    let raws = entries.iter().zip(inputs).map(|(entry, it)| (&entry.raw[..], it.body_length));
    let digests = digest_transactions(raws);
    for (entry, (id, witness)) in entries.iter_mut().zip(digests) {
        (entry.record.id, entry.record.witness) = (id, witness);
    }
    journal::hash_all_journals(entries, inputs.iter().map(|input| &input.postings[..]));
    let hashes = TransactionRecord::hashes(entries.iter().map(|entry| &entry.record));
    for (entry, hash) in entries.iter_mut().zip(hashes) {
        entry.hash = hash;
        for row in &mut entry.rows {
            if let Record::WalletState(state) = &mut row.record {
                state.transaction = hash;
            }
        }
    }
    let records = entries.iter().flat_map(|entry| &entry.rows).map(|row| &row.record);
    let hashes = Record::hashes(records);
    let rows = entries.iter_mut().flat_map(|entry| &mut entry.rows);
    rows.zip(hashes).for_each(|(row, hash)| row.hash = hash);
}

/// Computes the hash of each row from its record.
pub fn hash_rows(rows: &mut [Row]) {
    if let [one, other] = rows {
        // Fast path for a simple transfer: no allocation.
        (one.hash, other.hash) = (one.record.hash(), other.record.hash());
        return;
    }
    let hashes = Record::hashes(rows.iter().map(|row| &row.record));
    rows.iter_mut().zip(hashes).for_each(|(row, hash)| row.hash = hash);
}

/// Reads the canonical bytes of a transaction, restoring its chain id.
fn read_raw(input: &mut &[u8], chain: ChainId) -> ReadResult<Bytes> {
    let mut raw = Vec::new();
    read_raw_into(input, chain, &mut raw)?;
    Ok(Bytes::from(raw))
}

/// Appends the canonical bytes of a transaction to `out`, restoring its chain id.
fn read_raw_into(input: &mut &[u8], chain: ChainId, out: &mut Vec<u8>) -> ReadResult<()> {
    let length = take_count(input)?;
    if length == 0 {
        return compact_transfer::read(input, chain, out);
    }
    let stripped = take(input, length)?;
    let (version, rest) =
        stripped.split_at_checked(CHAIN_START).ok_or_else(|| invalid("an empty transaction"))?;
    let start = out.len();
    append_parts([version, &chain.0.0, rest], out);
    if out.get(start..).is_some_and(compact_transfer::is_compact) {
        return Err(invalid("a simple transfer is stored in full although it has a shorter form"));
    }
    Ok(())
}

fn append_parts<const N: usize>(parts: [&[u8]; N], out: &mut Vec<u8>) {
    out.reserve(parts.iter().map(|part| part.len()).sum());
    parts.iter().for_each(|part| out.extend_from_slice(part));
}

/// Skips the bytes of a transaction.
fn skip_raw(input: &mut &[u8]) -> ReadResult<()> {
    match take_count(input)? {
        0 => compact_transfer::skip(input),
        length => take(input, length).map(|_| ()),
    }
}

/// Returns the length of the signed body within a transaction's canonical bytes. The list of
/// signatures follows it.
#[must_use]
pub fn body_length(raw: &[u8], transaction: &SignedTransaction) -> usize {
    raw.len().saturating_sub(codec::length(&transaction.signatures))
}

/// Decodes a signed transaction and computes its id from the canonical bytes.
///
/// # Errors
/// Returns [`DecodeError`] if the bytes are not the canonical encoding of exactly one signed
/// transaction.
pub fn decode_signed(raw: &[u8]) -> Result<(SignedTransaction, TransactionId), DecodeError> {
    let transaction = SignedTransaction::decode(raw)?;
    let (body, _) = raw.split_at(body_length(raw, &transaction));
    Ok((transaction, id_of_body_bytes(body)))
}

/// Computes the id and the signature digest ([`SignedTransaction::witness`]) of each transaction
/// from its canonical bytes and [`body_length`].
#[must_use]
pub fn digest_transactions<'a>(
    raws: impl Iterator<Item = (&'a [u8], usize)>,
) -> Vec<(TransactionId, Hash)> {
    let (bodies, signatures): (Vec<&[u8]>, Vec<&[u8]>) =
        raws.map(|(raw, body)| raw.split_at(body)).unzip();
    let ids = hash::digests(TAG_TRANSACTION, &bodies).into_iter().map(TransactionId);
    ids.zip(hash::digests(TAG_WITNESS, &signatures)).collect()
}

/// Reads a row without computing its hash. `implied` holds the implied keys of the row's entry, or
/// is `None` for a genesis row.
fn read_row(
    input: &mut &[u8],
    implied: Option<&mut ImpliedKeys>,
    left: &mut usize,
) -> ReadResult<Row> {
    match take_value::<u8>(input)? {
        0 => {
            let key = implied
                .and_then(ImpliedKeys::take)
                .ok_or_else(|| invalid("more wallet states than operations touch"))?;
            read_state(input, key, None, true)
        }
        1 => {
            let record = take_record(input, left)?;
            if record.table_and_key().is_none() {
                return Err(invalid("a transaction record among the rows"));
            }
            if implied.is_some() && matches!(record, Record::WalletState(_)) {
                return Err(invalid(
                    "a wallet state is stored in full in an entry although it has a shorter form",
                ));
            }
            let previous_at = take_location(input)?;
            Ok(Row { hash: Hash::ZERO, record, previous_at, implied: false, retired: None })
        }
        2 => {
            let implied = implied.ok_or_else(|| invalid("a row of kind 2 in the genesis"))?;
            let wallet = take_value::<WalletId>(input)?;
            let token = TokenId(Compact::read_u32(input)?);
            let extra = take_value::<Option<Box<StateExtra>>>(input)?;
            if extra.as_ref().is_some_and(|extra| extra.canonical().as_ref() != Some(extra)) {
                return Err(invalid("the extra amounts of a wallet state are not canonical"));
            }
            let is_next = implied.is_next((wallet, token));
            if is_next && extra.is_none() {
                return Err(invalid("a wallet state of kind 2 that has a shorter form"));
            }
            read_state(input, (wallet, token), extra, is_next)
        }
        3 if implied.is_some() => read_retiring_row(input, left),
        3 => Err(invalid("a row of kind 3 in the genesis")),
        other => Err(invalid(format!("unknown row kind {other}; expected 0, 1, 2 or 3"))),
    }
}

fn read_retiring_row(input: &mut &[u8], left: &mut usize) -> ReadResult<Row> {
    let record = take_record(input, left)?;
    let retired = RetiredRow { key: take_value(input)?, at: take_location(input)? };
    let can_retire = |(table, key): (crate::record::Table, RowKey)| {
        table.retires_rows() && key != retired.key && key.partition() == retired.key.partition()
    };
    if record.version() != 1 || !record.table_and_key().is_some_and(can_retire) {
        return Err(invalid("a row of kind 3 that cannot take the slot of the row that it names"));
    }
    let (previous_at, retired) = (Location::default(), Some(Box::new(retired)));
    Ok(Row { hash: Hash::ZERO, record, previous_at, implied: false, retired })
}

fn read_state(
    input: &mut &[u8],
    (wallet, token): (WalletId, TokenId),
    extra: Option<Box<StateExtra>>,
    implied: bool,
) -> ReadResult<Row> {
    let version = Compact::read_u64(input)?;
    let Compact(balance) = take_value::<Compact>(input)?;
    let wallet_record = take_value::<Hash>(input)?;
    let (previous, previous_at) = if version > 1 {
        (take_value::<Hash>(input)?, take_location(input)?)
    } else {
        (Hash::ZERO, Location::default())
    };
    let record = Record::WalletState(WalletStateRecord {
        wallet,
        token,
        version,
        balance: Amount(balance),
        extra,
        previous,
        transaction: Hash::ZERO,
        wallet_record,
        journal: Hash::ZERO,
    });
    Ok(Row { hash: Hash::ZERO, record, previous_at, implied, retired: None })
}

/// Returns whether this wallet state is stored without its key (kind 0).
fn is_short(row: &Row, state: &WalletStateRecord) -> bool {
    row.implied && state.extra.is_none()
}

fn restore_spent(
    operations: &[Operation],
    rows: &[Row],
    transactions: &[Hash],
) -> ReadResult<Vec<SpentState>> {
    let all = rows.iter().filter_map(|row| match &row.record {
        Record::WalletState(state) => Some(((state.wallet, state.token), row, state)),
        _ => None,
    });
    let later = all.clone().filter(|(_, _, state)| state.version > 1);
    let mut previous: Vec<_> = later.map(|(key, _, state)| (key, &state.previous)).collect();
    previous.sort_by_key(|(key, _)| *key);
    let previous_of = |key| {
        let after = previous.partition_point(|(other, _)| *other <= key);
        let (other, hash) = previous.get(after.checked_sub(1)?)?;
        (*other == key).then_some(**hash)
    };
    let stored_forms = all.map(|(key, row, state)| (key, is_short(row, state)));
    let states: Vec<Hash> =
        spent_states(operations, stored_forms).into_iter().filter_map(previous_of).collect();
    if states.len() != transactions.len() {
        return Err(invalid(format!(
            "{} spent states, but {} links to earlier transactions",
            states.len(),
            transactions.len()
        )));
    }
    let pairs = states.into_iter().zip(transactions);
    Ok(pairs.map(|(state, transaction)| SpentState { state, transaction: *transaction }).collect())
}
