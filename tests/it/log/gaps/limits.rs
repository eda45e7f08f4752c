//! An automatic audit is bounded, and what it leaves out is shown and never taken as proven.

use serde_json::Value;

use super::fixture::{Fixture, Role, insert, keys};
use crate::log::gap_matrix::comment;
use crate::support::database::OUTBOX_DDL;
use crate::support::missing_events::{open_gaps, run_as_printed, wait_for_open_gap};
use crate::support::outboxd::Outboxd;
use crate::support::services::Services;
use crate::support::{eventually, memory, topic};

const MAX_BYTES: &str = "outboxd.gaps.audit.max.bytes";
const UNVERIFIED: &str = r#"outboxd_open_gaps,state="unverified""#;

/// Creates an outbox with rows that are a day old and have no records. Without vacuuming, new
/// rows go to the table's end, and not to the spare pages of a rewrite.
async fn with_old_rows(count: usize) -> Fixture {
    let schema = format!(
        "{OUTBOX_DDL}
         ALTER TABLE outbox SET (autovacuum_enabled = false);
         INSERT INTO outbox SELECT gen_random_uuid(), 'claim', 'old', 'T', '{{}}', now() - interval '1 day'
         FROM generate_series(1, {count})"
    );
    Fixture::create(Services::shared(), &schema, Role::Owner).await
}

/// Starts outboxd, and kills it once it has read `sql` and one event after its last checkpoint.
/// Returns its peak memory.
pub(super) async fn kill_after(fixture: &Fixture, sql: &str) -> u64 {
    let database = &fixture.database;
    let first_xid = database.query_text("SELECT txid_current()::text").await;
    let first_xid: u64 = first_xid.unwrap().parse().unwrap();
    let mut outboxd = fixture.setup.start().await;
    // A process stores a second checkpoint soon after its start, and then none for ten minutes.
    eventually("the second checkpoint is stored", async || {
        let mark = comment::read(database).await?["checkpoint"]["mark"].take();
        (mark["next_xid"].as_u64()? > first_xid + 1).then_some(())
    })
    .await;
    fixture.run_in_new_session(sql).await;
    fixture.deliver("last").await;
    let peak = outboxd.peak_memory_kib();
    outboxd.kill();
    database.wait_until_slot_is_free().await;
    peak
}

async fn skip_events(fixture: &Fixture, count: usize) {
    fixture.database.execute(&insert("lost", count)).await;
    fixture.advance_slot().await;
}

