use std::collections::BTreeMap;

use super::{CLOCKS_MS, Counts};
use crate::convert;
use crate::model::{Lsn, OutgoingRecord, TableName, Value};
use crate::relay::error::{EventLocation, RelayError};
use crate::relay::event::ids::{IdHash, IdSet};
use crate::relay::event::scan::RowScan;
use crate::relay::event::unsent;
use crate::relay::replay::{Replay, SelectedRows, table_selections};
use crate::sink::{self, FixedPartition, SinkOptions, TopicExtent};
use crate::source::table::{RowCondition, StoredRow};
use crate::translate::{Event, Position};

/// An event that nothing will deliver any more.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MissingEvent {
    pub id: String,
    pub table: TableName,
    /// When its row was written, as the table says it.
    pub written: Option<String>,
    /// Where it belongs, or why it cannot be sent.
    pub topic: Result<String, String>,
}

/// Judges the events that are in no topic and do not wait; what is left of `rows` are the missing ones.
pub(super) async fn judge(
    rows: &mut Replay,
    absent: IdSet,
    extents: &BTreeMap<String, Option<TopicExtent>>,
    counts: &mut Counts,
    tell: &mut dyn FnMut(MissingEvent),
) -> Result<(), RelayError> {
    if absent.len() <= rows.reader.max_listed_ids() {
        ask_for(rows, &absent).await?;
    }
    let mut missing = Vec::new();
    let Replay {
        config,
        reader,
        translator,
        tables,
        ..
    } = &mut *rows;
    let mut found = RowScan::new(&**reader, table_selections(tables)).id_filter(Some(&absent));
    while let Some(row) = found.next(translator).await? {
        let event = row.event()?;
        let (id, outbox) = translator.try_identify(&event)?;
        let crate::model::Outbox::Table(table) = outbox else {
            continue;
        };
        let written = written(tables, &table, &event);
        let sent = match translator.translate(&event, Position::from_table_row(Lsn::ZERO, 0)) {
            Ok(None) => {
                counts.left_out += 1;
                continue;
            }
            Ok(Some(translated)) => {
                let record = translated.record();
                if may_be_removed(&record, written.as_deref(), extents, &config.sink) {
                    counts.removed += 1;
                    continue;
                }
                Ok(record.topic.to_owned())
            }
            Err(why) => Err(why),
        };
        let topic = match sent {
            Ok(topic) => Ok(topic),
            Err(why) => {
                match unsent::to_event_error(translator, &event, EventLocation::Replay, why.into())
                {
                    RelayError::Event(error) => Err(error.why.to_string()),
                    error => return Err(error),
                }
            }
        };
        counts.missing += 1;
        counts.unsendable += u64::from(topic.is_err());
        missing.push(IdHash::new(id.as_bytes()));
        tell(MissingEvent {
            id,
            table,
            written,
            topic,
        });
    }
    rows.reader.release_locks().await?;
    rows.total = missing.len() as u64;
    rows.id_filter = Some(IdSet::new(missing));
    Ok(())
}

/// Leaves only these events to be read from the tables.
async fn ask_for(rows: &mut Replay, absent: &IdSet) -> Result<(), RelayError> {
    let mut named = Vec::with_capacity(rows.tables.len());
    for mut table in std::mem::take(&mut rows.tables) {
        if absent.len() == 0 {
            break;
        }
        let relation = &table.table.relation;
        let plan = rows.translator.plan(relation.id);
        let Some(id) = plan.and_then(|plan| relation.columns.get(plan.id_column())) else {
            continue;
        };
        let mut texts = Vec::new();
        let mut tell = |row: &StoredRow| {
            let text = row.get(0)?.unwrap_or_default();
            if absent.contains(IdHash::new(text.as_bytes())) {
                texts.push(text.to_owned());
            }
            Ok(())
        };
        let ids = [id.name.as_str()];
        rows.reader
            .visit(&table.table, &ids, &table.selection, &mut tell)
            .await?;
        if !texts.is_empty() {
            let column = id.name.clone();
            let condition = RowCondition::OneOf { column, texts };
            table.selection.conditions.push(condition);
            named.push(table);
        }
    }
    rows.tables = named;
    Ok(())
}

