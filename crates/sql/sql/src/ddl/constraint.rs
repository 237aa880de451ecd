//! Constraint definitions for CREATE TABLE and ALTER TABLE.

use super::expression::{compile_check, definition_error, referenced_columns};
use super::types::type_text;
use super::{NameResolver, Relation, fold, names, state};
use crate::error::{SqlError, code};
use datafusion::sql::sqlparser::ast::{
    ConstraintCharacteristics, ConstraintReferenceMatchKind, Expr, ForeignKeyConstraint, Ident,
    IndexColumn, IndexOption, IndexType, NullsDistinctOption, ReferentialAction, TableConstraint,
};
use kanjo_types::relation::{
    CONSTRAINTS_MAX, ColumnType, Constraint, Definition, ForeignKeyTarget, KEY_COLUMNS_MAX,
    LedgerTable, OnDelete, RelationRecord,
};
use kanjo_types::{RelationId, codec};

type Result<T> = std::result::Result<T, SqlError>;

/// A table definition under construction.
pub(super) struct TableBuilder<'a> {
    pub names: &'a dyn NameResolver,
    pub schema: String,
    pub name: String,
    /// The relation id; `None` for a table that is being created.
    pub number: Option<RelationId>,
    pub definition: Definition,
    pub indexes: Vec<String>,
}

impl<'a> TableBuilder<'a> {
    pub(super) fn from_record(
        record: &RelationRecord,
        names: &'a dyn NameResolver,
    ) -> Result<Self> {
        let relation = Relation { record: record.clone(), hash: kanjo_types::Hash::default() };
        let definition = names::table(&relation)?.clone();
        Ok(Self {
            names,
            schema: record.schema.clone(),
            name: record.name.clone(),
            number: Some(record.number),
            definition,
            indexes: record.indexes.iter().map(|index| index.name.clone()).collect(),
        })
    }

    fn has_constraint(&self, name: &str) -> bool {
        self.definition.constraint(name).is_some() || names::primary_name(&self.name) == name
    }

    fn has_name(&self, name: &str) -> bool {
        self.has_constraint(name) || self.indexes.iter().any(|index| index == name)
    }

    /// Joins column names with `_`, for generated constraint names.
    fn joined_names(&self, columns: &[u16]) -> String {
        let names = columns.iter().filter_map(|at| self.definition.columns.get(usize::from(*at)));
        names.map(|column| &*column.name).collect::<Vec<&str>>().join("_")
    }

    /// Validates or generates the name of a constraint that has no index.
    fn constraint_name(
        &self,
        name: Option<&Ident>,
        columns: Option<&str>,
        label: &str,
    ) -> Result<String> {
        let Some(name) = name else {
            return Ok(names::generate(&self.name, columns, label, |name| self.has_name(name)));
        };
        let name = names::new_name(name)?;
        if self.has_constraint(&name) {
            return Err(self.duplicate_constraint(&name));
        }
        Ok(name)
    }

    /// Validates or generates the name of an index or unique constraint, which must be unique in
    /// the schema.
    pub(super) fn index_name(
        &self,
        name: Option<&Ident>,
        columns: &[u16],
        label: &str,
    ) -> Result<String> {
        let in_schema =
            |name: &str| names::is_taken(&self.schema, name, self.names) || *name == self.name;
        let Some(name) = name else {
            let taken = |name: &str| self.has_name(name) || in_schema(name);
            return Ok(names::generate(
                &self.name,
                Some(&self.joined_names(columns)),
                label,
                taken,
            ));
        };
        let name = names::new_name(name)?;
        if self.definition.constraint(&name).is_some() {
            return Err(self.duplicate_constraint(&name));
        }
        if self.has_name(&name) || in_schema(&name) {
            return Err(names::already_exists(&name));
        }
        Ok(name)
    }

    fn duplicate_constraint(&self, name: &str) -> SqlError {
        let message =
            format!("constraint \"{name}\" for relation \"{}\" already exists", self.name);
        SqlError::new(state::DUPLICATE, message)
    }

