//! Tests of the runbook for renaming, replacing and partitioning an outbox, under concurrent writes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use tokio::task::JoinHandle;

use super::{keys, setup};
use crate::log::gap_matrix::comment;
use crate::operations::gaps::wait_until_no_gap;
use crate::support::backlog::BacklogLimit;
use crate::support::database::{TestDatabase, execute};
use crate::support::eventually;
use crate::support::outboxd::{Outboxd, Setup};
use crate::support::runbook::RunbookRunner;
use crate::support::services::Services;

/// The pause between two events, which limits the load.
const WRITE_INTERVAL: Duration = Duration::from_millis(10);

/// An application that writes numbered events with a prepared statement and a role of its own.
struct Application {
    written: Arc<AtomicUsize>,
    should_stop: Arc<AtomicBool>,
    task: JoinHandle<()>,
}

impl Application {
    async fn start(database: &TestDatabase, deletes_rows: bool) -> Self {
        let session = database.open_session().await;
        let prepare =
            "PREPARE write (text) AS INSERT INTO outbox (id, aggregate_type, aggregate_id, type)
                       VALUES (gen_random_uuid(), 'claim', $1, 'T')";
        execute(&session, &format!("SET ROLE {}; {prepare}", database.name)).await;
        let delete = if deletes_rows {
            "DELETE FROM outbox"
        } else {
            ""
        };
        let written = Arc::new(AtomicUsize::new(0));
        let should_stop = Arc::new(AtomicBool::new(false));
        let (count, stop) = (Arc::clone(&written), Arc::clone(&should_stop));
        let task = tokio::spawn(async move {
            let mut ticks = tokio::time::interval(WRITE_INTERVAL);
            let mut backlog = BacklogLimit::default();
            while !stop.load(Ordering::SeqCst) {
                if !backlog.has_room(&session).await {
                    continue;
                }
                let number = count.load(Ordering::SeqCst);
                execute(&session, &format!("EXECUTE write ('{number}'); {delete}")).await;
                count.fetch_add(1, Ordering::SeqCst);
                ticks.tick().await;
            }
        });
        Self {
            written,
            should_stop,
            task,
        }
    }

    async fn wait_for_more_events(&self) {
        let target = self.written.load(Ordering::SeqCst) + 5;
        eventually("the application writes more events", async || {
            assert!(!self.task.is_finished(), "the application has failed");
            (self.written.load(Ordering::SeqCst) >= target).then_some(())
        })
        .await;
    }
}

/// A running connector and application, and the runbook after its first step.
struct Scenario {
    database: TestDatabase,
    setup: Setup,
    outboxd: Outboxd,
    application: Application,
    runbook: RunbookRunner,
}

impl Scenario {
    async fn start(deletes_rows: bool) -> Self {
        let database = TestDatabase::with_outbox(Services::shared()).await;
        let role = &database.name;
        database
            .execute(&format!(
                "ALTER TABLE outbox ADD position bigint GENERATED ALWAYS AS IDENTITY, ADD number serial, ADD unused int;
                 ALTER TABLE outbox DROP unused;
                 CREATE ROLE {role}; GRANT SELECT, INSERT, DELETE ON outbox TO {role};
                 GRANT USAGE ON outbox_number_seq TO {role}"
            ))
            .await;
        let setup = setup(&database);
        let outboxd = setup.start().await;
        let application = Application::start(&database, deletes_rows).await;
        application.wait_for_more_events().await;
        let mut runbook = RunbookRunner::open("change-outbox", &database, &setup);
        for (name, value) in [
            ("SCHEMA", "public"),
            ("OUTBOX", "outbox"),
            ("NEW_NAME", "events"),
        ] {
            runbook.set_variable(name, value);
        }
        runbook.run_next("gaps list");
        Self {
            database,
            setup,
            outboxd,
            application,
            runbook,
        }
    }

    async fn restart_with_tables(&mut self, tables: &str) {
        assert_eq!(self.outboxd.stop().await, 0, "{}", self.outboxd.log());
        self.setup.set("table.include.list", tables);
        self.outboxd = self.setup.start().await;
    }

    /// Follows the steps after the creation of the new table, which leave nothing to close by hand.
    async fn swap_tables(&mut self) {
        self.runbook.run_next("OWNER TO");
        self.restart_with_tables("public.outbox,public.outbox_(new|old)")
            .await;
        // The audit's read would make the next step time out.
        comment::wait_until_none_is_open(&self.database).await;
        self.runbook.run_next("RENAME TO");
        self.application.wait_for_more_events().await;
        self.runbook.run_next("confirmed_flush_lsn");
        // A start compares the publication with its last known state.
        self.restart_with_tables("public.outbox,public.outbox_(new|old)")
            .await;
        wait_until_no_gap(&self.outboxd).await;
    }

    /// Asserts that every event was delivered once and in order.
    async fn finish(self) {
        self.runbook.assert_finished();
        let (application, database) = (self.application, self.database);
        application.wait_for_more_events().await;
        application.should_stop.store(true, Ordering::SeqCst);
        application.task.await.expect("the application failed");
        database.wait_until_confirmed().await;
        let written = application.written.load(Ordering::SeqCst);
        let expected: Vec<String> = (0..written).map(|number| number.to_string()).collect();
        assert_eq!(keys(&database), expected, "{}", self.setup.combined_log());
        let role = &database.name;
        database
            .execute(&format!("DROP OWNED BY {role}; DROP ROLE {role}"))
            .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn renamed_outbox_delivers_each_event_once() {
    let mut scenario = Scenario::start(false).await;
    scenario
        .restart_with_tables("public.outbox,public.events")
        .await;
    scenario.runbook.run_next("CREATE VIEW");
    scenario.application.wait_for_more_events().await;
    for step in ["ADD TABLE", "PARTITION BY", "OWNER TO"] {
        scenario.runbook.skip_next(step);
    }
    scenario.runbook.skip_next("RENAME TO");
    scenario.runbook.run_next("confirmed_flush_lsn");
    scenario.restart_with_tables("public.events").await;
    wait_until_no_gap(&scenario.outboxd).await;
    scenario.runbook.skip_next("DROP TABLE");
    scenario.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn replaced_outbox_delivers_each_event_once() {
    let mut scenario = Scenario::start(false).await;
    scenario.runbook.skip_next("CREATE VIEW");
    scenario.runbook.run_next("ADD TABLE");
    scenario.runbook.skip_next("PARTITION BY");
    scenario.swap_tables().await;
    let continues = "SELECT ((SELECT min(position) FROM outbox) > (SELECT max(position) FROM outbox_old))::text";
    let continues = scenario.database.query_text(continues).await;
    assert_eq!(continues.as_deref(), Some("true"));
    scenario.runbook.run_next("DROP TABLE");
    scenario.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn partitioned_outbox_delivers_each_event_once() {
    for deletes_rows in [false, true] {
        let mut scenario = Scenario::start(deletes_rows).await;
        scenario.runbook.skip_next("CREATE VIEW");
        scenario.runbook.skip_next("ADD TABLE");
        scenario.runbook.run_next("PARTITION BY");
        scenario.swap_tables().await;
        scenario.runbook.run_next("DROP TABLE");
        scenario.finish().await;
    }
}
