//! Queries (chapter 7, and the reference page of `SELECT`).

use super::ast::{
    Alias, Body, Cte, Expr, ExprKind, Frame, FrameBound, FromItem, GroupItem, OrderItem, Query,
    Select, SelectItem, SetOperand, Source, Statement, Window, With,
};
use super::keywords;
use super::parser::IntoClause;
use super::{Parser, Token};
use crate::bound::{FrameExclusion, FrameUnit, SetOperator};
use crate::catalog::{LockStrength, LockWait, QualifiedName, RowLock};
use kanjo_sql_types::{Result, SqlError};

const CHANGE_KEYWORDS: [&str; 4] = ["insert", "update", "delete", "merge"];
const FRAME_UNITS: &[(&str, FrameUnit)] =
    &[("rows", FrameUnit::Rows), ("range", FrameUnit::Range), ("groups", FrameUnit::Groups)];

impl Parser {
    /// Returns whether a query or a data change follows.
    #[must_use]
    pub fn at_statement(&self) -> bool {
        self.at("(") || self.at_query_keyword() || self.at_change()
    }

    fn at_change(&self) -> bool {
        CHANGE_KEYWORDS.iter().any(|keyword| self.at(keyword))
    }

    pub(super) fn at_query_keyword(&self) -> bool {
        ["select", "with", "values (", "table"].iter().any(|pattern| self.at(pattern))
    }

    /// Reads a query or a data change.
    pub fn statement(&mut self) -> Result<Statement> {
        self.with_body(true)
    }

    /// Reads `SELECT … INTO`, and returns the query, the table, and whether that is temporary.
    pub fn select_into(&mut self) -> Result<(Statement, QualifiedName, bool)> {
        self.into = IntoClause::Expected;
        let query = self.statement()?;
        match std::mem::replace(&mut self.into, IntoClause::Refused) {
            IntoClause::Read(name, is_temporary) => Ok((query, name, is_temporary)),
            IntoClause::Refused | IntoClause::Expected => Err(self.unexpected()),
        }
    }

    fn read_into(&mut self) -> Result<()> {
        if !matches!(self.into, IntoClause::Expected) || !self.is_outermost() {
            return Err(self.refuse("SELECT INTO in this place").hint("Use CREATE TABLE AS."));
        }
        self.advance();
        self.refuse_any(&["unlogged"])?;
        let is_temporary = self.eat_temporary();
        self.eat("table");
        self.into = IntoClause::Read(self.qualified_name()?, is_temporary);
        Ok(())
    }

    /// Reads a query.
    pub fn query(&mut self) -> Result<Query> {
        self.with_body(false)
    }

    fn with_body(&mut self, may_change: bool) -> Result<Query> {
        self.nested(|parser| {
            let with = parser.after("with", |parser| {
                Ok(With { is_recursive: parser.eat("recursive"), ctes: parser.list(Self::cte)? })
            })?;
            let mut query = match may_change && parser.at_change() {
                true => Body::Change(parser.change()?.into()).into(),
                false => parser.simple_query().and_then(|first| parser.query_from(first))?,
            };
            parser.set_once(&mut query.with, with, "WITH")?;
            Ok(query)
        })
    }

    /// Adds a clause to a query, which may have had clauses within its parentheses.
    fn set_once<T>(&self, slot: &mut Option<T>, clause: Option<T>, name: &str) -> Result<()> {
        match clause.and_then(|clause| slot.replace(clause)) {
            Some(_) => Err(self.error(format!("multiple {name} clauses not allowed"))),
            None => Ok(()),
        }
    }

    fn cte(&mut self) -> Result<Cte> {
        let alias = Alias { name: self.identifier()?, columns: self.optional_names()? };
        self.expect("as")?;
        let is_materialized = self.choose(&[("materialized", true), ("not materialized", false)]);
        let query = self.parenthesized(Self::statement)?;
        self.refuse_any(&["search", "cycle"])?;
        self.grow()?;
        Ok(Cte { alias, is_materialized, query })
    }

    /// Reads the set operations and final clauses that follow the first operand of a query.
    pub(super) fn query_from(&mut self, first: Query) -> Result<Query> {
        let first = self.intersections(first)?;
        let unions = [("union", SetOperator::Union), ("except", SetOperator::Except)];
        let mut query = self.set_operations(first, &unions, |parser| {
            parser.simple_query().and_then(|first| parser.intersections(first))
        })?;
        if self.at("order by") && !query.order.is_empty() {
            return Err(self.error("multiple ORDER BY clauses not allowed"));
        }
        query.order.extend(self.order_by()?);
        self.locks(&mut query)?;
        while self.limit(&mut query)? {}
        self.locks(&mut query)?;
        if query.with_ties && query.locks.iter().any(|(lock, _)| lock.wait == LockWait::SkipLocked)
        {
            return Err(self.error("SKIP LOCKED and WITH TIES options cannot be used together"));
        }
        Ok(query)
    }

