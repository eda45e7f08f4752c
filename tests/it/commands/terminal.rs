//! On a terminal, reports start with their verdict, and show each problem once and whole.

use console::strip_ansi_codes;

use crate::support::database::TestDatabase;
use crate::support::outboxd::{CommandOutput, Setup};
use crate::support::services::Services;

/// Asserts the exit code and the first character.
#[track_caller]
fn assert_verdict(output: &CommandOutput, code: i32, mark: char) {
    output.assert_exit(code, &[]);
    let text = strip_ansi_codes(&output.stdout);
    assert!(text.starts_with(mark), "{output}");
}

#[tokio::test(flavor = "multi_thread")]
async fn healthy_check_and_status_start_with_their_verdict() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = Setup::new(&database);
    for columns in [80, 120] {
        let check = setup.run_on_terminal(columns, "check", &[]);
        assert_verdict(&check, 0, '✓');
        assert!(check.stdout.contains('\u{1b}'), "{check}");
        assert!(!check.stdout.contains("wal_level"), "{check}");
    }
    let verbose = setup.run_on_terminal(80, "check", &["--verbose"]);
    verbose.assert_exit(0, &["wal_level is logical"]);

    let mut outboxd = setup.start().await;
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
    let address = outboxd.wait_for_http_address().await;
    for columns in [80, 120] {
        let status = setup.run_on_terminal(columns, "status", &["--http", &address]);
        assert_verdict(&status, 0, '✓');
    }

    let json = setup.run_on_terminal(20, "status", &["--json"]);
    serde_json::from_str::<serde_json::Value>(&json.stdout).expect("JSON");
    assert_eq!(outboxd.stop().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn failing_check_shows_its_fix() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let role = format!("r_{}", uuid::Uuid::new_v4().simple());
    database
        .execute(&format!("CREATE ROLE {role} LOGIN PASSWORD 'pw'"))
        .await;
    let mut setup = Setup::new(&database);
    setup.set("database.user", &role);
    setup.set("database.password", "pw");
    setup
        .environment
        .push(("NO_COLOR".to_owned(), "1".to_owned()));

    let check = setup.run_on_terminal(120, "check", &[]);
    assert_verdict(&check, 3, '✗');
    check.assert_exit(3, &[&format!("\n    ALTER ROLE \"{role}\" REPLICATION;\n")]);
    assert!(!check.stdout.contains('\u{1b}'), "{check}");
}
