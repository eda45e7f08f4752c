use std::collections::HashMap;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::sleep;

use super::came::{Missing, Written};
use super::{Gaps, Suspicion, leaves_out_rows, publishes_all};
use crate::config::Config;
use crate::model::{ErrorChain, ErrorClass, Lsn, TableName};
use crate::ops;
use crate::relay::recovery_command;
use crate::source::postgres::{Database, SourceError};

/// Looks into the outbox tables when events can be missing, and says which are: those that are
/// still there and did not come. It has a session of its own only meanwhile.
pub(crate) struct Search {
    config: Config,
    gaps: Gaps,
    status: ops::ConnectorStatus,
}

/// More rows than this are not looked at one by one.
const MOST_ROWS: usize = 1_000_000;

#[derive(Debug, Clone, PartialEq, Eq)]
struct Found {
    missing: Option<Missing>,
    /// Whether every row was looked at.
    are_all: bool,
    /// Whether everything that came is remembered, so that nothing else counts as missing.
    is_exact: bool,
}

impl Search {
    /// Waits for something to look into, until what it returns is dropped.
    pub(crate) fn start(
        config: &Config,
        gaps: &Gaps,
        status: &ops::ConnectorStatus,
    ) -> JoinSet<()> {
        let search = Self {
            config: config.clone(),
            gaps: gaps.clone(),
            status: status.clone(),
        };
        let mut searching = JoinSet::new();
        searching.spawn(search.run());
        searching
    }

    async fn run(self) {
        let mut announced: Option<Suspicion> = None;
        loop {
            // Whoever looks at the server tells it again and again while it lasts.
            self.gaps.suspected.notified().await;
            let Some(suspicion) = self.gaps.suspicion() else {
                continue;
            };
            if announced.as_ref() != Some(&suspicion) {
                // It lasts as long as the stream is behind, and another process would not know of it.
                tracing::info!(
                    "The outbox tables are searched for missing events, because {}. Should outboxd end before it says what it found, run this: {}",
                    suspicion.why,
                    self.command(suspicion.behind.oldest_running.0)
                );
                announced = Some(suspicion.clone());
            }
            let outcome = self.look_into(&suspicion).await;
            let passes = |error: &SourceError| error.class() != ErrorClass::Fatal;
            if let Some(error) = outcome.as_ref().err().filter(|error| passes(error)) {
                tracing::debug!(error = %error, "Missing events cannot be looked for yet.");
            } else if self.gaps.looked_into(&suspicion) {
                self.say(&suspicion, outcome);
            } else {
                // More has come to it.
                self.gaps.tell();
            }
        }
    }

    async fn look_into(&self, suspicion: &Suspicion) -> Result<Found, SourceError> {
        let source = &self.config.source;
        let since = suspicion.behind.oldest_running;
        let database = Database::connect(source).await?;
        let stream = database.stream_facts(source).await?;
        if leaves_out_rows(&stream) {
            let what = "the publication leaves out some of their rows";
            return Err(SourceError::Unusable(what.to_owned()));
        }
        // Where events are messages alone, there is no table.
        if !publishes_all(&stream) && !stream.tables.is_empty() {
            let what = "not everything is published yet";
            return Err(SourceError::NotYet(what.to_owned()));
        }
        let mut rows = HashMap::new();
        let mut are_all = true;
        for (table, outbox) in stream.tables.iter().enumerate() {
            let mut tell = |id: &str, by| {
                rows.insert(self.gaps.hash(id), Written { table, by });
            };
            let id = &self.config.router.id_column;
            are_all &= database
                .written_since(outbox, id, since, MOST_ROWS, &mut tell)
                .await?;
        }
        let end = database.horizon(source).await?.log_end;
        self.gaps.look_for(rows);
        // A session that stays would keep the server from shutting down.
        drop(database);
        self.wait_until_passed(end).await?;
        let tables = stream.tables.into_iter().map(|outbox| outbox.table.name);
        let tables: Vec<TableName> = tables.collect();
        Ok(Found {
            missing: self.gaps.missing(&tables, since),
            are_all,
            is_exact: self.gaps.remembers(&suspicion.behind),
        })
    }

    /// Waits until all that is looked for has come, or can come no more.
    async fn wait_until_passed(&self, end: Lsn) -> Result<(), SourceError> {
        let source = &self.config.source;
        let mut pause = Duration::from_millis(50);
        while !self.gaps.all_came() {
            sleep(pause).await;
            pause = (pause * 2).min(Duration::from_secs(10));
            let slot = Database::connect(source)
                .await?
                .slot_facts(&source.slot)
                .await?;
            if slot.and_then(|slot| slot.confirmed_flush_lsn) >= Some(end) {
                break;
            }
        }
        Ok(())
    }

    fn say(&self, suspicion: &Suspicion, outcome: Result<Found, SourceError>) {
        let why = &suspicion.why;
        let all = self.command(suspicion.behind.oldest_running.0);
        let said = match outcome {
            Err(error) => format!(
                "Events may be missing: {why}. The outbox tables cannot be searched for them: {}. This sends them: {all}",
                ErrorChain(&error)
            ),
            Ok(found) if !found.are_all => format!(
                "Events may be missing: {why}. More than {MOST_ROWS} were written since, too many to remember each. This sends those that are missing: {all}"
            ),
            Ok(Found {
                missing: Some(missing),
                is_exact,
                ..
            }) => in_words(why, &missing, is_exact, &self.command(missing.since.0)),
            Ok(_) => {
                tracing::info!(
                    "No event is missing of those that are in the outbox tables, although {why}."
                );
                return;
            }
        };
        tracing::error!("{said}");
        self.status.record_error(ErrorClass::Fatal, &said);
    }

    /// What sends the missing events that this transaction or a later one wrote.
    fn command(&self, since: u32) -> String {
        recovery_command::missing_events_command(&self.config, Some(since))
    }
}

fn in_words(why: &str, missing: &Missing, is_exact: bool, command: &str) -> String {
    let up_to = match is_exact {
        true => "",
        false => "up to ",
    };
    let of_table = |(table, count): &(TableName, usize)| match count {
        1 => format!("{up_to}1 event of {table}"),
        count => format!("{up_to}{count} events of {table}"),
    };
    let tables: Vec<String> = missing.of.iter().map(of_table).collect();
    format!(
        "Events are missing: {why}. Still in the table, and not sent by this process: {}. Unless somebody else sent them, this does: {command}",
        tables.join(", ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::postgres::pgoutput::Xid;

    #[test]
    fn what_is_missing_is_counted_by_table() {
        let table = |name: &str| TableName {
            schema: "public".to_owned(),
            name: name.to_owned(),
        };
        let missing = Missing {
            of: vec![(table("a"), 1), (table("b"), 20)],
            since: Xid(7),
        };
        let said = in_words("it was moved", &missing, true, "CMD");
        assert!(
            said.contains("process: 1 event of public.a, 20 events of public.b."),
            "{said}"
        );
        assert!(said.ends_with(": CMD"), "{said}");
        let said = in_words("it was moved", &missing, false, "CMD");
        assert!(said.contains("up to 20 events"), "{said}");
    }
}
