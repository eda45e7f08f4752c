//! Decides which part of a row's state a column records.

use super::field::SurveyedField;
use super::role::InferredRole;
use super::words::{
    ACKNOWLEDGED, ATTEMPTS, CHANGED, CREATED, DELETED, DELIVERED, DELIVERY, DUE, EXHAUSTED, FAILED,
    FILLER, IN_PROGRESS, LOCK, OCCURRED, PENDING, STATUS, UNTIL, WITHDRAWN,
};
use crate::source::table::survey::ColumnKind;

/// A column with more distinct values than this is not a status.
const MAX_STATUS_VALUES: usize = 16;
const MAX_STATUS_LENGTH: usize = 40;

pub(super) fn classify(field: &SurveyedField<'_>) -> InferredRole {
    match field.kind {
        _ if field.is_auto_increment || field.is_computed => InferredRole::Unknown,
        _ if field.is_time() => classify_time(field),
        ColumnKind::Boolean => classify_flag(field),
        ColumnKind::Integer => classify_number(field),
        ColumnKind::Text | ColumnKind::Uuid => classify_text(field),
        _ => InferredRole::Unknown,
    }
}

fn classify_time(field: &SurveyedField<'_>) -> InferredRole {
    let has = |list| field.words.has(list);
    let can_be_unset = field.is_nullable || field.has_zero_times();
    if (has(LOCK) || has("processing")) && has(UNTIL) {
        InferredRole::LeaseEnd
    } else if has(LOCK) || has("processing") && has("started") {
        // A start time cannot be in the future.
        match (field.has_future_times(), can_be_unset) {
            (true, _) => InferredRole::LeaseEnd,
            (false, true) => InferredRole::LeaseStart,
            (false, false) => InferredRole::Unused,
        }
    } else if has(DUE) && !has("last first") {
        InferredRole::Due
    } else if has(CHANGED) {
        match has(DELIVERED) && can_be_unset {
            true => InferredRole::WeakMark,
            false => InferredRole::Unused,
        }
    } else if let Some(role) = classify_outcome(field) {
        match can_be_unset {
            true => role,
            false if role == InferredRole::Mark => InferredRole::FixedMark,
            false => InferredRole::Unused,
        }
    } else if has(DELIVERY) || has("enqueue") {
        let is_always_set = !can_be_unset || field.has_default();
        if field.has_future_times()
            || has("enqueue") && !is_always_set
            || is_always_set && has("at")
        {
            InferredRole::Due
        } else if is_always_set {
            InferredRole::Occurred
        } else {
            InferredRole::MarkOrDue
        }
    } else if has(CREATED) {
        InferredRole::Created
    } else if has(OCCURRED) {
        InferredRole::Occurred
    } else {
        InferredRole::Unknown
    }
}

/// Classifies a flag or time whose name says what became of the row.
fn classify_outcome(field: &SurveyedField<'_>) -> Option<InferredRole> {
    let roles = [
        (EXHAUSTED, InferredRole::Abandoned),
        (WITHDRAWN, InferredRole::Abandoned),
        (FAILED, InferredRole::Failed),
        (DELETED, InferredRole::Deleted),
        ("success successful succeeded", InferredRole::WeakMark),
        (DELIVERED, InferredRole::Mark),
        (ACKNOWLEDGED, InferredRole::WeakMark),
    ];
    let found = roles.into_iter().find(|(list, _)| field.words.has(list));
    found.map(|(_, role)| role)
}

fn classify_flag(field: &SurveyedField<'_>) -> InferredRole {
    let words = &field.words;
    let subject = words.without(FILLER);
    let is_waiting = (words.has(PENDING) || subject.starts_with("to"))
        && (subject.len() == 1 || words.has(DELIVERY));
    match classify_outcome(field) {
        Some(role) => role,
        None if is_waiting || subject.without(DELIVERY).rank(STATUS).is_some() => {
            InferredRole::Mark
        }
        None if words.has(LOCK) || words.has(IN_PROGRESS) => InferredRole::LeaseHolder,
        None if subject.rank(DELIVERY).is_some() => InferredRole::WeakMark,
        None => InferredRole::Unknown,
    }
}

