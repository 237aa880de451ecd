//! A blocking client for the simple query protocol. Unlike a driver, it returns the type OIDs, the
//! command tag and the text of each value as the server sent them.

use bytes::BytesMut;
use fallible_iterator::FallibleIterator as _;
use postgres_protocol::message::backend::{ErrorResponseBody, Message};
use postgres_protocol::message::frontend;
use std::io::{self, Read as _, Write as _};
use std::net::TcpStream;

/// The result of the last statement of a query.
#[derive(Clone, Debug, Default)]
pub struct Table {
    pub tag: String,
    /// The name and type OID of each column.
    pub columns: Vec<(String, u32)>,
    pub rows: Vec<Vec<Option<String>>>,
}

#[derive(Clone, Debug, Default)]
pub struct Error {
    pub code: String,
    pub message: String,
}

pub type Answer = Result<Table, Error>;

pub struct Connection {
    stream: TcpStream,
    input: BytesMut,
}

impl Connection {
    pub fn open(port: u16, user: &str, database: &str) -> Self {
        let stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
        stream.set_nodelay(true).unwrap();
        let (mut connection, mut message) =
            (Self { stream, input: BytesMut::new() }, BytesMut::new());
        frontend::startup_message([("user", user), ("database", database)], &mut message).unwrap();
        connection.exchange(&message).unwrap().unwrap();
        connection
    }

    pub fn ask(&mut self, sql: &str) -> Answer {
        let mut message = BytesMut::new();
        frontend::query(sql, &mut message).unwrap();
        let lost =
            |error: io::Error| Err(Error { code: "XXCON".to_owned(), message: error.to_string() });
        self.exchange(&message).unwrap_or_else(lost)
    }

    fn exchange(&mut self, request: &[u8]) -> io::Result<Answer> {
        self.stream.write_all(request)?;
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let (mut table, mut answer) = (Table::default(), Ok(Table::default()));
        loop {
            match self.receive()? {
                Message::RowDescription(body) => {
                    let fields = body.fields().map(|it| Ok((it.name().to_owned(), it.type_oid())));
                    table.columns = fields.collect()?;
                }
                Message::DataRow(body) => {
                    let values = body.ranges().map(|it| Ok(it.map(|at| text(&body.buffer()[at]))));
                    table.rows.push(values.collect()?);
                }
                Message::CopyData(body) => table.rows.push(vec![Some(text(body.data()))]),
                Message::CopyOutResponse(_) => table.columns = vec![("copy".to_owned(), 0)],
                Message::CommandComplete(body) => {
                    answer =
                        Ok(Table { tag: body.tag()?.to_owned(), ..std::mem::take(&mut table) });
                }
                Message::ErrorResponse(body) => answer = Err(error(&body)?),
                Message::ReadyForQuery(_) => return Ok(answer),
                _ => {}
            }
        }
    }

    fn receive(&mut self) -> io::Result<Message> {
        let mut buffer = [0; 8192];
        loop {
            if let Some(message) = Message::parse(&mut self.input)? {
                return Ok(message);
            }
            match self.stream.read(&mut buffer)? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                length => self.input.extend_from_slice(&buffer[..length]),
            }
        }
    }
}

fn error(body: &ErrorResponseBody) -> io::Result<Error> {
    let field = |kind| {
        let found = body.fields().find(|it| Ok(it.type_() == kind))?;
        io::Result::Ok(found.map(|it| String::from_utf8_lossy(it.value_bytes()).into_owned()))
    };
    Ok(Error { code: field(b'C')?.unwrap_or_default(), message: field(b'M')?.unwrap_or_default() })
}
