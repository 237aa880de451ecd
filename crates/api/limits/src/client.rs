//! Client identity: the unit to which limits and fair shares apply.

use std::fmt;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;

/// The party that a request or a connection is charged to.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum ClientId {
    /// An anonymous client; see [`ClientId::of_address`].
    Address(IpAddr),
    /// The name of a credential or of an SQL role.
    Named(Arc<str>),
    /// A member, a gateway or the node's SQL server, acting for itself. Limits per client do not
    /// apply to it, and it loses a connection only if no other client has one.
    Peer(Arc<str>),
    /// The id of a ledger user whose passkey session has been verified.
    User(Arc<str>),
    /// A trusted reverse proxy, as the holder of the connections that its clients share. The limit
    /// on one client's connections does not apply to it.
    Proxy(IpAddr),
}

/// A value for each class of client. Addresses are free and users are cheap, so a budget that they
/// shared with credentials, or with each other, would be a stranger's to use up.
#[derive(Debug, Clone, Copy, Default)]
pub struct PerClass<T> {
    /// The value for credentials and peers.
    pub credentials: T,
    /// The value for passkey users.
    pub users: T,
    /// The value for clients of which only the address is known.
    pub strangers: T,
}

impl<T> PerClass<T> {
    /// Returns the value for the class of `client`.
    pub fn of(&mut self, client: &ClientId) -> &mut T {
        match client {
            ClientId::Named(_) | ClientId::Peer(_) => &mut self.credentials,
            ClientId::User(_) => &mut self.users,
            ClientId::Address(_) | ClientId::Proxy(_) => &mut self.strangers,
        }
    }

    /// Returns the values in the order of the fields.
    pub fn each(&mut self) -> [&mut T; 3] {
        [&mut self.credentials, &mut self.users, &mut self.strangers]
    }
}

impl ClientId {
    /// Returns the anonymous client at `address`. IPv6 addresses are grouped by /64 prefix, because
    /// one party usually controls a whole prefix.
    #[must_use]
    pub fn of_address(address: IpAddr) -> Self {
        Self::Address(match address.to_canonical() {
            IpAddr::V6(v6) => IpAddr::V6(Ipv6Addr::from_bits(v6.to_bits() >> 64 << 64)),
            v4 => v4,
        })
    }

    pub(crate) fn is_peer(&self) -> bool {
        matches!(self, Self::Peer(_))
    }
}

impl fmt::Display for ClientId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Address(IpAddr::V6(prefix)) => write!(f, "{prefix}/64"),
            Self::Address(address) | Self::Proxy(address) => address.fmt(f),
            Self::Named(name) | Self::Peer(name) | Self::User(name) => name.escape_debug().fmt(f),
        }
    }
}

#[cfg(test)]
pub(crate) fn named(name: &str) -> ClientId {
    ClientId::Named(name.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_grouped_by_who_controls_them() {
        let of = |text: &str| ClientId::of_address(text.parse().unwrap());
        assert_eq!(of("192.0.2.1"), of("::ffff:192.0.2.1"));
        assert_ne!(of("192.0.2.1"), of("192.0.2.2"));
        assert_eq!(of("2001:db8::1"), of("2001:db8::2:0:0:1"));
        assert_ne!(of("2001:db8::1"), of("2001:db8:0:1::1"));
        assert_eq!(of("2001:db8::1").to_string(), "2001:db8::/64");
    }
}
