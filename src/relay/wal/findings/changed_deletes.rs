//! Holds back a takeover that would change what consumers receive for a delete.

use crate::model::finding::{Finding, FindingSubject};
use crate::relay::wal::survey::Survey;

/// Reports a missing version that changes deletes, if it is unknown whether outboxd has read the slot.
/// `run` refuses only a certain first start.
pub(crate) fn check_changed_deletes(survey: &Survey) -> Option<Finding> {
    let config = survey.config();
    let warning = config.changed_deletes.as_ref()?.to_warning();

    if survey.has_run() || survey.is_certain_first_start() {
        return None;
    }

    let what = format!(
        "{} No stored state shows whether outboxd has read replication slot {} yet.",
        warning.what, config.source.slot
    );
    Some(Finding { what, ..warning }.about(FindingSubject::ChangedDeletes))
}
