//! The storage simulation: the production [keeper, scrubber and salvage](kanjo_replica::history) on
//! faulty disks, through outages, bit flips, truncations, snapshot joins, pruning and moves.
//!
//! Consensus is not simulated here. The members append the blocks of one recorded
//! [cluster run](crate::simulate). Their rounds interleave, and so act on stale statuses.
//!
//! # Checks
//! - No release leaves a block short of its copies, or precedes its backup.
//! - A member whose Raft log has become shorter has recorded a loss.
//! - After each fault, and while a minority stays down, the copies return and all damage goes.
//! - Every member then reads every retained block, byte for byte, and blames no honest peer.

mod member;

use crate::rng::SimRng;
use crate::{Options, simulate};
use bytes::Bytes;
use kanjo_replica::history::{CertifiedEntry, Heights, History, Retention, Round};
use kanjo_store::faults::FaultyDisk;
use kanjo_transport::bus::Topic;
use kanjo_types::Genesis;
use member::{FILE_BYTES, Process};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

/// The faults of one run.
const EPISODES: u64 = 8;
/// The number of ticks within which the members must have healed, and the length of one.
const HEALING_TICKS_MAX: usize = 80;
const TICK: Duration = Duration::from_secs(3);
/// The distance between snapshots, in blocks.
const SNAPSHOT_INTERVAL: u64 = 10;
const CHAIN_BLOCKS_MAX: usize = 130;

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error>>;

/// The final blocks of a cluster run.
struct Chain {
    genesis: Genesis,
    blocks: Vec<CertifiedEntry>,
}

static CHAIN: LazyLock<Chain> = LazyLock::new(|| {
    let options = Options { faults_ms: Some(3_000), skips_outage: true, ..Options::default() };
    // How many blocks a seed yields changes with the workload.
    let mut reports = (1..8).map(|seed| simulate(seed, options));
    let report = reports.find(|report| report.chain.len() >= CHAIN_BLOCKS_MAX / 2);
    let mut report = kanjo_types::invariant::guaranteed(report, "some run makes enough blocks");
    report.chain.truncate(CHAIN_BLOCKS_MAX);
    Chain { genesis: report.plan.genesis(), blocks: report.chain }
});

impl Chain {
    fn at(&self, heights: Range<u64>) -> &[CertifiedEntry] {
        self.blocks.get(heights.start as usize..heights.end as usize).unwrap_or_default()
    }

    fn time_ms(&self, height: u64) -> u64 {
        self.at(height..height + 1).first().map_or(0, |block| block.signed.header.time_ms)
    }
}

struct Member {
    disk: FaultyDisk,
    process: Option<Process>,
    /// The height at which its logs began.
    joined_at: u64,
    /// The height below which it has acknowledged the final entries.
    acknowledged: u64,
}

/// What all members see.
#[derive(Default)]
struct Network {
    now: Duration,
    /// The height after the newest final block.
    next_height: u64,
    serving: BTreeMap<u16, Arc<History>>,
    /// The calls that fail, by caller and callee.
    cuts: BTreeSet<(u16, u16)>,
    /// The member that alters half of the pages that it sends.
    liar: Option<u16>,
    /// The heights that each member has files for, as of its last round.
    stored: BTreeMap<u16, Heights>,
    /// Whether files are damaged, so that removing blocks may be part of a repair.
    has_damage: bool,
}

struct World {
    rng: SimRng,
    chain: &'static Chain,
    copies: Option<u16>,
    prune_after_ms: Option<u64>,
    /// The number of blocks by which member 0's backup lags, if it has one.
    backup_lag: Option<u64>,
    members: BTreeMap<u16, Mutex<Member>>,
    network: Mutex<Network>,
    violations: Mutex<Vec<String>>,
}

/// The result of a run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HistoryReport {
    /// Invariant violations. Empty if the run passed.
    pub violations: Vec<String>,
    /// The settings and the faults, in order.
    pub events: Vec<String>,
    /// The number of copies of blocks that the members did not store at the end.
    pub released: u64,
}

