//! Tests of clear signing against a malicious proxy that alters the node's responses.

use crate::money::{Fixture, id};
use serde_json::Value;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};

/// Starts a proxy that passes each request line and each response body through `rewrite`. It drops
/// the response unless `relays` accepts the request line.
pub fn proxy(
    api: &str,
    rewrite: impl Fn(&str) -> String + Send + 'static,
    relays: impl Fn(&str) -> bool + Send + 'static,
) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let node = api.trim_start_matches("http://").to_owned();
    std::thread::spawn(move || {
        for client in listener.incoming() {
            let mut client = BufReader::new(client.unwrap());
            let lines = client.by_ref().lines().map(Result::unwrap);
            let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
            let length = head.iter().find_map(|line| line.strip_prefix("content-length: "));
            let mut body = vec![0; length.map_or(0, |length| length.parse().unwrap())];
            client.read_exact(&mut body).unwrap();

            let mut upstream = TcpStream::connect(&node).unwrap();
            write!(upstream, "{}\r\nconnection: close\r\n\r\n", rewrite(&head.join("\r\n")))
                .unwrap();
            upstream.write_all(&body).unwrap();
            let mut response = Vec::new();
            upstream.read_to_end(&mut response).unwrap();
            if !relays(&head[0]) {
                continue;
            }

            if let Ok(text) = std::str::from_utf8(&response) {
                let (head, body) = text.split_once("\r\n\r\n").unwrap();
                let head: Vec<&str> =
                    head.lines().filter(|line| !line.starts_with("content-length")).collect();
                response = format!("{}\r\n\r\n{}", head.join("\r\n"), rewrite(body)).into_bytes();
            }
            client.into_inner().write_all(&response).unwrap();
        }
    });
    url
}

/// Runs `test` with the fixture's commands going through a proxy that replaces `from` by `to`.
fn through(fixture: &mut Fixture, replacements: &[(&str, &str)], test: impl FnOnce(&Fixture)) {
    let pairs: Vec<(String, String)> =
        replacements.iter().map(|(from, to)| ((*from).to_owned(), (*to).to_owned())).collect();
    let replace = move |text: &str| {
        pairs.iter().fold(text.to_owned(), |text, (from, to)| text.replace(from, to))
    };
    let url = proxy(&fixture.api, replace, |_| true);
    let direct = std::mem::replace(&mut fixture.api, url);
    test(fixture);
    fixture.api = direct;
}

fn forget_pins(fixture: &Fixture) {
    for file in std::fs::read_dir(fixture.dir().join("ledger/home/ledgers")).unwrap() {
        let path = file.unwrap().path();
        if path.to_string_lossy().ends_with(".tokens.json") {
            std::fs::remove_file(path).unwrap();
        }
    }
}

fn with_pounds() -> Fixture {
    let fixture = Fixture::with(&["alice", "bob"]);
    fixture.run_ok(
        "token create GBP --name Pound --decimals 2 --issuer operator --charter none \
         --grant issuer=alice,bob:2",
    );
    fixture.run_ok("token issue GBP alice 100000 --as alice --as bob");
    fixture
}

#[test]
fn a_payment_is_never_signed_with_the_decimals_or_token_that_a_proxy_names() {
    let mut fixture = with_pounds();
    let (genesis_token, later_token) =
        ("pay operator bob 12.50 --token VSM", "pay alice bob 12.50 --token GBP");
    for has_pins in [false, true] {
        let cases: [(&str, &[(&str, &str)]); 4] = [
            (genesis_token, &[("\"decimals\":6", "\"decimals\":9")]),
            (later_token, &[("\"decimals\":2", "\"decimals\":5")]),
            // Token 1 poses as GBP, with a true proof of the real GBP.
            (
                "pay operator bob 12.50 --token GBP",
                &[
                    ("\"id\":1,\"symbol\":\"VSM\"", "\"id\":1,\"symbol\":\"GBP\""),
                    ("symbol=GBP", "symbol=VSM"),
                    ("proofs/tokens/1", "proofs/tokens/3"),
                ],
            ),
            (
                "pay alice bob 12.50 --token USD",
                &[("symbol=USD", "symbol=GBP"), ("\"GBP\"", "\"USD\"")],
            ),
        ];
        for (command, replacements) in cases {
            if !has_pins {
                forget_pins(&fixture);
            }
            through(&mut fixture, replacements, |fixture| {
                fixture.refused(command, "invalid_proof")
            });
        }
        // An honest proxy works, and leaves both tokens pinned.
        through(&mut fixture, &[], |fixture| {
            fixture.run_ok(genesis_token);
            fixture.run_ok(later_token);
        });
    }
    assert_eq!(fixture.balance("bob", "VSM"), "25000000");
    assert_eq!(fixture.balance("bob", "GBP"), "2500");
    // With a pin, no proof is requested.
    through(&mut fixture, &[("/proofs/", "/nowhere/")], |fixture| {
        drop(fixture.run_ok(later_token))
    });
}

