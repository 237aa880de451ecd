//! SQL with client-side signing: the SQL server plans a transaction, and the client reviews and
//! signs it.

use crate::ErrorBody;
use crate::schema;
use kanjo_types::hash::{Tag, digest};
use kanjo_types::signature::{SecretKey, verify};
use kanjo_types::{Access, ChainId, Hash, PublicKey, Record};
use kanjo_types::{TransactionBody, TransactionId, UserId};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Maximum size of a message between a node and its SQL process, in bytes.
pub const PLAN_MESSAGE_BYTES_MAX: u64 = 16 << 20;

/// The SQL process's response to a node. The node opens a loopback connection, writes a
/// [`RelayedPlanRequest`] as JSON and closes its half; the SQL process responds likewise. The code
/// of an error is its SQLSTATE.
pub type PlanResponse = Result<SqlPlan, ErrorBody>;

/// Maximum time for which a [`PlanAuthorization`] may be valid, in milliseconds.
pub const AUTHORIZATION_MS_MAX: u64 = 300_000;

const TAG_PLAN: Tag = Tag(b"kanjo/sql-plan/1");

/// A node's request to its SQL process. The node has established who the client is.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RelayedPlanRequest {
    /// The secret that the SQL process told its supervisor. Any local process can connect.
    pub secret: String,
    /// The user with whose privileges the statements read.
    pub user: UserId,
    /// Whether the statements may read the ledger's built-in tables.
    pub reads_ledger: bool,
    /// The statements.
    pub sql: String,
}

/// Signatures by which a client proves that it is the user of a [`SqlPlanRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PlanAuthorization {
    /// Last time at which it is accepted, in milliseconds since 1970-01-01 UTC; at most five
    /// minutes ahead.
    pub valid_until_ms: u64,
    /// Signatures of the request's digest, by as many of the user's keys as its threshold.
    pub signatures: Vec<PlanSignature>,
}

/// One key's signature of a request to plan.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PlanSignature {
    /// The public key.
    #[schema(value_type = schema::PublicKey)]
    pub key: PublicKey,
    /// The signature, as 128 hexadecimal digits.
    #[schema(value_type = String, pattern = "^[0-9a-fA-F]{128}$")]
    #[serde(with = "hex::serde")]
    pub signature: [u8; 64],
}

/// A request to plan SQL statements. They read with the user's privileges, so the client must be
/// that user: by a credential that lists it, or by `authorization`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SqlPlanRequest {
    /// The user who will sign the transaction.
    #[schema(value_type = schema::UserId)]
    pub user: UserId,
    /// Write statements, separated by semicolons. Together they form one transaction.
    pub sql: String,
    /// The user's signatures, for a client whose credential does not list the user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub authorization: Option<PlanAuthorization>,
}

impl SqlPlanRequest {
    fn digest(&self, chain: ChainId, valid_until_ms: u64) -> Hash {
        let until = valid_until_ms.to_le_bytes();
        digest(TAG_PLAN, &[&chain.0.0, &self.user.0, &until, self.sql.as_bytes()])
    }

    /// Adds an authorization by `keys` that is valid on the ledger `chain` until `valid_until_ms`.
    #[must_use]
    pub fn signed(self, chain: ChainId, valid_until_ms: u64, keys: &[&SecretKey]) -> Self {
        let digest = self.digest(chain, valid_until_ms);
        let sign =
            |key: &&SecretKey| PlanSignature { key: key.public(), signature: key.sign(&digest) };
        let signatures = keys.iter().map(sign).collect();
        Self { authorization: Some(PlanAuthorization { valid_until_ms, signatures }), ..self }
    }

    /// Returns whether the request has an authorization that is valid at `now_ms` for a user with
    /// the keys `access`. Verifies at most one signature for each of those keys.
    #[must_use]
    pub fn is_signed_by(&self, access: &Access, chain: ChainId, now_ms: u64) -> bool {
        let Some(PlanAuthorization { valid_until_ms, signatures }) = &self.authorization else {
            return false;
        };
        if valid_until_ms.checked_sub(now_ms).is_none_or(|left| left > AUTHORIZATION_MS_MAX) {
            return false;
        }
        let digest = self.digest(chain, *valid_until_ms);
        let has_signed = |key: &&PublicKey| {
            let signed = signatures.iter().find(|signed| signed.key == **key);
            signed.is_some_and(|signed| verify(key, &digest, &signed.signature))
        };
        access.keys().iter().filter(has_signed).count() >= usize::from(access.threshold())
    }
}

/// An unsigned transaction. It has no effect until it is signed and submitted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SqlPlan {
    /// The digest to sign. Do not trust this value: recompute it from the body.
    #[schema(value_type = schema::TransactionId)]
    pub id: TransactionId,
    /// The transaction body.
    #[schema(value_type = schema::TransactionBody)]
    pub body: TransactionBody,
    /// The current versions of the tables and rows that the transaction changes. The body refers to
    /// them by hash, so the signature covers their content.
    #[schema(value_type = Vec<schema::Record>)]
    pub records: Vec<Record>,
    /// A description of each operation, generated by the SQL server. A client that does not trust
    /// the server should generate it from the body.
    pub text: Vec<String>,
    /// The command tag of each statement once the transaction is final, such as `INSERT 0 1`.
    pub results: Vec<String>,
}
