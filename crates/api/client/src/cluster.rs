//! Requests for cluster status, table roots, membership and credentials.

use crate::client::Client;
use crate::error::ClientError;
use crate::transport::{Accept, RequestBody, TransportError};
use kanjo_api::access::{
    CreateKeyRequest, CreatedKey, CredentialPage, CredentialRevocation, CredentialView, Identity,
};
use kanjo_api::cluster::{ClusterStatus, LeaveRequest, LeaveResponse, TablesResponse};
use kanjo_api::health::{ClockStatus, ConfirmClockRequest};
use kanjo_types::membership::Membership;
use serde::de::DeserializeOwned;

impl Client {
    /// Fetches the node's current view of the cluster.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn cluster(&self) -> Result<ClusterStatus, ClientError> {
        self.transport.get_json("/v1/cluster")
    }

    /// Fetches the name and the scopes of this client's credential.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn identity(&self) -> Result<Identity, ClientError> {
        self.transport.get_json("/v1/identity")
    }

    /// Fetches the roots of all tables at exactly `height`. If the node has not reached that
    /// height, it waits a few seconds for it.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn tables(&self, height: u64) -> Result<TablesResponse, ClientError> {
        self.transport.get_json(&format!("/v1/cluster/tables?height={height}"))
    }

    /// Fetches the membership of an epoch.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn membership(&self, epoch: u64) -> Result<Membership, ClientError> {
        self.transport.get_json(&format!("/v1/cluster/memberships/{epoch}"))
    }

    /// Fetches proofs of the memberships after epoch `after`, at most 256 per call. `T` is normally
    /// the membership proof type of `kanjo-proof`, which this crate does not depend on.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn membership_proofs<T: DeserializeOwned>(
        &self,
        after: u64,
    ) -> Result<Vec<T>, ClientError> {
        self.transport.get_json(&format!("/v1/proofs/memberships?after={after}"))
    }

    /// Confirms to the node that the time is `time_ms`, so that it adopts a jump of its wall clock.
    ///
    /// # Errors
    /// Any [`ClientError`]; `clock_mismatch` if the node's wall clock shows another time.
    pub fn confirm_clock(&self, time_ms: u64) -> Result<ClockStatus, ClientError> {
        self.transport.post_json("/v1/admin/clock", &ConfirmClockRequest { time_ms })
    }

    /// Fetches all credentials, in order of their names. It needs the scope `administer`.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn credentials(&self) -> Result<Vec<CredentialView>, ClientError> {
        let (mut all, mut query) = (Vec::new(), String::new());
        loop {
            let path = format!("/v1/admin/credentials?limit=1000{query}");
            let page: CredentialPage = self.transport.get_json(&path)?;
            all.extend(page.credentials);
            let Some(cursor) = page.next_cursor else { return Ok(all) };
            query = format!("&cursor={cursor}");
        }
    }

    /// Creates an API key for all nodes and gateways. It needs the scope `administer`.
    ///
    /// # Errors
    /// Any [`ClientError`]; `no_quorum` if the node cannot reach a majority of the voters.
    pub fn create_api_key(&self, request: &CreateKeyRequest) -> Result<CreatedKey, ClientError> {
        self.transport.post_json("/v1/admin/credentials", request)
    }

    /// Revokes a credential, and all that it has created, at all nodes and gateways. It needs the
    /// scope `administer`, and is safe to repeat.
    ///
    /// # Errors
    /// Any [`ClientError`]; `no_quorum` if the node cannot reach a majority of the voters.
    pub fn revoke_credential(&self, name: &str) -> Result<CredentialRevocation, ClientError> {
        // No name has other characters, and these need no escaping.
        let name =
            name.replace(|it: char| !it.is_ascii_alphanumeric() && !"-_.@".contains(it), "*");
        // The operation has no body. A server closes a connection on which it left one unread,
        // and the next request could take that connection from the pool before the close arrives.
        let content = RequestBody { media_type: "application/json", bytes: &[] };
        let path = format!("/v1/admin/credentials/{name}/revoke");
        let response = self.transport.post_once(&path, content, Accept::Json);
        self.transport.parse_json(&response.map_err(TransportError::into_error)?)
    }

    /// Makes the named node leave the quorum. It must be the node that this client talks to, and
    /// the client needs the scope `administer`. Leaving is idempotent, so the request is retried
    /// while the node restarts.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn leave(&self, node: &str) -> Result<LeaveResponse, ClientError> {
        let request = LeaveRequest { node: node.to_owned() };
        let bytes = serde_json::to_vec(&request)
            .map_err(|error| self.transport.bad_response(&format!("can't write JSON: {error}")))?;
        let mut attempt = 0;
        loop {
            std::thread::sleep(self.transport.limits.backoff_before(attempt));
            attempt += 1;
            let content = RequestBody { media_type: "application/json", bytes: &bytes };
            let response = self.transport.post_once("/v1/cluster/leave", content, Accept::Json);
            let is_restarting = |failure: &TransportError| match failure {
                TransportError::NotSent(_) => true,
                TransportError::Throttled(..) => false,
                TransportError::Unknown(error) | TransportError::Final(error) => {
                    error.code() == Some("starting")
                }
            };
            if response.as_ref().is_err_and(is_restarting) && attempt < self.transport.attempts() {
                continue;
            }
            return self.transport.parse_json(&response.map_err(TransportError::into_error)?);
        }
    }
}
