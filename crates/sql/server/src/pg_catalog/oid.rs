//! Object identifiers (OIDs) of catalog objects.
//!
//! ```text
//!  below 14,336     catalog tables and types, with PostgreSQL's OIDs where it fixes them
//!  from 14,336      the ledger's tables: 32 each, by position
//!  from 2²⁰         user-defined relations and enums: 4,096 each, by relation id
//!  from 3 · 2²⁷     functions, then operators, by position
//!  from 2²⁹         history tables, by the OID of their table
//!  from 5 · 2²⁸     the session's temporary relations: 4,096 each
//!  from 3 · 2²⁹     schemas, by a hash of the name
//!  from 7 · 2²⁸     roles, by a hash of the user id or name
//! ```
//! A relation has the first OID of its range. Its indexes, constraints and column defaults follow.
//! Clients such as `pg_dump` treat OIDs below 16,384 as built in.

use super::builtin::BUILTIN_TABLES;
use crate::session::transaction::FIRST_TEMPORARY;
use kanjo_types::relation::{COLUMNS_MAX, CONSTRAINTS_MAX, RELATION_ID_MAX};
use kanjo_types::{RelationId, UserId};
use std::ops::RangeInclusive;

const BUILTIN: u32 = 14_336;
const OIDS_PER_BUILTIN: u32 = 32;
/// The first OID that clients do not treat as built in.
const FIRST_NORMAL: u32 = 16_384;
const RELATIONS: u32 = 1 << 20;
pub(super) const OIDS_PER_RELATION: u32 = 4_096;
/// The first function.
pub(super) const FUNCTIONS: u32 = 3 << 27;
/// The first operator.
pub(super) const OPERATORS: u32 = FUNCTIONS + (1 << 20);
const HISTORIES: u32 = 1 << 29;
const TEMPORARIES: u32 = 5 << 28;
const SCHEMAS: u32 = 3 << 29;
const ROLES: u32 = 7 << 28;

const _: () =
    assert!(BUILTIN_TABLES.len() < ((FIRST_NORMAL - BUILTIN) / OIDS_PER_BUILTIN) as usize);
const _: () = assert!(RELATIONS + (RELATION_ID_MAX + 1) * OIDS_PER_RELATION < FUNCTIONS);
const _: () =
    assert!(TEMPORARIES + (u32::MAX - FIRST_TEMPORARY + 1) * OIDS_PER_RELATION == SCHEMAS);
// Indexes and constraints have a quarter of a range each, and column defaults have half of it.
const _: () = assert!(2 * CONSTRAINTS_MAX < OIDS_PER_RELATION as usize / 4);
const _: () = assert!(COLUMNS_MAX <= OIDS_PER_RELATION as usize / 2);

/// The role that owns all built-in objects.
pub(super) const LEDGER_ROLE: u32 = 10;
/// The role that owns the schema `public`, as in PostgreSQL.
pub(super) const DATABASE_OWNER: u32 = 6_171;
/// The catalog tables by which `pg_depend` and `pg_description` tell the kind of an object.
pub(super) const PG_TYPE: u32 = 1_247;
pub(super) const PG_PROC: u32 = 1_255;
pub(super) const PG_CLASS: u32 = 1_259;
pub(super) const PG_ATTRDEF: u32 = 2_604;
pub(super) const PG_CONSTRAINT: u32 = 2_606;
pub(super) const PG_NAMESPACE: u32 = 2_615;
pub(super) const PG_REWRITE: u32 = 2_618;
pub(super) const PG_EXTENSION: u32 = 3_079;
/// The extension whose members are the ledger's tables.
pub(super) const EXTENSION: u32 = 13_998;
/// The database.
pub(crate) const DATABASE: u32 = 16_383;

/// Computes FNV-1a, which is stable across versions, unlike library hashers.
fn hash(bytes: &[u8]) -> u32 {
    let mix = |hash: u32, byte: &u8| (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193);
    bytes.iter().fold(0x811c_9dc5, mix)
}

/// Returns the OID of one of the ledger's tables, or 0 if there is none of that name.
pub(crate) fn builtin(name: &str) -> u32 {
    let mut tables = (0..).zip(BUILTIN_TABLES);
    let found = tables.find(|(_, table)| table.name == name);
    found.map_or(0, |(position, _)| BUILTIN + position * OIDS_PER_BUILTIN)
}

