//! Syntax rewrites: expresses constructs that DataFusion lacks in terms of ones that it supports.
//!
//! - `FETCH FIRST n ROWS ONLY` becomes `LIMIT n`.
//! - `EXISTS (…)` in a select list becomes `count(*) > 0`.
//! - `generate_series(1, 3) AS n` gets a column named `n`.
//! - Set-returning functions become `unnest` of an array.

use super::functions::named;
use super::names::is_grouped;
use crate::dml::{fold_ident, parse_select};
use crate::walk::Walk as _;
use datafusion::sql::sqlparser::ast::{
    BinaryOperator, CastKind, DataType, Expr, Fetch, Function, FunctionArg, FunctionArgExpr,
    FunctionArgumentList, FunctionArguments, Ident, LimitClause, ObjectName, ObjectNamePart, Query,
    Select, SelectItem, SetExpr, Statement, TableAlias, TableAliasColumnDef, TableFactor,
    TimezoneInfo, UnaryOperator, Value, VisitorMut,
};
use std::ops::ControlFlow;

/// Applies all syntax rewrites to a statement.
pub(super) fn rewrite(statement: &mut Statement) {
    struct Rewrite;
    impl VisitorMut for Rewrite {
        type Break = ();
        fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
            fetch(query);
            ControlFlow::Continue(())
        }
        fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
            for item in &mut select.projection {
                if let SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } = item
                {
                    let _ = expr.walk_mut(&mut SelectListRewriter(0));
                }
            }
            ControlFlow::Continue(())
        }
        fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
            table_function(factor);
            ControlFlow::Continue(())
        }
        fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
            replace(expr);
            ControlFlow::Continue(())
        }
    }
    let _ = statement.walk_mut(&mut Rewrite);
}

/// Rewrites `FETCH FIRST` as `LIMIT`. `WITH TIES` and `PERCENT` are left for DataFusion to reject.
fn fetch(query: &mut Query) {
    let (offset, limit_by) = match &query.limit_clause {
        None => (None, Vec::new()),
        Some(LimitClause::LimitOffset { limit: None, offset, limit_by }) => {
            (offset.clone(), limit_by.clone())
        }
        Some(_) => return,
    };
    if let Some(Fetch { with_ties: false, percent: false, quantity }) = &query.fetch {
        let one = || Expr::Value(Value::Number("1".to_owned(), false).into());
        let limit = Some(quantity.clone().unwrap_or_else(one));
        query.limit_clause = Some(LimitClause::LimitOffset { limit, offset, limit_by });
        query.fetch = None;
    }
}

/// Rewrites the expressions of a select list, but not those in its subqueries. Holds the subquery
/// depth.
struct SelectListRewriter(usize);

impl VisitorMut for SelectListRewriter {
    type Break = ();

