//! The supervisor of the SQL process: starts it, and restarts it with exponential backoff whenever
//! it exits.
//!
//! # Invariants
//! - The supervisor owns the listening socket, so the address stays bound across restarts and new
//!   connections wait in its backlog.
//! - At most one SQL process runs at a time, and none outlives the supervisor.
//! - After a [`Halt`], the rows are never loaded again. Every later process only tells its clients
//!   the reason, so a service manager sees no failure to restart either.

use super::control::{self, Halt, WorkerConfig, WorkerStatus};
use crate::error::{CliError, CliResult};
use crate::output::text::note;
use kanjo_auth::PlannerAddress;
use kanjo_runtime::backoff::Backoff;
use std::io::{self, BufReader};
use std::net::{Shutdown, TcpListener};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// The delays before restarts.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(10));
/// Uptime after which the backoff is reset.
const STABLE_UPTIME: Duration = Duration::from_mins(1);
/// Time within which the process must accept or refuse its configuration.
const START_TIMEOUT: Duration = Duration::from_secs(30);
/// Time within which the process must exit on request before it is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);
/// Interval at which the process is polled for its exit.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The signal with which a process ends when an allocation fails.
const SIGABRT: i32 = 6;

/// Everything needed to start the SQL process, any number of times.
pub struct Launcher {
    pub binary: PathBuf,
    pub listener: TcpListener,
    pub config: WorkerConfig,
    pub planner: PlannerAddress,
}

/// A running SQL process. Dropping it stops the process.
struct Worker {
    child: Child,
    control: BufReader<UnixStream>,
}

/// The way in which a process has ended.
enum Exit {
    /// It has given up.
    Halted(Halt),
    /// Anything else.
    Failure(String),
}

impl Launcher {
    fn launch(&self) -> CliResult<Worker> {
        let failed =
            |error| CliError::new("sql", format!("can't start {}: {error}", self.binary.display()));
        let mut worker = self.spawn().map_err(failed)?;
        control::send(worker.control.get_ref(), &self.config).map_err(failed)?;
        match control::receive(&mut worker.control).map_err(failed)? {
            WorkerStatus::Started { planner, secret } => self.planner.set(Some((planner, secret))),
            WorkerStatus::Failed(error) => return Err(error),
        }
        Ok(worker)
    }

    fn spawn(&self) -> io::Result<Worker> {
        let (control, theirs) = UnixStream::pair()?;
        control.set_read_timeout(Some(START_TIMEOUT))?;
        control.set_write_timeout(Some(START_TIMEOUT))?;
        let child = Command::new(&self.binary)
            .arg("worker")
            .env_remove("KANJO_PASSPHRASE")
            .env_remove(crate::connect::API_KEY_VARIABLE)
            .stdin(OwnedFd::from(theirs))
            .stdout(OwnedFd::from(self.listener.try_clone()?))
            // Only the supervisor receives Ctrl-C, so it does not mistake it for a crash.
            .process_group(0)
            .spawn()?;
        Ok(Worker { child, control: BufReader::new(control) })
    }

    /// Keeps the process running until `stop` is disconnected.
    fn supervise(mut self, first: Worker, stop: &Receiver<()>) {
        let is_stopped_within = |time| stop.recv_timeout(time) != Err(RecvTimeoutError::Timeout);
        let (mut launched, mut backoff) = (Ok(first), BACKOFF);
        loop {
            let started = Instant::now();
            let exit = match launched {
                Ok(mut worker) => loop {
                    match worker.child.try_wait() {
                        Ok(Some(status)) => break self.classify_exit(&mut worker, status),
                        Ok(None) if is_stopped_within(POLL_INTERVAL) => return,
                        Ok(None) => {}
                        Err(error) => break Exit::Failure(format!("can't be monitored ({error})")),
                    }
                },
                Err(CliError { message, .. }) => {
                    Exit::Failure(format!("did not start ({message})"))
                }
            };
            self.planner.set(None);
            if started.elapsed() >= STABLE_UPTIME {
                backoff.reset();
            }
            match exit {
                Exit::Halted(halt) => {
                    note(&format!("error: {}", halt.0));
                    self.config.halt = Some(halt);
                }
                Exit::Failure(problem) => {
                    let delay = backoff.next_delay();
                    note(&format!("warning: the SQL server {problem}; restarting it in {delay:?}"));
                    if is_stopped_within(delay) {
                        return;
                    }
                }
            }
            launched = self.launch();
        }
    }

    fn classify_exit(&self, worker: &mut Worker, status: ExitStatus) -> Exit {
        if let Ok(halt) = control::receive(&mut worker.control) {
            return Exit::Halted(halt);
        }
        let limit = self.config.limits.memory_mib();
        Exit::Failure(match status.signal() {
            Some(SIGABRT) => {
                format!("aborted, probably at its memory limit (--sql-memory-mib {limit})")
            }
            _ => format!("exited ({status})"),
        })
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        // Each step fails only if the process has already exited.
        let _ = self.control.get_ref().shutdown(Shutdown::Both);
        let deadline = Instant::now() + STOP_TIMEOUT;
        while matches!(self.child.try_wait(), Ok(None)) && Instant::now() < deadline {
            std::thread::sleep(POLL_INTERVAL);
        }
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// A running supervisor. Dropping it stops the SQL process and waits for its exit.
pub struct Supervisor(Option<(Sender<()>, JoinHandle<()>)>);

impl Supervisor {
    /// Starts the SQL process. Only this first start reports its error; later ones are retried.
    pub fn start(launcher: Launcher) -> CliResult<Self> {
        let first = launcher.launch()?;
        let (stop, stopped) = channel();
        let thread = std::thread::Builder::new()
            .name("kanjo-sql-supervisor".to_owned())
            .spawn(move || launcher.supervise(first, &stopped))
            .map_err(|error| CliError::new("sql", format!("can't start a thread: {error}")))?;
        Ok(Self(Some((stop, thread))))
    }
}

impl Drop for Supervisor {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.0.take() {
            drop(stop);
            // A panic there has already been printed, and has stopped the process.
            let _ = thread.join();
        }
    }
}
