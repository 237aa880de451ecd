//! The rules of light clients: registration, following the peer, freezing and revival.
//!
//! # Invariants
//! - A peer has one client for ever. Revival replaces what is trusted and nothing else, so
//!   sequences never restart, and packets in flight are still finished exactly once.
//! - Only the client's epoch or a later one can update or freeze it. Retired keys can do neither.
//! - Every certificate that a client relies on has the signers that the governors required.
//! - An older header of the client's epoch is valid evidence but does not move the client, so
//!   relayers cannot invalidate each other's work, and a replay does not delay expiry.

use crate::execute::OperationResult;
use crate::execute::context::ExecutionContext;
use crate::execute::work::{CURVE_OPERATION, ROW_SCANNED};
use crate::ledger::{Ledger, partitions};
use kanjo_proof::SignedHeader;
use kanjo_proof::evidence::{Misbehaviour, PacketEvidence, Succession};
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::auxiliary::Links;
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::zone::client::{
    CLIENTS_MAX, CLOCK_DRIFT_MAX_MS, ClientRecord, ClientStatus, ClientTrust, SLOTS_MAX,
};
use kanjo_types::{ChainId, ClientId, Hash, Header, codec};

fn as_client(record: &Record) -> Option<&ClientRecord> {
    match record {
        Record::ZoneClient(client) => Some(client),
        _ => None,
    }
}

/// Checks that consistent evidence about `headers` rests on what the client trusts.
fn check_trust(
    client: &ClientRecord,
    succession: &Succession,
    headers: &[&SignedHeader],
) -> OperationResult {
    let ClientTrust { epoch, membership, height: trusted_height, required, .. } = client.trust;
    if headers.iter().any(|signed| signed.header.chain != client.peer) {
        return Err(ResultCode::WrongZone);
    }
    if succession.newest().epoch < epoch {
        return Err(ResultCode::RetiredEpoch);
    }
    let certificates = succession.signers_since((epoch, membership), headers);
    let certificates = certificates.ok_or(ResultCode::UntrustedMembership)?;
    if !certificates.iter().all(|(_, signers)| signers.meets(required)) {
        return Err(ResultCode::WeakCertificate);
    }
    if certificates.iter().any(|(height, _)| *height <= trusted_height) {
        return Err(ResultCode::StaleHeader);
    }
    Ok(())
}

/// Returns the height at which trusted evidence contradicts the client's newest header: with a
/// rival of that header, or by ending its epoch below it. The latter exposes voters who signed
/// after they had retired, as soon as one relayer brings the true succession.
fn contradiction(client: &ClientRecord, evidence: &PacketEvidence) -> Option<u64> {
    let is_rival = |it: &Header| it.height == client.height && it.hash() != client.header;
    let mut ends = evidence.succession.steps.iter().map(|step| &step.at);
    let end = ends.find(|end| end.certificate.epoch == client.trust.epoch).map(|end| &end.header);
    let early_end = end.filter(|end| end.height < client.height || is_rival(end));
    let rival = Some(&evidence.proof.at.header).filter(|header| is_rival(header));
    early_end.or(rival).map(|header| header.height)
}

impl Ledger {
    /// Checks that those who govern zones signed: the governors, or an operator if there are none.
    pub(crate) fn check_zone_governors(&self, ctx: &ExecutionContext<'_>) -> OperationResult {
        if self.governors.is_empty() {
            return self.signing_operator(ctx).map(drop).ok_or(ResultCode::NotPermitted);
        }
        self.check_governors(ctx)
    }

    /// Returns all clients, including those that this transaction has registered, in order of id.
    pub(crate) fn clients(&self) -> Vec<&ClientRecord> {
        let table = self.auxiliary(Table::ZoneClients);
        let stored = partitions().flat_map(|partition| table.rows(partition));
        let stored = stored.filter_map(|row| Some(as_client(&row.record)?.id));
        let mut ids: Vec<_> = stored.chain(self.write_set.new_clients.iter().copied()).collect();
        self.write_set.work.add(ROW_SCANNED * ids.len());
        ids.sort_unstable();
        ids.into_iter().filter_map(|id| self.client(id).ok()).collect()
    }

    /// Returns a client, whatever its status.
    pub(crate) fn client(&self, id: ClientId) -> Result<&ClientRecord, ResultCode> {
        let record = self.auxiliary_record(Table::ZoneClients, RowKey::item(id.0));
        record.and_then(as_client).ok_or(ResultCode::UnknownZone)
    }

    /// Returns a client that is neither frozen nor expired.
    pub(crate) fn active_client(
        &self,
        ctx: &ExecutionContext<'_>,
        id: ClientId,
    ) -> Result<&ClientRecord, ResultCode> {
        let client = self.client(id)?;
        match client.status(ctx.time_ms()) {
            ClientStatus::Active => Ok(client),
            ClientStatus::Frozen => Err(ResultCode::ZoneFrozen),
            ClientStatus::Expired => Err(ResultCode::ZoneExpired),
        }
    }

