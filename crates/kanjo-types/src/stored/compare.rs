//! Comparing what a replica computed with the bytes of its leader.

use super::{Certificate, Entry, Header, append_entry, append_head, append_tail};

/// Whether a block after the genesis is stored as these bytes: as if it were encoded and compared,
/// without the memory for that.
#[must_use]
pub fn is_stored_as(
    header: &Header,
    certificate: &Certificate,
    entries: &[Entry],
    bytes: &[u8],
) -> bool {
    let mut comparison = Comparison::begin(header, certificate, bytes);
    comparison.go_on(entries);
    comparison.is_same()
}

/// [`is_stored_as`] in steps.
pub struct Comparison<'a> {
    /// What is left of the bytes; nothing after a difference.
    rest: Option<&'a [u8]>,
    part: Vec<u8>,
}

impl<'a> Comparison<'a> {
    /// Compares the head.
    #[must_use]
    pub fn begin(header: &Header, certificate: &Certificate, bytes: &'a [u8]) -> Self {
        let mut comparison = Self { rest: Some(bytes), part: Vec::with_capacity(1_024) };
        comparison.with(|part| append_head(header, certificate, part));
        comparison
    }

    /// Compares the next entries.
    pub fn go_on(&mut self, entries: &[Entry]) {
        for some in entries.chunks(32) {
            self.with(|part| some.iter().for_each(|entry| append_entry(entry, part)));
        }
    }

    /// Was all the same, and does the block end here?
    #[must_use]
    pub fn is_same(mut self) -> bool {
        self.with(|part| append_tail(&[], part));
        self.rest.is_some_and(<[u8]>::is_empty)
    }

    fn with(&mut self, encode: impl FnOnce(&mut Vec<u8>)) {
        self.part.clear();
        encode(&mut self.part);
        self.rest = self.rest.and_then(|rest| rest.strip_prefix(&self.part[..]));
    }
}
