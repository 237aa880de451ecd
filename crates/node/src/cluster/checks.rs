//! Signatures that others have checked. Who comes back has millions of them to look at, which is
//! half of its work. It takes the word of the others for a block when these, with the one that made
//! it, are more than half of the executors: as many as a certificate needs. Members that come back
//! at the same time share the rest among them.
//!
//! ```text
//!  blocks that wait, of one that comes back
//!  ┌────────────┬──────────────────────────┬──────────────────┐
//!  │ checked by │ checked here  ──▶  ◀──  checked by the next │  topic checked: which of these
//!  │ enough     │                          │ that comes back  │  have you checked?
//!  └────────────┴──────────────────────────┴──────────────────┘
//! ```
//!
//! # Invariants
//! - A word is about what was signed, the signatures, and the records whose keys must have made
//!   them ([`DecodedBlock::digest`](kanjo_ledger::block::validate::Looked::digest)): never about a height.
//! - Every block is executed here, whoever checked its signatures.

use crate::cluster::ClusterState;
use bytes::Bytes;
use kanjo_transport::bus::Topic;
use kanjo_types::Hash;
use kanjo_types::membership::{Member, MemberStatus, Membership};
use parking_lot::Mutex;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::runtime::Handle;

/// Blocks that are remembered. Those that come first are asked for first.
const NOTED_MAX: usize = 1 << 18;
/// Of blocks with fewer transactions nobody is asked: it would take as long as the signatures.
pub(crate) const TRANSACTIONS_MIN: usize = 128;
/// Most blocks in a question.
const ASKED_MAX: usize = 1 << 10;
/// How long an answer may take: others are busy too when a member comes back.
const CALL: Duration = Duration::from_millis(500);
/// How long others are waited for, their answers included, beyond what that is worth, and for how
/// long nobody is asked after that was not enough: whoever is slow, or promises and does nothing,
/// must not hold up the return.
const WAIT_MAX: Duration = Duration::from_secs(3);
const AGAIN: Duration = Duration::from_secs(30);
/// About how long a signature takes, until this node has checked some itself.
const SIGNATURE: Duration = Duration::from_micros(5);
/// To take the word of others is worth so many times as long as this node would take itself:
/// whoever shares the work may be slower.
const WORTH: u32 = 2;

/// How far somebody is with the signatures of a block. The numbers are those in an answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Progress {
    /// They were not looked at.
    Open = 0,
    /// They are being checked.
    UnderWay = 1,
    /// They are right.
    Checked = 2,
}

/// What was checked here, as long as somebody is away.
#[derive(Default)]
pub(crate) struct Checks {
    noted: Mutex<BTreeMap<Hash, Progress>>,
}

impl Checks {
    /// Notes how far this node is with a block.
    pub(crate) fn note(&self, block: Hash, progress: Progress) {
        let mut noted = self.noted.lock();
        if progress == Progress::Open {
            noted.remove(&block);
        } else if noted.len() < NOTED_MAX || noted.contains_key(&block) {
            noted.insert(block, progress);
        }
    }

    /// Nobody is away any more.
    pub(crate) fn forget(&self) {
        self.noted.lock().clear();
    }

    /// Answers which of these blocks were checked here: first whether this node comes back itself,
    /// then a byte for each.
    pub(crate) fn answer(&self, body: &[u8], comes_back: bool) -> Result<Bytes, String> {
        let (blocks, rest) = body.as_chunks::<32>();
        if !rest.is_empty() || blocks.len() > ASKED_MAX {
            return Err(format!("up to {ASKED_MAX} digests of 32 bytes were expected"));
        }
        let noted = self.noted.lock();
        let of = |block: &[u8; 32]| noted.get(&Hash(*block)).copied().unwrap_or(Progress::Open);
        let answers = blocks.iter().map(|block| of(block) as u8);
        Ok(std::iter::once(u8::from(comes_back)).chain(answers).collect())
    }
}

/// A block that others are asked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Asked {
    /// Of its signatures; nothing when nobody can be asked.
    pub digest: Option<Hash>,
    /// Who made it, as its sentinel's signature shows.
    pub maker: u16,
}

/// What others said.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Heard {
    /// Of each block: have enough of them checked it, or will they have soon?
    pub blocks: Vec<Progress>,
    /// Who comes back at the same time, by ascending number.
    pub returning: Vec<u16>,
}

/// Asks the other executors.
pub(crate) struct ChecksOfOthers {
    pub cluster: Arc<ClusterState>,
    pub runtime: Handle,
    pub patience: Patience,
}

/// How long others are still waited for: no longer than it pays, but for [`WAIT_MAX`].
pub(crate) struct Patience {
    left: Cell<Duration>,
    /// How long a signature took here.
    each: Cell<Duration>,
    /// Until then nobody is asked.
    hurries_until: Cell<Option<Instant>>,
}

