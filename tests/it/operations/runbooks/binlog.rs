//! The runbook for MySQL's binlog.

use crate::support::database::TestDatabase;
use crate::support::mysql::{Outbox, Server};
use crate::support::runbook::RunbookRunner;
use crate::support::services::Services;

#[tokio::test(flavor = "multi_thread")]
async fn purged_event_is_resent_from_its_row() {
    let mut outbox = Outbox::on(&Server::dedicated().start()).await;
    outbox.setup = outbox.setup.with_bootstrap_override();
    let mut outboxd = outbox.start().await;
    let first = outbox.insert("A-1", "{}").await;
    outbox.wait_for_id(first).await;
    assert_eq!(outboxd.stop().await, 0);
    let purged = outbox.insert("A-1", "{}").await;
    outbox.purge_binlogs().await;
    let status = outbox.setup.run_command("status", &[]);
    status.assert_exit(1, &["binlog_gap", "--position "]);
    let mut words = status
        .stdout
        .split(' ')
        .skip_while(|it| *it != "--position");
    let position = words.nth(1).expect("a position");

    let database = TestDatabase::empty(Services::shared()).await;
    let mut runbook = RunbookRunner::open("binlog-gap", &database, &outbox.setup);
    runbook.set_variable("POSITION", position);
    let skip = runbook.run_next("outboxd skip");
    let (_, rest) = skip.split_once("--gap ").expect(&skip);
    runbook.set_variable("GAP", rest.split(' ').next().unwrap());
    let _outboxd = outbox.start().await;
    runbook.run_next("outboxd audit");
    runbook.run_next("outboxd status");
    runbook.assert_finished();
    assert_eq!(outbox.delivered_ids(), [first, purged]);
}
