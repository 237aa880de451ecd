//! What the routes need of the [shared settings](crate::shared): that they are current, and that a
//! change reaches the other processes.

use super::{Api, finish};
use crate::problem::{self, Result};
use crate::shared::INTERVAL;
use kanjo_auth::Principal;
use std::sync::Arc;

/// The routes that tell an operator why the ledger cannot be used. They show nothing of it.
const DIAGNOSTIC: [&str; 3] = ["/metrics", "/v1/status", "/v1/webhooks"];

impl Api {
    /// Fails unless this process would know if the key of `client` had been revoked elsewhere.
    pub(super) async fn require_current(
        &self,
        client: &Principal,
        read: Option<&str>,
    ) -> Result<()> {
        if client.name().is_none() || read.is_some_and(|route| DIAGNOSTIC.contains(&route)) {
            return Ok(());
        }
        let health = self.sharing.next_round().await;
        let cause = health.problem.as_deref().unwrap_or("no node has answered");
        match health.is_current() {
            true => Ok(self.gate.check_still_active(client)?),
            false if health.lacks_key => Err(problem::signing_unavailable(cause)),
            false => Err(problem::ledger_unavailable(cause)),
        }
    }

    /// Makes a change to the directory, and gives the other processes the time to fetch it. Returns
    /// its result, and whether the nodes have it. If not, a later round gives it to them.
    pub(super) async fn change<T: Send + 'static>(
        self: &Arc<Self>,
        change: impl FnOnce(&Self) -> Result<T> + Send + 'static,
    ) -> Result<(T, bool)> {
        let api = self.clone();
        let changed = finish(tokio::task::spawn_blocking(move || {
            // The change is judged by what the other processes have done until now.
            api.sharing.synchronize();
            let changed = api.sharing.exclusively(|| change(&api));
            changed.map(|it| (it, api.sharing.synchronize()))
        }));
        let changed = changed.await?;
        tokio::time::sleep(2 * INTERVAL).await;
        Ok(changed)
    }

    /// Works like [`Api::change`], and fails unless the nodes have the change.
    pub(super) async fn change_everywhere<T: Send + 'static>(
        self: &Arc<Self>,
        change: impl FnOnce(&Self) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let (changed, is_shared) = self.change(change).await?;
        let detail = "The change holds at this process, and at the others once the nodes take it. \
            /v1/status says what is wrong.";
        let cause = || self.sharing.health().problem.unwrap_or_default();
        let unshared = || problem::unavailable("settings_not_shared", cause(), detail);
        is_shared.then_some(changed).ok_or_else(unshared)
    }
}
