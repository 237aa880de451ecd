//! The task that follows the placement, and on the leader chooses it.
//!
//! An executor first rebuilds the partitions that it gains, from its own snapshot and log. It
//! releases one that it loses only when all new holders report it. A crash at any step therefore
//! leaves at least the copies that there were, and no state of the move has to be stored.

use super::executor::ShardMessage;
use super::view::SILENT_AFTER;
use super::{ShardHost, ShardStatus};
use crate::control::{Effect, Host, sleep};
use crate::failover::has_vote;
use kanjo_consensus::raft::RaftNode;
use kanjo_ledger::shard::RebuiltPartitions;
use kanjo_transport::bus::Topic;
use kanjo_types::codec;
use kanjo_types::shard::Partitions;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::oneshot;

/// Interval of both loops.
const TICK: Duration = Duration::from_millis(50);
/// Interval at which an unchanged status is repeated.
const HEARTBEAT: Duration = Duration::from_millis(400);
/// Number of heights by which an executor that has caught up may be behind.
const BEHIND_MAX: u64 = 64;
/// Delay after a rebuild that could not read the disk.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Number of failed rebuilds in a row after which the node stops, so that others take its place.
const FAILURES_MAX: u32 = 10;

/// Handles a message on [`Topic::Placement`].
pub fn receive_status(host: &impl ShardHost, from: u16, body: &[u8]) {
    let (control, state) = (host.control(), host.control().state());
    match codec::from_bytes::<ShardStatus>(body) {
        Ok(mut status) => {
            let membership = state.membership();
            if !membership.member(from).is_some_and(|it| it.votes() && it.executes()) {
                status.capacity = 0;
            }
            host.shards().view.lock().receive(from, status, state.uptime());
        }
        Err(error) => {
            control.perform(Effect::Suspect(from, format!("sent a malformed placement: {error}")))
        }
    }
}

/// Runs until the member stops.
pub async fn run<H: ShardHost>(host: Arc<H>, raft: RaftNode<<H::Control as Host>::Runtime>) {
    futures_util::future::join(broadcast(&*host, raft), move_partitions(&host)).await;
}

async fn broadcast<H: ShardHost>(host: &H, raft: RaftNode<<H::Control as Host>::Runtime>) {
    let (control, state) = (host.control(), host.control().state());
    let (mut sent, mut sent_at) = (ShardStatus::default(), Duration::ZERO);
    while !control.is_stopping() {
        let (membership, now, reachable) =
            (state.membership(), state.uptime(), control.reachable());
        let leader = state.leader_if_live(&raft.status());
        let can_endorse = has_vote(&membership, state.me, &control.binary_hash())
            && state.is_sentinel_responsive()
            && !raft.is_disk_full()
            && control.tip().0 + BEHIND_MAX >= state.committed.load(Ordering::Relaxed);
        let status = {
            let mut view = host.shards().view.lock();
            view.own.capacity = if can_endorse { host.capacity() } else { 0 };
            view.expire(&reachable, now);
            view.check_coverage(membership.endorsers_needed(), now);
            let mut executors = membership.voters().filter(|(_, voter)| voter.executes());
            // A leader that has just started would take those it has not heard yet for lost.
            let has_heard = now >= SILENT_AFTER
                || executors.all(|(it, _)| view.held_by(it).is_some() || !reachable.contains(&it));
            match leader {
                Some(leader) if leader != state.me => view.follow(leader),
                Some(_) if has_heard => view.lead(membership.endorsers_needed(), now),
                _ => {}
            }
            view.own.clone()
        };
        if status != sent || now >= sent_at + HEARTBEAT {
            control.bus().publish(Topic::Placement, codec::to_bytes(&status).into());
            (sent, sent_at) = (status, now);
        }
        sleep::<H::Control>(TICK).await;
    }
}

async fn move_partitions<H: ShardHost>(host: &Arc<H>) {
    let (control, mut failures) = (host.control(), 0);
    while !control.is_stopping() {
        sleep::<H::Control>(TICK).await;
        let (gained, surplus) = {
            let view = host.shards().view.lock();
            (view.assigned_to(control.state().me) - view.own.held, view.surplus())
        };
        let (done, is_done) = oneshot::channel();
        if !surplus.is_empty() {
            host.tell_executor(ShardMessage::Release(surplus, done));
        } else if !gained.is_empty() && control.next_final() > 0 {
            tracing::info!(partitions = %gained, "rebuilding partitions");
            let shared = Arc::clone(host);
            match H::Control::run_blocking(move || rebuild(&*shared, gained)).await {
                Some(Ok(Some(rebuilt))) => {
                    host.tell_executor(ShardMessage::Acquire(Box::new(rebuilt), done))
                }
                Some(Ok(None)) => continue,
                failed => {
                    let why = failed
                        .and_then(Result::err)
                        .map_or("a panic".to_owned(), |it| it.to_string());
                    tracing::error!(why, "cannot rebuild partitions");
                    failures += 1;
                    if failures == FAILURES_MAX {
                        return control.perform(Effect::Fail(format!(
                            "cannot rebuild partitions {gained}: {why}"
                        )));
                    }
                    sleep::<H::Control>(RETRY_DELAY).await;
                    continue;
                }
            }
        } else {
            continue;
        }
        failures = 0;
        // If the message was dropped, the next round repeats the move.
        let _ = is_done.await;
        let shared = Arc::clone(host);
        H::Control::run_blocking(move || shared.ledger().write().unpin()).await;
    }
}

/// Rebuilds partitions up to the newest final block. Returns `None` if it must be tried again.
fn rebuild<H: ShardHost>(
    host: &H,
    partitions: Partitions,
) -> Result<Option<RebuiltPartitions>, H::ReadError> {
    let (control, mut rebuild) = (host.control(), host.start_rebuild(partitions)?);
    while rebuild.next_height() < control.next_final() {
        if control.is_stopping() {
            return Ok(None);
        }
        rebuild.apply(&host.read_block(rebuild.next_height())?);
    }
    let is_pinned = host.ledger().write().pin(&rebuild);
    Ok(is_pinned.then(|| rebuild.finish()))
}
