//! Sending syncs from the financial zone.
//!
//! ```text
//!   a change ──▶ due ── `sync` ──▶ sent ── acknowledged ──▶ synced
//!                 ▲                  │ refused or timed out
//!                 └── after a delay ─┘
//! ```
//! A sync is the binding and its owner as they were before the transaction that sends it, so a
//! higher sequence never carries older data.

use crate::execute::OperationResult;
use crate::execute::context::ExecutionContext;
use crate::execute::work::OPERATION;
use crate::ledger::Ledger;
use crate::ops::zone::packet::OutgoingPacket;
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

impl Ledger {
    /// Sends the syncs that are due. Fails for want of a slot only if it could send none.
    pub(super) fn send_syncs(
        &mut self,
        ctx: &ExecutionContext<'_>,
        client: ClientId,
        bindings: &[BindingId],
    ) -> OperationResult {
        self.client(client)?;
        self.write_set.work.charge(OPERATION * bindings.len())?;
        let mut has_sent = false;
        for &BindingId { owner, token } in bindings {
            let binding = self.binding(client, owner, token).ok_or(ResultCode::NotBound)?.clone();
            let key = (Table::Bindings, RowKey::binding(client, owner, token));
            let is_due = binding.sync_due_ms().is_some_and(|due_ms| due_ms <= ctx.time_ms());
            if !is_due || self.write_set.auxiliary.position(&key).is_some() {
                continue;
            }
            let sync = SyncPayload {
                owner,
                access: self.users.get(&owner).ok_or(ResultCode::UnknownUser)?.access.clone(),
                suspended: self.is_suspended(owner),
                token,
                decimals: self.token_record(token).ok_or(ResultCode::UnknownToken)?.decimals,
                totals: binding.totals,
            };
            let packet = OutgoingPacket {
                payload: ZonePayload::Sync(sync).encode(),
                context: Vec::new(),
                lifetime_s: SYNC_TIMEOUT_SECONDS,
                sender: LEDGER,
            };
            match self.send_packet(ctx, client, packet) {
                Ok(sequence) => {
                    self.stage_binding(BindingRecord {
                        status: SyncStatus::Sent(sequence),
                        ..binding
                    });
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
        &mut self,
        ctx: &ExecutionContext<'_>,
        (client, sequence): (ClientId, u64),
        sync: &SyncPayload,
        error: Option<ResultCode>,
    ) {
        let binding = self.binding(client, sync.owner, sync.token);
        let binding = binding.filter(|binding| binding.status == SyncStatus::Sent(sequence));
        let Some(binding) = binding.cloned() else { return };
        let (status, failures) = match error {
            None => (SyncStatus::Synced, 0),
            Some(_) => {
                let delay_ms = RETRY_MS << binding.failures.min(DOUBLINGS_MAX);
                let due = SyncStatus::Due(ctx.time_ms().saturating_add(delay_ms));
                (due, binding.failures.saturating_add(1))
            }
        };
        self.stage_binding(BindingRecord { status, failures, error, ..binding });
    }
}
