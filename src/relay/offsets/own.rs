//! The offsets that outboxd writes under Debezium's key.
//!
//! Our own offset says nothing about another reader. Only the one for a return to Debezium is made to
//! count as Debezium's, because the operator who stores it hands the slot over.

use serde_json::{Value, json};

use super::DebeziumOffset;
use crate::model::own_offset::is_own;
use crate::model::{Lsn, Timestamp};
use crate::source::postgres::SourceOptions;

const DATABASE_FIELD: &str = "outboxd_database";
const SLOT_FIELD: &str = "outboxd_slot";

/// Returns the position in our own offset, unless it names another database or slot.
pub(in crate::relay) fn find_own_position(value: &[u8], source: &SourceOptions) -> Option<Lsn> {
    let offset: Value = serde_json::from_slice(value).ok()?;
    let may_have = |field, name: &str| offset.get(field).is_none_or(|stored| stored == name);

    let is_of_slot =
        may_have(DATABASE_FIELD, &source.database) && may_have(SLOT_FIELD, source.slot.as_str());
    let position = DebeziumOffset::parse(&offset)?.processed;
    (is_own(&offset) && is_of_slot).then_some(position)
}

/// Returns the offset that a worker stores for a confirmed position.
pub(crate) fn worker_offset(confirmed: Lsn, database: &str, slot: &str) -> Value {
    let mut offset = resume_after(confirmed, 0);
    if let Some(fields) = offset.as_object_mut() {
        fields.insert(DATABASE_FIELD.to_owned(), database.into());
        fields.insert(SLOT_FIELD.to_owned(), slot.into());
    }
    offset
}

/// Returns the offset that an operator stores in order to return to Debezium.
pub(crate) fn return_offset(confirmed: Lsn, now: Timestamp) -> Value {
    resume_after(confirmed, now.unix_micros())
}

/// Returns the fields from which Debezium resumes after a confirmed position.
fn resume_after(confirmed: Lsn, micros: i64) -> Value {
    let lsn = confirmed.offset();
    json!({
        "lsn": lsn, "lsn_proc": lsn, "lsn_commit": lsn, "messageType": "COMMIT", "txId": 0, "ts_usec": micros
    })
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::config::{Environment, load_connector};
    use crate::model::stored_formats::read_sample;

    const POSITION: Lsn = Lsn::new(800);

    fn source() -> SourceOptions {
        let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("connectors/claims-outbox.json");
        let overrides = [
            "bootstrap.servers=localhost:9092",
            "database.dbname=claims",
            "database.user=relay",
            "database.password=secret",
            "slot.name=claims",
        ]
        .map(str::to_owned);
        let loaded = load_connector(&file, None, &overrides, &Environment::default()).unwrap();
        SourceOptions::clone(&loaded.config.into_postgres().unwrap().source)
    }

    #[test]
    fn offsets_of_every_release_and_source_have_the_right_author() {
        let now = Timestamp::from_unix_micros(1_800_000_000_000_000);
        for (offset, expected) in [
            (worker_offset(POSITION, "claims", "claims"), true),
            (resume_after(POSITION, 0), true),
            (json!({"lsn": 8, "txId": 7, "outboxd_format": 1}), true),
            (json!({"file": "b.1", "outboxd_version": 1}), true),
            (return_offset(POSITION, now), false),
            (json!({"lsn": 8, "txId": 7, "ts_usec": 1}), false),
            (json!({"file": "b.1", "pos": 4, "ts_sec": 0}), false),
        ] {
            assert_eq!(is_own(&offset), expected, "{offset}");
        }
    }

    #[test]
    fn workers_offsets_of_format_6_and_format_7_are_own() {
        let source = source();
        for name in ["format-6-worker-offset.json", "format-7-worker-offset.json"] {
            let found = find_own_position(read_sample(name).as_bytes(), &source);
            assert_eq!(found, Some(Lsn::new(1_937_189_072)), "{name}");
        }
    }

    #[test]
    fn own_offset_counts_only_for_the_database_and_slot_that_it_names() {
        let source = source();
        let (database, slot) = (source.database.as_str(), source.slot.as_str());
        for (offset, expected) in [
            (worker_offset(POSITION, database, slot), Some(POSITION)),
            (resume_after(POSITION, 0), Some(POSITION)),
            (worker_offset(POSITION, "other", slot), None),
            (worker_offset(POSITION, database, "other"), None),
            (resume_after(POSITION, 1), None),
        ] {
            let found = find_own_position(offset.to_string().as_bytes(), &source);
            assert_eq!(found, expected, "{offset}");
        }
    }
}
