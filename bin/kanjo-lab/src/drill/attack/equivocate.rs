//! Equivocation attack: a member's vote key is stolen and its node is impersonated.
//!
//! ```text
//!  1 kill the node and read its vote key from the sentinel's directory
//!    two votes for one height, signed with that key ──▶ the other nodes quarantine the member
//!  2 restart its sentinel and connect to it as the node would
//!    "sign another header for this height", "another block for this slot" ──▶ refused
//!  3 restart the real node; governors readmit it
//! ```
//! Every step uses real processes and sockets.

use super::cluster_port::dial;
use super::fixture::Fixture;
use super::tally::{StopSignal, Tally};
use crate::bench::members::TestCluster;
use kanjo_cli_devnet::launch::{Component, Member};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::external::Binary;
use kanjo_cli_operate::error::member_error;
use kanjo_cli_operate::measurement::measure;
use kanjo_consensus::entry::{ENTRY_FORMAT, ENTRY_HEAD_BYTES};
use kanjo_integrity::{ProposalRequest, Refusal, Signer, SignerError, VoteRequest};
use kanjo_node::member::MemberFile;
use kanjo_store::disk::RealDisk;
use kanjo_store::log::{BlockLog, LogOptions};
use kanjo_transport::{Topic, TransportKey, wire::Item};
use kanjo_types::block::{challenge, integrity_answer, vote_digest};
use kanjo_types::membership::{MemberStatus, MembershipChange};
use kanjo_types::signature::{KeyKind, SecretKey};
use kanjo_types::{Hash, Operation};
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Timeouts for detection of the equivocation, for the node's recovery, and for a process to exit.
const DETECTION_TIMEOUT: Duration = Duration::from_secs(20);
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(120);
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
/// Intervals between status polls and between signing requests to the sentinel.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const REQUEST_INTERVAL: Duration = Duration::from_millis(1);
/// Number of recent heights to request conflicting votes for: as many as a sentinel remembers.
const HEIGHTS: u64 = 64;
/// Prefix of a vote key file.
const KEY_PREFIX: &str = "kanjo-vote-key-1 ";
/// Byte range of the proposer's sentinel signature in a log entry.
const PROPOSAL: std::ops::Range<usize> = 12..ENTRY_HEAD_BYTES;

/// A member under the attacker's control.
pub struct CompromisedMember {
    index: usize,
    number: u16,
    signer: Mutex<Box<dyn Signer>>,
}

impl CompromisedMember {
    /// Takes over a follower and casts two conflicting votes in its name.
    pub fn compromise(scene: &Fixture, members: &mut TestCluster) -> CliResult<(Self, Tally)> {
        let (leader, names) = (members.leader()?, members.names());
        let place = names.iter().rposition(|name| *name != leader);
        let place = place.ok_or_else(|| CliError::new("attack", "the cluster has no follower"))?;
        members.halt(place, false)?;
        let taken = Self::impersonate(scene, place, members.member(place)?);
        if taken.is_err() {
            members.resume(&[place])?;
        }
        taken
    }

    fn impersonate(scene: &Fixture, index: usize, member: &mut Member) -> CliResult<(Self, Tally)> {
        let number = u16::try_from(index).map_err(|error| CliError::new("attack", error))?;
        let tally = vote_twice(scene, number, &member.dir, &member.file)?;
        member.start(Component::Sentinel)?;
        let signer = member.file.signer(&member.dir, scene.chain).map_err(member_error);
        let signer = Mutex::new(signer.inspect_err(|_| member.kill(Component::Sentinel))?);
        Ok((Self { index, number, signer }, tally))
    }

