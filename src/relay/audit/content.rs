//! Matches rows with the records that have no id, such as those of an earlier worker.
//!
//! Such a record proves one row with the same topic, key and value. If it proves none, it may be a
//! row's record in another form, so no older row of its topic is known to be missing.

use std::collections::{HashMap, HashSet};
use std::ops::ControlFlow::Continue;

use super::proof::{Digest, Evidence, hash};
use super::read_error;
use super::rows::{AuditedRow, RowOutput, for_all_rows};
use super::search::Search;
use super::verdict::Assumptions;
use crate::model::Record;
use crate::relay::error::Failure;
use crate::relay::event::{RecordDecoder, ValueForm};
use crate::relay::replay::{Replay, Selection, StoredEvents};
use crate::sink::{ConsumedRecord, RecordRange, TimeWindow};
use crate::translate::Operation;

/// The result of comparing the absent rows with the records that have no id.
#[derive(Default)]
pub(super) struct ContentMatches {
    /// The absent rows, by the hash of their topic, key and value.
    contents: HashMap<u64, Twins>,
    /// The records that have one of those contents, and an id. Their rows need no other record.
    /// Empty unless `may_omit_twins`.
    identified: HashSet<Digest>,
    /// The newest timestamp of each topic's records that match no row.
    unexplained: HashMap<String, i64>,
    /// Whether records without an id are likely to come from the outbox, not from other producers.
    are_expected: bool,
    /// Whether the `id` header has a row's id. Otherwise, every record counts as having none.
    has_row_ids: bool,
    /// Whether rows outside the selection may have the content of a selected row.
    may_omit_twins: bool,
    /// Without the value, the content cannot tell the rows of a key apart.
    pub(super) is_value_ignored: bool,
}

/// Rows with the same content.
struct Twins {
    rows: u32,
    /// The time before which a record must be that of another row.
    earliest: i64,
    records: u32,
    earlier_records: u32,
    /// How many such rows lack a record with their id, selected or not. Zero if they have not been counted.
    rows_in_outbox: u32,
}

impl Twins {
    fn are_all_recorded(&self) -> bool {
        let all_records = self.records.saturating_add(self.earlier_records);
        self.records >= self.rows && all_records >= self.rows_in_outbox
    }
}

fn content(topic: &str, key: Option<&[u8]>, value: Option<&[u8]>) -> u64 {
    hash((topic, key, value))
}

/// Returns the hash by which a row's record is compared.
pub(super) fn row_content(row: &AuditedRow<'_>, record: &Record<'_>) -> u64 {
    match &row.change {
        Some(change) => change.values,
        None => content(record.topic, record.key, record.value),
    }
}

/// Like [`row_content`], for a record in a topic. An update or a delete has none.
fn record_content(record: &ConsumedRecord<'_>, decoder: &mut RecordDecoder) -> Option<u64> {
    let parts = [record.key(), record.value()];
    if let Some(change) = decoder.read_change(record.topic(), parts, || record.headers()) {
        return (change.operation == Operation::Insert).then_some(change.values);
    }

    let [key, value] = decoder.decode(parts, || record.headers());
    Some(content(record.topic(), key.as_deref(), value.as_deref()))
}

impl ContentMatches {
    /// Reads the topics again, if the search has seen a record without an id.
    pub(super) async fn find(
        config: &StoredEvents<'_>,
        rows: &mut Replay,
        search: &Search,
        assumptions: &Assumptions,
    ) -> Result<Self, Failure> {
        let mut matches = Self {
            are_expected: matches!(config, StoredEvents::Polled(_))
                || search.survey.topic_without_ids.is_some(),
            has_row_ids: search.has_row_ids,
            may_omit_twins: assumptions.may_omit_twins,
            is_value_ignored: ValueForm::of(&rows.translator) == ValueForm::Ignored,
            ..Self::default()
        };
        let is_needed = search.counts.without_id > 0 && assumptions.limits.is_none();
        let Some(reader) = search.reader.as_ref().filter(|_| is_needed) else {
            return Ok(matches);
        };
        let trusts_times = !search.survey.has_future_rows && !search.has_early_records;
        for_all_rows(rows, |row| {
            if let RowOutput::Record(record) = &row.output
                && search.absent.contains_key(&row.digest)
            {
                let earliest = row.earliest_time().filter(|_| trusts_times);
                matches.add_row(row_content(&row, record), earliest);
                matches.are_expected |= row.change.is_some();
            }
        })
        .await?;
        let whole = |topic: &String| (topic.clone(), RecordRange::Time(TimeWindow::default()));
        let topics = search.survey.topics.iter();
        let readable = topics.filter(|topic| !search.denied.contains(*topic));
        let spans = readable.map(whole).collect();
        let decoder = rows.comparison().decoder();
        let read = reader.read(spans, (matches, decoder), |(matches, decoder), record| {
            matches.examine(record, decoder);
            Continue(())
        });
        let ((mut matches, decoder), _) = read.await.map_err(read_error)?;
        decoder.check()?;

        if matches.may_omit_twins && matches.matched() > 0 {
            Box::pin(matches.count_rows_in_outbox(config)).await?;
        }
        Ok(matches)
    }

