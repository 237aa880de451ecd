//! See `kanjo_fuzz::wire_message`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| kanjo_fuzz::wire_message(data));
