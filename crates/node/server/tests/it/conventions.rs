//! What holds for all endpoints: strict query parameters, problems, tokens by symbol, and the
//! reference page.

use crate::access::Bank;
use crate::common::{HttpResponse, TestLedger, get, request, wait_until};
use kanjo_auth::Scope;
use serde_json::Value;

fn assert_problem(response: &HttpResponse, status: u16, code: &str, field: &str) {
    assert_eq!(response.status, status, "{field}: {}", response.text());
    assert_eq!((&*response.code(), &*response.field()), (code, field));
    assert_eq!(response.header("content-type"), Some("application/problem+json"));
    assert_eq!(response.json()["type"], format!("/docs#{code}"));
}

#[test]
fn every_operation_refuses_unknown_and_repeated_parameters() {
    let bank = Bank::start();
    let key = bank.key("all", &Scope::ALL, 0);
    let document = bank.send(None, "GET", "/v1/openapi.json").json();
    for (path, item) in document["paths"].as_object().unwrap() {
        for (method, operation) in item.as_object().unwrap() {
            let path = path.replace(['{', '}'], "-");
            let send = |query: &str| {
                bank.send(Some(&key), &method.to_uppercase(), &format!("{path}?{query}"))
            };
            let unknown = send("colour=red");
            assert_problem(&unknown, 400, "bad_request", "colour");
            let parameters = operation["parameters"].as_array().into_iter().flatten();
            for parameter in parameters.filter(|it| it["in"] == "query") {
                let name = parameter["name"].as_str().unwrap();
                assert!(
                    unknown.json()["detail"].as_str().unwrap().contains(name),
                    "{path}: {name}"
                );
                for query in
                    [format!("{name}=1&{name}=1"), format!("{name}="), format!("{name}=%ff")]
                {
                    assert_problem(&send(&query), 400, "bad_request", name);
                }
            }
        }
    }
    bank.node.stop().unwrap();
}

