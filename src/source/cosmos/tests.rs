//! Tests of the conditions under which documents are read and changed.

mod mock;

use serde_json::{Value, json};

use super::{
    ClientOptions, CosmosCredentials, CosmosOptions, Database, EventTracker, OutboxOptions,
};
use crate::model::{MappingOptions, TableFilter, TableSelection};
use crate::source::poll::numbered::NumberedRow;
use crate::source::poll::snapshots::StatementSnapshot;
use crate::source::poll::{DeadSelection, Mapped};
use mock::{Documents, update};

fn event(id: &str, key: &str) -> Value {
    let mut event = json!({"id": id, "Key": key, "Type": "OutboxEvent", "Published": false});
    update(&mut event, "Payload", json!("first"));
    event
}

async fn open(documents: Vec<Value>) -> (Database, Documents) {
    let documents = Documents::new(documents.into());
    let options = CosmosOptions {
        endpoint: mock::start(documents.clone()).await,
        login: CosmosCredentials::Key("a2V5".into()),
        renewal: None,
        database: "shop".to_owned(),
        container: "orders".to_owned(),
        columns: vec!["id".to_owned(), "Payload".to_owned()],
        tables: TableSelection::new(TableFilter::new(None, None).unwrap()),
        outbox: OutboxOptions::default(),
        memory: EventTracker::default(),
        client: ClientOptions::default(),
    };
    let source = Mapped {
        options,
        mapping: MappingOptions::default(),
    };
    (Database::open(source).await.unwrap(), documents)
}

async fn read(database: &Database) -> Vec<NumberedRow> {
    let events = database.outbox().take(10).await.unwrap().events;
    let rows = events.iter().map(|(number, event)| NumberedRow {
        number: *number,
        version: event.version(),
    });
    rows.collect()
}

fn marks(documents: &Documents) -> Vec<bool> {
    documents
        .lock()
        .iter()
        .map(|event| event["Published"] == true)
        .collect()
}

#[tokio::test]
async fn queries_match_the_snapshot() {
    let (database, _) = open(Vec::new()).await;
    let mut out = StatementSnapshot::default();

    out.run("read", read(&database)).await;
    for selection in [DeadSelection::All, DeadSelection::Ids(vec!["7".to_owned()])] {
        out.run(
            "discard",
            database.discard_dead(None, &selection, "old", None),
        )
        .await;
    }
    out.add("stranded", &database.outbox().mapping().stranded_sql());
    out.assert_matches("cosmos.txt");
}

#[tokio::test]
async fn mark_reaches_only_the_version_that_was_sent() {
    for is_read_again in [false, true] {
        let (database, documents) = open(vec![event("1", "a"), event("2", "b")]).await;
        let sent = read(&database).await;

        update(&mut documents.lock()[0], "Payload", json!("corrected"));
        update(&mut documents.lock()[1], "Note", json!("never sent"));
        if is_read_again {
            read(&database).await;
        }

        assert_eq!(database.outbox().mark(&sent).await.unwrap(), 1);
        assert_eq!(marks(&documents), [false, true]);
    }
}

#[tokio::test]
async fn documents_with_one_id_in_two_partitions_are_separate_events() {
    let (database, documents) = open(vec![event("1", "a"), event("1", "b")]).await;

    let by_id = DeadSelection::Ids(vec!["1".to_owned()]);
    let discard = database.discard_dead(None, &by_id, "old", Some(1));
    assert_eq!(discard.await.unwrap(), []);

    let sent = read(&database).await;
    database.outbox().mark(&sent[..1]).await.unwrap();
    assert_eq!(marks(&documents), [true, false]);
}

#[tokio::test]
async fn lease_of_another_instance_is_taken_only_after_it_expires() {
    const ID: &str = "outboxd-lease-OutboxEvent";
    for (modified_at, is_expired) in [(u32::MAX, false), (0, true)] {
        let stored =
            json!({"id": ID, "Key": ID, "Holder": "other", "_etag": "new", "_ts": modified_at});
        let (database, _) = open(vec![stored]).await;
        let lease = database.lease();

        let stale_renewal = lease.document().set_holder("old", "former").await;
        assert_eq!(stale_renewal.unwrap(), None);
        assert!(lease.while_held(async { Ok(()) }).await.is_err());
        assert_eq!(lease.try_acquire().await.unwrap(), is_expired);
    }
}
