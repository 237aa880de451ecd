//! Spilling: rows that move to a temporary file when they take too much memory.
//!
//! The file is a sequence of pages, each of which is decoded as a whole. Its format is private to
//! the process, because the file does not outlive its statement.
//!
//! # Invariants
//! - A value that is read back is identical to the one that was written.
//! - Decoded pages are charged to the statement, like all other rows that are held.

use super::buffer::{Memory, RowBuffer, bytes_of};
use kanjo_sql_types::enums::Label;
use kanjo_sql_types::{
    Array, Date, Datum, Environment, Interval, Json, Numeric, Record, RecordField, Result,
    SqlError, TemporaryFile, Time, Timestamp, code,
};
use std::cell::RefCell;
use std::ops::{Deref, Range};
use std::sync::Arc;

/// The largest size at which a page ends, as the memory that its rows take.
const PAGE_BYTES_MAX: usize = 64 << 10;
/// Maximum number of decoded pages that a file keeps.
const CACHED_PAGES_MAX: usize = 16;

/// The values of a row, wherever it is stored.
pub(super) enum RowRef<'a> {
    Held(&'a [Datum]),
    Paged(Arc<RowBuffer>, usize),
}

impl Deref for RowRef<'_> {
    type Target = [Datum];

    fn deref(&self) -> &[Datum] {
        match self {
            Self::Held(row) => row,
            Self::Paged(page, at) => page.row(*at),
        }
    }
}

/// The place of a page in its file.
struct Page {
    rows: Range<usize>,
    offset: u64,
    bytes: usize,
}

/// Rows of equal width in a temporary file.
pub(super) struct RowFile {
    file: Box<dyn TemporaryFile>,
    pages: Vec<Page>,
    width: usize,
    /// The fields of the row values in the file, which refer to them by position.
    fields: Vec<Arc<[RecordField]>>,
    /// The numbers and rows of the pages that were read last, the latest first.
    cache: RefCell<Vec<(usize, Arc<RowBuffer>)>>,
    /// The memory that its pages may take while they are read.
    bytes_max: usize,
    memory: Memory,
}

impl RowFile {
    /// Creates a file, unless the environment has none to give.
    pub(super) fn new(bytes_max: usize, memory: Memory, env: &dyn Environment) -> Option<Self> {
        let (pages, fields, cache) = Default::default();
        Some(Self {
            file: env.temporary_file()?,
            pages,
            width: 0,
            fields,
            cache,
            bytes_max,
            memory,
        })
    }

    pub(super) fn len(&self) -> usize {
        self.pages.last().map_or(0, |page| page.rows.end)
    }