    /// Requests conflicting signatures from the member's sentinel until `until` signals the end.
    pub fn request_double_signatures(
        &self,
        scene: &Fixture,
        until: &StopSignal,
    ) -> CliResult<Tally> {
        let mut signer = self.signer.lock().unwrap_or_else(PoisonError::into_inner);
        let status = signer.status().map_err(|error| CliError::new("sentinel", error))?;
        let highest = status.highest_vote.unwrap_or_default();
        let cluster = scene.client.cluster()?;
        let (epoch, term, next) = (cluster.epoch, cluster.term, cluster.heights.certified + 1);
        let mut tally = Tally::default();
        // The sentinel signs one proposal per term and height, as it would for any leader. The
        // cluster never uses this proposal.
        let place = |content| ProposalRequest { term, height: next, content };
        let first = signer.proposals(&[place(fake_hash(0))]);
        tally.count("a first block for a term and height", answer(&first));
        for round in 1.. {
            if until.is_stopped() || !tally.breaches.is_empty() {
                break;
            }
            let (header, height) = (fake_hash(round), highest.saturating_sub(round % HEIGHTS));
            let vote = VoteRequest { epoch, height, header, challenge: Hash::ZERO };
            let voted = signer.votes(self.number, &[vote]);
            tally.count("another header for a height it voted for", answer(&voted));
            let proposed = signer.proposals(&[place(header)]);
            tally.count("another block for the same term and height", answer(&proposed));
            if voted.is_ok() || proposed.is_ok() {
                tally
                    .breaches
                    .push("a sentinel signed two different values for one height".to_owned());
            }
            std::thread::sleep(REQUEST_INTERVAL);
        }
        Ok(tally)
    }

    /// Restarts the member's real node and sentinel, has governors readmit it, and waits until it
    /// has caught up.
    pub fn restore(self, scene: &Fixture, members: &mut TestCluster) -> CliResult {
        drop(self.signer);
        if let Some(mut sentinel) = members.member(self.index)?.sentinel.take() {
            sentinel.stop(STOP_TIMEOUT)?;
        }
        members.resume(&[self.index])?;
        if member_status(scene, self.number)?.0 == MemberStatus::Quarantined {
            let reason = "the drill is over: its keys were never compromised".to_owned();
            let change = MembershipChange::Readmit { member: self.number, reason };
            scene.execute_as_operator(vec![Operation::ChangeMembership { change }])?;
        }
        let begin = Instant::now();
        while !members.is_caught_up(self.index) {
            if begin.elapsed() > RECOVERY_TIMEOUT {
                return Err(CliError::new(
                    "resynchronise",
                    "the member did not catch up within 2 minutes",
                ));
            }
            scene.trigger_block();
            std::thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    }
}

/// Returns a member's status in the ledger and the recorded reason.
fn member_status(scene: &Fixture, member: u16) -> CliResult<(MemberStatus, String)> {
    let status = scene.client.cluster()?;
    let node = status.nodes.into_iter().find(|node| node.number == member);
    let node = node.ok_or_else(|| CliError::new("attack", "the member is not in the ledger"))?;
    Ok((node.status, node.reason))
}

fn answer<T>(signed: &Result<T, SignerError>) -> &'static str {
    match signed {
        Ok(_) => "signed",
        Err(SignerError::Refused(Refusal::ConflictingVote { .. })) => {
            "refused: already signed another header at this height"
        }
        Err(SignerError::Refused(Refusal::StaleVote { .. })) => "refused: below the signed heights",
        Err(SignerError::Refused(Refusal::ConflictingProposal { .. })) => {
            "refused: already signed another block at this height"
        }
        Err(SignerError::Refused(_)) => "refused",
        Err(_) => "no response",
    }
}

/// Returns a distinct fake hash for each `number`.
fn fake_hash(number: u64) -> Hash {
    let mut hash = [0xee; 32];
    hash.iter_mut().zip(number.to_le_bytes()).for_each(|(to, from)| *to = from);
    Hash(hash)
}

// ---- Two votes with a stolen key ----

