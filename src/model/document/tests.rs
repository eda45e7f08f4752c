//! Tests of document conditions, assignments and paths.

use serde_json::json;
use time::OffsetDateTime;

use super::*;

fn states(pending: &str, on_delivered: &str) -> Option<DocumentStates> {
    let assignments = PropertyAssignment::parse_list(on_delivered).unwrap();
    DocumentStates::new(
        DocumentCondition::parse(pending).unwrap(),
        None,
        assignments,
    )
}

#[test]
fn conditions_have_three_results() {
    let document = json!({"status": "it's", "state": 0, "done": false, "at": null,
        "a b": {"c": 1.0}, "due": "2020-01-01T00:00:00Z", "ms": 1_600_000_000_000_u64});
    for (sql, expected) in [
        (r#"c.status = 'it''s' AND status = "it\u0027s""#, Some(true)),
        ("c.state IN (-1, 0) AND NOT c.done", Some(true)),
        ("state NOT IN (0) OR done", Some(false)),
        (r#"c["a b"].c = 1"#, Some(true)),
        (
            "at IS NULL AND x->y IS NULL AND done IS NOT NULL",
            Some(true),
        ),
        ("c.x = null OR IS_DEFINED(c.x) OR c.at != null", Some(false)),
        (
            "COALESCE(c.x, 0) < 3 AND COALESCE(state, 9) < 3",
            Some(true),
        ),
        (
            "status LIKE 'it%' AND STARTSWITH(c.status, 'i')",
            Some(true),
        ),
        ("due <= DateTimeAdd('mi', -5, now())", Some(true)),
        ("ms <= GetCurrentTimestamp() - 5", Some(true)),
        ("ms <= GetCurrentTimestamp() / 1000", Some(false)),
        ("c.state = '0'", None),
        ("NOT c.x OR done", None),
        ("c.x = 1 AND done", Some(false)),
        ("c.x = 1 OR true", Some(true)),
    ] {
        let condition = DocumentCondition::parse(sql).unwrap();
        assert_eq!(condition.evaluate(&document), expected, "{sql}");
    }
}

#[test]
fn names_and_values_stay_text_in_queries() {
    let condition = DocumentCondition::parse(r#"c['a"]'].b = '" OR true' or not (x)"#).unwrap();
    assert_eq!(
        condition.sql(),
        r#"(c["a\"]"]["b"] = "\" OR true" OR NOT (c["x"] = true))"#
    );
    assert_eq!(
        DocumentCondition::parse("a = 1").unwrap().complement_sql(),
        r#"(NOT IS_NUMBER(c["a"]) OR NOT (c["a"] = 1))"#
    );
}

#[test]
fn unsupported_syntax_is_explained() {
    let nested = "(".repeat(10_000);
    for (sql, expected) in [
        ("", "expected a property or a value at the end"),
        ("a = 'x", "not closed"),
        (r"a = '\ud83d'", "invalid escape"),
        ("a = 1; b", "expected the end, but found ;"),
        ("a = 1.2.3", "expected a number"),
        ("LOWER(c.a) = 'x'", "the function LOWER is not supported"),
        ("a LIKE '%x'", "LIKE supports only"),
        (nested.as_str(), "nested too deeply"),
    ] {
        let error = DocumentCondition::parse(sql).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
    for sql in ["a = b", "a = a + 1", "id = 'x'", "a", "a = 1,"] {
        assert!(PropertyAssignment::parse_list(sql).is_err(), "{sql}");
    }
}

#[test]
fn mark_must_end_the_pending_state() {
    for (pending, on_delivered, is_valid) in [
        ("s = 'NEW'", "s = 'SENT'", true),
        ("s = 'NEW' OR s = 'FAILED' AND n < 3", "s = 'SENT'", true),
        ("m.at IS NULL", "c.m.at = now()", true),
        ("todo", "todo = null", true),
        ("s = 'NEW'", "S = 'SENT'", false),
        ("s != 'SENT'", "s = 'Sent'", false),
        ("s = 'NEW' OR at IS NULL", "s = 'SENT'", false),
        ("true", "s = 1", false),
    ] {
        assert_eq!(
            states(pending, on_delivered).is_some(),
            is_valid,
            "{pending}"
        );
    }
}

#[test]
fn delivered_condition_follows_from_the_mark() {
    let states = states("s = 0 AND at IS NULL", "s = 2, at = now(), by = 'x'").unwrap();
    let documents = [
        json!({"s": 2, "at": "t"}),
        json!({"s": 3, "at": "t"}),
        json!({"s": 2}),
    ];
    assert_eq!(
        documents.map(|it| states.delivered.matches(&it)),
        [true, false, false]
    );
}

#[test]
fn time_is_assigned_in_the_requested_form() {
    let now = OffsetDateTime::from_unix_timestamp_nanos(1_765_965_600_250_000_000).unwrap();
    let sql = "a = now(), b = GetCurrentTimestamp(), s = GetCurrentTimestamp() / 1000";
    let assignments = PropertyAssignment::parse_list(sql).unwrap();
    assert_eq!(
        json!(Vec::from_iter(assignments.iter().map(|it| it.value(now)))),
        json!([
            "2025-12-17T10:00:00.250000Z",
            1_765_965_600_250_u64,
            1_765_965_600
        ])
    );
}

#[test]
fn removal_leaves_no_trace_of_a_nested_property() {
    for mut document in [
        json!({"a": 1, "m": {"at": 1}, "b": 2}),
        json!({"a": 1, "m": null, "b": 2}),
        json!({"a": 1, "b": 2}),
    ] {
        PropertyPath::new("m -> at").remove_from(&mut document);
        assert_eq!(document.to_string(), r#"{"a":1,"b":2}"#);
    }
}
