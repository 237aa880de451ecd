//! Trusted reverse proxies, and the client address that they report.
//!
//! A proxy appends the address of its own peer to a header that the client may already have sent.
//! So the header is read from the right, and the first address that is not a trusted proxy's is the
//! client's.
//!
//! # Invariants
//! - Nothing that a client writes is believed: not what stands to the left of its address, nor the
//!   header that the proxies do not set.
//! - An entry that is not an address ends the search, at the proxy that wrote it.

use http::HeaderMap;
use ipnet::IpNet;
use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;

/// A setting of trusted proxies that cannot be applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ProxyError {
    /// The text is not an address or a network.
    #[error("write an address such as 10.0.0.7, or a network such as 10.0.0.0/24")]
    Range,
    /// The network contains all addresses.
    #[error("every client could then choose its own address; name only the proxies' network")]
    Everyone,
    /// The text is not the name of a supported header.
    #[error("choose x-forwarded-for or forwarded")]
    Header,
}

/// An address of a trusted proxy, or a network in CIDR notation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProxyRange(IpNet);

impl FromStr for ProxyRange {
    type Err = ProxyError;

    fn from_str(text: &str) -> Result<Self, ProxyError> {
        let single = |_| text.parse::<IpAddr>().map(|address| IpNet::from(address.to_canonical()));
        match text.parse::<IpNet>().or_else(single) {
            Ok(network) if network.prefix_len() == 0 => Err(ProxyError::Everyone),
            // Peers are compared in canonical form, so an IPv4-mapped network would match nobody.
            Ok(network) if network.addr() == network.addr().to_canonical() => Ok(Self(network)),
            _ => Err(ProxyError::Range),
        }
    }
}

/// The request header to which the proxies append their peer's address.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum AddressHeader {
    /// `X-Forwarded-For`.
    #[default]
    XForwardedFor,
    /// `Forwarded`, of RFC 7239.
    Forwarded,
}

impl AddressHeader {
    pub(crate) const ALL: [Self; 2] = [Self::XForwardedFor, Self::Forwarded];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::XForwardedFor => "x-forwarded-for",
            Self::Forwarded => "forwarded",
        }
    }

    /// Returns the address in one entry of the header.
    fn address_in(self, entry: &[u8]) -> Option<IpAddr> {
        if self == Self::XForwardedFor {
            return parse_node(entry);
        }
        let mut nodes = split_from_right(entry, b';').filter_map(|pair| {
            let (name, value) = pair.split_at_checked("for=".len())?;
            name.eq_ignore_ascii_case(b"for=").then_some(value)
        });
        let (Some(node), None) = (nodes.next(), nodes.next()) else { return None };
        parse_node(node.strip_prefix(b"\"").and_then(|it| it.strip_suffix(b"\"")).unwrap_or(node))
    }
}

impl FromStr for AddressHeader {
    type Err = ProxyError;

    fn from_str(text: &str) -> Result<Self, ProxyError> {
        let is_named = |header: &Self| header.name().eq_ignore_ascii_case(text);
        Self::ALL.into_iter().find(is_named).ok_or(ProxyError::Header)
    }
}

/// The reverse proxies whose word on a client's address is believed. By default there are none.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TrustedProxies {
    /// Their addresses.
    pub ranges: Vec<ProxyRange>,
    /// The header that they set.
    pub header: AddressHeader,
}

impl TrustedProxies {
    /// Returns whether `address` is that of a trusted proxy.
    #[must_use]
    pub fn contains(&self, address: IpAddr) -> bool {
        self.ranges.iter().any(|range| range.0.contains(&address.to_canonical()))
    }

    /// Returns the client's address, if `peer` is a trusted proxy that has passed the request on.
    #[must_use]
    pub fn client_address(&self, peer: IpAddr, headers: &HeaderMap) -> Option<IpAddr> {
        if !self.contains(peer) {
            return None;
        }
        let lines = headers.get_all(self.header.name()).into_iter().rev();
        let mut client = None;
        for entry in lines.flat_map(|line| split_from_right(line.as_bytes(), b',')) {
            match self.header.address_in(entry) {
                Some(address) if self.contains(address) => client = Some(address),
                address => return address.or(client).or(Some(peer)),
            }
        }
        client
    }
}

