//! Quotas on what is in use at one time, for each client and for all together.
//!
//! A quota on sizes has a reserve above its limits that only small requests can use. Large requests
//! therefore never lock out a single payment, even if both come from one client.

use crate::client::ClientId;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;

/// The reserve is this fraction of the limit.
const RESERVE_DIVISOR: usize = 4;
/// A request may use the reserve if that leaves room for this many more of its size.
const HEADROOM_REQUESTS: usize = 256;

/// The reason why a quota refuses a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum QuotaError {
    /// The client has used its share.
    #[error("the client's quota is used up")]
    Client,
    /// All clients together have reached the limit.
    #[error("the server's quota is used up")]
    Total,
    /// The request alone exceeds a limit, so retrying cannot help.
    #[error("the request is larger than the quota")]
    TooLarge,
}

/// A quota. Clones share it.
#[derive(Clone)]
pub struct Quota(Arc<Shared>);

struct Shared {
    total_max: usize,
    client_max: usize,
    has_reserve: bool,
    used: Mutex<(usize, HashMap<ClientId, usize>)>,
}

/// A part of a [`Quota`], which is returned when this is dropped.
pub struct Permit {
    quota: Quota,
    client: ClientId,
    amount: usize,
}

impl Quota {
    /// Creates a quota on a number of things, with exact limits.
    #[must_use]
    pub fn of_count(total_max: usize, client_max: usize) -> Self {
        Self(Arc::new(Shared { total_max, client_max, has_reserve: false, used: Mutex::default() }))
    }

    /// Creates a quota on the size of requests, with a reserve for small ones.
    #[must_use]
    pub fn of_size(total_max: usize, client_max: usize) -> Self {
        Self(Arc::new(Shared { total_max, client_max, has_reserve: true, used: Mutex::default() }))
    }

    /// Takes `amount` for `client`.
    ///
    /// # Errors
    /// Returns [`QuotaError`] if it does not fit; nothing is taken then.
    pub fn acquire(&self, client: &ClientId, amount: usize) -> Result<Permit, QuotaError> {
        let mut permit = Permit { quota: self.clone(), client: client.clone(), amount: 0 };
        permit.grow(amount).map(|()| permit)
    }

    /// Returns the amount that all clients use.
    #[must_use]
    pub fn used(&self) -> usize {
        self.0.used.lock().0
    }
}

impl Permit {
    /// Returns how much it has taken.
    #[must_use]
    pub fn amount(&self) -> usize {
        self.amount
    }

    /// Takes `more`, for a request whose size becomes known as it arrives.
    pub(crate) fn grow(&mut self, more: usize) -> Result<(), QuotaError> {
        if more == 0 {
            return Ok(());
        }
        let (quota, size) = (&self.quota.0, self.amount.saturating_add(more));
        let is_peer = self.client.is_peer();
        if size > quota.total_max || (size > quota.client_max && !is_peer) {
            return Err(QuotaError::TooLarge);
        }
        // A peer may use the whole reserve.
        let headroom = if is_peer { 0 } else { size.saturating_mul(HEADROOM_REQUESTS) };
        let fits = |used: usize, max: usize| {
            let reserve = if quota.has_reserve { max / RESERVE_DIVISOR } else { 0 };
            used + more <= max.saturating_add(reserve.saturating_sub(headroom))
        };
        let (total, by_client) = &mut *quota.used.lock();
        if !is_peer && !fits(by_client.get(&self.client).copied().unwrap_or(0), quota.client_max) {
            return Err(QuotaError::Client);
        }
        if !fits(*total, quota.total_max) {
            return Err(QuotaError::Total);
        }
        *total += more;
        *by_client.entry(self.client.clone()).or_default() += more;
        self.amount = size;
        Ok(())
    }

    /// Returns to the quota what exceeds `amount`, for a request that is smaller than was reserved.
    pub fn shrink_to(&mut self, amount: usize) {
        let freed = self.amount.saturating_sub(amount);
        self.amount -= freed;
        let (total, by_client) = &mut *self.quota.0.used.lock();
        *total -= freed;
        if let Some(own) = by_client.get_mut(&self.client) {
            *own -= freed;
            if *own == 0 {
                by_client.remove(&self.client);
            }
        }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.shrink_to(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::named;

    #[test]
    fn counts_are_limited_per_client_and_in_total() {
        let quota = Quota::of_count(3, 2);
        let held = ["a", "a", "a", "b", "c"].map(|name| quota.acquire(&named(name), 1));
        let errors = held.each_ref().map(|held| held.as_ref().err().copied());
        assert_eq!(errors, [None, None, Some(QuotaError::Client), None, Some(QuotaError::Total)]);
        drop(held);
        assert!(quota.used() == 0 && quota.0.used.lock().1.is_empty());
    }

    #[test]
    fn large_requests_leave_a_reserve_for_small_ones_and_for_peers() {
        let (quota, eve) = (Quota::of_size(200_000, 100_000), named("eve"));
        assert_eq!(quota.acquire(&eve, 100_001).err(), Some(QuotaError::TooLarge));
        let _held = [quota.acquire(&eve, 100_000), quota.acquire(&named("mallory"), 100_000)];
        assert_eq!(quota.acquire(&eve, 1_000).err(), Some(QuotaError::Client));
        assert_eq!(quota.acquire(&named("bank"), 1_000).err(), Some(QuotaError::Total));
        assert!(quota.acquire(&ClientId::Peer("sql".into()), 1_000).is_ok());
        let mut small = quota.acquire(&eve, 10).unwrap();
        assert_eq!(small.grow(1_000), Err(QuotaError::Client));
        assert_eq!(quota.used(), 200_010);
    }
}
