//! Recognises a query that only filters and sorts the rows of one table.

use super::lexer::{SqlToken, TokenKind, tokenize};
use super::{Identifier, Predicate, join, significant};
use crate::model::{DatabaseKind, TableName};

/// The keywords of the clauses that do more than filter and sort.
const OTHER_CLAUSES: [&str; 11] = [
    "group",
    "having",
    "window",
    "limit",
    "offset",
    "fetch",
    "for",
    "lock",
    "union",
    "intersect",
    "except",
];

/// A query of the form `SELECT * FROM table [WHERE condition] [ORDER BY column, ...]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PlainSelect {
    schema: Option<Identifier>,
    table: Identifier,
    pub(crate) condition: Option<Predicate>,
    /// The names of the columns, all of which ascend.
    pub(crate) order_by: Vec<String>,
}

impl PlainSelect {
    /// Returns `None` for any other query.
    pub(crate) fn parse(sql: &str, database: DatabaseKind) -> Option<Self> {
        let tokens = tokenize(sql.trim_end().trim_end_matches(';'), database).ok()?;
        let has_clause = |keyword: &&str| tokens.iter().any(|token| token.is_top_level(keyword));
        if OTHER_CLAUSES.iter().any(has_clause) {
            return None;
        }

        let (unordered, order) = split_at_keyword(&tokens, "order");
        let (head, condition) = split_at_keyword(unordered, "where");
        let (columns, table) = split_at_keyword(head, "from");
        if !has_words(columns, &["select", "*"]) {
            return None;
        }

        let name = |token| Identifier::from_token(token, database);
        let (schema, table) = match Vec::from_iter(significant(table?))[..] {
            [table] => (None, name(table)?),
            [schema, dot, table] if dot.text == "." => (Some(name(schema)?), name(table)?),
            _ => return None,
        };

        let condition = condition.map(|tokens| Predicate::parse(&join(tokens), database));
        Some(Self {
            schema,
            table,
            condition: condition.transpose().ok()?,
            order_by: match order {
                Some(tokens) => parse_order(tokens, database)?,
                None => Vec::new(),
            },
        })
    }

    pub(crate) fn reads(&self, table: &TableName) -> bool {
        let mut schema = self.schema.iter();
        self.table.refers_to(&table.name) && schema.all(|schema| schema.refers_to(&table.schema))
    }
}

impl Predicate {
    /// Returns whether two conditions differ at most in their spaces, and in the case of their
    /// unquoted words.
    pub(crate) fn is_same_as(&self, other: &Self, database: DatabaseKind) -> bool {
        let normalise = |predicate: &Self| {
            let tokens = tokenize(&predicate.text, database).unwrap_or_default();
            Vec::from_iter(significant(&tokens).map(|token| match token.kind {
                TokenKind::Word => token.text.to_ascii_lowercase(),
                _ => token.text.to_owned(),
            }))
        };
        normalise(self) == normalise(other)
    }
}

/// Returns the tokens before a top-level keyword and, if it occurs, those after it.
fn split_at_keyword<'s, 't>(
    tokens: &'s [SqlToken<'t>],
    keyword: &str,
) -> (&'s [SqlToken<'t>], Option<&'s [SqlToken<'t>]>) {
    let mut parts = tokens.splitn(2, |token| token.is_top_level(keyword));
    (parts.next().unwrap_or_default(), parts.next())
}

fn has_words(tokens: &[SqlToken<'_>], words: &[&str]) -> bool {
    let texts = significant(tokens).map(|token| token.text.to_ascii_lowercase());
    texts.eq(words.iter().copied())
}

/// Parses what follows `ORDER`.
fn parse_order(tokens: &[SqlToken<'_>], database: DatabaseKind) -> Option<Vec<String>> {
    let (_, keys) = split_at_keyword(tokens, "by");
    let keys = keys?.split(|token| token.is_top_level(","));

    keys.map(|key| {
        let column = match Vec::from_iter(significant(key))[..] {
            [column] => column,
            [column, direction] if direction.is_top_level("asc") => column,
            _ => return None,
        };
        Some(Identifier::from_token(column, database)?.name)
    })
    .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn query_that_does_more_than_filter_and_sort_is_not_plain() {
        for sql in [
            "",
            "SELECT * FROM",
            "SELECT id FROM outbox",
            "SELECT DISTINCT * FROM outbox",
            "SELECT * FROM outbox o WHERE o.sent",
            "SELECT * FROM outbox JOIN claims USING (id)",
            "SELECT * FROM outbox WHERE",
            "SELECT * FROM outbox WHERE sent LIMIT 10",
            "SELECT * FROM outbox WHERE sent UNION SELECT * FROM archive",
            "SELECT * FROM outbox ORDER BY id DESC",
            "SELECT * FROM outbox ORDER BY 1",
            "SELECT * FROM outbox ORDER BY lower(id)",
            "SELECT * FROM outbox; DELETE FROM outbox",
        ] {
            assert_eq!(
                PlainSelect::parse(sql, DatabaseKind::Postgres),
                None,
                "{sql}"
            );
        }
    }

    #[test]
    fn keywords_in_subqueries_and_strings_end_no_clause() {
        let condition = "id IN (SELECT id FROM due WHERE x ORDER BY x LIMIT 5) OR a = 'order by'";
        let sql = format!("select * from outbox where {condition} order by At asc, \"Id\";");

        let select = PlainSelect::parse(&sql, DatabaseKind::Postgres).unwrap();

        assert_eq!(select.condition.unwrap().text(), condition);
        assert_eq!(select.order_by, ["at", "Id"]);
    }
}
