//! See `kanjo_fuzz::api_access`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| kanjo_fuzz::api_access(data));
