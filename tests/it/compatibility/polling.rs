//! Tests that the polling API as of commit 7c445c1 still reads, marks and deletes rows.

use std::ops::ControlFlow;

use outboxd::relay::findings::Severity;
use outboxd::relay::{
    PolledConfig, PolledDatabase, PolledTables, look_at_polled_tables, peek_polled,
};
use outboxd::source::postgres::{RowQuery, RowReader, RowSelection, Share};

use crate::poll::contract::load;
use crate::sqlserver::cdc::CdcFixture;
use crate::support::cosmos::MockCosmos;
use crate::support::outboxd::Setup;
use crate::support::polled::PolledOutbox;
use crate::support::services::Services;

/// Reads and marks the only pending row of the connector's table, which must have the given `id`.
async fn assert_row_is_read_and_marked(setup: Setup, id: &str) {
    let config = load(setup);
    let config = PolledConfig::of(&config).unwrap();
    let (findings, _) = look_at_polled_tables(config, |_| ()).await;
    assert_eq!(
        findings.iter().map(|item| item.severity).min(),
        Some(Severity::Ok)
    );
    let mut peeked = 0;
    let mut count = |_| {
        peeked += 1;
        ControlFlow::Continue(())
    };
    peek_polled(config, &mut count).await.unwrap();
    assert_eq!(peeked, 1);

    let (database, polled_tables) = PolledTables::open(config).await.unwrap();
    let (table, queue) = (&polled_tables.tables[0], &polled_tables.tables[0].queue);
    let share = Share::unclaimed(table.outbox.table.id);
    let batch = database
        .take(queue, &share, RowQuery::first(10))
        .await
        .unwrap();
    let columns = table.outbox.relation().columns;
    let id_column = columns
        .iter()
        .position(|item| item.name == table.id)
        .unwrap();
    assert_eq!(batch.rows[0].row().text(id_column).unwrap(), Some(id));
    let number = batch.rows[0].number;
    assert_eq!(
        database.refuse(queue, number, "test").await.unwrap(),
        Some(1)
    );
    assert_eq!(database.settle(queue, &mut [number]).await.unwrap(), 1);
    let remaining = database
        .take(queue, &share, RowQuery::first(10))
        .await
        .unwrap();
    assert!(remaining.rows.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_are_read_and_marked_by_number_on_every_database() {
    let polled = PolledOutbox::with_claims(Services::shared()).await;
    let id = polled.write_claim("CLM-1", "submitted").await;
    Box::pin(assert_row_is_read_and_marked(
        polled.instance_setup("single"),
        &id,
    ))
    .await;

    let mut captured = CdcFixture::new();
    captured.submit(0..1);
    Box::pin(assert_row_is_read_and_marked(
        captured.setup,
        &captured.written[0],
    ))
    .await;

    let cosmos = MockCosmos::start(1, &[]);
    let (_, id) = cosmos.write_orders(1, 1, 1).remove(0);
    Box::pin(assert_row_is_read_and_marked(cosmos.connector_setup(), &id)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn delete_events_filters_by_id_and_route() {
    let polled = PolledOutbox::with_claims(Services::shared()).await;
    let ids = [
        polled.write_claim("CLM-1", "submitted").await,
        polled.write_claim("CLM-1", "approved").await,
    ];
    let config = load(polled.instance_setup("single"));
    let (database, polled_tables) = PolledTables::open(PolledConfig::of(&config).unwrap())
        .await
        .unwrap();
    let PolledDatabase::Postgres(database) = database else {
        panic!("expected a PostgreSQL database");
    };
    let (table, outbox) = (&polled_tables.tables[0], &polled_tables.tables[0].outbox);
    let columns = outbox.relation().columns;
    let id = columns
        .iter()
        .find(|column| column.name == table.id)
        .unwrap();
    let routes = ["ClaimApproved".to_owned()];
    let deleted = database.delete_events(outbox, (id, &ids), ("type", &routes));
    assert_eq!(deleted.await.unwrap(), 1);
    let reader = RowReader::begin(database, 14, None).await.unwrap();
    assert_eq!(
        reader
            .count(outbox, &RowSelection::default())
            .await
            .unwrap(),
        1
    );
}
