//! Identification of passkey sessions, which makes each user a client of its own.
//!
//! Only a node can verify a session. So a server sends an unknown one through its own router, as a
//! request for [`SESSION_CHECK_PATH`], which a node answers and a gateway passes on. It remembers
//! the tokens that pass.
//!
//! # Invariants
//! - The check of an unknown token is charged to its address, never to the user that it names. Only
//!   a check that has passed adds a token.
//! - The request itself is charged to the user, so a new token earns no new limits.
//! - A node still compares every request with the user's current keys. A token that it has not
//!   accepted for [`DOUBT`] of use is checked again, so a removed passkey cannot go on using up its
//!   user's limits with requests that are refused earlier.

use super::connections::Connection;
use super::guard::Handlers;
use super::limits::caller_of;
use axum::body::Body;
use axum::extract::Request;
use axum::http::request::Parts;
use axum::http::{HeaderValue, Method, StatusCode, Uri};
use kanjo_api::CONNECTION_HEADER;
use kanjo_auth::Principal;
use kanjo_auth::session::SESSION_CHECK_PATH;
use kanjo_limits::{Caller, LimitError, RecentMap, RequestKind};
use kanjo_types::UserId;
use kanjo_types::invariant::guaranteed;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Number of users whose tokens are remembered, and the number for each. A user who makes more
/// displaces only its own.
const USERS: usize = 16_384;
const TOKENS_PER_USER: usize = 8;
/// Time from a request after which its token is checked again, unless one has succeeded since.
const DOUBT: Duration = Duration::from_secs(1);
/// The wait that is suggested if a node has refused a gateway's check.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// A request's unverified session.
pub(super) struct SessionClaim {
    pub principal: Principal,
    pub user: UserId,
    digest: [u8; 32],
    connection: Arc<Connection>,
}

impl SessionClaim {
    /// Returns the session of a request that has been through the gate, if it has one.
    pub(super) fn of(request: &Parts) -> Option<Self> {
        let principal = request.extensions.get::<Principal>()?;
        let (user, digest) = principal.session_claim()?;
        let connection = request.extensions.get().cloned();
        let connection = guaranteed(connection, "the accept loop has added it");
        Some(Self { principal: principal.clone(), user, digest, connection })
    }

    /// Returns the caller that pays for the check: the user of a known token, or else the address.
    pub(super) fn payer(&self, request: &Parts, standing: Standing) -> Caller {
        let principal = match standing {
            Standing::Unknown => self.principal.clone(),
            Standing::Doubtful | Standing::Verified => {
                self.principal.clone().signed_in_as(self.user)
            }
        };
        caller_of(&self.connection, &principal, &request.headers)
    }
}

/// What a server remembers of a token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Standing {
    Unknown,
    /// It was verified, but its passkey may have been removed since.
    Doubtful,
    Verified,
}

/// The result of checking a session.
pub(super) enum Verdict {
    Valid,
    Invalid,
    Limited(LimitError),
    /// No node can tell at the moment.
    Unavailable,
}

struct KnownToken {
    digest: [u8; 32],
    /// The time of the first request since the last one that succeeded.
    unconfirmed_since: Option<Instant>,
}

/// The verified sessions of one server.
pub(super) struct Sessions {
    /// The server's routes, without its gate and limits.
    handlers: Arc<Handlers>,
    known: Mutex<RecentMap<UserId, Vec<KnownToken>>>,
}

impl Sessions {
    pub(super) fn new(handlers: Arc<Handlers>) -> Self {
        Self { handlers, known: Mutex::new(RecentMap::new(USERS)) }
    }

    /// Changes the entry of a token, if it has one. A forged token leaves no trace.
    fn update<T>(
        &self,
        claim: &SessionClaim,
        change: impl FnOnce(&mut Vec<KnownToken>, usize) -> Option<T>,
    ) -> Option<T> {
        let mut known = self.known.lock();
        let position = known.get(&claim.user)?.iter().position(|it| it.digest == claim.digest)?;
        change(known.entry(claim.user, Vec::new), position)
    }

    /// Returns what is known of a token, and notes its use.
    pub(super) fn standing(&self, claim: &SessionClaim, now: Instant) -> Standing {
        let since = self.update(claim, |tokens, position| {
            Some(*tokens.get_mut(position)?.unconfirmed_since.get_or_insert(now))
        });
        match since {
            None => Standing::Unknown,
            Some(since) if now.duration_since(since) >= DOUBT => Standing::Doubtful,
            Some(_) => Standing::Verified,
        }
    }

    /// Notes the status of a request for which a node verifies the session.
    pub(super) fn note_status(&self, claim: &SessionClaim, status: StatusCode) {
        if status == StatusCode::UNAUTHORIZED {
            self.update(claim, |tokens, position| Some(tokens.remove(position)));
        } else if status.is_success() {
            self.update(claim, |tokens, position| {
                tokens.get_mut(position)?.unconfirmed_since.take()
            });
        }
    }

    /// Has a node verify a session. Only a failure counts against the rate of `payer`, so that a
    /// flood of forgeries does not lock out the users at its address. A node verifies sessions on
    /// few threads, on which addresses take turns.
    pub(super) async fn check(&self, claim: &SessionClaim, payer: &Caller) -> Verdict {
        let permit = match payer.begin_unmetered() {
            Ok(permit) => permit,
            Err(error) => return Verdict::Limited(error),
        };
        let mut request = Request::new(Body::empty());
        *request.method_mut() = Method::HEAD;
        *request.uri_mut() = Uri::from_static(SESSION_CHECK_PATH);
        request.headers_mut().insert(CONNECTION_HEADER, HeaderValue::from(payer.connection()));
        request.extensions_mut().insert(claim.principal.clone());
        request.extensions_mut().insert(payer.clone());
        let response = self.handlers.call(request).await;
        drop(permit);
        self.note_status(claim, response.status());
        match response.status() {
            StatusCode::OK => {
                self.remember(claim);
                Verdict::Valid
            }
            StatusCode::UNAUTHORIZED => {
                let charged = payer.begin(RequestKind::Query, Instant::now());
                charged.map_or_else(Verdict::Limited, |_| Verdict::Invalid)
            }
            StatusCode::TOO_MANY_REQUESTS => {
                Verdict::Limited(LimitError::Client { limit: "client-rate", wait: RETRY_AFTER })
            }
            _ => Verdict::Unavailable,
        }
    }

    fn remember(&self, claim: &SessionClaim) {
        let mut known = self.known.lock();
        let tokens = known.entry(claim.user, Vec::new);
        tokens.retain(|token| token.digest != claim.digest);
        tokens.truncate(TOKENS_PER_USER - 1);
        tokens.insert(0, KnownToken { digest: claim.digest, unconfirmed_since: None });
    }
}
