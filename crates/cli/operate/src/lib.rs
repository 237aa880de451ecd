//! Commands that create and run nodes, gateways and clusters.

pub(crate) mod api_key;
pub(crate) mod archive;
pub(crate) mod backup;
mod broker;
pub(crate) mod clock;
pub(crate) mod cluster;
mod confinement;
mod crypto;
pub(crate) mod dev;
pub(crate) mod events;
pub(crate) mod gateway;
pub(crate) mod init;
pub(crate) mod node;
pub(crate) mod node_member;
pub(crate) mod provision;
pub(crate) mod relay;
pub(crate) mod sign_up;
mod split;
pub(crate) mod tls;
pub(crate) mod upgrade;
pub(crate) mod wallets_manager;
pub(crate) mod web;
