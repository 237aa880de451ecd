//! Block encoding, and its comparison with a leader's.
//!
//! Entries are several times larger than their encoding and have left the CPU cache by the time the
//! block is final. One pass therefore hashes them, encodes them and shows them to `visit`, which
//! extracts what later stages need.

use bytes::Bytes;
use kanjo_ledger::block::{Roots, roots_with_visitor};
use kanjo_types::block::{Certificate, Header};
use kanjo_types::stored::{
    BlockComparison, Entry, append_entry, append_head, append_tail, decode_head,
};

/// Bytes reserved for the block's head, which is computed last. A longer head costs a copy of the
/// block.
const HEAD_RESERVE: usize = 1_024;
/// What a payment takes besides its transaction, for each of its rows, in bytes. An estimate that
/// is too low costs a copy too.
const ROW_BYTES: usize = 128;

/// An encoded block without its head.
pub(crate) struct EncodedBody(Vec<u8>);

impl EncodedBody {
    /// Encodes the entries of a locally produced block.
    pub(crate) fn encode(entries: &[Entry], mut visit: impl FnMut(&[Entry])) -> (Self, Roots) {
        let estimate = |entry: &Entry| entry.raw.len() + ROW_BYTES * entry.rows.len().max(1);
        let mut bytes =
            Vec::with_capacity(HEAD_RESERVE + entries.iter().map(estimate).sum::<usize>());
        bytes.resize(HEAD_RESERVE, 0);
        let roots = roots_with_visitor(entries, |chunk| {
            chunk.iter().for_each(|entry| append_entry(entry, &mut bytes));
            visit(chunk);
        });
        append_tail(&[], &mut bytes);
        (Self(bytes), roots)
    }

    /// Prepends the head and returns the complete encoded block.
    pub(crate) fn with_head(mut self, header: &Header, certificate: &Certificate) -> Bytes {
        let mut head = Vec::with_capacity(HEAD_RESERVE);
        append_head(header, certificate, &mut head);
        let start = HEAD_RESERVE.saturating_sub(head.len());
        self.0.splice(start..HEAD_RESERVE, head);
        Bytes::from(self.0).slice(start..)
    }
}

/// Checks whether `bytes` encode this header and these entries, with no votes other than a recovery
/// certificate, which finality has verified. Also returns the roots.
pub(crate) fn compare(
    header: &Header,
    entries: &[Entry],
    bytes: &[u8],
    mut visit: impl FnMut(&[Entry]),
) -> (bool, Roots) {
    let carried = decode_head(bytes).ok().map(|(_, certificate)| certificate);
    let certificate =
        carried.filter(Certificate::is_recovery).unwrap_or_else(Certificate::no_votes);
    let mut comparison = BlockComparison::begin(header, &certificate, bytes);
    let roots = roots_with_visitor(entries, |chunk| {
        comparison.compare_entries(chunk);
        visit(chunk);
    });
    (comparison.finish(), roots)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pipeline::entry_pool::tests::entry;
    use kanjo_types::codec;
    use kanjo_types::stored::{Block, decode_block, encode_block};
    use kanjo_types::transaction::SignedTransaction;

    fn zeros<T: borsh::BorshDeserialize>() -> T {
        T::deserialize(&mut &[0; 1_024][..]).expect("a value")
    }

    /// Returns a block with fees in `fees` tokens, which make its head longer.
    fn block(transactions: u32, fees: usize) -> Block {
        let salted = |salt: u32| {
            let mut transaction: SignedTransaction = zeros();
            transaction.body.author.0[..4].copy_from_slice(&salt.to_le_bytes());
            entry(codec::to_bytes(&transaction).into())
        };
        let block = Block {
            header: Header { height: 1, transactions, fees: vec![zeros(); fees], ..zeros() },
            certificate: Certificate::no_votes(),
            entries: (0..transactions).map(salted).collect(),
            genesis_rows: Vec::new(),
        };
        decode_block(&encode_block(&block), zeros()).expect("a block, with its hashes")
    }

    #[test]
    fn visitor_and_encoding_preserve_the_whole_block() {
        for block in [block(1, 0), block(300, 0), block(2, HEAD_RESERVE)] {
            let (mut encoded, mut compared) = (Vec::new(), Vec::new());
            let (body, _) = EncodedBody::encode(&block.entries, |it| encoded.extend_from_slice(it));
            let bytes = body.with_head(&block.header, &block.certificate);
            assert_eq!(bytes, encode_block(&block));
            let visit = |chunk: &[Entry]| compared.extend_from_slice(chunk);
            assert!(compare(&block.header, &block.entries, &bytes, visit).0);
            assert!(encoded == block.entries && compared == block.entries);
        }
    }

    #[test]
    fn a_changed_byte_is_detected_anywhere_in_a_block() {
        let block = block(300, 0);
        let is_same = |bytes: &[u8]| compare(&block.header, &block.entries, bytes, |_| {}).0;
        let bytes = encode_block(&block);
        assert!(is_same(&bytes) && !is_same(&[&bytes[..], &[0]].concat()));
        for at in (0..bytes.len()).rev().step_by(97) {
            let mut other = bytes.clone();
            other[at] ^= 1;
            assert!(!is_same(&other), "byte {at}");
        }
    }
}
