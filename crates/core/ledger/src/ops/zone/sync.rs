//! Sending syncs from the financial zone.
//!
//! ```text
//!   a change ──▶ due ── `sync` ──▶ sent ── acknowledged ──▶ synced
//!                 ▲                  │ refused or timed out
//!                 └── after a delay ─┘
//! ```
//! A sync is the binding and its owner as they were before the transaction that sends it, so a
//! higher sequence never carries older data.

use crate::ops::zone::binding::find_binding;
use crate::ops::zone::client::find_client;
use crate::ops::zone::packet::{OutgoingPacket, send_packet};
use crate::transaction::{OperationResult, Transaction};
use crate::work::OPERATION;
use kanjo_types::ClientId;
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::{RowKey, Table};
use kanjo_types::transaction::LEDGER;
use kanjo_types::zone::binding::{BindingRecord, SyncStatus};
use kanjo_types::zone::order::BindingId;
use kanjo_types::zone::payload::{SYNC_TIMEOUT_SECONDS, SyncPayload, ZonePayload};

/// The delay after a sync's first failure. It doubles with each further one.
const RETRY_MS: u64 = 1_000;
/// How often the delay doubles, to about 17 minutes.
const DOUBLINGS_MAX: u8 = 10;

/// Sends the syncs that are due. Fails for want of a slot only if it could send none.
pub(super) fn send_syncs(
    tx: &mut Transaction<'_>,
    client: ClientId,
    bindings: &[BindingId],
) -> OperationResult {
    find_client(tx, client)?;
    tx.charge_work(OPERATION * bindings.len())?;
    let mut has_sent = false;
    for &BindingId { owner, token } in bindings {
        let binding = find_binding(tx, client, owner, token).ok_or(ResultCode::NotBound)?.clone();
        let key = (Table::Bindings, RowKey::binding(client, owner, token));
        let is_due = binding.sync_due_ms().is_some_and(|due_ms| due_ms <= tx.time_ms());
        if !is_due || tx.is_staged(key) {
            continue;
        }
        let sync = SyncPayload {
            owner,
            access: tx.committed().user(owner).ok_or(ResultCode::UnknownUser)?.access.clone(),
            suspended: tx.is_suspended(owner),
            token,
            decimals: tx.token_record(token).ok_or(ResultCode::UnknownToken)?.decimals,
            totals: binding.totals,
            revocations: tx.revocations(owner),
            is_bound: binding.is_bound,
        };
        let packet = OutgoingPacket {
            payload: ZonePayload::Sync(sync).encode(),
            context: Vec::new(),
            lifetime_s: SYNC_TIMEOUT_SECONDS,
            sender: LEDGER,
        };
        match send_packet(tx, client, packet) {
            Ok(sequence) => {
                tx.put(BindingRecord { status: SyncStatus::Sent(sequence), ..binding });
                has_sent = true;
            }
            Err(ResultCode::ZoneBusy) if has_sent => break,
            Err(code) => return Err(code),
        }
    }
    Ok(())
}

/// Records how a sync ended, unless its binding has changed since it was sent.
pub(super) fn finish_sync(
    tx: &mut Transaction<'_>,
    client: ClientId,
    sequence: u64,
    sync: &SyncPayload,
    error: Option<ResultCode>,
) {
    let binding = find_binding(tx, client, sync.owner, sync.token);
    let binding = binding.filter(|binding| binding.status == SyncStatus::Sent(sequence));
    let Some(binding) = binding.cloned() else { return };
    let (status, failures) = match error {
        None => (SyncStatus::Synced, 0),
        Some(_) => {
            let delay_ms = RETRY_MS << binding.failures.min(DOUBLINGS_MAX);
            let due = SyncStatus::Due(tx.time_ms().saturating_add(delay_ms));
            (due, binding.failures.saturating_add(1))
        }
    };
    tx.put(BindingRecord { status, failures, error, ..binding });
}
