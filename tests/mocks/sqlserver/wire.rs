//! The subset of the TDS protocol ([MS-TDS]) that outboxd's client uses.
//!
//! This covers login, batches, parameterised statements and result sets.

use std::io;

use openssl::ssl::SslAcceptor;
use tokio::net::TcpStream;

use super::SESSION_KILLED;
use super::channel::{Channel, HEADER_LEN, encode_header, payload_length};
use super::value::{DataType, Value};

const PRELOGIN: u8 = 0x12;
const SQL_BATCH: u8 = 1;
const RPC_REQUEST: u8 = 3;
const LOGIN: u8 = 16;
const TABULAR_RESULT: u8 = 4;
/// The value of the PRELOGIN encryption option that means only the login is encrypted.
const ENCRYPT_LOGIN_ONLY: u8 = 0;
/// The maximum packet size, including the header.
const PACKET_SIZE: usize = 4096;

/// A connection to a client.
pub struct TdsConnection {
    channel: Channel,
    /// Whether only the login is encrypted (`Encrypt=Optional`).
    encrypts_login_only: bool,
}

/// A client request.
pub enum Request {
    /// A login with credentials and the database to open.
    Login {
        user: String,
        password: String,
        database: String,
    },
    /// A batch without parameters.
    Batch(String),
    /// A statement (`sp_executesql`) with the values of `@P1`, `@P2` …
    Statement(String, Vec<Value>),
}

/// A result set.
#[derive(Debug, Clone, Default)]
pub struct ResultSet {
    pub columns: Vec<DataType>,
    pub rows: Vec<Vec<Value>>,
}

impl ResultSet {
    /// Creates a result set whose column types are those of its values.
    pub fn from_rows(rows: Vec<Vec<Value>>) -> Self {
        let kind = |index: usize| rows.iter().find_map(|row| row[index].kind());
        let columns = (0..rows.first().map_or(1, Vec::len)).map(kind);
        let columns = columns
            .map(|kind| kind.unwrap_or(DataType::Number))
            .collect();
        Self { columns, rows }
    }
}

/// An error returned by the server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SqlError {
    pub number: u32,
    pub message: &'static str,
}

impl SqlError {
    pub fn ends_session(self) -> bool {
        [SESSION_KILLED, super::SEVERE_ERROR].contains(&self)
    }
}

fn protocol_error(message: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message)
}

impl TdsConnection {
    pub async fn accept(socket: TcpStream, acceptor: &SslAcceptor) -> io::Result<Self> {
        Ok(Self {
            channel: Channel::accept(socket, acceptor).await?,
            encrypts_login_only: false,
        })
    }

    /// Reads the next request. Returns `None` if the client has disconnected.
    pub async fn read_request(&mut self) -> io::Result<Option<Request>> {
        loop {
            let Some((kind, message)) = self.read_message().await? else {
                return Ok(None);
            };
            match kind {
                PRELOGIN => self.negotiate(&message).await?,
                LOGIN => {
                    self.channel.is_encrypted &= !self.encrypts_login_only;
                    return Ok(Some(parse_login(&message)?));
                }
                SQL_BATCH => {
                    let text = Reader::after_headers(&message)?.remaining_text();
                    return Ok(Some(Request::Batch(text)));
                }
                RPC_REQUEST => return Ok(Some(parse_statement(&message)?)),
                _ => return Err(protocol_error("unsupported request type")),
            }
        }
    }

    /// Responds to PRELOGIN with the server version and the encryption mode. The whole session is
    /// encrypted unless the client requested login-only encryption.
    async fn negotiate(&mut self, message: &[u8]) -> io::Result<()> {
        let encryption = message.chunks(5).find(|option| option[0] == 1);
        let offset = encryption.and_then(|option| option.get(1..3));
        let offset = offset.map(|at| usize::from(u16::from_be_bytes([at[0], at[1]])));
        let requested = offset.and_then(|at| message.get(at)).copied();
        let mode = u8::from(requested != Some(ENCRYPT_LOGIN_ONLY));
        let version = [0, 0, 11, 0, 6, 1, 0, 17, 0, 1, 0xff, 16, 0, 0, 0, 0, 0];
        self.send(&[&version[..], &[mode]].concat()).await?;
        if !self.channel.is_encrypted {
            self.encrypts_login_only = mode == ENCRYPT_LOGIN_ONLY;
            self.channel.start_tls(Some(PRELOGIN)).await?;
        }
        Ok(())
    }

