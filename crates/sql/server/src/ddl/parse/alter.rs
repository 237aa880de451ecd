//! The grammar of `ALTER`.

use super::{cascade, ddl, object_kind, role, sequence_options, table, table_name};
use crate::ddl::statement::{Action, ColumnAction, Command, Ddl, LabelChange, ObjectKind};
use crate::error::Result;
use kanjo_sql_engine::syntax::Parser;

/// The first words of the actions of `ALTER TABLE` that are refused.
const REFUSED_ACTIONS: &str = "attach partition,cluster on,depends on,detach partition,disable,\
    enable,force row level security,inherit,no,not of,of,replica identity,reset,set";

pub(super) fn alter(parser: &mut Parser) -> Result<Ddl> {
    let kind = object_kind(parser, "alter")?;
    if kind == ObjectKind::Database {
        return Err(parser.refuse("ALTER DATABASE"));
    }
    let if_exists =
        !matches!(kind, ObjectKind::Schema | ObjectKind::Type) && parser.eat("if exists");
    let name = table_name(parser)?;
    let actions =
        if kind == ObjectKind::Type && (parser.at("add value") || parser.at("rename value")) {
            vec![Action::Label(label_change(parser)?)]
        } else if let Some(action) = parser.after("rename", rename)? {
            vec![action]
        } else if let Some(schema) = parser.after("set schema", Parser::identifier)? {
            vec![Action::SetSchema(schema)]
        } else if kind == ObjectKind::Sequence && !parser.at("owner to") && !parser.at("set") {
            vec![Action::Sequence(sequence_options(parser, "")?)]
        } else {
            parser.list(action)?
        };
    Ok(ddl("alter", kind.label(), Command::Alter { kind, name, if_exists, actions }))
}

fn label_change(parser: &mut Parser) -> Result<LabelChange> {
    if let Some(from) = parser.after("rename value", Parser::string)? {
        parser.expect("to")?;
        return Ok(LabelChange::Rename { from, to: parser.string()? });
    }
    parser.expect("add value")?;
    let (if_not_exists, label) = (parser.eat("if not exists"), parser.string()?);
    let is_after = parser.choose(&[("before", false), ("after", true)]);
    let neighbour = is_after.map(|is_after| parser.string().map(|text| (text, is_after)));
    Ok(LabelChange::Add { label, if_not_exists, neighbour: neighbour.transpose()? })
}

fn rename(parser: &mut Parser) -> Result<Action> {
    if parser.eat("to") {
        return parser.identifier().map(Action::Rename);
    }
    let is_constraint = parser.eat_any(&["constraint", "column"]) == Some("constraint");
    let from = parser.identifier()?;
    parser.expect("to")?;
    let to = parser.identifier()?;
    Ok(if is_constraint {
        Action::RenameConstraint { from, to }
    } else {
        Action::RenameColumn { from, to }
    })
}

fn action(parser: &mut Parser) -> Result<Action> {
    if parser.eat("add") {
        if table::at_constraint(parser) {
            return table::constraint(parser).map(Action::AddConstraint);
        }
        parser.eat("column");
        let if_not_exists = parser.eat("if not exists");
        return Ok(Action::AddColumn { column: table::column(parser)?, if_not_exists });
    }
    if parser.eat("drop") {
        let is_constraint = parser.eat_any(&["constraint", "column"]) == Some("constraint");
        let (if_exists, name, cascade) =
            (parser.eat("if exists"), parser.identifier()?, cascade(parser));
        return Ok(match is_constraint {
            true => Action::DropConstraint { name, if_exists, cascade },
            false => Action::DropColumn { name, if_exists, cascade },
        });
    }
    if let Some(name) = parser.after("alter constraint", Parser::identifier)? {
        return Ok(Action::AlterConstraint(name, table::deferral(parser)?));
    }
    if parser.eat_any(&["alter column", "alter"]).is_some() {
        return Ok(Action::AlterColumn(parser.identifier()?, column_action(parser)?));
    }
    if parser.eat("validate constraint") {
        return parser.identifier().map(Action::ValidateConstraint);
    }
    if parser.eat("owner to") {
        return role(parser).map(Action::SetOwner);
    }
    Err(match REFUSED_ACTIONS.split(',').any(|words| parser.at(words)) {
        true => refuse_rest(parser, "ALTER …"),
        false => parser.unexpected(),
    })
}

/// Refuses an action, which is named by its first words.
fn refuse_rest(parser: &mut Parser, statement: &str) -> crate::error::SqlError {
    let start = parser.mark();
    let _ = [(); 4].map(|()| parser.advance());
    let feature = format!("{statement} {}", parser.text_since(start));
    parser.reset(start);
    parser.refuse(&feature)
}

fn column_action(parser: &mut Parser) -> Result<ColumnAction> {
    Ok(if parser.eat_any(&["set data type", "type"]).is_some() {
        ColumnAction::SetType(
            table::collated_type(parser)?,
            parser.after("using", Parser::expression)?,
        )
    } else if parser.eat("drop default") || parser.at("set default") {
        ColumnAction::SetDefault(parser.after("set default", Parser::expression)?)
    } else if let Some(not_null) =
        parser.choose(&[("set not null", true), ("drop not null", false)])
    {
        ColumnAction::SetNotNull(not_null)
    } else if let Some((mode, options)) = parser.after("add", table::identity)? {
        ColumnAction::AddIdentity(mode, options)
    } else if parser.eat("drop identity") {
        ColumnAction::DropIdentity { if_exists: parser.eat("if exists") }
    } else if parser.eat("drop expression") {
        ColumnAction::DropExpression { if_exists: parser.eat("if exists") }
    } else if ["set statistics", "set storage", "set compression", "set (", "reset"]
        .iter()
        .any(|it| parser.at(it))
    {
        return Err(refuse_rest(parser, "ALTER COLUMN …"));
    } else if parser.at("set generated") {
        let mode = parser.after("set", table::identity_mode)?;
        ColumnAction::SetIdentity(mode, sequence_options(parser, "set")?)
    } else if parser.at("set") || parser.at("restart") {
        ColumnAction::SetIdentity(None, sequence_options(parser, "set")?)
    } else {
        return Err(parser.unexpected());
    })
}
