//! Decides about the rows that precede a slot for which no reader is on record.
//!
//! They are sent only on evidence that nobody has read the slot. Otherwise a connector whose reader has
//! left no trace, as after a failover, would repeat its whole table.

use futures_util::future::BoxFuture;
use tokio::time::timeout;

use super::audit::BRIEF_AUDIT_TIMEOUT;
use super::existing_rows::{audit_rows, connect_for_search};
use super::missing_slot::judge_missing_slot;
use crate::config::PostgresSettings;
use crate::model::finding::Finding;
use crate::model::{TableName, advice, list_names};
use crate::relay::error::Failure;
use crate::relay::gaps::resolve::resolver::run_on_thread;
use crate::relay::gaps::wal::State;
use crate::relay::offsets::{self, DebeziumOffset, OffsetLookup};
use crate::relay::recovery_command::command;
use crate::relay::wal::{OlderRows, OlderRowsVerdict, Survey};
use crate::source::advisory::Advisory;
use crate::source::postgres::{Database, StreamFacts};

#[derive(Debug, Clone, Copy)]
struct Evidence {
    store: Store,
    /// Whether the statistics, which show no read, cannot have lost one.
    has_unbroken_statistics: bool,
    topics: Topics,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Store {
    Writable,
    Absent,
    Denied,
}

/// What the destination has of the rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Topics {
    LackNone,
    LackSome,
    LackAll,
    Unknown,
}

/// Adds the verdict to a command's survey, if a start would need one.
pub(crate) async fn review_older_rows(survey: &mut Survey) {
    if !survey.situation.may_owe_older_rows() {
        return;
    }
    match judge_older_rows(survey).await {
        Ok(verdict) => survey.set_older_rows(verdict),
        Err(error) => survey.note_unknown("the slot has every row of the outbox", error),
    }
}

/// Returns the verdict. It fails during an outage, because a stream would destroy the evidence.
pub(crate) fn judge_older_rows(
    survey: &Survey,
) -> BoxFuture<'static, Result<OlderRowsVerdict, Failure>> {
    let config = survey.config().clone();
    if survey.facts.stream.slot.is_none() {
        return judge_missing_slot(survey, config);
    }

    let stream = survey.facts.stream.clone();
    let store = Store::of(&survey.state);
    run_on_thread(move || async move { Box::pin(judge(&config, &stream, store)).await })
}

async fn judge(
    config: &PostgresSettings,
    stream: &StreamFacts,
    store: Store,
) -> Result<OlderRowsVerdict, Failure> {
    let source = &config.source;
    let database = connect_for_search(source).await?;
    let outboxes = database.outboxes_with_data(&stream.tables).await?;
    if outboxes.is_empty() {
        return Ok(OlderRowsVerdict::default());
    }

    // A table that cannot be searched may have such rows, and no snapshot could read them.
    let found = database.outboxes_with_older_rows(&outboxes, &source.slot, &source.publication);
    let found = found.await.unless_refused()?;
    let is_searched = found.is_some();
    let names = outboxes.iter().map(|outbox| outbox.table.name.clone());
    let tables = found.unwrap_or_else(|| names.collect());
    if tables.is_empty() {
        return Ok(OlderRowsVerdict::default());
    }
    if has_stream_offset(config).await {
        return Ok(OlderRowsVerdict::default());
    }

    let is_unbroken = database.has_unbroken_statistics(&source.slot).await;
    let mut evidence = Evidence {
        store,
        has_unbroken_statistics: is_searched && is_unbroken.unless_refused()? == Some(true),
        topics: Topics::Unknown,
    };
    if stream.publication.is_some() {
        let comparison = Box::pin(compare_topics(config, database));
        if evidence.can_act() {
            // Large topics would miss a deadline at every attempt.
            match comparison.await {
                Ok(topics) => evidence.topics = topics,
                Err(error) if error.class().is_transient() => return Err(error),
                Err(_) => {}
            }
        } else if let Ok(Ok(topics)) = timeout(BRIEF_AUDIT_TIMEOUT, comparison).await {
            evidence.topics = topics;
        }
    }

    let rows = evidence.decide();
    let finding = (evidence.topics != Topics::LackNone)
        .then(|| describe(rows, evidence.topics, &tables, config));
    Ok(OlderRowsVerdict {
        rows,
        finding,
        shows_lost_slot: false,
    })
}

impl Store {
    fn of(state: &State) -> Self {
        if state.is_writable() {
            Self::Writable
        } else if state.is_known() {
            Self::Absent
        } else {
            Self::Denied
        }
    }
}

