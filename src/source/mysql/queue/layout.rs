//! What the catalog says about a table besides its columns: indexes, engine and defaults.

use super::Result;
use crate::model::{RelationId, TableKind, TableName, short_digest};
use crate::source::mysql::catalog::{
    self, CatalogDefault, ColumnDefinition, DataType, TableDefinition,
};
use crate::source::mysql::connection::{Connection, quote, quote_table};
use crate::source::mysql::error::MySqlError;
use crate::source::mysql::options::MySqlOptions;
use crate::source::mysql::sent_times::read_zones;
use crate::source::poll::ColumnProperties;
use crate::source::table::OutboxFacts;

/// A table as it was at one time.
pub(in crate::source::mysql) struct Layout {
    pub(in crate::source::mysql) definition: TableDefinition,
    /// The indexes that a statement can use for lookups, starting with the primary key.
    pub(in crate::source::mysql) indexes: Vec<Index>,
    /// The names of all indexes.
    pub(in crate::source::mysql) index_names: Vec<String>,
    /// The result of [`show_create`].
    statement: String,
}

pub(in crate::source::mysql) struct Index {
    pub(in crate::source::mysql) name: String,
    pub(in crate::source::mysql) is_unique: bool,
    /// Whether it has only the start of a column, and so cannot supply the order.
    pub(in crate::source::mysql) has_prefix: bool,
    pub(in crate::source::mysql) columns: Vec<String>,
}

/// Returns the tables that the configuration selects. Each one's ID depends only on its name, so it
/// is the same for all instances, and survives an online schema change.
pub(in crate::source::mysql) async fn list_outboxes(
    connection: &Connection,
    options: &MySqlOptions,
) -> Result<Vec<(TableDefinition, OutboxFacts)>> {
    let mut outboxes = Vec::new();
    for definition in catalog::outboxes(connection, options).await? {
        let has_column = |name: &str| definition.columns.iter().any(|it| it.name == name);
        let kind = options.tables.kind(&definition.name, has_column);
        if kind.map_err(|error| MySqlError::Unusable(error.to_string()))? == TableKind::Outbox {
            let id = u32::from_be_bytes(short_digest(&quote_table(&definition.name)));
            let mut outbox = definition.to_facts(RelationId(id), options);
            outbox.facts.zones = Box::pin(read_zones(connection, options, &definition)).await?;
            outboxes.push((definition, outbox));
        }
    }
    Ok(outboxes)
}

/// Returns the statement that creates a table, without its next AUTO_INCREMENT value. This is far
/// cheaper than a query on `information_schema`.
pub(in crate::source::mysql) async fn show_create(
    connection: &Connection,
    table: &TableName,
) -> Result<String> {
    let sql = format!("SHOW CREATE TABLE {}", quote_table(table));
    let rows = connection.query(&sql).await?;
    let text = rows.first().and_then(|row| row.bytes(1));
    Ok(without_counter(&String::from_utf8_lossy(
        text.unwrap_or_default(),
    )))
}

fn without_counter(statement: &str) -> String {
    let (body, options) = statement.split_at(statement.find("\n)").unwrap_or_default());
    let options = options.split(' ');
    let options = options.filter(|it| !it.starts_with("AUTO_INCREMENT="));
    body.to_owned() + &Vec::from_iter(options).join(" ")
}

impl Layout {
    pub(in crate::source::mysql) async fn load(
        connection: &Connection,
        table: &TableName,
    ) -> Result<Self> {
        catalog::show_generated_keys(connection).await?;

        // If the table is altered after this statement, `verify` fails.
        let statement = show_create(connection, table).await?;
        let definition = catalog::describe(connection, table).await?;
        let mut layout = Self {
            definition: definition.ok_or_else(|| altered(table))?,
            indexes: Vec::new(),
            index_names: Vec::new(),
            statement,
        };
        // MySQL shows whether an index is visible, and MariaDB whether it is ignored.
        let hidden = match connection.server().is_mariadb {
            true => "YES",
            false => "NO",
        };
        let mut unusable = Vec::new();
        let sql = format!("SHOW INDEX FROM {}", quote_table(table));
        for row in connection.query(&sql).await? {
            let (name, column) = (row.text(2).unwrap_or_default(), row.text(4));
            if column.is_none() || row.text(10) != Some("BTREE") || row.text(13) == Some(hidden) {
                unusable.push(name.to_owned());
            }
            let column = column.unwrap_or_default().to_owned();
            let has_prefix = row.text(7).is_some();
            match layout.indexes.iter_mut().find(|it| it.name == name) {
                Some(index) => {
                    index.columns.push(column);
                    index.has_prefix |= has_prefix;
                }
                None => layout.indexes.push(Index {
                    name: name.to_owned(),
                    is_unique: row.text(1) == Some("0"),
                    has_prefix,
                    columns: vec![column],
                }),
            }
        }
        layout.index_names = layout.indexes.iter().map(|it| it.name.clone()).collect();
        layout.indexes.retain(|it| !unusable.contains(&it.name));
        Ok(layout)
    }

