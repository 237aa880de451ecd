//! Fuzz targets for the canonical binary encoding and for stored blocks.

use crate::sample::sample;
use kanjo_ledger::BlockContext;
use kanjo_types::codec::{self, Compact, to_bytes};
use kanjo_types::membership::{Notice, NoticeSignature};
use kanjo_types::money::ReversalEvidence;
use kanjo_types::stored::{
    append_entry, append_head, append_tail, changes_membership, decode_head, decode_signed,
    decode_transactions, encode_block,
};
use kanjo_types::{
    Access, Certificate, ChainId, Genesis, Hash, Header, Receipt, Record, SignedTransaction, stored,
};

/// An arbitrary chain id. The encoding of a block does not contain it.
pub const CHAIN: ChainId = ChainId(Hash([0xcc; 32]));

/// Decodes one value and asserts that it re-encodes to the same bytes.
pub(crate) fn decode<T>(data: &[u8]) -> Option<T>
where
    T: borsh::BorshDeserialize + borsh::BorshSerialize,
{
    let value = codec::from_bytes::<T>(data).ok()?;
    assert!(to_bytes(&value) == data, "two encodings of one value");
    Some(value)
}

/// Fuzzes a signed transaction and all stateless computations on it.
pub fn decode_signed_transaction(data: &[u8]) {
    let Some(signed) = decode::<SignedTransaction>(data) else {
        assert!(decode_signed(data).is_err(), "one decoder rejects what the other accepts");
        return;
    };
    let metered = codec::from_bytes_within::<SignedTransaction>(data, usize::MAX);
    let measured = codec::Sizes::of(&signed).decoded;
    assert!(metered.is_ok_and(|(_, bytes)| bytes == measured), "two decoded sizes of one value");
    let decoded = decode_signed(data);
    assert!(decoded.as_ref().is_ok_and(|(same, id)| *same == signed && *id == signed.body.id()));
    let shape = signed.body.validate();
    assert!(shape.is_err() || !signed.body.operations.is_empty());
    let touched = stored::touched_states(&signed.body.operations);
    let paying = stored::paying_states(&signed.body.operations);
    assert!(paying.iter().all(|state| touched.contains(state)));
    let _ = signed.witness();
}

/// Fuzzes a record of any table.
pub fn decode_record(data: &[u8]) {
    if let Some(record) = decode::<Record>(data) {
        let in_range = |(_, key): (_, kanjo_types::record::RowKey)| key.partition() < 64;
        assert!(record.table_and_key().is_none_or(in_range));
        let _ = (record.hash(), record.previous(), record.transaction());
    }
}

/// Fuzzes a membership notice with its signed statements, as exchanged between nodes before the
/// ledger records it.
pub fn decode_notice(data: &[u8]) {
    let Some((notice, statements)) = decode::<(Notice, Vec<NoticeSignature>)>(data) else { return };
    let ledger = &sample().ledger;
    let block = BlockContext { height: 2, time_ms: u64::MAX };
    // The fuzzer cannot sign for the only voter, and that voter cannot be removed, so every notice
    // must be rejected.
    let judged = ledger.validate_notice(block, &notice, &statements);
    assert!(judged.is_err_and(|error| !error.to_string().is_empty()));
}

/// Fuzzes the inclusion proof that a reversal carries for the original transaction.
pub fn decode_evidence(data: &[u8]) {
    if let Some(evidence) = decode::<ReversalEvidence>(data) {
        let _ = (evidence.header.hash(), evidence.receipt.hash());
        let named = evidence.reversible(kanjo_types::TokenId(1));
        let payments: Vec<_> = named.into_iter().map(|(id, _)| id).collect();
        let shown = evidence.trimmed(&payments).states;
        assert!(shown.len() <= payments.len(), "a payment needs one state");
    }
}

/// Fuzzes a block header.
pub fn decode_header(data: &[u8]) {
    if let Some(header) = decode::<Header>(data) {
        let _ = header.hash();
    }
}

/// Fuzzes a receipt.
pub fn decode_receipt(data: &[u8]) {
    if let Some(receipt) = decode::<Receipt>(data) {
        let _ = receipt.hash();
    }
}

/// Fuzzes a certificate.
pub fn decode_certificate(data: &[u8]) {
    let _ = decode::<Certificate>(data);
}

/// Fuzzes a user's access policy (keys and threshold).
pub fn decode_access(data: &[u8]) {
    if let Some(access) = decode::<Access>(data) {
        // A valid policy is already in the canonical form that `new` produces.
        if access.check().is_ok() {
            let keys = access.keys().to_vec();
            assert!(Access::new(access.threshold(), keys) == Ok(access));
        }
    }
}

/// Fuzzes the binary form of a genesis.
pub fn decode_genesis(data: &[u8]) {
    if let Some(genesis) = decode::<Genesis>(data) {
        let _ = (
            genesis.check(),
            genesis.chain_id(),
            kanjo_types::Membership::from_genesis(&genesis).quorum(),
        );
    }
}

/// Fuzzes the variable-length integers of the block store.
pub fn decode_compact(data: &[u8]) {
    if let Some(Compact(value)) = decode::<Compact>(data) {
        assert!(Compact::read_u64(&mut &*data).is_ok() == u64::try_from(value).is_ok());
        assert!(Compact::read_u32(&mut &*data).is_ok() == u32::try_from(value).is_ok());
    }
}

/// Fuzzes a stored block.
pub fn decode_block(data: &[u8]) {
    let Ok(block) = stored::decode_block(data, CHAIN) else { return };
    assert!(encode_block(&block) == data, "two encodings of one block");
    let head = decode_head(data);
    assert!(head.is_ok_and(|(header, votes)| header == block.header && votes == block.certificate));
    // Partial decoders must accept every block that the full decoder accepts.
    let raws = block.entries.iter().map(|entry| &entry.raw);
    assert!(decode_transactions(data, CHAIN).is_ok_and(|(_, found)| found.iter().eq(raws)));
    let rows = block.entries.iter().flat_map(|entry| &entry.rows);
    let makes = rows.map(|row| &row.record).any(|record| matches!(record, Record::Membership(_)));
    assert!(changes_membership(data).is_ok_and(|found| found == makes));
    let mut parts = Vec::new();
    append_head(&block.header, &block.certificate, &mut parts);
    block.entries.iter().for_each(|entry| append_entry(entry, &mut parts));
    append_tail(&block.genesis_rows, &mut parts);
    assert!(parts == data, "incremental encoding produced different bytes");
    for entry in &block.entries {
        assert!(Record::Transaction(entry.record.clone().into()).hash() == entry.hash);
        assert!(entry.rows.iter().all(|row| row.record.hash() == row.hash));
        let _ = entry.receipt(Hash::ZERO).hash();
    }
}

/// Fuzzes the head of a stored block, which is decoded without the rest.
pub fn decode_block_head(data: &[u8]) {
    if let Ok((header, certificate)) = decode_head(data) {
        let mut bytes = Vec::new();
        append_head(&header, &certificate, &mut bytes);
        // The transaction count after the head is not decoded here.
        let count = to_bytes(&Compact(u128::from(header.transactions))).len();
        let head = bytes.get(..bytes.len() - count).unwrap_or_default();
        assert!(data.starts_with(head), "two encodings of one head");
    }
}
