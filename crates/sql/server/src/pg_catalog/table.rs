//! The catalog's relations as tables of the engine. `definitions.txt` lists their columns.

use super::context::Context;
use super::model::Class;
use super::{oid, rows};
use kanjo_sql_engine::catalog::{
    Column, ColumnDefault, Cursor, Index, Privilege, Row, ScanRequest, Table, TableSchema,
};
use kanjo_sql_types::{Datum, Environment, Modifier, Result, SqlError, Type, code};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, LazyLock};

/// Sets columns of the last of the [`Rows`]. A value is computed only if the scan reads it.
/// Names that the table lacks are skipped, so that similar tables can share a function.
macro_rules! set {
    ($rows:expr; $($column:ident: $value:expr),* $(,)?) => {{
        let rows: &mut $crate::pg_catalog::table::Rows = $rows;
        $(if let Some(cell) = rows.cell(stringify!($column)) {
            *cell = kanjo_sql_types::Datum::from($value);
        })*
    }};
}
pub(super) use set;

pub(super) type OtherRows = fn(&Context<'_>, &mut Rows) -> Result<()>;
pub(super) type RelationRows = for<'a> fn(&Context<'a>, &'a Class, &mut Rows) -> Result<()>;

/// Where the rows of a table come from. The default is a table that is always empty.
#[derive(Clone, Copy, Default)]
pub(super) struct Source {
    /// Adds the rows that describe no relation.
    pub other: Option<OtherRows>,
    /// Adds the rows that describe one relation.
    pub each: Option<RelationRows>,
    /// The indexed columns. In the rows of `each`, they hold the name of the relation or its table,
    /// or an OID in its [range](oid::range_of).
    pub keys: &'static [&'static str],
}

/// The rows that a scan has computed and not yet returned.
pub(super) struct Rows {
    template: Row,
    /// The names and positions of the columns that the scan reads.
    read: Vec<(&'static str, usize)>,
    /// The values that an index scan looks for.
    keys: Option<BTreeSet<Datum>>,
    pending: VecDeque<Row>,
}

impl Rows {
    /// Appends a row that has the values of `definitions.txt`.
    pub(super) fn add(&mut self) -> &mut Self {
        self.pending.push_back(self.template.clone());
        self
    }

    /// Returns a column of the last row, if the scan reads it.
    pub(super) fn cell(&mut self, column: &str) -> Option<&mut Datum> {
        let (_, position) = self.read.iter().find(|(name, _)| *name == column)?;
        self.pending.back_mut()?.get_mut(*position)
    }

    /// Returns whether the scan needs the rows with this OID, in a table that has no other index.
    pub(super) fn needs(&self, oid: u32) -> bool {
        self.keys.as_ref().is_none_or(|keys| keys.contains(&oid.into()))
    }
}

/// A relation of `pg_catalog` or `information_schema`.
pub(super) struct SystemTable {
    pub schema: TableSchema,
    /// Whether PostgreSQL implements it as a view.
    pub is_view: bool,
    /// The name and default value of each column. `None` stands for the name of the database.
    defaults: Vec<(&'static str, Option<Datum>)>,
    source: Source,
}

/// All relations, by schema and name.
pub(super) static TABLES: LazyLock<BTreeMap<(&str, &str), Arc<SystemTable>>> =
    LazyLock::new(|| {
        let paragraphs = include_str!("definitions.txt").split("\n\n").skip(1);
        paragraphs.filter_map(SystemTable::parse).collect()
    });

/// Looks up a relation of `pg_catalog` or `information_schema`.
pub(crate) fn table(schema: &str, name: &str) -> Option<Arc<dyn Table>> {
    let tables: &BTreeMap<(&str, &str), _> = &TABLES;
    if let Some(table) = tables.get(&(schema, name)) {
        return Some(Arc::clone(table) as Arc<dyn Table>);
    }
    // The file has one paragraph of names for each schema.
    let mut unsupported =
        super::SCHEMAS.into_iter().zip(include_str!("unsupported.txt").split("\n\n"));
    let (_, names) = unsupported.find(|(known, _)| *known == schema)?;
    let is_listed = (schema != super::PG_CATALOG || name.starts_with("pg_"))
        && names.split_whitespace().any(|known| known == name);
    is_listed.then(|| {
        Arc::new(Unsupported(TableSchema {
            schema: schema.to_owned(),
            name: name.to_owned(),
            ..TableSchema::default()
        })) as _
    })
}

/// A relation of PostgreSQL's catalog that Kanjo cannot fill, and that would not be empty.
struct Unsupported(TableSchema);

impl Unsupported {
    fn refusal(&self) -> SqlError {
        SqlError::not_supported(format!(
            "the system catalog {}.{} is not supported",
            self.0.schema, self.0.name
        ))
    }
}

impl Table for Unsupported {
    fn schema(&self) -> &TableSchema {
        &self.0
    }

    fn check_privilege(&self, _: Privilege) -> Result<()> {
        Err(self.refusal())
    }

    fn estimate_rows(&self, _: &dyn Environment) -> u64 {
        0
    }

