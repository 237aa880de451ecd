//! Calls of scalar functions, aggregates and set-returning functions (sections 4.2.6 and 4.2.7).

use super::coercion::check_ordering;
use super::column::{ColumnInfo, Role};
use super::composite::record;
use super::overload::Resolved;
use super::query::project;
use super::scope::{Clause, LevelId};
use super::{Binder, invalid_reference};
use crate::bound::{
    AggregateCall, CallForm, ColumnId, Expr, ExprKind, FunctionScan, JoinKind, Node, SortKey,
};
use crate::catalog::QualifiedName;
use crate::suffix::Suffix;
use crate::syntax::ast;
use kanjo_sql_types::cast::{self, Context};
use kanjo_sql_types::function::{Body, Function, Param};
use kanjo_sql_types::{Modifier, Result, SqlError, Type, code};

/// PostgreSQL's limit on the arguments of a function.
const ARGUMENTS_MAX: usize = 100;
const LOWER_CASE: &str = "abcdefghijklmnopqrstuvwxyz";
const UPPER_CASE: &str = "ABCDEFGHIJKLMNOPQRSTUVWXYZ";

fn wrong_kind(message: String) -> SqlError {
    SqlError::new("42809", message)
}

/// Checks that a call has the clauses that its kind of function needs, and no others.
fn check_clauses(call: &ast::Call, function: &Function) -> Result<()> {
    let name = function.name;
    let is_ordered_set = matches!(function.body, Body::OrderedSet(_));
    let clauses = [
        ("*", call.is_star),
        ("DISTINCT", call.is_distinct),
        ("ORDER BY", !call.order.is_empty()),
        ("FILTER", call.filter.is_some()),
        ("OVER", call.over.is_some()),
    ];
    let clause = clauses.iter().find(|(_, is_given)| *is_given).map(|(clause, _)| clause);
    Err(match (function.body, clause) {
        _ if is_ordered_set && call.within_group.is_empty() => {
            wrong_kind(format!("WITHIN GROUP is required for ordered-set aggregate {name}"))
        }
        _ if !is_ordered_set && !call.within_group.is_empty() => {
            wrong_kind(format!("{name} is not an ordered-set aggregate"))
        }
        (Body::Scalar(_) | Body::Set(_), Some(clause)) => {
            wrong_kind(format!("{clause} specified, but {name} is not an aggregate function"))
        }
        (Body::Window(_), _) if call.over.is_none() => {
            wrong_kind(format!("window function {name} requires an OVER clause"))
        }
        (Body::Aggregate(_), _) if call.args.is_empty() && !call.is_star => {
            wrong_kind(format!("{name}(*) must be used to call a parameterless aggregate function"))
        }
        (Body::Window(_), _) if call.filter.is_some() => {
            SqlError::not_supported("FILTER is not implemented for non-aggregate window functions")
        }
        _ if is_ordered_set && (call.is_distinct || !call.order.is_empty()) => {
            super::syntax_error("cannot use DISTINCT or ORDER BY with WITHIN GROUP")
        }
        _ if call.over.is_some()
            && (call.is_distinct || is_ordered_set || !call.order.is_empty()) =>
        {
            SqlError::not_supported(
                "DISTINCT, ORDER BY and WITHIN GROUP are not implemented for window functions",
            )
        }
        _ => return Ok(()),
    })
}

impl<'a> Binder<'a> {
    pub fn call(&mut self, call: &'a ast::Call) -> Result<Expr> {
        if call.args.len() + call.within_group.len() > ARGUMENTS_MAX {
            return Err(SqlError::new(
                "54023",
                format!("cannot pass more than {ARGUMENTS_MAX} arguments to a function"),
            ));
        }
        let args =
            self.exprs(call.args.iter().chain(call.within_group.iter().map(|item| &item.expr)))?;
        self.apply(call, args)
    }

