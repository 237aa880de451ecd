//! The untimed set-up of the e-money experiment: its memory and disk space, and its accounts.
//!
//! Three nodes on one machine would each create and store the same millions of accounts. Instead
//! the first creates them while the others are out of the quorum, and those then get its files.
//!
//! # Invariants
//! - The accounts are ordinary transactions in the log, which the audit executes again.
//! - Within each partition they are created in the order of their numbers. The state is thus laid
//!   out as if all had been, and consecutive payers are in unrelated parts of it.
//! - Only files that a node never modifies are shared.

use crate::bench::accounts::Workload;
use crate::bench::growth::disk_bytes;
use crate::bench::members::{TestCluster, wait_until};
use crate::bench::metrics::MetricsSample;
use crate::bench::prepare;
use kanjo_cli_devnet::load::{cores, on_all_cores, on_threads};
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::format::{bytes, increase};
use kanjo_cli_kit::output::text::{grouped, note};
use kanjo_types::PublicKey;
use kanjo_types::record::RowKey;
use std::path::Path;
use std::time::{Duration, Instant};
use std::{fs, io};

/// Indices of the two nodes that go offline. The first node stays up and takes all traffic.
pub const OFFLINE_NODES: [usize; 2] = [2, 1];
/// Timeout for a member to leave the quorum or to be ejected.
const EJECTION_TIMEOUT: Duration = Duration::from_secs(120);
/// Timeout for a node to finish its background work.
const STEP_TIMEOUT: Duration = Duration::from_secs(1_800);
/// The directories of a member that follow from its blocks alone.
const LEDGER_DIRS: [&str; 4] = ["log", "certificates", "state", "index"];

/// Disk bytes per account and its payment, for three nodes and the audit; what a witness adds; and
/// what each member preallocates. `docs/benchmarks.md` has the parts.
const DISK_BYTES_PER_ACCOUNT: u64 = 5_000;
const WITNESS_BYTES_PER_ACCOUNT: u64 = 1_000;
const DISK_BYTES_FIXED: u64 = 1 << 30;
/// What is needed besides if compactions rewrite all the shared tables of the state store.
const UNSHARED_BYTES_PER_ACCOUNT: u64 = 1_000;
/// The cache that an account needs in each node: for the filters and block indexes of the state
/// store, and so that one partition fits while it is created.
const CACHE_BYTES_PER_ACCOUNT: u64 = 100;
/// The three nodes and the audit each get one of this many parts of the memory as their cache. More
/// than half then remains for the page cache, which serves the reads of payers' rows.
const MEMORY_PARTS: u64 = 12;

/// Prints a line of progress.
pub fn say(ctx: &Context, text: &str) {
    if !ctx.json {
        note(&format!("  {text}"));
    }
}

/// What the machine can give to each process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Resources {
    cache_mib: u64,
}

impl Resources {
    /// Refuses a run that would fail half an hour in. `witnesses` has a number for each pass, and
    /// `keeps_data` says whether their data is on the disk at the same time.
    pub fn check(
        ctx: &Context,
        dir: &Path,
        accounts: u64,
        witnesses: &[usize],
        keeps_data: bool,
    ) -> CliResult<Self> {
        let per_pass = witnesses.iter().map(|count| {
            let each = DISK_BYTES_PER_ACCOUNT + *count as u64 * WITNESS_BYTES_PER_ACCOUNT;
            DISK_BYTES_FIXED + accounts * each
        });
        let disk = if keeps_data { per_pass.sum() } else { per_pass.max().unwrap_or(0) };
        // An interrupted run has already taken a part of its space.
        let taken = disk_bytes(dir).map_err(|error| CliError::file(dir, error))?;
        let free = kanjo_node::persist::data::disk_free(dir).map_or(u64::MAX, |free| free + taken);
        let memory = kanjo_limits::Memory::of_process().mib() as u64;
        let resources = Self::fit(accounts, disk, free, memory.saturating_mul(1 << 20))?;
        let worst = disk + accounts * UNSHARED_BYTES_PER_ACCOUNT;
        let [least, most, cache] = [disk, worst, resources.cache_mib << 20].map(bytes);
        say(ctx, &format!("This needs {least} to {most} of disk space; each cache has {cache}"));
        if free < worst {
            note(&format!("warning: only {} are free, so the disk may fill up", bytes(free)));
        }
        Ok(resources)
    }

