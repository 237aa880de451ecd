//! The cursor: the mirror's position in the ledger, and the status that is derived from it.
//!
//! # Invariants
//! - An advisory lock elects one writer for a mirror.
//! - Each transaction also increments the cursor's revision from the value that its writer knows,
//!   so even two writers that both believe that they hold the lock cannot both commit.

use super::builtin::{self, Partitioning};
use super::database::{Database, DatabaseAddress, bigint, optional, unsigned};
use super::error::{MirrorError, Result};
use super::migration::{self, OLDEST_FORMAT};
use kanjo_api::timeline::Timelines;
use kanjo_sql_server::follower::FollowError;
use kanjo_types::{ChainId, Hash};
use serde::Serialize;
use std::str::FromStr;
use std::time::{Duration, SystemTime};
use tokio_postgres::Row;

/// The version of the mirror's tables. When their columns or records change, increase it and extend
/// the [`migration`].
const FORMAT: i32 = 3;

/// Takes the lock that `cursor.sql` looks for.
const LOCK: &str = "SELECT pg_try_advisory_lock(1801547370, 1)";

/// Frees the lock of a writer that has hung or vanished, and keeps a writer that waits for a
/// report's lock from blocking all later reports.
const WRITER_SETTINGS: &str = "SET idle_session_timeout = '2min';
    SET idle_in_transaction_session_timeout = '2min'; SET tcp_keepalives_idle = 15;
    SET tcp_keepalives_interval = 5; SET tcp_keepalives_count = 3; SET lock_timeout = '5s'";

/// Makes the connection the database's only writer.
pub(super) fn lock(database: Database) -> Result<Database> {
    if !database.value::<bool>(&database.schemas.adapt(LOCK), &[])? {
        return Err(MirrorError::Busy);
    }
    database.run(WRITER_SETTINGS).map(|()| database)
}

fn exists(database: &Database) -> Result<bool> {
    let query = "SELECT EXISTS (SELECT FROM pg_namespace WHERE nspname::text = $1)";
    database.value(query, &[&database.schemas.name("kanjo_mirror")])
}

/// Shows a failure in the status.
pub(super) fn report_problem(database: &Database, message: &str) -> Result<()> {
    if exists(database)? {
        let update = database.schemas.adapt("UPDATE kanjo_mirror.cursor SET problem = $1");
        database.execute(&update, &[&message])?;
    }
    Ok(())
}

fn parsed<T: FromStr>(row: &Row, column: &str) -> Result<T> {
    row.try_get::<_, &str>(column)?.parse().map_err(|_| MirrorError::Damaged("the cursor"))
}

/// The row of `kanjo_mirror.cursor`.
#[derive(Debug, Clone)]
pub(super) struct Cursor {
    format: i32,
    revision: i64,
    pub chain: ChainId,
    pub timeline: u64,
    pub partitioning: Partitioning,
    /// The role that may read the built-in tables.
    pub reader: Option<String>,
    /// The newest block that has been applied.
    pub height: u64,
    pub header_hash: Hash,
    /// The next page of the snapshot, until all have been read.
    pub snapshot_page: Option<u64>,
    /// While the snapshot is loading, the height of its newest row.
    pub snapshot_height: Option<u64>,
    /// The lowest height from which the log tables are complete.
    pub history_from: u64,
    /// The header hash of the block below that.
    pub history_hash: Hash,
    pub is_backfilling: bool,
    pub ledger_height: u64,
    /// The latest time by which the ledger had nothing that the mirror lacks, in milliseconds.
    pub as_of_ms: Option<u64>,
    /// The latest failure, until the mirror advances again.
    pub problem: Option<String>,
}

