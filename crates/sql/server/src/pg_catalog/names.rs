//! The text of `regclass` and the other aliases of `oid` (section 8.19 of the PostgreSQL manual).

use super::context::{Context, named_oid};
use super::routines::ROUTINES;
use super::rows::PSEUDO_TYPES;
use super::{PG_CATALOG, privileges};
use crate::providers::Named;
use crate::query::StatementContext;
use kanjo_sql_engine::catalog::QualifiedName;
use kanjo_sql_engine::syntax::{self, Parser, Token, quote_identifier};
use kanjo_sql_types::{Result, SqlError, Type, code};
use kanjo_types::relation::RELATION_NAME_MAX;

/// Resolves the name of an object to its OID, or fails as PostgreSQL does if there is none.
pub(crate) fn object_id(statement: &StatementContext, ty: Type, text: &str) -> Result<u32> {
    find_object(statement, ty, text)?.ok_or_else(|| {
        let (code, kind) = match ty {
            Type::REGCLASS => (code::NO_TABLE, "relation"),
            Type::REGPROC | Type::REGPROCEDURE => (code::NO_FUNCTION, "function"),
            Type::REGNAMESPACE => ("3F000", "schema"),
            Type::REGROLE => ("42704", "role"),
            _ => ("42704", "type"),
        };
        SqlError::new(code, format!("{kind} \"{text}\" does not exist"))
    })
}

/// Resolves the name of an object to its OID.
pub(super) fn find_object(
    statement: &StatementContext,
    ty: Type,
    text: &str,
) -> Result<Option<u32>> {
    if ty == Type::REGTYPE {
        let plain = text.trim_start_matches("pg_catalog.").trim_matches('"');
        if let Some((_, oid, _)) = PSEUDO_TYPES.iter().find(|(.., name)| *name == plain) {
            return Ok(Some(*oid));
        }
        let name = syntax::parse_text(text, Parser::type_name)?;
        return match name.resolve(&*statement.names(), statement).map_err(|error| error.at(None)) {
            Err(error) if error.code == "42704" => Ok(None),
            resolved => Ok(Some(resolved?.0.oid())),
        };
    }
    if ty == Type::REGPROCEDURE {
        return find_procedure(statement, text);
    }
    let name = split_name(text, statement.database())?;
    if ty == Type::REGCLASS {
        return find_relation(statement, &name);
    }
    if ty == Type::REGPROC {
        let schema = name.schema.as_deref().unwrap_or(PG_CATALOG);
        let mut found =
            ROUTINES.iter().filter(|routine| routine.schema == schema && routine.name == name.name);
        return match (found.next(), found.next()) {
            (_, Some(_)) => {
                Err(SqlError::new("42725", format!("more than one function named \"{text}\"")))
            }
            (found, None) => Ok(found.map(|routine| routine.oid)),
        };
    }
    let context = Context::of(statement)?;
    match name.schema {
        Some(_) => Err(invalid_name()),
        None if ty == Type::REGROLE => {
            Ok(context.roles().iter().find(|(_, role)| role.name == name.name).map(|(oid, _)| *oid))
        }
        None => Ok(context
            .schemas()
            .find(|(schema, _)| *schema == name.name)
            .map(|(_, schema)| schema.oid)),
    }
}

/// Resolves the name of a function with the types of its parameters, such as `abs(integer)`.
fn find_procedure(statement: &StatementContext, text: &str) -> Result<Option<u32>> {
    let parts = text.trim_ascii_end().strip_suffix(')').and_then(|text| text.split_once('('));
    let (name, types) = parts.ok_or_else(|| {
        SqlError::new(code::BAD_TEXT, "expected the types of the parameters in parentheses")
    })?;
    let name = split_name(name, statement.database())?;
    let parameter = |parser: &mut Parser| {
        let pseudo = PSEUDO_TYPES.iter().map(|(.., name)| *name).chain(["cstring", "internal"]);
        let mut pseudo = pseudo.filter(
            |name| matches!(parser.peek(), Token::Word(it) | Token::Quoted(it) if it == name),
        );
        match pseudo.next() {
            Some(_) => parser.label().map(|name| quote_identifier(&name)),
            None => Ok(parser.data_type()?.0.to_string()),
        }
    };
    let types = match types.trim_ascii() {
        "" => Vec::new(),
        types => {
            syntax::parse_text(types, |parser| parser.list(parameter)).map_err(|it| it.at(None))?
        }
    };
    let schema = name.schema.as_deref().unwrap_or(PG_CATALOG);
    let mut named = ROUTINES.iter().filter(|it| it.schema == schema && it.name == name.name);
    Ok(named.find(|routine| routine.parameter_types() == types).map(|routine| routine.oid))
}

