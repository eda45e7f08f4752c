//! Catalog queries for column types and defaults.

use std::collections::HashMap;

use crate::model::{ColumnFacts, ColumnType, RelationId, TableFacts, TypeOid};
use crate::source::postgres::{Database, SourceError};

/// Selects each column with its domain base type, array element type and enum labels.
const COLUMNS_QUERY: &str = "
WITH RECURSIVE behind AS (
    SELECT a.attnum, a.attname, a.attrelid, a.attnotnull, a.attgenerated,
           a.atttypid AS type, a.atttypmod AS modifier
    FROM pg_catalog.pg_attribute a
    WHERE a.attrelid = ANY ($1) AND a.attnum > 0 AND NOT a.attisdropped
  UNION ALL
    SELECT b.attnum, b.attname, b.attrelid, b.attnotnull, b.attgenerated, t.typbasetype,
           CASE WHEN b.modifier = -1 THEN t.typtypmod ELSE b.modifier END
    FROM behind b JOIN pg_catalog.pg_type t ON t.oid = b.type WHERE t.typtype = 'd'
)
SELECT b.attname, b.type, b.modifier, b.attnotnull,
       b.attnum = ANY (coalesce(k.conkey, '{}')) AS in_primary_key,
       CASE WHEN b.attgenerated = '' THEN pg_catalog.pg_get_expr(d.adbin, 0) END,
       t.typname, t.typtype::text, coalesce(e.oid, 0::oid), e.typname, coalesce(e.typtype, '-')::text,
       ARRAY(SELECT l.enumlabel::text FROM pg_catalog.pg_enum l
             WHERE l.enumtypid = coalesce(e.oid, t.oid) ORDER BY l.enumsortorder),
       b.attrelid
FROM behind b
JOIN pg_catalog.pg_type t ON t.oid = b.type AND t.typtype <> 'd'
LEFT JOIN pg_catalog.pg_type e ON e.oid = t.typelem AND t.typcategory = 'A'
LEFT JOIN pg_catalog.pg_attrdef d ON d.adrelid = b.attrelid AND d.adnum = b.attnum
LEFT JOIN pg_catalog.pg_constraint k ON k.conrelid = b.attrelid AND k.contype = 'p'";

impl Database {
    /// Reads the metadata of a table's columns.
    ///
    /// # Errors
    /// Fails if the catalog cannot be read.
    pub async fn table_facts(&self, id: RelationId) -> Result<TableFacts, SourceError> {
        let mut tables = self.tables_facts(&[id]).await?;
        Ok(tables.remove(&id).unwrap_or_default())
    }

    /// Reads the metadata of several tables' columns with one statement.
    pub(crate) async fn tables_facts(
        &self,
        ids: &[RelationId],
    ) -> Result<HashMap<RelationId, TableFacts>, SourceError> {
        let ids: Vec<u32> = ids.iter().map(|id| id.0).collect();
        let rows = self
            .query("reading the outbox table's columns", COLUMNS_QUERY, &[&ids])
            .await?;
        let columns = rows.iter().map(|row| {
            let modifier = row.get(2);
            let labels: Vec<String> = row.get(11);
            let resolve_type = |oid: u32, name: Option<String>, kind: &str| match TypeOid(oid) {
                oid if !oid.is_user_defined() => ColumnType::from_oid(oid, modifier),
                _ if kind == "e" => ColumnType::Enum {
                    labels: labels.clone(),
                },
                oid => name.map_or(ColumnType::Unknown(oid), |name| ColumnType::Extension {
                    name,
                }),
            };
            let column_type = match row.get(8) {
                0 => resolve_type(row.get(1), row.get(6), row.get(7)),
                element => {
                    ColumnType::Array(Box::new(resolve_type(element, row.get(9), row.get(10))))
                }
            };
            let default: Option<String> = row.get(5);
            let facts = ColumnFacts {
                column_type,
                not_null: row.get(3),
                in_primary_key: row.get(4),
                constant_default: default.as_deref().and_then(parse_constant),
            };
            (RelationId(row.get(12)), (row.get(0), facts))
        });
        let mut tables = HashMap::<_, Vec<_>>::new();
        for (table, column) in columns {
            tables.entry(table).or_default().push(column);
        }
        let tables = tables.into_iter();
        Ok(tables
            .map(|(id, columns)| (id, columns.into_iter().collect()))
            .collect())
    }
}

/// Returns the text of a default expression, as printed by `pg_get_expr`, if it is a literal with
/// an optional cast.
fn parse_constant(expression: &str) -> Option<String> {
    let inner = expression
        .strip_prefix('(')
        .and_then(|rest| rest.strip_suffix(')'))
        .unwrap_or(expression);
    let (literal, rest) = match inner
        .strip_prefix(['B', 'b'])
        .unwrap_or(inner)
        .strip_prefix('\'')
    {
        Some(literal_body) => unquote(literal_body)?,
        None => {
            let end = inner.find("::").unwrap_or(inner.len());
            let (literal, rest) = inner.split_at(end);
            let is_number = literal
                .trim_start_matches('-')
                .starts_with(|c: char| c.is_ascii_digit())
                && literal
                    .chars()
                    .all(|c| c.is_ascii_digit() || "-+.eE".contains(c));
            if !is_number && !matches!(literal, "true" | "false") {
                return None;
            }
            (literal.to_owned(), rest)
        }
    };
    let is_cast = rest
        .chars()
        .all(|c| c.is_alphanumeric() || ":_ ().,[]\"".contains(c));
    is_cast.then_some(literal)
}

/// Parses a string literal after its opening quote. Returns its text and the remaining input.
fn unquote(literal_body: &str) -> Option<(String, &str)> {
    let mut text = String::new();
    let mut rest = literal_body;
    loop {
        let (segment, after) = rest.split_once('\'')?;
        text.push_str(segment);
        match after.strip_prefix('\'') {
            Some(remainder) => {
                text.push('\'');
                rest = remainder;
            }
            None => return Some((text, after)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn constants_are_distinguished_from_function_calls() {
        for (expression, literal) in [
            ("'new'::text", "new"),
            ("7", "7"),
            ("'-1'::integer", "-1"),
            ("(-1)", "-1"),
            ("true", "true"),
            ("'a(b'::text", "a(b"),
            ("'it''s'::character varying(10)", "it's"),
            ("B'101'::\"bit\"", "101"),
            ("1.50", "1.50"),
            ("1.5::double precision", "1.5"),
        ] {
            assert_eq!(
                parse_constant(expression).as_deref(),
                Some(literal),
                "{expression}"
            );
        }
        for call in [
            "gen_random_uuid()",
            "now()",
            "nextval('s'::regclass)",
            "CURRENT_TIMESTAMP",
            "",
            "NULL::text",
            "('a'::text || 'b'::text)",
            "(1 + 2)",
        ] {
            assert_eq!(parse_constant(call), None, "{call}");
        }
    }
}
