//! [Crossings](kanjo_types::crossing): the channels between ledgers that share a token.
//!
//! A payment leaves in [`move_money`](crate::transaction::Transaction::move_money). [`send`] packs
//! it at the end of the block, and [`receive`] applies it on the other ledger.

pub(crate) mod channel;
mod credit;
pub(crate) mod receive;
mod rules;
pub(crate) mod send;
