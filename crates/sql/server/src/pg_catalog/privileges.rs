//! Access control lists and the privilege functions (sections 5.7 and 9.26 of the PostgreSQL
//! manual).

use super::context::Context;
use super::model::{Class, Kind};
use super::{names, oid};
use crate::providers::Scope;
use crate::providers::names::{LEDGER_SCHEMA, PUBLIC_TABLE};
use crate::query::catalog::{NO_USER, Relation};
use kanjo_auth::policy::has_rights;
use kanjo_sql_types::function::{Body, Call, Function, Param, RowSet};
use kanjo_sql_types::{Array, Datum, Result, SqlError, Type, code};
use kanjo_types::UserId;
use kanjo_types::relation::{
    RIGHT_DELETE, RIGHT_INSERT, RIGHT_REFERENCE, RIGHT_SELECT, RIGHT_UPDATE, RIGHTS_ALL,
};

/// A privilege's letter in an `aclitem`, its name, and the ledger's rights that amount to it.
pub(super) type Privilege = (char, &'static str, u8);

const TABLE: &[Privilege] = &[
    ('a', "INSERT", RIGHT_INSERT),
    ('r', "SELECT", RIGHT_SELECT),
    ('w', "UPDATE", RIGHT_UPDATE),
    ('d', "DELETE", RIGHT_DELETE),
    ('D', "TRUNCATE", RIGHTS_ALL),
    ('x', "REFERENCES", RIGHT_REFERENCE),
    ('t', "TRIGGER", RIGHTS_ALL),
];
const SEQUENCE: &[Privilege] =
    &[('r', "SELECT", RIGHT_SELECT), ('w', "UPDATE", RIGHT_UPDATE), ('U', "USAGE", RIGHT_INSERT)];
/// The privileges on all other objects. Everyone has those without rights, and every ledger user
/// may try to create something.
const OTHER: &[Privilege] = &[
    ('X', "EXECUTE", 0),
    ('U', "USAGE", 0),
    ('C', "CREATE", RIGHT_INSERT),
    ('T', "TEMPORARY", 0),
    ('T', "TEMP", 0),
    ('c', "CONNECT", 0),
];

/// Returns whether the client may see the definition of a relation.
pub(crate) fn may_see(scope: &Scope, relation: &Relation) -> bool {
    let has =
        |(_, _, rights): &Privilege| has_rights(&relation.record, scope.user.as_slice(), *rights);
    scope.viewer().reads_ledger() || relation.is_temporary() || TABLE.iter().any(has)
}

impl Class {
    /// Returns the privileges that exist for this kind of relation.
    pub(super) fn privileges(&self) -> &'static [Privilege] {
        if matches!(self.kind, Kind::Sequence) { SEQUENCE } else { TABLE }
    }
}

