//! The keeper: decides in rounds which old blocks this member copies and which it releases.
//!
//! A member *releases* a block by deleting its own copy. Without sharding, a member wants every
//! block within its own retention time. With sharding, it wants the blocks of its partitions that
//! are within the longest retention time of any member. The live member with the lowest number
//! chooses the placement. `docs/internals/cluster.md` has an example.
//!
//! # Invariants
//! - A member stops listing a block as kept *before* the poll in which it counts the others that
//!   keep it. So of two members that release at once, the later does not count the earlier, even if
//!   they follow different placements.
//! - Only the responses of the current poll permit a release.
//! - Nothing is released that a member's continuous backup has yet to store.
//! - A member that has never answered is taken to keep everything for ever. That holds up releases,
//!   but the census misses copies only of blocks that a known retention time covers.
//!
//! # Limits
//! - A status is trusted as Raft's acknowledgements are. A member that claims blocks which it lacks
//!   is one of the minority whose loss the number of copies allows for.

use super::placement::{self, PARTITIONS, Placement, heights_of, range_of, ranges_in};
use super::scrubber::Store;
use super::{Census, CertifiedEntry, Heights, History, Holder, Retention, Scrubber, Status};
use crate::storage::layout::history_path;
use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_proof::proof::MembershipProof;
use kanjo_store::disk::{Disk, create_dir_durably, replace_durably};
use kanjo_types::codec;
use kanjo_types::hash::{Tag, digest};
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// Time without an answer after which a member's copies are replaced elsewhere.
const SILENT_AFTER: Duration = Duration::from_secs(5);
/// Age from which a block is counted. A younger one may still be on its way to a follower.
const COUNTED_AFTER: Duration = Duration::from_secs(3);
/// Limits on the files that one round writes, and on those that it fails to fetch.
const FILES_PER_ROUND_MAX: usize = 64;
const MISSES_PER_ROUND_MAX: usize = 2;
/// The free space that backfill leaves to the logs, in files.
const RESERVE_FILES: u64 = 8;
const TAG_SAVED_STATE: Tag = Tag(b"kanjo/keeper/1\0\0");

/// The inputs of a round.
#[derive(Debug, Clone)]
pub struct Round {
    /// A monotonic time.
    pub now: Duration,
    /// The ledger's time, in milliseconds since 1970-01-01 UTC.
    pub time_ms: u64,
    /// The other members that have not been removed.
    pub peers: Vec<u16>,
    /// The genesis's number of copies, if the history is sharded.
    pub copies: Option<u16>,
    /// The height of this member's newest snapshot; 0 if it has none.
    pub snapshot_height: u64,
    /// This member's settings.
    pub retention: Retention,
    /// The time from which the books of tokens need the blocks, whatever their age.
    pub needed_from_ms: Option<u64>,
    /// The free space on its disk.
    pub free_bytes: u64,
    /// The size at which a range file is closed.
    pub file_bytes: u64,
    /// Whether it has replaced logs that are not [added](History::add_replaced_logs) yet.
    pub has_unopened_logs: bool,
    /// Whether it has caught up and is not recovering. Otherwise it neither copies nor deletes.
    pub is_current: bool,
}

impl Round {
    /// Returns the number of copies that a release must leave. Any minority can then be lost.
    fn copies_needed(&self) -> usize {
        let members = self.peers.len() + 1;
        self.copies.map_or(0, usize::from).clamp(members.div_ceil(2), members)
    }
}

/// What the keeper remembers across restarts. Losing it delays pruning, and nothing else.
#[derive(Default, Clone, PartialEq, BorshSerialize, BorshDeserialize)]
pub(super) struct SavedState {
    pub memberships: Vec<MembershipProof>,
    pub expired_below: u64,
    retentions: BTreeMap<u16, Retention>,
}

