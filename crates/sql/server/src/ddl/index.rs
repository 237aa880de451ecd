//! `CREATE INDEX`. A unique index is also a constraint of the same name, which the ledger enforces.

use super::constraint::check_keyable;
use super::editor::Draft;
use super::expression::{BOOLEAN, check_immutable, stored_text};
use super::statement::{self, NewIndex};
use super::{CompiledIndex, Editor, check, names, state};
use crate::error::{Result, SqlError};
use crate::session::Severity;
use crate::values;
use kanjo_sql_engine::bound::{CallForm, ColumnId, Expr, ExprKind};
use kanjo_sql_engine::catalog::TableSchema;
use kanjo_sql_types::{Category, Type};
use kanjo_types::relation::{
    Constraint, Index, IndexKey, KEY_COLUMNS_MAX, Rule, UniqueKey, UniqueKind,
};

/// Checks that an access method can index a type, and returns the operator class unless it is the
/// default one.
fn operator_class(method: &str, ty: Type, given: Option<&str>) -> Result<Option<String>> {
    let is_indexable = match method {
        "btree" | "hash" => ty.has_ordering(),
        "brin" => {
            ty.has_ordering()
                && !ty.is_array
                && ty.enum_oid().is_none()
                && !matches!(ty, Type::BOOL | Type::JSONB)
        }
        "gin" => ty.is_array || ty == Type::JSONB,
        _ => {
            return Err(SqlError::not_supported(format!(
                "the index method {method} is not supported"
            )));
        }
    };
    let default = if ty == Type::VARCHAR { Type::TEXT } else { ty }.name();
    match given {
        None if is_indexable => Ok(None),
        None => Err(SqlError::new(
            state::NO_OBJECT,
            format!("data type {ty} has no default operator class for access method \"{method}\""),
        )),
        Some(class) if is_indexable && class.strip_suffix("_ops") == Some(default) => Ok(None),
        Some(class @ ("text_pattern_ops" | "varchar_pattern_ops" | "bpchar_pattern_ops"))
            if is_indexable && ty.category() == Category::String =>
        {
            Ok(Some(class.to_owned()))
        }
        Some(class @ "jsonb_path_ops") if method == "gin" && ty == Type::JSONB => {
            Ok(Some(class.to_owned()))
        }
        Some(class) => Err(SqlError::not_supported(format!(
            "the operator class {class} is not supported for {ty}"
        ))),
    }
}

/// Returns what a key contributes to the generated name of its index.
fn key_name<'a>(expr: &Expr, table: &'a TableSchema) -> &'a str {
    match &expr.kind {
        ExprKind::Column(ColumnId(at)) => {
            table.columns.get(*at).map_or("expr", |column| &column.name)
        }
        ExprKind::Call { function, form: CallForm::Function, .. } => function.name,
        ExprKind::Cast { operand, .. } => key_name(operand, table),
        ExprKind::Coalesce(_) => "coalesce",
        _ => "expr",
    }
}

impl Editor {
    pub(super) fn create_index(&mut self, new: &NewIndex) -> Result<()> {
        let number = self.find_own(&new.table)?.record.number;
        self.update_labels(number)?;
        let draft = self.draft(number)?;
        let (table, method) = (self.schema_of(&draft), new.method.as_deref().unwrap_or("btree"));
        if new.keys.len() + new.included.len() > KEY_COLUMNS_MAX {
            return Err(SqlError::new(
                state::TOO_MANY_COLUMNS,
                format!("cannot use more than {KEY_COLUMNS_MAX} columns in an index"),
            ));
        }
        let is_ordered = new.keys.iter().any(|key| key.is_descending || key.nulls_first);
        if new.method.is_some() && (new.unique.is_some() || is_ordered || !new.included.is_empty())
        {
            return Err(SqlError::not_supported(format!(
                "access method \"{method}\" does not support UNIQUE, ordering or INCLUDE"
            )));
        }
        let keys = new.keys.iter().map(|key| self.index_key(key, method, &table));
        let (keys, mut parts): (Vec<_>, Vec<_>) = keys.collect::<Result<_>>()?;
        let predicate = new.predicate.as_ref().map(|syntax| {
            let expr = self.bind(syntax, Some(&table), BOOLEAN)?;
            check_immutable(&expr, "the index predicate").and_then(|()| stored_text(&expr, &table))
        });
        let index = Index {
            keys,
            included: new
                .included
                .iter()
                .map(|name| draft.position(name))
                .collect::<Result<_>>()?,
            method: new.method.clone(),
            predicate: predicate.transpose()?,
            ..Index::default()
        };
        parts.extend(new.included.iter().map(String::as_str));
        let name = match &new.name {
            Some(name) if self.is_taken(&table.schema, name) => {
                return self.fail_unless(new.if_not_exists, names::already_exists(name));
            }
            Some(name) => name.clone(),
            None => self.index_name(&draft, &parts),
        };
        let index = Index { name, ..index };
        if new.unique.is_none() && !index.is_plain() {
            self.warn_unless_searchable(&draft, &index, &table);
        }
        self.add_index(draft, index, new.unique)
    }

