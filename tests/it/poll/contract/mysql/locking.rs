//! The locks that polling takes on MySQL and MariaDB, and those that it meets.

use outboxd::internals::poll::{DeadSelection, Purge, Sharing};

use super::super::{Fixture, Instance, cases};
use super::{BINARY_KEY, COMPOSITE_KEY, CONVENTIONAL, MySqlFixture};
use crate::support::{WAIT_TIMEOUT, eventually};

pub(super) async fn inserts_are_neither_blocked_nor_awaited<const SERVER: bool>() {
    for keep in ["1", "0"] {
        for sharing in [Sharing::One, Sharing::Rows] {
            Box::pin(poll_between_inserts::<SERVER, CONVENTIONAL>(keep, sharing)).await;
        }
        Box::pin(poll_between_inserts::<SERVER, BINARY_KEY>(
            keep,
            Sharing::Rows,
        ))
        .await;
        Box::pin(poll_between_inserts::<SERVER, COMPOSITE_KEY>(
            keep,
            Sharing::Rows,
        ))
        .await;
    }
}

/// Runs each kind of statement on a table so small that the server would rather scan it, among
/// uncommitted rows. An instance that locks rows keeps the locks of all of these statements, so the
/// inserts after them would meet any lock on a gap.
async fn poll_between_inserts<const SERVER: bool, const TABLE: usize>(
    keep: &str,
    sharing: Sharing,
) {
    let mut fixture = MySqlFixture::<SERVER, TABLE>::create().await;
    fixture.0.set("keep.days", keep);
    let application = fixture.0.open_session().await;
    application
        .execute("SET innodb_lock_wait_timeout = 1; BEGIN")
        .await;
    let mut uncommitted = Vec::new();
    let mut insert = async || {
        let (id, sql) = MySqlFixture::<SERVER, TABLE>::insert_sql("late");
        application.execute(&sql).await;
        uncommitted.push(id);
    };
    fixture.0.execute("SET timestamp = 1e9").await;
    for key in ["a", "b", "c", "d", "e", "f", "g", "h"] {
        fixture.insert(key).await;
        if key == "b" {
            insert().await;
        }
    }

    let mut instance = Instance::start(&fixture, sharing).await;
    let poll = async {
        let read = instance.read(8).await;
        insert().await;
        assert_eq!(instance.reject(&read[0]).await, Some(1));
        assert_eq!(instance.mark(&read[1..]).await, 7);
        let (session, table) = (&instance.session, &instance.table);
        let first = DeadSelection::Ids(vec![read[0].id.clone()]);
        assert_eq!(
            session
                .discard(table, &first, "", None)
                .await
                .unwrap()
                .len(),
            1
        );
        // Without a time of delivery, rows expire by their creation time.
        let expired = if keep == "1" && TABLE != CONVENTIONAL {
            8
        } else {
            0
        };
        let purged = session.purge(table, None, Purge::Delete).await.unwrap();
        assert_eq!(purged.rows, expired);
        assert_eq!(session.backlog(table).await.unwrap().pending, 0);
        for _ in 0..8 {
            insert().await;
        }
        session.unlock_rows().await.unwrap();
    };
    let polled = tokio::time::timeout(WAIT_TIMEOUT, Box::pin(poll)).await;
    polled.expect("polling should not wait for the transaction");

    application.execute("COMMIT").await;
    instance.reset();
    let read = instance.read(uncommitted.len()).await;
    assert_eq!(
        Vec::from_iter(read.into_iter().map(|it| it.id)),
        uncommitted
    );
}

pub(super) async fn mark_holds_no_lock_while_it_waits_for_a_row<const SERVER: bool>() {
    let fixture = MySqlFixture::<SERVER>::create().await;
    for key in ["a", "b", "c"] {
        fixture.insert(key).await;
    }
    let mut instance = Instance::start(&fixture, Sharing::One).await;
    let read = instance.read(3).await;
    let application = fixture.0.open_session().await;
    application
        .execute("BEGIN; UPDATE outbox SET payload = '3' WHERE id = 3")
        .await;

    let update_in_reverse_order = async {
        // This read has its turn only after the mark's first attempt.
        let (session, table) = (&instance.session, &instance.table);
        session.unlock_rows().await.unwrap();
        assert_eq!(session.backlog(table).await.unwrap().pending, 3);
        application
            .execute("UPDATE outbox SET payload = '1' WHERE id = 1; COMMIT")
            .await;
    };
    let (marked, ()) = tokio::join!(biased; instance.mark(&read), update_in_reverse_order);
    assert_eq!(marked, 1);
}

pub(super) async fn instance_without_its_session_cannot_mark<const SERVER: bool>() {
    let fixture = MySqlFixture::<SERVER>::create().await;
    let sessions = format!(
        "SELECT id FROM information_schema.processlist WHERE user = '{}'",
        fixture.0.name
    );
    let end_sessions = async || {
        for id in fixture
            .0
            .query(&sessions)
            .await
            .concat()
            .into_iter()
            .flatten()
        {
            let _ = fixture.0.try_execute(&format!("KILL {id}")).await;
        }
    };
    cases::replaced_instance_cannot_mark(&fixture, end_sessions).await;
}

pub(super) async fn instances_in_different_modes_exclude_each_other<const SERVER: bool>() {
    let fixture = MySqlFixture::<SERVER>::create().await;
    let mut holder = Instance::start(&fixture, Sharing::One).await;
    for (sharing, parts) in [(Sharing::Keys, 64), (Sharing::One, 1)] {
        let mut next = Instance::start(&fixture, sharing).await;
        assert!(next.share.is_empty(), "{sharing:?}");
        let instances = next.session.instances(&next.table).await.unwrap().unwrap();
        let sizes = Vec::from_iter(instances.iter().map(|it| it.parts as usize));
        assert_eq!(sizes, [holder.share.size(), 0]);

        holder.session.unregister(&mut holder.share).await.unwrap();
        eventually("the next instance has the table", async || {
            next.session.claim(&mut next.share).await.unwrap();
            (next.share.size() == parts).then_some(())
        })
        .await;
        holder = next;
    }
}
