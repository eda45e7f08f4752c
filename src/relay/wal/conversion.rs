//! Judges whether a slot of another plug-in can be converted to pgoutput without losing an event.
//!
//! Such a slot needs no publication, so it may have events from before there was one. Only its present
//! reader can deliver those. Once it is past them, it stays convertible.

use std::time::Duration;

use tokio::time::timeout;

use super::findings::{check_omitted_operations, check_outboxes};
use super::former_publication::{observe, predates_slot};
use crate::config::PostgresSettings;
use crate::model::finding::{Finding, Severity};
use crate::model::{Cause, SlotName, advice, scale_interval};
use crate::relay::gaps::wal::Stored;
use crate::relay::offsets::{OffsetLookup, find_debezium_offset};
use crate::source::postgres::{
    Database, Decoding, SlotSession, SlotTrial, SnapshotMode, SourceError, SourceOptions,
    StreamFacts,
};

pub(super) const TRIAL_TIMEOUT: Duration = Duration::from_secs(120);
const OPEN_TRANSACTION_WAIT: Duration = Duration::from_secs(5);

/// Whether a pgoutput copy of a slot has all of its events, or else what prevents that.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Convertibility {
    Ready,
    /// The publication is missing, or lacks an outbox.
    Unpublished,
    /// This other error would stop outboxd, and its fix may change the publication.
    Blocked(Box<Finding>),
    /// This transaction may have written before the publication was created.
    OpenTransaction(String),
    /// The slot may have changes from before the publication.
    Behind,
    NoFreeSlot,
    /// Debezium's initial snapshot has yet to send rows from before the slot.
    InSnapshot,
    /// The copy has the slot's events, but for this reason no offset shows that the snapshot is complete.
    UnknownSnapshot(String),
    /// The trial has failed for this reason.
    Unknown(String),
}

impl Convertibility {
    /// Tries the slot that `options` names, with their login, and changes nothing.
    pub(crate) async fn find(
        database: &Database,
        options: &SourceOptions,
        stream: &StreamFacts,
        stored: &Stored,
        config: &PostgresSettings,
    ) -> Self {
        let publication = stream.publication.as_ref();
        if publication.is_none_or(|publication| !publication.lacks(&stream.tables).is_empty()) {
            return Self::Unpublished;
        }

        let mut findings = check_outboxes(stream, stored, config).into_iter();
        let other_error = findings.find(|finding| finding.severity == Severity::Error);
        if let Some(error) = other_error {
            return Self::Blocked(Box::new(error));
        }

        match limit_trial(Box::pin(Self::try_slot(database, options, stream))).await {
            Ok(Self::Ready) => Box::pin(Self::check_snapshot(database, stream, config)).await,
            Ok(convertibility) => convertibility,
            Err(error) if error.is_out_of_slots() => Self::NoFreeSlot,
            Err(error) => Self::Unknown(error.to_string()),
        }
    }

    async fn try_slot(
        database: &dyn SlotSession,
        options: &SourceOptions,
        stream: &StreamFacts,
    ) -> Result<Self, SourceError> {
        let mut trial = SlotTrial::open(options, database.server(), TRIAL_TIMEOUT).await?;
        trial.count_former_tables();

        // Another plug-in also yields the operations that the publication has always omitted.
        let has_all_operations = check_omitted_operations(stream, options).is_none();
        if has_all_operations && is_publication_older(database, options, stream).await? {
            return Ok(Self::of_decoding(trial.decode(&options.slot, &[]).await?));
        }

        let limit = scale_interval(OPEN_TRANSACTION_WAIT);
        let open_transaction = trial.wait_for_open_transactions(limit).await?;
        Self::judge(
            open_transaction,
            trial.decode(&options.slot, &stream.tables),
        )
        .await
    }

    /// Decodes the slot, unless a transaction from before the publication is open, which that would miss.
    async fn judge(
        open_transaction: Option<String>,
        decoding: impl Future<Output = Result<Decoding, SourceError>>,
    ) -> Result<Self, SourceError> {
        match open_transaction {
            Some(transaction) => Ok(Self::OpenTransaction(transaction)),
            None => decoding.await.map(Self::of_decoding),
        }
    }

    const fn of_decoding(decoding: Decoding) -> Self {
        match decoding {
            Decoding::Complete => Self::Ready,
            Decoding::Fails | Decoding::OmitsEvents => Self::Behind,
        }
    }