impl SavedState {
    pub(super) fn load(history: &History) -> Self {
        let read = || {
            let file = history.disk.open(&history.dir.join("state")).ok()?;
            let mut bytes = vec![0; usize::try_from(file.byte_len().ok()?).ok()?];
            file.read_exact_at(&mut bytes, 0).ok()?;
            let (body, sum) = bytes.split_last_chunk()?;
            (digest(TAG_SAVED_STATE, &[body]).0 == *sum).then(|| codec::from_bytes(body).ok())?
        };
        read().unwrap_or_default()
    }

    fn store(&self, disk: &dyn Disk, dir: &Path) -> io::Result<()> {
        let mut bytes = codec::to_bytes(self);
        bytes.extend(digest(TAG_SAVED_STATE, &[&bytes]).0);
        replace_durably(disk, &dir.join("state"), &bytes)
    }
}

/// Records in a new data directory that the blocks below a height were deleted on purpose, so that
/// they do not count as lost.
///
/// # Errors
/// Fails on an I/O error.
pub fn mark_expired(disk: &dyn Disk, data: &Path, expired_below: u64) -> io::Result<()> {
    let dir = history_path(data);
    create_dir_durably(disk, &dir)?;
    SavedState { expired_below, ..SavedState::default() }.store(disk, &dir)
}

#[derive(Default)]
struct Peer {
    /// Its last response.
    status: Option<Status>,
    /// When it first missed a poll after that response; `None` if it answered the last poll.
    silent_since: Option<Duration>,
}

/// This member's blocks in one round.
struct Inventory {
    status: Status,
    wanted: Heights,
    /// The wanted blocks that it has not stored yet.
    missing: Heights,
    /// Element `i` holds the heights of which members must keep at least `i + 1` copies.
    needed: Vec<Heights>,
    /// The height from which each member retains blocks.
    retained_from: Vec<u64>,
    /// The lowest of those heights among the members whose settings are known.
    known_retained_from: u64,
}

/// The keeper of one member; see the [module](self).
pub struct Keeper {
    me: u16,
    history: Arc<History>,
    /// The member's scrubber, which each round advances.
    pub scrubber: Scrubber,
    /// The directories of replaced logs that nobody needs any more. The driver deletes them.
    pub released_logs: Vec<PathBuf>,
    saved: SavedState,
    peers: BTreeMap<u16, Peer>,
    placement: Placement,
    /// For each retention time in use, a height below which all blocks are older.
    expired: BTreeMap<u64, u64>,
    /// This member's next height in recent rounds, oldest first.
    recent: VecDeque<(Duration, u64)>,
    /// The blocks that nobody held in the last round, if all members answered in it.
    unheld: Heights,
    /// Where backfill continues, so that blocks that nobody sends do not hold up the rest.
    cursor: u64,
    is_settled: bool,
}

impl Keeper {
    /// Creates the keeper of member `me`.
    #[must_use]
    pub fn new(me: u16, history: Arc<History>, scrubber: Scrubber) -> Self {
        Self {
            me,
            saved: SavedState::load(&history),
            history,
            scrubber,
            released_logs: Vec::new(),
            peers: BTreeMap::new(),
            placement: Placement::new(),
            expired: BTreeMap::new(),
            recent: VecDeque::new(),
            unheld: Heights::default(),
            cursor: 0,
            is_settled: false,
        }
    }

    /// Runs one round, and returns whether it copied blocks, so that more may be waiting.
    ///
    /// # Errors
    /// Fails on an I/O error. The next round tries again.
    pub fn run(&mut self, round: &Round) -> io::Result<bool> {
        let passes = self.scrubber.passes;
        self.history.update_memberships();
        self.scrubber.advance(&self.history, round.now);
        self.scrubber.repair(&self.history);
        self.peers.retain(|peer, _| round.peers.contains(peer));
        let own = self.take_inventory(round);
        self.history.view.lock().status = Some(own.status.clone());
        self.poll(round);
        let protected = self.protected(round, &own);
        let available =
            self.live(round).fold(own.status.held.clone(), |all, it| all.union(&it.1.held));
        let to_fetch = own.missing.intersection(&available);
        let census = Arc::new(self.count(round, &own, &protected, &to_fetch));
        self.history.view.lock().census = census.clone();
        self.revise_placement(round, &own.status);
        // On a full disk this fails, and releasing is what frees space.
        let saved = self.save(census.expired_below);
        if !round.is_current {
            return saved.map(|()| false);
        }
        if self.scrubber.passes > passes && census.damaged.is_empty() {
            self.scrubber.remove_damaged_copies()?;
        }
        self.is_settled = self.release(&own, &protected)? && to_fetch.is_empty();
        saved.and(self.backfill(round, &to_fetch))
    }

