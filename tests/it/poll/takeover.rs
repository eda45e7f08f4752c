//! Recovery from a publisher or a connection that is frozen but still open.

use super::mapping::{MappedTable, Shape, sent};
use crate::support::eventually;
use crate::support::proxy::{Fault, Proxy};

#[tokio::test(flavor = "multi_thread")]
async fn standby_replaces_a_frozen_publisher() {
    let table = MappedTable::create(Shape::Uuid, &[]).await;
    let mut first = table.setup.spawn();
    first.wait_until_publishing().await;
    let standby_setup = table.another_setup();
    let mut second = standby_setup.spawn();
    second.wait_for_cause("standby").await;
    first.freeze().await;
    // A read that is under way could still return the next row, which would be sent twice.
    let active = "SELECT max(pid)::text FROM pg_stat_activity
                  WHERE datname = current_database() AND state = 'active' AND pid <> pg_backend_pid()";
    eventually("no read is under way", async || {
        table
            .database
            .query_text(active)
            .await
            .is_none()
            .then_some(())
    })
    .await;
    table.insert("a1").await;
    table.wait_until("a1", "status = 'SENT'").await;

    first.signal("CONT");
    first.wait_for_cause("standby").await;
    table.insert("a2").await;
    table.wait_until("a2", "status = 'SENT'").await;
    assert_eq!((first.stop().await, second.stop().await), (0, 0));
    assert_eq!(
        (sent(&first), sent(&second)),
        (String::new(), "a1 a2".to_owned())
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn silent_connection_is_replaced() {
    let mut table = MappedTable::create(Shape::Uuid, &[]).await;
    let proxy = Proxy::with_postgres_target(table.database.services.pg_port).await;
    table.setup.use_database_proxy(&proxy);
    let mut outboxd = table.setup.spawn();
    outboxd.wait_until_publishing().await;
    for link in proxy.links() {
        link.set_fault(Fault::HalfOpen);
    }
    table.insert("a1").await;
    table.wait_until("a1", "status = 'SENT'").await;
    assert!(outboxd.log().contains("no response within 70 s"));
    assert_eq!(outboxd.stop().await, 0);
}
