//! See `kanjo_fuzz::recovery_message`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| kanjo_fuzz::recovery_message(data));
