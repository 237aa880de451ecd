//! The exchange of `COPY` data with the client (section 55.2.6 of the PostgreSQL manual). Rows are
//! handled as they arrive or are computed.

use super::decoder::{Decoder, Field, malformed};
use super::{Copy, Format, Header, Options, SIGNATURE, Subject, listed};
use crate::dml::BulkInsert;
use crate::error::{Result, SqlError, code};
use crate::protocol::connection::Connection;
use crate::protocol::output::put_row;
use crate::query::StatementContext;
use crate::session::cursor::Cursor;
use bytes::Bytes;
use kanjo_sql_engine::catalog::Column;
use kanjo_sql_types::{Datum, Environment, io};
use pgwire::messages::PgWireFrontendMessage as Message;

/// Converts the fields of rows into the values of a table's columns.
struct RowReader<'a> {
    options: &'a Options,
    columns: Vec<Column>,
    forces_not_null: Vec<bool>,
    forces_null: Vec<bool>,
}

impl RowReader<'_> {
    fn check_header(&self, fields: &[Field]) -> Result<()> {
        let names = self.columns.iter().map(|column| column.name.as_bytes());
        match self.options.header != Header::Match || names.eq(fields.iter().map(|it| &*it.bytes)) {
            true => Ok(()),
            false => Err(malformed("the header line does not match the column names")),
        }
    }

    fn values(&self, fields: &[Field], env: &dyn Environment) -> Result<Vec<Datum>> {
        if let Some(column) = self.columns.get(fields.len()) {
            return Err(malformed(format!("missing data for column \"{}\"", column.name)));
        } else if fields.len() > self.columns.len() {
            return Err(malformed("extra data after last expected column"));
        }
        let value = |(at, (field, column)): (usize, (&Field, &Column))| {
            let is_null = match field.is_null {
                true => self.forces_not_null.get(at) != Some(&true),
                false => {
                    self.forces_null.get(at) == Some(&true)
                        && field.bytes == self.options.null.as_bytes()
                }
            };
            match self.options.format {
                _ if is_null => Ok(Datum::Null),
                Format::Binary => io::parse_binary(&field.bytes, column.ty, env),
                Format::Text | Format::Csv => {
                    io::parse_text(io::utf8(&field.bytes)?, column.ty, env)
                }
            }
        };
        fields.iter().zip(&self.columns).enumerate().map(value).collect()
    }
}

impl Connection {
    /// Runs `COPY FROM STDIN`, and returns the number of rows.
    pub(in crate::protocol) fn copy_in(&mut self, copy: &Copy) -> Result<u64> {
        let Subject::Table(table, columns) = &copy.subject else {
            return Err(SqlError::internal("COPY FROM has no table"));
        };
        let (options, context) = (&copy.options, StatementContext::new(&self.backend.session));
        let mut insert = BulkInsert::new(table, columns, &context)?;
        let names: Vec<&str> = insert.columns().iter().map(|column| &*column.name).collect();
        let reader = RowReader {
            options,
            forces_not_null: listed(&options.force_not_null, &names)?,
            forces_null: listed(&options.force_null, &names)?,
            columns: insert.columns().to_vec(),
        };
        self.output.copy_response(b'G', names.len(), options.format == Format::Binary);
        self.output.flush()?;
        let (mut decoder, mut line) = (Decoder::new(options), 1u64);
        loop {
            let chunk = self.copy_data()?;
            context.check_interrupt()?;
            let pending = context.session.memory.reservation();
            let bytes = decoder.push(chunk.as_deref().unwrap_or_default());
            context.check_value_size(bytes).and_then(|()| pending.grow(bytes))?;
            let mut insert_next = |line| -> Result<bool> {
                let Some(fields) = decoder.next_row(chunk.is_none())? else { return Ok(false) };
                match line == 1 && options.header != Header::None {
                    true => reader.check_header(&fields)?,
                    false => insert.insert(reader.values(&fields, &*context)?)?,
                }
                Ok(true)
            };
            let locate =
                |error: SqlError, line| error.context(format!("COPY {}, line {line}", table.name));
            while insert_next(line).map_err(|error| locate(error, line))? {
                line += 1;
            }
            if chunk.is_none() {
                return insert.finish();
            }
        }
    }

    /// Returns the next chunk of data, or `None` at its end.
    fn copy_data(&mut self) -> Result<Option<Bytes>> {
        loop {
            return match self.read()?.map_err(|bad| SqlError::new(bad.code, bad.message))? {
                Message::CopyData(chunk) => Ok(Some(chunk.data)),
                Message::CopyDone(_) => Ok(None),
                Message::CopyFail(fail) => Err(SqlError::new(
                    code::CANCELED,
                    format!("COPY from stdin failed: {}", fail.message),
                )),
                // Clients send these right after the Execute, before any data.
                Message::Flush(_) | Message::Sync(_) => continue,
                _ => {
                    Err(SqlError::new(code::PROTOCOL, "unexpected message during COPY from stdin"))
                }
            };
        }
    }

    /// Runs `COPY TO STDOUT`, and returns the number of rows.
    pub(in crate::protocol) fn copy_out(
        &mut self,
        copy: &Copy,
        cursor: &mut Cursor,
    ) -> Result<u64> {
        let (options, context) = (&copy.options, StatementContext::new(&self.backend.session));
        let columns = cursor.columns.clone();
        let names: Vec<&str> = columns.iter().map(|column| &*column.name).collect();
        let quoted =
            options.force_quote.as_ref().map(|forced| listed(forced, &names)).transpose()?;
        let is_binary = options.format == Format::Binary;
        self.output.copy_response(b'H', names.len(), is_binary);
        // As in PostgreSQL, the binary header shares its message with what follows it.
        let header = std::cell::Cell::new([SIGNATURE, &[0; 8]].concat());
        if options.header != Header::None {
            let mut line = Vec::new();
            for (at, name) in names.iter().enumerate() {
                options.put_field(&mut line, Some(name), at, names.len(), false);
            }
            line.push(b'\n');
            self.output.message(b'd', &line);
        }
        let rows = self.send_rows(cursor, &context, b'd', u64::MAX, |out, row| {
            if is_binary {
                out.extend(header.take());
                return put_row(out, row, &columns, &[true], &*context);
            }
            let start = out.len();
            for (at, (value, column)) in row.iter().zip(&*columns).enumerate() {
                let text = (!value.is_null())
                    .then(|| io::to_text(value, column.ty, &*context))
                    .transpose()?;
                let forces_quotes = quoted.as_ref().is_none_or(|it| it.get(at) == Some(&true));
                options.put_field(out, text.as_deref(), at, row.len(), forces_quotes);
                context.check_value_size(out.len() - start)?;
            }
            out.push(b'\n');
            Ok(())
        })?;
        if is_binary {
            self.output.message(b'd', &[header.take(), vec![0xff; 2]].concat());
        }
        self.output.message(b'c', &[]);
        Ok(rows)
    }
}
