//! Access control as clients see it: their own rights, the credentials, and a server's audit
//! log.

use crate::schema;
use kanjo_types::UserId;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The client of a request, as the server knows it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Identity {
    /// The name of its credential. An anonymous client has none.
    #[schema(examples("staff"))]
    pub name: Option<String>,
    /// All its scopes, including those that another one implies.
    #[schema(examples("submit"))]
    pub scopes: Vec<String>,
    /// The ledger users for whom it reads.
    #[schema(value_type = Vec<schema::UserId>)]
    pub users: Vec<UserId>,
    /// Whether the responding server is a gateway rather than a node.
    pub gateway: bool,
}

/// A credential, without its secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CredentialView {
    /// The name under which its client appears in logs and limits.
    #[schema(examples("shop"))]
    pub name: String,
    /// `key`, `url-token` or `certificate`.
    #[schema(examples("key"))]
    pub kind: String,
    /// `active`, `expired` or `revoked`.
    #[schema(examples("active"))]
    pub status: String,
    /// The granted scopes, without those that another one implies.
    #[schema(examples("submit"))]
    pub scopes: Vec<String>,
    /// The ledger users for whom it reads.
    #[schema(value_type = Vec<schema::UserId>)]
    pub users: Vec<UserId>,
    /// The names of the zones for which it reads.
    #[schema(examples("retail"))]
    pub zones: Vec<String>,
    /// Time of creation, in milliseconds since 1970-01-01 UTC.
    #[schema(examples(1_772_323_200_000_u64))]
    pub created_ms: u64,
    /// Time from which it is refused, if it expires.
    pub expires_ms: Option<u64>,
    /// Time at which it was revoked, if it was.
    pub revoked_ms: Option<u64>,
    /// The credential that created it through the API, and whose revocation revokes it too.
    pub created_by: Option<String>,
}

/// The result of revoking a credential.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CredentialRevocation {
    /// The revoked credential.
    pub credential: CredentialView,
    /// The credentials that it had created, directly or not, and that this request has revoked.
    #[schema(examples("till"))]
    pub also_revoked: Vec<String>,
    /// The members that could not be reached. They learn of it before they serve data again.
    #[schema(examples("node-3"))]
    pub unreachable: Vec<String>,
}

/// A page of the credentials, in order of their names.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CredentialPage {
    /// The credentials. A node's own keys are not listed.
    pub credentials: Vec<CredentialView>,
    /// Whether the server admits anonymous requests. The first credential ends that for good.
    pub admits_anonymous: bool,
    /// The cursor of the next page, or null after the last.
    pub next_cursor: Option<String>,
}

/// A request to create an API key. It can have only rights that its creator has.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateKeyRequest {
    /// A name that no credential has ever had.
    #[schema(pattern = "^[0-9A-Za-z][0-9A-Za-z_.@-]{0,63}$", examples("shop"))]
    pub name: String,
    /// The scopes, such as `submit` and `read-all`.
    #[schema(min_items = 1, examples("submit"))]
    pub scopes: Vec<String>,
    /// The ledger users for whom it reads. The scope `read-own` needs a user or a zone.
    #[serde(default)]
    #[schema(value_type = Vec<schema::UserId>, max_items = 256)]
    pub users: Vec<UserId>,
    /// The names of the zones whose packets, bindings and zone wallets it reads.
    #[serde(default)]
    #[schema(max_items = 16, examples("retail"))]
    pub zones: Vec<String>,
    /// Time from which it is refused, in milliseconds since 1970-01-01 UTC. Without one, it never
    /// expires.
    #[serde(default)]
    #[schema(maximum = 253402300799999_u64)]
    pub expires_ms: Option<u64>,
    /// Makes it a token for the URL `/v1/eth?token=…`, which the rest of the API refuses. It needs
    /// the scope `read-own` or `read-all`, and can also have `submit`.
    #[serde(default)]
    pub url_token: bool,
}

/// A new API key.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct CreatedKey {
    /// The secret. The server stores only its hash, and cannot show it again.
    #[schema(examples("kanjo_sk_…"))]
    pub key: String,
    /// The credential.
    pub credential: CredentialView,
}

impl std::fmt::Debug for CreatedKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CreatedKey").field("credential", &self.credential).finish_non_exhaustive()
    }
}

/// A page of a server's audit log, newest line first.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AuditPage {
    /// The lines as they are stored, so that the client can check the hash chain. Each is a JSON
    /// object whose member `previous` is the SHA-256 of the line before it.
    #[schema(examples(
        r#"{"number":0,"time_ms":1772323200000,"previous":"00…","event":"start"}"#
    ))]
    pub lines: Vec<String>,
    /// The cursor of the next page, or null after the oldest line.
    pub next_cursor: Option<String>,
}
