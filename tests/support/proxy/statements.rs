//! Forwards a client's messages, and replaces each refused statement with one that fails.
//!
//! The server itself therefore returns the error, and aborts a transaction as it would for any other.

use std::collections::HashMap;
use std::io;

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::tcp::{ReadHalf, WriteHalf};

use super::super::statement_filter::{Loss, REFUSAL, StatementFilter};

/// The error that ends the forwarding of a connection which is to stay open.
pub const SILENCE: io::ErrorKind = io::ErrorKind::WouldBlock;

pub async fn forward_postgres(
    client: ReadHalf<'_>,
    mut server: WriteHalf<'_>,
    filter: &StatementFilter,
) -> io::Result<()> {
    let mut client = BufReader::new(client);
    let mut prepared = HashMap::<String, String>::new();
    let mut has_started = false;
    let mut loss = None;

    while !client.fill_buf().await?.is_empty() {
        // The startup message has no type.
        let mut message = Vec::new();
        if std::mem::replace(&mut has_started, true) {
            message.push(client.read_u8().await?);
        }
        let mut body = vec![0; client.read_u32().await? as usize - 4];
        client.read_exact(&mut body).await?;

        let text = String::from_utf8_lossy(&body).into_owned();
        let fields = Vec::from_iter(text.split('\0'));
        loss = loss.or_else(|| match (message.as_slice(), fields.as_slice()) {
            ([b'Q'], [sql, ..]) => filter.silences(sql),
            ([b'B'], [_, name, ..]) => filter.silences(prepared.get(*name).map(String::as_str)?),
            _ => None,
        });
        if loss == Some(Loss::Request) {
            return Err(SILENCE.into());
        }

        match (message.as_slice(), fields.as_slice()) {
            // An empty query only shows that the client is alive.
            ([b'Q'], ["", ..]) => {}
            ([b'Q'], [sql, ..]) if filter.refuses(sql) => {
                body = format!("SELECT {REFUSAL}()\0").into_bytes();
            }
            ([b'P'], [name, sql, ..]) => {
                prepared.insert((*name).to_owned(), (*sql).to_owned());
            }
            // A prepared statement is refused each time it is bound, by binding one that does not exist.
            ([b'B'], [_, name, ..]) if filter.refuses(&prepared[*name]) => {
                body = format!("\0{REFUSAL}\0\0\0\0\0\0\0").into_bytes();
            }
            _ => {}
        }

        message.extend(u32::try_from(body.len() + 4).unwrap().to_be_bytes());
        message.extend(body);
        server.write_all(&message).await?;

        let ends_request = matches!(message[0], b'Q' | b'S');
        if loss == Some(Loss::Response) && ends_request {
            return Err(SILENCE.into());
        }
    }
    server.shutdown().await
}

pub async fn forward_mysql(
    client: ReadHalf<'_>,
    mut server: WriteHalf<'_>,
    filter: &StatementFilter,
) -> io::Result<()> {
    const QUERY: u8 = 3;
    const PREPARE: u8 = 22;
    let mut client = BufReader::new(client);

    while !client.fill_buf().await?.is_empty() {
        let header = client.read_u32_le().await?;
        let sequence = header >> 24;
        let mut body = vec![0; header as usize & 0xff_ffff];
        client.read_exact(&mut body).await?;

        let is_preparation = sequence == 0 && body.first() == Some(&PREPARE);
        if is_preparation && filter.silences(&String::from_utf8_lossy(&body)).is_some() {
            return Err(SILENCE.into());
        }

        let is_query = sequence == 0 && body.first() == Some(&QUERY);
        if is_query && filter.refuses(&String::from_utf8_lossy(&body[1..])) {
            let signal = format!(
                "SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = 9999, MESSAGE_TEXT = '{REFUSAL}'"
            );
            body.truncate(1);
            body.extend(signal.bytes());
        }

        let header = (sequence << 24) | u32::try_from(body.len()).unwrap();
        let mut packet = header.to_le_bytes().to_vec();
        packet.extend(body);
        server.write_all(&packet).await?;
    }
    server.shutdown().await
}