    /// Appends rows, and returns their positions.
    pub(super) fn append<'r>(
        &mut self,
        rows: impl Iterator<Item = &'r [Datum]>,
        env: &dyn Environment,
    ) -> Result<Range<usize>> {
        // A merge holds a page of each run.
        let page_bytes = (self.bytes_max / 128).min(PAGE_BYTES_MAX);
        let (first, mut rows, mut encoded) = (self.len(), rows.peekable(), Vec::new());
        while rows.peek().is_some() {
            let (mut count, mut bytes) = (0, 0);
            while bytes <= page_bytes
                && let Some(row) = rows.next()
            {
                env.check_interrupt()?;
                row.iter().for_each(|value| self.encode(value, &mut encoded));
                bytes += size_of::<Datum>() + row.iter().map(bytes_of).sum::<usize>();
                (count, self.width) = (count + 1, row.len());
            }
            self.memory.grow(size_of::<Page>())?;
            let (rows, offset) = (self.len()..self.len() + count, self.file.append(&encoded)?);
            self.pages.push(Page { rows, offset, bytes: encoded.len() });
            encoded.clear();
        }
        Ok(first..self.len())
    }

    fn page_of(&self, row: usize) -> Result<(usize, &Page)> {
        let number = self.pages.partition_point(|page| page.rows.end <= row);
        Ok((number, self.pages.get(number).ok_or_else(damaged)?))
    }

    fn read(&self, page: &Page) -> Result<Arc<RowBuffer>> {
        let (mut encoded, mut rows) = (vec![0; page.bytes], RowBuffer::new(self.memory.sibling()));
        self.file.read(page.offset, &mut encoded)?;
        let (mut input, mut row) = (encoded.as_slice(), Vec::new());
        for _ in page.rows.clone() {
            for _ in 0..self.width {
                row.push(self.decode(&mut input).ok_or_else(damaged)?);
            }
            rows.push(row.drain(..))?;
        }
        Ok(Arc::new(rows))
    }

    /// Returns the row at a position, for a reader of consecutive rows that had the `previous` one.
    pub(super) fn row_after(
        &self,
        at: usize,
        previous: Option<RowRef<'_>>,
    ) -> Result<RowRef<'static>> {
        match previous {
            Some(RowRef::Paged(page, last)) if last + 1 < page.len() => {
                Ok(RowRef::Paged(page, last + 1))
            }
            _ => {
                let (_, page) = self.page_of(at)?;
                Ok(RowRef::Paged(self.read(page)?, at - page.rows.start))
            }
        }
    }

    /// Returns the row at a position, through the cache.
    fn row(&self, at: usize) -> Result<RowRef<'static>> {
        let ((number, page), mut cache) = (self.page_of(at)?, self.cache.borrow_mut());
        let rows = match cache.iter().position(|(cached, _)| *cached == number) {
            Some(position) => cache.remove(position).1,
            None => {
                let mut bytes = 0;
                cache.truncate(CACHED_PAGES_MAX - 1);
                cache.retain(|(_, rows)| {
                    bytes += rows.memory.used();
                    bytes <= self.bytes_max
                });
                self.read(page)?
            }
        };
        cache.insert(0, (number, Arc::clone(&rows)));
        Ok(RowRef::Paged(rows, at - page.rows.start))
    }

    /// Appends a tag, the length of what follows, and the value's bytes. The elements of an array
    /// or row come after those.
    fn encode(&mut self, value: &Datum, out: &mut Vec<u8>) {
        let mut put = |tag: u8, bytes: &[u8]| {
            out.push(tag);
            match u8::try_from(bytes.len()) {
                Ok(length) if length < u8::MAX => out.push(length),
                _ => out.extend([u8::MAX].into_iter().chain(bytes.len().to_ne_bytes())),
            }
            out.extend_from_slice(bytes);
        };
        let pair = |a: i64, b: i64| ((i128::from(a) << 64) | i128::from(b as u64)).to_ne_bytes();
        match value {
            Datum::Null => put(0, &[]),
            Datum::Bool(value) => put(1, &[u8::from(*value)]),
            Datum::Int(value) => put(2, &value.to_ne_bytes()),
            Datum::Float(value) => put(3, &value.to_ne_bytes()),
            Datum::Numeric(value) => put(4, value.to_string().as_bytes()),
            Datum::Text(text) => put(5, text.as_bytes()),
            Datum::Bpchar(text) => put(6, text.as_bytes()),
            Datum::Bytes(bytes) => put(7, bytes),
            Datum::Uuid(bytes) => put(8, bytes),
            Datum::Date(date) => put(9, &date.0.to_ne_bytes()),
            Datum::Time(time) => put(10, &time.0.to_ne_bytes()),
            Datum::Timestamp(time) => put(11, &time.0.to_ne_bytes()),
            Datum::Interval(Interval { months, days, micros }) => {
                put(12, &pair((i64::from(*months) << 32) | i64::from(*days as u32), *micros));
            }
            Datum::Jsonb(json) => put(13, json.to_string().as_bytes()),
            Datum::Array(array) => {
                put(14, &pair(array.lower.into(), array.elements.len() as i64));
                array.elements.iter().for_each(|element| self.encode(element, out));
            }
            Datum::Record(record) => {
                let known = self.fields.iter().position(|fields| *fields == record.fields);
                put(
                    15,
                    &pair(known.unwrap_or(self.fields.len()) as i64, record.values.len() as i64),
                );
                self.fields.extend(known.is_none().then(|| Arc::clone(&record.fields)));
                record.values.iter().for_each(|value| self.encode(value, out));
            }
            Datum::Enum(label) => {
                put(16, &[&label.rank.to_ne_bytes(), label.text.as_bytes()].concat());
            }
        }
    }

    fn decode(&self, input: &mut &[u8]) -> Option<Datum> {
        let tag = *input.split_off_first()?;
        let length = match *input.split_off_first()? {
            u8::MAX => {
                usize::from_ne_bytes(input.split_off(..size_of::<usize>())?.try_into().ok()?)
            }
            length => length.into(),
        };
        let bytes = input.split_off(..length)?;
        let (text, int) =
            (|| str::from_utf8(bytes).ok(), || bytes.try_into().ok().map(i64::from_ne_bytes));
        let pair = || {
            let both = i128::from_ne_bytes(bytes.try_into().ok()?);
            Some(((both >> 64) as i64, both as i64))
        };
        let mut values = |count: i64| (0..count).map(|_| self.decode(input)).collect::<Option<_>>();
        Some(match tag {
            0 => Datum::Null,
            1 => Datum::Bool(bytes == [1]),
            2 => Datum::Int(int()?),
            3 => Datum::Float(f64::from_ne_bytes(bytes.try_into().ok()?)),
            4 => Numeric::parse(text()?).ok()?.into(),
            5 => Datum::Text(text()?.into()),
            6 => Datum::Bpchar(text()?.into()),
            7 => Datum::Bytes(bytes.into()),
            8 => Datum::Uuid(bytes.try_into().ok()?),
            9 => Date(i32::from_ne_bytes(bytes.try_into().ok()?)).into(),
            10 => Time(int()?).into(),
            11 => Timestamp(int()?).into(),
            12 => {
                let (days, micros) = pair()?;
                Interval { months: (days >> 32) as i32, days: days as i32, micros }.into()
            }
            13 => Json::parse(text()?).ok()?.into(),
            14 => {
                let (lower, count) = pair()?;
                Array { lower: lower as i32, elements: values(count)? }.into()
            }
            15 => {
                let (fields, count) = pair()?;
                let fields = Arc::clone(self.fields.get(fields as usize)?);
                Datum::Record(Arc::new(Record { fields, values: values(count)? }))
            }
            16 => {
                let (rank, text) = bytes.split_first_chunk()?;
                let text = str::from_utf8(text).ok()?.to_owned();
                Datum::Enum(Arc::new(Label { text, rank: i64::from_ne_bytes(*rank) }))
            }
            _ => return None,
        })
    }
}

