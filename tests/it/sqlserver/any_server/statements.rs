//! Tests of the individual SQL statements that the source executes.

use outboxd::internals::poll::{DeadSelection, Keep, NumberedRow, RowQuery, Share, Sharing};
use outboxd::internals::sqlserver::Database;

use crate::sqlserver::queue::{queue, read_batch, row_numbers};
use crate::sqlserver::server::TestServer;
use crate::sqlserver_mock::application::{ADD_LEASE_COLUMN, LEASE_ALL_ROWS};

async fn connect(server: &TestServer) -> Database {
    let database = Database::connect(&server.options()).await;
    database.expect("the connection succeeds")
}

#[tokio::test(flavor = "multi_thread")]
async fn reads_skip_uncommitted_rows_and_rows_are_marked_once() {
    let server = TestServer::with_messages().await;
    let database = connect(&server).await;
    let queue = queue(&database, Keep::Days(7)).await;
    let table = queue.relation().id;
    let mut share = database.join(table, Sharing::One).await.unwrap();
    assert_eq!(database.take_share(&mut share).await.unwrap(), 0);
    assert!(!share.is_empty());

    let late = server.begin().await;
    let first = late.write("CLM-1", "ClaimSubmitted").await;
    let second = server.write("CLM-2", "ClaimSubmitted").await;
    let batch = read_batch(&database, &queue, &share, &[]).await.unwrap();
    assert_eq!(row_numbers(&batch), [second.number]);
    let row = batch.rows[0].row();
    assert_eq!(
        row.get(1).unwrap(),
        Some(second.id.as_str()),
        "the id should be in upper case"
    );
    assert_eq!(row.get(4).unwrap(), Some("CLM-2"));
    late.commit().await;
    let batch = read_batch(&database, &queue, &share, &[second.number])
        .await
        .unwrap();
    assert_eq!(
        row_numbers(&batch),
        [first.number],
        "a late commit should also be read"
    );

    let both = [second.number, first.number];
    assert_eq!(
        database
            .mark(&queue, &mut NumberedRow::any_versions(&both))
            .await
            .unwrap(),
        2
    );
    assert_eq!(
        database
            .mark(&queue, &mut NumberedRow::any_versions(&both))
            .await
            .unwrap(),
        0
    );
    let batch = read_batch(&database, &queue, &share, &[]).await.unwrap();
    assert!(batch.rows.is_empty());
    assert_eq!(
        database.clean_up(&queue, i64::MIN).await.unwrap(),
        (None, 0)
    );
    server.assert_no_unknown_statements();
}

