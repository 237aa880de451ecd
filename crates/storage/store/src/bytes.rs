//! Bounds-checked little-endian decoding of untrusted input, and checksum helpers.

/// A cursor over untrusted bytes. Reads return `None` at the end of the input.
pub(crate) struct Bytes<'a> {
    rest: &'a [u8],
}

impl<'a> Bytes<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes }
    }

    pub(crate) fn remaining(&self) -> usize {
        self.rest.len()
    }

    pub(crate) fn take(&mut self, len: usize) -> Option<&'a [u8]> {
        let (head, tail) = self.rest.split_at_checked(len)?;
        self.rest = tail;
        Some(head)
    }

    pub(crate) fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (head, tail) = self.rest.split_first_chunk::<N>()?;
        self.rest = tail;
        Some(*head)
    }

    pub(crate) fn u16(&mut self) -> Option<u16> {
        self.array().map(u16::from_le_bytes)
    }

    pub(crate) fn u32(&mut self) -> Option<u32> {
        self.array().map(u32::from_le_bytes)
    }

    pub(crate) fn u64(&mut self) -> Option<u64> {
        self.array().map(u64::from_le_bytes)
    }
}

/// Returns BLAKE3 truncated to 16 bytes, which is enough to detect accidental corruption.
pub(crate) fn checksum(bytes: &[u8]) -> [u8; 16] {
    let hash = blake3::hash(bytes);
    let mut short = [0; 16];
    for (to, from) in short.iter_mut().zip(hash.as_bytes()) {
        *to = *from;
    }
    short
}

/// Verifies a small file's trailing checksum, magic, version and two reserved zero bytes. Returns a
/// cursor over the body that follows them.
pub(crate) fn verified_body<'a>(
    bytes: &'a [u8],
    magic: &[u8; 8],
    version: u16,
) -> Option<Bytes<'a>> {
    let (body, sum) = bytes.split_last_chunk::<16>()?;
    let mut bytes = Bytes::new(body);
    let is_valid = checksum(body) == *sum
        && bytes.array()? == *magic
        && bytes.u16()? == version
        && bytes.u16()? == 0;
    is_valid.then_some(bytes)
}

/// Formats bytes as lower-case hexadecimal.
pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
