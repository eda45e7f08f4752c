//! The indexes that a mapping needs, and whether the table has them.

use postgres_protocol::escape::escape_identifier;
use serde::Deserialize;

use super::columns::parse_json;
use crate::model::{ErrorClass, MAX_IDENTIFIER_BYTES, MappingOptions, Predicate};
use crate::source::poll::{Keep, TableMapping};
use crate::source::postgres::{Database, SourceError};

const OPERATION: &str = "inspecting the outbox table's indexes";

/// Returns the name of each valid index of a table and its partitions, and whether it is partial.
const INDEXES_QUERY: &str = "WITH RECURSIVE tree (id) AS (
        SELECT $1::oid UNION SELECT inhrelid FROM pg_catalog.pg_inherits JOIN tree ON inhparent = id)
    SELECT c.relname::text, i.indpred IS NOT NULL FROM pg_catalog.pg_index i
    JOIN tree ON i.indrelid = tree.id JOIN pg_catalog.pg_class c ON c.oid = i.indexrelid WHERE i.indisvalid";

/// An index that serves one of outboxd's queries.
pub(crate) struct RecommendedIndex {
    /// The rows that it covers: "pending" or "dead".
    pub(crate) rows: &'static str,
    /// The statement that creates it.
    pub(crate) sql: String,
    name: String,
    /// A query that must be able to use an index.
    query: String,
    /// The clause for the order in which the index should return the rows, if any.
    order: Option<String>,
}

impl RecommendedIndex {
    /// Returns whether an existing index finds the rows, although they must then be sorted.
    pub(crate) async fn has_unordered_substitute(
        &self,
        database: &Database,
        table: &TableMapping,
    ) -> Result<bool, SourceError> {
        table.has_index_for(database, &self.query).await
    }
}

impl TableMapping {
    /// Returns the statement that creates an index on pending rows, or `None` if the table needs
    /// none.
    pub fn pending_index(&self) -> Option<String> {
        if self.has_conventional_index() {
            self.mark_column()?;
            return Some(self.create_index("", Some(&self.sql().pending_condition())));
        }
        self.pending_rows_index().map(|index| index.sql)
    }

    /// Returns whether [`Database::queue_facts`] can recognise the index from the catalog alone.
    pub(crate) const fn has_conventional_index(&self) -> bool {
        !self.has_sql_states() && self.keys.is_numbered
    }

    pub(super) fn pending_rows_index(&self) -> Option<RecommendedIndex> {
        let predicate = match self.states.predicate(MappingOptions::PENDING) {
            _ if self.keep == Keep::NotAtAll => None,
            Some(pending) => index_predicate(pending),
            None => Some(self.sql().pending_condition()),
        };
        if predicate.is_none() && self.keys.order == self.keys.identity {
            return None;
        }
        let (condition, order) = (self.sql().pending_condition(), self.sql().order_list());
        Some(RecommendedIndex {
            order: Some(format!(" ORDER BY {order} LIMIT 1")),
            ..self.recommend("pending", predicate.as_deref(), &condition)
        })
    }

    /// Returns the index on dead rows, which are counted regularly. The index on pending rows may
    /// serve that purpose as well.
    pub(super) fn dead_rows_index(&self) -> Option<RecommendedIndex> {
        let dead = self.states.predicate(MappingOptions::DEAD)?;
        let predicate = index_predicate(dead).filter(|_| self.keep != Keep::NotAtAll)?;
        Some(self.recommend("dead", Some(&predicate), dead.text()))
    }

    fn recommend(
        &self,
        rows: &'static str,
        predicate: Option<&str>,
        condition: &str,
    ) -> RecommendedIndex {
        // The checksum gives a changed mapping a different name.
        let definition = self.index_statement("", predicate);
        let checksum = definition.bytes().fold(0_u32, |sum, byte| {
            sum.wrapping_mul(31).wrapping_add(byte.into())
        });
        let suffix = format!("_{rows}_{checksum:08x}");
        let mut name = self.name().name.clone();
        while name.len() + suffix.len() > MAX_IDENTIFIER_BYTES {
            name.pop();
        }
        name += &suffix;
        RecommendedIndex {
            rows,
            sql: self.create_index(&format!("{} ", escape_identifier(&name)), predicate),
            name,
            query: format!(
                "SELECT * FROM {} WHERE {condition}",
                self.table.sql_target()
            ),
            order: None,
        }
    }

