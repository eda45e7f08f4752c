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