impl Cursor {
    /// Reads the cursor, unless the database has no mirror.
    pub(super) fn load(database: &Database) -> Result<Option<Self>> {
        if !exists(database)? {
            return Ok(None);
        }
        let query = &database.schemas.adapt(
            "SELECT *, (extract(epoch FROM as_of) * 1000)::bigint AS as_of_ms
            FROM kanjo_mirror.cursor",
        );
        let rows = database.query(query, &[])?;
        let [row] = rows.as_slice() else { return Err(MirrorError::Damaged("the cursor")) };
        let format: i32 = row.try_get("format")?;
        if !(OLDEST_FORMAT..=FORMAT).contains(&format) {
            return Err(MirrorError::Unsuitable(format!(
                "the database has a mirror of format {format}, and this release uses {FORMAT}"
            )));
        }
        Ok(Some(Self {
            format,
            revision: row.try_get("revision")?,
            chain: parsed(row, "chain")?,
            timeline: unsigned(row, "timeline")?,
            partitioning: parsed(row, "partitioning")?,
            reader: row.try_get("reader")?,
            height: unsigned(row, "height")?,
            header_hash: parsed(row, "header_hash")?,
            snapshot_page: optional(row, "snapshot_page")?,
            snapshot_height: optional(row, "snapshot_height")?,
            history_from: unsigned(row, "history_from")?,
            history_hash: parsed(row, "history_hash")?,
            is_backfilling: row.try_get("is_backfilling")?,
            ledger_height: unsigned(row, "ledger_height")?,
            as_of_ms: optional(row, "as_of_ms")?,
            problem: row.try_get("problem")?,
        }))
    }

    /// Reads the cursor of a mirror that has loaded its snapshot.
    pub(super) fn loaded(database: &Database) -> Result<Self> {
        match Self::load(database)?.filter(|it| it.snapshot_height.is_none()) {
            Some(cursor) if cursor.format < FORMAT => Err(MirrorError::Unsuitable(
                "an earlier release has written this database: start `kanjo mirror`, which \
                 migrates it"
                    .to_owned(),
            )),
            cursor => cursor.ok_or(MirrorError::NotLoaded),
        }
    }

    /// Migrates the tables of an earlier release, in one transaction.
    pub(super) fn migrate(&mut self, database: &Database) -> Result<()> {
        if self.format == FORMAT {
            return Ok(());
        }
        self.commit(database, |cursor| {
            cursor.format = FORMAT;
            migration::migrate(database)
        })
    }

    /// Creates the mirror's own tables, for a snapshot that starts at the node's height.
    pub(super) fn create(
        database: &Database,
        node: &kanjo_api::Status,
        partitioning: Partitioning,
    ) -> Result<Self> {
        database.transaction(|| {
            database.run(&format!("CREATE SCHEMA {}", database.schemas.name("kanjo_mirror")))?;
            database.run(&database.schemas.adapt(include_str!("cursor.sql")))?;
            builtin::STATUS.create(database)?;
            let insert = &database.schemas.adapt("INSERT INTO kanjo_mirror.cursor (format, chain, timeline, partitioning,
                    height, snapshot_height, ledger_height, header_hash, history_hash, snapshot_page)
                VALUES ($1, $2, $3, $4, $5, $5, $5, $6, $6, 0)");
            let (chain, hash) = (node.chain.to_string(), node.header_hash.to_string());
            let (timeline, height) = (bigint(node.timeline), bigint(node.height));
            let period = partitioning.name();
            database.execute(insert, &[&FORMAT, &chain, &timeline, &period, &height, &hash])
        })?;
        Self::load(database)?.ok_or(MirrorError::NotLoaded)
    }

    /// Checks that the node has the mirror's ledger, and has kept all its blocks through restores.
    pub(super) fn check_history(&self, node: &kanjo_api::Status) -> Result<()> {
        if node.chain != self.chain {
            return Err(FollowError::OtherChain { expected: self.chain, found: node.chain }.into());
        }
        let height = self.height.max(self.snapshot_height.unwrap_or(0));
        let timelines = Timelines(node.restores.iter().copied().collect());
        match timelines.common_height(self.timeline) {
            Some(common_height) if common_height < height => {
                Err(MirrorError::Restored { common_height, height })
            }
            _ if node.height == self.height && node.header_hash != self.header_hash => {
                Err(FollowError::Diverged(self.height).into())
            }
            _ => Ok(()),
        }
    }

    /// Runs `work`, which changes rows and the cursor, in one transaction.
    pub(super) fn commit(
        &mut self,
        database: &Database,
        work: impl FnOnce(&mut Self) -> Result<()>,
    ) -> Result<()> {
        let mut next = Self { revision: self.revision + 1, ..self.clone() };
        database.transaction(|| {
            work(&mut next)?;
            next.save(database)
        })?;
        *self = next;
        Ok(())
    }