    fn pre_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
        self.0 += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
        self.0 = self.0.saturating_sub(1);
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if self.0 > 0 {
            return ControlFlow::Continue(());
        }
        match expr {
            Expr::Exists { subquery, negated } => {
                if let Some(counted) = counted(subquery) {
                    let found = Expr::Subquery(Box::new(counted));
                    *expr = match *negated {
                        true => Expr::UnaryOp { op: UnaryOperator::Not, expr: Box::new(found) },
                        false => found,
                    };
                }
            }
            Expr::Function(function) => {
                let array = match name_of(&function.name).as_str() {
                    "generate_series" => Some("generate_series"),
                    other => elements(other),
                };
                if let Some(array) = array {
                    let mut array_of = function.clone();
                    array_of.name = object_name(array);
                    *expr = call("unnest", vec![Expr::Function(array_of)]);
                }
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }
}

/// Converts the subquery of an EXISTS into a scalar Boolean query.
fn counted(query: &Query) -> Option<Query> {
    // A non-zero limit does not change whether a row exists.
    let is_limited = match &query.limit_clause {
        None => false,
        Some(LimitClause::LimitOffset {
            limit: Some(Expr::Value(limit)), offset: None, ..
        }) => !matches!(&limit.value, Value::Number(count, _) if count != "0"),
        Some(_) => true,
    };
    let is_plain = query.with.is_none() && !is_limited && query.fetch.is_none();
    let mut counted = query.clone();
    counted.order_by = None;
    let template = |text: &str| parse_select(text).ok();
    match counted.body.as_mut() {
        SetExpr::Select(select) if is_plain && preserves_row_count(select) => {
            select.projection = template("SELECT count(*) > 0")?.projection;
            select.distinct = None;
            counted.limit_clause = None;
        }
        _ => {
            let mut outer = template("SELECT count(*) > 0 FROM (SELECT 1) AS \"found\"")?;
            let from = outer.from.first_mut()?;
            let TableFactor::Derived { subquery, .. } = &mut from.relation else { return None };
            **subquery = query.clone();
            *counted.body = SetExpr::Select(outer);
            counted.with = None;
            counted.limit_clause = None;
            counted.fetch = None;
        }
    }
    Some(counted)
}

/// Returns whether a SELECT certainly yields one row per input row, that is, does not aggregate.
fn preserves_row_count(select: &Select) -> bool {
    let is_plain = |item: &SelectItem| match item {
        SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => {
            matches!(expr, Expr::Value(_) | Expr::Identifier(_) | Expr::CompoundIdentifier(_))
        }
        _ => true,
    };
    !is_grouped(select) && select.having.is_none() && select.projection.iter().all(is_plain)
}

/// Returns the array-returning equivalent of a set-returning function.
fn elements(name: &str) -> Option<&'static str> {
    Some(match name {
        "jsonb_array_elements" | "json_array_elements" => named::ELEMENTS,
        "jsonb_array_elements_text" | "json_array_elements_text" => named::ELEMENTS_TEXT,
        "jsonb_object_keys" | "json_object_keys" => named::KEYS,
        "string_to_table" => "string_to_array",
        _ => return None,
    })
}

/// Rewrites a function in FROM, and names its column as PostgreSQL does.
fn table_function(factor: &mut TableFactor) {
    let with_column = |alias: &mut Option<TableAlias>, name: &str| {
        let ident = Ident::with_quote('"', name);
        let alias = alias.get_or_insert_with(|| TableAlias {
            explicit: true,
            name: ident,
            columns: Vec::new(),
            at: None,
        });
        if alias.columns.is_empty() {
            let name = alias.name.clone();
            alias.columns.push(TableAliasColumnDef { name, data_type: None });
        }
    };
    match factor {
        TableFactor::Table { name, alias, args: Some(args), .. } => {
            let name = name_of(name);
            match elements(&name) {
                Some(array) => {
                    let args = args.args.clone();
                    let mut alias = alias.clone();
                    with_column(&mut alias, &name);
                    *factor = TableFactor::UNNEST {
                        alias,
                        array_exprs: vec![function(array, args)],
                        with_offset: false,
                        with_offset_alias: None,
                        with_ordinality: false,
                    };
                }
                None if name == "generate_series" => {
                    with_column(alias, &name);
                    cast_series_bounds(&mut args.args);
                }
                None => {}
            }
        }
        TableFactor::UNNEST { alias, array_exprs, with_ordinality: false, .. }
            if array_exprs.len() == 1 =>
        {
            with_column(alias, "unnest");
        }
        _ => {}
    }
}

