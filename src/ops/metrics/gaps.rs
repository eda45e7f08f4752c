//! Metrics for gaps in the stream and for the periodic check that detects them.

use metrics::{gauge, with_local_recorder};

use super::names::{CHECK_FAILING, GAPS_STORED, MISSING_EVENTS, OPEN_GAPS};
use super::{Metrics, bool_to_f64, u64_to_f64};
use crate::model::{GapState, GapView};

// These metrics are registered on first use, so that a connector that has not read its gaps, or
// cannot have any, does not report zero.
impl Metrics {
    pub(in crate::ops) fn record_gaps(&self, connector: &str, gaps: &[GapView], is_stored: bool) {
        let label = ("connector", connector.to_owned());
        with_local_recorder(&self.recorder, || {
            for state in GapState::ALL {
                let count = gaps.iter().filter(|gap| gap.state == state).count();
                let labels = [label.clone(), ("state", state.name().to_owned())];
                gauge!(OPEN_GAPS, &labels).set(u64_to_f64(count as u64));
            }
            let labels = [label];
            let missing: f64 = gaps
                .iter()
                .fold(0.0, |sum, gap| sum + u64_to_f64(gap.missing));
            gauge!(MISSING_EVENTS, &labels).set(missing);
            gauge!(GAPS_STORED, &labels).set(bool_to_f64(is_stored));
        });
    }

    pub(in crate::ops) fn record_check(&self, connector: &str, is_failing: bool) {
        with_local_recorder(&self.recorder, || {
            gauge!(CHECK_FAILING, "connector" => connector.to_owned()).set(bool_to_f64(is_failing));
        });
    }
}
