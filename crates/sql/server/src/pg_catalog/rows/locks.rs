//! The rows of `pg_locks`. As in PostgreSQL, a row lock is listed only while it is awaited.

use crate::pg_catalog::context::Context;
use crate::pg_catalog::oid;
use crate::pg_catalog::table::{Rows, set};
use crate::query::engine::DATABASE;
use crate::session::locks::Key;
use kanjo_sql_types::{Datum, Environment as _, Result, SqlError, code};
use kanjo_types::row::relation_of_key;

/// Maximum number of rows.
const LOCKS_MAX: usize = 100_000;
/// The memory of a row.
const ROW_BYTES: usize = 20 * size_of::<Datum>();

pub(super) fn locks(context: &Context<'_>, rows: &mut Rows) -> Result<()> {
    let locks = context.statement.engine.locks.list(LOCKS_MAX + 1);
    if locks.len() > LOCKS_MAX {
        let message = format!("pg_locks cannot list more than {LOCKS_MAX} locks");
        return Err(SqlError::new(code::LIMIT_EXCEEDED, message));
    }
    context.statement.reserve_memory(locks.len() * ROW_BYTES)?;
    for (lock, pid, is_granted) in locks {
        let (kind, relation) = match lock.key {
            Key::Advisory(..) => ("advisory", None),
            Key::Table(ty) if context.scope.visible_type(ty).is_some() => ("object", None),
            Key::Table(table) => ("relation", Some(table)),
            Key::Row(row) => ("tuple", Some(relation_of_key(row))),
            Key::Value(table, _) => ("tuple", Some(table)),
            Key::Wallet(..) => ("tuple", None),
            Key::Record(_) | Key::Name(_) => ("object", None),
        };
        let relation = relation.map(oid::relation);
        if relation.is_some_and(|oid| context.class(oid).is_none()) {
            continue;
        }
        let database = match &lock.key {
            Key::Advisory(database, ..) => &**database,
            _ => context.statement.database(),
        };
        set!(rows.add();
            locktype: kind, relation: relation, pid: pid, mode: lock.mode.name(), granted: is_granted,
            database: if database == DATABASE { oid::DATABASE } else { oid::schema(database) },
        );
        if let Key::Advisory(_, first, second) = lock.key {
            let (high, low, parts) =
                second.map_or((first >> 32, first, 1), |second| (first, second, 2));
            let bits = |number: i64| number & i64::from(u32::MAX);
            set!(rows; classid: bits(high), objid: bits(low), objsubid: parts);
        }
    }
    Ok(())
}
