//! The settings that determine the records of a change which no event router handles.

use serde::{Deserialize, Serialize};

use super::name_adjustment::NameAdjustments;
use super::{DebeziumVersion, KeyColumns, NameFilter};

/// Debezium's options for change events. The default is Debezium's.
#[derive(Debug, Clone)]
pub(crate) struct ChangeOptions {
    pub(crate) version: DebeziumVersion,
    /// The database's name in the source block (`database.dbname`).
    pub(crate) database: String,
    /// The operations that `skipped.operations` leaves.
    pub(crate) operations: Operations,
    /// Whether a tombstone follows each delete (`tombstones.on.delete`).
    pub(crate) has_tombstones: bool,
    pub(crate) key_columns: KeyColumns,
    /// The captured columns, by `schema.table.column`.
    pub(crate) columns: NameFilter,
    /// The text for a value that the log lacks (`unavailable.value.placeholder`).
    pub(crate) placeholder: String,
    pub(crate) adjustments: NameAdjustments,
    /// `include.unknown.datatypes`
    pub(crate) includes_unknown_types: bool,
    /// Whether an update that changes no captured column is skipped (`skip.messages.without.change`).
    pub(crate) skips_unchanged: bool,
}

impl Default for ChangeOptions {
    fn default() -> Self {
        Self {
            version: DebeziumVersion::DEFAULT,
            database: String::new(),
            operations: Operations::ALL,
            has_tombstones: true,
            key_columns: KeyColumns::default(),
            columns: NameFilter::All,
            placeholder: "__debezium_unavailable_value".to_owned(),
            adjustments: NameAdjustments::default(),
            includes_unknown_types: false,
            skips_unchanged: false,
        }
    }
}

/// A set of operations, which always includes inserts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Operations {
    pub(crate) updates: bool,
    pub(crate) deletes: bool,
}

impl Operations {
    pub(crate) const INSERTS: Self = Self {
        updates: false,
        deletes: false,
    };
    pub(crate) const ALL: Self = Self {
        updates: true,
        deletes: true,
    };

    pub(crate) const fn is_inserts_only(self) -> bool {
        !self.updates && !self.deletes
    }

    pub(crate) const fn union(self, other: Self) -> Self {
        Self {
            updates: self.updates || other.updates,
            deletes: self.deletes || other.deletes,
        }
    }

    pub(crate) const fn without(self, other: Self) -> Self {
        Self {
            updates: self.updates && !other.updates,
            deletes: self.deletes && !other.deletes,
        }
    }

    /// Names the operations other than inserts, if there are any.
    pub(crate) const fn describe_others(self) -> Option<&'static str> {
        match (self.updates, self.deletes) {
            (false, false) => None,
            (true, false) => Some("updates"),
            (false, true) => Some("deletes"),
            (true, true) => Some("updates and deletes"),
        }
    }

    /// Returns the SQL keywords of the operations, by which a guard tells events from other changes.
    pub(crate) const fn keywords(self) -> &'static [&'static str] {
        match (self.updates, self.deletes) {
            (false, false) => &["INSERT"],
            (true, false) => &["INSERT", "UPDATE"],
            (false, true) => &["INSERT", "DELETE"],
            (true, true) => &["INSERT", "UPDATE", "DELETE"],
        }
    }

    /// Returns the types of pgoutput's messages for the operations, which are their initials.
    pub(crate) fn message_types(self) -> impl Iterator<Item = char> {
        self.keywords()
            .iter()
            .filter_map(|keyword| keyword.chars().next())
    }

    /// Returns the value of a publication's `publish` parameter.
    pub(crate) const fn publish_list(self) -> &'static str {
        match (self.updates, self.deletes) {
            (false, false) => "insert",
            (true, false) => "insert, update",
            (false, true) => "insert, delete",
            (true, true) => "insert, update, delete",
        }
    }
}
