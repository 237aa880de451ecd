//! Tests of the relayer and the check, against real nodes.
#![allow(missing_docs, reason = "tests")]
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, clippy::panic)]

mod check;
mod fixture;
mod relayer;
mod zone_faults;
