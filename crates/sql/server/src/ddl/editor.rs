//! The state of a DDL statement, and the only functions through which it changes relations.

use super::temporary::check_references;
use super::{Place, state};
use crate::dml::Store;
use crate::error::{Result, SqlError, code};
use crate::query::StatementContext;
use crate::query::catalog::{Catalog, NO_USER, Relation, TEMPORARY};
use crate::values;
use kanjo_sql_engine::catalog::TableSchema;
use kanjo_sql_types::Environment as _;
use kanjo_types::relation::{
    ACL_SCHEMA, COLUMNS_MAX, Column, Definition, RelationKind, RelationRecord, check_relation_name,
};
use kanjo_types::{RelationId, UserId};
use std::sync::Arc;

/// Executes one DDL statement. The other modules add a method for each command.
pub(super) struct Editor {
    /// The context of the current step.
    pub context: Arc<StatementContext>,
    /// The catalog of the current step.
    pub catalog: Arc<Catalog>,
    /// The schemas in which unqualified names are searched.
    pub search_path: Arc<[String]>,
    /// [`NO_USER`] if the role has none. It can then change only temporary relations.
    pub user: UserId,
}

/// A table with a definition that is being changed.
pub(super) struct Draft {
    pub relation: Arc<Relation>,
    pub definition: Definition,
}

impl Draft {
    pub(super) fn of(relation: &Arc<Relation>) -> Result<Self> {
        Ok(Self { definition: relation.table()?.clone(), relation: Arc::clone(relation) })
    }

    pub(super) fn number(&self) -> RelationId {
        self.relation.record.number
    }

    pub(super) fn name(&self) -> &str {
        &self.relation.record.name
    }

    /// Returns the position of a visible column.
    pub(super) fn position(&self, name: &str) -> Result<u16> {
        let found = self.definition.visible().find(|(_, column)| column.name == name);
        found.map(|(position, _)| position).ok_or_else(|| {
            SqlError::new(
                code::NO_COLUMN,
                format!("column \"{name}\" of relation \"{}\" does not exist", self.name()),
            )
        })
    }

    pub(super) fn column(&self, position: u16) -> Result<&Column> {
        self.definition.column(position).ok_or_else(no_column)
    }

    pub(super) fn column_mut(&mut self, position: u16) -> Result<&mut Column> {
        self.definition.columns.get_mut(usize::from(position)).ok_or_else(no_column)
    }

    /// Returns the relation with the changed definition.
    pub(super) fn to_relation(&self) -> Relation {
        let kind = RelationKind::Table(self.definition.clone());
        Relation {
            record: RelationRecord { kind, ..self.relation.record.clone() },
            hash: self.relation.hash,
        }
    }
}

fn no_column() -> SqlError {
    SqlError::new(code::NO_COLUMN, "the column does not exist")
}

impl Editor {
    /// Starts a statement.
    pub(super) fn new(context: &Arc<StatementContext>) -> Result<Self> {
        let (user, scope) = (context.user().unwrap_or(NO_USER), context.scope()?);
        let (catalog, search_path) = (Arc::clone(&scope.catalog), Arc::clone(&scope.search_path));
        Ok(Self { catalog, search_path, context: Arc::clone(context), user })
    }

