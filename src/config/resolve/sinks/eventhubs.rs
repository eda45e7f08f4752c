//! Debezium Server's Event Hubs sink, which is the Kafka sink with one topic.

use crate::config::reader::ConfigReader;
use crate::config::resolve::sink_type::{ResolvedSink, SinkType};
use crate::config::resolve::{eventhubs, kafka};
use crate::sink::kafka::CAPABILITIES;

pub(super) const SINK: SinkType = SinkType {
    prefixes: &[eventhubs::PREFIX],
    type_option: "debezium.sink.type",
    routes_by_partition_id: eventhubs::routes_by_partition_id,
    ..SinkType::new("eventhubs", &CAPABILITIES, |reader, _| resolve(reader))
};

fn resolve(reader: &mut ConfigReader<'_>) -> Option<ResolvedSink> {
    // Resolve the client settings even on error, so that their problems are reported too.
    let (base, hub) = eventhubs::options(reader)
        .map(|it| (it.kafka, it.hub))
        .unzip();
    let kafka = kafka::options(reader, base);
    Some(ResolvedSink {
        fixed_topic: Some(hub?),
        null_values: false,
        ..ResolvedSink::new(kafka?)
    })
}
