//! An operator's one-time requests to a running member. They travel through its directory, so
//! making one takes the same access as replacing the member's data.
//!
//! ```text
//! DIR/operator.request   `found` or `accept-loss`; removed once it is carried out or refused
//! DIR/operator.answer    the node's latest answer, as JSON
//! ```
//! # Invariants
//! - A starting node discards both files, so no backup, flag or restart can repeat a request.

use kanjo_replica::recovery::OperatorRequest;
use kanjo_runtime::files::Readers;
use serde::{Deserialize, Serialize};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

const REQUEST: &str = "operator.request";
const ANSWER: &str = "operator.answer";
const POLL_INTERVAL: Duration = Duration::from_millis(25);
const NAMES: [(OperatorRequest, &str); 2] =
    [(OperatorRequest::Found, "found"), (OperatorRequest::AcceptLoss, "accept-loss")];

/// A running node's reply to its operator's request.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[expect(missing_docs, reason = "names and types describe the rest")]
pub enum Reply {
    Done { height: u64 },
    Waiting(String),
    Refused(String),
}

/// A member did not carry out an operator's request.
#[derive(Debug, thiserror::Error)]
pub enum OperatorError {
    /// The request could not be written.
    #[error("{path}: {source}")]
    Io {
        /// The member's directory.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// Nothing answered.
    #[error("no node is running in {0}")]
    NotRunning(PathBuf),
    /// The request was withdrawn while the member waited for what is named here.
    #[error("timed out waiting for {0}")]
    TimedOut(String),
    /// The member refused, for this reason.
    #[error("{0}")]
    Refused(String),
}

fn write(dir: &Path, name: &str, bytes: &[u8]) -> io::Result<()> {
    kanjo_runtime::files::replace(&dir.join(name), bytes, Readers::Anyone)
}

/// Removes any request and answer.
pub fn discard(dir: &Path) -> io::Result<()> {
    [REQUEST, ANSWER].into_iter().try_for_each(|name| match fs::remove_file(dir.join(name)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    })
}

/// Returns the pending request, if there is one.
pub fn pending(dir: &Path) -> Option<OperatorRequest> {
    let text = fs::read_to_string(dir.join(REQUEST)).ok()?;
    NAMES.into_iter().find(|(_, name)| *name == text).map(|(request, _)| request)
}

/// Answers the pending request, and consumes it unless it is still waiting.
pub fn reply(dir: &Path, reply: &Reply) -> io::Result<()> {
    let written = write(dir, ANSWER, &serde_json::to_vec(reply)?);
    if !matches!(reply, Reply::Waiting(_)) {
        // The operator may have read the answer and removed the request already.
        let _ = fs::remove_file(dir.join(REQUEST));
    }
    written
}

/// Has the member that runs in `dir` carry out `request`, and returns the height after which the
/// history continues.
///
/// # Errors
/// Returns [`OperatorError`] if it refuses or has not finished within `timeout`. The request is
/// withdrawn then.
pub fn request(
    dir: &Path,
    request: OperatorRequest,
    timeout: Duration,
) -> Result<u64, OperatorError> {
    let failed = |source| OperatorError::Io { path: dir.to_owned(), source };
    let name = NAMES.into_iter().find(|(one, _)| *one == request).map_or("", |(_, name)| name);
    let deadline = Instant::now() + timeout;
    discard(dir).map_err(failed)?;
    let outcome = loop {
        let is_pending = dir.join(REQUEST).exists();
        let answer = fs::read(dir.join(ANSWER)).ok();
        let is_late = Instant::now() >= deadline;
        match answer.and_then(|bytes| serde_json::from_slice(&bytes).ok()) {
            Some(Reply::Done { height }) => break Ok(height),
            Some(Reply::Refused(why)) => break Err(OperatorError::Refused(why)),
            Some(Reply::Waiting(what)) if is_late => break Err(OperatorError::TimedOut(what)),
            None if is_late => break Err(OperatorError::NotRunning(dir.to_owned())),
            // Also repeats a request that a node discarded because it was just starting.
            _ if !is_pending => write(dir, REQUEST, name.as_bytes()).map_err(failed)?,
            _ => {}
        }
        std::thread::sleep(POLL_INTERVAL);
    };
    discard(dir).map_err(failed)?;
    outcome
}
