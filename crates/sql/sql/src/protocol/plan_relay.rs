//! Serves the planning requests that a node relays from `POST /v1/sql/plan`. The format is
//! described at [`PlanResponse`].

use crate::error::{SqlError, code};
use crate::session::planner::{Plan, Planner};
use crate::session::summary::{describe_literally, summarize};
use kanjo_api::ErrorBody;
use kanjo_api::sql::{PLAN_MESSAGE_BYTES_MAX, PlanResponse, RelayedPlanRequest, SqlPlan};
use kanjo_auth::policy::Reach;
use kanjo_auth::{ApiKey, Fingerprint};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;

/// Maximum number of open connections. Further ones wait in the listen backlog.
const CONNECTIONS_MAX: usize = 16;
/// Time limit of a connection, which is also the node's limit for the request.
const TIMEOUT: Duration = Duration::from_mins(1);
/// Delay after a failed `accept`, for example because of too many open files.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(50);

pub(crate) async fn accept(listener: TcpListener, planner: Planner, secret: Fingerprint) {
    let connections = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    while let Ok(permit) = Arc::clone(&connections).acquire_owned().await {
        let socket = match listener.accept().await {
            Ok((socket, _)) => socket,
            Err(error) => {
                tracing::warn!(%error, "cannot accept a planning request");
                tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                continue;
            }
        };
        let planner = planner.clone();
        tokio::spawn(tokio::time::timeout(TIMEOUT, async move {
            if let Err(error) = respond(socket, &planner, secret).await {
                tracing::debug!(%error, "cannot respond to a planning request");
            }
            drop(permit);
        }));
    }
}

async fn respond(mut socket: TcpStream, planner: &Planner, secret: Fingerprint) -> io::Result<()> {
    let mut request = Vec::new();
    (&mut socket).take(PLAN_MESSAGE_BYTES_MAX).read_to_end(&mut request).await?;
    let request: RelayedPlanRequest = serde_json::from_slice(&request)?;
    if !request.secret.parse::<ApiKey>().is_ok_and(|key| key.fingerprint() == secret) {
        return Err(io::ErrorKind::PermissionDenied.into());
    }
    let planned = plan(planner, request).await;
    let response: PlanResponse = planned.map_err(|error| {
        let fields = error.into_fields();
        ErrorBody::new(422, fields.code, fields.message)
    });
    socket.write_all(&serde_json::to_vec(&response)?).await?;
    socket.shutdown().await
}

async fn plan(planner: &Planner, request: RelayedPlanRequest) -> Result<SqlPlan, SqlError> {
    let reach = if request.reads_ledger { Reach::Ledger } else { Reach::Own };
    let Plan { body, records, results } = planner.plan(request.user, reach, request.sql).await?;
    let text = summarize(&body, &records, &describe_literally)
        .map_err(|error| SqlError::new(code::INTERNAL, error.to_string()))?;
    Ok(SqlPlan { id: body.id(), body, records, text, results })
}
