//! The items of `FROM` (section 7.2.1).

use super::ast::{Alias, Expr, ExprKind, FromItem, Join, JoinConstraint, Source};
use super::{Parser, Token};
use crate::bound::JoinKind;
use crate::catalog::QualifiedName;
use kanjo_sql_types::{Result, SqlError, code};

const JOINS: &[(&str, JoinKind)] = &[
    ("join", JoinKind::Inner),
    ("inner join", JoinKind::Inner),
    ("left join", JoinKind::Left),
    ("left outer join", JoinKind::Left),
    ("right join", JoinKind::Right),
    ("right outer join", JoinKind::Right),
    ("full join", JoinKind::Full),
    ("full outer join", JoinKind::Full),
];

impl Parser {
    /// Reads a `FROM` list, if the keyword follows.
    pub(super) fn sources_after(&mut self, keyword: &str) -> Result<Vec<FromItem>> {
        let item = |parser: &mut Self| parser.grow().and_then(|()| parser.joined_source());
        Ok(self.after(keyword, |parser| parser.list(item))?.unwrap_or_default())
    }

    /// Reads a table or other source, with the joins that follow it.
    pub(super) fn joined_source(&mut self) -> Result<FromItem> {
        self.nested(|parser| {
            let mut left = parser.source()?;
            loop {
                let position = parser.position();
                let (kind, right, constraint) = if parser.eat("cross join") {
                    (JoinKind::Inner, parser.source()?, JoinConstraint::Cross)
                } else if parser.eat("natural") {
                    (
                        parser.choose(JOINS).ok_or_else(|| parser.unexpected())?,
                        parser.source()?,
                        JoinConstraint::Natural,
                    )
                } else if let Some(kind) = parser.choose(JOINS) {
                    (kind, parser.joined_source()?, parser.join_constraint()?)
                } else {
                    return Ok(left);
                };
                left = FromItem {
                    source: Source::Join(Box::new(Join { kind, left, right, constraint })),
                    alias: None,
                    position,
                };
                parser.grow()?;
            }
        })
    }

    fn join_constraint(&mut self) -> Result<JoinConstraint> {
        if self.eat("on") {
            return self.expression().map(JoinConstraint::On);
        }
        self.expect("using")?;
        let columns = self.parenthesized_list(Self::identifier)?;
        Ok(JoinConstraint::Using { columns, alias: self.after("as", Self::identifier)? })
    }

    fn source(&mut self) -> Result<FromItem> {
        let position = self.position();
        let is_lateral = self.eat("lateral");
        let is_call = [1, 3]
            .iter()
            .any(|at| self.peek_at(*at).is("(") && (*at == 1 || self.peek_at(1).is(".")));
        let mut source = if self.at("(") {
            self.parenthesized(|parser| parser.inner_source(is_lateral))?
        } else if self.eat("rows from") {
            Source::Functions {
                calls: self.parenthesized(Self::expressions)?,
                has_ordinality: self.eat("with ordinality"),
                types: Vec::new(),
            }
        } else if !self.at("only") && (is_call || is_lateral || !self.at_identifier()) {
            let call = self.nested(Self::primary)?;
            if !matches!(
                call.kind,
                ExprKind::Call(_)
                    | ExprKind::Keyword(..)
                    | ExprKind::Special(..)
                    | ExprKind::Cast(..)
            ) {
                return Err(position.locate(SqlError::new(
                    code::SYNTAX,
                    "syntax error: expected a table or function",
                )));
            }
            Source::Functions {
                calls: vec![call],
                has_ordinality: self.eat("with ordinality"),
                types: Vec::new(),
            }
        } else {
            Source::Table { name: self.relation_name()?, as_of: self.as_of()? }
        };
        let alias = self.alias(&mut source)?;
        if let Source::Table { as_of: as_of @ None, .. } = &mut source {
            *as_of = self.as_of()?;
        }
        self.refuse_any(&["tablesample"])?;
        Ok(FromItem { source, alias, position })
    }

    fn as_of(&mut self) -> Result<Option<Box<Expr>>> {
        Ok(self.after("for system_time as of", Self::expression)?.map(Box::new))
    }

    /// Reads what parentheses in `FROM` hold: a query or a join.
    fn inner_source(&mut self, is_lateral: bool) -> Result<Source> {
        let query = match is_lateral || self.at_query_keyword() {
            true => self.query()?,
            false => match self.joined_source()? {
                FromItem {
                    source: Source::Query { query, is_lateral: false },
                    alias: None,
                    ..
                } => self.query_from(*query)?,
                FromItem { source: join @ Source::Join(_), alias: None, .. } => return Ok(join),
                _ => return Err(self.unexpected()),
            },
        };
        Ok(Source::Query { query: query.into(), is_lateral })
    }

    fn alias(&mut self, source: &mut Source) -> Result<Option<Alias>> {
        if !self.eat("as") && !self.at_identifier() {
            return Ok(None);
        }
        let name = match source {
            Source::Functions { calls, .. } if self.at("(") => {
                match calls.first().map(|call| &call.kind) {
                    Some(ExprKind::Call(call)) => call.name.name.clone(),
                    _ => return Err(self.unexpected()),
                }
            }
            _ => self.identifier()?,
        };
        let columns = match source {
            Source::Functions { types, .. }
                if self.at("(") && matches!(self.peek_at(2), Token::Word(_) | Token::Quoted(_)) =>
            {
                let definitions = self
                    .parenthesized_list(|parser| Ok((parser.identifier()?, parser.type_name()?)))?;
                let columns;
                (columns, *types) = definitions.into_iter().unzip();
                columns
            }
            _ => self.optional_names()?,
        };
        Ok(Some(Alias { name, columns }))
    }

    /// Reads `[ONLY] name [*]`. No table has children, so all forms mean the same.
    pub fn relation_name(&mut self) -> Result<QualifiedName> {
        let is_only = self.eat("only");
        let name = if is_only && self.at("(") {
            self.parenthesized(Self::qualified_name)?
        } else {
            self.qualified_name()?
        };
        if !is_only {
            self.eat("*");
        }
        Ok(name)
    }
}
