//! See `kanjo_fuzz::zone_evidence`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| kanjo_fuzz::zone_evidence(data));