    pub(super) fn column(&self, name: &Ident, place: &str) -> Result<u16> {
        let name = fold(name);
        let at = self.definition.columns.iter().position(|column| column.name == name);
        at.and_then(|at| u16::try_from(at).ok()).ok_or_else(|| {
            let message = format!("column \"{name}\" {place} does not exist");
            SqlError::new(code::NO_COLUMN, message)
        })
    }

    /// Resolves the column names of a key or index.
    pub(super) fn columns<'n>(
        &self,
        names: impl IntoIterator<Item = &'n Ident>,
        what: &str,
    ) -> Result<Vec<u16>> {
        let mut columns = Vec::new();
        for name in names {
            let column = self.column(name, &format!("named in {what}"))?;
            if columns.contains(&column) {
                let message = format!("column \"{}\" appears twice in {what}", fold(name));
                return Err(SqlError::new(state::DUPLICATE_COLUMN, message));
            }
            columns.push(column);
        }
        if columns.len() > KEY_COLUMNS_MAX {
            let message = format!("{what} can have at most {KEY_COLUMNS_MAX} columns");
            return Err(SqlError::new(state::TOO_MANY_COLUMNS, message));
        }
        Ok(columns)
    }

    /// Rejects `jsonb` key columns: two spellings of one JSON value would be different keys.
    pub(super) fn reject_json(&self, columns: &[u16], what: &str) -> Result<()> {
        let json = |at: &&u16| self.definition.type_of(**at) == Some(ColumnType::Jsonb);
        match columns.iter().find(json) {
            None => Ok(()),
            Some(at) => {
                let name = self.joined_names(&[*at]);
                let message = format!("column \"{name}\" of type jsonb cannot be in {what}");
                Err(SqlError::not_supported(message)
                    .hint("jsonb is stored as written, so equal values can have different text"))
            }
        }
    }

    /// Adds a constraint to the table.
    pub(super) fn push(&mut self, constraint: Constraint) -> Result<Constraint> {
        if self.definition.constraints.len() >= CONSTRAINTS_MAX {
            let message = format!("a table can have at most {CONSTRAINTS_MAX} constraints");
            return Err(SqlError::new(code::LIMIT_EXCEEDED, message));
        }
        self.definition.constraints.push(constraint.clone());
        Ok(constraint)
    }

    /// Validates the whole definition with the ledger's rules.
    pub(super) fn check(&self) -> Result<()> {
        self.definition.check().map_err(definition_error)?;
        let most = kanjo_types::relation::DEFINITION_BYTES_MAX;
        if codec::length(&self.definition) > most {
            let message = format!("a table definition must not exceed {most} bytes");
            return Err(SqlError::new(code::LIMIT_EXCEEDED, message));
        }
        Ok(())
    }

    pub(super) fn unique(
        &mut self,
        name: Option<&Ident>,
        columns: Vec<u16>,
        nulls_distinct: bool,
        label: &str,
    ) -> Result<Constraint> {
        self.reject_json(&columns, "a unique constraint")?;
        let name = self.index_name(name, &columns, label)?;
        self.push(Constraint::Unique { name, columns, nulls_distinct })
    }

    /// Adds a CHECK constraint. `column` is set if it is a column constraint.
    pub(super) fn check_constraint(
        &mut self,
        name: Option<&Ident>,
        expr: &Expr,
        column: Option<&str>,
    ) -> Result<Constraint> {
        let expression = compile_check(expr, &self.definition, &self.name)?;
        let only = match &referenced_columns(&expression)[..] {
            [only] => Some(self.joined_names(&[*only])),
            _ => None,
        };
        let name = self.constraint_name(name, column.or(only.as_deref()), "check")?;
        self.push(Constraint::Check { name, expression })
    }

    pub(super) fn foreign(
        &mut self,
        name: Option<&Ident>,
        columns: Vec<u16>,
        key: &ForeignKeyConstraint,
    ) -> Result<Constraint> {
        let on_delete = actions(key)?;
        if key.match_kind == Some(ConstraintReferenceMatchKind::Partial) {
            return Err(SqlError::not_supported("MATCH PARTIAL is not supported"));
        }
        if key.match_kind == Some(ConstraintReferenceMatchKind::Full) && columns.len() > 1 {
            return Err(SqlError::not_supported(
                "MATCH FULL is not supported with several columns",
            )
            .hint("add CHECK ((a IS NULL AND b IS NULL) OR (a IS NOT NULL AND b IS NOT NULL))"));
        }
        let joined = self.joined_names(&columns);
        let name = self.constraint_name(name, Some(&joined), "fkey")?;
        self.reject_json(&columns, "a foreign key")?;
        let (columns, target) = self.target(&name, columns, key)?;
        self.push(Constraint::Foreign { name, columns, target, on_delete })
    }

    /// Resolves a foreign key's target, and reorders its columns to match the referenced key.
    fn target(
        &self,
        constraint: &str,
        columns: Vec<u16>,
        key: &ForeignKeyConstraint,
    ) -> Result<(Vec<u16>, ForeignKeyTarget)> {
        let (schema, name) = names::split(&key.foreign_table)?;
        let itself = schema == self.schema && name == self.name;
        let found = if itself { None } else { self.names.find(&schema, &name) };
        if !itself && found.is_none() {
            let table = self.ledger_target(constraint, (&schema, &name), &columns, key)?;
            return Ok((columns, ForeignKeyTarget::Ledger(table)));
        }
        let target_definition = match &found {
            Some(relation) => names::table(relation)?,
            None => &self.definition,
        };
        let itself = self.number.unwrap_or(RelationId(0));
        let relation = found.as_ref().map_or(itself, |relation| relation.record.number);
        let to = referenced(&name, target_definition, &key.referred_columns)?;
        if to.len() != columns.len() {
            return Err(SqlError::new(
                state::INVALID_FOREIGN_KEY,
                "number of referencing and referenced columns for foreign key disagree",
            ));
        }
        let (columns, to) = match_key(target_definition, columns, to).ok_or_else(|| {
            let message = format!(
                "there is no unique constraint matching given keys for referenced table \"{name}\""
            );
            SqlError::new(state::INVALID_FOREIGN_KEY, message)
        })?;
        for (from, to) in columns.iter().zip(&to) {
            let types = (self.definition.type_of(*from), target_definition.type_of(*to));
            if let (Some(a), Some(b)) = types
                && !a.compares_with(b)
            {
                return Err(self.incompatible(constraint, *from, a, &type_text(b)));
            }
        }
        Ok((columns, ForeignKeyTarget::Rows { relation, columns: to }))
    }

    fn incompatible(&self, name: &str, column: u16, a: ColumnType, b: &str) -> SqlError {
        let message = format!("foreign key constraint \"{name}\" cannot be implemented");
        let (column, a) = (self.joined_names(&[column]), type_text(a));
        SqlError::new(code::TYPE_MISMATCH, message).hint(format!(
            "key column \"{column}\" and the referenced column are of incompatible types: \
                {a} and {b}"
        ))
    }

    /// Resolves a reference to a built-in ledger table. It must be one column that holds an id, or
    /// a token's number or symbol.
    fn ledger_target(
        &self,
        constraint: &str,
        (schema, name): (&str, &str),
        columns: &[u16],
        key: &ForeignKeyConstraint,
    ) -> Result<LedgerTable> {
        let Some(table) = names::ledger_table(schema, name) else {
            if !names::is_reserved(schema, name) {
                return Err(names::no_relation(schema, name));
            }
            let message = format!("table \"{name}\" cannot be referenced by a foreign key");
            let hint = match name {
                "transactions" | "transfers" | "receipts" => {
                    "transactions are not part of the ledger state; each row version \
                        already records the hash of the transaction that wrote it"
                }
                _ => {
                    "a foreign key can reference users, wallets, tokens, pending_payments, \
                    bundles, schedules, actions and claims"
                }
            };
            return Err(SqlError::not_supported(message).hint(hint));
        };
        let referenced: Vec<String> = key.referred_columns.iter().map(fold).collect();
        let tokens = table == LedgerTable::Tokens;
        let [column] = columns else {
            return Err(SqlError::new(
                state::INVALID_FOREIGN_KEY,
                "number of referencing and referenced columns for foreign key disagree",
            ));
        };
        let kind = self.definition.type_of(*column).unwrap_or(ColumnType::Jsonb);
        let is_text = matches!(kind, ColumnType::Text(_));
        let of = match referenced.first().map(String::as_str) {
            None if tokens => "integer, the token's number, or text, its symbol",
            Some("id") if tokens => "integer, the token's number",
            Some("symbol") if tokens => "text, the token's symbol",
            None | Some("id") => "text, the text form of an id",
            Some(other) => {
                let message = format!(
                    "there is no unique constraint matching given keys for referenced table \
                     \"{name}\""
                );
                return Err(SqlError::new(state::INVALID_FOREIGN_KEY, message)
                    .hint(format!("reference {name} (id) instead of \"{other}\"")));
            }
        };
        let fits = (of.starts_with("text") || referenced.is_empty()) && is_text
            || of.starts_with("integer") && kind.is_integer();
        if fits { Ok(table) } else { Err(self.incompatible(constraint, *column, kind, of)) }
    }

    /// Adds a table constraint other than the primary key.
    pub(super) fn table_constraint(&mut self, of: &TableConstraint) -> Result<Constraint> {
        match of {
            TableConstraint::Unique(unique) => {
                check_index_options(unique.index_type.as_ref(), &unique.index_options)?;
                check_enforced(unique.characteristics.as_ref(), unique.name.as_ref())?;
                let columns = self.columns(identifiers(&unique.columns)?, "unique constraint")?;
                let distinct = unique.nulls_distinct != NullsDistinctOption::NotDistinct;
                self.unique(unique.name.as_ref(), columns, distinct, "key")
            }
            TableConstraint::Check(check) if check.enforced == Some(false) => {
                Err(not_enforced(check.name.as_ref()))
            }
            TableConstraint::Check(check) => {
                self.check_constraint(check.name.as_ref(), &check.expr, None)
            }
            TableConstraint::ForeignKey(key) => {
                check_enforced(key.characteristics.as_ref(), key.name.as_ref())?;
                let columns = self.columns(&key.columns, "foreign key constraint")?;
                self.foreign(key.name.as_ref(), columns, key)
            }
            other => Err(SqlError::not_supported(format!("{other} is not supported"))),
        }
    }
}

