//! The non-empty `pg_catalog` tables that do not describe relations: schemas, types, roles,
//! settings and functions.

use super::context::CatalogContext;
use super::definition::{self, FUNCTIONS};
use super::oid;
use super::table::{Cell, PG_CATALOG, RowId, Table, listed};
use super::types::{self, TYPES};
use crate::pg_catalog::interpreter::value::{self, Datum};
use crate::query::engine::DATABASE;
use pgwire::api::Type;

pub(crate) fn tables() -> Vec<Table> {
    vec![
        namespace(),
        type_(),
        collation(),
        access_method(),
        database(),
        tablespace(),
        roles(),
        users(),
        settings(),
        functions(),
    ]
}

pub(crate) fn table(
    oid: u32,
    name: &'static str,
    columns: &'static str,
    items: fn(&CatalogContext) -> Vec<RowId>,
    cells: Vec<(&'static str, Cell)>,
) -> Table {
    Table::new(PG_CATALOG, oid, name, columns, items, cells)
}

/// Returns the collation OID of a type. Text is compared bytewise (collation `C`).
pub(crate) fn collation_of(of: &Type) -> Datum {
    let is_text = matches!(*of, Type::TEXT | Type::VARCHAR | Type::NAME | Type::BPCHAR);
    Datum::int(if is_text { C_COLLATION } else { 0 })
}

const C_COLLATION: u32 = 950;

fn namespace() -> Table {
    table(
        2615,
        "pg_namespace",
        "oid:oid nspname:name nspowner:oid=10 nspacl:_aclitem",
        |world| listed(world.model.schemas.len()),
        vec![
            (
                "oid",
                Cell::Other(|world, at| {
                    world.model.schemas.get(at).map_or(Datum::Null, |(oid, _)| Datum::int(*oid))
                }),
            ),
            (
                "nspname",
                Cell::Other(|world, at| {
                    Datum::option(world.model.schemas.get(at).map(|(_, name)| name))
                }),
            ),
        ],
    )
}

/// Returns the type in row `at` of `pg_type`: base types come first, then their array types.
fn type_at(at: usize) -> Option<(Type, &'static types::TypeInfo, bool)> {
    if let Some(known) = TYPES.get(at) {
        return Some((known.ty.clone(), known, false));
    }
    let known = TYPES.get(at - TYPES.len())?;
    Some((known.array.clone()?, known, true))
}

macro_rules! of_type {
    ($of:ident, $known:ident, $is_array:ident => $value:expr) => {
        Cell::Other(|_, at| {
            type_at(at).map_or(Datum::Null, |($of, $known, $is_array)| {
                let _ = (&$of, $known, $is_array);
                $value
            })
        })
    };
}

fn type_() -> Table {
    table(
        1247,
        "pg_type",
        "oid:oid typname:name typnamespace:oid=11 typowner:oid=10 typlen:int2 typbyval:bool=f \
         typtype:char typcategory:char typispreferred:bool=f typisdefined:bool=t typdelim:char=, \
         typrelid:oid=0 typsubscript:regproc=- typelem:oid typarray:oid typinput:regproc \
         typoutput:regproc typreceive:regproc typsend:regproc typmodin:regproc=- \
         typmodout:regproc=- typanalyze:regproc=- typalign:char=i typstorage:char=p \
         typnotnull:bool=f typbasetype:oid=0 typtypmod:int4=-1 typndims:int4=0 typcollation:oid \
         typdefaultbin:pg_node_tree typdefault:text typacl:_aclitem",
        |_| (0..2 * TYPES.len()).filter(|at| type_at(*at).is_some()).map(|at| (at, 0)).collect(),
        vec![
            ("oid", of_type!(of, known, is_array => Datum::int(of.oid()))),
            ("typname", of_type!(of, known, is_array => Datum::text(of.name()))),
            (
                "typlen",
                of_type!(of, known, is_array => {
                    Datum::int(if is_array { -1 } else { known.length })
                }),
            ),
            (
                "typtype",
                of_type!(of, known, is_array => {
                    let is_pseudo = matches!(known.category, "P" | "X");
                    Datum::text(if is_pseudo { "p" } else { "b" })
                }),
            ),
            (
                "typcategory",
                of_type!(of, known, is_array => {
                    Datum::text(if is_array { "A" } else { known.category })
                }),
            ),
            (
                "typelem",
                of_type!(of, known, is_array => {
                    Datum::int(value::item_type(&of).map_or(0, Type::oid))
                }),
            ),
            (
                "typarray",
                of_type!(of, known, is_array => {
                    let array = known.array.as_ref().filter(|_| !is_array);
                    Datum::int(array.map_or(0, Type::oid))
                }),
            ),
            ("typinput", of_type!(of, known, is_array => io_function(&of, is_array, "in"))),
            ("typoutput", of_type!(of, known, is_array => io_function(&of, is_array, "out"))),
            ("typreceive", of_type!(of, known, is_array => io_function(&of, is_array, "recv"))),
            ("typsend", of_type!(of, known, is_array => io_function(&of, is_array, "send"))),
            ("typcollation", of_type!(of, known, is_array => collation_of(&of))),
        ],
    )
}

/// Returns the name of a type's I/O function. Drivers use it to recognise array types.
fn io_function(of: &Type, is_array: bool, suffix: &str) -> Datum {
    match is_array {
        true => Datum::text(format!("array_{suffix}")),
        false => Datum::text(format!("{}{suffix}", of.name())),
    }
}

fn collation() -> Table {
    table(
        3456,
        "pg_collation",
        "oid:oid=950 collname:name=C collnamespace:oid=11 collowner:oid=10 collprovider:char=c \
         collisdeterministic:bool=t collencoding:int4=-1 collcollate:text=C collctype:text=C \
         colliculocale:text collversion:text",
        |_| listed(1),
        vec![],
    )
}

fn access_method() -> Table {
    table(
        2601,
        "pg_am",
        "oid:oid=403 amname:name=btree amhandler:regproc=bthandler amtype:char=i",
        |_| listed(1),
        vec![],
    )
}

fn database() -> Table {
    table(
        1262,
        "pg_database",
        "oid:oid datname:name datdba:oid=10 encoding:int4=6 datlocprovider:char=c \
         datistemplate:bool=f datallowconn:bool=t datconnlimit:int4=-1 datfrozenxid:xid=0 \
         datminmxid:xid=0 dattablespace:oid=1663 datcollate:text=C datctype:text=C \
         daticulocale:text datcollversion:text datacl:_aclitem",
        |_| listed(1),
        vec![
            ("oid", Cell::Other(|_, _| Datum::int(oid::DATABASE))),
            ("datname", Cell::Other(|_, _| Datum::text(DATABASE))),
        ],
    )
}

fn tablespace() -> Table {
    table(
        1213,
        "pg_tablespace",
        "oid:oid=1663 spcname:name=pg_default spcowner:oid=10 spcacl:_aclitem spcoptions:_text",
        |_| listed(1),
        vec![],
    )
}

macro_rules! role {
    ($role:ident => $value:expr) => {
        Cell::Other(|world, at| world.roles.values().nth(at).map_or(Datum::Null, |$role| $value))
    };
}

fn roles() -> Table {
    table(
        12_000,
        "pg_roles",
        "rolname:name rolsuper:bool=f rolinherit:bool=t rolcreaterole:bool=f rolcreatedb:bool=f \
         rolcanlogin:bool rolreplication:bool=f rolconnlimit:int4=-1 rolpassword:text \
         rolvaliduntil:timestamptz rolbypassrls:bool=f rolconfig:_text oid:oid",
        |world| listed(world.roles.len()),
        vec![
            ("rolname", role!(role => Datum::text(&role.name))),
            ("rolcanlogin", role!(role => Datum::Bool(role.can_login))),
            ("oid", role!(role => Datum::int(role.oid))),
        ],
    )
}

fn users() -> Table {
    table(
        12_014,
        "pg_user",
        "usename:name usesysid:oid usecreatedb:bool=f usesuper:bool=f userepl:bool=f \
         usebypassrls:bool=f passwd:text valuntil:timestamptz useconfig:_text",
        |world| listed(world.roles.len()),
        vec![
            ("usename", role!(role => Datum::text(&role.name))),
            ("usesysid", role!(role => Datum::int(role.oid))),
        ],
    )
}

fn settings() -> Table {
    table(
        12_104,
        "pg_settings",
        "name:text setting:text unit:text category:text=Kanjo short_desc:text extra_desc:text \
         context:text=internal vartype:text=string source:text=default min_val:text max_val:text \
         enumvals:_text boot_val:text reset_val:text sourcefile:text sourceline:int4 \
         pending_restart:bool=f",
        |world| listed(world.settings.len()),
        ["name", "setting", "short_desc", "boot_val", "reset_val"]
            .into_iter()
            .map(|column| {
                let cell: fn(&CatalogContext, usize) -> Datum = match column {
                    "name" => |world, at| Datum::option(world.settings.get(at).map(|of| of.name)),
                    "short_desc" => {
                        |world, at| Datum::option(world.settings.get(at).map(|of| of.description))
                    }
                    _ => |world, at| Datum::option(world.settings.get(at).map(|of| &of.value)),
                };
                (column, Cell::Other(cell))
            })
            .collect(),
    )
}

macro_rules! function {
    ($function:ident => $value:expr) => {
        Cell::Other(|_, at| FUNCTIONS.get(at).map_or(Datum::Null, |$function| $value))
    };
}

/// Builds `pg_proc`, which lists Kanjo's built-in functions.
fn functions() -> Table {
    table(
        1255,
        "pg_proc",
        "oid:oid proname:name pronamespace:oid proowner:oid=10 prolang:oid=12 procost:float4=1 \
         prorows:float4=0 provariadic:oid=0 prosupport:regproc=- prokind:char=f prosecdef:bool=f \
         proleakproof:bool=f proisstrict:bool=f proretset:bool=f provolatile:char=v \
         proparallel:char=u pronargs:int2 pronargdefaults:int2=0 prorettype:oid \
         proargtypes:oidvector proallargtypes:_oid proargmodes:_char proargnames:_text \
         proargdefaults:pg_node_tree protrftypes:_oid prosrc:text probin:text \
         prosqlbody:pg_node_tree proconfig:_text proacl:_aclitem",
        |_| listed(FUNCTIONS.len()),
        vec![
            ("oid", Cell::Other(|_, at| Datum::Int(definition::function_oid(at)))),
            ("proname", function!(function => Datum::text(function.name))),
            ("pronamespace", Cell::Other(|_, _| Datum::int(oid::schema("kanjo")))),
            ("pronargs", function!(function => Datum::count(function.arguments.len()))),
            ("prorettype", function!(function => Datum::int(function.returns.oid()))),
            (
                "proargtypes",
                function!(function => {
                    Datum::list(function.arguments.iter().map(|(_, of)| Datum::int(of.oid())))
                }),
            ),
            (
                "proargnames",
                function!(function => {
                    Datum::list(function.arguments.iter().map(|(name, _)| Datum::text(name)))
                }),
            ),
            ("prosrc", function!(function => Datum::text(function.name))),
        ],
    )
}
