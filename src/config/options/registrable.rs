//! The options that a registered connector may set.
//!
//! A registration is untrusted. An option that has an effect is therefore refused until it is listed
//! here. Do not list one that runs a command, loads a library, selects the process's own identity or
//! affects other connectors.

use super::known::{Section, Status};
use super::lookup::find;
use super::row::{Effect, OptionRow};
use crate::config::origin::Layer;

/// What a registration may do with an option.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::config) enum Admission {
    Allowed,
    /// The value names files, which a config provider of the worker must expose.
    NamesFiles,
    /// The option belongs to the worker. Kafka Connect also ignores it in a connector.
    Ignored,
    Refused,
}

/// The allowed options of each section, separated by white space. A final `*` matches any suffix.
/// `raw/admin.rs` holds `admin.override.*` to the limits of the client's options.
const ALLOWED: [(Section, &str); 6] = [
    (
        Section::Connector,
        "name connector.class transforms predicates exactly.once.support offsets.storage.topic
         azure.cosmos.* connect.cosmos.* database.hostname database.port database.user
         database.password database.dbname database.sslmode database.sslfactory
         database.tcpKeepAlive driver.connectTimeout plugin.name slot.* publication.*
         status.update.interval.ms table.* schema.* column.* skipped.operations message.*
         snapshot.mode* extended.headers.enabled time.precision.mode decimal.handling.mode
         binary.handling.mode hstore.handling.mode interval.handling.mode field.name.* topic.*
         heartbeat.* max.* poll.* tombstones.on.delete database.include.list database.exclude.list
         database.server.id database.ssl.mode database.ssl.truststore.password
         database.ssl.keystore.password
         database.query.timeout.ms connect.timeout.ms bigint.unsigned.handling.mode
         enable.time.adjuster admin.override.*",
    ),
    (
        Section::SqlServer,
        "database.names database.instance database.instanceName database.encrypt
         database.trustServerCertificate database.hostNameInCertificate database.applicationIntent
         database.applicationName database.authentication database.integratedSecurity
         database.failoverPartner database.loginTimeout driver.encrypt
         driver.trustServerCertificate driver.hostNameInCertificate driver.applicationIntent
         driver.applicationName driver.authentication driver.integratedSecurity driver.loginTimeout
         driver.queryTimeout driver.failoverPartner database.trustStorePassword
         driver.trustStorePassword",
    ),
    (Section::Router, "*"),
    (
        Section::Converter,
        ".schemas.enable .decimal.format .replace.null.with.default .converter.encoding
         .delegate.converter.type .delegate.converter.type.schemas.enable .connect.meta.data
         .schema.registry.url .auto.register.schemas .use.* .latest.* .id.compatibility.strict
         .normalize.schemas .key.subject.name.strategy .value.subject.name.strategy
         .scrub.invalid.names .discard.type.doc.default .basic.auth.* .schema.registry.basic.auth.*
         .bearer.auth.credentials.source .bearer.auth.token .bearer.auth.logical.cluster
         .bearer.auth.identity.pool.id .request.header.* .proxy.host .proxy.port
         .schema.registry.ssl.truststore.password .schema.registry.ssl.keystore.password
         .schema.registry.ssl.key.password .apicurio.registry.url* .apicurio.registry.auto-register*
         .apicurio.registry.find-latest .apicurio.registry.check-period-ms
         .apicurio.registry.artifact-resolver-strategy .apicurio.registry.artifact.group-id
         .apicurio.registry.artifact.artifact-id .apicurio.registry.artifact.version
         .apicurio.registry.use-id .apicurio.registry.headers.enabled
         .apicurio.registry.as-confluent .apicurio.registry.id-handler
         .apicurio.registry.canonicalize .apicurio.registry.dereference-schema
         .apicurio.auth.username .apicurio.auth.password .apicurio.registry.auth.username
         .apicurio.registry.auth.password .apicurio.registry.request.headers.*
         .apicurio.registry.request.ssl.truststore.password
         .apicurio.registry.request.ssl.keystore.password .apicurio.registry.request.ssl.key.password
         .apicurio.registry.tls.truststore.password .apicurio.registry.tls.keystore.password
         .apicurio.registry.proxy.host .apicurio.registry.proxy.port",
    ),
    (
        Section::Client,
        "bootstrap.servers client.* compression.* linger.ms batch.* sticky.* message.* receive.*
         send.buffer.bytes request.timeout.ms retry.* reconnect.* connections.max.idle.ms metadata.*
         topic.metadata.* allow.auto.create.topics socket.* broker.address.* api.version.*
         enable.metrics.push transaction.timeout.ms max.request.size partitioner security.protocol
         sasl.mechanism sasl.mechanisms sasl.username sasl.password sasl.jaas.config
         sasl.client.callback.handler.class sasl.login.callback.handler.class
         sasl.oauthbearer.client.* sasl.oauthbearer.scope sasl.oauthbearer.header.urlencode
         ssl.ca.pem ssl.certificate.pem ssl.key.pem ssl.key.password ssl.keystore.password
         ssl.keystore.key ssl.keystore.certificate.chain ssl.truststore.password
         ssl.truststore.certificates ssl.cipher.suites ssl.endpoint.identification.algorithm",
    ),
    (
        Section::Own,
        "outboxd.source.mode outboxd.poll.* outboxd.cleanup.after outboxd.cosmos.events
         outboxd.cosmos.event.type outboxd.cosmos.payload outboxd.cosmos.published.at
         outboxd.cosmos.lease.container outboxd.message.* outboxd.tracing.* outboxd.sink.type
         outboxd.topic.map outboxd.kafka.preset outboxd.kafka.partitioner outboxd.kafka.max.clients
         outboxd.rabbitmq.url outboxd.rabbitmq.username outboxd.rabbitmq.password
         outboxd.rabbitmq.exchange outboxd.rabbitmq.routing.key outboxd.rabbitmq.unroutable
         outboxd.rabbitmq.expiration outboxd.rabbitmq.priority outboxd.rabbitmq.reply.to
         outboxd.rabbitmq.content.encoding
         outboxd.rabbitmq.declare outboxd.rabbitmq.ssl.key.password outboxd.rabbitmq.timeout.ms
         outboxd.servicebus.connection.string
         outboxd.servicebus.entity outboxd.servicebus.message.id outboxd.servicebus.timeout.ms
         outboxd.position.* outboxd.exactly.once.* outboxd.poison.* outboxd.gaps.* outboxd.snapshot.*
         outboxd.catch.up.*
         outboxd.tables.* outboxd.trusted.security.policies outboxd.apicurio.converter.version
         outboxd.ready.max.unacknowledged.ms outboxd.binlog.column.names outboxd.debezium.version",
    ),
];

