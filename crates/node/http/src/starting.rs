//! Answers probes while a node starts. A rebuild of the state can take hours, and an orchestrator
//! kills a process whose liveness probe is silent.
//!
//! # Invariants
//! - A short start answers nothing: its clients wait in the listen backlog for the node itself.
//! - Nothing but the progress is disclosed, so no credential is needed.

use axum::http::{Method, StatusCode, Uri, header};
use axum::response::{IntoResponse as _, Response};
use kanjo_auth::Gate;
use kanjo_http::ApiError;
use kanjo_http::server::HttpService;
use kanjo_node_data::config::Config;
use kanjo_node_data::start_progress;
use kanjo_types::outcome::Refusal;
use kanjo_types::transaction::RefusalError;
use std::net::TcpListener;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::JoinHandle;
use std::time::Duration;

/// The time after which a start is long. It is below the usual timeout of a probe.
const LONG_START: Duration = Duration::from_millis(700);

static LONG_STARTS: AtomicUsize = AtomicUsize::new(0);

/// Returns whether a node of this process is in the middle of a long start. The process can then
/// simply exit: the node has accepted nothing, and its files survive a crash at any point.
#[must_use]
pub fn is_in_long_start() -> bool {
    LONG_STARTS.load(Ordering::Acquire) > 0
}

/// Answers on a node's listener until it is dropped.
pub struct StartProbe(Option<(mpsc::Sender<()>, JoinHandle<()>)>);

impl StartProbe {
    /// Begins to answer once the start has become long.
    ///
    /// # Errors
    /// Fails if the operating system refuses a thread or a descriptor.
    pub fn begin(config: &Config, listener: &TcpListener) -> std::io::Result<Self> {
        let (listener, (stop, stopped)) = (listener.try_clone()?, mpsc::channel());
        let (data, listen, access) = (config.data.clone(), config.listen, config.access.clone());
        start_progress::clear();
        let thread =
            std::thread::Builder::new().name("kanjo-starting".to_owned()).spawn(move || {
                if stopped.recv_timeout(LONG_START) != Err(RecvTimeoutError::Timeout) {
                    return;
                }
                LONG_STARTS.fetch_add(1, Ordering::AcqRel);
                // The start itself reports unusable settings.
                let gate = Gate::without_logs(Some(&data), listen, &access).ok();
                let router = axum::Router::new().fallback(answer);
                let _service = gate
                    .map(|gate| HttpService::start_open("kanjo-starting", listener, router, &gate));
                let _ = stopped.recv();
                LONG_STARTS.fetch_sub(1, Ordering::AcqRel);
            })?;
        Ok(Self(Some((stop, thread))))
    }
}

impl Drop for StartProbe {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.0.take() {
            drop(stop);
            // A panic has been reported by the thread itself.
            let _ = thread.join();
        }
    }
}

async fn answer(method: Method, uri: Uri) -> Response {
    let (progress, unavailable) = (start_progress::describe(), StatusCode::SERVICE_UNAVAILABLE);
    let response = match uri.path() {
        "/health/live" => format!("live; starting: {progress}\n").into_response(),
        "/health/ready" => (unavailable, format!("starting: {progress}\n")).into_response(),
        "/v1/transactions" if method == Method::POST => {
            ApiError::from(RefusalError::new(Refusal::NoLeader, "node")).into_response()
        }
        _ => {
            let detail = format!("This node is starting: {progress}.");
            ApiError::new(unavailable, "not_ready", detail).into_response()
        }
    };
    ([(header::CONNECTION, "close")], response).into_response()
}
