//! Phones without an API key: verification of [passkey sessions](kanjo_auth::session), and sign-up
//! through a sponsor.
//!
//! # Invariants
//! - Every request of a session is checked against the user's current keys, so removing a device
//!   ends its sessions at once.
//! - The sponsor signs only transactions that this module builds. It gains no right to a user's
//!   money.

use super::access::Caller;
use super::limits::run_as_query;
use super::{Api, ApiResult, cluster, readiness, submit};
use axum::Json;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use kanjo_api::passkey::{SignInView, SignUpView};
use kanjo_auth::session::{SIGN_IN_PATH, SIGN_UP_PATH, Session};
use kanjo_auth::{Denial, Principal, now_ms};
use kanjo_http::ApiError;
use kanjo_limits::{ClientId, FairSemaphore};
use kanjo_node_data::config::Sponsor;
use kanjo_types::outcome::ResultCode;
use kanjo_types::transaction::BODY_VERSION;
use kanjo_types::{Access, Operation, PublicKey, TransactionBody, UserId, WalletId};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;

const HOUR_MS: u64 = 3_600_000;
/// One address may use at most this fraction of an hour's sign-ups.
const ADDRESS_SHARES: u32 = 10;

/// The node's state for phones.
pub(super) struct Phones {
    sponsor: Option<Sponsor>,
    /// Limits the verification of strangers' signatures to a quarter of the cores.
    verifier: FairSemaphore,
    sign_ups: Mutex<SignUpWindow>,
}

impl Phones {
    pub(super) fn new(sponsor: Option<Sponsor>) -> Self {
        Self { sponsor, verifier: FairSemaphore::per_four_cores(1), sign_ups: Mutex::default() }
    }
}

/// The sign-ups of one hour. It has at most as many entries as sign-ups are permitted.
#[derive(Default)]
struct SignUpWindow {
    hour: u64,
    total: u32,
    by_address: HashMap<ClientId, u32>,
}

impl SignUpWindow {
    /// Counts a sign-up, unless it exceeds a limit.
    fn admit(&mut self, address: ClientId, per_hour: u32, time_ms: u64) -> bool {
        if self.hour != time_ms / HOUR_MS {
            *self = Self { hour: time_ms / HOUR_MS, ..Self::default() };
        }
        let own = self.by_address.get(&address).copied().unwrap_or(0);
        let is_admitted = self.total < per_hour && own < per_hour.div_ceil(ADDRESS_SHARES);
        if is_admitted {
            self.total += 1;
            self.by_address.insert(address, own + 1);
        }
        is_admitted
    }
}

/// Verifies the session of a request, if it has one, and gives its principal the user.
pub(super) async fn authenticate(api: &Api, request: &mut Request) -> Result<(), ApiError> {
    let client = request.extensions().get::<Principal>().filter(|client| client.is_phone());
    let is_needed = !matches!(request.uri().path(), SIGN_IN_PATH | SIGN_UP_PATH);
    let Some(client) = client.filter(|_| is_needed).cloned() else { return Ok(()) };
    if api.is_witness() {
        return Err(cluster::witness_error(api));
    }
    let (user, key) = verify(api, &client).await?;
    let is_users = {
        let ledger = api.reader.ledger.read();
        ledger.users().get(&user).is_some_and(|row| row.access.keys().contains(&key))
    };
    if !is_users {
        // A node that lags may not know the key yet. A gateway then asks another one.
        let staleness = readiness::staleness(api, std::time::Duration::ZERO);
        return Err(staleness.map_or(Denial::Session.into(), readiness::stale_error));
    }
    request.extensions_mut().insert(client.signed_in_as(user));
    Ok(())
}

/// Returns the user that a session names, and the passkey that has signed it.
async fn verify(api: &Api, client: &Principal) -> Result<(UserId, PublicKey), ApiError> {
    let session: Session = client.session().ok_or(Denial::Session)?;
    let claim = (session.user, session.key().ok_or(Denial::Session)?);
    // The server remembers the tokens whose signatures this function has accepted.
    if client.passkey_user().is_none() {
        let chain = api.reader.chain();
        let check = move || session.verify(chain).then_some(()).ok_or(Denial::Session.into());
        run_as_query(&api.phones.verifier, check).await?;
    }
    Ok(claim)
}

/// Returns what a phone needs to sign in with a passkey. A server that was started with
/// `--passkeys` answers without a credential.
#[utoipa::path(get, path = "/v1/sign-in", tag = "accounts", operation_id = "get_sign_in",
    responses((status = 200, body = SignInView, description = "The genesis, the time, and whether strangers can sign up.")))]
