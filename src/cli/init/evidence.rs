//! Reads what the old worker left in Kafka, and replaces a draft's guesses with it.

use std::time::Duration;

use super::draft::ConfigDraft;
use super::unmatched::UnmatchedRows;
use super::{InitArgs, Secret};
use crate::config::Connector;
use crate::driver;
use crate::infer::dialect::SqlFlavour;
use crate::infer::setting::{Basis, Setting};
use crate::infer::{HEADER_PREFIX, records};
use crate::model::quantity;
use crate::router::MessageOptions;

/// The time that unavailable brokers may add to the command.
const LIST_TIMEOUT: Duration = Duration::from_secs(3);
/// The same if the user has asked for their records.
const REQUIRED_LIST_TIMEOUT: Duration = Duration::from_secs(30);
const EVENT_TYPE_OPTION: &str = "outboxd.message.header.eventType";
const TOPIC_MAP_OPTION: &str = "outboxd.topic.map";

/// Returns the names of the existing topics, or a note on why the broker gives no evidence.
pub(super) async fn list_topics(
    config: &Connector,
    is_required: bool,
) -> Result<Vec<String>, String> {
    let store = config.sink.records().map_err(|_| {
        format!(
            "Messages cannot be read back from {}, so if a worker sent these events, compare the guesses with its code.",
            config.sink.capabilities().name
        )
    })?;

    let timeout = if is_required {
        REQUIRED_LIST_TIMEOUT
    } else {
        LIST_TIMEOUT
    };
    let topics = store.partition_counts(timeout).await.map_err(|error| {
        format!(
            "Kafka's topics could not be listed: {error}. If the brokers need TLS or SASL, give init those \
             options, as in --set producer.override.security.protocol=SASL_SSL."
        )
    })?;
    Ok(topics.into_keys().collect())
}

/// The result of reading the worker's records.
pub(super) struct RecordsRead {
    /// Whether the message options now follow the records.
    pub(super) has_records: bool,
    pub(super) unmatched: Option<UnmatchedRows>,
    pub(super) notes: Vec<String>,
}

impl RecordsRead {
    fn without_records(note: String, details: Vec<String>) -> Self {
        Self {
            has_records: false,
            unmatched: None,
            notes: [note].into_iter().chain(details).collect(),
        }
    }
}

impl InitArgs {
    /// Finds the worker's records of the delivered rows, and adopts the options that reproduce them.
    /// A failure leaves the guesses in place.
    pub(super) async fn read_worker_records(
        &self,
        secret: Secret<'_>,
        dialect: SqlFlavour,
        draft: &mut ConfigDraft,
    ) -> RecordsRead {
        let history = async {
            let config = self
                .load_draft(secret, draft)
                .map_err(anyhow::Error::from)?;
            let driver = driver::select(&config);
            let history = Box::pin(driver::find_worker_records(&driver.stored_events())).await;
            history.map_err(anyhow::Error::from)
        };
        let history = match history.await {
            Ok(history) => history,
            Err(error) => {
                let note = format!(
                    "Your worker's records were not read; `outboxd adopt` reads them once the file works. The cause: {error:#}"
                );
                return RecordsRead::without_records(note, Vec::new());
            }
        };
        let Some(table) = history.tables.iter().find(|it| !it.records.is_empty()) else {
            let note = match history.tables.iter().any(|table| table.sampled > 0) {
                true => "No record was found for the newest delivered rows.",
                false => "The table has no delivered rows whose records could be looked for.",
            };
            return RecordsRead::without_records(note.to_owned(), history.unread);
        };
        let derived = records::derive(&table.relation, &table.records, dialect);
        let mut notes = vec![format!(
            "Found your worker's records of {}.",
            quantity(table.records.len(), "delivered row", "delivered rows")
        )];
        notes.extend(replace_guesses(draft, derived));
        RecordsRead {
            has_records: true,
            unmatched: UnmatchedRows::new(&table.unmatched_kinds, dialect),
            notes,
        }
    }
}

