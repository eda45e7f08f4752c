//! Derives the options that reproduce the records which a worker made of delivered rows.
//!
//! Each part of the record is a `target`, for which `search` tries the forms of an expression from
//! the simplest on, and evaluates them on the `sample`:
//!
//! - `reference`: a column or a field, with filters
//! - `text` and `envelope`: a text or JSON template
//! - `choice`: SQL that selects among references and constants, written with `sql`
//! - `guess`: a substitute for what is not in the row, such as the time of sending, or a question
//!
//! `values` recognises what differs in every record, and `remarks` collects what the user is told.
//!
//! A sample cannot tell a constant from a column that has one value in it, so names decide that.

mod choice;
mod envelope;
mod fit;
mod guess;
mod headers;
mod partitioner;
mod reference;
mod remarks;
mod sample;
mod search;
mod sql;
mod target;
#[cfg(test)]
mod tests;
mod text;
mod values;

use std::collections::BTreeSet;

use self::sample::RecordSample;
use self::target::{ExpressionUse, Target};
use super::dialect::SqlFlavour;
use super::setting::{Basis, Setting};
use crate::model::{Relation, WorkerRecord, list_names, quantity};
use crate::router::MessageOptions;

/// Returns `outboxd.message.topic`, `.key` and `.value`, the options for the worker's headers, and
/// `outboxd.kafka.partitioner` unless the default fits. A part that no option reproduces has a guess,
/// a question or a note (a setting without a key) instead. Returns nothing if there are no records.
pub(crate) fn derive(
    relation: &Relation,
    records: &[WorkerRecord],
    dialect: SqlFlavour,
) -> Vec<Setting> {
    if records.is_empty() {
        return Vec::new();
    }
    let sample = RecordSample::new(relation, records, dialect);
    let mut settings = vec![
        topic(&sample, records),
        key(&sample, records),
        value(&sample, records),
    ];
    settings.extend(headers::settings(&sample, records));
    settings.extend(partitioner::setting(records));
    settings
}

fn topic(sample: &RecordSample<'_>, records: &[WorkerRecord]) -> Setting {
    let topics = records.iter().map(|it| Some(it.topic.as_bytes()));
    let target = Target::new(ExpressionUse::Topic, "The topic", topics);
    search::setting(sample, &target, MessageOptions::TOPIC).unwrap_or_else(|| {
        let topics = BTreeSet::from_iter(records.iter().map(|it| it.topic.as_str()));
        Setting::note(format!(
            "No column tells which topic your worker chooses. It has used {}.",
            list_names(&topics)
        ))
    })
}

fn key(sample: &RecordSample<'_>, records: &[WorkerRecord]) -> Setting {
    let keys = records.iter().map(|it| it.key.as_deref());
    let target = Target::new(ExpressionUse::Key, "The key", keys);
    match search::setting(sample, &target, MessageOptions::KEY) {
        Some(setting) => setting,
        None if target.present().next().is_none() => Setting::new(MessageOptions::KEY, "none")
            .based_on(Basis::Evidence)
            .explain(format!(
                "No key in {} of your worker.",
                quantity(records.len(), "record", "records")
            )),
        None => Setting::note("No expression gives the keys that your worker sends."),
    }
}

fn value(sample: &RecordSample<'_>, records: &[WorkerRecord]) -> Setting {
    let values = records.iter().map(|it| it.value.as_deref());
    let target = Target::new(ExpressionUse::Value, "The value", values);
    search::setting(sample, &target, MessageOptions::VALUE).unwrap_or_else(|| {
        let has_schema_id = |value: &[u8]| value.len() >= 5 && value.first() == Some(&0);
        let is_framed = target.all_present(has_schema_id);
        Setting::note("No expression gives the values that your worker sends.").explain_all(
            is_framed.then(|| {
                "They start like those of a schema registry's serialiser, which value.converter can replace for Avro.".to_owned()
            }),
        )
    })
}
