//! The syntax tree of a batch.

use std::cmp::Ordering;

use super::super::permissions::{Permission, Verb};
use super::super::table::{Column, Index};
use super::super::value::{SqlType, Value};

#[derive(Clone)]
pub enum Expr {
    Literal(Value),
    /// A column name with an optional table alias.
    Column(Option<String>, String),
    /// A resolved column: the number of enclosing queries to skip, and the column's index.
    Slot(usize, usize),
    Variable(String),
    Predicate(Test, Vec<Expr>),
    /// A function, by its name in upper case, or an arithmetic operator.
    Call(String, Vec<Expr>),
    Aggregate(String, Box<Expr>),
    /// Pairs of a condition and a result, followed by the `ELSE` result.
    Case(Vec<Expr>),
    /// A conversion with its style.
    Convert(SqlType, Box<Expr>, i64),
    Query(Box<Select>),
}

#[derive(Clone, Copy)]
pub enum Test {
    And,
    Or,
    Not,
    Compare(fn(Ordering) -> bool),
    IsNull,
    Like,
    /// The first operand is one of the others, or one of the rows of a query.
    In,
    Exists,
}

#[derive(Clone, Default)]
pub struct Select {
    pub is_distinct: bool,
    pub top: Option<Expr>,
    /// The expressions and their names. Empty for `*`.
    pub items: Vec<(Expr, String)>,
    pub source: Source,
    pub alias: String,
    /// The table hints, in upper case.
    pub hints: Vec<String>,
    pub filter: Option<Expr>,
    pub group_by: Vec<Expr>,
    pub having: Option<Expr>,
    /// The sort keys, and whether each is descending.
    pub order_by: Vec<(Expr, bool)>,
    pub is_for_json: bool,
}

#[derive(Clone, Default)]
pub enum Source {
    #[default]
    None,
    /// A table or a table variable.
    Table(String),
    /// A table value constructor and its column names.
    Values(Vec<Vec<Expr>>, Vec<String>),
    Query(Box<Select>),
}

#[derive(Clone)]
pub enum Statement {
    Select(Select),
    /// The query selects the target rows, and its items are the assignments.
    Update(Select),
    Delete(Select),
    /// The table, its columns and the rows.
    Insert(String, Vec<String>, Vec<Select>),
    Declare(String, Expr),
    If(Expr, Box<Statement>),
    Begin,
    Commit,
    Save,
    RollBackToSavepoint,
    Schema(String, SchemaChange),
    Permissions(Verb, Vec<Permission>),
    /// `BEGIN … END`, whose statements are compiled when they run.
    Block(Vec<Statement>),
    /// A `SET` option.
    Ignored,
}

/// A change to a table or a table variable.
#[derive(Clone)]
pub enum SchemaChange {
    Create(Vec<Column>, Vec<Index>),
    AddColumns(Vec<Column>, Vec<Index>),
    AlterColumn(Column),
    /// The column, and its default with the definition in the catalog.
    AddDefault(String, (Expr, Option<String>)),
    Rename(String),
    RenameColumn(String, String),
    Drop,
    CreateIndex(Index),
    DropIndex(String),
    AllowRowLocks(bool),
}

impl Expr {
    pub(super) fn is_aggregate(&self) -> bool {
        match self {
            Self::Aggregate(..) => true,
            Self::Predicate(_, operands) | Self::Call(_, operands) | Self::Case(operands) => {
                operands.iter().any(Self::is_aggregate)
            }
            Self::Convert(_, operand, _) => operand.is_aggregate(),
            _ => false,
        }
    }
}

impl Select {
    pub(super) fn has_hint(&self, hint: &str) -> bool {
        self.hints.iter().any(|other| other == hint)
    }
}
