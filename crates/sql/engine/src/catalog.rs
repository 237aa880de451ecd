//! The interface between the engine and the server: names, tables and changes.
//!
//! A [`Table`] is a definition. Its rows come from the snapshot of the [`Environment`] in which a
//! plan is executed.

use crate::bound::Expr;
use crate::suffix::Suffix;
use kanjo_sql_types::function::Function;
use kanjo_sql_types::{Datum, Environment, Modifier, Result, Type};
use std::ops::Bound;
use std::sync::Arc;

/// The values of a row, by column position.
pub type Row = Vec<Datum>;

/// A name, with its case already folded.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct QualifiedName {
    /// The schema, or `None` to use the search path.
    pub schema: Option<String>,
    /// The name in the schema.
    pub name: String,
}

/// Resolves names, for one user and search path.
pub trait Catalog: Send + Sync {
    /// Returns a table or view, as of a block height (`bigint`) or time (`timestamptz`) if given.
    ///
    /// # Errors
    /// 42P01 if there is none.
    fn relation(
        &self,
        name: &QualifiedName,
        as_of: Option<&Datum>,
        env: &dyn Environment,
    ) -> Result<Relation>;

    /// Returns a user-defined type, if there is one of this name.
    ///
    /// # Errors
    /// Fails if the catalog cannot be read.
    fn user_type(&self, _name: &QualifiedName, _env: &dyn Environment) -> Result<Option<Type>> {
        Ok(None)
    }

    /// Returns the overloads that the server adds to the built-in functions.
    fn functions(&self, name: &QualifiedName) -> &'static [Function];
}

/// What a name in `FROM` refers to.
#[derive(Clone)]
pub enum Relation {
    /// A table, or anything else that can be scanned.
    Table(Arc<dyn Table>),
    /// A view that the user may read.
    View(View),
}

/// A view.
#[derive(Clone)]
pub struct View {
    /// The OID.
    pub oid: u32,
    /// The text of its query.
    pub query: String,
    /// The names of its columns, or none to take those of the query.
    pub columns: Vec<String>,
    /// Whether it may hide rows from the user, who does not own it.
    pub is_barrier: bool,
    /// The catalog in which the query is bound, which has the owner's privileges.
    pub catalog: Arc<dyn Catalog>,
}

/// The columns and indexes of a table.
#[derive(Clone, Debug, Default)]
pub struct TableSchema {
    /// The OID, which identifies the table.
    pub oid: u32,
    /// The SQL schema.
    pub schema: String,
    /// The table name.
    pub name: String,
    /// The columns, in the order of a [`Row`].
    pub columns: Vec<Column>,
    /// The columns that `*` and an `INSERT` without a column list stand for, in order. Others, such
    /// as dropped columns, cannot be named, except for those in `system_columns`.
    pub visible: Vec<usize>,
    /// The columns that have no attribute number, such as a row id, in ascending order.
    pub unnumbered: Vec<usize>,
    /// Columns that can be named but are not part of `*`, such as `tableoid`.
    pub system_columns: Vec<usize>,
    /// The columns that identify a stored row, if the table is writable.
    pub row_key: Vec<usize>,
    /// The indexes, including those of the primary key and of unique constraints.
    pub indexes: Vec<Index>,
    /// The definitions of the partial indexes and of those on expressions, which list no columns.
    pub computed_keys: Vec<ComputedKey>,
    /// Whether the indexes that serve ranges also serve `IS NULL`.
    pub finds_nulls: bool,
    /// If the table is a *log*, the columns by which its rows are stored in order. A scan of a log
    /// can keep or reverse that order whichever indexes it uses, and can use several at once. Each
    /// index has one column. The first is on the first of these, and any other that serves ranges
    /// is on a column that never decreases with that one.
    pub log_order: Vec<usize>,
    /// The columns that are costly to read.
    pub deferred: Vec<DeferredColumn>,
}

/// A column that no scan is asked for. It is fetched as late as possible, for the rows that remain
/// after filters, joins and limits.
#[derive(Clone, Debug)]
pub struct DeferredColumn {
    /// The position of the column.
    pub column: usize,
    /// The strict function that fetches it, whose name is [`DeferredColumn::FUNCTION`]. It gets the
    /// table's OID, the position of the column, and the values of the `locator`.
    pub function: &'static Function,
    /// The columns that identify the row's version.
    pub locator: Vec<usize>,
}

impl DeferredColumn {
    /// The name by which the planner recognises such a function.
    pub const FUNCTION: &str = "deferred column";
}

impl TableSchema {
    /// Returns the columns by which a row is locked: the row key, or else the primary key.
    #[must_use]
    pub fn lock_key(&self) -> &[usize] {
        let primary = self.indexes.iter().find(|index| index.is_primary && self.row_key.is_empty());
        primary.map_or(&self.row_key, |index| &index.columns)
    }
}