    fn scan(&self, _: ScanRequest<'_>, _: &dyn Environment) -> Result<Box<dyn Cursor>> {
        Err(self.refusal())
    }
}

impl SystemTable {
    fn parse(paragraph: &'static str) -> Option<((&'static str, &'static str), Arc<Self>)> {
        let mut words = paragraph.split_whitespace();
        let (schema, name) = words.next()?.split_once('.')?;
        let (oid, is_view): (u32, _) = (words.next()?.parse().ok()?, words.next()? == "v");
        let (mut columns, mut defaults) = (Vec::new(), Vec::new());
        for word in words.chain((!is_view).then_some("tableoid:oid")) {
            let (name, rest) = word.split_once(':')?;
            let (ty, value) =
                rest.split_once('=').map_or((rest, None), |(ty, value)| (ty, Some(value)));
            let ty = Type::from_name(ty)?;
            let not_null = !is_view && ty.length() > 0;
            let value = match value {
                Some("$database") => None,
                None if name == "tableoid" => Some(oid.into()),
                None if !not_null => Some(Datum::Null),
                _ => Some(constant(value.unwrap_or_default(), ty)),
            };
            let (modifier, default) = (Modifier::None, ColumnDefault::Null);
            columns.push(Column {
                name: name.to_owned(),
                ty,
                modifier,
                not_null,
                default,
                suffix: None,
            });
            defaults.push((name, value));
        }
        let source = rows::source(name);
        let index = |key: &&str| {
            let columns = vec![columns.iter().position(|column| column.name == *key)?];
            let (name, is_primary) = (format!("{name}_{key}_index"), *key == "oid");
            Some(Index {
                name,
                columns,
                is_primary,
                is_unique: is_primary,
                is_constraint: is_primary,
                has_ranges: false,
                is_ordered: false,
            })
        };
        let visible = columns.len() - usize::from(!is_view);
        let definition = TableSchema {
            oid,
            schema: schema.to_owned(),
            name: name.to_owned(),
            indexes: source.keys.iter().map(index).collect::<Option<_>>()?,
            visible: (0..visible).collect(),
            system_columns: (visible..columns.len()).collect(),
            columns,
            ..TableSchema::default()
        };
        Some(((schema, name), Arc::new(Self { schema: definition, is_view, defaults, source })))
    }
}

/// Reads a value of `definitions.txt`. The empty text gives the type's zero.
fn constant(text: &str, ty: Type) -> Datum {
    match ty {
        Type::BOOL => Datum::Bool(text == "t"),
        Type::FLOAT4 => Datum::Float(text.parse().unwrap_or_default()),
        _ if ty == Type::CHAR || ty.is_collatable() => Datum::text(text),
        _ => Datum::Int(text.parse().unwrap_or_default()),
    }
}

impl Table for SystemTable {
    fn schema(&self) -> &TableSchema {
        &self.schema
    }

    fn check_privilege(&self, privilege: Privilege) -> Result<()> {
        if privilege == Privilege::Select {
            return Ok(());
        }
        let message = format!("permission denied: \"{}\" is a system catalog", self.schema.name);
        Err(SqlError::new(code::NOT_PERMITTED, message))
    }

    fn estimate_rows(&self, _env: &dyn Environment) -> u64 {
        match self.source {
            Source { each: Some(_), .. } => 1_000,
            Source { other: Some(_), .. } => 50,
            Source { .. } => 1,
        }
    }

    fn scan(&self, request: ScanRequest<'_>, env: &dyn Environment) -> Result<Box<dyn Cursor>> {
        let context = Context::of(env)?;
        let (mut template, mut read) = (Vec::with_capacity(self.defaults.len()), Vec::new());
        for (position, ((name, value), is_read)) in
            self.defaults.iter().zip(request.columns).enumerate()
        {
            let value = || value.clone().unwrap_or_else(|| context.statement.database().into());
            template.push(if *is_read { value() } else { Datum::Null });
            read.extend(is_read.then_some((*name, position)));
        }
        let keys = request
            .index
            .map(|index| index.ranges.into_iter().flat_map(|range| range.prefix).collect());
        let relations = match (&keys, self.source.each) {
            (_, None) => Vec::new(),
            (None, _) => context.model.classes.keys().copied().collect(),
            (Some(keys), _) => relations_with(&context, keys),
        };
        let mut rows = Rows { template, read, keys, pending: VecDeque::new() };
        if let Some(other) = self.source.other {
            other(&context, &mut rows)?;
        }
        Ok(Box::new(Scan { source: self.source, relations: relations.into_iter(), rows }))
    }
}

/// Returns the relations that may have rows with one of these names or OIDs, each once.
fn relations_with(context: &Context<'_>, keys: &BTreeSet<Datum>) -> Vec<u32> {
    let mut oids = Vec::new();
    for key in keys {
        match key {
            Datum::Int(oid) => oids.extend(u32::try_from(*oid)),
            Datum::Text(name) => {
                oids.extend(context.model.by_name.get(&**name).into_iter().flatten())
            }
            _ => {}
        }
    }
    let classes = oids.into_iter().flat_map(|oid| context.model.classes.range(oid::range_of(oid)));
    classes.map(|(oid, _)| *oid).collect::<BTreeSet<u32>>().into_iter().collect()
}

/// A scan, which computes the rows of one relation at a time.
struct Scan {
    source: Source,
    relations: std::vec::IntoIter<u32>,
    rows: Rows,
}

impl Cursor for Scan {
    fn next_row(&mut self, env: &dyn Environment) -> Result<Option<Row>> {
        while self.rows.pending.is_empty()
            && let (Some(oid), Some(each)) = (self.relations.next(), self.source.each)
        {
            env.check_interrupt()?;
            let context = Context::of(env)?;
            if let Some(class) = context.class(oid) {
                each(&context, class, &mut self.rows)?;
            }
        }
        Ok(self.rows.pending.pop_front())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_definition_is_valid_and_has_its_own_oid() {
        let oids: BTreeSet<u32> = TABLES.values().map(|table| table.schema.oid).collect();
        assert_eq!(oids.len(), include_str!("definitions.txt").matches("\n\n").count());
    }
}
