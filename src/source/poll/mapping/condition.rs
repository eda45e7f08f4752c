//! Conditions on a polled row, independent of any database's syntax.

use crate::model::Predicate;

/// A condition that `source::sql` renders. Column names are unquoted.
#[derive(Debug, Clone)]
pub(in crate::source) enum SqlCondition {
    /// SQL that is configured, or valid in every database.
    Sql(String),
    /// A column and the rest of a test, such as `IS NULL`.
    Test(String, String),
    /// A flag that is false or NULL.
    Unset {
        column: String,
        is_nullable: bool,
    },
    /// A count that is NULL or below a limit.
    Below(String, i32),
    /// A column and the operator that compares it with the current time.
    Clock(String, &'static str),
    /// A column as text in lower case, `IN` or `NOT IN`, and the values.
    Text(String, &'static str, Vec<String>),
    All(Vec<Self>),
    /// Alternatives, which need a [`Self::Group`] inside [`Self::All`].
    Any(Vec<Self>),
    Group(Box<Self>),
    /// The negation of a condition that is never unknown. Unlike [`Self::NotTrue`], it can use an
    /// index.
    Not(Box<Self>),
    NotTrue(Box<Self>),
}

impl SqlCondition {
    pub(super) fn test(column: &str, test: impl Into<String>) -> Self {
        Self::Test(column.to_owned(), test.into())
    }

    pub(super) fn and(self, other: impl IntoIterator<Item = Self>) -> Self {
        Self::All(std::iter::once(self).chain(other).collect())
    }

    /// Returns the alternatives in parentheses.
    pub(super) fn or(self, other: Self) -> Self {
        Self::Group(Self::Any(vec![self, other]).into())
    }
}

impl From<&Predicate> for SqlCondition {
    fn from(predicate: &Predicate) -> Self {
        Self::Sql(predicate.to_string())
    }
}
