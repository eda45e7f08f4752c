//! The gaps that only change tables have. `guarantee` has the scenarios that apply to every log.

use super::cdc::CdcFixture;
use crate::sqlserver_mock::table::Table;
use crate::sqlserver_mock::{MockSqlServer, USER};
use crate::support::outboxd::CommandOutput;
use crate::support::{eventually, topic};

impl CdcFixture {
    /// Returns a connector whose pattern matches `OutboxMessages` and `OutboxInvoices`.
    fn with_two_outboxes() -> Self {
        let mut invoices = Table::outbox_messages();
        invoices.name = "OutboxInvoices".to_owned();
        let mock = MockSqlServer::start(vec![Table::outbox_messages(), invoices]);
        mock.enable_cdc();

        let mut fixture = Self::on(mock);
        fixture.setup.set("table.include.list", "dbo.Outbox.*");
        fixture
    }

    /// Writes an event to `OutboxInvoices`, and runs the capture job.
    fn submit_invoice(&mut self) {
        let id = uuid::Uuid::new_v4().to_string().to_uppercase();
        self.mock.run(&format!(
            "INSERT INTO dbo.OutboxInvoices (MessageId, Type, Payload, PartitionKey) \
             VALUES ('{id}', 'InvoiceSent', '{{}}', 'INV-1')"
        ));
        self.mock.run_capture();
        self.written.push(id);
    }

    async fn wait_until_stored(&self) {
        let is_stored = async || self.mock.has_stored_last_commit().then_some(());
        eventually("the position is stored", is_stored).await;
    }

    /// Runs the `skip` command that `check` prints for this problem, and returns the gap's id.
    #[track_caller]
    pub(super) fn skip_gap(&self, problem: &str) -> String {
        let check = self.setup.run_command("check", &[]);
        check.assert_exit(3, &[problem]);

        let place = word_after(&check, "--transaction --position ");
        let arguments = ["--transaction", "--position", &place, "--reason", "test"];
        let skip = self.setup.run_command("skip", &arguments);
        skip.assert_exit(0, &[]);
        word_after(&skip, "--gap ")
    }

    /// Waits until the topic has every event that was written, in any order.
    fn wait_for_all(&self) {
        topic::read_until(&self.kafka, &self.topic, |records| {
            let ids = Vec::from_iter(records.iter().map(topic::Record::id));
            self.written.iter().all(|id| ids.contains(id))
        });
    }
}

