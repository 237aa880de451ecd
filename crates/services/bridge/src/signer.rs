//! Signers: each attests what its own nodes show to be final. A relayer says only which block and
//! which sequences it wants.

use crate::adapter::has_replaced;
use crate::{Adapter, BridgeError, Result, Selection};
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::{get, post};
use axum::{Json, Router};
use kanjo_auth::routes::{Right, Routes};
use kanjo_auth::{AccessConfig, AuthDir, ClientAuth, Gate, Scope, add_credential};
use kanjo_client::ServiceClient;
use kanjo_evm_abi::bridge::{Batch, Domain};
use kanjo_evm_abi::signature::EthereumKey;
use kanjo_http::ApiError;
use kanjo_http::extract::JsonBody;
use kanjo_http::server::HttpService;
use kanjo_limits::{Limiter, Limits, raise_descriptor_limit};
use kanjo_types::bridge::{BridgeDirection, SIGNATURE_BYTES};
use serde::{Deserialize, Serialize};
use std::net::TcpListener;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// The file in a signer's directory that holds the API key for relayers.
pub const RELAYER_KEY_FILE: &str = "relayer.key";

const ATTESTATIONS: &str = "/v1/attestations";
const ROUTES: Routes =
    &[("GET", "/health/live", Right::Open), ("POST", ATTESTATIONS, Right::Scope(Scope::Submit))];
/// How long a signer waits for its node to catch up with the relayer's.
const LAG: Duration = Duration::from_secs(1);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

/// A relayer's request for an attestation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AttestationRequest {
    /// The direction in which the batch travels.
    pub direction: BridgeDirection,
    /// Its contents.
    pub selection: Selection,
}

#[derive(Serialize, Deserialize)]
struct Attestation {
    #[serde(with = "hex::serde")]
    signature: [u8; SIGNATURE_BYTES],
}

/// A signer as a relayer sees it.
pub trait Attester: Send + Sync {
    /// Returns the signature of the batch.
    ///
    /// # Errors
    /// The signer is unreachable, or its nodes do not show the batch to be final.
    fn attest(&self, request: &AttestationRequest) -> Result<[u8; SIGNATURE_BYTES]>;
}

/// A signer in this process.
pub struct Signer {
    /// Its key.
    pub key: EthereumKey,
    /// The bridge.
    pub domain: Domain,
    /// Its view of the ledger.
    pub ledger: Arc<dyn Adapter>,
    /// Its view of the foreign chain.
    pub foreign: Arc<dyn Adapter>,
}

impl Attester for Signer {
    fn attest(&self, request: &AttestationRequest) -> Result<[u8; SIGNATURE_BYTES]> {
        let AttestationRequest { direction, selection } = request;
        selection.check()?;
        let mut batch = self.prove(*direction, selection);
        if matches!(batch, Err(BridgeError::NotFinal)) {
            std::thread::sleep(LAG);
            batch = self.prove(*direction, selection);
        }
        let digest = self.domain.digest(*direction, &batch?.encode());
        tracing::info!(direction = direction.name(), ?selection, %digest, "attested");
        Ok(self.key.sign(digest).as_bytes())
    }
}

impl Signer {
    /// Builds a batch of the ledger's current epoch. While the bridge is halted or in doubt, that
    /// is only an empty one, which reports the fork or the halt.
    fn prove(&self, direction: BridgeDirection, selection: &Selection) -> Result<Batch> {
        let state = self.ledger.state()?;
        if selection.epoch != state.epoch {
            return Err(BridgeError::NotFinal);
        }
        if selection.items() > 0 {
            if state.is_halted() {
                return Err(BridgeError::Halted);
            }
            if let Some(block) = state.attested
                && has_replaced(&*self.foreign, block)?
            {
                return Err(BridgeError::Fork(block.number));
            }
        }
        match direction {
            BridgeDirection::Outbound => self.ledger.prove(selection),
            BridgeDirection::Inbound => self.foreign.prove(selection),
        }
    }

    /// Serves relayers until the result is dropped. `dir` holds the credentials and logs, and gets
    /// a [`RELAYER_KEY_FILE`] at the first start.
    ///
    /// # Errors
    /// The directory is unusable, or other machines can reach the listener without TLS.
    pub fn serve(
        self,
        dir: &Path,
        access: &AccessConfig,
        listener: TcpListener,
    ) -> Result<HttpService> {
        if !AuthDir::create(dir)?.credentials().exists() {
            add_credential(dir, "relayer", &[Scope::Submit])?.write(&dir.join(RELAYER_KEY_FILE))?;
        }
        let gate = Arc::new(Gate::for_service(dir, listener.local_addr()?, access, ROUTES)?);
        let limiter = Limiter::new(Limits::default().within_descriptors(raise_descriptor_limit()));
        let router = Router::new().route("/health/live", get(async || "live\n"));
        let router = router.route(ATTESTATIONS, post(attest)).with_state(Arc::new(self));
        Ok(HttpService::start("kanjo-signer", listener, router, gate, limiter)?)
    }
}

async fn attest(
    State(signer): State<Arc<Signer>>,
    JsonBody(request): JsonBody<AttestationRequest>,
) -> std::result::Result<Json<Attestation>, ApiError> {
    let attested = tokio::task::spawn_blocking(move || signer.attest(&request)).await;
    let signature = attested.map_err(|_| ApiError::stopped())?.map_err(|error| {
        let is_invalid = matches!(error, BridgeError::InvalidSelection);
        let status =
            if is_invalid { StatusCode::BAD_REQUEST } else { StatusCode::SERVICE_UNAVAILABLE };
        ApiError::new(status, error.code(), error.to_string())
    })?;
    Ok(Json(Attestation { signature }))
}

/// A signer in another process.
pub struct RemoteSigner(ServiceClient);

impl RemoteSigner {
    /// Creates a client. Does not connect yet.
    ///
    /// # Errors
    /// The URL or the TLS settings are invalid.
    pub fn new(url: &str, auth: &ClientAuth) -> Result<Self> {
        let limits = kanjo_client::Limits { submit: REQUEST_TIMEOUT, ..Default::default() };
        Ok(Self(ServiceClient::new(url, limits, auth)?))
    }
}

impl Attester for RemoteSigner {
    fn attest(&self, request: &AttestationRequest) -> Result<[u8; SIGNATURE_BYTES]> {
        let json = serde_json::json!(request).to_string();
        let answer: Attestation =
            self.0.post(ATTESTATIONS, None, "application/json", json.as_bytes())?;
        Ok(answer.signature)
    }
}
