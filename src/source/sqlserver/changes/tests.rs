//! Tests of the statements for change tables, and of what is concluded from their results.

use super::*;
use crate::model::{TableFilter, TableSelection};
use crate::source::changes::Deletions;
use crate::source::poll::snapshots::{StatementSnapshot, reply, take_statements};

const START: &str = "0x00000000000000000005";

fn table(name: &str) -> TableName {
    TableName {
        schema: "dbo".to_owned(),
        name: name.to_owned(),
    }
}

/// Returns a session without a server, and the capture instance of its outbox.
fn open() -> (ChangeLog, CaptureInstance) {
    let tables = TableSelection::new(TableFilter::new(None, None).unwrap());
    let log = ChangeLog {
        sent_times: Default::default(),
        session: Session::recording(),
        name: "app".to_owned(),
        table_uses: TableUses::new(&tables),
    };
    let instance = CaptureInstance {
        id: RelationId(2),
        name: "dbo_outbox".to_owned(),
        source: RelationId(1),
        table: Some(table("outbox")),
        start: LogPosition::from_hex(START).unwrap(),
    };
    (log, instance)
}

fn one_unused_column() -> super::ChangeSelection<'static> {
    super::ChangeSelection {
        columns: vec![None],
        has_updates: false,
    }
}

/// Examines a table that has lost no rows. Replies that the test has prepared take precedence.
async fn find_deletions(log: &ChangeLog) -> Deletions {
    for _ in 0..2 {
        reply("is_cdc_enabled", &[&["t"]]);
        reply(
            "capture_instance",
            &[&["2", "dbo_outbox", "1", "dbo", "outbox", START]],
        );
    }
    reply("DATEDIFF(second", &[&[START, "1"]]);
    reply("MIN(__$operation)", &[&["1", "2", START]]);
    reply("used_pages", &[&["1", "1"]]);
    reply("TZOFFSET", &[&["0", "0"]]);

    log.deletions(&table("outbox")).await.unwrap()
}

#[tokio::test]
async fn statements_match_the_snapshot() {
    let (log, instance) = open();
    let positions = &table("positions");
    let start = instance.start;
    let end = ResumePoint::at(start.next());
    let mut out = StatementSnapshot::default();

    let after = ChangePosition::after(start);
    out.run(
        "read",
        log.read_batch(&instance, &one_unused_column(), after, end.lsn, 10, 100),
    )
    .await;
    out.run("commit time", log.point_at(start)).await;
    out.run("deletions", find_deletions(&log)).await;
    out.run("claim", log.claim("claims")).await;
    out.run("load", log.stored_rows(positions, "claims", "gaps"))
        .await;
    out.run("store", log.store_point(positions, "claims", start, &end))
        .await;
    out.run("gap", log.gap_time_range(positions, "claims", start))
        .await;
    out.assert_matches("sqlserver-changes.txt");
}

#[tokio::test]
async fn claim_and_position_count_only_if_the_server_confirms_them() {
    let (log, instance) = open();
    for (result, expected) in [
        ("0", Some(true)),
        ("-1", Some(false)),
        ("-3", None),
        ("NULL", None),
    ] {
        reply("sp_getapplock", &[&[result]]);
        assert_eq!(log.claim("claims").await.ok(), expected, "{result}");
    }

    let positions = table("positions");
    let end = ResumePoint::at(instance.start.next());
    let store = || log.store_point(&positions, "claims", instance.start, &end);
    assert!(store().await.is_err());
    for (count, is_stored) in [("0", false), ("1", true)] {
        reply("@@ROWCOUNT", &[&[count]]);
        assert_eq!(store().await.is_ok(), is_stored);
    }
}

#[tokio::test]
async fn change_whose_order_is_unknown_fails_the_read() {
    let (log, instance) = open();
    let after = ChangePosition::after(LogPosition::NONE);
    for row in [[START, "NULL", START], ["NULL", "1", START]] {
        reply("WITH TIES", &[&row]);
        let selection = one_unused_column();
        let read = log.read_batch(&instance, &selection, after, instance.start, 10, 100);
        assert!(read.await.is_err(), "{row:?}");
        assert_eq!(take_statements().len(), 1);
    }
}

#[tokio::test]
async fn deletions_are_unknown_unless_they_would_have_been_captured() {
    let (log, _) = open();
    assert!(matches!(
        find_deletions(&log).await,
        Deletions::NoneSince(_)
    ));

    reply("MIN(__$operation)", &[&["1", "1", START]]);
    assert_eq!(find_deletions(&log).await, Deletions::Seen);

    let doubts: [fn(); 6] = [
        || reply("is_cdc_enabled", &[&["f"]]),
        || {
            reply(
                "capture_instance",
                &[&["3", "dropped", "1", "dbo", "outbox", START]],
            )
        },
        || reply("DATEDIFF(second", &[]),
        || reply("DATEDIFF(second", &[&[START, "3600"]]),
        || reply("used_pages", &[&["1", "2"]]),
        || reply("TZOFFSET", &[]),
    ];
    for (index, prepare) in doubts.into_iter().enumerate() {
        take_statements();
        prepare();
        let deletions = find_deletions(&log).await;
        assert!(matches!(deletions, Deletions::Unknown(_)), "{index}");
    }
}
