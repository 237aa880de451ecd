//! Withheld tables: user tables whose readers have lost `SELECT` for a while, because they could
//! otherwise see other rows than those of the mirror's height.
//!
//! - A table is *behind* if a view or a lock has prevented a change, for which payments do not
//!   wait. It is withheld until a retry succeeds.
//! - It is *rewritten* if PostgreSQL would show it as empty to older snapshots. It is withheld
//!   until those have ended.
//!
//! Privileges are not subject to snapshots, and changing them waits for no reader.
//!
//! # Invariant
//! A table's grants are restored before anything else changes them, and in the same transaction.

use super::builtin::role_exists;
use super::database::{Database, quote, unsigned};
use super::error::{MirrorError, Result};
use kanjo_types::RelationId;
use std::collections::BTreeSet;

/// The condition for the tables that are behind.
pub(super) const BEHIND: &str = "problem IS NOT NULL";
/// The condition for those of them whose change is to be tried again.
pub(super) const DUE: &str = "problem IS NOT NULL AND retry_at < clock_timestamp()";
/// The condition for the rewritten tables that every snapshot can see. A vacuum has no user.
pub(super) const SAFE: &str = "problem IS NULL AND since_transaction <> pg_current_xact_id()
    AND NOT EXISTS (SELECT FROM pg_stat_activity
        WHERE datname = current_database() AND usesysid IS NOT NULL AND pid <> pg_backend_pid()
          AND age(backend_xmin) >= age(since_transaction::xid))";

/// Returns the relation in a row of the mirror's own tables.
pub(super) fn relation_of(row: &tokio_postgres::Row) -> Result<RelationId> {
    let number = u32::try_from(unsigned(row, "relation")?);
    number.map(RelationId).map_err(|_| MirrorError::Damaged("the number of a table"))
}

/// Returns the withheld tables that meet a condition.
pub(super) fn list(database: &Database, condition: &str) -> Result<BTreeSet<RelationId>> {
    let table = database.schemas.name("kanjo_mirror.withheld_tables");
    let query = format!("SELECT relation FROM {table} WHERE {condition}");
    database.query(&query, &[])?.iter().map(relation_of).collect()
}

/// Returns the present name of a relation's table, if there is one.
pub(super) fn table_of(database: &Database, relation: RelationId) -> Result<Option<String>> {
    let query = &database.schemas.adapt(
        "SELECT min(mirror_name) FROM kanjo_mirror.user_tables
        WHERE relation = $1 AND to_regclass(mirror_name) IS NOT NULL",
    );
    database.value(query, &[&i64::from(relation.0)])
}

/// Withholds a table. It is behind if there is a `problem`, and otherwise rewritten.
pub(super) fn withhold(
    database: &Database,
    relation: RelationId,
    problem: Option<&str>,
) -> Result<()> {
    let mut readers = Vec::<String>::new();
    if let Some(table) = table_of(database, relation)? {
        // A grant that could be passed on cannot be revoked without losing what came of it.
        let query = "SELECT ARRAY(
            SELECT CASE grantee WHEN 0 THEN 'public' ELSE pg_get_userbyid(grantee)::text END
            FROM pg_class c, aclexplode(relacl) WHERE c.oid = to_regclass($1) AND grantor = relowner
              AND grantee <> relowner AND privilege_type = 'SELECT' AND NOT is_grantable)";
        readers = database.value(query, &[&table])?;
        for reader in &readers {
            database.run(&format!("REVOKE SELECT ON {table} FROM {}", quote(reader)))?;
        }
    }
    // An attempt can fail only after it has filled a large table, and payments wait meanwhile. The
    // pause limits attempts to about a tenth of the mirror's time.
    let upsert = &database.schemas.adapt(
        "INSERT INTO kanjo_mirror.withheld_tables AS old
        VALUES ($1, $2, $3, clock_timestamp() + greatest('1 s', 10 * (clock_timestamp() - now())),
            pg_current_xact_id())
        ON CONFLICT (relation) DO UPDATE SET readers = old.readers || excluded.readers,
            problem = excluded.problem, retry_at = excluded.retry_at",
    );
    database.execute(upsert, &[&i64::from(relation.0), &readers, &problem]).map(drop)
}

/// Gives a table back to its readers. Returns whether it was withheld.
pub(super) fn release(database: &Database, relation: RelationId) -> Result<bool> {
    let delete = &database
        .schemas
        .adapt("DELETE FROM kanjo_mirror.withheld_tables WHERE relation = $1 RETURNING readers");
    let Some(row) = database.query(delete, &[&i64::from(relation.0)])?.pop() else {
        return Ok(false);
    };
    if let Some(table) = table_of(database, relation)? {
        for reader in row.try_get::<_, Vec<String>>("readers")? {
            if reader == "public" || role_exists(database, &reader)? {
                database.run(&format!("GRANT SELECT ON {table} TO {}", quote(&reader)))?;
            }
        }
    }
    Ok(true)
}
