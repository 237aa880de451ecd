//! Fair sharing of the node between the clients of its API, and the alerts endpoint.
//!
//! A request that gets here is within its client's limits; the accept loop sees to that. Queries
//! run on threads of their own at a lower priority, so that neither reading nor encoding a large
//! response delays a payment.

use super::Api;
use axum::Json;
use axum::extract::{Request, State};
use axum::http::Method;
use axum::response::{IntoResponse, Response};
use futures_util::FutureExt as _;
use kanjo_api::Alert;
use kanjo_http::ApiError;
use kanjo_limits::{Caller, FairSemaphore};
use kanjo_node_data::priority::lower_priority;
use kanjo_node_data::query::state_history::Cancellation;
use kanjo_types::invariant::guaranteed;
use std::any::Any;
use std::io;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::JoinSet;

/// Cheap queries that probes, gateways and the SQL server wait for. They keep the normal priority.
const URGENT: [&str; 5] =
    ["/health/live", "/health/ready", "/v1/cluster", "/v1/feed/tip", "/v1/feed/blocks"];

tokio::task_local! {
    /// The caller of the request that the current task serves.
    static CALLER: Caller;
    /// The runtime for queries, while an urgent request is served outside it.
    static QUERIES: Handle;
}

/// Returns the caller of the current request.
///
/// # Panics
/// Panics in a task that was spawned without [`in_request`].
pub(super) fn caller() -> Caller {
    CALLER.with(Caller::clone)
}

/// Makes `work` part of the current request, so that it can be spawned.
pub(super) fn in_request<F: Future>(work: F) -> impl Future<Output = F::Output> {
    CALLER.scope(caller(), work)
}

/// Creates the runtime for query handlers and streams, with a thread for each core.
pub(super) fn query_runtime() -> io::Result<Runtime> {
    Builder::new_multi_thread()
        .thread_name("kanjo-query")
        .on_thread_start(lower_priority)
        .enable_all()
        .build()
}

/// Returns whether a request is anything other than an ordinary query.
pub(super) fn is_urgent(request: &Request) -> bool {
    request.method() == Method::POST || URGENT.contains(&request.uri().path())
}

/// Handles an urgent request of `caller` in place. It may still run work on the runtime `queries`.
pub(super) fn urgently<F: Future<Output = Response>>(
    queries: &Handle,
    caller: Caller,
    handling: F,
) -> impl Future<Output = Response> + use<F> {
    let handling = QUERIES.scope(queries.clone(), CALLER.scope(caller, handling));
    // A failed read of the state store unwinds, and stops the node. That must not end the task of
    // the connection, or the client would get no response.
    let outcome = AssertUnwindSafe(handling).catch_unwind();
    outcome.map(|response| response.unwrap_or_else(|_| ApiError::stopped().into_response()))
}

/// Handles a request of `caller`: in place if it is urgent, and otherwise on the runtime `queries`.
pub(super) async fn isolate(
    queries: &Handle,
    caller: Caller,
    is_urgent: bool,
    handling: impl Future<Output = Response> + Send + 'static,
) -> Response {
    if is_urgent {
        return urgently(queries, caller, handling).await;
    }
    let handling = CALLER.scope(caller, handling);
    // Dropping the set cancels the query, which happens when the client disconnects.
    let mut task = JoinSet::new();
    task.spawn_on(handling, queries);
    let response = task.join_next().await.and_then(Result::ok);
    response.unwrap_or_else(|| ApiError::stopped().into_response())
}

/// Runs `work` on a blocking thread once the caller has one of the `permits`.
pub(super) async fn run_blocking<T: Send + 'static>(
    permits: &FairSemaphore,
    work: impl FnOnce() -> Result<T, ApiError> + Send + 'static,
) -> Result<T, ApiError> {
    run_on(Handle::current(), permits, work).await
}

/// Cancels a scan when it is dropped, as the future of a request is when its client disconnects.
#[derive(Default)]
pub(super) struct CancelOnDrop(pub Cancellation);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.cancel();
    }
}

/// Works like [`run_blocking`], but at the priority of queries even for an urgent request.
pub(super) async fn run_as_query<T: Send + 'static>(
    permits: &FairSemaphore,
    work: impl FnOnce() -> Result<T, ApiError> + Send + 'static,
) -> Result<T, ApiError> {
    let queries = QUERIES.try_with(Handle::clone).unwrap_or_else(|_| Handle::current());
    run_on(queries, permits, work).await
}

async fn run_on<T: Send + 'static>(
    runtime: Handle,
    permits: &FairSemaphore,
    work: impl FnOnce() -> Result<T, ApiError> + Send + 'static,
) -> Result<T, ApiError> {
    let result = run_boxed(runtime, permits, Box::new(|| Ok(Box::new(work()?)))).await?;
    Ok(*guaranteed(result.downcast().ok(), "the job returns a `T`"))
}

/// A job whose types are erased. Tokio's task code would otherwise be compiled for every handler.
type BoxedJob = Box<dyn FnOnce() -> Result<Box<dyn Any + Send>, ApiError> + Send>;

async fn run_boxed(
    runtime: Handle,
    permits: &FairSemaphore,
    work: BoxedJob,
) -> Result<Box<dyn Any + Send>, ApiError> {
    let permit = permits.acquire(&caller()).await;
    // The job owns the permit, because it keeps running when a disconnect drops this future.
    let work = move || {
        let _permit = permit;
        work()
    };
    runtime.spawn_blocking(work).await.unwrap_or_else(|_| Err(ApiError::stopped()))
}

/// Returns up to 1,000 clients that this server is refusing repeatedly, those with most refusals
/// first.
#[utoipa::path(get, path = "/v1/alerts", tag = "operation", operation_id = "list_alerts",
    responses((status = 200, body = Vec<Alert>, description = "The alerts.")))]
pub(super) async fn alerts(State(api): State<Arc<Api>>) -> Json<Vec<Alert>> {
    Json(kanjo_http::server::current_alerts(&api.limiter))
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use kanjo_limits::{ClientId, Limiter, Limits};

    /// Runs `work` as part of a request.
    pub(crate) fn as_caller<F: Future>(work: F) -> impl Future<Output = F::Output> {
        let client = ClientId::of_address([127, 0, 0, 1].into());
        CALLER.scope(Limiter::new(Limits::default()).caller(client, 0), work)
    }

    #[tokio::test]
    async fn a_request_that_unwinds_gets_a_response() {
        for is_urgent in [true, false] {
            let handling = async { std::panic::resume_unwind(Box::new("a failed read")) };
            let request =
                async { isolate(&Handle::current(), caller(), is_urgent, handling).await };
            assert_eq!(as_caller(request).await.status(), 503);
        }
    }

    #[tokio::test]
    async fn a_read_counts_against_the_limit_after_its_client_has_disconnected() {
        let (started, has_started) = tokio::sync::oneshot::channel();
        let (finish, finished) = std::sync::mpsc::channel::<()>();
        let read = move || {
            started.send(()).unwrap();
            Ok(finished.recv().ok())
        };
        let readers = FairSemaphore::new(4);
        let permits = readers.clone();
        let request = tokio::spawn(as_caller(async move { run_blocking(&permits, read).await }));
        has_started.await.unwrap();
        request.abort();
        assert!(request.await.is_err_and(|error| error.is_cancelled()));
        assert_eq!(readers.available(), 3);
        drop(finish);
    }
}