    /// Returns the peers that have answered recently.
    fn live(&self, round: &Round) -> impl Iterator<Item = (u16, &Status)> {
        let recent = self.peers.iter().filter(|(_, peer)| !peer.is_silent(round));
        recent.filter_map(|(number, peer)| Some((*number, peer.status.as_ref()?)))
    }

    /// Returns the responses of the current poll.
    fn responses(&self) -> impl Iterator<Item = &Status> {
        self.peers
            .values()
            .filter(|it| it.silent_since.is_none())
            .filter_map(|it| it.status.as_ref())
    }

    /// Returns each member's settings, first this member's; `None` if it has never answered.
    fn retentions(&self, round: &Round) -> Vec<Option<Retention>> {
        let of = |peer| {
            let reported = self.peers.get(peer).and_then(|it| Some(it.status.as_ref()?.retention));
            reported.or(self.saved.retentions.get(peer).copied())
        };
        [Some(round.retention)].into_iter().chain(round.peers.iter().map(of)).collect()
    }

    fn backed_up_to(&self, round: &Round) -> u64 {
        let known = self.retentions(round).into_iter().flatten();
        known.filter_map(|it| it.backed_up_to).min().unwrap_or(u64::MAX)
    }

    /// Returns a height below which all blocks are dated before `before_ms`, from `known` on.
    fn first_younger(&self, mut known: u64, before_ms: u64) -> u64 {
        let history = &self.history;
        let mut low = known;
        let mut high = history.logs.heights().end;
        let mut step = 0;
        while low < high {
            // The answer is usually near the last one, so the steps start small.
            let height = low.midpoint(high).min(low.saturating_add(step));
            let own = history.logs.signed_header(height);
            match own.or_else(|| Some(history.read(height).ok()?.signed)) {
                Some(signed) if signed.header.time_ms >= before_ms => high = height,
                Some(_) => (known, low) = (height + 1, height + 1),
                // The block is unreadable, so its age is unknown: it may be pruned, or recent and
                // on an unreachable member. Advance `known` only if a later block proves to be old.
                None => low = height + 1,
            }
            step = step.saturating_mul(16).max(1);
        }
        known
    }