impl Context<'_> {
    /// Returns the grantees and their rights, starting with the owner. `PUBLIC` has the OID 0.
    pub(super) fn grants(&self, class: &Class) -> Vec<(u32, u8)> {
        let acl = self.scope.catalog.acl(&class.name).filter(|_| class.is_ledger_table());
        let granted: Vec<_> = match class.relation.as_ref().or(acl) {
            Some(relation) => {
                let rights = if class.relation.is_some() { RIGHTS_ALL } else { RIGHT_SELECT };
                let grants = relation.record.grants.iter();
                grants.map(|it| (it.to.map_or(0, oid::user), it.rights & rights)).collect()
            }
            None => {
                Vec::from_iter(self.permits(class, None, RIGHT_SELECT).then_some((0, RIGHT_SELECT)))
            }
        };
        let others = granted.into_iter().filter(|(grantee, _)| *grantee != class.owner());
        std::iter::once((class.owner(), RIGHTS_ALL)).chain(others).collect()
    }

    /// Returns whether a user, or else `PUBLIC`, has all of these rights.
    pub(super) fn permits(&self, class: &Class, user: Option<UserId>, rights: u8) -> bool {
        let Some(relation) = &class.relation else {
            let is_public = class.schema != LEDGER_SCHEMA || class.name == PUBLIC_TABLE;
            let is_granted = self.scope.is_granted(&self.scope.catalog, user, &class.name);
            return rights == RIGHT_SELECT && (is_public || is_granted);
        };
        let user = user.or(relation.is_temporary().then_some(NO_USER));
        has_rights(&relation.record, user.as_slice(), rights)
    }

    /// Returns whether the session has all of these rights.
    pub(super) fn permits_own(&self, class: &Class, rights: u8) -> bool {
        let reads_all = class.relation.is_none() && self.scope.grants.is_none();
        reads_all && rights == RIGHT_SELECT || self.permits(class, self.scope.user, rights)
    }

    /// Returns `relacl`, which is NULL if nothing is granted.
    pub(super) fn acl(&self, class: &Class) -> Datum {
        let grants = self.grants(class);
        let item = |(grantee, rights): &(u32, u8)| {
            let granted =
                class.privileges().iter().filter(|(_, _, needed)| rights & needed == *needed);
            self.acl_item(
                *grantee,
                &granted.map(|(letter, ..)| letter).collect::<String>(),
                class.owner(),
            )
        };
        let has_list = grants.len() > 1 && class.index().is_none();
        has_list.then(|| Array::new(grants.iter().map(item).collect())).into()
    }

    pub(super) fn acl_item(&self, grantee: u32, letters: &str, grantor: u32) -> Datum {
        format!("{}={letters}/{}", self.acl_role(grantee), self.acl_role(grantor)).into()
    }

    fn acl_role(&self, oid: u32) -> String {
        match self.role_name(oid) {
            _ if oid == 0 => String::new(),
            Some(name) if name.chars().all(|next| next.is_ascii_alphanumeric() || next == '_') => {
                name.to_owned()
            }
            Some(name) => format!("\"{}\"", name.replace('"', "\"\"")),
            None => oid.to_string(),
        }
    }

    /// Returns the user of the role that an argument gives by name or OID.
    fn user_of(&self, role: &Datum) -> Result<Option<UserId>> {
        let oid = match role {
            Datum::Text(name) if &**name == "public" => return Ok(None),
            Datum::Text(name) => {
                let quoted = kanjo_sql_engine::syntax::quote_identifier(name);
                i64::from(names::object_id(self.statement, Type::REGROLE, &quoted)?)
            }
            Datum::Int(oid) => *oid,
            _ => 0,
        };
        Ok(self
            .roles()
            .into_iter()
            .find(|(known, _)| i64::from(*known) == oid)
            .and_then(|(_, role)| role.user))
    }

    /// Returns the OID of the object that an argument gives by name or OID.
    fn object_of(&self, ty: Type, object: &Datum) -> Result<u32> {
        match object {
            Datum::Text(name) => names::object_id(self.statement, ty, name),
            Datum::Int(oid) => Ok(u32::try_from(*oid).unwrap_or(0)),
            _ => Ok(0),
        }
    }
}

