//! Object identifiers (OIDs) of catalog objects.
//!
//! ```text
//!  below 16,384     catalog tables and types, with PostgreSQL's OIDs where it has them
//!  from 16,384      built-in ledger tables: 1,024 each, by fixed index
//!  from 2²⁰         user tables and views: 1,024 each, by relation id
//!  from 2²⁹         other tables: 1,024 each, by a hash of the name
//!  from 3 · 2²⁹     schemas, by a hash of the name
//!  from 7 · 2²⁸     roles, by a hash of the user id or name
//! ```
//! In each range of 1,024, offset 0 is the table. Its indexes start at 1, its constraints at 256,
//! and its column defaults at 512.

use kanjo_types::relation::{COLUMNS_MAX, CONSTRAINTS_MAX, RELATION_ID_MAX};
use kanjo_types::{RelationId, UserId};

const OIDS_PER_TABLE: u32 = 1_024;
const INDEXES: u32 = 1;
const CONSTRAINTS: u32 = 256;
const DEFAULTS: u32 = 512;

const BUILTIN: u32 = 16_384;
const USERS: u32 = 1 << 20;
const OTHERS: u32 = 1 << 29;
const SCHEMAS: u32 = 3 << 29;
const ROLES: u32 = 7 << 28;

// Each range must fit a primary key, the unique constraints and as many indexes, and must not
// overlap the next range.
const _: () = assert!(1 + 2 * CONSTRAINTS_MAX < (CONSTRAINTS - INDEXES) as usize);
const _: () = assert!(1 + CONSTRAINTS_MAX < (DEFAULTS - CONSTRAINTS) as usize);
const _: () = assert!(COLUMNS_MAX <= (OIDS_PER_TABLE - DEFAULTS) as usize);
const _: () = assert!(USERS + (RELATION_ID_MAX + 1) * OIDS_PER_TABLE < OTHERS);

/// The role that owns all built-in objects.
pub(crate) const LEDGER_ROLE: u32 = 10;
pub(crate) const PG_CATALOG: u32 = 11;
pub(crate) const PUBLIC: u32 = 2_200;
pub(crate) const INFORMATION: u32 = 13_000;
/// The database.
pub(crate) const DATABASE: u32 = 16_383;
/// The `btree` access method, which is reported for every index.
pub(crate) const BTREE: u32 = 403;

/// Computes FNV-1a, which is stable across versions, unlike library hashers.
fn hash(bytes: &[u8]) -> u32 {
    let mix = |hash: u32, byte: &u8| (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193);
    bytes.iter().fold(0x811c_9dc5, mix)
}

/// Returns the OID of a built-in ledger table by its fixed index.
pub(crate) fn builtin(number: usize) -> u32 {
    BUILTIN + u32::try_from(number).unwrap_or(0) * OIDS_PER_TABLE
}

/// Returns the OID of a user table or view.
pub(crate) fn relation(number: RelationId) -> u32 {
    USERS + number.0.min(RELATION_ID_MAX) * OIDS_PER_TABLE
}

/// Returns the OID of any other table.
pub(crate) fn other(schema: &str, name: &str) -> u32 {
    OTHERS + (hash(format!("{schema}.{name}").as_bytes()) >> 12) * OIDS_PER_TABLE
}

pub(crate) fn schema(name: &str) -> u32 {
    match name {
        "pg_catalog" => PG_CATALOG,
        "public" => PUBLIC,
        "information_schema" => INFORMATION,
        _ => SCHEMAS + (hash(name.as_bytes()) >> 4),
    }
}

/// Returns the OID of the role for a ledger user.
pub(crate) fn user(user: UserId) -> u32 {
    ROLES + (hash(&user.0) >> 4)
}

/// Returns the OID of any other role.
pub(crate) fn role(name: &str) -> u32 {
    ROLES + (hash(name.as_bytes()) >> 4)
}

fn part(table: u32, first: u32, number: usize) -> u32 {
    table + first + u32::try_from(number).unwrap_or(0)
}

/// Returns the OID of an index of `table`.
pub(crate) fn index(table: u32, number: usize) -> u32 {
    part(table, INDEXES, number)
}

pub(crate) fn constraint(table: u32, number: usize) -> u32 {
    part(table, CONSTRAINTS, number)
}

pub(crate) fn default(table: u32, column: usize) -> u32 {
    part(table, DEFAULTS, column)
}
