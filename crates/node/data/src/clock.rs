//! The node's time: the machine's clocks, the [ledger clock](kanjo_replica::clock) derived from
//! them, and the file that carries it across restarts.
//!
//! ```text
//! DIR/clock := boot_id:text  monotonic_ms:u64  time_ms:u64  SHA-256 of the preceding bytes
//! ```
//! The encoding is Borsh. Without a usable file, the newest block gives the last known time.
//!
//! # Invariants
//! - The rest of the node reads the wall clock only through the ledger clock.

use crate::config::Config;
use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_api::health::{ClockStatus, Problem};
pub use kanjo_replica::clock::Reading;
use kanjo_replica::clock::{ClockProblem, LedgerClock, Prior};
use kanjo_runtime::files::Readers;
use kanjo_types::{Header, codec};
use parking_lot::{Mutex, MutexGuard};
use rustix::time::{ClockId, clock_gettime};
use sha2::{Digest as _, Sha256};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Interval at which the clocks are compared while nothing else reads them.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Interval at which the clock file is refreshed.
const SAVE_INTERVAL_MS: u64 = 60_000;
/// Change of the ledger clock, apart from passing time, that is saved at once.
const SAVE_STEP_MS: u128 = 100;

/// A machine's clocks, behind a trait so that tests can control time.
pub trait Clock: Send + Sync {
    /// Reads the wall clock and the monotonic clock.
    fn read(&self) -> Reading;

    /// Identifies the origin of the monotonic clock; `None` if that is unknown.
    fn boot_id(&self) -> Option<String>;
}

/// The operating system's clocks.
#[derive(Debug, Clone, Copy, Default)]
pub struct SystemClock;

impl Clock for SystemClock {
    fn read(&self) -> Reading {
        #[cfg(target_os = "linux")]
        const MONOTONIC: ClockId = ClockId::Boottime;
        #[cfg(not(target_os = "linux"))]
        const MONOTONIC: ClockId = ClockId::Monotonic;
        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        // In this order, a stall between the two makes the wall clock seem late, never early.
        let wall = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let monotonic = Duration::try_from(clock_gettime(MONOTONIC)).unwrap_or_default();
        Reading { wall_ms: millis(wall), monotonic_ms: millis(monotonic) }
    }

    fn boot_id(&self) -> Option<String> {
        let id = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
        Some(id.trim().to_owned())
    }
}

/// The content of the clock file.
#[derive(BorshSerialize, BorshDeserialize)]
struct Record {
    /// Empty if unknown.
    boot_id: String,
    monotonic_ms: u64,
    time_ms: u64,
}

fn path(dir: &Path) -> PathBuf {
    dir.join("clock")
}

fn save(dir: &Path, source: &dyn Clock, checkpoint: Reading) -> io::Result<()> {
    let Reading { wall_ms: time_ms, monotonic_ms } = checkpoint;
    let boot_id = source.boot_id().unwrap_or_default();
    let bytes = codec::to_bytes(&Record { boot_id, monotonic_ms, time_ms });
    let content = [bytes.as_slice(), &Sha256::digest(&bytes)].concat();
    kanjo_runtime::files::replace(&path(dir), &content, Readers::Anyone)
}

fn load(dir: &Path) -> Option<Record> {
    let bytes = std::fs::read(path(dir)).ok()?;
    let intact =
        bytes.split_last_chunk::<32>().filter(|(body, sum)| Sha256::digest(body)[..] == sum[..]);
    let record = intact.and_then(|(body, _)| codec::from_bytes(body).ok());
    if record.is_none() {
        tracing::warn!(file = %path(dir).display(), "ignoring the damaged clock file");
    }
    record
}

/// Returns what is known about the time in `dir`, whose newest block is dated `last_block_ms`.
fn prior(
    dir: &Path,
    source: &dyn Clock,
    last_block_ms: Option<u64>,
    downtime_max_ms: u64,
) -> Prior {
    match load(dir) {
        Some(Record { boot_id, monotonic_ms, time_ms })
            if source.boot_id() == Some(boot_id.clone()) =>
        {
            Prior::SameBoot(Reading { wall_ms: time_ms, monotonic_ms })
        }
        record => match record.map(|record| record.time_ms).max(last_block_ms) {
            Some(last_ms) => Prior::OtherBoot { last_ms, downtime_max_ms },
            None => Prior::None,
        },
    }
}

/// Records the current time in the new data directory `dir`, so that even the first start notices
/// a wrong clock.
///
/// # Errors
/// Fails if the file cannot be written.
pub fn initialize(dir: &Path) -> io::Result<()> {
    save(dir, &SystemClock, SystemClock.read())
}

