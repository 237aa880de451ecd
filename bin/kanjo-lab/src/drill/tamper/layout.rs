//! Maps each kind of file to named byte ranges, following `spec/format-storage.md`.
//!
//! ```text
//! segment  header 512 │ frame │ frame │ … │ blank
//! frame    sectors of 512: tag 8 │ 504 bytes of header 88, payload, padding
//! payload  for each block: height, header hash, length 44 │ block (parts.rs)
//! ```

use super::fields::{Field, Fields};
use super::image::{Image, ImageFile};
use super::parts::block_parts;
use kanjo_store::log::{DecodedFrame, decode_frame};
use kanjo_types::ChainId;
use std::ops::Range;
use std::path::Path;

const SECTOR: u64 = 512;
const TAG: u64 = 8;
/// Size of a frame's first sector tag plus its header.
const FRAME_HEAD: u64 = 96;
/// Payload capacity of a frame's first sector, and of each later one.
const FIRST_DATA: u64 = SECTOR - FRAME_HEAD;
const DATA: u64 = SECTOR - TAG;
/// Size of the prefix before each block.
const BLOCK_PREFIX: u64 = 44;
/// At least this many trailing zeros in a file count as preallocated space.
const BLANK_MIN: u64 = 4_096;

const SEGMENT_HEADER: [(&str, u64, u64); 8] = [
    ("file header: magic and format version", 0, 10),
    ("file header: reserved, sector size", 10, 16),
    ("file header: chain id", 16, 48),
    ("file header: first height and sequence", 48, 64),
    ("file header: previous file and frame", 64, 88),
    ("file header: file length", 88, 96),
    ("file header: checksum", 96, 112),
    ("file header: sector padding", 112, SECTOR),
];
const FRAME_HEADER: [(&str, u64, u64); 5] = [
    ("frame: magic and format version", 8, 16),
    ("frame: sequence, height, counts, lengths", 16, 48),
    ("frame: id of the previous frame", 48, 64),
    ("frame: payload checksum", 64, 80),
    ("frame: id", 80, FRAME_HEAD),
];

/// Kinds of file, as named in the report.
const SEALED: &str = "log, sealed segment";
const ACTIVE: &str = "log, active segment";
const SIDECAR: &str = "log, segment sidecar";
const PREALLOCATED: &str = "log, preallocated segment";
/// The directory and the kind of each embedded store.
const STORES: [(&str, &str); 2] = [("state", "state store"), ("index", "index")];

/// Returns every kind of field in a node's files.
pub fn fields(image: &Image, chain: ChainId) -> Vec<Field> {
    let mut fields = Fields::default();
    for at in select(image, "genesis.json", "json") {
        let text = image.files.get(at).map(ImageFile::contents).unwrap_or_default();
        json_parts(&text).into_iter().for_each(|(name, range)| {
            fields.add("genesis.json", name, at, range);
        });
    }
    for at in select(image, "vote.key", "key") {
        fields.add("vote.key", "the node's secret key", at, 0..length(image, at));
    }
    let mut segments = select(image, "log", "seg");
    if let Some(last) = segments.pop() {
        // One segment from the middle represents all sealed segments.
        if let Some(at) = segments.get(segments.len() / 2) {
            segment(&mut fields, SEALED, *at, image, chain);
        }
        segment(&mut fields, ACTIVE, last, image, chain);
    }
    for at in select(image, "log", "idx") {
        sidecar(&mut fields, at, image);
    }
    for at in select(image, "log", "tmp") {
        fields.add(PREALLOCATED, "blank space", at, 0..length(image, at));
    }
    for (at, stored) in image.files.iter().enumerate() {
        store_file(&mut fields, at, stored);
    }
    fields.0
}

/// Returns the indices of the files under `below` that have the given extension.
fn select(image: &Image, below: &str, extension: &str) -> Vec<usize> {
    let fits =
        |path: &Path| path.starts_with(below) && path.extension().is_some_and(|e| e == extension);
    let all = image.files.iter().enumerate();
    all.filter(|(_, stored)| fits(&stored.path)).map(|(at, _)| at).collect()
}

