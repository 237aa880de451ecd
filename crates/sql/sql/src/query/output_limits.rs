//! Output limits for functions whose result can be far larger than their input, such as
//! `repeat('x', 2000000000)`.
//!
//! DataFusion accounts for the memory of sorts and joins, but not for the values that functions
//! produce. So the output size is estimated before such a function runs, and the result of a
//! concatenation is checked afterwards. The limit applies per call, to the whole batch of rows.

use crate::error::{SqlError, code};
use datafusion::arrow::array::{Array, ArrayRef, AsArray, Int64Array};
use datafusion::arrow::compute::cast;
use datafusion::arrow::compute::kernels::length::length;
use datafusion::arrow::datatypes::{
    DataType, FieldRef, Int64Type, IntervalMonthDayNanoType, IntervalUnit, TimeUnit,
};
use datafusion::common::Result;
use datafusion::execution::FunctionRegistry as _;
use datafusion::logical_expr::{
    ColumnarValue, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    Volatility,
};
use datafusion::prelude::SessionContext;
use std::sync::Arc;

/// Functions whose output can be much larger than their input.
const EXPANDING_FUNCTIONS: [&str; 8] = [
    "concat",
    "concat_ws",
    "generate_series",
    "lpad",
    "regexp_replace",
    "repeat",
    "replace",
    "rpad",
];
/// DataFusion functions that build long arrays and do not exist in PostgreSQL.
const REMOVED_FUNCTIONS: [&str; 5] =
    ["array_repeat", "array_resize", "list_repeat", "list_resize", "range"];
const DAY_MICROS: i64 = 86_400_000_000;

/// Replaces the expanding functions with bounded ones.
pub(crate) fn register(context: &SessionContext, bytes_max: usize) -> Result<()> {
    for name in EXPANDING_FUNCTIONS {
        let inner = context.udf(name)?;
        let signature = inner.signature().clone();
        context.register_udf(BoundedFunction { inner: Some(inner), signature, bytes_max }.into());
    }
    REMOVED_FUNCTIONS.iter().for_each(|name| context.deregister_udf(name));
    Ok(())
}

