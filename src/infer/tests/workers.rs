//! Tests of the inference for tables that may have several workers.

use super::{STATE, assert_options, option, survey};
use crate::infer::dialect::SqlFlavour;
use crate::infer::{CandidateTable, Disposal};

#[test]
fn marks_that_may_belong_to_different_workers_are_questions() {
    assert_options(
        STATE,
        "
        published_at tz?, kafka_published_at tz? / @10 @10; - - / ? / ?
        published_at tz?, kafka_published_at tz? / @10 @10; @10 -; - - / ? / ?
        published_at tz?, kafka_published_at tz? / @10 -; - - / ? / ?
        published_at tz?, kafka_published_at tz? / / ? / ?
        processed_at tz?, published_at tz? / @10 @10; - @11; - - / ? / ?
        sent_to_rabbit bool, sent_to_kafka bool / t t; f f / ? / ?
        sent_to_kafka bool, sent_at tz? / t @10; f - / ? / ?
        processed bool, published_at tz? / t @10; f - / ? / ?
        published_at tz?, indexed_at tz? / @10 @10; - - / ? / ?
        status text, kafka_sent_at tz? / SENT @10; NEW - / ? / ?
        status text, notified_at tz? / SENT @10; NEW - / ? / ?
        status text, kafka_status text / SENT SENT; NEW NEW / ? / ?
        rabbit_status text, search_status text / SENT SENT; PENDING PENDING / ? / ?
    ",
    );
}

#[test]
fn columns_that_are_named_alike_are_one_mark() {
    assert_options(STATE, "
        kafka_sent bool, kafka_sent_at tz? / t @10; f - / kafka_sent = false / kafka_sent = true, kafka_sent_at = now()
        status text, synced_at tz? / SYNCED @10; NEW - / status = 'NEW' / status = 'SYNCED', synced_at = now()
        status text, published_at tz? / SENT @10; NEW - / status = 'NEW' / status = 'SENT', published_at = now()
    ");
}

#[test]
fn separate_indexes_for_pending_rows_show_two_workers() {
    for (index, expected) in [
        ("(sent_at IS NULL)", "?"),
        ("(sent_at IS NOT NULL)", "status = 'NEW'"),
    ] {
        let mut survey = survey("status text, sent_at tz?", "SENT @10; NEW -");
        survey.index_predicates = vec!["(status = 'NEW'::text)".to_owned(), index.to_owned()];
        assert_eq!(option(&survey, SqlFlavour::Postgres, "pending"), expected);
    }
}

#[test]
fn each_choice_has_the_columns_of_one_worker() {
    let survey = survey(
        "Sent bool, SentAt tz?, KafkaSent bool, KafkaSentAt tz?, Error text?",
        "t @10 t @10 -; f - f - -",
    );
    let settings =
        CandidateTable::new(&survey, SqlFlavour::SqlServer).poll_settings(Disposal::Mark);
    assert_eq!(settings[0].choices, ["[Sent] = 0", "[KafkaSent] = 0"]);
    assert_eq!(
        settings[2].choices,
        [
            "[Sent] = 1, [SentAt] = SYSDATETIMEOFFSET()",
            "[KafkaSent] = 1, [KafkaSentAt] = SYSDATETIMEOFFSET()"
        ]
    );
    assert_eq!(option(&survey, SqlFlavour::SqlServer, "on.failure"), "");
}
