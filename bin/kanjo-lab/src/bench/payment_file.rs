//! On-disk cache of signed payments.
//!
//! ```text
//! file    := header line (JSON, '\n')  request*  end
//! request := payments:u32 LE  transactions:u32 LE  length:u32 LE  frames
//! end     := 0xffffffff
//! ```

use super::accounts::{VALID_FOR, Workload};
use kanjo_cli_devnet::load::{PreparedRequest, Request, Source};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_client::now_ms;
use kanjo_types::ChainId;
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::fs::File;
use std::io::{BufRead, BufReader, BufWriter, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

const VERSION: u32 = 2;
const END: u32 = u32::MAX;
/// Cached payments with less validity left than this are signed again.
const REMAINING_VALIDITY_MS_MIN: u64 = 3_600_000;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Header {
    kanjo_bench: u32,
    chain: ChainId,
    accounts: u64,
    payments: u64,
    #[serde(default)]
    times: u64,
    legs: Option<u64>,
    frame: u64,
    receivers: u64,
    valid_until_ms: u64,
}

impl Header {
    fn for_workload(bench: &Workload) -> Self {
        let shape = &bench.config;
        let valid_for_ms = u64::try_from(VALID_FOR.as_millis()).unwrap_or(u64::MAX);
        Self {
            kanjo_bench: VERSION,
            chain: bench.chain,
            accounts: shape.accounts,
            payments: shape.payments,
            times: shape.times,
            legs: shape.batch_size,
            frame: shape.payments_per_request,
            receivers: shape.receivers,
            valid_until_ms: now_ms().saturating_add(valid_for_ms),
        }
    }
}

/// Writer of a payment file.
pub struct Writer {
    path: PathBuf,
    out: Mutex<BufWriter<File>>,
}

impl Writer {
    /// Creates the file, truncating an existing one, and writes its header.
    pub fn create(path: &Path, bench: &Workload) -> CliResult<Self> {
        let fail = |error: std::io::Error| CliError::file(path, error);
        let mut out = BufWriter::new(File::create(path).map_err(fail)?);
        let header = serde_json::to_string(&Header::for_workload(bench))
            .map_err(|error| CliError::file(path, error))?;
        writeln!(out, "{header}").map_err(fail)?;
        Ok(Self { path: path.to_path_buf(), out: Mutex::new(out) })
    }

    /// Appends requests.
    pub fn append(&self, requests: &[PreparedRequest]) -> CliResult {
        let mut out =
            self.out.lock().map_err(|_| CliError::new("file", "a writer thread panicked"))?;
        for request in requests {
            let numbers =
                [request.payments, request.transactions as u64, request.bytes.len() as u64];
            let mut head = Vec::with_capacity(12);
            for number in numbers {
                let number = u32::try_from(number).map_err(|e| CliError::file(&self.path, e))?;
                head.extend_from_slice(&number.to_le_bytes());
            }
            out.write_all(&head)
                .and_then(|()| out.write_all(&request.bytes))
                .map_err(|error| CliError::file(&self.path, error))?;
        }
        Ok(())
    }

    /// Writes the end marker and fsyncs. Otherwise kernel writeback would run during the
    /// measurement and delay the node's block writes.
    pub fn finish(self) -> CliResult {
        let fail = |error: std::io::Error| CliError::file(&self.path, error);
        let out = self.out.into_inner();
        let mut out = out.map_err(|_| CliError::new("file", "a writer thread panicked"))?;
        out.write_all(&END.to_le_bytes()).and_then(|()| out.flush()).map_err(fail)?;
        out.get_ref().sync_data().map_err(fail)
    }
}

struct RequestLocation {
    offset: u64,
    length: usize,
    transactions: usize,
    payments: u64,
}

/// A complete payment file, read one request at a time.
pub struct PaymentFile {
    path: PathBuf,
    file: File,
    locations: Vec<RequestLocation>,
}

/// Returns the error for a file that was modified after it was written.
pub fn damaged(path: &Path) -> CliError {
    CliError::file(
        path,
        "the file no longer holds the payments that were written; remove it and run again",
    )
}

impl PaymentFile {
    /// Opens a payment file. Returns `None` if it is missing, incomplete, for another workload or
    /// about to expire. Fails if `path` holds some other kind of file.
    pub fn open(path: &Path, bench: &Workload) -> CliResult<Option<Self>> {
        let file = match File::open(path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            other => other.map_err(|error| CliError::file(path, error))?,
        };
        let mut reader = BufReader::new(&file);
        let mut line = String::new();
        let read = (&mut reader).take(4_096).read_line(&mut line);
        let Ok(header) = serde_json::from_str::<Header>(&line) else {
            return if read.is_ok_and(|read| read == 0) {
                Ok(None)
            } else {
                Err(CliError::file(
                    path,
                    "the file exists and is not a payment file; refusing to overwrite it",
                )
                .hint("choose another --file"))
            };
        };
        let wanted =
            Header { valid_until_ms: header.valid_until_ms, ..Header::for_workload(bench) };
        if header != wanted
            || header.valid_until_ms < now_ms().saturating_add(REMAINING_VALIDITY_MS_MIN)
        {
            return Ok(None);
        }
        let Ok(Some(locations)) = read_locations(&mut reader, line.len() as u64) else {
            return Ok(None);
        };
        drop(reader);
        Ok(Some(Self { path: path.to_path_buf(), file, locations }))
    }
}

/// Scans the file for the location of every request. Returns `None` or an error if the end marker
/// is missing.
fn read_locations(
    reader: &mut BufReader<&File>,
    mut offset: u64,
) -> std::io::Result<Option<Vec<RequestLocation>>> {
    let mut locations = Vec::new();
    let next = |reader: &mut BufReader<&File>| -> std::io::Result<u32> {
        let mut number = [0u8; 4];
        reader.read_exact(&mut number)?;
        Ok(u32::from_le_bytes(number))
    };
    loop {
        let payments = next(reader)?;
        if payments == END {
            return Ok(Some(locations));
        }
        let transactions = next(reader)? as usize;
        let length = next(reader)?;
        offset += 12;
        let payments = u64::from(payments);
        locations.push(RequestLocation { offset, length: length as usize, transactions, payments });
        offset += u64::from(length);
        if reader.seek(SeekFrom::Start(offset)).is_err() {
            return Ok(None);
        }
    }
}

impl Source for PaymentFile {
    fn request(&self, position: usize) -> CliResult<Option<Request<'_>>> {
        let Some(location) = self.locations.get(position) else { return Ok(None) };
        let mut bytes = vec![0u8; location.length];
        self.file
            .read_exact_at(&mut bytes, location.offset)
            .map_err(|error| CliError::file(&self.path, error))?;
        Ok(Some(Request {
            bytes: Cow::Owned(bytes),
            transactions: location.transactions,
            payments: location.payments,
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::accounts::{self, WorkloadConfig};

    #[test]
    fn payments_round_trip_through_the_file() {
        let shape = WorkloadConfig {
            payments_per_request: 500,
            receivers: 2,
            ..WorkloadConfig::new(3_000)
        };
        let operator = accounts::operator().expect("key");
        let genesis = accounts::plan(&operator).expect("plan").genesis().expect("genesis");
        let bench = Workload::new(&genesis, operator, &shape).expect("bench");
        let directory = tempfile::tempdir().expect("temp dir");
        let path = directory.path().join("payments");
        assert!(PaymentFile::open(&path, &bench).expect("absent").is_none());
        let writer = Writer::create(&path, &bench).expect("created");
        let requests = bench.chunk(0, true).expect("made").payments;
        writer.append(&requests).expect("written");
        writer.out.lock().expect("lock").flush().expect("flushed");
        assert!(
            PaymentFile::open(&path, &bench).expect("cut").is_none(),
            "a file without its end marker is incomplete"
        );
        writer.finish().expect("finished");
        let cached = PaymentFile::open(&path, &bench).expect("read").expect("whole");
        for (position, request) in requests.iter().enumerate() {
            let back = cached.request(position).expect("read").expect("there");
            assert_eq!(back.bytes.as_ref(), request.bytes);
            assert_eq!(back.payments, request.payments);
        }
        assert!(cached.request(requests.len()).expect("read").is_none());
        std::fs::write(&path, "my thesis").expect("written");
        assert!(PaymentFile::open(&path, &bench).is_err(), "not overwritten");
    }
}
