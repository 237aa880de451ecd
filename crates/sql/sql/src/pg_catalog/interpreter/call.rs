//! Binding of function calls: scalar, aggregate, window and set-returning functions.

use super::bind::{BindError, BindResult, Binder, name_parts};
use super::expression::{TypedExpr, array_of};
use super::function::{self, Returns, SetFunction};
use super::plan::{Aggregate, AggregateKind, Node, SubqueryKind, Window};
use super::value::{TypeCategory, category, item_type, lower_bound};
use datafusion::sql::sqlparser::ast::{
    DuplicateTreatment, Function, FunctionArg, FunctionArgExpr, FunctionArgumentClause,
    FunctionArguments, OrderByExpr, WindowType,
};
use pgwire::api::Type;

impl Binder {
    /// Binds positional arguments.
    pub(crate) fn arguments(&mut self, arguments: &[FunctionArg]) -> BindResult<Vec<TypedExpr>> {
        let arguments = arguments.iter().map(|argument| match argument {
            FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => self.expression(expr),
            _ => Err(BindError::Unsupported),
        });
        arguments.collect()
    }

    /// Binds a call of a scalar function or operator.
    pub(crate) fn call(&mut self, name: &str, arguments: Vec<TypedExpr>) -> BindResult<TypedExpr> {
        match name {
            "coalesce" => {
                let (nodes, of) = self.unify(arguments);
                return Ok(TypedExpr::new(Node::Coalesce(nodes), of));
            }
            "pg_typeof" | "greatest" | "least" => return Err(BindError::Unsupported),
            _ => {}
        }
        let is_vector = arguments.first().is_some_and(|first| lower_bound(&first.ty) == 0);
        let name = match name {
            "array_upper" if is_vector => "vector_upper",
            "array_lower" if is_vector => "vector_lower",
            name => name,
        };
        let function = function::find(name, arguments.len()).ok_or(BindError::Unsupported)?;
        let takes_texts = matches!(name, "||" | "concat" | "format" | "quote_ident");
        let arguments = arguments.into_iter().map(|argument| {
            let argument = self.coerce(argument, &Type::TEXT);
            match takes_texts && category(&argument.ty) != TypeCategory::Text {
                true => {
                    let inner = Box::new(argument.node);
                    TypedExpr::new(Node::Cast(inner, argument.ty, Type::TEXT), Type::TEXT)
                }
                false => argument,
            }
        });
        let arguments: Vec<TypedExpr> = arguments.collect();
        let of = match &function.returns {
            Returns::Of(of) => of.clone(),
            Returns::First => arguments.first().map_or(Type::TEXT, |first| first.ty.clone()),
        };
        let nodes = arguments.into_iter().map(|argument| argument.node).collect();
        Ok(TypedExpr::new(Node::Call(function, nodes), of))
    }

    pub(crate) fn function(&mut self, function: &Function) -> BindResult<TypedExpr> {
        let parts = name_parts(&function.name);
        let name = parts.last().map(String::as_str).ok_or(BindError::Unsupported)?;
        if parts.len() > 1
            && !parts.first().is_some_and(|of| crate::pg_catalog::SCHEMAS.contains(&&**of))
        {
            return Err(BindError::Unsupported);
        }
        let list = match &function.args {
            FunctionArguments::None => return self.call(name, vec![]),
            // ARRAY(SELECT …)
            FunctionArguments::Subquery(query) if name == "array" => {
                return self.subquery(query, SubqueryKind::Array);
            }
            FunctionArguments::Subquery(_) => return Err(BindError::Unsupported),
            FunctionArguments::List(list) => list,
        };
        if function.over.is_some() {
            return self.window(name, function);
        }
        if let Some(gather) = gather(name) {
            let is_distinct = list.duplicate_treatment == Some(DuplicateTreatment::Distinct);
            return self.aggregate(gather, function, &list.args, &list.clauses, is_distinct);
        }
        if let [
            FunctionArg::Unnamed(FunctionArgExpr::Expr(left)),
            FunctionArg::Unnamed(FunctionArgExpr::Expr(right)),
        ] = &list.args[..]
            && name == "nullif"
        {
            let (left, right) = (self.expression(left)?, self.expression(right)?);
            let of = left.ty.clone();
            let mut all = self.comparable(left, vec![right])?.into_iter().map(Box::new);
            let (Some(left), Some(right)) = (all.next(), all.next()) else {
                return Err(BindError::Unsupported);
            };
            return Ok(TypedExpr::new(Node::NullIf(left, right), of));
        }
        let arguments = self.arguments(&list.args)?;
        let first = arguments.first().map_or(Type::UNKNOWN, |first| first.ty.clone());
        let Some(series) = SetFunction::named(name, &first) else {
            return self.call(name, arguments);
        };
        let item = item_type(&first).cloned().unwrap_or(Type::TEXT);
        let of = match &series.columns(&first, &item)[..] {
            [(_, of)] => of.clone(),
            _ => Type::RECORD,
        };
        let arguments = arguments.into_iter().map(|argument| argument.node).collect();
        let level = self.level()?;
        let slot = level.slot();
        level.series.push((slot, series, arguments));
        Ok(TypedExpr::new(Node::Slot(0, slot), of))
    }

