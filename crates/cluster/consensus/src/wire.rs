//! Wire format of Raft RPCs. The codec is hand-written so that entries travel in their stored
//! encoding and are decoded without copying.
//!
//! ```text
//! topic append   := append
//! topic elect    := 0:u8 append (heartbeat) | 1:u8 vote-req | 2:u8 vote-req (pre-vote)
//! topic transfer := transfer
//!
//! append        := vote prev:option-id commit:option-id count:u32 (length:u32 entry)*count
//!                  pipelined:flag
//! append-resp   := 0:u8 (success) | 1:u8 (conflict) | 2:u8 vote (higher vote)
//!                | 3:u8 option-id (accepted up to here)
//! vote-req      := vote last:option-id transfer:flag
//! vote-resp     := vote granted:flag last:option-id
//! transfer      := vote to:u16 last:option-id
//! transfer-resp := 0:u8 | 1:u8 vote vote | 2:u8 option-id option-id
//! vote          := term:u64 number:u16 committed:flag
//! option-id     := 0:u8 | 1:u8 term:u64 index:u64
//! ```
//! Entry indexes are implicit: they follow `prev` consecutively. An append is `pipelined` if `prev`
//! is still in flight. A heartbeat may also be a one-way message; see [`crate::replication`].

use crate::entry::{ENTRY_BYTES_MAX, Entry};
use crate::types::{EntryId, LeaderVote, Types, entry_id};
use bytes::Bytes;
use kanjo_store::cursor::{Cursor, DecodeError};
use kanjo_types::invariant::narrow;
use openraft::AsyncRuntime;
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, TransferLeaderError, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::vote::{RaftLeaderId, RaftVote, leader_id_std};

/// Maximum size of an append request.
pub(crate) const APPEND_BYTES_MAX: usize = 48 << 20;
/// Maximum entries per append request.
const APPEND_ENTRIES_MAX: u32 = 4_096;
/// Upper bound on the size of an append request's fixed fields.
const APPEND_HEAD_BYTES_MAX: usize = 64;

const _: () = assert!(ENTRY_BYTES_MAX + APPEND_HEAD_BYTES_MAX + 4 <= APPEND_BYTES_MAX);

/// The kind of a request on the `elect` topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum ElectKind {
    /// A heartbeat: an append without entries.
    Heartbeat = 0,
    /// A RequestVote RPC.
    Vote = 1,
    /// A pre-vote: asks whether the receiver would grant its vote.
    PreVote = 2,
}

impl ElectKind {
    /// Splits a request into its kind and its body.
    pub(crate) fn take(body: Bytes) -> Result<(Self, Bytes), DecodeError> {
        let mut input = Cursor::new("elect", &body);
        let kind = match input.u8()? {
            0 => Self::Heartbeat,
            1 => Self::Vote,
            2 => Self::PreVote,
            other => return Err(input.error(format!("unknown kind {other}"))),
        };
        Ok((kind, body.slice_ref(input.rest())))
    }
}

/// Converts a Raft node id to a member number. Ids are only ever decoded from 16 bits.
pub(crate) fn number_of(node: u64) -> u16 {
    narrow(node, "Raft node ids are member numbers")
}

pub(crate) fn append_vote(vote: &LeaderVote, out: &mut Vec<u8>) {
    let leader = vote.leader_id();
    out.extend_from_slice(&leader.term().to_le_bytes());
    out.extend_from_slice(&number_of(*leader.node_id()).to_le_bytes());
    out.push(u8::from(vote.is_committed()));
}

pub(crate) fn take_vote(input: &mut Cursor<'_>) -> Result<LeaderVote, DecodeError> {
    let (term, number) = (input.u64()?, u64::from(input.u16()?));
    let leader = leader_id_std::LeaderId::new(term, number);
    Ok(LeaderVote::from_leader_id(leader, input.flag()?))
}

fn append_id(id: Option<&EntryId>, out: &mut Vec<u8>) {
    out.push(u8::from(id.is_some()));
    if let Some(id) = id {
        out.extend_from_slice(&id.leader_id.term.to_le_bytes());
        out.extend_from_slice(&id.index.to_le_bytes());
    }
}

fn take_id(input: &mut Cursor<'_>) -> Result<Option<EntryId>, DecodeError> {
    if !input.flag()? {
        return Ok(None);
    }
    let term = input.u64()?;
    Ok(Some(entry_id(term, input.u64()?)))
}

/// Returns how many leading entries fit in one request: at least one, unless there are none.
pub(crate) fn entries_that_fit(entries: &[Entry]) -> usize {
    let mut bytes = APPEND_HEAD_BYTES_MAX;
    let fits = |entry: &&Entry| {
        bytes += 4 + entry.stored().len();
        bytes <= APPEND_BYTES_MAX
    };
    let count_max: usize = narrow(APPEND_ENTRIES_MAX, "the limit is small");
    entries.iter().take(count_max).take_while(fits).count().max(1).min(entries.len())
}

