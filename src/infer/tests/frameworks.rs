//! Tests of the options for frameworks' tables. `dev/check-libraries` runs them with real consumers.

use super::{option, survey};
use crate::infer::dialect::SqlFlavour;
use crate::infer::frameworks::Framework;
use crate::infer::setting::Setting;
use crate::infer::{Addressing, CandidateTable};
use crate::router::MessageOptions;
use crate::source::table::survey::TableSurvey;

const EVENTUATE: &str = "id text, payload text: destination text, headers text, published int 0";
const WATERMILL: &str = "offset serial, payload json: uuid text, metadata json?";

fn table(name: &str, columns: &str, rows: &str) -> TableSurvey {
    let mut survey = survey(columns, rows);
    name.clone_into(&mut survey.table.name);
    survey
}

#[test]
fn eventuate_envelope_uses_the_tables_own_column_names() {
    let columns = "ID text, PAYLOAD text: DESTINATION text, HEADERS text, PUBLISHED int 0";
    let survey = table("MESSAGE", columns, "");
    let options = ["key", "value", "headers"].map(|name| option(&survey, SqlFlavour::MySql, name));

    let value = r#"{"payload":{PAYLOAD|string},"headers":{HEADERS|json}}"#;
    assert_eq!(options, ["HEADERS->PARTITION_ID", value, ""]);
    let table = CandidateTable::new(&survey, SqlFlavour::MySql);
    assert_eq!(table.key_warning(Addressing::Topic), None);
}

#[test]
fn eventuate_rows_are_in_question_if_none_is_marked() {
    for (rows, expected) in [
        ("", "published = 0"),
        ("a {} 1; a {} 0", "published = 0"),
        ("a {} 0; a {} 0", "?"),
    ] {
        let survey = table("message", EVENTUATE, rows);
        let pending = option(&survey, SqlFlavour::Postgres, "pending");
        assert_eq!(pending, expected, "{rows}");
    }
}

#[test]
fn framework_route_applies_only_to_its_kind_of_broker() {
    let survey = table("watermill_forwarder_topic", WATERMILL, "");
    let table = CandidateTable::new(&survey, SqlFlavour::Postgres);
    let route = Some("{payload->destination_topic}");

    for (addressing, expected) in [
        (Addressing::Topic, [route, None]),
        (Addressing::Exchange, [None, route]),
    ] {
        let settings = table.message_settings("db", addressing).unwrap();
        let options = [MessageOptions::TOPIC, MessageOptions::EXCHANGE];
        assert_eq!(options.map(|key| Setting::find(&settings, key)), expected);
    }
}

#[test]
fn untested_variants_of_tested_frameworks_are_refused() {
    for (name, columns, variant) in [
        ("message", EVENTUATE, "dbid serial"),
        ("watermill_events", WATERMILL, "acked bool false"),
    ] {
        let is_refused = |columns: &str| {
            let framework = Framework::recognise(&table(name, columns, ""));
            framework.unwrap().refusal.is_some()
        };
        assert!(!is_refused(columns), "{name}");
        assert!(is_refused(&format!("{columns}, {variant}")), "{name}");
    }
}

#[test]
fn modulith_table_gets_a_warning() {
    let columns = "id uuid, serialized_event text: listener_id text, publication_date tz, completion_date tz?";
    let framework = Framework::recognise(&table("event_publication", columns, ""));
    let notes = framework.unwrap().notes();

    assert!(notes[0].contains("is not tested"), "{notes:?}");
    assert!(
        notes[1].starts_with("warning: outboxd cannot replace"),
        "{notes:?}"
    );
}