fn length(image: &Image, at: usize) -> u64 {
    image.files.get(at).map_or(0, |stored| stored.length)
}

fn segment(fields: &mut Fields, kind: &str, at: usize, image: &Image, chain: ChainId) {
    let bytes = image.files.get(at).map(ImageFile::contents).unwrap_or_default();
    for (name, start, end) in SEGMENT_HEADER {
        fields.add(kind, name, at, start..end);
    }
    let mut offset = SECTOR;
    let rest = |offset: u64| usize::try_from(offset).ok().and_then(|from| bytes.get(from..));
    while let Ok(decoded) = decode_frame(rest(offset).unwrap_or_default()) {
        for (name, range) in frame(&decoded, chain) {
            fields.add(kind, name, at, offset + range.start..offset + range.end);
        }
        offset += decoded.header.extent_bytes();
    }
    fields.add(kind, "blank space after the frames", at, offset..bytes.len() as u64);
}

/// Returns the named byte ranges of a frame, relative to its start.
fn frame(frame: &DecodedFrame, chain: ChainId) -> Vec<(&'static str, Range<u64>)> {
    let header = &frame.header;
    let sectors = u64::from(header.sectors);
    let tag = |sector: u64| ("frame: sector tag", sector * SECTOR..sector * SECTOR + TAG);
    let mut parts: Vec<(&'static str, Range<u64>)> = (0..sectors).map(tag).collect();
    parts.extend(FRAME_HEADER.map(|(name, start, end)| (name, start..end)));
    let mut payload = |name: &'static str, range: Range<u64>| {
        parts.extend(in_frame(range).into_iter().map(|range| (name, range)));
    };
    let mut at = 0;
    let heights = header.first_height..header.first_height + u64::from(header.block_count);
    for (_, bytes) in heights.filter_map(|height| frame.block(height)) {
        payload("frame: height, header hash and length of a block", at..at + BLOCK_PREFIX);
        at += BLOCK_PREFIX;
        for (name, range) in block_parts(bytes, chain) {
            payload(name, at + range.start..at + range.end);
        }
        at += bytes.len() as u64;
    }
    let capacity = FIRST_DATA + sectors.saturating_sub(1) * DATA;
    payload("frame: padding", at..capacity);
    parts
}

/// Maps a payload range to ranges within the frame, skipping the sector tags.
fn in_frame(part: Range<u64>) -> Vec<Range<u64>> {
    let mut ranges = Vec::new();
    let mut at = part.start;
    while at < part.end {
        let (start, capacity) = match at.checked_sub(FIRST_DATA) {
            None => (FRAME_HEAD + at, FIRST_DATA - at),
            Some(rest) => {
                let used = rest % DATA;
                (SECTOR * (1 + rest / DATA) + TAG + used, DATA - used)
            }
        };
        let length = capacity.min(part.end - at);
        ranges.push(start..start + length);
        at += length;
    }
    ranges
}

/// Adds the fields of a sealed segment's sidecar.
fn sidecar(fields: &mut Fields, at: usize, image: &Image) {
    let bytes = image.files.get(at).map(ImageFile::contents).unwrap_or_default();
    let count = bytes.get(12..16).and_then(|count| <[u8; 4]>::try_from(count).ok());
    let frames = 100 + 12 * u64::from(count.map_or(0, u32::from_le_bytes));
    let hashes = (bytes.len() as u64).saturating_sub(16);
    for (name, range) in [
        ("magic and format version", 0..12),
        ("frame and block counts", 12..20),
        ("chain id", 20..52),
        ("start and end of the segment", 52..100),
        ("table of frames", 100..frames),
        ("header hashes", frames..hashes),
        ("checksum", hashes..bytes.len() as u64),
    ] {
        fields.add(SIDECAR, name, at, range);
    }
}