/// The definition of an [`Index`] as SQL text, by which `ON CONFLICT` finds it.
#[derive(Clone, Debug)]
pub struct ComputedKey {
    /// The name of the index.
    pub name: String,
    /// The columns and expressions.
    pub parts: Vec<String>,
    /// The condition of a partial index.
    pub predicate: Option<String>,
}

/// What a partial [`Index`], or one on expressions, contains. `ColumnId(i)` is the table's column
/// `i`.
#[derive(Clone)]
pub struct ComputedIndex {
    /// The values by which the rows are found, as a [`KeyRange`] lists them.
    pub keys: Vec<Expr>,
    /// The condition that rows must meet to be found.
    pub predicate: Option<Expr>,
    /// Whether no two of those rows have equal keys, NULLs aside.
    pub is_unique: bool,
    /// Whether a scan can return the rows in the order of the keys, or in reverse.
    pub is_ordered: bool,
}

/// A column of a table.
#[derive(Clone, Debug)]
pub struct Column {
    /// The column name.
    pub name: String,
    /// The type.
    pub ty: Type,
    /// The type modifier.
    pub modifier: Modifier,
    /// Whether the column is `NOT NULL`.
    pub not_null: bool,
    /// How a value is produced when a statement gives none.
    pub default: ColumnDefault,
    /// What its name says of its values, if it is a built-in column.
    pub suffix: Option<Suffix>,
}

/// The source of a column's value when a statement gives none. Expressions are SQL text.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum ColumnDefault {
    /// NULL.
    #[default]
    Null,
    /// `DEFAULT`, or `GENERATED BY DEFAULT AS IDENTITY` as a call of `nextval`.
    Expression(String),
    /// `GENERATED ALWAYS AS IDENTITY`, as a call of `nextval`.
    AlwaysIdentity(String),
    /// `GENERATED ALWAYS AS (…) STORED`, over the other columns.
    Generated(String),
}

/// An index through which rows can be found.
#[derive(Clone, Debug)]
pub struct Index {
    /// The name of the index and of its constraint.
    pub name: String,
    /// The indexed columns.
    pub columns: Vec<usize>,
    /// Whether it is the primary key.
    pub is_primary: bool,
    /// Whether no two rows have equal values, NULLs aside.
    pub is_unique: bool,
    /// Whether it belongs to a constraint, which `ON CONFLICT ON CONSTRAINT` can name.
    pub is_constraint: bool,
    /// Whether it serves ranges, and prefixes of its columns. Otherwise it needs the whole key.
    pub has_ranges: bool,
    /// Whether a scan returns rows in the order of the columns (ascending, NULLs last), or in
    /// reverse on request. In a log, whether it is an inverted index, which one `OR` can combine
    /// with others of its kind.
    pub is_ordered: bool,
}

/// The rows whose first index columns equal `prefix`, and whose next one is within the bounds. Each
/// value is the kind of [`Datum`] that its column holds, but may not fit the column. NULL occurs
/// only in the prefix, and only if the table [finds it](TableSchema::finds_nulls).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyRange {
    /// The values of the first columns.
    pub prefix: Vec<Datum>,
    /// The lower bound of the next column.
    pub lower: Bound<Datum>,
    /// The upper bound of the next column.
    pub upper: Bound<Datum>,
}

/// A scan through an index.
#[derive(Clone, Debug)]
pub struct IndexScan {
    /// The position in [`TableSchema::indexes`].
    pub index: usize,
    /// Disjoint ranges, in ascending order.
    pub ranges: Vec<KeyRange>,
    /// Whether the order of an ordered index is needed.
    pub is_ordered: bool,
    /// Whether an ordered index is read in descending order.
    pub is_reversed: bool,
    /// In a log, whose `index` is always the first, the conditions that its other indexes serve. A
    /// row is needed only if one scan of each condition contains it.
    pub conditions: Vec<Vec<IndexScan>>,
}

/// What a scan must return.
#[derive(Clone, Debug)]
pub struct ScanRequest<'a> {
    /// For each column, whether it is read. The others may be left NULL.
    pub columns: &'a [bool],
    /// The index and ranges, or `None` for all rows. The scan may return further rows, each once,
    /// because the engine applies the conditions again.
    pub index: Option<IndexScan>,
}

/// A scan in progress.
pub trait Cursor: Send {
    /// Returns the next row, with one value for each column.
    ///
    /// # Errors
    /// Fails if the rows cannot be read, or on an interrupt.
    fn next_row(&mut self, env: &dyn Environment) -> Result<Option<Row>>;
}

/// A privilege on a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the variants are SQL's privileges")]
pub enum Privilege {
    Select,
    Insert,
    Update,
    Delete,
}

/// The mode of a row lock (section 13.3.2), weakest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[allow(missing_docs, reason = "the variants are SQL's keywords")]
pub enum LockStrength {
    KeyShare,
    Share,
    NoKeyUpdate,
    Update,
}

/// What a statement does about a row that another transaction has locked. If several clauses apply,
/// the greatest value counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[allow(missing_docs, reason = "the variants are SQL's keywords")]
pub enum LockWait {
    Wait,
    SkipLocked,
    Nowait,
}

