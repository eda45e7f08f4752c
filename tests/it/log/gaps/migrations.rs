//! Migrations and dumps of an outbox that keeps no rows, so that no audit can clear a gap.

use super::fixture::insert;
use crate::log::gap_matrix::comment;
use crate::support::database::{OUTBOX_DDL, TestDatabase};
use crate::support::eventually;
use crate::support::missing_events::{delivered_keys, open_gaps, reports_gap, wait_for_open_gap};
use crate::support::outboxd::Setup;
use crate::support::services::{Services, postgres_version};

fn write_and_delete(key: &str) -> String {
    format!("{}; DELETE FROM outbox", insert(key, 1))
}

#[tokio::test(flavor = "multi_thread")]
async fn publication_change_pages_only_if_it_shows_a_bypass() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let (setup, name) = (Setup::new(&database), &database.name);
    let run = async |sql: &str| {
        let sql = sql.replace("ALTER $", "ALTER PUBLICATION $");
        database.execute(&sql.replace('$', name)).await;
    };
    let mut outboxd = setup.start().await;
    let recreate = "DROP PUBLICATION $; CREATE PUBLICATION $ FOR TABLE outbox";
    for (sql, is_stopped) in [
        ("ALTER $ SET (publish = 'insert')", false),
        ("ALTER $ DROP TABLE outbox; ALTER $ ADD TABLE outbox", false),
        (
            "ALTER $ RENAME TO other; ALTER PUBLICATION other RENAME TO $",
            false,
        ),
        (
            "CREATE TABLE t (); ALTER $ ADD TABLE t; CREATE ROLE $ SUPERUSER; ALTER $ OWNER TO $",
            false,
        ),
        (recreate, false),
        (
            "ALTER $ DROP TABLE outbox; ALTER TABLE outbox ALTER type TYPE text; ALTER $ ADD TABLE outbox",
            true,
        ),
        (recreate, true),
        (&format!("{recreate}; ALTER $ OWNER TO $"), false),
        (
            "ALTER $ SET (publish = 'insert'); ALTER $ OWNER TO postgres",
            false,
        ),
    ] {
        let old = comment::read(&database).await.unwrap()["checkpoint"]["fingerprint"].take();
        run(&write_and_delete("delivered")).await;
        if is_stopped {
            assert_eq!(outboxd.stop().await, 0);
        }
        run(sql).await;
        if is_stopped {
            outboxd = setup.start().await;
        }
        comment::wait_for_new_fingerprint(&database, &old).await;
        assert!(!reports_gap(&outboxd.log()), "{sql}: {}", outboxd.log());
    }
    let period = comment::wait_until_none_is_open(&database).await;
    assert!(period["expires_at"].is_u64(), "{period}");
    let output = setup.run_command("status", &[]);
    output.assert_exit(0, &["No bypass was observed, but"]);
    assert!(!output.stdout.contains("--send"), "{output}");
    assert_eq!(delivered_keys(&database).len(), 9);

    // Only the process that stops can see this exclusion.
    run("ALTER $ SET (publish = 'update')").await;
    eventually("the exclusion is stored", async || {
        comment::read(&database).await?["checkpoint"]["fingerprint"]["is_interrupted"].as_bool()
    })
    .await;
    outboxd.kill();
    run(&write_and_delete("lost")).await;
    run("ALTER $ SET (publish = 'insert')").await;
    let mut outboxd = setup.start().await;
    let gap = wait_for_open_gap(&outboxd, "unknown").await;
    assert!(!gap.description.contains("--send"), "{gap:?}");

    // No process sees this one.
    assert_eq!(outboxd.stop().await, 0);
    run("ALTER $ DROP TABLE outbox").await;
    run(&write_and_delete("lost")).await;
    run("ALTER $ ADD TABLE outbox").await;
    assert_eq!(open_gaps(&setup.start().await).await.len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn database_built_from_a_dump_starts_after_the_printed_statement() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let (setup, name) = (Setup::new(&database), &database.name);
    assert_eq!(setup.start().await.stop().await, 0);
    database.wait_until_slot_is_free().await;
    let sql = "SELECT quote_literal(obj_description(oid, 'pg_publication')) FROM pg_publication";
    let stored = database.query_text(sql).await.unwrap();
    let restore = format!(
        "SELECT pg_drop_replication_slot('{name}'); DROP PUBLICATION {name}; DROP TABLE outbox; {OUTBOX_DDL}
         CREATE PUBLICATION {name} FOR TABLE outbox; COMMENT ON PUBLICATION {name} IS {stored}"
    );
    database.execute(&restore).await;

    let cause = "appears to have been built from a dump";
    let output = setup.run_command("check", &[]);
    output.assert_exit(3, &[cause]);
    setup.spawn().wait_for_log(cause).await;
    let start = output.stdout.find("DO $$").expect("a statement");
    let end = output.stdout.rfind("$$;").expect("its end");
    database.execute(&output.stdout[start..end + 2]).await;

    let outboxd = setup.start().await;
    database.execute(&write_and_delete("first")).await;
    database.wait_until_confirmed().await;
    assert_eq!(delivered_keys(&database), ["first-1"]);
    let period = comment::wait_until_none_is_open(&database).await;
    assert!(period.is_null() || postgres_version() < 15, "{period}");
    assert!(!reports_gap(&outboxd.log()), "{}", outboxd.log());
}
