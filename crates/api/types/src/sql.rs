//! SQL over HTTP: read-only queries, and client-side signing, for which the SQL server plans a
//! transaction that the client reviews and signs.

use crate::schema;
use kanjo_types::hash::{Tag, digest};
use kanjo_types::signature::{SecretKey, verify};
use kanjo_types::{Access, ChainId, Hash, PublicKey, Record};
use kanjo_types::{TransactionBody, TransactionId, UserId};
use serde::{Deserialize, Serialize};
use std::num::NonZeroU64;
use utoipa::ToSchema;

/// Maximum size of a message between a node and its SQL process, in bytes.
pub const PLAN_MESSAGE_BYTES_MAX: u64 = 16 << 20;

/// Maximum duration of a query, in milliseconds.
pub const QUERY_TIME_MS_MAX: u64 = 10_000;
/// The number of rows after which the result of a query without a `limit` is cut short.
pub const QUERY_ROWS_DEFAULT: u64 = 1_000;
/// Maximum number of rows in the result of a query.
pub const QUERY_ROWS_MAX: u64 = 10_000;
/// Maximum size of the values in the result of a query, in bytes.
pub const QUERY_RESULT_BYTES_MAX: usize = 2 << 20;

// JSON takes six bytes for a control character.
const _: () = assert!(7 * QUERY_RESULT_BYTES_MAX as u64 <= PLAN_MESSAGE_BYTES_MAX);

/// Maximum time for which a [`PlanAuthorization`] may be valid, in milliseconds.
pub const AUTHORIZATION_MS_MAX: u64 = 300_000;

const TAG_PLAN: Tag = Tag(b"kanjo/sql-plan/1");

/// A node's request to its SQL process. The node has established who the client is.
///
/// The node opens a loopback connection, writes the request as JSON and closes its half. The SQL
/// process responds likewise, with a `Result` of the task's result or a problem whose code is an
/// SQLSTATE.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RelayedRequest {
    /// The secret that the SQL process told its supervisor. Any local process can connect.
    pub secret: String,
    /// What to do.
    pub task: RelayedTask,
}

/// The work of a [`RelayedRequest`].
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "snake_case")]
pub enum RelayedTask {
    /// Plans write statements. The result is an [`SqlPlan`].
    Plan {
        /// The user with whose privileges the statements read.
        user: UserId,
        /// Whether the statements may read the ledger's built-in tables.
        reads_ledger: bool,
        /// The statements.
        sql: String,
    },
    /// Runs a query that may read the built-in tables. The result is [`SqlRows`].
    Query(SqlQueryRequest),
}

/// A request to run one read-only SQL statement.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SqlQueryRequest {
    /// One `SELECT`, `EXPLAIN` or `SHOW`.
    #[schema(examples("SELECT symbol FROM tokens"))]
    pub sql: String,
    /// The user whose privileges on user-defined tables apply; the credential must list it. Without
    /// one, only the grants to `PUBLIC` do.
    #[serde(default)]
    #[schema(value_type = Option<schema::UserId>)]
    pub user: Option<UserId>,
    /// The time zone in which timestamps are read and shown; by default UTC.
    #[serde(default)]
    pub time_zone: Option<String>,
    /// Maximum number of rows: by default 1,000, and in effect at most 10,000.
    #[serde(default)]
    #[schema(value_type = Option<u64>, minimum = 1)]
    pub limit: Option<NonZeroU64>,
}

/// A column of a query's result.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SqlColumn {
    /// Its name.
    #[schema(examples("symbol"))]
    pub name: String,
    /// Its type, as PostgreSQL names it.
    #[schema(examples("text"))]
    pub r#type: String,
}

/// The result of a query.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SqlRows {
    /// The final block as of which the query read.
    pub height: u64,
    /// The columns.
    pub columns: Vec<SqlColumn>,
    /// The rows. Each value is null or in PostgreSQL's text form, so numbers are exact.
    #[schema(examples("JPY"))]
    pub rows: Vec<Vec<Option<String>>>,
    /// Whether further rows were left out, because of `limit` or because the values reached 2 MiB.
    pub truncated: bool,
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
