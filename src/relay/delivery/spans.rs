//! The spans of the records in flight.

use foldhash::HashMap;

use crate::model::{ErrorClass, RateLimit, Sequence};
use crate::ops::{Span, SpanError, Tracer};
use crate::sink::DeliveryReport;

/// The open spans of one producer. Those that remain when it is closed end with an error.
pub(crate) struct Spans {
    /// `None` unless spans are exported.
    pub(crate) tracer: Option<Tracer>,
    /// The span of the record that is about to be enqueued.
    pub(crate) next: Option<Span>,
    /// The limit on warnings about invalid trace contexts.
    pub(crate) warning_limit: RateLimit,
    in_flight: HashMap<Sequence, Span>,
}

impl Spans {
    pub(super) fn new(tracer: Option<Tracer>) -> Self {
        Self {
            tracer,
            next: None,
            warning_limit: RateLimit::default(),
            in_flight: HashMap::default(),
        }
    }

    /// Assigns the next span, if any, to the record that was just enqueued.
    pub(super) fn on_enqueued(&mut self, sequence: Sequence) {
        if self.next.is_some() {
            self.in_flight
                .extend(self.next.take().map(|span| (sequence, span)));
        }
    }

    /// Ends the next span, because its record was rejected before it was enqueued.
    pub(super) fn on_rejected(&mut self) {
        if let (Some(tracer), Some(span)) = (&self.tracer, self.next.take()) {
            tracer.end(span, Some(SpanError::Rejected));
        }
    }

    /// Ends the span of a record that the sink has dropped or dead-lettered.
    pub(super) fn on_unsent(&mut self, sequence: Sequence) {
        if let (Some(tracer), Some(span)) = (&self.tracer, self.in_flight.remove(&sequence)) {
            tracer.end(span, Some(SpanError::Rejected));
        }
    }

    /// Ends the spans of the reported records.
    pub(super) fn on_reports(&mut self, reports: &[DeliveryReport]) {
        let Some(tracer) = &self.tracer else {
            return;
        };
        for report in reports {
            if let Some(span) = self.in_flight.remove(&report.sequence) {
                let failure = report.outcome.as_ref().err();
                let error = failure.map(|failure| match failure.class() {
                    ErrorClass::Poison => SpanError::Rejected,
                    _ => SpanError::Unacknowledged,
                });
                tracer.end(span, error);
            }
        }
    }
}

impl Drop for Spans {
    fn drop(&mut self) {
        // The broker may have stored these records, and their consumers' spans then need a parent.
        if let Some(tracer) = &self.tracer {
            for (_, span) in self.in_flight.drain() {
                tracer.end(span, Some(SpanError::Unacknowledged));
            }
        }
    }
}
