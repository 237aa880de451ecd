//! A client for the services beside a ledger, such as a bank link. They share the node's
//! credentials, TLS and problem responses, but have their own paths.

use crate::error::ClientError;
use crate::transport::{Limits, RequestBody, Server, Transport, TransportError};
use kanjo_auth::ClientAuth;
use serde::de::DeserializeOwned;

/// A blocking HTTP client for one service. It is thread-safe and cheap to clone.
#[derive(Debug, Clone)]
pub struct ServiceClient(Transport);

impl ServiceClient {
    /// Creates a client. Does not connect yet.
    ///
    /// # Errors
    /// As [`Client::with_auth`](crate::Client::with_auth).
    pub fn new(url: &str, limits: Limits, auth: &ClientAuth) -> Result<Self, ClientError> {
        Transport::new(Server::Service, url, limits, auth).map(Self)
    }

    /// Fetches the body at `path`.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn get(&self, path: &str) -> Result<Vec<u8>, ClientError> {
        self.0.get(path)
    }

    /// Fetches the JSON document at `path`.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn get_json<T: DeserializeOwned>(&self, path: &str) -> Result<T, ClientError> {
        self.0.get_json(path)
    }

    /// Sends a body with its media type once, and returns the JSON response.
    ///
    /// # Errors
    /// Any [`ClientError`]. Unless it is a refusal, the service may have acted on the request.
    pub fn post<T: DeserializeOwned>(
        &self,
        path: &str,
        idempotency_key: Option<&str>,
        media_type: &'static str,
        bytes: &[u8],
    ) -> Result<T, ClientError> {
        let sent = self.0.post_with_key(path, idempotency_key, RequestBody { media_type, bytes });
        self.0.parse_json(&sent.map_err(TransportError::into_error)?)
    }
}
