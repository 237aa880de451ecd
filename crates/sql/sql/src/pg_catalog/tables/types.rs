//! The PostgreSQL types of columns and results.

use crate::pg_catalog::interpreter::value::Datum;
use pgwire::api::Type;

/// A type as listed in `pg_type`.
pub(crate) struct TypeInfo {
    pub ty: Type,
    /// The corresponding array type.
    pub array: Option<Type>,
    /// The size in bytes, or -1 if it is variable.
    pub length: i16,
    pub category: &'static str,
    /// The SQL name, which may differ from the internal name.
    pub sql: &'static str,
}

const fn info(
    ty: Type,
    array: Type,
    length: i16,
    category: &'static str,
    sql: &'static str,
) -> TypeInfo {
    TypeInfo { ty, array: Some(array), length, category, sql }
}

/// All types, in OID order.
pub(crate) static TYPES: &[TypeInfo] = &[
    info(Type::BOOL, Type::BOOL_ARRAY, 1, "B", "boolean"),
    info(Type::BYTEA, Type::BYTEA_ARRAY, -1, "U", "bytea"),
    info(Type::CHAR, Type::CHAR_ARRAY, 1, "Z", "\"char\""),
    info(Type::NAME, Type::NAME_ARRAY, 64, "S", "name"),
    info(Type::INT8, Type::INT8_ARRAY, 8, "N", "bigint"),
    info(Type::INT2, Type::INT2_ARRAY, 2, "N", "smallint"),
    info(Type::INT2_VECTOR, Type::INT2_VECTOR_ARRAY, -1, "A", "int2vector"),
    info(Type::INT4, Type::INT4_ARRAY, 4, "N", "integer"),
    info(Type::REGPROC, Type::REGPROC_ARRAY, 4, "N", "regproc"),
    info(Type::TEXT, Type::TEXT_ARRAY, -1, "S", "text"),
    info(Type::OID, Type::OID_ARRAY, 4, "N", "oid"),
    info(Type::XID, Type::XID_ARRAY, 4, "U", "xid"),
    info(Type::OID_VECTOR, Type::OID_VECTOR_ARRAY, -1, "A", "oidvector"),
    info(Type::JSON, Type::JSON_ARRAY, -1, "U", "json"),
    TypeInfo {
        ty: Type::PG_NODE_TREE,
        array: None,
        length: -1,
        category: "Z",
        sql: "pg_node_tree",
    },
    info(Type::FLOAT4, Type::FLOAT4_ARRAY, 4, "N", "real"),
    info(Type::FLOAT8, Type::FLOAT8_ARRAY, 8, "N", "double precision"),
    TypeInfo { ty: Type::UNKNOWN, array: None, length: -2, category: "X", sql: "unknown" },
    info(Type::ACLITEM, Type::ACLITEM_ARRAY, 12, "U", "aclitem"),
    info(Type::BPCHAR, Type::BPCHAR_ARRAY, -1, "S", "character"),
    info(Type::VARCHAR, Type::VARCHAR_ARRAY, -1, "S", "character varying"),
    info(Type::DATE, Type::DATE_ARRAY, 4, "D", "date"),
    info(Type::TIME, Type::TIME_ARRAY, 8, "D", "time without time zone"),
    info(Type::TIMESTAMP, Type::TIMESTAMP_ARRAY, 8, "D", "timestamp without time zone"),
    info(Type::TIMESTAMPTZ, Type::TIMESTAMPTZ_ARRAY, 8, "D", "timestamp with time zone"),
    info(Type::INTERVAL, Type::INTERVAL_ARRAY, 16, "T", "interval"),
    info(Type::NUMERIC, Type::NUMERIC_ARRAY, -1, "N", "numeric"),
    info(Type::REGCLASS, Type::REGCLASS_ARRAY, 4, "N", "regclass"),
    info(Type::REGTYPE, Type::REGTYPE_ARRAY, 4, "N", "regtype"),
    info(Type::RECORD, Type::RECORD_ARRAY, -1, "P", "record"),
    TypeInfo { ty: Type::VOID, array: None, length: 4, category: "P", sql: "void" },
    info(Type::UUID, Type::UUID_ARRAY, 16, "U", "uuid"),
    info(Type::JSONB, Type::JSONB_ARRAY, -1, "U", "jsonb"),
    info(Type::REGNAMESPACE, Type::REGNAMESPACE_ARRAY, 4, "N", "regnamespace"),
];

/// Alternative type names.
const ALIASES: &[(&str, Type)] = &[
    ("int", Type::INT4),
    ("decimal", Type::NUMERIC),
    ("char", Type::BPCHAR),
    ("string", Type::TEXT),
    ("float", Type::FLOAT8),
    ("timestamp", Type::TIMESTAMP),
    ("time", Type::TIME),
];

/// Looks up a type by its internal name (`int4`, `_int4`) or SQL name (`integer`, `integer[]`).
pub(crate) fn by_name(name: &str) -> Option<Type> {
    let name = name.trim().to_lowercase();
    let name = name.strip_prefix("pg_catalog.").unwrap_or(&name);
    if let Some(item) = name.strip_suffix("[]").or_else(|| name.strip_prefix('_')) {
        let item = by_name(item)?;
        return TYPES.iter().find(|info| info.ty == item)?.array.clone();
    }
    // Ignore precision and length.
    let (name, rest) = name.split_once('(').unwrap_or((name, ""));
    let rest = rest.split_once(')').map_or("", |(_, rest)| rest);
    let name = format!("{}{rest}", name.trim_end());
    let alias = ALIASES.iter().find(|(alias, _)| *alias == name);
    alias.map(|(_, ty)| ty.clone()).or_else(|| {
        let mut types = TYPES.iter();
        types.find(|info| info.ty.name() == name || info.sql == name).map(|ty| ty.ty.clone())
    })
}

/// Returns the OID of the named type.
pub(crate) fn oid_by_name(name: &str) -> Option<Datum> {
    by_name(name).map(|ty| Datum::int(ty.oid()))
}

/// Formats a type OID and modifier as SQL, like `format_type`.
pub(crate) fn format_type(oid: i64, modifier: Option<i64>) -> String {
    let is = |ty: &Type| i64::from(ty.oid()) == oid;
    for info in TYPES {
        if info.array.as_ref().is_some_and(is) {
            return format!("{}[]", info.sql);
        }
        if !is(&info.ty) {
            continue;
        }
        let modifier = modifier.filter(|modifier| *modifier >= 4).map(|modifier| modifier - 4);
        return match (modifier, &info.ty) {
            (Some(modifier), &Type::NUMERIC) => {
                format!("numeric({},{})", modifier >> 16, modifier & 0xffff)
            }
            (Some(length), &(Type::VARCHAR | Type::BPCHAR)) => format!("{}({length})", info.sql),
            _ => info.sql.to_owned(),
        };
    }
    match oid {
        0 => "-".to_owned(),
        _ => "???".to_owned(),
    }
}
