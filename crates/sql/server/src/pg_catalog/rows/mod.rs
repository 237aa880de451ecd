//! The rows of the catalog's relations.

mod dependencies;
mod enums;
mod information_schema;
mod locks;
mod objects;
mod registry;
mod relations;

pub(super) use objects::EXTENSION_COMMENT;
pub(super) use registry::{PSEUDO_TYPES, param_name};

use super::table::{OtherRows, RelationRows, Source};
use kanjo_sql_types::{Array, Datum};

/// Returns the source of a relation's rows. Those not listed describe features that Kanjo lacks,
/// such as triggers, and are empty.
pub(super) fn source(name: &str) -> Source {
    use information_schema as standard;
    let each = |each: RelationRows, keys: &'static [&'static str]| Source {
        other: None,
        each: Some(each),
        keys,
    };
    let other = |other: OtherRows| Source { other: Some(other), each: None, keys: &[] };
    match name {
        "pg_class" => each(relations::class, &["oid", "relname"]),
        "pg_attribute" => each(relations::attributes, &["attrelid"]),
        "pg_attrdef" => each(relations::defaults, &["oid", "adrelid"]),
        "pg_constraint" => each(relations::constraints, &["oid", "conrelid"]),
        "pg_index" => each(relations::index, &["indexrelid", "indrelid"]),
        "pg_sequence" => each(relations::sequence, &["seqrelid"]),
        "pg_sequences" => each(relations::sequence, &["sequencename"]),
        "pg_rewrite" => each(relations::rule, &["oid", "ev_class"]),
        "pg_views" => each(relations::view, &["viewname"]),
        "pg_tables" => each(relations::table, &["tablename"]),
        "pg_indexes" => each(relations::index, &["tablename"]),
        "pg_stat_user_tables" | "pg_statio_user_tables" => {
            each(relations::user_table, &["relid", "relname"])
        }
        "pg_statio_all_tables" => each(relations::table, &["relid", "relname"]),
        "pg_stat_user_indexes" => each(relations::user_index, &["relid", "relname"]),
        "pg_init_privs" => each(relations::initial_privileges, &["objoid"]),
        "pg_description" => Source {
            other: Some(objects::descriptions),
            ..each(relations::descriptions, &["objoid"])
        },
        "pg_depend" => {
            Source { other: Some(dependencies::others), ..each(dependencies::relation, &["objid"]) }
        }
        "pg_namespace" | "schemata" => other(objects::schemas),
        "pg_roles" => other(objects::roles),
        "pg_user" => other(objects::users),
        "pg_cursors" => other(objects::cursors),
        "pg_locks" => other(locks::locks),
        "pg_settings" => other(objects::settings),
        "pg_am" => other(objects::access_methods),
        "pg_collation" => other(objects::collations),
        "pg_opclass" => other(objects::operator_classes),
        "pg_database" => other(objects::databases),
        "pg_extension" | "pg_available_extensions" => other(objects::extension),
        "pg_language" | "pg_tablespace" | "character_sets" | "information_schema_catalog_name" => {
            other(objects::single)
        }
        "pg_type" => Source { keys: &["oid"], ..other(registry::types) },
        "pg_enum" => Source { keys: &["enumtypid"], ..other(enums::labels) },
        "pg_proc" | "routines" => other(registry::functions),
        "pg_operator" => other(registry::operators),
        "pg_cast" => other(registry::casts),
        "tables" => each(standard::table, &["table_name"]),
        "views" => each(standard::view, &["table_name"]),
        "columns" => each(standard::columns, &["table_name"]),
        "sequences" => each(standard::sequence, &["sequence_name"]),
        "table_constraints" => each(standard::constraints, &["table_name"]),
        "check_constraints" => each(standard::checks, &[]),
        "referential_constraints" => each(standard::foreign_keys, &[]),
        "key_column_usage" => each(standard::key_columns, &["table_name"]),
        "constraint_column_usage" => each(standard::constrained_columns, &[]),
        "constraint_table_usage" => each(standard::constrained_tables, &[]),
        "table_privileges" | "role_table_grants" => {
            each(standard::table_privileges, &["table_name"])
        }
        "column_privileges" => each(standard::column_privileges, &["table_name"]),
        "view_table_usage" => each(standard::view_tables, &["view_name"]),
        "view_column_usage" => each(standard::view_columns, &["view_name"]),
        _ => Source::default(),
    }
}

fn array<T: Into<Datum>>(elements: impl IntoIterator<Item = T>) -> Array {
    Array::new(elements.into_iter().map(Into::into).collect())
}

/// Returns an `int2vector` or `oidvector`, whose subscripts start at 0.
fn vector<T: Into<Datum>>(elements: impl IntoIterator<Item = T>) -> Array {
    Array { lower: 0, ..array(elements) }
}

fn count(count: usize) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}
