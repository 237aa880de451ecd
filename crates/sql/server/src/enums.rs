//! How enum types and their columns are stored in the ledger, which has no enums.
//!
//! - A type is a view whose query is `ENUM` and the labels with their ranks, as JSON.
//! - A column is a `text` column that holds a label, or the text form of an array of labels. It has
//!   a hidden `CHECK` constraint, by which the ledger admits nothing else. The SQL text of that
//!   check is `ENUM` and a [`Marker`].
//!
//! # Invariants
//! - A marker has the labels as the table stores them. They are behind those of the type if another
//!   user has altered it, so they are matched by rank, which never changes.
//! - Anyone can store any definition through the ledger's API. One that is not valid is an ordinary
//!   view or check, and a column is `text` if its type does not exist or has lost a label.

use crate::error::{Result, SqlError, code};
use crate::pg_catalog::{self, oid};
use crate::providers::Scope;
use crate::query::catalog::{Catalog, Relation};
use crate::values;
use kanjo_sql_engine::catalog::{QualifiedName, Row};
use kanjo_sql_types::enums::{Label, Labels, pinned_oid};
use kanjo_sql_types::{Array, Datum, FixedEnvironment, Modifier, Type, io};
use kanjo_types::RelationId;
use kanjo_types::expression::{Expression, Step};
use kanjo_types::relation::{
    Column, ColumnType, Constraint, Definition, RelationKind, RelationRecord, Rule, View,
};
use kanjo_types::row::Value;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The start of the SQL text of a type and of a column's check.
const TAG: &str = "ENUM ";
const TEXTS: Type = Type::TEXT.array();
/// The hint for a table whose labels are behind those of its type.
pub(crate) const UPDATE_HINT: &str =
    "The table's owner updates its labels with any ALTER TABLE, such as OWNER TO CURRENT_USER.";

/// What the check of an enum column says about it.
#[derive(Serialize, Deserialize)]
struct Marker {
    /// First, so that [`uses_type`] need not parse the rest.
    relation: RelationId,
    column: u16,
    is_array: bool,
    labels: Vec<(String, i64)>,
}

fn tagged(value: &impl Serialize) -> Result<String> {
    let json =
        serde_json::to_string(value).map_err(|error| SqlError::internal(error.to_string()))?;
    Ok(format!("{TAG}{json}"))
}

/// Returns the definition of a type.
pub(crate) fn type_definition(labels: &Labels) -> Result<RelationKind> {
    Ok(RelationKind::View(View { query: tagged(&labels.to_pairs())?, ..View::default() }))
}

/// Returns the labels of a relation, if it is a type.
pub fn labels_of(kind: &RelationKind) -> Option<Labels> {
    let RelationKind::View(view) = kind else { return None };
    Labels::new(serde_json::from_str(view.query.strip_prefix(TAG)?).ok()?).ok()
}

/// Returns the word by which messages call a relation.
pub(crate) fn kind_label(record: &RelationRecord) -> &'static str {
    if labels_of(&record.kind).is_some() { "type" } else { record.kind.label() }
}

/// Returns the enum or enum array that has this OID if it exists.
pub(crate) fn type_with_oid(oid: u32) -> Option<Type> {
    let element = Type::enumeration(oid::relation(oid::relation_id(oid & !1)?));
    Some(if oid == element.oid() { element } else { element.array() })
}

fn marker(constraint: &Constraint) -> Option<Marker> {
    let Rule::Check { sql, .. } = &constraint.rule else { return None };
    serde_json::from_str(sql.strip_prefix(TAG)?).ok()
}

/// Returns whether a table has a column of a type, or claims to.
fn uses_type(table: &Definition, number: RelationId) -> bool {
    let start = format!("{TAG}{{\"relation\":{},", number.0);
    let mut rules = table.constraints.iter().map(|constraint| &constraint.rule);
    rules.any(|rule| matches!(rule, Rule::Check { sql, .. } if sql.starts_with(&start)))
}

