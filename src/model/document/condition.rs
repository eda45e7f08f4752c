//! Conditions on a document, which can be evaluated or written as a Cosmos DB query.
//!
//! As in Cosmos DB, a comparison with a missing property, or with a value of another type, is
//! undefined: neither it nor its negation is true.

use std::cmp::Ordering;

use serde_json::{Value, json};
use time::OffsetDateTime;

use super::{Operand, PropertyAssignment, PropertyPath};

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum DocumentCondition {
    /// A conjunction. It is true if it is empty.
    All(Vec<DocumentCondition>),
    /// A disjunction. It is false if it is empty.
    Any(Vec<DocumentCondition>),
    Not(Box<DocumentCondition>),
    Compare(Operand, ComparisonOperator, Operand),
    IsDefined(PropertyPath),
    /// The property is present, and is null.
    IsNull(PropertyPath),
    StartsWith(PropertyPath, String),
}

/// An operator, and the results of a comparison that satisfy it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ComparisonOperator(&'static str, &'static [Ordering]);

impl ComparisonOperator {
    pub(super) const EQUAL: Self = Self("=", &[Ordering::Equal]);
    pub(super) const NOT_EQUAL: Self = Self("!=", &[Ordering::Less, Ordering::Greater]);

    pub(super) fn from_symbol(symbol: &str) -> Option<Self> {
        use Ordering::{Equal, Greater, Less};
        Some(match symbol {
            "=" => Self::EQUAL,
            "!=" | "<>" => Self::NOT_EQUAL,
            "<" => Self("<", &[Less]),
            "<=" => Self("<=", &[Less, Equal]),
            ">" => Self(">", &[Greater]),
            ">=" => Self(">=", &[Greater, Equal]),
            _ => return None,
        })
    }

    fn apply(self, left: &Value, right: &Value) -> Option<bool> {
        let ordering = match (left, right) {
            (Value::Bool(left), Value::Bool(right)) => left.cmp(right),
            (Value::String(left), Value::String(right)) => left.cmp(right),
            _ => left.as_f64()?.partial_cmp(&right.as_f64()?)?,
        };
        Some(self.1.contains(&ordering))
    }
}

impl DocumentCondition {
    pub(crate) const ALWAYS: Self = Self::All(Vec::new());

    pub(crate) fn equals(property: PropertyPath, value: Value) -> Self {
        let (left, right) = (Operand::Property(property), Operand::Constant(value));
        Self::Compare(left, ComparisonOperator::EQUAL, right)
    }

    /// Returns the condition that a property is null or missing.
    pub(super) fn is_unset(property: PropertyPath) -> Self {
        let is_missing = Self::IsDefined(property.clone()).negate();
        Self::Any(vec![is_missing, Self::IsNull(property)])
    }

    pub(crate) fn negate(self) -> Self {
        Self::Not(Box::new(self))
    }

    /// Returns the result for a document, or `None` if it is undefined.
    pub(crate) fn evaluate(&self, document: &Value) -> Option<bool> {
        self.evaluate_with(&|path| path.find(document), OffsetDateTime::now_utc())
    }

    pub(crate) fn matches(&self, document: &Value) -> bool {
        self.evaluate(document) == Some(true)
    }

    /// Returns whether the passing of time alone will make the document match.
    pub(crate) fn will_match(&self, document: &Value) -> bool {
        let future = OffsetDateTime::now_utc() + time::Duration::days(365_000);
        self.evaluate_with(&|path| path.find(document), future) == Some(true)
    }

