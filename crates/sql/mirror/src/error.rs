//! The errors of the mirror.

use kanjo_access::tls::TlsError;
use kanjo_api::timeline::LEDGER_RESTORED;
use kanjo_client::ClientError;
use kanjo_proof::ProofError;
use kanjo_sql_server::follower::FollowError;
use kanjo_sql_types::SqlError;
use std::error::Error as _;
use tokio_postgres::error::SqlState;

pub(super) type Result<T, E = MirrorError> = std::result::Result<T, E>;

/// The mirror cannot start, continue or be checked. No message contains the database's password.
#[derive(Debug, thiserror::Error)]
pub enum MirrorError {
    /// The node failed, or serves another ledger or history.
    #[error(transparent)]
    Feed(#[from] FollowError),
    /// A restore has lost blocks that the mirror holds.
    #[error(
        "the ledger was restored and has lost the blocks above {common_height}, but the mirror is \
         at {height}"
    )]
    Restored {
        /// The last block that both have in common.
        common_height: u64,
        /// The mirror's height.
        height: u64,
    },
    /// The node has pruned a block that is needed.
    #[error("the node has pruned block {0}, which the mirror does not have yet")]
    Dropped(u64),
    /// The database refused a statement, or cannot be reached.
    #[error("PostgreSQL: {}", describe(.0))]
    Database(#[from] tokio_postgres::Error),
    /// The database's URL is invalid, or asks for something that is not supported.
    #[error("the database URL {0}")]
    Url(&'static str),
    /// The certificate authorities of the database cannot be read.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The database does not fit the options or this release.
    #[error("{0}")]
    Unsuitable(String),
    /// Another mirror has the database.
    #[error("another mirror is writing to this database")]
    Busy,
    /// The database has no mirror, or not its whole snapshot.
    #[error("the database has no mirror, or its snapshot is not loaded yet")]
    NotLoaded,
    /// The ledger has changed too many rows since the mirror's height for a comparison.
    #[error("the mirror is too far behind the ledger to be checked")]
    TooFarBehind,
    /// The mirror's own tables were changed by someone else.
    #[error("the mirror's tables are damaged: {0} is invalid or missing")]
    Damaged(&'static str),
    /// A proof does not verify.
    #[error("the node's proof is refused: {0}")]
    Proof(#[from] ProofError),
    /// The node's response is not what was asked for, or contradicts a proof.
    #[error("the node's response cannot be trusted: {0}")]
    Untrusted(String),
    /// A row of the ledger cannot be converted.
    #[error(transparent)]
    Row(#[from] SqlError),
    /// The operating system refused a thread.
    #[error("cannot start a thread: {0}")]
    Thread(#[from] std::io::Error),
}

impl From<ClientError> for MirrorError {
    fn from(error: ClientError) -> Self {
        Self::Feed(error.into())
    }
}

/// Describes an error with its cause, which the driver's own text leaves out.
pub(super) fn describe(error: &tokio_postgres::Error) -> String {
    let Some(refusal) = error.as_db_error() else {
        return error.source().map_or_else(|| error.to_string(), |it| format!("{error}: {it}"));
    };
    // The detail of a violated constraint quotes a row, and every reader may see the status.
    let detail = refusal.detail().filter(|_| !refusal.code().code().starts_with("23"));
    let parts = [Some(refusal.message()), detail, refusal.hint()];
    let text = parts.into_iter().flatten().collect::<Vec<_>>().join("; ");
    format!("{text} (SQLSTATE {})", refusal.code().code())
}

impl MirrorError {
    /// Returns a stable code, which reveals nothing of the ledger's or the database's content.
    #[must_use]
    pub fn code(&self) -> &'static str {
        match self {
            Self::Feed(FollowError::OtherChain { .. }) => "wrong_chain",
            Self::Feed(FollowError::Diverged(_)) => "diverged",
            Self::Feed(FollowError::Protocol(_)) => "unsupported_protocol",
            Self::Feed(_) => "node",
            Self::Restored { .. } => LEDGER_RESTORED,
            Self::Dropped(_) => "dropped",
            Self::Database(_) => "database",
            Self::Url(_) => "bad_url",
            Self::Tls(_) => "tls",
            Self::Unsuitable(_) => "unsuitable_database",
            Self::Busy => "busy",
            Self::NotLoaded => "not_loaded",
            Self::TooFarBehind => "too_far_behind",
            Self::Damaged(_) => "damaged",
            Self::Proof(_) | Self::Untrusted(_) => "invalid_proof",
            Self::Row(_) => "bad_row",
            Self::Thread(_) => "start",
        }
    }

    /// Returns whether trying again with the same settings cannot help.
    pub(super) fn is_permanent(&self) -> bool {
        match self {
            Self::Feed(FollowError::Node(error)) => matches!(
                error,
                ClientError::Refused { status: 401 | 403, .. }
                    | ClientError::Tls { .. }
                    | ClientError::BadUrl { .. }
                    | ClientError::Genesis(_)
            ),
            Self::Database(error) => error.code() == Some(&SqlState::INVALID_PASSWORD),
            Self::Busy | Self::Thread(_) => false,
            Self::Feed(_)
            | Self::Restored { .. }
            | Self::Dropped(_)
            | Self::Url(_)
            | Self::Tls(_)
            | Self::Unsuitable(_)
            | Self::NotLoaded
            | Self::TooFarBehind
            | Self::Damaged(_)
            | Self::Proof(_)
            | Self::Untrusted(_)
            | Self::Row(_) => true,
        }
    }
}