#[track_caller]
fn word_after(output: &CommandOutput, prefix: &str) -> String {
    let Some((_, rest)) = output.stdout.split_once(prefix) else {
        panic!("{prefix} not found in {output}");
    };
    rest.split(' ').next().unwrap().to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn skipping_a_gap_in_one_table_keeps_the_changes_of_another() {
    let mut fixture = CdcFixture::with_two_outboxes();
    fixture.mock.state().utc_offset = -480;
    fixture.submit(0..1);
    fixture.deliver().await;

    // Only the change table has this invoice, which precedes the end of the other table's gap.
    fixture.submit_invoice();
    fixture.mock.run("DELETE FROM dbo.OutboxInvoices");
    let expired = fixture.mock.write("CLM-1", "ClaimSubmitted").id;
    fixture.mock.run_capture();
    fixture.mock.clean_up_instance(0);

    let gap = fixture.skip_gap("Events from dbo.OutboxMessages between");
    fixture.deliver().await;

    let arguments = ["--gap", &gap, "--send"];
    let audit = fixture.setup.run_command("audit", &arguments);
    assert_eq!(audit.code, 1, "deleted rows cannot be audited: {audit}");
    fixture.written.push(expired);
    assert_eq!(fixture.wait_for_ids(), fixture.written);
    fixture.mock.assert_no_unknown_statements();
}

#[tokio::test(flavor = "multi_thread")]
async fn table_of_a_pattern_that_is_captured_again_stops_delivery_until_a_skip() {
    let mut fixture = CdcFixture::with_two_outboxes();
    fixture.submit(0..1);
    let outboxd = fixture.setup.spawn();
    fixture.wait_until_stored().await;

    fixture.mock.drop_instance();
    fixture.submit(1..2);
    fixture.submit_invoice();
    fixture.wait_until_stored().await;
    outboxd.wait_for_cause("gap_open").await;

    fixture.mock.add_instance(0, "");
    outboxd.wait_for_cause("changes_expired").await;

    // The skip leaves the LSN as it is, and the waiting instance must notice it nevertheless.
    let gap = fixture.skip_gap("dbo.OutboxMessages was not captured for a while");
    fixture
        .setup
        .run_command("audit", &["--gap", &gap, "--send"]);
    fixture.submit(2..3);
    fixture.wait_for_all();
    fixture.mock.assert_no_unknown_statements();
}

#[tokio::test(flavor = "multi_thread")]
async fn table_of_a_pattern_that_is_captured_late_is_audited() {
    let mut fixture = CdcFixture::with_two_outboxes();
    fixture.mock.drop_instance();
    fixture.submit(0..1);
    fixture.submit_invoice();
    let outboxd = fixture.setup.spawn();
    fixture.wait_until_stored().await;

    fixture.mock.add_instance(0, "");
    outboxd.wait_for_cause("gap_open").await;
    fixture.mock.assert_no_unknown_statements();
}

#[tokio::test(flavor = "multi_thread")]
async fn table_that_takes_the_name_of_the_outbox_is_a_gap() {
    let mut fixture = CdcFixture::with_two_outboxes();
    fixture
        .setup
        .set("table.include.list", "dbo.OutboxMessages");
    fixture.submit(0..1);
    let outboxd = fixture.setup.spawn();
    fixture.wait_until_stored().await;

    fixture.mock.run(
        "EXEC sp_rename 'dbo.OutboxMessages', 'Old'; EXEC sp_rename 'dbo.OutboxInvoices', 'OutboxMessages'",
    );
    fixture.mock.run_idle_capture();
    outboxd
        .wait_for_problem("changes_expired", "another table has its name")
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn position_from_before_a_restore_is_a_gap_also_in_the_position_table() {
    let mut fixture = CdcFixture::with_changes();
    fixture.submit(0..1);
    let mut outboxd = fixture.setup.spawn();
    fixture.wait_until_stored().await;
    let backup = fixture.mock.back_up();

    // The instance can store its next position only after the restore, when the LSN has been reused.
    let privilege = "UPDATE ON dbo.outboxd_position";
    fixture.mock.run(&format!("REVOKE {privilege} FROM {USER}"));
    fixture.submit(1..2);
    fixture.wait_for_ids();
    outboxd.wait_for_cause("requirement_unmet").await;
    fixture.mock.restore(backup);
    fixture.submit(2..4);
    fixture.mock.run(&format!("GRANT {privilege} TO {USER}"));
    outboxd.wait_for_cause("changes_expired").await;
    outboxd.stop().await;

    fixture.skip_gap("are not those that outboxd has read");
    let _outboxd = fixture.setup.spawn();
    fixture.wait_for_all();
    fixture.mock.assert_no_unknown_statements();
}

#[tokio::test(flavor = "multi_thread")]
async fn daylight_saving_time_and_cleanup_are_no_restore() {
    let mut fixture = CdcFixture::with_changes();
    fixture.mock.state().utc_offset = 120;
    fixture.submit(0..1);
    fixture.mock.run_idle_capture();
    let mut outboxd = fixture.setup.spawn();
    fixture.wait_until_stored().await;

    fixture.mock.state().utc_offset = 60;
    fixture.submit(1..2);
    fixture.mock.run_idle_capture();
    fixture.wait_until_stored().await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());

    fixture.mock.clean_up_to_last_entry();
    fixture.submit(2..3);
    fixture.deliver().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn audit_closes_a_gap_only_if_the_change_table_rules_out_deletes() {
    let mut fixture = CdcFixture::with_two_outboxes();
    fixture.setup.set("outboxd.gaps.audit.max.bytes", "0");
    fixture.mock.backdate_captured_commits(3 * 3600);
    for tables in ["dbo.Outbox.*", "dbo.OutboxMessages", "dbo.Outbox.*"] {
        fixture.setup.set("table.include.list", tables);
        fixture.submit(0..1);
        fixture.deliver().await;
    }
    let mock = fixture.mock.clone();
    let gap = word_after(
        &fixture.setup.run_subcommand(&["gaps", "list"], &[]),
        "--gap ",
    );
    let audit = |fixture: &CdcFixture| fixture.setup.run_command("audit", &["--gap", &gap]);

    mock.state().tables[1].partitions = 2;
    audit(&fixture).assert_exit(1, &["the table is partitioned"]);
    mock.state().tables[1].partitions = 1;

    let backup = mock.back_up();
    fixture.submit_invoice();
    mock.run("DELETE FROM dbo.OutboxInvoices");
    mock.run_capture();
    audit(&fixture).assert_exit(1, &["rows have been deleted"]);
    mock.restore(backup);

    mock.write("CLM-1", "ClaimSubmitted");
    mock.backdate_uncaptured_commits(600);
    mock.run_capture();
    audit(&fixture).assert_exit(1, &["the capture job is behind"]);

    mock.run_idle_capture();
    audit(&fixture).assert_exit(0, &[]);
    mock.assert_no_unknown_statements();
}

#[tokio::test(flavor = "multi_thread")]
async fn delay_is_unknown_while_the_capture_job_is_stopped() {
    let mut fixture = CdcFixture::with_two_outboxes();
    fixture.submit(0..1);
    fixture.mock.backdate_captured_commits(600);
    fixture.deliver().await;

    let status = || fixture.setup.run_command("status", &[]);
    status().assert_exit(1, &["delay           unknown"]);

    fixture.mock.run_idle_capture();
    status().assert_exit(0, &["delay           none"]);
}
