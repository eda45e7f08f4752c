//! Collects records into batches, and deletes the rows whose delivery a batch proves.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::Arc;

use tokio::sync::mpsc;

use super::proof::{RecordFingerprint, is_proof, verify_rows};
use super::survey::CleanupTable;
use crate::model::RelationId;
use crate::relay::audit::proof::{Digest, Evidence};
use crate::relay::error::Failure;
use crate::relay::event::{ChangeReader, RecordDecoder, event_from_row, selected};
use crate::relay::gaps::ledger::RowTrace;
use crate::sink::ConsumedRecord;
use crate::source::postgres::{SlotSession, TupleVersion};
use crate::source::table::StoredRow;
use crate::translate::avro::{Form, UnresolvedSchema};
use crate::translate::{EventTranslator, Position, TranslationFailure};

/// The number of rows deleted per transaction.
const DELETE_BATCH_ROWS: usize = 1000;
/// The number of times that rows are read again after requesting Avro schemas: for keys, and then
/// for values.
const SCHEMA_ROUNDS: usize = 2;

/// A batch of records from any number of topics.
#[derive(Default)]
pub(super) struct RecordBatch {
    ids_by_topic: BTreeMap<String, BTreeSet<String>>,
    fingerprints: Vec<RecordFingerprint>,
}

/// A collector that forwards records in batches.
pub(super) struct Batcher {
    connector: String,
    pub(super) decoder: RecordDecoder,
    batch: RecordBatch,
    sender: mpsc::Sender<RecordBatch>,
}

/// The deletions of one cleanup run.
pub(super) struct Deleter<'a> {
    database: &'a dyn SlotSession,
    translator: &'a mut EventTranslator,
    changes: Arc<ChangeReader>,
    pub(super) tables: &'a mut [CleanupTable],
    /// The time before which a record must have been delivered, in Unix milliseconds.
    pub(super) until: i64,
    /// For each topic, the number of kept rows that share an id with one of its records.
    unverified_rows: BTreeMap<String, usize>,
}

/// A row whose id occurs in a record of the row's topic.
struct Candidate {
    table: RelationId,
    version: TupleVersion,
    topic: String,
    fingerprint: RecordFingerprint,
    trace: RowTrace,
}

impl Batcher {
    pub(super) fn new(
        connector: String,
        decoder: RecordDecoder,
        sender: mpsc::Sender<RecordBatch>,
    ) -> Self {
        Self {
            connector,
            decoder,
            batch: RecordBatch::default(),
            sender,
        }
    }

    pub(super) fn push(&mut self, record: &ConsumedRecord<'_>) -> ControlFlow<()> {
        let evidence = Evidence::of_record(record, &self.connector, &mut self.decoder);
        if self.decoder.check().is_err() {
            return ControlFlow::Break(());
        }
        if let Some(evidence) = evidence.filter(is_proof)
            && let Ok(id) = str::from_utf8(&evidence.id)
        {
            let ids = self.batch.ids_by_topic.entry(record.topic().to_owned());
            ids.or_default().insert(id.to_owned());
            let fingerprint = match &evidence.change {
                Some(change) => RecordFingerprint::of_change(&evidence.id, change),
                None => RecordFingerprint::new(evidence.digest, record.headers()),
            };
            self.batch.fingerprints.push(fingerprint);
        }
        if self.batch.fingerprints.len() < DELETE_BATCH_ROWS {
            return ControlFlow::Continue(());
        }
        match self.sender.blocking_send(std::mem::take(&mut self.batch)) {
            Ok(()) => ControlFlow::Continue(()),
            Err(_) => ControlFlow::Break(()),
        }
    }

    /// Forwards the last batch and closes the channel.
    pub(super) async fn flush(self) {
        // The receiver is closed if a deletion has failed.
        let _ = self.sender.send(self.batch).await;
    }
}

impl<'a> Deleter<'a> {
    pub(super) fn new(
        database: &'a dyn SlotSession,
        translator: &'a mut EventTranslator,
        tables: &'a mut [CleanupTable],
        connector: &str,
        until: i64,
    ) -> Self {
        let ids = Vec::from_iter(tables.iter().map(|table| table.outbox.table.id));
        Self {
            changes: Arc::new(ChangeReader::new(translator, &ids, connector)),
            database,
            translator,
            tables,
            until,
            unverified_rows: BTreeMap::new(),
        }
    }

    /// Creates a decoder for the records of the tables.
    pub(super) fn decoder(&self) -> RecordDecoder {
        RecordDecoder::new(&self.translator.avro_in_use()).with_changes(&self.changes)
    }

