//! The `uuid` and `jsonb` types. DataFusion holds both as strings, with the real type in the
//! field's metadata.
//!
//! - A cast to either type validates the text. A uuid is normalized; a jsonb keeps its original
//!   text.
//! - A value that is compared with a uuid is normalized too, so `'{A0EE…}'` equals `'a0ee…'`.
//! - Two jsonb values are compared by content, not by text.
//! - A string literal that is cast to an array is parsed by PostgreSQL's rules.

use super::casts;
use super::functions::named;
use crate::ddl::{format_value, parse_value};
use crate::error::{SqlError, code};
use crate::providers::cells::WIRE_TYPE;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, TimeUnit};
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TreeNode as _};
use datafusion::common::{DFSchema, ExprSchema, Result, ScalarValue};
use datafusion::logical_expr::expr::{Cast, InList, Placeholder, ScalarFunction};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::planner::{ExprPlanner, PlannerResult, RawBinaryExpr, TypePlanner};
use datafusion::logical_expr::{
    Between, BinaryExpr, Expr, ExprSchemable as _, LogicalPlan, Operator, ScalarUDF,
};
use datafusion::optimizer::AnalyzerRule;
use datafusion::sql::sqlparser::ast::{
    BinaryOperator, DataType as SqlType, ExactNumberInfo, TimezoneInfo,
};
use kanjo_types::relation::ColumnType;
use kanjo_types::row::Value;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Functions by name.
pub(super) type Functions = BTreeMap<String, Arc<ScalarUDF>>;

pub(crate) const UUID: &str = "uuid";
pub(crate) const JSONB: &str = "jsonb";
/// Marks a cast to `numeric` without precision and scale.
pub(super) const NUMERIC: &str = "numeric";

/// Tags a field with a wire type that DataFusion does not know.
pub(super) fn with_wire_type(field: Field, mark: &str) -> Field {
    field.with_metadata([(WIRE_TYPE.to_owned(), mark.to_owned())].into())
}

/// Returns whether a field is tagged with the given wire type.
pub(super) fn has_wire_type(field: &Field, mark: &str) -> bool {
    field.metadata().get(WIRE_TYPE).is_some_and(|of| of == mark)
}

/// Normalizes a uuid to its canonical text form.
pub(super) fn uuid(text: &str) -> Result<String, SqlError> {
    let value = parse_value(ColumnType::Uuid, text)?;
    format_value(&value, ColumnType::Uuid)
        .ok_or_else(|| SqlError::new(code::INTERNAL, "cannot format a uuid"))
}

/// Generates a random uuid (RFC 9562, version 4).
pub(super) fn new_uuid() -> Result<String, SqlError> {
    let bytes = crate::dml::random_uuid()?;
    let text = format_value(&Value::Uuid(bytes), ColumnType::Uuid);
    text.ok_or_else(|| SqlError::new(code::INTERNAL, "cannot format a uuid"))
}

/// Plans the types that DataFusion lacks or defines differently.
#[derive(Debug)]
pub(super) struct PgTypePlanner;

impl TypePlanner for PgTypePlanner {
    fn plan_type_field(&self, of: &SqlType) -> Result<Option<FieldRef>> {
        let plain = |data_type| Field::new("", data_type, true);
        let field = match of {
            SqlType::Uuid => with_wire_type(plain(DataType::Utf8), UUID),
            SqlType::JSONB | SqlType::JSON => with_wire_type(plain(DataType::Utf8), JSONB),
            SqlType::CharacterVarying(_) | SqlType::CharVarying(_) => plain(DataType::Utf8),
            // Microsecond precision, as in table columns and in PostgreSQL.
            SqlType::Timestamp(None | Some(6), zone) => {
                let zoned = matches!(zone, TimezoneInfo::Tz | TimezoneInfo::WithTimeZone);
                plain(DataType::Timestamp(TimeUnit::Microsecond, zoned.then(|| "UTC".into())))
            }
            SqlType::Float(ExactNumberInfo::None) => plain(DataType::Float64),
            // Marked so that the cast preserves the scale of its input.
            SqlType::Numeric(ExactNumberInfo::None)
            | SqlType::Decimal(ExactNumberInfo::None)
            | SqlType::Dec(ExactNumberInfo::None) => {
                with_wire_type(plain(DataType::Decimal128(38, 10)), NUMERIC)
            }
            _ => return Ok(None),
        };
        Ok(Some(Arc::new(field)))
    }
}

