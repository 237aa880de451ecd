//! Sampling of each process's memory, and of each member's disk space, snapshots and backup.

use super::deployment::{Deployment, World};
use super::{Run, lock};
use crate::bench::growth::disk_bytes;
use crate::bench::metrics::{MetricsSample, anonymous_memory};
use kanjo_chaos::ProcessIds;
use kanjo_cli_kit::output::format::bytes;
use kanjo_cli_kit::output::text::grouped;
use kanjo_client::{Client, ClientAuth, Limits};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The number of samples of a long run.
const SAMPLES_MAX: u32 = 600;
const PRINT_INTERVAL: Duration = Duration::from_secs(30);

/// One member at one time. What cannot be read, because a process is down, is 0.
#[derive(Debug, Clone, Copy, Default)]
pub struct MemberSample {
    pub memory_bytes: u64,
    pub sql_memory_bytes: u64,
    pub disk_bytes: u64,
    pub snapshot_height: u64,
    /// The height at which its block log starts.
    pub first_height: u64,
    pub backup_height: u64,
}

/// The samples of a run, at even intervals from its start.
#[derive(Debug, Default)]
pub struct Samples {
    pub interval: Duration,
    pub members: BTreeMap<String, Vec<MemberSample>>,
    /// The memory of each service, in bytes.
    pub services: BTreeMap<String, Vec<u64>>,
}

/// Takes the samples.
pub struct Monitor {
    interval: Duration,
    process_ids: ProcessIds,
    auth: ClientAuth,
    /// Each member's directory and API address, by name.
    members: BTreeMap<String, (PathBuf, String)>,
}

/// Returns the numbers by which the entries of `dir` that end with `suffix` are named.
fn numbers_in(dir: &Path, suffix: &str) -> Vec<u64> {
    let names = std::fs::read_dir(dir).into_iter().flatten().flatten().map(|it| it.file_name());
    names.filter_map(|name| name.to_str()?.strip_suffix(suffix)?.parse().ok()).collect()
}

/// Returns the memory of the children of process `id`. A node's only child is its SQL server.
fn memory_of_children(id: u32) -> u64 {
    let is_child = |other: &u64| {
        let stat = std::fs::read_to_string(format!("/proc/{other}/stat")).unwrap_or_default();
        let parent = stat.rsplit_once(") ").and_then(|(_, rest)| rest.split(' ').nth(1));
        parent == Some(&id.to_string())
    };
    let children = numbers_in(Path::new("/proc"), "").into_iter().filter(is_child);
    children.filter_map(|child| anonymous_memory(child.try_into().ok()?).ok()).sum()
}

fn sample_member(id: u32, dir: &Path, api: &str, auth: &ClientAuth) -> MemberSample {
    let wait = Duration::from_secs(1);
    let limits = Limits { connect: wait, read: wait, attempts: 1, ..Limits::default() };
    let metrics =
        Client::with_auth(api, limits, auth).ok().and_then(|it| MetricsSample::fetch(&it).ok());
    MemberSample {
        memory_bytes: anonymous_memory(id).unwrap_or(0),
        sql_memory_bytes: memory_of_children(id),
        disk_bytes: disk_bytes(dir).unwrap_or(0),
        snapshot_height: numbers_in(&dir.join("snapshots"), "").into_iter().max().unwrap_or(0),
        first_height: numbers_in(&dir.join("log"), ".seg").into_iter().min().unwrap_or(0),
        backup_height: metrics.map_or(0, |metrics| metrics.backup_height),
    }
}

impl Monitor {
    /// Prepares to watch `deployment` for `duration`.
    pub fn new(deployment: &mut Deployment, duration: Duration) -> Self {
        let cluster = &mut deployment.injector.cluster;
        let (process_ids, auth) = (cluster.process_ids.clone(), cluster.auth.clone());
        let members = cluster.members();
        let members = members.map(|it| (it.name().to_owned(), (it.dir.clone(), it.api().into())));
        let interval = Duration::from_secs((duration / SAMPLES_MAX).as_secs().max(2));
        Self { interval, process_ids, auth, members: members.collect() }
    }

    /// Returns the present state of each member.
    pub fn sample_members(&self) -> BTreeMap<String, MemberSample> {
        let ids = lock(&self.process_ids).clone();
        let sample = |(name, (dir, api)): (&String, &(PathBuf, String))| {
            (
                name.clone(),
                sample_member(ids.get(name).copied().unwrap_or(u32::MAX), dir, api, &self.auth),
            )
        };
        self.members.iter().map(sample).collect()
    }

    /// Takes samples and prints the progress until the run is over.
    pub fn watch(&self, run: &Run, world: &World) -> Samples {
        let mut samples = Samples { interval: self.interval, ..Samples::default() };
        let (mut due, mut print_at) = (Duration::ZERO, PRINT_INTERVAL);
        while !run.is_over() {
            for (name, sample) in self.sample_members() {
                samples.members.entry(name).or_default().push(sample);
            }
            let ids = lock(&self.process_ids).clone();
            for (name, id) in ids.into_iter().filter(|(name, _)| !self.members.contains_key(name)) {
                samples.services.entry(name).or_default().push(anonymous_memory(id).unwrap_or(0));
            }
            if due >= print_at {
                print_at += PRINT_INTERVAL;
                let describe = |(name, all): (&String, &Vec<MemberSample>)| {
                    let MemberSample { memory_bytes, disk_bytes, first_height, .. } =
                        *all.last()?;
                    let (memory, disk) = (bytes(memory_bytes), bytes(disk_bytes));
                    Some(format!("; {name}: {memory}, disk {disk}, log from {first_height}"))
                };
                let members: String = samples.members.iter().filter_map(describe).collect();
                let sales = grouped(lock(&world.model).sales.len() as u64);
                run.log(&format!("{sales} sales paid{members}"));
            }
            due += self.interval;
            std::thread::sleep(due.saturating_sub(run.started_at.elapsed()));
        }
        samples
    }
}
