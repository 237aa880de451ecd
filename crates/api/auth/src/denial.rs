//! The reasons for which a request is refused before it reaches a handler.

use crate::Scope;
use http::StatusCode;

/// A refused request. The text is the message for the client.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Denial {
    /// The request names a host that is not this server, as in a DNS rebinding attack.
    #[error("The Host header names another server; the operator can add it with --allow-host.")]
    Host,
    /// A web page of another site made the request.
    #[error("Web pages of other sites are refused; the operator can add one with --allow-origin.")]
    CrossSite,
    /// The request has no credential, but needs one.
    #[error(
        "This request needs an API key or a client certificate. A ledger's first key is \
        auth/operator.key in its directory, and a Wallets Manager's is api.key. The operator \
        creates others with 'kanjo api-key create'."
    )]
    NoCredential,
    /// The key or certificate is not known.
    #[error("The API key or client certificate is not known to this server.")]
    UnknownCredential,
    /// A URL token is used elsewhere, or the URL holds something else.
    #[error(
        "A URL token is accepted only at /v1/eth?token=TOKEN, without another credential. Create \
        one with 'kanjo api-key create --url-token'."
    )]
    UrlToken,
    /// The credential with this name has expired or was revoked, as the second field says.
    #[error("The credential '{0}' is {1}.")]
    Inactive(String, &'static str),
    /// The server does not admit passkey sessions.
    #[error("This server admits no passkey sessions; the operator can start it with --passkeys.")]
    NoSessions,
    /// A passkey session is malformed, forged or expired, or its key is not its user's.
    #[error("The passkey session has expired, or its key is not the user's. Sign in again.")]
    Session,
    /// A passkey session was used for a route that needs an API key.
    #[error("A passkey session reads only its user's rows; this request needs an API key.")]
    SessionRoute,
    /// The credential lacks this scope.
    #[error("This request needs the scope '{}'.", .0.name())]
    Scope(Scope),
    /// The header that names a proxy's client is malformed.
    #[error("The header kanjo-on-behalf-of is malformed.")]
    OnBehalfOf,
    /// No route has the path.
    #[error("There is nothing at this path; see /docs.")]
    Path,
    /// No route has the method.
    #[error("This path does not support this method; see /docs.")]
    Method,
    /// The credentials file is unusable, so nobody's rights are known.
    #[error("The server cannot read its credentials; its log has the reason.")]
    CredentialsUnavailable,
    /// An administrative request could not be recorded.
    #[error("The audit log cannot be written, so the request was not carried out.")]
    AuditUnavailable,
}

impl Denial {
    /// Returns the HTTP status, the stable error code and the field of the request at fault.
    #[must_use]
    pub fn describe(&self) -> (StatusCode, &'static str, &'static str) {
        let unavailable = StatusCode::SERVICE_UNAVAILABLE;
        match self {
            Self::Host => (StatusCode::FORBIDDEN, "host_not_allowed", "host"),
            Self::CrossSite => (StatusCode::FORBIDDEN, "cross_site", "origin"),
            Self::NoCredential
            | Self::UnknownCredential
            | Self::UrlToken
            | Self::Inactive(..)
            | Self::NoSessions
            | Self::Session => (StatusCode::UNAUTHORIZED, "unauthenticated", "authorization"),
            Self::Scope(_) | Self::SessionRoute => {
                (StatusCode::FORBIDDEN, "forbidden", "authorization")
            }
            Self::OnBehalfOf => {
                (StatusCode::BAD_REQUEST, "bad_request", crate::ON_BEHALF_OF_HEADER)
            }
            Self::Path => (StatusCode::NOT_FOUND, "unknown_path", "path"),
            Self::Method => (StatusCode::METHOD_NOT_ALLOWED, "method_not_allowed", "method"),
            Self::CredentialsUnavailable => (unavailable, "credentials_unavailable", "server"),
            Self::AuditUnavailable => (unavailable, "audit_unavailable", "server"),
        }
    }
}