/// Splits `text` at each `separator` outside quotes, and yields the last part first. A parser that
/// starts on the left would let a client's unclosed quote swallow the proxy's entry.
fn split_from_right(text: &[u8], separator: u8) -> impl Iterator<Item = &[u8]> {
    let mut rest = Some(text);
    std::iter::from_fn(move || {
        let (text, mut is_quoted) = (rest.take()?, false);
        let mut before = text;
        while let [left @ .., byte] = before {
            if *byte == separator && !is_quoted {
                rest = Some(left);
                break;
            }
            let backslashes = || left.iter().rev().take_while(|it| **it == b'\\').count();
            is_quoted ^= *byte == b'"' && backslashes().is_multiple_of(2);
            before = left;
        }
        text.get(before.len()..).map(<[u8]>::trim_ascii)
    })
}

/// Parses an address that may have brackets and a port.
fn parse_node(node: &[u8]) -> Option<IpAddr> {
    let text = std::str::from_utf8(node).ok()?;
    let with_port = |_| text.parse::<SocketAddr>().map(|socket| socket.ip());
    let address = crate::origin::bare(text).parse::<IpAddr>().or_else(with_port);
    address.ok().map(|address| address.to_canonical())
}

#[cfg(test)]
mod tests {
    use super::*;
    use AddressHeader::{Forwarded, XForwardedFor};
    use http::HeaderValue;
    use proptest::prelude::*;

    fn client(header: AddressHeader, peer: &str, lines: &[&[u8]]) -> Option<String> {
        let mut headers = HeaderMap::new();
        headers.insert("x-forwarded-for", HeaderValue::from_static("6.6.6.6"));
        headers.insert("forwarded", HeaderValue::from_static("for=6.6.6.6"));
        headers.remove(header.name());
        for line in lines {
            headers.append(header.name(), HeaderValue::from_bytes(line).unwrap());
        }
        let ranges = ["10.0.0.0/24", "fd00::1"].map(|it| it.parse().unwrap()).to_vec();
        let proxies = TrustedProxies { ranges, header };
        proxies.client_address(peer.parse().unwrap(), &headers).map(|it| it.to_string())
    }

    #[test]
    fn the_client_is_the_first_address_from_the_right_that_is_not_a_proxy() {
        for (header, line, expected) in [
            (XForwardedFor, "6.6.6.6, 192.0.2.1,fd00::1, 10.0.0.2", "192.0.2.1"),
            (XForwardedFor, "192.0.2.1:4711", "192.0.2.1"),
            (XForwardedFor, "::ffff:192.0.2.1", "192.0.2.1"),
            (XForwardedFor, "10.0.0.3, 10.0.0.2", "10.0.0.3"),
            (XForwardedFor, "6.6.6.6, unknown, 10.0.0.2", "10.0.0.2"),
            (XForwardedFor, "6.6.6.6,", "10.0.0.1"),
            (Forwarded, r#"For="[2001:db8::1]:4711";proto=https, for=10.0.0.2"#, "2001:db8::1"),
            (Forwarded, r#"for="[2001:db8::1]""#, "2001:db8::1"),
            (Forwarded, r#"for=192.0.2.1;host="a\",for=6.6.6.6;\\""#, "192.0.2.1"),
            (Forwarded, "for=6.6.6.6, for=_hidden", "10.0.0.1"),
            (Forwarded, "for=6.6.6.6, proto=https", "10.0.0.1"),
            (Forwarded, "for=192.0.2.1;host=a;for=6.6.6.6", "10.0.0.1"),
        ] {
            let found = client(header, "::ffff:10.0.0.1", &[line.as_bytes()]);
            assert_eq!(found.map(|it| it.replace("::ffff:", "")).unwrap(), expected, "{line}");
            assert_eq!(client(header, "10.0.1.1", &[line.as_bytes()]), None, "an untrusted peer");
            assert_eq!(client(header, "10.0.0.1", &[]), None, "only the other header");
        }
    }

    #[test]
    fn a_range_must_be_valid_and_leave_someone_out() {
        for wrong in ["", "proxy.example", "10.0.0.0/33", "::ffff:10.0.0.0/120"] {
            assert_eq!(wrong.parse::<ProxyRange>(), Err(ProxyError::Range), "{wrong}");
        }
        assert_eq!("0.0.0.0/0".parse::<ProxyRange>(), Err(ProxyError::Everyone));
    }

    proptest! {
        #[test]
        fn nothing_that_a_client_sends_changes_its_address(
            sent in r#"(for=|6\.6\.6\.6|10\.0\.0\.9|[",;\\ é])*"#,
        ) {
            for (header, own) in [(XForwardedFor, "192.0.2.1"), (Forwarded, "for=\"192.0.2.1\"")] {
                let joined = format!("{sent}, {own}");
                for lines in [&[joined.as_bytes()][..], &[sent.as_bytes(), own.as_bytes()]] {
                    prop_assert_eq!(client(header, "10.0.0.1", lines).unwrap(), "192.0.2.1");
                }
            }
        }
    }
}
