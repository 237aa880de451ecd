//! Fuzz targets for what one zone reads from another: evidence and payloads.

use crate::binary::decode;
use kanjo_proof::evidence::{Misbehaviour, PacketEvidence};
use kanjo_types::zone::client::ClientTrust;
use kanjo_types::zone::packet::Payload;
use kanjo_types::zone::payload::ZonePayload;
use kanjo_types::{Hash, Header, codec};
use serde_json::Value;
use std::sync::LazyLock;

/// The vectors of zones, whose evidence is all that its voters have signed.
pub static VECTORS: LazyLock<Value> = LazyLock::new(|| {
    serde_json::from_str(include_str!("../../../spec/vectors/zones.json")).unwrap_or_default()
});

/// Returns the encoded evidence with this name in [`VECTORS`].
#[must_use]
pub fn evidence_bytes(name: &str) -> Vec<u8> {
    let text = VECTORS.pointer(&format!("/evidence/{name}")).and_then(Value::as_str);
    hex::decode(text.unwrap_or_default()).unwrap_or_default()
}

/// What a client of the vectors trusts, and what is true.
struct Truth {
    trust: (u64, Hash),
    evidence: PacketEvidence,
    headers: [Header; 2],
}

static TRUTH: LazyLock<Option<Truth>> = LazyLock::new(|| {
    let trust: ClientTrust =
        serde_json::from_value(VECTORS.pointer("/evidence/trust")?.clone()).ok()?;
    let Misbehaviour { first, second, .. } =
        codec::from_bytes(&evidence_bytes("misbehaviour")).ok()?;
    Some(Truth {
        trust: (trust.epoch, trust.membership),
        evidence: codec::from_bytes(&evidence_bytes("packets")).ok()?,
        headers: [first.header, second.header],
    })
});

/// Fuzzes both kinds of evidence. What verifies must be what the voters signed, with the rows that
/// the ledger had.
pub fn zone_evidence(data: &[u8]) {
    assert!(TRUTH.is_some(), "the vectors cannot be read");
    let Some(Truth { trust, evidence: original, headers }) = &*TRUTH else { return };
    if let Some(it) = decode::<Misbehaviour>(data).filter(|it| it.check().is_ok()) {
        let found = [&it.first.header, &it.second.header];
        assert!(found[0] != found[1] && found.iter().all(|header| headers.contains(header)));
    }
    let Some(evidence) = decode::<PacketEvidence>(data) else { return };
    let PacketEvidence { succession, proof } = &evidence;
    let is_trusted = succession.signers_since(trust.0, trust.1, &[&proof.at]).is_some();
    if evidence.check().is_err() || !is_trusted {
        return;
    }
    assert!(succession.newest() == original.succession.newest(), "an invented membership");
    assert!(headers.contains(&proof.at.header), "an invented header");
    for range in &proof.ranges {
        let of_table = original.proof.ranges.iter().filter(|it| it.table == range.table);
        let rows = of_table.flat_map(|it| &it.rows).map(|row| &row.record).filter(|record| {
            record.table_and_key().is_some_and(|(_, key)| (range.from..=range.to).contains(&key))
        });
        assert!(rows.eq(range.rows.iter().map(|row| &row.record)), "rows were changed or left out");
    }
}

/// Fuzzes a packet's payload. One that an application accepts has only one encoding.
pub fn zone_payload(data: &[u8]) {
    let Some(payload) = decode::<Payload>(data) else { return };
    let Some(content) = ZonePayload::decode(&payload) else { return };
    assert!(content.encode() == payload, "two encodings of one payload");
    let is_valid = match &content {
        ZonePayload::Sync(sync) => sync.access.check().is_ok(),
        ZonePayload::Order(order) => order.is_valid(),
    };
    assert!(!is_valid || payload.is_valid(), "a valid payload does not fit in a packet");
}
