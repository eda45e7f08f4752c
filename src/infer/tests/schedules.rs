//! Tests of the due times that only the rows show.

use super::{assert_options, survey};
use crate::infer::dialect::SqlFlavour;
use crate::infer::{CandidateTable, DUE_OPTION, Disposal};

fn choices(columns: &str, rows: &str, dialect: SqlFlavour) -> Vec<String> {
    let settings =
        CandidateTable::new(&survey(columns, rows), dialect).poll_settings(Disposal::Mark);
    let due = settings
        .into_iter()
        .find(|setting| setting.key == DUE_OPTION);
    due.expect("a question").choices
}

#[test]
fn time_that_rows_wait_for_is_a_question_whatever_its_name() {
    assert_options(
        &["due"],
        "
        sent_at tz?, release_at tz? / @10 -; - @20 / ?
        sent bool, created_at tz, ab tz / t @09 @09; f @11 @20 / ?
        sent bool, valid_from tz? / t -; f 2026-01-01T20:00:00+00 / ?
        sent bool, occurred_at tz / t @09; f 2026-01-01T20:00:00+00 / ?
        sent bool, created_at ts, fire_at ts? / t @12 -; f @07 @09 / ?
        sent bool, wake int 0 / t 0; f 1767300000000 / ?
        sent bool, wake text? / t -; f 2026-01-02T10:00:00Z / ?
        sent_at tz?, created_at tz, fire_at tz? / @10 @07 @10; @08 @08 - / ?
    ",
    );
}

#[test]
fn business_dates_and_bookkeeping_are_no_schedule() {
    assert_options(
        &["due"],
        "
        sent bool, starts tz / t @18; f @20 /
        sent_at tz?, starts tz / @09 @10; - @20 /
        sent bool, created_at tz, updated_at tz / f @09 @11 /
        sent bool, created_at ts, updated_at ts / f @20 @21 /
        sent bool, order_id int / f 1767300000 /
        sent bool, cents int / t 250; f 1767300000 /
        sent bool, note text / t soon; f 2026-01-02 /
        sent_at tz?, created_at tz, touched tz / @10 @07 @10; @10 @08 @10; - @11 @11 /
    ",
    );
}

#[test]
fn choices_add_the_test_in_the_columns_form_or_leave_it_out() {
    assert_eq!(
        choices(
            "sent bool, next_at tz, fire_at tz?",
            "f @10 @20",
            SqlFlavour::Postgres
        ),
        [
            "next_at <= now() AND (fire_at IS NULL OR fire_at <= now())",
            "next_at <= now()"
        ]
    );
    assert_eq!(
        choices("sent bool, wake int", "f 1767300000", SqlFlavour::MySql),
        ["`wake` <= FLOOR(UNIX_TIMESTAMP(NOW(6)))", "1 = 1"]
    );
    let time = "CAST(NULLIF([wake], '') AS datetimeoffset)";
    assert_eq!(
        choices(
            "sent bool, wake text",
            "f 2026-01-02T10:00:00Z",
            SqlFlavour::SqlServer
        )[0],
        format!("(COALESCE([wake], '') = '' OR {time} <= SYSDATETIMEOFFSET())")
    );
}

#[test]
fn table_without_a_mark_has_a_worker_if_only_postponed_rows_stay() {
    for (rows, expected) in [("@09 @20", &["fire_at"][..]), ("@09 @20; @09 -", &[])] {
        let survey = survey("created_at tz, fire_at tz?", rows);
        let table = CandidateTable::new(&survey, SqlFlavour::Postgres);
        assert_eq!(table.worker_columns(), expected, "{rows}");
    }
}