pub(super) async fn sign_in(State(api): State<Arc<Api>>, caller: Caller) -> Json<SignInView> {
    Json(SignInView {
        genesis: kanjo_types::Genesis::clone(&api.reader.genesis),
        time_ms: now_ms(),
        offers_sign_up: api.phones.sponsor.is_some() && caller.0.is_phone(),
    })
}

/// Registers the passkey of a session as a new user with a wallet. The bearer token must be a
/// passkey session that names the id derived from its key. A repeat changes nothing.
#[utoipa::path(post, path = "/v1/sign-up", tag = "accounts", operation_id = "sign_up",
    responses((status = 200, body = SignUpView, description = "The user is registered."), (status = 404), (status = 422), (status = 504)))]
pub(super) async fn sign_up(State(api): State<Arc<Api>>, caller: Caller) -> ApiResult<SignUpView> {
    let sponsor = api.phones.sponsor.as_ref().ok_or_else(|| {
        let message = "This node registers no strangers; ask the operator to register your key.";
        ApiError::not_found("no_sign_up", message, "path")
    })?;
    let (user, key) = verify(&api, &caller.0).await?;
    let (chain, access) = (api.reader.chain(), Access::Single(key));
    if user != UserId::derive(chain, &access, 0) {
        return Err(Denial::Session.into());
    }
    let wallet = WalletId::derive(chain, user, 0);
    if api.reader.ledger.read().users().get(&user).is_some() {
        return Ok(Json(SignUpView { user, wallet }));
    }
    let (address, time_ms) = (ClientId::of_address(caller.0.address()), now_ms());
    if !api.phones.sign_ups.lock().admit(address, sponsor.sign_ups_per_hour, time_ms) {
        let message = "There have been too many sign-ups in this hour; try again later.";
        let error = ApiError::new(StatusCode::TOO_MANY_REQUESTS, "rate_limited", message);
        return Err(error.retry_after((HOUR_MS - time_ms % HOUR_MS).div_ceil(1_000)));
    }
    let account = vec![
        Operation::CreateUser { access, number: 0 },
        Operation::CreateWallet { owner: user, number: 0 },
    ];
    let client = caller.0.without_session().signed_in_as(user);
    match submit_as_sponsor(&api, &client, sponsor, account).await {
        Ok(()) => {
            for &(token, amount) in &sponsor.sample_money {
                let issue = vec![Operation::Issue { token, to: wallet, amount }];
                // The account is usable without it.
                let _ = submit_as_sponsor(&api, &client, sponsor, issue).await;
            }
        }
        Err(error) if error.body.code == ResultCode::UserExists.code() => {}
        Err(mut error) => {
            // The ledger's message refers to the transaction's author. Say that this is the
            // sponsor, or the client would think that it is meant.
            error.body.detail.insert_str(0, "This node's sponsor could not register you. ");
            return Err(error);
        }
    }
    Ok(Json(SignUpView { user, wallet }))
}

async fn submit_as_sponsor(
    api: &Api,
    client: &Principal,
    sponsor: &Sponsor,
    operations: Vec<Operation>,
) -> Result<(), ApiError> {
    let (chain, time_ms) = (api.reader.chain(), now_ms());
    let body = TransactionBody {
        version: BODY_VERSION,
        chain,
        author: UserId::derive(chain, &Access::Single(sponsor.key.public()), 0),
        valid_until_ms: time_ms + (api.reader.genesis.rules.replay_window_ms / 2).min(60_000),
        // With a fixed salt, two nodes that register one user at once could build the same
        // transaction, and both would see it succeed.
        salt: getrandom::u64().unwrap_or(time_ms),
        operations,
        idempotency_key: None,
    };
    submit::submit_own(api, client, &body.sign(&sponsor.key)).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sign_ups_are_limited_per_address_and_in_total_until_the_next_hour() {
        let mut window = SignUpWindow::default();
        let mut admitted = |host: u8, time_ms| {
            let address = ClientId::of_address([10, 0, 0, host].into());
            (0..5).filter(|_| window.admit(address.clone(), 20, time_ms)).count()
        };
        let counts: Vec<usize> = (0..12).map(|host| admitted(host, 1)).collect();
        assert_eq!(counts, [2, 2, 2, 2, 2, 2, 2, 2, 2, 2, 0, 0]);
        assert_eq!(admitted(0, HOUR_MS), 2);
    }
}
