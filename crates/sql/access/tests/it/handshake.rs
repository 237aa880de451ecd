//! Tests of TLS, authentication and the audit log, using an unmodified PostgreSQL client.

use kanjo_access::audit::reader::{AuditError, AuditReader};
use kanjo_access::client::ClientTls;
use kanjo_access::handshake::{
    Authenticator, ClientLimits, StartupOutcome, roles_path, send_message,
};
use kanjo_access::incoming::MemoryBudget;
use kanjo_access::roles::{RoleEntry, RoleFile, Verifier};
use kanjo_access::tls::{Tls, self_signed};
use kanjo_custody::Limits;
use kanjo_limits::Pool;
use pgwire::messages::PgWireBackendMessage as Answer;
use pgwire::messages::response::{ReadyForQuery, TransactionStatus};
use pgwire::messages::startup::Authentication;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio_postgres::config::{ChannelBinding, SslMode};
use tokio_postgres::{Config, NoTls};

/// Limit on connections that have not logged in.
const LOGINS_MAX: usize = 100;

/// A server that authenticates clients and replies with `ReadyForQuery`.
struct TestServer {
    dir: tempfile::TempDir,
    port: u16,
}

fn with_roles(dir: &Path) {
    let mut file = RoleFile::new().unwrap();
    let password = Verifier::from_password("correct horse").unwrap();
    let role =
        RoleEntry { password, key: None, user: None, limits: Limits::default(), read_all: false };
    file.roles.insert("shop".to_owned(), role);
    file.save(&roles_path(dir)).unwrap();
}

async fn server(with_tls: bool, with_passwords: bool) -> TestServer {
    let dir = tempfile::tempdir().unwrap();
    if with_passwords {
        with_roles(dir.path());
    }
    let tls = with_tls.then(|| {
        let (certificate, key) = self_signed(&["localhost".to_owned()]).unwrap();
        let path = |name: &str| dir.path().join(name);
        std::fs::write(path("sql.crt"), certificate).unwrap();
        std::fs::write(path("sql.key"), key).unwrap();
        Tls::load(&path("sql.crt"), &path("sql.key")).unwrap()
    });
    let authenticator = Arc::new(Authenticator::open(dir.path(), tls).unwrap());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let limits = ClientLimits {
        logins: Pool::new(LOGINS_MAX, LOGINS_MAX, Arc::clone(&authenticator.alerts)),
        login_time_max: Duration::from_secs(20),
        response_wait_max: Duration::from_secs(20),
        message_bytes_max: 1 << 20,
        memory: MemoryBudget::new(1 << 20),
    };
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            let (authenticator, limits) = (Arc::clone(&authenticator), limits.clone());
            tokio::spawn(async move {
                let outcome = authenticator.admit(socket, &limits, |_| false).await;
                let Some(StartupOutcome::Connection(mut connection)) = outcome else { return };
                let ready = ReadyForQuery::new(TransactionStatus::Idle);
                let greeting =
                    [Answer::Authentication(Authentication::Ok), Answer::ReadyForQuery(ready)];
                for answer in greeting {
                    send_message(&mut connection.outgoing, answer).await.unwrap();
                }
                let _ = connection.incoming.next().await;
            });
        }
    });
    TestServer { dir, port }
}

impl TestServer {
    fn config(&self, user: &str, password: &str) -> Config {
        let mut config = Config::new();
        config.host("localhost").port(self.port).user(user).password(password);
        config
    }

    /// Returns the SQLSTATE and message with which a login is refused.
    async fn refused(&self, user: &str, password: &str) -> (String, String) {
        let error = self.config(user, password).connect(NoTls).await.err().unwrap();
        let error = error.as_db_error().unwrap_or_else(|| panic!("{error:?}"));
        (error.code().code().to_owned(), error.message().to_owned())
    }