impl Default for Patience {
    fn default() -> Self {
        let (left, each) = (Cell::new(WAIT_MAX), Cell::new(SIGNATURE));
        Self { left, each, hurries_until: Cell::default() }
    }
}

impl Patience {
    /// Some signatures were checked here in this time.
    pub(crate) fn checked(&self, time: Duration, count: usize) {
        if count >= TRANSACTIONS_MIN {
            self.each.set(time / u32::try_from(count).unwrap_or(u32::MAX));
        }
    }

    /// Others were waited for so long, and spared this node so many signatures. Once patience is
    /// over, nobody is asked for a while, and all is checked here.
    pub(crate) fn waited(&self, time: Duration, spared: usize) {
        let spared = u32::try_from(spared).unwrap_or(u32::MAX).saturating_mul(WORTH);
        let worth = self.each.get().saturating_mul(spared);
        let left = (self.left.get() + worth).saturating_sub(time);
        if left.is_zero() {
            self.hurries_until.set(Some(Instant::now() + AGAIN));
        }
        self.left.set(if left.is_zero() { WAIT_MAX } else { left.min(WAIT_MAX) });
    }

    fn hurries(&self) -> bool {
        self.hurries_until.get().is_some_and(|until| Instant::now() < until)
    }
}

/// Does it execute, and does its word count? That of one that is doubted, or never had a vote, does
/// not.
fn counts(member: &Member) -> bool {
    use MemberStatus::{Ejected, Left, Voting};
    member.executes() && matches!(member.status, Voting | Left | Ejected)
}

impl ChecksOfOthers {
    /// Waits for what the others say of these blocks.
    pub(crate) fn ask(&self, blocks: &[Asked]) -> Heard {
        let blocks = blocks.get(..ASKED_MAX).unwrap_or(blocks);
        let digests: Vec<u8> =
            blocks.iter().filter_map(|it| it.digest).flat_map(|it| it.0).collect();
        if self.patience.hurries() || digests.is_empty() {
            return Heard::default();
        }
        let membership = self.cluster.membership();
        let others = membership.numbered().filter(|(number, member)| {
            // A maker's word would count twice.
            let makes_all = || blocks.iter().all(|block| block.maker == *number);
            *number != self.cluster.me && counts(member) && !makes_all()
        });
        let body = Bytes::from(digests);
        let calls = others.map(|(number, _)| {
            let call = self.cluster.bus.call(number, Topic::Checked, body.clone(), CALL);
            async move { (number, call.await) }
        });
        let answers = self.runtime.block_on(futures_util::future::join_all(calls));
        let answers =
            answers.into_iter().filter_map(|(number, answer)| Some((number, answer.ok()?)));
        summed(&membership, self.cluster.me, blocks, &answers.collect::<Vec<_>>())
    }
}

