//! Handling of SQL Server error responses.

use outboxd::internals::model::ErrorClass;
use outboxd::internals::poll::{Keep, NumberedRow, Sharing};
use outboxd::internals::sqlserver::{Database, SqlServerLogin, SqlServerOptions};

use super::queue::{queue, read_batch, row_numbers};
use super::server::{self, connection_string};
use crate::sqlserver_mock::table::Table;
use crate::sqlserver_mock::{DATABASE, DEADLOCK, FAILOVER, FaultKind, MockSqlServer, NO_PLAN};

fn options(mock: &MockSqlServer) -> SqlServerOptions {
    server::options(&connection_string(mock), DATABASE)
}

async fn connect(mock: &MockSqlServer) -> Database {
    Database::connect(&options(mock))
        .await
        .expect("the connection succeeds")
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_password_is_fatal_and_redirect_is_followed() {
    let mock = MockSqlServer::start(vec![Table::outbox_messages()]);
    let mut wrong = options(&mock);
    wrong.login = SqlServerLogin::Password {
        user: "claims_relay".to_owned(),
        password: "another".into(),
    };
    let error = Database::connect(&wrong)
        .await
        .err()
        .expect("a login error");
    assert_eq!(
        (error.number(), error.class()),
        (Some(18456), ErrorClass::Fatal)
    );
    assert!(error.is_login_failure());

    let gateway = MockSqlServer::start(Vec::new());
    gateway.redirect_to(&mock);
    let database = connect(&gateway).await;
    assert_eq!(database.server(), format!("localhost:{}", mock.port));
    mock.assert_no_unknown_statements();
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_received_before_error_are_discarded() {
    let mock = MockSqlServer::start(vec![Table::outbox_messages()]);
    let database = connect(&mock).await;
    let queue = queue(&database, Keep::Days(7)).await;
    let table = queue.relation().id;
    let share = database.join(table, Sharing::Rows).await.unwrap();
    mock.write("CLM-1", "ClaimSubmitted");
    mock.inject_fault("UPDLOCK", FaultKind::ErrorAfterRows(FAILOVER));
    let error = read_batch(&database, &queue, &share, &[])
        .await
        .err()
        .expect("an error");
    assert_eq!(
        (error.number(), error.class()),
        (Some(40197), ErrorClass::Retry)
    );
    mock.inject_fault("UPDLOCK", FaultKind::Error(DEADLOCK));
    let error = read_batch(&database, &queue, &share, &[])
        .await
        .err()
        .expect("an error");
    assert_eq!(error.class(), ErrorClass::Retry);

    let batch = read_batch(&database, &queue, &share, &[]).await.unwrap();
    assert_eq!(row_numbers(&batch), [1]);
    mock.assert_no_unknown_statements();
}

#[tokio::test(flavor = "multi_thread")]
async fn mark_goes_without_a_seek_once_the_server_has_refused_one() {
    let mock = MockSqlServer::start(vec![Table::outbox_messages()]);
    let database = connect(&mock).await;
    let queue = queue(&database, Keep::Days(7)).await;
    for number in [1, 2] {
        mock.write("CLM-1", "ClaimSubmitted");
        mock.inject_fault("FORCESEEK", FaultKind::Error(NO_PLAN));
        assert_eq!(
            database
                .mark(&queue, &mut NumberedRow::any_versions(&[number]))
                .await
                .unwrap(),
            1
        );
        assert_eq!(mock.all_faults_triggered(), number == 1);
    }
    mock.assert_no_unknown_statements();
}