/// Runs the storage simulation for `seed`.
#[must_use]
pub fn simulate_history(seed: u64) -> HistoryReport {
    let (rng, chain) = (SimRng::new(seed), &*CHAIN);
    let (size, length) = (if rng.below(3) == 0 { 5u16 } else { 3 }, chain.blocks.len() as u64);
    let member = |number| {
        let disk = FaultyDisk::new(rng.next_u64());
        (number, Mutex::new(Member { disk, process: None, joined_at: 0, acknowledged: 0 }))
    };
    let world = Arc::new(World {
        chain,
        copies: (rng.below(3) > 0).then_some(size.div_ceil(2)),
        prune_after_ms: (rng.below(3) == 0).then(|| chain.time_ms(length / 3) - chain.time_ms(2)),
        backup_lag: (rng.below(3) == 0).then_some(length / 2),
        members: (0..size).map(member).collect(),
        network: Mutex::default(),
        violations: Mutex::default(),
        rng,
    });
    let settings = (size, world.copies, world.prune_after_ms, world.backup_lag);
    let mut events = vec![format!("members, copies, pruning and backup lag: {settings:?}")];
    let result = (0..=EPISODES).try_for_each(|episode| {
        world.network.lock().next_height = length * (episode + 4) / (EPISODES + 4);
        world.members.keys().try_for_each(|number| world.start(*number))?;
        // A fault begins in the middle of the moves that the new blocks and members cause.
        (0..world.rng.between(1, 4)).try_for_each(|_| world.tick())?;
        if episode < EPISODES {
            world.inject_fault(&mut events)?;
        }
        world.heal()
    });
    let mut violations = std::mem::take(&mut *world.violations.lock());
    violations.extend(result.err().map(|error| error.to_string()));
    let released = world.network.lock().stored.values().map(|it| length - it.len()).sum();
    HistoryReport { violations, events, released }
}

impl World {
    fn peers_of(&self, me: u16) -> Vec<u16> {
        self.members.keys().copied().filter(|number| *number != me).collect()
    }

    fn any_member(&self) -> u16 {
        self.rng.below_as(self.members.len() as u64)
    }