    async fn read_message(&mut self) -> io::Result<Option<(u8, Vec<u8>)>> {
        let mut message = Vec::new();
        loop {
            let mut header = [0; HEADER_LEN];
            match self.channel.read(&mut header).await {
                Err(_) if message.is_empty() => return Ok(None),
                result => result?,
            };
            let start = message.len();
            message.resize(start + payload_length(header), 0);
            self.channel.read(&mut message[start..]).await?;
            if header[1] & 1 == 1 {
                return Ok(Some((header[0], message)));
            }
        }
    }

    async fn send(&mut self, message: &[u8]) -> io::Result<()> {
        let mut chunks = message.chunks(PACKET_SIZE - HEADER_LEN).peekable();
        let mut packets = Vec::with_capacity(message.len() + 64);
        while let Some(chunk) = chunks.next() {
            packets.extend(encode_header(
                TABULAR_RESULT,
                chunks.peek().is_none(),
                chunk.len(),
            ));
            packets.extend(chunk);
        }
        self.channel.write(&packets).await
    }

    /// Acknowledges a successful login.
    pub async fn send_login_ack(&mut self) -> io::Result<()> {
        let mut response = Writer::default();
        let mut body = Writer::default();
        body.0.extend([1, 0x74, 0, 0, 4]);
        body.write_short_text("mock SQL Server");
        body.0.extend([16, 0, 0, 0]);
        response.write_token(0xad, &body);
        response.write_done(0);
        self.send(&response.0).await
    }

    /// Redirects the client to another server.
    pub async fn send_redirect(&mut self, host: &str, port: u16) -> io::Result<()> {
        let mut routing = Writer::default();
        routing.0.push(0);
        routing.0.extend(port.to_le_bytes());
        routing.write_text(host);
        let mut body = Writer::default();
        body.0.push(20);
        body.0
            .extend(u16::try_from(routing.0.len()).unwrap().to_le_bytes());
        body.0.extend(routing.0);
        body.0.extend([0, 0]);
        let mut response = Writer::default();
        response.write_token(0xe3, &body);
        response.write_done(0);
        self.send(&response.0).await
    }

    /// Sends result sets, optionally followed by an error.
    pub async fn send_response(
        &mut self,
        results: &[ResultSet],
        error: Option<SqlError>,
    ) -> io::Result<()> {
        let mut response = Writer::default();
        for ResultSet { columns, rows } in results {
            response.0.push(0x81);
            response
                .0
                .extend(u16::try_from(columns.len()).unwrap().to_le_bytes());
            for kind in columns {
                // User type 0, nullable.
                response.0.extend([0, 0, 0, 0, 1, 0]);
                response.0.extend(kind.type_info());
                response.0.push(0);
            }
            for row in rows {
                response.0.push(0xd1);
                for (cell, kind) in row.iter().zip(columns) {
                    cell.encode(*kind, &mut response.0);
                }
            }
            response.write_done(1);
        }
        if let Some(SqlError {
            number,
            message: text,
        }) = error
        {
            let mut body = Writer::default();
            body.0.extend(number.to_le_bytes());
            let severity = if error.is_some_and(SqlError::ends_session) {
                21
            } else {
                16
            };
            body.0.extend([1, severity]);
            body.write_text(text);
            body.0.extend([0, 0, 1, 0, 0, 0]);
            response.write_token(0xaa, &body);
        }
        response.write_done(if error.is_some() { 2 } else { 0 });
        self.send(&response.0).await
    }
}

#[derive(Default)]
struct Writer(Vec<u8>);

impl Writer {
    fn write_token(&mut self, token: u8, body: &Self) {
        self.0.push(token);
        self.0
            .extend(u16::try_from(body.0.len()).unwrap().to_le_bytes());
        self.0.extend(&body.0);
    }

    fn write_done(&mut self, status: u16) {
        self.0.push(0xfd);
        self.0.extend(status.to_le_bytes());
        self.0.extend([0; 10]);
    }

