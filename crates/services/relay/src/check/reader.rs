//! Reads one ledger through verified proofs.
//!
//! # Invariants
//! - A proof counts only for exactly the ranges that were asked for.
//! - Heights never decrease, and are never below a height that the other ledger has verified.

use super::{CheckError, LedgerSummary, Source};
use kanjo_client::{Client, ClientError};
use kanjo_proof::light_client::VerifiedHeader;
use kanjo_proof::{Fact, LightClient, ProofError, ProofFile, TrustPolicy};
use kanjo_types::record::{PARTITIONS, RowKey};
use kanjo_types::zone::client::ClientRecord;
use kanjo_types::{ChainId, ClientId, Hash, Record, Table, codec};
use std::collections::{BTreeMap, HashMap};
use std::fmt::Display;
use std::ops::Range;

/// A node may refuse a proof as too large only if it has at least this many rows.
const REFUSED_ROWS_MIN: usize = 256;
/// Maximum size of the slots' history that one window of a check reads.
const HISTORY_BYTES_MAX: usize = 1 << 30;

/// A table, and a first and last key in one of its partitions.
pub(super) type KeyRange = (Table, RowKey, RowKey);

/// Returns the range that holds one row.
pub(super) fn single(table: Table, key: RowKey) -> KeyRange {
    (table, key, key)
}

/// Returns the ranges that hold a whole table. No row has the key of all zeros or all ones.
pub(super) fn whole(table: Table) -> Vec<KeyRange> {
    let key = |first: u8, fill: u8| {
        let mut bytes = [fill; 32];
        bytes[0] = first;
        bytes[31] ^= u8::from(first == fill);
        RowKey(Hash(bytes))
    };
    let firsts = (0..=u8::MAX).step_by(256 / PARTITIONS);
    firsts.map(|first| (table, key(first, 0), key(first | 3, 0xff))).collect()
}

/// Splits a range at the first bit in which its keys differ. Returns `None` for a single key.
fn halves(range: KeyRange) -> Option<[KeyRange; 2]> {
    let (table, from, to) = range;
    let (index, (first, last)) =
        from.0.0.into_iter().zip(to.0.0).enumerate().find(|(_, (first, last))| first != last)?;
    let lower_bits = (1 << (first ^ last).ilog2()) - 1;
    let key = |byte: u8, fill: u8| {
        let mut bytes = from.0.0.into_iter().take(index).chain([byte]);
        RowKey(Hash(std::array::from_fn(|_| bytes.next().unwrap_or(fill))))
    };
    Some([(table, from, key(first | lower_bits, 0xff)), (table, key(last & !lower_bits, 0), to)])
}

/// All rows of some ranges at one height.
pub(super) struct Snapshot {
    pub height: u64,
    pub rows: BTreeMap<(Table, RowKey), Record>,
}

/// One of the two ledgers of a check.
pub(super) struct Reader<'a> {
    node: &'a Client,
    name: &'a str,
    policy: &'a TrustPolicy,
    light_client: LightClient,
    /// This ledger's client of the other one.
    pub client: ClientId,
    /// The lowest height that the next proof may have, and the hash of that header.
    newest: (u64, Hash),
    time_ms: u64,
}

impl<'a> Reader<'a> {
    pub(super) fn new(
        source: Source<'a>,
        peer: ChainId,
        policy: &'a TrustPolicy,
    ) -> Result<Self, CheckError> {
        let (node, genesis) = source;
        let name = &genesis.name;
        let client = ClientId::derive(genesis.chain_id(), peer);
        let light_client = LightClient::new(genesis).map_err(|source| CheckError::Proof {
            ledger: name.clone(),
            source: Box::new(source),
        })?;
        Ok(Self { node, name, policy, light_client, client, newest: (0, Hash::ZERO), time_ms: 0 })
    }

    pub(super) fn chain(&self) -> ChainId {
        self.light_client.chain()
    }

    pub(super) fn untrusted(&self, problem: impl Display) -> CheckError {
        CheckError::Untrusted { ledger: self.name.to_owned(), problem: problem.to_string() }
    }

    fn failed(&self, source: ClientError) -> CheckError {
        CheckError::Node { ledger: self.name.to_owned(), source: Box::new(source) }
    }

    fn refused(&self, source: ProofError) -> CheckError {
        CheckError::Proof { ledger: self.name.to_owned(), source: Box::new(source) }
    }

    /// Requires later proofs to be at least as new as what the other ledger's `client` has seen.
    pub(super) fn require(&mut self, client: &ClientRecord) -> Result<(), CheckError> {
        self.note_header(client.height, client.header)
    }

    fn note_header(&mut self, height: u64, hash: Hash) -> Result<(), CheckError> {
        let (newest, known) = self.newest;
        if height == newest && hash != known && ![hash, known].contains(&Hash::ZERO) {
            return Err(self.untrusted(format!("there are two certified headers at {height}")));
        }
        self.newest = self.newest.max((height, hash));
        self.node.require_height(height);
        Ok(())
    }

    fn note_proof(&mut self, at: &VerifiedHeader) -> Result<(), CheckError> {
        let height = at.height;
        let (newest, _) = self.newest;
        if height < newest {
            let problem = format!("it proves height {height}, but {newest} is known to be final");
            return Err(self.untrusted(problem));
        }
        self.time_ms = at.time_ms;
        self.note_header(height, at.header)
    }

