//! The access log: one line of JSON per request, in a bounded number of rotated files.
//!
//! # Invariants
//! - A request never waits for the disk. Lines that do not fit in the queue or on the disk are
//!   counted, and the count is written when that is possible again.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::JoinHandle;
use std::time::Duration;

/// The size at which the log is rotated.
const FILE_BYTES_MAX: u64 = 32 << 20;
/// Number of rotated files that are kept: `access.log.1`, the newest, to `access.log.7`.
const ROTATED_MAX: u32 = 7;
/// Maximum number of queued lines.
const QUEUE_MAX: usize = 16_384;
/// Time for which lines are collected, so that a busy server does not write once per request.
const BATCH_DELAY: Duration = Duration::from_millis(10);

/// A handle to the writer thread. Dropping it waits until the queue is written.
#[derive(Debug)]
pub(crate) struct AccessLog {
    writer: Option<(SyncSender<String>, JoinHandle<()>)>,
    lost: Arc<AtomicU64>,
}

impl AccessLog {
    pub(crate) fn start(path: PathBuf) -> io::Result<Self> {
        Self::with_file_size(path, FILE_BYTES_MAX)
    }

    fn with_file_size(path: PathBuf, file_bytes_max: u64) -> io::Result<Self> {
        let (queue, lines) = sync_channel(QUEUE_MAX);
        let lost = Arc::<AtomicU64>::default();
        let counter = Arc::clone(&lost);
        let work = move || write_all(&path, file_bytes_max, &lines, &counter);
        let thread = std::thread::Builder::new().name("kanjo-access-log".to_owned()).spawn(work)?;
        Ok(Self { writer: Some((queue, thread)), lost })
    }

    pub(crate) fn append(&self, line: String) {
        if self.writer.as_ref().is_none_or(|(queue, _)| queue.try_send(line).is_err()) {
            self.lost.fetch_add(1, Ordering::Relaxed);
        }
    }
}

impl Drop for AccessLog {
    fn drop(&mut self) {
        if let Some((queue, thread)) = self.writer.take() {
            drop(queue);
            let _ = thread.join();
        }
    }
}

fn write_all(path: &Path, file_bytes_max: u64, lines: &Receiver<String>, lost: &AtomicU64) {
    let mut is_failing = false;
    while let Ok(first) = lines.recv() {
        std::thread::sleep(BATCH_DELAY);
        let mut batch: Vec<String> =
            [first].into_iter().chain(lines.try_iter().take(QUEUE_MAX)).collect();
        let (count, missed) = (batch.len() as u64, lost.swap(0, Ordering::Relaxed));
        if missed > 0 {
            batch.push(format!(r#"{{"time_ms":{},"lost":{missed}}}"#, crate::now_ms()));
        }
        let text = batch.join("\n") + "\n";
        let written = open(path, file_bytes_max).and_then(|mut it| it.write_all(text.as_bytes()));
        if let Err(error) = &written {
            lost.fetch_add(count + missed, Ordering::Relaxed);
            if !is_failing {
                tracing::error!(path = %path.display(), %error, "cannot write the access log");
            }
        }
        is_failing = written.is_err();
    }
}

/// Opens the current file, after rotating it if it is full. It is opened for each batch, so an
/// operator may move it away at any time.
fn open(path: &Path, file_bytes_max: u64) -> io::Result<File> {
    if fs::metadata(path).is_ok_and(|file| file.len() >= file_bytes_max) {
        let rotated = |number: u32| path.with_added_extension(number.to_string());
        for number in (1..ROTATED_MAX).rev().filter(|number| rotated(*number).exists()) {
            kanjo_files::rename(&rotated(number), &rotated(number + 1))?;
        }
        kanjo_files::rename(path, &rotated(1))?;
    }
    OpenOptions::new().append(true).create(true).mode(0o600).open(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_newest_files_are_kept() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("access.log");
        for number in 0..12 {
            AccessLog::with_file_size(path.clone(), 1).unwrap().append(number.to_string());
        }
        let read = |name: &str| fs::read_to_string(dir.path().join(name)).unwrap();
        assert_eq!([read("access.log"), read("access.log.7")], ["11\n", "4\n"]);
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 8);
    }
}