/// Adds a file of the state store or of the index. Those have their library's format, so their
/// files are distinguished only by name. Unexpected files elsewhere are included as well.
fn store_file(fields: &mut Fields, at: usize, stored: &ImageFile) {
    let known = ["genesis.json", "vote.key", "log"];
    if known.iter().any(|known| stored.path.starts_with(known)) {
        return;
    }
    let within = |(dir, kind)| Some((stored.path.strip_prefix(dir).ok()?, kind));
    let (path, kind) = STORES.into_iter().find_map(within).unwrap_or((&stored.path, "other files"));
    let name = label(path);
    let used = stored.bytes.len() as u64;
    if stored.length.saturating_sub(used) < BLANK_MIN {
        fields.add(kind, &name, at, 0..stored.length);
        return;
    }
    fields.add(kind, &name, at, 0..used);
    fields.add(kind, &format!("{name}, blank space"), at, used..stored.length);
}

/// Replaces each number in a path with `N`, so that files of one kind share a name.
fn label(path: &Path) -> String {
    // The number of a sorted run is hexadecimal.
    let is_run = path.extension().is_some_and(|it| it == "run");
    let path = if is_run { &path.with_file_name("0.run") } else { path };
    let mut label = String::new();
    for letter in path.to_string_lossy().chars() {
        if !letter.is_ascii_digit() {
            label.push(letter);
        } else if !label.ends_with('N') {
            label.push('N');
        }
    }
    label
}

/// Classifies the bytes of a JSON text as field names, values, or punctuation and whitespace.
fn json_parts(text: &[u8]) -> Vec<(&'static str, Range<u64>)> {
    let mut parts = Vec::new();
    let mut at = 0;
    while let Some(rest) = text.get(at..).filter(|rest| !rest.is_empty()) {
        let (name, length) = match rest.first() {
            Some(b'"') => {
                let length = string_length(rest);
                let behind = rest.iter().skip(length).find(|byte| !byte.is_ascii_whitespace());
                (if behind == Some(&b':') { "field names" } else { "values" }, length)
            }
            Some(byte) if byte.is_ascii_alphanumeric() || b"+-.".contains(byte) => ("values", 1),
            _ => ("punctuation and whitespace", 1),
        };
        parts.push((name, at as u64..(at + length) as u64));
        at += length;
    }
    parts
}

/// Returns the length of the string at the start of a JSON text, including its quotes.
fn string_length(text: &[u8]) -> usize {
    let mut is_escaped = false;
    for (at, byte) in text.iter().enumerate().skip(1) {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            b'"' => return at + 1,
            _ => {}
        }
    }
    text.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn payload_is_found_between_the_tags() {
        assert!(in_frame(0..10).into_iter().eq(std::iter::once(96..106)));
        assert_eq!(in_frame(410..420), [506..512, 520..524]);
        assert_eq!(in_frame(416..1_424), [520..1_024, 1_032..1_536]);
        assert!(in_frame(7..7).is_empty());
    }

    #[test]
    fn json_bytes_are_classified() {
        let text = br#"{ "a:\"b" : [12, "c"] }"#;
        let select = |wanted: &str| {
            let parts = json_parts(text).into_iter().filter(|(name, _)| *name == wanted);
            let bytes =
                parts.flat_map(|(_, range)| &text[range.start as usize..range.end as usize]);
            String::from_utf8(bytes.copied().collect()).expect("text")
        };
        assert_eq!(select("field names"), r#""a:\"b""#);
        assert_eq!(select("values"), r#"12"c""#);
        assert_eq!(select("punctuation and whitespace"), "{  : [, ] }");
    }

    #[test]
    fn files_of_one_kind_have_one_name() {
        assert_eq!(label(Path::new("keyspaces/12/tables/4")), "keyspaces/N/tables/N");
        assert_eq!(label(Path::new("0.jnl")), "N.jnl");
    }
}