    /// Reads the rows of `ranges` with one proof.
    pub(super) fn snapshot(&mut self, ranges: &[KeyRange]) -> Result<Snapshot, CheckError> {
        let json = self.node.proof_of_ranges(ranges).map_err(|error| self.failed(error))?;
        let file = ProofFile::from_json(&json).map_err(|error| self.untrusted(error))?;
        let advanced = file.memberships.iter().try_for_each(|it| self.light_client.advance(it));
        let statement = advanced
            .and_then(|()| file.proof.check_with_policy(&self.light_client, self.policy, &[]))
            .map_err(|error| self.refused(error))?;
        self.note_proof(&statement.at)?;
        match statement.fact {
            Fact::Ranges { ranges: proven }
                if proven
                    .iter()
                    .map(|it| (it.table, it.from, it.to))
                    .eq(ranges.iter().copied()) =>
            {
                let records = proven.into_iter().flat_map(|range| range.records);
                let rows = records.filter_map(|record| Some((record.table_and_key()?, record)));
                Ok(Snapshot { height: statement.at.height, rows: rows.collect() })
            }
            _ => Err(self.untrusted("the proof is not of the rows that were asked for")),
        }
    }

    /// Reads the rows of `ranges` with as many proofs as necessary, and so at several heights.
    pub(super) fn list(&mut self, ranges: &[KeyRange]) -> Result<Vec<Record>, CheckError> {
        let refusal = match self.snapshot(ranges) {
            Err(error) if error.is_bad_request() => error,
            other => return Ok(other?.rows.into_values().collect()),
        };
        let halves = match ranges {
            [range] => &halves(*range).ok_or(refusal)?,
            several => several,
        };
        let (lower, upper) = halves.split_at(halves.len() / 2);
        let mut rows = self.list(lower)?;
        rows.extend(self.list(upper)?);
        // Rows are never deleted. Without this, a node could demand one request per key.
        if rows.len() < REFUSED_ROWS_MIN {
            return Err(self.untrusted(format!("it refuses to prove {} rows at once", rows.len())));
        }
        Ok(rows)
    }

    /// Reads this ledger's client of the other one, and the height at which it is proven.
    pub(super) fn client_record(&mut self) -> Result<(ClientRecord, u64), CheckError> {
        let range = single(Table::ZoneClients, RowKey::item(self.client.0));
        let Snapshot { height, rows } = self.snapshot(&[range])?;
        match rows.into_values().next() {
            Some(Record::ZoneClient(client)) => Ok((*client, height)),
            _ => Err(CheckError::NotRegistered { ledger: self.name.to_owned() }),
        }
    }

    /// Returns the history of the slots from the last proof down to the block at `first`.
    pub(super) fn history(&self, first: u64) -> SlotHistory<'_> {
        let unread = first..self.newest.0 + 1;
        let records = HashMap::new();
        SlotHistory { reader: self, unread, records, bytes: 0 }
    }

    /// Describes the ledger as of its last proof.
    pub(super) fn summary(&self, client: &ClientRecord) -> LedgerSummary {
        LedgerSummary {
            name: self.name.to_owned(),
            chain: self.chain(),
            height: self.newest.0,
            time_ms: self.time_ms,
            client_status: client.status(self.time_ms),
            in_flight: client.in_flight,
        }
    }
}

/// Past versions of a ledger's slots. Each is verified by the hash that its successor holds.
pub(super) struct SlotHistory<'a> {
    reader: &'a Reader<'a>,
    /// The heights that have not been fetched.
    unread: Range<u64>,
    records: HashMap<Hash, Record>,
    bytes: usize,
}

impl SlotHistory<'_> {
    /// Returns the version before a verified one, unless there is none within the history.
    pub(super) fn before(&mut self, record: &Record) -> Result<Option<Record>, CheckError> {
        let reader = self.reader;
        let hash = record.previous();
        while record.version() > 1 && !self.records.contains_key(&hash) && !self.unread.is_empty() {
            let page =
                reader.node.slot_versions(reader.client, self.unread.start, self.unread.end - 1);
            let page = page.map_err(|error| reader.failed(error))?;
            self.bytes += codec::to_bytes(&page.records).len();
            if !self.unread.contains(&page.first) || self.bytes > HISTORY_BYTES_MAX {
                return Err(reader.untrusted("the history of its slots does not end"));
            }
            self.unread.end = page.first;
            self.records.extend(Record::hashes(page.records.iter()).into_iter().zip(page.records));
        }
        Ok(self.records.remove(&hash))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn number(key: RowKey) -> (u128, u128) {
        let (high, low) = key.0.0.split_at(16);
        (
            u128::from_be_bytes(high.try_into().unwrap()),
            u128::from_be_bytes(low.try_into().unwrap()),
        )
    }

    fn assert_adjacent(ranges: &[KeyRange]) {
        for pair in ranges.windows(2) {
            let (high, low) = number(pair[0].2);
            let (low, carry) = low.overflowing_add(1);
            assert_eq!((high + u128::from(carry), low), number(pair[1].1));
        }
        assert!(
            ranges.iter().all(|(_, from, to)| from <= to && from.partition() == to.partition())
        );
    }

    #[test]
    fn splitting_a_table_loses_no_key() {
        let ranges = whole(Table::Users);
        assert_adjacent(&ranges);
        assert_eq!(number(ranges[0].1), (0, 1));
        assert_eq!(number(ranges[PARTITIONS - 1].2), (u128::MAX, u128::MAX - 1));
        for (seed, mut range) in ranges.into_iter().enumerate() {
            let mut depth = 0;
            while let Some(parts) = halves(range) {
                assert_adjacent(&parts);
                assert_eq!((parts[0].1, parts[1].2), (range.1, range.2));
                (range, depth) = (parts[seed >> (depth % 6) & 1], depth + 1);
            }
            assert_eq!(range.1, range.2);
        }
    }
}
