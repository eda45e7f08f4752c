//! Gaps are detected whichever process reads the slot, and whatever it could observe.

use super::fixture::{Fixture, Role, insert};
use crate::support::database::OUTBOX_DDL;
use crate::support::eventually;
use crate::support::missing_events::wait_for_open_gap;
use crate::support::services::{DedicatedPostgres, Services};

async fn assert_standby_reports_failover(role: Role) {
    let postgres = DedicatedPostgres::start();
    let services = Services::shared().with_postgres(&postgres);
    let mut fixture = Fixture::create(services, OUTBOX_DDL, role).await;
    let mut active = fixture.setup.start().await;
    fixture.deliver("before").await;
    let standby = fixture.start_standby().await;

    // The standby is suspended so that it gets the new slot, and never the old one.
    standby.signal("STOP");
    active.kill();
    postgres.fail_over_to_standby(&[], &[]).await;
    fixture.database.reconnect().await;
    fixture.database.execute(&insert("lost", 20)).await;
    fixture.create_slot().await;
    standby.signal("CONT");

    let gap = wait_for_open_gap(&standby, "missing").await;
    standby.wait_for_log("Events are missing in gap").await;
    assert!(
        gap.description.contains("was moved or recreated"),
        "{gap:?}"
    );
    fixture.assert_repairs(&standby, &gap, 20).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn former_standby_reports_slot_recreated_after_failover() {
    assert_standby_reports_failover(Role::Owner).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn former_standby_reports_failover_without_stored_gaps() {
    assert_standby_reports_failover(Role::Reader).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn gap_is_not_audited_before_prepared_transaction_ends() {
    let postgres = DedicatedPostgres::start_with(&["max_prepared_transactions=1"]);
    let services = Services::shared().with_postgres(&postgres);
    let fixture = Fixture::create(services, OUTBOX_DDL, Role::Owner).await;
    let (database, name) = (&fixture.database, &fixture.database.name);
    assert_eq!(fixture.setup.start().await.stop().await, 0);
    for sql in [
        format!("ALTER PUBLICATION {name} DROP TABLE outbox"),
        format!("BEGIN; {}; PREPARE TRANSACTION 'late'", insert("lost", 1)),
        format!("ALTER PUBLICATION {name} ADD TABLE outbox"),
    ] {
        database.execute(&sql).await;
    }
    let outboxd = fixture.setup.start().await;
    let reason = "(prepared) wrote to the outbox and has not ended";
    outboxd.wait_for_log(reason).await;
    let gap = wait_for_open_gap(&outboxd, "checking").await;
    let output = fixture
        .setup
        .run_command("audit", &["--gap", &gap.id, "--send"]);
    assert!(
        output.code == 1 && output.stderr.contains(reason),
        "{output}"
    );

    database.execute("COMMIT PREPARED 'late'").await;
    let gap = wait_for_open_gap(&outboxd, "missing").await;
    fixture.assert_repairs(&outboxd, &gap, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn failing_check_is_shown_and_does_not_vouch_for_its_period() {
    // The check calls this function, and the stream does not. Its privileges are per database.
    const PRIVILEGE: &str = "EXECUTE ON FUNCTION pg_control_system()";
    let fixture = Fixture::new().await;
    let database = &fixture.database;
    let mut outboxd = fixture.start_with_checkpoint().await;
    database
        .execute(&format!("REVOKE {PRIVILEGE} FROM PUBLIC"))
        .await;
    eventually("the headline is 'unchecked'", async || {
        let overview = outboxd.overview().await;
        overview["headline"]
            .as_str()?
            .starts_with("unchecked")
            .then_some(())
    })
    .await;
    fixture.run_unpublished(&insert("lost", 5)).await;
    fixture.deliver("after").await;
    assert_eq!(outboxd.stop().await, 0);

    database
        .execute(&format!("GRANT {PRIVILEGE} TO PUBLIC"))
        .await;
    let outboxd = fixture.setup.start().await;
    let gap = wait_for_open_gap(&outboxd, "missing").await;
    fixture.assert_repairs(&outboxd, &gap, 5).await;
}