    fn take_inventory(&mut self, round: &Round) -> Inventory {
        let retentions = self.retentions(round);
        let ages: Vec<_> = retentions.iter().map(|it| it.as_ref()?.prune_after_ms).collect();
        self.expired.retain(|age, _| ages.contains(&Some(*age)));
        for age in ages.iter().flatten() {
            let known = self.expired.get(age).copied().unwrap_or(0);
            let expired = self.first_younger(known, round.time_ms.saturating_sub(*age));
            // The last block before that time shows that no later one is missing.
            let needed =
                round.needed_from_ms.map(|it| self.first_younger(known, it).saturating_sub(1));
            self.expired.insert(*age, expired.min(needed.unwrap_or(u64::MAX)).max(known));
        }
        let from =
            |age: &Option<u64>| age.and_then(|it| self.expired.get(&it).copied()).unwrap_or(0);
        let retained_from: Vec<u64> = ages.iter().map(from).collect();
        let known = retentions.iter().flatten();
        let known_retained_from = known.map(|it| from(&it.prune_after_ms)).min().unwrap_or(0);
        let mut files = Heights::default();
        let mut sizes = [0; PARTITIONS];
        self.history.ranges.for_each(|file| {
            files.insert(file.heights.clone());
            sizes
                .get_mut(range_of(file.heights.start).1)
                .into_iter()
                .for_each(|it| *it += file.bytes);
        });
        let log = self.history.logs.heights();
        let in_files = files
            .without(&self.scrubber.damaged_in(&[Store::Ranges]))
            .without(&self.scrubber.offline);
        let intact =
            Heights::from(log.clone()).without(&self.scrubber.damaged_in_logs()).union(&in_files);
        let (wanted, missing, kept, needed);
        if round.copies.is_some() {
            let oldest = retained_from.iter().copied().min().unwrap_or(0);
            let assigned = self.placement.get(&self.me).copied();
            // Until it has a placement, a member keeps what it has. A peer cannot release a file
            // before the new holder has it, so that must not wait for the holder's next snapshot.
            let ends = self.live(round).map(|(_, it)| it.kept.end().min(log.end));
            let end = assigned.map_or(0, |_| ends.fold(round.snapshot_height, u64::max));
            wanted = heights_of(assigned.unwrap_or(u64::MAX), oldest..log.end.max(files.end()));
            (missing, kept) =
                (wanted.within(0..end).without(&files), in_files.intersection(&wanted));
            needed = vec![Heights::from(oldest..u64::MAX); round.copies_needed()];
        } else {
            let retained: Vec<Heights> =
                retained_from.iter().map(|it| (*it..u64::MAX).into()).collect();
            wanted = retained.first().cloned().unwrap_or_default();
            (missing, kept) =
                (wanted.within(0..log.start).without(&files), intact.intersection(&wanted));
            needed = Heights::coverage(&retained, round.copies_needed());
        }
        let capacity = round.free_bytes.saturating_add(sizes.iter().sum());
        let status = Status {
            held: self.history.replaced.read().values().fold(intact, |all, it| all.union(&it.1)),
            kept,
            offline: if round.has_unopened_logs {
                (0..u64::MAX).into()
            } else {
                files.intersection(&self.scrubber.offline)
            },
            next_height: log.end,
            expired_below: self.history.census().expired_below,
            retention: round.retention,
            sizes,
            capacity_mib: u32::try_from(capacity >> 20).unwrap_or(u32::MAX),
            placement: self.placement.clone(),
            is_settled: self.is_settled,
        };
        Inventory { status, wanted, missing, needed, retained_from, known_retained_from }
    }

    fn poll(&mut self, round: &Round) {
        let mut responses = self.history.poll(&round.peers);
        let mut view = self.history.view.lock();
        view.peers.retain(|peer, _| round.peers.contains(peer));
        for number in &round.peers {
            let peer = self.peers.entry(*number).or_default();
            let held = view.peers.entry(*number).or_default();
            if let Some(status) = responses.remove(number) {
                held.clone_from(&status.held);
                *peer = Peer { status: Some(status), silent_since: None };
            } else {
                peer.silent_since.get_or_insert(round.now);
                view.failing.insert(*number);
            }
        }
    }

    /// Returns the heights that this member must not release.
    fn protected(&self, round: &Round, own: &Inventory) -> Heights {
        let kept = self.responses().chain([&own.status]).map(|status| &status.kept);
        let mut short = own.missing.clone();
        for (needed, kept) in own.needed.iter().zip(Heights::coverage(kept, own.needed.len())) {
            short = short.union(&needed.without(&kept));
        }
        // A block that this member cannot read is no copy, and keeping it helps nobody.
        let mut protected = short.intersection(&own.status.held);
        protected.insert(self.backed_up_to(round).min(own.status.next_height)..u64::MAX);
        protected
    }

