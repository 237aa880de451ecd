//! An in-memory image of a stopped node's data directory, which can be written out repeatedly with
//! one bit flipped.

use kanjo_cli_kit::error::{CliError, CliResult};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// One file of the image.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImageFile {
    /// Path relative to the data directory.
    pub path: PathBuf,
    /// Contents without trailing zeros. Files are preallocated, some by 64 MiB.
    pub bytes: Vec<u8>,
    /// File length in bytes.
    pub length: u64,
}

/// A single-bit flip.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BitFlip {
    /// Index of the file in the image.
    pub file: usize,
    /// Byte offset in the file.
    pub offset: u64,
    /// Mask of the bit to flip.
    pub mask: u8,
}

/// The contents of a data directory after its node stopped.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Image {
    /// All files, sorted by path.
    pub files: Vec<ImageFile>,
    /// All subdirectories, including empty ones.
    dirs: Vec<PathBuf>,
}

impl ImageFile {
    /// Returns the full contents, including trailing zeros.
    pub fn contents(&self) -> Vec<u8> {
        let mut bytes = self.bytes.clone();
        bytes.resize(usize::try_from(self.length).unwrap_or(bytes.len()), 0);
        bytes
    }

    fn at(&self, offset: u64) -> u8 {
        let at = usize::try_from(offset).ok();
        at.and_then(|at| self.bytes.get(at)).copied().unwrap_or_default()
    }

    fn write(&self, dir: &Path, flip: Option<BitFlip>) -> io::Result<()> {
        let file = File::create(dir.join(&self.path))?;
        file.write_all_at(&self.bytes, 0)?;
        file.set_len(self.length)?;
        match flip {
            Some(flip) => file.write_all_at(&[self.at(flip.offset) ^ flip.mask], flip.offset),
            None => Ok(()),
        }
    }
}

impl Image {
    /// Reads a data directory.
    pub fn read(dir: &Path) -> CliResult<Self> {
        let mut image = Self::default();
        image.read_below(dir, Path::new("")).map_err(|error| CliError::file(dir, error))?;
        image.files.sort_by(|a, b| a.path.cmp(&b.path));
        image.dirs.sort();
        Ok(image)
    }

    fn read_below(&mut self, root: &Path, below: &Path) -> io::Result<()> {
        for entry in fs::read_dir(root.join(below))? {
            let entry = entry?;
            let path = below.join(entry.file_name());
            // The API's keys and logs are no part of the ledger, and a node creates them anew.
            if path == Path::new("auth") {
                continue;
            }
            if entry.file_type()?.is_dir() {
                self.dirs.push(path.clone());
                self.read_below(root, &path)?;
                continue;
            }
            let mut bytes = fs::read(entry.path())?;
            let length = bytes.len() as u64;
            let used = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
            bytes.truncate(used);
            bytes.shrink_to_fit();
            self.files.push(ImageFile { path, bytes, length });
        }
        Ok(())
    }

    /// Returns a copy with only the files and directories that `keep` accepts.
    pub fn filtered(&self, keep: impl Fn(&Path) -> bool) -> Self {
        let files = self.files.iter().filter(|stored| keep(&stored.path));
        let dirs = self.dirs.iter().filter(|dir| keep(dir));
        Self { files: files.cloned().collect(), dirs: dirs.cloned().collect() }
    }

    /// Writes the image to a new directory, applying `flip` if given.
    pub fn write(&self, dir: &Path, flip: Option<BitFlip>) -> CliResult {
        let write = || -> io::Result<()> {
            fs::create_dir_all(dir)?;
            for below in &self.dirs {
                fs::create_dir_all(dir.join(below))?;
            }
            for (number, stored) in self.files.iter().enumerate() {
                stored.write(dir, flip.filter(|flip| flip.file == number))?;
            }
            Ok(())
        };
        write().map_err(|error| CliError::file(dir, error))
    }

    /// Returns whether the flipped byte in `dir` has since been overwritten or removed, which means
    /// that the file was rebuilt.
    pub fn was_rebuilt(&self, dir: &Path, flip: BitFlip) -> bool {
        let Some(stored) = self.files.get(flip.file) else { return false };
        let mut byte = [0u8];
        let file = File::open(dir.join(&stored.path));
        let read = file.and_then(|file| file.read_exact_at(&mut byte, flip.offset));
        read.is_err() || byte != [stored.at(flip.offset) ^ flip.mask]
    }
}

/// Removes a directory recursively.
pub fn remove(dir: &Path) -> CliResult {
    fs::remove_dir_all(dir).map_err(|error| CliError::file(dir, error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_round_trips_except_for_the_flipped_bit() {
        let dir = tempfile::tempdir().expect("a directory");
        let from = dir.path().join("from");
        fs::create_dir_all(from.join("log/empty")).expect("made");
        let content = [&[7u8, 0, 9][..], &[0; 5]].concat();
        fs::write(from.join("log/a"), &content).expect("written");
        fs::write(from.join("b"), b"text").expect("written");
        let image = Image::read(&from).expect("read");
        assert_eq!(image.files.len(), 2);

        let to = dir.path().join("to");
        let number = image.files.iter().position(|stored| stored.path.ends_with("a"));
        let flip = BitFlip { file: number.expect("there"), offset: 6, mask: 4 };
        image.write(&to, Some(flip)).expect("written");
        assert!(to.join("log/empty").is_dir());
        assert_eq!(fs::read(to.join("b")).expect("read"), b"text");
        assert_eq!(fs::read(to.join("log/a")).expect("read"), [7, 0, 9, 0, 0, 0, 4, 0]);
        assert!(!image.was_rebuilt(&to, flip));
        fs::write(to.join("log/a"), &content).expect("written");
        assert!(image.was_rebuilt(&to, flip));

        let bare = image.filtered(|path| !path.starts_with("log"));
        assert_eq!(bare.files.len(), 1);
        assert_eq!(Image::read(&from).expect("read"), image);
    }
}