/// Resolves the referenced columns of a foreign key, which default to the primary key.
fn referenced(table: &str, definition: &Definition, of: &[Ident]) -> Result<Vec<u16>> {
    if of.is_empty() {
        return Ok(definition.primary.clone());
    }
    let position = |name: &Ident| {
        let name = fold(name);
        let at = definition.columns.iter().position(|column| column.name == name);
        at.and_then(|at| u16::try_from(at).ok()).ok_or_else(|| {
            let message = format!(
                "column \"{name}\" of \"{table}\" referenced in foreign key constraint does not \
                 exist"
            );
            SqlError::new(code::NO_COLUMN, message)
        })
    };
    of.iter().map(position).collect()
}

/// Reorders both column lists to match the primary key or unique constraint that `to` names. Like
/// PostgreSQL, accepts the key's columns in any order.
fn match_key(of: &Definition, columns: Vec<u16>, to: Vec<u16>) -> Option<(Vec<u16>, Vec<u16>)> {
    let uniques = of.constraints.iter().filter_map(|constraint| match constraint {
        Constraint::Unique { columns, .. } => Some(columns),
        _ => None,
    });
    let mut keys: Vec<&Vec<u16>> = std::iter::once(&of.primary).chain(uniques).collect();
    // Prefer a key whose columns are in the given order.
    keys.sort_by_key(|key| **key != to);
    keys.into_iter().find_map(|key| {
        let place = |column: &u16| to.iter().position(|other| other == column);
        let positions: Option<Vec<usize>> = key.iter().map(place).collect();
        let positions = positions.filter(|positions| positions.len() == to.len())?;
        let pick = |of: &[u16]| positions.iter().filter_map(|at| of.get(*at).copied()).collect();
        Some((pick(&columns), pick(&to)))
    })
}