/// Returns the current time for maintenance of the stopped node in `dir`: the wall clock, but no
/// later than the node itself would believe.
#[must_use]
pub fn offline_time_ms(dir: &Path) -> u64 {
    let now = SystemClock.read();
    match prior(dir, &SystemClock, None, 0) {
        Prior::OtherBoot { last_ms, .. } => last_ms.min(now.wall_ms),
        prior => LedgerClock::start(now, prior).time_ms().min(now.wall_ms),
    }
}

/// The ledger clock of a running node.
pub struct NodeClock {
    dir: PathBuf,
    source: Arc<dyn Clock>,
    clock: Mutex<LedgerClock>,
    /// The checkpoint in the clock file. It is locked first, so that an older one cannot follow.
    saved: Mutex<Option<Reading>>,
}

impl NodeClock {
    /// Resumes the clock of a node whose newest block has the header `last`, among so many voters.
    pub fn open(config: &Config, source: Arc<dyn Clock>, last: &Header, voters: usize) -> Self {
        // A genesis may be written long before its ledger starts.
        let last_block_ms = (last.height > 0).then_some(last.time_ms);
        let prior = prior(&config.data, &*source, last_block_ms, config.downtime_max_ms);
        let mut clock = LedgerClock::start(source.read(), prior);
        clock.set_voters(voters);
        if let Some(Err(error)) = config.confirmed_time_ms.map(|time_ms| clock.confirm(time_ms)) {
            tracing::warn!(%error, "ignoring --confirm-clock");
        }
        let (dir, clock) = (config.data.clone(), Mutex::new(clock));
        let opened = Self { dir, source, clock, saved: Mutex::default() };
        opened.save_or_warn(false);
        opened
    }

    /// Writes the clock file if it is out of date, or if `is_forced`. An unconfirmed time is never
    /// written.
    ///
    /// # Errors
    /// Fails if the file cannot be written.
    pub fn save(&self, is_forced: bool) -> io::Result<()> {
        let offset = |at: Reading| i128::from(at.wall_ms) - i128::from(at.monotonic_ms);
        let mut saved = self.saved.lock();
        let Some(checkpoint) = self.now().checkpoint() else { return Ok(()) };
        let is_current = saved.is_some_and(|saved| {
            saved.monotonic_ms.abs_diff(checkpoint.monotonic_ms) <= SAVE_INTERVAL_MS
                && offset(saved).abs_diff(offset(checkpoint)) <= SAVE_STEP_MS
        });
        if is_current && !is_forced {
            return Ok(());
        }
        *saved = Some(checkpoint);
        save(&self.dir, &*self.source, checkpoint)
    }

    fn save_or_warn(&self, is_forced: bool) {
        if let Err(error) = self.save(is_forced) {
            tracing::warn!(%error, "cannot write the clock file");
        }
    }

    /// Advances the ledger clock to the present and locks it.
    pub fn now(&self) -> MutexGuard<'_, LedgerClock> {
        let mut clock = self.clock.lock();
        clock.observe(self.source.read());
        clock
    }

    /// Returns the clock's state for the API, given the time of the newest block.
    pub(crate) fn status(&self, last_block_ms: u64) -> ClockStatus {
        let clock = self.now();
        let alert = clock.problem(last_block_ms).map(|it| Problem::new(it.code(), it));
        ClockStatus { time_ms: clock.time_ms(), system_time_ms: clock.reading().wall_ms, alert }
    }

    /// Logs alerts and keeps the clock file up to date, until `last_block_ms` returns `None`
    /// because the node stops.
    pub fn monitor(&self, last_block_ms: impl Fn() -> Option<u64>) {
        let mut logged = None;
        loop {
            let (last_block_ms, clock) = (last_block_ms(), self.now().clone());
            self.save_or_warn(last_block_ms.is_none());
            let Some(last_block_ms) = last_block_ms else { return };
            let problem = clock.problem(last_block_ms);
            // That is the state of every starting member. If it lasts, readiness reports it.
            if problem != logged && problem != Some(ClockProblem::NoMajority) {
                logged = problem;
                let (time_ms, system_time_ms) = (clock.time_ms(), clock.reading().wall_ms);
                match problem {
                    Some(problem) => {
                        tracing::error!(time_ms, system_time_ms, "clock alert: {problem}")
                    }
                    None => tracing::warn!("the clock alert has ended"),
                }
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}
