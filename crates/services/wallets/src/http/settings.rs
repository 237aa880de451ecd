//! What the routes need of the [shared settings](crate::shared): that they are current, and that a
//! change reaches the other processes.

use super::{Api, finish};
use crate::problem::{self, Result};
use crate::shared::INTERVAL;
use kanjo_auth::Principal;
use kanjo_http::ApiError;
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
        match self.sharing.is_current() {
            true => Ok(self.gate.check_still_active(client)?),
            false if health.lacks_key => Err(problem::signing_unavailable(cause)),
            false => Err(problem::ledger_unavailable(cause)),
        }
    }

    /// Makes a change to the directory. Returns its result, and whether the nodes have it. If not,
    /// a later round gives it to them.
    fn apply<T>(&self, change: impl FnOnce(&Self) -> Result<T>) -> Result<(T, bool)> {
        // The change is judged by what the other processes have done until now.
        self.sharing.synchronize();
        let changed = self.sharing.exclusively(|| change(self))?;
        Ok((changed, self.sharing.synchronize()))
    }

    /// Runs `work`, and gives the other processes the time to fetch what it has changed.
    async fn spread<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let api = self.clone();
        let changed = finish(tokio::task::spawn_blocking(move || work(&api))).await?;
        tokio::time::sleep(2 * INTERVAL).await;
        Ok(changed)
    }

    /// [Applies](Api::apply) a change of the credentials. Those merge, so it waits for nobody.
    pub(super) async fn change<T: Send + 'static>(
        self: &Arc<Self>,
        change: impl FnOnce(&Self) -> Result<T> + Send + 'static,
    ) -> Result<(T, bool)> {
        self.spread(|api| {
            let (changed, is_shared) = api.apply(change)?;
            Ok((changed, api.sharing.standby.synchronize() && is_shared))
        })
        .await
    }

    /// [Applies](Api::apply) a change while no other process makes one, so that none is lost.
    pub(super) async fn change_in_turn<T: Send + 'static>(
        self: &Arc<Self>,
        change: impl FnOnce(&Self) -> Result<T> + Send + 'static,
    ) -> Result<(T, bool)> {
        let detail = "Nothing was changed: other changes are under way, or the nodes take none. \
            Try again, or see /v1/status.";
        self.spread(move |api| {
            let changed = api.sharing.in_turn(|| api.apply(change));
            changed.ok_or_else(|| api.unshared(detail))?
        })
        .await
    }

    fn unshared(&self, detail: &str) -> ApiError {
        let cause = self.sharing.health().problem.unwrap_or_default();
        problem::unavailable("settings_not_shared", cause, detail)
    }

    /// Returns the result of a change, if the nodes have it.
    pub(super) fn require_shared<T>(&self, (changed, is_shared): (T, bool)) -> Result<T> {
        let detail = "The change holds at this process, and at the others once the nodes take it. \
            /v1/status says what is wrong.";
        is_shared.then_some(changed).ok_or_else(|| self.unshared(detail))
    }
}