    pub(in crate::source::mysql) const fn name(&self) -> &TableName {
        &self.definition.name
    }

    pub(in crate::source::mysql) fn column(&self, name: &str) -> Result<&ColumnDefinition> {
        self.definition.column(name).ok_or_else(|| {
            MySqlError::Unusable(format!("table {} has no column {name}", self.name()))
        })
    }

    /// Returns the columns of each unique index, starting with the primary key.
    pub(in crate::source::mysql) fn unique_keys(&self) -> Vec<Vec<String>> {
        let indexes = self.indexes.iter().filter(|index| index.is_unique);
        indexes.map(|index| index.columns.clone()).collect()
    }

    /// Returns the unique keys, and the columns that the server numbers.
    pub(in crate::source::mysql) fn column_properties(&self) -> ColumnProperties {
        let columns = self.definition.columns.iter();
        let sequences = columns.filter(|column| self.is_sequence(column));
        ColumnProperties {
            unique_keys: self.unique_keys(),
            sequences: sequences.map(|column| column.name.clone()).collect(),
            ..ColumnProperties::default()
        }
    }

    /// Returns whether the server numbers the rows in this column.
    pub(in crate::source::mysql) fn is_sequence(&self, column: &ColumnDefinition) -> bool {
        let default = self.default_expression(&column.name).unwrap_or_default();
        let default = default.to_lowercase();
        let is_counted = default.contains("nextval(") || default.contains("uuid_short(");
        column.is_auto_increment
            || is_counted && matches!(column.data_type(), DataType::Integer { .. })
    }

    pub(in crate::source::mysql) fn engine(&self) -> Option<&str> {
        let (_, options) = self.statement.split_once("\n) ")?;
        let mut options = options.split_whitespace();
        options.find_map(|option| option.strip_prefix("ENGINE="))
    }

    /// Returns whether a text column must hold JSON, which is how MariaDB defines that type.
    pub(in crate::source::mysql) fn requires_json(&self, name: &str) -> bool {
        (self.statement).contains(&format!("CHECK (json_valid({}))", quote(name)))
    }

    /// Returns a column's default if it is not a constant.
    pub(in crate::source::mysql) fn default_expression(&self, name: &str) -> Option<&str> {
        let lines = self.column_lines(&self.statement);
        let mut columns = self.definition.columns.iter().zip(lines);
        let (column, line) = columns.find(|(column, _)| column.is_named(name))?;
        match column.default.as_ref()? {
            CatalogDefault::Constant(_) => None,
            CatalogDefault::CurrentTime => Some("now()"),
            CatalogDefault::Expression => line.split(" DEFAULT ").nth(1)?.split(" COMMENT ").next(),
        }
    }

    fn column_lines<'s>(&self, statement: &'s str) -> impl Iterator<Item = &'s str> + use<'s> {
        let lines = statement.lines().skip(1);
        let lines = lines.take(self.definition.columns.len());
        lines.map(|line| line.trim_end_matches(','))
    }

    /// Fails if a column has changed. If this succeeds after a read, its rows have the types with
    /// which they will be encoded.
    pub(in crate::source::mysql) async fn verify(&self, connection: &Connection) -> Result<()> {
        let statement = show_create(connection, self.name()).await?;
        let current = self.column_lines(&statement);
        match current.eq(self.column_lines(&self.statement)) {
            true => Ok(()),
            false => Err(altered(self.name())),
        }
    }

    /// Fails unless the table had this definition too.
    pub(in crate::source::mysql) fn require(&self, definition: &TableDefinition) -> Result<()> {
        match self.definition == *definition {
            true => Ok(()),
            false => Err(altered(self.name())),
        }
    }
}

fn altered(table: &TableName) -> MySqlError {
    MySqlError::NotYet(format!("table {table} was altered while it was being read"))
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Layout {
        /// Returns the layout of a table that has no index.
        pub(in crate::source::mysql) fn without_indexes(definition: TableDefinition) -> Self {
            Self {
                definition,
                indexes: Vec::new(),
                index_names: Vec::new(),
                statement: String::new(),
            }
        }
    }

    #[test]
    fn inserts_do_not_change_the_statement() {
        let statement = |counter: &str| {
            format!(
                "CREATE TABLE `t` (\n  `id` int AUTO_INCREMENT\n) ENGINE=InnoDB{counter} DEFAULT CHARSET=utf8mb4"
            )
        };
        for counter in ["", " AUTO_INCREMENT=7"] {
            assert_eq!(without_counter(&statement(counter)), statement(""));
        }
    }
}
