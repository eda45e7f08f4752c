//! Slot options other than `slot.name`.

use std::process::Command;

use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::services::{Services, skip_before_postgres};
use crate::support::topic;

#[tokio::test(flavor = "multi_thread")]
async fn slot_failover_and_drop_on_stop_are_honoured() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::new(&database);
    setup.set("slot.failover", "true");
    setup.set("slot.drop.on.stop", "true");
    let has_failover = "SELECT (current_setting('server_version_num')::int >= 170000)::text";
    let has_failover = database.query_text(has_failover).await;
    for (mode, events) in [("no_data", 1), ("initial", 3)] {
        setup.set("snapshot.mode", mode);
        let mut outboxd = setup.start().await;
        database.insert_event("CLM-1", "{}").await;
        database.wait_until_confirmed().await;
        if has_failover.as_deref() == Some("true") {
            assert_eq!(
                database.slot_column("failover").await.as_deref(),
                Some("true"),
                "{mode}"
            );
        }
        assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
        outboxd.wait_for_log("slot.drop.on.stop=true").await;
        assert_eq!(database.slot_column("slot_name").await, None, "{mode}");
        let topic = format!("{}.claim.events", database.name);
        // The second start also resends the event from the first.
        let sent = topic::count(&database.services.kafka, &topic);
        assert_eq!(sent, events, "{mode}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_printed_command_makes_an_existing_slot_a_failover_slot() {
    if skip_before_postgres(17) {
        return;
    }
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::new(&database);
    setup.run_command("setup", &["--apply"]).assert_exit(0, &[]);
    setup.set("slot.failover", "true");

    setup.run_command("setup", &["--apply"]).assert_exit(0, &[]);
    let mut outboxd = setup.start().await;
    outboxd.wait_for_log("was created without it").await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    database.wait_until_slot_is_free().await;
    assert_eq!(database.slot_column("failover").await.unwrap(), "false");

    let check = setup.run_command("check", &[]);
    check.assert_exit(1, &["stop every replica", "`outboxd run` would start, but"]);
    let mut parts = check.stdout.split('`');
    let command = parts.find(|part| part.starts_with("psql ")).unwrap();
    let output = Command::new("sh")
        .args(["-c", command])
        .env("PGPASSWORD", "postgres")
        .output()
        .unwrap();
    assert!(output.status.success(), "{command}: {output:?}");

    assert_eq!(database.slot_column("failover").await.unwrap(), "true");
    setup.run_command("check", &[]).assert_exit(0, &[]);
}