impl Evidence {
    fn decide(self) -> OlderRows {
        match (self.store, self.has_unbroken_statistics, self.topics) {
            (_, _, Topics::LackNone) => OlderRows::LeftOut,
            (Store::Writable, true, _) => OlderRows::Owed,
            (Store::Writable, false, _) => OlderRows::Undecided,
            // A snapshot counts as no read, so without a store only the topics can rule out our own.
            (Store::Absent, true, Topics::LackAll) => OlderRows::Owed,
            (Store::Absent | Store::Denied, _, _) => OlderRows::LeftOut,
        }
    }

    /// Returns whether the topics can make the difference between a stream and anything else.
    fn can_act(self) -> bool {
        let topics = Topics::LackAll;
        Self { topics, ..self }.decide() != OlderRows::LeftOut
    }
}

/// Returns whether Debezium or outboxd has stored an offset after a complete snapshot.
async fn has_stream_offset(config: &PostgresSettings) -> bool {
    let lookup = offsets::find(config, |_| true, DebeziumOffset::parse);
    let offset = timeout(BRIEF_AUDIT_TIMEOUT, Box::pin(lookup)).await;
    matches!(offset, Ok(OffsetLookup::There(offset)) if !offset.in_snapshot)
}

async fn compare_topics(config: &PostgresSettings, database: Database) -> Result<Topics, Failure> {
    let Some(result) = audit_rows(config, database).await? else {
        return Ok(Topics::Unknown);
    };

    let counts = &result.audit.counts;
    let has_unknown_rows = counts.unknown_rows() > 0 || result.omission().is_some();
    Ok(match (counts.missing, counts.delivered) {
        (0, 0) if has_unknown_rows => Topics::Unknown,
        (0, _) => Topics::LackNone,
        (_, 0) => Topics::LackAll,
        _ => Topics::LackSome,
    })
}

fn describe(
    rows: OlderRows,
    topics: Topics,
    tables: &[TableName],
    config: &PostgresSettings,
) -> Finding {
    let subject = format!(
        "Rows of {} from before replication slot {}",
        list_names(tables),
        config.source.slot
    );
    let send = match config.sink.records() {
        Ok(_) if topics == Topics::Unknown => {
            command(config, "audit", "--all --send --send-unknown")
        }
        Ok(_) => command(config, "audit", "--all --send --send-unmatched"),
        Err(_) => command(config, "replay", "--all --apply"),
    };

    match rows {
        OlderRows::Owed => Finding::warning(
            format!("{subject} are sent first (snapshot.mode), because nobody has read the slot."),
            advice("only if those rows must never be sent, set snapshot.mode=no_data"),
        ),
        OlderRows::Undecided => Finding::error(
            format!(
                "{subject} may not have been sent. The slot has no reader on record, but nothing rules one out: a \
                 crash or a failover resets the server's statistics."
            ),
            advice(format!(
                "unless another connector has sent them, run `{send}`; then, in either case, run `{}`, after which \
                 outboxd streams the slot without a snapshot",
                command(config, "setup", "--apply --take-over")
            )),
        ),
        OlderRows::LeftOut => Finding::warning(
            format!(
                "{subject} will not be sent. The slot has no reader on record, but without a store, an earlier \
                 start may have left no trace."
            ),
            advice(format!(
                "only if no connector has sent them, run `{send}`; after the first start, they arrive after newer \
                 events of their keys"
            )),
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::OlderRows::{LeftOut, Owed, Undecided};
    use super::*;

    #[test]
    fn rows_are_sent_only_on_evidence_and_asked_about_only_with_a_store() {
        let all_topics = [
            Topics::LackNone,
            Topics::LackSome,
            Topics::LackAll,
            Topics::Unknown,
        ];
        let asks = [LeftOut, Undecided, Undecided, Undecided];
        for (store, has_unbroken_statistics, expected) in [
            (Store::Writable, true, [LeftOut, Owed, Owed, Owed]),
            (Store::Writable, false, asks),
            (Store::Absent, true, [LeftOut, LeftOut, Owed, LeftOut]),
            (Store::Absent, false, [LeftOut; 4]),
            (Store::Denied, true, [LeftOut; 4]),
            (Store::Denied, false, [LeftOut; 4]),
        ] {
            let decide = |topics| {
                let evidence = Evidence {
                    store,
                    has_unbroken_statistics,
                    topics,
                };
                evidence.decide()
            };
            let case = (store, has_unbroken_statistics);
            assert_eq!(all_topics.map(decide), expected, "{case:?}");
        }
    }
}
