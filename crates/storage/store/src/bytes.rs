//! Checksums of small files and headers, and hexadecimal formatting.

use crate::cursor::Cursor;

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
) -> Option<Cursor<'a>> {
    let (body, sum) = bytes.split_last_chunk::<16>()?;
    let mut bytes = Cursor::new("file", body);
    let is_valid = checksum(body) == *sum
        && bytes.array().ok()? == *magic
        && bytes.u16().ok()? == version
        && bytes.u16().ok()? == 0;
    is_valid.then_some(bytes)
}

/// Formats bytes as lower-case hexadecimal.
pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