    fn fit(accounts: u64, disk: u64, free: u64, memory: u64) -> CliResult<Self> {
        let lack = |what: &str, needed, available| {
            let (accounts, needed, available) =
                (grouped(accounts), bytes(needed), bytes(available));
            format!("{accounts} accounts need {needed} of {what}, but there are only {available}")
        };
        if free < disk {
            let next =
                "use fewer --accounts, one pass with --only, or another disk: set TMPDIR=DIR";
            return Err(CliError::new("disk", lack("free disk space", disk, free)).hint(next));
        }
        let cache = accounts * CACHE_BYTES_PER_ACCOUNT;
        if memory < cache * MEMORY_PARTS {
            let message = lack("memory", cache * MEMORY_PARTS, memory);
            return Err(CliError::new("memory", message).hint("use fewer --accounts"));
        }
        Ok(Self { cache_mib: (memory / MEMORY_PARTS) >> 20 })
    }

    /// Returns the option that gives a node or an audit its cache.
    pub fn cache_args(self) -> Vec<String> {
        vec!["--cache-mib".to_owned(), self.cache_mib.to_string()]
    }
}

/// Stops or kills a node. The first of the two must be out of the quorum before the second goes.
pub fn take_offline(members: &mut TestCluster, index: usize, planned: bool) -> CliResult {
    members.halt(index, planned)?;
    let must_be_out = planned || OFFLINE_NODES.first() == Some(&index);
    if must_be_out && !wait_until(EJECTION_TIMEOUT, || members.is_out(index).unwrap_or(false)) {
        return Err(CliError::new("quorum", "a node was still in the quorum after 2 minutes"));
    }
    Ok(())
}

/// Gives all nodes the accounts of `bench`. The cluster is stopped before and after, and the
/// [`OFFLINE_NODES`] are out of its quorum. After an interruption it can be repeated. It calls
/// `on_progress` from time to time.
pub fn run(
    ctx: &Context,
    mut members: TestCluster,
    bench: &Workload,
    on_progress: &mut dyn FnMut() -> CliResult,
) -> CliResult {
    let dirs = members.dirs();
    members
        .resume(&(0..dirs.len()).filter(|it| !OFFLINE_NODES.contains(it)).collect::<Vec<_>>())?;
    let client = members.executors().swap_remove(0);
    say(ctx, &format!("Deriving {} keys", grouped(bench.config.accounts)));
    // One transaction creates a chunk, so the first account shows whether all of it exists.
    let create = |chunk: &[(u64, PublicKey)]| {
        let Some((first, _)) = chunk.first() else { return Ok(0) };
        match client.wallet(bench.wallet(*first)?) {
            Err(error) if error.is_not_found() => prepare::submit(&client, &bench.create(chunk))?,
            found => return found.map(|_| 0).map_err(CliError::from),
        }
        Ok(chunk.len() as u64)
    };
    let (partitions, started) = (keys_by_partition(bench)?, Instant::now());
    let (mut existing, mut created) = (0, 0);
    for (done, accounts) in (1..).zip(partitions) {
        let chunks: Vec<_> = accounts.chunks(bench.config.chunk_size() as usize).collect();
        let work = |at| create(chunks.get(at).copied().unwrap_or_default());
        created += on_threads(3 * cores(), chunks.len(), work)?.iter().sum::<u64>();
        existing += accounts.len() as u64;
        on_progress()?;
        if done % 4 == 0 && created > 0 {
            let taken = started.elapsed().as_secs();
            let left = taken * (bench.config.accounts - existing) / created;
            say(
                ctx,
                &format!("{taken:>5} s  {} accounts; about {left} s to go", grouped(existing)),
            );
        }
    }
    say(ctx, "Waiting for the first node's index and compactions");
    let mut before = MetricsSample::fetch(&client)?.cpu;
    let is_idle = wait_until(STEP_TIMEOUT, || {
        std::thread::sleep(Duration::from_secs(2));
        let Ok(now) = MetricsSample::fetch(&client) else { return false };
        now.index_lag == 0 && increase(std::mem::replace(&mut before, now.cpu), now.cpu) < 0.5
    });
    if !is_idle {
        return Err(CliError::new("setup", "the first node was still busy after 30 minutes"));
    }
    members.stop()?;
    let Some(source) = dirs.first() else { return Ok(()) };
    for dir in OFFLINE_NODES.iter().filter_map(|index| dirs.get(*index)) {
        for name in LEDGER_DIRS {
            let target = dir.join(name);
            let copied = remove(&target).and_then(|()| copy(&source.join(name), &target));
            copied.map_err(|error| CliError::file(&target, error))?;
        }
    }
    on_progress()
}

