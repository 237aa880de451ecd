//! Decoder for the frontend messages of the PostgreSQL wire protocol.
//!
//! ```text
//!  first:      length u32 | code u32 | …       TLS request, cancel request or startup
//!  all others: kind u8 | length u32 | body     the length includes itself and the body
//! ```
//! A message is decoded from its own bytes only and must consume all of them, so a malformed
//! message cannot affect the next one. The decoder never panics and never allocates based on an
//! unchecked length.

use bytes::{Buf as _, Bytes};
use pgwire::messages::PgWireFrontendMessage as Message;
use pgwire::messages::cancel::CancelRequest;
use pgwire::messages::copy::{CopyData, CopyDone, CopyFail};
use pgwire::messages::extendedquery::{Bind, Close, Describe, Execute, Flush, Parse, Sync};
use pgwire::messages::simplequery::Query;
use pgwire::messages::startup::{PasswordMessageFamily, SecretKey, Startup};
use pgwire::messages::terminate::Terminate;
use std::collections::BTreeMap;

/// Maximum size of the startup message, as in PostgreSQL.
pub const FIRST_BYTES_MAX: usize = 10_000;
/// The type bytes of frontend messages.
const KINDS: &[u8] = b"QPBCDEHSXcdfp";

const TLS: u32 = 80_877_103;
const GSSAPI: u32 = 80_877_104;
const CANCEL: u32 = 80_877_102;

/// An invalid client message.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message} (SQLSTATE {code})")]
pub struct BadMessage {
    /// SQLSTATE.
    pub code: &'static str,
    /// A description of the problem.
    pub message: String,
    /// Whether the rest of the stream is unreadable.
    pub is_fatal: bool,
    /// Whether the message belongs to the extended query protocol, in which an error discards all
    /// messages up to the next Sync.
    pub is_extended: bool,
}

impl BadMessage {
    /// Creates an error that ends the connection.
    pub fn fatal(code: &'static str, message: impl Into<String>) -> Self {
        Self { code, message: message.into(), is_fatal: true, is_extended: false }
    }

    fn malformed(what: &str) -> Self {
        let message = format!("invalid message format: {what}");
        Self { is_fatal: false, ..Self::fatal("08P01", message) }
    }
}

/// The first message on a connection.
#[derive(Debug)]
pub enum StartupRequest {
    /// A request for TLS.
    Tls,
    /// A request for GSSAPI encryption.
    Gssapi,
    /// A request to cancel a statement on another connection.
    Cancel(CancelRequest),
    /// The start of a session.
    Start(Startup),
}

/// A cursor over the fields of a message.
struct FieldReader(Bytes);

impl FieldReader {
    /// Reads a null-terminated string.
    fn text(&mut self) -> Result<String, BadMessage> {
        let end = self.0.iter().position(|byte| *byte == 0);
        let end = end.ok_or_else(|| BadMessage::malformed("unterminated string"))?;
        let text = self.0.split_to(end);
        self.0.advance(1);
        match std::str::from_utf8(&text) {
            Ok(text) => Ok(text.to_owned()),
            Err(_) => {
                let message = "invalid byte sequence for encoding \"UTF8\"";
                Err(BadMessage { is_fatal: false, ..BadMessage::fatal("22021", message) })
            }
        }
    }

    /// Reads a statement or portal name. Returns `None` for the unnamed one.
    fn name(&mut self) -> Result<Option<String>, BadMessage> {
        Ok(Some(self.text()?).filter(|name| !name.is_empty()))
    }

    fn byte(&mut self) -> Result<u8, BadMessage> {
        self.0.try_get_u8().map_err(|_| BadMessage::malformed("message is too short"))
    }

    fn short(&mut self) -> Result<i16, BadMessage> {
        self.0.try_get_i16().map_err(|_| BadMessage::malformed("message is too short"))
    }

    fn int(&mut self) -> Result<i32, BadMessage> {
        self.0.try_get_i32().map_err(|_| BadMessage::malformed("message is too short"))
    }

