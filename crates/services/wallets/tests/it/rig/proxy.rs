//! A proxy between a manager and its node.

use super::Ledger;
use kanjo_client::{Client, Limits};
use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

/// What becomes of a request.
#[derive(PartialEq)]
pub enum Fate {
    Answered,
    AnswerLost,
    Lost,
}

fn relay(
    mut client: TcpStream,
    mut node: TcpStream,
    fate: &impl Fn(&[u8]) -> Fate,
) -> std::io::Result<()> {
    let (mut from_node, mut to_client) = (node.try_clone()?, client.try_clone()?);
    thread::spawn(move || std::io::copy(&mut from_node, &mut to_client));
    let mut buffer = vec![0; 65_536];
    loop {
        let length = client.read(&mut buffer)?;
        let fate = fate(&buffer[..length]);
        if fate != Fate::Answered {
            client.shutdown(Shutdown::Write)?;
        }
        if length == 0 || fate == Fate::Lost {
            return Ok(());
        }
        node.write_all(&buffer[..length])?;
    }
}

/// Returns a client of a proxy for the node. `fate` sees each piece that the client sends.
pub fn proxy(ledger: &Ledger, fate: impl Fn(&[u8]) -> Fate + Send + Sync + 'static) -> Client {
    let (listener, fate) = (TcpListener::bind("127.0.0.1:0").unwrap(), Arc::new(fate));
    let own = listener.local_addr().unwrap();
    let node = ledger.client.url().trim_start_matches("http://").to_owned();
    thread::spawn(move || {
        for client in listener.incoming() {
            let (client, node) = (client.unwrap(), TcpStream::connect(&node).unwrap());
            let fate = fate.clone();
            thread::spawn(move || relay(client, node, &*fate));
        }
    });
    // Every retry of a lost request is lost too, so waiting would only slow the test down.
    let limits = Limits { backoff_max: Duration::from_millis(50), ..Limits::default() };
    Client::with_limits(&format!("http://{own}"), limits).unwrap()
}
