//! The option tables of the Avro converters.

use crate::config::options::OptionRow;
use crate::config::options::Status::{
    self, Better, Honoured, Instead, NoEffect, OnlyDefault, Overruled, Refused,
};
use crate::config::options::table::converter;
use crate::model::SourceKind;

const RETRIED: Status = Better("a request times out after 10 s, and is retried indefinitely");
const CACHE_SIZE: Status = Better("the schema cache is limited by its size in bytes");
const STORE_TYPE: Status = NoEffect("the format is detected from the file's contents");
const DESERIALIZER: Status = NoEffect("this option applies only to deserialisation");
const UNUSED_TYPES: Status = NoEffect("an outbox has no value of a type that this option affects");
const JAVA_ONLY: Status = OnlyDefault("outboxd cannot run Java classes");
const NOT_IMPLEMENTED: Status = OnlyDefault("it is not implemented in this version");
const NO_OAUTH: Status = Refused(
    "OAuth is not supported for the schema registry; use a user name and password, or a client certificate",
);
const VERIFIED: Status = Instead(
    "has no effect because the registry's certificate and host name are always verified",
    "add the registry's CA to the trust store, and use a host name from its certificate",
);

const fn row(
    key: &'static str,
    default: &'static str,
    status: Status,
    meaning: &'static str,
) -> OptionRow {
    converter(key, default, &SourceKind::ALL, status, meaning)
}

#[rustfmt::skip]
pub(in crate::config::options) const COMMON_ROWS: &[OptionRow] = &[
    row(".connect.meta.data", "true", Honoured, "Avro: whether schemas include Kafka Connect's attributes."),
    row(".enhanced.avro.schema.support", "false", UNUSED_TYPES, "Avro: whether enums and the packages of union members are preserved."),
    row(".generalized.sum.type.support", "false", UNUSED_TYPES, "Avro: whether unions and enums have a representation that other formats share."),
    row(".allow.optional.map.keys", "false", UNUSED_TYPES, "Avro: whether a map may have optional string keys."),
    row(".flatten.singleton.unions", "true", UNUSED_TYPES, "Avro: whether a union with one member is replaced with that member."),
    row(".ignore.default.for.nullables", "false", NoEffect("the event router has already replaced NULL with the column's default"), "Avro: whether null is kept in a field that has a default.").without_router(OnlyDefault("NULL is sent as the column's default")),
    row(".schemas.cache.config", "1000", CACHE_SIZE, "Avro: number of converted schemas to cache."),
];

