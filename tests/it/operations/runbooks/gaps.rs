//! Tests of the runbook for gaps in the stream.

use super::{keys, setup, wait_for_delivery};
use crate::operations::gaps::{lose_event, wait_for_gap, wait_until_no_gap};
use crate::support::database::TestDatabase;
use crate::support::runbook::RunbookRunner;
use crate::support::services::{Services, skip_before_postgres};

#[tokio::test(flavor = "multi_thread")]
async fn gap_runbook_sends_events_and_closes_gaps() {
    if skip_before_postgres(15) {
        return;
    }
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = setup(&database);
    let outboxd = setup.start().await;
    let mut runbook = RunbookRunner::open("gap#a-gap-is-open", &database, &setup);
    database.insert_event("CLM-1", "{}").await;
    wait_for_delivery(&outboxd, &database).await;
    wait_until_no_gap(&outboxd).await;

    lose_event(&database, "CLM-2").await;
    runbook.set_variable("GAP", &wait_for_gap(&outboxd, "missing").await);
    runbook.run_next_until("gaps list", &["public.outbox"]);
    runbook.run_next_until("--gap", &["missing        1\n"]);
    runbook.run_next("--send");
    wait_until_no_gap(&outboxd).await;
    assert_eq!(keys(&database), ["CLM-1", "CLM-2"]);

    // The row no longer matches its record.
    let name = &database.name;
    database
        .execute(&format!(
            "ALTER PUBLICATION {name} DROP TABLE outbox;
             UPDATE outbox SET payload = '[1]' WHERE aggregate_id = 'CLM-1';
             ALTER PUBLICATION {name} ADD TABLE outbox"
        ))
        .await;
    runbook.set_variable("GAP", &wait_for_gap(&outboxd, "unknown").await);
    runbook.run_next("--send-unknown");
    wait_until_no_gap(&outboxd).await;

    lose_event(&database, "CLM-3").await;
    runbook.set_variable("GAP", &wait_for_gap(&outboxd, "missing").await);
    runbook.assert_each_line_fails("gaps close");
    runbook.set_variable("REASON", "the claim was withdrawn");
    runbook.run_next("gaps close");
    wait_until_no_gap(&outboxd).await;
    runbook.run_next_until("gaps list", &["No gap is open."]);
    runbook.assert_finished();
    assert_eq!(keys(&database), ["CLM-1", "CLM-2", "CLM-1"]);
}
