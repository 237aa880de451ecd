//! Checks of where a request comes from and where it goes: DNS rebinding, cross-site requests, and
//! secrets on unencrypted connections.

use crate::AuthError;
use http::uri::Authority;
use http::{HeaderMap, HeaderValue, Uri, header};
use std::net::IpAddr;

/// Removes the brackets around an IPv6 address.
pub(crate) fn bare(host: &str) -> &str {
    host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host)
}

pub(crate) fn address_of(host: &str) -> Option<IpAddr> {
    host.parse::<IpAddr>().ok().map(|address| address.to_canonical())
}

pub(crate) fn is_loopback(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost") || address_of(host).is_some_and(|it| it.is_loopback())
}

/// Returns whether a key may be sent to `url`: with TLS, or without leaving this machine.
#[must_use]
pub fn is_safe_for_secrets(url: &Uri) -> bool {
    url.scheme_str() == Some("https") || url.host().is_some_and(|host| is_loopback(bare(host)))
}

/// Returns whether a request has exactly one `Host` header, and names only hosts that `is_own`
/// accepts.
pub(crate) fn names_only(uri: &Uri, headers: &HeaderMap, is_own: impl Fn(&str) -> bool) -> bool {
    let mut hosts = headers.get_all(header::HOST).iter();
    let (Some(host), None) = (hosts.next(), hosts.next()) else { return false };
    let is_own = |it: &Authority| !it.as_str().contains('@') && is_own(bare(it.host()));
    Authority::try_from(host.as_bytes()).is_ok_and(|host| is_own(&host))
        && uri.authority().is_none_or(is_own)
}

/// The request headers by which a browser reveals the page that made a request.
pub(crate) const BROWSER_HEADERS: [&str; 2] = ["origin", "sec-fetch-site"];

/// Parses an origin in the form in which browsers send it. Any other form would never match.
///
/// # Errors
/// Returns [`AuthError::NotAnOrigin`].
pub fn parse(origin: &str) -> Result<HeaderValue, AuthError> {
    let is_canonical = |(scheme, default_port)| {
        let Some(rest) = origin.strip_prefix(scheme) else { return false };
        let Ok(authority) = rest.parse::<Authority>() else { return false };
        let (host, port) = (authority.host(), authority.port_u16());
        let suffix = port.filter(|it| *it != default_port).map(|it| format!(":{it}"));
        rustls::pki_types::ServerName::try_from(bare(host)).is_ok()
            && rest == host.to_ascii_lowercase() + &suffix.unwrap_or_default()
    };
    // A wallet in a browser sends the origin of its extension.
    let schemes =
        [("https://", 443), ("http://", 80), ("chrome-extension://", 0), ("moz-extension://", 0)];
    let is_valid = schemes.into_iter().any(is_canonical);
    let value = HeaderValue::from_str(origin).ok().filter(|_| is_valid);
    value.ok_or_else(|| AuthError::NotAnOrigin(origin.to_owned()))
}

/// Returns whether a browser made the request for a page of another origin that is not `allowed`.
pub(crate) fn is_cross_site(headers: &HeaderMap, allowed: &[HeaderValue]) -> bool {
    let mut origins = headers.get_all(header::ORIGIN).iter();
    if origins.next().is_some_and(|it| allowed.contains(it)) && origins.next().is_none() {
        return false;
    }
    let host = headers.get(header::HOST).map_or(&[][..], |host| host.as_bytes());
    let is_foreign = |origin: &HeaderValue| {
        let origin = origin.as_bytes();
        let authority = origin.strip_prefix(b"https://").or(origin.strip_prefix(b"http://"));
        !authority.is_some_and(|authority| authority.eq_ignore_ascii_case(host))
    };
    let [origin, site] = BROWSER_HEADERS.map(|name| headers.get_all(name));
    origin.iter().any(is_foreign) || site.iter().any(|it| it != "same-origin" && it != "none")
}

/// Returns whether a reverse proxy says that it passed the request on. Its client may be anywhere,
/// although the connection is local.
pub(crate) fn is_relayed(headers: &HeaderMap) -> bool {
    ["forwarded", "x-forwarded-for", "x-real-ip"].into_iter().any(|it| headers.contains_key(it))
}
