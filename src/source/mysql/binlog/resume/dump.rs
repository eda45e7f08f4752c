//! A stream of the binlog whose server and first file are known.

use super::interface::{LogServer, LogStream};
use crate::source::mysql::binlog::event::Body;
use crate::source::mysql::binlog::position::BinlogFile;
use crate::source::mysql::binlog::stream::{DumpRequest, DumpStart};
use crate::source::mysql::error::MySqlError;
use crate::source::mysql::gtid::GtidSet;

/// A stream after the rotation and the format description with which it begins.
pub(super) struct Dump<S: LogServer> {
    pub(super) stream: S::Stream,
    pub(super) file: BinlogFile,
    /// The time at which the file was created.
    pub(super) created: u32,
}

impl<S: LogServer> Dump<S> {
    /// Opens a stream on the server with this UUID. Without a replica id, it ends with the log.
    pub(super) async fn open(
        server: &S,
        uuid: &str,
        start: DumpStart,
        server_id: Option<u32>,
    ) -> Result<Self, MySqlError> {
        let request = DumpRequest {
            start,
            server_id: server_id.unwrap_or_default(),
            follows: server_id.is_some(),
        };
        let mut stream = server.dump(request).await?;
        if stream.server_uuid() != uuid {
            return Err(MySqlError::NotYet(format!(
                "two connections to {} reached different servers, {uuid} and {}; this is expected \
                 during a failover; otherwise, set database.hostname to a name of one server",
                server.address(),
                stream.server_uuid()
            )));
        }
        let mut file = None;
        let created = loop {
            let event = stream.next().await?.ok_or_else(missing_header)?;
            match event.body {
                Body::Rotate { file: name, .. } => file = BinlogFile::parse(name),
                Body::FormatDescription => break event.timestamp,
                Body::Heartbeat => {}
                _ => return Err(missing_header()),
            }
        };
        Ok(Self {
            stream,
            file: file.ok_or_else(missing_header)?,
            created,
        })
    }

    /// Reads the GTIDs of all earlier files, from a stream that began at the start of its file.
    pub(super) async fn previous_gtids(&mut self) -> Result<GtidSet, MySqlError> {
        match self.stream.next().await?.map(|event| event.body) {
            Some(Body::PreviousGtids(gtids)) => Ok(gtids),
            _ => Err(missing_header()),
        }
    }
}

fn missing_header() -> MySqlError {
    MySqlError::Protocol("a binlog file does not begin with its header".to_owned())
}