async fn wait_for_unverified_count(outboxd: &Outboxd, count: f64) {
    eventually(&format!("{count} periods are unverified"), async || {
        (outboxd.metric(UNVERIFIED).await? == count).then_some(())
    })
    .await;
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Report {
    Listed,
    Warning,
}

/// Asserts that a period is reported with this reason, and returns its command.
pub(super) async fn assert_unverified(
    fixture: &Fixture,
    outboxd: &Outboxd,
    report: Report,
    reason: &str,
) -> String {
    eventually("the audit has ended", async || {
        let gap = comment::read(&fixture.database).await?["open"][0].clone();
        (gap["is_tentative"] != true).then(|| assert_eq!(gap, Value::Null))
    })
    .await;
    let output = fixture.setup.run_command("status", &["--json"]);
    output.assert_exit(0, &[reason]);

    let warns = report == Report::Warning;
    wait_for_unverified_count(outboxd, warns.into()).await;
    assert_eq!(output.stdout.contains("gap_unverified"), warns, "{output}");
    assert_eq!(
        outboxd.find_problem("gap_unverified").await.is_some(),
        warns
    );
    assert!(open_gaps(outboxd).await.is_empty());
    let status: Value = serde_json::from_str(&output.stdout).unwrap();
    let description = status["unverified"]["description"].as_str().unwrap();
    description
        .rsplit_once("run: outboxd ")
        .unwrap()
        .1
        .to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn kill_after_rewrite_is_listed_and_stays_within_memory() {
    let fixture = with_old_rows(if memory::is_full_size() {
        2_000_000
    } else {
        1000
    })
    .await;
    let idle = kill_after(&fixture, "ALTER TABLE outbox ALTER type TYPE varchar(200)").await;
    let outboxd = fixture.setup.start().await;
    let command =
        assert_unverified(&fixture, &outboxd, Report::Listed, "updated or rewritten").await;
    memory::assert_bounded(idle, outboxd.peak_memory_kib());
    outboxd.wait_for_log(&command).await;

    let setup = &fixture.setup;
    setup
        .run_subcommand(&["gaps", "list"], &[])
        .assert_exit(0, &[&command]);
    let id = command.rsplit(' ').nth(1).unwrap();
    setup
        .run_subcommand(&["gaps", "close"], &["--gap", id, "--reason", "migration"])
        .assert_exit(0, &[]);
    assert!(
        comment::wait_until_none_is_open(&fixture.database)
            .await
            .is_null()
    );
}

/// The old row's record would prove it, so the period is unverified only if that was not read.
#[tokio::test(flavor = "multi_thread")]
async fn only_manual_audit_reads_old_records_for_an_updated_row() {
    let fixture = with_old_rows(1).await;
    fixture
        .database
        .execute("ALTER TABLE outbox ALTER created_at TYPE timestamp")
        .await;
    let backdate = "transforms.outbox.table.field.event.timestamp=created_at";
    fixture
        .setup
        .run_command("replay", &["--all", "--apply", "--set", backdate])
        .assert_exit(0, &[]);
    fixture
        .database
        .execute("ALTER TABLE outbox DROP created_at")
        .await;
    kill_after(&fixture, "UPDATE outbox SET type = 'Updated'").await;
    fixture.wait_for_counter("n_tup_upd", 1).await;

    let outboxd = fixture.setup.start().await;
    let command =
        assert_unverified(&fixture, &outboxd, Report::Warning, "updated or rewritten").await;
    assert_eq!(outboxd.overview().await["headline"], "unverified period");

    let erase = format!("COMMENT ON PUBLICATION {} IS NULL", fixture.database.name);
    fixture.database.execute(&erase).await;
    eventually("the period is stored again", async || {
        comment::read(&fixture.database).await?["unverified"]["id"].as_u64()
    })
    .await;

    run_as_printed(&command).assert_exit(0, &["closed"]);
    wait_for_unverified_count(&outboxd, 0.0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn loss_is_found_at_the_end_of_a_table_that_exceeds_the_limit() {
    let mut fixture = with_old_rows(2000).await;
    fixture.setup.set(MAX_BYTES, "50000");
    kill_after(&fixture, "ALTER TABLE outbox ALTER type TYPE varchar(200)").await;
    skip_events(&fixture, 4).await;
    let outboxd = fixture.setup.start().await;
    let gap = wait_for_open_gap(&outboxd, "missing").await;
    assert!(
        gap.missing == 4 && gap.description.contains("the tables exceed"),
        "{gap:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn command_repairs_a_loss_that_exceeds_the_memory_limit() {
    let mut fixture = Fixture::new().await;
    fixture.setup.use_small_limits();
    topic::set_config(
        fixture.kafka(),
        &fixture.topic(),
        "cleanup.policy",
        "compact",
    )
    .await;
    kill_after(&fixture, "").await;
    skip_events(&fixture, 1000).await;
    // This backlog must not displace the skipped rows from the sample.
    fixture.database.execute(&insert("pending", 1000)).await;
    let outboxd = fixture.setup.start().await;
    let gap = wait_for_open_gap(&outboxd, "missing").await;
    assert!(
        gap.missing < 100 && gap.description.contains("memory budget"),
        "{gap:?}"
    );
    assert_eq!(fixture.send(&gap, 0), keys("lost", 1000));
}

#[tokio::test(flavor = "multi_thread")]
async fn sample_does_not_prove_a_gap_that_is_not_stored() {
    let mut fixture = Fixture::create(Services::shared(), OUTBOX_DDL, Role::Reader).await;
    fixture.setup.use_small_limits();
    let outboxd = fixture.start_with_checkpoint().await;
    let (name, lost, delivered) = (
        &fixture.database.name,
        insert("lost", 4),
        insert("delivered", 1000),
    );
    let sql = format!(
        "ALTER PUBLICATION {name} DROP TABLE outbox; {lost}; ALTER PUBLICATION {name} ADD TABLE outbox; {delivered}"
    );
    fixture.run_in_new_session(&sql).await;
    let gap = wait_for_open_gap(&outboxd, "unknown").await;
    assert_eq!(fixture.send(&gap, 0), keys("lost", 4));
}

#[tokio::test(flavor = "multi_thread")]
async fn records_beyond_the_limit_are_not_reported_missing() {
    let mut fixture = Fixture::new().await;
    fixture.setup.set(MAX_BYTES, "50000");
    // This record is also larger than a fetch.
    topic::write(fixture.kafka(), &fixture.topic(), &"x".repeat(900_000));
    kill_after(&fixture, "").await;
    let outboxd = fixture.setup.start().await;
    assert_unverified(&fixture, &outboxd, Report::Listed, "the records exceed").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn audit_gives_up_if_each_attempt_kills_the_process() {
    let mut fixture = Fixture::new().await;
    kill_after(&fixture, "").await;
    let failpoint = ("FAILPOINTS".to_owned(), "during-audit=return".to_owned());
    fixture.setup.environment.push(failpoint);
    for _ in 0..3 {
        fixture.setup.spawn().wait_for_crash().await;
        fixture.database.wait_until_slot_is_free().await;
    }
    let outboxd = fixture.setup.start().await;
    assert_unverified(&fixture, &outboxd, Report::Listed, "gave up after 3").await;
    fixture.deliver("after").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn disabled_audit_leaves_kills_and_gaps_to_the_command() {
    let mut fixture = Fixture::new().await;
    kill_after(&fixture, "").await;
    skip_events(&fixture, 2).await;
    fixture.setup.set(MAX_BYTES, "0");
    let outboxd = fixture.setup.start().await;
    let command = assert_unverified(&fixture, &outboxd, Report::Listed, "disabled").await;
    run_as_printed(&command).assert_exit(0, &["missing        2\n", "closed."]);

    fixture.run_unpublished(&insert("lost", 4)).await;
    let gap = wait_for_open_gap(&outboxd, "unknown").await;
    assert_eq!(fixture.send(&gap, 0), keys("lost", 4));
}

/// Kills outboxd, and then skips an event with this payload before the next start audits the period.
async fn skip_after_kill(fixture: &Fixture, payload: &str) {
    let (database, setup) = (&fixture.database, &fixture.setup);
    kill_after(fixture, "").await;
    let sql = format!(
        "INSERT INTO outbox VALUES (gen_random_uuid(), 'claim', 'k', 'T', {payload}) RETURNING id::text"
    );
    let id = database.query_text(&sql).await.unwrap();
    let name = &database.name;
    let commit = format!(
        "SELECT ('0/0'::pg_lsn + ('x' || encode(substr(data, 2, 8), 'hex'))::bit(64)::bigint)::text
         FROM pg_logical_slot_peek_binary_changes('{name}', NULL, NULL, 'proto_version', '1', 'publication_names', '{name}')
         WHERE get_byte(data, 0) = ascii('B') ORDER BY lsn DESC LIMIT 1"
    );
    let lsn = database.query_text(&commit).await.unwrap();
    setup
        .run_command("skip", &["--lsn", &lsn, "--id", &id, "--reason", "a test"])
        .assert_exit(0, &[]);
    assert!(comment::read(database).await.unwrap()["open"][0].is_object());
}

#[tokio::test(flavor = "multi_thread")]
async fn audit_after_kill_leaves_out_a_skipped_event() {
    let fixture = Fixture::new().await;
    skip_after_kill(&fixture, "'{}'").await;

    let _outboxd = fixture.setup.start().await;
    assert!(
        comment::wait_until_none_is_open(&fixture.database)
            .await
            .is_null()
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn skipped_row_beyond_the_budget_is_left_to_a_manual_audit() {
    let mut fixture = Fixture::new().await;
    fixture.setup.set("max.queue.size.in.bytes", "1000000");
    skip_after_kill(&fixture, "to_jsonb(repeat('x', 2000000))").await;

    let outboxd = fixture.setup.start().await;
    let command = assert_unverified(&fixture, &outboxd, Report::Listed, "memory budget").await;
    run_as_printed(&command).assert_exit(0, &["closed"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn routing_change_after_kill_reports_no_loss() {
    let mut fixture = Fixture::new().await;
    for (key, value) in [
        ("transforms", "outbox,rename"),
        (
            "transforms.rename.type",
            "org.apache.kafka.connect.transforms.RegexRouter",
        ),
        ("transforms.rename.regex", "(.*)"),
        ("transforms.rename.replacement", "$1"),
    ] {
        fixture.setup.set(key, value);
    }
    kill_after(&fixture, "").await;
    fixture.setup.set("transforms.rename.replacement", "$1.v2");
    let outboxd = fixture.setup.start().await;
    let command = assert_unverified(
        &fixture,
        &outboxd,
        Report::Warning,
        "The routing has changed",
    )
    .await;
    assert!(!command.contains("--send"), "{command}");
    fixture.setup.set("transforms.rename.replacement", "$1");
    fixture.setup.write_connector_file();
    run_as_printed(&command).assert_exit(0, &[]);
}
