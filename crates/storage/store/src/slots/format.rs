//! The slot file format, and the choice of the newest of its two records.
//!
//! ```text
//! byte 0                 4,608        8,192                12,800       16,384
//!      ┌─────────────────┬────────────┬────────────────────┬────────────┐
//!      │ slot 0          │ zeros      │ slot 1             │ zeros      │
//!      │ even sequences  │            │ odd sequences      │            │
//!      └─────────────────┴────────────┴────────────────────┴────────────┘
//!
//! sector  0      4         6      7         8          16      18  24      40         496
//!         ┌──────┬─────────┬──────┬─────────┬──────────┬───────┬───┬───────┬──────────┬─────┐
//!         │ KJSL │ version │index │ sectors │ sequence │length │ 0 │record │ 456 bytes│ sum │
//!         └──────┴─────────┴──────┴─────────┴──────────┴───────┴───┴───────┴──────────┴─────┘
//! ```
//!
//! *Sum* is BLAKE3-128 of bytes 0..496. *Record* is BLAKE3-128 of the sequence, length and payload,
//! so that sectors from two attempts to write the same sequence are never combined.
//!
//! Per-sector checksums distinguish a torn write, which leaves a mix of valid old and new sectors,
//! from corruption, which leaves an invalid sector.

use crate::bytes::checksum;
use crate::cursor::Cursor;
use crate::disk::SECTOR_BYTES;
use crate::log::is_blank;
use crate::slots::PAYLOAD_BYTES_MAX;

/// Length of a slot file.
pub const FILE_BYTES: usize = 16 * 1_024;
/// Distance between the slots, so that they share no page or physical sector.
pub(crate) const SLOT_STRIDE_BYTES: usize = FILE_BYTES / 2;
pub(crate) const SLOT_VERSION: u16 = 1;
const MAGIC: [u8; 4] = *b"KJSL";
const HEADER_BYTES: usize = 40;
const SUMMED_BYTES: usize = SECTOR_BYTES - 16;
const SECTOR_PAYLOAD_BYTES: usize = SUMMED_BYTES - HEADER_BYTES;
const SECTORS_MAX: usize = PAYLOAD_BYTES_MAX.div_ceil(SECTOR_PAYLOAD_BYTES);

const _: () = assert!(SECTORS_MAX * SECTOR_BYTES <= SLOT_STRIDE_BYTES && SECTORS_MAX < 256);
const _: () = assert!(PAYLOAD_BYTES_MAX <= u16::MAX as usize);

/// The newest record of a slot file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SlotRecord {
    /// The sequence number, consecutive from 1 over successful writes.
    pub sequence: u64,
    /// The record's content.
    pub payload: Vec<u8>,
}

/// The reason a slot file has no trustworthy record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SlotFault {
    /// The file has the wrong length.
    #[error("the file has {0} bytes, not {FILE_BYTES}")]
    Length(u64),
    /// The sector at this offset is neither blank nor valid.
    #[error("the sector at byte {0} does not match its BLAKE3 checksum")]
    Sector(u64),
    /// A sector is intact but has an unsupported version.
    #[error("unsupported slot format version {0}; this build reads version {SLOT_VERSION}")]
    Version(u16),
    /// The checksums match, but no interrupted write explains the contents of the two slots.
    #[error("the slots are inconsistent: {0}")]
    Content(&'static str),
}

/// Returns the file offset of the record with this sequence number.
pub(crate) fn slot_offset(sequence: u64) -> u64 {
    (sequence % 2) * SLOT_STRIDE_BYTES as u64
}

/// Encodes a record as sectors. The caller must have checked its length.
pub(crate) fn encode(sequence: u64, payload: &[u8]) -> Vec<u8> {
    assert!(payload.len() <= PAYLOAD_BYTES_MAX, "the caller checks the length");
    let record = record_id(sequence, payload);
    // An empty record still takes one sector.
    let count = payload.len().div_ceil(SECTOR_PAYLOAD_BYTES).max(1);
    let mut out = Vec::with_capacity(count * SECTOR_BYTES);
    let mut chunks = payload.chunks(SECTOR_PAYLOAD_BYTES);
    for index in 0..count {
        let mut sector = Vec::with_capacity(SECTOR_BYTES);
        sector.extend(MAGIC);
        sector.extend(SLOT_VERSION.to_le_bytes());
        sector.extend([index as u8, count as u8]);
        sector.extend(sequence.to_le_bytes());
        sector.extend((payload.len() as u16).to_le_bytes());
        sector.extend([0; 6]);
        sector.extend(record);
        sector.extend_from_slice(chunks.next().unwrap_or_default());
        sector.resize(SUMMED_BYTES, 0);
        sector.extend(checksum(&sector));
        out.extend(sector);
    }
    out
}

fn record_id(sequence: u64, payload: &[u8]) -> [u8; 16] {
    let mut bytes = Vec::with_capacity(10 + payload.len());
    bytes.extend(sequence.to_le_bytes());
    bytes.extend((payload.len() as u16).to_le_bytes());
    bytes.extend_from_slice(payload);
    checksum(&bytes)
}

/// One sector with a valid checksum.
#[derive(Clone, Copy)]
struct Fragment<'a> {
    index: u8,
    count: u8,
    sequence: u64,
    length: u16,
    record: [u8; 16],
    data: &'a [u8],
}

