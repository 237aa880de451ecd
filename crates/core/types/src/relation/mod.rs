//! Relations: user-defined tables, views, sequences and schemas, and their changes.
//! `docs/reference/sql-tables.md#user-defined-tables` specifies the rules.
//!
//! Fields described as SQL text, and all comments, are stored for SQL planners. The ledger does not
//! interpret them.

mod column;
mod constraint;
mod definition;
mod lease;
mod sequence;

pub use column::{
    CHARACTERS_MAX, Column, ColumnDefault, ColumnState, ColumnType, NumericBounds, PRECISION_MAX,
};
pub use constraint::{
    Constraint, Deferral, ForeignKey, ForeignKeyTarget, Index, IndexKey, LedgerTable,
    ReferentialAction, Rule, UniqueKey, UniqueKind,
};
pub use definition::{COLUMNS_MAX, CONSTRAINTS_MAX, Definition, KEY_COLUMNS_MAX};
pub use lease::{LEASE_MS, Lease, LeaseRequest, LeaseState, StagingStep};
pub use sequence::{Sequence, SequenceCounter, SequenceOwner};

use crate::codec;
use crate::id::{RelationId, UserId};
use crate::outcome::ResultCode;
use crate::row_key::{Links, RowKey};
use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Serialize};

/// Maximum number of relations in a ledger, not counting dropped ones.
pub const RELATIONS_MAX: u32 = 4_096;
/// The schema whose relations carry the grants on the built-in tables of the same names. Only
/// operators can define them, whoever owns them.
pub const ACL_SCHEMA: &str = "kanjo_acl";
/// The highest relation id. The id of a dropped relation is never used again.
pub const RELATION_ID_MAX: u32 = 65_536;
/// Maximum length of a schema, relation, column, constraint or index name, in bytes.
pub const RELATION_NAME_MAX: usize = 63;
/// Maximum size of an encoded [`RelationKind`], in bytes.
pub const DEFINITION_BYTES_MAX: usize = 65_536;
/// Maximum length of a relation's comment, in bytes.
pub const COMMENT_BYTES_MAX: usize = 8_192;
/// Maximum number of grants per relation.
pub const TABLE_GRANTS_MAX: usize = 64;
/// Maximum number of rows, including deleted ones, that one transaction validates against a new
/// definition. Larger tables are redefined under a [`Lease`].
pub const CHECKED_ROWS_MAX: usize = 100_000;

/// Permission to read rows.
pub const RIGHT_SELECT: u8 = 1;
/// Permission to insert rows.
pub const RIGHT_INSERT: u8 = 2;
/// Permission to update rows.
pub const RIGHT_UPDATE: u8 = 4;
/// Permission to delete rows.
pub const RIGHT_DELETE: u8 = 8;
/// Permission to reference rows from other tables, which prevents their deletion.
pub const RIGHT_REFERENCE: u8 = 16;
/// All permissions.
pub const RIGHTS_ALL: u8 =
    RIGHT_SELECT | RIGHT_INSERT | RIGHT_UPDATE | RIGHT_DELETE | RIGHT_REFERENCE;

/// The permissions granted on a relation.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TableGrant {
    /// The grantee; all users if absent.
    #[serde(default)]
    pub to: Option<UserId>,
    /// Non-zero bit set of `RIGHT_…` flags.
    pub rights: u8,
}

/// A view. The ledger interprets none of it.
#[derive(
    Clone, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(deny_unknown_fields)]
pub struct View {
    /// The query, as SQL text.
    pub query: String,
    /// The columns.
    #[serde(default)]
    pub columns: Vec<ViewColumn>,
    /// What the query reads.
    #[serde(default)]
    pub dependencies: Vec<Dependency>,
}

/// A column of a view.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ViewColumn {
    /// The column name.
    pub name: String,
    /// The comment.
    #[serde(default)]
    pub comment: Option<String>,
}

/// A relation that a view reads.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Dependency {
    /// The relation.
    pub relation: RelationId,
    /// The schema by which the query names it.
    pub schema: String,
    /// The name by which the query names it.
    pub name: String,
    /// The names by which the query knows its columns, by position; empty for those it cannot see.
    #[serde(default)]
    pub column_names: Vec<String>,
    /// The columns read.
    #[serde(default)]
    pub columns: Vec<u16>,
}

/// The kind and definition of a relation.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RelationKind {
    /// A table.
    Table(Definition),
    /// A view.
    View(View),
    /// A sequence.
    Sequence(Sequence),
    /// The declaration of a schema, which then exists even if it is empty. Its record has the
    /// schema's name in `schema`, and an empty `name`.
    Schema,
}

