//! Avro with a real schema registry. `log::golden` compares the bytes with Debezium's.

mod access;
mod combinations;
mod commands;
mod outage;
mod selection;
mod values;

use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::proxy::{Framing, Proxy};
use crate::support::registry::{CONFLUENT_CONVERTER, CONFLUENT_PATH, SchemaRegistry};
use crate::support::topic::{self, Record};

/// Configures Confluent's converter for keys and for expanded payloads.
fn use_avro(setup: &mut Setup, url: &str) {
    for part in ["key", "value"] {
        setup.set(&format!("{part}.converter"), CONFLUENT_CONVERTER);
        setup.set(&format!("{part}.converter.schema.registry.url"), url);
    }
    setup.set("transforms.outbox.table.expand.json.payload", "true");
}

/// Like [`use_avro`], and writes values with the subject's latest version.
fn use_latest_version(setup: &mut Setup, url: &str) {
    use_avro(setup, url);
    setup.set("value.converter.auto.register.schemas", "false");
    setup.set("value.converter.use.latest.version", "true");
    setup.set("value.converter.latest.compatibility.strict", "false");
}

/// Like [`use_avro`], with a proxy in front of the registry.
async fn use_avro_behind_proxy(setup: &mut Setup) -> Proxy {
    // The framing matters only for cuts in the middle of a message.
    let proxy = Proxy::with_target(SchemaRegistry::shared().address(), Framing::Kafka).await;
    use_avro(
        setup,
        &format!("http://{}{CONFLUENT_PATH}", proxy.address()),
    );
    proxy
}

fn dead_letters(database: &TestDatabase) -> Vec<(String, String)> {
    let records = topic::read_all(&database.services.kafka, &format!("{}.dead", database.name));
    let describe = |it: &Record| {
        (
            it.value_text(),
            it.header("__outboxd.error.reason").unwrap(),
        )
    };
    records.iter().map(describe).collect()
}

fn use_dead_letters(setup: &mut Setup, database: &TestDatabase) {
    setup.set("outboxd.poison.policy", "dead-letter");
    setup.set("outboxd.poison.topic", &format!("{}.dead", database.name));
}

fn claim_topic(database: &TestDatabase) -> String {
    format!("{}.claim.events", database.name)
}

fn claim_records(database: &TestDatabase) -> Vec<Record> {
    topic::read_all(&database.services.kafka, &claim_topic(database))
}

/// Returns a body with Confluent's framing.
fn framed(id: u32, body: &[u8]) -> Option<Vec<u8>> {
    Some([&[0], &id.to_be_bytes()[..], body].concat())
}
