//! Tests for Debezium's options that narrow a snapshot.

use super::*;
use crate::model::Fix;

const TABLES: &str = "snapshot.include.collection.list";
const QUERIES: (&str, &str) = ("snapshot.select.statement.overrides", "public.outbox");
const QUERY: &str = "snapshot.select.statement.overrides.public.outbox";
const FILTER: &str = "outboxd.snapshot.filter";
const ORDER: &str = "outboxd.snapshot.order.by";
const PENDING: &str = "SELECT * FROM public.outbox WHERE sent_at IS NULL ORDER BY seq";

/// Returns the advice with which a snapshot of these outboxes is refused, if all of them have rows.
fn refusal(settings: &[(&str, &str)], outboxes: &[&str]) -> Option<String> {
    let config = ConfigFixture::minimal(settings).load().unwrap().config;
    let outboxes = Vec::from_iter(outboxes.iter().map(|name| TableName {
        schema: "public".to_owned(),
        name: (*name).to_owned(),
    }));
    let outboxes = Vec::from_iter(&outboxes);

    let finding = config.snapshot_narrowing.refusal(&outboxes, &outboxes)?;
    assert!(finding.is_failure());
    match finding.mend {
        Some(Fix::Do(advice)) => Some(advice),
        other => panic!("{other:?}"),
    }
}

#[test]
fn options_that_change_nothing_refuse_no_snapshot() {
    let cases: [&[(&str, &str)]; 6] = [
        &[(TABLES, r"public\.out.*")],
        &[("snapshot.query.mode", "select_all")],
        &[QUERIES],
        &[(QUERY, PENDING)],
        &[QUERIES, (QUERY, "select * from outbox;")],
        &[
            QUERIES,
            (QUERY, PENDING),
            (FILTER, "sent_at  is null"),
            (ORDER, "seq, id"),
        ],
    ];
    for settings in cases {
        assert_eq!(refusal(settings, &["outbox"]), None, "{settings:?}");
    }
    assert_eq!(refusal(&[QUERIES, (QUERY, PENDING)], &["other"]), None);
}

#[test]
fn refusal_has_the_equivalent_if_there_is_one() {
    let equivalent = format!("`{ORDER}=seq` and `{FILTER}=sent_at IS NULL`");
    for own in [(FILTER, ""), (FILTER, "sent_at IS NULL"), (ORDER, "seq")] {
        let advice = refusal(&[QUERIES, (QUERY, PENDING), own], &["outbox"]).unwrap();
        assert!(advice.ends_with(&equivalent), "{advice}");
    }

    let advice = refusal(&[(TABLES, "public.outbox")], &["outbox", "other"]).unwrap();
    assert!(
        advice.contains("`table.include.list=public.outbox`"),
        "{advice}"
    );
}

#[test]
fn no_value_is_advised_that_would_select_other_rows() {
    type Options<'o> = &'o [(&'o str, &'o str)];
    let cases: [(Options<'_>, &[&str]); 4] = [
        (&[QUERIES, (QUERY, PENDING)], &["outbox", "other"]),
        (
            &[QUERIES, (QUERY, "SELECT * FROM archive WHERE due")],
            &["outbox"],
        ),
        (
            &[QUERIES, (QUERY, "SELECT * FROM outbox LIMIT 5")],
            &["outbox"],
        ),
        (&[("snapshot.query.mode", "custom")], &["outbox"]),
    ];
    for (settings, outboxes) in cases {
        let advice = refusal(settings, outboxes).unwrap();
        assert!(advice.contains(FILTER) && !advice.contains('='), "{advice}");
    }
}
