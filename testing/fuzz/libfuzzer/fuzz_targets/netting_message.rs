//! See `kanjo_fuzz::netting_message`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| kanjo_fuzz::netting_message(data));
