//! Metrics for the stranded rows of a polled table.

use std::collections::BTreeMap;
use std::sync::Arc;

use metrics::{Gauge, Label, gauge, with_local_recorder};

use super::names::{STRANDED_BY_STATE, STRANDED_PARTIAL, STRANDED_ROWS};
use super::{Metrics, bool_to_f64, u64_to_f64};

/// The label of the rows whose state has no series of its own.
const OTHER_STATES: &str = "(other)";
/// The number of states that get a series. A series is never removed.
const MAX_STATES: usize = 20;

pub(super) struct StrandedMetrics {
    registry: Arc<Metrics>,
    labels: Vec<Label>,
    total: Gauge,
    is_partial: Gauge,
    by_state: BTreeMap<String, Gauge>,
    other_states: Gauge,
}

fn register_state(registry: &Metrics, labels: &[Label], state: &str) -> Gauge {
    let labels = [labels, &[Label::new("state", state.to_owned())]].concat();
    with_local_recorder(&registry.recorder, || gauge!(STRANDED_BY_STATE, labels))
}

impl StrandedMetrics {
    pub(super) fn register(registry: &Arc<Metrics>, labels: Vec<Label>) -> Self {
        let metrics = with_local_recorder(&registry.recorder, || Self {
            registry: Arc::clone(registry),
            total: gauge!(STRANDED_ROWS, labels.clone()),
            is_partial: gauge!(STRANDED_PARTIAL, labels.clone()),
            by_state: BTreeMap::new(),
            other_states: register_state(registry, &labels, OTHER_STATES),
            labels,
        });
        metrics.clear();
        metrics
    }

    pub(super) fn set(&mut self, total: u64, by_state: &BTreeMap<String, u64>, is_partial: bool) {
        for state in by_state.keys() {
            if self.by_state.len() < MAX_STATES && !self.by_state.contains_key(state) {
                let gauge = register_state(&self.registry, &self.labels, state);
                self.by_state.insert(state.clone(), gauge);
            }
        }
        let mut others = total;
        for (state, gauge) in &self.by_state {
            let count = by_state.get(state).copied().unwrap_or_default();
            gauge.set(u64_to_f64(count));
            others = others.saturating_sub(count);
        }
        self.other_states.set(u64_to_f64(others));
        self.is_partial.set(bool_to_f64(is_partial));
        self.total.set(u64_to_f64(total));
    }

    /// Marks the counts as unknown.
    pub(super) fn clear(&self) {
        for gauge in self
            .by_state
            .values()
            .chain([&self.total, &self.other_states])
        {
            gauge.set(f64::NAN);
        }
        self.is_partial.set(1.0);
    }
}
