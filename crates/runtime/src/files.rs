//! Durable changes to files, bounded reads, and the check that a file is private.
//!
//! Syncing a file does not make its name durable, because the name belongs to the directory. After
//! a power loss, a new key could be missing, or a revoked password could be valid again. So these
//! functions sync the directory too, and `clippy.toml` forbids [`fs::rename`] elsewhere. The block
//! store has its own disk interface, so that tests can inject faults.
//!
//! # Invariants
//! - On Unix, a change survives a power loss once its function has returned `Ok`.
//! - A reader of a replaced file sees all of the old content or all of the new.

use crate::text::{self, UTF_8};
use std::fs::{self, DirBuilder, File};
use std::io::{self, Read as _, Write as _};
use std::path::Path;

/// Who may read a new file or directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Readers {
    /// Only its owner: mode 0600, or 0700 for a directory.
    Owner,
    /// Anyone whom the umask and the directory admit: mode 0644.
    Anyone,
}

fn open_new(path: &Path, readers: Readers) -> io::Result<File> {
    let mut options = File::options();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(
        &mut options,
        match readers {
            Readers::Owner => 0o600,
            Readers::Anyone => 0o644,
        },
    );
    options.write(true).create_new(true).open(path)
}

fn parent(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Returns whether only its owner can access the file or directory at `path`, whose metadata is
/// `about`, or it is [on a relabelled volume](is_relabelled).
#[cfg(unix)]
#[must_use]
pub fn is_private(path: &Path, about: &fs::Metadata) -> bool {
    std::os::unix::fs::MetadataExt::mode(about) & 0o077 == 0 || is_relabelled(path, about)
}

/// Returns whether `path` is a private file or directory that Kubernetes has given to a pod's
/// `fsGroup`: a directory of mode 2770, or a file of mode 0660 with the group of such a directory.
///
/// The kubelet does that at any mount, also while the pod runs. A pod with another user id can
/// reach its files only through that group, and cannot change their mode.
#[cfg(unix)]
#[must_use]
pub fn is_relabelled(path: &Path, about: &fs::Metadata) -> bool {
    use std::os::unix::fs::MetadataExt as _;
    let is_group_dir = |dir: &fs::Metadata| dir.mode() & 0o7777 == 0o2770;
    if about.is_dir() {
        return is_group_dir(about);
    }
    let dir = path.canonicalize().and_then(|file| parent(&file).metadata());
    about.mode() & 0o7777 == 0o660
        && dir.is_ok_and(|dir| is_group_dir(&dir) && dir.gid() == about.gid())
}

/// Makes the creation or removal of `path` durable.
///
/// # Errors
/// Fails if its directory cannot be opened or synced.
pub fn sync_parent(path: &Path) -> io::Result<()> {
    if cfg!(unix) { File::open(parent(path))?.sync_all() } else { Ok(()) }
}

/// Creates a directory and any that are missing above it. An existing one keeps its mode.
///
/// # Errors
/// Fails as [`fs::create_dir_all`] does, or if a directory cannot be synced.
pub fn create_dirs(dir: &Path, readers: Readers) -> io::Result<()> {
    let is_missing = |it: &&Path| !it.as_os_str().is_empty() && !it.exists();
    let missing: Vec<&Path> = dir.ancestors().take_while(is_missing).collect();
    let mut builder = DirBuilder::new();
    #[cfg(unix)]
    if readers == Readers::Owner {
        std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
    }
    builder.recursive(true).create(dir)?;
    missing.into_iter().try_for_each(sync_parent)
}

/// Reads a file of at most `bytes_max` bytes. A larger one is refused unread, and a device or a
/// pipe as soon as it passes the limit.
///
/// # Errors
/// Fails on an I/O error, or with [`io::ErrorKind::FileTooLarge`].
pub fn read_within(file: File, bytes_max: u64) -> io::Result<Vec<u8>> {
    let stated = file.metadata()?.len();
    let mut bytes = Vec::new();
    if stated <= bytes_max {
        // A buffer that grew would leave copies of a secret behind.
        bytes.reserve_exact(usize::try_from(stated).unwrap_or(0));
        file.take(bytes_max + 1).read_to_end(&mut bytes)?;
    }
    if stated.max(bytes.len() as u64) > bytes_max {
        let limit = match bytes_max {
            ..0x10_0000 => format!("{} KiB", bytes_max >> 10),
            _ => format!("{} MiB", bytes_max >> 20),
        };
        let why = format!("the file exceeds the limit of {limit}");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, why));
    }
    Ok(bytes)
}

