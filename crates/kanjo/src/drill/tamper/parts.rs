//! The parts of a block as the log keeps it, found by encoding them again.

use kanjo_types::codec::{Compact, length};
use kanjo_types::stored::{Entry, append_entry, decode_block, decode_signed};
use kanjo_types::{ChainId, Header};
use std::ops::Range;

/// What bytes mean, in their order.
pub type Parts = Vec<(&'static str, Range<u64>)>;

/// Bytes of a signature with the number of its key.
const SIGNATURE_BYTES: usize = 65;
/// Bytes of a hash.
const HASH_BYTES: usize = 32;
/// The header: in [`block_parts`] one part, in [`header_parts`] its fields.
pub const HEADER: &str = "block: header";

struct Walk {
    at: u64,
    parts: Parts,
}

impl Walk {
    fn take(&mut self, name: &'static str, length: usize) {
        let end = self.at + length as u64;
        self.parts.push((name, self.at..end));
        self.at = end;
    }
}

fn compact(number: usize) -> usize {
    length(&Compact(number as u128))
}

/// All parts of a block, from its first byte to its last; none when the bytes are no block.
pub fn block_parts(bytes: &[u8], chain: ChainId) -> Parts {
    let Ok(block) = decode_block(bytes, chain) else { return Parts::new() };
    let mut walk = Walk { at: 0, parts: Parts::new() };
    walk.take("block: format", 1);
    walk.take(HEADER, length(&block.header));
    walk.take("block: votes", length(&block.certificate));
    walk.take("block: number of transactions", compact(block.entries.len()));
    block.entries.iter().for_each(|entry| entry_parts(entry, &mut walk));
    let rest = (bytes.len() as u64).saturating_sub(walk.at);
    walk.take("block: rows of the genesis", usize::try_from(rest).unwrap_or_default());
    walk.parts
}

fn entry_parts(entry: &Entry, walk: &mut Walk) {
    let encoded = |entry: &Entry| {
        let mut bytes = Vec::new();
        append_entry(entry, &mut bytes);
        bytes
    };
    let whole = encoded(entry);
    // Without what came of it: the transaction, its result, the author's record, and two zeros.
    let mut bare = entry.clone();
    bare.record.spent.clear();
    bare.rows.clear();
    let failed = entry.failed_operation.map_or(0, |operation| u128::from(operation) + 1);
    let result = 1 + length(&Compact(failed));
    let kept = encoded(&bare).len().saturating_sub(result + HASH_BYTES + 2);
    // A plain payment begins with a zero and has one signature by key 0, which is left out.
    let signatures = match whole.first() {
        Some(0) => SIGNATURE_BYTES - 1,
        _ => decode_signed(&entry.raw)
            .map_or(0, |(signed, _)| 4 + SIGNATURE_BYTES * signed.signatures.len()),
    };
    let signed = kept.saturating_sub(signatures);
    let spent = entry.record.spent.len();
    let links = HASH_BYTES + compact(spent) + HASH_BYTES * spent;
    let rows = whole.len().saturating_sub(kept + result + links);
    walk.take("transaction: what was signed", signed);
    walk.take("transaction: its signature", signatures);
    walk.take("transaction: its result (receipt)", result);
    walk.take("transaction: hashes of the records it rests on", links);
    walk.take("transaction: new balances and other rows", rows);
}

/// The fields of the header of a block.
pub fn header_parts(header: &Header) -> Parts {
    let mut walk = Walk { at: 1, parts: Parts::new() };
    walk.take("header: version", length(&header.version));
    walk.take("header: chain id", length(&header.chain));
    walk.take("header: height", length(&header.height));
    walk.take("header: hash of the block before", length(&header.parents));
    walk.take("header: time", length(&header.time_ms));
    walk.take("header: producer", length(&header.producer));
    walk.take("header: number of transactions", length(&header.transactions));
    walk.take("header: root over the transactions", length(&header.transactions_root));
    walk.take("header: root over the receipts", length(&header.receipts_root));
    walk.take("header: root over all tables", length(&header.state_root));
    walk.take("header: root over all earlier headers", length(&header.history_root));
    walk.take("header: fees", length(&header.fees));
    walk.take("header: supplies", length(&header.supply));
    walk.parts
}

#[cfg(test)]
mod tests {
    use super::*;
    use kanjo_client::Draft;
    use kanjo_types::record::TransactionRecord;
    use kanjo_types::signature::{KeyKind, SecretKey};
    use kanjo_types::stored::{Block, encode_block};
    use kanjo_types::{
        Amount, Certificate, Hash, Operation, ResultCode, TokenId, UserId, Vote, WalletId, codec,
    };

    /// A block with one payment that failed.
    fn block() -> Block {
        let key = SecretKey::from_seed(KeyKind::Ed25519, [7; 32]).expect("a key");
        let pay = Operation::Transfer {
            token: TokenId(1),
            from: WalletId([1; 16]),
            to: WalletId([2; 16]),
            amount: Amount(5),
            reference: String::new(),
        };
        let draft = Draft::new(ChainId::default(), UserId([3; 16])).at(0).operation(pay);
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
            fees: Vec::new(),
            supply: Vec::new(),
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
    fn parts_cover_every_byte_and_mean_what_they_say() {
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
        assert_eq!(part("transaction: its signature"), &raw[raw.len() - 64..]);
        let result = [ResultCode::InsufficientFunds as u8, 1];
        assert_eq!(part("transaction: its result (receipt)"), result);
        assert!(part("transaction: hashes of the records it rests on").starts_with(&[1; 32]));
        let fields = header_parts(&block.header);
        assert_without_gap(&fields, 1, 1 + part(HEADER).len() as u64);
        assert!(block_parts(&bytes[1..], ChainId::default()).is_empty());
    }
}