/// Encodes an append request with `entries`, which must be a prefix of `request.entries`.
pub(crate) fn encode_append<R: AsyncRuntime>(
    kind: Option<ElectKind>,
    request: &AppendEntriesRequest<Types<R>>,
    entries: &[Entry],
    is_pipelined: bool,
) -> Bytes {
    let bytes: usize = entries.iter().map(|entry| 4 + entry.stored().len()).sum();
    let mut out = Vec::with_capacity(bytes + APPEND_HEAD_BYTES_MAX);
    out.extend(kind.map(|kind| kind as u8));
    append_vote(&request.vote, &mut out);
    append_id(request.prev_log_id.as_ref(), &mut out);
    append_id(request.leader_commit.as_ref(), &mut out);
    let count: u32 = narrow(entries.len(), "an append has at most APPEND_ENTRIES_MAX entries");
    out.extend_from_slice(&count.to_le_bytes());
    for entry in entries {
        let length: u32 =
            narrow(entry.stored().len(), "an entry has at most ENTRY_BYTES_MAX bytes");
        out.extend_from_slice(&length.to_le_bytes());
        out.extend_from_slice(entry.stored());
    }
    out.push(u8::from(is_pipelined));
    out.into()
}

/// Returns an append request, and whether it is pipelined.
pub(crate) fn decode_append<R: AsyncRuntime>(
    body: Bytes,
) -> Result<(AppendEntriesRequest<Types<R>>, bool), DecodeError> {
    let mut input = Cursor::new("append", &body);
    let vote = take_vote(&mut input)?;
    let (prev_log_id, leader_commit) = (take_id(&mut input)?, take_id(&mut input)?);
    let count = input.u32()?;
    if count > APPEND_ENTRIES_MAX {
        return Err(input.error(format!("{count} entries")));
    }
    let mut index = match prev_log_id {
        Some(id) => id.index.checked_add(1).ok_or_else(|| input.error("log index overflow"))?,
        None => 0,
    };
    let mut entries = Vec::new();
    for _ in 0..count {
        let length = input.u32()? as usize;
        let entry = Entry::decode(index, body.slice_ref(input.take(length)?))?;
        entries.push(entry);
        index = index.checked_add(1).ok_or_else(|| input.error("log index overflow"))?;
    }
    let is_pipelined = input.flag()?;
    input.end()?;
    Ok((AppendEntriesRequest { vote, prev_log_id, entries, leader_commit }, is_pipelined))
}

pub(crate) fn encode_append_response<R: AsyncRuntime>(
    response: &AppendEntriesResponse<Types<R>>,
) -> Bytes {
    let mut out = Vec::with_capacity(20);
    match response {
        AppendEntriesResponse::Success => out.push(0),
        AppendEntriesResponse::Conflict => out.push(1),
        AppendEntriesResponse::HigherVote(vote) => {
            out.push(2);
            append_vote(vote, &mut out);
        }
        AppendEntriesResponse::PartialSuccess(last) => {
            out.push(3);
            append_id(last.as_ref(), &mut out);
        }
    }
    out.into()
}

pub(crate) fn decode_append_response<R: AsyncRuntime>(
    body: Bytes,
) -> Result<AppendEntriesResponse<Types<R>>, DecodeError> {
    let mut input = Cursor::new("append response", &body);
    let response = match input.u8()? {
        0 => AppendEntriesResponse::Success,
        1 => AppendEntriesResponse::Conflict,
        2 => AppendEntriesResponse::HigherVote(take_vote(&mut input)?),
        3 => AppendEntriesResponse::PartialSuccess(take_id(&mut input)?),
        other => return Err(input.error(format!("unknown response kind {other}"))),
    };
    input.end()?;
    Ok(response)
}

pub(crate) fn encode_vote_request<R: AsyncRuntime>(
    kind: ElectKind,
    request: &VoteRequest<Types<R>>,
) -> Bytes {
    let mut out = vec![kind as u8];
    append_vote(&request.vote, &mut out);
    append_id(request.last_log_id.as_ref(), &mut out);
    out.push(u8::from(request.leadership_transfer));
    out.into()
}

pub(crate) fn decode_vote_request<R: AsyncRuntime>(
    body: Bytes,
) -> Result<VoteRequest<Types<R>>, DecodeError> {
    let mut input = Cursor::new("vote request", &body);
    let vote = take_vote(&mut input)?;
    let last_log_id = take_id(&mut input)?;
    let leadership_transfer = input.flag()?;
    input.end()?;
    Ok(VoteRequest { vote, last_log_id, leadership_transfer })
}

