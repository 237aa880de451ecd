//! Sector tags, which let a scan distinguish a torn write from corruption.
//!
//! Every sector of a frame starts with an 8-byte tag. A written sector is therefore never blank,
//! whatever the payload. A payload also cannot imitate the start of a frame, because it never
//! occupies the first 8 bytes of a sector.
//!
//! ```text
//! byte  0      1        4              8                                  512
//!       ┌──────┬────────┬──────────────┬───────────────────────────────────┐
//!       │ kind │ index  │ sequence low │ 504 bytes of the frame            │
//!       └──────┴────────┴──────────────┴───────────────────────────────────┘
//! ```

use crate::cursor::Cursor;
use crate::disk::SECTOR_BYTES;

/// Size of a tag.
pub(crate) const TAG_BYTES: usize = 8;
/// Frame data per sector, in bytes.
pub(crate) const SECTOR_DATA_BYTES: usize = SECTOR_BYTES - TAG_BYTES;
/// Maximum sectors per frame, limited by the tag's 24-bit index.
pub(crate) const FRAME_SECTORS_MAX: u32 = 1 << 24;

// Each kind has four bits set and a Hamming distance of at least four from the others, so no single
// bit flip turns one kind into another or makes a written sector look blank.
const KIND_ONLY: u8 = 0x0f;
const KIND_FIRST: u8 = 0x33;
const KIND_BODY: u8 = 0x55;
const KIND_LAST: u8 = 0x69;

const fn far_apart(a: u8, b: u8) -> bool {
    a.count_ones() >= 4 && b.count_ones() >= 4 && (a ^ b).count_ones() >= 4
}

const _: () = {
    assert!(far_apart(KIND_ONLY, KIND_FIRST) && far_apart(KIND_ONLY, KIND_BODY));
    assert!(far_apart(KIND_ONLY, KIND_LAST) && far_apart(KIND_FIRST, KIND_BODY));
    assert!(far_apart(KIND_FIRST, KIND_LAST) && far_apart(KIND_BODY, KIND_LAST));
};

/// The first 8 bytes of a sector, decoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Tag {
    kind: u8,
    index: u32,
    sequence_low: u32,
}

impl Tag {
    /// Returns the tag for sector `index` of a frame with `count` sectors and this sequence number.
    pub(crate) fn new(index: u32, count: u32, sequence: u64) -> Self {
        debug_assert!(index < count && count <= FRAME_SECTORS_MAX);
        let kind = match (index == 0, index + 1 == count) {
            (true, true) => KIND_ONLY,
            (true, false) => KIND_FIRST,
            (false, true) => KIND_LAST,
            (false, false) => KIND_BODY,
        };
        Self { kind, index, sequence_low: low(sequence) }
    }

    pub(crate) fn encode(self) -> [u8; TAG_BYTES] {
        let [i0, i1, i2, _] = self.index.to_le_bytes();
        let [s0, s1, s2, s3] = self.sequence_low.to_le_bytes();
        [self.kind, i0, i1, i2, s0, s1, s2, s3]
    }

    /// Decodes a tag. Returns `None` if the sector is too short or the kind is unknown.
    pub(crate) fn decode(sector: &[u8]) -> Option<Self> {
        let [kind, i0, i1, i2, s0, s1, s2, s3] = Cursor::new("sector", sector).array().ok()?;
        if ![KIND_ONLY, KIND_FIRST, KIND_BODY, KIND_LAST].contains(&kind) {
            return None;
        }
        let index = u32::from_le_bytes([i0, i1, i2, 0]);
        Some(Self { kind, index, sequence_low: u32::from_le_bytes([s0, s1, s2, s3]) })
    }

    /// Returns whether this sector starts a frame.
    pub(crate) fn starts_frame(self) -> bool {
        matches!(self.kind, KIND_ONLY | KIND_FIRST) && self.index == 0
    }

    /// Returns whether the sector belongs to the frame with this sequence number (modulo 2³²).
    pub(crate) fn belongs_to(self, sequence: u64) -> bool {
        self.sequence_low == low(sequence)
    }
}

/// Returns the low 32 bits of a sequence number, which suffice to distinguish nearby frames.
fn low(sequence: u64) -> u32 {
    (sequence & u64::from(u32::MAX)) as u32
}

/// Returns whether a sector was never written: all zeros, allowing for one flipped bit.
pub(crate) fn is_blank(sector: &[u8]) -> bool {
    if sector.iter().fold(0, |all, byte| all | byte) == 0 {
        return true;
    }
    sector.iter().map(|byte| byte.count_ones()).sum::<u32>() <= 1
}

/// Builds a frame by inserting a tag at the start of every sector.
pub(crate) struct SectorWriter {
    out: Vec<u8>,
    sectors: u32,
    sequence: u64,
}

impl SectorWriter {
    /// Creates a writer for exactly `sectors` sectors, reusing the allocation of `buffer`.
    pub(crate) fn new(mut buffer: Vec<u8>, sectors: u32, sequence: u64) -> Self {
        buffer.clear();
        buffer.reserve(sectors as usize * SECTOR_BYTES);
        Self { out: buffer, sectors, sequence }
    }

    pub(crate) fn put(&mut self, mut data: &[u8]) {
        while !data.is_empty() {
            let used = self.out.len() % SECTOR_BYTES;
            if used == 0 {
                let index = (self.out.len() / SECTOR_BYTES) as u32;
                assert!(index < self.sectors, "the frame exceeds its extent");
                self.out.extend(Tag::new(index, self.sectors, self.sequence).encode());
                continue;
            }
            let (head, tail) = data.split_at(data.len().min(SECTOR_BYTES - used));
            self.out.extend_from_slice(head);
            data = tail;
        }
    }

    /// Pads the last sector with zeros and returns the frame.
    pub(crate) fn finish(mut self) -> Vec<u8> {
        let extent = self.sectors as usize * SECTOR_BYTES;
        assert!(
            self.out.len() + SECTOR_DATA_BYTES > extent,
            "the frame is shorter than its extent"
        );
        self.out.resize(extent, 0);
        self.out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sector_is_blank_with_one_flipped_bit_but_not_with_two() {
        let mut sector = [0u8; SECTOR_BYTES];
        assert!(is_blank(&sector));
        sector[300] = 0x10;
        assert!(is_blank(&sector));
        sector[7] = 0x01;
        assert!(!is_blank(&sector));
    }

    #[test]
    fn no_single_flip_blanks_a_tag_or_makes_a_body_start_a_frame() {
        for (index, count) in [(0, 1), (0, 3), (1, 3), (2, 3)] {
            let tag = Tag::new(index, count, 0);
            for bit in 0..64 {
                let mut bytes = tag.encode();
                bytes[bit / 8] ^= 1 << (bit % 8);
                assert!(!is_blank(&bytes));
                if let Some(flipped) = Tag::decode(&bytes) {
                    assert!(!flipped.starts_frame() || tag.starts_frame());
                }
            }
        }
    }
}