impl RelationKind {
    /// Returns `"table"`, `"view"`, `"sequence"` or `"schema"`.
    #[must_use]
    pub fn label(&self) -> &'static str {
        match self {
            Self::Table(_) => "table",
            Self::View(_) => "view",
            Self::Sequence(_) => "sequence",
            Self::Schema => "schema",
        }
    }

    /// Returns the definition of the stored rows: those of a table, or the counter of a sequence.
    #[must_use]
    pub fn rows(&self) -> Option<&Definition> {
        match self {
            Self::Table(definition) => Some(definition),
            Self::Sequence(_) => Some(Sequence::definition()),
            Self::View(_) | Self::Schema => None,
        }
    }

    /// Returns the same kind without any content, as a dropped relation has it.
    #[must_use]
    pub fn emptied(&self) -> Self {
        match self {
            Self::Table(_) => Self::Table(Definition::default()),
            Self::View(_) => Self::View(View::default()),
            Self::Sequence(_) | Self::Schema => self.clone(),
        }
    }

    /// Returns a copy in which foreign keys to relation 0, the table itself, reference `number`.
    #[must_use]
    pub fn resolved(&self, number: RelationId) -> Self {
        let mut kind = self.clone();
        let Self::Table(definition) = &mut kind else { return kind };
        for constraint in &mut definition.constraints {
            if let Rule::Foreign(key) = &mut constraint.rule
                && let ForeignKeyTarget::Rows { relation: relation @ RelationId(0), .. } =
                    &mut key.target
            {
                *relation = number;
            }
        }
        kind
    }

    /// Validates everything that depends on neither rows nor other relations.
    ///
    /// # Errors
    /// Returns [`ResultCode::LimitExceeded`] or [`ResultCode::BadDefinition`].
    pub fn check(&self) -> CheckResult {
        if codec::length(self) > DEFINITION_BYTES_MAX {
            return Err(ResultCode::LimitExceeded);
        }
        match self {
            Self::Table(definition) => definition.check(),
            Self::Sequence(sequence) => sequence.check(),
            Self::View(_) | Self::Schema => Ok(()),
        }
    }

    /// Validates that this may replace `old`: it is of the same kind, and a table keeps its columns
    /// in their positions, with their `added` values. A dropped column stays dropped.
    ///
    /// # Errors
    /// Returns [`ResultCode::BadDefinition`].
    pub fn check_replaces(&self, old: &Self) -> CheckResult {
        let (Self::Table(new), Self::Table(old)) = (self, old) else {
            return ensure(self.label() == old.label());
        };
        let is_kept = |(new, old): (&Column, &Column)| {
            new.added == old.added && (new.is_dropped() || !old.is_dropped())
        };
        let has_all = new.columns.len() >= old.columns.len();
        ensure(has_all && new.columns.iter().zip(&old.columns).all(is_kept))
    }
}

/// A version of a relation.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct RelationRecord {
    /// The relation id, assigned in order of creation from 1.
    pub number: RelationId,
    /// Version and hash links.
    pub links: Links,
    /// The SQL schema that contains the relation.
    pub schema: String,
    /// Name, unique in its schema among relations that are not dropped.
    pub name: String,
    /// The owner, who may alter the relation and has all permissions.
    pub owner: UserId,
    /// The user who created the relation, whose quota holds it.
    pub creator: UserId,
    /// The kind and definition.
    pub kind: RelationKind,
    /// Grants in ascending order of user, with the grant to all users first.
    pub grants: Vec<TableGrant>,
    /// The comment.
    pub comment: Option<String>,
    /// Whether the relation does not exist: it was dropped, or the lease that creates it has not
    /// been published. Its definition is then empty.
    pub dropped: bool,
    /// The lease under which changes are staged.
    pub lease: Option<Box<Lease>>,
    /// The progress of cleaning up the rows after a drop or a lease.
    pub purge: Option<Purge>,
}

/// The progress of cleaning up a table's rows, which the ledger does in steps.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
pub struct Purge {
    /// All rows below this key are done.
    pub from: RowKey,
    /// Ledger time from which the next step is due.
    pub due_ms: u64,
}

