//! Finds the column with a row's creation time by its type and name.

use super::{OutboxFacts, Table};
use crate::model::{Column, TypeOid, find_common_name};

/// The columns that record when a table's rows were written.
pub(crate) struct OrderColumns {
    /// The column that sorts the rows in that order.
    pub(crate) order_column: String,
    /// Whether the server numbers the rows in it. An application may take its numbers from a pool.
    pub(crate) is_generated: bool,
    /// The column with a row's creation time, if any.
    pub(crate) created_column: Option<String>,
}

impl OutboxFacts {
    /// Returns the table's timestamp column if exactly one can be a row's creation time.
    pub(crate) fn sole_timestamp_column(&self) -> Option<String> {
        find_sole_timestamp(self.columns.iter().map(|column| &column.column))
    }
}

impl Table {
    /// Returns the table's date column if exactly one can be the day of a row's creation.
    pub(crate) fn sole_date_column(&self) -> Option<String> {
        let columns = self.relation.columns.iter();
        let mut dates = columns
            .filter(|column| column.type_oid == TypeOid::DATE && !is_other_time(&column.name));
        let date = dates.next()?;
        dates.next().is_none().then(|| date.name.clone())
    }

    /// See [`OutboxFacts::sole_timestamp_column`].
    pub(crate) fn sole_timestamp_column(&self) -> Option<String> {
        find_sole_timestamp(self.relation.columns.iter())
    }

    /// Returns the column whose time shows best when a row was written.
    ///
    /// The server's clock comes first, because an event's own time, which `event_time` names, can be
    /// backdated.
    pub(crate) fn creation_time_column(&self, event_time: Option<&str>) -> Option<String> {
        let columns = &self.relation.columns;
        let with_default = |clocks: &[&str]| {
            columns.iter().find(|column| {
                let default = self.facts.defaults.get(&column.name);
                let reads_clock = default.is_some_and(|sql| reads_only_clock(sql, clocks));
                reads_clock && can_be_creation_time(column)
            })
        };
        let stamped = with_default(STATEMENT_CLOCKS).or_else(|| with_default(TRANSACTION_CLOCKS));
        let named = find_common_name(columns, CREATED_NAMES)
            .filter(|column| can_be_creation_time(column) || column.type_oid == TypeOid::INT8);

        let name = stamped.map(|column| column.name.as_str()).or(event_time);
        let name = name.or(named.map(|column| column.name.as_str()));
        name.map(str::to_owned)
            .or_else(|| self.sole_timestamp_column())
    }
}

/// The conventional names of a creation time, for [`find_common_name`].
pub(in crate::source) const CREATED_NAMES: &[&str] = &[
    "createdonutc",
    "createdatutc",
    "createdat",
    "createdon",
    "created",
    "occurredonutc",
    "occurredat",
    "occurredon",
    "timestamp",
];

const STATEMENT_CLOCKS: &[&str] = &["clock_timestamp", "statement_timestamp"];
const TRANSACTION_CLOCKS: &[&str] = &[
    "now()",
    "current_timestamp",
    "localtimestamp",
    "transaction_timestamp",
];

/// Returns whether a default is the time of one of these clocks, and not a period before or after it.
fn reads_only_clock(default: &str, clocks: &[&str]) -> bool {
    let default = default.to_lowercase();
    !default.contains("interval") && clocks.iter().any(|clock| default.contains(clock))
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

fn can_be_creation_time(column: &Column) -> bool {
    let timestamps = [
        TypeOid::TIMESTAMP,
        TypeOid::TIMESTAMPTZ,
        TypeOid::DATETIMEOFFSET,
    ];
    timestamps.contains(&column.type_oid) && !is_other_time(&column.name)
}

fn find_sole_timestamp<'c>(columns: impl Iterator<Item = &'c Column>) -> Option<String> {
    let mut timestamp_columns = columns.filter(|column| can_be_creation_time(column));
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
