//! Zones: ledgers that verify each other's certificates and exchange IBC v2 packets.
//!
//! [`client`] and [`packet`] are the packet layer, which knows nothing of money.
//! [`application`] connects it to the rules of the other modules.

pub(crate) mod application;
pub(crate) mod binding;
pub(crate) mod client;
mod custody;
pub(crate) mod mirror;
pub(crate) mod order;
pub(crate) mod packet;
mod settlement;
mod sync;
