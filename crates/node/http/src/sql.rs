//! The SQL endpoints: read-only queries, and planning for clients that hold their own keys. The
//! node does not parse SQL: it relays a request to the SQL process, within limits on concurrency,
//! size and time.

use super::access::{Caller, forbidden};
use super::extract::JsonBody;
use super::limits;
use super::lookup::blocking;
use super::{Api, ApiResult};
use axum::Json;
use axum::extract::{FromRequest as _, Request, State};
use axum::http::StatusCode;
use kanjo_api::ErrorBody;
use kanjo_api::sql::{PLAN_MESSAGE_BYTES_MAX, RelayedRequest, RelayedTask};
use kanjo_api::sql::{SqlPlan, SqlPlanRequest, SqlQueryRequest, SqlRows};
use kanjo_auth::PlannerAddress;
use kanjo_auth::{Scope, now_ms};
use kanjo_http::ApiError;
use serde::de::DeserializeOwned;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// Time limit of a relayed request. It is below the SQL process's own, so that a connection that
/// ends without a response means that the process has died.
const RELAY_TIMEOUT: Duration = Duration::from_secs(59);

/// Plans SQL statements into one unsigned transaction. Review it, sign its digest and submit it
/// like any other. The client must be the named user, by its credential or by a signature. The code
/// of an error in a statement is its SQLSTATE.
#[utoipa::path(post, path = "/v1/sql/plan", tag = "sql", operation_id = "plan_sql",
    request_body = SqlPlanRequest,
    responses((status = 200, body = SqlPlan, description = "The unsigned transaction."), (status = 404), (status = 422)))]
pub(super) async fn plan(
    State(api): State<Arc<Api>>,
    caller: Caller,
    request: Request,
) -> ApiResult<SqlPlan> {
    run(api.planner.clone(), async move {
        let JsonBody(request) = JsonBody::<SqlPlanRequest>::from_request(request, &()).await?;
        let reads_ledger = caller.reads_ledger();
        let SqlPlanRequest { user, sql, .. } =
            blocking(move || authorize(&api, &caller, request)).await?;
        Ok(RelayedTask::Plan { user, reads_ledger, sql })
    })
    .await
}

/// Runs one read-only SQL statement on the newest final block, for at most ten seconds. It reads
/// the built-in tables, and the user-defined ones that `PUBLIC` or the named user may select from.
/// The code of an error in the statement is its SQLSTATE.
#[utoipa::path(post, path = "/v1/sql/query", tag = "sql", operation_id = "query_sql",
    request_body = SqlQueryRequest,
    responses((status = 200, body = SqlRows, description = "The rows."), (status = 404), (status = 422)))]
pub(super) async fn query(
    State(api): State<Arc<Api>>,
    caller: Caller,
    request: Request,
) -> ApiResult<SqlRows> {
    run(api.planner.clone(), async move {
        let JsonBody(request) = JsonBody::<SqlQueryRequest>::from_request(request, &()).await?;
        if request.user.is_some_and(|user| !caller.0.users().contains(&user)) {
            return Err(
                forbidden("Querying as a user needs a credential that lists it.").field("user")
            );
        }
        Ok(RelayedTask::Query(request))
    })
    .await
}

/// Has the SQL process carry out a task. `task` reads the request's body, and is awaited only with
/// a permit, which thus also bounds the memory for bodies.
async fn run<T: DeserializeOwned + Send + 'static>(
    planner: Option<PlannerAddress>,
    task: impl Future<Output = Result<RelayedTask, ApiError>>,
) -> ApiResult<T> {
    let Some(planner) = planner else {
        let message = "This node does not serve SQL: start it with --sql.";
        return Err(ApiError::not_found("no_sql", message, "path"));
    };
    let client = limits::caller();
    let permit = client.take_plan(Instant::now())?;
    let task = task.await?;
    let unavailable =
        |why| sql_error(ErrorBody::new(503, "57P03", format!("the SQL server {why}; try again")));
    let (address, secret) = planner.get().ok_or_else(|| unavailable("is starting".to_owned()))?;
    let request = RelayedRequest { secret: secret.into(), task };
    // A task of its own holds the permit, because the SQL process goes on working if the client
    // disconnects.
    let relayed = tokio::spawn(async move {
        let _permit = permit;
        let socket = TcpStream::connect(address).await?;
        let relayed = tokio::time::timeout(RELAY_TIMEOUT, relay(socket, &request)).await?;
        relayed.inspect_err(|_| client.note_planner_died(Instant::now()))
    });
    match relayed.await.map_err(|_| ApiError::stopped())? {
        Ok(result) => result.map(Json).map_err(sql_error),
        Err(error) => Err(unavailable(format!("did not respond ({error})"))),
    }
}

/// Checks that the client may read, and has proved to be the user of the request.
fn authorize(
    api: &Api,
    caller: &Caller,
    request: SqlPlanRequest,
) -> Result<SqlPlanRequest, ApiError> {
    if !caller.0.has(Scope::ReadOwn) {
        return Err(forbidden("Planning reads rows, which needs the scope 'read-own' as well."));
    }
    let access = api.reader.ledger.read().users().get(&request.user).map(|row| row.access.clone());
    let is_signed = |access| request.is_signed_by(&access, api.reader.chain(), now_ms());
    if caller.0.users().contains(&request.user) || access.is_some_and(is_signed) {
        return Ok(request);
    }
    Err(forbidden(
        "Planning for a user needs a credential that lists it, or an unexpired authorization \
         signed with its keys.",
    ))
}

async fn relay<T: DeserializeOwned>(
    mut socket: TcpStream,
    request: &RelayedRequest,
) -> io::Result<Result<T, ErrorBody>> {
    socket.write_all(&serde_json::to_vec(request)?).await?;
    socket.shutdown().await?;
    let mut response = Vec::new();
    socket.take(PLAN_MESSAGE_BYTES_MAX).read_to_end(&mut response).await?;
    Ok(serde_json::from_slice(&response)?)
}

fn sql_error(error: ErrorBody) -> ApiError {
    let status = match error.code.as_str() {
        "53300" | "57P03" => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::UNPROCESSABLE_ENTITY,
    };
    ApiError::from(ErrorBody { status: status.as_u16(), ..error }).field("sql")
}
