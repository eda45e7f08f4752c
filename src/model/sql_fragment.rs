//! Predicates and assignments from the configuration.
//!
//! The SQL is trusted, and only the database can validate it. It is parsed far enough to ensure
//! that it stays within its clause, and to tell which columns it uses.

mod clock;
mod lexer;
mod select;

use std::fmt;

use super::DatabaseKind;
use super::source_kind::SqlSyntax;
use clock::{FutureCondition, advance_clocks};
use lexer::{SqlToken, TokenKind, tokenize};
pub(crate) use select::PlainSelect;

/// A name in SQL text, which may be that of a column.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Identifier {
    name: String,
    ignores_case: bool,
}

impl Identifier {
    fn from_token(token: &SqlToken<'_>, database: DatabaseKind) -> Option<Self> {
        let (folds_to_lower_case, ignores_case) = match database.sql_syntax() {
            SqlSyntax::Postgres => (true, false),
            SqlSyntax::Transact | SqlSyntax::MySql => (false, true),
        };
        let name = match token.kind {
            TokenKind::Word if folds_to_lower_case => token.text.to_ascii_lowercase(),
            TokenKind::Word => token.text.to_owned(),
            TokenKind::QuotedIdentifier => {
                let (rest, quote) = token.text.split_at(token.text.len() - 1);
                rest[1..].replace(&quote.repeat(2), quote)
            }
            _ => return None,
        };

        Some(Self { name, ignores_case })
    }

    /// Returns whether the database resolves this name to the column.
    pub(crate) fn refers_to(&self, column: &str) -> bool {
        self.name == column
            || self.ignores_case && self.name.to_lowercase() == column.to_lowercase()
    }
}

impl fmt::Display for Identifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

/// A SQL condition. It is displayed in parentheses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Predicate {
    text: String,
    identifiers: Vec<Identifier>,
    immutable_terms: Vec<String>,
    /// The terms of the conjunction that have no subquery.
    pub(crate) row_terms: Vec<String>,
    pub(crate) future: FutureCondition,
}

impl Predicate {
    pub(crate) fn parse(sql: &str, database: DatabaseKind) -> Result<Self, &'static str> {
        let tokens = tokenize(sql, database)?;
        if tokens.iter().any(|t| t.kind == TokenKind::ErrorPlaceholder) {
            return Err(":error can be used only in assignments");
        }
        let text = join(&tokens);
        if text.is_empty() {
            return Err("it is empty");
        }
        // These keywords contain AND, or bind more loosely than it.
        let is_single_term = ["or", "xor", "between", "case"]
            .iter()
            .any(|word| tokens.iter().any(|token| token.is_top_level(word)));
        let terms = tokens.split(|token| !is_single_term && token.is_top_level("and"));
        let is_select = |token: &SqlToken<'_>| token.text.eq_ignore_ascii_case("select");
        let row_terms = terms.clone().filter(|term| !term.iter().any(is_select));
        let identifiers = tokens.iter();
        Ok(Self {
            text,
            future: advance_clocks(&tokens, database),
            identifiers: identifiers
                .filter_map(|token| Identifier::from_token(token, database))
                .collect(),
            row_terms: row_terms.map(join).collect(),
            immutable_terms: terms.filter(|term| is_immutable(term)).map(join).collect(),
        })
    }

    /// Returns the condition as it was written, without comments.
    pub(crate) fn text(&self) -> &str {
        &self.text
    }

    pub(crate) fn uses_column(&self, column: &str) -> bool {
        self.identifiers.iter().any(|name| name.refers_to(column))
    }

    /// Returns the terms of the conjunction that depend only on the row, and can therefore be the
    /// predicate of an index.
    pub(crate) fn immutable_terms(&self) -> &[String] {
        &self.immutable_terms
    }
}

impl fmt::Display for Predicate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "({})", self.text)
    }
}

