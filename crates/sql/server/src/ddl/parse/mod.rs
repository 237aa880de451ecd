//! The grammar of DDL statements. A clause of PostgreSQL that is not implemented is refused by
//! name.

mod alter;
mod table;

use super::statement::{
    Command, Ddl, Grant, IndexKey, NewIndex, NewRelation, NewSchema, NewView, ObjectKind, Part,
    RoleName, SequenceOptions,
};
use super::temporary::temporary_name;
use crate::error::{Result, SqlError, code};
use kanjo_sql_engine::catalog::QualifiedName;
use kanjo_sql_engine::syntax::{Parser, RawStatement, Token};

/// The kinds of objects that exist.
const KINDS: &[(&str, ObjectKind)] = &[
    ("table", ObjectKind::Table),
    ("view", ObjectKind::View),
    ("sequence", ObjectKind::Sequence),
    ("index", ObjectKind::Index),
    ("schema", ObjectKind::Schema),
    ("database", ObjectKind::Database),
    ("type", ObjectKind::Type),
];

/// The kinds of objects that cannot be created, so that `DROP … IF EXISTS` has nothing to do.
const ABSENT_KINDS: &[&str] = &["materialized view", "foreign table", "domain"];

/// The other words that follow `CREATE`, `ALTER`, `DROP` or `COMMENT ON` in PostgreSQL.
const REFUSED_KINDS: &str = "access method,aggregate,cast,collation,constraint trigger,conversion,\
    default privileges,event trigger,extension,foreign data wrapper,function,group,language,\
    large object,operator,owned,policy,procedure,publication,recursive view,role,routine,rule,\
    server,statistics,subscription,system,tablespace,text search,transform,trigger,unlogged,user";

/// The last words of those that need a procedural language or full-text search.
const FROZEN_KINDS: &[&str] = &[
    "aggregate",
    "function",
    "language",
    "procedure",
    "routine",
    "rule",
    "text search",
    "trigger",
];

/// The extensions whose functions are built in, as far as they are supported.
const EXTENSIONS: &[&str] = &["uuid-ossp", "pgcrypto", "plpgsql", "kanjo"];

type GrammarRule = fn(&mut Parser) -> Result<Ddl>;

/// Parses a DDL statement. Returns `None` for any other statement.
pub(crate) fn parse(statement: &RawStatement) -> Option<Result<Ddl>> {
    let mut parser = statement.parser();
    let rules: [(&str, GrammarRule); 8] = [
        ("create", create),
        ("alter", alter::alter),
        ("drop", drop),
        ("comment on", comment),
        ("grant", |parser| grant(parser, false)),
        ("revoke", |parser| grant(parser, true)),
        ("truncate", truncate),
        ("set constraints", set_constraints),
    ];
    let rule = parser.choose(&rules)?;
    Some(rule(&mut parser).and_then(|ddl| parser.finish().map(|()| ddl)))
}

/// Parses `SELECT INTO`, which is another spelling of `CREATE TABLE AS`.
pub(crate) fn parse_select_into(statement: &RawStatement) -> Result<Ddl> {
    let mut parser = statement.parser();
    let (query, name, is_temporary) = parser.select_into()?;
    parser.finish()?;
    let name = if is_temporary { temporary_name(name)? } else { name };
    let (columns, query) = (Vec::new(), Box::new(query));
    let relation = NewRelation::TableAs { columns, query, with_data: true, on_commit: None };
    Ok(ddl("select", "into", Command::Create { name, if_not_exists: false, relation }))
}

fn ddl(verb: &str, object: &str, command: Command) -> Ddl {
    Ddl { tag: format!("{verb} {object}").trim_end().to_uppercase(), command }
}

/// Reads the kind of object that follows `verb`.
fn object_kind(parser: &mut Parser, verb: &str) -> Result<ObjectKind> {
    if let Some(kind) = parser.choose(KINDS) {
        return Ok(kind);
    }
    let mut others = ABSENT_KINDS.iter().copied().chain(REFUSED_KINDS.split(','));
    Err(match others.find(|kind| parser.at(kind)) {
        Some(kind) => parser
            .refuse(&format!("{verb} {kind}").to_uppercase())
            .frozen_if(FROZEN_KINDS.iter().any(|frozen| kind.ends_with(frozen))),
        None => parser.unexpected(),
    })
}

fn cascade(parser: &mut Parser) -> bool {
    parser.eat_any(&["cascade", "restrict"]) == Some("cascade")
}

/// Reads the name of a table. `ONLY` and `*` make no difference, because there is no inheritance.
fn table_name(parser: &mut Parser) -> Result<QualifiedName> {
    let is_only = parser.eat("only");
    let name = parser.qualified_name()?;
    let _ = !is_only && parser.eat("*");
    Ok(name)
}

