//! Finds the column with a row's creation time by its type and name.

use super::{OutboxFacts, Table};
use crate::model::{Column, TypeOid};

impl OutboxFacts {
    /// Returns the table's timestamp column if exactly one can be a row's creation time.
    pub(crate) fn sole_timestamp_column(&self) -> Option<String> {
        find_sole_timestamp(self.columns.iter().map(|column| &column.column))
    }
}

impl Table {
    /// See [`OutboxFacts::sole_timestamp_column`].
    pub(crate) fn sole_timestamp_column(&self) -> Option<String> {
        find_sole_timestamp(self.relation.columns.iter())
    }
}

/// Words in a column name that denote a time other than the row's creation.
const OTHER_TIME_WORDS: &str = "\
    ack acked acknowledged after archived attempt attempted available cancelled canceled changed claimed completed \
    consumed deadline delayed deleted deliver delivered delivery dispatch dispatched due end ends expiration expire \
    expired expires expiry failed finished handled last lease leased lock locked modification modified next process \
    processed processing publish published purge relayed retain retried retry schedule scheduled send sent ttl until \
    update updated valid visible";

/// Returns whether a column's name says that it does not contain the row's creation time.
fn is_other_time(name: &str) -> bool {
    let is_listed = |word: &str| OTHER_TIME_WORDS.split(' ').any(|listed| listed == word);
    split_words(name).iter().any(|word| {
        // PostgreSQL folds an unquoted `expiresAt` to one word.
        let suffixes = ["", "at", "on", "until", "time", "date", "timestamp"];
        let mut stems = suffixes.iter().filter_map(|end| word.strip_suffix(end));
        stems.any(is_listed)
    })
}

/// Splits a name in snake case or camel case into lower-case words.
fn split_words(name: &str) -> Vec<String> {
    let characters: Vec<char> = name.chars().collect();
    let mut spaced = String::new();
    let mut previous = ' ';
    for (index, &character) in characters.iter().enumerate() {
        // The second case ends an acronym, as in `UTCExpiry`.
        let is_before_lower = characters.get(index + 1).is_some_and(|c| c.is_lowercase());
        if character.is_uppercase() && (previous.is_lowercase() || is_before_lower) {
            spaced.push(' ');
        }
        spaced.push(character);
        previous = character;
    }
    let words = spaced.split(|c: char| !c.is_alphabetic());
    words.map(str::to_lowercase).collect()
}

fn find_sole_timestamp<'c>(columns: impl Iterator<Item = &'c Column>) -> Option<String> {
    let is_timestamp = |oid| {
        [
            TypeOid::TIMESTAMP,
            TypeOid::TIMESTAMPTZ,
            TypeOid::DATETIMEOFFSET,
        ]
        .contains(&oid)
    };
    let mut timestamp_columns =
        columns.filter(|column| is_timestamp(column.type_oid) && !is_other_time(&column.name));
    match (timestamp_columns.next(), timestamp_columns.next()) {
        (Some(column), None) => Some(column.name.clone()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_other_times_are_recognised_by_word() {
        let other_times = "expires_at valid_until due scheduled_for next_attempt ProcessedOnUtc publishedAt \
                           SENT_AT delivered_at updated_at locked_until UTCExpiry expiresat";
        for name in other_times.split(' ') {
            assert!(is_other_time(name), "{name}");
        }
        let creation_times = "created_at OccurredOnUtc timestamp ts inserted consent_at residue_time \
                              validated_at appended_at createdat";
        for name in creation_times.split(' ') {
            assert!(!is_other_time(name), "{name}");
        }
    }
}
