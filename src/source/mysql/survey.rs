//! Describes and samples tables for `outboxd init`.

use async_trait::async_trait;

use super::binlog::check_access;
use super::catalog::{self, CatalogDefault, ColumnDefinition, DataType};
use super::connection::{Connection, TextRow, literal, quote, quote_table};
use super::error::MySqlError;
use super::options::MySqlOptions;
use super::queue::{Layout, SessionZone};
use super::values::ResultDecoder;
use crate::model::{ColumnType, Relation, RelationId, TableName};
use crate::source::DatabaseError;
use crate::source::table::survey::{
    ColumnKind, LogAccess, SAMPLE_ROWS, SAMPLE_VALUE_LENGTH, SEARCH_TIMEOUT, SampledRow,
    ServerClock, SurveyColumn, Surveyor, TableSurvey,
};

/// The errors of MySQL and of MariaDB for a statement that reached its time limit.
const TIMEOUTS: [u16; 2] = [3024, 1969];

/// A connection that surveys the tables of the default database.
pub(crate) struct MySqlSurveyor {
    connection: Connection,
    options: MySqlOptions,
}

#[async_trait(?Send)]
impl Surveyor for MySqlSurveyor {
    fn log_obstacle(&self) -> Option<&'static str> {
        let is_mariadb = self.connection.server().is_mariadb;
        is_mariadb.then_some("MariaDB's binlog is not supported; connect to a MySQL server")
    }

    async fn log_access(&self) -> Result<LogAccess, DatabaseError> {
        Ok(match check_access(&self.connection).await? {
            Some(_) => LogAccess::Denied,
            None => LogAccess::Granted,
        })
    }

    async fn list_tables(&self) -> Result<Vec<Relation>, DatabaseError> {
        // The server's spelling of the name, or NULL if the user cannot see the database.
        let rows = self.connection.query("SELECT DATABASE()").await?;
        let Some(database) = rows.first().and_then(|row| row.text(0)) else {
            let (name, user) = (&self.options.database, &self.options.user);
            return Err(MySqlError::Unusable(format!(
                "database {} does not exist, or user {user} has no privilege in it; correct --database, or create the database",
                name.as_deref().unwrap_or_default()
            ))
            .into());
        };
        let mut relations = Vec::new();
        for (id, name) in (0..).zip(catalog::tables(&self.connection).await?) {
            if name.schema == database
                && let Some(table) = catalog::describe(&self.connection, &name).await?
            {
                relations.push(table.to_table(RelationId(id), &self.options).relation);
            }
        }
        Ok(relations)
    }

    async fn describe(&self, relation: &Relation) -> Result<TableSurvey, DatabaseError> {
        let name = &relation.table;
        let layout = Layout::load(&self.connection, name).await?;
        let table = layout.definition.to_table(relation.id, &self.options);
        let checks = self.checks(name).await?;
        let columns = layout
            .definition
            .columns
            .iter()
            .zip(&table.relation.columns);
        let columns = columns.map(|(definition, column)| {
            let data_type = definition.data_type();
            SurveyColumn {
                name: column.name.clone(),
                kind: match data_type {
                    DataType::Set(_) | DataType::Year | DataType::Other => ColumnKind::Other,
                    _ if layout.requires_json(&column.name) => ColumnKind::Json,
                    _ => ColumnKind::of(column.type_oid),
                },
                column_type: ColumnType::from_oid(column.type_oid, column.type_modifier),
                is_nullable: definition.is_nullable,
                is_auto_increment: layout.is_sequence(definition),
                is_computed: definition.generated.is_some(),
                default: default_sql(definition, &layout),
                labels: match data_type {
                    DataType::Enum(labels) => labels,
                    _ => Vec::new(),
                },
                checks: checks_on(&checks, definition),
            }
        });
        Ok(TableSurvey {
            table: name.clone(),
            // Partitioning makes no difference to any statement.
            is_partitioned: false,
            columns: columns.collect(),
            unique_keys: layout.unique_keys(),
            index_predicates: Vec::new(),
            clock: self.read_clock().await?,
            rows: Vec::new(),
        })
    }

    async fn sample(
        &self,
        table: &TableSurvey,
        columns: &[usize],
    ) -> Result<Vec<SampledRow>, DatabaseError> {
        // Only an index can be read from its end.
        let Some(key) = table.unique_keys.first() else {
            return self.read(table, columns, "").await;
        };
        let key = Vec::from_iter(key.iter().map(|name| quote(name)));
        let order = format!("ORDER BY {}", key.join(", "));
        let mut rows = self.read(table, columns, &order).await?;
        if rows.len() >= SAMPLE_ROWS {
            let order = format!("ORDER BY {} DESC", key.join(" DESC, "));
            rows.extend(self.read(table, columns, &order).await?);
        }
        Ok(rows)
    }

    async fn sample_matching(
        &self,
        table: &TableSurvey,
        columns: &[usize],
        predicate: &str,
    ) -> Result<Option<Vec<SampledRow>>, DatabaseError> {
        let clause = format!("WHERE {predicate}");
        let sample = self.prepare(table, columns, &clause).await?;
        let rows = self.search(&sample.sql).await?;
        rows.map(|rows| sample.convert(&rows)).transpose()
    }

    async fn count_matching(
        &self,
        table: &TableSurvey,
        predicate: &str,
        limit: u64,
    ) -> Result<Option<u64>, DatabaseError> {
        let sql = format!(
            "SELECT COUNT(*) FROM (SELECT 1 FROM {} WHERE {predicate} LIMIT {limit}) AS counted",
            quote_table(&table.table)
        );
        let rows = self.search(&sql).await?;
        Ok(rows.and_then(|rows| rows.first()?.parse(0)))
    }
}

