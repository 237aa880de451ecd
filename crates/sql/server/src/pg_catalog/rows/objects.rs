//! The rows that describe schemas, roles, settings and the fixed objects of the database.

use super::array;
use crate::pg_catalog::context::Context;
use crate::pg_catalog::table::{Rows, set};
use crate::pg_catalog::{PG_CATALOG, oid};
use crate::query::catalog::{PUBLIC, TEMPORARY};
use crate::query::engine::DATABASE;
use kanjo_sql_types::{Result, Type};
use std::collections::BTreeSet;

pub(in crate::pg_catalog) const EXTENSION_COMMENT: &str = "the ledger's tables and functions";

const ACCESS_METHODS: [(u32, &str); 7] = [
    (2, "heap"),
    (403, "btree"),
    (405, "hash"),
    (783, "gist"),
    (2742, "gin"),
    (3580, "brin"),
    (4000, "spgist"),
];

/// Stands for all enums. It has the OID of `anyenum`.
const ANY_ENUM: Type = Type::enumeration(3_500);

/// The operator classes of `btree`: OID, name and type. The first of a type is its default.
const OPERATOR_CLASSES: &[(u32, &str, Type)] = &[
    (10_000, "array_ops", Type::TEXT.array()),
    (10_003, "bool_ops", Type::BOOL),
    (10_004, "bpchar_ops", Type::BPCHAR),
    (4_219, "bpchar_pattern_ops", Type::BPCHAR),
    (10_006, "bytea_ops", Type::BYTEA),
    (3_122, "date_ops", Type::DATE),
    (10_069, "enum_ops", ANY_ENUM),
    (10_012, "float4_ops", Type::FLOAT4),
    (3_123, "float8_ops", Type::FLOAT8),
    (1_979, "int2_ops", Type::INT2),
    (1_978, "int4_ops", Type::INT4),
    (3_124, "int8_ops", Type::INT8),
    (10_022, "interval_ops", Type::INTERVAL),
    (10_088, "jsonb_ops", Type::JSONB),
    (3_125, "numeric_ops", Type::NUMERIC),
    (3_126, "text_ops", Type::TEXT),
    (4_217, "text_pattern_ops", Type::TEXT),
    (10_044, "varchar_ops", Type::TEXT),
    (4_218, "varchar_pattern_ops", Type::TEXT),
    (10_038, "time_ops", Type::TIME),
    (3_128, "timestamp_ops", Type::TIMESTAMP),
    (3_127, "timestamptz_ops", Type::TIMESTAMPTZ),
    (10_065, "uuid_ops", Type::UUID),
];

pub(super) fn access_method(name: &str) -> u32 {
    ACCESS_METHODS.iter().find(|(_, known)| *known == name).map_or(0, |(oid, _)| *oid)
}

/// Returns the OID of the named operator class, or else of the type's default one.
pub(super) fn operator_class(name: Option<&str>, ty: Type) -> u32 {
    let named = OPERATOR_CLASSES.iter().find(|(_, known, _)| Some(*known) == name);
    let indexed = match ty {
        Type { is_array: true, .. } => Type::TEXT.array(),
        Type::VARCHAR => Type::TEXT,
        _ if ty.enum_oid().is_some() => ANY_ENUM,
        _ => ty,
    };
    named
        .or_else(|| OPERATOR_CLASSES.iter().find(|(_, _, known)| *known == indexed))
        .map_or(0, |(oid, ..)| *oid)
}

pub(super) fn operator_classes(_: &Context<'_>, rows: &mut Rows) -> Result<()> {
    for &(oid, name, ty) in OPERATOR_CLASSES {
        set!(rows.add(); oid: oid, opcname: name, opcintype: ty.oid(), opcdefault: operator_class(None, ty) == oid);
    }
    Ok(())
}

pub(super) fn access_methods(_: &Context<'_>, rows: &mut Rows) -> Result<()> {
    for (oid, name) in ACCESS_METHODS {
        set!(rows.add(); oid: oid, amname: name, amtype: if name == "heap" { "t" } else { "i" });
    }
    Ok(())
}

