//! A small T-SQL interpreter for single-table statements.
//!
//! It follows Microsoft's documentation for three-valued logic, implicit conversions, sort orders
//! and error numbers, with a case-insensitive collation and a fixed offset as the time zone. It has
//! no joins and no optimiser. Syntax that it does not support is reported as a syntax error.
//!
//! - `lexer`, `expression` and `statement` parse a batch into the types in `ast`.
//! - `bind` resolves names.
//! - `evaluate`, `functions` and `convert` compute values.
//! - `query` runs `SELECT`, `execute` runs a batch, and `schema` changes tables.
//! - `protected` applies masks, encryption and policies.

mod ast;
mod bind;
mod convert;
mod evaluate;
mod execute;
mod expression;
mod functions;
mod lexer;
mod protected;
mod query;
mod schema;
mod statement;

use super::wire::SqlError;

pub use ast::Expr;
pub use convert::coerce;
pub use execute::execute;

pub const SYNTAX_ERROR: u32 = 102;
const INVALID_OBJECT: u32 = 208;

type Result<T> = std::result::Result<T, SqlError>;

pub fn can_parse(batch: &str) -> bool {
    statement::parse_batch(batch).is_ok()
}

/// Fails with an error. The message is leaked, which keeps errors usable as constants.
pub(super) fn fail<T>(number: u32, message: String) -> Result<T> {
    Err(SqlError {
        number,
        message: message.leak(),
    })
}