    fn sort_keys(&mut self, order: &[OrderByExpr]) -> BindResult<Vec<(Node, bool)>> {
        let order = order
            .iter()
            .map(|by| Ok((self.expression(&by.expr)?.node, by.options.asc == Some(false))));
        order.collect()
    }

    fn window(&mut self, name: &str, function: &Function) -> BindResult<TypedExpr> {
        let Some(WindowType::WindowSpec(spec)) = &function.over else {
            return Err(BindError::Unsupported);
        };
        if name != "row_number" || spec.window_name.is_some() || spec.window_frame.is_some() {
            return Err(BindError::Unsupported);
        }
        let by = spec.partition_by.iter().map(|by| Ok(self.expression(by)?.node));
        let by = by.collect::<BindResult<Vec<Node>>>()?;
        let order = self.sort_keys(&spec.order_by)?;
        let level = self.level()?;
        let slot = level.slot();
        level.windows.push(Window { slot, partition_by: by, order });
        Ok(TypedExpr::new(Node::Slot(0, slot), Type::INT8))
    }

    fn aggregate(
        &mut self,
        gather: AggregateKind,
        function: &Function,
        arguments: &[FunctionArg],
        clauses: &[FunctionArgumentClause],
        is_distinct: bool,
    ) -> BindResult<TypedExpr> {
        let is_all = matches!(arguments, [FunctionArg::Unnamed(FunctionArgExpr::Wildcard)]);
        let arguments = if is_all { Vec::new() } else { self.arguments(arguments)? };
        let arguments = arguments.into_iter().map(|of| self.coerce(of, &Type::TEXT));
        let arguments: Vec<TypedExpr> = arguments.collect();
        let order = match clauses {
            [] => Vec::new(),
            [FunctionArgumentClause::OrderBy(order)] => self.sort_keys(order)?,
            _ => return Err(BindError::Unsupported),
        };
        let filter = function.filter.as_ref().map(|filter| self.expression(filter)).transpose()?;
        let first = arguments.first().map_or(Type::TEXT, |first| first.ty.clone());
        let of = match gather {
            AggregateKind::Count | AggregateKind::Sum => Type::INT8,
            AggregateKind::Min | AggregateKind::Max => first,
            AggregateKind::Array => array_of(&first),
            AggregateKind::Text => Type::TEXT,
            AggregateKind::And | AggregateKind::Or => Type::BOOL,
        };
        let arguments = arguments.into_iter().map(|argument| argument.node).collect();
        let filter = filter.map(|filter| filter.node);
        let level = self.level()?;
        let slot = level.slot();
        level.aggregates.push(Aggregate {
            slot,
            kind: gather,
            arguments,
            filter,
            is_distinct,
            order,
        });
        Ok(TypedExpr::new(Node::Slot(0, slot), of))
    }
}

fn gather(name: &str) -> Option<AggregateKind> {
    Some(match name {
        "count" => AggregateKind::Count,
        "min" => AggregateKind::Min,
        "max" => AggregateKind::Max,
        "sum" => AggregateKind::Sum,
        "array_agg" => AggregateKind::Array,
        "string_agg" => AggregateKind::Text,
        "bool_and" | "every" => AggregateKind::And,
        "bool_or" => AggregateKind::Or,
        _ => return None,
    })
}
