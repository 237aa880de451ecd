//! Fuzz targets for every parser of untrusted input.
//!
//! Each target takes arbitrary bytes and asserts two properties: the parser never panics, and an
//! accepted value re-encodes to the same bytes (canonical encoding). Targets do not depend on a
//! fuzzer: `tests/it/bounded.rs` runs all of [`TARGETS`] on mutated valid encodings, and
//! `libfuzzer/` wraps each one for libFuzzer.
//!
//! # Adding a target
//! 1. Write a `pub fn name(data: &[u8])` in a module of this crate.
//! 2. Add `("name", name)` to [`TARGETS`], in alphabetical order.
//! 3. Copy a file in `libfuzzer/fuzz_targets/` under the new name, and add its `[[bin]]` to
//!    `libfuzzer/Cargo.toml`.
//! 4. Add valid inputs for it to `tests/it/corpus/mod.rs`.
//! 5. If it allocates much for each byte of input, state that bound in `tests/memory.rs`.
//!
//! A test fails if these are out of sync.
#![forbid(unsafe_code)]

pub mod api;
mod auth;
mod bank_files;
pub mod binary;
mod ethereum;
pub mod netting;
pub mod proofs;
pub mod recovery;
pub mod sample;
pub mod sentinel;
pub mod signatures;
pub mod storage;
pub mod text;
pub mod transport;
pub mod wire;
pub mod zones;

pub use api::{http_frames, submission_stream, submit_answer};
pub use auth::api_access;
pub use bank_files::bank_file;
pub use binary::{
    decode_access, decode_block, decode_block_head, decode_certificate, decode_compact,
    decode_evidence, decode_genesis, decode_header, decode_notice, decode_receipt, decode_record,
    decode_signed_transaction,
};
pub use ethereum::{bridge_batch, ethereum_transaction};
pub use netting::netting_message;
pub use proofs::{proof_bytes, proof_json};
pub use recovery::recovery_message;
pub use sentinel::{guard_record, sentinel_claims, sentinel_message, tpm_response};
pub use signatures::verify_signatures;
pub use storage::{log_frame, slot_file};
pub use text::{
    amount_text, genesis_json, header_json, ids_text, keys_text, record_json, transaction_json,
};
pub use transport::{link_item, link_stream};
pub use wire::wire_message;
pub use zones::{zone_evidence, zone_payload};

/// A fuzz entry point.
pub type Target = fn(&[u8]);

/// Every entry point by name. Names are the file names in `libfuzzer/fuzz_targets/`.
pub const TARGETS: &[(&str, Target)] = &[
    ("amount_text", amount_text),
    ("api_access", api_access),
    ("bank_file", bank_file),
    ("bridge_batch", bridge_batch),
    ("decode_access", decode_access),
    ("decode_block", decode_block),
    ("decode_block_head", decode_block_head),
    ("decode_certificate", decode_certificate),
    ("decode_compact", decode_compact),
    ("decode_evidence", decode_evidence),
    ("decode_genesis", decode_genesis),
    ("decode_header", decode_header),
    ("decode_notice", decode_notice),
    ("decode_receipt", decode_receipt),
    ("decode_record", decode_record),
    ("decode_signed_transaction", decode_signed_transaction),
    ("ethereum_transaction", ethereum_transaction),
    ("genesis_json", genesis_json),
    ("guard_record", guard_record),
    ("header_json", header_json),
    ("http_frames", http_frames),
    ("ids_text", ids_text),
    ("keys_text", keys_text),
    ("link_item", link_item),
    ("link_stream", link_stream),
    ("log_frame", log_frame),
    ("netting_message", netting_message),
    ("proof_bytes", proof_bytes),
    ("proof_json", proof_json),
    ("record_json", record_json),
    ("recovery_message", recovery_message),
    ("sentinel_claims", sentinel_claims),
    ("sentinel_message", sentinel_message),
    ("slot_file", slot_file),
    ("submission_stream", submission_stream),
    ("submit_answer", submit_answer),
    ("tpm_response", tpm_response),
    ("transaction_json", transaction_json),
    ("verify_signatures", verify_signatures),
    ("wire_message", wire_message),
    ("zone_evidence", zone_evidence),
    ("zone_payload", zone_payload),
];