/// The options whose values name files.
const FILES: [(Section, &str); 5] = [
    (
        Section::Connector,
        "database.sslrootcert database.sslcert database.sslkey database.ssl.truststore
         database.ssl.keystore",
    ),
    (Section::SqlServer, "database.trustStore driver.trustStore"),
    (
        Section::Converter,
        ".schema.registry.ssl.truststore.location .schema.registry.ssl.truststore.certificates
         .schema.registry.ssl.keystore.location .schema.registry.ssl.keystore.certificate.chain
         .schema.registry.ssl.keystore.key .apicurio.registry.request.ssl.truststore.location
         .apicurio.registry.request.ssl.keystore.location .apicurio.registry.tls.truststore.location
         .apicurio.registry.tls.keystore.location .apicurio.registry.tls.certificates
         .apicurio.registry.tls.client-certificate .apicurio.registry.tls.client-key",
    ),
    (
        Section::Client,
        "ssl.ca.location ssl.certificate.location ssl.key.location ssl.keystore.location
         ssl.truststore.location ssl.crl.location",
    ),
    (
        Section::Own,
        "outboxd.cosmos.certificate outboxd.rabbitmq.ssl.ca.location
         outboxd.rabbitmq.ssl.certificate.location outboxd.rabbitmq.ssl.key.location",
    ),
];

/// Returns what a registration may do with a key. A key without an effect is allowed, so that it
/// gets the same message as in a file.
pub(in crate::config) fn admission(key: &str) -> Admission {
    match find(key, Layer::Connector, None) {
        None => Admission::Allowed,
        Some(_) if key == "bootstrap.servers" => Admission::Ignored,
        Some(row) => admission_of(row),
    }
}

fn admission_of(row: &OptionRow) -> Admission {
    let mut exceptions = row.exceptions();
    let has_effect = row.status == Status::Honoured
        || exceptions.any(|(_, effect)| matches!(effect, Effect::Status(Status::Honoured)));
    // The converter's own row has an empty name.
    let is_converter = row.section == Section::Converter && row.key.is_empty();
    match () {
        () if row.section == Section::Worker => Admission::Ignored,
        () if is_listed(&FILES, row) => Admission::NamesFiles,
        () if !has_effect || is_converter || is_listed(&ALLOWED, row) => Admission::Allowed,
        () => Admission::Refused,
    }
}

fn is_listed(list: &[(Section, &str)], row: &OptionRow) -> bool {
    let lists = list.iter().filter(|(section, _)| *section == row.section);
    let mut patterns = lists.flat_map(|(_, patterns)| patterns.split_whitespace());
    patterns.any(|pattern| match pattern.strip_suffix('*') {
        Some(prefix) => row.key.starts_with(prefix),
        None => row.key == pattern,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::options::ROWS;

    /// A wildcard must not admit a later option that names a file or a program.
    #[test]
    fn no_allowed_option_is_named_like_a_file_or_program() {
        let honoured = ROWS.iter().filter(|row| row.status == Status::Honoured);
        let allowed = honoured.filter(|row| admission_of(row) == Admission::Allowed);
        let endings = ["file", "location", "path", "command", "login", "providers"];
        let suspects = allowed.filter(|row| endings.iter().any(|it| row.key.ends_with(it)));
        assert_eq!(Vec::from_iter(suspects.map(|row| row.key)), [""; 0]);
    }
}