    /// Deletes the rows whose delivery is verified by `records`, and returns their number.
    pub(super) async fn delete_verified_rows(
        &mut self,
        records: &RecordBatch,
    ) -> Result<Vec<RowTrace>, Failure> {
        let rows = self.find_candidates(records).await?;
        let fingerprints = rows.iter().map(|row| &row.fingerprint);
        let verdicts = verify_rows(&records.fingerprints, fingerprints);
        let mut verified = Vec::new();
        for (row, is_verified) in rows.into_iter().zip(verdicts) {
            match is_verified {
                true => verified.push(row),
                false => *self.unverified_rows.entry(row.topic).or_default() += 1,
            }
        }
        for table in self.tables.iter_mut() {
            let rows = verified.iter();
            let rows = rows.filter(|row| row.table == table.outbox.table.id);
            let versions: Vec<&TupleVersion> = rows.map(|row| &row.version).collect();
            let deleted = self
                .database
                .delete_versions(&table.outbox, &table.id_column, &versions)
                .await?;
            table.metrics.record_deleted(deleted);
            table.has_deletions |= deleted > 0;
        }
        Ok(verified.iter().map(|row| row.trace).collect())
    }

    /// Logs the rows that were kept since the last report.
    pub(super) fn report_unverified_rows(&mut self) {
        for (topic, count) in std::mem::take(&mut self.unverified_rows) {
            tracing::warn!(
                "{count} outbox rows were not deleted even though topic {topic} contains records with the \
                 same ids: the key, value or headers differ, or there are fewer records than rows. Either an id \
                 was reused, or a row or the configuration changed after delivery. When the rows are no longer \
                 needed, delete them by age with sql/cleanup.sql."
            );
        }
    }

    async fn find_candidates(&mut self, records: &RecordBatch) -> Result<Vec<Candidate>, Failure> {
        for _ in 0..SCHEMA_ROUNDS {
            let mut unresolved = Vec::new();
            let candidates = self.read_candidates(records, &mut unresolved).await?;
            if unresolved.is_empty() {
                return Ok(candidates);
            }
            for schema in unresolved {
                selected::resolve(self.translator, schema).await?;
            }
        }
        self.read_candidates(records, &mut Vec::new()).await
    }

    /// Reads the rows that have the records' ids, apart from those that need an `unresolved` schema.
    async fn read_candidates(
        &mut self,
        records: &RecordBatch,
        unresolved: &mut Vec<UnresolvedSchema>,
    ) -> Result<Vec<Candidate>, Failure> {
        let mut candidates = Vec::new();
        for table in self.tables.iter() {
            // Rows written after the survey can route to any topic.
            let has_all_topics = table.has_all_topics(self.until);
            let ids: Vec<String> = records
                .ids_by_topic
                .iter()
                .filter(|(topic, _)| !has_all_topics || table.survey.topics.contains_key(*topic))
                .flat_map(|(_, ids)| ids.iter().cloned())
                .collect();
            if ids.is_empty() {
                continue;
            }
            let on_row = &mut |version, row: &StoredRow| {
                let id = table.outbox.table.id;
                candidates.extend(to_candidate(
                    self.translator,
                    &self.changes,
                    records,
                    (id, version),
                    row,
                    unresolved,
                ));
            };
            self.database
                .for_each_event(&table.outbox, (&table.id_column, &ids), None, on_row)
                .await?;
        }
        Ok(candidates)
    }
}

/// Translates a row. Returns `None` unless the batch has a record with its topic and id.
fn to_candidate(
    translator: &mut EventTranslator,
    changes: &ChangeReader,
    records: &RecordBatch,
    (table, version): (RelationId, TupleVersion),
    row: &StoredRow,
    unresolved: &mut Vec<UnresolvedSchema>,
) -> Option<Candidate> {
    let event = event_from_row(table, row).ok()?;
    let (id, _) = translator.identify(&event)?;
    let trace = RowTrace::new(translator.outbox_name(table).ok()??, id.as_bytes());
    let position = Position::outside_wal();
    let translated = match translator.translate_as(Form::Readable, &event, position) {
        Err(TranslationFailure::Unresolved(schema)) => {
            if !unresolved.iter().any(|known| known.is_same(&schema)) {
                unresolved.push(*schema);
            }
            return None;
        }
        result => result.ok()??,
    };
    let record = translated.record();
    records.ids_by_topic.get(record.topic)?.get(&id)?;
    let headers = record.headers.iter();
    let headers = headers.map(|header| (header.name, header.value));
    let fingerprint = match changes.read(&record) {
        Some(change) => RecordFingerprint::of_change(id.as_bytes(), &change),
        None => RecordFingerprint::new(Digest::of_row(id.as_bytes(), &record), headers),
    };

    Some(Candidate {
        table,
        version,
        topic: record.topic.to_owned(),
        fingerprint,
        trace,
    })
}
