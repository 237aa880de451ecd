//! Recovery of obligations after a terminal has lost its journal, or was restored from a backup.
//!
//! The balance needs no other bank: the ledger keeps its encrypted opening. The obligations come
//! from the other bank of each chain, which returns the offers that both have signed.

use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_netting::bilateral::{AcceptedOffer, ObligationChain, Offer};
use kanjo_netting::settlement::Pair;

/// A page of history ends with the offer that brings it to this many obligations.
const PAGE_OBLIGATIONS: usize = 1_000;

/// A request from one terminal to another, on the topic *netting*.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub enum PeerRequest {
    /// Asks the payee to sign an offer. The response is an acceptance.
    Offer(Offer),
    /// Asks for a page of the accepted offers of a chain between the two banks. The response is a
    /// list of them, which is empty at the end.
    History {
        /// The payer and the payee.
        pair: Pair,
        /// Number of obligations to skip.
        after: u64,
    },
}

/// Returns the first page of the accepted offers that follow `after` obligations.
pub(crate) fn history_page(chain: &ObligationChain, after: u64) -> Vec<AcceptedOffer> {
    let mut obligations = 0;
    let fits = |one: &AcceptedOffer| {
        let has_space = obligations < PAGE_OBLIGATIONS;
        obligations += one.offer.obligations.len();
        has_space
    };
    chain.history(after).take_while(fits).collect()
}
