//! Tests the deprecated items of `source::postgres` against a real server.

use outboxd::config::{self, Environment};
use outboxd::model::Lsn;
use outboxd::source::postgres::pgoutput::{self, Message};
use outboxd::source::postgres::walmsg::{self, WalMessage};
use outboxd::source::postgres::{
    Database, Inbound, Password, PublicationFacts, ReplicationStream, RowSelection, Snapshot,
    SourceOptions, StreamEvent, create_slot, publication_comment, view_slot,
};

use crate::support::WAIT_TIMEOUT;
use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::services::Services;

/// Creates a database with a published outbox and no slot. Returns it with its source options and
/// a library session.
async fn create_published_outbox() -> (TestDatabase, SourceOptions, Database) {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let publish = format!("CREATE PUBLICATION {} FOR TABLE outbox", database.name);
    database.execute(&publish).await;
    let file = Setup::new(&database)
        .with_bootstrap_override()
        .write_connector_file();
    let loaded = config::load(&file, None, &[], &Environment::default()).unwrap();
    let options = loaded.config.into_postgres().unwrap().source;
    let session = Database::connect(&options).await.unwrap();
    (database, options, session)
}

/// Returns the slot's confirmed position. Its text differs between versions, because PostgreSQL 19
/// pads it with zeros.
async fn confirmed_position(database: &TestDatabase) -> Lsn {
    let text = database.slot_column("confirmed_flush_lsn").await.unwrap();
    text.parse().unwrap()
}

/// Returns the raw pgoutput message of the first insert in the stream, as text.
async fn read_first_insert(mut stream: ReplicationStream, mut inbound: Inbound) -> String {
    let read = async {
        loop {
            while let Some(data) = stream.data(&inbound).unwrap() {
                if let WalMessage::XLogData(change) = walmsg::parse(data).unwrap()
                    && let Message::Insert { .. } = pgoutput::decode(change.data).unwrap()
                {
                    return String::from_utf8_lossy(change.data).into_owned();
                }
                inbound.consume_copy_data().unwrap();
            }
            match stream.event(&mut inbound).unwrap() {
                StreamEvent::NeedsMore => {
                    stream.receive(&mut inbound).await.unwrap();
                }
                StreamEvent::Passed => {}
                StreamEvent::Ended => panic!("the stream ended before an insert"),
            }
        }
    };
    let insert = tokio::time::timeout(WAIT_TIMEOUT, read).await;
    insert.expect("timed out waiting for an insert")
}

#[tokio::test(flavor = "multi_thread")]
async fn view_slot_returns_slot_created_by_create_slot() {
    let (database, options, session) = create_published_outbox().await;
    assert_eq!(view_slot(&session, &options.slot).await.unwrap(), None);

    let position = create_slot(&session, &options.slot).await.unwrap();
    assert_eq!(database.slot_column("plugin").await.unwrap(), "pgoutput");
    assert_eq!(confirmed_position(&database).await, position);

    let view = view_slot(&session, &options.slot).await.unwrap().unwrap();
    assert_eq!((view.confirmed_flush, view.active), (Some(position), false));

    let error = create_slot(&session, &options.slot).await.unwrap_err();
    assert!(error.to_string().contains("already exists"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn kept_snapshot_creates_slot_that_starts_after_its_rows() {
    let (database, options, session) = create_published_outbox().await;
    database.insert_event("before", "{}").await;
    let snapshot = Snapshot::begin(&options, session.server()).await.unwrap();
    let later = database.insert_event("after", "{}").await;

    let facts = session.stream_facts(&options).await.unwrap();
    let all = RowSelection::default();
    let rows = snapshot.rows().count(&facts.tables[0], &all).await;
    assert_eq!(rows.unwrap(), 1);
    assert_eq!(database.slot_column("slot_name").await, None);

    snapshot.keep(&options.slot).await.unwrap();
    assert_eq!(database.slot_column("temporary").await.unwrap(), "false");
    let started = ReplicationStream::start(&options, session.server(), None).await;
    let (stream, inbound, _) = started.unwrap();
    let insert = read_first_insert(stream, inbound).await;
    assert!(insert.contains(&later.to_string()), "{insert}");
}

#[tokio::test(flavor = "multi_thread")]
async fn peek_reads_pending_events_while_the_slot_is_in_use() {
    let (database, options, session) = create_published_outbox().await;
    let position = session.create_slot(&options).await.unwrap();
    let pending = database.insert_event("pending", "{}").await;
    let reader = ReplicationStream::start(&options, session.server(), None).await;
    let _reader = reader.unwrap();

    let peeked = ReplicationStream::peek(&options, session.server()).await;
    let (stream, inbound) = peeked.unwrap();
    let insert = read_first_insert(stream, inbound).await;
    assert!(insert.contains(&pending.to_string()), "{insert}");
    assert_eq!(confirmed_position(&database).await, position);
}

#[tokio::test(flavor = "multi_thread")]
async fn fixed_password_is_used_for_authentication() {
    let (_database, mut options, _) = create_published_outbox().await;
    options.password = Some(Password::fixed("postgres".into()));
    assert!(Database::connect(&options).await.is_ok());

    options.password = Some(Password::fixed("wrong".into()));
    let error = Database::connect(&options)
        .await
        .err()
        .expect("authentication should fail");
    let message = error.to_string();
    assert!(message.contains("authentication failed"), "{message}");
}

#[tokio::test(flavor = "multi_thread")]
async fn publication_comment_adds_marker_once_and_keeps_existing_text() {
    let (database, options, _) = create_published_outbox().await;
    let marker = format!("outboxd slot={}", database.name);
    let marked = format!("owned by billing; {marker}");
    assert_eq!(publication_comment(&options, None), marker);
    for (before, expected) in [
        (None, &marker),
        (Some(""), &marker),
        (Some("owned by billing"), &marked),
        (Some(marked.as_str()), &marked),
    ] {
        let facts = PublicationFacts {
            comment: before.map(str::to_owned),
            ..PublicationFacts::default()
        };
        assert_eq!(&publication_comment(&options, Some(&facts)), expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn outbox_facts_report_whether_table_is_partitioned() {
    let (database, options, session) = create_published_outbox().await;
    let facts = session.stream_facts(&options).await.unwrap();
    assert!(!facts.tables[0].partitioned);

    database
        .execute(
            "ALTER TABLE outbox RENAME TO template;
             CREATE TABLE outbox (LIKE template) PARTITION BY HASH (id);
             DROP TABLE template",
        )
        .await;
    let facts = session.stream_facts(&options).await.unwrap();
    assert!(facts.tables[0].partitioned);
}
