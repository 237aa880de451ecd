//! Error types of the log, one per operation.

use crate::bytes::hex;
use crate::disk::is_data_loss;
use std::io;
use std::path::PathBuf;

/// An error in opening a log.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// An I/O operation failed.
    #[error("cannot {what} {path}: {source}", path = path.display())]
    Io {
        /// The operation that failed.
        what: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// Another writer has the log open.
    #[error("{path} is locked: another process has this log open; stop it first",
        path = path.display())]
    Locked {
        /// The lock file.
        path: PathBuf,
    },
    /// The `segment_bytes` option is invalid.
    #[error("option segment_bytes is {found}: it must be a multiple of 512 from 1,024 to {max}")]
    SegmentBytes {
        /// The value given.
        found: u64,
        /// The maximum allowed value.
        max: u64,
    },
    /// Acknowledged data is corrupt. The log is left unchanged; restore it from a replica.
    #[error("{path} is damaged at byte {offset} (height {height}): {what}; \
        restore this file from another copy or a backup", path = path.display())]
    Corrupt {
        /// The file.
        path: PathBuf,
        /// The byte offset in the file.
        offset: u64,
        /// The first height that cannot be verified.
        height: u64,
        /// A description of the damage.
        what: String,
    },
    /// The log belongs to another chain.
    #[error("{path} belongs to chain {}, not to {}; check that the directory is correct",
        hex(found), hex(expected), path = path.display())]
    WrongChain {
        /// The segment file.
        path: PathBuf,
        /// The expected chain id.
        expected: [u8; 32],
        /// The chain id in the file.
        found: [u8; 32],
    },
    /// The file's format version is unsupported.
    #[error("{path} has format version {found}, this build reads version {supported}; \
        use the release that wrote it, or a newer one", path = path.display())]
    UnknownVersion {
        /// The file.
        path: PathBuf,
        /// The file's version.
        found: u16,
        /// The version this build reads.
        supported: u16,
    },
    /// The log's first segment is missing.
    #[error("the log in {dir} begins with the segment of height {found}, but the earlier segment \
        of height {missing} is missing", dir = dir.display())]
    MissingFirstSegment {
        /// The log's directory.
        dir: PathBuf,
        /// First height of the earliest segment present.
        found: u64,
        /// First height of the segment that should precede it.
        missing: u64,
    },
    /// The newest segment is archived. The last one never is, so later segments are missing.
    #[error("the log in {dir} ends with the archived segment of height {found}, but the last \
        segment is never archived: files are missing", dir = dir.display())]
    MissingLastSegment {
        /// The log's directory.
        dir: PathBuf,
        /// First height of the latest segment known.
        found: u64,
    },
    /// A segment in the middle is missing.
    #[error("{path} must follow the segment of height {expected}, but follows that of height \
        {found}: files are missing or belong to another log",
        path = path.display())]
    SegmentGap {
        /// The segment after the gap.
        path: PathBuf,
        /// First height of the predecessor named in its header.
        expected: u64,
        /// First height of the segment that actually precedes it.
        found: u64,
    },
    /// A file ends in `.seg` but its name or content is not that of a segment.
    #[error("{path} is not a segment of this log: its name must be its first height, {expected}, \
        in 20 digits", path = path.display())]
    SegmentName {
        /// The file.
        path: PathBuf,
        /// The first height in its header, or "a number" if the name is not numeric.
        expected: String,
    },
}

impl OpenError {
    /// Returns whether the files may be damaged, so that [`salvage`](super::salvage) could help.
    pub fn is_damage(&self) -> bool {
        match self {
            Self::Io { what, source, .. } => *what == "read" && is_data_loss(source),
            Self::Corrupt { .. }
            | Self::UnknownVersion { .. }
            | Self::MissingFirstSegment { .. }
            | Self::MissingLastSegment { .. }
            | Self::SegmentGap { .. } => true,
            Self::Locked { .. }
            | Self::SegmentBytes { .. }
            | Self::WrongChain { .. }
            | Self::SegmentName { .. } => false,
        }
    }
}