impl MySqlSurveyor {
    pub(crate) async fn connect(options: &MySqlOptions) -> Result<Self, MySqlError> {
        Ok(Self {
            connection: Connection::open(options).await?,
            options: options.clone(),
        })
    }

    async fn checks(&self, table: &TableName) -> Result<Vec<String>, MySqlError> {
        let sql = format!(
            "SELECT CHECK_CLAUSE FROM information_schema.CHECK_CONSTRAINTS \
             NATURAL JOIN information_schema.TABLE_CONSTRAINTS \
             WHERE TABLE_SCHEMA = {} AND TABLE_NAME = {}",
            literal(&table.schema),
            literal(&table.name)
        );
        let rows = match self.connection.query(&sql).await {
            // Servers that do not enforce checks have no such view.
            Err(error) if !error.class().is_transient() => Vec::new(),
            result => result?,
        };
        let clauses = rows.iter().filter_map(|row| row.text(0));
        // MySQL's catalog has a backslash before each quote.
        Ok(clauses.map(|sql| sql.replace("\\'", "'")).collect())
    }

    async fn read_clock(&self) -> Result<ServerClock, MySqlError> {
        let sql = "SELECT UNIX_TIMESTAMP(), TIMESTAMPDIFF(SECOND, UTC_TIMESTAMP(), NOW())";
        let row = self.connection.query(sql).await?.pop().unwrap_or_default();
        let zone = SessionZone::read(&self.connection).await?;
        Ok(ServerClock {
            now: row.parse(0).unwrap_or_default(),
            utc_offset: row.parse(1).unwrap_or_default(),
            is_utc: zone.is_utc,
            zone: zone.name,
        })
    }

    async fn read(
        &self,
        table: &TableSurvey,
        columns: &[usize],
        clause: &str,
    ) -> Result<Vec<SampledRow>, DatabaseError> {
        let sample = self.prepare(table, columns, clause).await?;
        sample.convert(&self.connection.query(&sample.sql).await?)
    }

    /// Builds the query for the first rows that a clause selects, with long values cut.
    async fn prepare(
        &self,
        table: &TableSurvey,
        listed: &[usize],
        clause: &str,
    ) -> Result<Sample, MySqlError> {
        let definition = Layout::load(&self.connection, &table.table)
            .await?
            .definition;
        let values = table.columns.iter().enumerate().map(|(index, column)| {
            let name = quote(&column.name);
            match column.kind {
                _ if !listed.contains(&index) => format!("NULL AS {name}"),
                ColumnKind::Text | ColumnKind::Json => {
                    format!("LEFT({name}, {SAMPLE_VALUE_LENGTH}) AS {name}")
                }
                // The text has a prefix and two digits for each byte.
                ColumnKind::Binary => {
                    format!("LEFT({name}, {}) AS {name}", SAMPLE_VALUE_LENGTH / 2 - 1)
                }
                _ => name,
            }
        });
        let reader = ResultDecoder::new(&definition.columns);
        let sql = format!(
            "SELECT {} FROM (SELECT {} FROM {} AS surveyed {clause} LIMIT {SAMPLE_ROWS}) AS sampled",
            reader.select_list(),
            Vec::from_iter(values).join(", "),
            quote_table(&table.table),
        );
        let width = table.columns.len();
        Ok(Sample { sql, reader, width })
    }

    /// Runs a query that may scan a table. Returns `None` if the server cancels it.
    async fn search(&self, sql: &str) -> Result<Option<Vec<TextRow>>, MySqlError> {
        let sql = self.connection.with_time_limit(sql, SEARCH_TIMEOUT);
        match self.connection.query(&sql).await {
            Err(error) if error.code().is_some_and(|it| TIMEOUTS.contains(&it)) => Ok(None),
            result => result.map(Some),
        }
    }
}

/// A query for sampled rows.
struct Sample {
    sql: String,
    reader: ResultDecoder,
    width: usize,
}

impl Sample {
    fn convert(&self, rows: &[TextRow]) -> Result<Vec<SampledRow>, DatabaseError> {
        let convert = |row| {
            let row = self.reader.read(row);
            let values = (0..self.width).map(|index| Ok(row.get(index)?.map(str::to_owned)));
            values.collect()
        };
        rows.iter().map(convert).collect()
    }
}

/// Returns a default as an expression. MySQL prints a constant without its quotes.
fn default_sql(column: &ColumnDefinition, layout: &Layout) -> Option<String> {
    Some(match column.default.as_ref()? {
        CatalogDefault::Constant(text) => {
            let bits = text.strip_prefix("b'").and_then(|it| it.strip_suffix('\''));
            let bits = bits.filter(|_| matches!(column.data_type(), DataType::Bit(_)));
            format!("'{}'", bits.unwrap_or(text).replace('\'', "''"))
        }
        _ => layout.default_expression(&column.name)?.to_owned(),
    })
}

/// Returns the checks that name this column and no other.
fn checks_on(checks: &[String], column: &ColumnDefinition) -> Vec<String> {
    let name = quote(&column.name);
    let is_own = |sql: &&String| sql.contains(&name) && !sql.replace(&name, "").contains('`');
    checks.iter().filter(is_own).cloned().collect()
}
