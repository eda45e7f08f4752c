//! Tests of the conditions for rows that are in doubt or stranded.

use crate::source::poll::TableMapping;
use crate::source::poll::tests::{guarded, map_table};

/// Removes the quoting and the conversions to lower case.
fn simplify(sql: String) -> String {
    let sql = sql.replace("pg_catalog.lower(", "");
    sql.replace("::text COLLATE \"C\")", "").replace('"', "")
}

fn doubt(table: &TableMapping, is_marked: bool) -> Option<String> {
    table.sql().doubt_expression(is_marked).map(simplify)
}

fn accounted(settings: &[&str]) -> Option<String> {
    let columns = "id int key, status text, phase text, tries int, sent_at time null";
    let table = map_table(columns, settings).unwrap();
    Some(simplify(table.sql().render(&table.accounted_condition()?)))
}

#[test]
fn value_of_a_new_row_is_not_in_doubt() {
    for (column, default, expected) in [
        ("next_attempt_at time null", None, "next_attempt_at > now"),
        ("available_at time", Some("now"), "available_at > now"),
        ("failed_at time null", None, "failed_at IS NOT NULL"),
        ("is_sent bool", None, "is_sent NOT IN ('0', 'false')"),
        ("is_sent bool", Some("t"), "is_sent NOT IN ('1', 'true')"),
        ("status int", None, "status NOT IN ('0')"),
        ("status int", Some("1"), "status NOT IN ('1')"),
        ("status text", Some("Neu"), "status NOT IN ('neu', 'new',"),
        ("status text", Some("DRAFT"), "status NOT IN ('0', 'new',"),
    ] {
        let sql = doubt(&guarded(column, default, &[]), false);
        let sql = sql.unwrap();
        assert!(sql.starts_with(&format!("CASE WHEN {expected}")), "{sql}");
    }
}

#[test]
fn only_a_constant_harmless_status_is_accepted() {
    for (values, is_accepted) in [
        (&["booked"][..], true),
        (&["booked", "void"], false),
        (&["failed"], false),
        (&["sent"], false),
    ] {
        let mut table = guarded("status text", None, &[]);
        let sample = Vec::from_iter(values.iter().map(|it| Some(it.to_string())));
        table.accept_constant_status("status", &sample);
        let sql = doubt(&table, false).unwrap();
        assert_eq!(sql.contains(&format!("'{}'", values[0])), is_accepted);
    }
}

#[test]
fn marked_row_may_also_look_delivered() {
    let sql = |column| doubt(&guarded(column, None, &[]), true);
    assert_eq!(sql("sent_at time null"), None);
    assert!(sql("status text").unwrap().contains("'sent'"));
    assert!(sql("failed_at time null").unwrap().contains("IS NOT NULL"));
}

#[test]
fn no_row_is_stranded_if_every_row_without_the_mark_is_pending() {
    for (pending, due, is_possible) in [
        ("pending=sent_at is null", "", false),
        ("pending=sent_at IS NULL AND id > 0", "", true),
        ("pending=sent_at IS NULL", "due=id > 0", true),
    ] {
        let settings = [pending, due, "on.delivered=sent_at = now()"];
        let table = map_table("id int key, sent_at time null", &settings).unwrap();
        assert_eq!(table.sql().stranded_condition().is_some(), is_possible);
    }
}

#[test]
fn deciding_assignment_identifies_marked_rows() {
    for (settings, expected) in [
        (
            [
                "pending=status = 'a' AND tries < 5",
                "on.delivered=status = 'b', tries = 0",
            ],
            "status = 'b' OR",
        ),
        (
            ["pending=status = 'a'", "on.delivered=status = 'b'::kind"],
            "status = 'b'::kind OR",
        ),
        (
            [
                "pending=sent_at IS NULL",
                "on.delivered=sent_at = now(), phase = 'b'",
            ],
            "sent_at IS NOT NULL OR",
        ),
        (
            ["pending=sent_at IS NULL", "keep.days=0"],
            "sent_at IS NOT NULL OR",
        ),
        (
            ["pending=status = 'a'", "keep.days=0"],
            "status IN ('sent',",
        ),
        (
            ["due=tries = 0", "ignored=tries = 9"],
            "NOT (sent_at IS NULL) OR sent_at IS NULL AND (tries = 0) OR (tries = 9)",
        ),
        (
            ["due=f(id)", ""],
            "NOT (sent_at IS NULL) OR sent_at IS NULL AND ((f(id)) OR NOT (f(id)))",
        ),
    ] {
        let sql = accounted(&settings);
        assert!(sql.as_ref().unwrap().starts_with(expected), "{sql:?}");
    }
    assert_eq!(accounted(&[]), None);
}