/// What answers come to for the member `me`.
fn summed(membership: &Membership, me: u16, blocks: &[Asked], answers: &[(u16, Bytes)]) -> Heard {
    // Of all, whatever their word is worth now: else few would be enough when few are left.
    let is_one = |member: &Member| member.executes() && member.status != MemberStatus::Removed;
    let all = membership.members.iter().filter(|member| is_one(member)).count();
    let is_in = membership.member(me).is_some_and(is_one);
    let needed = (all + usize::from(!is_in)) / 2 + 1;
    let asked = blocks.iter().filter(|block| block.digest.is_some()).count();
    let answers = answers.iter().filter(|(_, answer)| answer.len() == asked + 1);
    let answers: Vec<(u16, &Bytes)> = answers.map(|(number, answer)| (*number, answer)).collect();
    let mut place = 0;
    let of = |block: &Asked| {
        if block.digest.is_none() {
            return Progress::Open;
        }
        place += 1;
        let says = |(number, answer): &(u16, &Bytes), least: Progress| {
            *number != block.maker && answer.get(place).is_some_and(|it| *it >= least as u8)
        };
        // Whoever makes a block has checked it before, but that alone is never enough.
        let maker = membership.member(block.maker).is_some_and(counts) && block.maker != me;
        let is_enough = |least: &Progress| {
            let others = answers.iter().filter(|answer| says(answer, *least)).count();
            others > 0 && usize::from(maker) + others >= needed
        };
        let progress = [Progress::Checked, Progress::UnderWay].into_iter().find(is_enough);
        progress.unwrap_or(Progress::Open)
    };
    let blocks = blocks.iter().map(of).collect();
    let returning = answers.iter().filter(|(_, answer)| answer.first() == Some(&1));
    Heard { blocks, returning: returning.map(|(number, _)| *number).collect() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::testing::{member, membership};
    use kanjo_types::membership::MemberKind::{Executor, Witness};

    const BLOCK: Hash = Hash([7; 32]);

    /// What member 0 makes of a block by `maker`.
    fn heard(executors: &[MemberStatus], maker: u16, answers: &[(u16, &'static [u8])]) -> Progress {
        let blocks = [Asked { digest: None, maker }, Asked { digest: Some(BLOCK), maker }];
        let answers: Vec<_> =
            answers.iter().map(|(from, answer)| (*from, Bytes::from_static(answer))).collect();
        let executors = executors.iter().map(|status| member("e", Executor, *status));
        let witness = member("w", Witness, MemberStatus::Voting);
        let heard = summed(&membership(executors.chain([witness])), 0, &blocks, &answers);
        assert_eq!(heard.blocks[0], Progress::Open, "nobody was asked for it");
        heard.blocks[1]
    }

    #[test]
    fn a_word_is_taken_when_more_than_half_of_the_executors_have_checked() {
        use MemberStatus::{Doubted, Ejected, Left, Removed, Standby, Voting};
        let three = [Ejected, Voting, Left];
        assert_eq!(heard(&three, 1, &[(2, &[1, 2])]), Progress::Checked);
        assert_eq!(heard(&three, 1, &[(2, &[1, 1])]), Progress::UnderWay);
        assert_eq!(heard(&three, 1, &[(2, &[1, 0])]), Progress::Open);
        assert_eq!(heard(&three, 1, &[]), Progress::Open, "the maker alone is one of three");
        assert_eq!(heard(&three, 1, &[(1, &[0, 2])]), Progress::Open, "and counts once");
        assert_eq!(heard(&three, 0, &[(1, &[0, 2])]), Progress::Open, "an own block: one other");
        assert_eq!(heard(&three, 0, &[(1, &[0, 2]), (2, &[0, 2])]), Progress::Checked);
        assert_eq!(heard(&three, 1, &[(2, &[1, 2, 2])]), Progress::Open, "an answer too long");
        assert_eq!(heard(&three, 1, &[(2, &[])]), Progress::Open);
        let five = [Ejected, Voting, Voting, Voting, Left];
        assert_eq!(heard(&five, 1, &[(2, &[0, 2])]), Progress::Open);
        assert_eq!(heard(&five, 1, &[(2, &[0, 2]), (3, &[0, 1])]), Progress::UnderWay);
        assert_eq!(heard(&five, 1, &[(2, &[0, 2]), (3, &[0, 2])]), Progress::Checked);
        for alone in [[Ejected, Voting], [Standby, Voting], [Removed, Voting]] {
            assert_eq!(heard(&alone, 1, &[]), Progress::Open, "one is never enough");
        }
        for few in [[Standby, Voting, Doubted], [Standby, Voting, Removed]] {
            assert_eq!(heard(&few, 1, &[]), Progress::Open);
        }
        // One that is doubted is not asked, and its blocks need two others.
        assert_eq!(heard(&[Left, Doubted, Voting, Voting], 1, &[(2, &[0, 2])]), Progress::Open);
    }

    #[test]
    fn others_are_waited_for_as_long_as_it_pays() {
        let ms = Duration::from_millis;
        // Somebody answers just in time, for groups that this node checks in 170 ms.
        let patience = Patience::default();
        let groups = (1..).find(|_| {
            patience.waited(ms(490), 34_000);
            patience.hurries()
        });
        assert_eq!(groups, Some(20), "3 s are over");
        // Two that share their work, one of them slower, on a busy machine.
        let patience = Patience::default();
        patience.checked(ms(170), 17_000);
        (0..1_000).for_each(|_| patience.waited(ms(300), 17_000));
        assert!(!patience.hurries());
        patience.waited(WAIT_MAX, 0);
        assert!(patience.hurries(), "nothing is saved up");
    }

    #[test]
    fn who_asks_is_told_what_was_checked_until_nobody_is_away() {
        let checks = Checks::default();
        let ask = |body: &[u8]| checks.answer(body, true);
        let of_two = [BLOCK.0, [8; 32]].concat();
        assert_eq!(ask(&of_two).expect("an answer")[..], [1, 0, 0]);
        checks.note(BLOCK, Progress::UnderWay);
        assert_eq!(ask(&of_two).expect("an answer")[..], [1, 1, 0]);
        checks.note(BLOCK, Progress::Checked);
        assert_eq!(ask(&of_two).expect("an answer")[..], [1, 2, 0]);
        checks.note(BLOCK, Progress::Open);
        checks.note(Hash([8; 32]), Progress::Checked);
        assert_eq!(ask(&of_two).expect("an answer")[..], [1, 0, 2]);
        checks.forget();
        assert_eq!(ask(&of_two).expect("an answer")[..], [1, 0, 0]);
        assert!(ask(&of_two[1..]).is_err());
        assert!(ask(&vec![0; 32 * (ASKED_MAX + 1)]).is_err());
    }
}
