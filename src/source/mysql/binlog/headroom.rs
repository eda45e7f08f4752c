//! Measures how far a connector is behind, and how long the binlog that it needs will remain.

use futures_util::FutureExt;
use serde::Serialize;

use super::event::Body;
use super::position::BinlogPosition;
use super::retention::BinlogRetention;
use super::server::{LogEnd, LogState, Variables};
use super::source::BinlogSource;
use super::stream::{DumpRequest, DumpStart, EventStream};
use crate::model::CaptureView;
use crate::source::changes::{LogOrder, Result};
use crate::source::mysql::connection::Connection;
use crate::source::mysql::error::MySqlError;

/// Up to this age in seconds, a position's own time stands for that of the next transaction. A
/// connector that keeps up therefore needs no further connection to be measured.
const RECENT: u32 = 120;

/// The distances between a position and both ends of the binlog.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct Headroom {
    pub(crate) end: String,
    pub(crate) oldest_file: String,
    /// The size of the binlog after the position, if that is in this server's binlog.
    pub(crate) lag_bytes: Option<u64>,
    /// The number of files that a purge can remove without causing a gap.
    pub(crate) older_files: Option<u64>,
    /// The age of the oldest transaction after the position.
    pub(crate) lag_seconds: Option<u64>,
    /// `None` if the period is unlimited or unknown.
    pub(crate) retention_seconds: Option<u64>,
    /// The shortest time before the file with that transaction can expire.
    pub(crate) headroom_seconds: Option<u64>,
}

/// Measures the lag repeatedly.
#[derive(Default)]
pub(super) struct LagMeter {
    looked_up: Option<Lookup>,
}

/// The commit time of the first transaction after a position, when the log had this end.
struct Lookup {
    position: BinlogPosition,
    end: LogEnd,
    committed: Option<u32>,
}

impl Headroom {
    /// Queries the server without changing anything.
    pub(crate) async fn read(
        source: &BinlogSource,
        position: Option<&BinlogPosition>,
    ) -> Result<Self> {
        let connection = Connection::open(&source.options).await?;
        let state = LogState::read(&connection).await?;
        let end = LogEnd::read(&connection).await?;
        let retention_seconds = read_retention(&connection).await?;
        let (mut lag_seconds, mut older_files, mut lag_bytes) = (None, None, None);
        if let Some(position) = position {
            let mut meter = LagMeter::default();
            lag_seconds = meter.lag(source, &connection, position, 0).await?;
            older_files = find_file(&state, position).map(|index| index as u64);
            lag_bytes = unread_bytes(&state, position);
        }
        // No time is left for a file that the server does not have.
        let headroom = older_files.and(retention_seconds.zip(lag_seconds));
        Ok(Self {
            end: format!("{}:{}", end.file, end.offset),
            oldest_file: state.oldest()?.to_string(),
            lag_bytes,
            older_files,
            lag_seconds,
            retention_seconds,
            headroom_seconds: headroom.map(|(retention, lag)| retention.saturating_sub(lag)),
        })
    }
}

impl LagMeter {
    pub(super) async fn measure(
        &mut self,
        source: &BinlogSource,
        connection: &Connection,
        position: &BinlogPosition,
    ) -> Result<Option<CaptureView>> {
        let lag = self.lag(source, connection, position, RECENT).await?;
        let retention = read_retention(connection).await?;
        Ok(lag.map(|lag| CaptureView {
            lag,
            retention,
            ..CaptureView::default()
        }))
    }

    /// Returns the age of the oldest transaction after the position. If the position is at most
    /// `recent` seconds old or is not in the log, this is its own age, which is an upper bound.
    async fn lag(
        &mut self,
        source: &BinlogSource,
        connection: &Connection,
        position: &BinlogPosition,
        recent: u32,
    ) -> Result<Option<u64>> {
        let end = LogEnd::read(connection).await?;
        let sql = "SELECT @@GLOBAL.server_uuid, UNIX_TIMESTAMP()";
        let row = connection.query(sql).await?.pop().unwrap_or_default();
        let (Some(server), Some(now)) = (row.text(0), row.parse::<u32>(1)) else {
            return Ok(None);
        };
        let age = |time: u32| u64::from(now.saturating_sub(time));
        let bound = position.time.map(age);
        let order = end.compare(&position.file, position.offset);
        if !is_on(position, server) || order.is_lt() {
            return Ok(bound);
        }
        if order.is_eq() {
            return Ok(Some(0));
        }
        if bound.is_some_and(|bound| bound <= recent.into()) {
            return Ok(bound);
        }
        let known = self.looked_up.take().filter(|it| {
            let is_same = it.position.covers(position) && position.covers(&it.position);
            is_same && (it.committed.is_some() || it.end == end)
        });
        let committed = match known {
            Some(lookup) => lookup.committed,
            None => match next_commit(source, position).await {
                Err(error) if error.refusal().is_some() => return Ok(bound),
                outcome => outcome?,
            },
        };
        self.looked_up = Some(Lookup {
            position: position.clone(),
            end,
            committed,
        });
        Ok(Some(committed.map_or(0, age)))
    }
}

/// Returns the size of the binlog after a position, if that is in this server's binlog.
pub(super) fn unread_bytes(state: &LogState, position: &BinlogPosition) -> Option<u64> {
    let files = state.files.iter().skip(find_file(state, position)?);
    let bytes: u64 = files.map(|(_, size)| size).sum();
    Some(bytes.saturating_sub(position.offset))
}

/// Returns the index of a position's file.
fn find_file(state: &LogState, position: &BinlogPosition) -> Option<usize> {
    let mut files = state.files.iter();
    let index = files.position(|(file, size)| *file == position.file && *size > 0);
    index.filter(|_| is_on(position, &state.server))
}

/// Debezium's position names no server.
fn is_on(position: &BinlogPosition, server: &str) -> bool {
    position.server.as_deref().is_none_or(|it| it == server)
}

async fn read_retention(connection: &Connection) -> Result<Option<u64>> {
    let variables = Variables::read(connection).await?;
    Ok(BinlogRetention::read(connection, &variables)
        .await?
        .seconds())
}

/// Returns the commit time of the first transaction after a position. The position never passes its
/// own writes to the position table, so those do not count.
async fn next_commit(
    source: &BinlogSource,
    position: &BinlogPosition,
) -> std::result::Result<Option<u32>, MySqlError> {
    let request = DumpRequest {
        start: DumpStart::File {
            name: position.file.name().to_owned(),
            offset: position.offset,
        },
        server_id: 0,
        follows: false,
    };
    let mut stream = EventStream::open(&source.options, request).boxed().await?;
    let mut committed = None;
    while let Some(event) = stream.next().await? {
        let is_change = match event.body {
            Body::Gtid { commit_micros, .. } => {
                committed = commit_micros.and_then(|it| u32::try_from(it / 1_000_000).ok());
                false
            }
            Body::Query { sql, .. } => sql != b"BEGIN",
            Body::TableMap {
                database, table, ..
            } => (source.position_table.as_ref())
                .is_none_or(|it| (&*it.schema, &*it.name) != (database, table)),
            Body::Incident | Body::Unknown(_) => true,
            _ => false,
        };
        if is_change {
            return Ok(committed.or(Some(event.timestamp)));
        }
    }
    Ok(None)
}