/// Only a real server can fail this, by scanning the small table or its index of pending rows.
#[tokio::test(flavor = "multi_thread")]
async fn mark_does_not_wait_for_an_open_insert() {
    let server = TestServer::with_messages().await;
    let database = connect(&server).await;
    let open = server.begin().await;
    open.write("CLM-1", "ClaimSubmitted").await;
    for keep in [Keep::Days(7), Keep::NotAtAll] {
        let (queue, mut numbers) = (queue(&database, keep).await, Vec::new());
        for _ in 0..11 {
            numbers.push(server.write("CLM-2", "ClaimSubmitted").await.number);
        }
        assert_eq!(
            database
                .mark(&queue, &mut NumberedRow::any_versions(&numbers))
                .await
                .unwrap(),
            11
        );
    }
    open.commit().await;
    server.assert_no_unknown_statements();
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_row_can_be_listed_retried_and_discarded() {
    let server = TestServer::with_messages().await;
    let database = connect(&server).await;
    let queue = queue(&database, Keep::Days(7)).await;
    let written = server.write("CLM-1", "ClaimSubmitted").await;
    for attempts in [1, 2] {
        let rejection = database.record_rejection(
            &queue,
            NumberedRow::any_version(written.number),
            "too large",
        );
        assert_eq!(rejection.await.unwrap(), Some(attempts));
    }
    assert_eq!(database.dead_keys(&queue, 10).await.unwrap(), ["CLM-1"]);
    let backlog = database.backlog(&queue).await.unwrap();
    assert_eq!((backlog.pending, backlog.dead), (0, 1));
    let all = DeadSelection::All;
    let dead = database.dead_rows(&queue, "MessageId", &all, 10).await;
    let dead = dead.unwrap();
    assert_eq!(
        (dead[0].id.as_str(), dead[0].attempts),
        (written.id.as_str(), Some(2))
    );
    assert_eq!(dead[0].error.as_deref(), Some("too large"));

    assert_eq!(
        database
            .retry(&queue, "MessageId", &all)
            .await
            .unwrap()
            .len(),
        1
    );
    assert_eq!(database.backlog(&queue).await.unwrap().pending, 1);
    let by_id = DeadSelection::Ids(vec![written.id.to_lowercase()]);
    let discarded = database.discard(&queue, "MessageId", &by_id, "a test");
    assert_eq!(discarded.await.unwrap().len(), 1);
    assert_eq!(database.backlog(&queue).await.unwrap().pending, 0);
    server.assert_no_unknown_statements();
}

#[tokio::test(flavor = "multi_thread")]
async fn instances_share_keys_and_disconnect_releases_locks() {
    let server = TestServer::with_messages().await;
    let (first_db, second_db) = (connect(&server).await, connect(&server).await);
    let queue = queue(&first_db, Keep::NotAtAll).await;
    let table = queue.relation().id;
    for claim in 0..50 {
        server
            .write(&format!("CLM-{claim}"), "ClaimSubmitted")
            .await;
    }
    let mut first = first_db.join(table, Sharing::Keys).await.unwrap();
    first_db.take_share(&mut first).await.unwrap();
    assert_eq!(
        row_numbers(&read_batch(&first_db, &queue, &first, &[]).await.unwrap()).len(),
        50
    );
    let mut second = second_db.join(table, Sharing::Keys).await.unwrap();
    let surplus = first_db.take_share(&mut first).await.unwrap();
    first_db.release_parts(&mut first, surplus).await.unwrap();
    second_db.take_share(&mut second).await.unwrap();
    assert_eq!((first.size(), second.size()), (32, 32));
    let mut all = row_numbers(&read_batch(&first_db, &queue, &first, &[]).await.unwrap());
    let others = row_numbers(&read_batch(&second_db, &queue, &second, &[]).await.unwrap());
    assert!(!all.is_empty() && !others.is_empty());
    all.extend(others);
    all.sort_unstable();
    assert_eq!(
        all,
        (1..=50).collect::<Vec<_>>(),
        "each row should belong to exactly one instance"
    );

    let third_db = connect(&server).await;
    let mut exclusive_share = third_db.join(table, Sharing::One).await.unwrap();
    drop(first_db);
    crate::support::eventually("the second instance takes over", async || {
        third_db.take_share(&mut exclusive_share).await.unwrap();
        assert!(
            exclusive_share.is_empty(),
            "an instance that needs all keys should wait"
        );
        second_db.take_share(&mut second).await.unwrap();
        (second.size() == 64).then_some(())
    })
    .await;
    let row_ids = [1, 2, 3];
    assert_eq!(
        second_db
            .mark(&queue, &mut NumberedRow::any_versions(&row_ids))
            .await
            .unwrap(),
        3,
        "the rows should be deleted"
    );
    assert_eq!(server.messages().await.len(), 47);
    server.assert_no_unknown_statements();
}

#[tokio::test(flavor = "multi_thread")]
async fn leased_or_locked_rows_are_skipped() {
    let server = TestServer::with_messages().await;
    server.run(ADD_LEASE_COLUMN).await;
    let database = connect(&server).await;
    let queue = queue(&database, Keep::Days(7)).await;
    let table = queue.relation().id;
    let share = database.join(table, Sharing::Rows).await.unwrap();
    server.write("CLM-1", "ClaimSubmitted").await;
    server.run(&LEASE_ALL_ROWS.replace("{}", "1")).await;
    let batch = read_batch(&database, &queue, &share, &[]).await.unwrap();
    assert!(batch.rows.is_empty(), "a leased row should be skipped");
    database.release_rows().await.unwrap();
    server.run(&LEASE_ALL_ROWS.replace("{}", "-1")).await;
    let batch = read_batch(&database, &queue, &share, &[]).await.unwrap();
    assert_eq!(row_numbers(&batch), [1], "the lease should have expired");

    let second_db = connect(&server).await;
    let batch = read_batch(&second_db, &queue, &share, &[]).await.unwrap();
    assert!(
        batch.rows.is_empty(),
        "a row locked by another instance should be skipped"
    );
    database.release_rows().await.unwrap();
    let batch = read_batch(&second_db, &queue, &share, &[]).await.unwrap();
    assert_eq!(row_numbers(&batch), [1]);
    server.assert_no_unknown_statements();
}

#[tokio::test(flavor = "multi_thread")]
async fn exclusion_lists_can_exceed_parameter_limit() {
    let server = TestServer::with_messages().await;
    let database = connect(&server).await;
    let queue = queue(&database, Keep::Days(7)).await;
    for claim in ["O'Neil-7", "CLM-1", "CLM-2"] {
        server.write(claim, "ClaimSubmitted").await;
    }
    let keys: Vec<String> = (0..3000).map(|number| format!("O'Neil-{number}")).collect();
    let request = RowQuery {
        without_keys: keys.iter().map(String::as_str).collect(),
        without: (3..3000).collect(),
        ..RowQuery::first(100)
    };
    let share = Share::unclaimed(queue.relation().id);
    assert_eq!(
        row_numbers(&database.take(&queue, &share, request).await.unwrap()),
        [2]
    );
}
