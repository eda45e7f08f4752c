//! The columns that replace the primary key in a change event's key (`message.key.columns`).

use super::{DebeziumVersion, MatchError, PatternList, TableName};

/// Patterns for `schema.table.column`, in the option's order.
#[derive(Debug, Clone, Default)]
pub(crate) struct KeyColumns {
    patterns: Vec<PatternList>,
    /// Whether the key's fields have the table's order instead, as before Debezium 2.5.
    has_table_order: bool,
}

impl KeyColumns {
    /// Parses entries of the form `table:column,column`, which are separated by semicolons.
    pub(crate) fn parse(text: &str, version: DebeziumVersion) -> Result<Self, String> {
        let mut patterns = Vec::new();
        for entry in text.split_terminator(';').map(str::trim) {
            let is_part = |part: &str| !part.is_empty() && !part.contains([':', ' ']);
            let parts = entry.split_once(':');
            let (table, columns) = parts
                .filter(|(table, columns)| is_part(table) && is_part(columns))
                .ok_or("an entry does not have the form table:columns")?;

            for column in columns.split_terminator(',') {
                let pattern = PatternList::new(&format!("{table}.{column}"));
                patterns.push(pattern.map_err(|error| error.to_string())?);
            }
        }

        Ok(Self {
            patterns,
            has_table_order: version < DebeziumVersion::new(2, 5),
        })
    }

    /// Returns the indexes of the key's columns. If there are none, the primary key applies.
    pub(crate) fn select(
        &self,
        table: &TableName,
        columns: &[&str],
    ) -> Result<Vec<usize>, MatchError> {
        let mut selected = Vec::new();
        for pattern in &self.patterns {
            for (index, column) in columns.iter().enumerate() {
                if pattern.matches(&format!("{table}.{column}"))? && !selected.contains(&index) {
                    selected.push(index);
                }
            }
        }

        if self.has_table_order {
            selected.sort_unstable();
        }
        Ok(selected)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn order_of_key_columns_depends_on_the_version() {
        let table = TableName {
            schema: "public".to_owned(),
            name: "outbox".to_owned(),
        };
        let select = |text, minor| {
            let columns = KeyColumns::parse(text, DebeziumVersion::new(2, minor)).unwrap();
            columns.select(&table, &["id", "tenant", "claim"]).unwrap()
        };

        assert_eq!(select("a.b:id; (.*).outbox:claim,Tenant;", 5), [2, 1]);
        assert_eq!(select("public.outbox:claim,tenant", 4), [1, 2]);
        assert_eq!(select("public.other:id", 5), [0_usize; 0]);
        assert!(KeyColumns::parse("claim", DebeziumVersion::LATEST).is_err());
    }
}
