//! Selects the bits to flip: a fixed number per kind of field, spread over all its occurrences.

use super::image::BitFlip;
use std::ops::Range;

#[derive(Debug, Clone, PartialEq, Eq)]
struct Span {
    file: usize,
    range: Range<u64>,
}

impl Span {
    fn length(&self) -> u64 {
        self.range.end.saturating_sub(self.range.start)
    }
}

/// A kind of field: all bytes with the same meaning in files of one kind.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Field {
    /// Kind of file.
    pub file: String,
    /// Name of the field.
    pub name: String,
    spans: Vec<Span>,
}

impl Field {
    /// Returns the total size of all occurrences, in bytes.
    pub fn bytes(&self) -> u64 {
        self.spans.iter().map(Span::length).sum()
    }

    /// Returns up to `count` distinct bit flips.
    pub fn flips(&self, count: u64) -> Vec<BitFlip> {
        let flip = |(at, bit): (u64, u8)| {
            let (file, offset) = self.locate(at)?;
            Some(BitFlip { file, offset, mask: 1 << bit })
        };
        spread(self.bytes(), count).into_iter().filter_map(flip).collect()
    }

    /// Maps a byte index, counted across all occurrences, to a file and an offset.
    fn locate(&self, mut at: u64) -> Option<(usize, u64)> {
        for span in &self.spans {
            let length = span.length();
            if at < length {
                return Some((span.file, span.range.start + at));
            }
            at -= length;
        }
        None
    }
}

/// Fields in order of discovery.
#[derive(Debug, Default)]
pub struct Fields(pub Vec<Field>);

impl Fields {
    /// Adds an occurrence of a field: a byte range in a file of the image.
    pub fn add(&mut self, kind: &str, name: &str, file: usize, range: Range<u64>) {
        if range.is_empty() {
            return;
        }
        let span = Span { file, range };
        let same = |field: &&mut Field| field.file == kind && field.name == name;
        if let Some(field) = self.0.iter_mut().find(same) {
            field.spans.push(span);
            return;
        }
        self.0.push(Field { file: kind.to_owned(), name: name.to_owned(), spans: vec![span] });
    }
}

/// Selects up to `count` distinct bits among `bytes` bytes, evenly and deterministically. Returns
/// (byte index, bit index) pairs.
pub fn spread(bytes: u64, count: u64) -> Vec<(u64, u8)> {
    let count = count.min(bytes.saturating_mul(8));
    let one = |number: u64| {
        let (at, bit) = if count <= bytes {
            ((2 * number + 1) * bytes / (2 * count), number * 3)
        } else {
            // More bits than bytes: revisit each byte with a different bit.
            (number % bytes, number / bytes + number % bytes)
        };
        (at, (bit % 8) as u8)
    };
    (0..count).map(one).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn bits_are_different_and_spread_over_all_bytes() {
        let cases = [(0, 5), (1, 1), (1, 8), (1, 20), (3, 7), (10, 10), (1_000, 8), (8, 64)];
        for (bytes, count) in cases {
            let bits = spread(bytes, count);
            assert_eq!(bits.len() as u64, count.min(bytes * 8), "{bytes} {count}");
            assert!(bits.iter().all(|(at, bit)| *at < bytes && *bit < 8), "{bytes} {count}");
            assert_eq!(bits.iter().collect::<BTreeSet<_>>().len(), bits.len(), "{bytes} {count}");
        }
        let positions: Vec<u64> = spread(1_000, 4).into_iter().map(|(at, _)| at).collect();
        assert_eq!(positions, [125, 375, 625, 875]);
    }

    #[test]
    fn flips_find_their_file_and_offset() {
        let mut fields = Fields::default();
        fields.add("log", "checksum", 3, 10..12);
        fields.add("log", "nothing", 3, 12..12);
        fields.add("log", "checksum", 5, 100..102);
        let [field] = fields.0.as_slice() else { panic!("one field") };
        assert_eq!(field.bytes(), 4);
        let positions: Vec<(usize, u64)> =
            field.flips(4).into_iter().map(|flip| (flip.file, flip.offset)).collect();
        assert_eq!(positions, [(3, 10), (3, 11), (5, 100), (5, 101)]);
        assert!(field.flips(32).iter().all(|flip| flip.mask.count_ones() == 1));
    }
}
