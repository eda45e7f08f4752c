//! Matches a topic's records to rows to verify which rows were delivered.
//!
//! Each record proves the delivery of only one row (rule R13).
//!
//! The id alone is not enough: several rows can share an id, and a row can change after it is sent.

use std::collections::HashMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};

use crate::relay::audit::proof::{Digest, Evidence, RecordOrigin};
use crate::relay::event::ChangeRecord;
use crate::translate::Operation;

/// Headers that describe the process or the position, not the event.
const VOLATILE_HEADERS: [&str; 2] = ["__debezium.context.", "__outboxd.position."];

/// Hashes of a record's contents, or of the record that a row would produce.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct RecordFingerprint {
    /// The digest of the topic, id, key and value.
    content: Digest,
    /// The hashes of each header's name and value.
    headers: Vec<(u64, u64)>,
}

impl RecordFingerprint {
    pub(super) fn new<'h>(
        content: Digest,
        headers: impl Iterator<Item = (&'h str, Option<&'h [u8]>)>,
    ) -> Self {
        let headers = headers.filter(|(name, _)| {
            !VOLATILE_HEADERS
                .iter()
                .any(|prefix| name.starts_with(prefix))
        });
        Self {
            content,
            headers: headers
                .map(|(name, value)| (hash(name), hash(value)))
                .collect(),
        }
    }

    /// Creates the fingerprint of an unrouted table's record. Its values include the columns in headers.
    pub(super) fn of_change(id: &[u8], change: &ChangeRecord) -> Self {
        Self {
            content: Digest::of_values(id, change),
            headers: Vec::new(),
        }
    }

    /// Returns whether this record and the row agree on every header they have in common. Other
    /// headers are ignored because they may have been added to the configuration since delivery.
    fn matches_headers(&self, row: &Self) -> bool {
        row.headers.iter().all(|header| {
            self.headers.contains(header) || self.headers.iter().all(|(name, _)| *name != header.0)
        })
    }
}

/// Returns, for each row, whether its delivery is verified.
///
/// Each record accounts for one row. Identical rows need one record each, or all of them are kept.
/// Otherwise a record that is reread after a restart would be counted for a second row.
pub(super) fn verify_rows<'r>(
    records: &[RecordFingerprint],
    rows: impl Iterator<Item = &'r RecordFingerprint>,
) -> Vec<bool> {
    let mut by_content: HashMap<Digest, Vec<(usize, &RecordFingerprint)>> = HashMap::new();
    // For each row: the number of matching records, and the maximum number of rows matched by any
    // one of those records.
    let mut tallies = Vec::new();
    for (index, row) in rows.enumerate() {
        by_content
            .entry(row.content)
            .or_default()
            .push((index, row));
        tallies.push((0, 1));
    }
    for record in records {
        let candidates = by_content.get(&record.content).into_iter().flatten();
        let matching_rows = candidates.filter(|(_, row)| record.matches_headers(row));
        let count = matching_rows.clone().count();
        for (index, _) in matching_rows {
            if let Some((records, required)) = tallies.get_mut(*index) {
                *records += 1;
                *required = count.max(*required);
            }
        }
    }
    tallies
        .into_iter()
        .map(|(records, required)| records >= required)
        .collect()
}

/// Returns whether a record can prove that one of this connector's rows was delivered.
pub(super) fn is_proof(evidence: &Evidence<'_>) -> bool {
    let is_separator = |byte: &u8| *byte == b',' && evidence.change.is_some();
    let is_number = |id: &[u8]| {
        id.iter()
            .all(|byte| b"0123456789-.".contains(byte) || is_separator(byte))
    };
    !evidence.is_dead_letter
        && evidence.operation() == Operation::Insert
        && match evidence.origin {
            RecordOrigin::Own => true,
            // Other producers count from 1 too.
            RecordOrigin::Unnamed => !is_number(&evidence.id),
            RecordOrigin::Other => false,
        }
}

fn hash(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Record;

    fn event(key: &str, value: &str, headers: &[(&str, &str)]) -> RecordFingerprint {
        let headers = headers
            .iter()
            .map(|(name, value)| (*name, Some(value.as_bytes())));
        RecordFingerprint::new(digest(key, value), headers)
    }

    fn digest(key: &str, value: &str) -> Digest {
        let record = Record {
            topic: "topic",
            key: Some(key.as_bytes()),
            value: Some(value.as_bytes()),
            headers: Default::default(),
            ..Record::EMPTY
        };
        Digest::of_row(b"id", &record)
    }

    #[test]
    fn numeric_id_is_proof_only_if_record_names_connector() {
        for (id, origin, is_dead_letter, expected) in [
            ("17", RecordOrigin::Own, false, true),
            ("17", RecordOrigin::Own, true, false),
            ("17", RecordOrigin::Unnamed, false, false),
            ("evt_17", RecordOrigin::Unnamed, false, true),
            ("evt_17", RecordOrigin::Other, false, false),
        ] {
            let evidence = Evidence {
                id: id.as_bytes().into(),
                digest: digest("a", "1"),
                parts: [None, None],
                change: None,
                is_later_change: false,
                row_checksum: None,
                is_dead_letter,
                origin,
            };
            assert_eq!(is_proof(&evidence), expected, "{id}");
        }
    }

    #[test]
    fn record_matches_only_row_with_same_content_and_headers() {
        let record = event(
            "a",
            "1",
            &[("type", "x"), ("__debezium.context.runId", "1")],
        );
        let rows = [
            event("b", "1", &[("type", "x")]),
            event("a", "2", &[("type", "x")]),
            event("a", "1", &[("type", "y")]),
            event("\"a\"", "1", &[("type", "x")]),
            event(
                "a",
                "1",
                &[
                    ("type", "x"),
                    ("added", "z"),
                    ("__debezium.context.runId", "2"),
                ],
            ),
        ];
        assert_eq!(
            verify_rows(&[record], rows.iter()),
            [false, false, false, false, true]
        );
    }

    #[test]
    fn identical_rows_need_a_record_each() {
        let duplicates = [event("a", "1", &[]), event("a", "1", &[])];
        assert_eq!(
            verify_rows(&duplicates[..1], duplicates.iter()),
            [false, false]
        );
        assert_eq!(verify_rows(&duplicates, duplicates.iter()), [true, true]);
        assert_eq!(verify_rows(&duplicates, duplicates[..1].iter()), [true]);
    }
}
