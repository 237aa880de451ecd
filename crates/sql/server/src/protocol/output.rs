//! The messages to a client (section 55.7 of the PostgreSQL manual), and their buffer.
//!
//! # Invariants
//! - Only complete messages are sent: one whose encoding fails or panics is dropped.
//! - After a failed write nothing more is sent.

use crate::error::{Result, SqlError};
use crate::query::prepared::RESULT_TYPE_CHANGED;
use crate::session::notice::Severity;
use bytes::BufMut as _;
use kanjo_access::handshake::Stream;
use kanjo_access::outgoing::Outgoing;
use kanjo_sql_engine::bound::OutputColumn;
use kanjo_sql_types::{Datum, Environment, Type, code, io};
use std::convert::Infallible;
use tokio::io::{AsyncWriteExt as _, WriteHalf};
use tokio::runtime::Handle;

/// The amount of buffered output from which rows are sent.
const FULL_BYTES: usize = 64 << 10;
/// The code of protocol version 3.0.
const PROTOCOL_VERSION: u32 = 3 << 16;

/// The socket's writing half.
pub(super) type Writer = Outgoing<WriteHalf<Box<dyn Stream>>>;

/// The buffered output of a connection.
pub(super) struct Output {
    writer: Writer,
    runtime: Handle,
    buffer: Vec<u8>,
    /// The length of the complete messages in the buffer.
    complete: usize,
    /// The number of bytes sent so far.
    sent: u64,
    pub is_broken: bool,
}

/// Returns the error for a connection that has ended.
pub(super) fn connection_lost() -> SqlError {
    SqlError::new("08006", "connection to client lost")
}

/// Returns whether column `at` is in binary, given no format, one for all, or one for each.
pub(super) fn is_binary(formats: &[bool], at: usize) -> bool {
    formats.get(at).or(formats.first()).copied().unwrap_or(false)
}

fn put_text(out: &mut Vec<u8>, text: &str) {
    out.extend(text.bytes().filter(|byte| *byte != 0).chain([0]));
}

/// Appends a field count. The binder and the message decoder keep counts within the range.
fn put_count(out: &mut Vec<u8>, count: usize) {
    out.put_u16(u16::try_from(count).unwrap_or(u16::MAX));
}

/// Appends what `write` does after its length, to which `extra` is added.
fn put_sized<E>(
    out: &mut Vec<u8>,
    extra: usize,
    write: impl FnOnce(&mut Vec<u8>) -> Result<(), E>,
) -> Result<(), E> {
    let start = out.len();
    out.put_u32(0);
    write(out)?;
    let length = i32::try_from(out.len() - start - 4 + extra).unwrap_or(i32::MAX);
    if let Some(slot) = out.get_mut(start..start + 4) {
        slot.copy_from_slice(&length.to_be_bytes());
    }
    Ok(())
}

/// Appends the fields of a row, as in `DataRow` and in binary `COPY`.
pub(super) fn put_row(
    out: &mut Vec<u8>,
    row: &[Datum],
    columns: &[OutputColumn],
    formats: &[bool],
    env: &dyn Environment,
) -> Result<()> {
    let (start, mut text) = (out.len(), String::new());
    put_count(out, row.len());
    for (at, (value, column)) in row.iter().zip(columns).enumerate() {
        if value.is_null() {
            out.put_i32(-1);
        } else if is_binary(formats, at) {
            put_sized(out, 0, |out| io::write_binary(value, column.ty, env, out))?;
        } else {
            text.clear();
            io::write_text(value, column.ty, env, &mut text)?;
            put_sized(out, 0, |out| {
                out.put_slice(text.as_bytes());
                Ok::<_, SqlError>(())
            })?;
        }
        // Columns can share one large value, so a row can be much larger than its memory.
        env.check_value_size(out.len() - start)?;
    }
    Ok(())
}

impl Output {
    pub(super) fn new(writer: Writer, runtime: Handle) -> Self {
        Self { writer, runtime, buffer: Vec::new(), complete: 0, sent: 0, is_broken: false }
    }

    /// Appends a message whose body `write` encodes.
    pub(super) fn try_message<E>(
        &mut self,
        kind: u8,
        write: impl FnOnce(&mut Vec<u8>) -> Result<(), E>,
    ) -> Result<(), E> {
        self.buffer.truncate(self.complete);
        self.buffer.push(kind);
        put_sized(&mut self.buffer, 4, write)?;
        self.complete = self.buffer.len();
        Ok(())
    }

    fn encode(&mut self, kind: u8, write: impl FnOnce(&mut Vec<u8>)) {
        let Ok(()) = self.try_message::<Infallible>(kind, |out| {
            write(out);
            Ok(())
        });
    }

    pub(super) fn message(&mut self, kind: u8, body: &[u8]) {
        self.encode(kind, |out| out.put_slice(body));
    }

