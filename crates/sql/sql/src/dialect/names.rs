//! Names result columns as PostgreSQL does: `count` for `count(*)`, `?column?` for `1 + 1`.
//!
//! DataFusion requires unique column names; PostgreSQL does not. A column whose name is a
//! duplicate, or would shadow another name in its own query, gets an internal alias that users
//! cannot write: a marker, a number, the marker again, and the display name.

use crate::dml::fold_ident;
use crate::walk::Walk as _;
use datafusion::sql::sqlparser::ast::{
    AccessExpr, CastKind, DataType, Expr, GroupByExpr, Ident, ObjectName, OrderBy, OrderByKind,
    Query, Select, SelectItem, SetExpr, Statement, TimezoneInfo, TrimWhereField, TypedString,
    Value, Visitor, VisitorMut,
};
use std::collections::BTreeSet;
use std::ops::ControlFlow;

/// The marker in internal aliases. It occurs in no user-supplied name.
const MARK: char = '\u{1}';

/// PostgreSQL's name for an unnamed column.
const NAMELESS: &str = "?column?";

/// Returns the display name of a column.
pub(crate) fn shown(name: &str) -> &str {
    let marked = name.strip_prefix(MARK).and_then(|rest| rest.split_once(MARK));
    marked.map_or(name, |(_, name)| name)
}

/// Names the result columns of all queries in a statement. Idempotent.
pub(crate) fn name(statement: &mut Statement) {
    let explains = matches!(statement, Statement::Explain { .. });
    name_all(statement, !explains);
}

/// Like `name`. `hide_outermost` means that nothing refers to the outermost query's columns by
/// name.
pub(super) fn name_all(statement: &mut Statement, hide_outermost: bool) {
    /// Holds the query depth and `hide_outermost`.
    struct NameColumns(usize, bool);
    impl VisitorMut for NameColumns {
        type Break = ();
        fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
            name_query(query, self.0 == 0 && self.1);
            self.0 += 1;
            ControlFlow::Continue(())
        }
        fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
            self.0 = self.0.saturating_sub(1);
            ControlFlow::Continue(())
        }
    }
    let _ = statement.walk_mut(&mut NameColumns(0, hide_outermost));
}

fn name_query(query: &mut Query, is_outermost: bool) {
    let referenced = referenced(query);
    let Query { body, order_by, .. } = query;
    let mut order_by = order_by.as_mut();
    for select in selects(body) {
        let renamed = name_select(select, is_outermost, &referenced);
        // The first SELECT determines the column names of the result.
        if let Some(order_by) = order_by.take() {
            rewrite_order_by(order_by, &renamed);
        }
    }
}

/// Returns the SELECTs of a set operation, from left to right.
fn selects(body: &mut SetExpr) -> Vec<&mut Select> {
    let mut found = Vec::new();
    let mut left = vec![body];
    while let Some(next) = left.pop() {
        match next {
            SetExpr::Select(select) => found.push(select.as_mut()),
            SetExpr::SetOperation { left: first, right: second, .. } => {
                left.push(second);
                left.push(first);
            }
            // A parenthesized query is visited separately.
            _ => {}
        }
    }
    found
}

/// Returns the names used in HAVING, QUALIFY and ORDER BY expressions. DataFusion resolves these
/// against the result columns first, whereas PostgreSQL does not.
fn referenced(query: &Query) -> BTreeSet<String> {
    struct Identifiers(BTreeSet<String>);
    impl Visitor for Identifiers {
        type Break = ();
        fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
            if let Expr::Identifier(ident) = expr {
                self.0.insert(fold_ident(ident));
            }
            ControlFlow::Continue(())
        }
    }
    let mut found = Identifiers(BTreeSet::new());
    if let SetExpr::Select(select) = query.body.as_ref() {
        let _ = select.having.walk(&mut found);
        let _ = select.qualify.walk(&mut found);
    }
    if let Some(OrderBy { kind: OrderByKind::Expressions(exprs), .. }) = &query.order_by {
        let deep = exprs.iter().filter(|by| !matches!(by.expr, Expr::Identifier(_)));
        deep.for_each(|by| {
            let _ = by.expr.walk(&mut found);
        });
    }
    found.0
}

/// A column that was given an alias: its expression, display name and alias.
struct RenamedColumn {
    expr: Expr,
    shown: String,
    alias: Ident,
}