    fn evaluate_with<'v>(
        &'v self,
        find: &dyn Fn(&PropertyPath) -> Option<&'v Value>,
        now: OffsetDateTime,
    ) -> Option<bool> {
        let combine = |terms: &'v [Self], decisive: bool| {
            let mut result = Some(!decisive);
            for term in terms {
                match term.evaluate_with(find, now) {
                    Some(value) if value == decisive => return Some(decisive),
                    Some(_) => {}
                    None => result = None,
                }
            }
            result
        };
        match self {
            Self::All(terms) => combine(terms, false),
            Self::Any(terms) => combine(terms, true),
            Self::Not(term) => term.evaluate_with(find, now).map(|value| !value),
            Self::Compare(left, comparison, right) => {
                comparison.apply(&*left.value(find, now)?, &*right.value(find, now)?)
            }
            Self::IsDefined(path) => Some(find(path).is_some()),
            Self::IsNull(path) => Some(find(path).is_some_and(Value::is_null)),
            Self::StartsWith(path, prefix) => Some(find(path)?.as_str()?.starts_with(prefix)),
        }
    }

    /// Returns whether no document matches after these assignments, whatever else it contains.
    pub(super) fn is_excluded_by(&self, assignments: &[PropertyAssignment]) -> bool {
        let now = OffsetDateTime::now_utc();
        let values = assignments.iter().map(|it| (&it.property, it.value(now)));
        let values: Vec<_> = values.collect();
        let find = |path: &PropertyPath| {
            let found = values.iter().find(|(property, _)| *property == path);
            found.map(|(_, value)| value)
        };
        match self {
            Self::All(terms) => terms.iter().any(|term| term.is_excluded_by(assignments)),
            Self::Any(terms) => terms.iter().all(|term| term.is_excluded_by(assignments)),
            _ => {
                self.properties().iter().all(|path| find(path).is_some())
                    && self.evaluate_with(&find, now) != Some(true)
            }
        }
    }

    /// Returns the properties that the condition refers to, without duplicates.
    pub(crate) fn properties(&self) -> Vec<&PropertyPath> {
        let all = match self {
            Self::All(terms) | Self::Any(terms) => {
                terms.iter().flat_map(Self::properties).collect()
            }
            Self::Not(term) => term.properties(),
            Self::Compare(left, _, right) => {
                Vec::from_iter(left.property().into_iter().chain(right.property()))
            }
            Self::IsDefined(path) | Self::IsNull(path) | Self::StartsWith(path, _) => vec![path],
        };
        let mut distinct = Vec::new();
        for path in all {
            if !distinct.contains(&path) {
                distinct.push(path);
            }
        }
        distinct
    }

    pub(crate) fn uses(&self, property: &PropertyPath) -> bool {
        self.properties().contains(&property)
    }

    /// Returns each value by which the condition selects documents, with its property.
    pub(crate) fn selected_values(&self) -> Vec<(&PropertyPath, &Value)> {
        match self {
            Self::All(terms) | Self::Any(terms) => {
                terms.iter().flat_map(Self::selected_values).collect()
            }
            Self::Compare(Operand::Property(path), comparison, Operand::Constant(value))
                if *comparison == ComparisonOperator::EQUAL =>
            {
                vec![(path, value)]
            }
            _ => Vec::new(),
        }
    }

    /// Returns the condition as an operand of `AND`, in a query whose documents are named `c`.
    pub(crate) fn sql(&self) -> String {
        let now = OffsetDateTime::now_utc();
        match self {
            Self::All(terms) => join(terms.iter().map(Self::sql), true),
            Self::Any(terms) => join(terms.iter().map(Self::sql), false),
            Self::Not(term) => format!("NOT ({})", term.sql()),
            Self::Compare(left, ComparisonOperator(symbol, _), right) => {
                format!("{} {symbol} {}", left.sql(now), right.sql(now))
            }
            Self::IsDefined(path) => format!("IS_DEFINED({})", path.sql()),
            Self::IsNull(path) => format!("IS_NULL({})", path.sql()),
            Self::StartsWith(path, prefix) => {
                format!("STARTSWITH({}, {})", path.sql(), json!(prefix))
            }
        }
    }

    fn is_always_defined(&self) -> bool {
        match self {
            Self::All(terms) | Self::Any(terms) => terms.iter().all(Self::is_always_defined),
            Self::Not(term) => term.is_always_defined(),
            Self::Compare(..) => false,
            Self::StartsWith(path, _) => path.as_str() == "id",
            Self::IsDefined(_) | Self::IsNull(_) => true,
        }
    }

    /// Like [`Self::sql`], for the documents for which the condition is false or undefined.
    pub(crate) fn complement_sql(&self) -> String {
        let is_defined = match self {
            Self::All(terms) => return join(terms.iter().map(Self::complement_sql), false),
            Self::Any(terms) => return join(terms.iter().map(Self::complement_sql), true),
            // Unlike the general test, a test for the type can use an index.
            Self::Compare(Operand::Property(path), _, Operand::Constant(value)) => match value {
                Value::Bool(_) => format!("IS_BOOL({})", path.sql()),
                Value::Number(_) => format!("IS_NUMBER({})", path.sql()),
                _ => format!("IS_STRING({})", path.sql()),
            },
            Self::Not(term) if term.is_always_defined() => return term.sql(),
            Self::IsDefined(_) | Self::IsNull(_) => return format!("NOT {}", self.sql()),
            _ => format!("IS_DEFINED({})", self.sql()),
        };
        format!("(NOT {is_defined} OR NOT ({}))", self.sql())
    }
}

fn join(terms: impl Iterator<Item = String>, is_conjunction: bool) -> String {
    let mut terms: Vec<String> = terms.collect();
    match (terms.len(), is_conjunction) {
        (0, _) => is_conjunction.to_string(),
        (1, _) => terms.remove(0),
        (_, true) => format!("({})", terms.join(" AND ")),
        (_, false) => format!("({})", terms.join(" OR ")),
    }
}
