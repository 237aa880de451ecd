//! The route table: every route of the HTTP API, with the right that it requires and its handler.
//!
//! Nodes and gateways refuse a path that is not listed here before it reaches a handler. A right
//! admits a request; which rows the response may contain is decided by [`crate::policy`].
//!
//! A gateway needs the rights but must not link the node, so the table only names the handlers.
//! The crate that has them expands it into a router and the operations of the OpenAPI document.
//!
//! # Invariants
//! - A route compiles only with a right, a handler, and `#[utoipa::path]` on that handler.
//! - The annotation has the route's method and path. The node's tests compare them.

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
    /// Making requests for others: the scope `proxy`, or admission as the anonymous client, as
    /// which a gateway without a key passes on anonymous requests.
    Forward,
}

impl Right {
    /// Returns whether an admitted principal has this right.
    #[must_use]
    pub fn is_held_by(self, principal: &Principal) -> bool {
        match self {
            Self::Open | Self::Public => true,
            Self::Scope(scope) => principal.has(scope),
            Self::Forward => principal.has(Scope::Proxy) || principal.name().is_none(),
        }
    }
}

const OPEN: Right = Right::Open;
const PUBLIC: Right = Right::Public;
const MONITOR: Right = Right::Scope(Scope::Monitor);
const SUBMIT: Right = Right::Scope(Scope::Submit);
const READ_OWN: Right = Right::Scope(Scope::ReadOwn);
const READ_ALL: Right = Right::Scope(Scope::ReadAll);
const REPLICATE: Right = Right::Scope(Scope::Replicate);
const FORWARD: Right = Right::Forward;
const PROXY: Right = Right::Scope(Scope::Proxy);
/// The right of administrative requests, which are written to the audit log.
pub const ADMINISTER: Right = Right::Scope(Scope::Administer);

/// Every path with this prefix requires [`ADMINISTER`], whatever its method.
pub const ADMIN_PREFIX: &str = "/v1/admin/";

/// The path at which gateways poll a node for changed credentials.
pub const CREDENTIAL_CHANGES_PATH: &str = "/v1/cluster/credentials";

/// The path of Ethereum's JSON-RPC.
pub const ETHEREUM_PATH: &str = "/v1/eth";

/// A route table: the method, path and right of every route.
pub type Routes = &'static [(&'static str, &'static str, Right)];

macro_rules! method_name {
    (get) => {
        "GET"
    };
    (post) => {
        "POST"
    };
}

