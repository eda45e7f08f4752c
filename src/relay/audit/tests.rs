//! Tests of the verdicts on rows without a record, using a table in memory.

use std::collections::BTreeSet;
use std::time::Duration;

use super::ledger::NearMatch;
use super::verdict::RowVerdict::{Delivered, Discarded, Missing, Unknown};
use super::*;
use crate::clock;
use crate::model::{Partitioner, Record, RowChecksum};
use crate::relay::event::event_from_row;
use crate::relay::gaps::ledger::Skipped;
use crate::relay::poll::tests::TestConnector;
use crate::sink::{PartitionState, TopicState};
use crate::source::poll::TableMapping;

const UUID: &str = "00000000-0000-4000-8000-000000000001";
const OUTBOX: &str = "public.outbox";

/// Opens a table with these IDs and payloads. The payload also serves as the error column.
async fn open(rows: &[(&str, &str)]) -> (TestConnector, Replay) {
    let connector = TestConnector::with_marked_rows(rows);
    let events = StoredEvents::Polled(connector.poll_config());
    let mut replay = Replay::open(&events, &Selection::default()).await.unwrap();
    replay.tables[0].polled.as_mut().unwrap().error = Some("payload".to_owned());
    (connector, replay)
}

/// Audits the rows against a sink that cannot be read back.
async fn audit(rows: &[(&str, &str)], mut assumptions: Assumptions) -> Audit {
    let (connector, replay) = open(rows).await;
    let events = StoredEvents::Polled(connector.poll_config());
    assumptions.tolerates_unreadable = true;
    Audit::perform_with(&events, replay, &assumptions, &mut drop)
        .await
        .unwrap()
}

/// Returns the verdicts on the rows, in order.
async fn verdicts(rows: &[(&str, &str)], assumptions: Assumptions) -> Vec<RowVerdict> {
    let mut audit = audit(rows, assumptions).await;
    let mut verdicts = Vec::new();
    rows::for_all_rows(&mut audit.rows, |row| {
        verdicts.push(audit.verdicts[&row.digest])
    })
    .await
    .unwrap();
    verdicts
}

fn unsent() -> Assumptions {
    Assumptions {
        is_rest_unsent: true,
        ..Assumptions::default()
    }
}

/// Returns what the relay remembers of an event that it has skipped, and of one that it has sent.
async fn remember(id: &str, payload: &str) -> (Option<RowChecksum>, IdHash) {
    let (_, mut replay) = open(&[]).await;
    let table = &replay.tables[0].table;
    let translator = &mut replay.translator;
    translator
        .register_relation(&table.relation, &table.facts)
        .unwrap();

    let values = [id, "claim", "a", payload].map(|text| Some(text.to_owned()));
    let row = StoredRow::from_texts(values.into());
    let event = event_from_row(table.relation.id, &row).unwrap();
    (
        translator.row_checksum(&event),
        IdHash::of_row(translator, &event).unwrap(),
    )
}

#[tokio::test]
async fn skip_accounts_only_for_the_row_that_was_skipped() {
    let (checksum, _) = remember("7", "bad").await;
    let doubtful = Unknown(Doubt::MayBeDiscarded);
    for (rows, table, checksum, expected) in [
        (&[("7", "bad")][..], OUTBOX, checksum, Discarded),
        (&[("7", "bad")], "public.events", checksum, Missing),
        (&[("7", "bad")], OUTBOX, None, doubtful),
        (&[("7", "good")], OUTBOX, checksum, doubtful),
        (&[("7", "bad"), ("7", "good")], OUTBOX, checksum, doubtful),
        (&[(UUID, "bad")], OUTBOX, None, Discarded),
        (&[(UUID, "bad"), (UUID, "good")], OUTBOX, None, doubtful),
    ] {
        let skipped = vec![Skipped::event(rows[0].0, table, "test", checksum)];

        let (_, mut replay) = open(rows).await;
        exclude_skipped(&mut replay, &skipped, None).await.unwrap();
        let is_excluded = !replay.tables[0].selection.conditions.is_empty();
        assert_eq!(is_excluded, expected == Discarded, "{rows:?}");

        let verdicts = verdicts(
            rows,
            Assumptions {
                skipped,
                ..unsent()
            },
        )
        .await;
        assert_eq!(verdicts, vec![expected; rows.len()], "{rows:?}");
    }
}

#[tokio::test]
async fn discarded_row_does_not_account_for_another_with_its_id() {
    let rows = [
        ("6", TableMapping::DISCARDED),
        ("7", TableMapping::DISCARDED),
        ("7", "lost"),
    ];
    let doubtful = Unknown(Doubt::MayBeDiscarded);
    assert_eq!(
        verdicts(&rows, unsent()).await,
        [Discarded, doubtful, doubtful]
    );
}

#[tokio::test]
async fn streamed_event_does_not_account_for_another_with_its_id() {
    let (_, hash) = remember("7", "sent").await;
    let assumptions = Assumptions {
        streamed: IdSet::new(vec![hash]),
        ..unsent()
    };
    let rows = [("7", "sent"), ("7", "lost")];
    assert_eq!(verdicts(&rows, assumptions).await, [Delivered, Missing]);
}

#[tokio::test]
async fn row_of_unknown_delivery_is_resent_only_on_request() {
    let selections: [fn(Audit) -> Replay; 2] = [Audit::into_missing, Audit::into_unresolved];
    for (select, expected) in selections.into_iter().zip([0, 1]) {
        let audit = audit(&[("7", "")], Assumptions::default()).await;
        assert_eq!(audit.counts.unknown_rows(), 1);

        let mut count = 0;
        select(audit)
            .preview(10, &mut |_| count += 1)
            .await
            .unwrap();
        assert_eq!(count, expected);
    }
}

