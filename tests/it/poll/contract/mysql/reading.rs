//! What reads return on MySQL and MariaDB, and what they cost.

use outboxd::internals::poll::{Batch, HeldRows, ReadRequest, Sharing};

use super::super::{Fixture, Instance, PolledEvent};
use super::{BINARY_KEY, MySqlFixture};
use crate::support::mysql::Server;

impl Instance {
    /// Reads one batch, whose rows are then in flight.
    async fn read_once(&mut self, limit: usize, max_bytes: usize) -> Vec<PolledEvent> {
        let request = ReadRequest {
            max_bytes,
            ..ReadRequest::new(limit, &self.in_flight)
        };
        let read = (self.session).read(&self.table, &self.share, &mut self.cursor, request);
        let Batch::Rows { rows, .. } = read.await.unwrap() else {
            panic!("the batch is stale");
        };
        rows.iter().for_each(|row| self.in_flight.insert(row.id()));
        rows.into_iter().map(|row| self.event(row)).collect()
    }
}

fn keys(events: &[PolledEvent]) -> Vec<&str> {
    events.iter().map(|event| event.key.as_str()).collect()
}

pub(super) async fn keys_and_routes_are_compared_as_bytes<const SERVER: bool>() {
    let fixture = MySqlFixture::<SERVER>::create().await;
    let alter = "ALTER TABLE outbox MODIFY payload text NOT NULL,
        MODIFY partition_key varchar(64) CHARACTER SET latin1";
    fixture.0.execute(alter).await;
    for key in ["a", "A", "á", "a ", "a"] {
        fixture.insert(key).await;
    }
    let mut instance = Instance::start(&fixture, Sharing::One).await;
    let nothing = HeldRows::default();
    let read = instance.read_except(2, &[], &["a", "á", "Ω\\"], &nothing);
    assert_eq!(keys(&read.await), ["A", "a "]);

    let update = "UPDATE outbox SET payload = ELT(id, 'topic', 'Topic', 'topic ', 'x', 'x')";
    fixture.0.execute(update).await;
    let held = HeldRows {
        routes: vec!["topic"],
        blocks_keys: true,
        ..nothing
    };
    instance.reset();
    let read = instance.read_except(3, &[], &[], &held).await;
    assert_eq!(keys(&read), ["A", "á", "a "]);
}

/// A lower id commits after a higher one has been read.
pub(super) async fn row_that_commits_late_is_sent_and_not_overtaken<const SERVER: bool>() {
    let fixture = MySqlFixture::<SERVER>::create().await;
    let (late, (first, insert)) = (
        fixture.0.open_session().await,
        MySqlFixture::<SERVER>::insert_sql("a"),
    );
    late.execute(&format!("BEGIN; {insert}")).await;
    for _ in 0..6 {
        fixture.insert("backlog").await;
    }
    let mut instance = Instance::start(&fixture, Sharing::One).await;
    // The second read lists more rows than it returns.
    for _ in 0..2 {
        assert_eq!(keys(&instance.read_once(2, 1 << 20).await), ["backlog"; 2]);
    }
    late.execute("COMMIT").await;
    let second = fixture.insert("a").await;

    let events = instance.read(4).await.into_iter();
    let ids = events.filter(|it| it.key == "a").map(|it| it.id);
    assert_eq!(Vec::from_iter(ids), [first, second]);
}

/// The rows exceed the server's sort buffer, and are stored in another order.
pub(super) async fn large_rows_are_read_in_order_within_the_byte_limit<const SERVER: bool>() {
    let fixture = MySqlFixture::<SERVER, BINARY_KEY>::create().await;
    for key in ["a", "b", "c", "d", "e"] {
        fixture.insert(key).await;
    }
    let enlarge = "UPDATE outbox SET payload = JSON_ARRAY(REPEAT('x', 400000));
        DROP INDEX processed ON outbox";
    fixture.0.execute(enlarge).await;
    let mut instance = Instance::start(&fixture, Sharing::One).await;
    for expected in [&["a", "b"][..], &["c", "d"], &["e"]] {
        let read = instance.read_once(10, 500_000).await;
        assert_eq!(keys(&read), expected);
        assert_eq!(instance.mark(&read).await, expected.len() as u64);
    }
}