    /// Judges the rows from before the slot. outboxd takes no snapshot once the slot exists.
    async fn check_snapshot(
        database: &Database,
        stream: &StreamFacts,
        config: &PostgresSettings,
    ) -> Self {
        if config.source.snapshot == SnapshotMode::NoData {
            return Self::Ready;
        }

        let reason = match find_debezium_offset(config).await {
            OffsetLookup::There(offset) if offset.in_snapshot => return Self::InSnapshot,
            OffsetLookup::There(_) => return Self::Ready,
            OffsetLookup::None => {
                "it has stored no offset under this name and topic.prefix".to_owned()
            }
            OffsetLookup::Unknown(reason) => reason,
        };

        for outbox in &stream.tables {
            if !matches!(database.has_rows(&outbox.table).await, Ok(false)) {
                return Self::UnknownSnapshot(reason);
            }
        }
        Self::Ready
    }

    /// Extends the sentence that says why the slot is unusable with this result and the next step.
    pub(crate) fn explain(
        &self,
        problem: &str,
        stream: &StreamFacts,
        source: &SourceOptions,
    ) -> Finding {
        let publication = &source.publication;
        let (obstacle, step) = match self {
            Self::Ready | Self::UnknownSnapshot(_) if source.drop_on_stop => {
                return dropped_slot_finding(problem);
            }
            Self::Ready => return ready_finding(problem, stream),
            Self::UnknownSnapshot(reason) => {
                return unknown_snapshot_finding(problem, reason, stream);
            }
            Self::InSnapshot => (
                "Debezium has not finished its initial snapshot, which outboxd cannot continue"
                    .to_owned(),
                "wait until it has finished and committed its offset",
            ),
            Self::Unpublished => (
                format!("publication {publication} must first exist and include every outbox"),
                "run `outboxd setup FILE --apply --as postgres://ADMIN@HOST:PORT`",
            ),
            Self::Blocked(error) => (
                format!(
                    "there is another error ({})",
                    error.what.trim_end_matches('.')
                ),
                "fix that error",
            ),
            Self::OpenTransaction(transaction) => (
                format!(
                    "{transaction} is still open, and may have written before publication {publication} existed"
                ),
                "wait for that transaction to end",
            ),
            Self::Behind => (
                format!(
                    "it may still have changes from before publication {publication} included the outbox, which pgoutput cannot read"
                ),
                "let it deliver a new event, and wait until it commits its offset (every 60 s by default); on a quiet \
                 outbox, have the application write one",
            ),
            Self::NoFreeSlot => (
                "the server has no free slot for a copy".to_owned(),
                "raise max_replication_slots, and restart the server",
            ),
            Self::Unknown(reason) => (
                format!("it is unknown whether a copy would have every event ({reason})"),
                "let it catch up, and fix any other cause",
            ),
        };

        Finding::error(
            format!("{problem} It cannot be converted yet: {obstacle}."),
            advice(format!(
                "keep Debezium running, or start it again; {step}; then run `outboxd check FILE` again"
            )),
        )
    }
}

fn dropped_slot_finding(problem: &str) -> Finding {
    Finding::error(
        format!(
            "{problem} With slot.drop.on.stop=true, Debezium drops it with its events when it stops."
        ),
        advice(
            "pause the application's writes until Debezium has caught up and stopped, and outboxd is ready",
        ),
    )
}

fn ready_finding(problem: &str, stream: &StreamFacts) -> Finding {
    Finding::error(
        format!("{problem} A converted copy has all of its events, so Debezium can stop now."),
        advice(format!(
            "stop Debezium, and run `{}`",
            convert_command(stream)
        )),
    )
}

fn unknown_snapshot_finding(problem: &str, reason: &str, stream: &StreamFacts) -> Finding {
    Finding::error(
        format!(
            "{problem} A converted copy has all of its events, but it is unknown whether Debezium has finished its \
             initial snapshot, which outboxd cannot continue ({reason})."
        ),
        advice(format!(
            "keep Debezium running until its offset can be read; or, if you know that the snapshot is complete, \
             stop Debezium, and run `{} --set snapshot.mode=no_data`",
            convert_command(stream)
        )),
    )
}

