//! Helpers that open a gap in the stream and observe it through `/overview`.

use serde_json::Value;

use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::Outboxd;

/// Inserts an event while the outbox is not in the publication. A single transaction is used, so
/// that outboxd never finds the publication unusable.
pub(super) async fn lose_event(database: &TestDatabase, key: &str) {
    let name = &database.name;
    database
        .execute(&format!(
            "ALTER PUBLICATION {name} DROP TABLE outbox;
             INSERT INTO outbox VALUES (gen_random_uuid(), 'claim', '{key}', 'T', '{{}}');
             ALTER PUBLICATION {name} ADD TABLE outbox"
        ))
        .await;
}

/// Waits until a gap is in the given state, and returns its id.
pub(super) async fn wait_for_gap(outboxd: &Outboxd, state: &str) -> String {
    eventually(&format!("a gap is in state {state}"), async || {
        let gaps = stored_gaps(outboxd).await?;
        let gap = gaps.iter().find(|gap| gap["state"] == state)?;
        Some(gap["id"].to_string())
    })
    .await
}

/// Waits until outboxd has read its stored gaps and none is open.
pub(super) async fn wait_until_no_gap(outboxd: &Outboxd) {
    eventually("no gap is open", async || {
        stored_gaps(outboxd).await?.is_empty().then_some(())
    })
    .await;
}

pub(super) async fn stored_gaps(outboxd: &Outboxd) -> Option<Vec<Value>> {
    let (_, overview) = outboxd.get("/overview").await;
    let overview: Value = serde_json::from_str(&overview).expect("JSON");
    let connector = &overview["connectors"][0];
    let gaps = connector["gaps"].as_array().expect("a list of gaps");
    (connector["gaps_stored"] == true).then(|| gaps.clone())
}
