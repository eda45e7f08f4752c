//! Takes events from the stream, and does what outboxd says then.

use std::time::{Duration, Instant};

use tokio_postgres::Row;
use tokio_postgres::types::PgLsn;

use super::{Direction, Effect, LinkFault, SERVER, TRACE, World};
use crate::log::chaos::schedule::Gap;
use crate::support::missing;

/// How long outboxd may take to find out what is missing, or to send it.
const SEARCH: Duration = Duration::from_secs(60);

impl World {
    pub(super) async fn gap(&self, gap: Gap) -> Effect {
        // Only a process that knows how it was before can tell what is missing.
        let remembers = self.memory.lock().await;
        self.trace("outboxd does not stream", || self.keeper.streams())
            .await?;
        let before = self.keeper.log().len();
        let slot = &self.slot;
        match gap {
            Gap::SlotAdvanced(time) => {
                // Nothing gets through, or there would be little to pass over.
                self.database_proxy.set(LinkFault::Stalled(Direction::Both));
                tokio::time::sleep(time).await;
                let advance = format!(
                    "SELECT end_lsn FROM pg_replication_slot_advance('{slot}', pg_current_wal_insert_lsn())"
                );
                let advanced = self.with_free_slot(&advance).await;
                self.database_proxy.set(LinkFault::None);
                self.was_moved(&advanced?);
            }
            Gap::SlotMadeAnew(time) => {
                let drop = format!("SELECT pg_drop_replication_slot('{slot}')");
                self.with_free_slot(&drop).await?;
                tokio::time::sleep(time).await;
                self.make_slot().await?;
            }
            Gap::PublicationWithoutTable(time) => {
                self.publication_is(["DROP TABLE outbox", "ADD TABLE outbox"], time)
                    .await?;
            }
            Gap::PublicationWithoutInserts(time) => {
                let changes = ["SET (publish = 'update')", "SET (publish = 'insert')"];
                self.publication_is(changes, time).await?;
            }
            Gap::PrimaryReplaced { has_slot } => {
                let second = format!("{slot}_2");
                let slots = [second.as_str(), slot.as_str()];
                let copied = &slots[..1 + usize::from(has_slot)];
                self.postgres
                    .be_replaced_by_a_standby(copied, &SERVER)
                    .await;
                if !has_slot {
                    self.make_slot().await?;
                }
            }
        }
        let _quiet = self.quiet.lock().await;
        self.says_what_is_missing(before, gap).await?;
        let sent = self.do_as_told().await?;
        drop(remembers);
        Ok(format!("{sent} replays"))
    }

    async fn publication_is(&self, changes: [&str; 2], time: Duration) -> Result<(), String> {
        let name = &self.slot;
        let [there, back] = changes.map(|change| format!("ALTER PUBLICATION {name} {change}"));
        self.execute(&there).await?;
        tokio::time::sleep(time).await;
        self.execute(&back).await
    }

    async fn make_slot(&self) -> Result<(), String> {
        let make = format!(
            "SELECT lsn FROM pg_create_logical_replication_slot('{}', 'pgoutput')",
            self.slot
        );
        self.was_moved(&self.with_free_slot(&make).await?);
        Ok(())
    }

    /// Nobody confirmed this position of the slot.
    fn was_moved(&self, position: &Row) {
        let position: PgLsn = position.get(0);
        let mut moved = self.moved.lock().expect("no panic while it is held");
        moved.push(position.into());
    }

    /// Runs what needs a slot that nobody reads.
    async fn with_free_slot(&self, sql: &str) -> Result<Row, String> {
        let session = self.session().await;
        let free = "SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots WHERE slot_name = $1 AND active";
        let deadline = Instant::now() + TRACE;
        loop {
            let ended = session.query(free, &[&self.slot]).await;
            ended.map_err(|error| format!("{error:?}"))?;
            match session.query_one(sql, &[]).await {
                Ok(row) => return Ok(row),
                Err(error) if Instant::now() > deadline => return Err(format!("{error:?}")),
                Err(_) => tokio::time::sleep(Duration::from_millis(5)).await,
            }
        }
    }

    /// Waits until it says which events are missing, or that none is.
    async fn says_what_is_missing(&self, before: usize, gap: Gap) -> Result<(), String> {
        let why = match gap {
            Gap::PublicationWithoutTable(_) | Gap::PublicationWithoutInserts(_) => "publication",
            _ => "replication slot",
        };
        let is_said = || {
            let log = self.keeper.log();
            let mut said = log[before..].lines().filter(|line| line.contains(why));
            said.any(missing::is_of_missing_events)
        };
        self.wait(SEARCH, "outboxd says nothing of missing events", is_said)
            .await
    }

    /// Runs the commands for missing events that outboxd has printed since the last time; how many.
    pub async fn do_as_told(&self) -> Result<usize, String> {
        let log = self.keeper.log();
        let mut done = self.done.lock().await;
        let new = &log[*done..];
        let new = &new[..new.rfind('\n').map_or(0, |end| end + 1)];
        let mut sent = 0;
        for command in missing::commands(new) {
            let deadline = Instant::now() + SEARCH;
            // Its connections break as well.
            while let Err(error) = tokio::task::block_in_place(|| missing::replay(command)) {
                if Instant::now() > deadline {
                    return Err(error);
                }
            }
            sent += 1;
        }
        *done += new.len();
        Ok(sent)
    }
}
