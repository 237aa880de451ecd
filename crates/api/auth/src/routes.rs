//! The route table: every route of the HTTP API, and the right that it requires.
//!
//! Nodes and gateways refuse a path that is not listed here before it reaches a handler. A right
//! admits a request; which rows the response may contain is decided by [`crate::policy`].

use crate::{Principal, Scope};

/// What a route requires of its caller.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Right {
    /// Nothing. The response holds no data of the ledger.
    Open,
    /// Admission to the server, with any scopes. The response holds public data, or is filtered.
    Public,
    /// This scope.
    Scope(Scope),
}

impl Right {
    /// Returns whether an admitted principal has this right.
    #[must_use]
    pub fn is_held_by(self, principal: &Principal) -> bool {
        match self {
            Self::Open | Self::Public => true,
            Self::Scope(scope) => principal.has(scope),
        }
    }
}

const SUBMIT: Right = Right::Scope(Scope::Submit);
const READ_OWN: Right = Right::Scope(Scope::ReadOwn);
const READ_ALL: Right = Right::Scope(Scope::ReadAll);
const REPLICATE: Right = Right::Scope(Scope::Replicate);
/// The right of administrative requests, which are written to the audit log.
pub const ADMINISTER: Right = Right::Scope(Scope::Administer);

/// Every path with this prefix requires [`ADMINISTER`], whatever its method.
pub const ADMIN_PREFIX: &str = "/v1/admin/";

/// A route table: the method, path and right of every route outside [`ADMIN_PREFIX`].
pub type Routes = &'static [(&'static str, &'static str, Right)];

/// The routes of nodes and gateways.
pub const ROUTES: Routes = &[
    ("GET", "/health/live", Right::Open),
    ("GET", "/health/ready", Right::Open),
    ("GET", "/v1/openapi.json", Right::Open),
    ("GET", "/docs", Right::Open),
    ("GET", "/metrics", Right::Scope(Scope::Monitor)),
    ("GET", "/v1/alerts", Right::Scope(Scope::Monitor)),
    ("POST", "/v1/transactions", SUBMIT),
    ("POST", "/v1/sql/plan", SUBMIT),
    ("POST", "/v1/sign-up", SUBMIT),
    ("GET", "/v1/sign-in", Right::Public),
    ("POST", "/v1/sql/query", READ_ALL),
    // A contract can read any balance.
    ("POST", "/v1/eth", READ_ALL),
    ("POST", "/v1/cluster/leave", ADMINISTER),
    ("GET", "/v1/status", Right::Public),
    ("GET", "/v1/identity", Right::Public),
    ("GET", "/v1/activity", Right::Public),
    ("GET", "/v1/genesis", Right::Public),
    ("GET", "/v1/time-zones", Right::Public),
    ("GET", "/v1/tokens", Right::Public),
    ("GET", "/v1/tokens/{id}", Right::Public),
    ("GET", "/v1/blocks", Right::Public),
    ("GET", "/v1/blocks/{height}", Right::Public),
    ("GET", "/v1/stream/blocks", Right::Public),
    ("GET", "/v1/cluster", Right::Public),
    ("GET", "/v1/cluster/memberships/{epoch}", Right::Public),
    ("GET", "/v1/proofs/tokens/{id}", Right::Public),
    ("GET", "/v1/proofs/blocks/{height}", Right::Public),
    ("GET", "/v1/proofs/extends", Right::Public),
    ("GET", "/v1/proofs/memberships", Right::Public),
    ("GET", "/v1/feed/tip", Right::Public),
    ("GET", "/v1/zones", Right::Public),
    ("GET", "/v1/zones/{zone}", Right::Public),
    // A client that resends a transaction looks up its outcome.
    ("GET", "/v1/transactions", Right::Public),
    ("GET", "/v1/transactions/{id}", READ_OWN),
    ("GET", "/v1/users", READ_OWN),
    ("GET", "/v1/wallets", READ_OWN),
    ("GET", "/v1/users/{id}", READ_OWN),
    ("GET", "/v1/users/{id}/idempotency-keys/{key}", READ_OWN),
    ("GET", "/v1/wallets/{id}", READ_OWN),
    ("GET", "/v1/wallets/{id}/history", READ_OWN),
    ("GET", "/v1/wallets/{id}/journal", READ_OWN),
    ("GET", "/v1/wallets/{id}/statement", READ_OWN),
    ("GET", "/v1/proofs/wallets/{id}/statement", READ_OWN),
    ("GET", "/v1/payments", READ_OWN),
    ("GET", "/v1/payments/{id}", READ_OWN),
    ("GET", "/v1/wallets/{id}/states/{token}", READ_OWN),
    ("GET", "/v1/events", READ_OWN),
    ("GET", "/v1/stream/events", READ_OWN),
    ("GET", "/v1/stream/wallets/{id}", READ_OWN),
    ("GET", "/v1/records/{table}", READ_OWN),
    ("GET", "/v1/records/{table}/{key}", READ_OWN),
    ("GET", "/v1/records/{table}/{key}/history", READ_OWN),
    ("GET", "/v1/proofs/users/{id}", READ_OWN),
    ("GET", "/v1/proofs/wallets/{id}", READ_OWN),
    ("GET", "/v1/proofs/wallets/{id}/states/{token}", READ_OWN),
    ("GET", "/v1/proofs/records/{table}/{key}", READ_OWN),
    ("GET", "/v1/proofs/transactions/{id}", READ_OWN),
    ("GET", "/v1/proofs/ranges", READ_OWN),
    ("GET", "/v1/zones/{zone}/packets", READ_OWN),
    ("GET", "/v1/zones/{zone}/bindings", READ_OWN),
    ("GET", "/v1/zones/{zone}/orders", READ_OWN),
    ("GET", "/v1/orders/{id}", READ_OWN),
    ("GET", "/v1/proofs/orders/{id}", READ_OWN),
    ("GET", "/v1/relay/{client}/backlog", READ_OWN),
    ("GET", "/v1/relay/{client}/evidence", READ_OWN),
    ("GET", "/v1/relay/{client}/versions", READ_OWN),
    // These hold the balances of both sides of a payment.
    ("GET", "/v1/transactions/{id}/reversal-evidence", READ_ALL),
    ("GET", "/v1/proofs/reversals/{id}", READ_ALL),
    ("GET", "/v1/trial-balance", READ_ALL),
    ("GET", "/v1/journal", READ_ALL),
    ("GET", "/v1/tokens/{id}/holders", READ_ALL),
    ("GET", "/v1/proposals", READ_ALL),
    ("GET", "/v1/cluster/tables", READ_ALL),
    ("GET", "/v1/feed/rows", REPLICATE),
    ("GET", "/v1/feed/retirements", REPLICATE),
    ("GET", "/v1/feed/blocks", REPLICATE),
];

