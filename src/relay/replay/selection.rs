//! Criteria that select the events to replay.

use crate::model::{TableName, TypeOid, Xid};
use crate::relay::error::Failure;
use crate::source::table::{OutboxFacts, RowCondition};

/// The criteria for events to resend. An event must meet all criteria that are set.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Selection {
    /// Event ids to include. If empty, any id matches.
    pub ids: Vec<String>,
    /// Aggregates to include, matched on the record key. If empty, any aggregate matches.
    pub aggregates: Vec<String>,
    /// Event ids to exclude.
    pub except: Vec<String>,
    /// The inclusive lower time bound, as text that the database parses.
    pub since: Option<String>,
    /// The exclusive upper time bound.
    pub until: Option<String>,
    /// The oldest transaction id to include.
    pub since_xid: Option<u32>,
    /// The column that contains a row's creation time. Defaults to `table.field.event.timestamp`,
    /// or to the table's only timestamp column whose name does not suggest another time.
    pub time_column: Option<String>,
}

/// The columns by which events are selected.
pub(super) struct SelectionColumns<'c> {
    pub(super) id: &'c str,
    pub(super) key: &'c str,
    /// The creation time column, if any.
    pub(super) time: Option<&'c str>,
}

impl Selection {
    /// Returns whether one of two rows with the same key and value can be selected without the other.
    pub(in crate::relay) fn may_omit_twins(&self) -> bool {
        let by_id = !self.ids.is_empty() || !self.except.is_empty();
        by_id || self.since.is_some() || self.until.is_some() || self.since_xid.is_some()
    }

    /// Returns the conditions that the rows of a table must meet.
    pub(super) fn conditions(
        &self,
        table: &TableName,
        columns: &SelectionColumns<'_>,
    ) -> Result<Vec<RowCondition>, Failure> {
        let mut conditions = Vec::new();
        let since_xid = self.since_xid.map(Xid);
        conditions.extend(since_xid.map(RowCondition::SinceTransaction));
        for (column, values) in [(columns.id, &self.ids), (columns.key, &self.aggregates)] {
            if !values.is_empty() {
                conditions.push(RowCondition::OneOf {
                    column: column.to_owned(),
                    texts: values.clone(),
                });
            }
        }
        if !self.except.is_empty() {
            conditions.push(RowCondition::NoneOf {
                column: columns.id.to_owned(),
                texts: self.except.clone(),
            });
        }
        if self.since.is_none() && self.until.is_none() {
            return Ok(conditions);
        }
        let Some(column) = columns.time.map(str::to_owned) else {
            let message = format!(
                "table {table} does not have exactly one timestamp column that can be a row's creation time, so row \
                 age cannot be determined; specify a column with --time-column, or use --all instead of times"
            );
            return Err(Failure::Unusable(message));
        };
        let since = self.since.clone().map(|text| RowCondition::Since {
            column: column.clone(),
            text,
        });
        let until = self.until.clone();
        let until = until.map(|text| RowCondition::Until { column, text });
        conditions.extend(since.into_iter().chain(until));
        Ok(conditions)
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

/// Returns the table's timestamp column if exactly one can be a row's creation time.
pub(in crate::relay) fn sole_timestamp_column(outbox: &OutboxFacts) -> Option<String> {
    let is_timestamp = |oid| {
        [
            TypeOid::TIMESTAMP,
            TypeOid::TIMESTAMPTZ,
            TypeOid::DATETIMEOFFSET,
        ]
        .contains(&oid)
    };
    let columns = outbox.columns.iter().map(|column| &column.column);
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
