//! The Wallets Manager, as an application with nothing but an HTTP client sees it.
//!
//! The node and the managers run in this process. The tests of the manager's commands, of its
//! processes and of keys in a PKCS#11 token are in `testing/apps`.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, clippy::panic)]

mod administration;
mod api;
mod events;
mod interbank;
mod ledgers;
mod limits;
mod lost_answers;
mod movements;
mod node_requests;
mod order_numbers;
mod payments;
mod rig;
mod rotation;
mod set_up;
mod several;