/// Reads a file in UTF-8, or in the encoding of its byte order mark.
///
/// # Errors
/// As [`read_within`]. Bytes that are no text give [`io::ErrorKind::InvalidData`].
pub fn read_text(path: &Path, bytes_max: u64) -> io::Result<String> {
    let bytes = read_within(File::open(path)?, bytes_max)?;
    let text = text::decode(&bytes, UTF_8).map(String::from);
    text.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

/// Creates a file that must not exist, such as a key.
///
/// # Errors
/// Fails with [`io::ErrorKind::AlreadyExists`] if the name is taken. A failed write leaves no file.
pub fn create(path: &Path, bytes: &[u8], readers: Readers) -> io::Result<()> {
    let mut file = open_new(path, readers)?;
    let written = file.write_all(bytes).and_then(|()| file.sync_all());
    written.inspect_err(|_| drop(fs::remove_file(path)))?;
    sync_parent(path)
}

/// Creates or replaces a file atomically. A crash can leave a file `NAME.RANDOM.tmp` beside it.
///
/// # Errors
/// Fails on an I/O error. The old content then stays, unless only the last sync failed.
pub fn replace(path: &Path, bytes: &[u8], readers: Readers) -> io::Result<()> {
    let mut prefix = path.file_name().unwrap_or_default().to_owned();
    prefix.push(".");
    let open = |temporary: &Path| open_new(temporary, readers);
    let file =
        tempfile::Builder::new().prefix(&prefix).suffix(".tmp").make_in(parent(path), open)?;
    file.as_file().write_all(bytes)?;
    file.as_file().sync_all()?;
    file.persist(path)?;
    sync_parent(path)
}

/// Renames a file or a directory. It does not sync the content.
///
/// # Errors
/// Fails as [`fs::rename`] does, or if a directory cannot be synced.
#[expect(clippy::disallowed_methods, reason = "this is the replacement")]
pub fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    sync_parent(to)?;
    if parent(from) == parent(to) { Ok(()) } else { sync_parent(from) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::MetadataExt as _;

    #[test]
    fn a_group_may_have_access_only_as_the_kubelet_grants_it() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("key");
        create(&file, b"", Readers::Owner).unwrap();
        let is_private_with = |path: &Path, mode| {
            fs::set_permissions(path, std::os::unix::fs::PermissionsExt::from_mode(mode)).unwrap();
            is_private(path, &path.metadata().unwrap())
        };
        for (dir_mode, file_mode, expected) in [
            (0o700, 0o600, (true, true)),
            (0o2770, 0o600, (true, true)),
            (0o2770, 0o660, (true, true)),
            (0o2770, 0o664, (true, false)),
            (0o2770, 0o640, (true, false)),
            (0o700, 0o660, (true, false)),
            (0o770, 0o660, (false, false)),
            (0o2775, 0o660, (false, false)),
        ] {
            let found = (is_private_with(dir.path(), dir_mode), is_private_with(&file, file_mode));
            assert_eq!(found, expected, "{dir_mode:o} {file_mode:o}");
        }
    }

    #[test]
    fn every_new_directory_gets_the_mode() {
        let dir = tempfile::tempdir().unwrap();
        for _ in 0..2 {
            create_dirs(&dir.path().join("a/b"), Readers::Owner).unwrap();
        }
        let mode = |name| dir.path().join(name).metadata().unwrap().mode() & 0o777;
        assert_eq!([mode("a"), mode("a/b")], [0o700; 2]);
    }

    #[test]
    fn a_file_or_device_beyond_the_limit_is_refused() {
        let sparse = tempfile::NamedTempFile::new().unwrap();
        sparse.as_file().set_len(1 << 40).unwrap();
        for (path, bytes_max) in [(sparse.path(), 1 << 39), (Path::new("/dev/zero"), 1 << 20)] {
            let error = read_text(path, bytes_max).unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::FileTooLarge);
        }
    }

    #[test]
    fn concurrent_replacements_are_whole_and_leave_nothing_behind() {
        let dir = tempfile::tempdir().unwrap();
        let path = &dir.path().join("file");
        create(path, b"first", Readers::Anyone).unwrap();
        let again = create(path, b"second", Readers::Anyone).unwrap_err();
        assert_eq!(again.kind(), io::ErrorKind::AlreadyExists);
        assert_eq!(fs::read(path).unwrap(), b"first");
        let write = |byte| {
            for _ in 0..10 {
                replace(path, &[byte; 9_000], Readers::Owner).unwrap();
                let content = fs::read(path).unwrap();
                assert!(content == [content[0]; 9_000]);
            }
        };
        std::thread::scope(|scope| (0..4).for_each(|it| drop(scope.spawn(move || write(it)))));
        assert_eq!(fs::metadata(path).unwrap().mode() & 0o777, 0o600);

        let taken = dir.path().join("directory");
        fs::create_dir(&taken).unwrap();
        assert!(replace(&taken, b"secret", Readers::Owner).is_err());
        assert_eq!(fs::read_dir(&dir).unwrap().count(), 2);
    }
}