    fn save(&self, database: &Database) -> Result<()> {
        let update = &database.schemas.adapt(
            "UPDATE kanjo_mirror.cursor SET revision = $1, timeline = $2, reader = $3,
                height = $4, header_hash = $5, snapshot_page = $6, snapshot_height = $7,
                history_from = $8, history_hash = $9, is_backfilling = $10, ledger_height = $11,
                as_of = $12, problem = $13, format = $14
            WHERE revision + 1 = $1",
        );
        let changed = database.execute(
            update,
            &[
                &self.revision,
                &bigint(self.timeline),
                &self.reader,
                &bigint(self.height),
                &self.header_hash.to_string(),
                &self.snapshot_page.map(bigint),
                &self.snapshot_height.map(bigint),
                &bigint(self.history_from),
                &self.history_hash.to_string(),
                &self.is_backfilling,
                &bigint(self.ledger_height.max(self.height)),
                &self.as_of_ms.map(|ms| SystemTime::UNIX_EPOCH + Duration::from_millis(ms)),
                &self.problem,
                &self.format,
            ],
        )?;
        if changed == 1 { Ok(()) } else { Err(MirrorError::Busy) }
    }
}

/// The row of the view `kanjo_mirror.status`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Status {
    /// The ledger's chain id.
    pub chain: ChainId,
    /// The ledger's timeline.
    pub timeline: u64,
    /// `snapshot`, then `backfill` while older blocks are being added, and then `following`.
    pub phase: String,
    /// The block that the tables reflect; `None` during the snapshot.
    pub height: Option<u64>,
    /// The height from which the journal, the payments and the blocks are complete.
    pub history_from: Option<u64>,
    /// The ledger's height when the mirror last asked.
    pub ledger_height: u64,
    /// The latest time by which the ledger had nothing that the mirror lacks, in milliseconds since
    /// 1970-01-01 UTC.
    pub as_of_ms: Option<u64>,
    /// The time since then.
    pub lag_ms: Option<u64>,
    /// Whether a mirror is connected as the writer.
    pub is_running: bool,
    /// The reason why it makes no progress, or why a user table does not.
    pub problem: Option<String>,
    /// The number of user tables that readers cannot read at present, because they could mislead.
    pub withheld_tables: u64,
    /// The number of user tables that PostgreSQL cannot hold.
    pub rejected_tables: u64,
    /// The number of their rows that PostgreSQL cannot hold.
    pub rejected_rows: u64,
}

impl Status {
    /// Reads the status from a database.
    ///
    /// # Errors
    /// Fails if the database cannot be reached, or has no mirror.
    pub fn fetch(address: &DatabaseAddress) -> Result<Self> {
        let database = Database::connect(address)?;
        if exists(&database)? { Self::read(&database) } else { Err(MirrorError::NotLoaded) }
    }

    pub(super) fn read(database: &Database) -> Result<Self> {
        let query = &database.schemas.adapt(
            "SELECT *, (extract(epoch FROM as_of) * 1000)::bigint AS as_of_ms,
            (extract(epoch FROM lag) * 1000)::bigint AS lag_ms FROM kanjo_mirror.status",
        );
        let rows = database.query(query, &[])?;
        let [row] = rows.as_slice() else { return Err(MirrorError::Damaged("the cursor")) };
        Ok(Self {
            chain: parsed(row, "chain")?,
            timeline: unsigned(row, "timeline")?,
            phase: row.try_get("phase")?,
            height: optional(row, "height")?,
            history_from: optional(row, "history_from")?,
            ledger_height: unsigned(row, "ledger_height")?,
            as_of_ms: optional(row, "as_of_ms")?,
            lag_ms: optional(row, "lag_ms")?,
            is_running: row.try_get("is_running")?,
            problem: row.try_get("problem")?,
            withheld_tables: unsigned(row, "withheld_tables")?,
            rejected_tables: unsigned(row, "rejected_tables")?,
            rejected_rows: unsigned(row, "rejected_rows")?,
        })
    }

    /// Returns whether the mirror has reached `height`, and has all the history that it can get.
    #[must_use]
    pub fn has_reached(&self, height: u64) -> bool {
        self.phase == "following" && self.height >= Some(height)
    }
}
