//! Judges selections, marks, orders and clocks without servers.

use super::{record, relation};
use crate::driver::takeover::worker::evidence::{DeliveredRow, WorkerEvidence};
use crate::driver::takeover::worker::pairing::PairingOutcome;
use crate::driver::takeover::worker::{WorkerVerdict, mark, order, schedule, selection, zones};
use crate::model::finding::Finding;
use crate::model::{Column, advice};
use crate::relay::sampler::SampledRow;
use crate::source::poll::{ColumnRole, ColumnUse, Evaluated, NewRow, Rehearsal};
use crate::source::table::survey::ColumnKind;

/// 2026-01-01 12:00:00 UTC.
const NOON: i64 = 1_767_268_800_000;
const ID: usize = 0;
const CREATED: usize = 1;
const STATUS: usize = 2;
const SENT: usize = 3;
const DUE: usize = 4;
const TARGET: usize = 5;

/// A right mapping, with 30 delivered rows and a pending one, which all have one key.
struct Case {
    rehearsal: Rehearsal,
    delivered: Vec<DeliveredRow>,
    ready: Vec<SampledRow>,
}

fn row(number: i64, status: &str) -> SampledRow {
    let time = format!("2026-01-01 11:59:{number:02}");
    let sent = (status == "SENT").then_some(time.as_str());
    let id = number.to_string();
    let values = [
        Some(id.as_str()),
        Some(time.as_str()),
        Some(status),
        sent,
        None,
        Some("kafka"),
    ];
    SampledRow {
        values: values.map(|value| value.map(str::to_owned)).into(),
        message: Some(Ok(record("orders|a|{}"))),
        id,
    }
}

impl Case {
    fn new() -> Self {
        let column = |name: &str, kind, role| ColumnUse {
            name: name.to_owned(),
            quoted: name.to_owned(),
            kind,
            role,
            is_tested: matches!(role, ColumnRole::Status | ColumnRole::DueTime),
            is_of_event: role == ColumnRole::Event,
            default: Evaluated::Null,
            mark: None,
            now: "now()".to_owned(),
            has_boolean_literals: true,
            clock_offset: (role == ColumnRole::DueTime).then_some(0),
        };
        let columns = vec![
            column("id", ColumnKind::Integer, ColumnRole::Event),
            column("created", ColumnKind::LocalTime, ColumnRole::Event),
            column("status", ColumnKind::Text, ColumnRole::Status),
            column("sent", ColumnKind::LocalTime, ColumnRole::Delivered),
            column("due", ColumnKind::LocalTime, ColumnRole::DueTime),
            column("target", ColumnKind::Text, ColumnRole::Other),
        ];
        let deliver = |number| {
            let mut sent = record("orders|a|{}");
            sent.timestamp = Some(NOON);
            DeliveredRow::new(
                &row(number, "SENT"),
                true,
                &PairingOutcome::Found(sent, number),
            )
        };

        let mut case = Self {
            rehearsal: Rehearsal {
                columns,
                order: vec![ID],
                new_row: NewRow::Accounted,
                ..Rehearsal::default()
            },
            delivered: (0..30).rev().map(deliver).collect(),
            ready: vec![row(30, "NEW")],
        };
        case.mark(STATUS, "SENT");
        case.mark(SENT, "2026-01-01 12:00:00.5+00");
        case
    }

    fn mark(&mut self, column: usize, value: &str) {
        self.rehearsal.columns[column].mark =
            Some((format!("'{value}'"), Evaluated::Text(value.to_owned())));
    }

    fn set_pending(&mut self, column: usize, value: &str) {
        self.ready[0].values[column] = Some(value.to_owned());
    }

    fn move_offsets(&mut self, change: fn(i64) -> i64) {
        for place in self.delivered.iter_mut().flat_map(|sent| &mut sent.place) {
            place.offset = change(place.offset);
        }
    }
}

/// Returns the blockers and doubts, with their lines, after a change.
fn judge(change: fn(&mut Case)) -> Vec<String> {
    let mut case = Case::new();
    change(&mut case);

    let mut table = relation();
    let template = table.columns[1].clone();
    let to_column = |column: &ColumnUse| Column {
        name: column.name.clone(),
        ..template.clone()
    };
    table.columns = case.rehearsal.columns.iter().map(to_column).collect();
    let evidence = WorkerEvidence {
        name: &table.table,
        rehearsal: &case.rehearsal,
        created: Some(CREATED),
        delivered: &case.delivered,
        ready: case.ready,
        scheduled: Vec::new(),
        now: NOON,
    };

    let mut verdict = WorkerVerdict::default();
    selection::judge(&evidence, &mut verdict);
    selection::judge_kinds(&evidence, &table, &[], &mut verdict);
    schedule::judge(&evidence, &mut verdict);
    mark::judge(&evidence, &mut verdict);
    order::judge(&evidence, Some("key"), &mut verdict);
    order::judge_key(&evidence, Some("key"), false, &mut verdict);
    zones::judge(&evidence, &mut verdict);

    let reasons = verdict.blockers.iter().chain(&verdict.doubts);
    reasons
        .map(|reason| format!("{} {:?}", reason.text, reason.lines))
        .collect()
}

#[track_caller]
fn assert_refused(reason: &str, change: fn(&mut Case)) {
    let reasons = judge(change);
    assert!(
        reasons.iter().any(|text| text.contains(reason)),
        "{reasons:?}"
    );
}

#[track_caller]
fn assert_accepted(change: fn(&mut Case)) {
    assert_eq!(judge(change), [""; 0]);
}