#[test]
fn rejections_are_problems_that_name_their_field() {
    let bank = Bank::start();
    let (address, wallet) = (bank.node.address(), bank.ledger.wallets[0]);
    for (path, field) in [
        ("/v1/blocks?limit=0".to_owned(), "limit"),
        ("/v1/blocks?before=%2B1".to_owned(), "before"),
        ("/v1/proofs/extends".to_owned(), "from"),
        ("/v1/users?sponsor=bob".to_owned(), "sponsor"),
        (format!("/v1/users?owner={}", bank.ledger.users[0]), "owner"),
        ("/v1/users?cursor=12".to_owned(), "cursor"),
        ("/v1/users/%ff".to_owned(), "id"),
        (format!("/v1/wallets/{wallet}/history?token=jpy"), "token"),
    ] {
        assert_problem(&get(address, &path), 400, "bad_request", field);
    }
    assert_problem(&get(address, "/v1/nothing"), 404, "unknown_path", "path");
    let bearer = format!("Bearer {}", bank.key("all", &Scope::ALL, 0).expose());
    let send = |method, media_type, body: &str| {
        let headers = [("authorization", &*bearer), ("content-type", media_type)];
        request(address, method, "/v1/admin/clock", &headers, body.as_bytes())
    };
    for (body, field) in [
        ("{", "body"),
        ("[1]", "body"),
        (r#"{"time_ms": 1} x"#, "body"),
        (r#"{"time_ms": "1"}"#, "time_ms"),
        (r#"{"time_ms": 1, "force": true}"#, "force"),
    ] {
        assert_problem(&send("POST", "application/json", body), 400, "bad_request", field);
    }
    assert_problem(
        &send("POST", "text/plain", "{}"),
        415,
        "unsupported_media_type",
        "content-type",
    );
    assert_problem(
        &send("POST", "application/json", &" ".repeat((2 << 20) + 1)),
        413,
        "too_large",
        "body",
    );
    let wrong_method =
        request(address, "PUT", "/v1/transactions", &[("authorization", &bearer)], b"");
    assert_problem(&wrong_method, 405, "method_not_allowed", "method");
    assert_eq!(wrong_method.header("allow"), Some("POST, GET, HEAD"));
    assert_eq!(send("PUT", "application/json", "{}").header("allow"), Some("POST"));
    let stranger = request(address, "GET", "/v1/status", &[("authorization", "Bearer x")], b"");
    assert_problem(&stranger, 401, "unauthenticated", "authorization");
    assert_eq!(stranger.header("www-authenticate"), Some("Bearer"));
    bank.node.stop().unwrap();
}

#[test]
fn a_symbol_stands_for_its_token_number_everywhere() {
    let ledger = TestLedger::new(2);
    let node = ledger.start();
    for path in [
        "tokens/T",
        "records/tokens/T",
        "wallets/W?from_token=T",
        "wallets/W/states/T",
        "wallets/W/history?token=T",
        "records/authorities?of=T",
        "proofs/tokens/T",
        "proofs/records/tokens/T",
        "proofs/wallets/W?from_token=T",
        "proofs/wallets/W/states/T",
    ] {
        let path = format!("/v1/{}", path.replace('W', &ledger.wallets[0].to_string()));
        let [by_symbol, by_number, unknown] =
            ["JPY", "2", "EUR"].map(|token| get(node.address(), &path.replace('T', token)));
        assert_eq!((by_symbol.status, by_symbol.json()), (200, by_number.json()), "{path}");
        assert_problem(&unknown, 404, "unknown_token", "token");
    }
    let zone = get(node.address(), "/v1/time-zones?name=asia/tokyo").json();
    assert_eq!(zone, serde_json::json!({ "name": "Asia/Tokyo", "rule": "JST-9" }));
    assert_problem(
        &get(node.address(), "/v1/time-zones?name=Mars"),
        404,
        "unknown_time_zone",
        "name",
    );
    node.stop().unwrap();
}

#[test]
fn the_reference_page_shows_every_operation_and_loads_nothing() {
    let ledger = TestLedger::new(1);
    let node = ledger.start();
    // A link on another site may lead to it.
    let page = request(node.address(), "GET", "/docs", &[("sec-fetch-site", "cross-site")], b"");
    assert!(page.header("content-security-policy").unwrap().starts_with("default-src 'none';"));
    let html = page.text();
    assert!(!html.contains("<script") && !html.contains(" src="));
    for link in html.split("href=\"").skip(1).filter_map(|rest| rest.split('"').next()) {
        let has_target = |anchor| html.contains(&format!(" id=\"{anchor}\""));
        assert!(link.strip_prefix('#').map_or(link == "/v1/openapi.json", has_target), "{link}");
    }
    let document: Value = get(node.address(), "/v1/openapi.json").json();
    assert!(document["paths"].as_object().unwrap().keys().all(|path| html.contains(path)));
    assert!(html.contains(r#"id="insufficient_funds""#), "the type of a problem is an anchor");
    node.stop().unwrap();
}

#[test]
fn a_gateway_serves_the_page_and_refuses_parameters_like_a_node() {
    let ledger = TestLedger::new(1);
    let node = ledger.start();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let mut config = kanjo_gateway::Config::new(vec![node.url().to_owned()]);
    config.listen.set_port(0);
    let gateway = runtime.block_on(kanjo_gateway::start(config)).unwrap();
    let address = gateway.address();
    wait_until("the gateway is ready", || get(address, "/health/ready").status == 200);
    assert!(get(address, "/docs").header("content-security-policy").is_some());
    assert_eq!(get(address, &format!("/v1/transactions?ids={}", "11".repeat(32))).status, 200);
    for (method, path) in [("POST", "/v1/transactions"), ("GET", "/metrics"), ("GET", "/v1/status")]
    {
        let response = request(address, method, &format!("{path}?dry_run=true"), &[], b"");
        assert_problem(&response, 400, "bad_request", "dry_run");
    }
    node.stop().unwrap();
}