    /// Binds a call whose arguments are bound.
    pub fn apply(&mut self, call: &'a ast::Call, mut args: Vec<Expr>) -> Result<Expr> {
        if let Some(ty) = self.cast_target(call, &args)
            && let Some(operand) = args.pop()
        {
            return self.convert(operand, ty, Modifier::None, Context::Explicit);
        }
        // In PostgreSQL, the row of a table has a type of its own.
        let is_constructor = call.args.iter().all(|arg| matches!(arg.kind, ast::ExprKind::Row(_)));
        if call.name.name == "pg_typeof"
            && !is_constructor
            && args.iter().any(|arg| arg.ty.element_or_self() == Type::RECORD)
        {
            return Err(SqlError::not_supported("pg_typeof of a row is not supported"));
        }
        let resolved = self.resolve_function(&call.name, args, &call.arg_names)?;
        check_clauses(call, resolved.function)?;
        self.check_units(resolved.function, &resolved.args)?;
        match resolved.function.body {
            Body::Scalar(_) => self.scalar_call(resolved, CallForm::Function),
            Body::Set(_) => self.set_call(resolved),
            _ => {
                let aggregate = self.aggregate_call(call, resolved)?;
                match &call.over {
                    Some(over) => self.window_call(aggregate, over),
                    None => self.aggregate(aggregate),
                }
            }
        }
    }

    /// Returns the type, if a call such as `date(x)` is a cast.
    fn cast_target(&self, call: &ast::Call, args: &[Expr]) -> Option<Type> {
        let operand = args.first().filter(|only| args.len() == 1 && only.ty != Type::RECORD)?;
        let is_plain = !call.is_distinct
            && call.order.is_empty()
            && call.arg_names.is_empty()
            && call.filter.is_none()
            && call.over.is_none();
        let ty = Type::from_name(&call.name.name)
            .filter(|_| is_plain && call.within_group.is_empty())?;
        let is_function = self
            .overloads(&call.name)
            .iter()
            .any(|function| function.params == [Param::Of(operand.ty)]);
        let is_builtin = matches!(call.name.schema.as_deref(), None | Some("pg_catalog"));
        (is_builtin && !is_function && cast::find(operand.ty, ty).is_some()).then_some(ty)
    }

    /// Calls a scalar function of `pg_catalog`.
    pub fn builtin(&mut self, name: &str, args: Vec<Expr>) -> Result<Expr> {
        let resolved = self.resolve_function(
            &QualifiedName { schema: Some("pg_catalog".into()), name: name.into() },
            args,
            &[],
        )?;
        self.scalar_call(resolved, CallForm::Function)
    }

    pub fn scalar_call(
        &mut self,
        Resolved { function, mut args, result, .. }: Resolved,
        form: CallForm,
    ) -> Result<Expr> {
        let letters = match function.name {
            "lower" => Some([UPPER_CASE, LOWER_CASE]),
            "upper" => Some([LOWER_CASE, UPPER_CASE]),
            _ => None,
        };
        if let Some(letters) = letters.filter(|_| args.iter().any(|arg| self.is_c_collated(arg))) {
            args.extend(letters.map(|letters| Expr::constant(letters, Type::TEXT)));
            return self.builtin("translate", args);
        }
        self.check_collation(function, &args)?;
        Ok(Expr::new(ExprKind::Call { function, args, form }, result))
    }