fn name_select(
    select: &mut Select,
    is_outermost: bool,
    referenced: &BTreeSet<String>,
) -> Vec<RenamedColumn> {
    let name_of = |item: &SelectItem| match item {
        SelectItem::UnnamedExpr(expr) => Some(of(expr)),
        SelectItem::ExprWithAlias { alias, .. } => Some(fold_ident(alias)),
        _ => None,
    };
    let names: Vec<Option<String>> = select.projection.iter().map(name_of).collect();
    let has_wildcard = names.contains(&None);
    let mut renamed = Vec::new();
    for (at, (item, name)) in select.projection.iter_mut().zip(&names).enumerate() {
        let Some(name) = name else { continue };
        let is_plain = matches!(
            item,
            SelectItem::UnnamedExpr(Expr::Identifier(_) | Expr::CompoundIdentifier(_))
        );
        let is_duplicate = names.iter().flatten().filter(|other| *other == name).count() > 1
            || is_outermost && has_wildcard && is_plain;
        let hidden = || Ident::with_quote('"', format!("{MARK}{at}{MARK}{}", shown(name)));
        match item {
            SelectItem::UnnamedExpr(_) if is_plain && !is_duplicate => {}
            SelectItem::UnnamedExpr(expr) => {
                let alias = match is_duplicate || is_outermost || referenced.contains(name) {
                    true => hidden(),
                    false => Ident::with_quote('"', name),
                };
                let shown = name.clone();
                renamed.push(RenamedColumn { expr: expr.clone(), shown, alias: alias.clone() });
                *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias };
            }
            SelectItem::ExprWithAlias { alias, .. } if is_duplicate => *alias = hidden(),
            _ => {}
        }
    }
    renamed
}

/// Points ORDER BY items at the new aliases, matching by column name or by identical expression.
fn rewrite_order_by(order_by: &mut OrderBy, renamed: &[RenamedColumn]) {
    let OrderByKind::Expressions(exprs) = &mut order_by.kind else { return };
    for by in exprs {
        let named = match &by.expr {
            Expr::Identifier(ident) => {
                let name = fold_ident(ident);
                renamed.iter().find(|column| column.shown == name)
            }
            expr => renamed.iter().find(|column| column.expr == *expr),
        };
        if let Some(column) = named {
            by.expr = Expr::Identifier(column.alias.clone());
        }
    }
}

/// Returns the column name for an expression.
fn of(expr: &Expr) -> String {
    infer_name(expr).map_or_else(|| NAMELESS.to_owned(), |(name, _)| name)
}

/// Returns the name that an expression gives its column, and whether it survives an enclosing cast
/// or CASE.
fn infer_name(expr: &Expr) -> Option<(String, bool)> {
    let strong = |name: &str| Some((name.to_owned(), true));
    match expr {
        Expr::Identifier(ident) => Some((fold_ident(ident), true)),
        Expr::CompoundIdentifier(parts) => parts.last().map(|ident| (fold_ident(ident), true)),
        Expr::CompoundFieldAccess { root, access_chain } => match access_chain.last() {
            Some(AccessExpr::Dot(Expr::Identifier(ident))) => Some((fold_ident(ident), true)),
            _ => infer_name(root),
        },
        Expr::Nested(inner) | Expr::Collate { expr: inner, .. } => infer_name(inner),
        Expr::Function(function) => last(&function.name).map(|name| (name, true)),
        Expr::Cast { expr, data_type, kind: CastKind::Cast | CastKind::DoubleColon, .. } => {
            match infer_name(expr) {
                Some((name, true)) => Some((name, true)),
                _ => Some((type_name(data_type), false)),
            }
        }
        Expr::TypedString(TypedString { data_type, .. }) => Some((type_name(data_type), false)),
        Expr::Interval(_) => Some(("interval".to_owned(), false)),
        Expr::Case { else_result, .. } => {
            let inner = else_result.as_ref().and_then(|result| infer_name(result));
            inner.filter(|(_, keeps)| *keeps).or_else(|| Some(("case".to_owned(), false)))
        }
        Expr::Exists { negated: false, .. } => strong("exists"),
        Expr::Subquery(query) => first_column_name(query).map(|name| (name, true)),
        Expr::Array(_) => strong("array"),
        Expr::Tuple(_) => strong("row"),
        Expr::Extract { .. } => strong("extract"),
        Expr::Ceil { .. } => strong("ceil"),
        Expr::Floor { .. } => strong("floor"),
        Expr::Position { .. } => strong("position"),
        Expr::Substring { shorthand, .. } => {
            strong(if *shorthand { "substr" } else { "substring" })
        }
        Expr::Overlay { .. } => strong("overlay"),
        Expr::AtTimeZone { .. } => strong("timezone"),
        Expr::Trim { trim_where, .. } => strong(match trim_where {
            Some(TrimWhereField::Leading) => "ltrim",
            Some(TrimWhereField::Trailing) => "rtrim",
            _ => "btrim",
        }),
        // PostgreSQL's parser treats a Boolean literal as a keyword, not as a name.
        Expr::Value(value) if matches!(&value.value, Value::Boolean(_)) => None,
        _ => None,
    }
}

fn last(name: &ObjectName) -> Option<String> {
    name.0.last().and_then(|part| part.as_ident()).map(fold_ident)
}

/// Returns the name of a subquery's first column.
fn first_column_name(query: &Query) -> Option<String> {
    let mut body = query.body.as_ref();
    loop {
        match body {
            SetExpr::SetOperation { left, .. } => body = left,
            SetExpr::Query(inner) => body = inner.body.as_ref(),
            SetExpr::Select(select) => {
                return match select.projection.first()? {
                    SelectItem::UnnamedExpr(expr) => Some(of(expr)),
                    SelectItem::ExprWithAlias { alias, .. } => {
                        Some(shown(&fold_ident(alias)).to_owned())
                    }
                    _ => None,
                };
            }
            _ => return None,
        }
    }
}