fn convert_command(stream: &StreamFacts) -> &'static str {
    // Without the marker, which only an owner can store, the young publication would open a gap.
    let publication = stream.publication.as_ref();
    if publication.is_some_and(|publication| publication.may_alter) {
        "outboxd setup FILE --apply --convert-slot"
    } else {
        "outboxd setup FILE --apply --convert-slot --as postgres://ADMIN@HOST:PORT"
    }
}

/// Tries an idle pgoutput slot that outboxd has not created, such as a copy that was made by hand. Any
/// other slot counts as complete.
pub(crate) async fn decode_external_slot(
    database: &dyn SlotSession,
    stream: &StreamFacts,
    source: &SourceOptions,
) -> Result<Decoding, SourceError> {
    let (Some(slot), Some(publication)) = (&stream.slot, &stream.publication) else {
        return Ok(Decoding::Complete);
    };
    let is_readable = slot.is_in_this_database() && !slot.is_lost() && !slot.needs_conversion();
    if !is_readable || slot.active || is_publication_older(database, source, stream).await? {
        return Ok(Decoding::Complete);
    }

    // A row filter leaves out events on purpose, and an unpublished table has its own finding.
    let mut outboxes = stream.tables.clone();
    outboxes.retain(|outbox| {
        publication.published_as(outbox).is_some() && publication.row_filter(outbox).is_none()
    });

    let trial = SlotTrial::open(source, database.server(), TRIAL_TIMEOUT).await?;
    limit_trial(Box::pin(trial.decode(&source.slot, &outboxes))).await
}

/// Explains that trial. `original` is the slot from which the tried one was copied, if that is known.
pub(crate) fn external_slot_finding(
    decoding: Decoding,
    original: Option<&str>,
    source: &SourceOptions,
) -> Option<Finding> {
    let severity = match (decoding, original) {
        (Decoding::Complete, _) => return None,
        // An outbox may have been added to the publication, which does not stop `run`.
        (Decoding::OmitsEvents, None) => Severity::Warning,
        (Decoding::Fails, _) | (Decoding::OmitsEvents, Some(_)) => Severity::Error,
    };

    let message = format!(
        "Replication slot {} has changes from before publication {} included the outbox, which pgoutput cannot read.",
        source.slot, source.publication
    );
    let fix = advice(return_to_original(&source.slot, original));
    Some(Finding::with_fix(severity, message, fix).with_cause(Cause::TableNotCaptured))
}

fn return_to_original(copy: &SlotName, original: Option<&str>) -> String {
    match original {
        Some(original) => format!(
            "set slot.name={original}, from which it was copied, and follow what `outboxd check FILE` then prints; \
             once that slot is converted, drop the copy: SELECT pg_drop_replication_slot('{copy}')"
        ),
        None => "if it is a copy of a slot with another plugin, set slot.name to that slot, and run \
                 `outboxd check FILE` again; otherwise, `outboxd run FILE` reports the affected events"
            .to_owned(),
    }
}

/// Returns whether the catalog proves that each change in the slot, committed or not, is decoded with
/// today's publication. `catalog_xmin` lags behind the slot's position, so `false` proves nothing.
async fn is_publication_older(
    database: &dyn SlotSession,
    options: &SourceOptions,
    stream: &StreamFacts,
) -> Result<bool, SourceError> {
    Ok(predates_slot(&observe(database, stream, options).await?))
}

pub(super) async fn limit_trial<T>(
    trial: impl Future<Output = Result<T, SourceError>>,
) -> Result<T, SourceError> {
    timeout(TRIAL_TIMEOUT, trial).await.unwrap_or_else(|_| {
        Err(SourceError::NotYet(format!(
            "the slot's WAL could not be read within {} s",
            TRIAL_TIMEOUT.as_secs()
        )))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn slot_is_ready_only_if_the_trial_has_seen_every_transaction() {
        for (open, decoding, is_ready) in [
            (None, Some(Decoding::Complete), true),
            (Some("transaction 7"), Some(Decoding::Complete), false),
            (None, Some(Decoding::OmitsEvents), false),
            (None, Some(Decoding::Fails), false),
            (None, None, false),
        ] {
            let trial = async { decoding.ok_or(SourceError::NotYet(String::new())) };
            let result = Convertibility::judge(open.map(str::to_owned), trial).await;
            assert_eq!(matches!(result, Ok(Convertibility::Ready)), is_ready);
        }
    }
}
