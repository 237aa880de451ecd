//! Block summary: the data extracted from a block's entries when it is sealed.
//!
//! Entries are several times larger than their encoding and have left the CPU cache by the time the
//! block is final. Everything that later stages need is therefore extracted in one pass.

use crate::persist::indexer::add_index_entries;
use bytes::Bytes;
use kanjo_ledger::block::{Roots, roots_with_visitor};
use kanjo_store::index::IndexEntry;
use kanjo_types::block::{Certificate, Header};
use kanjo_types::stored::{BlockComparison, Entry, append_entry, append_head, append_tail};

/// Bytes reserved for the block's head, which is computed last. A longer head costs a copy of the
/// block.
const HEAD_RESERVE: usize = 1_024;

/// The data that the stages after the sealer need from a block's entries.
#[derive(Default)]
pub(crate) struct SealedSummary {
    /// The block's index entries.
    pub index_items: Vec<IndexEntry>,
    /// The number of payments that the block made.
    pub payments: u64,
}

/// Computes the roots and the summary in one pass, calling `read` on all entries in order.
fn summarize(entries: &[Entry], mut read: impl FnMut(&[Entry])) -> (Roots, SealedSummary) {
    let mut summary = SealedSummary { index_items: Vec::with_capacity(entries.len()), payments: 0 };
    let roots = roots_with_visitor(entries, |chunk| {
        read(chunk);
        summary.payments += add_index_entries(chunk, &mut summary.index_items);
    });
    (roots, summary)
}

/// An encoded block without its head.
pub(crate) struct EncodedBody(Vec<u8>);

impl EncodedBody {
    /// Encodes the entries of a locally produced block.
    pub(crate) fn encode(entries: &[Entry]) -> (Self, Roots, SealedSummary) {
        let mut bytes = Vec::with_capacity(HEAD_RESERVE + 448 * entries.len());
        bytes.resize(HEAD_RESERVE, 0);
        let (roots, summary) = summarize(entries, |chunk| {
            chunk.iter().for_each(|entry| append_entry(entry, &mut bytes));
        });
        append_tail(&[], &mut bytes);
        (Self(bytes), roots, summary)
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

/// Checks whether `bytes` encode this header, without votes, and these entries. Also returns the
/// roots and the summary.
pub(crate) fn compare(
    header: &Header,
    entries: &[Entry],
    bytes: &[u8],
) -> (bool, Roots, SealedSummary) {
    let mut comparison = BlockComparison::begin(header, &Certificate::no_votes(), bytes);
    let (roots, summary) = summarize(entries, |chunk| comparison.compare_entries(chunk));
    (comparison.finish(), roots, summary)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::persist::indexer::index_entries;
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
    fn summary_and_encoding_preserve_the_whole_block() {
        for block in [block(1, 0), block(300, 0), block(2, HEAD_RESERVE)] {
            let (body, _, summary) = EncodedBody::encode(&block.entries);
            assert_eq!(summary.index_items, index_entries(&block.entries, &[]));
            let bytes = body.with_head(&block.header, &block.certificate);
            assert_eq!(bytes, encode_block(&block));
            let (is_same, _, compared) = compare(&block.header, &block.entries, &bytes);
            assert!(is_same);
            assert_eq!(compared.index_items, summary.index_items);
        }
    }

    #[test]
    fn a_changed_byte_is_detected_anywhere_in_a_block() {
        let block = block(300, 0);
        let is_same = |bytes: &[u8]| compare(&block.header, &block.entries, bytes).0;
        let bytes = encode_block(&block);
        assert!(is_same(&bytes) && !is_same(&[&bytes[..], &[0]].concat()));
        for at in (0..bytes.len()).rev().step_by(97) {
            let mut other = bytes.clone();
            other[at] ^= 1;
            assert!(!is_same(&other), "byte {at}");
        }
    }
}