    /// The checksum of this text is in the names of existing indexes, so it must not change.
    fn index_statement(&self, name: &str, predicate: Option<&str>) -> String {
        let concurrently = match self.table.is_partitioned {
            true => "",
            false => "CONCURRENTLY ",
        };
        format!(
            "CREATE INDEX {concurrently}{name}ON {} ({}){};",
            self.table.quoted(),
            self.sql().order_list(),
            predicate.map_or(String::new(), |predicate| format!(" WHERE {predicate}"))
        )
    }

    fn create_index(&self, name: &str, predicate: Option<&str>) -> String {
        let statement = self.index_statement(name, predicate);
        if !self.table.is_partitioned {
            return statement;
        }

        let sql = Database::with_lock_timeout(&statement);
        format!("{sql}  -- blocks writes until the index is built")
    }

    /// Returns whether a query can find its rows without reading the others.
    pub(super) async fn has_index_for(
        &self,
        database: &Database,
        query: &str,
    ) -> Result<bool, SourceError> {
        let existing = self.existing_indexes(database).await?;
        let plan = explain(database, query).await?;
        Ok(plan.is_some_and(|plan| plan.is_selective(&existing, false)))
    }

    async fn existing_indexes(
        &self,
        database: &Database,
    ) -> Result<Vec<(String, bool)>, SourceError> {
        let rows = database
            .query(OPERATION, INDEXES_QUERY, &[&self.relation().id.0])
            .await?;
        Ok(rows.iter().map(|row| (row.get(0), row.get(1))).collect())
    }

    /// Returns the indexes that a mapping other than the conventional one needs, each with whether
    /// the table has it or an equivalent. The latter is `None` if the role cannot plan the query.
    pub(crate) async fn inspect_indexes(
        &self,
        database: &Database,
    ) -> Result<Vec<(RecommendedIndex, Option<bool>)>, SourceError> {
        if self.has_conventional_index() {
            return Ok(Vec::new());
        }
        let existing = self.existing_indexes(database).await?;
        let mut indexes = Vec::new();
        for index in [self.pending_rows_index(), self.dead_rows_index()]
            .into_iter()
            .flatten()
        {
            let query = index.query.clone() + index.order.as_deref().unwrap_or_default();
            let exists = match existing.iter().any(|(name, _)| *name == index.name) {
                true => Some(true),
                false => explain(database, &query)
                    .await?
                    .map(|plan| plan.is_selective(&existing, index.order.is_some())),
            };
            indexes.push((index, exists));
        }
        Ok(indexes)
    }
}

fn index_predicate(predicate: &Predicate) -> Option<String> {
    Some(predicate.immutable_terms().join(" AND ")).filter(|terms| !terms.is_empty())
}

/// Returns the plan that a query has if it must use indexes, or `None` if the server rejects it.
async fn explain(database: &Database, query: &str) -> Result<Option<PlanNode>, SourceError> {
    let sql = format!(
        "SET LOCAL enable_seqscan = off; SET LOCAL enable_sort = off; EXPLAIN (FORMAT JSON) {query}"
    );
    let rows = match database.query_text_rows(OPERATION, &sql).await {
        Err(error) if error.class() == ErrorClass::Fatal => return Ok(None),
        rows => rows?,
    };
    let json = rows.first().and_then(|row| row.get(0)).unwrap_or("[]");
    Ok(parse_json::<Vec<Explanation>>(json)?
        .pop()
        .map(|it| it.plan))
}

#[derive(Deserialize)]
struct Explanation {
    #[serde(rename = "Plan")]
    plan: PlanNode,
}

#[derive(Deserialize)]
struct PlanNode {
    #[serde(rename = "Node Type")]
    kind: String,
    #[serde(rename = "Index Name")]
    index: Option<String>,
    #[serde(rename = "Index Cond")]
    index_condition: Option<String>,
    #[serde(rename = "Filter")]
    filter: Option<String>,
    #[serde(rename = "Plans", default)]
    children: Vec<Self>,
}

impl PlanNode {
    /// Returns whether the plan avoids reading delivered rows, and avoids a sort if `needs_order`
    /// is set. `indexes` tells for each index whether it is partial.
    fn is_selective(&self, indexes: &[(String, bool)], needs_order: bool) -> bool {
        let is_selective = match (self.kind.as_str(), self.index.as_deref()) {
            ("Seq Scan", _) => false,
            ("Sort", _) => !needs_order,
            (_, Some(index)) => {
                indexes.contains(&(index.to_owned(), true))
                    || self.index_condition.is_some()
                    || self.filter.is_none()
            }
            _ => true,
        };
        is_selective
            && self
                .children
                .iter()
                .all(|child| child.is_selective(indexes, needs_order))
    }
}