/// Judges a row that has no record. Every fact is known, except for the cause of this doubt.
fn judge_with(doubt: Option<Doubt>, row: &AuditedRow<'_>) -> RowVerdict {
    let has = |cause| doubt == Some(cause);
    let RowOutput::Record(record) = &row.output else {
        panic!("the row cannot be sent");
    };
    let partition = PartitionState {
        removed_until: has(Doubt::Expired).then_some(1),
        ..PartitionState::default()
    };
    let topic = TopicState {
        partitions: BTreeMap::from([(0, partition)]),
        is_compacted: (!has(Doubt::MayBeCompacted)).then_some(has(Doubt::Compacted)),
        retention: None,
    };
    let superseded = HashSet::from_iter((topic.is_compacted != Some(false)).then_some(row.digest));
    let topics = BTreeMap::from([(record.topic.to_owned(), topic)]);

    let judge = Judge {
        assumptions: &Assumptions {
            are_skips_unknown: has(Doubt::SkipsUnknown),
            new_since: has(Doubt::MayBeOlder).then_some(1),
            ..Assumptions::default()
        },
        fixed_partition: None,
        partitioner: Partitioner::Java,
        topics: (!has(Doubt::Unreadable)).then_some(&topics),
        denied: &BTreeSet::new(),
        are_dead_letters_denied: false,
        superseded: &superseded,
        by_content: &ContentMatches::default(),
        trusts_time_column: true,
        is_pending_known: !has(Doubt::MayBePending),
        is_unsent: false,
    };
    let near_match = match doubt {
        Some(Doubt::SharedId) => NearMatch::TooFew,
        Some(Doubt::OtherContent) => NearMatch::OtherContent,
        _ => NearMatch::None,
    };
    judge.verdict(row, near_match)
}

#[tokio::test]
async fn any_doubt_makes_a_row_neither_missing_nor_delivered() {
    let (_, mut replay) = open(&[("7", ""), (UUID, "")]).await;
    let check = |row: AuditedRow<'_>| {
        assert_eq!(judge_with(None, &row), Missing);
        for doubt in [
            Doubt::MayBePending,
            Doubt::MayBeOlder,
            Doubt::Unreadable,
            Doubt::OtherContent,
            Doubt::SharedId,
            Doubt::Expired,
            Doubt::Compacted,
            Doubt::MayBeCompacted,
            Doubt::SkipsUnknown,
        ] {
            assert_eq!(judge_with(Some(doubt), &row), Unknown(doubt));
        }
    };
    rows::for_all_rows(&mut replay, check).await.unwrap();
}

const HOUR: Duration = Duration::from_secs(60 * 60);
const WEEK: Option<Duration> = Some(HOUR.saturating_mul(7 * 24));

fn hours_ago(hours: i64) -> i64 {
    clock::unix_millis() - hours * 60 * 60 * 1000
}

/// Judges a row whose partition has no records left.
fn judge_in_emptied_topic(
    row: &AuditedRow<'_>,
    retention: Option<Duration>,
    assumptions: &Assumptions,
) -> RowVerdict {
    let partition = PartitionState {
        removed_until: Some(i64::MAX),
        ..PartitionState::default()
    };
    let topic = TopicState {
        partitions: BTreeMap::from([(0, partition)]),
        is_compacted: Some(false),
        retention,
    };

    let judge = Judge {
        assumptions,
        fixed_partition: None,
        partitioner: Partitioner::Java,
        topics: Some(&BTreeMap::from([(String::new(), topic)])),
        denied: &BTreeSet::new(),
        are_dead_letters_denied: false,
        superseded: &HashSet::new(),
        by_content: &ContentMatches::default(),
        trusts_time_column: false,
        is_pending_known: true,
        is_unsent: false,
    };
    judge.verdict(row, NearMatch::None)
}

#[tokio::test]
async fn emptied_topic_excuses_only_rows_that_can_have_expired() {
    let expired = Unknown(Doubt::Expired);
    // The retention, the age of the row and of its record's own timestamp, and the verdict.
    let cases = [
        (WEEK, Some(0), None, Missing),
        (WEEK, Some(41), None, Missing),
        (WEEK, Some(42), None, expired),
        (WEEK, None, None, expired),
        (None, Some(0), None, expired),
        (Some(HOUR / 2), Some(0), None, expired),
        (Some(Duration::MAX), Some(47), None, Missing),
        (Some(Duration::MAX), Some(48), None, expired),
        (WEEK, Some(0), Some(1), Missing),
        (WEEK, Some(0), Some(200), expired),
        (WEEK, Some(200), Some(0), expired),
        (WEEK, None, Some(0), expired),
    ];

    let (_, mut replay) = open(&[("7", "")]).await;
    let check = |mut row: AuditedRow<'_>| {
        for case @ (retention, row_age, record_age, expected) in cases {
            row.output = RowOutput::Record(Record {
                timestamp: record_age.map(hours_ago),
                ..Record::EMPTY
            });
            let assumptions = Assumptions {
                sent_after: row_age.map(hours_ago),
                ..Assumptions::default()
            };
            let verdict = judge_in_emptied_topic(&row, retention, &assumptions);
            assert_eq!(verdict, expected, "{case:?}");
        }

        let streamed = Assumptions {
            sent_after: Some(hours_ago(0)),
            streamed: IdSet::new(Vec::from_iter(row.row_hash)),
            ..Assumptions::default()
        };
        assert_eq!(judge_in_emptied_topic(&row, WEEK, &streamed), Delivered);
    };
    rows::for_all_rows(&mut replay, check).await.unwrap();
}
