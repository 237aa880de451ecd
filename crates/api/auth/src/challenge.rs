//! Challenge-response: a client that holds the keys of several ledgers finds out which of them a
//! server knows, before it sends any.
//!
//! ```text
//!  client ── GET /health/live, kanjo-challenge: NONCE HINT HINT … ──▶ server
//!         ◀─ kanjo-challenge: MAC(hash of the key, NONCE, host, port) ──
//! ```
//! A hint is the first 8 bytes of a key's hash. Only the servers of its ledger have the rest.
//!
//! # Invariant
//! A response holds only for the host and port that the client has called, so a server at another
//! address gains nothing by passing the challenge on to the right one.

use crate::credentials::Fingerprint;
use crate::{ApiKey, AuthError, origin};
use http::uri::Authority;
use http::{HeaderValue, Uri};
use kanjo_types::Hash;
use std::net::SocketAddr;

/// The header of a challenge and of its response.
pub const HEADER: &str = "kanjo-challenge";
/// The path to which clients send a challenge.
pub const PATH: &str = "/health/live";
/// Maximum number of keys in one challenge.
pub const KEYS_MAX: usize = 64;

/// The start of a key's hash.
pub(crate) type Hint = [u8; 8];
type Nonce = [u8; 16];

fn mac(key: Hash, nonce: &Nonce, host: &str, port: u16) -> blake3::Hash {
    let place = format!("{HEADER} {} {port}", host.to_ascii_lowercase());
    blake3::Hasher::new_keyed(&key.0).update(nonce).update(place.as_bytes()).finalize()
}

fn decode<const N: usize>(digits: &str) -> Option<[u8; N]> {
    let mut bytes = [0; N];
    hex::decode_to_slice(digits, &mut bytes).ok().map(|()| bytes)
}

/// A client's question to one server.
#[derive(Debug)]
pub struct Challenge<'a> {
    keys: &'a [ApiKey],
    nonce: Nonce,
}

impl<'a> Challenge<'a> {
    /// Creates a challenge about the first [`KEYS_MAX`] of `keys`.
    ///
    /// # Errors
    /// Returns [`AuthError::Randomness`].
    pub fn new(keys: &'a [ApiKey]) -> Result<Self, AuthError> {
        let mut nonce = Nonce::default();
        getrandom::fill(&mut nonce).map_err(|_| AuthError::Randomness)?;
        Ok(Self { keys, nonce })
    }

    fn hashes(&self) -> impl Iterator<Item = (&'a ApiKey, Hash)> {
        self.keys.iter().take(KEYS_MAX).filter_map(|key| match key.fingerprint() {
            Fingerprint::KeySha256(hash) => Some((key, hash)),
            Fingerprint::CertificateSha256(_) | Fingerprint::UrlTokenSha256(_) => None,
        })
    }

    /// Returns the value of the request's [`HEADER`].
    #[must_use]
    pub fn header(&self) -> String {
        let hint = |(_, hash): (_, Hash)| hash.0.first_chunk().map(|it: &Hint| hex::encode(it));
        let words = [hex::encode(self.nonce)].into_iter().chain(self.hashes().filter_map(hint));
        Vec::from_iter(words).join(" ")
    }

    /// Returns the key that `response` proves the server at `url` to know.
    #[must_use]
    pub fn proven_key(&self, url: &Uri, response: &HeaderValue) -> Option<&'a ApiKey> {
        let (host, response) = (url.host()?, blake3::Hash::from_hex(response).ok()?);
        let port = url.port_u16().unwrap_or(if url.scheme_str()? == "https" { 443 } else { 80 });
        let mut hashes = self.hashes();
        hashes.find(|(_, hash)| mac(*hash, &self.nonce, host, port) == response).map(|it| it.0)
    }
}

/// Returns the response to a `challenge` that has arrived at `local`, for one of the server's own
/// hosts. `find` returns the hash of the key that a hint belongs to.
pub(crate) fn respond(
    challenge: &HeaderValue,
    host: &HeaderValue,
    local: SocketAddr,
    find: impl Fn(Hint) -> Option<Hash>,
) -> Option<HeaderValue> {
    let authority = Authority::try_from(host.as_bytes()).ok()?;
    let host = authority.host();
    // Every loopback address counts as the server's own, but another process can listen there.
    if origin::address_of(origin::bare(host)).is_some_and(|it| it != local.ip()) {
        return None;
    }
    let mut words = challenge.to_str().ok()?.split(' ');
    let nonce = decode(words.next()?)?;
    let key = words.take(KEYS_MAX).find_map(|hint| find(decode(hint)?))?;
    HeaderValue::from_str(&mac(key, &nonce, host, local.port()).to_hex()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_proves_one_key_for_one_address_and_one_challenge() {
        let keys = [(); 3].map(|()| ApiKey::generate().unwrap());
        let Fingerprint::KeySha256(known) = keys[1].fingerprint() else { panic!("an API key") };
        let answer = |challenge: &Challenge<'_>, host: &str| {
            let (header, host) = (challenge.header().parse().unwrap(), host.parse().unwrap());
            let find = |hint: Hint| known.0.starts_with(&hint).then_some(known);
            respond(&header, &host, "127.0.0.1:8480".parse().unwrap(), find)
        };
        let challenge = Challenge::new(&keys).unwrap();
        let proven = |host: &str, response: Option<HeaderValue>| {
            let url = format!("http://{host}").parse().unwrap();
            challenge.proven_key(&url, &response?).map(ApiKey::fingerprint)
        };
        for host in ["127.0.0.1:8480", "localhost:8480"] {
            assert_eq!(proven(host, answer(&challenge, host)), Some(keys[1].fingerprint()));
        }
        for other in ["127.0.0.1:8481", "127.0.0.2:8480"] {
            assert_eq!(proven(other, answer(&challenge, other)), None);
            assert_eq!(proven(other, answer(&challenge, "127.0.0.1:8480")), None);
        }
        let earlier = answer(&Challenge::new(&keys).unwrap(), "127.0.0.1:8480");
        assert_eq!(proven("127.0.0.1:8480", earlier), None);
        assert_eq!(answer(&Challenge::new(&keys[..1]).unwrap(), "127.0.0.1:8480"), None);
    }
}
