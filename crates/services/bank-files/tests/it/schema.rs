//! Validation with `xmllint` against the published ISO 20022 schemas.

use kanjo_bank_files::iso20022::MessageHeader;
use std::io::Write;
use std::process::{Command, Stdio};

pub const HEADER: MessageHeader<'static> =
    MessageHeader { id: "M-1", created: jiff::Timestamp::UNIX_EPOCH };

/// Asserts that a document is valid by the schema at this path among the installed packages.
pub fn assert_valid(document: &str, schema: &str) {
    let schema = format!("{}/../../../target/schemas/{schema}.xsd", env!("CARGO_MANIFEST_DIR"));
    let mut command = Command::new("xmllint");
    command.args(["--noout", "--nonet", "--schema", &schema, "-"]);
    let xmllint = command.stdin(Stdio::piped()).stderr(Stdio::piped()).spawn();
    let mut xmllint = xmllint.expect("`cargo xtask tools` installs xmllint and the schemas");
    let sent = xmllint.stdin.take().expect("a pipe").write_all(document.as_bytes());
    let output = xmllint.wait_with_output().expect("it ends");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(sent.is_ok() && output.status.success(), "{errors}\n{document}");
}
