//! See `kanjo_fuzz::zone_payload`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| kanjo_fuzz::zone_payload(data));
