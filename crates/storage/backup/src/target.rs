//! Object storage, in a directory or an S3 bucket, behind a blocking interface.

use crate::{BackupError, Damage, s3};
use futures_util::TryStreamExt as _;
use kanjo_runtime::backoff::transfer_time;
use kanjo_runtime::files::{Readers, create_dirs};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{GetOptions, GetResult, ObjectStore, ObjectStoreExt as _, PutMode};
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;
use tokio::runtime::Runtime;

/// Maximum size of an object. A segment is much smaller unless a single block is this large.
pub(crate) const OBJECT_BYTES_MAX: u64 = 512 << 20;
/// Timeout of one operation, including its retries, besides the time that its bytes take.
const TIMEOUT: Duration = Duration::from_secs(300);
/// The same for a read that a client may be waiting for.
const RANGE_TIMEOUT: Duration = Duration::from_secs(15);

/// The location of a backup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Target {
    /// A directory.
    Directory(PathBuf),
    /// `s3://BUCKET/PREFIX`. The `AWS_*` environment variables give the server and credentials.
    S3 {
        /// The bucket, which must exist.
        bucket: String,
        /// The common prefix of the objects; may be empty.
        prefix: String,
    },
}

impl FromStr for Target {
    type Err = BackupError;

    fn from_str(text: &str) -> Result<Self, BackupError> {
        match text.split_once("://") {
            None if !text.is_empty() => Ok(Self::Directory(text.into())),
            Some(("s3", rest)) if !rest.is_empty() && !rest.starts_with('/') => {
                let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
                Ok(Self::S3 { bucket: bucket.into(), prefix: prefix.trim_matches('/').into() })
            }
            _ => Err(BackupError::InvalidTarget(text.to_owned())),
        }
    }
}

impl std::fmt::Display for Target {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Directory(dir) => write!(f, "{}", dir.display()),
            Self::S3 { bucket, prefix } => write!(f, "s3://{bucket}/{prefix}"),
        }
    }
}

/// An open target.
pub(crate) struct Store {
    pub objects: Box<dyn ObjectStore>,
    /// The directory, unless the target is a bucket.
    pub local: Option<PathBuf>,
    prefix: String,
    runtime: Runtime,
}

impl Store {
    pub(crate) fn open(target: &Target, creates: bool) -> Result<Self, BackupError> {
        let (objects, prefix): (Box<dyn ObjectStore>, _) = match target {
            Target::S3 { bucket, prefix } => (Box::new(s3::bucket(bucket)?), prefix.clone()),
            Target::Directory(dir) => {
                if creates {
                    let created = create_dirs(dir, Readers::Owner);
                    created.map_err(BackupError::io(dir))?;
                } else if !dir.is_dir() {
                    return Err(BackupError::NoBackup(target.to_string()));
                }
                let files = LocalFileSystem::new_with_prefix(dir)?.with_fsync(true);
                (Box::new(files.with_automatic_cleanup(true)), String::new())
            }
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(BackupError::io("the I/O runtime".as_ref()))?;
        let local = if let Target::Directory(dir) = target { Some(dir.clone()) } else { None };
        Ok(Self { objects, local, prefix, runtime })
    }

    pub(crate) fn path(&self, name: &str) -> Path {
        Path::from(format!("{}/{name}", self.prefix))
    }

    pub(crate) fn run<T>(
        &self,
        operation: impl Future<Output = object_store::Result<T>>,
    ) -> object_store::Result<T> {
        self.run_within(TIMEOUT, operation)
    }

    fn run_within<T>(
        &self,
        timeout: Duration,
        operation: impl Future<Output = object_store::Result<T>>,
    ) -> object_store::Result<T> {
        let timed = self.runtime.block_on(async { tokio::time::timeout(timeout, operation).await });
        timed
            .map_err(|late| object_store::Error::Generic { store: "backup", source: late.into() })?
    }

    /// Receives the body of a response, unless nothing arrives for `timeout`.
    fn download(&self, timeout: Duration, found: GetResult) -> object_store::Result<Vec<u8>> {
        // A file would be streamed in pieces of 8 KiB, each on another thread.
        if matches!(found.payload, object_store::GetResultPayload::File(..)) {
            return Ok(self.run_within(timeout, found.bytes())?.into());
        }
        let (mut pieces, mut bytes) = (found.into_stream(), Vec::new());
        while let Some(piece) = self.run_within(timeout, pieces.try_next())? {
            bytes.extend_from_slice(&piece);
        }
        Ok(bytes)
    }

    /// Reads an object that must exist.
    pub(crate) fn get(&self, name: &str) -> Result<Vec<u8>, BackupError> {
        match self.run(self.objects.get_opts(&self.path(name), GetOptions::default())) {
            Ok(found) if found.meta.size > OBJECT_BYTES_MAX => Err(Damage::TooLarge.of(name)),
            Ok(found) => Ok(self.download(TIMEOUT, found)?),
            Err(object_store::Error::NotFound { .. }) => Err(Damage::Missing.of(name)),
            Err(error) => Err(error.into()),
        }
    }

    /// Returns the size of an object that must exist, in bytes.
    pub(crate) fn size(&self, name: &str) -> Result<u64, BackupError> {
        let (path, head) = (self.path(name), GetOptions::default().with_head(true));
        Ok(self.run_within(RANGE_TIMEOUT, self.objects.get_opts(&path, head))?.meta.size)
    }

    /// Reads a range of an object that must exist.
    pub(crate) fn get_range(
        &self,
        name: &str,
        range: std::ops::Range<u64>,
    ) -> Result<Vec<u8>, BackupError> {
        let (path, options) = (self.path(name), GetOptions::default().with_range(Some(range)));
        let found = self.run_within(RANGE_TIMEOUT, self.objects.get_opts(&path, options))?;
        Ok(self.download(RANGE_TIMEOUT, found)?)
    }

    /// Returns whether an object exists, without reading it.
    pub(crate) fn contains(&self, name: &str) -> Result<bool, BackupError> {
        let head = GetOptions::default().with_head(true);
        match self.run(self.objects.get_opts(&self.path(name), head)) {
            Ok(_) => Ok(true),
            Err(object_store::Error::NotFound { .. }) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    /// Creates an object, reads it back and returns `true`, or returns `false` if it exists.
    pub(crate) fn create(&self, name: &str, bytes: &[u8]) -> Result<bool, BackupError> {
        if bytes.len() as u64 > OBJECT_BYTES_MAX {
            return Err(Damage::TooLarge.of(name));
        }
        let (path, payload) = (self.path(name), bytes.to_vec().into());
        let upload = self.objects.put_opts(&path, payload, PutMode::Create.into());
        match self.run_within(TIMEOUT + transfer_time(bytes.len()), upload) {
            Ok(_) if self.get(name)? == bytes => Ok(true),
            Ok(_) => Err(Damage::Modified.of(name)),
            Err(object_store::Error::AlreadyExists { .. }) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    /// Deletes an object, if it exists.
    pub(crate) fn delete(&self, name: &str) -> Result<(), BackupError> {
        match self.run(self.objects.delete(&self.path(name))) {
            Ok(()) | Err(object_store::Error::NotFound { .. }) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Returns the names of the directories in `dir`.
    pub(crate) fn directories(&self, dir: &str) -> Result<Vec<String>, BackupError> {
        let listing = self.run(self.objects.list_with_delimiter(Some(&self.path(dir))))?;
        let names = listing.common_prefixes.iter().filter_map(|path| path.filename());
        Ok(names.map(str::to_owned).collect())
    }
}
