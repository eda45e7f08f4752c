//! A guard that only protects a deletion stops only the deletion.

use crate::guarantee::polled::deployment::{Columns, Deployment, OUTBOX};
use crate::guarantee::polled::source::Postgres;
use crate::support::eventually;
use crate::support::statement_filter::{REFUSAL, StatementFilter};

/// Returns a deployment with retention and one expired row, whose connector has its privileges.
async fn with_expired_row() -> Deployment {
    let mut deployment = Deployment::new(Box::new(Postgres::new().await), Columns::Mapped).await;
    deployment.set("outboxd.poll.keep.days", "7");
    deployment.source.grant(&mut deployment.relay.setup).await;

    let sql = format!(
        "INSERT INTO {OUTBOX} (id, created_at, processed_at) VALUES (0, '2020-01-01', '2020-01-02')"
    );
    deployment.source.execute(&sql).await;
    deployment
}

async fn assert_delivers_without_deleting(deployment: &mut Deployment) {
    deployment.relay.spawn();
    for _ in 0..2 {
        deployment.write("key").await;
        deployment.assert_arrived().await;
    }
    assert_eq!(deployment.source.count(OUTBOX, "id = 0").await, 1);
}

async fn wait_for_deletion(deployment: &Deployment) {
    eventually("the expired row is deleted", async || {
        (deployment.source.count(OUTBOX, "id = 0").await == 0).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn retention_waits_until_the_defaults_can_be_evaluated() {
    let mut deployment = with_expired_row().await;
    let filter = StatementFilter::default();
    let setup = &mut deployment.relay.setup;
    let _proxy = deployment
        .source
        .filter_statements(setup, filter.clone())
        .await;

    filter.refuse(|statement| statement.contains("FROM (SELECT (NULL::"));
    assert_delivers_without_deleting(&mut deployment).await;
    deployment.wait_for_problem("default_mark").await;
    deployment
        .run("check")
        .assert_exit(0, &["no marked row is deleted", REFUSAL]);

    filter.reset();
    wait_for_deletion(&deployment).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_delete_privilege_stops_only_retention() {
    let mut deployment = with_expired_row().await;
    let revoke = format!(
        "REVOKE DELETE ON {OUTBOX} FROM r_{}",
        deployment.source.name()
    );
    deployment.source.execute(&revoke).await;
    assert_delivers_without_deleting(&mut deployment).await;

    let fixes = deployment.run("check").suggested_sql();
    let grant = fixes.lines().find(|line| line.starts_with("GRANT DELETE"));
    deployment.source.execute(grant.expect(&fixes)).await;
    wait_for_deletion(&deployment).await;
}
