//! Confirmation of payee: the name that a sponsor has registered for the owner of a wallet.
//!
//! # Invariant
//! Whoever knows a wallet's id may read its payee name, and nothing else about its owner.

use super::extract::{JsonBody, Path};
use super::lookup::{blocking, wait_final};
use super::readiness::staleness;
use super::{Api, ApiResult};
use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use kanjo_api::journal::JournalEntry;
use kanjo_api::payee_name::{
    PAYEE_NAME, PayeeName, PayeeNameOpening, PayeeNameStatus, PublishedName, is_valid_payee_name,
};
use kanjo_api::schema;
use kanjo_http::ApiError;
use kanjo_node_data::query::payee_names::PayeeNames;
use kanjo_node_engine::cluster::ClusterState;
use kanjo_node_engine::cluster::payee_names::{exchange, synchronize};
use kanjo_runtime::backoff::Backoff;
use kanjo_types::WalletId;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{Arc, Weak};
use std::time::Duration;

/// A sweep pauses for each name that it has kept, and at most so long after each of its 256 groups.
const NAME_PAUSE: Duration = Duration::from_millis(5);
const GROUP_PAUSE_MAX: Duration = Duration::from_secs(10);
/// The pause between two sweeps. With the other pauses, it stays below an hour.
const SWEEP_PAUSE: Duration = Duration::from_secs(600);
/// The pause before a member tries again to copy the names of the others.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// A node can be a few blocks behind the one that answered the sponsor, and then does not know the
/// commitment yet. It gets this many attempts, with a pause between them.
const ATTEMPTS: u32 = 5;
const ATTEMPT_PAUSE: Duration = Duration::from_millis(200);

async fn with_names<T: Send + 'static>(
    api: &Api,
    work: impl FnOnce(&PayeeNames) -> io::Result<T> + Send + 'static,
) -> Result<T, ApiError> {
    let names = api.reader.payee_names.clone();
    let failed = |error| {
        tracing::error!(%error, "cannot use the payee names");
        let message = "This node cannot read or write its payee names; try another.";
        ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "payee_names_unavailable", message)
    };
    blocking(move || work(&names).map_err(failed)).await
}

/// Gives the booked entries of a statement the names of their counterparties, as far as this node
/// has them. It asks no peer, since a page can name thousands of wallets.
pub(super) async fn name_counterparties(
    api: &Arc<Api>,
    entries: &mut [JournalEntry],
) -> Result<(), ApiError> {
    let wallets: BTreeSet<_> =
        entries.iter().filter_map(JournalEntry::counterparty_wallet).collect();
    let shared = api.clone();
    let look_up = move |names: &PayeeNames| {
        let mut found = BTreeMap::new();
        for wallet in wallets {
            let user = {
                let ledger = shared.reader.ledger.read();
                let owner = ledger.wallets().get(&wallet).map(|row| row.owner);
                owner.filter(|it| ledger.attested_attribute(*it, PAYEE_NAME).is_some())
            };
            let Some(user) = user else { continue };
            found.extend(names.get(user)?.map(|opening| (wallet, opening.name)));
        }
        Ok(found)
    };
    let names = with_names(api, look_up).await?;
    if !names.is_empty() {
        let height = api.reader.ledger.read().executed_height();
        wait_final(api, height).await?;
    }
    for entry in entries {
        entry.counterparty_name =
            entry.counterparty_wallet().and_then(|it| names.get(&it)).cloned();
    }
    Ok(())
}

/// Returns the name that the sponsor of a wallet's owner attests. Show it to a payer before it
/// pays.
#[utoipa::path(get, path = "/v1/wallets/{id}/payee-name", tag = "accounts", operation_id = "get_payee_name",
    params(("id" = schema::WalletId, Path, description = "Any wallet.")),
    responses((status = 200, body = PayeeName, description = "The name, or that there is none.")))]
pub(super) async fn payee_name(
    State(api): State<Arc<Api>>,
    Path(wallet): Path<WalletId>,
) -> ApiResult<PayeeName> {
    let attested = {
        let ledger = api.reader.ledger.read();
        let owner = ledger.wallets().get(&wallet).map(|row| row.owner);
        owner
            .and_then(|it| ledger.attested_attribute(it, PAYEE_NAME))
            .map(|it| (it.user, it.custodian))
    };
    let (mut status, mut found) = (PayeeNameStatus::Unregistered, None);
    if let Some((user, _)) = attested {
        found = with_names(&api, move |names| names.get(user)).await?;
        if let (None, Some(cluster)) = (&found, &api.cluster) {
            let copies = exchange(cluster, user, None).await;
            found = with_names(&api, move |names| {
                for copy in copies.into_iter().filter_map(|(_, copy)| copy) {
                    names.put(&copy)?;
                }
                names.get(user)
            })
            .await?;
        }
        status =
            if found.is_some() { PayeeNameStatus::Attested } else { PayeeNameStatus::Unavailable };
    }
    let height = api.reader.ledger.read().executed_height();
    wait_final(&api, height).await?;
    let (name, sponsor) = (found.map(|it| it.name), attested.map(|(_, sponsor)| sponsor));
    Ok(Json(PayeeName { wallet, status, name, sponsor }))
}