fn role(parser: &mut Parser) -> Result<RoleName> {
    if parser.eat_any(&["current_user", "current_role", "session_user"]).is_some() {
        return Ok(RoleName::Current);
    }
    let name = parser.identifier()?;
    Ok(if name == "public" { RoleName::Public } else { RoleName::Named(name) })
}

fn create(parser: &mut Parser) -> Result<Ddl> {
    if parser.eat("extension") {
        return extension(parser).map(|()| ddl("create", "extension", Command::Extension));
    }
    let or_replace = parser.eat("or replace");
    let is_unique = !or_replace && parser.eat("unique");
    let is_temporary = !is_unique && parser.eat_temporary();
    let start = parser.mark();
    let kind = object_kind(parser, "create")?;
    let is_relation = matches!(kind, ObjectKind::Table | ObjectKind::View | ObjectKind::Sequence);
    if (or_replace && kind != ObjectKind::View)
        || (is_unique && kind != ObjectKind::Index)
        || (is_temporary && !is_relation)
    {
        parser.reset(start);
        return Err(parser.unexpected());
    }
    let command = match kind {
        ObjectKind::Index => Command::CreateIndex(index(parser, is_unique)?),
        ObjectKind::Schema => schema(parser)?,
        ObjectKind::Database => database(parser)?,
        ObjectKind::Type => enum_type(parser)?,
        _ => {
            let if_not_exists = kind != ObjectKind::View && parser.eat("if not exists");
            let name = parser.qualified_name()?;
            let name = if is_temporary { temporary_name(name)? } else { name };
            let relation = match kind {
                ObjectKind::Table => table::table(parser)?,
                ObjectKind::View => view(parser, or_replace)?,
                _ => NewRelation::Sequence(sequence_options(parser, "")?),
            };
            Command::Create { name, if_not_exists, relation }
        }
    };
    Ok(ddl("create", kind.label(), command))
}

fn enum_type(parser: &mut Parser) -> Result<Command> {
    let name = parser.qualified_name()?;
    if !parser.eat("as enum") {
        let has_form = parser.is_at_end() || parser.at("as") || parser.at("(");
        return Err(if has_form {
            parser.refuse("a type other than an enum")
        } else {
            parser.unexpected()
        });
    }
    let labels =
        if parser.eat("( )") { Vec::new() } else { parser.parenthesized_list(Parser::string)? };
    Ok(Command::Create { name, if_not_exists: false, relation: NewRelation::Enum(labels) })
}

fn extension_name(parser: &mut Parser) -> Result<String> {
    let name = parser.identifier()?;
    if EXTENSIONS.contains(&name.as_str()) {
        Ok(name)
    } else {
        Err(parser.refuse(&format!("the extension \"{name}\"")))
    }
}

fn extension(parser: &mut Parser) -> Result<()> {
    parser.eat("if not exists");
    extension_name(parser)?;
    parser.eat("with");
    let schema = parser.after("schema", Parser::identifier)?;
    if schema.is_some_and(|schema| schema != "public" && schema != "pg_catalog") {
        return Err(parser.refuse("an extension in another schema than public"));
    }
    // These extensions require no others.
    parser.eat("cascade");
    parser.refuse_any(&["version"])
}

fn schema(parser: &mut Parser) -> Result<Command> {
    let if_not_exists = parser.eat("if not exists");
    let name = if parser.at("authorization") { None } else { Some(parser.identifier()?) };
    let owner = parser.after("authorization", role)?;
    let name = match (name, &owner) {
        (Some(name), _) => name,
        (None, Some(RoleName::Named(name))) => name.clone(),
        (None, _) => return Err(parser.refuse("a schema that is named after the current role")),
    };
    if parser.at("create") || parser.at("grant") {
        return Err(parser.refuse("a statement within CREATE SCHEMA"));
    }
    Ok(Command::CreateSchema(NewSchema { name, if_not_exists, owner, is_database: false }))
}

/// Reads `CREATE DATABASE`, whose options must have the only values that there are.
fn database(parser: &mut Parser) -> Result<Command> {
    let (name, mut owner) = (parser.identifier()?, None);
    parser.eat("with");
    while !parser.is_at_end() {
        let option = parser.label()?;
        parser.eat("=");
        let accepted: &[&str] = match option.as_str() {
            "owner" => {
                owner = Some(role(parser)?);
                continue;
            }
            "encoding" => &["default", "utf8", "utf-8", "unicode"],
            "template" => &["default", "template0", "template1"],
            "locale" | "lc_collate" | "lc_ctype" => &["default", "c.utf8", "c.utf-8"],
            "locale_provider" => &["default", "libc"],
            _ => &[],
        };
        let value = parser.string().or_else(|_| parser.label()).unwrap_or_default();
        if !accepted.contains(&value.to_lowercase().as_str()) {
            return Err(parser.refuse(&format!("the database option {option} = {value}")));
        }
    }
    Ok(Command::CreateSchema(NewSchema { name, if_not_exists: false, owner, is_database: true }))
}

