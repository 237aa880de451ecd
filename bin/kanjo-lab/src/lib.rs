//! The part of the lab that the tests of other crates use too.
#![forbid(unsafe_code)]

pub mod zone_network;
