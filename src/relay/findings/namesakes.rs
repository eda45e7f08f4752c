//! Finds another connector with the same name, and thus the same transactional ID (rule R17).

use std::ops::ControlFlow;
use std::time::Duration;

use crate::config::Settings;
use crate::model::advice;
use crate::model::finding::Finding;
use crate::relay::delivery::exactly_once::{Guarantee, WriterIdentity, namesake_warning};
use crate::sink::{ConsumedRecord, RecordRange, TimeWindow, TopicReader};

const BROKER_TIMEOUT: Duration = Duration::from_secs(10);
/// The number of offsets that are read at the end of each partition.
const MAX_OFFSETS: i64 = 1000;

struct Search {
    /// The start of the keys of all connectors with this name.
    key_prefix: String,
    key: Vec<u8>,
    writer: WriterIdentity,
    /// The times of this connector's first position, and of a namesake's last.
    own_since: Option<i64>,
    foreign_until: Option<i64>,
}

impl Search {
    fn visit(&mut self, record: &ConsumedRecord<'_>) -> ControlFlow<()> {
        if let (Some(key), Some(position)) = (record.key(), record.value())
            && key.starts_with(self.key_prefix.as_bytes())
        {
            if key != self.key || self.writer.is_foreign(position) {
                self.foreign_until = self.foreign_until.max(record.timestamp());
            } else {
                self.own_since = self.own_since.or(record.timestamp());
            }
        }
        ControlFlow::Continue(())
    }
}

/// Warns about a namesake's position in the offsets topic. One that precedes all of this connector's
/// is taken for that of an earlier configuration. Opens a reader unless the caller has one.
pub(crate) async fn check_namesakes(
    config: &Settings,
    guarantee: Guarantee,
    reader: Option<TopicReader>,
) -> Option<Finding> {
    let Guarantee {
        options,
        topic,
        writer,
        ..
    } = guarantee;
    let store = config.sink.records().ok()?;
    let search = Search {
        key_prefix: format!("[{},", serde_json::json!(config.name)),
        key: topic.key,
        writer,
        own_since: None,
        foreign_until: None,
    };
    let window = TimeWindow {
        last: Some(MAX_OFFSETS),
        ..TimeWindow::default()
    };
    let read = async {
        let reader = match reader {
            Some(reader) => reader,
            None => store.open_reader(BROKER_TIMEOUT, None).await?,
        };
        let spans = vec![(topic.name.clone(), RecordRange::Time(window))];
        reader.read(spans, search, Search::visit).await
    };
    match read.await {
        Ok((search, _)) => (search.foreign_until > search.own_since)
            .then(|| namesake_warning(&topic.name, &options.id)),
        Err(error) => Some(Finding::warning(
            format!(
                "Cannot tell whether another connector uses transactional ID {}: {error}.",
                options.id
            ),
            advice("fix the cause, and run outboxd check"),
        )),
    }
}