impl RelationRecord {
    /// Returns the record of a relation that `author` creates.
    #[must_use]
    pub fn new(
        number: RelationId,
        author: UserId,
        (schema, name): (&str, &str),
        kind: &RelationKind,
    ) -> Self {
        Self {
            number,
            links: Links::default(),
            schema: schema.to_owned(),
            name: name.to_owned(),
            owner: author,
            creator: author,
            kind: kind.resolved(number),
            grants: Vec::new(),
            comment: None,
            dropped: false,
            lease: None,
            purge: None,
        }
    }

    /// Transfers ownership. A view loses its grants: it reads with its owner's permissions, which
    /// the previous owner cannot pass on.
    pub fn give_to(&mut self, owner: UserId) {
        if matches!(self.kind, RelationKind::View(_)) && owner != self.owner {
            self.grants.clear();
        }
        self.owner = owner;
    }

    /// Returns the definition, if this is a table that is not dropped.
    #[must_use]
    pub fn table(&self) -> Option<&Definition> {
        match &self.kind {
            RelationKind::Table(definition) if !self.dropped => Some(definition),
            _ => None,
        }
    }

    /// Returns the lease, unless it has been published or aborted.
    #[must_use]
    pub fn open_lease(&self) -> Option<&Lease> {
        self.lease.as_deref().filter(|lease| lease.state.is_open())
    }

    /// Returns whether the user has all permissions in `rights`.
    #[must_use]
    pub fn permits(&self, user: &UserId, rights: u8) -> bool {
        let granted = self.grants.iter().filter(|grant| grant.to.is_none_or(|to| to == *user));
        let granted = granted.fold(0, |all, grant| all | grant.rights);
        self.owner == *user || granted & rights == rights
    }

    /// Validates the schema and the name.
    ///
    /// # Errors
    /// Returns [`ResultCode::BadDefinition`].
    pub fn check_name(&self) -> CheckResult {
        check_relation_name(&self.schema)?;
        match self.kind {
            RelationKind::Schema => ensure(self.name.is_empty()),
            _ => check_relation_name(&self.name),
        }
    }
}

/// Returns whether SQL keeps built-in relations in a schema, so that nobody can define any there.
#[must_use]
pub fn is_builtin_schema(schema: &str) -> bool {
    schema.starts_with("pg_")
        || matches!(schema, "information_schema" | "kanjo" | "kanjo_history" | "kanjo_log")
}

/// The schema change of a `define` operation.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum RelationChange {
    /// Creates a relation owned by the author.
    Create {
        /// The SQL schema.
        schema: String,
        /// The relation name.
        name: String,
        /// The kind and definition.
        kind: RelationKind,
    },
    /// Replaces the definition. All rows must satisfy the new one when the transaction ends.
    Redefine {
        /// The new definition ([`RelationKind::check_replaces`]).
        kind: RelationKind,
    },
    /// Replaces all grants.
    SetGrants {
        /// At most [`TABLE_GRANTS_MAX`] grants in ascending order of user, with the grant to all
        /// users first.
        grants: Vec<TableGrant>,
    },
    /// Renames the relation.
    Rename {
        /// The new SQL schema.
        schema: String,
        /// The new name.
        name: String,
    },
    /// Transfers ownership. A view loses its grants.
    SetOwner {
        /// The new owner.
        owner: UserId,
    },
    /// Sets or removes the comment.
    SetComment {
        /// At most [`COMMENT_BYTES_MAX`] bytes.
        #[serde(default)]
        comment: Option<String>,
    },
    /// Drops the relation.
    Drop,
}

/// The result of validating a definition or a value.
pub type CheckResult = Result<(), ResultCode>;

fn ensure(is_valid: bool) -> CheckResult {
    if is_valid { Ok(()) } else { Err(ResultCode::BadDefinition) }
}

/// Validates a name: 1 … [`RELATION_NAME_MAX`] bytes without control characters.
///
/// # Errors
/// Returns [`ResultCode::BadDefinition`].
pub fn check_relation_name(name: &str) -> CheckResult {
    let is_valid =
        (1..=RELATION_NAME_MAX).contains(&name.len()) && !name.chars().any(char::is_control);
    ensure(is_valid)
}

/// Validates the number, order and permissions of grants.
///
/// # Errors
/// Returns [`ResultCode::LimitExceeded`] or [`ResultCode::BadDefinition`].
pub fn check_table_grants(grants: &[TableGrant]) -> CheckResult {
    if grants.len() > TABLE_GRANTS_MAX {
        return Err(ResultCode::LimitExceeded);
    }
    let rights = grants.iter().all(|grant| (1..=RIGHTS_ALL).contains(&grant.rights));
    ensure(rights && grants.is_sorted_by(|a, b| a.to < b.to))
}