    fn write_short_text(&mut self, text: &str) {
        self.0.push(u8::try_from(text.len()).unwrap());
        self.0
            .extend(text.encode_utf16().flat_map(u16::to_le_bytes));
    }

    fn write_text(&mut self, text: &str) {
        self.0
            .extend(u16::try_from(text.len()).unwrap().to_le_bytes());
        self.0
            .extend(text.encode_utf16().flat_map(u16::to_le_bytes));
    }
}

struct Reader<'m>(&'m [u8]);

impl<'m> Reader<'m> {
    /// Creates a reader positioned after the request's transaction headers.
    fn after_headers(message: &'m [u8]) -> io::Result<Self> {
        let mut reader = Self(message);
        let length = reader.read_number(4)?;
        reader.take(
            usize::try_from(length)
                .unwrap_or_default()
                .saturating_sub(4),
        )?;
        Ok(reader)
    }

    fn take(&mut self, length: usize) -> io::Result<&'m [u8]> {
        let (taken, rest) = self
            .0
            .split_at_checked(length)
            .ok_or_else(|| protocol_error("truncated message"))?;
        self.0 = rest;
        Ok(taken)
    }

    fn read_number(&mut self, bytes: usize) -> io::Result<i64> {
        let mut number = [0; 8];
        let taken = self.take(bytes)?;
        number[..bytes].copy_from_slice(taken);
        Ok(i64::from_le_bytes(number))
    }

    fn read_length(&mut self, bytes: usize) -> io::Result<usize> {
        usize::try_from(self.read_number(bytes)?).map_err(|_| protocol_error("negative length"))
    }

    fn remaining_text(&self) -> String {
        decode_utf16(self.0)
    }
}

fn decode_utf16(bytes: &[u8]) -> String {
    String::from_utf16le_lossy(bytes)
}

fn parse_login(message: &[u8]) -> io::Result<Request> {
    let field = |at: usize| {
        let mut reader = Reader(message.get(at..).unwrap_or_default());
        let (offset, length) = (reader.read_length(2)?, reader.read_length(2)?);
        let bytes = message.get(offset..offset + 2 * length);
        bytes.ok_or_else(|| protocol_error("truncated login message"))
    };
    let password = field(44)?.iter().map(|byte| (byte ^ 0xa5).rotate_left(4));
    Ok(Request::Login {
        user: decode_utf16(field(40)?),
        password: decode_utf16(&password.collect::<Vec<_>>()),
        database: decode_utf16(field(68)?),
    })
}

fn parse_statement(message: &[u8]) -> io::Result<Request> {
    let mut reader = Reader::after_headers(message)?;
    if (reader.read_number(2)?, reader.read_number(2)?) != (0xffff, 10) {
        return Err(protocol_error("only sp_executesql is supported"));
    }
    reader.take(2)?;
    let mut values = Vec::new();
    while !reader.0.is_empty() {
        let name = reader.read_length(1)?;
        reader.take(2 * name + 1)?;
        values.push(parse_value(&mut reader)?);
    }
    // The first two arguments are the statement and its parameter declarations.
    let mut values = values.into_iter();
    match values.next() {
        Some(Value::Text(sql)) => Ok(Request::Statement(sql, values.skip(1).collect())),
        _ => Err(protocol_error("statement is not a string")),
    }
}

fn parse_value(reader: &mut Reader<'_>) -> io::Result<Value> {
    match reader.read_number(1)? {
        0x26 => {
            reader.take(1)?;
            Ok(match reader.read_length(1)? {
                0 => Value::Null,
                4 => {
                    let bytes = reader.take(4)?;
                    Value::Number(i32::from_le_bytes(bytes.try_into().unwrap()).into())
                }
                length => Value::Number(reader.read_number(length)?),
            })
        }
        0xe7 => {
            let max_length = reader.read_length(2)?;
            reader.take(5)?;
            if max_length < 0xffff {
                let length = reader.read_length(2)?;
                return Ok(Value::Text(decode_utf16(reader.take(length)?)));
            }
            reader.take(8)?;
            let mut text = Vec::new();
            loop {
                let length = reader.read_length(4)?;
                if length == 0 {
                    return Ok(Value::Text(decode_utf16(&text)));
                }
                text.extend(reader.take(length)?);
            }
        }
        _ => Err(protocol_error("unsupported parameter type")),
    }
}
