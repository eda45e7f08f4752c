//! Rewrites a condition so that it is evaluated in the distant future.

use super::lexer::{SqlToken, TokenKind};
use super::{is_immutable, join};
use crate::model::DatabaseKind;
use crate::model::source_kind::SqlSyntax;

const CLOCK_FUNCTIONS: &str = "now clock_timestamp statement_timestamp transaction_timestamp \
    getdate getutcdate sysdatetime sysutcdatetime sysdatetimeoffset";
const CLOCK_KEYWORDS: &str = "current_timestamp localtimestamp current_date";
/// MySQL's other clocks, which it also accepts with parentheses.
const MYSQL_KEYWORDS: &str = "utc_timestamp utc_date localtime";
const MYSQL_FUNCTIONS: &str = "sysdate curdate unix_timestamp";

/// A condition with its clocks advanced.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FutureCondition {
    pub(crate) sql: String,
    /// Whether it depends only on the row and those clocks, and not on a subquery or a function.
    pub(crate) is_certain: bool,
}

fn is_one_of(token: &SqlToken<'_>, words: &str) -> bool {
    words
        .split(' ')
        .any(|word| token.text.eq_ignore_ascii_case(word))
}

/// Returns the number of tokens of the clock with which these start, if they do.
fn clock_length(tokens: &[SqlToken<'_>], syntax: SqlSyntax) -> Option<usize> {
    let (name, rest) = tokens.split_first()?;
    if is_one_of(name, "pg_catalog") {
        return Some(2 + clock_length(tokens.get(2..)?, syntax)?);
    }
    let is_mysql = |words| syntax == SqlSyntax::MySql && is_one_of(name, words);
    let is_keyword = is_one_of(name, CLOCK_KEYWORDS) || is_mysql(MYSQL_KEYWORDS);
    let is_function = is_one_of(name, CLOCK_FUNCTIONS) || is_mysql(MYSQL_FUNCTIONS);
    let mut rest = rest.iter().filter(|it| it.kind != TokenKind::Space);
    if rest.next().is_some_and(|it| it.text == "(") && (is_keyword || is_function) {
        // With an argument, this function converts a time.
        if is_one_of(name, "unix_timestamp") && rest.next()?.text != ")" {
            return None;
        }
        return Some(1 + tokens.iter().position(|it| it.text == ")")?);
    }
    is_keyword.then_some(1)
}

pub(super) fn advance_clocks(
    mut tokens: &[SqlToken<'_>],
    database: DatabaseKind,
) -> FutureCondition {
    // A number of seconds or milliseconds may have to fit into 32 bits.
    let has_word = |words| tokens.iter().any(|it| is_one_of(it, words));
    let days = match () {
        () if has_word("datediff") && has_word("millisecond ms") => 1,
        () if has_word("datediff int int4 integer unix_timestamp") => 365,
        () => 365_000,
    };
    let (mut sql, mut others) = (String::new(), Vec::new());
    while let Some(first) = tokens.first() {
        let length = clock_length(tokens, database.sql_syntax());
        let (clock, rest) = tokens.split_at(length.unwrap_or(1));
        let clock = join(clock);
        sql += &match (length, database.sql_syntax()) {
            (None, _) => first.text.to_owned(),
            (_, SqlSyntax::Transact) => format!("DATEADD(day, {days}, {clock})"),
            (_, SqlSyntax::MySql) if is_one_of(first, "unix_timestamp") => {
                format!("({clock} + {days} * 86400)")
            }
            (_, SqlSyntax::MySql) => format!("({clock} + INTERVAL {days} DAY)"),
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
    use crate::model::DatabaseKind::{MySql, Postgres, SqlServer};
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
            (
                MySql,
                "a < UTC_TIMESTAMP(6) AND b < utc_date",
                "(a < (UTC_TIMESTAMP(6) + INTERVAL 365000 DAY) AND b < (utc_date + INTERVAL 365000 DAY))",
                true,
            ),
            (
                MySql,
                "UNIX_TIMESTAMP(a) < UNIX_TIMESTAMP()",
                "(UNIX_TIMESTAMP(a) < (UNIX_TIMESTAMP() + 365 * 86400))",
                false,
            ),
        ] {
            let future = Predicate::parse(sql, database).unwrap().future;
            assert_eq!((&*future.sql, future.is_certain), (expected, is_certain));
        }
    }
}
