//! Reporting of missing SQL Server privileges.

use super::cdc::CdcFixture;
use super::restrictions::polling_setup;
use super::server::TestServer;
use crate::sqlserver_mock::table::Table;
use crate::sqlserver_mock::{MockSqlServer, USER};
use crate::support::outboxd::Setup;

/// Revokes privileges, and asserts that the fix from `check` grants exactly those.
#[track_caller]
fn assert_fix_restores(mock: &MockSqlServer, setup: &Setup, privileges: &str, code: i32) {
    let before = mock.state().permissions.entries.clone();
    mock.run(&format!("REVOKE {privileges} FROM {USER}"));
    let output = setup.run_command("check", &[]);
    output.assert_exit(code, &[&format!("GRANT {privileges} TO [{USER}];")]);
    mock.run(&output.suggested_sql());
    assert_eq!(mock.state().permissions.entries, before, "{output}");
}

#[tokio::test(flavor = "multi_thread")]
async fn check_names_each_privilege_that_polling_lacks() {
    let mock = MockSqlServer::start(vec![Table::outbox_messages()]);
    let mut setup = polling_setup(&mock);
    setup.set("outboxd.poll.keep.days", "7");
    for privileges in ["SELECT", "UPDATE, DELETE", "SELECT, UPDATE, DELETE"] {
        let privileges = format!("{privileges} ON [dbo].[OutboxMessages]");
        assert_fix_restores(&mock, &setup, &privileges, 3);
    }
    // Only retention needs this one.
    assert_fix_restores(&mock, &setup, "DELETE ON [dbo].[OutboxMessages]", 0);
    mock.assert_no_unknown_statements();
}

#[tokio::test(flavor = "multi_thread")]
async fn counting_attempts_needs_update_even_if_delivered_rows_are_deleted() {
    let mock = MockSqlServer::start(vec![Table::outbox_messages()]);
    let mut setup = polling_setup(&mock);
    setup.set("outboxd.poll.keep.days", "0");
    assert_fix_restores(&mock, &setup, "UPDATE ON [dbo].[OutboxMessages]", 0);
    mock.assert_no_unknown_statements();
}

#[tokio::test(flavor = "multi_thread")]
async fn check_names_each_privilege_that_cdc_lacks() {
    let CdcFixture {
        mock, mut setup, ..
    } = CdcFixture::with_changes();
    setup.set("outboxd.sink.type", "stdout");
    for (privileges, code) in [
        ("SELECT ON [cdc].[change_tables]", 3),
        ("SELECT ON [cdc].[lsn_time_mapping]", 3),
        ("SELECT ON [cdc].[dbo_OutboxMessages_CT]", 3),
        ("SELECT ON [dbo].[outboxd_position]", 3),
        ("INSERT ON [dbo].[outboxd_position]", 3),
        ("SELECT ON [dbo].[OutboxMessages]", 0),
        ("VIEW DEFINITION", 0),
    ] {
        assert_fix_restores(&mock, &setup, privileges, code);
    }
    // Events would be sent again after each restart.
    mock.run(&format!(
        "REVOKE UPDATE ON dbo.outboxd_position FROM {USER}"
    ));
    let (code, log) = setup.run_until_exit();
    assert!(code == 3 && log.contains("GRANT UPDATE ON"), "{log}");
    mock.assert_no_unknown_statements();
}

