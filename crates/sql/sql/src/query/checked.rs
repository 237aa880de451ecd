//! Overflow-checked arithmetic. DataFusion's own integer kernels wrap silently.
//!
//! - Integer `+`, `-`, `*` and negation are replaced by functions that use checked kernels.
//!   (Decimal arithmetic is already checked.)
//! - The inputs of `sum` and `avg` are widened first: the sum of a `bigint` is `numeric`, as in
//!   PostgreSQL, and the sum of a `numeric` has enough spare digits for any feasible number of
//!   rows.

use crate::error::{SqlError, code};
use crate::query::output_limits;
use datafusion::arrow::compute::kernels::numeric::{add, mul, neg, sub};
use datafusion::arrow::datatypes::{DataType, FieldRef};
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{DFSchema, ExprSchema, Result};
use datafusion::error::DataFusionError;
use datafusion::functions_aggregate::average::avg_udaf;
use datafusion::functions_aggregate::sum::sum_udaf;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, BinaryExpr, ColumnarValue, Expr, ExprSchemable,
    GroupsAccumulator, LogicalPlan, Operator, ReversedUDAF, ScalarFunctionArgs, ScalarUDF,
    ScalarUDFImpl, Signature, Volatility,
};
use datafusion::optimizer::AnalyzerRule;
use datafusion::physical_expr_common::datum::apply;
use std::sync::Arc;

/// An analyzer rule that replaces wrapping operators with checked functions.
#[derive(Debug)]
pub(crate) struct CheckedArithmetic {
    add: Arc<ScalarUDF>,
    sub: Arc<ScalarUDF>,
    mul: Arc<ScalarUDF>,
    neg: Arc<ScalarUDF>,
    concat: Arc<ScalarUDF>,
}

impl CheckedArithmetic {
    /// Creates the rule, which also limits the result of string concatenation to `value_max` bytes.
    pub(crate) fn new(value_max: usize) -> Self {
        let udf = |name| Arc::new(ScalarUDF::from(CheckedOperator::new(name)));
        Self {
            add: udf("checked_add"),
            sub: udf("checked_subtract"),
            mul: udf("checked_multiply"),
            neg: udf("checked_negate"),
            concat: Arc::new(output_limits::size_check(value_max)),
        }
    }

    fn replace(&self, expr: Expr, schema: &dyn ExprSchema) -> Result<Transformed<Expr>> {
        match expr {
            Expr::BinaryExpr(BinaryExpr { op: Operator::StringConcat, .. }) => {
                Ok(Transformed::yes(self.concat.call(vec![expr])))
            }
            Expr::BinaryExpr(BinaryExpr { left, op, right }) => {
                let function = match op {
                    Operator::Plus => &self.add,
                    Operator::Minus => &self.sub,
                    Operator::Multiply => &self.mul,
                    _ => {
                        return Ok(Transformed::no(Expr::BinaryExpr(BinaryExpr {
                            left,
                            op,
                            right,
                        })));
                    }
                };
                let (left_type, right_type) = (left.get_type(schema)?, right.get_type(schema)?);
                if left_type != right_type || !left_type.is_integer() {
                    return Ok(Transformed::no(Expr::BinaryExpr(BinaryExpr { left, op, right })));
                }
                Ok(Transformed::yes(function.call(vec![*left, *right])))
            }
            Expr::Negative(inner) if inner.get_type(schema)?.is_integer() => {
                Ok(Transformed::yes(self.neg.call(vec![*inner])))
            }
            other => Ok(Transformed::no(other)),
        }
    }

    fn rewrite(&self, plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
        let mut schema = DFSchema::empty();
        plan.inputs().iter().for_each(|input| schema.merge(input.schema()));
        let names = NamePreserver::new(&plan);
        let rewritten = plan.map_expressions(|expr| {
            let name = names.save(&expr);
            let rewritten = expr.transform_up(|expr| self.replace(expr, &schema))?;
            Ok(rewritten.update_data(|expr| name.restore(expr)))
        })?;
        rewritten.map_data(LogicalPlan::recompute_schema)
    }
}

impl AnalyzerRule for CheckedArithmetic {
    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        Ok(plan.transform_up_with_subqueries(|plan| self.rewrite(plan))?.data)
    }

    fn name(&self) -> &'static str {
        "checked_arithmetic"
    }
}

/// A checked operator on integers of the same type.
#[derive(Debug, PartialEq, Eq, Hash)]
struct CheckedOperator {
    name: &'static str,
    signature: Signature,
}

impl CheckedOperator {
    fn new(name: &'static str) -> Self {
        Self { name, signature: Signature::variadic_any(Volatility::Immutable) }
    }
}

impl ScalarUDFImpl for CheckedOperator {
    fn name(&self) -> &str {
        self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        let first = types.first().cloned();
        first.ok_or_else(|| {
            DataFusionError::Plan(format!("{} was called without operands", self.name))
        })
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        match (self.name, args.args.as_slice()) {
            ("checked_add", [left, right]) => apply(left, right, add),
            ("checked_subtract", [left, right]) => apply(left, right, sub),
            ("checked_multiply", [left, right]) => apply(left, right, mul),
            ("checked_negate", [value]) => {
                let is_scalar = matches!(value, ColumnarValue::Scalar(_));
                let array = value.to_array(if is_scalar { 1 } else { args.number_rows })?;
                let array = neg(array.as_ref())?;
                if !is_scalar {
                    return Ok(ColumnarValue::Array(array));
                }
                let value = datafusion::common::ScalarValue::try_from_array(&array, 0)?;
                Ok(ColumnarValue::Scalar(value))
            }
            _ => Err(DataFusionError::Internal(format!(
                "{} was called with unexpected operands",
                self.name
            ))),
        }
    }
}