/// An error in appending blocks.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AppendError {
    /// An earlier write or fsync failed. It is unknown what reached the disk, and a retry cannot
    /// tell; the log must be reopened.
    #[error("the log rejects writes after an earlier failure ({cause}); open it again")]
    Poisoned {
        /// The original failure.
        cause: String,
    },
    /// The disk is full. Nothing was written, and the append may be retried.
    #[error("no space for a segment of {needed_bytes} bytes at {path}: {source}; \
        free some space, then append again", path = path.display())]
    DiskFull {
        /// The file that could not be allocated.
        path: PathBuf,
        /// The file's size.
        needed_bytes: u64,
        /// The underlying error.
        source: io::Error,
    },
    /// Heights are not consecutive. Nothing was written.
    #[error("block {position} of the group has height {found}, expected {expected}")]
    Height {
        /// Index of the block in the group.
        position: usize,
        /// The expected height.
        expected: u64,
        /// The block's height.
        found: u64,
    },
    /// The group does not fit into a frame. Nothing was written.
    #[error(
        "the group has {found_bytes} bytes, a frame holds at most {max_bytes}; append \
        fewer blocks at once"
    )]
    TooLarge {
        /// Payload bytes of the group, or length of its largest block.
        found_bytes: u64,
        /// The limit.
        max_bytes: u64,
    },
    /// Writing failed; the log is now poisoned.
    #[error("cannot {what} {path} at byte {offset} for height {height}: {source}; \
        the log must be opened again", path = path.display())]
    Io {
        /// The operation that failed.
        what: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The byte offset in the file.
        offset: u64,
        /// First height of the group.
        height: u64,
        /// The underlying error.
        source: io::Error,
    },
}

/// An error in truncating the log.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TruncateError {
    /// An earlier write or sync failed; see [`AppendError::Poisoned`].
    #[error("the log rejects writes after an earlier failure ({cause}); open it again")]
    Poisoned {
        /// The original failure.
        cause: String,
    },
    /// The segment that would become the last one is unreadable or corrupt. Nothing was changed.
    #[error("the log was not truncated: {0}")]
    Read(#[from] ReadError),
    /// Removing a segment failed and the log is now poisoned. The retained blocks are still
    /// readable.
    #[error("cannot {what} {path}: {source}; the log must be opened again", path = path.display())]
    Io {
        /// The operation that failed.
        what: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
}

/// An error in archiving. Segments before the failing one have been moved.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ArchiveError {
    /// The path is relative or not UTF-8. The log stores it, so it must be absolute.
    #[error("{path} cannot be used as the archive: give an absolute UTF-8 path",
        path = .0.display())]
    Path(PathBuf),
    /// Another writer holds the directory's lock.
    #[error("{path} is in use as a log or as another node's archive; every node needs an archive \
        of its own", path = .0.display())]
    InUse(PathBuf),
    /// The archive holds a file with this segment's name but different content. It is left
    /// unchanged.
    #[error("{path} belongs to another log, or is damaged; every node needs an archive of its own",
        path = .0.display())]
    SegmentMismatch(PathBuf),
    /// The archive lacks the last segment that was moved there.
    #[error("{path} was archived, but cannot be opened ({source}); mount the archive there, or give \
        its new location", path = path.display())]
    Missing {
        /// The expected path of the segment.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// A segment is unreadable, or its copy failed verification.
    #[error("the segment was not archived: {0}")]
    Read(#[from] ReadError),
    /// An I/O operation failed.
    #[error("cannot {what} {path}: {source}; the segment was not moved",
        path = path.display())]
    Io {
        /// The operation that failed.
        what: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
}