    /// Counts a record that has no id. Notes one that has an id only if twins may be counted.
    fn examine(&mut self, record: &ConsumedRecord<'_>, decoder: &mut RecordDecoder) {
        let evidence = Evidence::of_record(record, "", decoder);
        match evidence.filter(|evidence| evidence.names_row(self.has_row_ids)) {
            None => {
                if let Some(content) = record_content(record, decoder) {
                    self.add_record(record.topic(), content, record.timestamp());
                }
            }
            Some(evidence) => {
                if self.may_omit_twins
                    && let Some(content) = record_content(record, decoder)
                    && self.contents.contains_key(&content)
                {
                    self.identified.insert(evidence.digest);
                }
            }
        }
    }

    /// Reads the whole outbox, because a record may be that of a row outside the selection.
    async fn count_rows_in_outbox(&mut self, config: &StoredEvents<'_>) -> Result<(), Failure> {
        let mut rows = Replay::open(config, &Selection::default()).await?;
        for_all_rows(&mut rows, |row| {
            if let RowOutput::Record(record) = &row.output
                && !self.identified.contains(&row.digest)
                && let Some(twins) = self.contents.get_mut(&row_content(&row, record))
            {
                twins.rows_in_outbox = twins.rows_in_outbox.saturating_add(1);
            }
        })
        .await
    }

    fn add_row(&mut self, content: u64, earliest: Option<i64>) {
        let twins = self.contents.entry(content).or_insert(Twins {
            rows: 0,
            earliest: i64::MAX,
            records: 0,
            earlier_records: 0,
            rows_in_outbox: 0,
        });
        twins.rows += 1;
        twins.earliest = twins.earliest.min(earliest.unwrap_or(i64::MIN));
    }

    fn add_record(&mut self, topic: &str, content: u64, time: Option<i64>) {
        let time = time.unwrap_or(i64::MAX);
        if let Some(twins) = self.contents.get_mut(&content) {
            self.are_expected = true;
            let count = if time < twins.earliest {
                &mut twins.earlier_records
            } else {
                &mut twins.records
            };
            *count = count.saturating_add(1);
        } else if let Some(newest) = self.unexplained.get_mut(topic) {
            *newest = time.max(*newest);
        } else {
            self.unexplained.insert(topic.to_owned(), time);
        }
    }

    /// Returns the number of records that have the content of a row.
    pub(super) fn matched(&self) -> u64 {
        self.contents.values().map(|it| u64::from(it.records)).sum()
    }

    /// Returns whether there are as many records with the row's content as there are rows.
    pub(super) fn is_proven(&self, row: &AuditedRow<'_>) -> bool {
        let RowOutput::Record(record) = &row.output else {
            return false;
        };
        let twins = self.contents.get(&row_content(row, record));
        !self.is_value_ignored && twins.is_some_and(Twins::are_all_recorded)
    }

    /// Returns whether a record without an id may be that of a row that is not proven.
    pub(super) fn casts_doubt(&self, topic: &str, content: u64, earliest: Option<i64>) -> bool {
        let twins = self.contents.get(&content);
        let newest = self.unexplained.get(topic).copied();
        twins.is_some_and(|it| it.records > 0 || it.earlier_records > 0)
            || self.are_expected && newest.is_some() && newest >= earliest
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_without_id_casts_doubt_unless_it_is_explained_or_older() {
        let row = |value: &str| content("t", None, Some(value.as_bytes()));
        // The rows `a` and `b` were written at time 100 or later.
        for (topic, value, time, are_expected, expected) in [
            ("t", "b", 100, true, false),
            ("t", "x", 100, true, true),
            ("t", "x", 100, false, false),
            ("t", "x", 99, true, false),
            ("u", "x", 100, true, false),
            ("t", "a", 99, false, true),
        ] {
            let mut matches = ContentMatches {
                are_expected,
                ..ContentMatches::default()
            };
            matches.add_row(row("a"), Some(100));
            matches.add_row(row("b"), Some(100));
            matches.add_record(
                topic,
                content(topic, None, Some(value.as_bytes())),
                Some(time),
            );
            let result = matches.casts_doubt("t", row("a"), Some(100));
            assert_eq!(result, expected, "{topic} {value} {time} {are_expected}");
        }
    }
}