/// Rewrites expressions and functions that DataFusion names differently or must compose.
fn replace(expr: &mut Expr) {
    match expr {
        // Strings are always compared bytewise, which is what these collations specify.
        Expr::Collate { expr: inner, collation }
            if matches!(name_of(collation).as_str(), "C" | "POSIX" | "ucs_basic") =>
        {
            *expr = inner.as_ref().clone();
        }
        Expr::Function(function) => match name_of(&function.name).as_str() {
            // Aggregate into an array, then convert that to JSON.
            "json_agg" | "jsonb_agg" => {
                let mut aggregated = function.clone();
                aggregated.name = object_name("array_agg");
                *expr = call(named::ARRAY, vec![Expr::Function(aggregated)]);
            }
            "every" => function.name = object_name("bool_and"),
            "ceiling" => function.name = object_name("ceil"),
            "mod" => {
                if let Some([left, right]) = arguments(function) {
                    let (left, right) = (nested(left), nested(right));
                    *expr = Expr::Nested(Box::new(Expr::BinaryOp {
                        left,
                        op: BinaryOperator::Modulo,
                        right,
                    }));
                }
            }
            // Cast to microseconds, like timestamp columns: DataFusion's nanoseconds cannot
            // represent the year 9999.
            "now"
            | "current_timestamp"
            | "transaction_timestamp"
            | "statement_timestamp"
            | "clock_timestamp" => {
                function.name = object_name("now");
                let data_type = DataType::Timestamp(None, TimezoneInfo::Tz);
                *expr = Expr::Cast {
                    kind: CastKind::DoubleColon,
                    expr: Box::new(expr.clone()),
                    data_type,
                    array: false,
                    format: None,
                };
            }
            _ => {}
        },
        _ => {}
    }
}

/// Casts the bounds of a series with an interval step to nanosecond timestamps, which DataFusion
/// requires.
fn cast_series_bounds(args: &mut [FunctionArg]) {
    let [FunctionArg::Unnamed(from), FunctionArg::Unnamed(to), FunctionArg::Unnamed(step)] = args
    else {
        return;
    };
    let is_interval = |arg: &FunctionArgExpr| match arg {
        FunctionArgExpr::Expr(Expr::Interval(_)) => true,
        FunctionArgExpr::Expr(Expr::Cast { data_type, .. }) => {
            matches!(data_type, DataType::Interval { .. })
        }
        _ => false,
    };
    if is_interval(step) {
        for arg in [from, to] {
            if let FunctionArgExpr::Expr(expr) = arg {
                let precise = "Timestamp(Nanosecond, None)".to_owned();
                let precise = Expr::Value(Value::SingleQuotedString(precise).into());
                *expr = call("arrow_cast", vec![expr.clone(), precise]);
            }
        }
    }
}

/// Returns the arguments of a function that has exactly two.
fn arguments(function: &Function) -> Option<[Expr; 2]> {
    let FunctionArguments::List(list) = &function.args else { return None };
    match list.args.as_slice() {
        [
            FunctionArg::Unnamed(FunctionArgExpr::Expr(one)),
            FunctionArg::Unnamed(FunctionArgExpr::Expr(other)),
        ] => Some([one.clone(), other.clone()]),
        _ => None,
    }
}

fn nested(expr: Expr) -> Box<Expr> {
    Box::new(Expr::Nested(Box::new(expr)))
}

fn name_of(name: &ObjectName) -> String {
    name.0.last().and_then(ObjectNamePart::as_ident).map(fold_ident).unwrap_or_default()
}

fn object_name(name: &str) -> ObjectName {
    ObjectName(vec![ObjectNamePart::Identifier(Ident::new(name))])
}

fn call(name: &str, args: Vec<Expr>) -> Expr {
    let args = args.into_iter().map(|arg| FunctionArg::Unnamed(FunctionArgExpr::Expr(arg)));
    function(name, args.collect())
}

fn function(name: &str, args: Vec<FunctionArg>) -> Expr {
    Expr::Function(Function {
        name: object_name(name),
        uses_odbc_syntax: false,
        parameters: FunctionArguments::None,
        args: FunctionArguments::List(FunctionArgumentList {
            duplicate_treatment: None,
            args,
            clauses: Vec::new(),
        }),
        filter: None,
        null_treatment: None,
        over: None,
        within_group: Vec::new(),
    })
}