#[rustfmt::skip]
pub(in crate::config::options) const CONFLUENT_ROWS: &[OptionRow] = &[
    row(".schema.registry.url", "", Honoured, "Confluent: comma-separated URLs of the schema registry, which are tried in order. The one that responds is kept. Options for authentication, the proxy, timeouts and retries can also have the prefix schema.registry."),
    row(".schema.registry.url.randomize", "false", Overruled("the URLs are tried in order"), "Confluent: whether the first URL is chosen at random."),
    row(".auto.register.schemas", "true", Honoured, "Confluent: whether new schemas are registered. It takes precedence over use.schema.id and use.latest.version."),
    row(".use.latest.version", "false", Honoured, "Confluent: whether values are written with the subject's latest schema."),
    row(".latest.compatibility.strict", "true", Honoured, "Confluent: whether the latest schema must be able to read the value's own schema."),
    row(".latest.cache.ttl.sec", "-1", Honoured, "Confluent: time after which the latest schema is fetched again; -1 for never."),
    row(".use.schema.id", "-1", Honoured, "Confluent: ID of the schema with which all values are written."),
    row(".id.compatibility.strict", "true", Honoured, "Confluent: whether the schema of use.schema.id must be able to read the value's own schema."),
    row(".normalize.schemas", "false", Honoured, "Confluent: whether the registry normalises a schema before comparing it."),
    row(".key.subject.name.strategy", "", Honoured, "Confluent: TopicNameStrategy (the default), RecordNameStrategy or TopicRecordNameStrategy, for keys."),
    row(".value.subject.name.strategy", "", Honoured, "Confluent: TopicNameStrategy (the default), RecordNameStrategy or TopicRecordNameStrategy, for values."),
    row(".subject.name.strategy.*", "", Refused("associations of topics with subjects are not supported; choose a subject name strategy"), "Confluent: settings of AssociatedNameStrategy."),
    row(".scrub.invalid.names", "false", Honoured, "Confluent: whether characters that are invalid in Avro names are replaced."),
    row(".discard.type.doc.default", "false", Honoured, "Confluent: whether descriptions are placed on fields instead of types."),
    row(".basic.auth.credentials.source", "URL", Honoured, "Confluent: source of the user name and password, URL or USER_INFO."),
    row(".basic.auth.user.info", "", Honoured, "Confluent: user name and password, separated by a colon."),
    row(".schema.registry.basic.auth.credentials.source", "", Honoured, "Confluent: alias for basic.auth.credentials.source."),
    row(".schema.registry.basic.auth.user.info", "", Honoured, "Confluent: alias for basic.auth.user.info."),
    row(".bearer.auth.credentials.source", "", Honoured, "Confluent: source of a bearer token. Only STATIC_TOKEN is supported."),
    row(".bearer.auth.token", "", Honoured, "Confluent: static bearer token."),
    row(".bearer.auth.logical.cluster", "", Honoured, "Confluent: ID of the registry's cluster, which is sent with a bearer token."),
    row(".bearer.auth.identity.pool.id", "", Honoured, "Confluent: ID of the identity pool, which is sent with a bearer token."),
    row(".bearer.auth.*", "", NO_OAUTH, "Confluent: OAuth settings."),
    row(".request.header.*", "", Honoured, "Confluent: HTTP headers to add to every request."),
    row(".proxy.host", "", Honoured, "Confluent: host of an HTTP proxy."),
    row(".proxy.port", "", Honoured, "Confluent: port of that proxy."),
    row(".schema.registry.ssl.truststore.location", "", Honoured, "Confluent: JKS, PKCS#12 or PEM file with the trusted CAs."),
    row(".schema.registry.ssl.truststore.password", "", Honoured, "Confluent: password of the trust store."),
    row(".schema.registry.ssl.truststore.certificates", "", Honoured, "Confluent: trusted CAs in PEM format."),
    row(".schema.registry.ssl.truststore.type", "", STORE_TYPE, "Confluent: format of the trust store."),
    row(".schema.registry.ssl.keystore.location", "", Honoured, "Confluent: JKS, PKCS#12 or PEM file with the client's certificate and key."),
    row(".schema.registry.ssl.keystore.password", "", Honoured, "Confluent: password of the key store."),
    row(".schema.registry.ssl.keystore.certificate.chain", "", Honoured, "Confluent: client's certificates in PEM format."),
    row(".schema.registry.ssl.keystore.key", "", Honoured, "Confluent: client's key in PEM format."),
    row(".schema.registry.ssl.keystore.type", "", STORE_TYPE, "Confluent: format of the key store."),
    row(".schema.registry.ssl.key.password", "", Honoured, "Confluent: password of an encrypted PEM key."),
    row(".schema.registry.ssl.endpoint.identification.algorithm", "https", VERIFIED, "Confluent: whether the registry's host name is verified."),
    row(".schema.registry.ssl.*", "", Overruled("OpenSSL negotiates the protocol and cipher"), "Confluent: other TLS settings."),
    row(".http.connect.timeout.ms", "60000", RETRIED, "Confluent: timeout for connecting to the registry."),
    row(".http.read.timeout.ms", "60000", RETRIED, "Confluent: timeout for a response."),
    row(".max.retries", "3", RETRIED, "Confluent: number of retries of a request."),
    row(".retries.*", "", RETRIED, "Confluent: delays between retries."),
    row(".max.schemas.per.subject", "1000", CACHE_SIZE, "Confluent: number of schemas to cache."),
    row(".latest.cache.size", "1000", CACHE_SIZE, "Confluent: number of latest versions to cache."),
    row(".use.schema.guid", "", NOT_IMPLEMENTED, "Confluent: GUID of the schema with which all values are written."),
    row(".use.latest.with.metadata", "", NOT_IMPLEMENTED, "Confluent: metadata that selects the schema version."),
    row(".propagate.schema.tags", "false", NOT_IMPLEMENTED, "Confluent: whether a new version inherits the tags of the previous one."),
    row(".schema.backup.enabled", "false", NOT_IMPLEMENTED, "Confluent: whether values are wrapped for backup and restore."),
    row(".context.name.strategy", "io.confluent.kafka.serializers.context.NullContextNameStrategy", JAVA_ONLY, "Confluent: class that selects a schema context. A context can be part of the URL instead."),
    row(".key.schema.id.serializer", "io.confluent.kafka.serializers.schema.id.PrefixSchemaIdSerializer", NOT_IMPLEMENTED, "Confluent: placement of a key's schema ID."),
    row(".value.schema.id.serializer", "io.confluent.kafka.serializers.schema.id.PrefixSchemaIdSerializer", NOT_IMPLEMENTED, "Confluent: placement of a value's schema ID."),
    row(".validation.rules.execution", "DISABLED", JAVA_ONLY, "Confluent: whether a schema's validation rules are run."),
    row(".rule.*", "", Refused("outboxd cannot run data contract rules, such as field encryption; keep this connector on Debezium"), "Confluent: settings of data contract rules."),
    row(".specific.avro.reader", "false", DESERIALIZER, "Confluent: whether values are read into generated classes."),
];

