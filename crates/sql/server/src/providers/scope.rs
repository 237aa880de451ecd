//! The data that a statement reads, and the record of what it has read.

use super::log_scan::LogUse;
use crate::enums::RevealedTypes;
use crate::error::{SqlError, code};
use crate::proofs::Verifier;
use crate::query::StatementContext;
use crate::query::catalog::{Catalog, Relation, TEMPORARY, schema_name};
use crate::session::transaction::{Purpose, ReadSet, TableReads, WriteSet};
use crate::temporal::{self, CachedLog};
use kanjo_access::handshake::Authenticator;
use kanjo_api::dry_run::DryRun;
use kanjo_auth::policy::{Reach, Rows, Viewer, has_rights};
use kanjo_client::Client;
use kanjo_mvcc::{Content, LogSource, Snapshot};
use kanjo_sql_engine::catalog::QualifiedName;
use kanjo_sql_types::{Environment, Result};
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::relation::RIGHT_SELECT;
use kanjo_types::{RelationId, UserId, WalletId};
use parking_lot::Mutex;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

/// The number of ranges of one table after which a statement counts as having read all of it.
const RECORDED_MAX: usize = 1 << 14;

/// The sources of rows besides the MVCC store, shared by all sessions.
pub(crate) struct Storage {
    /// The block log.
    pub log: Arc<dyn LogSource>,
    /// The block log behind a cache, for temporal queries.
    pub past: CachedLog,
    /// The audit log and the list of operators.
    pub authenticator: Arc<Authenticator>,
    /// The client through which proofs are requested.
    pub client: Option<Arc<Client>>,
}

impl Storage {
    pub(crate) fn new(
        log: Arc<dyn LogSource>,
        authenticator: Arc<Authenticator>,
        client: Option<Arc<Client>>,
    ) -> Arc<Self> {
        let past = CachedLog::new(Arc::clone(&log));
        Arc::new(Self { log, past, authenticator, client })
    }
}

/// What one statement can read: a snapshot, the block log up to its height, and the changes that
/// the transaction had made when the statement started.
#[derive(Clone)]
pub struct Scope {
    pub(crate) storage: Arc<Storage>,
    pub(crate) snapshot: Arc<Snapshot>,
    /// The relations of the snapshot and of `writes`, or those at the height `as_of`.
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) writes: Arc<WriteSet>,
    /// The read set, if reads become preconditions of a commit.
    pub(crate) reads: Option<Arc<Mutex<ReadSet>>>,
    /// The reads of user tables, if the isolation level decides about them. Otherwise they go to
    /// `reads`.
    pub(crate) table_reads: Option<Arc<Mutex<TableReads>>>,
    /// The user on whose behalf the statement reads.
    pub(crate) user: Option<UserId>,
    /// How much of the built-in tables the client reads. A view does not widen it.
    pub(crate) reach: Reach,
    /// The current relations, if their grants decide which built-in tables `user` may read.
    pub(crate) grants: Option<Arc<Catalog>>,
    /// The schemas in which unqualified names are searched, with `$user` already replaced.
    pub(crate) search_path: Arc<[String]>,
    /// If set, names and rows are resolved as of this height. [`Scope::at`] sets it.
    pub(crate) as_of: Option<u64>,
    /// Whether the tables of items also have their retired rows, which are read from the log.
    pub(crate) includes_retired: bool,
    /// The relations that the statement has used, each with the number of its recorded queries and
    /// searches.
    pub(crate) used: Arc<Mutex<BTreeMap<RelationId, [usize; 2]>>>,
    /// The effect of the payments in `writes`, once a scan has needed it.
    pub(crate) dry_run: Arc<OnceLock<DryRun>>,
    /// What the statement has read of the block log.
    pub(crate) log_use: Arc<LogUse>,
    pub(crate) revealed_types: RevealedTypes,
}

/// Returns the scope of the statement that runs in `env`.
pub(crate) fn scope_of(env: &dyn Environment) -> Result<&Arc<Scope>> {
    match Verifier::of(env) {
        Some(verifier) => Ok(&verifier.scope),
        None => StatementContext::of(env)?.scope(),
    }
}

/// Makes a request to the node. On the server, a timeout or cancellation ends the wait for it.
pub(crate) fn ask_node<T: Send + 'static>(
    env: &dyn Environment,
    request: impl FnOnce() -> T + Send + 'static,
) -> Result<T> {
    match StatementContext::of(env) {
        Ok(context) => context.wait_for(request),
        Err(_) => Ok(request()),
    }
}

impl Scope {
    /// Creates a scope without changes, read set or user, whose search path is `public`.
    pub(crate) fn new(
        storage: Arc<Storage>,
        snapshot: Arc<Snapshot>,
        catalog: Arc<Catalog>,
    ) -> Self {
        Self {
            storage,
            snapshot,
            catalog,
            writes: Arc::default(),
            reads: None,
            table_reads: None,
            user: None,
            reach: Reach::Ledger,
            grants: None,
            search_path: Arc::new(["public".to_owned()]),
            as_of: None,
            includes_retired: true,
            used: Arc::default(),
            dry_run: Arc::default(),
            log_use: Arc::default(),
            revealed_types: RevealedTypes::default(),
        }
    }

