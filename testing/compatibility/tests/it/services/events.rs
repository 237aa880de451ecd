//! The events relay, and the webhook to which it and the Wallets Manager deliver.

use super::{fixtures, start_ledger};
use kanjo_compatibility::{Fixture, assert_contains, listen_when_free};
use kanjo_harness::{WAIT_TIMEOUT, wait};
use serde_json::Value;
use std::collections::BTreeMap;
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::sync::mpsc::{Receiver, TryRecvError, channel};
use std::sync::{Arc, Weak};
use std::time::Duration;

struct Delivery {
    headers: BTreeMap<String, String>,
    body: Vec<u8>,
}

/// Reads one request, and accepts it once it has been handed over.
fn accept(mut stream: &TcpStream, hand_over: impl FnOnce(Delivery)) -> io::Result<()> {
    let mut reader = BufReader::new(stream);
    let lines = reader.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty());
    let header = |line: String| {
        let (name, value) = line.split_once(": ")?;
        Some((name.to_lowercase(), value.to_owned()))
    };
    let headers: BTreeMap<_, _> = lines.filter_map(header).collect();
    let length = headers.get("content-length").ok_or(io::ErrorKind::UnexpectedEof)?;
    let mut body = vec![0; length.parse().unwrap()];
    reader.read_exact(&mut body)?;
    hand_over(Delivery { headers, body });
    stream.write_all(b"HTTP/1.1 204 No Content\r\nconnection: close\r\n\r\n")
}

/// A webhook that accepts every event. It releases its address when it is dropped.
pub struct Webhook {
    url: String,
    deliveries: Receiver<Delivery>,
    _running: Arc<()>,
}

impl Webhook {
    pub fn start(address: &str) -> Self {
        let listener = listen_when_free(address);
        listener.set_nonblocking(true).unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let (sender, deliveries) = channel();
        let running = Arc::new(());
        let owner: Weak<()> = Arc::downgrade(&running);
        std::thread::spawn(move || {
            while owner.strong_count() > 0 {
                match listener.accept() {
                    // A sender that is stopped in the middle of a request is no failure.
                    Ok((stream, _)) => drop(accept(&stream, |it| drop(sender.send(it)))),
                    Err(_) => std::thread::sleep(Duration::from_millis(10)),
                }
            }
        });
        Self { url, deliveries, _running: running }
    }

    /// Returns the next event, which must be signed with each of the secrets.
    fn next_event(&self, secrets: &Value) -> Value {
        let Delivery { headers, body } = self.deliveries.recv_timeout(WAIT_TIMEOUT).unwrap();
        let sent_s = headers["webhook-timestamp"].parse().unwrap();
        for secret in secrets.as_array().unwrap() {
            let key = standardwebhooks::Webhook::new(secret.as_str().unwrap()).unwrap();
            let signature = key.sign(&headers["webhook-id"], sent_s, &body).unwrap();
            assert!(headers["webhook-signature"].contains(&signature), "{headers:?}");
        }
        serde_json::from_slice::<Value>(&body).unwrap()["data"].take()
    }

    /// Asserts that the relay in `dir` delivers exactly three events: the one after its cursor, the
    /// payment of `order-new` that `pay` makes, and on request the one that it has parked.
    pub fn assert_relay_resumes(
        &self,
        fixture: &Fixture,
        name: &str,
        dir: &str,
        pay: impl FnOnce(),
    ) {
        let recorded = fixture.records(&format!("recorded/{name}.events.json")).remove(0);
        let next_event = || self.next_event(&recorded["secrets"]);
        if name == "manager" {
            // The fixture's ledger is a copy, which starts as a restored one.
            assert_eq!(next_event()["type"], "ledger.restored");
        }
        assert_contains(&next_event(), &recorded["pending"], "the pending event");
        pay();
        assert_eq!(next_event()["external_id"], "order-new");
        fixture.cli(&format!("events replay --cursor-file {dir}/cursor.json"));
        assert_contains(&next_event(), &recorded["parked"], "the parked event");
        wait("the relay has nothing left", || {
            let status = fixture.cli(&format!("events status --cursor-file {dir}/cursor.json"));
            status["parked"] == 0 && status["blocks_behind"] == 0
        });
        assert!(matches!(self.deliveries.try_recv(), Err(TryRecvError::Empty)), "a repeated event");
    }
}

#[test]
fn the_events_relay_resumes_at_its_cursor_and_replays_what_it_has_parked() {
    for mut fixture in fixtures() {
        let _node = start_ledger(&mut fixture, "");
        let webhook = Webhook::start("127.0.0.1:0");
        let files = "--secret-file relay/secret --cursor-file relay/cursor.json";
        let _relay =
            fixture.serve(&format!("events --webhook {} {files} --type payment.*", webhook.url));
        webhook.assert_relay_resumes(&fixture, "relay", "relay", || {
            fixture.cli("pay acme shop 1 --token USD --external-id order-new");
        });
    }
}