    /// Waits until the audit log has `count` events, and returns them.
    async fn events(&self, count: usize) -> Vec<String> {
        loop {
            let lines: Result<Vec<_>, _> = AuditReader::open(self.dir.path()).unwrap().collect();
            let lines = lines.unwrap();
            if lines.len() >= count {
                let summary = |line: kanjo_access::audit::reader::AuditEntry| {
                    format!("{} {}", line.event, line.role.unwrap_or_default())
                };
                return lines.into_iter().map(summary).collect();
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
}

#[tokio::test]
async fn only_the_right_password_logs_in_and_attempts_are_audited() {
    let server = server(false, true).await;
    assert!(server.config("shop", "correct horse").connect(NoTls).await.is_ok());
    let failed = |user: &str| format!("password authentication failed for user \"{user}\"");
    let wrong = server.refused("shop", "wrong").await;
    assert_eq!(wrong, ("28P01".to_owned(), failed("shop")));
    let unknown = server.refused("nobody", "correct horse").await;
    assert_eq!(
        unknown,
        ("28P01".to_owned(), failed("nobody")),
        "an unknown role gets the same error"
    );
    let expected = ["start ", "login shop", "refused shop", "refused nobody"];
    assert_eq!(server.events(4).await, expected);

    // Repeated guesses are throttled, with increasing backoff.
    for guess in 0.. {
        assert!(guess < 30, "guessing was never throttled");
        let (code, message) = server.refused("shop", "guess").await;
        if code == "28000" {
            assert!(message.contains("too many failed logins"), "{message}");
            break;
        }
    }
}

/// Sends a message of the SASL exchange, or with `tag` empty the startup message, and returns the
/// body of the response.
async fn exchange(socket: &mut TcpStream, tag: &str, body: &[u8]) -> String {
    let length = u32::try_from(body.len() + 4).unwrap().to_be_bytes();
    socket.write_all(&[tag.as_bytes(), &length, body].concat()).await.unwrap();
    socket.read_u8().await.unwrap();
    let mut response = vec![0; socket.read_u32().await.unwrap() as usize - 4];
    socket.read_exact(&mut response).await.unwrap();
    String::from_utf8_lossy(&response).into_owned()
}

#[tokio::test]
async fn connections_opened_in_advance_get_no_more_guesses() {
    let server = server(false, true).await;
    let mut prepared = Vec::new();
    for _ in 0..LOGINS_MAX {
        let mut socket = TcpStream::connect(("127.0.0.1", server.port)).await.unwrap();
        exchange(&mut socket, "", b"\0\x03\0\0user\0shop\0\0").await;
        let challenge = exchange(&mut socket, "p", b"SCRAM-SHA-256\0\0\0\0\x0bn,,n=,r=abc").await;
        let nonce = challenge[4..].split(',').next().unwrap().to_owned();
        prepared.push((socket, format!("c=biws,{nonce},p={}=", "A".repeat(43))));
    }
    let mut guesses = 0;
    for (mut socket, proof) in prepared {
        let response = exchange(&mut socket, "p", proof.as_bytes()).await;
        assert!(response.contains("28P01") || response.contains("too many failed"), "{response}");
        guesses += usize::from(response.contains("28P01"));
    }
    // Three at once, and one more whenever a slow machine outlasts the backoff.
    assert!((3..8).contains(&guesses), "{guesses} guesses");
}

#[tokio::test]
async fn connections_that_never_log_in_do_not_keep_others_out() {
    let server = server(false, true).await;
    let mut idle = Vec::new();
    for _ in 0..LOGINS_MAX + 10 {
        let mut socket = TcpStream::connect(("127.0.0.1", server.port)).await.unwrap();
        exchange(&mut socket, "", b"\0\x03\0\0user\0shop\0\0").await;
        idle.push(socket);
    }
    assert!(server.config("shop", "correct horse").connect(NoTls).await.is_ok());
    assert!(idle[10].read_u8().await.is_err(), "the oldest are closed");
    let first = b"SCRAM-SHA-256\0\0\0\0\x0bn,,n=,r=abc";
    assert!(exchange(&mut idle[11], "p", first).await.contains("r=abc"), "the others are open");
}

#[tokio::test]
async fn without_a_roles_file_local_clients_need_no_password() {
    let server = server(false, false).await;
    assert!(server.config("anybody", "").connect(NoTls).await.is_ok());
    assert_eq!(server.events(2).await, ["start ", "login anybody"]);
}

#[tokio::test]
async fn logins_use_channel_binding() {
    let server = server(true, true).await;
    let trusted = ClientTls::verified(&server.dir.path().join("sql.crt")).unwrap();
    let mut config = server.config("shop", "correct horse");
    config.ssl_mode(SslMode::Require).channel_binding(ChannelBinding::Require);
    assert!(config.connect(trusted.clone()).await.is_ok());
    assert!(config.connect(ClientTls::unverified().unwrap()).await.is_ok());
    // A different certificate for the same name is not trusted.
    let other = self::server(true, true).await;
    config = other.config("shop", "correct horse");
    config.ssl_mode(SslMode::Require);
    assert!(config.connect(trusted).await.is_err());
    assert!(config.connect(ClientTls::unverified().unwrap()).await.is_ok());
}

#[tokio::test]
async fn a_client_may_begin_with_the_tls_handshake() {
    let server = server(true, true).await;
    let mut config = server.config("shop", "correct horse");
    config.ssl_mode(SslMode::Require).channel_binding(ChannelBinding::Require);
    config.ssl_negotiation(tokio_postgres::config::SslNegotiation::Direct);
    assert!(config.connect(ClientTls::unverified().unwrap()).await.is_ok());
}

#[tokio::test]
async fn server_and_client_follow_a_renewed_certificate() {
    let server = server(true, true).await;
    let path = |name: &str| server.dir.path().join(name);
    std::fs::copy(path("sql.crt"), path("trusted.crt")).unwrap();
    let trusted = ClientTls::verified(&path("trusted.crt")).unwrap();
    let mut config = server.config("shop", "correct horse");
    config.ssl_mode(SslMode::Require).channel_binding(ChannelBinding::Require);
    let (certificate, key) = self_signed(&["localhost".to_owned()]).unwrap();
    for (name, content, connects) in [
        ("sql.crt", &certificate, true),
        ("sql.key", &key, false),
        ("trusted.crt", &certificate, true),
    ] {
        std::fs::write(path("new"), content).unwrap();
        kanjo_runtime::files::rename(&path("new"), &path(name)).unwrap();
        assert_eq!(config.connect(trusted.clone()).await.is_ok(), connects, "after {name}");
    }
}

#[tokio::test]
async fn plaintext_sent_before_tls_cannot_start_a_session() {
    let server = server(true, false).await;
    let mut socket = TcpStream::connect(("127.0.0.1", server.port)).await.unwrap();
    let tls = [&8u32.to_be_bytes()[..], &80_877_103u32.to_be_bytes()].concat();
    let start = b"\0\0\0\x12\0\x03\0\0user\0eve\0\0";
    socket.write_all(&[&tls[..], start].concat()).await.unwrap();
    let mut answer = Vec::new();
    let _ = socket.read_to_end(&mut answer).await;
    assert_eq!(answer.first(), Some(&b'S'));
    assert!(!answer.contains(&b'Z'), "no session may start: {answer:?}");
    assert_eq!(server.events(1).await, ["start "], "no login is recorded");
}

#[tokio::test]
async fn a_removed_or_changed_audit_line_is_detected() {
    let server = server(false, false).await;
    for name in ["one", "two", "three"] {
        assert!(server.config(name, "").connect(NoTls).await.is_ok());
    }
    server.events(4).await;
    let path = server.dir.path().join("000001.jsonl");
    let text = std::fs::read_to_string(&path).unwrap();
    let check = |text: &str| {
        std::fs::write(&path, text).unwrap();
        AuditReader::open(server.dir.path()).unwrap().collect::<Result<Vec<_>, _>>()
    };
    assert_eq!(check(&text).unwrap().len(), 4);
    let without: Vec<&str> = text.lines().filter(|line| !line.contains("two")).collect();
    let changed = [text.replace("\"two\"", "\"you\""), without.join("\n") + "\n"];
    for changed in changed {
        let error = check(&changed).unwrap_err();
        assert!(matches!(error, AuditError::Broken { .. }), "{error}");
    }
}