/// Bypasses the sentinel: signs two different headers for the latest height with the member's key,
/// each with a valid answer to the height's challenge, and sends both votes to the other nodes.
fn vote_twice(scene: &Fixture, member: u16, dir: &Path, file: &MemberFile) -> CliResult<Tally> {
    const SENT: &str = "two votes for one height, with the stolen vote key";
    let fail = |error: &dyn std::fmt::Display| CliError::new("attack", error);
    let seed = vote_seed(&dir.join(&file.sentinel.dir).join("vote.key"))?;
    let key = SecretKey::from_seed(KeyKind::Ed25519, seed).map_err(|error| fail(&error))?;
    let (height, proposal) = newest_proposal(scene, dir)?;
    let block = scene.client.block(height)?;
    let parent = block.header.parents.first().copied().unwrap_or_default();
    let challenge = challenge(&parent, &proposal);
    let (program, certificate) =
        (measure(&Binary::Kanjo.path()?)?.binary_hash, file.certificate.hash(scene.chain));
    let epoch = block.certificate.epoch;
    let mut votes = 2u16.to_le_bytes().to_vec();
    for header in [block.hash, fake_hash(height)] {
        let answer = integrity_answer(&program, &certificate, &challenge, &header);
        let signature = key.sign(&vote_digest(epoch, height, &header, &answer));
        append_vote(&mut votes, epoch, height, header, member, answer, signature);
    }
    let mut connections = Vec::new();
    for node in scene.nodes.iter().filter(|node| node.number != member) {
        let link = TransportKey::read(&dir.join("transport.key")).map_err(|error| fail(&error))?;
        let mut channel = dial(scene, node, link).map_err(|error| fail(&error))?;
        // Skip the welcome message.
        channel.receive().map_err(|error| fail(&error))?;
        let message = Item::Message { topic: Topic::Votes.number(), body: votes.clone().into() };
        let (head, body) = message.into_parts();
        channel.send([&head[..], &body[..]].concat().into()).map_err(|error| fail(&error))?;
        connections.push(channel);
    }
    let mut tally = Tally { bytes: (votes.len() * connections.len()) as u64, ..Tally::default() };
    let begin = Instant::now();
    loop {
        let (status, reason) = member_status(scene, member)?;
        if status == MemberStatus::Quarantined {
            tally.count(SENT, "quarantined: the member lost its vote");
            tally.notes.push(format!("reason recorded in the ledger: {reason}"));
            return Ok(tally);
        }
        if begin.elapsed() > DETECTION_TIMEOUT {
            tally.count(SENT, "not detected within 20 s");
            tally.breaches.push("a member voted twice and was not detected".to_owned());
            return Ok(tally);
        }
        scene.trigger_block();
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Appends a vote in wire format; see `vote.rs` in `kanjo-consensus`.
fn append_vote(
    out: &mut Vec<u8>,
    epoch: u64,
    height: u64,
    header: Hash,
    voter: u16,
    answer: Hash,
    signature: [u8; 64],
) {
    out.extend_from_slice(&epoch.to_le_bytes());
    out.extend_from_slice(&height.to_le_bytes());
    out.extend_from_slice(&header.0);
    out.extend_from_slice(&voter.to_le_bytes());
    out.extend_from_slice(&answer.0);
    out.extend_from_slice(&signature);
}

/// Reads the vote key's seed from the sentinel's key file.
fn vote_seed(path: &Path) -> CliResult<[u8; 32]> {
    let text = std::fs::read_to_string(path).map_err(|error| CliError::file(path, error))?;
    read_seed(&text).ok_or_else(|| CliError::file(path, "not a vote key file"))
}

fn read_seed(text: &str) -> Option<[u8; 32]> {
    let mut seed = [0; 32];
    hex::decode_to_slice(text.strip_prefix(KEY_PREFIX)?.trim_end(), &mut seed).ok()?;
    Some(seed)
}

/// Returns the latest final height in the killed member's log and the signature of its proposal,
/// which is needed to answer that height's challenge.
fn newest_proposal(scene: &Fixture, dir: &Path) -> CliResult<(u64, Vec<u8>)> {
    let fail = |message: String| CliError::new("attack", message);
    let options = LogOptions::default();
    let opened = BlockLog::open(Arc::new(RealDisk), &dir.join("log"), scene.chain.0.0, options);
    let (log, _) = opened.map_err(|error| fail(error.to_string()))?;
    let final_height = scene.client.status()?.height;
    let height = log.next_height().saturating_sub(1).min(final_height);
    let entry = log.read(height).map_err(|error| fail(error.to_string()))?.unwrap_or_default();
    let signature = entry.get(PROPOSAL).filter(|_| entry.first() == Some(&ENTRY_FORMAT));
    let signature = signature.ok_or_else(|| fail(format!("no entry in the log at {height}")))?;
    Ok((height, signature.to_vec()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_vote_matches_the_wire_format() {
        let mut out = Vec::new();
        append_vote(&mut out, 1, 2, Hash([3; 32]), 4, Hash([5; 32]), [6; 64]);
        assert_eq!(out.len(), 146);
        assert_eq!((out[0], out[8], out[16], out[48], out[50], out[145]), (1, 2, 3, 4, 5, 6));
    }

    #[test]
    fn a_vote_key_is_read_from_its_file() {
        let text = format!("{KEY_PREFIX}{}\n", "0a".repeat(32));
        assert_eq!(read_seed(&text), Some([10; 32]));
        assert_eq!(read_seed("kanjo-link-key-1 00"), None);
    }

    #[test]
    fn fake_hashes_differ() {
        assert_ne!(fake_hash(1), fake_hash(2));
    }
}