    /// Refuses the functions that would have to classify characters by the collation "C".
    pub fn check_collation<'e>(
        &self,
        function: &Function,
        args: impl IntoIterator<Item = &'e Expr>,
    ) -> Result<()> {
        let name = function.name;
        let classifies = matches!(name, "initcap" | "~" | "!~" | "~*" | "!~*" | "~~*" | "!~~*")
            || name.starts_with("regexp_")
            || (name == "substring" && function.params.get(1) == Some(&Param::Of(Type::TEXT)));
        match classifies && args.into_iter().any(|arg| self.is_c_collated(arg)) {
            true => Err(SqlError::not_supported(format!(
                "{name} with the collation \"C\" is not supported"
            ))),
            false => Ok(()),
        }
    }

    /// Binds a value that is written as a keyword (sections 9.9.5 and 9.26).
    pub fn keyword(&mut self, keyword: &'static str, precision: Option<i64>) -> Result<Expr> {
        let (name, ty) = match keyword {
            "current_timestamp" => ("now", Type::TIMESTAMPTZ),
            "localtimestamp" => ("now", Type::TIMESTAMP),
            "localtime" => ("now", Type::TIME),
            "current_date" => ("now", Type::DATE),
            "current_catalog" => ("current_database", Type::NAME),
            "current_role" | "user" => ("current_user", Type::NAME),
            _ => (keyword, Type::NAME),
        };
        let mut call = self.builtin(name, Vec::new())?;
        if let ExprKind::Call { form, .. } = &mut call.kind {
            *form = CallForm::Keyword(keyword);
        }
        self.convert(call, ty, Modifier::new(ty, precision.as_slice())?, Context::Explicit)
    }

    /// Registers a set-returning call with its query, and returns its current row.
    fn set_call(
        &mut self,
        Resolved { function, args, result, mut columns }: Resolved,
    ) -> Result<Expr> {
        if !matches!(self.level.clause, Clause::Output | Clause::Expanding(_)) {
            return Err(SqlError::not_supported(format!(
                "set-returning functions are not allowed in {}",
                self.level.clause.name()
            )));
        }
        self.check_collation(function, &args)?;
        let is_same = |other: &&FunctionScan| {
            std::ptr::eq(other.function, function) && self.are_same(&other.args, &args)
        };
        let ids = match self.level.set_calls.iter().find(is_same) {
            Some(earlier) => earlier.columns.clone(),
            None => {
                let inner = self.owners(&args).into_iter().filter_map(|owner| match owner {
                    (level, Role::Set(depth)) if level == self.level.id => Some(depth + 1),
                    _ => None,
                });
                let owner = (self.level.id, Role::Set(inner.max().unwrap_or(0)));
                if columns.is_empty() {
                    columns.push(result);
                }
                let ids = columns
                    .into_iter()
                    .map(|ty| self.result_column(ty, &args, owner))
                    .collect::<Result<Vec<_>>>()?;
                for ((name, _), id) in function.columns.iter().zip(&ids) {
                    if let Some(info) = self.state.columns.get_mut(id.0) {
                        info.suffix = Suffix::of(name);
                    }
                }
                self.level.set_calls.push(FunctionScan {
                    function,
                    args,
                    result,
                    columns: ids.clone(),
                });
                ids
            }
        };
        Ok(match *ids.as_slice() {
            [only] => self.reference(only),
            _ => record(
                function
                    .columns
                    .iter()
                    .zip(ids)
                    .map(|((name, _), id)| ((*name).into(), self.reference(id)))
                    .collect(),
            ),
        })
    }

    /// Creates the column for the result of a call that an operator evaluates.
    pub fn result_column(
        &mut self,
        ty: Type,
        args: &[Expr],
        owner: (LevelId, Role),
    ) -> Result<ColumnId> {
        let is_c_collated = ty.is_collatable() && args.iter().any(|arg| self.is_c_collated(arg));
        self.new_column(ColumnInfo {
            owner: Some(owner),
            is_c_collated,
            suffix: args.iter().filter(|_| ty == Type::NUMERIC).find_map(|arg| self.suffix(arg)),
            ..ColumnInfo::new(ty, Modifier::None)
        })
    }

    /// Joins each row with the rows of set-returning calls, the innermost calls first.
    pub fn expand_sets(&mut self, mut node: Node, mut calls: Vec<FunctionScan>) -> Result<Node> {
        for depth in 0.. {
            if calls.is_empty() {
                break;
            }
            self.link()?;
            let owner = Some((self.level.id, Role::Set(depth)));
            let ready: Vec<_> = calls
                .extract_if(.., |call| {
                    call.columns.iter().all(|id| self.state.column(*id).owner == owner)
                })
                .collect();
            if !ready.is_empty() {
                let right = Node::Functions { calls: ready, ordinality: None }.into();
                node =
                    Node::Join { kind: JoinKind::Inner, left: node.into(), right, condition: None };
            }
        }
        Ok(node)
    }

    /// Binds the order and filter of an aggregate or window function.
    fn aggregate_call(
        &mut self,
        call: &'a ast::Call,
        Resolved { function, mut args, result, .. }: Resolved,
    ) -> Result<AggregateCall> {
        let mut order = Vec::new();
        for (item, expr) in
            call.within_group.iter().zip(args.split_off(call.args.len().min(args.len())))
        {
            order.push(sort_key(expr, item)?);
        }
        for item in &call.order {
            order.push(sort_key(self.known_expr(&item.expr)?, item)?);
        }
        let filter = call
            .filter
            .as_ref()
            .map(|filter| self.typed_expr(filter, Type::BOOL, "FILTER"))
            .transpose()?;
        Ok(AggregateCall { function, args, result, is_distinct: call.is_distinct, order, filter })
    }

    /// Returns the query to which an aggregate belongs: the innermost whose columns it reads.
    pub fn aggregate_level(&self, exprs: &[&Expr]) -> Result<LevelId> {
        let owners = self.owners(exprs.iter().copied());
        let level = self
            .levels()
            .find(|level| owners.iter().any(|(owner, _)| *owner == level.id))
            .unwrap_or(&self.level);
        let has = |test: fn(Role) -> bool| {
            owners.iter().any(|(owner, role)| *owner == level.id && test(*role))
        };
        if has(|role| matches!(role, Role::Set(_))) {
            return Err(SqlError::not_supported(
                "aggregate function calls cannot contain set-returning function calls",
            ));
        }
        if has(|role| role != Role::Input) {
            return Err(SqlError::new(
                code::GROUPING,
                "aggregate function calls cannot contain aggregate or window function calls",
            ));
        }
        if !matches!(level.clause, Clause::Output | Clause::Grouped(_)) {
            return Err(SqlError::new(
                code::GROUPING,
                format!("aggregate functions are not allowed in {}", level.clause.name()),
            ));
        }
        if level.id != self.level.id && !exprs.iter().all(|expr| expr.is_repeatable()) {
            return Err(SqlError::not_supported(
                "a subquery or volatile function in an aggregate of an outer query is not supported",
            ));
        }
        Ok(level.id)
    }

    /// Registers an aggregate with its query, and returns its result.
    fn aggregate(&mut self, mut call: AggregateCall) -> Result<Expr> {
        let order = call.order.iter().map(|key| &key.expr);
        let id = self.aggregate_level(
            &call.args.iter().chain(order).chain(&call.filter).collect::<Vec<_>>(),
        )?;
        if call.is_distinct {
            self.order_distinct(&mut call)?;
        }
        let mut registered =
            self.levels().filter(|level| level.id == id).flat_map(|level| &level.aggregates);
        let earlier = registered
            .find(|(_, other)| self.is_same_call(other, &call))
            .map(|(column, _)| *column);
        drop(registered);
        let column = earlier.map_or_else(
            || self.result_column(call.result, &call.args, (id, Role::Aggregate)),
            Ok,
        )?;
        if let Some(level) = self.levels_mut().find(|level| level.id == id && earlier.is_none()) {
            level.aggregates.push((column, call));
        }
        Ok(self.reference(column))
    }

    /// Makes the order of an aggregate with `DISTINCT` consist of all its arguments.
    fn order_distinct(&mut self, call: &mut AggregateCall) -> Result<()> {
        let mut keys = Vec::new();
        for key in std::mem::take(&mut call.order) {
            let position = call.args.iter().position(|arg| {
                self.is_same(arg, &key.expr) || self.is_same(without_implicit_cast(arg), &key.expr)
            });
            let message =
                "in an aggregate with DISTINCT, ORDER BY expressions must appear in argument list";
            keys.push((
                position.ok_or_else(|| invalid_reference(message))?,
                key.is_descending,
                key.nulls_first,
            ));
        }
        for (position, arg) in call.args.iter_mut().enumerate() {
            check_ordering(arg.ty)?;
            if !keys.iter().any(|(listed, ..)| *listed == position) {
                keys.push((position, false, false));
            }
            if !arg.is_repeatable() {
                let id = self.column_for(arg)?;
                let value = std::mem::replace(arg, self.reference(id));
                self.level.aggregate_inputs.push((id, value));
            }
        }
        let key = |(position, is_descending, nulls_first)| {
            Some(SortKey {
                expr: call.args.get::<usize>(position)?.clone(),
                is_descending,
                nulls_first,
            })
        };
        call.order = keys.into_iter().filter_map(key).collect();
        Ok(())
    }

    /// Computes the arguments that aggregates have set aside.
    pub fn aggregate_inputs(&mut self, node: Node) -> Node {
        project(node, std::mem::take(&mut self.level.aggregate_inputs))
    }
}

pub(super) fn sort_key(expr: Expr, item: &ast::OrderItem) -> Result<SortKey> {
    check_ordering(expr.ty).map_err(|error| item.expr.position.locate(error))?;
    Ok(SortKey { expr, is_descending: item.is_descending, nulls_first: item.nulls_first })
}

fn without_implicit_cast(expr: &Expr) -> &Expr {
    match &expr.kind {
        ExprKind::Cast { operand, context: Context::Implicit, .. } => operand,
        _ => expr,
    }
}
