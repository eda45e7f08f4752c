//! Reading an outbox from its CDC change tables.

use crate::sqlserver_mock::outbox::WrittenMessage;
use crate::sqlserver_mock::table::Table;
use crate::sqlserver_mock::{DEADLOCK, FaultKind, MockSqlServer};
use crate::support::eventually;
use crate::support::outboxd::Setup;
use crate::support::services::Services;
use crate::support::topic;

/// A mock with one captured outbox table, a connector for it, and the destination topic.
pub struct CdcFixture {
    pub mock: MockSqlServer,
    pub setup: Setup,
    pub kafka: String,
    pub topic: String,
    pub written: Vec<String>,
}

/// Returns a connector that reads the mock's change tables.
pub fn cdc_setup(mock: &MockSqlServer) -> Setup {
    let mut setup = super::setup(mock);
    for (key, value) in [
        ("topic.prefix", "claims"),
        ("transforms", "outbox"),
        (
            "transforms.outbox.type",
            "io.debezium.transforms.outbox.EventRouter",
        ),
        ("transforms.outbox.table.field.event.id", "MessageId"),
        ("transforms.outbox.table.field.event.key", "PartitionKey"),
        ("transforms.outbox.table.field.event.payload", "Payload"),
        ("transforms.outbox.route.by.field", "Type"),
    ] {
        setup.set(key, value);
    }
    setup
}

impl CdcFixture {
    pub fn new() -> Self {
        Self::on(MockSqlServer::start(vec![Table::outbox_messages()]))
    }

    pub fn on(mock: MockSqlServer) -> Self {
        let topic = format!("claims-{}", uuid::Uuid::new_v4().simple());
        let mut setup = cdc_setup(&mock);
        setup.set("outboxd.topic.map", &format!("*={topic}"));
        Self {
            mock,
            kafka: Services::shared().kafka,
            setup,
            topic,
            written: Vec::new(),
        }
    }

    pub fn with_changes() -> Self {
        let fixture = Self::new();
        fixture.mock.enable_cdc();
        fixture
    }

    /// Writes an event for each claim and runs the capture job.
    pub fn submit(&mut self, claims: std::ops::Range<usize>) {
        for claim in claims {
            let WrittenMessage { id, .. } =
                self.mock.write(&format!("CLM-{claim}"), "ClaimSubmitted");
            self.written.push(id);
        }
        self.mock.run_capture();
    }

    /// Waits until the topic has as many records as were written, and returns their ids.
    pub fn wait_for_ids(&self) -> Vec<String> {
        let count = self.written.len();
        let records = topic::read_until(&self.kafka, &self.topic, |records| records.len() >= count);
        records.iter().map(topic::Record::id).collect()
    }

