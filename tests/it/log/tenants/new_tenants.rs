//! A new tenant's outbox is published, and its earlier rows precede its streamed events.

use std::cell::Cell;

use super::fixture::{Tenants, create, insert};
use crate::log::gap_matrix::comment;
use crate::support::database::execute;
use crate::support::eventually;
use crate::support::missing_events::{
    reports_gap, run_as_printed, wait_for_open_gap, wait_until_gaps_close,
};
use crate::support::services::skip_before_postgres;

fn numbers(last: usize) -> Vec<usize> {
    (1..=last).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_written_before_during_and_after_publication_arrive_once_in_order() {
    if skip_before_postgres(15) {
        return;
    }
    let tenants = Tenants::new().await;
    let outboxd = tenants.setup.start().await;
    tenants
        .run(&[tenants.owned(2), insert(2, 1, 50), tenants.owned(3)])
        .await;
    let (session, is_published) = (tenants.database.open_session().await, Cell::new(false));
    let write = async {
        let (mut last, mut remaining) = (50, 20);
        while remaining > 0 {
            last += 1;
            execute(&session, &insert(2, last, last)).await;
            remaining -= usize::from(is_published.get());
        }
        last
    };
    let watch = async {
        tenants.wait_until_published(2).await;
        is_published.set(true);
    };
    let (last, ()) = tokio::join!(write, watch);
    drop(session);
    assert_eq!(
        tenants.delivered(2).await,
        numbers(last),
        "{}",
        outboxd.log()
    );

    tenants.wait_until_published(3).await;
    tenants.run(&[insert(3, 1, 2)]).await;
    assert_eq!(tenants.delivered(3).await, [1, 2]);
    tenants.wait_until_no_gap_is_stored().await;
}

/// Its row would be neither in the snapshot nor in the stream if the table were published at once.
#[tokio::test(flavor = "multi_thread")]
async fn open_transaction_delays_only_its_own_tenant() {
    if skip_before_postgres(15) {
        return;
    }
    let tenants = Tenants::new().await;
    assert_eq!(tenants.setup.start().await.stop().await, 0);
    tenants
        .run(&[tenants.owned(2), tenants.owned(3), insert(3, 1, 2)])
        .await;
    let writer = tenants.database.open_session().await;
    execute(&writer, &format!("BEGIN; {}", insert(2, 1, 1))).await;
    tenants
        .setup
        .run_command("check", &[])
        .assert_exit(0, &["does not include the new table t2.outbox"]);

    let outboxd = tenants.setup.start().await;
    tenants.wait_until_published(3).await;
    assert_eq!(tenants.delivered(3).await, [1, 2]);
    outboxd
        .wait_for_log("opened: the events of t2.outbox")
        .await;
    assert!(!tenants.is_published(2).await);
    tenants.assert_delivers(&outboxd, 1).await;

    execute(&writer, &format!("{} COMMIT", insert(2, 2, 2))).await;
    drop(writer);
    tenants.wait_until_published(2).await;
    assert_eq!(tenants.delivered(2).await, [1, 2]);
    tenants.wait_until_no_gap_is_stored().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn earlier_rows_still_come_first_after_a_crash() {
    if skip_before_postgres(15) {
        return;
    }
    let mut tenants = Tenants::new().await;
    assert_eq!(tenants.setup.start().await.stop().await, 0);
    tenants.run(&[tenants.owned(2), insert(2, 1, 30)]).await;
    let failpoint = (
        "FAILPOINTS".to_owned(),
        "after-enqueue=5*off->return".to_owned(),
    );
    tenants.setup.environment.push(failpoint);
    tenants.setup.spawn().wait_for_crash().await;
    tenants.setup.environment.pop();
    assert!(tenants.is_published(2).await);
    tenants.run(&[insert(2, 31, 33)]).await;

    let _outboxd = tenants.setup.start().await;
    let mut first_deliveries = Vec::new();
    for number in tenants.delivered(2).await {
        if !first_deliveries.contains(&number) {
            first_deliveries.push(number);
        }
    }
    assert_eq!(first_deliveries, numbers(33));
    tenants.wait_until_no_gap_is_stored().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_deleted_before_publication_leave_a_gap_open() {
    let tenants = Tenants::new().await;
    assert_eq!(tenants.setup.start().await.stop().await, 0);
    let delete = "DELETE FROM t2.outbox WHERE payload = '2';".to_owned();
    tenants
        .run(&[tenants.owned(2), insert(2, 1, 3), delete])
        .await;
    let deleted = "SELECT n_tup_del::text FROM pg_stat_user_tables WHERE schemaname = 't2'";
    eventually("the deletion is counted", async || {
        (tenants.database.query_text(deleted).await? == "1").then_some(())
    })
    .await;
    let outboxd = tenants.setup.start().await;
    let gap = wait_for_open_gap(&outboxd, "unknown").await;
    assert!(gap.description.contains("t2.outbox"), "{gap:?}");
    assert!(
        gap.description.contains("rows have been deleted"),
        "{gap:?}"
    );
    assert_eq!(tenants.delivered(2).await, [1, 3]);
}

#[tokio::test(flavor = "multi_thread")]
async fn without_ownership_printed_sql_and_command_repair_the_gap() {
    let tenants = Tenants::new().await;
    let mut outboxd = tenants.setup.start().await;
    // Another tenant's deletions say nothing about the new table.
    let delete = "DELETE FROM t1.outbox;".to_owned();
    tenants
        .run(&[
            tenants.readable(2),
            insert(2, 1, 3),
            insert(1, 1, 1),
            delete,
        ])
        .await;
    let gap = wait_for_open_gap(&outboxd, "unknown").await;
    tenants.assert_delivers(&outboxd, 1).await;
    assert_eq!(outboxd.stop().await, 0);
    tenants.run(&[insert(2, 4, 5)]).await;
    let outboxd = tenants.setup.start().await;
    tenants.assert_delivers(&outboxd, 2).await;
    let audit = tenants
        .setup
        .run_command("audit", &["--gap", &gap.id, "--send"]);
    audit.assert_exit(1, &[]);
    assert!(audit.stderr.contains("has not ended"), "{audit}");

    let (_, sql) = gap.description.split_once("to fix it: ").expect("SQL");
    tenants.database.execute(sql).await;
    let ended = wait_for_open_gap(&outboxd, "missing").await;
    assert_eq!((&ended.id, ended.missing), (&gap.id, 5), "{ended:?}");
    ended.repair();
    assert_eq!(tenants.delivered(2).await, numbers(5));
    wait_until_gaps_close(&outboxd).await;
}

/// The statements are those of `pg_dump`, each in its own transaction.
#[tokio::test(flavor = "multi_thread")]
async fn restored_tenant_sends_only_the_events_that_are_not_in_its_dump() {
    let tenants = Tenants::new().await;
    let outboxd = tenants.setup.start().await;
    let database = &tenants.database;
    let read_known = async || comment::read(database).await.unwrap()["checkpoint"]["tables"].take();
    tenants.run(&[insert(1, 1, 3)]).await;
    let mut last = 3;
    // In the second round, the tenant is back before a check can miss it.
    for is_drop_seen in [true, false] {
        let dump = "DROP TABLE IF EXISTS dump; CREATE TABLE dump AS TABLE t1.outbox; DROP SCHEMA t1 CASCADE;";
        let create = tenants.owned(1).replace(" PRIMARY KEY", "");
        if is_drop_seen {
            database.execute(dump).await;
            eventually("the tenant is known to be dropped", async || {
                (read_known().await["dropped"] != "").then_some(())
            })
            .await;
            database.execute(&create).await;
        } else {
            database.execute(&format!("{dump} {create}")).await;
        }
        for sql in [
            &insert(1, last + 1, last + 1),
            "INSERT INTO t1.outbox TABLE dump",
            "ALTER TABLE t1.outbox ADD PRIMARY KEY (id)",
            &insert(1, last + 2, last + 3),
        ] {
            database.execute(sql).await;
        }
        tenants.wait_until_published(1).await;
        last += 4;
        tenants.run(&[insert(1, last, last)]).await;
        assert_eq!(tenants.delivered(1).await, numbers(last));
        let period = comment::wait_until_none_is_open(database).await;
        assert_eq!(period["is_routine"], true, "{period}");
    }
    assert!(!reports_gap(&outboxd.log()), "{}", outboxd.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn printed_command_sends_the_rows_of_a_renamed_tenant() {
    let tenants = Tenants::new().await;
    let hide = "ALTER SCHEMA t2 RENAME TO staging".to_owned();
    tenants
        .run(&[tenants.owned(2), insert(2, 1, 3), hide])
        .await;
    let written = tenants
        .database
        .query_text("SELECT txid_current()::text")
        .await;
    let written: u64 = written.unwrap().parse().unwrap();
    let outboxd = tenants.setup.start().await;
    eventually("the rows are older than the list of outboxes", async || {
        let stored = comment::read(&tenants.database).await?;
        (stored["checkpoint"]["tables"]["since"]["xid"].as_u64()? > written).then_some(())
    })
    .await;
    let rename = "ALTER SCHEMA staging RENAME TO t2;".to_owned();
    tenants
        .run(&[rename, insert(2, 4, 4), insert(0, 1, 1)])
        .await;
    outboxd
        .wait_for_log("Leaving out 3 rows that t2.outbox")
        .await;
    assert_eq!(tenants.delivered(2).await, [4]);
    let log = outboxd.log();
    let (_, command) = log.split_once("such rows, run: outboxd ").unwrap();
    run_as_printed(command.lines().next().unwrap()).assert_exit(0, &[]);
    assert_eq!(tenants.delivered(2).await, [4, 1, 2, 3]);
}

/// This is the setup for applications that delete each event in its own transaction.
#[tokio::test(flavor = "multi_thread")]
async fn tenant_published_at_creation_opens_no_gap() {
    let tenants = Tenants::new().await;
    let outboxd = tenants.setup.start().await;
    tenants
        .run(&[tenants.readable(2), tenants.publish(2)])
        .await;
    tenants
        .run(&[insert(2, 1, 2), "DELETE FROM t2.outbox;".to_owned()])
        .await;
    outboxd.wait_for_log("No gap was opened").await;
    tenants.wait_until_no_gap_is_stored().await;
    assert_eq!(tenants.delivered(2).await, [1, 2]);
    assert!(!reports_gap(&outboxd.log()), "{}", outboxd.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn tables_that_are_not_safe_to_add_are_left_alone() {
    let tenants = Tenants::new().await;
    let name = &tenants.database.name;
    let outboxd = tenants.setup.start().await;
    tenants.run(&[insert(1, 1, 2)]).await;
    assert_eq!(tenants.delivered(1).await, [1, 2]);
    tenants
        .run(&[
            // Its rows have been delivered.
            format!("ALTER TABLE t1.outbox OWNER TO {name}; ALTER PUBLICATION {name} DROP TABLE t1.outbox;"),
            // Without a replica identity, the application's updates would fail.
            format!("ALTER PUBLICATION {name} SET (publish = 'insert, update');"),
            tenants.owned(2),
            "ALTER TABLE t2.outbox DROP CONSTRAINT outbox_pkey;".to_owned(),
            // Its first event would stop every tenant.
            tenants.owned(3),
            "ALTER TABLE t3.outbox DROP COLUMN type;".to_owned(),
            // The role cannot read it.
            create(4),
            format!("ALTER TABLE t4.outbox OWNER TO {name};"),
            tenants.owned(5),
        ])
        .await;
    tenants.wait_until_published(5).await;
    for tenant in 1..=4 {
        assert!(!tenants.is_published(tenant).await, "t{tenant}");
    }
    tenants.assert_delivers(&outboxd, 1).await;
    assert_eq!(tenants.delivered(1).await, [1, 2]);
}
