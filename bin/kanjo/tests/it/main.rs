//! Integration tests of `kanjo`.
#![allow(missing_docs, dead_code, reason = "tests")]
#![allow(
    clippy::disallowed_methods,
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic
)]

mod accounting;
mod attestor;
mod bank;
mod bank_interbank;
mod bank_rig;
mod books;
mod clock;
mod cluster;
mod cluster_catch_up;
mod cluster_disk_loss;
mod cluster_growth;
mod cluster_join;
mod cluster_machines;
mod cluster_quorum;
mod cluster_upgrade;
mod crash;
mod deploy;
mod first_steps;
mod import;
mod lying_node;
mod message_queue;
mod money;
mod monitoring;
mod moving;
mod officers;
mod payments;
mod provision;
mod recovery;
mod recovery_runbooks;
mod s3;
mod seal;
mod security;
mod settings;
mod upgrade;
mod web;
mod zone_bank;
mod zone_commands;
