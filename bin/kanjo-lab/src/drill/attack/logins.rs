//! Guessing attacks: API keys at the nodes, and passwords at an SQL server.

use super::fixture::Fixture;
use super::http::{AttackRequest, RawConnection, Reply, connect, get_with, hammer};
use super::tally::{StopSignal, Tally, eventually};
use super::traffic::AttackFn;
use crate::bench::node;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::external::Binary;
use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::{Command, Stdio};

/// Wrong API keys after which a node must be throttling.
const KEY_GUESSES_MAX: usize = 2_000;
/// Connections that are opened before the first guess.
const CONNECTIONS: usize = 900;
/// Most guesses that may be checked: three at once, and a few more as the backoff expires.
const GUESSES_MAX: usize = 10;
const ROLE: &str = "treasury";
const PASSWORD: &str = "a password that is not guessed";
/// Size limit of a response of the SQL server, in bytes.
const RESPONSE_BYTES_MAX: u32 = 4_096;

/// Presents a wrong API key to every node, again and again.
pub fn wrong_keys(scene: &Fixture, until: &StopSignal) -> CliResult<Tally> {
    const SENT: &str = "a wrong key";
    let request = get_with("/v1/status", "authorization: Bearer a-guess");
    let mut tally = hammer(&scene.apis(), until, &[AttackRequest::new(SENT, request.clone())])?;
    // A short run may end before the throttle begins.
    let mut connection = RawConnection::new(scene.leader()?);
    let mut replies = (0..KEY_GUESSES_MAX).map(|_| connection.send(&request));
    let throttled = replies.find(|reply| matches!(reply, Reply::Response { status: 429, .. }));
    tally.require(throttled.is_some(), "wrong keys were not throttled");
    throttled.iter().flat_map(Reply::labels).for_each(|response| tally.count(SENT, response));
    let is_refused = tally.responses.keys().all(|(_, response)| response != "HTTP 200");
    tally.require(is_refused, "a wrong key was accepted");
    Ok(tally)
}

/// Runs `kanjo ARGS` in `dir` with the role's password, and returns whether it succeeded.
pub fn kanjo(dir: &Path, args: &[&str]) -> CliResult<bool> {
    let mut command = Command::new(Binary::Kanjo.path()?);
    command.args(["--home", "home"]).args(args).current_dir(dir).env("PGPASSWORD", PASSWORD);
    let output = command.stdin(Stdio::null()).output().map_err(|it| CliError::new("start", it))?;
    Ok(output.status.success())
}

/// Starts the node of the ledger `bank` in `dir`, with the home directory that [`kanjo`] uses.
pub fn start(dir: &Path, args: &[&str]) -> CliResult<kanjo_cli_kit::process::Process> {
    let home = format!("--home={}", dir.join("home").display());
    node::start(&dir.join("bank"), &[args, &[home.as_str()]].concat())
}

/// Starts a node whose SQL server has one role with a password. The attack takes many connections
/// up to the last step of the login, and only then guesses on all of them.
pub fn sql_passwords(_: &Fixture) -> CliResult<Box<AttackFn<'_>>> {
    Binary::Sql.path()?;
    let dir = tempfile::tempdir().map_err(|error| CliError::new("file", error))?;
    let password = dir.path().join("password");
    std::fs::write(&password, PASSWORD).map_err(|error| CliError::file(&password, error))?;
    let add = ["access", "add", ROLE, "--data", "bank", "--password-file", "password"];
    if !kanjo(dir.path(), &["init", "bank", "--no-passphrase"])? || !kanjo(dir.path(), &add)? {
        return Err(CliError::new("sql", "cannot create a ledger with an SQL role"));
    }
    let node = start(dir.path(), &["--sql", "127.0.0.1:0"])?;
    let address = node.sql().and_then(|url| url.split('/').nth(2)?.parse::<SocketAddr>().ok());
    let address = address.ok_or_else(|| CliError::new("sql", "the node does not serve SQL"))?;
    // The mutex lets the attack's thread own the process, which ends when it is dropped.
    let server = (std::sync::Mutex::new(node), dir);
    Ok(Box::new(move |until| {
        let (_, dir) = &server;
        let mut tally = guess(address);
        until.wait();
        let url = format!("postgresql://{ROLE}@{address}/kanjo");
        let logs_in = eventually(|| kanjo(dir.path(), &["sql", "--url", &url, "-c", "SELECT 1"]))?;
        tally.require(logs_in, "the role was locked out");
        Ok(tally)
    }))
}

fn guess(address: SocketAddr) -> Tally {
    let prepared: Vec<_> = (0..CONNECTIONS).map(|_| begin_login(address)).collect();
    let (mut tally, mut checked) = (Tally::default(), 0);
    for login in prepared {
        let response =
            login.and_then(|(mut stream, proof)| exchange(&mut stream, "p", proof.as_bytes()));
        let response = match response {
            Ok(text) if text.contains("28P01") => {
                checked += 1;
                "wrong password"
            }
            Ok(_) => "refused unchecked",
            Err(_) => "connection closed",
        };
        tally.count("a password guess", response);
    }
    tally.require((1..=GUESSES_MAX).contains(&checked), format!("{checked} guesses were checked"));
    tally
}

/// Runs a SCRAM login up to its last message. Returns that message, with a wrong proof.
fn begin_login(address: SocketAddr) -> io::Result<(TcpStream, String)> {
    let mut stream = connect(address).ok_or(io::ErrorKind::NotConnected)?;
    exchange(&mut stream, "", format!("\0\x03\0\0user\0{ROLE}\0\0").as_bytes())?;
    let challenge = exchange(&mut stream, "p", b"SCRAM-SHA-256\0\0\0\0\x0bn,,n=,r=abc")?;
    let nonce = challenge.get(4..).and_then(|fields| fields.split(',').next()).unwrap_or_default();
    Ok((stream, format!("c=biws,{nonce},p={}=", "A".repeat(43))))
}

/// Sends a PostgreSQL message, and returns the body of the response. The startup message has no
/// tag.
fn exchange(stream: &mut TcpStream, tag: &str, body: &[u8]) -> io::Result<String> {
    let length = u32::try_from(body.len() + 4).map_err(io::Error::other)?;
    stream.write_all(&[tag.as_bytes(), &length.to_be_bytes(), body].concat())?;
    let mut head = [0; 5];
    stream.read_exact(&mut head)?;
    let [_, length @ ..] = head;
    let length = u32::from_be_bytes(length).saturating_sub(4).min(RESPONSE_BYTES_MAX);
    let mut response = vec![0; length as usize];
    stream.read_exact(&mut response)?;
    Ok(String::from_utf8_lossy(&response).into_owned())
}