    fn intersections(&mut self, first: Query) -> Result<Query> {
        self.set_operations(first, &[("intersect", SetOperator::Intersect)], Self::simple_query)
    }

    fn set_operations(
        &mut self,
        first: Query,
        operators: &[(&str, SetOperator)],
        operand: fn(&mut Self) -> Result<Query>,
    ) -> Result<Query> {
        let mut rest: Vec<SetOperand> = Vec::new();
        while let Some(operator) = self.choose(operators) {
            let is_all = self.eat_any(&["all", "distinct"]) == Some("all");
            let extends_union = rest
                .last()
                .is_some_and(|last| (last.operator, last.is_all) == (SetOperator::Union, is_all));
            if operator != SetOperator::Union || !extends_union {
                self.grow()?;
            }
            rest.push(SetOperand { operator, is_all, query: self.nested(operand)? });
        }
        Ok(if rest.is_empty() { first } else { Body::SetOperations(first.into(), rest).into() })
    }

    fn simple_query(&mut self) -> Result<Query> {
        let body = if self.eat("select") {
            Body::Select(self.select()?)
        } else if self.eat("values") {
            Body::Values(self.list(|parser| parser.parenthesized(Self::expressions))?)
        } else if self.eat("table") {
            let position = self.position();
            let from = vec![FromItem {
                source: Source::Table { name: self.relation_name()?, as_of: None },
                alias: None,
                position,
            }];
            let items = vec![SelectItem {
                expr: Expr { kind: ExprKind::Star(Vec::new()), position },
                alias: None,
            }];
            Body::Select(Box::new(Select { items, from, ..Select::default() }))
        } else {
            return self.parenthesized(Self::query);
        };
        Ok(body.into())
    }

    fn select(&mut self) -> Result<Box<Select>> {
        let mut select = Box::<Select>::default();
        if self.eat_any(&["distinct", "all"]) == Some("distinct") {
            select.distinct = Some(
                self.after("on", |parser| parser.parenthesized(Self::expressions))?
                    .unwrap_or_default(),
            );
        }
        let ends = [
            ")",
            "into",
            "from",
            "where",
            "group",
            "having",
            "union",
            "intersect",
            "except",
            "order",
            "limit",
            "offset",
        ];
        if select.distinct.is_some() || !(self.is_at_end() || ends.iter().any(|end| self.at(end))) {
            select.items = self.select_items()?;
        }
        if self.at("into") {
            self.read_into()?;
        }
        select.from = self.sources_after("from")?;
        select.condition = self.after("where", Self::expression)?;
        if self.eat("group by") {
            select.is_group_distinct = self.eat_any(&["distinct", "all"]) == Some("distinct");
            select.group = self.list(Self::group_item)?;
        }
        select.having = self.after("having", Self::expression)?;
        if self.eat("window") {
            select.windows = self.list(|parser| {
                let name = parser.identifier()?;
                parser.expect("as")?;
                parser.grow()?;
                Ok((name, parser.window()?))
            })?;
        }
        Ok(select)
    }

    pub(super) fn select_items(&mut self) -> Result<Vec<SelectItem>> {
        self.list(|parser| {
            let position = parser.position();
            if parser.eat("*") {
                return Ok(SelectItem {
                    expr: Expr { kind: ExprKind::Star(Vec::new()), position },
                    alias: None,
                });
            }
            let expr = parser.expression()?;
            let is_label = match parser.peek() {
                Token::Word(word) => !keywords::needs_as(word),
                token => matches!(token, Token::Quoted(_)),
            };
            Ok(SelectItem {
                expr,
                alias: (is_label || parser.eat("as")).then(|| parser.label()).transpose()?,
            })
        })
    }

    fn group_item(&mut self) -> Result<GroupItem> {
        if self.eat("grouping sets") {
            return self
                .nested(|parser| parser.parenthesized_list(Self::group_item))
                .map(GroupItem::Sets);
        }
        let keys = |parser: &mut Self| {
            let is_list = parser.at("(");
            Ok(match parser.expression()? {
                Expr { kind: ExprKind::Row(keys), .. } if is_list => keys,
                key => vec![key],
            })
        };
        let item = match self.eat_any(&["rollup (", "cube (", "( )"]) {
            Some("rollup (") => GroupItem::Rollup(self.list(keys)?),
            Some("cube (") => GroupItem::Cube(self.list(keys)?),
            Some(_) => return Ok(GroupItem::Keys(Vec::new())),
            None => return keys(self).map(GroupItem::Keys),
        };
        self.expect(")").map(|()| item)
    }

    pub(super) fn order_by(&mut self) -> Result<Vec<OrderItem>> {
        let item = |parser: &mut Self| {
            let expr = parser.expression()?;
            let directions =
                [("asc", false), ("desc", true), ("using <", false), ("using >", true)];
            let is_descending = parser.choose(&directions).unwrap_or(false);
            parser.refuse_any(&["using"])?;
            let nulls_first = parser
                .choose(&[("nulls first", true), ("nulls last", false)])
                .unwrap_or(is_descending);
            Ok(OrderItem { expr, is_descending, nulls_first })
        };
        Ok(self.after("order by", |parser| parser.list(item))?.unwrap_or_default())
    }