fn view(parser: &mut Parser, or_replace: bool) -> Result<NewRelation> {
    let columns = parser.optional_names()?;
    if parser.at("with") {
        return Err(parser.refuse("a view option"));
    }
    parser.expect("as")?;
    let start = parser.mark();
    parser.statement()?;
    let query = parser.text_since(start).to_owned();
    if parser.at("with") {
        return Err(parser.refuse("WITH CHECK OPTION"));
    }
    Ok(NewRelation::View(NewView { columns, query, or_replace }))
}

fn index(parser: &mut Parser, is_unique: bool) -> Result<NewIndex> {
    let is_concurrent = parser.eat("concurrently");
    let if_not_exists = parser.eat("if not exists");
    let name = if parser.at("on") && !if_not_exists { None } else { Some(parser.identifier()?) };
    parser.expect("on")?;
    let table = table_name(parser)?;
    let method = parser.after("using", Parser::identifier)?.filter(|method| method != "btree");
    let keys = parser.parenthesized_list(index_key)?;
    let included = parser
        .after("include", |parser| parser.parenthesized_list(Parser::identifier))?
        .unwrap_or_default();
    let unique = is_unique.then_some(table::nulls_distinct(parser));
    table::storage(parser)?;
    let predicate = parser.after("where", Parser::expression)?;
    Ok(NewIndex {
        name,
        if_not_exists,
        is_concurrent,
        table,
        unique,
        method,
        keys,
        included,
        predicate,
    })
}

fn index_key(parser: &mut Parser) -> Result<IndexKey> {
    let value = parser.restricted_expression()?;
    parser.refuse_any(&["collate"])?;
    let has_class = parser.at_identifier() && !parser.at("nulls first") && !parser.at("nulls last");
    let operator_class = has_class.then(|| parser.qualified_name()).transpose()?;
    let is_descending = parser.eat_any(&["asc", "desc"]) == Some("desc");
    let nulls_first = parser.choose(&[("nulls first", true), ("nulls last", false)]);
    Ok(IndexKey {
        value,
        operator_class: operator_class.map(|class| class.name),
        is_descending,
        nulls_first: nulls_first.unwrap_or(is_descending),
    })
}

/// Reads any number of sequence options. Each but `RESTART` is preceded by the pattern `prefix`.
fn sequence_options(parser: &mut Parser, prefix: &str) -> Result<SequenceOptions> {
    fn set<T>(option: &mut Option<T>, value: T) -> Result<()> {
        let repeated = |_| Err(SqlError::new(code::SYNTAX, "conflicting or redundant options"));
        option.replace(value).map_or(Ok(()), repeated)
    }
    let mut options = SequenceOptions::default();
    loop {
        if parser.eat("restart") {
            let has_value =
                parser.eat("with") || parser.at("-") || matches!(parser.peek(), Token::Number(_));
            set(&mut options.restart, has_value.then(|| parser.integer()).transpose()?)?;
        } else if !parser.eat(prefix) {
            return Ok(options);
        } else if parser.eat("sequence name") {
            set(&mut options.name, parser.qualified_name()?)?;
        } else if parser.eat("as") {
            set(&mut options.ty, parser.data_type()?.0)?;
        } else if parser.eat_any(&["increment by", "increment"]).is_some() {
            set(&mut options.increment, parser.integer()?)?;
        } else if parser.eat_any(&["start with", "start"]).is_some() {
            set(&mut options.start, parser.integer()?)?;
        } else if parser.eat("cache") {
            set(&mut options.cache, parser.integer()?)?;
        } else if parser.eat("no minvalue") || parser.at("minvalue") {
            set(&mut options.min, parser.after("minvalue", Parser::integer)?)?;
        } else if parser.eat("no maxvalue") || parser.at("maxvalue") {
            set(&mut options.max, parser.after("maxvalue", Parser::integer)?)?;
        } else if let Some(cycles) = parser.choose(&[("cycle", true), ("no cycle", false)]) {
            set(&mut options.cycles, cycles)?;
        } else if parser.eat("owned by none") || parser.at("owned by") {
            set(&mut options.owned_by, parser.after("owned by", Parser::column_name)?)?;
        } else if prefix.is_empty() {
            return Ok(options);
        } else {
            return Err(parser.unexpected());
        }
    }
}