/// Most tests use the mock's built-in user instead of running `setup`.
#[tokio::test(flavor = "multi_thread")]
async fn built_in_user_of_the_mock_has_the_privileges_of_setup() {
    let privileges = |mock: MockSqlServer| {
        let entries = mock.state().permissions.entries.clone().into_keys();
        entries
            .map(|it| (it.securable, it.name))
            .collect::<Vec<_>>()
    };
    for is_cdc in [false, true] {
        let (mock, server) = (CdcFixture::new().mock, TestServer::on_mock().await);
        let mut setup = server.unprepared_setup();
        setup.set("outboxd.source.mode", "poll");
        setup.set("outboxd.poll.keep.days", "7");
        let script = setup.run_command("setup", &[]).stdout;
        if is_cdc {
            server.run(&script[..script.find("GRANT").unwrap()]).await;
            server.enable_cdc().await;
            mock.enable_cdc();
        } else {
            server.run(&script).await;
        }
        assert_eq!(privileges(server.mock()), privileges(mock));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn cdc_user_cannot_read_other_change_tables() {
    let server = TestServer::on_mock().await;
    let mock = server.mock();
    mock.run(crate::sqlserver_mock::application::TABLES_SCRIPT);
    mock.run("CREATE TABLE Salaries (Id int PRIMARY KEY)");
    mock.run("EXEC sys.sp_cdc_enable_table @source_schema = N'dbo', @source_name = N'Salaries', @role_name = NULL, @supports_net_changes = 0");
    server.enable_cdc().await;
    let options = server.options();
    let session = outboxd::internals::sqlserver::Session::connect(&options, server.name());
    let sql = "SELECT COUNT(*) FROM cdc.dbo_Salaries_CT";
    let result = session.await.unwrap().batch("reading", sql).await;
    assert_eq!(result.unwrap_err().number(), Some(229));
}

#[tokio::test(flavor = "multi_thread")]
async fn polling_user_of_the_earlier_setup_works_and_is_told_what_is_unknown() {
    let mock = MockSqlServer::start(vec![Table::outbox_messages()]);
    mock.run(&format!("REVOKE VIEW DEFINITION FROM {USER}"));
    let setup = polling_setup(&mock);
    mock.write("CLM-1", "ClaimSubmitted");
    let mut outboxd = setup.spawn();
    super::wait_until_all_marked(&mock).await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    let unknown = "It is unknown whether row-level security";
    let replay = setup.run_command("replay", &["--all"]);
    assert!(
        replay.code == 0 && replay.stderr.contains(unknown),
        "{replay}"
    );
    let output = setup.run_command("check", &[]);
    output.assert_exit(0, &[unknown, "It is unknown whether the indexes"]);
    assert!(!output.stdout.contains("CREATE INDEX"), "{output}");
    mock.run(&output.suggested_sql());
    assert_eq!(setup.run_command("check", &[]).suggested_sql(), "");
    mock.assert_no_unknown_statements();
}

#[tokio::test(flavor = "multi_thread")]
async fn cdc_user_of_the_earlier_setup_works_beside_hidden_tables() {
    let mut fixture = CdcFixture::new();
    let mock = fixture.mock.clone();
    mock.run("CREATE TABLE Orders (Id int PRIMARY KEY)");
    mock.enable_cdc();
    mock.state().permissions.entries.clear();
    mock.run(&format!(
        "GRANT SELECT ON SCHEMA::cdc TO {USER}; GRANT SELECT, INSERT, UPDATE ON dbo.outboxd_position TO {USER}; \
         GRANT SELECT, VIEW DEFINITION ON dbo.OutboxMessages TO {USER}"
    ));
    fixture.submit(0..2);
    let _outboxd = fixture.setup.spawn();
    assert_eq!(fixture.wait_for_ids(), fixture.written);
    let hidden = "Capture instances dbo_Orders will not be read";
    let output = fixture.setup.run_command("check", &[]);
    assert!(
        output.code == 0 && !output.stdout.contains(hidden),
        "{output}"
    );

    // A pattern might match the hidden table.
    fixture.setup.set("table.include.list", "dbo.Outbox.*");
    let output = fixture.setup.run_command("check", &[]);
    output.assert_exit(0, &[hidden]);
    mock.run(&output.suggested_sql());
    assert_eq!(fixture.setup.run_command("check", &[]).suggested_sql(), "");
    mock.assert_no_unknown_statements();
}

#[tokio::test(flavor = "multi_thread")]
async fn unrelated_error_brings_no_advice_about_privileges() {
    for (option, value, advice) in [
        (
            "driver.trustServerCertificate",
            "false",
            "connection settings",
        ),
        (
            "transforms.outbox.table.field.event.id",
            "Missing",
            "correct the configuration",
        ),
    ] {
        let mut fixture = CdcFixture::with_changes();
        fixture.setup.set("outboxd.sink.type", "stdout");
        fixture.setup.set(option, value);
        let output = fixture.setup.run_command("check", &[]);
        output.assert_exit(3, &[advice]);
        assert!(!output.stdout.contains("SELECT"), "{output}");
    }
}
