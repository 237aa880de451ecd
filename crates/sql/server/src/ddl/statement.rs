//! The syntax trees of DDL statements. Names are folded, but not resolved.

use crate::session::transaction::OnCommit;
use kanjo_sql_engine::catalog::QualifiedName;
use kanjo_sql_engine::syntax::ast::{Expr, Statement, TypeName};
use kanjo_sql_types::Type;
use kanjo_types::relation::{Deferral, ReferentialAction};

/// A DDL statement.
#[derive(Clone, Debug)]
pub(crate) struct Ddl {
    /// The command tag.
    pub(super) tag: String,
    pub(super) command: Command,
}

#[derive(Clone, Debug)]
pub(super) enum Command {
    /// Creates a relation, or is skipped if `if_not_exists` is set and the name is taken.
    Create {
        name: QualifiedName,
        if_not_exists: bool,
        relation: NewRelation,
    },
    CreateIndex(NewIndex),
    CreateSchema(NewSchema),
    /// Creates, drops or describes an extension whose functions are built in, which changes
    /// nothing.
    Extension,
    Alter {
        kind: ObjectKind,
        name: QualifiedName,
        if_exists: bool,
        actions: Vec<Action>,
    },
    Drop {
        kind: ObjectKind,
        names: Vec<QualifiedName>,
        if_exists: bool,
        cascade: bool,
    },
    Comment {
        kind: ObjectKind,
        name: QualifiedName,
        part: Part,
        text: Option<String>,
    },
    Grant(Grant),
    Truncate {
        names: Vec<QualifiedName>,
        restarts: bool,
        cascade: bool,
    },
    /// No names stand for `ALL`.
    SetConstraints {
        names: Vec<QualifiedName>,
        is_deferred: bool,
    },
}

/// The kind of object that a statement names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ObjectKind {
    Table,
    View,
    Sequence,
    Index,
    Schema,
    Database,
    Type,
    /// A kind of which no object exists, such as `domain`.
    Absent(&'static str),
}

impl ObjectKind {
    /// Returns the word for messages.
    pub(super) fn label(self) -> &'static str {
        match self {
            Self::Table => "table",
            Self::View => "view",
            Self::Sequence => "sequence",
            Self::Index => "index",
            Self::Schema => "schema",
            Self::Database => "database",
            Self::Type => "type",
            Self::Absent(label) => label,
        }
    }
}

/// The part of an object that a comment is about.
#[derive(Clone, Debug)]
pub(super) enum Part {
    Whole,
    Column(String),
    Constraint(String),
}

#[derive(Clone, Debug)]
pub(super) enum NewRelation {
    Table(Vec<Element>, Option<OnCommit>),
    TableAs {
        columns: Vec<String>,
        query: Box<Statement>,
        with_data: bool,
        on_commit: Option<OnCommit>,
    },
    View(NewView),
    /// An enum type, with its labels.
    Enum(Vec<String>),
    Sequence(SequenceOptions),
}

#[derive(Clone, Debug)]
pub(super) struct NewView {
    pub columns: Vec<String>,
    /// The source text of the query.
    pub query: String,
    pub or_replace: bool,
}

/// A schema, or a database, which is the schema of that name.
#[derive(Clone, Debug)]
pub(super) struct NewSchema {
    pub name: String,
    pub if_not_exists: bool,
    pub owner: Option<RoleName>,
    pub is_database: bool,
}

/// An item between the parentheses of `CREATE TABLE`.
#[derive(Clone, Debug)]
pub(super) enum Element {
    Column(NewColumn),
    Constraint(NewConstraint),
    /// `LIKE`, with the options that are included, such as `"defaults"`.
    Like(QualifiedName, Vec<&'static str>),
}

#[derive(Clone, Debug)]
pub(super) struct NewColumn {
    pub name: String,
    pub ty: TypeName,
    pub not_null: bool,
    pub source: Option<ValueSource>,
    /// Its constraints, in the form of table constraints.
    pub constraints: Vec<NewConstraint>,
}

/// How a column gets a value when a statement gives none.
#[derive(Clone, Debug)]
pub(super) enum ValueSource {
    Default(Expr),
    Serial,
    Identity(Identity, SequenceOptions),
    Generated(Expr),
}

/// Whether an identity column accepts values from statements.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Identity {
    Always,
    ByDefault,
}

