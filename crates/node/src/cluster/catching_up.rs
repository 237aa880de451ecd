//! Signatures of blocks that a member missed: see [`checks`](super::checks).

use crate::cluster::checks::{Asked, Progress, TRANSACTIONS_MIN};
use crate::cluster::commit::block_verifier::{BlockVerifier, CHUNK_MIN, ToVerifier, WorkerPool};
use bytes::Bytes;
use kanjo_ledger::block::validate::{
    BlockMismatch, CheckedBlock, CheckedTransaction, DecodedBlock, check_all,
};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// Members that come back at the same time share signatures in parts of at least this size.
const SHARE_MIN: usize = 8_192;
/// Pause before others are asked again for what they are checking.
const LOOK_AGAIN: Duration = Duration::from_millis(10);

/// A block whose signatures were not checked yet.
struct Open {
    /// Its place in the group.
    at: usize,
    looked: DecodedBlock,
    asked: Asked,
}

impl BlockVerifier {
    /// Takes the word of others for what enough of them have checked, and checks the rest: all of
    /// it, or a share when others come back as well.
    pub(super) fn check_with_others(
        &self,
        group: &[ToVerifier],
        blocks: Vec<Vec<Bytes>>,
        jobs: &WorkerPool,
    ) -> Result<Vec<CheckedBlock>, BlockMismatch> {
        let mut ready: Vec<CheckedBlock> = blocks.iter().map(|_| CheckedBlock::default()).collect();
        let mut open = self.look(group, blocks, jobs)?;
        while !open.is_empty() {
            let since = Instant::now();
            let heard = self.others.ask(&open.iter().map(|block| block.asked).collect::<Vec<_>>());
            let (mut free, mut under_way, mut taken) = (Vec::new(), Vec::new(), 0);
            let mut progress = heard.blocks.into_iter();
            for block in open {
                match progress.next() {
                    Some(Progress::Checked) => {
                        taken += block.looked.count();
                        put(&mut ready, block.at, block.looked.assume_valid()?);
                    }
                    Some(Progress::UnderWay) => under_way.push(block),
                    _ => free.push(block),
                }
            }
            if free.is_empty() && !under_way.is_empty() {
                std::thread::sleep(LOOK_AGAIN);
            }
            self.shared.metrics.taken.fetch_add(taken as u64, Ordering::Relaxed);
            self.others.patience.waited(since.elapsed(), taken);
            let is_first =
                heard.returning.first().is_none_or(|other| self.others.cluster.me < *other);
            let rest = split_share(&mut free, heard.returning.len() + 1, is_first);
            self.check_here(free, group, &mut ready, jobs)?;
            open = under_way;
            open.extend(rest);
            open.sort_by_key(|block| block.at);
        }
        Ok(ready)
    }

    /// Decodes blocks and finds the keys that must have signed.
    fn look(
        &self,
        group: &[ToVerifier],
        blocks: Vec<Vec<Bytes>>,
        jobs: &WorkerPool,
    ) -> Result<Vec<Open>, BlockMismatch> {
        let shared = Arc::clone(&self.shared);
        let look = move |raws| {
            let looked =
                DecodedBlock::new(shared.chain, raws, |batch| shared.ledger.read().look_up(batch))?;
            let digest = (looked.count() >= TRANSACTIONS_MIN).then(|| looked.digest()).flatten();
            Ok((looked, digest))
        };
        let mut open = Vec::with_capacity(group.len());
        for ((at, next), looked) in group.iter().enumerate().zip(jobs.map_parallel(blocks, look)) {
            let (looked, digest) = looked?;
            if let ToVerifier::Height { placed, .. } = next {
                let asked = Asked { digest, maker: placed.proposer };
                open.push(Open { at, looked, asked });
            }
        }
        Ok(open)
    }