/// Iterates over the types that the columns of a table have, or claim to.
pub fn types_of(table: &Definition) -> impl Iterator<Item = RelationId> {
    table.constraints.iter().filter_map(marker).map(|marker| marker.relation)
}

/// Returns whether a constraint is the check of an enum column, which SQL does not show.
pub(crate) fn is_hidden(constraint: &Constraint) -> bool {
    marker(constraint).is_some()
}

/// Makes the check of an enum column follow its type to a new number.
pub(crate) fn renumber(
    constraint: &mut Constraint,
    new: impl Fn(RelationId) -> RelationId,
) -> Result<()> {
    if let (Some(marker), Rule::Check { sql, .. }) = (marker(constraint), &mut constraint.rule) {
        *sql = tagged(&Marker { relation: new(marker.relation), ..marker })?;
    }
    Ok(())
}

/// Gives a column the check that its type needs, if any, in place of an earlier one.
pub(crate) fn declare(
    definition: &mut Definition,
    column: u16,
    ty: Type,
    catalog: &Catalog,
) -> Result<()> {
    definition.constraints.retain(|it| marker(it).is_none_or(|marker| marker.column != column));
    let Some(relation) = ty.enum_oid().and_then(oid::relation_id) else { return Ok(()) };
    let labels = catalog.labels(relation).ok_or_else(|| no_type(ty.oid()))?;
    let texts = labels.all().iter().map(|label| label.text.as_str());
    let test = match ty.is_array {
        true => Step::Matches { pattern: array_pattern(texts)?, ignore_case: false },
        false => Step::In(texts.map(|text| Value::Text(text.to_owned())).collect()),
    };
    let sql =
        tagged(&Marker { column, relation, is_array: ty.is_array, labels: labels.to_pairs() })?;
    let rule = Rule::Check { expression: Expression(vec![Step::Column(column), test]), sql };
    definition.constraints.push(Constraint::new(format!("pg_enum_{column}"), rule));
    Ok(())
}

/// Returns a regular expression for exactly the texts that arrays of these labels are printed as.
/// The ledger's expressions cannot test the elements of a real array.
fn array_pattern<'a>(labels: impl Iterator<Item = &'a str>) -> Result<String> {
    let mut element = "NULL".to_owned();
    for label in labels {
        let array = io::to_text(&Array::new(vec![label.into()]).into(), TEXTS, &FixedEnvironment)?;
        element.push('|');
        for character in array.get(1..array.len() - 1).unwrap_or_default().chars() {
            element.extend(character.is_ascii_punctuation().then_some('\\'));
            element.push(character);
        }
    }
    Ok(format!("^\\{{(({element})(,({element}))*)?\\}}$"))
}

fn no_type(oid: u32) -> SqlError {
    SqlError::new("42704", format!("type with OID {oid} does not exist"))
}

/// A column whose type is an enum, or an array of one.
pub struct EnumColumn {
    /// The column's position in its table.
    pub position: u16,
    /// The enum, or the array of it.
    pub ty: Type,
    /// The labels as the table stores them.
    pub stored: Labels,
    /// The labels of the type.
    pub current: Arc<Labels>,
}

impl EnumColumn {
    /// Iterates over the stored labels that the type has renamed, each with its current text.
    pub fn renamed(&self) -> impl Iterator<Item = (&str, &str)> {
        self.stored.all().iter().filter_map(|stored| {
            let current = self.current.ranked(stored.rank).filter(|it| it.text != stored.text)?;
            Some((stored.text.as_str(), current.text.as_str()))
        })
    }