pub(crate) fn encode_vote_response<R: AsyncRuntime>(response: &VoteResponse<Types<R>>) -> Bytes {
    let mut out = Vec::with_capacity(32);
    append_vote(&response.vote, &mut out);
    out.push(u8::from(response.vote_granted));
    append_id(response.last_log_id.as_ref(), &mut out);
    out.into()
}

pub(crate) fn decode_vote_response<R: AsyncRuntime>(
    body: Bytes,
) -> Result<VoteResponse<Types<R>>, DecodeError> {
    let mut input = Cursor::new("vote response", &body);
    let vote = take_vote(&mut input)?;
    let vote_granted = input.flag()?;
    let last_log_id = take_id(&mut input)?;
    input.end()?;
    Ok(VoteResponse { vote, vote_granted, last_log_id })
}

pub(crate) fn encode_transfer<R: AsyncRuntime>(request: &TransferLeaderRequest<Types<R>>) -> Bytes {
    let mut out = Vec::with_capacity(32);
    append_vote(request.from_leader(), &mut out);
    out.extend_from_slice(&number_of(*request.to_node_id()).to_le_bytes());
    append_id(request.last_log_id(), &mut out);
    out.into()
}

pub(crate) fn decode_transfer<R: AsyncRuntime>(
    body: Bytes,
) -> Result<TransferLeaderRequest<Types<R>>, DecodeError> {
    let mut input = Cursor::new("transfer", &body);
    let from = take_vote(&mut input)?;
    let to = u64::from(input.u16()?);
    let last = take_id(&mut input)?;
    input.end()?;
    Ok(TransferLeaderRequest::new(from, to, last))
}

pub(crate) fn encode_transfer_response<R: AsyncRuntime>(
    response: &TransferLeaderResponse<Types<R>>,
) -> Bytes {
    let mut out = Vec::with_capacity(40);
    match response {
        Ok(()) => out.push(0),
        Err(TransferLeaderError::VoteChanged { expected, actual }) => {
            out.push(1);
            append_vote(expected, &mut out);
            append_vote(actual, &mut out);
        }
        Err(TransferLeaderError::LogNotFlushed { expected, actual }) => {
            out.push(2);
            append_id(expected.as_ref(), &mut out);
            append_id(actual.as_ref(), &mut out);
        }
    }
    out.into()
}

pub(crate) fn decode_transfer_response<R: AsyncRuntime>(
    body: Bytes,
) -> Result<TransferLeaderResponse<Types<R>>, DecodeError> {
    let mut input = Cursor::new("transfer response", &body);
    let response = match input.u8()? {
        0 => Ok(()),
        1 => {
            let (expected, actual) = (take_vote(&mut input)?, take_vote(&mut input)?);
            Err(TransferLeaderError::VoteChanged { expected, actual })
        }
        2 => {
            let (expected, actual) = (take_id(&mut input)?, take_id(&mut input)?);
            Err(TransferLeaderError::LogNotFlushed { expected, actual })
        }
        other => return Err(input.error(format!("unknown response kind {other}"))),
    };
    input.end()?;
    Ok(response)
}

#[cfg(test)]
mod tests {
    use super::*;
    use openraft::EntryPayload;
    use openraft::entry::RaftEntry;
    use openraft_rt_sim::SimRuntime;

    type R = SimRuntime;

    fn vote() -> LeaderVote {
        LeaderVote::from_leader_id(leader_id_std::LeaderId::new(5, 2), true)
    }