fn damaged() -> SqlError {
    SqlError::new(code::IO, "cannot read a value from a temporary file")
}

/// Rows of equal width, of which the first may be in a file.
pub(super) struct RowStore {
    file: Option<RowFile>,
    rest: RowBuffer,
    /// The positions in `rest`, if its rows are not in order.
    order: Option<Vec<usize>>,
    /// The memory from which `rest` moves to the file.
    bytes_max: usize,
}

impl RowStore {
    pub(super) fn new(bytes_max: usize, memory: Memory) -> Self {
        Self { file: None, rest: RowBuffer::new(memory), order: None, bytes_max }
    }

    /// Presents the rows at the positions `order`.
    pub(super) fn ordered(rest: RowBuffer, order: Vec<usize>) -> Self {
        Self { file: None, rest, order: Some(order), bytes_max: usize::MAX }
    }

    pub(super) fn len(&self) -> usize {
        self.file.as_ref().map_or(0, RowFile::len) + self.rest.len()
    }

    /// Appends a row to a store that is not [`ordered`](Self::ordered).
    pub(super) fn push(
        &mut self,
        row: impl IntoIterator<Item = Datum>,
        env: &dyn Environment,
    ) -> Result<()> {
        self.rest.push(row)?;
        if self.rest.memory.used() <= self.bytes_max {
            return Ok(());
        }
        let (bytes_max, memory) = (self.bytes_max, &self.rest.memory);
        self.file = self.file.take().or_else(|| RowFile::new(bytes_max, memory.sibling(), env));
        let Some(file) = &mut self.file else {
            self.bytes_max = usize::MAX;
            return Ok(());
        };
        file.append((0..self.rest.len()).map(|at| self.rest.row(at)), env)?;
        self.rest = RowBuffer::new(self.rest.memory.sibling());
        Ok(())
    }

    /// Returns a row, which must exist.
    pub(super) fn row(&self, at: usize) -> Result<RowRef<'_>> {
        let at = match (&self.file, &self.order) {
            (Some(file), _) if at < file.len() => return file.row(at),
            (Some(file), _) => at - file.len(),
            (None, Some(order)) => *order.get(at).ok_or_else(damaged)?,
            (None, None) => at,
        };
        Ok(RowRef::Held(self.rest.row(at)))
    }
}