    fn to_datum(&self, value: &Value, column: &Column) -> Result<Datum> {
        let label = |text: &str| {
            let label = self.stored.named(text).and_then(|it| self.current.ranked(it.rank));
            label.map(|label| Datum::Enum(Arc::clone(label))).ok_or_else(|| {
                let message = format!("a value of column \"{}\" is not in its enum", column.name);
                SqlError::new(code::BAD_TEXT, message)
            })
        };
        let element = |text: &Datum| match text {
            Datum::Text(text) => label(text),
            _ => Ok(Datum::Null),
        };
        match values::to_datum(value, column)? {
            Datum::Text(text) if self.ty.is_array => {
                match io::parse_text(&text, TEXTS, &FixedEnvironment)? {
                    Datum::Array(array) => array.try_map(&FixedEnvironment, element),
                    _ => Err(SqlError::internal("an array is not parsed as one")),
                }
            }
            text => element(&text),
        }
    }

    fn to_value(&self, datum: &Datum, column: &Column) -> Result<Value> {
        let stored = |label: &Label| {
            self.stored.ranked(label.rank).map(|it| Datum::text(&it.text)).ok_or_else(|| {
                let (text, name) = (&label.text, &column.name);
                SqlError::new("55000", format!("column \"{name}\" does not admit \"{text}\" yet"))
                    .hint(UPDATE_HINT)
            })
        };
        let element = |datum: &Datum| match datum {
            Datum::Enum(label) => stored(label),
            Datum::Null => Ok(Datum::Null),
            _ => Err(SqlError::internal("a value of an enum column is not a label")),
        };
        match datum {
            Datum::Array(array) if array.lower == 1 => {
                let texts = array.try_map(&FixedEnvironment, element)?;
                io::to_text(&texts, TEXTS, &FixedEnvironment).map(Value::Text)
            }
            // This refuses the bound.
            Datum::Array(_) => values::to_value(datum, column),
            _ => values::to_value(&element(datum)?, column),
        }
    }
}

/// The enum columns of a table, through which all its values are converted.
#[derive(Default)]
pub struct EnumColumns(Vec<EnumColumn>);

impl EnumColumns {
    pub(crate) fn of(definition: &Definition, catalog: &Catalog) -> Self {
        Self::with_types(definition, |number| catalog.labels(number))
    }

    /// Like [`Self::of`], with a function that returns the labels of a type.
    pub fn with_types<'a>(
        definition: &Definition,
        types: impl Fn(RelationId) -> Option<&'a Arc<Labels>>,
    ) -> Self {
        let column = |Marker { column: position, relation, is_array, labels }| {
            definition.column(position).filter(|it| it.kind == ColumnType::Text && !it.is_array)?;
            let ty = Type { is_array, ..Type::enumeration(oid::relation(relation)) };
            let (stored, current) = (Labels::new(labels).ok()?, types(relation)?);
            let fits = stored.all().iter().all(|label| current.ranked(label.rank).is_some());
            fits.then(|| EnumColumn { position, ty, stored, current: Arc::clone(current) })
        };
        Self(definition.constraints.iter().filter_map(marker).filter_map(column).collect())
    }

    /// Keeps only the columns whose stored text is not what readers see.
    pub fn only_renamed(mut self) -> Self {
        self.0.retain(|column| column.renamed().next().is_some());
        self
    }

    /// Removes the checks of the columns that have become `text`.
    pub(crate) fn remove_other_checks(&self, definition: &mut Definition) {
        let is_needed = |marker: Marker| self.get(marker.column).is_some();
        definition.constraints.retain(|constraint| marker(constraint).is_none_or(is_needed));
    }

    /// Returns every such column.
    pub fn all(&self) -> &[EnumColumn] {
        &self.0
    }

    pub(crate) fn get(&self, position: u16) -> Option<&EnumColumn> {
        self.0.iter().find(|column| column.position == position)
    }

    /// Iterates over the positions of the columns that have a type, or its array.
    pub(crate) fn of_type(&self, number: RelationId) -> impl Iterator<Item = u16> {
        let columns =
            self.0.iter().filter(move |it| it.ty.enum_oid() == Some(oid::relation(number)));
        columns.map(|column| column.position)
    }

    /// Returns the SQL type of any column.
    pub fn sql_type(&self, position: u16, column: &Column) -> (Type, Modifier) {
        self.get(position).map_or_else(|| values::sql_type(column), |it| (it.ty, Modifier::None))
    }

    /// Converts a stored value of any column.
    pub fn to_datum(&self, value: &Value, position: u16, column: &Column) -> Result<Datum> {
        self.get(position)
            .map_or_else(|| values::to_datum(value, column), |it| it.to_datum(value, column))
    }

    /// Converts a value of any column for storage.
    pub(crate) fn to_value(&self, datum: &Datum, position: u16, column: &Column) -> Result<Value> {
        self.get(position)
            .map_or_else(|| values::to_value(datum, column), |it| it.to_value(datum, column))
    }

    /// Like [`values::exact_value`], for any column. The stored labels do not sort as the values
    /// do.
    pub(crate) fn exact_value(
        &self,
        datum: &Datum,
        position: u16,
        column: &Column,
    ) -> Option<Value> {
        self.get(position).map_or_else(
            || values::exact_value(datum, column),
            |it| it.to_value(datum, column).ok(),
        )
    }

    /// Converts a stored row. Dropped columns are NULL.
    pub(crate) fn to_row(&self, definition: &Definition, values: &[Value]) -> Result<Row> {
        let datum = |(position, column): (u16, &Column)| match column.is_dropped() {
            true => Ok(Datum::Null),
            false => self.to_datum(definition.value(values, position), position, column),
        };
        (0..).zip(&definition.columns).map(datum).collect()
    }
}

