//! A stand-in for an outside HTTP service, for faults that the real one shows only in production.

use std::collections::BTreeMap;
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::sync::Arc;

/// A request that the stand-in has received.
pub struct Request {
    /// The method, such as `GET`.
    pub method: String,
    /// The path with its query.
    pub target: String,
    /// The headers, by their names in lower case.
    pub headers: BTreeMap<String, String>,
    /// The body.
    pub body: Vec<u8>,
}

/// A status, further header lines that each end with CRLF, and a body.
pub type Response = (u16, &'static str, Vec<u8>);

/// Answers requests on a loopback port until the process ends, and returns the URL.
///
/// # Errors
/// Fails if there is no free port.
pub fn serve(answer: impl Fn(Request) -> Response + Send + Sync + 'static) -> io::Result<String> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let (url, answer) = (format!("http://{}", listener.local_addr()?), Arc::new(answer));
    std::thread::spawn(move || {
        for socket in listener.incoming().flatten() {
            let answer = answer.clone();
            std::thread::spawn(move || converse(&socket, &*answer));
        }
    });
    Ok(url)
}

fn converse(mut socket: &TcpStream, answer: &dyn Fn(Request) -> Response) -> io::Result<()> {
    let mut input = BufReader::new(socket);
    loop {
        let lines = input.by_ref().lines().map_while(Result::ok);
        let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        let Some((first, others)) = head.split_first() else { return Ok(()) };
        let mut words = first.split(' ').map(str::to_owned);
        let (method, target) = (words.next().unwrap_or_default(), words.next().unwrap_or_default());
        let headers = others.iter().filter_map(|line| line.split_once(": "));
        let headers = headers.map(|(name, value)| (name.to_lowercase(), value.to_owned()));
        let headers: BTreeMap<_, _> = headers.collect();
        let length = headers.get("content-length").and_then(|it| it.parse().ok());
        let mut body = vec![0; length.unwrap_or(0)];
        input.read_exact(&mut body)?;
        let has_body = method != "HEAD";
        let (status, lines, body) = answer(Request { method, target, headers, body });
        let head = format!("HTTP/1.1 {status} -\r\n{lines}content-length: {}\r\n\r\n", body.len());
        socket.write_all(&[head.as_bytes(), if has_body { &body } else { &[] }].concat())?;
    }
}