    fn warn_unless_searchable(&self, draft: &Draft, index: &Index, table: &TableSchema) {
        let enums = self.enums_of(&draft.definition);
        if !CompiledIndex::new(index, &draft.definition, table, &enums, &self.context).is_complete {
            let message = format!("searches cannot use all of the index \"{}\"", index.name);
            let hint = "Its predicate and expressions must be allowed in a CHECK constraint, and \
                each expression must be an integer, text, boolean, uuid, date or timestamp. \
                Otherwise, store the value in a generated column, and index that.";
            let warning = SqlError::new("01000", message).hint(hint);
            self.context.session.notify(Severity::Warning, warning);
        }
    }

    /// Generates the name of an index. Parts that repeat are numbered.
    pub(super) fn index_name(&self, draft: &Draft, parts: &[&str]) -> String {
        let number = |(at, part): (usize, &&str)| match parts
            .iter()
            .take(at)
            .filter(|other| *other == part)
            .count()
        {
            0 => (*part).to_owned(),
            earlier => format!("{part}{earlier}"),
        };
        let joined = parts.iter().enumerate().map(number).collect::<Vec<_>>().join("_");
        names::generate(draft.name(), &[&joined], "idx", |name| {
            self.is_taken(&draft.relation.record.schema, name)
        })
    }

    fn index_key<'a>(
        &self,
        key: &statement::IndexKey,
        method: &str,
        table: &'a TableSchema,
    ) -> Result<(IndexKey, &'a str)> {
        let expr = self.bind(&key.value, Some(table), None)?;
        check_immutable(&expr, "the index expression")?;
        let column = if let ExprKind::Column(ColumnId(at)) = expr.kind {
            u16::try_from(at).ok()
        } else {
            None
        };
        let stored = IndexKey {
            column,
            expression: column.is_none().then(|| stored_text(&expr, table)).transpose()?,
            descending: key.is_descending,
            nulls_first: key.nulls_first,
            operator_class: operator_class(method, expr.ty, key.operator_class.as_deref())?,
        };
        Ok((stored, key_name(&expr, table)))
    }

    /// Adds an index. For a unique one, `unique` tells whether NULLs are distinct.
    pub(super) fn add_index(
        &mut self,
        mut draft: Draft,
        index: Index,
        unique: Option<bool>,
    ) -> Result<()> {
        draft.definition.indexes.push(index.clone());
        let Some(nulls_distinct) = unique else { return self.save(draft).map(drop) };
        draft.check_constraint_free(&index.name)?;
        let key = UniqueKey { nulls_equal: !nulls_distinct, ..self.unique_key(&draft, &index)? };
        self.push_constraint(draft, Constraint::new(index.name, Rule::Unique(key)))
    }

    /// Compiles the key of a unique index.
    pub(super) fn unique_key(&self, draft: &Draft, index: &Index) -> Result<UniqueKey> {
        let (table, env) = (self.schema_of(draft), self.context.as_ref());
        let mut key = UniqueKey::new(UniqueKind::Index, Vec::new());
        for part in &index.keys {
            if let Some(position) = part.column.filter(|position| !key.columns.contains(position)) {
                check_keyable(draft.column(position)?)?;
                key.columns.push(position);
            } else if let Some(text) = &part.expression {
                let expr = self.bind_text(text, &table, None)?;
                check_keyable(&values::new_column(text, expr.ty, expr.modifier)?)?;
                key.computed.push(check::compile(&expr, env)?);
            }
        }
        let filter = index
            .predicate
            .as_ref()
            .map(|text| check::compile(&self.bind_text(text, &table, BOOLEAN)?, env));
        Ok(UniqueKey { filter: filter.transpose()?, ..key })
    }

    /// Returns whether an index involves a column.
    pub(super) fn index_reads(
        &self,
        index: &Index,
        table: &TableSchema,
        column: u16,
    ) -> Result<bool> {
        let mut texts =
            index.keys.iter().filter_map(|key| key.expression.as_ref()).chain(&index.predicate);
        let is_named = index.included.contains(&column)
            || index.keys.iter().any(|key| key.column == Some(column));
        texts.try_fold(is_named, |reads, text| Ok(reads || self.reads_column(text, table, column)?))
    }
}
