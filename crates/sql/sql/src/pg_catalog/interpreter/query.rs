//! Catalog queries as prepared statements, and the encoding of their results for the PostgreSQL
//! wire protocol.

use super::bind::{BindError, Binder};
use super::executor::{Interpreter, Row};
use super::plan::Plan;
use super::value::{self, Datum};
use crate::error::{SqlError, code};
use crate::opaque::Opaque;
use crate::pg_catalog::tables::context::CatalogContext;
use bytes::{BufMut as _, BytesMut};
use datafusion::common::ScalarValue;
#[cfg(test)]
use datafusion::execution::memory_pool::GreedyMemoryPool;
use datafusion::execution::memory_pool::MemoryPool;
use datafusion::sql::sqlparser::ast::Statement;
use pgwire::api::Type;
use pgwire::api::portal::Format;
use pgwire::api::results::{FieldFormat, FieldInfo};
use pgwire::messages::data::DataRow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// A bound query that reads only the system catalog.
pub(crate) struct CatalogQuery {
    plan: Plan,
    pub(crate) parameters: Vec<Type>,
}

/// A guard that cancels the running query when dropped.
struct CancelOnDrop(Arc<AtomicBool>);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl CatalogQuery {
    /// Binds a statement as a catalog query. Returns `None` if DataFusion must handle it instead.
    pub(crate) fn bind(statement: &Statement) -> Result<Option<Self>, SqlError> {
        let Statement::Query(query) = statement else { return Ok(None) };
        let mut binder = Binder::default();
        match binder.plan(query) {
            Ok(mut plan) => {
                for column in &mut plan.columns {
                    column.ty = reported_type(&column.ty);
                }
                let parameters = binder.parameters.iter().map(reported_type).collect();
                Ok(Some(Self { plan, parameters }))
            }
            Err(BindError::Unsupported) => Ok(None),
            Err(BindError::Invalid(error)) => Err(error),
        }
    }

    /// Returns the descriptions of the result columns.
    pub(crate) fn fields(&self, format: Option<&Format>) -> Result<Vec<FieldInfo>, SqlError> {
        let columns = &self.plan.columns;
        if let Some(Format::Individual(codes)) = format
            && codes.len() != columns.len()
        {
            let message =
                format!("{} result formats were given for {} columns", codes.len(), columns.len());
            return Err(SqlError::new(code::PROTOCOL, message));
        }
        let fields = columns.iter().enumerate().map(|(at, column)| {
            let format = format.map_or(FieldFormat::Text, |format| format.format_for(at));
            FieldInfo::new(column.name.clone(), None, None, column.ty.clone(), format)
        });
        Ok(fields.collect())
    }

    /// Runs the query on a blocking thread and encodes its rows.
    pub(crate) async fn run(
        query: &Opaque<Self>,
        context: CatalogContext,
        parameters: Vec<ScalarValue>,
        fields: Arc<Vec<FieldInfo>>,
        memory: Arc<dyn MemoryPool>,
    ) -> Result<Vec<DataRow>, SqlError> {
        let cancel_guard = CancelOnDrop(Arc::default());
        let (query, stop) = (query.clone(), Arc::clone(&cancel_guard.0));
        let work = tokio::task::spawn_blocking(move || {
            let parameters = query.parameter_values(&parameters, &context)?;
            let rows =
                Interpreter::new(&context, &parameters, &stop, &memory).execute(&query.plan)?;
            rows.iter().map(|row| encode_row(row, &fields, &context)).collect()
        });
        let done = work.await;
        done.map_err(|error| SqlError::new(code::INTERNAL, error.to_string()))?
    }

    /// Converts the parameters to datums, parsing text values as the inferred parameter types.
    fn parameter_values(
        &self,
        given: &[ScalarValue],
        context: &CatalogContext,
    ) -> Result<Vec<Datum>, SqlError> {
        let values = given.iter().zip(&self.parameters).map(|(value, of)| match datum(value) {
            Datum::Text(text) => value::parse(&text, of, context),
            value => Ok(value),
        });
        values.collect()
    }

    /// Runs the query and returns its rows as text, for tests.
    #[cfg(test)]
    pub(crate) fn rows(
        &self,
        context: &CatalogContext,
        parameters: &[Datum],
    ) -> Result<Vec<Vec<Option<String>>>, SqlError> {
        let stop = AtomicBool::new(false);
        let memory: Arc<dyn MemoryPool> = Arc::new(GreedyMemoryPool::new(64 << 20));
        let rows = Interpreter::new(context, parameters, &stop, &memory).execute(&self.plan)?;
        let text = |row: &Row| {
            let cells = row.iter().zip(&self.plan.columns);
            cells.map(|(value, column)| value::text(value, &column.ty, context)).collect()
        };
        Ok(rows.iter().map(text).collect())
    }

