//! Counts of the events that a log summarises instead of listing them.

use kanjo_limits::ClientId;
use std::cmp::Reverse;
use std::collections::HashMap;

/// Number of clients that are told apart. The events of further ones count only towards the total.
const CLIENTS_MAX: usize = 4_096;

/// Numbers of events by client, in bounded memory.
#[derive(Debug, Default)]
pub(crate) struct Counts {
    pub total: u64,
    by_client: HashMap<ClientId, u64>,
}

impl Counts {
    pub(crate) fn add(&mut self, client: &ClientId) {
        self.total += 1;
        if self.by_client.len() < CLIENTS_MAX || self.by_client.contains_key(client) {
            *self.by_client.entry(client.clone()).or_default() += 1;
        }
    }

    /// Returns the `max` clients with most events, in descending order.
    pub(crate) fn largest(self, max: usize) -> Vec<(ClientId, u64)> {
        let mut all: Vec<_> = self.by_client.into_iter().collect();
        all.sort_by_key(|(client, count)| (Reverse(*count), client.clone()));
        all.truncate(max);
        all
    }
}
