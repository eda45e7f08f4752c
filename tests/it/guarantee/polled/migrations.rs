//! Scenarios in which a polled table changes under a running connector.

use super::deployment::{Deployment, OUTBOX, SECOND};
use crate::support::eventually;

/// Inserts a row as an application that leaves the mark to its default. `times` are its other columns.
async fn insert_unsent(deployment: &Deployment, table: &str, id: usize, times: [&str; 2]) {
    let [columns, values] = times;
    let sql = format!("INSERT INTO {table} (id, kind{columns}) VALUES ({id}, 'NEW'{values})");
    deployment.source.execute(&sql).await;
}

pub async fn listed_name_is_misspelt(mut deployment: Deployment) {
    const LIST: &str = "table.include.list";
    deployment.source.grant(&mut deployment.relay.setup).await;
    let list = deployment.relay.setup.connector[LIST].as_str().unwrap();
    let misspelt = list.replace(SECOND, "invoces");
    deployment.set(LIST, &misspelt);

    deployment.write("a").await;
    deployment.relay.spawn();
    deployment.assert_arrived().await;

    insert_unsent(&deployment, SECOND, 1000, ["", ""]).await;
    let detail = deployment.wait_for_problem("table_unlisted").await;
    assert!(detail.contains(SECOND), "{detail}");

    let pending = deployment.source.count(SECOND, "processed_at IS NULL");
    assert_eq!(pending.await, 1);
}

pub async fn mark_gets_a_default(mut deployment: Deployment) {
    deployment.set("outboxd.poll.keep.days", "7");
    deployment.write("a").await;
    deployment.start().await;
    deployment.assert_delivered().await;

    let now = deployment.source.syntax().now;
    deployment.source.set_default("processed_at", now).await;
    deployment.wait_for_problem("default_mark").await;
    // A row that precedes outboxd's first look at the table is not known to be new.
    let mut unsent = 0;
    eventually("row_state_unclear is reported", async || {
        insert_unsent(&deployment, OUTBOX, 2000 + unsent, ["", ""]).await;
        unsent += 1;
        let verdict = deployment.relay.verdict().await?;
        verdict.has_cause(&["row_state_unclear"]).then_some(())
    })
    .await;
    deployment.wait_for_problem("row_state_unclear").await;
    let check = deployment.run("check");
    assert!(check.stdout.contains("no marked row is deleted"), "{check}");

    // The rows have aged, and a new process cleans up at once. Only the other table loses its row.
    deployment.relay.stop().await;
    let aged = [", processed_at", ", '2020-01-01'"];
    insert_unsent(&deployment, OUTBOX, 1001, aged).await;
    insert_unsent(&deployment, SECOND, 1001, aged).await;
    deployment.relay.spawn();
    eventually("the other table is cleaned up", async || {
        (deployment.source.count(SECOND, "id = 1001").await == 0).then_some(())
    })
    .await;

    // An application that sets the column is served.
    deployment.write("a").await;
    deployment.assert_delivered().await;
    deployment.wait_for_problem("default_mark").await;
    let kept = deployment.source.count(OUTBOX, "id >= 1000").await;
    assert_eq!(kept, unsent + 1);
}

pub async fn detected_key_is_renamed(mut deployment: Deployment) {
    deployment.write("a").await;
    deployment.start().await;
    deployment.assert_delivered().await;

    deployment
        .source
        .rename_column("aggregateid", "owner_ref")
        .await;
    deployment.key_column = "owner_ref";
    let id = deployment.write("a").await;
    deployment.key_column = "aggregateid";

    let problem = deployment.wait_for_problem("table_unusable").await;
    assert!(problem.contains("column aggregateid"), "{problem}");
    deployment.assert_other_table_continues(id).await;

    deployment
        .source
        .rename_column("owner_ref", "aggregateid")
        .await;
    deployment.assert_delivered().await;
}
