//! Splits an encoded block into named byte ranges by re-encoding its parts.

use kanjo_types::codec::{Compact, length};
use kanjo_types::stored::{Entry, append_entry, decode_block, decode_signed};
use kanjo_types::{ChainId, Header};
use std::ops::Range;

/// Named byte ranges, in order.
pub type Parts = Vec<(&'static str, Range<u64>)>;

/// Size of a signature with its key index, and without an assertion.
const SIGNATURE_BYTES: usize = kanjo_types::KeySignature::PLAIN_BYTES;
/// Size of a hash.
const HASH_BYTES: usize = 32;
/// Name of the header, which is one part in [`block_parts`] and is split into fields by
/// [`header_parts`].
pub const HEADER: &str = "block: header";

struct PartsBuilder {
    at: u64,
    parts: Parts,
}

impl PartsBuilder {
    fn push(&mut self, name: &'static str, length: usize) {
        let end = self.at + length as u64;
        self.parts.push((name, self.at..end));
        self.at = end;
    }
}

fn compact_length(number: usize) -> usize {
    length(&Compact(number as u128))
}

/// Returns the parts that cover an encoded block. Empty if `bytes` does not decode.
pub fn block_parts(bytes: &[u8], chain: ChainId) -> Parts {
    let Ok(block) = decode_block(bytes, chain) else { return Parts::new() };
    let mut builder = PartsBuilder { at: 0, parts: Parts::new() };
    builder.push("block: format", 1);
    builder.push(HEADER, length(&block.header));
    builder.push("block: votes", length(&block.certificate));
    builder.push("block: number of transactions", compact_length(block.entries.len()));
    block.entries.iter().for_each(|entry| entry_parts(entry, &mut builder));
    let rest = (bytes.len() as u64).saturating_sub(builder.at);
    builder.push("block: genesis rows", usize::try_from(rest).unwrap_or_default());
    builder.parts
}

fn entry_parts(entry: &Entry, builder: &mut PartsBuilder) {
    let encoded = |entry: &Entry| {
        let mut bytes = Vec::new();
        append_entry(entry, &mut bytes);
        bytes
    };
    let whole = encoded(entry);
    // Without its effects, an entry encodes the transaction, its result, the author's record hash
    // and three zero counts.
    let mut bare = entry.clone();
    bare.record.spent.clear();
    bare.rows.clear();
    bare.stored_postings.clear();
    let failed = entry.failed_operation.map_or(0, |operation| u128::from(operation) + 1);
    let result = 1 + length(&Compact(failed));
    let transaction_bytes = encoded(&bare).len().saturating_sub(result + HASH_BYTES + 3);
    // A compact transfer starts with a zero byte and has one signature, whose key index (0) and
    // absent assertion are omitted.
    let signatures = match whole.first() {
        Some(0) => SIGNATURE_BYTES - 2,
        _ => decode_signed(&entry.raw)
            .map_or(0, |(signed, _)| 4 + SIGNATURE_BYTES * signed.signatures.len()),
    };
    let signed = transaction_bytes.saturating_sub(signatures);
    let spent = entry.record.spent.len();
    let links = HASH_BYTES + compact_length(spent) + HASH_BYTES * spent;
    let rows = whole.len().saturating_sub(transaction_bytes + result + links);
    builder.push("transaction: signed body", signed);
    builder.push("transaction: signatures", signatures);
    builder.push("transaction: result (receipt)", result);
    builder.push("transaction: hashes of its input records", links);
    builder.push("transaction: new balances and other rows", rows);
}

/// Returns the byte ranges of a block header's fields.
pub fn header_parts(header: &Header) -> Parts {
    let mut builder = PartsBuilder { at: 1, parts: Parts::new() };
    builder.push("header: version", length(&header.version));
    builder.push("header: chain id", length(&header.chain));
    builder.push("header: height", length(&header.height));
    builder.push("header: parent hash", length(&header.parents));
    builder.push("header: time", length(&header.time_ms));
    builder.push("header: producer", length(&header.producer));
    builder.push("header: number of transactions", length(&header.transactions));
    builder.push("header: transactions root", length(&header.transactions_root));
    builder.push("header: receipts root", length(&header.receipts_root));
    builder.push("header: state root", length(&header.state_root));
    builder.push("header: history root", length(&header.history_root));
    builder.push("header: membership hash", length(&header.membership_hash));
    builder.push("header: fees", length(&header.fees));
    builder.push("header: supply changes", length(&header.supply));
    builder.push("header: sub-blocks", length(&header.sub_blocks));
    builder.parts
}

#[cfg(test)]
mod tests {
    use super::*;
    use kanjo_client::TransactionBuilder;
    use kanjo_types::record::TransactionRecord;
    use kanjo_types::signature::{KeyKind, SecretKey};
    use kanjo_types::stored::{Block, encode_block};
    use kanjo_types::{
        Amount, Certificate, Hash, Operation, ResultCode, TokenId, UserId, Vote, WalletId, codec,
    };

    /// Returns a block with one failed payment.
    fn block() -> Block {
        let key = SecretKey::from_seed(KeyKind::Ed25519, [7; 32]).expect("a key");
        let pay = Operation::Transfer {
            token: TokenId(1),
            from: WalletId([1; 16]),
            to: WalletId([2; 16]),
            amount: Amount(5),
            reference: String::new(),
        };
        let draft =
            TransactionBuilder::new(ChainId::default(), UserId([3; 16])).at(0).operation(pay);
        let signed = draft.body_with_salt(5).sign(&key);
        let record = TransactionRecord {
            id: signed.body.id(),
            witness: signed.witness(),
            height: 4,
            position: 0,
            time_ms: 9,
            author_record: Hash([1; 32]),
            spent: Default::default(),
        };
        let entry = Entry {
            raw: codec::to_bytes(&signed).into(),
            record,
            hash: Hash::ZERO,
            result: ResultCode::InsufficientFunds,
            failed_operation: Some(0),
            rows: Default::default(),
            stored_postings: Vec::new(),
        };
        let header = Header {
            version: 1,
            chain: ChainId::default(),
            height: 4,
            parents: vec![Hash([4; 32])],
            time_ms: 9,
            producer: 0,
            transactions: 1,
            transactions_root: Hash::ZERO,
            receipts_root: Hash::ZERO,
            state_root: Hash::ZERO,
            history_root: Hash::ZERO,
            membership_hash: Hash::ZERO,
            fees: Vec::new(),
            supply: Vec::new(),
            sub_blocks: Vec::new(),
        };
        let vote = Vote { voter: 0, answer: Hash::ZERO, signature: [6; 64] };
        let certificate = Certificate { epoch: 0, votes: vec![vote] };
        Block { header, certificate, entries: vec![entry], genesis_rows: Vec::new() }
    }

    fn assert_without_gap(parts: &[(&'static str, Range<u64>)], from: u64, to: u64) {
        let end = parts.iter().fold(from, |at, (name, range)| {
            assert_eq!(range.start, at, "{name}");
            range.end
        });
        assert_eq!(end, to);
    }

    #[test]
    fn parts_cover_every_byte_and_match_their_names() {
        let block = block();
        let bytes = encode_block(&block);
        let parts = block_parts(&bytes, ChainId::default());
        assert_without_gap(&parts, 0, bytes.len() as u64);
        let part = |wanted: &str| {
            let (_, range) = parts.iter().find(|(name, _)| *name == wanted).expect("there");
            &bytes[range.start as usize..range.end as usize]
        };
        assert_eq!(part(HEADER), codec::to_bytes(&block.header));
        assert_eq!(part("block: votes"), codec::to_bytes(&block.certificate));
        let raw = &block.entries[0].raw;
        assert_eq!(part("transaction: signatures"), &raw[raw.len() - 64..]);
        let result = [ResultCode::InsufficientFunds as u8, 1];
        assert_eq!(part("transaction: result (receipt)"), result);
        assert!(part("transaction: hashes of its input records").starts_with(&[1; 32]));
        let fields = header_parts(&block.header);
        assert_without_gap(&fields, 1, 1 + part(HEADER).len() as u64);
        assert!(block_parts(&bytes[1..], ChainId::default()).is_empty());
    }
}
