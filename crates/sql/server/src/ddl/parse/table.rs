//! The grammar of tables, columns and constraints.

use super::sequence_options;
use crate::ddl::statement::{
    Element, Identity, NewColumn, NewConstraint, NewForeignKey, NewRelation, Rule, SequenceOptions,
    ValueSource,
};
use crate::error::{Result, SqlError, code};
use crate::session::transaction::OnCommit;
use kanjo_sql_engine::syntax::Parser;
use kanjo_sql_engine::syntax::ast::TypeName;
use kanjo_sql_types::Type;
use kanjo_types::relation::{Deferral, ReferentialAction};

const SERIAL_TYPES: &[(&str, Type)] = &[
    ("smallserial", Type::INT2),
    ("serial2", Type::INT2),
    ("serial", Type::INT4),
    ("serial4", Type::INT4),
    ("bigserial", Type::INT8),
    ("serial8", Type::INT8),
];

const LIKE_OPTIONS: &[&str] = &[
    "comments",
    "compression",
    "constraints",
    "defaults",
    "generated",
    "identity",
    "indexes",
    "statistics",
    "storage",
];

/// Reads what follows the name in `CREATE TABLE`.
pub(super) fn table(parser: &mut Parser) -> Result<NewRelation> {
    parser.refuse_any(&["of", "partition of"])?;
    let has_names = parser.peek_at(2).is(",") || parser.peek_at(2).is(")");
    if parser.at("(") && (!has_names || parser.at("( like")) {
        let elements =
            if parser.eat("( )") { Vec::new() } else { parser.parenthesized_list(element)? };
        parser.refuse_any(&["inherits", "partition by"])?;
        return Ok(NewRelation::Table(elements, table_options(parser)?));
    }
    let columns = parser.optional_names()?;
    let on_commit = table_options(parser)?;
    parser.expect("as")?;
    parser.refuse_any(&["execute"])?;
    let query = Box::new(parser.statement()?);
    let with_data = parser.eat_any(&["with data", "with no data"]) != Some("with no data");
    Ok(NewRelation::TableAs { columns, query, with_data, on_commit })
}

/// Reads the options of a table, and returns its `ON COMMIT`.
fn table_options(parser: &mut Parser) -> Result<Option<OnCommit>> {
    parser.eat("using heap");
    parser.eat("without oids");
    parser.refuse_any(&["using"])?;
    storage(parser)?;
    let on_commit = parser.choose(&[
        ("on commit preserve rows", OnCommit::PreserveRows),
        ("on commit delete rows", OnCommit::DeleteRows),
        ("on commit drop", OnCommit::Drop),
    ]);
    if on_commit.is_some() && parser.at("tablespace") {
        storage(parser)?;
    }
    Ok(on_commit)
}

/// Reads `WITH (…)` and `TABLESPACE`. The fill factor is a tuning hint without visible effect.
pub(super) fn storage(parser: &mut Parser) -> Result<()> {
    if parser.at("with (") {
        parser.advance();
        parser.parenthesized_list(storage_parameter)?;
    }
    parser.eat("tablespace pg_default");
    parser.refuse_any(&["tablespace", "using index tablespace"])
}

fn storage_parameter(parser: &mut Parser) -> Result<()> {
    if parser.eat("oids = false") {
        return Ok(());
    }
    let name = parser.label()?;
    if name != "fillfactor" {
        return Err(parser.refuse(&format!("the storage parameter {name}")));
    }
    parser.expect("=")?;
    let value = parser.string().or_else(|_| parser.integer().map(|value| value.to_string()))?;
    if value.parse().is_ok_and(|percent: u8| (10..=100).contains(&percent)) {
        return Ok(());
    }
    let message = format!("value {value} out of bounds for option \"fillfactor\"");
    Err(SqlError::new(code::BAD_VALUE, message))
}

fn element(parser: &mut Parser) -> Result<Element> {
    let Some(source) = parser.after("like", Parser::qualified_name)? else {
        return match at_constraint(parser) {
            true => constraint(parser).map(Element::Constraint),
            false => column(parser).map(Element::Column),
        };
    };
    let mut included = Vec::new();
    while let Some(is_included) = parser.choose(&[("including", true), ("excluding", false)]) {
        let named = match parser.eat_any(LIKE_OPTIONS) {
            Some(option) => vec![option],
            None => parser.expect("all").map(|()| LIKE_OPTIONS.to_vec())?,
        };
        included.retain(|option| !named.contains(option));
        included.extend(named.into_iter().filter(|_| is_included));
    }
    Ok(Element::Like(source, included))
}