    /// Reads `LIMIT`, `OFFSET` or `FETCH`, and returns whether one followed.
    fn limit(&mut self, query: &mut Query) -> Result<bool> {
        let position = self.position();
        let count = if self.eat("offset") {
            let offset = self.expression()?;
            self.eat_any(&["row", "rows"]);
            return self.set_once(&mut query.offset, Some(offset), "OFFSET").map(|()| true);
        } else if self.eat("limit") {
            if self.eat("all") {
                Expr { kind: ExprKind::Null, position }
            } else {
                self.expression()?
            }
        } else if self.eat_any(&["fetch first", "fetch next"]).is_some() {
            let is_one = self.at("row") || self.at("rows");
            let count = if is_one {
                Expr { kind: ExprKind::Number("1".into()), position }
            } else {
                self.expression()?
            };
            self.eat_any(&["row", "rows"]).ok_or_else(|| self.unexpected())?;
            query.with_ties = self
                .choose(&[("only", false), ("with ties", true)])
                .ok_or_else(|| self.unexpected())?;
            if query.with_ties && query.order.is_empty() {
                return Err(self.error("WITH TIES cannot be specified without ORDER BY clause"));
            }
            count
        } else {
            return Ok(false);
        };
        self.set_once(&mut query.limit, Some(count), "LIMIT").map(|()| true)
    }

    fn locks(&mut self, query: &mut Query) -> Result<()> {
        const STRENGTHS: &[(&str, LockStrength)] = &[
            ("for update", LockStrength::Update),
            ("for no key update", LockStrength::NoKeyUpdate),
            ("for share", LockStrength::Share),
            ("for key share", LockStrength::KeyShare),
        ];
        const WAITS: &[(&str, LockWait)] =
            &[("nowait", LockWait::Nowait), ("skip locked", LockWait::SkipLocked)];
        self.eat("for read only");
        while let Some(strength) = self.choose(STRENGTHS) {
            let names = self.after("of", |parser| parser.list(Self::identifier))?;
            let wait = self.choose(WAITS).unwrap_or(LockWait::Wait);
            query.locks.push((RowLock { strength, wait }, names.unwrap_or_default()));
        }
        Ok(())
    }

    /// Reads a window definition with its parentheses.
    pub(super) fn window(&mut self) -> Result<Window> {
        self.expect("(")?;
        let at_clause = self.at("partition") || FRAME_UNITS.iter().any(|(unit, _)| self.at(unit));
        let base = (self.at_identifier() && !at_clause).then(|| self.identifier()).transpose()?;
        let partition = self.after("partition by", Self::expressions)?.unwrap_or_default();
        let order = self.order_by()?;
        let frame = self.choose(FRAME_UNITS).map(|unit| self.frame(unit)).transpose()?;
        self.expect(")").map(|()| Window { base, partition, order, frame })
    }

    fn frame(&mut self, unit: FrameUnit) -> Result<Frame> {
        let position = self.position();
        let has_end = self.eat("between");
        let start = self.frame_bound()?;
        let end = if has_end {
            self.expect("and").and_then(|()| self.frame_bound())?
        } else {
            FrameBound::CurrentRow
        };
        let fault = match (&start, &end) {
            (FrameBound::Following(None), _) => Some("frame start cannot be UNBOUNDED FOLLOWING"),
            (_, FrameBound::Preceding(None)) => Some("frame end cannot be UNBOUNDED PRECEDING"),
            (FrameBound::CurrentRow | FrameBound::Following(_), FrameBound::Preceding(_))
            | (FrameBound::Following(_), FrameBound::CurrentRow) => {
                Some("frame cannot end before it starts")
            }
            _ => None,
        };
        if let Some(message) = fault {
            return Err(position.locate(SqlError::new("42P20", message)));
        }
        let exclusion = self.choose(&[
            ("exclude current row", FrameExclusion::CurrentRow),
            ("exclude group", FrameExclusion::Group),
            ("exclude ties", FrameExclusion::Ties),
            ("exclude no others", FrameExclusion::NoOthers),
        ]);
        Ok(Frame { unit, start, end, exclusion: exclusion.unwrap_or(FrameExclusion::NoOthers) })
    }

    fn frame_bound(&mut self) -> Result<FrameBound> {
        if self.eat("current row") {
            return Ok(FrameBound::CurrentRow);
        }
        let offset = (!self.eat("unbounded")).then(|| self.expression()).transpose()?;
        match self.eat("preceding") {
            true => Ok(FrameBound::Preceding(offset)),
            false => self.expect("following").map(|()| FrameBound::Following(offset)),
        }
    }
}
