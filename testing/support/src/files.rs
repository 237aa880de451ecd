//! Copies of directories, and damage to them, while a process may be using them.

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::io::{self, Read as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Maximum number of times that a directory is read, and the pause between two of them.
const READINGS_MAX: usize = 10_000;
const READING_PAUSE: Duration = Duration::from_millis(5);

/// What is in a directory, by relative path: the permissions and, for a file, the contents.
type Contents = BTreeMap<PathBuf, (Permissions, Option<Vec<u8>>)>;

fn read_all(root: &Path) -> io::Result<Contents> {
    let (mut contents, mut unread) = (Contents::new(), vec![PathBuf::new()]);
    while let Some(relative) = unread.pop() {
        let path = root.join(&relative);
        let metadata = fs::metadata(&path)?;
        if metadata.is_dir() {
            for entry in fs::read_dir(&path)? {
                unread.push(relative.join(entry?.file_name()));
            }
            contents.insert(relative, (metadata.permissions(), None));
        } else if metadata.is_file() {
            contents.insert(relative, (metadata.permissions(), Some(fs::read(&path)?)));
        }
    }
    Ok(contents)
}

/// Reads a directory until two readings in a row agree.
///
/// One reading is not enough. It could have a store's manifest from before a compaction and its
/// tables from after it, which no crash leaves behind.
fn read_at_one_moment(root: &Path) -> io::Result<Contents> {
    let mut previous = None;
    for _ in 0..READINGS_MAX {
        match read_all(root) {
            Ok(contents) if previous.as_ref() == Some(&contents) => return Ok(contents),
            Ok(contents) => previous = Some(contents),
            Err(error) if error.kind() == io::ErrorKind::NotFound && root.exists() => {
                previous = None;
            }
            Err(error) => return Err(error),
        }
        std::thread::sleep(READING_PAUSE);
    }
    Err(io::Error::other("it never stops changing"))
}

/// Copies the files and directories in `from` as they are at one moment, as a kill of the process
/// that uses them would leave them. Files of the same name in `to` are replaced.
///
/// # Panics
/// Panics if `from` cannot be read or never stops changing, or if `to` cannot be written.
#[expect(clippy::panic, reason = "a panic fails the test")]
pub fn copy_dir(from: &Path, to: &Path) {
    let copy = || -> io::Result<()> {
        // A directory sorts before what is in it.
        for (relative, (permissions, bytes)) in read_at_one_moment(from)? {
            let path = to.join(relative);
            bytes.map_or_else(|| fs::create_dir_all(&path), |bytes| fs::write(&path, bytes))?;
            fs::set_permissions(&path, permissions)?;
        }
        Ok(())
    };
    copy().unwrap_or_else(|error| panic!("cannot copy {}: {error}", from.display()));
}

/// Changes a byte in every block of the files in `dir`, in place, so that a process which has them
/// open sees it. It skips the files that disappear meanwhile.
pub fn damage_files(dir: &Path) {
    let damage = |entry: fs::DirEntry| {
        let mut file = fs::File::options().read(true).write(true).open(entry.path())?;
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes)?;
        // Unlike a flip, a second call does not undo this.
        bytes.iter_mut().step_by(32).for_each(|byte| *byte = byte.wrapping_add(1));
        file.write_all_at(&bytes, 0)
    };
    fs::read_dir(dir).into_iter().flatten().flatten().for_each(|entry| drop(damage(entry)));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[expect(clippy::disallowed_methods, reason = "the files need not survive a crash")]
    fn a_copy_has_the_file_that_its_manifest_names_although_files_come_and_go() {
        let [from, copies] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let table = |number: u32| from.path().join(number.to_string());
        let replace = |number: u32| {
            fs::write(table(number), "rows").unwrap();
            fs::write(from.path().join("next"), number.to_string()).unwrap();
            fs::rename(from.path().join("next"), from.path().join("manifest")).unwrap();
        };
        replace(0);
        std::thread::scope(|scope| {
            let writer = scope.spawn(|| {
                for number in 1..2_000 {
                    replace(number);
                    fs::remove_file(table(number - 1)).unwrap();
                }
            });
            for round in (0..).take_while(|round| *round == 0 || !writer.is_finished()) {
                let copy = copies.path().join(round.to_string());
                copy_dir(from.path(), &copy);
                let named = fs::read_to_string(copy.join("manifest")).unwrap();
                assert_eq!(fs::read_to_string(copy.join(named)).unwrap(), "rows");
            }
        });
    }
}
