//! The columns that a table has today, but did not have when an event was written.

use crate::model::Relation;

/// The columns of today's table that an earlier description in a log lacks (rule R6).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct LaterColumns {
    /// The columns that were added, so that the earlier rows have no value for them.
    pub(crate) added: Vec<String>,
    /// The columns whose values the earlier rows may have under another name.
    pub(crate) possibly_renamed: Vec<String>,
    /// How to deliver the rows from before a rename, if the former options cannot do that.
    pub(crate) rename_remedy: Option<String>,
}

/// What a database's migrations can do to the columns in its log, apart from dropping them.
#[derive(Debug, Clone, Copy)]
pub(crate) enum ColumnMigrations {
    /// Columns can be added, but not renamed.
    Add,
    /// Columns can be added at the end, and renamed in their place.
    AppendAndRename,
    /// Columns can be added anywhere, renamed and moved.
    Any,
}

impl LaterColumns {
    /// Compares an earlier description with the names of today's columns, in their order.
    pub(crate) fn find(
        earlier: &Relation,
        current: &[String],
        migrations: ColumnMigrations,
    ) -> Self {
        let place_today = |name: &String| current.iter().position(|other| other == name);
        let columns = earlier.columns.iter();
        let places = Vec::from_iter(columns.map(|column| place_today(&column.name)));

        let is_added = |place: usize| match migrations {
            ColumnMigrations::Add => true,
            ColumnMigrations::AppendAndRename => {
                let has_last_column = places.last().is_some_and(Option::is_some);
                has_last_column && places.iter().flatten().all(|other| *other < place)
            }
            ColumnMigrations::Any => places.iter().all(Option::is_some),
        };

        let mut later = Self::default();
        for (place, name) in current.iter().enumerate() {
            if places.contains(&Some(place)) {
                continue;
            }
            if is_added(place) {
                later.added.push(name.clone());
            } else {
                later.possibly_renamed.push(name.clone());
            }
        }
        later
    }

    pub(crate) fn contains(&self, name: &str) -> bool {
        let mut names = self.added.iter().chain(&self.possibly_renamed);
        names.any(|later| later == name)
    }
}

#[cfg(test)]
mod tests {
    use super::ColumnMigrations::{Add, Any, AppendAndRename};
    use super::*;
    use crate::model::{Column, RelationId, TableName, TypeOid};

    fn relation(names: &str) -> Relation {
        let column = |name: char| Column {
            name: name.to_string(),
            type_oid: TypeOid::TEXT,
            type_modifier: -1,
            is_key: false,
        };
        Relation {
            id: RelationId(1),
            table: TableName {
                schema: "public".to_owned(),
                name: "outbox".to_owned(),
            },
            columns: names.chars().map(column).collect(),
        }
    }

    #[test]
    fn column_counts_as_added_only_if_it_cannot_be_a_renamed_one() {
        for (migrations, current, added, possibly_renamed) in [
            (AppendAndRename, "abc", "", ""),
            (AppendAndRename, "abcxy", "xy", ""),
            (AppendAndRename, "acx", "x", ""),
            (AppendAndRename, "axcy", "y", "x"),
            (AppendAndRename, "abx", "", "x"),
            // The former name has been given to a new column.
            (AppendAndRename, "abxc", "", "x"),
            (Any, "axbc", "x", ""),
            (Any, "acx", "", "x"),
            (Add, "abx", "x", ""),
        ] {
            let names = Vec::from_iter(current.chars().map(String::from));
            let later = LaterColumns::find(&relation("abc"), &names, migrations);

            let found = [later.added.concat(), later.possibly_renamed.concat()];
            assert_eq!(found, [added, possibly_renamed], "{migrations:?} {current}");
        }
    }
}
