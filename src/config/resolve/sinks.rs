//! The table of sinks: one row for each value of `outboxd.sink.type`.

mod eventhubs;
mod rabbitmq;
mod servicebus;

use super::kafka;
use super::sink_type::{ResolvedSink, SinkType};
use crate::config::options::names::SINK_TYPE;
use crate::config::reader::ConfigReader;
use crate::sink::{self, Capabilities};

/// The default sink.
const KAFKA: SinkType = SinkType::new("kafka", &sink::kafka::CAPABILITIES, |reader, _| {
    kafka::options(reader, None).map(ResolvedSink::new)
});

const SINKS: &[SinkType] = &[
    KAFKA,
    eventhubs::SINK,
    rabbitmq::SINK,
    servicebus::SINK,
    SinkType::new("stdout", &sink::stdout::CAPABILITIES, |_, _| {
        Some(ResolvedSink::new(sink::stdout::Stdout))
    }),
    SinkType::new("null", &sink::null::CAPABILITIES, |_, _| {
        Some(ResolvedSink::new(sink::null::Null))
    }),
];

/// Returns the selected sink. If the value is invalid, other options are read as for the default.
pub(super) fn selected(reader: &ConfigReader<'_>) -> &'static SinkType {
    let name = reader.text(SINK_TYPE).unwrap_or_default();
    let sink = SINKS.iter().find(|it| it.name.eq_ignore_ascii_case(name));
    sink.unwrap_or(&KAFKA)
}

pub(super) fn capabilities(reader: &ConfigReader<'_>) -> &'static Capabilities {
    selected(reader).capabilities
}

/// Resolves the selected sink, and warns about the options of the others.
pub(super) fn resolve(
    reader: &mut ConfigReader<'_>,
    topic_prefix: Option<&str>,
) -> Option<ResolvedSink> {
    let mut choices = Vec::from_iter(SINKS.iter().map(|sink| (sink.name, Ok(sink))));
    let instead = "use rabbitmq, with an exchange to which the stream is bound";
    choices.push(("rabbitmqstream", Err(instead)));
    let selected = reader.choice(SINK_TYPE, &choices)?;
    for other in SINKS.iter().filter(|sink| sink.name != selected.name) {
        other.warn_unused_keys(reader);
    }
    (selected.resolve)(reader, topic_prefix)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn option_reference_names_every_sink() {
        let mut options = crate::config::OPTIONS.iter();
        let description = options.find(|it| it.key == SINK_TYPE).unwrap().meaning;
        for sink in SINKS {
            assert!(description.contains(sink.name), "{}", sink.name);
        }
    }
}
