//! What a node or gateway records: administrative requests, changes of credentials and refusals in
//! the audit log, and every admitted request in the access log.
//!
//! # Invariants
//! - Refusals cost a stranger nothing, so only a bounded number per minute is written; the rest
//!   are counted. Anonymous and named clients have separate allowances, so that a flood of the
//!   former cannot hide the latter.

use crate::access_log::AccessLog;
use crate::audit::writer::{AuditEvent, AuditLog, WriteTimeout};
use crate::{AuthDir, AuthError, Principal};
use parking_lot::Mutex;
use std::net::IpAddr;
use std::time::{Duration, Instant};

/// Number of refusals that are written per [`WINDOW`], for each kind of client.
const REFUSALS_MAX: u64 = 60;
const WINDOW: Duration = Duration::from_mins(1);
/// Maximum number of events that wait for the audit log.
const QUEUE_MAX: usize = 4_096;
/// Maximum length of a request's method and target in a log, in characters.
const REQUEST_CHARS_MAX: usize = 300;

/// Returns the text by which a request appears in the logs.
pub(crate) fn request_line(request: &http::request::Parts) -> String {
    let target = request.uri.path_and_query().map_or("/", |target| target.as_str());
    let line = [request.method.as_str(), " ", target].into_iter().flat_map(str::chars);
    let printable = |letter: char| if letter.is_control() { '?' } else { letter };
    let mut line: String = line.take(REQUEST_CHARS_MAX).map(printable).collect();
    // A client may put its key in the URL by mistake.
    if let Some(start) = line.find(crate::key::PREFIX) {
        line.replace_range(start.., "[key]");
    }
    line
}

/// The refusals of the current window.
#[derive(Debug, Default)]
struct Allowance {
    started: Option<Instant>,
    count: u64,
}

#[derive(Debug)]
pub(crate) struct Recorder {
    audit: AuditLog,
    access: AccessLog,
    /// For anonymous and for named clients.
    allowances: Mutex<[Allowance; 2]>,
}

impl Recorder {
    pub(crate) fn open(dir: &AuthDir) -> Result<Self, AuthError> {
        let audit = AuditLog::with_queue(&dir.audit(), QUEUE_MAX)?;
        let access = AccessLog::start(dir.access_log()).map_err(AuthError::io(dir.path()))?;
        Ok(Self { audit, access, allowances: Mutex::default() })
    }

    pub(crate) fn audit_directory(&self) -> &std::path::Path {
        self.audit.directory()
    }

    /// Records an event of the server itself.
    pub(crate) fn note(&self, event: &'static str, detail: String) {
        self.audit.append(AuditEvent::Api { event, name: None, from: None, detail });
    }

    /// Records an administrative request, and waits until it is in the file.
    pub(crate) fn admin_request(&self, by: &Principal, line: &str) -> Result<(), WriteTimeout> {
        self.audit.append_and_wait(admin_event("admin", by, line.to_owned()))
    }

    pub(crate) fn admin_result(&self, by: &Principal, line: &str, status: u16) {
        self.audit.append(admin_event("admin_result", by, format!("{line}: {status}")));
    }

    pub(crate) fn refusal(&self, name: Option<&str>, from: IpAddr, detail: String) {
        let mut allowances = self.allowances.lock();
        let [anonymous, named] = &mut *allowances;
        let allowance = if name.is_some() { named } else { anonymous };
        self.end_window(allowance, false);
        allowance.started.get_or_insert_with(Instant::now);
        allowance.count += 1;
        if allowance.count <= REFUSALS_MAX {
            let (name, from) = (name.map(str::to_owned), Some(from.to_string()));
            self.audit.append(AuditEvent::Api { event: "refused", name, from, detail });
        } else if allowance.count == REFUSALS_MAX + 1 {
            tracing::warn!(%from, name, "more than {REFUSALS_MAX} requests refused in a minute");
        }
    }

    /// Writes the counts of the windows that have ended.
    pub(crate) fn flush_counts(&self, is_closing: bool) {
        self.allowances.lock().iter_mut().for_each(|it| self.end_window(it, is_closing));
    }

    fn end_window(&self, allowance: &mut Allowance, is_closing: bool) {
        if allowance.started.is_some_and(|started| is_closing || started.elapsed() >= WINDOW) {
            let unwritten = std::mem::take(allowance).count.saturating_sub(REFUSALS_MAX);
            if unwritten > 0 {
                self.note("refused", format!("{unwritten} more requests within a minute"));
            }
        }
    }

    /// Records an admitted request. `status` is `None` if the client left before the response.
    pub(crate) fn access(&self, by: &Principal, line: &str, status: Option<u16>) {
        let entry = serde_json::json!({
            "time_ms": crate::now_ms(), "name": by.name(), "address": by.address(), "via": by.via(),
            "request": line, "status": status,
        });
        self.access.append(entry.to_string());
    }
}

impl Drop for Recorder {
    fn drop(&mut self) {
        self.flush_counts(true);
    }
}

fn admin_event(event: &'static str, by: &Principal, detail: String) -> AuditEvent {
    let (name, from) = (by.name().map(str::to_owned), Some(by.address().to_string()));
    AuditEvent::Api { event, name, from, detail }
}
