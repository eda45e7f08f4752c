//! The values that a document's conditions compare and its marks assign.

use std::borrow::Cow;

use serde_json::{Value, json};
use time::{Duration, OffsetDateTime};

use super::{DocumentCondition, PropertyPath};

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Operand {
    Property(PropertyPath),
    /// A string, number, boolean or null.
    Constant(Value),
    Clock(Clock),
}

/// The current time, in one of the forms in which documents store it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Clock {
    /// RFC 3339 text in UTC, after adding this many seconds.
    Text { offset: i32 },
    /// A number since the Unix epoch, after adding `offset` units.
    Number { units_per_second: i64, offset: i64 },
}

impl Clock {
    pub(crate) const NOW: Self = Self::Text { offset: 0 };

    fn value(self, now: OffsetDateTime) -> Value {
        match self {
            Self::Text { offset } => {
                let time = now.saturating_add(Duration::seconds(offset.into()));
                let (date, (hour, minute, second, micros)) = (time.date(), time.to_hms_micro());
                json!(format!(
                    "{date}T{hour:02}:{minute:02}:{second:02}.{micros:06}Z"
                ))
            }
            Self::Number {
                units_per_second,
                offset,
            } => {
                let units =
                    now.unix_timestamp_nanos() * i128::from(units_per_second) / 1_000_000_000;
                json!(i64::try_from(units + i128::from(offset)).unwrap_or(i64::MAX))
            }
        }
    }
}

impl Operand {
    /// Returns the value, or `None` if the document lacks the property.
    pub(super) fn value<'v>(
        &'v self,
        find: &dyn Fn(&PropertyPath) -> Option<&'v Value>,
        now: OffsetDateTime,
    ) -> Option<Cow<'v, Value>> {
        match self {
            Self::Property(path) => find(path).map(Cow::Borrowed),
            Self::Constant(value) => Some(Cow::Borrowed(value)),
            Self::Clock(clock) => Some(Cow::Owned(clock.value(now))),
        }
    }

    /// Returns the expression for a query. The time is a constant, so that an index applies and
    /// every page of a result has the same condition.
    pub(super) fn sql(&self, now: OffsetDateTime) -> String {
        match self {
            Self::Property(path) => path.sql(),
            Self::Constant(value) => value.to_string(),
            Self::Clock(clock) => clock.value(now).to_string(),
        }
    }

    pub(super) fn property(&self) -> Option<&PropertyPath> {
        match self {
            Self::Property(path) => Some(path),
            _ => None,
        }
    }
}

/// One `property = value` of a mark. The value is a constant or the current time.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct PropertyAssignment {
    pub(crate) property: PropertyPath,
    pub(crate) operand: Operand,
}

impl PropertyAssignment {
    pub(crate) fn value(&self, now: OffsetDateTime) -> Value {
        let value = self.operand.value(&|_| None, now);
        value.map(Cow::into_owned).unwrap_or_default()
    }

    /// Returns the condition for documents to which this assignment has been applied.
    pub(super) fn to_condition(&self) -> DocumentCondition {
        let property = self.property.clone();
        match &self.operand {
            Operand::Constant(Value::Null) => DocumentCondition::IsNull(property),
            Operand::Constant(value) => DocumentCondition::equals(property, value.clone()),
            _ => DocumentCondition::is_unset(property).negate(),
        }
    }
}