/// Returns whether a table constraint follows, rather than a column.
pub(super) fn at_constraint(parser: &Parser) -> bool {
    let starts =
        ["constraint", "primary", "unique", "check", "foreign", "exclude (", "exclude using"];
    starts.iter().any(|start| parser.at(start))
}

/// Reads a type with its collation, which must be one that orders by code point.
pub(super) fn collated_type(parser: &mut Parser) -> Result<TypeName> {
    let ty = parser.type_name()?;
    collation(parser).map(|_| ty)
}

fn collation(parser: &mut Parser) -> Result<bool> {
    match parser.after("collate", Parser::qualified_name)? {
        Some(collation) if collation.name != "default" => {
            Err(parser.refuse(&format!("the collation \"{}\" of a column", collation.name)))
        }
        collation => Ok(collation.is_some()),
    }
}

/// Reads a column definition.
pub(super) fn column(parser: &mut Parser) -> Result<NewColumn> {
    let name = parser.identifier()?;
    let serial = parser.choose(SERIAL_TYPES);
    let ty = serial
        .map_or_else(|| parser.type_name(), |ty| Ok(TypeName::builtin(ty.name(), Vec::new())))?;
    let mut sources: Vec<ValueSource> = serial.map(|_| ValueSource::Serial).into_iter().collect();
    let (mut constraints, mut not_null, mut is_nullable) = (Vec::new(), serial.is_some(), false);
    parser.refuse_any(&["compression"])?;
    loop {
        let label = parser.after("constraint", Parser::identifier)?;
        if parser.eat("not null") {
            not_null = true;
        } else if parser.eat("null") {
            is_nullable = true;
        } else if let Some(default) = parser.after("default", Parser::restricted_expression)? {
            sources.push(ValueSource::Default(default));
        } else if parser.eat("generated always as (") {
            sources.push(ValueSource::Generated(parser.expression()?));
            parser.expect(") stored")?;
        } else if parser.at("generated") {
            let (mode, options) = identity(parser)?;
            sources.push(ValueSource::Identity(mode, options));
            not_null = true;
        } else if let Some(rule) = rule(parser, Some(&name))? {
            constraints.push(with_attributes(parser, label, rule)?);
        } else if label.is_some() {
            return Err(parser.unexpected());
        } else if !collation(parser)? {
            break;
        }
    }
    if not_null && is_nullable {
        let message = format!("conflicting NULL/NOT NULL declarations for column \"{name}\"");
        return Err(parser.error(message));
    }
    if sources.len() > 1 {
        return Err(
            parser.error(format!("multiple default values specified for column \"{name}\""))
        );
    }
    Ok(NewColumn { name, ty, not_null, source: sources.pop(), constraints })
}

/// Reads `GENERATED ALWAYS` or `GENERATED BY DEFAULT`.
pub(super) fn identity_mode(parser: &mut Parser) -> Result<Identity> {
    parser.expect("generated")?;
    let mode = parser.choose(&[("always", Identity::Always), ("by default", Identity::ByDefault)]);
    mode.ok_or_else(|| parser.unexpected())
}

/// Reads `GENERATED … AS IDENTITY [(options)]`.
pub(super) fn identity(parser: &mut Parser) -> Result<(Identity, SequenceOptions)> {
    let mode = identity_mode(parser)?;
    parser.expect("as identity")?;
    let options =
        parser.at("(").then(|| parser.parenthesized(|parser| sequence_options(parser, "")));
    Ok((mode, options.transpose()?.unwrap_or_default()))
}

/// Reads a table constraint.
pub(super) fn constraint(parser: &mut Parser) -> Result<NewConstraint> {
    let name = parser.after("constraint", Parser::identifier)?;
    parser.refuse_any(&["exclude", "primary key using index", "unique using index"])?;
    let rule = rule(parser, None)?.ok_or_else(|| parser.unexpected())?;
    with_attributes(parser, name, rule)
}

