//! What a statement in the binlog means for transactions and tables.
//!
//! This is not a parser of SQL. It recognises the few statements that matter by their keywords, and
//! ignores all others, however unfamiliar. The server has run each one, so its syntax is valid. The
//! text can contain payloads and passwords: only names leave this module.

mod cursor;
mod ddl;
#[cfg(test)]
mod tests;
mod tokens;

use cursor::TokenCursor;
pub(crate) use ddl::{ColumnEdit, ColumnPlacement, NamedColumn, TableChange, parse_table_columns};
use tokens::{StatementToken, StatementTokens};

use crate::model::TableName;

/// The number of tokens that are read of a statement that changes tables (rule R5).
const MAX_DDL_TOKENS: usize = 200_000;
/// The number of tokens that are read of any other statement.
const MAX_LEADING_TOKENS: usize = 24;

/// The meaning of a query event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Statement {
    Begin,
    Commit,
    Rollback,
    /// The name is `None` if it cannot be read.
    Savepoint(Option<String>),
    RollbackTo(Option<String>),
    XaStart(XaId),
    /// `XA COMMIT` or `XA ROLLBACK` of a prepared transaction.
    XaDecision {
        id: XaId,
        is_committed: bool,
    },
    /// Rows that are added in statement format. The table is `None` if its name cannot be read.
    Insert(Option<TableName>),
    /// Any other write in statement format, with its first table if it names one.
    Write(Option<TableName>),
    /// Changes to tables, in the order in which they apply.
    Ddl {
        changes: Vec<TableChange>,
        /// The table that `CREATE TABLE … SELECT` fills in statement format.
        filled: Option<TableName>,
    },
    Other,
}

/// The identifier of an XA transaction, in the one form in which the server logs it.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct XaId(Vec<u8>);

impl Statement {
    /// Interprets the text of a query event, given the session's default database and `sql_mode`.
    pub(crate) fn parse(sql: &[u8], database: &str, sql_mode: u64) -> Self {
        match sql {
            b"BEGIN" => return Self::Begin,
            b"COMMIT" => return Self::Commit,
            _ => {}
        }
        let tokens = StatementTokens::new(sql, sql_mode);
        let first = tokens.clone().next();
        let is_ddl = first.is_some_and(|it| it.is_any(&["CREATE", "ALTER", "DROP", "RENAME"]));
        let limit = match is_ddl {
            true => MAX_DDL_TOKENS,
            false => MAX_LEADING_TOKENS,
        };
        let tokens = tokens.take_while(|token| *token != StatementToken::Symbol(b';'));
        let tokens = &Vec::from_iter(tokens.take(limit));
        let cursor = TokenCursor { tokens, database };
        match is_ddl {
            true => {
                let is_whole =
                    tokens.len() < limit && tokens.last() != Some(&StatementToken::Unterminated);
                ddl::parse(cursor, is_whole)
            }
            false => parse_other(cursor),
        }
    }
}

fn parse_other(mut cursor: TokenCursor<'_>) -> Statement {
    const MODIFIERS: &[&str] = &["LOW_PRIORITY", "HIGH_PRIORITY", "DELAYED", "IGNORE"];
    if cursor.eat(&["BEGIN"]) {
        Statement::Begin
    } else if cursor.eat(&["COMMIT"]) {
        Statement::Commit
    } else if cursor.eat(&["SAVEPOINT"]) {
        Statement::Savepoint(take_savepoint(cursor))
    } else if cursor.eat(&["ROLLBACK", "TO"]) {
        Statement::RollbackTo(take_savepoint(cursor))
    } else if cursor.eat(&["ROLLBACK"]) {
        Statement::Rollback
    } else if cursor.eat(&["XA", "START"]) {
        Statement::XaStart(to_xa_id(cursor))
    } else if cursor.eat(&["XA"]) && cursor.is_at(&["COMMIT", "ROLLBACK"]) {
        let is_committed = cursor.take().is_some_and(|it| it.is("COMMIT"));
        let id = to_xa_id(cursor);
        Statement::XaDecision { id, is_committed }
    } else if cursor.eat(&["INSERT"]) || cursor.eat(&["REPLACE"]) {
        cursor.skip(MODIFIERS);
        cursor.eat(&["INTO"]);
        Statement::Insert(cursor.take_table())
    } else if cursor.eat(&["LOAD"]) && cursor.is_at(&["DATA", "XML"]) {
        while !cursor.eat(&["INTO", "TABLE"]) && cursor.take().is_some() {}
        Statement::Insert(cursor.take_table())
    } else if cursor.eat(&["UPDATE"]) || cursor.eat(&["DELETE"]) {
        cursor.skip(MODIFIERS);
        cursor.eat(&["FROM"]);
        Statement::Write(cursor.take_table())
    } else if cursor.is_at(&["WITH", "SELECT", "DO", "CALL"]) {
        // The call of a function that writes is logged as a SELECT.
        Statement::Write(None)
    } else {
        Statement::Other
    }
}

/// Takes a savepoint's name. The server quotes it itself, whatever the event's `sql_mode` says.
fn take_savepoint(mut cursor: TokenCursor<'_>) -> Option<String> {
    let token = cursor.take()?;
    token.to_name().or_else(|| token.to_text())
}

fn to_xa_id(cursor: TokenCursor<'_>) -> XaId {
    let parts = cursor.tokens.iter().flat_map(|token| match token {
        StatementToken::Word(text)
        | StatementToken::Quoted(_, text)
        | StatementToken::Text(_, text) => *text,
        StatementToken::Symbol(symbol) => std::slice::from_ref(symbol),
        StatementToken::Unterminated => &[],
    });
    XaId(parts.copied().collect())
}
