//! A receiver of webhooks that only counts them.

use axum::Router;
use axum::http::StatusCode;
use kanjo_cli_kit::error::{CliError, CliResult};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tokio::net::TcpListener;
use tokio::runtime::{Builder, Runtime};

/// How long no event may arrive while some are due.
const SILENCE_MAX: Duration = Duration::from_secs(60);

/// A server that accepts every request, until it is dropped.
pub struct Receiver {
    pub url: String,
    count: Arc<AtomicU64>,
    _runtime: Runtime,
}

impl Receiver {
    pub fn start() -> CliResult<Self> {
        let failed = |error| CliError::new("bench", error);
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build();
        let runtime = runtime.map_err(failed)?;
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).map_err(failed)?;
        let url = format!("http://{}/", listener.local_addr().map_err(failed)?);
        let count = Arc::<AtomicU64>::default();
        let counted = count.clone();
        let accept = async move |_: axum::body::Bytes| {
            counted.fetch_add(1, Ordering::Relaxed);
            StatusCode::NO_CONTENT
        };
        #[allow(
            clippy::disallowed_methods,
            reason = "it stands for an application, not for Kanjo"
        )]
        runtime.spawn(async { axum::serve(listener, Router::new().fallback(accept)).await });
        Ok(Self { url, count, _runtime: runtime })
    }

    /// Waits until `count` events have arrived since the last call, and returns how long that took.
    pub fn wait_for(&self, count: u64) -> CliResult<Duration> {
        let start = Instant::now();
        let (mut arrived, mut latest) = (0, start);
        while arrived < count {
            std::thread::sleep(Duration::from_millis(1));
            match self.count.swap(0, Ordering::Relaxed) {
                0 if latest.elapsed() > SILENCE_MAX => {
                    let message = format!("the webhook got only {arrived} of {count} events");
                    return Err(CliError::new("bench", message));
                }
                0 => {}
                more => (arrived, latest) = (arrived + more, Instant::now()),
            }
        }
        Ok(start.elapsed())
    }
}