#[test]
fn right_mapping_is_accepted_despite_a_workers_irregularities() {
    assert_accepted(|case| case.ready.clear());
    assert_accepted(|case| case.move_offsets(|offset| if offset == 3 { 99 } else { offset }));
    assert_accepted(|case| case.delivered[0].row.values[SENT] = None);
    assert_accepted(|case| case.rehearsal.new_row = NewRow::NotPending);
    assert_accepted(|case| {
        case.set_pending(CREATED, "2025-01-01 00:00:00");
        case.set_pending(STATUS, "PROCESSING");
    });
}

#[test]
fn mark_must_not_erase_a_time_that_the_application_wrote() {
    assert_refused("would erase the time", |case| {
        case.rehearsal.columns[DUE].mark = Some(("NULL".to_owned(), Evaluated::Null));
        case.set_pending(DUE, "2026-01-01 12:10:00");
    });
}

#[test]
fn rows_that_the_worker_may_treat_differently_are_reported() {
    assert_refused("target = \"mail\"", |case| case.set_pending(TARGET, "mail"));
    assert_refused("topic \"other\"", |case| {
        case.ready[0].message = Some(Ok(record("other")))
    });
    assert_refused("no message", |case| case.ready[0].message = None);
    assert_refused("cannot be sent", |case| {
        case.ready[0].message = Some(Err(String::new()))
    });
    assert_refused("passed over", |case| {
        case.set_pending(CREATED, "2025-01-01 00:00:00")
    });
    assert_refused("ignores column due", |case| {
        case.rehearsal.columns[DUE].is_tested = false
    });
    assert_refused("ignores column is_deleted", |case| {
        case.rehearsal.columns[TARGET].name = "is_deleted".to_owned();
        case.rehearsal.columns[TARGET].kind = ColumnKind::Boolean;
    });
    assert_refused("in the future", |case| {
        case.set_pending(DUE, "2026-01-01 14:00:00")
    });
}

#[test]
fn only_a_new_pending_row_makes_up_for_the_defaults() {
    assert_refused("defaults is not pending", |case| {
        case.rehearsal.new_row = NewRow::NotPending;
        case.ready = vec![row(5, "FAILED")];
    });
    assert_refused("no default shows", |case| {
        case.rehearsal.new_row = NewRow::Unknown;
        case.ready.clear();
    });
}

#[test]
fn mark_unlike_the_workers_gets_its_line() {
    assert_refused("status = 'SENT', sent = ", |case| case.mark(STATUS, "DONE"));
    assert_refused("sent = now()", |case| {
        case.rehearsal.columns[SENT].mark = None
    });
    assert_refused("forever", |case| {
        case.rehearsal.columns[STATUS].mark = None;
        case.rehearsal.columns[SENT].mark = None;
    });
    assert_refused("values of sent vary", |case| {
        case.rehearsal.columns[SENT].kind = ColumnKind::Integer;
        case.mark(SENT, &(NOON / 1000).to_string());
        for sent in &mut case.delivered {
            sent.row.values[SENT] = Some(NOON.to_string());
        }
    });
}

#[test]
fn mark_must_not_change_the_event() {
    assert_refused("overwrites created", |case| {
        case.mark(CREATED, "2026-01-01 12:00:00");
    });
    assert_refused("overwrites sent", |case| {
        case.rehearsal.columns[SENT].is_of_event = true;
    });
}

#[test]
fn order_that_fits_only_delivered_rows_is_reported() {
    assert_refused("in order of due", |case| {
        case.rehearsal.order = vec![DUE, ID];
    });
    assert_refused("in order of sent", |case| {
        case.rehearsal.columns[SENT].role = ColumnRole::Bookkeeping;
        case.rehearsal.order = vec![SENT, ID];
    });
    assert_refused("in order of target", |case| {
        case.rehearsal.columns[TARGET].role = ColumnRole::Event;
        case.rehearsal.order = vec![TARGET, ID];
    });
}

#[test]
fn order_that_offsets_contradict_or_cannot_show_is_reported() {
    assert_refused("435 of 435 pairs", |case| {
        case.move_offsets(|offset| -offset)
    });
    assert_refused("\"created\"", |case| {
        case.delivered[0].row.values[ID] = Some("27".to_owned())
    });
    assert_refused("in order of sent", |case| {
        case.rehearsal.order = vec![SENT, ID]
    });
    assert_refused("comes first", |case| {
        case.rehearsal.order = vec![CREATED, TARGET];
        case.ready.push(row(30, "NEW"));
    });
}

#[test]
fn check_that_could_not_tell_is_listed_as_not_compared() {
    let mut verdict = WorkerVerdict::default();
    verdict.add_finding(&Finding::unknown("Cannot tell.", advice("look")));

    assert_eq!(verdict.not_compared.len(), 1);
    assert!(verdict.notes.is_empty());
}

#[test]
fn clock_in_another_zone_is_reported() {
    assert_refused("is at UTC+05:30", |case| {
        case.mark(SENT, "2026-01-01 17:30:00+05:30")
    });
    assert_refused("is at UTC-05:00", |case| {
        case.rehearsal.columns[DUE].clock_offset = Some(-18_000)
    });
}

#[test]
fn key_that_orders_nothing_is_a_doubt_unless_records_confirm_it() {
    fn remove_keys(case: &mut Case) {
        for sent in &mut case.delivered {
            sent.row.message = Some(Ok(record("orders||{}")));
        }
    }

    assert_accepted(remove_keys);
    assert_refused("share a key", |case| {
        remove_keys(case);
        case.delivered.iter_mut().for_each(|sent| sent.place = None);
    });
}
