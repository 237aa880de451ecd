//! See `kanjo_fuzz::ethereum_transaction`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| kanjo_fuzz::ethereum_transaction(data));
