//! Fuzz target for the messages on the recovery topic, and for a stored watermark.

use crate::binary::decode;
use kanjo_replica::recovery::{
    Identity, LocalState, OperatorRequest, PeerRequest, Recovery, Report, Watermark,
};
use kanjo_types::{Hash, codec};
use std::time::Duration;

/// Fuzzes the decoders, and a wiped and an intact member that receive the input as a report.
pub fn recovery_message(data: &[u8]) {
    decode::<PeerRequest>(data);
    let local = LocalState { voters: vec![[0, 1, 2].into()], ..LocalState::default() };
    let identity = Identity { number: 0, vote_key: [1; 32], secret: Hash([2; 32]) };
    let start = |stored| Recovery::new(identity, stored, false, &local);
    start(decode::<Watermark>(data));
    let Ok(report) = codec::from_bytes::<Report>(data) else { return };
    let reports = [(1, report.clone()), (2, report)].into();
    let mut intact = start(Some(Watermark::default()));
    intact.step(&local, &reports, Duration::ZERO);
    assert!(intact.progress().is_none(), "a report suspended an intact member");
    start(None).step(&local, &reports, Duration::ZERO);
    for request in [OperatorRequest::Found, OperatorRequest::AcceptLoss] {
        start(None).request(request, &local, &reports, 0);
    }
}