/// A request for a row lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RowLock {
    /// The mode.
    pub strength: LockStrength,
    /// What happens if the lock is taken.
    pub wait: LockWait,
}

/// The reason why a statement searches a table for rows that it will lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RowSearch {
    /// It is the target of `UPDATE`, `DELETE` or `MERGE`.
    Change,
    /// A clause such as `FOR UPDATE` applies to it.
    Lock(LockWait),
}

/// A table.
pub trait Table: Send + Sync {
    /// Returns its columns and indexes.
    fn schema(&self) -> &TableSchema;

    /// Checks a privilege of the user for whom the table was resolved. The binder calls it.
    ///
    /// # Errors
    /// 42501.
    fn check_privilege(&self, privilege: Privilege) -> Result<()>;

    /// Estimates the number of rows, for the join order.
    fn estimate_rows(&self, env: &dyn Environment) -> u64;

    /// Returns whether the statement has spent as much on a log's indexes as one scan would cost.
    fn is_scan_cheaper(&self, _env: &dyn Environment) -> bool {
        false
    }

    /// Describes the index at a position of [`TableSchema::indexes`] that lists no columns, if a
    /// scan can use it.
    fn computed_index(&self, _position: usize, _env: &dyn Environment) -> Option<ComputedIndex> {
        None
    }

    /// Starts a scan. It sees the rows as of the start of the statement.
    ///
    /// # Errors
    /// Fails if the rows cannot be read.
    fn scan(&self, request: ScanRequest<'_>, env: &dyn Environment) -> Result<Box<dyn Cursor>>;

    /// Returns the table to scan for a search, if that is not this one. The binder calls it.
    ///
    /// # Errors
    /// Fails if the user may not lock the rows.
    fn for_search(
        &self,
        search: RowSearch,
        _env: &dyn Environment,
    ) -> Result<Option<Arc<dyn Table>>> {
        match search {
            RowSearch::Change => Ok(None),
            RowSearch::Lock(_) => self.check_privilege(Privilege::Update).map(|()| None),
        }
    }

    /// Locks the row with these values of [`TableSchema::lock_key`] until the transaction ends.
    /// Returns false if the row is to be skipped. If it has changed since the statement's snapshot,
    /// the server must run the statement again.
    ///
    /// # Errors
    /// Fails if the lock is not granted.
    fn lock_row(&self, _key: &[Datum], _lock: RowLock, _env: &dyn Environment) -> Result<bool> {
        let message = format!("the rows of \"{}\" cannot be locked", self.schema().name);
        Err(kanjo_sql_types::SqlError::not_supported(message))
    }

    /// Starts the changes of one `INSERT`, `UPDATE` or `DELETE`.
    ///
    /// # Errors
    /// Fails if the table or the transaction is read-only.
    fn writer(&self, _env: &dyn Environment) -> Result<Box<dyn TableWriter>> {
        let message = format!("table \"{}\" is read-only", self.schema().name);
        Err(kanjo_sql_types::SqlError::new(kanjo_sql_types::code::NOT_PERMITTED, message))
    }
}

/// Applies one statement's changes to a table. Rows are complete, and their visible columns have
/// the declared types and modifiers. The writer fills hidden columns and checks constraints.
pub trait TableWriter: Send {
    /// Inserts a row, and returns it as it is stored.
    ///
    /// # Errors
    /// Fails if the row violates a constraint.
    fn insert(&mut self, row: Row, env: &dyn Environment) -> Result<Row>;

    /// Replaces a row that a scan or `conflict` returned, and returns it as it is stored. Returns
    /// `None`, and does nothing, if this statement has already written the row.
    ///
    /// # Errors
    /// Fails if the new row violates a constraint.
    fn update(&mut self, old: &[Datum], new: Row, env: &dyn Environment) -> Result<Option<Row>>;

    /// Deletes a row. Returns false, and does nothing, if this statement has already written it.
    ///
    /// # Errors
    /// Fails if the transaction is too large.
    fn delete(&mut self, old: &[Datum], env: &dyn Environment) -> Result<bool>;

    /// Finds the row with which a new one conflicts in one of the given unique indexes, including
    /// rows that this statement has written. Like an insertion, it first checks `NOT NULL` and
    /// `CHECK`.
    ///
    /// # Errors
    /// Fails if the new row violates one of those.
    fn conflict(
        &mut self,
        row: &[Datum],
        indexes: &[usize],
        env: &dyn Environment,
    ) -> Result<Option<Conflict>>;

    /// Ends the statement: performs referential actions and checks foreign keys. It is called when
    /// all writers of the statement have made their changes.
    ///
    /// # Errors
    /// Fails if a constraint is violated.
    fn finish(self: Box<Self>, env: &dyn Environment) -> Result<()>;
}

/// The existing row of an `ON CONFLICT`.
#[derive(Clone, Debug)]
pub struct Conflict {
    /// The row.
    pub row: Row,
    /// Whether this statement wrote it, in which case `DO UPDATE` fails with 21000.
    pub is_own: bool,
}