pub(super) async fn mark_that_a_trigger_undoes_is_refused<const SERVER: bool>() {
    let fixture = MySqlFixture::<SERVER>::create().await;
    fixture.insert("a").await;
    fixture.insert("b").await;
    let undo = "CREATE TRIGGER reset BEFORE UPDATE ON outbox FOR EACH ROW
        SET NEW.processed_on_utc = IF(NEW.partition_key = 'b', NULL, NEW.processed_on_utc)";
    fixture.0.execute(undo).await;
    for sharing in [Sharing::One, Sharing::Rows] {
        let mut instance = Instance::start(&fixture, sharing).await;
        let rows = Vec::from_iter(instance.read(2).await.into_iter().map(|it| it.handle));
        let (session, table) = (&instance.session, &instance.table);
        let error = session.mark_delivered(table, &rows).await.unwrap_err();
        assert!(error.to_string().contains("still pending"), "{error}");
        session.unlock_rows().await.unwrap();
        assert_eq!(session.backlog(table).await.unwrap().pending, 2);
    }
}

pub(super) async fn migration_is_noticed_before_rows_are_returned<const SERVER: bool>() {
    let fixture = MySqlFixture::<SERVER>::create().await;
    let mut instance = Instance::start(&fixture, Sharing::One).await;
    let mut version = instance.session.catalog_version().await.unwrap();
    fixture.insert("a").await;
    assert_eq!(instance.session.catalog_version().await.unwrap(), version);

    let name = &fixture.0.name;
    for change in [
        "CREATE INDEX other ON outbox (message_id)",
        &format!("REVOKE DELETE ON outbox FROM {name}"),
        "ALTER TABLE outbox MODIFY partition_key varbinary(64)",
    ] {
        fixture.0.execute(change).await;
        let next = instance.session.catalog_version().await.unwrap();
        assert_ne!(std::mem::replace(&mut version, next), version, "{change}");
    }
    let request = ReadRequest::new(1, &instance.in_flight);
    let read = (instance.session).read(
        &instance.table,
        &instance.share,
        &mut instance.cursor,
        request,
    );
    let error = read.await.err().expect("the read should fail");
    assert!(error.to_string().contains("was altered"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn larger_backlog_costs_no_more_per_event() {
    for server in [Server::dedicated(), Server::dedicated().mariadb()] {
        let server = server.start();
        let small = rows_examined_per_event(&server, 1_000).await;
        let large = rows_examined_per_event(&server, 10_000).await;
        println!("{}: {small} and {large} rows per event", server.version());
        assert!(large <= small * 1.1, "{small} and {large}");
    }
}

/// Drains a backlog that follows as many delivered rows.
async fn rows_examined_per_event(server: &Server, events: usize) -> f64 {
    let fixture = MySqlFixture::<false>::on(server).await;
    let rows =
        (0..2 * events).map(|it| format!("('', '{{}}', 'a', IF({it} < {events}, NOW(), NULL))"));
    let insert = format!(
        "INSERT INTO outbox (message_id, payload, partition_key, processed_on_utc) VALUES {}",
        Vec::from_iter(rows).join(", ")
    );
    fixture.0.execute(&insert).await;
    let mut instance = Instance::start(&fixture, Sharing::One).await;
    let examined = async || -> f64 {
        let status = "SHOW GLOBAL STATUS LIKE 'Handler\\_read\\_%'";
        let rows = fixture.0.query(status).await;
        rows.iter()
            .map(|row| row[1].as_ref().unwrap().parse::<f64>().unwrap())
            .sum()
    };
    let (before, mut marked) = (examined().await, 0);
    while marked < events {
        let read = instance.read_once(100, 1 << 20).await;
        marked += instance.mark(&read).await as usize;
        instance.in_flight = Default::default();
    }
    (examined().await - before) / events as f64
}
