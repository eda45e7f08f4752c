//! Reports the members that a selected schema dropped, or matched by position.

use super::AvroSerializers;
use crate::clock;
use crate::model::RateLimit;
use crate::translate::{Event, EventTranslator};

/// The limits on the two warnings, so that one cannot hide the other.
#[derive(Debug, Default)]
pub(super) struct WarningLimits {
    dropped: RateLimit,
    renamed: RateLimit,
}

impl EventTranslator {
    /// Logs the deviations of the event that was just translated and sent, and returns the number
    /// of its dropped members.
    pub(crate) fn report_avro_deviations(&mut self, event: &Event<'_>) -> u64 {
        let AvroSerializers {
            key, value, limits, ..
        } = &mut self.state.avro;
        let (mut dropped_count, mut warnings) = (0, Vec::new());
        for serializer in key.iter_mut().chain(value) {
            let (part, deviations) = (serializer.converter.part(), &serializer.deviations);
            let (dropped, renamed) = (&deviations.dropped, &deviations.renamed);
            dropped_count += dropped.count;
            if dropped.count > 0
                && let Some(events) = limits.dropped.check(clock::now())
            {
                warnings.push(format!(
                    "without {} of its {part}'s members, because the registry's schema has no field for them, \
                     first in the record at {} (events since the last warning: {events}). Register a version \
                     that has those fields",
                    dropped.count, dropped.first_path
                ));
            }
            if renamed.count > 0
                && let Some(events) = limits.renamed.check(clock::now())
            {
                warnings.push(format!(
                    "with {} of its {part}'s members in a field of another name, matched by position, first at \
                     {} (events since the last warning: {events}). If that is intended, add the member's name \
                     to the field's aliases; otherwise register a version that has both fields",
                    renamed.count, renamed.first_path
                ));
            }
        }
        for warning in warnings {
            if let Some((id, outbox)) = self.identify(event) {
                tracing::warn!("Event {id} from {outbox} was sent {warning}.");
            }
        }
        dropped_count
    }
}
