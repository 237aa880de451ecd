//! See `kanjo_fuzz::submission_stream`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| kanjo_fuzz::submission_stream(data));