/// Returns the OID of a user-defined relation.
pub(crate) fn relation(id: RelationId) -> u32 {
    if let Some(offset) = id.0.checked_sub(FIRST_TEMPORARY) {
        return TEMPORARIES + offset * OIDS_PER_RELATION;
    }
    RELATIONS + id.0.min(RELATION_ID_MAX) * OIDS_PER_RELATION
}

/// Returns whether an OID is that of a temporary relation, or of one of its parts.
pub(crate) fn is_temporary(oid: u32) -> bool {
    (TEMPORARIES..SCHEMAS).contains(&oid)
}

/// Returns the user-defined relation that has this OID, whether or not it exists.
pub(crate) fn relation_id(oid: u32) -> Option<RelationId> {
    let (first, base) =
        if is_temporary(oid) { (FIRST_TEMPORARY, TEMPORARIES) } else { (0, RELATIONS) };
    let id = RelationId(first + oid.checked_sub(base)? / OIDS_PER_RELATION);
    (relation(id) == oid).then_some(id)
}

/// Returns the OID of a table's counterpart in `kanjo_history`.
pub(crate) fn history(table: u32) -> u32 {
    HISTORIES.saturating_add(table)
}

pub(super) fn schema(name: &str) -> u32 {
    match name {
        "pg_catalog" => 11,
        "public" => 2_200,
        "information_schema" => 13_000,
        "kanjo" => 13_999,
        _ => SCHEMAS + (hash(name.as_bytes()) >> 4),
    }
}

/// Returns the OID of the role of a ledger user.
pub(super) fn user(user: UserId) -> u32 {
    ROLES + (hash(&user.0) >> 4)
}

/// Returns the OID of any other role.
pub(super) fn role(name: &str) -> u32 {
    ROLES + (hash(name.as_bytes()) >> 4)
}

/// Returns the range of the relation to which an object belongs.
pub(super) fn range_of(oid: u32) -> RangeInclusive<u32> {
    let size = match oid {
        ..BUILTIN => 1,
        BUILTIN..FIRST_NORMAL => OIDS_PER_BUILTIN,
        _ => OIDS_PER_RELATION,
    };
    oid & !(size - 1)..=oid | (size - 1)
}

/// The kinds of objects that belong to a relation.
#[derive(Clone, Copy)]
pub(super) enum Part {
    Index,
    Constraint,
    /// A column default, or the rule of a view.
    Default,
}

/// Returns the OID of a relation's part with a zero-based position.
pub(super) fn part(relation: u32, part: Part, position: usize) -> u32 {
    let quarter = (range_of(relation).end() - relation + 1) / 4;
    let first = match part {
        Part::Index => 1,
        Part::Constraint => quarter,
        Part::Default => 2 * quarter,
    };
    relation + first + u32::try_from(position).unwrap_or(0)
}

/// Replaces each OID that a stored expression names as a `regclass`, as in
/// `nextval('1052672'::regclass)` or `'{1052672,1056768}'::regclass[]`.
pub(crate) fn map_regclasses(expression: &str, mut map: impl FnMut(u32) -> u32) -> String {
    const CAST: &str = "'::regclass";
    const SEPARATORS: [char; 3] = ['{', ',', '}'];
    let mut mapped = String::with_capacity(expression.len());
    for part in expression.split_inclusive(CAST) {
        let Some((start, literal)) = part.strip_suffix(CAST).and_then(|it| it.rsplit_once('\''))
        else {
            mapped += part;
            continue;
        };
        mapped.extend([start, "'"]);
        for element in literal.split_inclusive(SEPARATORS) {
            let digits = element.trim_end_matches(SEPARATORS);
            match digits.parse() {
                Ok(oid) => mapped += &element.replacen(digits, &map(oid).to_string(), 1),
                Err(_) => mapped += element,
            }
        }
        mapped += CAST;
    }
    mapped
}

/// Returns the OIDs that [`map_regclasses`] would replace.
pub(crate) fn regclasses(expression: &str) -> Vec<u32> {
    let mut oids = Vec::new();
    map_regclasses(expression, |oid| {
        oids.push(oid);
        oid
    });
    oids
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_oids_in_regclass_literals_are_replaced() {
        let text = "f('7', '7'::regclass, '{{7,NULL},{8,9}}'::regclass[], 'a'::regclass) || '7'";
        assert_eq!(regclasses(text), [7, 7, 8, 9]);
        assert_eq!(
            map_regclasses(text, |oid| oid * 10),
            "f('7', '70'::regclass, '{{70,NULL},{80,90}}'::regclass[], 'a'::regclass) || '7'"
        );
    }
}
