//! Reads the state that outboxd stores in a publication's comment, or as the same text in a topic.

use serde_json::Value;

use crate::support::database::TestDatabase;
use crate::support::role::state_topic;
use crate::support::{eventually, topic};

/// Returns the latest revision in the offsets topic.
fn read_topic(database: &TestDatabase) -> Option<Value> {
    let kafka = &database.services.kafka;
    let name = state_topic(database);
    if !topic::exists(kafka, &name) {
        return None;
    }

    let records = topic::read_all(kafka, &name);
    let values = records
        .iter()
        .filter_map(|record| serde_json::from_slice::<Value>(record.value.as_ref()?).ok());
    let latest = values
        .clone()
        .max_by_key(|value| value["revision"].as_u64())?;
    let mut stored = parse(latest["state"].as_str()?, database)?;

    // A command's decisions also apply to a revision that was written at the same time.
    let mut amendments =
        values.filter_map(|value| value["decisions"].as_str()?.parse::<Value>().ok());
    let decisions = amendments.next_back().unwrap_or_default();
    for closed in decisions["closed"].as_array().into_iter().flatten() {
        let open = stored["open"].as_array_mut()?;
        open.retain(|gap| gap["id"] != closed[0] || gap["until_xid"] != closed[1]);
    }
    Some(stored)
}

/// Returns the stored checkpoint and gaps, or `None` if nothing has been stored yet.
pub(crate) async fn read(database: &TestDatabase) -> Option<Value> {
    let sql = "SELECT string_agg(description, ';') FROM pg_description
               WHERE classoid = 'pg_publication'::regclass AND description LIKE '%outboxd gaps of %'";
    match database.query_text(sql).await {
        Some(comment) => parse(&comment, database),
        None => read_topic(database),
    }
}

fn parse(comment: &str, database: &TestDatabase) -> Option<Value> {
    let prefix = format!("outboxd gaps of {}: ", database.name);
    let mut parts = comment.split(';');
    let json = parts.find_map(|part| part.trim().strip_prefix(&prefix))?;
    Some(serde_json::from_str(json).expect("the stored gaps should be JSON"))
}

/// Returns the end of the WAL in the form in which a checkpoint stores it.
pub(super) async fn wal_end(database: &TestDatabase) -> u64 {
    let sql = "SELECT (pg_current_wal_insert_lsn() - '0/0')::text";
    database.query_text(sql).await.unwrap().parse().unwrap()
}

/// Waits for a checkpoint at or after `position`, and returns its fingerprint. A process stores one
/// soon after it acquires the slot, together with the gaps that it has found.
pub(crate) async fn wait_for_checkpoint(database: &TestDatabase, position: u64) -> Value {
    eventually("outboxd stores a checkpoint", async || {
        let checkpoint = read(database).await?["checkpoint"].take();
        (checkpoint["mark"]["lsn"].as_u64()? >= position).then(|| checkpoint["fingerprint"].clone())
    })
    .await
}

/// Waits until outboxd has noticed a change to the publication, and stored any resulting gap.
pub(crate) async fn wait_for_new_fingerprint(database: &TestDatabase, old: &Value) {
    eventually("outboxd notices the changed publication", async || {
        let stored = read(database).await?;
        (stored["checkpoint"].get("fingerprint")? != old).then_some(())
    })
    .await;
}

/// Waits until every gap has been audited and closed, and returns the unverified period or null.
pub(crate) async fn wait_until_none_is_open(database: &TestDatabase) -> Value {
    eventually("no gap is stored", async || {
        let stored = read(database).await?;
        (stored["open"].as_array()?.is_empty()).then(|| stored["unverified"].clone())
    })
    .await
}