    /// Returns a scope that resolves names and reads rows as of `height`, which must not exceed the
    /// snapshot's. It may read the log.
    pub(crate) fn at(&self, height: u64, env: &dyn Environment) -> Result<Self> {
        // Temporary relations keep hiding others, although they cannot be read at a height.
        let mut writes = WriteSet::default();
        writes.temporary = self.writes.temporary.clone();
        let catalog = temporal::catalog_at(self, height, env)?.with_temporary(&writes.temporary);
        Ok(Self {
            as_of: Some(height),
            catalog,
            writes: Arc::new(writes),
            reads: None,
            ..self.clone()
        })
    }

    /// Iterates over the schemas in which an unqualified relation is searched. Unless the search
    /// path names them, those of temporary relations and of the system catalog come first.
    pub(crate) fn searched_schemas(&self) -> impl Iterator<Item = &str> + Clone {
        let path = self.search_path.iter().map(String::as_str);
        let temporary = (!self.writes.temporary.is_empty()).then_some(TEMPORARY);
        let implicit = [temporary, Some("pg_catalog")]
            .map(|schema| schema.filter(|schema| path.clone().all(|named| named != *schema)));
        implicit.into_iter().flatten().chain(path)
    }

    /// Returns the schemas in which a name is searched: its own, or else all that are searched.
    pub(crate) fn schemas_for<'a>(&'a self, name: &'a QualifiedName) -> Vec<&'a str> {
        match &name.schema {
            Some(schema) => vec![schema_name(schema)],
            None => self.searched_schemas().collect(),
        }
    }

    /// Returns the client's right to read.
    pub(crate) fn viewer(&self) -> Viewer<'_> {
        Viewer { reach: self.reach, users: self.user.as_slice(), zones: &[] }
    }

    /// Returns whether a login that acts as `user` may read a built-in table under `grants`.
    /// Where anyone can log in as an operator, a table is public until its first grant.
    pub(crate) fn is_granted(&self, grants: &Catalog, user: Option<UserId>, table: &str) -> bool {
        let logins = &self.storage.authenticator;
        let is_listed =
            |acl: &Arc<Relation>| has_rights(&acl.record, user.as_slice(), RIGHT_SELECT);
        user.is_some_and(|user| logins.is_operator(user))
            || grants.acl(table).map_or(!logins.has_passwords(), is_listed)
    }

    /// Checks that the client may read a built-in table, which has the rows of all users.
    pub(crate) fn check_reads_builtin(&self, table: &str) -> Result<()> {
        let denied = |why| {
            SqlError::new(code::NOT_PERMITTED, format!("permission denied for table {table}{why}"))
        };
        match &self.grants {
            None if self.viewer().reads_ledger() => Ok(()),
            None => Err(denied(": it needs the scope read-all")),
            Some(grants) if self.is_granted(grants, self.user, table) => Ok(()),
            Some(_) => Err(denied("").hint(format!(
                "An operator can GRANT SELECT ON kanjo.{table} to a role that has a ledger user, \
                 or add the role again with 'kanjo access add --read-all'."
            ))),
        }
    }

    /// Adds definitions to the read set.
    pub(crate) fn record_definitions(&self, relations: &[RelationId]) {
        for relation in relations {
            self.record(Purpose::Query, *relation, 0, |reads| reads.relation(*relation));
        }
    }

    /// Returns the relations whose definitions are in the read set because of this statement.
    pub(crate) fn resolved(&self) -> Vec<RelationId> {
        self.used.lock().keys().copied().collect()
    }

    /// Adds `count` ranges of a table to the read set, if there is one.
    pub(crate) fn record(
        &self,
        purpose: Purpose,
        relation: RelationId,
        count: usize,
        add: impl FnOnce(&mut ReadSet),
    ) {
        let Some(reads) = &self.reads else { return };
        let mut used = self.used.lock();
        let ((Purpose::Query, [recorded, _]) | (Purpose::Search, [_, recorded])) =
            (purpose, used.entry(relation).or_default());
        if *recorded >= RECORDED_MAX {
            return;
        }
        let fits = *recorded + count < RECORDED_MAX;
        let add = |reads: &mut ReadSet| if fits { add(reads) } else { reads.all(relation) };
        match &self.table_reads {
            Some(tables) => add(tables.lock().of(purpose)),
            None => add(&mut reads.lock()),
        }
        *recorded += count;
    }
}

/// The current rows of a snapshot, for the authorisation rule. A row that cannot be read counts as
/// absent, which grants nothing.
pub(crate) struct SnapshotRows<'a>(pub &'a Snapshot);

impl Rows for SnapshotRows<'_> {
    fn owner(&self, wallet: WalletId) -> Option<UserId> {
        match self.0.get(Table::Wallets, &RowKey::wallet(wallet)).ok()??.content {
            Content::Wallet(owner) => Some(owner),
            _ => None,
        }
    }

    fn record(&self, table: Table, key: RowKey) -> Option<Cow<'_, Record>> {
        match &self.0.get(table, &key).ok()??.content {
            Content::Record(record) => Some(Cow::Owned(record.as_ref().clone())),
            _ => None,
        }
    }
}