/// One `column = value` of a SET clause.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Assignment {
    pub(crate) column: Identifier,
    pub(crate) kind: ValueKind,
    /// The value, split at each `:error`.
    value_parts: Vec<String>,
}

/// The form of an assigned value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ValueKind {
    Null,
    /// A string, number or boolean.
    Constant,
    /// An expression that contains `:error`.
    Error,
    Expression,
}

impl Assignment {
    /// Parses a comma-separated list of assignments.
    pub(crate) fn parse_list(sql: &str, database: DatabaseKind) -> Result<Vec<Self>, &'static str> {
        let tokens = tokenize(sql, database)?;
        if ["where", "from", "returning", "output"].iter().any(|word| {
            let mut words = significant(&tokens).zip(significant(&tokens).skip(1));
            words.any(|(previous, token)| {
                token.is_top_level(word)
                    && !["distinct", ","].iter().any(|it| previous.is_top_level(it))
            })
        }) {
            return Err("it contains a clause other than the assignments");
        }
        let assignments = tokens.split(|token| token.is_top_level(","));
        assignments
            .map(|tokens| {
                Self::parse(tokens, database).ok_or("each item must have the form column = value")
            })
            .collect()
    }

    fn parse(tokens: &[SqlToken<'_>], database: DatabaseKind) -> Option<Self> {
        let (target, value) = tokens.split_at(tokens.iter().position(|t| t.is_top_level("="))?);
        let ([target], [_, value @ ..]) = (&significant(target).collect::<Vec<_>>()[..], value)
        else {
            return None;
        };
        let value_parts = value.split(|token| token.kind == TokenKind::ErrorPlaceholder);
        let value_parts: Vec<String> = value_parts.map(join).collect();
        let kind = match significant(value).collect::<Vec<_>>()[..] {
            [] => return None,
            _ if value_parts.len() > 1 => ValueKind::Error,
            [word] if word.is_top_level("null") => ValueKind::Null,
            [word] if word.is_top_level("true") || word.is_top_level("false") => {
                ValueKind::Constant
            }
            [literal] if literal.kind == TokenKind::Literal => ValueKind::Constant,
            [sign, literal] if sign.text == "-" && literal.kind == TokenKind::Literal => {
                ValueKind::Constant
            }
            _ => ValueKind::Expression,
        };
        Some(Self {
            column: Identifier::from_token(target, database)?,
            kind,
            value_parts,
        })
    }

    /// Returns the value, with the SQL expression `error` in place of each `:error`.
    pub(crate) fn value(&self, error: &str) -> String {
        let value = self.value_parts.join(&format!(" {error} "));
        value.trim().to_owned()
    }
}

fn significant<'s, 't>(tokens: &'s [SqlToken<'t>]) -> impl Iterator<Item = &'s SqlToken<'t>> {
    tokens.iter().filter(|token| token.kind != TokenKind::Space)
}

