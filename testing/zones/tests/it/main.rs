//! Tests of the rules between zones.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::indexing_slicing)]

mod banks;
mod clients;
mod contracts;
mod custody;
mod economy;
mod ledgers;
mod matrix;
mod money;
mod orders;
mod packets;
mod pair;
mod vectors;
mod zone_ibc_go;
mod zone_simulator;