    /// Reads a field count, and checks that so many fields of at least `bytes_min` bytes can
    /// follow.
    fn count(&mut self, bytes_min: usize) -> Result<usize, BadMessage> {
        // Unsigned, because drivers send up to 65,535 parameters.
        let count = usize::from(self.short()?.cast_unsigned());
        match count * bytes_min <= self.0.len() {
            true => Ok(count),
            false => Err(BadMessage::malformed("fewer fields than declared")),
        }
    }

    /// Checks that all bytes were consumed.
    fn end(self) -> Result<(), BadMessage> {
        match self.0.is_empty() {
            true => Ok(()),
            false => Err(BadMessage::malformed("trailing bytes after the last field")),
        }
    }
}

/// Returns whether `kind` is a frontend message type.
pub(crate) fn is_known(kind: u8) -> bool {
    KINDS.contains(&kind)
}

/// Decodes a message from its type byte and body.
///
/// # Errors
/// Returns [`BadMessage`] if the type is unknown or the body is malformed.
pub fn decode(kind: u8, body: Bytes) -> Result<Message, BadMessage> {
    message(kind, body).map_err(|bad| BadMessage { is_extended: b"PBCDEH".contains(&kind), ..bad })
}

fn message(kind: u8, body: Bytes) -> Result<Message, BadMessage> {
    let mut fields = FieldReader(body);
    let message = match kind {
        b'Q' => Message::Query(Query::new(fields.text()?)),
        b'P' => Message::Parse(parse(&mut fields)?),
        b'B' => Message::Bind(bind(&mut fields)?),
        b'C' => Message::Close(Close::new(target(&mut fields)?, fields.name()?)),
        b'D' => Message::Describe(Describe::new(target(&mut fields)?, fields.name()?)),
        b'E' => Message::Execute(Execute::new(fields.name()?, fields.int()?)),
        b'H' => Message::Flush(Flush::new()),
        b'S' => Message::Sync(Sync::new()),
        b'X' => Message::Terminate(Terminate::new()),
        b'c' => Message::CopyDone(CopyDone::new()),
        b'f' => Message::CopyFail(CopyFail::new(fields.text()?)),
        b'd' => return Ok(Message::CopyData(CopyData::new(fields.0))),
        b'p' => {
            let raw = PasswordMessageFamily::Raw(fields.0.into());
            return Ok(Message::PasswordMessageFamily(raw));
        }
        _ => {
            let message = format!("invalid frontend message type {kind}");
            return Err(BadMessage::fatal("08P01", message));
        }
    };
    fields.end()?;
    Ok(message)
}

fn target(fields: &mut FieldReader) -> Result<u8, BadMessage> {
    match fields.byte()? {
        target @ (b'S' | b'P') => Ok(target),
        _ => Err(BadMessage::malformed("the target is neither a statement nor a portal")),
    }
}

fn parse(fields: &mut FieldReader) -> Result<Parse, BadMessage> {
    let (name, query) = (fields.name()?, fields.text()?);
    let types = (0..fields.count(4)?).map(|_| fields.int().map(i32::cast_unsigned));
    Ok(Parse::new(name, query, types.collect::<Result<_, _>>()?))
}

fn bind(fields: &mut FieldReader) -> Result<Bind, BadMessage> {
    let (portal, statement) = (fields.name()?, fields.name()?);
    let formats = formats(fields)?;
    let count = fields.count(4)?;
    let mut parameters = Vec::with_capacity(count);
    for _ in 0..count {
        let length = fields.int()?;
        parameters.push(match usize::try_from(length) {
            Ok(length) if length <= fields.0.len() => Some(fields.0.split_to(length)),
            Ok(_) => return Err(BadMessage::malformed("a value is longer than the message")),
            Err(_) if length == -1 => None,
            Err(_) => return Err(BadMessage::malformed("a value has a negative length")),
        });
    }
    let results = self::formats(fields)?;
    Ok(Bind::new(portal, statement, formats, parameters, results))
}

fn formats(fields: &mut FieldReader) -> Result<Vec<i16>, BadMessage> {
    let count = fields.count(2)?;
    let format = |_| match fields.short()? {
        format @ (0 | 1) => Ok(format),
        other => Err(BadMessage::malformed(&format!("unknown format code {other}"))),
    };
    (0..count).map(format).collect()
}

