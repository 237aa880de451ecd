//! See `kanjo_fuzz::bank_file`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| kanjo_fuzz::bank_file(data));