fn with_attributes(parser: &mut Parser, name: Option<String>, rule: Rule) -> Result<NewConstraint> {
    let deferral = deferral(parser)?;
    let is_unchecked = parser.eat("not valid");
    parser.refuse_any(&["no inherit"])?;
    match rule {
        Rule::Primary(_) | Rule::Unique { .. } if is_unchecked => {
            return Err(parser.refuse("a NOT VALID key"));
        }
        _ if deferral == Deferral::NotDeferrable => {}
        Rule::Check(_) => return Err(parser.refuse("a DEFERRABLE check constraint")),
        Rule::Primary(_) => return Err(parser.refuse("a DEFERRABLE primary key")),
        Rule::Unique { .. } | Rule::Foreign(_) => {}
    }
    Ok(NewConstraint { name, rule, deferral, is_unchecked })
}

/// Reads `[NOT] DEFERRABLE` and `INITIALLY …`, in either order.
pub(super) fn deferral(parser: &mut Parser) -> Result<Deferral> {
    let deferrable = [("deferrable", true), ("not deferrable", false)];
    let is_deferrable = parser.choose(&deferrable);
    let is_deferred =
        parser.choose(&[("initially deferred", true), ("initially immediate", false)]);
    Ok(match (is_deferrable.or_else(|| parser.choose(&deferrable)), is_deferred) {
        (Some(false), Some(true)) => {
            return Err(parser.error("constraint declared INITIALLY DEFERRED must be DEFERRABLE"));
        }
        (_, Some(true)) => Deferral::Deferred,
        (Some(true), _) => Deferral::Immediate,
        _ => Deferral::NotDeferrable,
    })
}

pub(super) fn nulls_distinct(parser: &mut Parser) -> bool {
    parser.eat_any(&["nulls distinct", "nulls not distinct"]) != Some("nulls not distinct")
}

/// Reads the rule of a constraint, if one follows. That of a `column` has no list of columns.
fn rule(parser: &mut Parser, column: Option<&str>) -> Result<Option<Rule>> {
    let columns = |parser: &mut Parser| match column {
        Some(column) => Ok(vec![column.to_owned()]),
        None => parser.parenthesized_list(Parser::identifier),
    };
    let key = |parser: &mut Parser| {
        let columns = columns(parser)?;
        parser.refuse_any(&["include"])?;
        storage(parser).map(|()| columns)
    };
    Ok(Some(if parser.eat("primary key") {
        Rule::Primary(key(parser)?)
    } else if parser.eat("unique") {
        Rule::Unique { nulls_distinct: nulls_distinct(parser), columns: key(parser)? }
    } else if parser.eat("check") {
        Rule::Check(parser.parenthesized(Parser::expression)?)
    } else if if column.is_some() { parser.at("references") } else { parser.eat("foreign key") } {
        let columns = columns(parser)?;
        Rule::Foreign(references(parser, columns)?)
    } else {
        return Ok(None);
    }))
}

fn references(parser: &mut Parser, columns: Vec<String>) -> Result<NewForeignKey> {
    parser.expect("references")?;
    let (table, referenced) = (parser.qualified_name()?, parser.optional_names()?);
    // With one column, both kinds of matching are the same.
    let _ = parser.eat("match simple") || (columns.len() == 1 && parser.eat("match full"));
    parser.refuse_any(&["match full", "match partial"])?;
    let on_update = parser.after("on update", action)?;
    let on_delete = parser.after("on delete", action)?.unwrap_or(ReferentialAction::NoAction);
    let on_update =
        on_update.map_or_else(|| parser.after("on update", action), |it| Ok(Some(it)))?;
    let on_update = on_update.unwrap_or(ReferentialAction::NoAction);
    Ok(NewForeignKey { columns, table, referenced, on_delete, on_update })
}

fn action(parser: &mut Parser) -> Result<ReferentialAction> {
    let action = parser.choose(&[
        ("no action", ReferentialAction::NoAction),
        ("restrict", ReferentialAction::Restrict),
        ("cascade", ReferentialAction::Cascade),
        ("set null", ReferentialAction::SetNull),
        ("set default", ReferentialAction::SetDefault),
    ]);
    if parser.at("(") {
        return Err(parser.refuse("a referential action with a list of columns"));
    }
    action.ok_or_else(|| parser.unexpected())
}
