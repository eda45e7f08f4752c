//! Decides which part of a row's state a column records.

use super::table::Field;
use super::words::{
    ACKNOWLEDGED, ATTEMPTS, CHANGED, CREATED, DELETED, DELIVERED, DELIVERY, DUE, EXHAUSTED, FAILED,
    FILLER, IN_PROGRESS, LOCK, OCCURRED, PENDING, STATUS, UNTIL, WITHDRAWN,
};
use crate::source::table::survey::ColumnKind;

/// A column with more distinct values than this is not a status.
const MAX_STATUS_VALUES: usize = 16;
const MAX_STATUS_LENGTH: usize = 40;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    Status,
    /// A status whose name refers to something other than the message, such as `order_status`.
    ForeignStatus,
    /// A flag or time that is set on delivery.
    Mark,
    /// A flag or time that is the mark only in a table without a better one, such as `acked_at`.
    WeakMark,
    /// A time that is either the mark or the due time, such as `publish_date`.
    MarkOrDue,
    /// A time that is named like a mark, but that is set in every row.
    FixedMark,
    /// A flag or time that is set on a failure, which may not be the last one.
    Failed,
    /// A flag or time that is set on a row that will never be sent.
    Abandoned,
    /// A flag or time of soft deletion.
    Deleted,
    /// The earliest time at which to send the row.
    Due,
    /// The end of a worker's lease.
    LeaseEnd,
    /// The start of a worker's lease.
    LeaseStart,
    /// A flag or worker name that is set during a lease.
    LeaseHolder,
    Attempts,
    MaxAttempts,
    AttemptsLeft,
    Error,
    Created,
    Occurred,
    /// Other bookkeeping, such as `updated_at`.
    Unused,
    /// Not recognised as state. The column may be a part of the message.
    Unknown,
}

pub(super) fn classify(field: &Field<'_>) -> Role {
    match field.kind {
        _ if field.is_auto_increment || field.is_computed => Role::Unknown,
        _ if field.is_time() => classify_time(field),
        ColumnKind::Boolean => classify_flag(field),
        ColumnKind::Integer => classify_number(field),
        ColumnKind::Text | ColumnKind::Uuid => classify_text(field),
        _ => Role::Unknown,
    }
}

fn classify_time(field: &Field<'_>) -> Role {
    let has = |list| field.words.has(list);
    let can_be_unset = field.is_nullable || field.has_zero_times();
    if (has(LOCK) || has("processing")) && has(UNTIL) {
        Role::LeaseEnd
    } else if has(LOCK) || has("processing") && has("started") {
        // A start time cannot be in the future.
        match (field.has_future_times(), can_be_unset) {
            (true, _) => Role::LeaseEnd,
            (false, true) => Role::LeaseStart,
            (false, false) => Role::Unused,
        }
    } else if has(DUE) && !has("last first") {
        Role::Due
    } else if has(CHANGED) {
        match has(DELIVERED) && can_be_unset {
            true => Role::WeakMark,
            false => Role::Unused,
        }
    } else if let Some(role) = classify_outcome(field) {
        match can_be_unset {
            true => role,
            false if role == Role::Mark => Role::FixedMark,
            false => Role::Unused,
        }
    } else if has(DELIVERY) || has("enqueue") {
        let is_always_set = !can_be_unset || field.has_default();
        if field.has_future_times()
            || has("enqueue") && !is_always_set
            || is_always_set && has("at")
        {
            Role::Due
        } else if is_always_set {
            Role::Occurred
        } else {
            Role::MarkOrDue
        }
    } else if has(CREATED) {
        Role::Created
    } else if has(OCCURRED) {
        Role::Occurred
    } else {
        Role::Unknown
    }
}

/// Classifies a flag or time whose name says what became of the row.
fn classify_outcome(field: &Field<'_>) -> Option<Role> {
    let roles = [
        (EXHAUSTED, Role::Abandoned),
        (WITHDRAWN, Role::Abandoned),
        (FAILED, Role::Failed),
        (DELETED, Role::Deleted),
        ("success successful succeeded", Role::WeakMark),
        (DELIVERED, Role::Mark),
        (ACKNOWLEDGED, Role::WeakMark),
    ];
    let found = roles.into_iter().find(|(list, _)| field.words.has(list));
    found.map(|(_, role)| role)
}

fn classify_flag(field: &Field<'_>) -> Role {
    let words = &field.words;
    let subject = words.without(FILLER);
    let is_waiting = (words.has(PENDING) || subject.starts_with("to"))
        && (subject.len() == 1 || words.has(DELIVERY));
    match classify_outcome(field) {
        Some(role) => role,
        None if is_waiting || subject.without(DELIVERY).rank(STATUS).is_some() => Role::Mark,
        None if words.has(LOCK) || words.has(IN_PROGRESS) => Role::LeaseHolder,
        None if subject.rank(DELIVERY).is_some() => Role::WeakMark,
        None => Role::Unknown,
    }
}

fn classify_number(field: &Field<'_>) -> Role {
    let has = |list| field.words.has(list);
    let is_count = has("count times number num total");
    if has(ATTEMPTS) || is_count && (has(FAILED) || has(DELIVERY)) {
        if has("max maximum limit") {
            Role::MaxAttempts
        } else if has("left remaining") {
            Role::AttemptsLeft
        } else if has("delay interval backoff seconds ms after id") {
            Role::Unused
        } else {
            Role::Attempts
        }
    } else if is_count || has("version") {
        Role::Unknown
    } else {
        classify_code(field)
    }
}

fn classify_text(field: &Field<'_>) -> Role {
    let words = &field.words;
    let is_error = words.has(FAILED) || words.has("exception errors");
    let is_free_text = field.kind == ColumnKind::Text && field.labels.is_empty();
    if is_error && !words.has(STATUS) && flag_values(field).is_none() {
        match is_free_text && !words.has("code type class kind category stack stacktrace trace id")
        {
            true => Role::Error,
            false => Role::Unused,
        }
    } else if words.has(LOCK) && words.ends_with("by owner token holder")
        || words.rank("lockid leaseid").is_some()
    {
        match field.is_nullable {
            true => Role::LeaseHolder,
            false => Role::Unused,
        }
    } else if field.kind == ColumnKind::Text {
        classify_code(field)
    } else {
        Role::Unknown
    }
}

/// Classifies a number or text that may be a status, or a flag such as 0/1 or Y/N.
fn classify_code(field: &Field<'_>) -> Role {
    let values = field.known_values();
    let is_short = |value: &String| value.len() <= MAX_STATUS_LENGTH && !value.starts_with('{');
    if values.len() > MAX_STATUS_VALUES || !values.iter().all(is_short) || field.is_unique() {
        return Role::Unknown;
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
            _ if subject.has("code") && values.iter().any(is_http) => Role::Unknown,
            0 => Role::Status,
            _ if owner.has("trace http response") => Role::Unknown,
            _ => Role::ForeignStatus,
        };
    }
    let is_whole_name = subject.without("to un not").len() <= 1;
    match classify_flag(field) {
        _ if field.words.ends_with("to by id") => Role::Unknown,
        role if flag_values(field).is_some() && (is_whole_name || !values.is_empty()) => role,
        Role::Mark if is_whole_name => Role::Status,
        _ => Role::Unknown,
    }
}

/// Returns the values for true and false, if the column is a flag.
pub(super) fn flag_values(field: &Field<'_>) -> Option<(&'static str, &'static str)> {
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
