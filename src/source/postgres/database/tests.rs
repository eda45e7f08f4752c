//! A session without a server, which records its statements for the snapshot tests.

use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio_postgres::NoTls;
use tokio_postgres::types::ToSql;

use super::{Database, Server, SourceOptions, Watchdog};
use crate::source::poll::snapshots::record;

const SERVER_NAME: &str = "a recording server";
const READY: &[u8] = b"Z\0\0\0\x05I";

async fn read_body(stream: &mut DuplexStream) -> io::Result<String> {
    let mut body = vec![0; stream.read_u32().await? as usize - 4];
    stream.read_exact(&mut body).await?;
    Ok(String::from_utf8_lossy(&body).into_owned())
}

/// Encodes the result of a simple query.
fn encode(rows: &[Vec<Option<String>>]) -> Vec<u8> {
    let Some(width) = rows.first().map(Vec::len) else {
        return Vec::new();
    };
    let message = |kind: u8, fields: &[u8]| {
        let length = (fields.len() as u32 + 6).to_be_bytes();
        [&[kind][..], &length, &(width as u16).to_be_bytes(), fields].concat()
    };

    // Each column is described by an empty name and 18 bytes that the client ignores.
    let mut bytes = message(b'T', &vec![0; 19 * width]);
    for row in rows {
        let mut fields = Vec::new();
        for value in row {
            fields.extend(
                value
                    .as_ref()
                    .map_or(-1, |text| text.len() as i32)
                    .to_be_bytes(),
            );
            fields.extend(value.as_deref().unwrap_or_default().bytes());
        }
        bytes.extend(message(b'D', &fields));
    }
    bytes
}

/// Answers a simple query with the prepared reply. The client takes any other answer for an error.
async fn serve(mut stream: DuplexStream) -> io::Result<()> {
    read_body(&mut stream).await?;
    stream.write_all(b"R\0\0\0\x08\0\0\0\0").await?;
    stream.write_all(READY).await?;
    loop {
        let (kind, body) = (stream.read_u8().await?, read_body(&mut stream).await?);
        let mut strings = body.split('\0');
        match kind {
            b'Q' => {
                let rows = record(strings.next().unwrap()).unwrap();
                stream.write_all(&encode(&rows)).await?;
            }
            b'P' => drop(record(strings.nth(1).unwrap())),
            _ => {}
        }
        if matches!(kind, b'Q' | b'S') {
            stream.write_all(READY).await?;
        }
    }
}

impl Database {
    /// Records a query with its parameters if this session has no server, and returns whether it did.
    pub(super) fn record(&self, sql: &str, parameters: &[&(dyn ToSql + Sync)]) -> bool {
        let values = parameters.iter().map(|value| format!(" -- {value:?}"));
        self.server.name == SERVER_NAME
            && record(&(sql.to_owned() + &String::from_iter(values))).is_ok()
    }

    pub(in crate::source::postgres) async fn recording() -> Self {
        let (stream, backend) = tokio::io::duplex(4096);
        tokio::spawn(serve(backend));
        let mut config = tokio_postgres::Config::new();
        config.user("outboxd");
        config.ssl_mode(tokio_postgres::config::SslMode::Disable);
        let (client, connection) = config.connect_raw(stream, NoTls).await.unwrap();
        let server = Server {
            name: SERVER_NAME.to_owned(),
            address: ([0, 0, 0, 0], 0).into(),
        };
        let watchdog = Watchdog::new(&SourceOptions::example(), &server, None);
        watchdog.release();
        Self {
            sent_times: Default::default(),
            client: Arc::new(client),
            server,
            watchdog,
            last_recovery: Default::default(),
            _on_drop: tokio::sync::oneshot::channel().0,
            notified: Arc::default(),
            has_skipped_publication: Arc::default(),
            shared: None,
            prepared: Mutex::default(),
            guard: Mutex::default(),
            response_timeout: Mutex::default(),
            session: tokio::spawn(connection),
        }
    }
}