/// An error in reading a block.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReadError {
    /// An I/O operation failed.
    #[error("cannot {what} {path} (height {height}): {source}", path = path.display())]
    Io {
        /// The operation that failed.
        what: &'static str,
        /// The file.
        path: PathBuf,
        /// The requested height.
        height: u64,
        /// The underlying error.
        source: io::Error,
    },
    /// The block is damaged on disk.
    #[error("{path} is damaged at byte {offset} (height {height}): {what}; \
        restore this file from another copy or a backup", path = path.display())]
    Corrupt {
        /// The file.
        path: PathBuf,
        /// The byte offset in the file.
        offset: u64,
        /// The affected height.
        height: u64,
        /// A description of the damage.
        what: String,
    },
    /// The block is archived and the archive is unavailable.
    #[error("block {height} is in the archive, but {path} cannot be read ({source}): make the \
        archive available there, or run 'kanjo archive' with its new location", path = path.display())]
    ArchiveUnavailable {
        /// The expected path of the archived segment.
        path: PathBuf,
        /// The requested height, or the first height of its segment.
        height: u64,
        /// The underlying error.
        source: io::Error,
    },
    /// The block was pruned; only its header hash remains.
    #[error(
        "block {height} was dropped from this node to save space; another node or a backup \
        may have it"
    )]
    Dropped {
        /// The requested height, or the first height of its segment.
        height: u64,
    },
}

impl ReadError {
    /// Returns the affected height if the data is damaged, and not merely out of reach.
    pub fn damaged_height(&self) -> Option<u64> {
        match self {
            Self::Io { height, source, .. } => is_data_loss(source).then_some(*height),
            Self::Corrupt { height, .. } => Some(*height),
            Self::ArchiveUnavailable { .. } | Self::Dropped { .. } => None,
        }
    }
}

/// A failure to preallocate the next segment. Not fatal: `append` retries when it needs one.
#[derive(Debug, thiserror::Error)]
#[error("cannot allocate {bytes} bytes at {path}: {source}", path = path.display())]
pub struct PrepareError {
    /// The file.
    pub path: PathBuf,
    /// The file's size.
    pub bytes: u64,
    /// The underlying error.
    pub source: io::Error,
}

/// An error in scanning a segment, during open or for a read.
#[derive(Debug)]
pub(crate) enum ScanError {
    Io { path: PathBuf, height: u64, source: io::Error },
    Version { path: PathBuf, found: u16 },
    Corrupt { path: PathBuf, offset: u64, height: u64, what: String },
    ArchiveUnavailable { path: PathBuf, height: u64, source: io::Error },
    Dropped { height: u64 },
}

impl ScanError {
    /// Substitutes the requested height into errors that concern a whole unavailable segment.
    pub(crate) fn with_height(self, height: u64) -> Self {
        match self {
            Self::ArchiveUnavailable { path, source, .. } => {
                Self::ArchiveUnavailable { path, height, source }
            }
            Self::Dropped { .. } => Self::Dropped { height },
            other => other,
        }
    }
}

impl From<ScanError> for OpenError {
    fn from(error: ScanError) -> Self {
        match error {
            ScanError::Io { path, source, .. } => Self::Io { what: "read", path, source },
            ScanError::Version { path, found } => {
                Self::UnknownVersion { path, found, supported: crate::log::frame::FRAME_VERSION }
            }
            ScanError::Corrupt { path, offset, height, what } => {
                Self::Corrupt { path, offset, height, what }
            }
            ScanError::ArchiveUnavailable { path, source, .. } => {
                Self::Io { what: "read", path, source }
            }
            ScanError::Dropped { height } => Self::Io {
                what: "read",
                path: PathBuf::from(crate::log::segment::segment_name(height)),
                source: io::ErrorKind::NotFound.into(),
            },
        }
    }
}

impl From<ScanError> for ReadError {
    fn from(error: ScanError) -> Self {
        match error {
            ScanError::Io { path, height, source } => {
                Self::Io { what: "read", path, height, source }
            }
            ScanError::Version { path, found } => {
                let what = format!("a frame of format version {found}");
                Self::Corrupt { path, offset: 0, height: 0, what }
            }
            ScanError::Corrupt { path, offset, height, what } => {
                Self::Corrupt { path, offset, height, what }
            }
            ScanError::ArchiveUnavailable { path, height, source } => {
                Self::ArchiveUnavailable { path, height, source }
            }
            ScanError::Dropped { height } => Self::Dropped { height },
        }
    }
}