    /// Checks the signatures of some blocks of the group on all cores, and tells who asks.
    fn check_here(
        &self,
        blocks: Vec<Open>,
        group: &[ToVerifier],
        ready: &mut [CheckedBlock],
        jobs: &WorkerPool,
    ) -> Result<(), BlockMismatch> {
        let checks = &self.others.cluster.checks;
        let digests: Vec<_> = blocks.iter().filter_map(|block| block.asked.digest).collect();
        digests.iter().for_each(|digest| checks.note(*digest, Progress::UnderWay));
        let of_group = blocks.iter().filter_map(|block| group.get(block.at));
        self.roots.learn(of_group.filter_map(ToVerifier::made_by));
        let check = |part: Vec<Open>| {
            let (places, blocks): (Vec<_>, _) =
                part.into_iter().map(|it| ((it.at, it.asked.digest), it.looked)).unzip();
            Ok(places.into_iter().zip(check_all(blocks)?).collect::<Vec<_>>())
        };
        let (count, since) = (count(&blocks), Instant::now());
        let parts = portions(blocks, self.shared.config.verify_threads());
        let checked: Result<Vec<Vec<_>>, _> = jobs.map_parallel(parts, check).into_iter().collect();
        self.others.patience.checked(since.elapsed(), count);
        // What is not noted as checked below is open again.
        digests.iter().for_each(|digest| checks.note(*digest, Progress::Open));
        for ((at, digest), block) in checked?.into_iter().flatten() {
            let is_checked =
                !block.iter().any(|it| matches!(it, CheckedTransaction::NeedsRecheck(_)));
            if let Some(digest) = digest.filter(|_| is_checked) {
                checks.note(digest, Progress::Checked);
            }
            put(ready, at, block);
        }
        Ok(())
    }
}

fn put(ready: &mut [CheckedBlock], at: usize, block: CheckedBlock) {
    if let Some(place) = ready.get_mut(at) {
        *place = block;
    }
}

fn count(blocks: &[Open]) -> usize {
    blocks.iter().map(|block| block.looked.count()).sum()
}

/// Leaves in `blocks` what one of `members` is to check, from the start or from the end, so that
/// two of them meet; gives back the rest.
fn split_share(blocks: &mut Vec<Open>, members: usize, from_start: bool) -> Vec<Open> {
    let enough = (count(blocks) / members).max(SHARE_MIN);
    let counts = || blocks.iter().map(|block| block.looked.count());
    if from_start {
        let mine = needed(counts(), enough);
        return blocks.split_off(mine);
    }
    let mine = needed(counts().rev(), enough);
    let mine = blocks.split_off(blocks.len() - mine);
    std::mem::replace(blocks, mine)
}

/// How many blocks with these counts of transactions come to `enough` of them.
fn needed(counts: impl Iterator<Item = usize>, enough: usize) -> usize {
    let before = counts.scan(0, |all, count| Some(std::mem::replace(all, *all + count)));
    before.take_while(|before| *before < enough).count()
}

/// Blocks in up to `most` parts with about as many transactions each.
fn portions(blocks: Vec<Open>, most: usize) -> Vec<Vec<Open>> {
    let all = count(&blocks);
    let size = all.div_ceil(most.min(all / CHUNK_MIN).max(1));
    let (mut parts, mut taken) = (Vec::new(), size);
    for block in blocks {
        if taken >= size || parts.is_empty() {
            parts.push(Vec::new());
            taken = 0;
        }
        taken += block.looked.count();
        if let Some(part) = parts.last_mut() {
            part.push(block);
        }
    }
    parts
}

#[cfg(test)]
mod tests {
    use super::needed;

    #[test]
    fn shares_from_both_ends_leave_out_no_block() {
        let counts = [5_000, 3_000, 200, 9_000, 1, 7_000];
        for enough in [1, 5_000, 8_192, 12_101, 24_201, 50_000] {
            let first = needed(counts.into_iter(), enough);
            let last = needed(counts.into_iter().rev(), enough);
            assert!(first > 0 && last > 0, "everybody does something");
            assert!(counts[..first].iter().sum::<usize>() >= enough.min(24_201));
            assert!(enough < 12_101 || first + last >= counts.len(), "together they do all");
        }
        assert_eq!(needed([].into_iter(), 1), 0);
    }
}
