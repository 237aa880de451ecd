//! The SQL functions `kanjo.prove_row`, `kanjo.prove_range`, `kanjo.prove_ranges` and
//! `kanjo.digest`.
//!
//! A cached plan can be reused by a caller with different privileges, so its functions are unbound.
//! Before each execution they are replaced by instances bound to the caller's scope.

use super::request::{self, ProofRequest};
use crate::error::{SqlError, code};
use crate::providers::scan::Scope;
use async_trait::async_trait;
use datafusion::arrow::array::StringBuilder;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TreeNode as _, TreeNodeRecursion};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::async_udf::{AsyncScalarUDF, AsyncScalarUDFImpl};
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{
    ColumnarValue, Expr, LogicalPlan, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    Volatility,
};
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use kanjo_client::{Client, ClientError};
use kanjo_proof::{Proof, ProofFile};
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Maximum number of proofs per statement. Each one waits for a block.
const PROOFS_MAX: usize = 1_000;
/// Maximum total size of the proofs of a statement.
const PROOFS_BYTES_MAX: usize = 64 << 20;

/// One of the proof functions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum ProofFunction {
    Digest,
    Row,
    Range,
    Ranges,
}

impl ProofFunction {
    const ALL: [Self; 4] = [Self::Digest, Self::Row, Self::Range, Self::Ranges];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Digest => "kanjo.digest",
            Self::Row => "kanjo.prove_row",
            Self::Range => "kanjo.prove_range",
            Self::Ranges => "kanjo.prove_ranges",
        }
    }

    fn signature(self) -> Signature {
        match self {
            Self::Digest => Signature::nullary(Volatility::Volatile),
            Self::Ranges => Signature::exact(vec![DataType::Utf8], Volatility::Volatile),
            Self::Row | Self::Range => Signature::variadic_any(Volatility::Volatile),
        }
    }
}

/// The caller's scope, the client that fetches proofs, and the statement's usage counters.
struct ProofContext {
    scope: Arc<Scope>,
    client: Option<Arc<Client>>,
    requested: AtomicUsize,
    /// The total size of the proofs received so far.
    bytes: AtomicUsize,
}

struct ProofUdf {
    function: ProofFunction,
    signature: Signature,
    context: Option<Arc<ProofContext>>,
}

impl fmt::Debug for ProofUdf {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.function.name())
    }
}

impl PartialEq for ProofUdf {
    fn eq(&self, other: &Self) -> bool {
        let same = match (&self.context, &other.context) {
            (Some(one), Some(other)) => Arc::ptr_eq(one, other),
            (None, None) => true,
            _ => false,
        };
        self.function == other.function && same
    }
}

impl Eq for ProofUdf {}

impl Hash for ProofUdf {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.function.hash(state);
    }
}

impl ProofUdf {
    fn udf(function: ProofFunction, context: Option<Arc<ProofContext>>) -> ScalarUDF {
        let signature = function.signature();
        AsyncScalarUDF::new(Arc::new(Self { function, signature, context })).into_scalar_udf()
    }
}

/// Returns the unbound functions, for planning.
pub(crate) fn functions() -> impl Iterator<Item = ScalarUDF> {
    ProofFunction::ALL.into_iter().map(|function| ProofUdf::udf(function, None))
}

fn function_of(expr: &Expr) -> Option<ProofFunction> {
    let Expr::ScalarFunction(call) = expr else { return None };
    ProofFunction::ALL.into_iter().find(|function| function.name() == call.func.name())
}

/// Binds the proof functions in a plan to the caller's scope.
pub(crate) fn bind(
    plan: LogicalPlan,
    scope: &Arc<Scope>,
    client: Option<&Arc<Client>>,
) -> Result<LogicalPlan> {
    let mut found = false;
    plan.apply_with_subqueries(|node| {
        node.apply_expressions(|expr| {
            expr.apply(|expr| {
                found |= function_of(expr).is_some();
                Ok(if found { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
            })
        })
    })?;
    if !found {
        return Ok(plan);
    }
    let context = Arc::new(ProofContext {
        scope: Arc::clone(scope),
        client: client.cloned(),
        requested: AtomicUsize::new(0),
        bytes: AtomicUsize::new(0),
    });
    let bound = plan.transform_up_with_subqueries(|node| {
        node.map_expressions(|expr| {
            expr.transform_up(|expr| {
                let function = function_of(&expr);
                Ok(match (expr, function) {
                    (Expr::ScalarFunction(call), Some(function)) => {
                        let func = Arc::new(ProofUdf::udf(function, Some(Arc::clone(&context))));
                        Transformed::yes(Expr::ScalarFunction(ScalarFunction { func, ..call }))
                    }
                    (expr, _) => Transformed::no(expr),
                })
            })
        })
    })?;
    Ok(bound.data)
}

impl ScalarUDFImpl for ProofUdf {
    fn name(&self) -> &str {
        self.function.name()
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::Utf8)
    }

    fn invoke_with_args(&self, _: ScalarFunctionArgs) -> Result<ColumnarValue> {
        Err(SqlError::new(
            code::INTERNAL,
            "an asynchronous proof function was called synchronously",
        )
        .into())
    }
}

#[async_trait]
impl AsyncScalarUDFImpl for ProofUdf {
    async fn invoke_async_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let context = self.context.as_ref();
        let context = context.ok_or_else(|| {
            SqlError::new(code::INTERNAL, "proof function is not bound to a scope")
        })?;
        context.prove_all(self.function, args).await
    }
}

