//! Integration tests of the node over HTTP: with faulty disks and clocks, as a single node and in
//! clusters.
//!
//! They form one test binary, so that shared code is compiled and linked only once.
#![allow(missing_docs, dead_code, reason = "tests")]
#![allow(
    clippy::disallowed_methods,
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic
)]

mod access;
mod accounts;
mod admin;
mod api;
mod archive;
mod audit;
mod backup_retention;
mod books;
mod clock;
mod cluster;
mod cluster_api;
mod cluster_credentials;
mod cluster_faults;
mod cluster_history;
mod cluster_logs;
mod cluster_quarantine;
mod cluster_quorum;
mod cluster_readiness;
mod cluster_snapshots;
mod common;
mod conventions;
mod dry_runs;
mod ethereum;
mod event_types;
mod events;
mod external_ids;
mod faults;
mod forward;
mod hold_changes;
mod idempotency;
mod integrity;
mod interbank;
mod journal;
mod money;
mod officers;
mod overload;
mod passkeys;
mod payee_names;
mod payment_requests;
mod payments;
mod quotas;
mod records;
mod retirement;
mod returns;
mod scene;
mod schedule_labels;
mod side_channels;
mod slow_lane;
mod splits;
mod state_store;
mod statistics;
mod sub_chains;
mod submission_stream;
mod timelines;
mod timers;
mod zones;
