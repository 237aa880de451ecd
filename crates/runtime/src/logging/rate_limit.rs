//! Rate limiting of log lines per call site, in fixed windows.
//!
//! Every line of level `info` or above is either written or counted in the summary of its window.
//! Memory is bounded by the number of call sites in the binary.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tracing::callsite::Identifier;
use tracing::{Event, Level, Metadata, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;

/// Length of a window.
pub(super) const WINDOW: Duration = Duration::from_secs(10);
/// Maximum number of lines from one call site in a window.
pub(super) const LINES_MAX: u64 = 20;
/// The target of the summaries, which are not limited themselves.
pub(super) const SUMMARY_TARGET: &str = "kanjo_logging";

/// The lines that one call site has attempted in the current window.
struct Usage {
    site: &'static Metadata<'static>,
    lines: u64,
}

/// A layer that drops the lines of a call site beyond [`LINES_MAX`] per window.
#[derive(Clone, Default)]
pub(super) struct RateLimiter(Arc<Mutex<HashMap<Identifier, Usage>>>);

impl RateLimiter {
    /// Starts a new window, and logs a summary for each call site that exceeded the last one.
    pub(super) fn end_window(&self) {
        let window = std::mem::take(&mut *self.0.lock());
        for Usage { site, lines } in window.into_values().filter(|it| it.lines > LINES_MAX) {
            tracing::warn!(
                target: SUMMARY_TARGET,
                event = "log_suppressed",
                suppressed = lines - LINES_MAX,
                source = site.target(),
                line = site.line(),
                severity = site.level().as_str(),
                "suppressed repeated log lines"
            );
        }
    }
}

impl<S: Subscriber> Layer<S> for RateLimiter {
    fn event_enabled(&self, event: &Event<'_>, _: Context<'_, S>) -> bool {
        let site = event.metadata();
        // Whoever enables debug output needs all of it.
        if *site.level() > Level::INFO || site.target() == SUMMARY_TARGET {
            return true;
        }
        let mut window = self.0.lock();
        let usage = window.entry(site.callsite()).or_insert(Usage { site, lines: 0 });
        usage.lines += 1;
        usage.lines <= LINES_MAX
    }
}