#[test]
fn an_approver_is_never_shown_another_proposal_than_the_one_it_would_approve() {
    let mut fixture = with_pounds();
    let propose = |amount: &str| {
        let action =
            id(&fixture.json(&format!("token issue GBP alice {amount} --as alice")), "action")
                .to_owned();
        let key =
            kanjo_types::record::RowKey::item(action.parse::<kanjo_types::ActionId>().unwrap().0);
        (action, key.0.to_string())
    };
    let ((large, large_key), (_, small_key)) = (propose("7777"), propose("1"));
    for replacement in [("\"777700\"", "\"100\""), (&*large_key, &*small_key)] {
        through(&mut fixture, &[replacement], |fixture| {
            fixture.refused(&format!("action show {large}"), "invalid_proof");
            fixture.refused(&format!("action approve {large}"), "invalid_proof");
        });
    }
    assert_eq!(fixture.balance("alice", "GBP"), "10000000");

    fixture.run_ok(&format!("action approve {large} --draft approval.json"));
    forget_pins(&fixture);
    fixture.api = "http://127.0.0.1:1".to_owned();
    let shown = fixture.run_ok("tx review approval.json");
    assert!(shown.contains("issue 7,777.00 GBP to alice"), "{shown}");
}

#[test]
fn an_offline_signer_sees_proven_amounts_and_every_operation() {
    let mut fixture = with_pounds();
    fixture.run_ok("tx draft alice bob 95 --token GBP --out payment.json");
    fixture.api = "http://127.0.0.1:1".to_owned();
    let path = fixture.dir().join("payment.json");
    let draft: Value = serde_json::from_slice(&std::fs::read(&path).unwrap()).unwrap();
    let write = |draft: &Value| {
        forget_pins(&fixture);
        std::fs::write(&path, draft.to_string()).unwrap();
    };

    for pointer in
        ["/proofs/proofs/0/proof/row/record/decimals", "/proofs/genesis/tokens/0/decimals"]
    {
        let mut forged = draft.clone();
        *forged.pointer_mut(pointer).expect(pointer) = 4.into();
        write(&forged);
        fixture.refused("tx sign payment.json --key alice", "invalid_proof");
    }

    let mut long = draft.clone();
    let mut operations = vec![draft["body"]["operations"][0].clone(); 30];
    operations[29]["amount_minor"] = "5000000".into();
    long["body"]["operations"] = operations.into();
    write(&long);
    assert!(fixture.run_ok("tx review payment.json").contains("pay 50,000.00 GBP from alice"));

    let mut bare = draft.clone();
    bare.as_object_mut().unwrap().remove("proofs");
    write(&bare);
    assert!(fixture.run_ok("tx review payment.json").contains("9,500 smallest units of token 3"));

    write(&draft);
    let shown = fixture.run_ok("tx sign payment.json --key alice");
    assert!(shown.contains("pay 95.00 GBP from alice"), "{shown}");
}

#[test]
fn a_statement_is_never_shown_with_an_entry_or_a_period_that_a_proxy_changed() {
    let mut fixture = with_pounds();
    fixture.run_ok("pay alice bob 12.50 --token GBP --reference rent");
    let command = "statement bob --token GBP";
    for lie in [("\"rent\"", "\"gift\""), ("from_ms=0", "from_ms=9000000000000")] {
        through(&mut fixture, &[lie], |fixture| fixture.refused(command, "invalid_proof"));
    }
    through(&mut fixture, &[], |fixture| {
        assert_eq!(fixture.json(command)["closing_booked_minor"], "1250")
    });
}

#[test]
fn the_pages_of_a_long_statement_join_up_into_one_proof() {
    let mut fixture = Fixture::with(&["alice"]);
    fixture.run_ok("pay operator alice 1000 --token VSM");
    let legs = ["--leg \"operator pays 1 VSM to alice\""; 600].join(" ");
    for file in 0..3 {
        fixture.run_ok(&format!("bundle new {legs} --out {file}.json"));
        fixture.run_ok(&format!("bundle sign {file}.json"));
        fixture.run_ok(&format!("bundle send {file}.json"));
    }
    let statement = fixture.json("statement alice --token VSM --proof alice.proof");
    assert_eq!(statement["entries"].as_array().unwrap().len(), 1_801);
    let mut entries = statement["entries"].as_array().unwrap().iter();
    assert!(entries.all(|it| it["label_unavailable"] == false), "labels come from every page");
    assert_eq!(statement["closing_booked_minor"], fixture.balance("alice", "VSM"));
    fixture.run_ok("genesis --out genesis.json");
    let checked = fixture
        .json("proof check alice.proof --genesis genesis.json --expect statement:alice/VSM/..");
    assert_eq!(checked["statement"]["fact"]["lines"].as_array().unwrap().len(), 1_801);
    through(&mut fixture, &[("after=3", "after=4")], |fixture| {
        fixture.refused("statement alice --token VSM", "invalid_proof");
    });
}
