//! The exchange of a draft for endorsements.

use super::executor::{Draft, ShardMessage};
use super::{ShardError, ShardHost, ShardRequest};
use crate::control::signing::ToSign;
use crate::control::{Effect, Host, timeout};
use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use kanjo_transport::bus::Topic;
use kanjo_types::shard::{DraftId, Endorsement, Partitions, ShardRoot, ShardTrailer, draft_digest};
use kanjo_types::{Membership, codec};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::sync::oneshot;

/// Time in which an executor that is alive must endorse a draft.
pub(super) const TIMEOUT: Duration = Duration::from_secs(10);
/// Interval at which the leader checks that those it waits for are alive.
const LIVENESS_POLL: Duration = Duration::from_millis(50);

/// The result of checking a draft.
#[derive(Clone)]
pub struct CheckedDraft {
    pub(super) id: DraftId,
    pub(super) partitions: Partitions,
    /// The changed trees of those partitions.
    pub(super) roots: Vec<ShardRoot>,
}

/// The response to a draft.
#[derive(BorshSerialize, BorshDeserialize)]
pub(super) struct SignedRoots {
    endorsement: Endorsement,
    roots: Vec<ShardRoot>,
}

impl SignedRoots {
    /// Returns the changed trees of a partition, if it is endorsed.
    fn of(&self, partition: u16) -> Option<Vec<ShardRoot>> {
        let own = self.roots.iter().filter(|root| root.partition == partition);
        self.endorsement.partitions.contains(partition).then(|| own.copied().collect())
    }
}

async fn sign(
    host: &impl ShardHost,
    CheckedDraft { id, partitions, roots }: CheckedDraft,
) -> Option<SignedRoots> {
    let (reply, signed) = oneshot::channel();
    host.control()
        .perform(Effect::Sign(ToSign::Endorsement(id.statement(partitions, &roots), reply)));
    let (member, signature) = (host.control().state().me, signed.await.ok()?.ok()?);
    Some(SignedRoots { endorsement: Endorsement { member, partitions, signature }, roots })
}

/// Has the executor check a draft of member `from`, and the sentinel sign the result.
pub(super) async fn respond(
    host: &impl ShardHost,
    from: u16,
    block: Vec<u8>,
    rows: Vec<u8>,
) -> Result<SignedRoots, ShardError> {
    let (header, certificate) = kanjo_types::stored::decode_head(&block)?;
    if header.producer != from || certificate != kanjo_types::Certificate::no_votes() {
        return Err(ShardError::NotPermitted);
    }
    let (reply, checked) = oneshot::channel();
    host.tell_executor(ShardMessage::Draft(Box::new(Draft {
        height: header.height,
        block,
        rows,
        reply,
    })));
    let checked = checked.await.map_err(|_| ShardError::NotReady)??;
    sign(host, checked).await.ok_or(ShardError::NotReady)
}

