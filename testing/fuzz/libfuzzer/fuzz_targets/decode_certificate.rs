//! See `kanjo_fuzz::decode_certificate`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| kanjo_fuzz::decode_certificate(data));