    fn hex(bytes: &[u8]) -> String {
        bytes.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    /// Asserts that `bytes` decodes to `value`, and that truncated or extended input is rejected.
    fn assert_decodes_exactly<T: PartialEq + std::fmt::Debug>(
        bytes: &Bytes,
        value: &T,
        decode: impl Fn(Bytes) -> Result<T, DecodeError>,
    ) {
        assert_eq!(&decode(bytes.clone()).unwrap(), value);
        for end in 0..bytes.len() {
            assert!(decode(bytes.slice(..end)).is_err(), "the first {end} bytes");
        }
        let longer = [bytes.as_ref(), &[0]].concat();
        assert!(decode(longer.into()).is_err());
    }

    fn entry(index: u64) -> Entry {
        let mut entry = Entry::new(entry_id(5, index), EntryPayload::Blank);
        entry.sign(2, [3; 64]);
        entry
    }

    fn request(prev: Option<u64>, count: u64) -> AppendEntriesRequest<Types<R>> {
        let first = prev.map_or(0, |prev| prev + 1);
        AppendEntriesRequest {
            vote: vote(),
            prev_log_id: prev.map(|prev| entry_id(4, prev)),
            leader_commit: Some(entry_id(4, 7)),
            entries: (first..first + count).map(entry).collect(),
        }
    }

    #[test]
    fn appends_round_trip_with_consecutive_indexes() {
        for (prev, count) in [(Some(8), 3), (None, 2), (Some(8), 0)] {
            let request = request(prev, count);
            let bytes = encode_append(None, &request, &request.entries, count > 2);
            let parts = |(r, is_pipelined): (AppendEntriesRequest<Types<R>>, bool)| {
                (r.vote, r.prev_log_id, r.leader_commit, r.entries, is_pipelined)
            };
            let decode = |bytes| decode_append::<R>(bytes).map(parts);
            assert_decodes_exactly(&bytes, &parts((request, count > 2)), decode);
        }
    }

    #[test]
    fn append_encoding_is_pinned() {
        let request = request(Some(8), 1);
        let vote = "0500000000000000020001";
        let prev = "0104000000000000000800000000000000";
        let commit = "0104000000000000000700000000000000";
        let entry = hex(request.entries[0].stored());
        let text = [vote, prev, commit, "01000000", "4c000000", &entry, "01"].concat();
        assert_eq!(hex(&encode_append(None, &request, &request.entries, true)), text);
        let heartbeat = ["00", vote, prev, commit, "00000000", "00"].concat();
        assert_eq!(
            hex(&encode_append(Some(ElectKind::Heartbeat), &request, &[], false)),
            heartbeat
        );
    }

    #[test]
    fn an_append_whose_index_overflows_is_rejected() {
        let mut request = request(None, 1);
        request.prev_log_id = Some(entry_id(1, u64::MAX));
        let bytes = encode_append(None, &request, &request.entries, false);
        assert!(decode_append::<R>(bytes).unwrap_err().to_string().contains("index overflow"));
    }

    #[test]
    fn a_message_takes_as_many_entries_as_fit_and_at_least_one() {
        use crate::entry::{ENTRY_HEAD_BYTES, Proposal};
        let large = |index| {
            let bytes = vec![0; ENTRY_BYTES_MAX - ENTRY_HEAD_BYTES].into();
            let block = Proposal { header: kanjo_types::Hash::ZERO, bytes };
            let mut entry = Entry::new(entry_id(5, index), EntryPayload::Normal(block));
            entry.sign(2, [3; 64]);
            entry
        };
        assert_eq!(entries_that_fit(&[]), 0);
        assert_eq!(entries_that_fit(&[entry(1), entry(2)]), 2);
        let entries = [large(1), large(2), entry(3)];
        assert_eq!(entries_that_fit(&entries), 1);
        let mut request = request(Some(0), 0);
        request.entries = entries.to_vec();
        assert!(encode_append(None, &request, &entries[..1], false).len() <= APPEND_BYTES_MAX);
    }

    #[test]
    fn append_responses_round_trip() {
        for response in [
            AppendEntriesResponse::Success,
            AppendEntriesResponse::Conflict,
            AppendEntriesResponse::HigherVote(vote()),
            AppendEntriesResponse::PartialSuccess(Some(entry_id(4, 9))),
        ] {
            let bytes = encode_append_response::<R>(&response);
            assert_decodes_exactly(&bytes, &response, decode_append_response::<R>);
        }
    }

    #[test]
    fn vote_requests_and_responses_round_trip() {
        for last_log_id in [None, Some(entry_id(4, 9))] {
            for leadership_transfer in [false, true] {
                let request =
                    VoteRequest::<Types<R>> { vote: vote(), last_log_id, leadership_transfer };
                let bytes = encode_vote_request(ElectKind::PreVote, &request);
                let (kind, rest) = ElectKind::take(bytes).unwrap();
                assert_eq!(kind, ElectKind::PreVote);
                assert_decodes_exactly(&rest, &request, decode_vote_request::<R>);
                let vote_granted = leadership_transfer;
                let answer = VoteResponse::<Types<R>> { vote: vote(), vote_granted, last_log_id };
                assert_decodes_exactly(
                    &encode_vote_response(&answer),
                    &answer,
                    decode_vote_response::<R>,
                );
            }
        }
        assert!(ElectKind::take(Bytes::from_static(&[3])).is_err());
        assert!(ElectKind::take(Bytes::new()).is_err());
    }

    #[test]
    fn transfer_requests_and_responses_round_trip() {
        let (last, none) = (Some(entry_id(4, 9)), None);
        let request = TransferLeaderRequest::<Types<R>>::new(vote(), 6, last);
        assert_decodes_exactly(&encode_transfer(&request), &request, decode_transfer::<R>);
        let responses: [TransferLeaderResponse<Types<R>>; 3] = [
            Ok(()),
            Err(TransferLeaderError::VoteChanged { expected: vote(), actual: vote() }),
            Err(TransferLeaderError::LogNotFlushed { expected: last, actual: none }),
        ];
        for response in responses {
            assert_decodes_exactly(
                &encode_transfer_response::<R>(&response),
                &response,
                decode_transfer_response::<R>,
            );
        }
    }
}
