//! Statement timeout and cancellation.
//!
//! Operators that could run for hours on a single input batch yield between output batches, so that
//! timeouts take effect and other tasks can run.

use crate::error::{SqlError, code};
use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TreeNode as _};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::coop::CooperativeExec;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::Arc;
use tokio::time::Instant;

/// The deadline for the statements of a session.
pub(crate) type SharedDeadline = Arc<Mutex<Option<Instant>>>;

/// The timeout and cancellation signal of a statement. Work that must not be interrupted halfway
/// runs outside it.
pub(crate) struct StatementDeadline {
    deadline: SharedDeadline,
    /// Resolves to `true` on cancellation, or to `false` once the statement can no longer be
    /// cancelled.
    canceled: Option<BoxFuture<'static, bool>>,
}

impl StatementDeadline {
    pub(crate) fn new(
        deadline: SharedDeadline,
        canceled: Option<BoxFuture<'static, bool>>,
    ) -> Self {
        Self { deadline, canceled }
    }

    /// Moves the cancellation signal into a new value, for work that outlives the call, such as
    /// streaming rows.
    pub(crate) fn take(&mut self) -> Self {
        Self { deadline: Arc::clone(&self.deadline), canceled: self.canceled.take() }
    }

    /// Runs `work` until it completes, times out or is cancelled. A panic in DataFusion fails the
    /// statement, not the server.
    pub(crate) async fn run<T>(
        &mut self,
        work: impl Future<Output = std::result::Result<T, SqlError>>,
    ) -> std::result::Result<T, SqlError> {
        let deadline = self.deadline.lock().unwrap_or_else(Instant::now);
        let mut work = pin!(tokio::time::timeout_at(deadline, catch_panic(work)));
        while let Some(canceled) = &mut self.canceled {
            tokio::select! {
                biased;
                canceled = canceled => match canceled {
                    true => return Err(SqlError::canceled("user request")),
                    // Cancellation now targets a newer statement.
                    false => self.canceled = None,
                },
                result = &mut work => {
                    return result.map_err(|_| SqlError::canceled("statement timeout"))?;
                }
            }
        }
        work.await.map_err(|_| SqlError::canceled("statement timeout"))?
    }
}

async fn catch_panic<T>(
    work: impl Future<Output = std::result::Result<T, SqlError>>,
) -> std::result::Result<T, SqlError> {
    match AssertUnwindSafe(work).catch_unwind().await {
        Ok(result) => result,
        Err(_) => {
            tracing::error!("the SQL engine panicked; the statement was aborted");
            Err(SqlError::new(code::INTERNAL, "internal error in the SQL engine"))
        }
    }
}

/// An optimizer rule that makes row-multiplying operators yield. DataFusion does this only for
/// sources.
#[derive(Debug)]
pub(crate) struct CooperativeYieldRule;

impl PhysicalOptimizerRule for CooperativeYieldRule {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        _: &ConfigOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let wrapped = plan.transform_up(|plan| {
            let multiplies_rows = plan.name().contains("Join") || plan.name() == "UnnestExec";
            Ok(match multiplies_rows {
                true => {
                    Transformed::yes(Arc::new(CooperativeExec::new(plan)) as Arc<dyn ExecutionPlan>)
                }
                false => Transformed::no(plan),
            })
        })?;
        Ok(wrapped.data)
    }

    fn name(&self) -> &'static str {
        "yielding"
    }

    fn schema_check(&self) -> bool {
        true
    }
}
