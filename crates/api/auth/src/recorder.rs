//! What a node or gateway records: administrative requests, changes of credentials and refusals in
//! the audit log, and every admitted request in the access log.

use crate::access_log::AccessLog;
use crate::audit::writer::{AuditEvent, AuditLog, WriteTimeout};
use crate::{AuthDir, AuthError, Principal};
use kanjo_limits::ClientId;
use kanjo_types::UserId;
use std::net::{IpAddr, Ipv4Addr};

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
    let starts = [crate::key::PREFIX, crate::key::URL_PREFIX].map(|prefix| line.find(prefix));
    if let Some(start) = starts.into_iter().flatten().min() {
        line.replace_range(start.., "[key]");
    }
    line
}

/// A line of the access log.
#[derive(serde::Serialize)]
struct Access<'a> {
    time_ms: u64,
    name: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    user: Option<UserId>,
    address: IpAddr,
    via: Option<&'a str>,
    request: &'a str,
    status: Option<u16>,
}

#[derive(Debug)]
pub(crate) struct Recorder {
    audit: AuditLog,
    access: AccessLog,
}

impl Recorder {
    pub(crate) fn open(dir: &AuthDir) -> Result<Self, AuthError> {
        let audit = AuditLog::with_queue(&dir.audit(), QUEUE_MAX)?;
        let access = AccessLog::start(dir.access_log()).map_err(AuthError::io(dir.path()))?;
        Ok(Self { audit, access })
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
        self.audit.append_and_wait([admin_event("admin", by, line.to_owned())])
    }

    pub(crate) fn admin_result(&self, by: &Principal, line: &str, status: u16) {
        self.audit.append(admin_event("admin_result", by, format!("{line}: {status}")));
    }

    pub(crate) fn refusal(&self, client: &ClientId, from: IpAddr, detail: String) {
        let event =
            || AuditEvent::Denied { client: client.clone(), from: from.to_string(), detail };
        self.audit.append_refusal(client, event);
    }

    /// Records an admitted request. `status` is `None` if the client left before the response.
    pub(crate) fn access(&self, by: &Principal, request: &str, status: Option<u16>) {
        let client = match by.client() {
            address if by.is_unverified() => return self.access.count(&address),
            // Anonymous clients are admitted only on loopback, where addresses are free.
            ClientId::Address(_) => ClientId::Address(Ipv4Addr::LOCALHOST.into()),
            client => client,
        };
        let (name, user, address, via) = (by.name(), by.passkey_user(), by.address(), by.via());
        let entry = Access { time_ms: crate::now_ms(), name, user, address, via, request, status };
        if let Ok(line) = serde_json::to_vec(&entry) {
            self.access.append(&client, &line);
        }
    }
}

fn admin_event(event: &'static str, by: &Principal, detail: String) -> AuditEvent {
    let (name, from) = (by.name().map(str::to_owned), Some(by.address().to_string()));
    AuditEvent::Api { event, name, from, detail }
}
