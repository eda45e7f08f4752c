//! The opening of `outboxd status`: whether events are delivered, how late, how fast, and when last.

use std::time::Duration;

use serde_json::{Value, json};

use crate::cli::verdict::InstanceActivity;
use crate::driver::{Details, Field, SourceBacklog};
use crate::model::{OldestEvent, format_age, quantity};

/// What the database and the running instance together say about a connector's progress.
pub(super) struct Progress {
    oldest: OldestEvent,
    source: SourceBacklog,
    /// `None` unless the active instance has responded.
    instance: Option<InstanceActivity>,
}

impl Progress {
    pub(super) fn new(mut source: SourceBacklog, instance: Option<InstanceActivity>) -> Self {
        let measured = instance.as_ref().and_then(|active| active.delay_seconds);
        source.is_in_snapshot |= instance.iter().any(|active| active.snapshot_running);

        let oldest = match (source.oldest, measured.map(OldestEvent::with_age_seconds)) {
            // Later events wait for the snapshot by design.
            _ if source.is_in_snapshot => OldestEvent::Unknown,
            (OldestEvent::Unknown, Some(measured)) => measured,
            (found, Some(measured)) => found.max(measured),
            (found, None) => found,
        };
        Self {
            oldest,
            source,
            instance,
        }
    }

    pub(super) const fn is_late(&self) -> bool {
        self.oldest.is_late()
    }

    /// Returns whether the database shows that nothing reads it, and no instance says otherwise.
    pub(super) fn is_stopped(&self) -> bool {
        self.instance.is_none() && self.source.has_reader == Some(false)
    }

    /// Describes the events that wait without a reader, unless they are known to be recent.
    pub(super) fn describe_unread_events(&self) -> Option<String> {
        let events = match self.oldest {
            OldestEvent::Late(age) => format!("events have been pending for {}", format_age(age)),
            OldestEvent::Unknown => "events of unknown age may be pending".to_owned(),
            OldestEvent::None | OldestEvent::Recent(_) => return None,
        };
        self.is_stopped().then(|| {
            format!("No instance is reading the outbox, and {events}.\n    -> start outboxd, or see its log for why it does not read")
        })
    }

    fn is_delivering(&self) -> Option<bool> {
        match &self.instance {
            Some(active) => Some(active.is_delivering()),
            None => self.is_stopped().then_some(false),
        }
    }

    pub(super) fn to_details(&self) -> Details {
        let instance = self.instance.as_ref();
        let rate = if self.is_stopped() {
            Some("0 events/s".to_owned())
        } else {
            instance.map(describe_rate)
        };

        let from_instance =
            |name, value: Option<String>| Field::new(name, value.as_deref().unwrap_or("unknown"));
        let mut fields = vec![
            from_instance("delivering", self.describe_delivery().map(str::to_owned)),
            Field::new("delay", self.describe_delay()),
            from_instance("rate", rate),
            from_instance("last event", instance.map(describe_last_event)),
        ];
        let snapshot = instance.and_then(|active| active.snapshot);
        fields.extend(snapshot.map(|rows| Field::new("existing rows", rows.to_string())));
        Details {
            fields,
            ..Details::default()
        }
    }

    fn describe_delivery(&self) -> Option<&'static str> {
        Some(match (self.is_delivering()?, self.source.is_in_snapshot) {
            (true, true) => "yes, a snapshot of the existing rows",
            (true, false) => "yes",
            (false, _) => "no",
        })
    }

    fn describe_delay(&self) -> String {
        let delay = match self.oldest {
            _ if self.source.is_in_snapshot => "not measured during a snapshot".to_owned(),
            OldestEvent::Unknown => "unknown".to_owned(),
            OldestEvent::None | OldestEvent::Recent(Duration::ZERO) => "none".to_owned(),
            OldestEvent::Recent(age) if age.as_secs() == 0 => format!("{} ms", age.as_millis()),
            OldestEvent::Recent(age) => format_age(age),
            OldestEvent::Late(age) => format!("{} (late)", format_age(age)),
        };

        let instance = self.instance.as_ref();
        match instance.and_then(|active| active.backlog_trend) {
            Some(trend) => format!("{delay}; the backlog is {trend}"),
            None => delay,
        }
    }

    /// Returns the form that `status --json` prints. Keys may be added but never renamed.
    pub(super) fn to_json(&self) -> Value {
        let instance = self.instance.as_ref();
        let delay = self.oldest.delay();
        json!({
            "delivering": self.is_delivering(),
            "in_snapshot": self.source.is_in_snapshot,
            "snapshot": instance.and_then(|active| active.snapshot),
            "late": (delay.is_some() || self.source.is_in_snapshot).then_some(self.is_late()),
            "delay_seconds": delay.as_ref().map(Duration::as_secs_f64),
            "backlog_trend": instance.and_then(|active| active.backlog_trend),
            "events_per_second": instance.and_then(InstanceActivity::rate),
            "events": instance.map(|active| active.events),
            "seconds_since_last_event": instance.and_then(|active| active.seconds_since_last_event),
        })
    }
}

fn describe_rate(instance: &InstanceActivity) -> String {
    let total = quantity(instance.events, "event", "events");
    match instance.rate() {
        Some(rate) => format!("{rate} events/s; {total} since the start"),
        None => format!("not measured yet; {total} since the start"),
    }
}

fn describe_last_event(instance: &InstanceActivity) -> String {
    let seconds = instance.seconds_since_last_event;
    match seconds.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok()) {
        Some(age) => format!("{} ago", format_age(age)),
        None => "none since the start".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_without_a_reader_are_reported_unless_known_to_be_recent() {
        let aged = OldestEvent::with_age_seconds;
        for (oldest, has_reader, is_reported) in [
            (OldestEvent::None, Some(false), false),
            (aged(20.0), Some(false), false),
            (aged(90.0), Some(false), true),
            (OldestEvent::Unknown, Some(false), true),
            (OldestEvent::Unknown, Some(true), false),
            (OldestEvent::Unknown, None, false),
        ] {
            let source = SourceBacklog {
                oldest,
                has_reader,
                is_in_snapshot: false,
                unsent_rows: None,
            };
            let progress = Progress::new(source, None);
            assert_eq!(progress.describe_unread_events().is_some(), is_reported);
            assert_ne!(progress.is_delivering(), Some(true));
        }
    }
}