#[derive(Clone, Debug)]
pub(super) struct NewConstraint {
    pub name: Option<String>,
    pub rule: Rule,
    pub deferral: Deferral,
    /// `NOT VALID`.
    pub is_unchecked: bool,
}

#[derive(Clone, Debug)]
pub(super) enum Rule {
    Primary(Vec<String>),
    Unique { columns: Vec<String>, nulls_distinct: bool },
    Check(Expr),
    Foreign(NewForeignKey),
}

#[derive(Clone, Debug)]
pub(super) struct NewForeignKey {
    pub columns: Vec<String>,
    pub table: QualifiedName,
    /// The referenced columns, or none for the primary key.
    pub referenced: Vec<String>,
    pub on_delete: ReferentialAction,
    pub on_update: ReferentialAction,
}

#[derive(Clone, Debug)]
pub(super) struct NewIndex {
    pub name: Option<String>,
    pub if_not_exists: bool,
    pub is_concurrent: bool,
    pub table: QualifiedName,
    /// For a unique index, whether NULLs are distinct.
    pub unique: Option<bool>,
    /// The access method, unless it is `btree`.
    pub method: Option<String>,
    pub keys: Vec<IndexKey>,
    pub included: Vec<String>,
    pub predicate: Option<Expr>,
}

#[derive(Clone, Debug)]
pub(super) struct IndexKey {
    pub value: Expr,
    pub operator_class: Option<String>,
    pub is_descending: bool,
    pub nulls_first: bool,
}

/// The options of a sequence. An inner `None` stands for `NO MINVALUE`, `OWNED BY NONE` and so on.
#[derive(Clone, Debug, Default)]
pub(super) struct SequenceOptions {
    pub name: Option<QualifiedName>,
    pub ty: Option<Type>,
    pub increment: Option<i64>,
    pub min: Option<Option<i64>>,
    pub max: Option<Option<i64>>,
    pub start: Option<i64>,
    pub restart: Option<Option<i64>>,
    pub cache: Option<i64>,
    pub cycles: Option<bool>,
    pub owned_by: Option<Option<(QualifiedName, String)>>,
}

/// One action of `ALTER`.
#[derive(Clone, Debug)]
pub(super) enum Action {
    AddColumn { column: NewColumn, if_not_exists: bool },
    DropColumn { name: String, if_exists: bool, cascade: bool },
    AlterColumn(String, ColumnAction),
    AddConstraint(NewConstraint),
    DropConstraint { name: String, if_exists: bool, cascade: bool },
    AlterConstraint(String, Deferral),
    ValidateConstraint(String),
    RenameColumn { from: String, to: String },
    RenameConstraint { from: String, to: String },
    Rename(String),
    SetSchema(String),
    SetOwner(RoleName),
    Sequence(SequenceOptions),
    Label(LabelChange),
}

/// `ADD VALUE` or `RENAME VALUE`.
#[derive(Clone, Debug)]
pub(super) enum LabelChange {
    /// The neighbour comes with whether the new label is after it.
    Add {
        label: String,
        if_not_exists: bool,
        neighbour: Option<(String, bool)>,
    },
    Rename {
        from: String,
        to: String,
    },
}

#[derive(Clone, Debug)]
pub(super) enum ColumnAction {
    SetType(TypeName, Option<Expr>),
    SetDefault(Option<Expr>),
    SetNotNull(bool),
    AddIdentity(Identity, SequenceOptions),
    SetIdentity(Option<Identity>, SequenceOptions),
    DropIdentity { if_exists: bool },
    DropExpression { if_exists: bool },
}

#[derive(Clone, Debug)]
pub(super) enum RoleName {
    Current,
    Public,
    Named(String),
}

/// `GRANT` or `REVOKE`.
#[derive(Clone, Debug)]
pub(super) struct Grant {
    pub is_revoke: bool,
    /// The privileges in lower case, or none for `ALL`.
    pub privileges: Vec<String>,
    /// `Table`, `Sequence` or `Schema`.
    pub kind: ObjectKind,
    /// Whether `names` are schemas, whose tables or sequences are meant.
    pub is_all_in_schema: bool,
    pub names: Vec<QualifiedName>,
    pub roles: Vec<RoleName>,
}
