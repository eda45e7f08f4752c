//! Mapping of a record's headers to the properties that AMQP brokers give each message.

use std::borrow::Cow;

use crate::model::{ERROR_HEADER_PREFIX, Header, MessageProperty, Record};

/// The content type of a message whose headers name none.
pub(super) const JSON_CONTENT_TYPE: &str = "application/json";
/// The maximum number of characters of a header name in an error message.
const MAX_DISPLAY_CHARS: usize = 80;

/// The message property that a record header maps to.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum HeaderTarget {
    Id,
    Type,
    Correlation,
    ContentType,
    Other,
}

/// Returns each header with its value as text, if it is text, and the property that it sets.
pub(super) fn map_headers<'r>(
    record: &Record<'r>,
) -> Vec<(Header<'r>, Option<Cow<'r, str>>, HeaderTarget)> {
    let mut headers: Vec<_> = (record.headers.iter())
        .map(|header| {
            (
                *header,
                header.value.and_then(Header::decode_text),
                HeaderTarget::Other,
            )
        })
        .collect();
    // Of several headers for one property, the last one sets it, unless outboxd supplied the ID.
    let mut sources = [None; HeaderTarget::Other as usize];
    for (index, (header, text, _)) in headers.iter().enumerate() {
        let target = classify_header(header.name);
        if let (Some(source), Some(_)) = (sources.get_mut(target as usize), text) {
            *source = Some((index, target));
        }
    }

    let has_own_id = record.properties.get(MessageProperty::MessageId).is_some();
    for (index, target) in sources.into_iter().flatten() {
        if let Some(header) = headers.get_mut(index)
            && !(has_own_id && target == HeaderTarget::Id)
        {
            header.2 = target;
        }
    }
    headers
}

/// Returns whether two headers set the same property, so that one would overwrite the other.
pub(super) fn is_same_property(first: &str, second: &str) -> bool {
    let target = classify_header(first);
    first == second || target != HeaderTarget::Other && target == classify_header(second)
}

/// Maps a header name to a property, ignoring case, hyphens and underscores.
fn classify_header(name: &str) -> HeaderTarget {
    const NAMES: [(&str, HeaderTarget); 5] = [
        ("id", HeaderTarget::Id),
        ("type", HeaderTarget::Type),
        ("eventtype", HeaderTarget::Type),
        ("correlationid", HeaderTarget::Correlation),
        ("contenttype", HeaderTarget::ContentType),
    ];
    let letters = name.bytes().filter(|it| !matches!(it, b'-' | b'_'));
    let letters = letters.map(|it| it.to_ascii_lowercase());
    let found = NAMES.iter().find(|it| letters.clone().eq(it.0.bytes()));
    found.map_or(HeaderTarget::Other, |it| it.1)
}

/// Returns whether the record is a dead letter. That must be deliverable, so what exceeds a limit is
/// omitted from it.
pub(super) fn is_dead_letter(record: &Record<'_>) -> bool {
    let mut names = record.headers.iter().map(|header| header.name);
    names.any(|name| name.starts_with(ERROR_HEADER_PREFIX))
}

/// Shortens a header name for an error message.
pub(super) fn display_name(name: &str) -> String {
    name.chars().take(MAX_DISPLAY_CHARS).collect()
}
