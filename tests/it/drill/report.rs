//! The drill's table, as Markdown.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use crate::guarantee::oracle::Tally;

pub const HEADER: &str = "\
| Step              | Events | Missing | Repeated | Out of order | No writes |   Pause | Person                    | Alerts and crashes |
|-------------------|-------:|--------:|---------:|-------------:|----------:|--------:|---------------------------|--------------------|";

/// The result of one step.
pub struct Row {
    pub step: &'static str,
    pub events: usize,
    pub tally: Tally,
    /// The time for which the application could not commit.
    pub outage: Duration,
    /// The longest wait of an event, apart from that time.
    pub pause: Duration,
    /// What a person had to do.
    pub interventions: Vec<&'static str>,
    pub alerts_and_crashes: BTreeSet<String>,
    pub is_delivering: bool,
}

impl Row {
    /// Returns whether the step has passed. Delivery is at least once, so events may repeat.
    pub fn is_clean(&self) -> bool {
        self.tally.missing == 0
            && self.tally.out_of_order == 0
            && self.interventions.is_empty()
            && self.alerts_and_crashes.is_empty()
    }
}

impl fmt::Display for Row {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "| {:17} | {:6} | {:7} | {:8} | {:12} | {:7.1} s | {:5.1} s | {:25} | {} |",
            self.step,
            self.events,
            self.tally.missing,
            self.tally.repeated,
            self.tally.out_of_order,
            self.outage.as_secs_f64(),
            self.pause.as_secs_f64(),
            list(&self.interventions),
            list(&self.alerts_and_crashes),
        )
    }
}

pub fn list(items: impl IntoIterator<Item: ToString>) -> String {
    let items = Vec::from_iter(items.into_iter().map(|item| item.to_string()));
    if items.is_empty() {
        "none".to_owned()
    } else {
        items.join(", ")
    }
}