fn actions(key: &ForeignKeyConstraint) -> Result<OnDelete> {
    match key.on_update {
        None | Some(ReferentialAction::NoAction | ReferentialAction::Restrict) => {}
        Some(other) => {
            let message = format!("ON UPDATE {other} is not supported");
            return Err(SqlError::not_supported(message)
                .hint("changing a primary key deletes the row and inserts a new one"));
        }
    }
    match key.on_delete {
        None | Some(ReferentialAction::NoAction | ReferentialAction::Restrict) => {
            Ok(OnDelete::Restrict)
        }
        Some(ReferentialAction::Cascade) => Ok(OnDelete::Cascade),
        Some(ReferentialAction::SetNull) => Ok(OnDelete::SetNull),
        Some(other @ ReferentialAction::SetDefault) => {
            Err(SqlError::not_supported(format!("ON DELETE {other} is not supported"))
                .hint("use RESTRICT, CASCADE or SET NULL"))
        }
    }
}

fn not_enforced(name: Option<&Ident>) -> SqlError {
    let name = name.map(|name| format!(" \"{}\"", fold(name))).unwrap_or_default();
    SqlError::not_supported(format!("constraint{name}: NOT ENFORCED is not supported"))
}

/// Rejects NOT ENFORCED. DEFERRABLE and related options are accepted, since all constraints but the
/// primary key are checked at COMMIT.
pub(super) fn check_enforced(
    of: Option<&ConstraintCharacteristics>,
    name: Option<&Ident>,
) -> Result<()> {
    match of.and_then(|of| of.enforced) {
        Some(false) => Err(not_enforced(name)),
        _ => Ok(()),
    }
}