pub(super) fn collations(_: &Context<'_>, rows: &mut Rows) -> Result<()> {
    set!(rows.add(); oid: 100, collname: "default", collprovider: "d");
    for (oid, name) in [(950, "C"), (951, "POSIX")] {
        set!(rows.add(); oid: oid, collname: name, collprovider: "c", collcollate: name, collctype: name);
    }
    Ok(())
}

/// Adds the rows of `pg_namespace` or `schemata`.
pub(super) fn schemas(context: &Context<'_>, rows: &mut Rows) -> Result<()> {
    for (name, schema) in context.schemas() {
        let items = || {
            array(
                [(schema.owner, "UC"), (0, "U")]
                    .map(|(to, letters)| context.acl_item(to, letters, schema.owner)),
            )
        };
        set!(rows.add();
            oid: schema.oid, nspname: name, nspowner: schema.owner, nspacl: (name == "public").then(items),
            schema_name: name, schema_owner: context.role_name(schema.owner),
        );
    }
    Ok(())
}

pub(super) fn descriptions(context: &Context<'_>, rows: &mut Rows) -> Result<()> {
    set!(rows.add(); classoid: oid::PG_EXTENSION, objoid: oid::EXTENSION, description: EXTENSION_COMMENT);
    for (_, schema) in context.schemas().filter(|(_, schema)| schema.comment.is_some()) {
        set!(rows.add(); classoid: oid::PG_NAMESPACE, objoid: schema.oid, description: schema.comment.as_deref());
    }
    for (ty, record) in context.enums().filter(|(_, record)| record.comment.is_some()) {
        set!(rows.add(); classoid: oid::PG_TYPE, objoid: ty.oid(), description: record.comment.as_deref());
    }
    Ok(())
}

pub(super) fn roles(context: &Context<'_>, rows: &mut Rows) -> Result<()> {
    for (oid, role) in context.roles() {
        set!(rows.add(); oid: oid, rolname: role.name, rolcanlogin: role.can_login);
    }
    Ok(())
}

pub(super) fn users(context: &Context<'_>, rows: &mut Rows) -> Result<()> {
    for (oid, role) in context.roles().into_iter().filter(|(_, role)| role.can_login) {
        set!(rows.add(); usesysid: oid, usename: role.name);
    }
    Ok(())
}

pub(super) fn settings(context: &Context<'_>, rows: &mut Rows) -> Result<()> {
    for setting in context.statement.settings() {
        set!(rows.add();
            name: setting.name, setting: setting.setting, unit: setting.unit, short_desc: setting.description,
            context: if setting.is_fixed { "internal" } else { "user" },
        );
    }
    Ok(())
}

pub(super) fn cursors(context: &Context<'_>, rows: &mut Rows) -> Result<()> {
    for cursor in context.statement.session.declared_cursors() {
        set!(rows.add();
            name: &*cursor.name, statement: &*cursor.query, is_holdable: cursor.is_held,
            is_scrollable: cursor.scrolls, creation_time: cursor.time,
        );
    }
    Ok(())
}

/// Adds the names to which a client can connect: the default database and the users' schemas.
pub(super) fn databases(context: &Context<'_>, rows: &mut Rows) -> Result<()> {
    let own = context.statement.database();
    let schemas = context
        .schemas()
        .filter(|(name, it)| it.relation.is_some() && ![PUBLIC, TEMPORARY].contains(name));
    let names: BTreeSet<&str> = schemas.map(|(name, _)| name).chain([DATABASE, own]).collect();
    for name in names {
        set!(rows.add(); oid: if name == DATABASE { oid::DATABASE } else { oid::schema(name) }, datname: name);
    }
    Ok(())
}

/// Adds the row of `pg_extension` or `pg_available_extensions`.
pub(super) fn extension(_: &Context<'_>, rows: &mut Rows) -> Result<()> {
    set!(rows.add(); oid: oid::EXTENSION, extnamespace: oid::schema(PG_CATALOG), comment: EXTENSION_COMMENT);
    Ok(())
}

/// Adds the only row of a table whose values are all in `definitions.txt`.
pub(super) fn single(_: &Context<'_>, rows: &mut Rows) -> Result<()> {
    rows.add();
    Ok(())
}
