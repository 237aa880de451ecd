//! A relayer's readiness and metrics.

use crate::{BridgeError, Result};
use kanjo_http::monitor::{self, Monitored};
use kanjo_http::server::HttpService;
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use std::collections::BTreeMap;
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The results of a relayer's tasks. It is ready while the last attempt of each has succeeded.
#[derive(Debug, Clone, Default)]
pub struct Monitor {
    relayed: Counter,
    failures: Counter,
    halted: Gauge,
    has_started: Arc<AtomicBool>,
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
                if problems.is_empty() {
                    self.halted.set(0);
                }
            }
            Err(error) => {
                self.failures.inc();
                if matches!(error, BridgeError::Halted | BridgeError::Fork(_)) {
                    self.halted.set(1);
                }
                if problems.insert(task, error.to_string()) != Some(error.to_string()) {
                    tracing::warn!(task, %error, "failed; retrying");
                }
            }
        }
        self.has_started.store(true, Ordering::Release);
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
        let help = "1 while the bridge is halted, or the foreign chain has forked";
        registry.register("halted", help, self.halted.clone());
        registry
    }

    fn not_ready(&self) -> Option<String> {
        if !self.has_started.load(Ordering::Acquire) {
            return Some("starting".to_owned());
        }
        self.problems.lock().first_key_value().map(|(task, problem)| format!("{task}: {problem}"))
    }
}
