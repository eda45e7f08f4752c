//! Migrations of an outbox that keeps no rows, so that no audit can clear a gap.

use super::fixture::insert;
use crate::log::gap_matrix::comment;
use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::missing_events::{delivered_keys, open_gaps, reports_gap, wait_for_open_gap};
use crate::support::outboxd::Setup;
use crate::support::services::Services;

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