/// Removes a directory, if it exists.
pub fn remove(dir: &Path) -> io::Result<()> {
    if dir.exists() { fs::remove_dir_all(dir) } else { Ok(()) }
}

/// Returns the number and the key of every account, by partition.
///
/// An insertion changes the row with the next smaller key. In the order of the accounts' numbers
/// that would be a random read of the disk, whereas one partition fits in the cache.
fn keys_by_partition(bench: &Workload) -> CliResult<Vec<Vec<(u64, PublicKey)>>> {
    const BATCH: u64 = 1 << 16;
    let accounts = bench.config.accounts;
    let mut partitions = std::collections::BTreeMap::<u16, Vec<_>>::new();
    for first in (1..=accounts).step_by(BATCH as usize) {
        let keys = on_all_cores(BATCH.min(accounts + 1 - first) as usize, |offset| {
            let number = first + offset as u64;
            let (key, user, _) = bench.payer(number)?;
            Ok((RowKey::user(user).partition(), (number, key.public())))
        })?;
        keys.into_iter().for_each(|(at, account)| partitions.entry(at).or_default().push(account));
    }
    Ok(partitions.into_values().collect())
}

/// Copies a directory. Sealed log segments, which have a sidecar, sorted runs and the tables of LSM
/// trees are immutable, so they become hard links.
fn copy(source: &Path, target: &Path) -> io::Result<()> {
    fs::create_dir(target)?;
    fs::set_permissions(target, fs::metadata(source)?.permissions())?;
    for entry in fs::read_dir(source)? {
        let entry = entry?;
        let (from, to) = (entry.path(), target.join(entry.file_name()));
        let has_extension = |name| from.extension().is_some_and(|it| it == name);
        let is_sealed = has_extension("seg") && from.with_extension("idx").exists();
        if from.is_dir() {
            copy(&from, &to)?;
        } else if source.ends_with("tables") || has_extension("run") || is_sealed {
            fs::hard_link(&from, &to)?;
        } else {
            fs::copy(&from, &to)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::MetadataExt as _;

    #[test]
    fn a_machine_that_is_too_small_is_refused() {
        let fit = |free: u64, memory: u64| {
            Resources::fit(10_800_000, 50 << 30, free << 30, memory << 30).map_err(|it| it.code)
        };
        assert_eq!(fit(60, 24), Ok(Resources { cache_mib: 2_048 }));
        assert_eq!(fit(60, 96), Ok(Resources { cache_mib: 8_192 }));
        assert_eq!(fit(49, 24), Err("disk".to_owned()));
        assert_eq!(fit(60, 8), Err("memory".to_owned()));
    }

    #[test]
    fn only_immutable_files_are_shared() {
        let dir = tempfile::tempdir().expect("a directory");
        let (source, target) = (dir.path().join("a"), dir.path().join("b"));
        fs::create_dir_all(source.join("tables")).expect("created");
        let names = ["0.seg", "tables/7", "5f.run", "0.idx", "9.seg", "current"];
        names.iter().for_each(|name| fs::write(source.join(name), name).expect("written"));
        copy(&source, &target).expect("copied");
        let links = names.map(|name| fs::metadata(target.join(name)).expect("a file").nlink());
        assert_eq!(links, [2, 2, 2, 1, 1, 1]);
    }
}