    fn count(
        &mut self,
        round: &Round,
        own: &Inventory,
        protected: &Heights,
        to_fetch: &Heights,
    ) -> Census {
        self.recent.push_back((round.now, own.status.next_height));
        while self.recent.get(1).is_some_and(|(at, _)| *at + COUNTED_AFTER <= round.now) {
            self.recent.pop_front();
        }
        let oldest = own.retained_from.iter().copied().min().unwrap_or(0);
        // Peers report the height below which blocks have expired. Use the second highest report,
        // so that one lying member cannot make lost blocks look as if they had been pruned.
        let mut claims: Vec<u64> = self.responses().map(|it| it.expired_below).collect();
        claims.sort_unstable();
        let claimed =
            claims.iter().nth_back(usize::from(round.peers.len() > 1)).copied().unwrap_or(0);
        let expired = oldest.min(self.backed_up_to(round)).min(round.snapshot_height);
        let expired_below = own.status.expired_below.max(expired).max(claimed);
        let counted = Heights::from(expired_below..self.recent.front().map_or(0, |it| it.1));
        // Blocks past every retention time stay until a backup and a snapshot cover them. Their
        // copies are not replaced, so they do not count towards `copies_min`. The others may know
        // the retention time of a member that this one has never heard from, and prune by it.
        let retained = counted.within(own.known_retained_from..u64::MAX);
        let live: BTreeMap<u16, &Status> =
            self.live(round).chain([(self.me, &own.status)]).collect();
        let levels = Heights::coverage(live.values().map(|it| &it.held), live.len());
        let held = levels.first().cloned().unwrap_or_default();
        let unheld = counted.without(&held);
        let is_complete = self.responses().count() == round.peers.len();
        // A block is lost only if two rounds in a row find no copy. Members answer at different
        // moments, so one poll can miss a block that is moving between them.
        let confirmed = if is_complete { self.unheld.clone() } else { Heights::default() };
        let lost = unheld.intersection(&confirmed.union(&self.history.census().lost));
        let lost = live.values().fold(lost, |lost, it| lost.without(&it.offline));
        let is_sharded = round.copies.is_some();
        let sharded_below = if is_sharded { round.snapshot_height } else { 0 };
        let holder = |(number, status): (&u16, &&Status)| {
            let assigned = self.placement.get(number).copied().unwrap_or(0);
            (*number, Holder::new(status, assigned, expired_below.max(oldest)..sharded_below))
        };
        let unwanted_below =
            if is_sharded { sharded_below } else { own.wanted.first().unwrap_or(0) };
        let in_logs = protected.within(self.history.logs.heights().start..u64::MAX);
        let first_available = Heights::from(0..expired_below).without(&held).end();
        let damaged =
            self.scrubber.damaged_in(&[Store::Entries, Store::Certificates, Store::Ranges]);
        let census = Census {
            copies: match is_sharded {
                true => round.copies_needed(),
                false => {
                    own.retained_from.iter().filter(|it| **it <= own.known_retained_from).count()
                }
            },
            copies_min: levels.iter().take_while(|it| retained.without(it).is_empty()).count(),
            expired_below,
            first_available,
            unreachable: unheld.without(&lost),
            lost,
            // A pruned block has no copy to repair it from, and goes when its file is pruned.
            damaged: damaged.within(first_available..u64::MAX),
            to_fetch: to_fetch.len(),
            repairs: self.scrubber.repairs,
            scrubs: self.scrubber.passes,
            releasable_below: in_logs.first().unwrap_or(0).min(unwanted_below),
            sharded_below,
            is_settled: to_fetch.is_empty()
                && (!is_sharded || self.placement.keys().eq(live.keys()))
                && live.values().all(|it| it.is_settled && it.placement == self.placement),
            holders: live.iter().filter(|_| is_sharded).map(holder).collect(),
        };
        self.unheld = if is_complete { unheld } else { Heights::default() };
        census
    }

    /// Chooses the placement for the next round, or adopts the coordinator's.
    fn revise_placement(&mut self, round: &Round, own: &Status) {
        // After a start, wait until each peer has answered or timed out. Otherwise this member
        // would reassign the partitions of healthy peers.
        let is_unknown = |peer: &Peer| peer.status.is_none() && !peer.is_silent(round);
        if round.copies.is_none() || self.peers.values().any(is_unknown) {
            return;
        }
        let live: BTreeMap<u16, &Status> = self.live(round).chain([(self.me, own)]).collect();
        let mut placements = live.values().map(|status| &status.placement);
        let copies = round.copies_needed();
        let next = if live.keys().next() == Some(&self.me) {
            let current = placements.find(|it| !it.is_empty()).unwrap_or(&self.placement);
            let members = live.iter().map(|(number, it)| (*number, it.capacity_mib)).collect();
            let size =
                |at| live.values().filter_map(|it| it.sizes.get(at).copied()).max().unwrap_or(0);
            // The sizes are incomplete while blocks are being copied.
            let may_rebalance = self.history.census().is_settled;
            Some(placement::revise(
                current,
                &members,
                &std::array::from_fn(size),
                copies,
                may_rebalance,
            ))
        } else {
            let is_usable =
                |it: &&Placement| it.contains_key(&self.me) && placement::is_complete(it, copies);
            placements.next().filter(is_usable).cloned()
        };
        if let Some(next) = next.filter(|next| *next != self.placement) {
            let partitions = next.get(&self.me).map(|held| held.count_ones());
            tracing::info!(members = next.len(), partitions, "old blocks have a new placement");
            self.placement = next;
        }
    }

