//! Advice about a slot that another tool, such as Patroni, has created before the first start.

use rdkafka::producer::BaseRecord;

use super::{Step, administer, deployment_after, fix_below};
use crate::guarantee::deployment::{Deployment, OUTBOX, Rows};
use crate::guarantee::form::Form;
use crate::guarantee::source::{Publication, Wal};
use crate::support::missing_events::reports_gap;
use crate::support::role::Role;
use crate::support::services::Services;
use crate::support::{eventually, topic};

const CREATE_SLOT: &str = "SELECT pg_create_logical_replication_slot('$N', 'pgoutput')";
const OLDER_ROWS: &str = "Rows of public.outbox from before replication slot";
const OWED: &str = "are sent first";

fn report(deployment: &Deployment, command: &str, arguments: &[&str], code: i32) -> String {
    let output = deployment.relay.setup.run_command(command, arguments);
    output.assert_exit(code, &[]);
    output.stdout
}

fn assert_no_warning(deployment: &Deployment, arguments: &[&str]) {
    let check = report(deployment, "check", arguments, 0);
    assert!(!check.contains(OLDER_ROWS), "{check}");
}

/// Returns a connector whose outbox has rows, and whose slot was created afterwards.
async fn deployment_with_older_rows(sql: &str) -> Deployment {
    let mut deployment = deployment_after(sql).await;
    deployment.write(OUTBOX, 3, Rows::Kept).await;
    administer(&deployment, CREATE_SLOT).await;
    deployment
}

#[tokio::test(flavor = "multi_thread")]
async fn slot_from_before_setup_leads_to_every_row_without_a_gap() {
    let mut deployment = deployment_with_older_rows("DROP PUBLICATION $N").await;
    deployment.write(OUTBOX, 1, Rows::Kept).await;

    let admin = format!(
        "postgres://postgres:postgres@localhost:{}",
        Services::shared().pg_port
    );
    let setup = report(&deployment, "setup", &["--apply", "--as", &admin], 0);
    assert!(setup.contains(OWED), "{setup}");

    let unreadable = "which pgoutput cannot read";
    let (code, log) = deployment.relay.setup.run_until_exit();
    assert!(code == 3 && log.contains(unreadable), "{log}");
    let fix = fix_below(&report(&deployment, "check", &[], 3), unreadable);
    deployment.follow(Step::script(&fix)).await;

    assert!(report(&deployment, "check", &[], 0).contains(OWED));

    deployment.allow_duplicates();
    deployment.start().await;
    deployment.assert_unharmed().await;
    assert!(!reports_gap(&deployment.relay.on_call().outboxd.log()));
}

#[tokio::test(flavor = "multi_thread")]
async fn reset_statistics_need_an_answer_which_is_stored() {
    let source = Wal::with_form(Publication::OfOutboxes, Role::WithTopic, Form::Routed).await;
    let mut deployment = Deployment::new(Box::new(source)).await;
    deployment.create_outbox(OUTBOX).await;
    let older = deployment.write(OUTBOX, 3, Rows::Kept).await;
    administer(&deployment, CREATE_SLOT).await;

    // PostgreSQL 14 resets them in the background.
    eventually("check asks about the rows", async || {
        administer(&deployment, "SELECT pg_stat_reset_replication_slot('$N')").await;
        let check = deployment.relay.setup.run_command("check", &[]);
        (check.code == 3).then_some(())
    })
    .await;
    let arguments = ["--lsn", "FFFF/0", "--id", "1", "--reason", "a test"];
    let skip = deployment.relay.setup.run_command("skip", &arguments);
    assert!(skip.code == 3 && skip.stderr.contains(OLDER_ROWS), "{skip}");
    let (code, log) = deployment.relay.setup.run_until_exit();
    assert!(code == 3 && log.contains(OLDER_ROWS), "{log}");

    deployment.give_up(&older);
    deployment
        .follow([Step::command(&log, "setup"), Step::Start])
        .await;
    deployment.assert_unharmed().await;
    assert_eq!(deployment.count_copies(older[0]), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn trace_of_a_reader_prevents_the_snapshot() {
    let mut deployment = deployment_with_older_rows("").await;
    assert!(report(&deployment, "check", &[], 0).contains(OWED));
    assert_no_warning(&deployment, &["--set", "snapshot.mode=no_data"]);

    let name = deployment.source.name().to_owned();
    let offsets = format!("{name}-connect");
    let key = format!(r#"["{name}",{{"server":"{name}"}}]"#);
    deployment.set("name", &name);
    topic::create(&deployment.kafka, &offsets, 1).await;
    topic::write_record(
        &deployment.kafka,
        BaseRecord::to(&offsets).key(&key).payload(r#"{"lsn":5}"#),
    );
    assert_no_warning(
        &deployment,
        &["--set", &format!("offset.storage.topic={offsets}")],
    );

    deployment.write(OUTBOX, 1, Rows::Kept).await;
    let read = "SELECT pg_logical_slot_get_binary_changes('$N', NULL, NULL, 'proto_version', '1', 'publication_names', '$N')";
    administer(&deployment, read).await;
    assert_no_warning(&deployment, &[]);
}