/// Whether a scope's client may see each type, as far as that has taken a scan of the catalog.
/// Otherwise every value that is parsed would repeat the scan.
#[derive(Default)]
pub(crate) struct RevealedTypes(Mutex<BTreeMap<RelationId, bool>>);

/// A scope is cloned to change its user or its catalog, so the clone starts empty.
impl Clone for RevealedTypes {
    fn clone(&self) -> Self {
        Self::default()
    }
}

impl Scope {
    /// Returns a type, if the client may see it: it may see a relation that has the same owner, or
    /// a table that has a column of the type.
    pub(crate) fn visible_type(
        &self,
        number: RelationId,
    ) -> Option<(&Arc<Relation>, &Arc<Labels>)> {
        let (relation, labels) = self.catalog.get(number).zip(self.catalog.labels(number))?;
        let reveals = |Relation { record, .. }: &Relation| {
            record.owner == relation.record.owner
                || record.table().is_some_and(|table| uses_type(table, number))
        };
        let scan = || self.catalog.all().any(|it| pg_catalog::may_see(self, it) && reveals(it));
        let is_visible = pg_catalog::may_see(self, relation)
            || *self.revealed_types.0.lock().entry(number).or_insert_with(scan);
        is_visible.then_some((relation, labels))
    }

    /// Resolves the name of an enum, or of its array: an underscore and that name.
    pub(crate) fn find_type(&self, QualifiedName { schema, name }: &QualifiedName) -> Option<Type> {
        let visible = |number| self.visible_type(number).map(|_| oid::relation(number));
        if let Some(oid) = schema.as_deref().and_then(pinned_oid) {
            return visible(oid::relation_id(oid)?).map(Type::enumeration);
        }
        let schemas = schema.as_ref().map_or(&self.search_path[..], std::slice::from_ref);
        schemas.iter().find_map(|schema| {
            let named = |name| {
                visible(self.catalog.named_type(schema, name)?.record.number).map(Type::enumeration)
            };
            named(name).or_else(|| named(name.strip_prefix('_')?).map(Type::array))
        })
    }

    /// Returns the labels of an enum, and adds its definition to the read set.
    pub(crate) fn enum_labels(&self, oid: u32) -> Result<Arc<Labels>> {
        let found = oid::relation_id(oid).and_then(|number| self.visible_type(number));
        let (relation, labels) = found.ok_or_else(|| no_type(oid))?;
        self.record_definitions(&[relation.record.number]);
        Ok(Arc::clone(labels))
    }
}
