//! Holds back a takeover that would change what consumers receive for a delete.

use crate::model::finding::{Finding, FindingSubject};
use crate::relay::gaps::wal::Stored;
use crate::relay::wal::situation::Reader;
use crate::relay::wal::survey::Survey;

/// Reports a missing version that changes deletes, unless outboxd is known to have read the slot.
/// Consumers have then received its records, and setting the version would change them again.
pub(crate) fn check_changed_deletes(survey: &Survey) -> Option<Finding> {
    let config = survey.config();
    let warning = config.changed_deletes.as_ref()?.to_warning();

    // A position is no evidence, because the conversion of a slot stores one too.
    let mut states = survey.inherited_state().into_iter().chain([&survey.stored]);
    if survey.situation.reader == Reader::Outboxd || states.any(Stored::has_checkpoint) {
        return None;
    }

    let history = if survey.state.is_writable() {
        "outboxd has not read"
    } else {
        "No stored state shows whether outboxd has read"
    };
    let what = format!(
        "{} {history} replication slot {} yet.",
        warning.what, config.source.slot
    );
    Some(Finding { what, ..warning }.about(FindingSubject::ChangedDeletes))
}
