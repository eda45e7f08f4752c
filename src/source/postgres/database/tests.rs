//! A session without a server, which records its statements for the snapshot tests.

use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio_postgres::NoTls;

use super::{Database, Server};
use crate::source::poll::snapshots::record;

const READY: &[u8] = b"Z\0\0\0\x05I";

async fn read_body(stream: &mut DuplexStream) -> io::Result<String> {
    let mut body = vec![0; stream.read_u32().await? as usize - 4];
    stream.read_exact(&mut body).await?;
    Ok(String::from_utf8_lossy(&body).into_owned())
}

/// Answers each request without rows. The client takes that for an error unless the query is simple.
async fn serve(mut stream: DuplexStream) -> io::Result<()> {
    read_body(&mut stream).await?;
    stream.write_all(b"R\0\0\0\x08\0\0\0\0").await?;
    stream.write_all(READY).await?;
    loop {
        let (kind, body) = (stream.read_u8().await?, read_body(&mut stream).await?);
        let mut strings = body.split('\0').map(str::to_owned);
        match kind {
            b'Q' => record(strings.next().unwrap()),
            b'P' => record(strings.nth(1).unwrap()),
            _ => {}
        }
        if matches!(kind, b'Q' | b'S') {
            stream.write_all(READY).await?;
        }
    }
}

impl Database {
    pub(in crate::source::postgres) async fn recording() -> Self {
        let (stream, backend) = tokio::io::duplex(4096);
        tokio::spawn(serve(backend));
        let mut config = tokio_postgres::Config::new();
        config.user("outboxd");
        config.ssl_mode(tokio_postgres::config::SslMode::Disable);
        let (client, connection) = config.connect_raw(stream, NoTls).await.unwrap();
        Self {
            client,
            server: Server {
                name: "unused".to_owned(),
                address: ([0, 0, 0, 0], 0).into(),
            },
            notified: Arc::default(),
            shared: None,
            guard: Mutex::default(),
            response_timeout: Mutex::default(),
            session: tokio::spawn(connection),
        }
    }
}
