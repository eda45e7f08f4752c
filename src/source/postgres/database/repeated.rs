//! Statements that a session repeats for as long as it lives.
//!
//! Parsing and planning a catalog query costs the server several times as much as running it, so
//! these are prepared once. Their values become part of the text: PostgreSQL plans a statement
//! with parameters again for each run, unless a plan that ignores the values looks as good.

use postgres_protocol::escape::escape_literal;
use tokio_postgres::Row;

use super::Database;
use crate::source::postgres::SourceError;

/// The number of statements at which all are released. Those with outdated values would otherwise
/// accumulate in the server's memory.
const MAX_PREPARED: usize = 32;

impl Database {
    /// Runs a query that will recur with the same values, which replace `$1` to `$9` as constants.
    /// Nothing is prepared on a shared backend (rule R15).
    pub(in crate::source::postgres) async fn query_repeated(
        &self,
        operation: &'static str,
        sql: &str,
        values: &[Option<&str>],
    ) -> Result<Vec<Row>, SourceError> {
        let sql = with_constants(sql, values);
        #[cfg(test)]
        if self.record(&sql, &[]) {
            return Ok(Vec::new());
        }

        if self.has_shared_backend() {
            return self.query(operation, &sql, &[]).await;
        }

        // A statement that fails is not put back, and is therefore prepared again.
        let prepared = self.prepared.lock().remove(&sql);
        let statement = match prepared {
            Some(statement) => statement,
            None => self.response(operation, self.client.prepare(&sql)).await?,
        };
        let query = self.client.query(&statement, &[]);
        let rows = self.response(operation, query).await?;

        let mut prepared = self.prepared.lock();
        if prepared.len() >= MAX_PREPARED {
            prepared.clear();
        }
        prepared.insert(sql, statement);
        Ok(rows)
    }
}

/// Returns the text form of an array whose elements contain no quotes or backslashes.
pub(in crate::source::postgres) fn array_text(
    elements: impl IntoIterator<Item = impl std::fmt::Display>,
) -> String {
    let elements = elements.into_iter().map(|element| format!("\"{element}\""));
    format!("{{{}}}", Vec::from_iter(elements).join(","))
}

/// Replaces the placeholders in one pass, so that a value may itself contain one.
fn with_constants(sql: &str, values: &[Option<&str>]) -> String {
    let mut parts = sql.split('$');
    let mut text = parts.next().unwrap_or_default().to_owned();

    for part in parts {
        let mut numbered = ('1'..='9').zip(values);
        match numbered.find_map(|(digit, value)| Some((*value, part.strip_prefix(digit)?))) {
            Some((Some(value), rest)) => text.extend([escape_literal(value).as_str(), rest]),
            Some((None, rest)) => text.extend(["NULL", rest]),
            None => text.extend(["$", part]),
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_stay_text_whatever_they_contain() {
        let sql = with_constants("SELECT $1, $2::text, '$', $1", &[Some("it's $2"), None]);
        assert_eq!(sql, "SELECT 'it''s $2', NULL::text, '$', 'it''s $2'");
    }
}
