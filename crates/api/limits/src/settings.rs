//! The configurable limits of an HTTP server, and the file descriptors that they need.

use crate::memory::Memory;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Largest value of any setting.
const VALUE_MAX: usize = 100_000_000;
/// File descriptors kept for storage, peers and the sentinel; at most half of those available.
const DESCRIPTORS_RESERVED: usize = 1_024;
/// A connection needs a second descriptor while its request is forwarded.
const DESCRIPTORS_PER_CONNECTION: usize = 2;
/// The soft limit to ask for if the hard limit is higher or unlimited.
const DESCRIPTORS_WANTED: u64 = 1 << 20;

/// A setting that cannot be applied.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SettingError {
    /// The name is not that of a limit.
    #[error("there is no limit named '{0}'; choose from {all}", all = Limits::names().join(", "))]
    Unknown(String),
    /// The text is not a name and a number in range.
    #[error("write NAME=VALUE with a value from 1 to 100000000, such as client-rate=500")]
    Value,
}

/// The limits of a node's or a gateway's HTTP API.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Open connections, not counting streams.
    pub connections: usize,
    /// Open connections of one client.
    pub client_connections: usize,
    /// Open event streams.
    pub streams: usize,
    /// Open event streams of one client.
    pub client_streams: usize,
    /// Concurrent requests of one client, over all connections and gateways.
    pub client_requests: usize,
    /// Requests per second of one client, counted separately for submissions and queries.
    pub client_rate: usize,
    /// Transactions between admission and finality.
    pub transactions: usize,
    /// Transactions of one client between admission and finality.
    pub client_transactions: usize,
    /// Memory for the bodies of submissions, in MiB.
    pub body_mib: usize,
    /// Memory for the bodies of one client's submissions, in MiB.
    pub client_body_mib: usize,
    /// Memory for the decoded form of submissions, in MiB. `transactions` covers small ones.
    pub decoded_mib: usize,
    /// Memory for the decoded form of one client's submissions, in MiB.
    pub client_decoded_mib: usize,
    /// Memory for large responses that their clients have not read yet, in MiB.
    pub response_mib: usize,
    /// Concurrent SQL planning requests of one client.
    pub client_plans: usize,
    /// SQL planning requests per second of one client.
    pub client_plan_rate: usize,
    /// Seconds after which a connection that accepts no data is closed.
    pub write_timeout_s: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            connections: 4_096,
            client_connections: 1_024,
            streams: 2_048,
            client_streams: 256,
            client_requests: 2_048,
            client_rate: 50_000,
            transactions: 262_144,
            client_transactions: 131_072,
            body_mib: 512,
            client_body_mib: 256,
            decoded_mib: 512,
            client_decoded_mib: 256,
            response_mib: 256,
            client_plans: 4,
            client_plan_rate: 100,
            write_timeout_s: 30,
        }
    }
}