    fn save(&mut self, expired_below: u64) -> io::Result<()> {
        let memberships = self.history.memberships().proofs.clone();
        let mut next =
            SavedState { memberships, expired_below, retentions: self.saved.retentions.clone() };
        for (number, peer) in &self.peers {
            // Save the backup's height as 0, so that the file is not rewritten whenever it changes.
            // After a restart, 0 only prevents releases until the peer answers.
            let stable =
                |it: Retention| Retention { backed_up_to: it.backed_up_to.map(|_| 0), ..it };
            next.retentions.extend(peer.status.as_ref().map(|it| (*number, stable(it.retention))));
        }
        if next != self.saved {
            next.store(&*self.history.disk, &self.history.dir)?;
            self.saved = next;
        }
        Ok(())
    }

    /// Releases the range files and replaced logs that are neither wanted nor protected. Returns
    /// whether no unwanted file is left.
    fn release(&mut self, own: &Inventory, protected: &Heights) -> io::Result<bool> {
        let mut replaced = self.history.replaced.write();
        let released =
            replaced.extract_if(.., |_, (_, held)| held.intersection(protected).is_empty());
        self.released_logs.extend(released.map(|(dir, _)| dir));
        drop(replaced);
        let mut surplus = Vec::new();
        let mut is_done = true;
        self.history.ranges.for_each(|file| {
            if !own.wanted.overlaps(&file.heights) {
                is_done = false;
                surplus.extend((!protected.overlaps(&file.heights)).then(|| file.clone()));
            }
        });
        surplus.iter().try_for_each(|file| self.history.ranges.remove(file))?;
        Ok(is_done)
    }

    /// Copies about one file's worth of `missing` blocks, and returns whether it copied any.
    fn backfill(&mut self, round: &Round, missing: &Heights) -> io::Result<bool> {
        if !missing.is_empty() && round.free_bytes < RESERVE_FILES * round.file_bytes {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let parts = [missing.within(self.cursor..u64::MAX), missing.within(0..self.cursor)];
        let runs = parts.iter().flat_map(Heights::ranges);
        let files: Vec<_> = match round.copies {
            // A file is released as a whole, so it stays within one partition.
            Some(_) => runs.flat_map(ranges_in).map(|it| it.0).take(FILES_PER_ROUND_MAX).collect(),
            None => runs.take(FILES_PER_ROUND_MAX).collect(),
        };
        let mut bytes = 0;
        let mut misses = 0;
        for heights in files {
            let blocks = self.history.collect(heights.clone(), round.file_bytes);
            let blocks: Vec<Vec<u8>> = blocks.iter().map(CertifiedEntry::encode).collect();
            self.history.ranges.insert(heights.start, &blocks)?;
            self.cursor = heights.start + blocks.len().max(1) as u64;
            bytes += blocks.iter().map(|block| block.len() as u64).sum::<u64>();
            misses += usize::from(blocks.is_empty());
            if bytes >= round.file_bytes || misses >= MISSES_PER_ROUND_MAX {
                break;
            }
        }
        Ok(bytes > 0)
    }
}

impl Peer {
    fn is_silent(&self, round: &Round) -> bool {
        self.silent_since.is_some_and(|since| round.now >= since + SILENT_AFTER)
    }
}