/// Plans the `jsonb` operators, and the operators whose semantics differ in DataFusion.
#[derive(Debug)]
pub(super) struct PgOperatorPlanner(pub Functions);

impl PgOperatorPlanner {
    fn call(&self, name: &str, args: Vec<Expr>) -> Result<Expr> {
        call(&self.0, name, args)
    }
}

pub(super) fn call(functions: &Functions, name: &str, args: Vec<Expr>) -> Result<Expr> {
    let function = functions.get(name);
    let function = function.ok_or_else(|| {
        SqlError::new(code::INTERNAL, format!("function {name} is not registered"))
    })?;
    Ok(function.call(args))
}

impl ExprPlanner for PgOperatorPlanner {
    fn plan_binary_op(
        &self,
        expr: RawBinaryExpr,
        schema: &DFSchema,
    ) -> Result<PlannerResult<RawBinaryExpr>> {
        use BinaryOperator::{
            Arrow, ArrowAt, AtArrow, HashArrow, HashLongArrow, LongArrow, Question, StringConcat,
        };
        let RawBinaryExpr { op, left, right } = expr;
        let is_index = || right.get_type(schema).is_ok_and(|of| of.is_integer());
        let is_json =
            |expr: &Expr| expr.to_field(schema).is_ok_and(|(_, of)| has_wire_type(&of, JSONB));
        let name = match op {
            Arrow if is_index() => named::ELEMENT,
            Arrow => named::GET,
            LongArrow if is_index() => named::ELEMENT_TEXT,
            LongArrow => named::GET_TEXT,
            HashArrow => named::PATH,
            HashLongArrow => named::PATH_TEXT,
            AtArrow => named::CONTAINS,
            ArrowAt => {
                return Ok(PlannerResult::Planned(self.call(named::CONTAINS, vec![right, left])?));
            }
            Question => named::EXISTS,
            StringConcat if is_json(&left) || is_json(&right) => named::CONCAT,
            _ => {
                let left = casts::coerce_left_operand(&op, left, &right, schema);
                return Ok(PlannerResult::Original(RawBinaryExpr { op, left, right }));
            }
        };
        Ok(PlannerResult::Planned(self.call(name, vec![left, right])?))
    }
}

/// An analyzer rule that normalizes values so that DataFusion compares them correctly.
#[derive(Debug)]
pub(super) struct NormalizeValues(pub Functions);

impl AnalyzerRule for NormalizeValues {
    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        Ok(plan.transform_up_with_subqueries(|plan| self.rewrite(plan))?.data)
    }

    fn name(&self) -> &'static str {
        "forms_of_values"
    }
}

impl NormalizeValues {
    fn rewrite(&self, plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
        let schema = input_schema(&plan);
        let names = NamePreserver::new(&plan);
        let rewritten = plan.map_expressions(|expr| {
            let name = names.save(&expr);
            let rewritten = expr.transform_up(|expr| self.normalize_expr(expr, &schema))?;
            Ok(rewritten.update_data(|expr| name.restore(expr)))
        })?;
        if rewritten.transformed {
            return rewritten.map_data(LogicalPlan::recompute_schema);
        }
        Ok(rewritten)
    }

