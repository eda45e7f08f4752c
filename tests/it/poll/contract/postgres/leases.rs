//! The contract and fencing for instances that coordinate through a lease table.

use outboxd::internals::poll::{RowHandle, Sharing};

use super::{Fixture, Instance, LEASED, PostgresFixture, contract_tests};

contract_tests!(PostgresFixture<LEASED>: instances_sharing_table_read_each_row_once);

#[tokio::test(flavor = "multi_thread")]
async fn replaced_instance_cannot_mark_rows() {
    let fixture = PostgresFixture::<LEASED>::create().await;
    fixture.insert("a").await;
    let mut frozen = Instance::start(&fixture, Sharing::One).await;
    let events = frozen.read(1).await;
    assert!(
        Instance::start(&fixture, Sharing::Keys)
            .await
            .share
            .is_empty()
    );

    let expire = "UPDATE outboxd_leases SET expires_at = now()";
    fixture.0.execute(expire).await;
    let mut successor = Instance::start(&fixture, Sharing::One).await;
    assert!(!successor.share.is_empty());
    let rows: Vec<RowHandle> = events.into_iter().map(|event| event.handle).collect();
    let outcome = frozen.session.mark_delivered(&frozen.table, &rows).await;
    let error = outcome.unwrap_err().to_string();
    assert!(error.contains("did not renew its lease"), "{error}");
    assert_eq!(successor.read(1).await.len(), 1);
}
