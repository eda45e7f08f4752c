//! Shows the effect of a generated configuration: row counts and the first message.

use std::ops::ControlFlow;

use crate::cli::events::records::{escape_line, format_properties, preview_message};
use crate::config::PollConfig;
use crate::driver;
use crate::infer::setting::Setting;
use crate::infer::{DELIVERED_OPTION, DUE_OPTION, PENDING_OPTION};
use crate::relay::{self, OwnedRecord};
use crate::sink::SinkDriver;
use crate::source::DatabaseError;
use crate::source::table::survey::{SEARCH_TIMEOUT, Surveyor, TableSurvey};

/// The number of rows at which counting stops.
const COUNT_LIMIT: u64 = 10_000;
/// The number of characters of a value that are shown.
const VALUE_PREVIEW: usize = 200;

fn format_count(count: Option<u64>) -> String {
    match count {
        Some(COUNT_LIMIT) => format!("{COUNT_LIMIT} or more"),
        count => format_exact_count(count),
    }
}

pub(super) fn format_exact_count(count: Option<u64>) -> String {
    match count {
        Some(count) => count.to_string(),
        None => format!(
            "unknown (not counted within {} s)",
            SEARCH_TIMEOUT.as_secs()
        ),
    }
}

/// Returns a predicate for the rows that match none of these. A NULL result is not a match.
fn none_of(predicates: &[&str]) -> String {
    format!(
        "CASE WHEN ({}) THEN 1 ELSE 0 END = 0",
        predicates.join(") OR (")
    )
}

/// Returns a line for each class of rows, with its size and its predicate.
pub(super) async fn describe_rows(
    surveyor: &dyn Surveyor,
    survey: &TableSurvey,
    settings: &[Setting],
) -> Result<String, DatabaseError> {
    let value = |key| Setting::find(settings, key);
    let Some(pending) = value(PENDING_OPTION) else {
        return Ok(String::new());
    };
    let mut classes = Vec::new();
    match value(DUE_OPTION) {
        None => classes.push(("pending", pending.to_owned(), pending.to_owned())),
        Some(due) => classes.extend([
            (
                "pending",
                format!("({pending}) AND ({due})"),
                pending.to_owned(),
            ),
            (
                "not yet due",
                format!("({pending}) AND {}", none_of(&[due])),
                format!("pending until {due}"),
            ),
        ]),
    }
    classes.push(match value(DELIVERED_OPTION) {
        Some(delivered) => ("delivered", delivered.to_owned(), delivered.to_owned()),
        None => ("not pending", none_of(&[pending]), "never sent".to_owned()),
    });
    if let Some(delivered) = value(DELIVERED_OPTION) {
        classes.push((
            "ignored",
            none_of(&[pending, delivered]),
            "neither pending nor delivered; never sent".to_owned(),
        ));
    }
    let mut text = String::from("Rows:\n");
    for (name, predicate, description) in classes {
        let count = format_count(
            surveyor
                .count_matching(survey, &predicate, COUNT_LIMIT)
                .await?,
        );
        text += &format!("    {name:<12}{count:>6}   {description}\n");
    }
    Ok(text)
}

/// Describes the first message that `run` would send, or else that of the newest delivered row.
pub(super) async fn describe_first_message(config: PollConfig<'_>) -> String {
    let mut first = None;
    let mut keep_first = |record| {
        first = Some(record);
        ControlFlow::Break(())
    };
    let result = Box::pin(relay::peek_pending_rows(config, &mut keep_first)).await;
    let (title, message) = match (result, first) {
        (Ok(()), None) => (
            "Message of the newest delivered row",
            driver::peek_delivered_row(config).await,
        ),
        (result, first) => ("First message", result.map(|()| first)),
    };
    match message {
        Err(error) => format!(
            "{title} could not be read: {:#}\n",
            anyhow::Error::from(error)
        ),
        Ok(None) => "No row is ready to be sent, and none has been delivered.\n".to_owned(),
        Ok(Some(Err(reason))) => format!("{title} cannot be sent: {reason}\n"),
        Ok(Some(Ok(record))) => format!(
            "{title}:\n{}",
            format_message(&record, &*config.common.sink)
        ),
    }
}

fn format_message(record: &OwnedRecord, sink: &dyn SinkDriver) -> String {
    let text = |bytes: &Option<Vec<u8>>| {
        let Some(bytes) = bytes else {
            return "(null)".to_owned();
        };
        let text = String::from_utf8_lossy(bytes);
        match text.char_indices().nth(VALUE_PREVIEW) {
            Some((end, _)) => format!("{}... ({} bytes)", escape_line(&text[..end]), bytes.len()),
            None => escape_line(&text),
        }
    };
    let (message, rejection) = preview_message(sink, record);
    let headers = message.headers.iter();
    let headers = headers.map(|(name, value)| format!("{}={}", escape_line(name), text(value)));

    let mut parts = match sink.capabilities().has_routing_key {
        false => vec![("topic", record.topic.clone())],
        true => {
            let routing_key = String::from_utf8_lossy(record.properties.routing_key());
            let name =
                |name: &str, empty: &str| escape_line(if name.is_empty() { empty } else { name });
            vec![
                ("exchange", name(&record.topic, "(default)")),
                ("routing key", name(&routing_key, "(empty)")),
            ]
        }
    };
    parts.push(("key", text(&record.key)));
    parts.extend(format_properties(&message).map(|list| ("properties", list)));
    parts.extend([
        ("headers", Vec::from_iter(headers).join(", ")),
        ("value", text(&record.value)),
    ]);
    parts.extend(rejection.map(|reason| ("rejected", reason)));

    let width = parts.iter().map(|(name, _)| name.len()).max();
    let width = width.unwrap_or_default() + 2;
    String::from_iter((parts.iter()).map(|(name, value)| format!("    {name:<width$}{value}\n")))
}