fn drop(parser: &mut Parser) -> Result<Ddl> {
    // Rolling back a migration drops the extensions that it has created.
    if parser.eat("extension") {
        parser.eat("if exists");
        if parser.list(extension_name)?.iter().any(|name| name == "kanjo") {
            return Err(parser.refuse("dropping the extension \"kanjo\""));
        }
        cascade(parser);
        return Ok(ddl("drop", "extension", Command::Extension));
    }
    let kind = match parser.eat_any(ABSENT_KINDS) {
        Some(label) => ObjectKind::Absent(label),
        None => object_kind(parser, "drop")?,
    };
    // No index is built or removed while others wait.
    let _ = kind == ObjectKind::Index && parser.eat("concurrently");
    let if_exists = parser.eat("if exists");
    let names = parser.list(Parser::qualified_name)?;
    // Other sessions never prevent a database from being dropped.
    let is_database = kind == ObjectKind::Database;
    let _ = is_database && parser.eat_any(&["with ( force )", "( force )"]).is_some();
    let cascade = is_database || cascade(parser);
    Ok(ddl("drop", kind.label(), Command::Drop { kind, names, if_exists, cascade }))
}

fn comment(parser: &mut Parser) -> Result<Ddl> {
    // `pg_dump` writes this after each `CREATE EXTENSION`.
    if parser.after("extension", extension_name)?.is_some() {
        parser.expect("is")?;
        return parser.string().map(|_| ddl("comment", "", Command::Extension));
    }
    let (kind, name, part) = if parser.eat("column") {
        let (table, column) = parser.column_name()?;
        (ObjectKind::Table, table, Part::Column(column))
    } else if let Some(constraint) = parser.after("constraint", Parser::identifier)? {
        parser.expect("on")?;
        (ObjectKind::Table, parser.qualified_name()?, Part::Constraint(constraint))
    } else {
        (object_kind(parser, "comment on")?, parser.qualified_name()?, Part::Whole)
    };
    parser.expect("is")?;
    let text = if parser.eat("null") { None } else { Some(parser.string()?) };
    let text = text.filter(|text| !text.is_empty());
    Ok(ddl("comment", "", Command::Comment { kind, name, part, text }))
}

fn grant(parser: &mut Parser, is_revoke: bool) -> Result<Ddl> {
    let (verb, preposition) = if is_revoke { ("revoke", "from") } else { ("grant", "to") };
    parser.refuse_any(&["grant option for", "admin option for"])?;
    let is_all = parser.eat_any(&["all privileges", "all"]).is_some();
    let privileges = if is_all { Vec::new() } else { parser.list(Parser::label)? };
    if parser.at("(") {
        return Err(parser.refuse("a column privilege").hint("grant privileges on a view instead"));
    }
    if parser.at(preposition) {
        return Err(parser.refuse("membership in a role").hint("grant privileges to each role"));
    }
    parser.expect("on")?;
    let objects = parser.choose(&[
        ("all tables in schema", (ObjectKind::Table, true)),
        ("all sequences in schema", (ObjectKind::Sequence, true)),
        ("table", (ObjectKind::Table, false)),
        ("sequence", (ObjectKind::Sequence, false)),
        ("schema", (ObjectKind::Schema, false)),
    ]);
    let is_name = [preposition, ",", "."].iter().any(|next| parser.peek_at(1).is(next));
    if objects.is_none() && !is_name {
        return Err(parser.refuse("a privilege on anything but tables, views and sequences"));
    }
    let (kind, is_all_in_schema) = objects.unwrap_or((ObjectKind::Table, false));
    let names = parser.list(Parser::qualified_name)?;
    parser.expect(preposition)?;
    let roles = parser.list(|parser| {
        parser.eat("group");
        role(parser)
    })?;
    parser.refuse_any(&["with grant option", "granted by"])?;
    // Only owners grant, so no privilege depends on another.
    let _ = is_revoke && cascade(parser);
    let grant = Grant { is_revoke, privileges, kind, is_all_in_schema, names, roles };
    Ok(ddl(verb, "", Command::Grant(grant)))
}

fn truncate(parser: &mut Parser) -> Result<Ddl> {
    parser.eat("table");
    let names = parser.list(table_name)?;
    let restarts = parser.choose(&[("restart identity", true), ("continue identity", false)]);
    let (restarts, cascade) = (restarts == Some(true), cascade(parser));
    Ok(ddl("truncate", "table", Command::Truncate { names, restarts, cascade }))
}

fn set_constraints(parser: &mut Parser) -> Result<Ddl> {
    let names = if parser.eat("all") { Vec::new() } else { parser.list(Parser::qualified_name)? };
    let is_deferred = parser.choose(&[("deferred", true), ("immediate", false)]);
    let is_deferred = is_deferred.ok_or_else(|| parser.unexpected())?;
    Ok(ddl("set", "constraints", Command::SetConstraints { names, is_deferred }))
}
