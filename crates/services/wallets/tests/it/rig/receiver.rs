//! A receiver of webhooks. `testing/apps` uses it too.

use serde_json::Value;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;

/// Reads one request, and answers with the status that `handle` returns for its event.
fn serve(socket: TcpStream, handle: &impl Fn(Value) -> u16) -> Option<()> {
    let mut reader = BufReader::new(&socket);
    let head = (&mut reader).lines().map_while(Result::ok).take_while(|line| !line.is_empty());
    let length = |line: String| line.strip_prefix("content-length: ")?.parse().ok();
    let mut body = vec![0; head.filter_map(length).last()?];
    reader.read_exact(&mut body).ok()?;
    let status = handle(serde_json::from_slice::<Value>(&body).unwrap()["data"].take());
    write!(&socket, "HTTP/1.1 {status} \r\nconnection: close\r\ncontent-length: 0\r\n\r\n").ok()
}

/// Starts a receiver with a thread for each request, and returns its URL.
pub fn receiver(handle: impl Fn(Value) -> u16 + Send + Sync + 'static) -> String {
    let (listener, handle) = (TcpListener::bind("127.0.0.1:0").unwrap(), Arc::new(handle));
    let url = format!("http://{}/hook", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for socket in listener.incoming().map_while(Result::ok) {
            let handle = handle.clone();
            std::thread::spawn(move || serve(socket, &*handle));
        }
    });
    url
}
