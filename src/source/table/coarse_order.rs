//! Recognises an order that leaves some rows of a key to chance.
//!
//! MySQL and SQL Server know nothing about the order in which rows were written, apart from their
//! columns. If those have at most whole seconds, the table's key decides, and it is often random.

use std::ops::Range;

use super::Table;
use crate::model::{Fix, TypeOid, advice};

/// The first 48 bits of a version 7 UUID or a ULID: the Unix milliseconds of 2015 to 2049.
const UNIX_MILLIS: Range<u64> = 1_420_070_400_000..2_524_608_000_000;
/// Those of a version 6 UUID of about the same years.
const VERSION_6_TIMES: Range<u64> = 0x1e49_0000_0000..0x20c0_0000_0000;
/// Those of a version 1 UUID whose parts MySQL's `UUID_TO_BIN(id, 1)` has swapped.
const SWAPPED_TIMES: Range<u64> = 0x11e4_0000_0000..0x120c_0000_0000;

const ULID_DIGITS: &str = "0123456789ABCDEFGHJKMNPQRSTVWXYZ";

/// An order in which rows that were written within a second can follow a text or binary ID.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct CoarseOrder {
    /// The times and numbers that sort the rows first. There may be none.
    pub(crate) leading: Vec<String>,
    /// The column that sorts the rows in which those are equal.
    pub(crate) tie_breaker: String,
}

impl CoarseOrder {
    /// Examines all of a table's sort columns. `key` has the columns that are equal in all rows of a
    /// record key. Returns `None` if only numbers and times decide, or a time has fractions.
    pub(crate) fn of(table: &Table, order: &[&str], key: &[&str]) -> Option<Self> {
        let mut leading = Vec::new();
        for name in order.iter().filter(|name| !key.contains(name)) {
            let mut columns = table.relation.columns.iter();
            let column = columns.find(|column| column.name == *name)?;

            match column.type_oid {
                TypeOid::TIMESTAMP | TypeOid::TIMESTAMPTZ | TypeOid::DATETIMEOFFSET => {
                    if column.type_modifier != 0 {
                        return None;
                    }
                }
                TypeOid::DATE | TypeOid::INT2 | TypeOid::INT4 | TypeOid::INT8 => {}
                TypeOid::NUMERIC => {}
                _ => {
                    return Some(Self {
                        leading,
                        tie_breaker: column.name.clone(),
                    });
                }
            }
            leading.push(column.name.clone());
        }
        None
    }

    /// Describes a table in which rows of one key are known to be tied.
    pub(crate) fn describe_ties(&self, table: &Table) -> String {
        let evidence = if self.leading.is_empty() {
            "no column is known to be a sequence number or the creation time".to_owned()
        } else {
            format!("they have the same {}", self.leading.join(" and "))
        };
        format!(
            "Table {} records no order among some rows with the same key: {evidence}, and {} is not known to \
             increase over time.",
            table.name(),
            self.tie_breaker
        )
    }

    /// Returns the choice that the user has. `alternative` continues the sentence.
    pub(crate) fn offer_choice(&self, option: &str, alternative: &str) -> Fix {
        let mut columns = self.leading.clone();
        columns.push(self.tie_breaker.clone());
        advice(format!(
            "name columns that increase with each event of a key in {option}, or set {option}={} to accept any \
             order among such rows; {alternative}",
            columns.join(",")
        ))
    }
}

/// Returns whether there are IDs, and all of them start with the time at which they were made.
/// Binary ones are given as `\x` and hexadecimal digits.
pub(crate) fn are_time_ordered<'i>(ids: impl IntoIterator<Item = &'i str>) -> bool {
    let has_time = |id| {
        let mut periods = [UNIX_MILLIS, VERSION_6_TIMES, SWAPPED_TIMES].into_iter();
        read_first_bits(id).is_some_and(|bits| periods.any(|period| period.contains(&bits)))
    };

    let mut ids = ids.into_iter().peekable();
    ids.peek().is_some() && ids.all(has_time)
}

/// Returns the first 48 bits of a UUID or a ULID.
fn read_first_bits(id: &str) -> Option<u64> {
    let id = id.strip_prefix("\\x").unwrap_or(id);
    if let Ok(uuid) = uuid::Uuid::try_parse(id) {
        return Some(uuid.as_u64_pair().0 >> 16);
    }
    if id.len() != 26 {
        return None;
    }

    let mut bits = 0;
    for character in id.chars().take(10) {
        let digit = ULID_DIGITS.find(character.to_ascii_uppercase())?;
        bits = bits << 5 | digit as u64;
    }
    Some(bits)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{Column, Relation, RelationId, TableFacts, TableName};

    fn table() -> Table {
        let columns = [
            ("id", TypeOid::VARCHAR, 40),
            ("key", TypeOid::VARCHAR, 40),
            ("number", TypeOid::INT8, -1),
            ("day", TypeOid::DATE, -1),
            ("second", TypeOid::DATETIMEOFFSET, 0),
            ("millisecond", TypeOid::TIMESTAMP, 3),
        ];
        let columns = columns.map(|(name, type_oid, type_modifier)| Column {
            name: name.to_owned(),
            type_oid,
            type_modifier,
            is_key: false,
        });
        Table {
            relation: Relation {
                id: RelationId(1),
                table: TableName {
                    schema: "app".to_owned(),
                    name: "outbox".to_owned(),
                },
                columns: columns.into(),
            },
            facts: TableFacts::default(),
            is_partitioned: false,
        }
    }

    #[test]
    fn order_is_coarse_if_an_id_follows_at_most_whole_seconds() {
        for (order, expected) in [
            ("id", Some("")),
            ("day id", Some("day")),
            ("second key id", Some("second")),
            ("second number id", Some("second number")),
            ("millisecond id", None),
            ("second number", None),
            ("second key number", None),
            ("second key", None),
        ] {
            let columns = Vec::from_iter(order.split(' '));
            let coarse = CoarseOrder::of(&table(), &columns, &["key"]);
            let leading = coarse.map(|coarse| coarse.leading.join(" "));
            assert_eq!(leading.as_deref(), expected, "{order}");
        }
    }

    #[test]
    fn ids_that_start_with_a_time_are_recognised_in_each_form() {
        let ordered = [
            "019b7a3c-5e10-7c3a-9f00-3c1d2e4f5a6b",
            "019B7A3C5E107C3A9F003C1D2E4F5A6B",
            "\\x019b7a3c5e107c3a9f003c1d2e4f5a6b",
            "01KDX3RQGGFGX9Y01W3MQ4YPKB",
            "1f0e6d2a-4b1c-6e20-8a11-0242ac120002",
            "\\x11f0e6d2a4b1ce208a110242ac120002",
        ];
        assert!(are_time_ordered(ordered));
        assert!(!are_time_ordered([]));

        for random in [
            "3f2c8a10-5e10-4c3a-9f00-3c1d2e4f5a6b",
            "00008a10-5e10-4c3a-9f00-3c1d2e4f5a6b",
            "a4b1ce20-e6d2-11f0-8a11-0242ac120002",
            "7ZKDX3RQGGFGX9Y01W3MQ4YPKB",
            "17",
        ] {
            assert!(!are_time_ordered([ordered[0], random]), "{random}");
        }
    }
}
