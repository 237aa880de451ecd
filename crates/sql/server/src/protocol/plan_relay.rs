//! Serves the requests that a node relays from `POST /v1/sql/plan` and `POST /v1/sql/query`. The
//! format is described at [`RelayedRequest`].

use crate::error::{SqlError, code};
use crate::session::planner::{Plan, Planner};
use crate::session::summary::{describe_literally, summarize};
use kanjo_api::ErrorBody;
use kanjo_api::sql::{RelayedRequest, RelayedTask, SqlPlan};
use kanjo_auth::policy::Reach;
use kanjo_auth::{ApiKey, Fingerprint};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;

/// Maximum size of a request, which is read before its secret is known, in bytes. A node accepts
/// bodies of half this size.
const REQUEST_BYTES_MAX: u64 = 4 << 20;
/// Maximum number of open connections. Further ones wait in the listen backlog.
const CONNECTIONS_MAX: usize = 16;
/// Time limit of a connection, which is also the node's limit for the request.
const TIMEOUT: Duration = Duration::from_mins(1);
/// Maximum length of an error's message, in characters.
const MESSAGE_CHARS_MAX: usize = 4_096;
/// Delay after a failed `accept`, for example because of too many open files.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(50);

/// Serves each request with the result of `planner`, or refuses it with its error.
pub(crate) async fn accept(
    listener: TcpListener,
    planner: impl Fn() -> Result<Planner, SqlError>,
    secret: Fingerprint,
) {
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
        let planner = planner();
        tokio::spawn(tokio::time::timeout(TIMEOUT, async move {
            if let Err(error) = respond(socket, planner, secret).await {
                tracing::debug!(%error, "cannot respond to a planning request");
            }
            drop(permit);
        }));
    }
}

async fn respond(
    mut socket: TcpStream,
    planner: Result<Planner, SqlError>,
    secret: Fingerprint,
) -> io::Result<()> {
    let mut request = Vec::new();
    (&mut socket).take(REQUEST_BYTES_MAX).read_to_end(&mut request).await?;
    let request: RelayedRequest = serde_json::from_slice(&request)?;
    if !request.secret.parse::<ApiKey>().is_ok_and(|key| key.fingerprint() == secret) {
        return Err(io::ErrorKind::PermissionDenied.into());
    }
    let response = match (planner, request.task) {
        (Err(error), _) => serde_json::to_vec(&Err::<(), _>(problem(error))),
        (Ok(planner), RelayedTask::Plan { user, reads_ledger, sql }) => {
            let reach = if reads_ledger { Reach::Ledger } else { Reach::Own };
            serde_json::to_vec(
                &planner.plan(user, reach, sql).await.and_then(describe).map_err(problem),
            )
        }
        (Ok(planner), RelayedTask::Query(query)) => {
            serde_json::to_vec(&planner.query(query).await.map_err(problem))
        }
    };
    socket.write_all(&response?).await?;
    socket.shutdown().await
}

/// Converts an error into a problem, whose detail has the error's hint on a second line.
fn problem(error: SqlError) -> ErrorBody {
    let fields = error.into_fields();
    // A message can quote a value of any size.
    let message = fields.message.chars().take(MESSAGE_CHARS_MAX).collect::<String>();
    let detail = [Some(message), fields.hint].into_iter().flatten().collect::<Vec<_>>().join("\n");
    let position = fields.position.and_then(|it| u32::try_from(it).ok()?.try_into().ok());
    ErrorBody { position, ..ErrorBody::new(422, fields.code, detail) }
}

fn describe(Plan { body, records, results }: Plan) -> Result<SqlPlan, SqlError> {
    let text = summarize(&body, &records, &describe_literally)
        .map_err(|error| SqlError::new(code::INTERNAL, error.to_string()))?;
    Ok(SqlPlan { id: body.id(), body, records, text, results })
}