/// When an event's row was written.
pub(super) fn written(
    tables: &[SelectedRows],
    name: &TableName,
    event: &Event<'_>,
) -> Option<String> {
    let Event::Row(row) = event else {
        return None;
    };
    let table = tables.iter().find(|table| table.table.name() == name)?;
    let time = table.time_column.as_ref()?;
    let columns = &table.table.relation.columns;
    match row
        .row
        .get(columns.iter().position(|column| column.name == *time)?)
    {
        Some(Value::Text(text)) => Some(String::from_utf8_lossy(text).into_owned()),
        _ => None,
    }
}

/// Whether the record can have been in its topic, and was removed there for its age or for a later one.
fn may_be_removed(
    record: &OutgoingRecord<'_>,
    written: Option<&str>,
    extents: &BTreeMap<String, Option<TopicExtent>>,
    sink: &SinkOptions,
) -> bool {
    let Some(Some(extent)) = extents.get(record.topic) else {
        return false;
    };
    if extent.is_compacted && record.key.is_some() {
        return true;
    }
    let until = match partition(record, extent, sink) {
        Some(partition) => extent.removed_until.get(&partition).copied().flatten(),
        None => extent.removed_until.values().copied().flatten().max(),
    };
    let written = written.and_then(convert::unix_micros);
    match (until, written) {
        (None, _) => false,
        (Some(_), None) => true,
        (Some(until), Some(written)) => written / 1000 <= until.saturating_add(CLOCKS_MS),
    }
}

/// Where the record goes, as long as the topic keeps its number of partitions.
fn partition(record: &OutgoingRecord<'_>, extent: &TopicExtent, sink: &SinkOptions) -> Option<i32> {
    let placement = match sink {
        SinkOptions::Kafka(kafka) => kafka.placement.as_ref(),
        _ => None,
    };
    if record.partition.is_some() {
        return record.partition;
    }
    let key = match placement {
        Some(FixedPartition::Partition(partition)) => return Some(*partition),
        Some(FixedPartition::Key(key)) => key.as_bytes(),
        None => record.key?,
    };
    let count = u32::try_from(extent.removed_until.len()).ok()?;
    i32::try_from(sink::partition_of(key, count)?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_topic_may_have_removed_is_not_missing() {
        // 2026-03-04 05:06:07
        let removed_until = BTreeMap::from([(0, None), (1, Some(1_772_600_767_000))]);
        let extent = |is_compacted| {
            let removed_until = removed_until.clone();
            let extent = TopicExtent {
                removed_until,
                is_compacted,
            };
            BTreeMap::from([("t".to_owned(), Some(extent)), ("gone".to_owned(), None)])
        };
        for (topic, partition, written, is_compacted, expected) in [
            ("t", 0, Some("2026-03-04 05:00:00+00"), false, false),
            ("t", 1, Some("2026-03-04 05:00:00+00"), false, true),
            // The clocks may differ by ten minutes.
            ("t", 1, Some("2026-03-04 05:15:00+00"), false, true),
            ("t", 1, Some("2026-03-04 05:17:00+00"), false, false),
            ("t", 1, None, false, true),
            ("t", 0, None, true, true),
            ("gone", 1, None, false, false),
        ] {
            let record = OutgoingRecord {
                topic,
                partition: Some(partition),
                timestamp: None,
                key: Some(b"k"),
                value: None,
                headers: &[],
            };
            let extents = extent(is_compacted);
            let may = may_be_removed(&record, written, &extents, &SinkOptions::Null);
            assert_eq!(may, expected, "{topic} {partition} {written:?}");
        }
    }
}