fn find_relation(statement: &StatementContext, name: &QualifiedName) -> Result<Option<u32>> {
    // Every `nextval` comes here, so only the name of an index needs the model.
    let scope = statement.scope()?;
    match scope.find(name) {
        Some(Named::User(relation)) if !privileges::may_see(scope, &relation) => return Ok(None),
        Some(named) => return Ok(Some(named_oid(&named))),
        None => {}
    }
    let context = Context::of(statement)?;
    let classes = context
        .model
        .by_name
        .get(&name.name)
        .into_iter()
        .flatten()
        .filter_map(|oid| context.class(*oid));
    let index_in =
        |schema| classes.clone().find(|class| class.index().is_some() && class.schema == schema);
    Ok(scope.schemas_for(name).into_iter().find_map(index_in).map(|class| class.oid))
}

/// Returns the name of the object with an OID.
pub(crate) fn object_name(
    statement: &StatementContext,
    ty: Type,
    oid: u32,
) -> Result<Option<String>> {
    let context = Context::of(statement)?;
    Ok(match ty {
        Type::REGCLASS => context.class(oid).map(|class| context.class_name(class)),
        Type::REGROLE => context.role_name(oid).map(quote_identifier),
        Type::REGNAMESPACE => context
            .schemas()
            .find(|(_, schema)| schema.oid == oid)
            .map(|(name, _)| quote_identifier(name)),
        Type::REGPROC => super::routines::routine(oid).map(|routine| {
            let is_unique = ROUTINES.iter().filter(|other| other.name == routine.name).count() == 1;
            let name = quote_identifier(routine.name);
            if is_unique && routine.schema == PG_CATALOG {
                name
            } else {
                format!("{}.{name}", routine.schema)
            }
        }),
        Type::REGPROCEDURE => super::routines::routine(oid).map(|routine| {
            let schema = (routine.schema != PG_CATALOG).then(|| format!("{}.", routine.schema));
            let (name, types) = (quote_identifier(routine.name), routine.parameter_types());
            format!("{}{name}({})", schema.unwrap_or_default(), types.join(","))
        }),
        _ if let Some(ty) = crate::enums::type_with_oid(oid) => context.enum_name(ty),
        _ => PSEUDO_TYPES
            .iter()
            .find(|(_, known, _)| *known == oid)
            .map(|(_, _, name)| quote_identifier(name)),
    })
}

fn invalid_name() -> SqlError {
    SqlError::new("42602", "invalid name syntax")
}

/// Splits a name such as `a."B.c"`. Unlike in a statement, keywords and symbols need no quotes.
fn split_name(text: &str, database: &str) -> Result<QualifiedName> {
    let (mut parts, mut rest) = (Vec::new(), text);
    while parts.len() < 3 {
        rest = rest.trim_ascii_start();
        let mut part = String::new();
        if !rest.starts_with('"') {
            let (word, after) = rest.split_at(
                rest.find(|next: char| next == '.' || next.is_ascii_whitespace())
                    .unwrap_or(rest.len()),
            );
            (part, rest) = (word.to_ascii_lowercase(), after);
        } else {
            while let Some(quoted) = rest.strip_prefix('"') {
                let (content, after) = quoted.split_once('"').ok_or_else(invalid_name)?;
                part.extend([content, if after.starts_with('"') { "\"" } else { "" }]);
                rest = after;
            }
        }
        part.truncate(part.floor_char_boundary(RELATION_NAME_MAX));
        rest = rest.trim_ascii_start();
        if part.is_empty() {
            return Err(invalid_name());
        } else if rest.is_empty() {
            let schema = parts.pop();
            return match parts.pop() {
                Some(other) if other != database => {
                    Err(SqlError::not_supported("cross-database references are not implemented"))
                }
                _ => Ok(QualifiedName { schema, name: part }),
            };
        }
        parts.push(part);
        rest = rest.strip_prefix('.').ok_or_else(invalid_name)?;
    }
    Err(SqlError::new(code::SYNTAX, "improper relation name (too many dotted names)"))
}