/// Replaces the guessed message options with derived ones, and returns what the user must know.
fn replace_guesses(draft: &mut ConfigDraft, mut derived: Vec<Setting>) -> Vec<String> {
    let notes = derived.iter().filter(|setting| setting.key.is_empty());
    let mut notes = Vec::from_iter(notes.map(|setting| setting.comment.clone()));
    // The summary does not show headers.
    for setting in derived
        .iter()
        .filter(|setting| setting.key.starts_with(HEADER_PREFIX))
    {
        if setting.basis == Basis::Guess && setting.value.is_some() {
            notes.push(format!("{} is a guess. {}", setting.key, setting.comment));
        }
    }

    let topic = draft.0.iter().find(|it| it.key == MessageOptions::TOPIC);
    if let Some(chosen) = topic.filter(|topic| topic.basis == Basis::Chosen) {
        let found = Setting::find(&derived, MessageOptions::TOPIC);
        let other = found.filter(|found| Some(*found) != chosen.value.as_deref());
        notes.extend(other.map(|it| format!("Your worker sends to {it}, not to --topic.")));
        derived.retain(|it| ![MessageOptions::TOPIC, TOPIC_MAP_OPTION].contains(&it.key.as_str()));
    }
    let had_type = Setting::find(&draft.0, EVENT_TYPE_OPTION).is_some();
    let is_derived = |key: &str| derived.iter().any(|setting| setting.key == key);
    draft.0.retain(|setting| {
        let key = setting.key.as_str();
        let is_header = key.starts_with(HEADER_PREFIX) || key == MessageOptions::HEADERS;
        let converted = key.split_once(".converter").map(|(part, _)| part);
        let is_converter = converted.is_some_and(|it| is_derived(&format!("outboxd.message.{it}")));
        !is_header && !is_converter && (key.is_empty() || !is_derived(key))
    });
    // Without this line, a column with a conventional name would be sent in that header.
    let lacks_type = had_type && !is_derived(EVENT_TYPE_OPTION);
    let no_type = Setting::new(EVENT_TYPE_OPTION, "none").explain("Your worker does not send it.");
    draft.0.extend(derived);
    draft.0.extend(lacks_type.then_some(no_type));
    notes
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(lines: &str, basis: Basis) -> Vec<Setting> {
        let options = lines.split(' ').filter_map(|line| line.split_once('='));
        let options = options.map(|(key, value)| {
            Setting::new(&key.replace('~', "outboxd.message."), value).based_on(basis)
        });
        options.collect()
    }

    fn merge(topic_basis: Basis) -> (String, Vec<String>) {
        let mut draft = ConfigDraft(settings("~topic=a", topic_basis));
        let guesses = "~key=k ~value=v ~id=i ~header.eventType=t ~headers=h key.converter=Json";
        draft.0.extend(settings(guesses, Basis::Guess));
        let derived = "~topic=b outboxd.topic.map=b=c ~key=none ~header.kind=t";
        let mut derived = settings(derived, Basis::Evidence);
        derived.push(Setting::note("No option reproduces the value."));
        let notes = replace_guesses(&mut draft, derived);
        let lines = draft.overrides().join(" ");
        (lines.replace("outboxd.message.", "~"), notes)
    }

    #[test]
    fn evidence_replaces_guesses_and_their_headers() {
        let (lines, notes) = merge(Basis::Guess);
        assert_eq!(
            lines,
            "~value=v ~id=i ~topic=b outboxd.topic.map=b=c ~key=none ~header.kind=t ~header.eventType=none"
        );
        assert_eq!(notes, ["No option reproduces the value."]);
    }

    #[test]
    fn chosen_topic_outranks_evidence_with_a_note() {
        let (lines, notes) = merge(Basis::Chosen);
        assert_eq!(
            lines,
            "~topic=a ~value=v ~id=i ~key=none ~header.kind=t ~header.eventType=none"
        );
        assert!(notes[1].contains("sends to b"), "{notes:?}");
    }
}