/// Returns the privilege functions.
pub(super) fn functions() -> Vec<Function> {
    let mut functions = Vec::new();
    let mut add = |name, objects: &[Type], extra: &[Type], body| {
        for role in [&[][..], &[Type::NAME], &[Type::OID]] {
            let of = |object: &Type| {
                Function::scalar(
                    name,
                    &[role, &[*object], extra, &[Type::TEXT]].concat(),
                    Type::BOOL,
                    body,
                )
            };
            functions.extend(objects.iter().map(of).map(Function::stable));
        }
    };
    let objects = &[Type::TEXT, Type::OID];
    for name in ["has_table_privilege", "has_any_column_privilege", "has_sequence_privilege"] {
        add(name, objects, &[], |call| has_relation_privilege(call, 2));
    }
    for column in [Type::TEXT, Type::INT2] {
        add("has_column_privilege", objects, &[column], |call| has_relation_privilege(call, 3));
    }
    add("has_schema_privilege", objects, &[], has_schema_privilege);
    for name in [
        "has_database_privilege",
        "has_function_privilege",
        "has_type_privilege",
        "has_language_privilege",
    ] {
        add(name, objects, &[], |call| {
            let (_, user, _, wanted) = arguments(call, 2)?;
            has_any(wanted, OTHER, |rights| rights == 0 || rights == RIGHT_INSERT && user.is_some())
        });
    }
    add("pg_has_role", &[Type::NAME, Type::OID], &[], |call| {
        let (context, user, role, wanted) = arguments(call, 2)?;
        let other = role.first().map_or(Ok(None), |role| context.user_of(role))?;
        has_any(wanted, &[('U', "USAGE", 0), ('M', "MEMBER", 0)], |_| {
            user.is_some() && user == other
        })
    });
    let list = Type::ACLITEM.array();
    let columns = [
        ("grantor", Type::OID),
        ("grantee", Type::OID),
        ("privilege_type", Type::TEXT),
        ("is_grantable", Type::BOOL),
    ];
    let explode = Function::new("aclexplode", &[list], Type::RECORD, Body::Set(explode));
    functions.push(explode.with_columns(&columns.map(|(name, ty)| (name, Param::Of(ty)))).stable());
    functions.push(
        Function::scalar("acldefault", &[Type::CHAR, Type::OID], list, default_list).stable(),
    );
    functions
}

/// Splits the arguments into the user, the object and the privileges. The user is the session's
/// unless there are more than `count` arguments.
fn arguments<'a>(
    call: &Call<'a>,
    count: usize,
) -> Result<(Context<'a>, Option<UserId>, &'a [Datum], &'a str)> {
    let context = Context::of(call.env)?;
    let (user, rest) = match call.args {
        [role, rest @ ..] if rest.len() == count => (context.user_of(role)?, rest),
        rest => (context.scope.user, rest),
    };
    let [object @ .., Datum::Text(wanted)] = rest else {
        return Err(SqlError::internal("no privilege"));
    };
    Ok((context, user, object, wanted))
}

/// Returns whether any privilege of a list such as `SELECT, UPDATE` is held. `WITH GRANT OPTION`
/// asks `has` for more rights than can be granted, which only an owner has.
fn has_any(wanted: &str, known: &[Privilege], has: impl Fn(u8) -> bool) -> Result<Datum> {
    let mut is_held = false;
    for name in wanted.split(',').map(|name| name.trim().to_ascii_uppercase()) {
        let plain = name.strip_suffix(" WITH GRANT OPTION");
        let found = known.iter().find(|(_, known, _)| *known == plain.unwrap_or(&name));
        let unknown =
            || SqlError::new(code::BAD_VALUE, format!("unrecognized privilege type: \"{name}\""));
        let (_, _, rights) = found.ok_or_else(unknown)?;
        is_held |= has(if plain.is_some() { u8::MAX } else { *rights });
    }
    Ok(is_held.into())
}

fn has_relation_privilege(call: &Call<'_>, count: usize) -> Result<Datum> {
    let (context, user, object, wanted) = arguments(call, count)?;
    let oid = object.first().map_or(Ok(0), |table| context.object_of(Type::REGCLASS, table))?;
    let Some(class) = context.class(oid) else { return Ok(Datum::Null) };
    if let Some(column) = object.get(1) {
        let mut columns =
            context.attributes(class)?.iter().filter(|attribute| !attribute.is_dropped);
        match (
            columns.any(|known| [known.name.as_str().into(), known.number.into()].contains(column)),
            column,
        ) {
            (true, _) => {}
            (false, Datum::Text(name)) => {
                let message =
                    format!("column \"{name}\" of relation \"{}\" does not exist", class.name);
                return Err(SqlError::new(code::NO_COLUMN, message));
            }
            (false, _) => return Ok(Datum::Null),
        }
    }
    let known =
        if matches!(class.kind, Kind::Sequence) { &[SEQUENCE, TABLE].concat() } else { TABLE };
    has_any(wanted, known, |rights| match call.args.len() == count {
        true => context.permits_own(class, rights),
        false => context.permits(class, user, rights),
    })
}