/// `sum` or `avg` with its input widened.
#[derive(Debug, PartialEq, Eq, Hash)]
struct WidenedAggregate {
    inner: Arc<AggregateUDF>,
    signature: Signature,
}

/// Returns the aggregates that replace DataFusion's `sum` and `avg`.
pub(crate) fn aggregates() -> Vec<AggregateUDF> {
    let widened = |inner| {
        let signature = Signature::user_defined(Volatility::Immutable);
        AggregateUDF::from(WidenedAggregate { inner, signature })
    };
    vec![widened(sum_udaf()), widened(avg_udaf())]
}

/// Maximum precision of a decimal that can be summed, leaving spare digits for the total.
const ADDENDS_DIGITS: u8 = 69;

/// Maximum precision of a decimal that can be summed in 128 bits.
const SMALL_ADDENDS_DIGITS: u8 = 28;

/// Minimum scale of the input to `avg`.
const AVG_SCALE: i8 = 12;

impl AggregateUDFImpl for WidenedAggregate {
    fn name(&self) -> &str {
        self.inner.name()
    }

    fn aliases(&self) -> &[String] {
        self.inner.aliases()
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        self.inner.return_type(types)
    }

    /// Widens the argument type. Must be idempotent, because the planner calls it again on plans
    /// that are already widened.
    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        let [given] = types else {
            return Err(DataFusionError::Plan(format!("{} takes one argument", self.name())));
        };
        let wide = match given {
            DataType::Null => DataType::Float64,
            // DataFusion calls this again with the result, which must then stay unchanged.
            given if given.is_integer() => DataType::Decimal256(20, 0),
            DataType::Decimal32(digits, scale)
            | DataType::Decimal64(digits, scale)
            | DataType::Decimal128(digits, scale) => match *digits <= SMALL_ADDENDS_DIGITS {
                true => DataType::Decimal128(*digits, *scale),
                false => DataType::Decimal256(*digits, *scale),
            },
            DataType::Decimal256(digits, _) if *digits > ADDENDS_DIGITS => {
                let message =
                    format!("{} of a numeric with {digits} digits could overflow", self.name());
                let hint = format!("cast it to at most {ADDENDS_DIGITS} digits");
                return Err(SqlError::new(code::OUT_OF_RANGE, message).hint(hint).into());
            }
            DataType::Float16 | DataType::Float32 => DataType::Float64,
            DataType::Decimal256(..)
            | DataType::Float64
            | DataType::Duration(_)
            | DataType::Interval(_) => given.clone(),
            DataType::Dictionary(_, inner) => return self.coerce_types(&[inner.as_ref().clone()]),
            other => {
                let message = format!("function {}({other}) does not exist", self.name());
                return Err(SqlError::new(code::NO_FUNCTION, message).into());
            }
        };
        // DataFusion adds four more decimal places to an average.
        let wide = match wide {
            DataType::Decimal128(digits, scale) | DataType::Decimal256(digits, scale)
                if self.name() == "avg" && scale < AVG_SCALE =>
            {
                let more = AVG_SCALE.saturating_sub(scale).unsigned_abs();
                DataType::Decimal256(digits.saturating_add(more).min(76), AVG_SCALE)
            }
            wide => wide,
        };
        Ok(vec![wide])
    }

    fn accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        self.inner.accumulator(args)
    }

    fn state_fields(&self, args: StateFieldsArgs<'_>) -> Result<Vec<FieldRef>> {
        self.inner.state_fields(args)
    }

    fn groups_accumulator_supported(&self, args: AccumulatorArgs<'_>) -> bool {
        self.inner.groups_accumulator_supported(args)
    }

    fn create_groups_accumulator(
        &self,
        args: AccumulatorArgs<'_>,
    ) -> Result<Box<dyn GroupsAccumulator>> {
        self.inner.create_groups_accumulator(args)
    }

    fn create_sliding_accumulator(
        &self,
        args: AccumulatorArgs<'_>,
    ) -> Result<Box<dyn Accumulator>> {
        self.inner.create_sliding_accumulator(args)
    }

    fn reverse_expr(&self) -> ReversedUDAF {
        ReversedUDAF::Identical
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn widening_is_idempotent() {
        let given = [
            DataType::Int16,
            DataType::Int64,
            DataType::Decimal128(20, 6),
            DataType::Decimal128(38, 0),
            DataType::Decimal256(50, 2),
            DataType::Float32,
        ];
        for aggregate in aggregates() {
            for given in &given {
                let once = aggregate.coerce_types(std::slice::from_ref(given)).unwrap();
                let twice = aggregate.coerce_types(&once).unwrap();
                assert_eq!(once, twice, "{} of {given}", aggregate.name());
            }
        }
    }
}
