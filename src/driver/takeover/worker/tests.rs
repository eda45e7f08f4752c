//! Pairs and compares rows and records without servers.

mod mapping;

use super::lookalikes::Lookalikes;
use super::pairing::Pairing;
use super::sample::TableSample;
use super::{Aspect, Differences, OwnedRecord, TableHistory};
use crate::model::{Column, Relation, RelationId, TableName, TypeOid};
use crate::relay::sampler::SampledRow;
use crate::router::{ComputedColumn, Expression, MessageOptions};

const FIRST: &str = "0190a3c4-7b1e-7c55-8d21-5f6e4a3b2c11";
const SECOND: &str = "7e57d004-2b97-4e7a-b45f-5387367791cd";

fn relation() -> Relation {
    let column = |name: &str| Column {
        name: name.to_owned(),
        type_oid: TypeOid::TEXT,
        type_modifier: -1,
        is_key: name == "id",
    };
    Relation {
        id: RelationId(1),
        table: TableName {
            schema: "public".to_owned(),
            name: "outbox".to_owned(),
        },
        columns: ["id", "type", "aggregate_id", "payload"].map(column).into(),
    }
}

/// Parses `topic|key|value|name=value|…`.
fn record(text: &str) -> OwnedRecord {
    let mut parts = text.split('|');
    let mut next = || parts.next().filter(|it| !it.is_empty());
    let (topic, key, value) = (next(), next(), next());
    let header = |text: &str| {
        let (name, value) = text.split_once('=').unwrap();
        (name.to_owned(), Some(value.into()))
    };
    OwnedRecord {
        topic: topic.unwrap().to_owned(),
        partition: Some(0),
        timestamp: None,
        key: key.map(Into::into),
        value: value.map(Into::into),
        headers: parts.map(header).collect(),
        properties: Default::default(),
    }
}

/// Compares rows (`id|type|aggregate|payload`, newest first) with records (oldest first). The
/// connector sends the payload to partition 0 of `orders`, with the aggregate as key.
fn compare(rows: &[impl AsRef<str>], records: &[impl AsRef<str>]) -> TableHistory {
    let records = records.iter().map(|text| record(text.as_ref()));
    compare_records(rows, records.collect())
}

fn compare_records(rows: &[impl AsRef<str>], records: Vec<OwnedRecord>) -> TableHistory {
    let mut pairing = Pairing::default();
    let mut sample = TableSample::new(relation(), None, 1);
    for row in rows {
        let values: Vec<&str> = row.as_ref().split('|').collect();
        let [id, _, key, payload] = values[..] else {
            panic!("{values:?}")
        };
        let message = record(&format!("orders|{key}|{payload}|id={id}"));
        let values = values.iter().map(|it| Some((*it).to_owned())).collect();
        let row = SampledRow {
            id: id.to_owned(),
            values,
            message: Some(Ok(message)),
        };
        sample.offer(row, &mut pairing);
    }
    // The order of reading must not matter.
    for (time, mut record) in records.into_iter().enumerate().rev() {
        record.timestamp = Some(time as i64);
        pairing.add_record(record, time as i64);
    }
    let options = MessageOptions::default();
    TableHistory::new(
        sample,
        &mut pairing,
        None,
        &|_, _| Some(0),
        Differences::new(&options),
    )
}

/// Returns `id>topic` for each pair.
fn pairs(history: &TableHistory) -> String {
    let records = history.records.iter();
    let pairs = records.map(|it| format!("{}>{}", it.row[0].as_ref().unwrap(), it.topic));
    pairs.collect::<Vec<_>>().join(" ")
}

