//! What is left of a block's entries when it is sealed.
//!
//! Entries are several times as large as their encoding, and out of the processor's caches by the
//! time a block is final. So all that later stages want is taken in one pass, and entries are kept
//! only for the view and for streams.

use crate::background::add_facts;
use crate::entries::Entries;
use bytes::Bytes;
use kanjo_ledger::block::{Roots, roots_beside};
use kanjo_store::index::IndexEntry;
use kanjo_types::ChainId;
use kanjo_types::block::{Certificate, Header};
use kanjo_types::stored::{
    Comparison, Entry, append_entry, append_head, append_tail, decode_block,
};
use std::sync::{Arc, OnceLock};

/// Room for the head of a block, which is known last. A longer one costs a copy of the block.
const HEAD_ROOM: usize = 1_024;

/// What stages behind the sealer take from the entries of a block.
#[derive(Default)]
pub(crate) struct Notes {
    /// For the index.
    pub facts: Vec<IndexEntry>,
    /// Of a block that this member of a cluster made: R of each transaction's last signature.
    pub rs: Vec<[u8; 32]>,
}

/// The one pass; `read` gets all entries in order.
fn pass(entries: &[Entry], with_rs: bool, mut read: impl FnMut(&[Entry])) -> (Roots, Notes) {
    let rs = Vec::with_capacity(if with_rs { entries.len() } else { 0 });
    let mut notes = Notes { facts: Vec::with_capacity(entries.len()), rs };
    let roots = roots_beside(entries, |some| {
        read(some);
        add_facts(some, &mut notes.facts);
        if with_rs {
            let signatures = some.iter().filter_map(|entry| entry.raw.last_chunk::<64>());
            notes.rs.extend(signatures.filter_map(|signature| signature.first_chunk::<32>()));
        }
    });
    (roots, notes)
}

/// The encoding of a block but for its head.
pub(crate) struct Body(Vec<u8>);

impl Body {
    /// Encodes the entries of a block that is made here.
    pub(crate) fn of(entries: &[Entry], with_rs: bool) -> (Self, Roots, Notes) {
        let mut bytes = Vec::with_capacity(HEAD_ROOM + 448 * entries.len());
        bytes.resize(HEAD_ROOM, 0);
        let (roots, notes) = pass(entries, with_rs, |some| {
            some.iter().for_each(|entry| append_entry(entry, &mut bytes));
        });
        append_tail(&[], &mut bytes);
        (Self(bytes), roots, notes)
    }

    /// The whole block.
    pub(crate) fn behind(mut self, header: &Header, certificate: &Certificate) -> Bytes {
        let mut head = Vec::with_capacity(HEAD_ROOM);
        append_head(header, certificate, &mut head);
        let start = HEAD_ROOM.saturating_sub(head.len());
        self.0.splice(start..HEAD_ROOM, head);
        Bytes::from(self.0).slice(start..)
    }
}

/// Are `bytes` the encoding of this header, without votes, and of these entries?
pub(crate) fn compare(
    header: &Header,
    entries: &[Entry],
    bytes: &[u8],
    with_rs: bool,
) -> (bool, Roots, Notes) {
    let mut comparison = Comparison::begin(header, &Certificate::no_votes(), bytes);
    let (roots, notes) = pass(entries, with_rs, |some| comparison.go_on(some));
    (comparison.is_same(), roots, notes)
}

/// The entries of a sealed block, for whoever wants them when it is final.
pub(crate) struct Content {
    entries: OnceLock<Arc<Entries>>,
    /// The encoding, when entries were not kept.
    bytes: Bytes,
}

impl Content {
    /// When somebody wants them.
    pub(crate) fn kept(entries: Entries) -> Self {
        Self { entries: Arc::new(entries).into(), bytes: Bytes::new() }
    }

    /// When nobody wants them yet: a stream may begin before the block is final.
    pub(crate) fn encoded(bytes: Bytes) -> Self {
        Self { entries: OnceLock::new(), bytes }
    }

    /// The entries, if nothing has to be decoded for them.
    pub(crate) fn at_hand(&self) -> Option<&Arc<Entries>> {
        self.entries.get()
    }

    /// Decodes them if need be, once for all who ask. The block must be final: then its bytes are
    /// those that this node makes of them.
    pub(crate) fn entries(&self, chain: ChainId) -> &Arc<Entries> {
        self.entries.get_or_init(|| match decode_block(&self.bytes, chain) {
            Ok(block) => Arc::new(block.entries.into()),
            Err(error) => unreachable!("a block is read as it was written: {error}"),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::background::index_entries;
    use crate::entries::tests::entry;
    use kanjo_types::codec;
    use kanjo_types::stored::{Block, encode_block};
    use kanjo_types::transaction::SignedTransaction;

    fn zeros<T: borsh::BorshDeserialize>() -> T {
        T::deserialize(&mut &[0; 1_024][..]).expect("a value")
    }

    /// With fees in so many tokens, which make the head longer.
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
    fn nothing_of_a_block_is_lost_with_its_entries() {
        for block in [block(1, 0), block(300, 0), block(2, HEAD_ROOM)] {
            let (body, _, notes) = Body::of(&block.entries, true);
            assert_eq!(notes.facts, index_entries(&block.entries, &[]));
            assert_eq!(notes.rs.len(), block.entries.len());
            let bytes = body.behind(&block.header, &block.certificate);
            assert_eq!(bytes, encode_block(&block));
            assert_eq!(compare(&block.header, &block.entries, &bytes, true).2.rs, notes.rs);
            assert_eq!(Content::encoded(bytes).entries(zeros()).as_slice(), block.entries);
        }
    }

    #[test]
    fn another_byte_is_seen_in_every_part_of_a_block() {
        let block = block(300, 0);
        let is_same = |bytes: &[u8]| compare(&block.header, &block.entries, bytes, false).0;
        let bytes = encode_block(&block);
        assert!(is_same(&bytes) && !is_same(&[&bytes[..], &[0]].concat()));
        for at in (0..bytes.len()).rev().step_by(97) {
            let mut other = bytes.clone();
            other[at] ^= 1;
            assert!(!is_same(&other), "byte {at}");
        }
    }
}
