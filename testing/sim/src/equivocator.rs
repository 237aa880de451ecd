//! An equivocating leader. It sends its block to some members, and a blank entry for the same term
//! and height to the others (the *victims*), so that the block's payments never happen for the
//! victims.
//!
//! ```text
//!              ┌─ block ──────▶ honest ─▶ votes for the block    ┐ plus the leader's
//!  equivocator ┤                                                 │ own vote for each:
//!              └─ blank entry ▶ victim ─▶ votes for an empty one ┘ two certificates
//! ```
//! Both entries are valid proposals, both headers are correct, and every honest member votes only
//! once. With three voters, one such leader forks the ledger if its sentinel signs anything. A
//! working double-sign guard signs only one of the two proposals and one of the two votes, so
//! victims reject the second entry and the second vote is never cast.

use crate::byzantine::ByzantineBehaviour;
use crate::member::Member;
use crate::time::{ms, sleep};
use bytes::Bytes;
use kanjo_consensus::entry::{Content, Entry};
use kanjo_consensus::traits::ProposalRequest;
use kanjo_consensus::vote::{SignedVote, encode_votes};
use kanjo_transport::bus::Topic;
use kanjo_types::block::challenge;
use kanjo_types::stored::decode_head;
use kanjo_types::{Hash, Header};
use openraft::EntryPayload;
use openraft::entry::RaftEntry;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The leader equivocates at heights that are multiples of this.
const EQUIVOCATE_EVERY: u64 = 5;
/// Number of polls for the parent block to become final.
const POLLS_MAX: u32 = 20;

/// The conflicting entry for each term and height, or `None` where the leader stayed honest.
pub(crate) type Equivocations = BTreeMap<(u64, u64), Option<ConflictingEntry>>;

/// The entry that victims receive instead of a block.
#[derive(Clone)]
pub(crate) struct ConflictingEntry {
    stored: Bytes,
    /// Hash of the header that victims compute from it.
    header: Hash,
}

/// Returns whether `to` is a victim: one of the higher-numbered half of the honest members.
fn is_victim(member: &Member, to: u16) -> bool {
    let members = member.sim.net.members();
    let honest: Vec<_> = members.iter().filter(|other| other.byzantine.is_none()).collect();
    honest.iter().rev().take(honest.len() / 2).any(|other| other.me == to)
}

/// Returns whether `vote` is for a header that was shown only to victims.
pub(crate) fn is_conflicting_vote(member: &Member, vote: &SignedVote) -> bool {
    member.byzantine == Some(ByzantineBehaviour::Equivocator)
        && conflicting_headers_at(member, vote.height).contains(&vote.header)
}

fn conflicting_headers_at(member: &Member, height: u64) -> Vec<Hash> {
    let shown = member.sim.adversary.equivocations.lock();
    let at = shown.iter().filter(|((_, at), _)| *at == height);
    at.filter_map(|(_, conflicting)| conflicting.as_ref().map(|conflicting| conflicting.header))
        .collect()
}

/// Sends each member only the votes that match the entries it received.
pub(crate) fn publish_votes(member: &Member, votes: &[SignedVote]) {
    for to in member.sim.net.others(member.me) {
        let fits = |vote: &&SignedVote| {
            let conflicting_headers = conflicting_headers_at(member, vote.height);
            conflicting_headers.is_empty()
                || conflicting_headers.contains(&vote.header) == is_victim(member, to)
        };
        let fitting: Vec<SignedVote> = votes.iter().filter(fits).copied().collect();
        if !fitting.is_empty() {
            member.sim.net.send(member.me, to, Topic::Votes, encode_votes(&fitting));
        }
    }
}

/// Parses an append message (see `wire.rs` in `kanjo-consensus`). Returns the offset of its
/// entries, the index of the first, and their count.
fn parse_append(body: &[u8]) -> Option<(usize, u64, u32)> {
    let flag = |at: usize| body.get(at).copied();
    let number = |at: usize| {
        let bytes = body.get(at..at + 8)?;
        bytes.try_into().ok().map(u64::from_le_bytes)
    };
    let mut at = 11;
    let mut first = 0;
    if flag(at)? == 1 {
        first = number(at + 9)? + 1;
        at += 17;
    } else {
        at += 1;
    }
    at += if flag(at)? == 1 { 17 } else { 1 };
    let count = u32::from_le_bytes(body.get(at..at + 4)?.try_into().ok()?);
    Some((at + 4, first, count))
}

