//! Rewrites a condition so that it is evaluated in the distant future.

use super::lexer::{Token, TokenKind};
use super::{is_immutable, join};
use crate::model::DatabaseKind;
use crate::model::source_kind::SqlSyntax;

const CLOCK_FUNCTIONS: &str = "now clock_timestamp statement_timestamp transaction_timestamp \
    getdate getutcdate sysdatetime sysutcdatetime sysdatetimeoffset";
const CLOCK_KEYWORDS: &str = "current_timestamp localtimestamp current_date";

/// A condition with its clocks advanced.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FutureCondition {
    pub(crate) sql: String,
    /// Whether it depends only on the row and those clocks, and not on a subquery or a function.
    pub(crate) is_certain: bool,
}

fn is_one_of(token: &Token<'_>, words: &str) -> bool {
    words
        .split(' ')
        .any(|word| token.text.eq_ignore_ascii_case(word))
}

/// Returns the number of tokens of the clock with which these start, if they do.
fn clock_length(tokens: &[Token<'_>]) -> Option<usize> {
    let (name, rest) = tokens.split_first()?;
    if is_one_of(name, "pg_catalog") {
        return Some(2 + clock_length(tokens.get(2..)?)?);
    }
    let is_keyword = is_one_of(name, CLOCK_KEYWORDS);
    let next = rest.iter().find(|it| it.kind != TokenKind::Space);
    if next.is_some_and(|it| it.text == "(") && (is_keyword || is_one_of(name, CLOCK_FUNCTIONS)) {
        return Some(1 + tokens.iter().position(|it| it.text == ")")?);
    }
    is_keyword.then_some(1)
}

pub(super) fn advance_clocks(mut tokens: &[Token<'_>], database: DatabaseKind) -> FutureCondition {
    // A number of seconds or milliseconds may have to fit into 32 bits.
    let has_word = |words| tokens.iter().any(|it| is_one_of(it, words));
    let days = match () {
        () if has_word("datediff") && has_word("millisecond ms") => 1,
        () if has_word("datediff int int4 integer") => 365,
        () => 365_000,
    };
    let (mut sql, mut others) = (String::new(), Vec::new());
    while let Some(first) = tokens.first() {
        let length = clock_length(tokens);
        let (clock, rest) = tokens.split_at(length.unwrap_or(1));
        let clock = join(clock);
        sql += &match (length, database.sql_syntax()) {
            (None, _) => first.text.to_owned(),
            (_, SqlSyntax::Transact) => format!("DATEADD(day, {days}, {clock})"),
            (_, SqlSyntax::Postgres) if is_one_of(first, "current_date") => {
                format!("({clock} + {days})")
            }
            (_, SqlSyntax::Postgres) => format!("({clock} + interval '{days} days')"),
        };
        others.extend(length.is_none().then_some(*first));
        tokens = rest;
    }
    FutureCondition {
        sql: format!("({})", sql.trim()),
        is_certain: is_immutable(&others),
    }
}

#[cfg(test)]
mod tests {
    use crate::model::DatabaseKind::{Postgres, SqlServer};
    use crate::model::Predicate;

    #[test]
    fn only_clocks_are_advanced() {
        for (database, sql, expected, is_certain) in [
            (Postgres, "now = 'now()'", "(now = 'now()')", true),
            (
                Postgres,
                "a < pg_catalog.NOW ()",
                "(a < (pg_catalog.NOW () + interval '365000 days'))",
                true,
            ),
            (
                Postgres,
                "a < current_date - 1",
                "(a < (current_date + 365000) - 1)",
                true,
            ),
            (
                Postgres,
                "a < f(localtimestamp(3))::int",
                "(a < f((localtimestamp(3) + interval '365 days'))::int)",
                false,
            ),
            (
                SqlServer,
                "a < GETDATE()",
                "(a < DATEADD(day, 365000, GETDATE()))",
                true,
            ),
        ] {
            let future = Predicate::parse(sql, database).unwrap().future;
            assert_eq!((&*future.sql, future.is_certain), (expected, is_certain));
        }
    }
}
