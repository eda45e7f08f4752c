//! Tests of the order of rows that have a random id.

use super::{assert_options, survey};
use crate::infer::CandidateTable;
use crate::infer::dialect::SqlFlavour;

const COLUMNS: &str = "id uuid, payload json: aggregate_id text, created_at tz, version int";

#[test]
fn version_of_an_entity_breaks_ties() {
    assert_options(&["order.by"], &format!("
        {COLUMNS} / a @10 1; a @10 2; b @10 1 / created_at,version
        {COLUMNS} / a @10 1; a @11 1; b @10 2 / created_at
        {COLUMNS} / a @10 1; b @10 1 / created_at
        id uuid, payload json: aggregate_id text, created_at tz, schema_version int / a @10 1; b @10 2 / created_at
    "));
    let mut survey = survey(COLUMNS, "");
    let key = ["aggregate_id", "version"].map(str::to_owned);
    survey.unique_keys.push(key.into());
    let order = super::option(&survey, SqlFlavour::Postgres, "order.by");
    assert_eq!(order, "created_at,version");
}

#[test]
fn ties_within_a_key_cause_a_warning() {
    for (rows, expected) in [
        ("a @10 1; a @10 1; a @11 1", Some("2 sampled rows have")),
        ("a @10 1; b @10 1", None),
        ("a @10 1; a @10 2", None),
    ] {
        let mut survey = survey(COLUMNS, rows);
        // Both ends of a small table are the same rows.
        survey.rows.extend_from_within(..);
        let warning = CandidateTable::new(&survey, SqlFlavour::SqlServer).order_warning();
        let start = warning
            .as_deref()
            .and_then(|it| it.split(" the same").next());
        assert_eq!(start, expected, "{rows}");
    }
}

#[test]
fn order_is_the_users_choice_if_a_random_key_follows_whole_seconds() {
    const VERSION_7: &str = "019b7a3c-5e10-7c3a-9f00-3c1d2e4f5a6b";
    const VERSION_4: &str = "3f2c8a10-5e10-4c3a-9f00-3c1d2e4f5a6b";
    use SqlFlavour::{MySql, Postgres, SqlServer};

    for (flavour, id, columns, row, expected) in [
        (MySql, VERSION_4, "created_at seconds", "@10", "?"),
        (MySql, VERSION_4, "created_at date", "2026-01-01", "?"),
        (MySql, VERSION_4, "created_at int", "1767268800", "?"),
        (MySql, VERSION_4, "type text", "placed", "?"),
        (MySql, VERSION_4, "created_at ts", "@10", "created_at"),
        (
            MySql,
            VERSION_4,
            "created_at int",
            "1767268800000",
            "created_at",
        ),
        (
            MySql,
            VERSION_4,
            "created_at seconds, n serial",
            "@10 1",
            "n",
        ),
        (MySql, VERSION_7, "created_at seconds", "@10", "created_at"),
        (SqlServer, VERSION_7, "created_at seconds", "@10", "?"),
        (
            Postgres,
            VERSION_4,
            "created_at seconds",
            "@10",
            "created_at",
        ),
    ] {
        let columns = format!("id uuid, payload json: aggregate_id text, {columns}");
        let mut survey = survey(&columns, &format!("a {row}"));
        survey.rows[0][0] = Some(id.to_owned());

        let order = super::option(&survey, flavour, "order.by");
        assert_eq!(order, expected, "{flavour:?} {id} {columns}");
    }

    let without_key = survey("id uuid, payload json: created_at seconds", "@10");
    assert_eq!(super::option(&without_key, MySql, "order.by"), "");
}