/// Collects the endorsements of a draft from the voters of `membership`. The leader's own are its
/// `partitions` with their changed `roots`.
pub(super) async fn collect<H: ShardHost>(
    host: &H,
    membership: &Membership,
    (block, rows): (Vec<u8>, Vec<u8>),
    (partitions, roots): (Partitions, Vec<ShardRoot>),
) -> Result<ShardTrailer, ShardError> {
    let (control, me, needed) =
        (host.control(), host.control().state().me, membership.endorsers_needed());
    let id =
        DraftId { chain: control.chain(), block: draft_digest(&block), rows: draft_digest(&rows) };
    let request = Bytes::from(codec::to_bytes(&ShardRequest::Draft { block, rows }));
    let mut waiting: BTreeSet<u16> = host.shards().view.lock().holders().map(|it| it.0).collect();
    let mut responses: Vec<SignedRoots> = Vec::new();
    check_coverable(host, &responses, &waiting, needed)?;
    let own = timeout::<H::Control, _>(TIMEOUT, sign(host, CheckedDraft { id, partitions, roots }));
    let mut calls = FuturesUnordered::new();
    calls.push(async move { (me, own.await.flatten()) }.boxed());
    for &to in waiting.iter().filter(|member| **member != me) {
        let call = control.bus().call(to, Topic::Shards, request.clone(), TIMEOUT);
        calls.push(Box::pin(call.map(move |response| {
            let response = response
                .inspect_err(|error| tracing::debug!(to, %error, "a draft was not endorsed"));
            (to, response.ok().and_then(|bytes| codec::from_bytes(&bytes).ok()))
        })));
    }
    let mut uncovered = Partitions::ALL;
    while !calls.is_empty() && !control.is_stopping() {
        check_coverable(host, &responses, &waiting, needed)?;
        let Some(Some((member, response))) =
            timeout::<H::Control, _>(LIVENESS_POLL, calls.next()).await
        else {
            continue;
        };
        waiting.remove(&member);
        responses.extend(response.filter(|it| {
            it.endorsement.member == member && it.endorsement.is_valid(&id, &it.roots, membership)
        }));
        match assemble(&id, &responses, needed) {
            Ok(trailer) => {
                let is_used =
                    |member: &u16| trailer.endorsements.iter().any(|it| it.member == *member);
                for liar in
                    responses.iter().map(|it| it.endorsement.member).filter(|it| !is_used(it))
                {
                    host.shards().view.lock().distrust(liar, control.state().uptime());
                    control.perform(Effect::Suspect(liar, "endorsed wrong roots".to_owned()));
                }
                return Ok(trailer);
            }
            Err(lacking) => uncovered = lacking,
        }
    }
    Err(ShardError::Unavailable(uncovered))
}

/// Checks that those who are alive and have not responded can still complete the endorsements.
fn check_coverable(
    host: &impl ShardHost,
    responses: &[SignedRoots],
    waiting: &BTreeSet<u16>,
    needed: usize,
) -> Result<(), ShardError> {
    let view = host.shards().view.lock();
    let expected = view.holders().filter(|(member, _)| waiting.contains(member)).map(|it| it.1);
    let all: Vec<_> =
        expected.chain(responses.iter().map(|it| it.endorsement.partitions)).collect();
    let lacking = Partitions::ALL - Partitions::covered(all.iter().copied(), needed);
    if lacking.is_empty() { Ok(()) } else { Err(ShardError::Unavailable(lacking)) }
}

/// Builds the trailer from the roots that `needed` responses agree on, and from the responses that
/// agree with all of them. Returns the partitions that then lack endorsements.
fn assemble(
    id: &DraftId,
    responses: &[SignedRoots],
    needed: usize,
) -> Result<ShardTrailer, Partitions> {
    let check = |endorsements: &[Endorsement]| {
        let lacking = Partitions::ALL
            - Partitions::covered(endorsements.iter().map(|it| it.partitions), needed);
        if lacking.is_empty() { Ok(()) } else { Err(lacking) }
    };
    check(&responses.iter().map(|it| it.endorsement).collect::<Vec<_>>())?;
    let mut roots = Vec::new();
    for partition in Partitions::ALL.iter() {
        let claims: Vec<_> = responses.iter().filter_map(|it| it.of(partition)).collect();
        let is_agreed =
            |claim: &&Vec<_>| claims.iter().filter(|other| other == claim).count() >= needed;
        roots.extend(claims.iter().find(is_agreed).into_iter().flatten());
    }
    roots.sort_by_key(|root: &ShardRoot| (root.table, root.partition));
    let agrees = |it: &&SignedRoots| {
        roots.iter().filter(|root| it.endorsement.partitions.contains(root.partition)).eq(&it.roots)
    };
    let mut endorsements: Vec<_> =
        responses.iter().filter(agrees).map(|it| it.endorsement).collect();
    endorsements.sort_by_key(|it| it.member);
    check(&endorsements)?;
    Ok(ShardTrailer { rows: id.rows, roots, endorsements })
}
