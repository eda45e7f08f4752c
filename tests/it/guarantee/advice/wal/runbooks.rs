//! The steps of runbooks that replace a slot or the outbox.
//!
//! `operations::runbooks` runs each runbook from start to end.

use super::deployment_after;
use crate::guarantee::advice::Step;
use crate::guarantee::deployment::{Deployment, OUTBOX};
use crate::support::runbook::RunbookRunner;
use crate::support::services::Services;

fn open(name: &'static str, deployment: &Deployment) -> RunbookRunner {
    let database = deployment.source.name();
    let mut runbook =
        RunbookRunner::open_in(name, database, &Services::shared(), &deployment.relay.setup);
    runbook.set_variable("SCHEMA", "public");
    runbook.set_variable("OUTBOX", OUTBOX);
    runbook
}

fn block(runbook: &RunbookRunner, fragment: &str) -> Step {
    Step::Shell(Box::new(runbook.command_with(fragment)), 0)
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_slot_runbook_keeps_an_intact_slot() {
    let mut deployment = deployment_after("").await;
    deployment.start().await;

    let resume = block(&open("slot-lost", &deployment), "--apply --resume");
    deployment.follow([Step::Stop, resume, Step::Start]).await;
    deployment.assert_unharmed().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn replaced_outbox_keeps_its_owner_and_replica_identity() {
    let sql = "ALTER TABLE outbox DROP CONSTRAINT outbox_pkey, REPLICA IDENTITY FULL;
        ALTER PUBLICATION $N SET (publish = 'insert, update, delete')";

    for creation in ["INCLUDING ALL);", "PARTITION BY"] {
        let mut deployment = deployment_after(sql).await;
        deployment.start().await;
        let runbook = open("change-outbox#replace-or-partition-the-table", &deployment);

        let preparation = [
            block(&runbook, creation),
            block(&runbook, "OWNER TO"),
            Step::Set("table.include.list=public.outbox,public.outbox_(new|old)".to_owned()),
            Step::Stop,
            Step::Start,
        ];
        deployment.follow(preparation).await;
        deployment.assert_delivered_without_page().await;

        deployment.follow([block(&runbook, "RENAME TO")]).await;
        deployment.assert_unharmed().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn view_of_a_renamed_outbox_belongs_to_the_application() {
    let mut deployment = deployment_after("").await;
    deployment.list(&[OUTBOX, "events"]);
    deployment.start().await;

    let mut runbook = open("change-outbox", &deployment);
    runbook.set_variable("NEW_NAME", "events");
    deployment
        .follow([block(&runbook, "CREATE VIEW"), Step::CatchUp])
        .await;

    let migration = "DROP VIEW outbox; ALTER TABLE events RENAME TO outbox";
    deployment.source.execute_as_application(migration).await;
    deployment.assert_unharmed().await;
}