/// Gives the nodes a user's payee name, after its sponsor has committed to it as the attribute
/// `payee_name`. Anyone who knows one of the user's wallets can then read it. Erasing the attribute
/// withdraws it. The request can be repeated.
#[utoipa::path(post, path = "/v1/payee-names", tag = "accounts", operation_id = "publish_payee_name",
    request_body = PayeeNameOpening,
    responses((status = 200, body = PublishedName, description = "It is stored."), (status = 422)))]
pub(super) async fn publish(
    State(api): State<Arc<Api>>,
    JsonBody(opening): JsonBody<PayeeNameOpening>,
) -> ApiResult<PublishedName> {
    if !is_valid_payee_name(&opening.name) {
        let message = "A name has 1 to 140 characters, no control or invisible ones, and no space at \
            either end.";
        return Err(ApiError::bad_request(message, "name"));
    }
    let mut published = None;
    for attempt in 1..=ATTEMPTS {
        let own = opening.clone();
        if with_names(&api, move |names| names.put(&own)).await? {
            let peers = match &api.cluster {
                Some(cluster) => exchange(cluster, opening.user, Some(opening.clone())).await,
                None => Vec::new(),
            };
            let (stored, missing): (Vec<_>, Vec<_>) =
                peers.into_iter().partition(|(_, copy)| copy.as_ref() == Some(&opening));
            let (copies, is_everywhere) =
                (stored.iter().fold(1, |sum, _| sum + 1), missing.is_empty());
            let missing = missing.into_iter().map(|(name, _)| name).collect();
            published = Some(PublishedName { copies, missing });
            // With a second copy, a member that is down is not worth further timeouts.
            if is_everywhere || (attempt > 1 && copies > 1) {
                break;
            }
        }
        tokio::time::sleep(ATTEMPT_PAUSE).await;
    }
    published.map(Json).ok_or_else(|| {
        let message = "The name and salt do not open an attribute payee_name that the user's sponsor \
            has set, or that sponsor is no operator and has no quota of users from one.";
        ApiError::new(StatusCode::UNPROCESSABLE_ENTITY, "name_not_attested", message).field("name")
    })
}

/// Copies the names of the other members whenever this one is up to date, until the server stops.
pub(super) async fn replicate(api: Weak<Api>) {
    // A pass reads all names, so one that keeps failing must not be repeated at once.
    let mut backoff = Backoff::new(RETRY_PAUSE, SWEEP_PAUSE);
    while let Some(api) = api.upgrade() {
        let Some(cluster) = api.cluster.as_ref().filter(|it| !it.is_witness) else { return };
        let is_ready = api.recovery().is_none() && staleness(&api, Duration::ZERO).is_none();
        let is_done = is_ready && synchronize(cluster, &api.reader.payee_names).await;
        drop(api);
        if is_done || !is_ready {
            backoff.reset();
        }
        tokio::time::sleep(if is_done { SWEEP_PAUSE } else { backoff.next_delay() }).await;
    }
}

/// Deletes erased names, from the start of the server until it stops.
pub(super) async fn sweep(names: Arc<PayeeNames>, cluster: Weak<ClusterState>) {
    // A node that restarts often must not always begin with the same groups.
    let first = kanjo_auth::now_ms().to_le_bytes()[0];
    loop {
        for group in (0..=u8::MAX).map(|it| it.wrapping_add(first)) {
            // A state that may be out of date can lack the commitment of a name.
            if cluster.upgrade().is_some_and(|it| it.recovery.view(&it.membership()).is_some()) {
                break;
            }
            let names = names.clone();
            match tokio::task::spawn_blocking(move || names.sweep(group)).await {
                Ok(Ok(0)) | Err(_) => {}
                Ok(Ok(kept)) => {
                    let pause = NAME_PAUSE * u32::try_from(kept).unwrap_or(u32::MAX);
                    tokio::time::sleep(pause.min(GROUP_PAUSE_MAX)).await;
                }
                Ok(Err(error)) => tracing::error!(%error, "cannot delete erased payee names"),
            }
        }
        tokio::time::sleep(SWEEP_PAUSE).await;
    }
}