/// Returns the append message with conflicting entries substituted if `to` is a victim, otherwise
/// unchanged.
pub(crate) async fn rewrite_append(member: &Arc<Member>, to: u16, body: Bytes) -> Bytes {
    if !is_victim(member, to) {
        return body;
    }
    replace_entries(member, &body).await.unwrap_or(body)
}

async fn replace_entries(member: &Arc<Member>, body: &Bytes) -> Option<Bytes> {
    let (mut at, first, count) = parse_append(body)?;
    let mut message = Vec::from(body.get(..at)?);
    for index in (first..).take(usize::try_from(count).ok()?) {
        let length = u32::from_le_bytes(body.get(at..at + 4)?.try_into().ok()?);
        let end = at + 4 + usize::try_from(length).ok()?;
        if end > body.len() {
            return None;
        }
        let stored = body.slice(at + 4..end);
        let stored = match conflicting(member, index, &stored).await {
            Some(conflicting) => conflicting.stored,
            None => stored,
        };
        message.extend_from_slice(&u32::try_from(stored.len()).ok()?.to_le_bytes());
        message.extend_from_slice(&stored);
        at = end;
    }
    message.extend_from_slice(body.get(at..)?);
    Some(message.into())
}

/// Returns the entry that victims receive instead of `stored`. The choice is made once, when it is
/// first sent to a victim.
async fn conflicting(member: &Arc<Member>, index: u64, stored: &Bytes) -> Option<ConflictingEntry> {
    if !index.is_multiple_of(EQUIVOCATE_EVERY) {
        return None;
    }
    let entry = Entry::decode(index, stored.clone()).ok()?;
    let Content::Block(content) = entry.content() else { return None };
    let slot = (entry.term(), index);
    if entry.proposer() != member.me || !member.leads_in(entry.term()) {
        return None;
    }
    if let Some(shown) = member.sim.adversary.equivocations.lock().get(&slot) {
        return shown.clone();
    }
    let (header, _) = decode_head(content).ok()?;
    let conflicting = match final_parent(member, &header).await {
        Some(parent) => build_conflicting_entry(member, &entry, &header, &parent).await,
        None => None,
    };
    member.sim.adversary.equivocations.lock().insert(slot, conflicting.clone());
    conflicting
}

/// Returns the parent header once it is final, which ensures that victims build on it too.
async fn final_parent(member: &Member, header: &Header) -> Option<Header> {
    let below = header.height.checked_sub(1)?;
    for _ in 0..POLLS_MAX {
        if let Some(signed) = member.final_header(below) {
            let is_parent = header.parents.as_slice() == [signed.header.hash()];
            return is_parent.then_some(signed.header);
        }
        sleep(ms(1)).await;
    }
    None
}

async fn build_conflicting_entry(
    member: &Arc<Member>,
    entry: &Entry,
    header: &Header,
    parent: &Header,
) -> Option<ConflictingEntry> {
    let (term, height) = (entry.term(), entry.index());
    let request = ProposalRequest { term, height, content: Content::Blank.digest() };
    let signed = member.sign_proposal(request).await;
    member.sim.adversary.count_conflicting_proposal(signed.is_some());
    let how = if signed.is_some() { "signed" } else { "not signed by its sentinel" };
    member.log(format!("sends victims a blank entry at {height}, {how}"));
    let signature = match signed {
        Some(signature) => signature,
        None => *entry.signature()?,
    };
    let mut blank = Entry::new(entry.id(), EntryPayload::Blank);
    blank.sign(member.me, signature);
    let parent_hash = parent.hash();
    let empty = Header::empty(parent, parent_hash, header.history_root, member.me).hash();
    // Without a validly signed entry nobody else votes for this header, so only try occasionally.
    if signed.is_some() || member.rng.below(4) == 0 {
        for liar in member.sim.net.members().iter().filter(|other| other.byzantine.is_some()) {
            liar.request_vote_signature(height, empty, challenge(&parent_hash, &signature));
        }
    }
    Some(ConflictingEntry { stored: blank.stored().clone(), header: empty })
}
