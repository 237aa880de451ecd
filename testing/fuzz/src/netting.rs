//! Fuzz target for the messages that banks exchange and post during netting.

use crate::binary::decode;
use kanjo_netting::Obligation;
use kanjo_netting::bilateral::{Acceptance, AcceptedOffer, Offer};
use kanjo_netting::commitment::Sum;
use kanjo_netting::ring::NettingTransaction;
use kanjo_netting::round::{Body, Message};
use kanjo_netting::settlement::{Payout, Settlement};

/// Fuzzes the decoders of all netting messages. The handling of decodable messages is tested with
/// the terminals.
pub fn netting_message(data: &[u8]) {
    let check = |one: &Obligation| {
        assert!(one.check().is_ok_and(|()| one.amount > 0) || !one.hash().is_zero());
    };
    if let Some(offer) = decode::<Offer>(data) {
        offer.obligations.iter().for_each(check);
    }
    if let Some(Message { body: Body::Join { tallies, limits }, .. }) = decode::<Message>(data) {
        let totals = tallies.iter().map(|one| one.tally.total);
        for hidden in totals.chain(limits.iter().map(|limit| limit.max)) {
            // Parsing a commitment either fails or round-trips to the same encoding.
            assert!(Sum::decompress(&hidden).is_none_or(|sum| sum.commitment() == hidden));
        }
    }
    let _ = (decode::<Acceptance>(data), decode::<NettingTransaction>(data));
    let _ = decode::<Vec<AcceptedOffer>>(data);
    if let Some(payout) = decode::<Payout>(data) {
        let _ = payout.check(1);
    }
    if let Some(settlement) = decode::<Settlement>(data) {
        // Most inputs are rejected before the first proof is verified.
        let _ = settlement.check();
    }
}