#[rustfmt::skip]
pub(in crate::config::options) const APICURIO_ROWS: &[OptionRow] = &[
    row(".apicurio.registry.url", "", Honoured, "Apicurio: URL of the registry, ending in /apis/registry/v2 or /apis/registry/v3. Otherwise the path for the converter's version is appended."),
    row(".apicurio.registry.url.version", "", Honoured, "Apicurio 3: version of the registry's API, 2 or 3. Defaults to the one in the URL."),
    row(".apicurio.registry.auto-register", "false", Honoured, "Apicurio: whether new schemas are registered. It takes precedence over find-latest."),
    row(".apicurio.registry.auto-register.if-exists", "RETURN_OR_UPDATE", Honoured, "Apicurio: action if the artifact exists. With RETURN or FAIL, a schema that it lacks is a poison event. With the other values, such a schema becomes a new version."),
    row(".apicurio.registry.find-latest", "false", Honoured, "Apicurio: whether values are written with the artifact's latest schema."),
    row(".apicurio.registry.check-period-ms", "30000", Honoured, "Apicurio: time after which the latest schema is fetched again; at least 1 s is used."),
    row(".apicurio.registry.cache-latest", "true", Overruled("the latest schema is always cached for check-period-ms"), "Apicurio: whether the latest schema is cached."),
    row(".apicurio.registry.artifact-resolver-strategy", "", Honoured, "Apicurio: TopicIdStrategy (the default), SimpleTopicIdStrategy, RecordIdStrategy, QualifiedRecordIdStrategy or TopicRecordIdStrategy."),
    row(".apicurio.registry.artifact.group-id", "", Honoured, "Apicurio: group that replaces the strategy's."),
    row(".apicurio.registry.artifact.artifact-id", "", Honoured, "Apicurio: artifact that replaces the strategy's."),
    row(".apicurio.registry.artifact.version", "", Honoured, "Apicurio: version with which all values are written. It cannot be combined with auto-register."),
    row(".apicurio.registry.artifact.schema.location", "", NoEffect("the Avro converter derives the schema from the value"), "Apicurio: file with the schema to register."),
    row(".apicurio.registry.use-id", "", Honoured, "Apicurio: globalId (the default of version 2) or contentId (that of version 3)."),
    row(".apicurio.registry.headers.enabled", "", Honoured, "Apicurio: whether the schema ID is a header instead of a prefix. The default is true in version 2, and false in version 3."),
    row(".apicurio.registry.headers.handler", "io.apicurio.registry.serde.headers.DefaultHeadersHandler", JAVA_ONLY, "Apicurio: class that writes the headers."),
    row(".apicurio.registry.headers.*", "", Refused("the headers cannot be renamed; set apicurio.registry.headers.enabled=false, or keep the default names"), "Apicurio: names of the headers."),
    row(".apicurio.registry.as-confluent", "false", Honoured, "Apicurio 2: whether the schema ID in the prefix has four bytes instead of eight."),
    row(".apicurio.registry.id-handler", "", Honoured, "Apicurio: one of its own classes that write a schema ID of four or eight bytes."),
    row(".apicurio.registry.canonicalize", "false", Honoured, "Apicurio 3: whether the registry compares schemas in their canonical form."),
    row(".apicurio.registry.dereference-schema", "", Honoured, "Apicurio: whether nested records are part of the schema instead of artifacts of their own. The default is true in version 2, and false in version 3."),
    row(".apicurio.registry.avro.encoding", "BINARY", NOT_IMPLEMENTED, "Apicurio: Avro's binary or JSON encoding."),
    row(".apicurio.auth.username", "", Honoured, "Apicurio 2: user name for basic authentication."),
    row(".apicurio.auth.password", "", Honoured, "Apicurio 2: password for basic authentication."),
    row(".apicurio.auth.*", "", NO_OAUTH, "Apicurio 2: OAuth settings."),
    row(".apicurio.registry.auth.username", "", Honoured, "Apicurio 3: user name for basic authentication."),
    row(".apicurio.registry.auth.password", "", Honoured, "Apicurio 3: password for basic authentication."),
    row(".apicurio.registry.auth.*", "", NO_OAUTH, "Apicurio 3: OAuth settings."),
    row(".apicurio.registry.request.headers.*", "", Honoured, "Apicurio 2: HTTP headers to add to every request."),
    row(".apicurio.registry.request.ssl.truststore.location", "", Honoured, "Apicurio 2: JKS, PKCS#12 or PEM file with the trusted CAs."),
    row(".apicurio.registry.request.ssl.truststore.password", "", Honoured, "Apicurio 2: password of the trust store."),
    row(".apicurio.registry.request.ssl.truststore.type", "", STORE_TYPE, "Apicurio 2: format of the trust store."),
    row(".apicurio.registry.request.ssl.keystore.location", "", Honoured, "Apicurio 2: JKS, PKCS#12 or PEM file with the client's certificate and key."),
    row(".apicurio.registry.request.ssl.keystore.password", "", Honoured, "Apicurio 2: password of the key store."),
    row(".apicurio.registry.request.ssl.keystore.type", "", STORE_TYPE, "Apicurio 2: format of the key store."),
    row(".apicurio.registry.request.ssl.key.password", "", Honoured, "Apicurio 2: password of an encrypted PEM key."),
    row(".apicurio.registry.tls.truststore.location", "", Honoured, "Apicurio 3: JKS, PKCS#12 or PEM file with the trusted CAs."),
    row(".apicurio.registry.tls.truststore.password", "", Honoured, "Apicurio 3: password of the trust store."),
    row(".apicurio.registry.tls.truststore.type", "", STORE_TYPE, "Apicurio 3: format of the trust store."),
    row(".apicurio.registry.tls.certificates", "", Honoured, "Apicurio 3: trusted CAs, as PEM text or comma-separated files."),
    row(".apicurio.registry.tls.keystore.location", "", Honoured, "Apicurio 3: JKS, PKCS#12 or PEM file with the client's certificate and key."),
    row(".apicurio.registry.tls.keystore.password", "", Honoured, "Apicurio 3: password of the key store."),
    row(".apicurio.registry.tls.keystore.type", "", STORE_TYPE, "Apicurio 3: format of the key store."),
    row(".apicurio.registry.tls.client-certificate", "", Honoured, "Apicurio 3: client's certificates, as PEM text or a file."),
    row(".apicurio.registry.tls.client-key", "", Honoured, "Apicurio 3: client's key, as PEM text or a file."),
    row(".apicurio.registry.tls.trust-all", "false", VERIFIED, "Apicurio 3: whether any certificate is accepted."),
    row(".apicurio.registry.tls.verify-host", "true", VERIFIED, "Apicurio 3: whether the registry's host name is verified."),
    row(".apicurio.registry.proxy.host", "", Honoured, "Apicurio 3: host of an HTTP proxy."),
    row(".apicurio.registry.proxy.port", "", Honoured, "Apicurio 3: port of that proxy."),
    row(".apicurio.registry.proxy.*", "", Refused("set HTTP_PROXY or HTTPS_PROXY to the proxy's URL, including its credentials"), "Apicurio 3: credentials for that proxy."),
    row(".apicurio.registry.retry-count", "3", RETRIED, "Apicurio: number of retries of a request."),
    row(".apicurio.registry.retry-backoff-ms", "300", RETRIED, "Apicurio: delay between retries."),
    row(".apicurio.registry.fault-tolerant-refresh", "false", Overruled("delivery waits until the latest schema can be fetched again"), "Apicurio: whether an expired schema is used if the registry is unavailable."),
    row(".apicurio.registry.schema-resolver", "io.apicurio.registry.resolver.DefaultSchemaResolver", JAVA_ONLY, "Apicurio: class that finds schemas."),
    row(".apicurio.registry.avro-datum-provider", "io.apicurio.registry.serde.avro.DefaultAvroDatumProvider", JAVA_ONLY, "Apicurio: class that writes values."),
    row(".apicurio.registry.converter.serializer", "io.apicurio.registry.serde.avro.AvroKafkaSerializer", JAVA_ONLY, "Apicurio: class that serialises values."),
    row(".apicurio.registry.converter.deserializer", "", DESERIALIZER, "Apicurio: class that deserialises values."),
    row(".apicurio.registry.fallback.*", "", DESERIALIZER, "Apicurio: schema for records that name none."),
    row(".apicurio.registry.use-schema-from-headers", "false", NOT_IMPLEMENTED, "Apicurio 3: whether a record's headers supply its schema."),
    row(".apicurio.registry.serde.contract-rules.enabled", "false", JAVA_ONLY, "Apicurio 3: whether data contract rules are run."),
];
