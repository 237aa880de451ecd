//! The legs of a payment between banks, and the rule for which of them the manager shows.
//!
//! Such a payment has two postings in a row. The first credits the payee in its bank's token, and
//! the second debits the payer in the other token. A node returns both to the manager.

use crate::parties::Party;
use kanjo_api::payments::MovementView;
use kanjo_types::TokenId;
use std::mem::replace;

/// A leg, named after the party whose money it moves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Leg {
    Payee,
    Payer,
}

impl Leg {
    /// Returns the leg of a posting that names these other tokens, or `None` within one bank.
    pub(super) fn of(payer_token: Option<TokenId>, payee_token: Option<TokenId>) -> Option<Self> {
        payer_token.map(|_| Self::Payee).or(payee_token.map(|_| Self::Payer))
    }

    /// Returns the leg that moves the money of one of the manager's wallets: this one if both do,
    /// and `None` if the manager holds neither wallet.
    pub(super) fn or_own(self, from: Option<&Party>, to: Option<&Party>) -> Option<Self> {
        let is_own = |party: Option<&Party>| party.is_some_and(|it| !it.is_external());
        match (is_own(from), is_own(to)) {
            (true, true) => Some(self),
            (true, false) => Some(Self::Payer),
            (false, true) => Some(Self::Payee),
            (false, false) => None,
        }
    }

    /// Turns the view of the other leg into that of this one. They differ only in their ids and
    /// tokens. Any other view stays as it is.
    pub(super) fn select(self, view: &mut MovementView) {
        match (self, view.payer_token, view.payee_token) {
            (Self::Payer, Some(token), _) => {
                (view.payer_token, view.payee_token) =
                    (None, Some(replace(&mut view.token, token)));
                view.id.posting = view.id.posting.saturating_add(1);
            }
            (Self::Payee, _, Some(token)) => {
                (view.payer_token, view.payee_token) =
                    (Some(replace(&mut view.token, token)), None);
                view.id.posting = view.id.posting.saturating_sub(1);
            }
            (Self::Payer | Self::Payee, ..) => {}
        }
    }
}