#[test]
fn id_or_payload_pairs_a_record_in_any_wrapping() {
    let rows = [
        format!(r#"{FIRST}|Paid|a|{{"total": 1.50, "items": [2]}}"#),
        format!(r#"{SECOND}|Paid|a|{{"total": 3}}"#),
    ];
    let upper = FIRST.to_uppercase();
    for record in [
        r#"t||{"items":[2],"total":1.5}"#.to_owned(),
        r#"t||{"meta":{"n":1},"data":{"items":[2],"total":1.5}}"#.to_owned(),
        r#"t||{"data":"{\"items\":[2],\"total\":1.5}"}"#.to_owned(),
        r#"t||{"data":"eyJpdGVtcyI6WzJdLCJ0b3RhbCI6MS41fQ=="}"#.to_owned(),
        "t||\0\0\0\0\u{7}{\"items\":[2],\"total\":1.5}".to_owned(),
        format!("t||other|event-id={upper}"),
        format!("t|{}|other", FIRST.replace('-', "")),
        format!("t||\u{2}H{FIRST}\u{6}abc"),
        // The record names the event that caused it.
        format!(r#"t||{{"cause":"{SECOND}","data":{{"total":1.5,"items":[2]}}}}"#),
    ] {
        let history = compare(&rows, &[&record]);
        assert_eq!(pairs(&history), format!("{FIRST}>t"), "{record}");
    }
}

#[test]
fn small_numbers_and_shared_payloads_pair_only_together() {
    let rows = [
        r#"18|Paid|a|{"state":"paid"}"#,
        r#"17|Paid|a|{"state":"paid"}"#,
        "16|Paid|b|{}",
    ];
    for (record, expected) in [
        (r#"t|17|{"id":17}|id=17"#, ""),
        (r#"t|a|{"state":"paid"}"#, ""),
        ("t||{}", ""),
        (r#"t||{"id":16,"tags":{}}"#, ""),
        (r#"t|a|{"state":"paid"}|n=17"#, "17>t"),
        (r#"t||{"id":18,"data":{"state":"paid"}}"#, "18>t"),
        (r#"t|a|{"state":"paid"}|n=17|next=18"#, ""),
    ] {
        assert_eq!(pairs(&compare(&rows, &[record])), expected, "{record}");
    }
}

#[test]
fn other_events_of_an_aggregate_pair_only_without_better_evidence() {
    let rows = [
        format!(r#"2|Paid|{FIRST}|{{"n":2}}"#),
        format!(r#"1|Paid|{SECOND}|{{"n":1}}"#),
    ];
    let related = format!("shipments|{SECOND}|binary");
    assert_eq!(pairs(&compare(&rows, &[&related])), "1>shipments");
    let records = [related.as_str(), r#"t||{"n":2}"#];
    assert_eq!(pairs(&compare(&rows, &records)), "2>t");
}

#[test]
fn precise_time_pairs_a_rewritten_payload() {
    let rows = [
        r#"3|Removed|c|{"n":3}"#,
        r#"2|Created|b|{"at":"2026-01-01T23:04:05.120001Z"}"#,
        r#"1|Created|a|{"at":"2026-01-01 23:04:06.5"}"#,
    ];
    for (record, expected) in [
        (r#"created||{"at":1767308645.120001000}"#, "3>t 2>created"),
        (r#"created|a|{"at":1767308646500}"#, "3>t 1>created"),
        (r#"created|x|{"at":1767308646500}"#, "3>t"),
    ] {
        assert_eq!(
            pairs(&compare(&rows, &[r#"t||{"n":3}"#, record])),
            expected,
            "{record}"
        );
    }
}

#[test]
fn later_copies_in_another_topic_are_not_the_workers_records() {
    let rows = [r#"2|Paid|a|{"n":2}"#, r#"1|Paid|a|{"n":1}"#];
    // The original of the first row has expired.
    let records = [
        r#"orders|a|{"n":1}"#,
        r#"shop|a|{"n":2}"#,
        r#"orders|a|{"n":2}"#,
    ];
    let history = compare(&rows, &records);
    assert_eq!(pairs(&history), "2>shop");
    assert_eq!(Vec::from_iter(history.further_topics), ["shop"]);
}

#[test]
fn records_of_a_trial_run_are_not_the_workers() {
    let rows = [r#"2|Paid|a|{"n":2}"#, r#"1|Paid|a|{"n":1}"#];
    let (worker, own) = (r#"shop|a|{"n":1}"#, r#"orders|a|{"n":2}|id=2"#);
    let marked = r#"orders|a|{"n":2}|__debezium.context.taskId=0"#;
    for (records, expected, count, may_be_own) in [
        (&[worker, own][..], "1>shop", 1, false),
        (&[marked, worker], "1>shop", 1, false),
        (&[own, worker], "2>orders 1>shop", 0, false),
        (&[own], "2>orders", 0, true),
    ] {
        let history = compare(&rows, records);
        assert_eq!(
            (pairs(&history).as_str(), history.own, history.may_be_own),
            (expected, count, may_be_own),
            "{records:?}"
        );
    }
}

#[test]
fn sample_is_bounded_and_reports_a_rare_type_without_records() {
    let kind = |n| if n == 1777 { "Refunded" } else { "Paid" };
    let rows = (0..2000).map(|n| format!(r#"{n}|{}|a|{{"n":{n}}}"#, kind(n)));
    let history = compare(&Vec::from_iter(rows), &[r#"orders|a|{"n":5}"#]);
    assert_eq!((history.sampled, history.records.len()), (291, 1));
    let kinds = history.unmatched_kinds.iter().map(ToString::to_string);
    assert_eq!(Vec::from_iter(kinds), ["type = Refunded"]);
    assert_eq!(history.unmatched_ids, ["0", "1", "2", "3", "4"]);
}

#[test]
fn identical_rows_are_not_reported_if_a_record_equals_their_message() {
    let rows = [
        r#"3|Paid|a|{"n":2}"#,
        r#"2|Paid|a|{"n":2}"#,
        r#"1|Paid|a|{"n":1}"#,
    ];
    for (record, unmatched) in [(r#"orders|a|{"n":2}"#, 0), (r#"shop|a|{"n":2}"#, 2)] {
        let history = compare(&rows, &[r#"orders|a|{"n":1}"#, record]);
        assert_eq!(history.unmatched_ids.len(), unmatched, "{record}");
    }
}

#[test]
fn headers_of_identical_rows_are_compared_with_all_their_records() {
    let rows = [
        r#"3|Paid|a|{"n":2}"#,
        r#"2|Paid|a|{"n":2}"#,
        r#"1|Paid|a|{"n":1}"#,
    ];
    let trace = "|traceparent=00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    for (headers, expected) in [
        (["", ""], ""),
        (["", trace], ""),
        (["|class=Payment", "|class=Payment"], "class"),
        (["", "|class=Payment"], "class"),
        (["|id=x", "|id=y|class=Payment"], "class id"),
    ] {
        let mut records = vec![r#"orders|a|{"n":1}"#.to_owned()];
        records.extend(headers.map(|headers| format!(r#"orders|a|{{"n":2}}{headers}"#)));
        let history = compare(&rows, &records);

        let names = Vec::from_iter(history.unconfirmed_headers).join(" ");
        assert_eq!(names, expected, "{headers:?}");
        let ids: &[&str] = if expected.is_empty() {
            &[]
        } else {
            &["3", "2"]
        };
        assert_eq!(history.unconfirmed_ids, ids, "{headers:?}");
    }
}

#[test]
fn generated_header_of_identical_rows_needs_a_paired_row_that_has_it() {
    let options = MessageOptions {
        named_headers: vec![("ref".to_owned(), Some("generated".to_owned()))],
        computed: vec![ComputedColumn {
            name: "generated".to_owned(),
            expression: Expression::parse(MessageOptions::VALUE, "{uuid()}").unwrap(),
        }],
        ..MessageOptions::default()
    };
    let row = SampledRow {
        id: "1".to_owned(),
        values: Vec::new(),
        message: Some(Ok(record(&format!("orders|a|x|ref={FIRST}")))),
    };
    let worker = record(&format!("orders|a|x|ref={SECOND}"));
    let lookalikes = Lookalikes {
        headers: [worker.headers.clone()].into(),
        is_partial: false,
    };

    let mut differences = Differences::new(&options);
    assert_eq!(differences.compare_lookalikes(&row, &lookalikes), ["ref"]);
    differences.add(&row, Some(0), &worker);
    assert!(differences.compare_lookalikes(&row, &lookalikes).is_empty());
}

#[test]
fn identical_rows_with_too_many_headers_are_unconfirmed() {
    let rows = [r#"2|Paid|a|{"n":2}"#, r#"1|Paid|a|{"n":2}"#];
    let record = format!(r#"orders|a|{{"n":2}}|large={}"#, "x".repeat(3 << 20));
    assert_eq!(compare(&rows, &[record]).unconfirmed_ids, ["2", "1"]);
}

#[test]
fn record_of_outboxd_or_of_another_row_confirms_no_identical_row() {
    let rows = [
        r#"13|Sent|a|{"n":2}"#,
        r#"12|Paid|a|{"n":2}"#,
        r#"11|Paid|a|{"n":1}"#,
    ];
    for record in [
        r#"orders|a|{"n":2}|__debezium.context.taskId=0"#,
        r#"orders|a|{"n":2}|n=12"#,
    ] {
        let history = compare(&rows, &[r#"orders|a|{"n":1}"#, record]);
        let kinds = history.unmatched_kinds.iter().map(ToString::to_string);
        assert_eq!(Vec::from_iter(kinds), ["type = Sent"], "{record}");
    }
}

#[test]
fn type_that_only_outboxd_has_sent_is_not_compared() {
    let rows = [r#"2|Sent|a|{"n":2}"#, r#"1|Paid|a|{"n":1}"#];
    let history = compare(&rows, &[r#"orders|a|{"n":1}"#, r#"orders|a|{"n":2}|id=2"#]);

    let kinds = history.uncompared_kinds.iter().map(ToString::to_string);
    assert_eq!(Vec::from_iter(kinds), ["type = Sent"]);
    assert!(history.unmatched_kinds.is_empty());
}

#[test]
fn differences_are_classified_and_only_some_block() {
    let rows = [format!(r#"{FIRST}|Paid|a|{{"n": 1}}"#)];
    let name = |name: &str| name.to_owned();
    for (text, partition, expected, is_blocker) in [
        (r#"orders|a|{"n": 1}|id=$"#, 0, None, false),
        (r#"shop|a|{"n": 1}|id=$"#, 0, Some(Aspect::Topic), true),
        (
            r#"orders|a|{"n": 1}|id=$"#,
            1,
            Some(Aspect::Partition),
            true,
        ),
        (r#"orders||{"n": 1}|id=$"#, 1, Some(Aspect::Key), true),
        (r#"orders|a|{"n": 2}|id=$"#, 0, Some(Aspect::Value), true),
        (
            r#"orders|a|{"n":1}|id=$"#,
            0,
            Some(Aspect::Formatting),
            false,
        ),
        (
            r#"orders|a|{"n": 1}"#,
            0,
            Some(Aspect::ExtraHeader(name("id"))),
            false,
        ),
        (
            r#"orders|a|{"n": 1}|id=7"#,
            0,
            Some(Aspect::Header(name("id"))),
            true,
        ),
        (
            r#"orders|a|{"n": 1}|id=$|type=Paid"#,
            0,
            Some(Aspect::MissingHeader(name("type"))),
            true,
        ),
    ] {
        let mut record = record(&text.replace('$', FIRST));
        record.partition = Some(partition);
        let history = compare_records(&rows, vec![record]);
        assert_eq!(history.records.len(), 1, "{text}");
        let aspects = Vec::from_iter(history.differences.into_iter().map(|it| it.aspect));
        assert_eq!(aspects.iter().any(Aspect::is_blocker), is_blocker, "{text}");
        assert_eq!(aspects, Vec::from_iter(expected), "{text}");
    }
}
