//! The publication comments of earlier releases still open, and a downgrade keeps stored gaps.

use crate::support::database::TestDatabase;
use crate::support::missing_events::{delivered_keys, open_gaps, reports_gap, wait_for_open_gap};
use crate::support::outboxd::Setup;
use crate::support::services::Services;

/// The slot for which the comments were recorded.
const RECORDED_SLOT: &str = "claims_outbox_slot";
const FORMAT_1: &str = include_str!("stored_formats/b6aeb31.txt");
const FORMAT_2_LEFT: &str = include_str!("stored_formats/7c445c1-left.txt");
const FORMAT_2_AT: &str = include_str!("stored_formats/7c445c1-at.txt");

const TEXT_BEFORE: &str = "Owned by the claims team";
const TEXT_AFTER: &str = "do not drop";
const OLDEST_RUNNING: &str = "pg_snapshot_xmin(pg_current_snapshot())::xid";

/// Returns the current value of a field of the slot's record, or `None` for any other word.
async fn read_field(database: &TestDatabase, name: &str) -> Option<String> {
    let slot = &database.name;
    let query = match name {
        "left" | "at" => return database.slot_column("confirmed_flush_lsn").await,
        "slot" => return Some(slot.clone()),
        "xid" => format!("SELECT {OLDEST_RUNNING}"),
        "read" => format!("SELECT total_txns FROM pg_stat_get_replication_slot('{slot}')"),
        "system" => "SELECT system_identifier FROM pg_control_system()".to_owned(),
        "since" => {
            "SELECT extract(epoch FROM stats_reset)::bigint FROM pg_stat_archiver".to_owned()
        }
        _ => return None,
    };
    database
        .query_text(&format!("SELECT coalesce(({query})::text, '0')"))
        .await
}

/// Creates a slot, and stores a recorded comment with that slot's name and state in it.
async fn create_with_comment(recorded: &str) -> (TestDatabase, Setup) {
    assert!(recorded.contains(RECORDED_SLOT), "{recorded}");
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = Setup::new(&database).with_bootstrap_override();
    setup.run_command("setup", &["--apply"]).assert_exit(0, &[]);
    let mut comment = String::new();
    for piece in recorded.trim().split_inclusive([' ', ';']) {
        let word = piece.trim_end_matches([' ', ';']);
        let (name, _) = word.split_once('=').unwrap_or_default();
        comment += &match read_field(&database, name).await {
            Some(value) => piece.replace(word, &format!("{name}={value}")),
            None => piece.to_owned(),
        };
    }
    database
        .execute(&format!(
            "COMMENT ON PUBLICATION {} IS $${TEXT_BEFORE}; {comment}; {TEXT_AFTER}$$",
            database.name
        ))
        .await;
    (database, setup)
}

/// Returns the comment, after asserting that it still has the marker and the other text.
async fn read_comment(database: &TestDatabase) -> String {
    let query = "SELECT obj_description(oid, 'pg_publication') FROM pg_publication";
    let comment = database.query_text(query).await.expect("a comment");
    let marker = format!("outboxd slot={}", database.name);
    for expected in [TEXT_BEFORE, &marker, TEXT_AFTER] {
        assert!(
            comment.split("; ").any(|part| part == expected),
            "{comment}"
        );
    }
    comment
}

#[tokio::test(flavor = "multi_thread")]
async fn earlier_formats_open_without_gap_and_keep_other_text() {
    for recorded in [FORMAT_1, FORMAT_2_LEFT, FORMAT_2_AT] {
        let (database, setup) = create_with_comment(recorded).await;
        database.insert_event("pending", "{}").await;
        let mut outboxd = setup.start().await;
        database.wait_until_confirmed().await;
        assert_eq!(outboxd.stop().await, 0);
        let log = outboxd.log();
        assert!(!reports_gap(&log), "{recorded}: {log}");
        assert_eq!(delivered_keys(&database), ["pending"], "{recorded}");
        let comment = read_comment(&database).await;
        assert!(comment.contains("outboxd gaps of"), "{comment}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn earlier_record_opens_gap_that_survives_a_restart() {
    let (database, setup) = create_with_comment(FORMAT_2_LEFT).await;
    database.insert_event("lost", "{}").await;
    let name = &database.name;
    let advance =
        format!("SELECT pg_replication_slot_advance('{name}', pg_current_wal_insert_lsn())");
    database.execute(&advance).await;
    let mut outboxd = setup.start().await;
    let gap = wait_for_open_gap(&outboxd, "missing").await;
    assert_eq!(gap.missing, 1, "{gap:?}");
    assert_eq!(outboxd.stop().await, 0);
    database.wait_until_slot_is_free().await;

    let outboxd = setup.start().await;
    let gaps = open_gaps(&outboxd).await;
    let descriptions: Vec<_> = gaps.iter().map(|gap| &gap.description).collect();
    assert_eq!(descriptions, [&gap.description]);
    gap.repair();
    assert_eq!(delivered_keys(&database), ["lost"]);
}