    fn normalize_expr(&self, expr: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
        let is =
            |expr: &Expr, mark| expr.to_field(schema).is_ok_and(|(_, of)| has_wire_type(&of, mark));
        match expr {
            Expr::Cast(Cast { expr, field }) => casts::cast(&self.0, *expr, field, schema),
            Expr::BinaryExpr(BinaryExpr { left, op, right }) if is_comparison(op) => {
                let (uuid, json) =
                    ((is(&left, UUID), is(&right, UUID)), is(&left, JSONB) || is(&right, JSONB));
                let (left, right) = match uuid {
                    (true, false) => (*left, self.uuid(*right)?),
                    (false, true) => (self.uuid(*left)?, *right),
                    _ if json => (self.plain(*left)?, self.plain(*right)?),
                    _ => return Ok(Transformed::no(binary(*left, op, *right))),
                };
                Ok(Transformed::yes(binary(left, op, right)))
            }
            Expr::InList(InList { expr, list, negated }) if is(&expr, UUID) => {
                let list = list.into_iter().map(|item| match is(&item, UUID) {
                    true => Ok(item),
                    false => self.uuid(item),
                });
                let list = list.collect::<Result<Vec<Expr>>>()?;
                Ok(Transformed::yes(Expr::InList(InList { expr, list, negated })))
            }
            Expr::Between(Between { expr, negated, low, high }) if is(&expr, UUID) => {
                let (low, high) = (Box::new(self.uuid(*low)?), Box::new(self.uuid(*high)?));
                Ok(Transformed::yes(Expr::Between(Between { expr, negated, low, high })))
            }
            other => Ok(Transformed::no(other)),
        }
    }

    /// Normalizes a uuid expression; literals are normalized at planning time.
    fn uuid(&self, expr: Expr) -> Result<Expr> {
        match &expr {
            Expr::Literal(value, _) if value.is_null() => Ok(expr),
            Expr::Literal(ScalarValue::Utf8(Some(text)), metadata) => {
                Ok(Expr::Literal(ScalarValue::Utf8(Some(uuid(text)?)), metadata.clone()))
            }
            _ => call(&self.0, named::UUID, vec![expr]),
        }
    }

    fn plain(&self, expr: Expr) -> Result<Expr> {
        match &expr {
            Expr::Literal(value, _) if value.is_null() => Ok(expr),
            _ => call(&self.0, named::PLAIN, vec![expr]),
        }
    }
}

fn binary(left: Expr, op: Operator, right: Expr) -> Expr {
    Expr::BinaryExpr(BinaryExpr { left: Box::new(left), op, right: Box::new(right) })
}

fn is_comparison(op: Operator) -> bool {
    use Operator::{Eq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom, Lt, LtEq, NotEq};
    matches!(op, Eq | NotEq | Lt | LtEq | Gt | GtEq | IsDistinctFrom | IsNotDistinctFrom)
}

/// Returns the columns visible to the expressions of a plan node.
fn input_schema(plan: &LogicalPlan) -> DFSchema {
    let mut schema = DFSchema::empty();
    plan.inputs().iter().for_each(|input| schema.merge(input.schema()));
    if let LogicalPlan::TableScan(scan) = plan {
        schema.merge(&scan.projected_schema);
    }
    schema
}

/// Infers the parameter types that DataFusion misses: `$1::int`, `x = ANY($1)`.
pub(crate) fn parameters(plan: &LogicalPlan) -> Result<BTreeMap<String, FieldRef>> {
    let mut found = BTreeMap::new();
    let mut infer = |expr: &Expr, field: FieldRef| {
        if let Expr::Placeholder(Placeholder { id, .. }) = expr {
            found.entry(id.clone()).or_insert(field);
        }
    };
    plan.apply_with_subqueries(|plan| {
        let schema = input_schema(plan);
        plan.apply_expressions(|expr| {
            expr.apply(|expr| {
                match expr {
                    Expr::Cast(Cast { expr, field }) => infer(expr, Arc::clone(field)),
                    Expr::ScalarFunction(ScalarFunction { func, args })
                        if func.name() == "array_has" =>
                    {
                        if let [list, element] = args.as_slice()
                            && let Ok((_, of)) = element.to_field(&schema as &dyn ExprSchema)
                        {
                            let element = of.as_ref().clone().with_name("item");
                            let list_of = DataType::List(Arc::new(element.with_nullable(true)));
                            infer(list, Arc::new(Field::new("", list_of, true)));
                        }
                    }
                    _ => {}
                }
                Ok(datafusion::common::tree_node::TreeNodeRecursion::Continue)
            })
        })
    })?;
    Ok(found)
}