impl Limits {
    fn settings(&mut self) -> [(&'static str, &mut usize); 16] {
        [
            ("connections", &mut self.connections),
            ("client-connections", &mut self.client_connections),
            ("streams", &mut self.streams),
            ("client-streams", &mut self.client_streams),
            ("client-requests", &mut self.client_requests),
            ("client-rate", &mut self.client_rate),
            ("transactions", &mut self.transactions),
            ("client-transactions", &mut self.client_transactions),
            ("body-mib", &mut self.body_mib),
            ("client-body-mib", &mut self.client_body_mib),
            ("decoded-mib", &mut self.decoded_mib),
            ("client-decoded-mib", &mut self.client_decoded_mib),
            ("response-mib", &mut self.response_mib),
            ("client-plans", &mut self.client_plans),
            ("client-plan-rate", &mut self.client_plan_rate),
            ("write-timeout-s", &mut self.write_timeout_s),
        ]
    }

    /// Returns the default limits for a process with this much memory. However little that is,
    /// they admit the largest request.
    #[must_use]
    pub fn within_memory(memory: Memory) -> Self {
        let mut limits = Self::default();
        for (limit, least) in [
            (&mut limits.connections, 1_024),
            (&mut limits.client_connections, 512),
            (&mut limits.streams, 1_024),
            (&mut limits.transactions, 98_304),
            (&mut limits.client_transactions, 65_536),
            (&mut limits.body_mib, 64),
            (&mut limits.client_body_mib, 32),
            (&mut limits.decoded_mib, 64),
            (&mut limits.client_decoded_mib, 48),
            (&mut limits.response_mib, 32),
        ] {
            *limit = memory.scale(*limit).max(least);
        }
        limits
    }

    /// Returns the names of all settings.
    #[must_use]
    pub fn names() -> [&'static str; 16] {
        Self::default().settings().map(|(name, _)| name)
    }

    /// Applies a setting of the form `NAME=VALUE`.
    ///
    /// # Errors
    /// Returns [`SettingError`] for an unknown name or a value out of range.
    pub fn set(&mut self, setting: &str) -> Result<(), SettingError> {
        let (name, value) = setting.split_once('=').ok_or(SettingError::Value)?;
        let found = self.settings().into_iter().find(|(known, _)| *known == name);
        let (_, field) = found.ok_or_else(|| SettingError::Unknown(name.to_owned()))?;
        let value = value.parse().ok().filter(|value| (1..=VALUE_MAX).contains(value));
        *field = value.ok_or(SettingError::Value)?;
        Ok(())
    }

    /// Lowers the limits on connections and streams in proportion, with a warning, if they would
    /// use up the `descriptors` that the process may open.
    #[must_use]
    pub fn within_descriptors(mut self, descriptors: usize) -> Self {
        let usable = descriptors - DESCRIPTORS_RESERVED.min(descriptors / 2);
        let needed = (self.connections + self.streams) * DESCRIPTORS_PER_CONNECTION;
        if needed <= usable {
            return self;
        }
        let (all, own) = (&mut self.connections, &mut self.client_connections);
        for limit in [all, own, &mut self.streams, &mut self.client_streams] {
            *limit = (*limit * usable / needed).max(1);
        }
        tracing::warn!(
            descriptors,
            connections = self.connections,
            streams = self.streams,
            "too few file descriptors, so fewer connections are allowed; raise 'ulimit -n' to {}",
            needed + DESCRIPTORS_RESERVED
        );
        self
    }
}

/// Raises this process's soft limit on open files as far as allowed, and returns the limit.
pub fn raise_descriptor_limit() -> usize {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let mut current = current.unwrap_or(u64::MAX);
    let mut wanted = maximum.unwrap_or(u64::MAX).min(DESCRIPTORS_WANTED);
    // Some kernels accept less than the hard limit that they report.
    while wanted > current {
        match setrlimit(Resource::Nofile, Rlimit { current: Some(wanted), maximum }) {
            Ok(()) => current = wanted,
            Err(_) => wanted /= 2,
        }
    }
    usize::try_from(current).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_checked() {
        let mut limits = Limits::default();
        assert_eq!(limits.set("client-rate=7"), Ok(()));
        for bad in ["client-rate", "client-rate=0", "client-rate=-1", "streams=100000001"] {
            assert_eq!(limits.set(bad), Err(SettingError::Value), "{bad}");
        }
        assert!(limits.set("rate=1").unwrap_err().to_string().contains("client-rate"));
        assert_eq!(limits, Limits { client_rate: 7, ..Limits::default() });
    }

    #[test]
    fn the_pools_take_at_most_a_third_of_the_memory() {
        assert_eq!(Limits::within_memory(Memory { mib: usize::MAX }), Limits::default());
        for mib in [512, 700, 1_024, 4_096] {
            let limits = Limits::within_memory(Memory { mib });
            assert!(limits.body_mib + limits.decoded_mib + limits.response_mib <= mib / 3, "{mib}");
        }
    }

    #[test]
    fn connections_leave_descriptors_for_storage() {
        assert_eq!(Limits::default().within_descriptors(65_536), Limits::default());
        let few = Limits::default().within_descriptors(1_024);
        assert_eq!((few.connections, few.client_connections, few.streams), (170, 42, 85));
    }
}
