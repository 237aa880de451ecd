//! Generates `spec/types.json`, the description of the ledger's types, from the Rust source.
//!
//! `spec/README.md` defines the format. The SDKs generate their types and codecs from the file, and
//! their plain builders from `sdk/builders.json`, which [`builders`] describes.
//!
//! # Invariants
//! - The file holds every type that the roots below use, directly or not.
//! - An unknown serde or Borsh attribute, or a codec that is not derived, is an error. The file
//!   therefore never describes a type differently from how Rust encodes it.
//! - The name of a field ends in `_minor` exactly if it holds an amount in smallest units.

mod attributes;
mod builders;
mod model;
mod operations;
mod source;
mod tables;
mod translator;

use anyhow::Result;
use source::Source;
use std::path::Path;
use translator::Translator;

/// A generated file.
pub struct File {
    /// Its path, relative to the workspace root.
    pub path: &'static str,
    pub text: String,
}

const LEDGER_CRATES: [&str; 2] = ["crates/core/types/src", "crates/core/proof/src"];
const API_CRATE: &str = "crates/api/types/src";

/// The roots of the member `types`.
const LEDGER_ROOTS: &[&str] = &[
    "ResultCode",
    "Refusal",
    "SignedTransaction",
    "Record",
    "Genesis",
    "ProofBundle",
    "ProofFile",
    "TrustPolicy",
];

/// The roots of the member `api`: the responses that the SDKs read.
const API_ROOTS: &[&str] = &[
    "ProblemDetails",
    "Created",
    "BatchSubmitResponse",
    "Status",
    "TokenView",
    "UserView",
    "UserPage",
    "SignInView",
    "SignUpView",
    "WalletPage",
    "WalletView",
    "TransactionView",
    "Activity",
    "HolderPage",
    "BlockPage",
    "BlockView",
    "HistoryPage",
    "RecordPage",
    "JournalPage",
    "Statement",
    "PaymentPage",
    "HoldPage",
    "PaymentRequestView",
    "DryRun",
    "PayeeName",
    "PublishedName",
    "TrialBalance",
    "BooksView",
    "AccrualPage",
    "InterbankPosition",
    "EventPage",
    "Notification",
    "TimeZoneView",
    "ClusterStatus",
    "Alert",
    "ChannelList",
    "ZoneList",
    "PacketPage",
    "BindingPage",
    "OrderPage",
    "Identity",
    "CredentialPage",
    "CreatedKey",
    "CredentialRevocation",
    "AuditPage",
    "SqlRows",
];

/// Returns the generated files for the workspace at `root`.
pub fn describe(root: &Path) -> Result<[File; 2]> {
    let mut source = Source::default();
    LEDGER_CRATES.iter().try_for_each(|dir| source.add_crate(&root.join(dir)))?;
    let mut translator = Translator::default();
    let types = translator.translate(&source, LEDGER_ROOTS)?;
    source.add_crate(&root.join(API_CRATE))?;
    let mut api = translator.translate(&source, API_ROOTS)?;
    api.iter_mut().for_each(|(_, definition)| definition.json_only = true);
    let tables = tables::render(&source.tables, &types)?;
    let builders = builders::describe(&types, &source.operations)?;
    let types = model::render(&types)?;
    let api = model::render(&api)?;
    let text = format!(
        "{{\"types\":{{\n{types}\n}},\"api\":{{\n{api}\n}},\"tables\":{{\n{tables}\n}}}}\n"
    );
    Ok([File { path: "spec/types.json", text }, File { path: "sdk/builders.json", text: builders }])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::process::workspace_root;

    fn translate(code: &str) -> Result<String> {
        let mut source = Source::default();
        source.add_file(Path::new("src"), Path::new("src/lib.rs"), code)?;
        model::render(&Translator::default().translate(&source, &["Root"])?)
    }

    #[test]
    fn the_committed_descriptions_are_current() {
        for File { path, text } in describe(&workspace_root()).unwrap() {
            let is_current = text == std::fs::read_to_string(workspace_root().join(path)).unwrap();
            assert!(is_current, "{path} is out of date: run `cargo xtask types`");
        }
    }

    #[test]
    fn a_new_operation_gets_a_builder_unless_only_the_ledger_creates_it() {
        let code = r#"struct Amount(u128);
            #[derive(Serialize)] #[serde(tag = "type", rename_all = "snake_case")]
            enum Operation {
                Tip { token: u32, amount_minor: Amount }, Burn { amount_minor: Amount }, Sweep {}
            }
            operations! {
                Self::Tip { .. } | Self::Burn { .. } => { checks: [], can_be_labelled: true, }
                Self::Sweep {} => { checks: [SYSTEM_ONLY], can_be_labelled: false, }
            }"#;
        let mut source = Source::default();
        source.add_file(Path::new("src"), Path::new("src/lib.rs"), code).unwrap();
        let types = Translator::default().translate(&source, &["Operation"]).unwrap();
        let builders = builders::describe(&types, &source.operations).unwrap();
        let builders: serde_json::Value = serde_json::from_str(&builders).unwrap();
        assert_eq!(builders["tip"]["can_be_labelled"], true);
        assert_eq!(builders["tip"]["parameters"][1]["form"], "amount");
        assert_eq!(builders["tip"]["parameters"][1]["name"], "amount");
        assert_eq!(builders["burn"]["parameters"][0]["name"], "amount_minor");
        assert_eq!(builders.get("sweep"), None);
    }

    #[test]
    fn a_default_from_a_function_is_evaluated() {
        let code = r#"const HOUR: u64 = 60 * 60; fn day() -> u64 { 24 * HOUR }
            #[derive(Serialize)] struct Root { #[serde(default = "day")] window: u64 }"#;
        assert!(translate(code).unwrap().contains(r#""default":86400"#));
    }

    #[test]
    fn an_encoding_that_cannot_be_described_is_an_error() {
        for (code, reason) in [
            ("#[derive(Serialize)] #[serde(untagged)] enum Root { A(u8) }", "untagged"),
            ("#[derive(Serialize)] struct Root { #[borsh(skip)] a: u8 }", "skip"),
            (r#"#[derive(Serialize)] struct Root { #[serde(with = "x")] a: u8 }"#, "codec `x`"),
            ("#[derive(Serialize)] struct Root { a: f64 }", "f64"),
            ("struct Amount(u128); #[derive(Serialize)] struct Root { a: Amount }", "_minor"),
            ("#[derive(Serialize)] struct Root { a_minor: u8 }", "_minor"),
            ("#[derive(BorshSerialize)] struct Root { a: u8 }", "does not derive"),
            ("#[derive(BorshDeserialize, Serialize)] struct Root { a: u8 }", "does not derive"),
        ] {
            let error = format!("{:#}", translate(code).unwrap_err());
            assert!(error.contains(reason), "{code}: {error}");
        }
    }
}