fn join(tokens: &[SqlToken<'_>]) -> String {
    let text: String = tokens.iter().map(|token| token.text).collect();
    text.trim().to_owned()
}

/// Returns whether the expression uses no clock, subquery or function that may depend on either.
fn is_immutable(tokens: &[SqlToken<'_>]) -> bool {
    const BEFORE_PARENTHESIS: [&str; 9] = [
        "and", "or", "not", "in", "any", "all", "coalesce", "lower", "upper",
    ];
    let next_tokens = significant(tokens).skip(1).map(Some).chain([None]);
    significant(tokens).zip(next_tokens).all(|(token, next)| {
        let word = token.text.to_ascii_lowercase();
        let is_call = next.is_some_and(|next| next.text == "(")
            && !BEFORE_PARENTHESIS.contains(&word.as_str());
        let is_clock = ["current_date", "current_time", "localtime"]
            .iter()
            .any(|prefix| word.starts_with(prefix));
        token.kind != TokenKind::Word || !(is_call || is_clock || word == "select")
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use DatabaseKind::{MySql, Postgres, SqlServer};

    #[test]
    fn fragment_that_would_leave_its_clause_is_rejected() {
        for sql in [
            "a = 1; DELETE FROM t",
            "a = 1) OR (true",
            "a = (1",
            "a = 'x",
            r"a = E'x\'",
            "a = $1",
            "a = $q$x",
            "a = 1 /* x",
            "-- x",
        ] {
            assert!(Predicate::parse(sql, Postgres).is_err(), "{sql}");
            assert!(Assignment::parse_list(sql, Postgres).is_err(), "{sql}");
        }
        for sql in ["a = 1 WHERE b", "a", "(a, b) = (1, 2)", "a = 1,", "a ="] {
            assert!(Assignment::parse_list(sql, Postgres).is_err(), "{sql}");
        }
    }

    #[test]
    fn comments_are_removed_and_literals_are_kept() {
        let sql = "a = ';--  )''' /* é */ AND b = $é$;$é$ -- why";
        let predicate = Predicate::parse(sql, Postgres).unwrap();
        assert_eq!(predicate.to_string(), "(a = ';--  )'''   AND b = $é$;$é$)");
    }

    #[test]
    fn names_follow_the_case_rules_of_the_database() {
        let postgres = Predicate::parse(r#"Status = 'x' AND "Se""nt""#, Postgres).unwrap();
        let uses = ["status", "Status", "Se\"nt", "x"].map(|name| postgres.uses_column(name));
        assert_eq!(uses, [true, false, true, false]);
        let sql_server = Predicate::parse("status = N'x' AND [a]];] = 0", SqlServer).unwrap();
        assert!(sql_server.uses_column("Status") && sql_server.uses_column("A];"));
    }

    #[test]
    fn mysql_has_its_own_quotes_and_comments() {
        let sql = "`Se``nt;` = 'it\\'s #1;' # why\nAND b = 5--1 -- why";
        let predicate = Predicate::parse(sql, MySql).unwrap();
        assert_eq!(predicate.text(), "`Se``nt;` = 'it\\'s #1;'   AND b = 5--1");
        assert!(predicate.uses_column("se`nt;") && predicate.uses_column("B"));
        let assignments = Assignment::parse_list("a = b'1', b = x'00'", MySql).unwrap();
        assert!(assignments.iter().all(|it| it.kind == ValueKind::Constant));

        for sql in [r"a = 'x\'", "`a = 1", "a = \"x\"", "a /*! = 1 */", "# a"] {
            assert!(Predicate::parse(sql, MySql).is_err(), "{sql}");
        }
    }

    #[test]
    fn index_predicate_omits_terms_that_depend_on_the_clock() {
        for (sql, expected) in [
            ("a IN (1, 2) AND b > now()", &["a IN (1, 2)"][..]),
            ("a < CURRENT_TIMESTAMP AND (b OR c)", &["(b OR c)"]),
            ("a OR b AND c < now()", &[]),
            ("a BETWEEN 1 AND 2", &["a BETWEEN 1 AND 2"]),
        ] {
            let predicate = Predicate::parse(sql, Postgres).unwrap();
            assert_eq!(predicate.immutable_terms(), expected, "{sql}");
        }
    }

    #[test]
    fn assignments_are_split_and_classified() {
        let sql = "a = -1, b = coalesce(b, 0) + 1, c = NULL, d = ':error' || :error, e = 'x'::error, f = true";
        let assignments = Assignment::parse_list(sql, Postgres).unwrap();
        let parsed = assignments.iter().map(|it| (it.kind, it.value("'why'")));
        let expected = [
            (ValueKind::Constant, "-1"),
            (ValueKind::Expression, "coalesce(b, 0) + 1"),
            (ValueKind::Null, "NULL"),
            (ValueKind::Error, "':error' || 'why'"),
            (ValueKind::Expression, "'x'::error"),
            (ValueKind::Constant, "true"),
        ];
        assert!(parsed.eq(expected.map(|(kind, value)| (kind, value.to_owned()))));
    }
}