impl ProofContext {
    fn prove_all(
        &self,
        function: ProofFunction,
        args: ScalarFunctionArgs,
    ) -> BoxFuture<'_, Result<ColumnarValue>> {
        self.proofs(function, args).boxed()
    }

    /// Fetches one proof per input row.
    async fn proofs(
        &self,
        function: ProofFunction,
        args: ScalarFunctionArgs,
    ) -> Result<ColumnarValue> {
        let columns = args.args.iter().map(|column| column.to_array(args.number_rows));
        let columns = columns.collect::<Result<Vec<_>>>()?;
        let mut proofs = StringBuilder::new();
        for row in 0..args.number_rows {
            let values = columns.iter().map(|column| ScalarValue::try_from_array(column, row));
            let values = values.collect::<Result<Vec<_>>>()?;
            match values.iter().any(ScalarValue::is_null) {
                true => proofs.append_null(),
                false => proofs.append_value(self.prove(function, &values).await?),
            }
        }
        Ok(ColumnarValue::Array(Arc::new(proofs.finish())))
    }

    /// Fetches one proof and returns the text of its proof file.
    async fn prove(
        &self,
        function: ProofFunction,
        values: &[ScalarValue],
    ) -> Result<String, SqlError> {
        if self.requested.fetch_add(1, Ordering::Relaxed) >= PROOFS_MAX {
            let message = format!("the statement requests more than {PROOFS_MAX} proofs");
            return Err(SqlError::new(code::LIMIT_EXCEEDED, message)
                .hint("kanjo.prove_range proves many rows at once"));
        }
        let request = request::of(&self.scope, function, values)?;
        let client = self.client.clone().ok_or_else(|| {
            SqlError::new(code::UNAVAILABLE, "this SQL service has no node to request proofs from")
        })?;
        let asked = tokio::task::spawn_blocking(move || fetch(&client, request)).await;
        let text = asked.map_err(|error| SqlError::new(code::INTERNAL, error.to_string()))??;
        let before = self.bytes.fetch_add(text.len(), Ordering::Relaxed);
        if before + text.len() > PROOFS_BYTES_MAX {
            let message = format!("the proofs of the statement exceed {PROOFS_BYTES_MAX} bytes");
            return Err(
                SqlError::new(code::LIMIT_EXCEEDED, message).hint("request fewer proofs at a time")
            );
        }
        Ok(text)
    }
}

fn fetch(client: &Client, request: ProofRequest) -> Result<String, SqlError> {
    let text = match &request {
        ProofRequest::Block(height) => client.proof_of_block(*height),
        ProofRequest::Record(table, key) => client.proof_of_record(*table, *key),
        ProofRequest::Ranges(ranges, _) => client.proof_of_ranges(ranges),
    };
    let text = text.map_err(|error| refused(&error))?;
    let ProofRequest::Ranges(_, Some(asked)) = request else { return Ok(text) };
    // Add the requested key values for human readers. A verifier recomputes the keys from them.
    let broken = |error: &dyn fmt::Display| {
        SqlError::new(code::IO, format!("cannot parse the node's proof: {error}"))
    };
    let mut file = ProofFile::from_json(&text).map_err(|error| broken(&error))?;
    if let Proof::Ranges(proof) = &mut file.proof
        && let Some(range) = proof.ranges.last_mut()
    {
        range.filter = Some(asked);
    }
    file.to_json().map_err(|error| broken(&error))
}

fn refused(error: &ClientError) -> SqlError {
    match error {
        ClientError::Refused { status: 400, body } => {
            SqlError::new(code::LIMIT_EXCEEDED, body.message.clone())
        }
        error => SqlError::new(
            code::UNAVAILABLE,
            format!("the node could not produce the proof: {error}"),
        ),
    }
}
