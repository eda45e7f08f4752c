//! The number of a connector's undelivered events, in text and in JSON.

use std::fmt;

use serde::Serialize;

use super::Field;
use crate::model::quantity;

/// The backlog, under the keys that every source uses.
#[derive(Debug, Clone, Default, Serialize)]
pub(crate) struct PendingEvents {
    /// `None` if it cannot be determined.
    #[serde(rename = "pending_events")]
    count: Option<u64>,
    #[serde(rename = "pending_events_more")]
    is_lower_bound: bool,
    /// The reason that there is no count, if the source gives one.
    #[serde(rename = "pending_events_unknown")]
    unknown_reason: Option<String>,
    #[serde(skip)]
    has_unsent_rows: bool,
}

/// The number of rows that a snapshot has yet to send.
#[derive(Debug, Clone, Copy)]
pub(crate) struct UnsentRows {
    pub(crate) count: u64,
    pub(crate) is_lower_bound: bool,
}

impl From<Option<u64>> for UnsentRows {
    fn from(count: Option<u64>) -> Self {
        Self {
            count: count.unwrap_or_default(),
            is_lower_bound: count.is_none(),
        }
    }
}

impl PendingEvents {
    pub(in crate::driver) fn new(count: Option<u64>, is_lower_bound: bool) -> Self {
        Self {
            count,
            is_lower_bound,
            ..Self::default()
        }
    }

    pub(in crate::driver) fn unknown(reason: String) -> Self {
        Self {
            unknown_reason: Some(reason),
            ..Self::default()
        }
    }

    pub(super) fn add_unsent_rows(&mut self, rows: UnsentRows) {
        self.is_lower_bound |= rows.is_lower_bound || self.count.is_none();
        self.count = Some(self.count.unwrap_or_default() + rows.count);
        self.unknown_reason = None;
        self.has_unsent_rows = true;
    }

    pub(in crate::driver) fn to_field(&self) -> Field {
        Field::new("pending", self.to_string())
    }
}

impl fmt::Display for PendingEvents {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(count) = self.count else {
            return match &self.unknown_reason {
                Some(reason) => write!(f, "unknown: {reason}"),
                None => f.write_str("unknown"),
            };
        };
        if self.has_unsent_rows && self.is_lower_bound && count == 0 {
            return f.write_str("unknown: the unsent existing rows cannot be counted from here");
        }

        f.write_str(&quantity(count, "event", "events"))?;
        if self.is_lower_bound {
            f.write_str(" or more")?;
        }
        if self.has_unsent_rows {
            f.write_str(", including the unsent existing rows")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn sum_with_unsent_rows_is_exact_only_if_both_counts_are() {
        let exact = PendingEvents::new(Some(2), false);
        let capped = PendingEvents::new(Some(2), true);
        let unknown = PendingEvents::unknown("busy".to_owned());
        for (mut pending, rows, count, is_lower_bound, text) in [
            (exact.clone(), Some(3), 5, false, "5 events, including"),
            (exact, None, 2, true, "2 events or more, including"),
            (capped, Some(3), 5, true, "5 events or more, including"),
            (
                unknown.clone(),
                Some(1),
                1,
                true,
                "1 event or more, including",
            ),
            (unknown, None, 0, true, "unknown: the unsent existing rows"),
        ] {
            pending.add_unsent_rows(rows.into());

            assert!(pending.to_string().starts_with(text), "{pending}");
            let expected = json!({
                "pending_events": count,
                "pending_events_more": is_lower_bound,
                "pending_events_unknown": null,
            });
            assert_eq!(json!(pending), expected);
        }
    }
}