/// Decodes a startup-phase message, given without its length prefix.
///
/// # Errors
/// Returns a fatal [`BadMessage`] if it is malformed or the protocol version is unsupported.
pub fn decode_first(body: Bytes) -> Result<StartupRequest, BadMessage> {
    let fatal = |bad: BadMessage| BadMessage { is_fatal: true, ..bad };
    let mut fields = FieldReader(body);
    let code = fields.int().map_err(fatal)?.cast_unsigned();
    let first = match code {
        TLS => StartupRequest::Tls,
        GSSAPI => StartupRequest::Gssapi,
        CANCEL => {
            let process = fields.int().map_err(fatal)?;
            let key = std::mem::take(&mut fields.0);
            if !(4..=256).contains(&key.len()) {
                return Err(fatal(BadMessage::malformed("a cancel key must have 4 to 256 bytes")));
            }
            StartupRequest::Cancel(CancelRequest::new(process, SecretKey::Bytes(key)))
        }
        _ if code >> 16 == 3 => StartupRequest::Start(start(code, &mut fields).map_err(fatal)?),
        _ => {
            let (major, minor) = (code >> 16, code & 0xffff);
            let message =
                format!("unsupported frontend protocol {major}.{minor}: server supports 3.0");
            return Err(BadMessage::fatal("0A000", message));
        }
    };
    fields.end().map_err(fatal)?;
    Ok(first)
}

fn start(code: u32, fields: &mut FieldReader) -> Result<Startup, BadMessage> {
    let mut parameters = BTreeMap::new();
    loop {
        let name = fields.text()?;
        if name.is_empty() {
            break;
        }
        parameters.insert(name, fields.text()?);
    }
    let mut startup = Startup::new();
    startup.protocol_number_minor = (code & 0xffff) as u16;
    startup.parameters = parameters;
    Ok(startup)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // Tests may unwrap.
mod tests {
    use super::*;

    #[test]
    fn a_message_never_reaches_into_the_next_one() {
        // An unterminated string, a value with an excessive length, an extra field.
        let cases: &[(u8, &[u8])] = &[
            (b'Q', b"SELECT 1"),
            (b'Q', b"SELECT 1\0x"),
            (b'P', b"name\0SELECT 1\0\0\x05"),
            (b'B', b"\0\0\0\0\0\x01\0\0\0\x09x\0\0"),
            (b'B', b"\0\0\0\x01\0\x07\0\0\0\0"),
            (b'E', b"\0\0\0"),
            (b'D', b"X\0"),
            (b'S', b"more"),
        ];
        for (kind, body) in cases {
            let error = decode(*kind, Bytes::from_static(body)).unwrap_err();
            assert_eq!((error.code, error.is_fatal), ("08P01", false), "{}", char::from(*kind));
        }
        let error = decode(b'Q', Bytes::from_static(b"\xff\0")).unwrap_err();
        assert_eq!(error.code, "22021");
        assert!(decode(b'G', Bytes::new()).unwrap_err().is_fatal);
    }

    #[test]
    fn values_are_read_as_they_were_sent() {
        let body = b"p\0s\0\0\x01\0\x01\0\x02\0\0\0\x02hi\xff\xff\xff\xff\0\0";
        let Message::Bind(bind) = decode(b'B', Bytes::from_static(body)).unwrap() else {
            unreachable!("expected a Bind message")
        };
        assert_eq!(bind.portal_name.as_deref(), Some("p"));
        assert_eq!(bind.parameter_format_codes, [1]);
        assert_eq!(bind.parameters, [Some(Bytes::from_static(b"hi")), None]);
    }

    #[test]
    fn startup_requests_are_decoded() {
        let first = |bytes: &[u8]| decode_first(Bytes::copy_from_slice(bytes));
        assert!(matches!(first(&TLS.to_be_bytes()), Ok(StartupRequest::Tls)));
        assert!(matches!(first(b"\0\x03\0\0user\0me\0\0"), Ok(StartupRequest::Start(start))
            if start.parameters.get("user").is_some_and(|user| user == "me")));
        assert_eq!(first(b"\0\x02\0\0").unwrap_err().code, "0A000");
        for wrong in [&b"\0\x03\0\0user\0me\0"[..], b"\0\x03\0\0user", b"\0", b"GET "] {
            assert!(first(wrong).unwrap_err().is_fatal);
        }
    }
}