fn classify_number(field: &SurveyedField<'_>) -> InferredRole {
    let has = |list| field.words.has(list);
    let is_count = has("count times number num total");
    if has(ATTEMPTS) || is_count && (has(FAILED) || has(DELIVERY)) {
        if has("max maximum limit") {
            InferredRole::MaxAttempts
        } else if has("left remaining") {
            InferredRole::AttemptsLeft
        } else if has("delay interval backoff seconds ms after id") {
            InferredRole::Unused
        } else {
            InferredRole::Attempts
        }
    } else if is_count || has("version") {
        InferredRole::Unknown
    } else {
        classify_code(field)
    }
}

fn classify_text(field: &SurveyedField<'_>) -> InferredRole {
    let words = &field.words;
    let is_error = words.has(FAILED) || words.has("exception errors");
    let is_free_text = field.kind == ColumnKind::Text && field.labels.is_empty();
    if is_error && !words.has(STATUS) && flag_values(field).is_none() {
        match is_free_text && !words.has("code type class kind category stack stacktrace trace id")
        {
            true => InferredRole::Error,
            false => InferredRole::Unused,
        }
    } else if words.has(LOCK) && words.ends_with("by owner token holder")
        || words.rank("lockid leaseid").is_some()
    {
        match field.is_nullable {
            true => InferredRole::LeaseHolder,
            false => InferredRole::Unused,
        }
    } else if field.kind == ColumnKind::Text {
        classify_code(field)
    } else {
        InferredRole::Unknown
    }
}

/// Classifies a number or text that may be a status, or a flag such as 0/1 or Y/N.
fn classify_code(field: &SurveyedField<'_>) -> InferredRole {
    let values = field.known_values();
    let is_short = |value: &String| value.len() <= MAX_STATUS_LENGTH && !value.starts_with('{');
    if values.len() > MAX_STATUS_VALUES || !values.iter().all(is_short) || field.is_unique() {
        return InferredRole::Unknown;
    }
    let subject = field.words.without(FILLER);
    let name = subject.without("name code cd id value type enum");
    if name.ends_with(STATUS) {
        let owner = [
            STATUS,
            DELIVERY,
            DELIVERED,
            IN_PROGRESS,
            "current sync job task record row",
        ];
        let owner = owner.iter().fold(name, |name, list| name.without(list));
        let is_http = |value: &String| {
            value
                .parse()
                .is_ok_and(|code: u16| (200..600).contains(&code))
        };
        return match owner.len() {
            _ if subject.has("code") && values.iter().any(is_http) => InferredRole::Unknown,
            0 => InferredRole::Status,
            _ if owner.has("trace http response") => InferredRole::Unknown,
            _ => InferredRole::ForeignStatus,
        };
    }
    let is_whole_name = subject.without("to un not").len() <= 1;
    match classify_flag(field) {
        _ if field.words.ends_with("to by id") => InferredRole::Unknown,
        role if flag_values(field).is_some() && (is_whole_name || !values.is_empty()) => role,
        InferredRole::Mark if is_whole_name => InferredRole::Status,
        _ => InferredRole::Unknown,
    }
}

/// Returns the values for true and false, if the column is a flag.
pub(super) fn flag_values(field: &SurveyedField<'_>) -> Option<(&'static str, &'static str)> {
    const TEXT_FLAGS: [(&str, &str); 9] = [
        ("Y", "N"),
        ("y", "n"),
        ("S", "N"),
        ("T", "F"),
        ("1", "0"),
        ("true", "false"),
        ("TRUE", "FALSE"),
        ("yes", "no"),
        ("YES", "NO"),
    ];
    let values = field.known_values();
    let fits = |(yes, no): &(&str, &str)| values.iter().all(|value| value == yes || value == no);
    match field.kind {
        ColumnKind::Boolean => Some(("t", "f")),
        ColumnKind::Integer if !field.is_time() => Some(("1", "0")).filter(fits),
        ColumnKind::Text if !values.is_empty() => TEXT_FLAGS.into_iter().find(fits),
        _ => None,
    }
}
