//! The OpenAPI document, generated from the handlers' annotations. `spec/openapi.json` is a copy.

use super::codes::CODES;
use kanjo_api::AT_LEAST_HEADER;
use kanjo_api::health::ALLOW_STALE_HEADER;
use kanjo_api::timeline::TIMELINE_HEADER;
use kanjo_auth::routes::right_of;
use kanjo_http::openapi::Document;
use serde_json::json;
use utoipa::OpenApi;

#[derive(OpenApi)]
#[openapi(
    info(
        title = "Kanjo",
        description = "The API of a Kanjo node or gateway. Every response reflects only final \
            blocks, which are certified and on disk. Amounts are strings of digits in the token's \
            smallest unit. An unknown query parameter is refused.\n\n\
            A server on loopback that has no credentials also admits anonymous requests, with the \
            scopes `submit`, `read-all` and `monitor`."
    ),
    servers((url = "/", description = "The server of this document.")),
    tags(
        (name = "transactions"), (name = "accounts"), (name = "journal"), (name = "tokens"),
        (name = "events"), (name = "ledger"), (name = "records"), (name = "proofs"),
        (name = "zones"), (name = "contracts")
    )
)]
struct Preamble;

/// Returns the complete document.
pub(super) fn document() -> Document {
    let at_least = "Waits up to a second until this height is final on the node, so that a client \
        reads its own writes. Otherwise the problem is `behind`.";
    let allow_stale = "Accepts a response from a cluster member that is not ready. The response \
        header `kanjo-stale` then gives the reason.";
    let timeline = "The header of this name from an earlier response. If the ledger has been \
        restored since, the problem is `ledger_restored`.";
    let number = json!({ "type": "integer", "minimum": 0, "maximum": u64::MAX });
    let annotations = Preamble::openapi().merge_from(super::operations());
    Document::new(annotations, CODES, |method, path| right_of(method, path).ok())
        .with_query_header(AT_LEAST_HEADER, at_least, number.clone())
        .with_query_header(TIMELINE_HEADER, timeline, number)
        .with_query_header(ALLOW_STALE_HEADER, allow_stale, json!({ "type": "string" }))
}

#[cfg(test)]
mod tests {
    use super::{CODES, document};
    use kanjo_http::{Code, SQLSTATE};

    const FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../spec/openapi.json");

    #[test]
    fn the_committed_document_is_current() {
        let is_current = std::fs::read_to_string(FILE).unwrap() == document().to_json();
        assert!(is_current, "spec/openapi.json is out of date: run `cargo xtask vectors`");
    }

    #[test]
    fn the_document_and_the_manual_list_the_same_problem_codes() {
        let manual = include_str!("../../../../docs/reference/http-api.md");
        let (_, table) = manual.split_once("| Code | Status | Meaning |").unwrap();
        let first_cells = table.lines().filter_map(|row| row.split('|').nth(1));
        let listed: Vec<_> = first_cells.flat_map(|it| it.split('`').skip(1).step_by(2)).collect();
        let json = document().to_json();
        for code in &listed {
            assert!(json.contains(&format!("\"{code}\"")), "{code} is missing from codes.rs");
        }
        let of_transactions = include_str!("../../../../spec/codes.md");
        for Code(_, code, _) in CODES.iter().filter(|code| code.1 != SQLSTATE) {
            assert!(
                listed.contains(code) || of_transactions.contains(code),
                "{code} is not in the manual"
            );
        }
    }

    #[test]
    #[ignore = "writes spec/openapi.json: cargo xtask vectors"]
    fn write_openapi() {
        std::fs::write(FILE, document().to_json()).unwrap();
    }
}
