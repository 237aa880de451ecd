//! Fuzz target for what the API's access control parses.

use kanjo_auth::{ApiKey, Credential, Credentials, Fingerprint, Principal, Scope, Scopes};
use kanjo_types::Hash;
use std::net::Ipv4Addr;

/// Fuzzes an API key, a credentials file and the header with which a proxy names its client. What
/// is accepted must survive a round trip, and the header must not add a right.
pub fn api_access(data: &[u8]) {
    if let Some(key) = str::from_utf8(data).ok().and_then(|text| text.parse::<ApiKey>().ok()) {
        let again = key.expose().parse::<ApiKey>();
        assert!(again.is_ok_and(|it| it.fingerprint() == key.fingerprint()), "the key changed");
    }
    if let Ok(file) = Credentials::parse(data) {
        let again = Credentials::parse(&serde_json::to_vec(&file).unwrap_or_default());
        assert!(again.is_ok_and(|again| again.all() == file.all()), "the credentials changed");
    }
    let scopes = Scopes::of(&[Scope::Proxy, Scope::ReadOwn]);
    let credential = Credential::new("proxy", Fingerprint::KeySha256(Hash::ZERO), scopes);
    let proxy = Principal::of(&credential, Ipv4Addr::LOCALHOST.into());
    if let Some(client) = proxy.client_in(data) {
        let is_added = |scope: &Scope| *scope != Scope::ReadOwn && client.has(*scope);
        assert!(!Scope::ALL.iter().any(is_added), "the header added a right");
        let again = proxy.client_in(client.on_behalf_of().as_bytes());
        assert!(again == Some(client), "the client changed when it was passed on");
    }
}