    /// Appends a message that consists of strings.
    pub(super) fn texts(&mut self, kind: u8, texts: &[&str]) {
        self.encode(kind, |out| texts.iter().for_each(|text| put_text(out, text)));
    }

    pub(super) fn negotiate_protocol_version(&mut self, unknown_options: &[&String]) {
        self.encode(b'v', |out| {
            out.put_u32(PROTOCOL_VERSION);
            out.put_u32(u32::try_from(unknown_options.len()).unwrap_or(0));
            unknown_options.iter().for_each(|name| put_text(out, name));
        });
    }

    pub(super) fn parameter_description(&mut self, types: &[Type]) {
        self.encode(b't', |out| {
            put_count(out, types.len());
            types.iter().for_each(|ty| out.put_u32(ty.oid()));
        });
    }

    /// Appends `RowDescription`, or `NoData` if there are no rows.
    pub(super) fn row_description(&mut self, columns: Option<&[OutputColumn]>, formats: &[bool]) {
        let Some(columns) = columns else { return self.message(b'n', &[]) };
        self.encode(b'T', |out| {
            put_count(out, columns.len());
            for (at, column) in columns.iter().enumerate() {
                let (table, number) = column.origin.unwrap_or_default();
                put_text(out, &column.name);
                out.put_u32(table);
                out.put_i16(number);
                out.put_u32(column.ty.oid());
                out.put_i16(column.ty.length());
                out.put_i32(column.modifier.typmod(column.ty));
                out.put_i16(is_binary(formats, at).into());
            }
        });
    }

    /// Appends `CopyInResponse` or `CopyOutResponse`.
    pub(super) fn copy_response(&mut self, kind: u8, columns: usize, is_binary: bool) {
        self.encode(kind, |out| {
            out.push(is_binary.into());
            put_count(out, columns);
            (0..columns).for_each(|_| out.put_i16(is_binary.into()));
        });
    }

    /// Appends `ErrorResponse` or `NoticeResponse`.
    pub(super) fn report(&mut self, severity: Severity, error: &SqlError) {
        let position = error.position.map(|position| position.to_string());
        let subject = error.subject.as_ref();
        // JDBC and asyncpg prepare a statement again if the error comes from this routine.
        let is_stale = error.code == code::NOT_SUPPORTED && error.message == RESULT_TYPE_CHANGED;
        let fields = [
            (b'S', Some(severity.name())),
            (b'V', Some(severity.name())),
            (b'C', Some(&*error.code)),
            (b'M', Some(&*error.message)),
            (b'D', error.detail.as_deref()),
            (b'H', error.hint.as_deref()),
            (b'P', position.as_deref()),
            (b'W', error.context.as_deref()),
            (b's', subject.map(|subject| &*subject.schema)),
            (b't', subject.map(|subject| &*subject.table)),
            (b'c', subject.and_then(|subject| subject.column.as_deref())),
            (b'n', subject.and_then(|subject| subject.constraint.as_deref())),
            (b'R', is_stale.then_some("RevalidateCachedQuery")),
        ];
        self.encode(if severity < Severity::Error { b'N' } else { b'E' }, |out| {
            for (field, text) in fields.into_iter().filter_map(|(field, it)| Some((field, it?))) {
                out.push(field);
                put_text(out, text);
            }
            out.push(0);
        });
    }

    /// Returns the number of bytes so far, sent or not.
    pub(super) fn position(&self) -> u64 {
        self.sent + self.complete as u64
    }

    /// Rolls back everything after a position, and returns false if some of it has been sent.
    pub(super) fn roll_back(&mut self, position: u64) -> bool {
        let kept = position.checked_sub(self.sent).and_then(|kept| usize::try_from(kept).ok());
        self.complete = kept.unwrap_or(0).min(self.complete);
        kept.is_some()
    }

    pub(super) fn is_full(&self) -> bool {
        self.complete >= FULL_BYTES
    }

    pub(super) fn flush_if_full(&mut self) -> Result<()> {
        if self.is_full() { self.flush() } else { Ok(()) }
    }

    /// Gives the next response its full time to wait for the client.
    pub(super) fn start_response(&mut self) {
        self.writer.reset_timeout();
    }

    /// Sends the buffer, waiting for as long as the client does not read.
    pub(super) fn flush(&mut self) -> Result<()> {
        self.buffer.truncate(std::mem::take(&mut self.complete));
        if !self.buffer.is_empty() && !self.is_broken {
            let written = self.runtime.block_on(async {
                self.writer.write_all(&self.buffer).await?;
                self.writer.flush().await
            });
            self.is_broken = written.is_err();
            self.sent += self.buffer.len() as u64;
            self.buffer.clear();
            self.buffer.shrink_to(2 * FULL_BYTES);
        }
        if self.is_broken { Err(connection_lost()) } else { Ok(()) }
    }
}
