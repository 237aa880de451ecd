//! See `kanjo_fuzz::bridge_batch`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| kanjo_fuzz::bridge_batch(data));
