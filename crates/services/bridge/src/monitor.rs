//! A relayer's readiness and metrics.

use crate::Result;
use kanjo_http::monitor::{self, Monitored};
use kanjo_http::server::HttpService;
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::registry::Registry;
use std::collections::BTreeMap;
use std::net::TcpListener;
use std::sync::Arc;

/// The results of a relayer's tasks. It is ready while the last attempt of each has succeeded.
#[derive(Debug, Clone, Default)]
pub struct Monitor {
    relayed: Counter,
    failures: Counter,
    problems: Arc<Mutex<BTreeMap<&'static str, String>>>,
}

impl Monitor {
    /// Records an attempt, with the number of items that it relayed. Logs a problem once.
    pub fn record(&self, task: &'static str, result: Result<usize>) -> Option<usize> {
        let mut problems = self.problems.lock();
        match &result {
            Ok(items) => {
                self.relayed.inc_by(*items as u64);
                problems.remove(task).inspect(|_| tracing::info!(task, "working again"));
            }
            Err(error) => {
                self.failures.inc();
                if problems.insert(task, error.to_string()) != Some(error.to_string()) {
                    tracing::warn!(task, %error, "failed; retrying");
                }
            }
        }
        result.ok()
    }

    /// Serves `/metrics` and `/health/ready` until the result is dropped.
    ///
    /// # Errors
    /// The operating system refuses a thread or the socket.
    pub fn serve(&self, listener: TcpListener) -> Result<HttpService> {
        Ok(monitor::start(listener, self.clone())?)
    }
}

impl Monitored for Monitor {
    fn metrics(&self) -> Registry {
        let mut registry = Registry::with_prefix("kanjo_bridge");
        registry.register("relayed", "Packets and acknowledgements relayed", self.relayed.clone());
        registry.register("failures", "Attempts that failed", self.failures.clone());
        registry
    }

    fn not_ready(&self) -> Option<String> {
        self.problems.lock().first_key_value().map(|(task, problem)| format!("{task}: {problem}"))
    }
}
