//! Optional headers carry each event's WAL position so consumers can detect gaps and duplicates.

use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::proxy::{Fault, Proxy};
use crate::support::services::Services;
use crate::support::topic::{self, Record};

const ROWS: usize = 5000;

fn position(record: &Record) -> [String; 3] {
    ["lsn", "sequence", "commit.time"].map(|name| {
        let header = record.header(&format!("__outboxd.position.{name}"));
        header.expect(name)
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn sequence_numbers_continue_across_reconnect_within_transaction() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let topic = format!("{}.claim.events", database.name);
    let proxy = Proxy::with_postgres_target(database.services.pg_port).await;
    let mut setup = Setup::new(&database);
    setup.use_database_proxy(&proxy);
    setup.set("outboxd.position.headers", "true");
    let mut outboxd = setup.start().await;

    // At this rate, the transaction would take over a minute.
    proxy.set_fault(Fault::Throttled(8000));
    // Updates, deletes and rows of other tables do not count as events.
    database
        .execute(&format!(
            "CREATE TABLE other (n int);
             INSERT INTO outbox SELECT gen_random_uuid(), 'claim', 'k', 't', '{{}}' FROM generate_series(1, {ROWS});
             INSERT INTO other VALUES (1);
             DELETE FROM outbox WHERE aggregate_type = 'claim';
             INSERT INTO outbox VALUES (gen_random_uuid(), 'claim', 'k', 't', '{{}}')"
        ))
        .await;
    topic::read_until(&database.services.kafka, &topic, |records| {
        !records.is_empty()
    });

    proxy.set_fault_for_new_connections(Fault::None);
    proxy.cut();
    outboxd.wait_for_reconnects(1).await;
    database.insert_event("k", "{}").await;
    database.wait_until_confirmed().await;

    let records = topic::read_all(&database.services.kafka, &topic);
    assert_eq!(records.len(), ROWS + 2, "there should be no duplicates");
    let positions: Vec<_> = records.iter().map(position).collect();
    let (last, first_transaction) = positions.split_last().unwrap();
    let [lsn, _, time] = &first_transaction[0];
    for (number, actual) in first_transaction.iter().enumerate() {
        assert_eq!(actual, &[lsn.clone(), number.to_string(), time.clone()]);
    }
    assert_eq!(last[1], "0");
    assert!(last[0] != *lsn && last[2] > *time);
    let committed: i64 = time.parse().unwrap();
    let now = database
        .query_text("SELECT (extract(epoch FROM now()) * 1000000)::bigint::text")
        .await;
    let now: i64 = now.unwrap().parse().unwrap();
    assert!(committed <= now && now - committed < 3_600_000_000);
    println!("first position: {:?}", positions[0]);
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}