/// Returns whether a path is one of the web application: `/`, `/NAME.EXT` or `/assets/NAME.EXT`.
/// Anyone may fetch those, since they hold no data of the ledger.
#[must_use]
pub fn is_web_file(path: &str) -> bool {
    let name = path.strip_prefix("/assets/").or(path.strip_prefix('/'));
    path == "/" || name.is_some_and(|name| !name.contains('/') && name.contains('.'))
}

/// The reason why a request matches no route.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NoRoute {
    /// No route has this path.
    Path,
    /// A route has this path, but none has this method.
    Method,
}

fn matches(pattern: &str, path: &str) -> bool {
    let mut segments = path.split('/');
    let is_next = |expected: &str| match segments.next() {
        Some(segment) if expected.starts_with('{') => !segment.is_empty(),
        segment => segment == Some(expected),
    };
    pattern.split('/').all(is_next) && segments.next().is_none()
}

/// Returns the methods of a path, as the value of an `Allow` header.
#[must_use]
pub fn methods_of(routes: Routes, path: &str) -> String {
    let routes = routes.iter().filter(|(_, pattern, _)| matches(pattern, path));
    let methods = routes.map(|(method, ..)| if *method == "GET" { "GET, HEAD" } else { method });
    methods.collect::<Vec<_>>().join(", ")
}

/// Returns the right that a request requires. `HEAD` counts as `GET`.
///
/// # Errors
/// Returns [`NoRoute`] if the request is not in the table.
pub fn right_of(method: &str, path: &str) -> Result<Right, NoRoute> {
    right_in(ROUTES, method, path)
}

/// Returns the right that a request requires, like [`right_of`], at a server with other routes.
///
/// # Errors
/// Returns [`NoRoute`] if the request is not in the table.
pub fn right_in(routes: Routes, method: &str, path: &str) -> Result<Right, NoRoute> {
    if path.starts_with(ADMIN_PREFIX) {
        return Ok(ADMINISTER);
    }
    let method = if method == "HEAD" { "GET" } else { method };
    if method == "GET" && is_web_file(path) {
        return Ok(Right::Open);
    }
    let mut missing = NoRoute::Path;
    for (expected, _, right) in routes.iter().filter(|(_, pattern, _)| matches(pattern, path)) {
        if *expected == method {
            return Ok(*right);
        }
        missing = NoRoute::Method;
    }
    Err(missing)
}
