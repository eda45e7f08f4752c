//! Tests of the wording and the choices of questions about row states.

use super::survey;
use crate::infer::dialect::SqlFlavour;
use crate::infer::setting::Setting;
use crate::infer::{CandidateTable, Disposal};

fn settings(columns: &str, rows: &str) -> Vec<Setting> {
    CandidateTable::new(&survey(columns, rows), SqlFlavour::Postgres).poll_settings(Disposal::Mark)
}

fn setting(columns: &str, rows: &str, name: &str) -> Setting {
    let mut settings = settings(columns, rows).into_iter();
    let key = format!("outboxd.poll.{name}");
    settings.find(|it| it.key == key).unwrap()
}

#[test]
fn every_question_comes_first() {
    for (columns, rows) in [
        ("sent_at tz? now()", ""),
        ("processed bool?", "-; f; t"),
        ("sent bool, sent_at tz?", "f @10; f @10; f -"),
        ("sent_at tz?, attempts int", "@10 0; - 5"),
        ("sent_at tz?, attempts int", ""),
        ("sent_at tz?, error text?", "- timeout"),
        ("sent_at int?, retry_at int?", ""),
        ("verzonden bool", "t; f"),
        ("status text", ""),
        ("status text", "PUBLISHED; COMPLETED"),
        ("status text", "NEW; QUEUED; SENT"),
        ("hook_status text", "DONE; NEW"),
        ("status NEW|PROCESSING|DONE", ""),
        ("status text, locked_until tz", "sent @10; new @10"),
        ("sent bool, locked_by text?", ""),
        ("published_at tz?, kafka_published_at tz?", ""),
    ] {
        let mut questions = settings(columns, rows);
        questions.retain(|it| it.value.is_none() || !it.choices.is_empty());
        assert!(!questions.is_empty(), "{columns}");
        for Setting { comment, .. } in questions {
            let end = comment.matches(['.', '?']).next();
            assert_eq!(end, Some("?"), "{comment}");
        }
    }
    let rows = "0 - 0; 1 @10 1; 2 - 1; 2 - 5";
    let comment = setting("status int 0, sent_at tz?, tries int", rows, "pending").comment;
    let question = "Does your worker retry rows with status = 2?";
    assert!(comment.starts_with(question), "{comment}");
}

#[test]
fn marks_for_an_empty_table_change_the_status() {
    for (columns, rows, first) in [
        (
            "status text 'PENDING', published_at tz?",
            "",
            "status = 'PUBLISHED', published_at = now()",
        ),
        ("status text 'New'", "", "status = 'Sent'"),
        (
            "status int 0, sent_at tz?",
            "",
            "status = 1, sent_at = now()",
        ),
        (
            "status text, sent_at tz?",
            "NEW @10; NEW -",
            "sent_at = now()",
        ),
    ] {
        let setting = setting(columns, rows, "on.delivered");
        assert_eq!((setting.value, setting.choices[0].as_str()), (None, first));
    }
}

#[test]
fn times_ahead_of_utc_get_zones_that_fit_them() {
    let due = setting("sent bool, due_at ts, created_at ts", "f @14 @14", "due");
    let expected = [2, 3].map(|hours| format!("due_at <= now() AT TIME ZONE 'Etc/GMT-{hours}'"));
    assert_eq!(due.choices, expected);
}

#[test]
fn limit_of_attempts_is_offered_before_any_row_has_reached_it() {
    let pending = setting("sent bool, attempts int", "t 4; f 0", "pending");
    assert_eq!(pending.value.as_deref(), Some("sent = false"));
    assert_eq!(
        pending.choices,
        [
            "sent = false",
            "sent = false AND attempts < 5",
            "sent = false AND attempts < 10"
        ]
    );
    let with_final_status = setting("status NEW|SENT|FAILED, attempts int", "", "pending");
    assert!(with_final_status.choices.is_empty());
}

#[test]
fn due_time_says_that_rows_can_be_overtaken() {
    let due = setting("sent bool, next_attempt_at tz?", "", "due");
    assert!(due.comment.contains("overtake"), "{}", due.comment);
}