fn has_schema_privilege(call: &Call<'_>) -> Result<Datum> {
    let (context, user, object, wanted) = arguments(call, 2)?;
    let found = context
        .schemas()
        .find(|(name, schema)| object == [(*name).into()] || object == [schema.oid.into()]);
    let (name, schema) = match (found, object) {
        (Some(found), _) => found,
        (None, [Datum::Text(name)]) => {
            return Err(SqlError::new("3F000", format!("schema \"{name}\" does not exist")));
        }
        (None, _) => return Ok(Datum::Null),
    };
    let may_create = user.is_some() && !schema.is_ledger_schema && !super::SCHEMAS.contains(&name);
    has_any(wanted, OTHER, |rights| rights == 0 || rights == RIGHT_INSERT && may_create)
}

/// Implements `acldefault`: the privileges of `PUBLIC` and of the owner while nothing is granted.
fn default_list(call: &Call<'_>) -> Result<Datum> {
    let (public, own) = match call.text(0)? {
        "c" => ("", ""),
        "r" => ("", "arwdDxt"),
        "s" => ("", "rwU"),
        "n" => ("", "UC"),
        "f" => ("X", "X"),
        "T" | "l" => ("U", "U"),
        "F" | "S" => ("", "U"),
        "d" => ("Tc", "CTc"),
        "t" => ("", "C"),
        "L" => ("", "rw"),
        "p" => ("", "sA"),
        other => {
            return Err(SqlError::new(
                code::BAD_VALUE,
                format!("unrecognized objtype abbreviation: {other}"),
            ));
        }
    };
    let (context, owner) = (Context::of(call.env)?, super::functions::oid_argument(call, 1)?);
    let items = [(0, public), (owner, own)].into_iter().filter(|(_, letters)| !letters.is_empty());
    Ok(Array::new(
        items.map(|(grantee, letters)| context.acl_item(grantee, letters, owner)).collect(),
    )
    .into())
}

/// Implements `aclexplode`.
fn explode(call: &Call<'_>) -> Result<RowSet> {
    let context = Context::of(call.env)?;
    let roles: Vec<(u32, String)> = context
        .roles()
        .iter()
        .map(|(oid, _)| *oid)
        .chain([0])
        .map(|oid| (oid, context.acl_role(oid)))
        .collect();
    let role = |name: &str| roles.iter().find(|(_, known)| known == name).map(|(oid, _)| *oid);
    let mut items = Vec::new();
    for item in &call.array(0)?.elements {
        let Datum::Text(item) = item else { continue };
        let parts = item
            .split_once('=')
            .and_then(|(grantee, rest)| Some((role(grantee)?, rest.split_once('/')?)));
        let parts = parts.and_then(|(grantee, (letters, grantor))| {
            Some((role(grantor)?, grantee, letters.to_owned()))
        });
        items.push(
            parts.ok_or_else(|| {
                SqlError::new(code::BAD_TEXT, format!("invalid aclitem \"{item}\""))
            })?,
        );
    }
    Ok(Box::new(items.into_iter().flat_map(|(grantor, grantee, letters)| {
        let granted = TABLE
            .iter()
            .chain(OTHER)
            .filter(move |(letter, name, _)| letters.contains(*letter) && *name != "TEMP");
        granted.map(move |(_, name, _)| {
            Ok(vec![grantor.into(), grantee.into(), (*name).into(), false.into()])
        })
    })))
}