/// Returns an identity function that fails if its input exceeds `bytes_max`.
pub(crate) fn size_check(bytes_max: usize) -> ScalarUDF {
    BoundedFunction { inner: None, signature: Signature::any(1, Volatility::Immutable), bytes_max }
        .into()
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct BoundedFunction {
    inner: Option<Arc<ScalarUDF>>,
    signature: Signature,
    bytes_max: usize,
}

impl BoundedFunction {
    fn check(&self, bytes: u64) -> Result<()> {
        if usize::try_from(bytes).is_ok_and(|bytes| bytes <= self.bytes_max) {
            return Ok(());
        }
        let message = format!(
            "{} would produce {bytes} bytes in one call; the limit is {} bytes",
            self.name(),
            self.bytes_max
        );
        Err(SqlError::new(code::LIMIT_EXCEEDED, message).into())
    }
}

impl ScalarUDFImpl for BoundedFunction {
    fn name(&self) -> &str {
        self.inner.as_ref().map_or("joined", |inner| inner.name())
    }

    fn aliases(&self) -> &[String] {
        self.inner.as_ref().map_or(&[], |inner| inner.aliases())
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        self.inner.as_ref().map_or_else(|| Ok(types.to_vec()), |inner| inner.coerce_types(types))
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        match (&self.inner, types) {
            (Some(inner), types) => inner.return_type(types),
            (None, [one]) => Ok(one.clone()),
            (None, _) => datafusion::common::plan_err!("the size check takes exactly one argument"),
        }
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        match (&self.inner, args.arg_fields) {
            (Some(inner), _) => inner.return_field_from_args(args),
            (None, [one]) => Ok(Arc::clone(one)),
            (None, _) => datafusion::common::plan_err!("the size check takes exactly one argument"),
        }
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let output =
            match &self.inner {
                Some(inner) => {
                    self.check(estimate_bytes(inner.name(), &args.args, args.number_rows)?)?;
                    inner.invoke_with_args(args)?
                }
                None => args.args.into_iter().next().unwrap_or_else(|| {
                    ColumnarValue::Scalar(datafusion::common::ScalarValue::Null)
                }),
            };
        let bytes = match &output {
            ColumnarValue::Array(array) => text_bytes(array)?,
            ColumnarValue::Scalar(value) => value.size() as u64,
        };
        self.check(bytes).map(|()| output)
    }
}

fn text_bytes(array: &ArrayRef) -> Result<u64> {
    let is_text =
        matches!(array.data_type(), DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View);
    if !is_text {
        return Ok(0);
    }
    let lengths = to_int64(&length(array.as_ref())?)?;
    Ok(lengths.iter().flatten().map(i64::unsigned_abs).fold(0, u64::saturating_add))
}

fn to_int64(array: &dyn Array) -> Result<Int64Array> {
    Ok(cast(array, &DataType::Int64)?.as_primitive::<Int64Type>().clone())
}

/// Returns an upper bound on the bytes that a call produces.
fn estimate_bytes(name: &str, args: &[ColumnarValue], rows: usize) -> Result<u64> {
    let column = |at: usize| args.get(at).map(|value| value.to_array(rows)).transpose();
    let lengths = |at: usize| match column(at)? {
        Some(texts) if !texts.data_type().is_null() => to_int64(&length(texts.as_ref())?).map(Some),
        _ => Ok(None),
    };
    let numbers = |at: usize| column(at)?.map(|numbers| to_int64(&numbers)).transpose();
    let (first, second, third) = match name {
        "repeat" => (lengths(0)?, numbers(1)?, None),
        "lpad" | "rpad" => (None, numbers(1)?, None),
        "replace" | "regexp_replace" => (lengths(0)?, lengths(1)?, lengths(2)?),
        "generate_series" => return series(&column(0)?, &column(1)?, &column(2)?),
        _ => return Ok(0),
    };
    let of = |column: &Option<Int64Array>, row: usize| {
        let value = column.as_ref().filter(|column| column.is_valid(row));
        value.map_or(0, |column| u64::try_from(column.value(row)).unwrap_or(0))
    };
    let each = (0..rows).map(|row| {
        let (first, second, third) = (of(&first, row), of(&second, row), of(&third, row));
        match name {
            "repeat" => first.saturating_mul(second),
            "replace" => {
                let matches = first.checked_div(second).unwrap_or(first.saturating_add(1));
                first.saturating_add(matches.saturating_mul(third))
            }
            // Matches can be empty, and a two-character backreference can insert the whole input.
            "regexp_replace" => first.saturating_add(1).saturating_mul(third.saturating_add(1)),
            _ => second,
        }
    });
    Ok(each.fold(0, u64::saturating_add))
}

/// Returns the size in bytes of the arrays that `generate_series` produces.
fn series(from: &Option<ArrayRef>, to: &Option<ArrayRef>, step: &Option<ArrayRef>) -> Result<u64> {
    let (Some(from), Some(to)) = (from, to) else { return Ok(0) };
    let point = |array: &ArrayRef| match array.data_type().is_temporal() {
        true => to_int64(&cast(array, &DataType::Timestamp(TimeUnit::Microsecond, None))?),
        false => to_int64(array),
    };
    let (from, to) = (point(from)?, point(to)?);
    let steps = match step {
        Some(step) if *step.data_type() == DataType::Interval(IntervalUnit::MonthDayNano) => {
            let steps = step.as_primitive::<IntervalMonthDayNanoType>();
            let micros = steps.iter().map(|step| {
                let step = step?;
                let days = i64::from(step.months) * 28 + i64::from(step.days);
                Some(days.saturating_mul(DAY_MICROS).saturating_add(step.nanoseconds / 1_000))
            });
            Some(micros.collect::<Int64Array>())
        }
        Some(step) if !step.data_type().is_null() => Some(to_int64(step)?),
        _ => None,
    };
    let each = from.iter().zip(&to).enumerate().map(|(row, (from, to))| {
        let (Some(from), Some(to)) = (from, to) else { return 0 };
        let step = steps.as_ref().map_or(1, |steps| steps.value(row)).unsigned_abs().max(1);
        (from.abs_diff(to) / step).saturating_add(1).saturating_mul(size_of::<i64>() as u64)
    });
    Ok(each.fold(0, u64::saturating_add))
}

#[cfg(test)]
mod tests {
    use super::*;

    const BYTES_MAX: usize = 10_000;

    async fn query(sql: &str) -> Result<String> {
        let context = SessionContext::new();
        register(&context, BYTES_MAX)?;
        context
            .add_analyzer_rule(Arc::new(crate::query::checked::CheckedArithmetic::new(BYTES_MAX)));
        let batches = context.sql(sql).await?.collect().await?;
        let cell = batches.first().map(|batch| cast(batch.column(0), &DataType::Utf8));
        let cell = cell.transpose()?.map(|cell| cell.as_string::<i32>().value(0).to_owned());
        Ok(cell.unwrap_or_default())
    }

    #[test]
    fn long_values_are_refused_before_allocation() {
        // Unoptimised, planning the nested query needs the stack that the server's threads have.
        let mut runtime = tokio::runtime::Builder::new_multi_thread();
        runtime.worker_threads(1).thread_stack_size(crate::protocol::server::STACK_BYTES);
        let runtime = runtime.enable_all().build().unwrap();
        runtime.block_on(runtime.spawn(check_long_values())).unwrap();
    }

    async fn check_long_values() {
        let doubled = (0..20).fold("SELECT 'x' || column1 AS a FROM (VALUES ('y'))".to_owned(), {
            |inner, _| format!("SELECT a || a AS a FROM ({inner}) t")
        });
        for sql in [
            "SELECT repeat('x', 2000000000)",
            "SELECT repeat(column1, 5001) FROM (VALUES ('ab'))",
            "SELECT lpad('x', 2000000000)",
            "SELECT rpad(column1, column2) FROM (VALUES ('x', 2000000000))",
            "SELECT replace(repeat('x', 1000), 'x', repeat('y', 1000))",
            "SELECT regexp_replace(repeat('x', 1000), '(x*)', repeat('\\1', 1000))",
            "SELECT concat(column1, column1) FROM (VALUES (repeat('x', 6000)))",
            "SELECT generate_series(1, 2000000000)",
            "SELECT generate_series(TIMESTAMP '2026-01-01', TIMESTAMP '2027-01-01', INTERVAL '1 second')",
            &doubled,
        ] {
            let error = query(sql).await.unwrap_err().to_string();
            assert!(error.contains("the limit is 10000 bytes"), "{sql}: {error}");
        }
    }

    #[tokio::test]
    async fn short_values_are_unaffected() {
        for (sql, output) in [
            ("SELECT repeat('ab', 3)", "ababab"),
            ("SELECT repeat('ab', -3)", ""),
            ("SELECT lpad('7', 3, '0')", "007"),
            ("SELECT rpad('7', 3)", "7  "),
            ("SELECT replace('aXbX', 'X', '--')", "a--b--"),
            ("SELECT regexp_replace('a  b', ' +', ' ')", "a b"),
            ("SELECT concat('a', NULL, 1)", "a1"),
            ("SELECT concat_ws(',', 'a', 'b')", "a,b"),
            ("SELECT column1 || 'b' FROM (VALUES ('a'))", "ab"),
            ("SELECT array_to_string(generate_series(1, 5, 2), ',')", "1,3,5"),
        ] {
            assert_eq!(query(sql).await.unwrap(), output, "{sql}");
        }
    }
}
