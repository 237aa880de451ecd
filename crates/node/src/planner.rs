//! The SQL planner interface, for clients that hold their own keys. The node has no SQL engine; the
//! component that serves SQL installs a planner.

use kanjo_api::sql::{SqlPlan, SqlPlanRequest};
use parking_lot::RwLock;
use std::pin::Pin;
use std::sync::Arc;

/// The reason why statements could not be planned.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlanningError {
    /// The SQLSTATE code.
    pub code: String,
    /// The error message.
    pub message: String,
    /// Whether the cause is the node's condition rather than the statements.
    pub is_busy: bool,
}

/// A future that resolves to a plan.
pub type PlanFuture = Pin<Box<dyn Future<Output = Result<SqlPlan, PlanningError>> + Send>>;

/// A planner that turns SQL into transactions.
pub trait SqlPlanner: Send + Sync {
    /// Plans statements into one unsigned transaction.
    fn plan(&self, request: SqlPlanRequest) -> PlanFuture;
}

/// The installed planner, if any.
pub(crate) type PlannerSlot = RwLock<Option<Arc<dyn SqlPlanner>>>;
