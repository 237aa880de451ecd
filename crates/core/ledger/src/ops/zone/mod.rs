//! Zones: ledgers that verify each other's certificates and exchange IBC v2 packets.
//!
//! [`evidence`], [`client`] and [`packet`] are the packet layer, which knows nothing of money.
//! [`application`] connects it to the rules of the other modules.

mod application;
mod binding;
mod client;
pub(crate) mod evidence;
mod mirror;
mod order;
mod packet;
mod settlement;
mod sync;
