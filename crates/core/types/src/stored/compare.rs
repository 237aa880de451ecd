//! Streaming comparison of a block that a replica computed with the leader's encoded block.

use super::{Certificate, Entry, Header, append_entry, append_head, append_tail};

/// Returns whether a non-genesis block encodes to `bytes`, without allocating its whole encoding.
#[must_use]
pub fn is_stored_as(
    header: &Header,
    certificate: &Certificate,
    entries: &[Entry],
    bytes: &[u8],
) -> bool {
    let mut comparison = BlockComparison::begin(header, certificate, bytes);
    comparison.compare_entries(entries);
    comparison.finish()
}

/// The incremental form of [`is_stored_as`].
pub struct BlockComparison<'a> {
    /// The bytes not compared yet; `None` after a mismatch.
    rest: Option<&'a [u8]>,
    part: Vec<u8>,
}

impl<'a> BlockComparison<'a> {
    /// Starts a comparison with the header and certificate.
    #[must_use]
    pub fn begin(header: &Header, certificate: &Certificate, bytes: &'a [u8]) -> Self {
        let mut comparison = Self { rest: Some(bytes), part: Vec::with_capacity(1_024) };
        comparison.compare(|part| append_head(header, certificate, part));
        comparison
    }

    /// Compares the next entries.
    pub fn compare_entries(&mut self, entries: &[Entry]) {
        for chunk in entries.chunks(32) {
            self.compare(|part| chunk.iter().for_each(|entry| append_entry(entry, part)));
        }
    }

    /// Returns whether everything matched and the block ends here.
    #[must_use]
    pub fn finish(mut self) -> bool {
        self.compare(|part| append_tail(&[], part));
        self.rest.is_some_and(<[u8]>::is_empty)
    }

    fn compare(&mut self, encode: impl FnOnce(&mut Vec<u8>)) {
        self.part.clear();
        encode(&mut self.part);
        self.rest = self.rest.and_then(|rest| rest.strip_prefix(&self.part[..]));
    }
}