/// Returns PostgreSQL's internal name for a type.
fn type_name(of: &DataType) -> String {
    let name = match of {
        DataType::Boolean | DataType::Bool => "bool",
        DataType::SmallInt(_) | DataType::Int2(_) => "int2",
        DataType::Int(_) | DataType::Integer(_) | DataType::Int4(_) => "int4",
        DataType::BigInt(_) | DataType::Int8(_) => "int8",
        DataType::Numeric(_) | DataType::Decimal(_) | DataType::Dec(_) => "numeric",
        DataType::Real | DataType::Float4 => "float4",
        DataType::Double(_) | DataType::DoublePrecision | DataType::Float8 | DataType::Float(_) => {
            "float8"
        }
        DataType::Varchar(_) | DataType::CharacterVarying(_) | DataType::CharVarying(_) => {
            "varchar"
        }
        DataType::Char(_) | DataType::Character(_) => "bpchar",
        DataType::Timestamp(_, TimezoneInfo::Tz | TimezoneInfo::WithTimeZone) => "timestamptz",
        DataType::Timestamp(..) => "timestamp",
        DataType::Time(..) => "time",
        DataType::Interval { .. } => "interval",
        DataType::Custom(name, _) => return last(name).unwrap_or_default(),
        DataType::Array(inner) => {
            use datafusion::sql::sqlparser::ast::ArrayElemTypeDef as Of;
            return match inner {
                Of::SquareBracket(inner, _) | Of::AngleBracket(inner) => type_name(inner),
                _ => "array".to_owned(),
            };
        }
        other => return other.to_string().to_lowercase(),
    };
    name.to_owned()
}

/// Returns whether a SELECT has a GROUP BY clause.
pub(super) fn is_grouped(select: &Select) -> bool {
    match &select.group_by {
        GroupByExpr::All(_) => true,
        GroupByExpr::Expressions(exprs, _) => !exprs.is_empty(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dml::statement;

    /// Returns the display names of a query's columns.
    fn names(sql: &str) -> String {
        let mut parsed = statement(sql).unwrap();
        name(&mut parsed);
        let once = parsed.clone();
        name(&mut parsed);
        assert_eq!(once, parsed, "naming is idempotent");
        let Statement::Query(mut query) = parsed else { panic!("not a query") };
        let select = selects(&mut query.body).remove(0);
        let names = select.projection.iter().map(|item| match item {
            SelectItem::UnnamedExpr(expr) => of(expr),
            SelectItem::ExprWithAlias { alias, .. } => shown(&alias.value).to_owned(),
            _ => "*".to_owned(),
        });
        names.collect::<Vec<String>>().join(" ")
    }

    /// The expected values are from PostgreSQL 15.
    #[test]
    fn columns_have_the_names_that_postgresql_gives_them() {
        let cases = [
            (
                "SELECT true, 1::int, 'a'::text, now()::date, (SELECT count(*))",
                "?column? int4 text now count",
            ),
            (
                "SELECT exists(SELECT 1), case when true then 1 else 2 end, coalesce(1, 2)",
                "exists case coalesce",
            ),
            (
                "SELECT case when true then 1 else x end, x::text, (x + 1)::text, -x, not true, (x)",
                "x x text ?column? ?column? x",
            ),
            (
                "SELECT sum(x)::int, extract(year from now()), substring('abc' from 1 for 2), trim('a')",
                "sum extract substring btrim",
            ),
            (
                "SELECT now() AT TIME ZONE 'UTC', interval '1 day', date '2020-01-01', array[1, 2]",
                "timezone interval date array",
            ),
            (
                "SELECT 1.5::numeric(5,2), '{1}'::int[], '1'::double precision, 'x'::char(3), a.b",
                "numeric int4 float8 bpchar b",
            ),
            (
                "SELECT (SELECT count(*) AS n), (SELECT 1), 1, 1, id, id FROM t",
                "n ?column? ?column? ?column? id id",
            ),
            (
                "SELECT NOT EXISTS (SELECT 1), count(*) FILTER (WHERE x), x IS NULL FROM t",
                "?column? count ?column?",
            ),
        ];
        for (sql, expected) in cases {
            assert_eq!(names(sql), expected, "{sql}");
        }
    }

    #[test]
    fn referenced_columns_keep_their_names() {
        let named = |sql: &str| {
            let mut parsed = statement(sql).unwrap();
            name(&mut parsed);
            parsed.to_string()
        };
        let inner = named("SELECT n.count FROM (SELECT count(*) FROM t) n");
        assert!(inner.contains("count(*) AS \"count\""), "{inner}");
        let twice = named("SELECT * FROM (SELECT 1, 1) n");
        assert!(twice.contains(MARK), "{twice}");
        let by = named("SELECT lower(name) FROM t ORDER BY lower");
        assert!(by.ends_with("ORDER BY \"\u{1}0\u{1}lower\""), "{by}");
    }
}