    /// Changes an existing client. Only a transaction's first change is charged, so that a batch of
    /// packets pays for one row.
    pub(super) fn change_client(&mut self, id: ClientId, change: impl FnOnce(&mut ClientRecord)) {
        let key = (Table::ZoneClients, RowKey::item(id.0));
        if let Some(Record::ZoneClient(staged)) = self.write_set.auxiliary.get_mut(&key) {
            change(staged);
        } else if let Ok(mut client) = self.client(id).cloned() {
            change(&mut client);
            self.stage_auxiliary(Record::ZoneClient(Box::new(client)));
        }
    }

    pub(crate) fn register_zone(
        &mut self,
        ctx: &ExecutionContext<'_>,
        (name, peer): (&str, ChainId),
        trust: ClientTrust,
        slots: Option<u32>,
    ) -> OperationResult {
        self.check_zone_governors(ctx)?;
        let (id, clients) = (ClientId::derive(self.chain(), peer), self.clients());
        // Row keys and wallet numbers hold only the start of a client id.
        let is_taken = |other: &&ClientRecord| {
            other.name == name || other.id.0.first_chunk::<4>() == id.0.first_chunk()
        };
        if peer == self.chain() || clients.iter().any(is_taken) {
            return Err(ResultCode::ZoneExists);
        }
        if clients.len() >= CLIENTS_MAX {
            return Err(ResultCode::TooManyZones);
        }
        self.write_set.new_clients.push(id);
        self.stage_auxiliary(Record::ZoneClient(Box::new(ClientRecord {
            id,
            links: Links::default(),
            name: name.to_owned(),
            peer,
            counterparty: ClientId::derive(peer, self.chain()),
            trust,
            height: trust.height,
            header: Hash::ZERO,
            updated_ms: ctx.time_ms(),
            frozen_height: None,
            slots: slots.unwrap_or(SLOTS_MAX),
            slots_used: 0,
            next_slot: 0,
            next_sequence: 1,
            in_flight: 0,
            received: 0,
        })));
        Ok(())
    }

    pub(crate) fn revive_zone(
        &mut self,
        ctx: &ExecutionContext<'_>,
        id: ClientId,
        trust: ClientTrust,
    ) -> OperationResult {
        let client = self.client(id)?;
        self.check_zone_governors(ctx)?;
        // Otherwise anyone could submit the same conflict again, or packets of the other branch.
        let repeats_conflict = client.frozen_height.is_some_and(|height| trust.height < height);
        if repeats_conflict && trust.membership == client.trust.membership {
            return Err(ResultCode::StaleHeader);
        }
        self.change_client(id, |client| {
            (client.trust, client.height, client.header) = (trust, trust.height, Hash::ZERO);
            (client.updated_ms, client.frozen_height) = (ctx.time_ms(), None);
        });
        Ok(())
    }

    pub(crate) fn report_misbehaviour(
        &mut self,
        ctx: &ExecutionContext<'_>,
        id: ClientId,
        evidence: &[u8],
    ) -> OperationResult {
        let evidence: Misbehaviour = codec::from_bytes(evidence).or(Err(ResultCode::WrongZone))?;
        self.write_set.work.charge(CURVE_OPERATION * evidence.votes())?;
        let Misbehaviour { succession, first, second } = &evidence;
        check_trust(self.active_client(ctx, id)?, succession, &[first, second])?;
        self.change_client(id, |client| client.frozen_height = Some(first.header.height));
        Ok(())
    }

    /// Advances a client to the header of `evidence`, or freezes it if that contradicts its newest
    /// header. Returns whether the client is still active.
    pub(super) fn follow_peer(
        &mut self,
        ctx: &ExecutionContext<'_>,
        id: ClientId,
        evidence: &PacketEvidence,
    ) -> Result<bool, ResultCode> {
        self.write_set.work.charge(CURVE_OPERATION * evidence.votes())?;
        let (client, header) = (self.active_client(ctx, id)?, &evidence.proof.at.header);
        check_trust(client, &evidence.succession, &[&evidence.proof.at])?;
        if let Some(height) = contradiction(client, evidence) {
            self.change_client(id, |client| client.frozen_height = Some(height));
            return Ok(false);
        }
        if header.time_ms.saturating_sub(ctx.time_ms()) > CLOCK_DRIFT_MAX_MS {
            return Err(ResultCode::FutureHeader);
        }
        if ctx.time_ms().saturating_sub(header.time_ms) > client.trust.trusting_period_ms {
            return Err(ResultCode::StaleHeader);
        }
        if header.height > client.height {
            let newest = evidence.succession.newest();
            self.change_client(id, |client| {
                (client.trust.epoch, client.trust.membership) = (newest.epoch, newest.hash());
                (client.height, client.header) = (header.height, header.hash());
                client.updated_ms = client.updated_ms.max(header.time_ms);
            });
        }
        Ok(true)
    }
}
