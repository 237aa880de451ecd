//! The rules of light clients: registration, following the peer, freezing and revival.
//!
//! # Invariants
//! - A peer has one client for ever. Revival replaces what is trusted and nothing else, so
//!   sequences never restart, and packets in flight are still finished exactly once.
//! - Only the client's epoch or a later one can update or freeze it. Retired keys can do neither.
//! - Every certificate that a client relies on has the signers that the governors required.
//! - An older header of the client's epoch is valid evidence but does not move the client, so
//!   relayers cannot invalidate each other's work, and a replay does not delay expiry.

use crate::ops::governance::membership::check_governors_or_operator;
use crate::transaction::{OperationResult, Transaction};
use crate::work::{CURVE_OPERATION, ROW_SCANNED};
use kanjo_proof::SignedHeader;
use kanjo_proof::evidence::{Misbehaviour, PacketEvidence, Succession};
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::auxiliary::Links;
use kanjo_types::record::{AuxiliaryRecord as _, RowKey, Table};
use kanjo_types::zone::client::{
    CLIENTS_MAX, CLOCK_DRIFT_MAX_MS, ClientRecord, ClientStatus, ClientTrust, SLOTS_MAX,
};
use kanjo_types::{ChainId, ClientId, Hash, Header, codec};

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
    let certificates = succession.signers_since(epoch, membership, headers);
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

/// Returns all clients, including those that this transaction has registered, in order of id.
pub(crate) fn all_clients<'t>(tx: &'t Transaction<'_>) -> Vec<&'t ClientRecord> {
    let stored = tx.committed().all(Table::ZoneClients);
    let stored = stored.filter_map(|row| Some(ClientRecord::from_record(&row.record)?.id));
    let mut ids: Vec<_> = stored.chain(tx.writes.new_clients.iter().copied()).collect();
    tx.work().add(ROW_SCANNED * ids.len());
    ids.sort_unstable();
    ids.into_iter().filter_map(|id| find_client(tx, id).ok()).collect()
}

/// Returns a client, whatever its status.
pub(crate) fn find_client<'t>(
    tx: &'t Transaction<'_>,
    id: ClientId,
) -> Result<&'t ClientRecord, ResultCode> {
    tx.get(RowKey::item(id.0)).ok_or(ResultCode::UnknownZone)
}

/// Returns a client that is neither frozen nor expired.
pub(crate) fn active_client<'t>(
    tx: &'t Transaction<'_>,
    id: ClientId,
) -> Result<&'t ClientRecord, ResultCode> {
    let client = find_client(tx, id)?;
    match client.status(tx.time_ms()) {
        ClientStatus::Active => Ok(client),
        ClientStatus::Frozen => Err(ResultCode::ZoneFrozen),
        ClientStatus::Expired => Err(ResultCode::ZoneExpired),
    }
}

/// Changes an existing client. Only a transaction's first change is charged, so that a batch of
/// packets pays for one row.
pub(super) fn change_client(
    tx: &mut Transaction<'_>,
    id: ClientId,
    change: impl FnOnce(&mut ClientRecord),
) {
    if let Some(staged) = tx.staged_client(id) {
        change(staged);
    } else if let Ok(mut client) = find_client(tx, id).cloned() {
        change(&mut client);
        tx.put(client);
    }
}

pub(crate) fn register_zone(
    tx: &mut Transaction<'_>,
    name: &str,
    peer: ChainId,
    trust: ClientTrust,
    slots: Option<u32>,
) -> OperationResult {
    check_governors_or_operator(tx)?;
    let (id, clients) = (ClientId::derive(tx.chain(), peer), all_clients(tx));
    // Row keys and wallet numbers hold only the start of a client id.
    let is_taken = |other: &&ClientRecord| {
        other.name == name || other.id.0.first_chunk::<4>() == id.0.first_chunk()
    };
    if peer == tx.chain() || clients.iter().any(is_taken) {
        return Err(ResultCode::ZoneExists);
    }
    if clients.len() >= CLIENTS_MAX {
        return Err(ResultCode::TooManyZones);
    }
    tx.writes.new_clients.push(id);
    tx.put(ClientRecord {
        id,
        links: Links::default(),
        name: name.to_owned(),
        peer,
        counterparty: ClientId::derive(peer, tx.chain()),
        trust,
        height: trust.height,
        header: Hash::ZERO,
        updated_ms: tx.time_ms(),
        frozen_height: None,
        slots: slots.unwrap_or(SLOTS_MAX),
        slots_used: 0,
        next_slot: 0,
        next_sequence: 1,
        in_flight: 0,
        received: 0,
    });
    Ok(())
}

pub(crate) fn revive_zone(
    tx: &mut Transaction<'_>,
    id: ClientId,
    trust: ClientTrust,
) -> OperationResult {
    let client = find_client(tx, id)?;
    check_governors_or_operator(tx)?;
    // Otherwise anyone could submit the same conflict again, or packets of the other branch.
    let repeats_conflict = client.frozen_height.is_some_and(|height| trust.height < height);
    if repeats_conflict && trust.membership == client.trust.membership {
        return Err(ResultCode::StaleHeader);
    }
    let time_ms = tx.time_ms();
    change_client(tx, id, |client| {
        (client.trust, client.height, client.header) = (trust, trust.height, Hash::ZERO);
        (client.updated_ms, client.frozen_height) = (time_ms, None);
    });
    Ok(())
}

pub(crate) fn report_misbehaviour(
    tx: &mut Transaction<'_>,
    id: ClientId,
    evidence: &[u8],
) -> OperationResult {
    let evidence: Misbehaviour = codec::from_bytes(evidence).or(Err(ResultCode::WrongZone))?;
    tx.charge_work(CURVE_OPERATION * evidence.votes())?;
    let Misbehaviour { succession, first, second } = &evidence;
    check_trust(active_client(tx, id)?, succession, &[first, second])?;
    change_client(tx, id, |client| client.frozen_height = Some(first.header.height));
    Ok(())
}

/// Advances a client to the header of `evidence`, or freezes it if that contradicts its newest
/// header. Returns whether the client is still active.
pub(super) fn follow_peer(
    tx: &mut Transaction<'_>,
    id: ClientId,
    evidence: &PacketEvidence,
) -> Result<bool, ResultCode> {
    tx.charge_work(CURVE_OPERATION * evidence.votes())?;
    let (client, header) = (active_client(tx, id)?, &evidence.proof.at.header);
    check_trust(client, &evidence.succession, &[&evidence.proof.at])?;
    if let Some(height) = contradiction(client, evidence) {
        change_client(tx, id, |client| client.frozen_height = Some(height));
        return Ok(false);
    }
    if header.time_ms.saturating_sub(tx.time_ms()) > CLOCK_DRIFT_MAX_MS {
        return Err(ResultCode::FutureHeader);
    }
    if tx.time_ms().saturating_sub(header.time_ms) > client.trust.trusting_period_ms {
        return Err(ResultCode::StaleHeader);
    }
    if header.height > client.height {
        let newest = evidence.succession.newest();
        change_client(tx, id, |client| {
            (client.trust.epoch, client.trust.membership) = (newest.epoch, newest.hash());
            (client.height, client.header) = (header.height, header.hash());
            client.updated_ms = client.updated_ms.max(header.time_ms);
        });
    }
    Ok(true)
}
