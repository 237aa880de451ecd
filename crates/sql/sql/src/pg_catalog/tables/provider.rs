//! Exposes the catalog tables to DataFusion, for queries that also read other tables.

use super::context::CatalogContext;
use super::table::{self, Table};
use crate::pg_catalog::interpreter::value::{self, Datum};
use async_trait::async_trait;
use datafusion::arrow::array::{
    ArrayRef, BooleanArray, Int16Array, Int32Array, Int64Array, RecordBatch, StringArray,
};
use datafusion::arrow::datatypes::{DataType, Field, Schema};
use datafusion::catalog::{MemTable, SchemaProvider, TableProvider};
use datafusion::common::Result;
use pgwire::api::Type;
use std::fmt;
use std::sync::Arc;

/// A source of the context that catalog tables are computed from.
#[async_trait]
pub(crate) trait CatalogContextSource: Send + Sync {
    async fn context(&self) -> std::result::Result<CatalogContext, crate::error::SqlError>;
}

/// `pg_catalog` or `information_schema` as a DataFusion schema. Arrays and `reg*` values appear as
/// text.
pub(crate) struct CatalogSchema {
    pub(crate) name: &'static str,
    pub(crate) source: Arc<dyn CatalogContextSource>,
}

impl fmt::Debug for CatalogSchema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CatalogSchema({})", self.name)
    }
}

#[async_trait]
impl SchemaProvider for CatalogSchema {
    fn table_names(&self) -> Vec<String> {
        let tables = table::tables().iter().filter(|table| table.schema == self.name);
        tables.map(|table| table.name.to_owned()).collect()
    }

    async fn table(&self, name: &str) -> Result<Option<Arc<dyn TableProvider>>> {
        let Some(table) = table::find(Some(self.name), name) else { return Ok(None) };
        let context = self.source.context().await?;
        let batch = batch(table, &context)?;
        Ok(Some(Arc::new(MemTable::try_new(batch.schema(), vec![vec![batch]])?)))
    }

    fn table_exist(&self, name: &str) -> bool {
        table::find(Some(self.name), name).is_some()
    }
}

/// Materialises all rows of a catalog table.
fn batch(table: &Table, context: &CatalogContext) -> Result<RecordBatch> {
    let items = (table.items)(context);
    let (mut fields, mut arrays) = (Vec::new(), Vec::<ArrayRef>::new());
    for (at, column) in table.columns.iter().enumerate() {
        let cells = || items.iter().map(|item| table.value(context, *item, at));
        let int = |cell: Datum| cell.as_int();
        let array: ArrayRef = match column.ty {
            Type::BOOL => Arc::new(BooleanArray::from_iter(cells().map(|cell| match cell {
                Datum::Bool(value) => Some(value),
                _ => None,
            }))),
            Type::INT2 => Arc::new(Int16Array::from_iter(
                cells().map(|cell| int(cell).and_then(|number| i16::try_from(number).ok())),
            )),
            Type::INT4 => Arc::new(Int32Array::from_iter(
                cells().map(|cell| int(cell).and_then(|number| i32::try_from(number).ok())),
            )),
            Type::INT8 | Type::OID => Arc::new(Int64Array::from_iter(cells().map(int))),
            _ => Arc::new(StringArray::from_iter(
                cells().map(|cell| value::text(&cell, &column.ty, context)),
            )),
        };
        let data_type: DataType = array.data_type().clone();
        fields.push(Field::new(column.name, data_type, true));
        arrays.push(array);
    }
    Ok(RecordBatch::try_new(Arc::new(Schema::new(fields)), arrays)?)
}
