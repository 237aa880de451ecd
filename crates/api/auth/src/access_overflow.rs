//! The overflow of the access log: files for each busy client, in a directory of bounded size.
//!
//! # Invariants
//! - When the directory is full, the client that holds most loses its oldest file. A flood
//!   therefore displaces only its own lines, and those of clients that hold even more.

use kanjo_runtime::files::{Readers, create_dirs};
use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::fs::{self, OpenOptions};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::PathBuf;

/// A file is full at this fraction of the directory's limit.
const FULL_DIVISOR: u64 = 128;
/// A file counts as at least this fraction of the limit, which bounds the number of files.
const FILES_MAX: u64 = 4_096;

/// A directory of files named `CLIENT.NUMBER.log`, numbered in the order of their creation.
#[derive(Debug)]
pub(crate) struct Overflow {
    directory: PathBuf,
    bytes_max: u64,
    /// The size of each client's files by number. The directory is listed when this is empty.
    files: HashMap<String, BTreeMap<u64, u64>>,
}

impl Overflow {
    pub(crate) fn new(directory: PathBuf, bytes_max: u64) -> Self {
        Self { directory, bytes_max, files: HashMap::new() }
    }

    fn path(&self, client: &str, number: u64) -> PathBuf {
        self.directory.join(format!("{client}.{number:08}.log"))
    }

    /// Appends whole lines to the newest file of `client`, which must be safe as a file name.
    pub(crate) fn append(&mut self, client: &str, lines: &[u8]) -> io::Result<()> {
        // After an error, which may be an operator's removal of the directory, it is listed again.
        self.try_append(client, lines).inspect_err(|_| self.files.clear())
    }

    fn try_append(&mut self, client: &str, lines: &[u8]) -> io::Result<()> {
        if self.files.is_empty() {
            self.list()?;
        }
        let newest = self.files.get(client).and_then(BTreeMap::last_key_value);
        let current = newest.filter(|(_, bytes)| **bytes < self.bytes_max / FULL_DIVISOR);
        let next = || self.files.values().flat_map(BTreeMap::keys).max().map_or(1, |it| it + 1);
        let (number, is_new) = current.map_or_else(|| (next(), true), |(it, _)| (*it, false));
        let path = self.path(client, number);
        OpenOptions::new().append(true).create(true).mode(0o600).open(path)?.write_all(lines)?;
        let bytes = self.files.entry(client.to_owned()).or_default().entry(number).or_default();
        let step = (self.bytes_max / FILES_MAX).max(1);
        let steps_before = *bytes / step;
        *bytes += lines.len() as u64;
        if is_new || *bytes / step > steps_before { self.evict(step) } else { Ok(()) }
    }

    fn list(&mut self) -> io::Result<()> {
        create_dirs(&self.directory, Readers::Owner)?;
        for entry in fs::read_dir(&self.directory)? {
            let entry = entry?;
            let name = entry.file_name();
            let parts = name.to_str().and_then(|it| it.strip_suffix(".log")?.rsplit_once('.'));
            if let Some((client, number)) = parts
                && let Ok(number) = number.parse()
            {
                let bytes = entry.metadata()?.len();
                self.files.entry(client.to_owned()).or_default().insert(number, bytes);
            }
        }
        Ok(())
    }

    /// Removes files until the rest fit, with their sizes rounded up to the next `step`.
    fn evict(&mut self, step: u64) -> io::Result<()> {
        let held = |files: &BTreeMap<u64, u64>| -> u64 {
            files.values().map(|bytes| (bytes / step + 1) * step).sum()
        };
        let rank = |files: &BTreeMap<u64, u64>| (held(files), Reverse(files.keys().min().copied()));
        while self.files.values().map(held).sum::<u64>() > self.bytes_max
            && let Some((client, files)) = self.files.iter_mut().max_by_key(|(_, it)| rank(it))
            && let Some((number, _)) = files.pop_first()
        {
            let client = client.clone();
            self.files.retain(|_, files| !files.is_empty());
            match fs::remove_file(self.path(&client, number)) {
                Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_displaces_only_its_own_oldest_lines_also_after_a_restart() {
        const BYTES_MAX: u64 = 64 << 10;
        let dir = tempfile::tempdir().unwrap();
        let write = |client, count| {
            let mut overflow = Overflow::new(dir.path().to_owned(), BYTES_MAX);
            for number in 0..count {
                overflow.append(client, format!("{client} {number:0250}\n").as_bytes()).unwrap();
            }
        };
        write("shop.2", 100);
        write("eve", 1_000);
        let files = fs::read_dir(dir.path()).unwrap();
        let text: String =
            files.map(|it| fs::read_to_string(it.unwrap().path()).unwrap()).collect();
        assert!(text.len() as u64 <= BYTES_MAX);
        assert_eq!(text.matches("shop").count(), 100);
        assert!(text.contains(&format!("eve {:0250}", 999)));
    }
}