    pub(super) fn store(&self) -> Result<Store<'_>> {
        Store::of(self.context.as_ref())
    }

    /// Reports an error that `IF EXISTS` or `IF NOT EXISTS` turns into a notice.
    pub(super) fn skip(&self, error: &SqlError) {
        self.context.notice(format!("{}, skipping", error.message));
    }

    /// Fails with `error`, or with `is_tolerated` reports it as a notice.
    pub(super) fn fail_unless(&self, is_tolerated: bool, error: SqlError) -> Result<()> {
        if !is_tolerated {
            return Err(error);
        }
        self.skip(&error);
        Ok(())
    }

    pub(super) fn check_owner(&self, relation: &Relation) -> Result<()> {
        let record = &relation.record;
        self.context.check_may_change(relation, "a change")?;
        // Only `GRANT` finds those of that schema, and it has checked for an operator.
        if record.owner == self.user || record.schema == ACL_SCHEMA {
            return Ok(());
        }
        let name = if record.kind == RelationKind::Schema { &record.schema } else { &record.name };
        Err(SqlError::new(
            code::NOT_PERMITTED,
            format!("must be owner of {} {name}", crate::enums::kind_label(record)),
        ))
    }

    /// Returns the current state of a relation.
    pub(super) fn relation(&self, number: RelationId) -> Result<Arc<Relation>> {
        let missing = || {
            SqlError::new(code::NO_TABLE, format!("relation number {} does not exist", number.0))
        };
        self.catalog.get(number).cloned().ok_or_else(missing)
    }

    pub(super) fn draft(&self, table: RelationId) -> Result<Draft> {
        Draft::of(&self.relation(table)?)
    }

    /// Describes a draft to the binder.
    pub(super) fn schema_of(&self, draft: &Draft) -> TableSchema {
        values::table_schema(&draft.to_relation(), &self.catalog)
    }

    fn next_step(&mut self) -> Result<()> {
        self.context.check_interrupt()?;
        self.context = self.context.next_step();
        self.catalog = Arc::clone(&self.context.scope()?.catalog);
        Ok(())
    }

    /// Creates a relation, whose name must be free.
    pub(super) fn create(
        &mut self,
        Place { schema, name }: Place<'_>,
        kind: &RelationKind,
    ) -> Result<Arc<Relation>> {
        if *kind != RelationKind::Schema {
            self.check_free(schema, name)?;
        }
        check_limits(kind)?;
        check_references(kind, schema == TEMPORARY)?;
        let created = match schema {
            TEMPORARY => self.create_temporary(name, kind)?,
            _ => {
                self.context.session.lock_name(schema, name)?;
                self.lock_types(kind)?;
                self.context.with_writes(|writes| {
                    writes.create(&self.catalog, self.user, schema, name, kind)
                })?
            }
        };
        self.next_step().map(|()| created)
    }

    /// Changes the record of one of the user's relations.
    pub(super) fn change(
        &mut self,
        number: RelationId,
        change: impl FnOnce(&mut RelationRecord),
    ) -> Result<Arc<Relation>> {
        let old = self.relation(number)?;
        let mut relation = Relation::clone(&old);
        self.check_owner(&relation)?;
        change(&mut relation.record);
        check_limits(&relation.record.kind)?;
        check_references(&relation.record.kind, relation.is_temporary())?;
        let session = &self.context.session;
        let changed = match relation.is_temporary() {
            true => session.change_temporary(|it| it.define(session.process_id, relation))?,
            false => {
                if relation.record.kind != old.record.kind {
                    self.lock_types(&relation.record.kind)?;
                }
                session.lock_definition(&old, &relation.record)?;
                self.context.with_writes(|writes| writes.define(relation))?
            }
        };
        self.next_step().map(|()| changed)
    }

    pub(super) fn save(&mut self, draft: Draft) -> Result<Arc<Relation>> {
        self.change(draft.number(), |record| record.kind = RelationKind::Table(draft.definition))
    }
}

pub(super) fn check_column_count(count: usize) -> Result<()> {
    let message = || format!("tables can have at most {COLUMNS_MAX} columns");
    if count > COLUMNS_MAX {
        Err(SqlError::new(state::TOO_MANY_COLUMNS, message()))
    } else {
        Ok(())
    }
}

/// Reports the ledger's limits on columns with PostgreSQL's codes.
fn check_limits(kind: &RelationKind) -> Result<()> {
    let RelationKind::Table(Definition { columns, .. }) = kind else { return Ok(()) };
    match columns.iter().all(|column| check_relation_name(&column.name).is_ok()) {
        true => check_column_count(columns.len()),
        false => Err(SqlError::not_supported("a control character in a name is not supported")),
    }
}