    /// Runs the connector until it has delivered exactly what was written.
    pub(super) async fn deliver(&self) {
        let mut outboxd = self.setup.spawn();
        assert_eq!(self.wait_for_ids(), self.written);
        assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
        assert_eq!(
            topic::count(&self.kafka, &self.topic),
            self.written.len() as i64
        );
        self.mock.assert_no_unknown_statements();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn copied_file_with_the_same_name_is_reported() {
    let mut invoices = Table::outbox_messages();
    invoices.name = "Invoices".to_owned();
    let mut fixture = CdcFixture::on(MockSqlServer::start(vec![
        Table::outbox_messages(),
        invoices,
    ]));
    fixture.mock.enable_cdc();
    fixture.submit(0..1);
    let mut outboxd = fixture.setup.spawn();
    fixture.wait_for_ids();
    assert_eq!(outboxd.stop().await, 0);
    fixture.setup.set("table.include.list", "dbo.Invoices");
    for (name, is_reported) in [("name=test", true), ("name=billing", false)] {
        let check = fixture.setup.run_command("check", &["--set", name]);
        check.assert_exit(0, &[]);
        assert_eq!(
            check.stdout.contains("has read table dbo.OutboxMessages"),
            is_reported,
            "{check}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn second_capture_instance_takes_over_without_loss_or_duplicates() {
    let mut fixture = CdcFixture::with_changes();
    let mut outboxd = fixture.setup.spawn();
    fixture.submit(0..50);
    fixture.mock.add_instance(0, "_2");
    fixture.submit(50..100);
    assert_eq!(fixture.wait_for_ids(), fixture.written);
    fixture.mock.drop_instance();
    fixture.submit(100..150);
    assert_eq!(fixture.wait_for_ids(), fixture.written);
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    assert_eq!(topic::count(&fixture.kafka, &fixture.topic), 150);
    fixture.mock.assert_no_unknown_statements();
}

#[tokio::test(flavor = "multi_thread")]
async fn connection_reset_and_deadlock_cause_no_duplicates() {
    let mut fixture = CdcFixture::with_changes();
    let mut outboxd = fixture.setup.spawn();
    fixture.submit(0..10);
    fixture.wait_for_ids();
    fixture
        .mock
        .inject_fault("_CT] WHERE", FaultKind::ConnectionReset);
    fixture.submit(10..20);
    fixture.wait_for_ids();
    fixture
        .mock
        .inject_fault("_CT] WHERE", FaultKind::Error(DEADLOCK));
    fixture.submit(20..30);
    assert_eq!(fixture.wait_for_ids(), fixture.written);
    eventually("both faults are triggered", async || {
        fixture.mock.all_faults_triggered().then_some(())
    })
    .await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    assert_eq!(topic::count(&fixture.kafka, &fixture.topic), 30);
    fixture.mock.assert_no_unknown_statements();
}

#[tokio::test(flavor = "multi_thread")]
async fn audit_counts_unread_and_uncaptured_events_as_pending() {
    let mut fixture = CdcFixture::with_changes();
    fixture.mock.backdate_captured_commits(3600);
    // Advance past these events with an instance that does not send to Kafka.
    fixture.submit(1..3);
    let mut stdout_setup = cdc_setup(&fixture.mock);
    stdout_setup.set("outboxd.sink.type", "stdout");
    let mut outboxd = stdout_setup.spawn();
    eventually("both events are printed", async || {
        outboxd.stdout().contains(&fixture.written[1]).then_some(())
    })
    .await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    fixture.submit(3..6);
    let uncaptured = fixture.mock.write("CLM-6", "ClaimSubmitted").id;

    let found = fixture.setup.run_command("find", &[&uncaptured]);
    found.assert_exit(0, &["is pending"]);
    let sent = fixture
        .setup
        .run_command("audit", &["--all", "--send", "--send-unmatched"]);
    sent.assert_exit(0, &["pending        4\nmissing        2\n"]);
    fixture.written.push(uncaptured);
    fixture.mock.run_capture();
    let mut outboxd = fixture.setup.spawn();
    assert_eq!(fixture.wait_for_ids(), fixture.written);
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    let clean = fixture.setup.run_command("audit", &["--all"]);
    clean.assert_exit(
        0,
        &["delivered      6\npending        0\nmissing        0\n"],
    );
    fixture.mock.assert_no_unknown_statements();
}

#[tokio::test(flavor = "multi_thread")]
async fn check_names_what_setup_must_enable() {
    let mut fixture = CdcFixture::new();
    // Without this, the position would be in the offsets topic.
    (fixture.setup).set("outboxd.position.table", "dbo.outboxd_position");
    let grant = "EXEC sys.sp_cdc_enable_db; GRANT SELECT ON SCHEMA::cdc TO claims_relay";
    fixture.mock.run(grant);
    let output = fixture.setup.run_command("check", &[]);
    output.assert_exit(
        3,
        &[
            "not enabled for dbo.OutboxMessages",
            "Position table",
            "`outboxd setup ",
        ],
    );
    fixture.mock.enable_cdc();
    fixture
        .setup
        .run_command("check", &[])
        .assert_exit(0, &["has capture instances dbo_OutboxMessages"]);
    fixture.mock.assert_no_unknown_statements();
}

#[tokio::test(flavor = "multi_thread")]
async fn capture_instance_without_start_lsn_is_waited_for() {
    let mut fixture = CdcFixture::with_changes();
    fixture.mock.set_start_pending(true);
    let waiting = "reports no start position for capture instance dbo_OutboxMessages";
    let output = fixture.setup.run_command("check", &[]);
    output.assert_exit(1, &[waiting]);
    let mut outboxd = fixture.setup.spawn();
    outboxd.wait_for_problem("requirement_unmet", waiting).await;
    fixture.mock.set_start_pending(false);
    fixture.submit(0..2);
    assert_eq!(fixture.wait_for_ids(), fixture.written);
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());

    // The first instance serves until the second one has a start.
    fixture.mock.add_instance(0, "_2");
    fixture.mock.set_start_pending(true);
    fixture.submit(2..4);
    let mut outboxd = fixture.setup.spawn();
    outboxd.wait_until_reading().await;
    assert_eq!(fixture.wait_for_ids(), fixture.written);
    fixture.mock.set_start_pending(false);
    fixture.mock.drop_instance();
    fixture.submit(4..6);
    assert_eq!(fixture.wait_for_ids(), fixture.written);
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    assert_eq!(topic::count(&fixture.kafka, &fixture.topic), 6);
    fixture.mock.assert_no_unknown_statements();
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_without_command_id_are_refused_until_they_have_one() {
    let mut fixture = CdcFixture::with_changes();
    let transaction = fixture.mock.begin();
    for _ in 0..120 {
        let message = transaction.write("CLM-1", "ClaimSubmitted");
        fixture.written.push(message.id);
    }
    transaction.commit();
    fixture.mock.run_capture();
    fixture.mock.clear_command_ids();
    let outboxd = fixture.setup.spawn();
    outboxd
        .wait_for_problem("other", "__$command_id IS NULL)")
        .await;
    let log = outboxd.log();
    let (_, fix) = log.split_once("run as db_owner: ").expect("a statement");
    let fix = fix.split_inclusive("IS NULL)").next().unwrap();
    fixture.mock.run_on_change_table(fix);
    assert_eq!(fixture.wait_for_ids(), fixture.written);
    fixture.mock.assert_no_unknown_statements();
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_show_pending_events_and_required_database_setup() {
    let mut fixture = CdcFixture::with_changes();
    fixture.submit(1..3);
    let mut outboxd = fixture.setup.spawn();
    fixture.wait_for_ids();
    let is_stored = async || fixture.mock.has_stored_last_commit().then_some(());
    eventually("the position is stored", is_stored).await;
    let status = fixture.setup.run_command("status", &[]);
    status.assert_exit(
        0,
        &[
            "read by         an outboxd instance",
            "pending         0 events",
        ],
    );
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    fixture.submit(3..5);
    fixture.mock.state().cdc.retention_minutes = Some(4320);
    let expected = [
        "dbo_OutboxMessages for dbo.OutboxMessages",
        "read by         none",
        "pending         2 events, oldest is",
        "retention       72 h",
    ];
    fixture
        .setup
        .run_command("status", &[])
        .assert_exit(0, &expected);
    let upgrade = fixture.setup.run_command("status", &["--for-upgrade"]);
    assert_eq!(upgrade.code, 2, "{upgrade}");
    assert!(upgrade.stderr.contains("does not apply"), "{upgrade}");
    let status = fixture.setup.run_command("status", &["--json"]);
    status.assert_exit(
        0,
        &["\"pending_events\": 2", "\"retention_seconds\": 259200"],
    );
    let peeked = fixture.setup.run_command("peek", &[]);
    let pending = &fixture.written[2..];
    peeked.assert_exit(
        0,
        &[&pending[0], &pending[1], "CLM-4", "committed at 00000027:"],
    );
    assert!(!peeked.stdout.contains(&fixture.written[1]), "{peeked}");
    let expected = [
        "EXEC sys.sp_cdc_enable_table @source_schema = N'dbo', @source_name = N'OutboxMessages'",
        "CREATE TABLE [dbo].[outboxd_position]",
        "GRANT SELECT ON cdc.change_tables TO [claims_relay];",
    ];
    fixture
        .setup
        .run_command("setup", &[])
        .assert_exit(0, &expected);
    fixture.mock.state().cdc.max_text_repl_size = Some(65536);
    let expected = [
        "more than 65536 bytes to Type or Payload",
        "'max text repl size', -1",
    ];
    fixture
        .setup
        .run_command("check", &[])
        .assert_exit(0, &expected);
    fixture.mock.assert_no_unknown_statements();
}

#[tokio::test(flavor = "multi_thread")]
async fn disabling_capture_stops_delivery_and_leaves_gap() {
    let mut fixture = CdcFixture::with_changes();
    fixture.submit(1..3);
    let mut outboxd = fixture.setup.spawn();
    fixture.wait_for_ids();
    fixture.mock.drop_instance();
    fixture.submit(3..5);
    outboxd
        .wait_for_problem(
            "requirement_unmet",
            "Change data capture is not enabled for dbo.OutboxMessages",
        )
        .await;
    outboxd.wait_for_ready_status(503).await;
    outboxd.stop().await;

    // An earlier release has stored the position, which thus has no names, and the table is recreated.
    {
        let cdc = &mut fixture.mock.state().cdc;
        cdc.records.clear();
        let positions = cdc.positions.as_mut().unwrap();
        let ((connector, _), position) = positions.pop_first().expect("a position");
        positions.insert((connector, 99), position);
    }
    fixture.mock.add_instance(0, "");
    let gap = fixture.skip_gap("written while the table was not being captured");
    let audit = fixture
        .setup
        .run_command("audit", &["--gap", &gap, "--send"]);
    audit.assert_exit(1, &["2 events sent"]);
    fixture.submit(5..6);
    fixture.deliver().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn position_from_another_database_is_rejected() {
    let mut fixture = CdcFixture::with_changes();
    fixture
        .setup
        .set("table.include.list", "dbo.outboxmessages");
    fixture.submit(1..3);
    let copied = (("test".to_owned(), 1), 1 << 70);
    fixture.mock.state().cdc.positions = Some([copied].into());
    assert_eq!(fixture.setup.run_until_exit().0, 3);
    fixture.skip_gap("the position comes from another database");
    fixture.deliver().await;
}
