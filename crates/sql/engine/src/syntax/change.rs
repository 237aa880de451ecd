//! `INSERT`, `UPDATE`, `DELETE` and `MERGE`.

use super::Parser;
use super::ast::{
    Assignment, Body, Change, ChangeKind, ConflictTarget, Expr, Insert, MergeAction, MergeClause,
    OnConflict, Overriding, Query,
};
use kanjo_sql_types::Result;

impl Parser {
    pub(super) fn change(&mut self) -> Result<Change> {
        let Some(command) = self.eat_any(&["insert into", "update", "delete from", "merge into"])
        else {
            self.advance();
            return Err(self.unexpected());
        };
        let position = self.position();
        let table = self.relation_name()?;
        if self.at("for system_time") {
            return Err(
                self.error("FOR SYSTEM_TIME AS OF must follow the name of a table that is read")
            );
        }
        let has_alias =
            self.eat("as") || (command != "insert into" && self.at_identifier() && !self.at("set"));
        let alias = has_alias.then(|| self.identifier()).transpose()?;
        let kind = match command {
            "insert into" => ChangeKind::Insert(
                self.insert(Self::query)?,
                self.after("on conflict", Self::on_conflict)?,
            ),
            "update" => ChangeKind::Update {
                assignments: self.assignments()?,
                from: self.sources_after("from")?,
                condition: self.row_condition()?,
            },
            "delete from" => ChangeKind::Delete {
                using: self.sources_after("using")?,
                condition: self.row_condition()?,
            },
            _ => {
                return Ok(Change { table, alias, position, kind: self.merge()?, returning: None });
            }
        };
        Ok(Change {
            table,
            alias,
            position,
            kind,
            returning: self.after("returning", Self::select_items)?,
        })
    }

    fn row_condition(&mut self) -> Result<Option<Expr>> {
        self.refuse_any(&["where current of"])?;
        self.after("where", Self::expression)
    }

    fn target_column(&mut self) -> Result<String> {
        let name = self.identifier()?;
        if self.at("[") || self.at(".") {
            Err(self.refuse("assignment to a part of a column"))
        } else {
            Ok(name)
        }
    }

    fn insert(&mut self, source: fn(&mut Self) -> Result<Query>) -> Result<Insert> {
        if self.eat("default values") {
            return Ok(Insert { columns: Vec::new(), overriding: None, source: None });
        }
        let start = self.mark();
        let has_columns = self.eat("(") && !self.at("(") && !self.at_query_keyword();
        self.reset(start);
        let columns =
            if has_columns { self.parenthesized_list(Self::target_column)? } else { Vec::new() };
        let overriding = self.choose(&[
            ("overriding system value", Overriding::SystemValue),
            ("overriding user value", Overriding::UserValue),
        ]);
        Ok(Insert { columns, overriding, source: Some(source(self)?) })
    }

    fn on_conflict(&mut self) -> Result<OnConflict> {
        let target = match self.at("(") {
            true => Some(ConflictTarget::Columns(
                self.parenthesized(Self::expressions)?,
                self.after("where", Self::expression)?,
            )),
            false => self.after("on constraint", Self::identifier)?.map(ConflictTarget::Constraint),
        };
        if self.eat("do nothing") {
            return Ok(OnConflict { target, assignments: None, condition: None });
        }
        if target.is_none() && self.at("do update") {
            return Err(self.error(
                "ON CONFLICT DO UPDATE requires inference specification or constraint name",
            ));
        }
        self.expect("do update")?;
        Ok(OnConflict {
            target,
            assignments: Some(self.assignments()?),
            condition: self.after("where", Self::expression)?,
        })
    }

    fn assignments(&mut self) -> Result<Vec<Assignment>> {
        self.expect("set")?;
        self.list(|parser| {
            let value = |parser: &mut Self| parser.expect("=").and_then(|()| parser.expression());
            Ok(match parser.at("(") {
                true => {
                    Assignment::Row(parser.parenthesized_list(Self::target_column)?, value(parser)?)
                }
                false => Assignment::Column(parser.target_column()?, value(parser)?),
            })
        })
    }

    fn merge(&mut self) -> Result<ChangeKind> {
        self.expect("using")?;
        let source = self.joined_source()?;
        self.expect("on")?;
        let condition = self.expression()?;
        let mut clauses = Vec::new();
        while clauses.is_empty() || self.at("when") {
            self.expect("when")?;
            let is_matched = !self.eat("not");
            self.expect("matched")?;
            let condition = self.after("and", Self::expression)?;
            self.expect("then")?;
            let action = if is_matched && self.eat("update") {
                MergeAction::Update(self.assignments()?)
            } else if is_matched && self.eat("delete") {
                MergeAction::Delete
            } else if !is_matched && self.eat("insert") {
                MergeAction::Insert(self.insert(|parser| {
                    parser.expect("values")?;
                    Ok(Body::Values(vec![parser.parenthesized(Self::expressions)?]).into())
                })?)
            } else {
                self.expect("do nothing").map(|()| MergeAction::Nothing)?
            };
            clauses.push(MergeClause { is_matched, condition, action });
        }
        Ok(ChangeKind::Merge { source, condition, clauses })
    }
}