    /// Returns the column names, for tests.
    #[cfg(test)]
    pub(crate) fn names(&self) -> Vec<&str> {
        self.plan.columns.iter().map(|column| column.name.as_str()).collect()
    }
}

/// Returns the type reported to clients. Some internal types are reported as text.
fn reported_type(of: &Type) -> Type {
    match *of {
        Type::UNKNOWN | Type::REGPROC | Type::PG_NODE_TREE => Type::TEXT,
        Type::ACLITEM_ARRAY => Type::TEXT_ARRAY,
        _ => of.clone(),
    }
}

/// Converts a parameter value to a datum.
fn datum(value: &ScalarValue) -> Datum {
    if value.is_null() {
        return Datum::Null;
    }
    match value {
        ScalarValue::Boolean(Some(value)) => Datum::Bool(*value),
        ScalarValue::Int16(Some(number)) => Datum::int(*number),
        ScalarValue::Int32(Some(number)) => Datum::int(*number),
        ScalarValue::Int64(Some(number)) => Datum::Int(*number),
        ScalarValue::UInt32(Some(number)) => Datum::int(*number),
        ScalarValue::List(list) => {
            let items = list.values();
            let items = (0..items.len()).map(|at| ScalarValue::try_from_array(items, at));
            Datum::list(items.map(|item| item.map_or(Datum::Null, |item| datum(&item))))
        }
        other => match other.try_as_str() {
            Some(Some(text)) => Datum::text(text),
            _ => Datum::text(other.to_string()),
        },
    }
}

fn encode_row(
    row: &Row,
    fields: &[FieldInfo],
    context: &CatalogContext,
) -> Result<DataRow, SqlError> {
    let mut out = BytesMut::with_capacity(16 * fields.len());
    for (value, field) in row.iter().zip(fields) {
        if value.is_null() {
            out.put_i32(-1);
            continue;
        }
        let start = out.len();
        out.put_i32(0);
        match field.format() {
            FieldFormat::Text => {
                let text = value::text(value, field.datatype(), context).unwrap_or_default();
                out.put_slice(text.as_bytes());
            }
            FieldFormat::Binary => encode_binary(value, field.datatype(), &mut out)?,
        }
        let length = wire_length(out.len() - start - 4)?;
        if let Some(length_field) = out.get_mut(start..start + 4) {
            length_field.copy_from_slice(&length.to_be_bytes());
        }
    }
    let count = i16::try_from(fields.len());
    let count = count.map_err(|_| SqlError::new(code::LIMIT_EXCEEDED, "too many columns"))?;
    Ok(DataRow::new(out, count))
}

fn encode_binary(value: &Datum, of: &Type, out: &mut BytesMut) -> Result<(), SqlError> {
    let too_large = |_| SqlError::new(code::OUT_OF_RANGE, format!("{} out of range", of.name()));
    match (value, of) {
        (Datum::Bool(value), _) => out.put_u8(u8::from(*value)),
        (Datum::Int(number), &Type::INT2) => {
            out.put_i16(i16::try_from(*number).map_err(too_large)?);
        }
        (Datum::Int(number), &Type::INT4) => {
            out.put_i32(i32::try_from(*number).map_err(too_large)?);
        }
        (Datum::Int(number), &Type::INT8) => out.put_i64(*number),
        (Datum::Int(number), &Type::FLOAT4) => out.put_f32(*number as f32),
        (Datum::Int(number), _) => out.put_u32(u32::try_from(*number).map_err(too_large)?),
        (Datum::List(items), _) => {
            let Some(item) = value::item_type(of) else {
                return Err(SqlError::not_supported("rows as values in binary"));
            };
            // Array header: dimensions, has-nulls flag, element OID, then length and lower bound.
            out.put_i32(i32::from(!items.is_empty()));
            out.put_i32(i32::from(items.iter().any(Datum::is_null)));
            out.put_u32(item.oid());
            if !items.is_empty() {
                out.put_i32(wire_length(items.len())?);
                out.put_i32(i32::try_from(value::lower_bound(of)).unwrap_or(1));
            }
            for value in items.iter() {
                if value.is_null() {
                    out.put_i32(-1);
                    continue;
                }
                let mut cell = BytesMut::new();
                encode_binary(value, item, &mut cell)?;
                out.put_i32(wire_length(cell.len())?);
                out.put_slice(&cell);
            }
        }
        (Datum::Text(text), _) => out.put_slice(text.as_bytes()),
        (Datum::Null, _) => {}
    }
    Ok(())
}

/// Converts a length or count to the 32 bits that the wire protocol has for it.
fn wire_length(length: usize) -> Result<i32, SqlError> {
    let too_large = |_| SqlError::new(code::LIMIT_EXCEEDED, "a value is too large to be sent");
    i32::try_from(length).map_err(too_large)
}