impl<'a> Fragment<'a> {
    /// Decodes a sector. Returns `None` if its magic or checksum is invalid.
    fn decode(sector: &'a [u8]) -> Option<Result<Self, SlotFault>> {
        let (summed, sum) = sector.split_at_checked(SUMMED_BYTES)?;
        let mut bytes = Cursor::new("slot", summed);
        if bytes.array().ok()? != MAGIC || checksum(summed) != *sum {
            return None;
        }
        let version = bytes.u16().ok()?;
        if version != SLOT_VERSION {
            return Some(Err(SlotFault::Version(version)));
        }
        let [index, count] = bytes.array().ok()?;
        let sequence = bytes.u64().ok()?;
        let length = bytes.u16().ok()?;
        bytes.take(6).ok()?;
        let record = bytes.array().ok()?;
        let data = bytes.take(SECTOR_PAYLOAD_BYTES).ok()?;
        Some(Ok(Self { index, count, sequence, length, record, data }))
    }

    fn same_record(&self, other: &Self) -> bool {
        (self.count, self.sequence, self.length, self.record)
            == (other.count, other.sequence, other.length, other.record)
    }
}

/// The state of one slot.
enum Slot {
    Blank,
    Complete(SlotRecord),
    /// Valid sectors that do not form a complete record, with their highest sequence number.
    Torn(u64),
}

/// A decoded sector, or `None` if it is blank.
type Sector<'a> = Option<Fragment<'a>>;

fn classify_slot(slot: &[u8], slot_number: u64) -> Result<Slot, SlotFault> {
    let sectors = slot.chunks(SECTOR_BYTES).take(SECTORS_MAX);
    let mut read: Vec<Result<Sector<'_>, SlotFault>> = Vec::with_capacity(SECTORS_MAX);
    for (index, sector) in sectors.enumerate() {
        let offset = slot_offset(slot_number) + (index * SECTOR_BYTES) as u64;
        read.push(match Fragment::decode(sector) {
            Some(fragment) => fragment.map(Some),
            None if is_blank(sector) => Ok(None),
            None => Err(SlotFault::Sector(offset)),
        });
    }
    if let Some(record) = assemble(&read) {
        // Ignore any trailing sectors left by an earlier, longer record.
        return check_slot_parity(record.sequence, slot_number).map(|()| Slot::Complete(record));
    }
    let mut newest = None;
    for sector in read {
        if let Some(fragment) = sector? {
            check_slot_parity(fragment.sequence, slot_number)?;
            newest = newest.max(Some(fragment.sequence));
        }
    }
    Ok(newest.map_or(Slot::Blank, Slot::Torn))
}

fn check_slot_parity(sequence: u64, slot_number: u64) -> Result<(), SlotFault> {
    if sequence > 0 && sequence % 2 == slot_number {
        return Ok(());
    }
    Err(SlotFault::Content("a record is in the wrong slot"))
}

/// Returns the record that starts in the first sector, if all its sectors are present.
fn assemble(sectors: &[Result<Sector<'_>, SlotFault>]) -> Option<SlotRecord> {
    let Some(Ok(Some(first))) = sectors.first() else { return None };
    let own = sectors.get(..usize::from(first.count))?;
    let mut payload = Vec::with_capacity(own.len() * SECTOR_PAYLOAD_BYTES);
    for (index, sector) in own.iter().enumerate() {
        let Ok(Some(fragment)) = sector else { return None };
        if usize::from(fragment.index) != index || !fragment.same_record(first) {
            return None;
        }
        payload.extend_from_slice(fragment.data);
    }
    let length = usize::from(first.length);
    let sectors_needed = length.div_ceil(SECTOR_PAYLOAD_BYTES).max(1);
    payload.truncate(length);
    let whole = sectors_needed == own.len()
        && payload.len() == length
        && record_id(first.sequence, &payload) == first.record;
    whole.then_some(SlotRecord { sequence: first.sequence, payload })
}

/// Returns the newest record of a slot file, or `None` if no write ever completed. Never panics on
/// any input; this is a fuzz target.
///
/// Records alternate between the slots, and each is written only after the previous one was synced.
/// So at most one slot is torn, and the other holds the immediately preceding record. Any other
/// state is an error: an older record is never returned as the newest.
pub fn decode(file: &[u8]) -> Result<Option<SlotRecord>, SlotFault> {
    if file.len() != FILE_BYTES {
        return Err(SlotFault::Length(file.len() as u64));
    }
    let (even, odd) = file.split_at(SLOT_STRIDE_BYTES);
    let follows = |newer: u64, older: u64| older.checked_add(1) == Some(newer);
    match (classify_slot(even, 0)?, classify_slot(odd, 1)?) {
        (Slot::Blank, Slot::Blank | Slot::Torn(1)) => Ok(None),
        (Slot::Blank, Slot::Complete(record)) if record.sequence == 1 => Ok(Some(record)),
        (Slot::Complete(a), Slot::Complete(b)) => {
            let (older, newer) = if a.sequence < b.sequence { (a, b) } else { (b, a) };
            if follows(newer.sequence, older.sequence) {
                return Ok(Some(newer));
            }
            Err(SlotFault::Content("their sequence numbers are not consecutive"))
        }
        (Slot::Complete(record), Slot::Torn(torn)) | (Slot::Torn(torn), Slot::Complete(record))
            if follows(torn, record.sequence) =>
        {
            Ok(Some(record))
        }
        _ => Err(SlotFault::Content(
            "one has no complete record, and the other does not hold its predecessor",
        )),
    }
}