/// Returns the column names of a key or index, rejecting expressions and operator classes.
pub(super) fn identifiers(columns: &[IndexColumn]) -> Result<Vec<&Ident>> {
    let plain = |of: &'_ IndexColumn| -> Result<()> {
        match &of.operator_class {
            Some(class) => {
                Err(SqlError::not_supported(format!("operator class {class} is not supported")))
            }
            None => Ok(()),
        }
    };
    let mut found = Vec::with_capacity(columns.len());
    for of in columns {
        plain(of)?;
        match &of.column.expr {
            Expr::Identifier(name) => found.push(name),
            Expr::Collate { collation, .. } => {
                let message = format!("collation {collation} is not supported");
                return Err(SqlError::not_supported(message).hint("text is compared bytewise"));
            }
            expr => {
                let text = super::truncated(&expr.to_string());
                let message = format!("an index over an expression is not supported: {text}");
                return Err(SqlError::not_supported(message)
                    .hint("store the value in its own column and index that"));
            }
        }
    }
    Ok(found)
}

/// Rejects index methods other than btree, and all other index options.
pub(super) fn check_index_options(kind: Option<&IndexType>, options: &[IndexOption]) -> Result<()> {
    let kind = options
        .iter()
        .find_map(|option| match option {
            IndexOption::Using(kind) => Some(kind),
            _ => None,
        })
        .or(kind);
    match kind {
        None | Some(IndexType::BTree) => {}
        Some(other) => {
            let message = format!("index method {other} is not supported");
            return Err(SqlError::not_supported(message).hint("only btree is supported"));
        }
    }
    match options.iter().find(|option| !matches!(option, IndexOption::Using(_))) {
        None => Ok(()),
        Some(option) => Err(SqlError::not_supported(format!("{option} is not supported"))),
    }
}
