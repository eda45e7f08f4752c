//! The binlog's parsers as functions of bytes. They are public only for the fuzz targets.

use super::columns::ColumnNames;
use super::event::{Body, RowsKind};
use super::position::BinlogPosition;
use super::rows::RowDecoder;
use super::statement::Statement;
use super::stream::decode_recording;
use super::table_map::TableMap;
use crate::model::TableName;
use crate::source::mysql::gtid::GtidSet;

/// Returns the offsets and checksum of each event in a dump connection's bytes, which arrive in
/// pieces of the given length, and whether they were valid. It also parses the events' contents.
pub fn frame_events(bytes: &[u8], piece: usize) -> (Vec<(u64, u64, u32)>, bool) {
    let (mut events, mut map) = (Vec::new(), Vec::new());
    let outcome = decode_recording(bytes, piece, |event| {
        events.push((event.start, event.end, event.checksum));
        match event.body {
            Body::Query {
                database,
                sql,
                sql_mode,
                ..
            } => drop(Statement::parse(sql, database, sql_mode)),
            Body::TableMap { rest, .. } => rest.clone_into(&mut map),
            Body::Rows(rows) => drop(count_rows(&map, rows.kind, rows.rest)),
            _ => {}
        }
    });
    (events, outcome.is_ok())
}

/// Returns the number of events in the rows as an insert, an update and a partial update, where
/// they are valid. Both arguments start with the number of columns.
pub fn decode_rows(map: &[u8], rows: &[u8]) -> [Option<usize>; 3] {
    let kinds = [RowsKind::Insert, RowsKind::Update, RowsKind::PartialUpdate];
    kinds.map(|kind| count_rows(map, kind, rows))
}

fn count_rows(map: &[u8], kind: RowsKind, rows: &[u8]) -> Option<usize> {
    let map = TableMap::parse(map).ok()?;
    let table = TableName {
        schema: "app".to_owned(),
        name: "outbox".to_owned(),
    };
    let mut definition = map.full_definition(&table, None).or_else(|| {
        let names = Vec::from_iter((0..map.len()).map(|index| format!("c{index}")));
        map.named_definition(&table, &names, None)
    })?;
    // Updates are decoded only if the table has a key.
    definition.columns.first_mut()?.key_position = Some(1);
    let mut decoder = RowDecoder::new(&definition, &map, &[]).ok()?;
    let mut count = 0;
    decoder.decode(kind, rows, |_| count += 1).ok()?;
    Some(count)
}

/// Describes what a logged statement does. The text is also parsed as a list of column names.
pub fn classify_statement(sql: &[u8], sql_mode: u64) -> String {
    let _ = ColumnNames::parse(&String::from_utf8_lossy(sql));
    format!("{:?}", Statement::parse(sql, "app", sql_mode))
}

/// Returns a valid GTID set or stored offset in the form in which outboxd writes it.
pub fn normalise_position(text: &str) -> Option<String> {
    match serde_json::from_str(text) {
        Ok(offset) => Some(
            BinlogPosition::from_offset(&offset)?
                .to_offset()
                .to_string(),
        ),
        Err(_) => Some(text.parse::<GtidSet>().ok()?.to_string()),
    }
}
