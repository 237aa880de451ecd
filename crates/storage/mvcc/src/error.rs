//! The errors of the store and of its snapshots.

use kanjo_store::tree;

/// The store's files cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// They are damaged or have another format. The next opening deletes them.
    #[error("the SQL server's copy of the rows is damaged: {0}")]
    Damaged(String),
    /// The operating system has refused an operation, for example because the disk is full.
    #[error("the SQL server cannot use its copy of the rows: {0}")]
    Unavailable(String),
}

impl From<tree::Error> for StoreError {
    fn from(error: tree::Error) -> Self {
        match &error {
            tree::Error::Io(cause) if !tree::is_damage(&error) => {
                Self::Unavailable(cause.to_string())
            }
            _ => Self::Damaged(error.to_string()),
        }
    }
}

impl From<std::io::Error> for StoreError {
    fn from(error: std::io::Error) -> Self {
        tree::Error::Io(error).into()
    }
}

/// A snapshot cannot be opened or used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SnapshotError {
    /// The limit on open snapshots has been reached.
    #[error("too many open snapshots ({0}); try again when other statements have finished")]
    TooMany(usize),
    /// The snapshot was held too long, and what it needs has been freed.
    #[error(
        "the snapshot at height {0} was held for too long and has expired; run the transaction \
        again"
    )]
    Expired(u64),
    /// A read has failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}
