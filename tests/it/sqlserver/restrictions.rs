//! Masked, encrypted and hidden data, in the cases that only the mock can arrange.

use super::cdc::CdcFixture;
use super::wait_until_all_marked;
use crate::sqlserver_mock::table::Table;
use crate::sqlserver_mock::{MockSqlServer, USER};
use crate::support::outboxd::Setup;
use crate::support::{eventually, topic};

pub const MASKED: &str = "Dynamic data masking hides the real values of Payload";
const ENCRYPTED: &str = "uses Always Encrypted for Payload";

pub fn mask_sql(table: &str, column: &str) -> String {
    format!("ALTER TABLE {table} ALTER COLUMN {column} ADD MASKED WITH (FUNCTION = 'default()')")
}

/// Returns a connector that polls the mock and prints its records.
pub fn polling_setup(mock: &MockSqlServer) -> Setup {
    let mut setup = super::setup(mock);
    setup.set("outboxd.source.mode", "poll");
    setup.set("outboxd.poll.interval.ms", "50");
    setup.set("outboxd.sink.type", "stdout");
    setup
}

#[tokio::test(flavor = "multi_thread")]
async fn encrypted_payload_is_refused_at_start_and_while_running() {
    for is_cdc in [false, true] {
        let CdcFixture {
            mock, mut setup, ..
        } = CdcFixture::new();
        match is_cdc {
            true => mock.enable_cdc(),
            false => setup.use_polling(),
        }
        setup.set("outboxd.sink.type", "stdout");
        let write = || {
            let id = mock.write("CLM-1", "ClaimSubmitted").id;
            mock.run_capture();
            id
        };
        let (first, mut outboxd) = (write(), setup.spawn());
        eventually("the first event is printed", async || {
            outboxd.stdout().contains(&first).then_some(())
        })
        .await;
        mock.encrypt_column("OutboxMessages", "Payload");
        let second = write();
        outboxd.wait_for_log(ENCRYPTED).await;
        outboxd.wait_for_ready_status(503).await;
        outboxd.kill();
        assert!(!outboxd.stdout().contains(&second) && !mock.messages()[1].2);
        setup.run_command("check", &[]).assert_exit(3, &[ENCRYPTED]);
        let (code, log) = setup.run_until_exit();
        assert!(code == 3 && log.contains(ENCRYPTED), "{log}");
        mock.assert_no_unknown_statements();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn restrictions_on_unused_columns_change_nothing() {
    let mock = MockSqlServer::start(vec![Table::outbox_messages()]);
    mock.run("ALTER TABLE OutboxMessages ADD Secret nvarchar(20) NULL DEFAULT 'a'");
    mock.encrypt_column("OutboxMessages", "Secret");
    mock.run(&mask_sql("OutboxMessages", "LastError"));
    mock.write("CLM-1", "ClaimSubmitted");
    let setup = polling_setup(&mock);
    let mut outboxd = setup.spawn();
    wait_until_all_marked(&mock).await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    setup
        .run_command("replay", &["--all"])
        .assert_exit(0, &["1 event"]);
    mock.assert_no_unknown_statements();
}

/// No comparison of the catalog shows this change.
#[tokio::test(flavor = "multi_thread")]
async fn revoked_unmask_stops_polling_before_the_next_event() {
    let mock = MockSqlServer::start(vec![Table::outbox_messages()]);
    mock.state().protection.lacks_granular_unmask = true;
    mock.run(&mask_sql("OutboxMessages", "Payload"));
    let setup = polling_setup(&mock);
    let output = setup.run_command("check", &[]);
    output.assert_exit(3, &[MASKED]);
    mock.run(&output.suggested_sql());
    mock.write("CLM-1", "ClaimSubmitted");
    let mut outboxd = setup.spawn();
    wait_until_all_marked(&mock).await;
    mock.run(&format!("REVOKE UNMASK FROM {USER}"));
    mock.write("CLM-2", "ClaimSubmitted");
    outboxd.wait_for_log(MASKED).await;
    mock.run(&output.suggested_sql());
    wait_until_all_marked(&mock).await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    let printed = outboxd.stdout();
    assert_eq!(printed.matches("claimId").count(), 2, "{printed}");
    assert!(!printed.contains("xxxx"), "{printed}");
}

#[tokio::test(flavor = "multi_thread")]
async fn restricted_table_stops_replay_but_not_the_other_tables() {
    let mock = MockSqlServer::start(vec![Table::outbox_messages()]);
    let script = crate::sqlserver_mock::application::TABLES_SCRIPT;
    mock.run(&script.replace("OutboxMessages", "OutboxMessages2"));
    let mut setup = polling_setup(&mock);
    setup.set("table.include.list", "dbo.OutboxMessages.*");
    let outboxd = setup.spawn();
    outboxd.wait_for_ready_status(200).await;
    mock.run(&mask_sql("OutboxMessages2", "Payload"));
    outboxd.wait_for_log(MASKED).await;
    mock.write("CLM-1", "ClaimSubmitted");
    wait_until_all_marked(&mock).await;
    let replay = setup.run_command("replay", &["--all"]);
    assert!(
        replay.code != 0 && replay.stderr.contains(MASKED),
        "{replay}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn masked_change_table_stops_delivery_until_unmask_is_granted() {
    let mut fixture = CdcFixture::with_changes();
    fixture.submit(0..1);
    let outboxd = fixture.setup.spawn();
    fixture.wait_for_ids();
    fixture
        .mock
        .run(&mask_sql("cdc.dbo_OutboxMessages_CT", "Payload"));
    fixture.submit(1..2);
    outboxd.wait_for_log(MASKED).await;
    let output = fixture.setup.run_command("check", &[]);
    output.assert_exit(3, &[MASKED]);
    fixture.mock.run(&output.suggested_sql());
    assert_eq!(fixture.wait_for_ids(), fixture.written);
    for record in topic::read_all(&fixture.kafka, &fixture.topic) {
        assert!(String::from_utf8_lossy(&record.value.unwrap()).contains("claimId"));
    }
    fixture.mock.assert_no_unknown_statements();
}