    fn member(&self, number: u16) -> Outcome<parking_lot::MutexGuard<'_, Member>> {
        Ok(self.members.get(&number).ok_or("no such member")?.lock())
    }

    fn call(&self, from: u16, to: &[u16], topic: Topic, body: &[u8]) -> Vec<(u16, Bytes)> {
        let answer = |peer: &u16| {
            let network = self.network.lock();
            let history =
                network.serving.get(peer).filter(|_| !network.cuts.contains(&(from, *peer)))?;
            if topic == Topic::Placement {
                return Some((*peer, history.answer_status()?));
            }
            let mut page = history.answer(body).ok()?.to_vec();
            if network.liar == Some(*peer) && self.rng.below(2) == 0 {
                let at: usize = self.rng.below_as(page.len() as u64);
                *page.get_mut(at)? ^= 4;
            }
            Some((*peer, page.into()))
        };
        let responses = to.iter().filter_map(answer).collect();
        // Other members act while these responses are on their way.
        while topic == Topic::Placement && self.rng.below(3) == 0 {
            self.step(self.any_member());
        }
        responses
    }

    fn start(self: &Arc<Self>, number: u16) -> Outcome {
        let mut member = self.member(number)?;
        if member.process.is_none() {
            let (process, has_loss) = Process::start(self, number, &member.disk, member.joined_at)?;
            if process.entries.next_height() < member.acknowledged && !has_loss {
                return Err(format!("member {number} forgot entries, and recorded no loss").into());
            }
            member.acknowledged = process.next_height();
            let mut network = self.network.lock();
            network.serving.insert(number, process.history.clone());
            network.stored.insert(number, process.stored());
            member.process = Some(process);
        }
        Ok(())
    }

    /// Cuts a member's power.
    fn stop(&self, number: u16) -> Outcome {
        let mut member = self.member(number)?;
        (member.disk, member.process) = (member.disk.crash(self.rng.next_u64()), None);
        self.network.lock().serving.remove(&number);
        Ok(())
    }

    fn snapshot_height(&self) -> u64 {
        (self.network.lock().next_height / SNAPSHOT_INTERVAL - 1) * SNAPSHOT_INTERVAL
    }

    /// Returns the blocks that are within the retention time, and the newest one in the backup.
    fn retained(&self) -> (Range<u64>, Option<u64>) {
        let end = self.network.lock().next_height;
        let before_ms = self.prune_after_ms.map_or(0, |age| self.chain.time_ms(end - 1) - age);
        let start = (0..end).find(|height| self.chain.time_ms(*height) >= before_ms).unwrap_or(end);
        (start..end, self.backup_lag.map(|lag| end.saturating_sub(lag)))
    }

    /// Lets a member catch up and run a round, unless it is down or in the middle of one.
    fn step(&self, number: u16) {
        let Some(mut member) = self.members.get(&number).and_then(Mutex::try_lock) else { return };
        let Member { process: Some(process), acknowledged, .. } = &mut *member else { return };
        let ((retained, backup), now) = (self.retained(), self.network.lock().now);
        let round = Round {
            now,
            time_ms: self.chain.time_ms(retained.end - 1),
            peers: self.peers_of(number),
            copies: self.copies,
            snapshot_height: self.snapshot_height(),
            retention: Retention {
                prune_after_ms: self.prune_after_ms,
                backed_up_to: backup.filter(|_| number == 0),
            },
            needed_from_ms: None,
            free_bytes: 1 << 30,
            file_bytes: FILE_BYTES,
            has_unopened_logs: false,
            is_current: true,
        };
        while let from = process.next_height()
            && from < retained.end
        {
            let heights = from..retained.end.min(from + self.rng.between(1, 5));
            if process.append(self.chain, heights, self.rng.below(2) == 0).is_err() {
                return;
            }
            *acknowledged = process.next_height();
        }
        let before = process.stored();
        self.network.lock().stored.insert(number, before.clone());
        // A failed round is repeated. If it keeps failing, the member does not heal.
        let _ = process.run(&round);
        let (released, mut network) = (before.without(&process.stored()), self.network.lock());
        network.stored.insert(number, process.stored());
        let levels = Heights::coverage(network.stored.values(), self.members.len().div_ceil(2));
        let short = released.within(retained).without(&levels.last().cloned().unwrap_or_default());
        let early = released.within(backup.unwrap_or(u64::MAX)..u64::MAX);
        for (heights, why) in [(short, "short of copies"), (early, "not backed up")] {
            if !heights.is_empty() && !network.has_damage {
                self.violations.lock().push(format!("member {number} released {heights}: {why}"));
            }
        }
    }

    fn tick(self: &Arc<Self>) -> Outcome {
        self.network.lock().now += TICK;
        for &number in self.members.keys() {
            self.step(number);
            if self
                .member(number)?
                .process
                .as_ref()
                .is_some_and(|it| it.keeper.scrubber.needs_salvage)
            {
                self.stop(number)?;
                self.start(number)?;
            }
        }
        Ok(())
    }

    /// Injects one kind of fault into a minority.
    fn inject_fault(self: &Arc<Self>, events: &mut Vec<String>) -> Outcome {
        let victims: BTreeSet<u16> =
            (0..self.members.len() / 2).map(|_| self.any_member()).collect();
        let kind = self.rng.below(7);
        let liar = self.any_member();
        self.network.lock().liar = (self.rng.below(3) == 0).then_some(liar);
        for &victim in &victims {
            let what = match kind {
                0 => self.stop(victim).map(|()| "stays down".to_owned())?,
                1 => {
                    self.member(victim)?.disk.crash_after(self.rng.below(30));
                    (0..3).try_for_each(|_| self.tick())?;
                    self.stop(victim)?;
                    self.start(victim)?;
                    "loses power in the middle of a write".to_owned()
                }
                2 => {
                    self.stop(victim)?;
                    let (disk, joined_at) =
                        (FaultyDisk::new(self.rng.next_u64()), self.snapshot_height());
                    *self.member(victim)? =
                        Member { disk, process: None, joined_at, acknowledged: 0 };
                    self.start(victim)?;
                    "is wiped, and joins from a snapshot".to_owned()
                }
                3 => {
                    for _ in 0..6 {
                        let cuts =
                            self.members.keys().map(|_| (self.any_member(), self.any_member()));
                        self.network.lock().cuts = cuts.collect();
                        (0..self.rng.between(1, 6)).try_for_each(|_| self.tick())?;
                    }
                    self.network.lock().cuts.clear();
                    "and the others disagree on who is alive".to_owned()
                }
                _ => self.damage(victim)?,
            };
            events.push(format!("member {victim} {what}"));
        }
        Ok(())
    }

    /// Flips a bit in one of a member's files or truncates it, while it runs or is down.
    fn damage(self: &Arc<Self>, victim: u16) -> Outcome<String> {
        let is_down = self.rng.below(2) == 0;
        if is_down {
            self.stop(victim)?;
        }
        let disk = self.member(victim)?.disk.clone();
        let part =
            self.rng.pick(&["/log/0", "/log/0", "/certificates/0", "/history/"]).unwrap_or("");
        let mut files = disk.files();
        files.retain(|path| path.to_string_lossy().contains(part));
        files.sort();
        let skipped = self.rng.below(files.len().max(1) as u64) * self.rng.below(2);
        let Some(path) = files.iter().nth_back(skipped as usize) else {
            return self.start(victim).map(|()| "restarts".to_owned());
        };
        let bytes = disk.get(path)?;
        let offset = self.rng.below(bytes.iter().rposition(|it| *it != 0).unwrap_or(0) as u64 + 1);
        let is_flip = !bytes.is_empty() && (!is_down || self.rng.below(3) > 0);
        match is_flip {
            true => disk.flip(path, offset, 4)?,
            false => disk.put(path, bytes.get(..offset as usize).unwrap_or_default())?,
        }
        self.network.lock().has_damage = true;
        let what = format!(
            "has {} damaged at {offset} (flip: {is_flip}, down: {is_down})",
            path.display()
        );
        self.start(victim).map_err(|error| format!("{what}: {error}"))?;
        Ok(what)
    }

    /// Runs until every live member has scrubbed everything and counts all copies, and then
    /// compares what they hold and serve with the chain.
    fn heal(self: &Arc<Self>) -> Outcome {
        let (mut calm, mut ticks) = (0, 0);
        // Long enough for a whole pass of each scrubber.
        while calm < 10 {
            self.tick()?;
            let serving = self.network.lock().serving.clone();
            let unhealed =
                serving.iter().map(|(number, it)| (number, it.census())).find(|(_, it)| {
                    it.copies_min < it.copies.min(serving.len())
                        || it.to_fetch > 0
                        || !it.damaged.is_empty()
                });
            (calm, ticks) = (if unhealed.is_some() { 0 } else { calm + 1 }, ticks + 1);
            if let Some((number, census)) = unhealed.filter(|_| ticks > HEALING_TICKS_MAX) {
                return Err(format!("member {number} does not heal: {census:?}").into());
            }
        }
        let mut network = self.network.lock();
        (network.liar, network.has_damage) = (None, false);
        let (serving, stored) = (network.serving.clone(), network.stored.clone());
        drop(network);
        let (retained, reader) = (self.retained().0, self.any_member());
        let is_behind = |number: &&u16| stored.get(number).is_none_or(|it| it.end() < retained.end);
        if let Some(number) = serving.keys().find(is_behind) {
            return Err(format!("member {number} does not catch up").into());
        }
        for (height, block) in retained.clone().zip(self.chain.at(retained)) {
            let mut copies = 0;
            for (number, history) in &serving {
                let found = match stored.get(number).is_some_and(|it| it.contains(height)) {
                    true => history.read_local(height).inspect(|_| copies += 1),
                    false if *number == reader => history.read(height).ok(),
                    false => continue,
                };
                if found.is_none_or(|found| found.encode() != block.encode()) {
                    return Err(format!("member {number} does not return block {height}").into());
                }
            }
            if copies < self.copies.map_or(serving.len(), usize::from) {
                return Err(format!("block {height} has only {copies} copies").into());
            }
        }
        Ok(())
    }
}