/// Defines [`ROUTES`], and a macro for each group of routes.
macro_rules! route_table {
    ($(
        $(#[$doc:meta])*
        $group:ident { $($method:ident $path:literal $right:ident => $($handler:ident)::+,)+ }
    )+) => {
        /// The routes of nodes and gateways.
        pub const ROUTES: Routes = &[
            // The OpenAPI document serves and describes these two itself.
            ("GET", "/v1/openapi.json", OPEN),
            ("GET", "/docs", OPEN),
            $($((method_name!($method), $path, $right),)+)+
        ];

        $(
            $(#[$doc])*
            ///
            /// With the argument `router`, it expands to an `axum` router. With `openapi`, it
            /// expands to a `utoipa` document. The handlers must be in scope.
            #[macro_export]
            macro_rules! $group {
                (router) => {
                    ::axum::Router::new()$(.route($path, ::axum::routing::$method($($handler)::+)))+
                };
                (openapi) => {{
                    #[derive(::utoipa::OpenApi)]
                    #[openapi(paths($($($handler)::+),+))]
                    struct Operations;
                    <Operations as ::utoipa::OpenApi>::openapi()
                }};
            }
        )+
    };
}

route_table! {
    /// The routes whose handlers are in `kanjo-node-http`.
    node_routes {
        get "/v1/status" PUBLIC => lookup::status,
        get "/v1/alerts" MONITOR => limits::alerts,
        get "/v1/genesis" PUBLIC => lookup::genesis,
        get "/v1/time-zones" PUBLIC => time_zone::time_zone,
        post "/v1/transactions" SUBMIT => submit::submit,
        // A client that resends a transaction looks up its outcome.
        get "/v1/transactions" PUBLIC => transaction::outcomes,
        get "/v1/users/{id}/idempotency-keys/{key}" READ_OWN => replay::idempotency_key,
        get "/v1/transactions/{id}" READ_OWN => transaction::transaction,
        post "/v1/dry-runs" READ_OWN => dry_run::dry_run,
        post "/v1/sql/plan" SUBMIT => sql::plan,
        post "/v1/sql/query" READ_ALL => sql::query,
        post "/v1/eth" READ_OWN => eth::serve,
        get "/v1/proposals" READ_OWN => proposals::proposals,
        get "/v1/transactions/{id}/reversal-evidence" READ_OWN => record::evidence_of,
        get "/v1/records/{table}" READ_OWN => record::records,
        get "/v1/records/{table}/{key}" READ_OWN => record::record,
        get "/v1/records/{table}/{key}/history" READ_OWN => record::record_history,
        get "/v1/users" READ_OWN => accounts::users,
        get "/v1/wallets" READ_OWN => accounts::wallets,
        get "/v1/wallet-owners" READ_ALL => accounts::owners,
        get "/v1/wallets/{id}" READ_OWN => lookup::wallet,
        get "/v1/wallets/{id}/payee-name" READ_OWN => payee_name::payee_name,
        post "/v1/payee-names" SUBMIT => payee_name::publish,
        get "/v1/wallets/{id}/history" READ_OWN => lookup::wallet_history,
        get "/v1/wallets/{id}/journal" READ_OWN => journal::journal,
        get "/v1/wallets/{id}/statement" READ_OWN => journal::statement,
        get "/v1/proofs/wallets/{id}/statement" READ_OWN => journal::statement_proof,
        get "/v1/trial-balance" READ_OWN => books::trial_balance,
        get "/v1/books" READ_OWN => books::books,
        get "/v1/accruals" READ_OWN => books::accruals,
        get "/v1/interbank" READ_OWN => interbank::position,
        get "/v1/journal" READ_ALL => references::references,
        get "/v1/activity" PUBLIC => statistics::activity,
        get "/v1/tokens/{id}/holders" READ_OWN => statistics::holders,
        get "/v1/payments/{id}" READ_OWN => payment::payment,
        get "/v1/payments" READ_OWN => payment::payments,
        get "/v1/movements/{id}" READ_OWN => payment::movement,
        get "/v1/movements" READ_OWN => payment::movements,
        get "/v1/holds/{id}" READ_OWN => items::hold,
        get "/v1/holds" READ_OWN => items::holds,
        get "/v1/payment-requests/{id}" READ_OWN => items::payment_request,
        get "/v1/schedules" READ_ALL => items::schedules,
        get "/v1/transaction-movements" READ_ALL => payment::transaction_movements,
        get "/v1/channels" READ_ALL => channels::list,
        get "/v1/debits" READ_ALL => channels::debits,
        get "/v1/credits" READ_ALL => channels::credits,
        get "/v1/wallets/{id}/states/{token}" READ_OWN => lookup::wallet_state,
        get "/v1/wallets/{id}/balances/{token}" READ_OWN => lookup::balance,
        get "/v1/users/{id}" READ_OWN => lookup::user,
        get "/v1/sign-in" PUBLIC => passkey::sign_in,
        post "/v1/sign-up" SUBMIT => passkey::sign_up,
        get "/v1/tokens" PUBLIC => lookup::tokens,
        get "/v1/tokens/{id}" PUBLIC => lookup::token,
        get "/v1/blocks" PUBLIC => lookup::blocks,
        get "/v1/blocks/{height}" PUBLIC => lookup::block,
        get "/v1/proofs/wallets/{id}" READ_OWN => proof::wallet,
        get "/v1/proofs/wallets/{id}/states/{token}" READ_OWN => proof::state,
        get "/v1/proofs/users/{id}" READ_OWN => proof::user,
        get "/v1/proofs/tokens/{id}" PUBLIC => proof::token,
        get "/v1/proofs/records/{table}/{key}" READ_OWN => proof::record,
        get "/v1/proofs/transactions/{id}" READ_OWN => proof::transaction,
        get "/v1/proofs/reversals/{id}" READ_OWN => proof::reversal,
        get "/v1/proofs/ranges" READ_OWN => ranges::ranges,
        get "/v1/proofs/blocks/{height}" PUBLIC => proof::block,
        get "/v1/proofs/extends" PUBLIC => proof::extends,
        get "/v1/proofs/memberships" PUBLIC => cluster::memberships,
        get "/v1/cluster" PUBLIC => cluster::cluster,
        get "/v1/cluster/tables" READ_ALL => cluster::tables,
        get "/v1/cluster/memberships/{epoch}" PUBLIC => cluster::membership,
        get "/v1/cluster/credentials" PROXY => credentials::changes,
        get "/v1/shared-settings" READ_ALL => shared_settings::list,
        post "/v1/shared-settings" READ_ALL => shared_settings::update,
        post "/v1/cluster/submissions" FORWARD => forward::stream,
        post "/v1/cluster/leave" ADMINISTER => cluster::leave,
        get "/v1/relay/{client}/backlog" READ_OWN => relay::backlog,
        get "/v1/relay/{client}/channels" READ_OWN => relay::channels,
        get "/v1/relay/{client}/evidence" READ_OWN => relay::evidence,
        get "/v1/relay/{client}/versions" READ_OWN => relay::versions,
        get "/v1/feed/tip" PUBLIC => feed::tip,
        get "/v1/feed/rows" REPLICATE => feed::rows,
        get "/v1/feed/retirements" REPLICATE => feed::retirements,
        get "/v1/feed/blocks" REPLICATE => feed::blocks,
        get "/v1/feed/search" REPLICATE => feed::search,
        get "/v1/feed/height" REPLICATE => feed::height,
        get "/v1/stream/blocks" PUBLIC => stream::blocks,
        get "/v1/events" READ_OWN => events::poll,
        get "/v1/stream/events" READ_OWN => events::stream_all,
        get "/v1/stream/wallets/{id}" READ_OWN => events::stream_wallet,
        get "/v1/zones" PUBLIC => zones::zones,
        get "/v1/zones/{zone}" PUBLIC => zones::zone,
        get "/v1/zones/{zone}/packets" READ_OWN => zones::packets,
        get "/v1/zones/{zone}/bindings" READ_OWN => zones::bindings,
        get "/v1/zones/{zone}/orders" READ_OWN => orders::orders,
        get "/v1/orders/{id}" READ_OWN => orders::order,
        get "/v1/proofs/orders/{id}" READ_OWN => orders::proof,
        get "/health/live" OPEN => live,
        get "/health/ready" OPEN => readiness::ready,
        post "/v1/admin/clock" ADMINISTER => readiness::confirm_clock,
        get "/v1/admin/backup" ADMINISTER => readiness::backup,
        post "/v1/admin/credentials" ADMINISTER => credentials::create,
        post "/v1/admin/credentials/{name}/revoke" ADMINISTER => credentials::revoke,
        get "/metrics" MONITOR => metrics,
    }

    /// The routes whose handlers are in `kanjo_gateway::access`, which nodes serve too.
    access_routes {
        get "/v1/identity" PUBLIC => identity,
        get "/v1/eth" READ_OWN => websocket::open,
        get "/v1/admin/credentials" ADMINISTER => credentials,
        get "/v1/admin/audit" ADMINISTER => audit,
    }
}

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
