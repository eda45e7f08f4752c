//! The option table, from which the manual's option reference is generated.

use super::Status::{
    Better, Honoured, Instead, NoEffect, OnlyDefault, Overruled, Refused, Renamed,
};
use super::row::{OptionRow, REMOVE_OPTION, SourceOverride, SourceSet};
use super::{KnownOption, Section, Status};
use crate::model::SourceKind::{
    self, Cosmos, MySqlBinlog, MySqlPoll, PostgresLog, PostgresPoll, SqlServerCdc, SqlServerPoll,
};

const UNRELATED_FEATURE: &str =
    "this option configures a Debezium feature unrelated to outbox delivery";
const CONNECT_RUNTIME: &str = "this option configures the Kafka Connect runtime";
const WORKER_MODE: &str =
    "this option applies only in worker mode, to the worker and its registered connectors";
const OWN_BOUNDARIES: &str =
    "with exactly-once delivery, a transaction is committed as soon as the previous one has ended";
const DEBEZIUM_SERVER_RUNTIME: &str = "this option configures the Debezium Server runtime";
const FIXED_SNAPSHOT_METHOD: &str =
    "the snapshot reads all rows once from a single exported snapshot, without locks";
const NO_SNAPSHOTS: &str = "this source does not take snapshots";
const NO_SCHEMA_HISTORY: &str = "outboxd neither reads nor writes a schema history";
const SET_BY_ROUTER: &str = "the event router sets the topic and key of every record";
const RETRIES_INDEFINITELY: &str = "outboxd retries indefinitely";
const REQUIRED_FOR_DELIVERY: &str = "changing it would risk lost or reordered events";
const LIMITED_BY_QUEUE_SIZE: &str =
    "max.queue.size and max.queue.size.in.bytes limit the events in flight";
const UNSUPPORTED: &str = "not implemented in this version";
pub(super) const JAVA_ONLY: &str = "outboxd cannot run Java classes";
const NOT_IN_LIBRDKAFKA: &str = "librdkafka has no such setting";
const TLS_VERSION_NEGOTIATED: &str =
    "OpenSSL negotiates the newest version that the broker supports";
const TOKENS_AUTO_RENEWED: &str = "outboxd renews tokens automatically before they expire";
const BROKER_ONLY: &str = "this option applies only to brokers";
pub(super) const EVENTS_NEVER_SKIPPED: &str =
    "events are never skipped: if an event cannot be sent, the connector stops to avoid losing it";
pub(super) const USE_DEAD_LETTER: &str = "set outboxd.poison.policy=dead-letter to dead-letter such events and continue, or remove this option";
const CONFIRMED_ON_ACK: &str =
    "outboxd resumes from the slot, so it advances as soon as events are acknowledged";
const NARROWS_SNAPSHOT: Status = Instead(
    "outboxd does not apply this option, and refuses to take a snapshot that it would change",
    "remove this option, and select a snapshot's rows with outboxd.snapshot.filter, outboxd.snapshot.order.by and table.include.list",
);
const NO_CHANGE_FEED: Status = Instead(
    "has no effect because outboxd does not read the change feed; it sends every pending event, however old, and marks its document",
    "remove this option; to skip old events, mark them as published before starting outboxd",
);

type StaticStr = &'static str;

// The sets of sources that rows apply to.
pub(super) const ALL: SourceSet = &SourceKind::ALL;
pub(super) const WAL: SourceSet = &[PostgresLog];
const CDC: SourceSet = &[SqlServerCdc];
pub(super) const BINLOG: SourceSet = &[MySqlBinlog];
const WAL_OR_BINLOG: SourceSet = &[PostgresLog, MySqlBinlog];
const CHANGE_LOGS: SourceSet = &[SqlServerCdc, MySqlBinlog];
const LOG_BASED: SourceSet = &[PostgresLog, SqlServerCdc, MySqlBinlog];
const POLLING: SourceSet = &[PostgresPoll, SqlServerPoll, MySqlPoll, Cosmos];
const SQL_POLLING: SourceSet = &[PostgresPoll, SqlServerPoll, MySqlPoll];
const SQL: SourceSet = &[
    PostgresLog,
    PostgresPoll,
    SqlServerCdc,
    SqlServerPoll,
    MySqlBinlog,
    MySqlPoll,
];
const POSTGRES_OR_SQL_SERVER: SourceSet = &[PostgresLog, PostgresPoll, SqlServerCdc, SqlServerPoll];
const POSTGRES_OR_MYSQL: SourceSet = &[PostgresLog, PostgresPoll, MySqlBinlog, MySqlPoll];
const SQL_SERVER_OR_MYSQL: SourceSet = &[SqlServerCdc, SqlServerPoll, MySqlBinlog, MySqlPoll];
pub(super) const MYSQL: SourceSet = &[MySqlBinlog, MySqlPoll];
const POSTGRES: SourceSet = &[PostgresLog, PostgresPoll];
const SQL_SERVER: SourceSet = &[SqlServerCdc, SqlServerPoll];
const COSMOS: SourceSet = &[Cosmos];

// Overrides for sources that an option does not apply to.
const SNAPSHOT_MODE: &[SourceOverride] = &[SourceOverride::ignored(
    POLLING,
    "polling sends every pending row, including those written before the first startup",
    "to skip old rows, mark them as delivered or delete them before starting outboxd, and remove this option",
)];
const SNAPSHOT_TUNING: &[SourceOverride] = &[
    SourceOverride::status(
        BINLOG,
        NoEffect("the snapshot reads each table once, without a global lock"),
    ),
    SourceOverride::status(ALL, NoEffect(NO_SNAPSHOTS)),
];
const WITHOUT_SNAPSHOTS: &[SourceOverride] = &[SourceOverride::status(ALL, NoEffect(NO_SNAPSHOTS))];
const BINLOG_OPERATIONS: &[SourceOverride] = &[SourceOverride::ignored(
    BINLOG,
    "inserts, and updates that change the primary key, are always sent, and other changes are skipped without a report",
    REMOVE_OPTION,
)];
const SCHEMA_LISTS: &[SourceOverride] = &[SourceOverride::ignored(
    MYSQL,
    "MySQL has databases instead of schemas",
    "remove this option, which Debezium ignores too, or use database.include.list or database.exclude.list",
)];
const CONNECT_TIMEOUT: &[SourceOverride] = &[SourceOverride::ignored(
    MYSQL,
    "MySQL uses a different timeout option",
    "use connect.timeout.ms instead",
)];
const DATABASE_LOGIN: &[SourceOverride] = &[SourceOverride::ignored(
    MYSQL,
    "outboxd logs in to MySQL only with a password or a client certificate",
    "remove this option and set database.password, which can be read from a file",
)];
const KEEP_DAYS: &[SourceOverride] = &[
    SourceOverride::misleading(
        WAL,
        "this option deletes no rows when reading the WAL, so the outbox table will keep growing",
        "use outboxd.cleanup.after instead (Kafka and Event Hubs), or delete old rows with sql/cleanup.sql",
    ),
    SourceOverride::misleading(
        CHANGE_LOGS,
        "this option deletes no rows when reading change tables or the binlog, so the outbox table will keep growing",
        "remove this option and schedule a job to delete old rows",
    ),
];
const CLEANUP_AFTER: &[SourceOverride] = &[SourceOverride::ignored(
    &[SqlServerPoll, MySqlPoll, Cosmos],
    "polling deletes rows based on when they were marked as processed",
    "use outboxd.poll.keep.days instead",
)];
const SWITCH_TO_POLLING: &[SourceOverride] = &[SourceOverride::ignored(
    &[PostgresPoll],
    "polling does not read the WAL (only `outboxd setup` reads this option, to skip rows already delivered from the WAL)",
    "remove this option once you have switched to polling",
)];
const OTEL_VARIABLES: &str = "has no effect on spans, which only the OTEL_* variables configure";
const OTEL_ENDPOINT: &str =
    "set OTEL_EXPORTER_OTLP_ENDPOINT to the collector's HTTP port, usually 4318";

const HEARTBEAT_INTERVAL: &[SourceOverride] = &[SourceOverride::ignored(
    ALL,
    "heartbeats are neither sent nor needed for this database",
    REMOVE_OPTION,
)];
const HEARTBEAT_QUERY: &[SourceOverride] = &[SourceOverride::ignored(
    SQL_SERVER_OR_MYSQL,
    "the query is never run on SQL Server or MySQL (it is used only to exclude the tables it writes to)",
    "remove this option, and remove those tables from table.include.list",
)];
const DEBEZIUM_POLL_INTERVAL: &[SourceOverride] = &[
    SourceOverride::status(CDC, Honoured),
    SourceOverride::ignored(
        POLLING,
        "polling uses a different interval option",
        "use outboxd.poll.interval.ms instead",
    ),
];
const OUTBOXD_POLL_INTERVAL: &[SourceOverride] = &[SourceOverride::ignored(
    CDC,
    "SQL Server CDC uses a different interval option",
    "use poll.interval.ms instead",
)];
const QUERY_TIMEOUT: &[SourceOverride] = &[SourceOverride::status(SQL_SERVER_OR_MYSQL, Honoured)];
const TRANSACTION_METADATA: &[SourceOverride] = &[SourceOverride::ignored(
    ALL,
    "transaction boundaries are not sent",
    REMOVE_OPTION,
)];
// These keys often appear in a worker file shared by all connectors, so they cause no warning.
const DECIMAL_FORMAT: &[SourceOverride] = &[SourceOverride::status(
    ALL,
    NoEffect("document properties are read as text"),
)];
const COLUMN_DEFAULTS: &[SourceOverride] = &[SourceOverride::status(
    ALL,
    NoEffect("column defaults are read from PostgreSQL and MySQL only"),
)];

pub(super) const fn connector(
    key: StaticStr,
    default: StaticStr,
    sources: SourceSet,
    status: Status,
    description: StaticStr,
) -> OptionRow {
    row(
        Section::Connector,
        key,
        default,
        sources,
        status,
        description,
    )
}

const fn sql_server(
    key: StaticStr,
    default: StaticStr,
    status: Status,
    description: StaticStr,
) -> OptionRow {
    row(
        Section::SqlServer,
        key,
        default,
        SQL_SERVER,
        status,
        description,
    )
}

const fn router(
    key: StaticStr,
    default: StaticStr,
    sources: SourceSet,
    status: Status,
    description: StaticStr,
) -> OptionRow {
    row(Section::Router, key, default, sources, status, description)
}

pub(super) const fn converter(
    key: StaticStr,
    default: StaticStr,
    sources: SourceSet,
    status: Status,
    description: StaticStr,
) -> OptionRow {
    row(
        Section::Converter,
        key,
        default,
        sources,
        status,
        description,
    )
}

const fn client(
    key: StaticStr,
    default: StaticStr,
    status: Status,
    description: StaticStr,
) -> OptionRow {
    row(Section::Client, key, default, ALL, status, description)
}

pub(super) const fn outboxd_option(
    key: StaticStr,
    default: StaticStr,
    sources: SourceSet,
    status: Status,
    description: StaticStr,
) -> OptionRow {
    row(Section::Own, key, default, sources, status, description)
}

const fn worker(key: StaticStr, status: Status, description: StaticStr) -> OptionRow {
    row(Section::Worker, key, "", ALL, status, description)
}

const fn row(
    section: Section,
    key: StaticStr,
    default: StaticStr,
    sources: SourceSet,
    status: Status,
    description: StaticStr,
) -> OptionRow {
    let option = KnownOption {
        section,
        key,
        default,
        status,
        meaning: description,
    };
    OptionRow {
        option,
        sources,
        exceptions: &[],
        status_without_router: None,
    }
}

/// The row for all options of `DecodeLogicalDecodingMessageContent`, whose alias is user-defined.
pub(in crate::config) static MESSAGE_DECODER: OptionRow = connector(
    "transforms.*",
    "",
    WAL,
    Honoured,
    "Option for the transform that parses logical decoding messages.",
);

/// All known options except those of the Avro converters and of MySQL.
#[rustfmt::skip] // Keep one row per line, so that the list reads as a table.
pub(super) const GENERAL_ROWS: &[OptionRow] = &[
    // General connector settings.
    connector("name", "", ALL, Honoured, "Name of the connector. Defaults to the name of the configuration file."),
    connector("connector.class", "", ALL, Honoured, "Connector class: Postgres, MySql, SqlServer, MariaDb (only for polling), or CosmosSource for Azure Cosmos DB. The full names work too: io.debezium.connector.postgresql.PostgresConnector, io.debezium.connector.mysql.MySqlConnector, io.debezium.connector.sqlserver.SqlServerConnector, io.debezium.connector.mariadb.MariaDbConnector and com.azure.cosmos.kafka.connect.CosmosSourceConnector."),
    connector("connector.plugin.version", "", ALL, NoEffect("outboxd does not load plug-ins, so there is no version to select"), "Version of the connector plug-in that Kafka Connect loads."),
    connector("tasks.max", "1", ALL, NoEffect("a connector always runs as a single task"), "Maximum number of tasks for the connector."),
    connector("tasks.max.enforce", "true", ALL, NoEffect("a connector always runs as a single task"), "Whether Kafka Connect rejects a connector that creates more than tasks.max tasks."),
    connector("transforms", "", ALL, Honoured, "Comma-separated list of transform aliases. It can include one outbox event router. Without it, PostgreSQL's WAL is sent as Debezium's change events. For Cosmos DB, and if outboxd.source.mode or an outboxd.message option is set, outboxd's own mapping applies instead."),
    connector("predicates", "", ALL, Honoured, "Comma-separated list of aliases for the predicates that transforms use."),
    connector("predicates.*", "", ALL, NoEffect("the alias is not listed in predicates"), "Predicate settings: the type, and the pattern or header name."),
    connector("config.action.reload", "restart", ALL, NoEffect(CONNECT_RUNTIME), "Action that Kafka Connect takes when a config provider's value changes."),
    connector("exactly.once.support", "requested", ALL, Honoured, "With 'required', events are delivered exactly once, in Kafka transactions. With 'requested', the worker's exactly.once.source.support decides. This needs PostgreSQL and Kafka. If the guarantee cannot be provided, 'required' delivers nothing."),
    connector("transaction.boundary", "poll", ALL, NoEffect(OWN_BOUNDARIES), "Determines how Kafka Connect defines producer transaction boundaries."),
    connector("transaction.boundary.interval.ms", "", ALL, NoEffect(OWN_BOUNDARIES), "Interval between Kafka Connect's producer transaction commits."),
    connector("offsets.storage.topic", "", ALL, Honoured, "Topic that stores this connector's position in a binlog or in change tables, or for exactly-once delivery, and from which outboxd adopt reads Debezium's offset. It also stores the WAL's gaps if outboxd's role cannot store them in the database. Overrides the worker's offset.storage.topic. The position of a polled table can reach 880 kB. outboxd check warns if the topic's segment.bytes is above 100 MiB and its segment.ms above 3 hours. It looks for another connector with the same transactional ID only in the last 1,000 offsets of each partition."),
    connector("topic.creation.groups", "", ALL, Honoured, "Names of topic groups. Missing topics in a group are created with the same settings."),
    connector("topic.creation.*", "", ALL, Honoured, "Creates a missing topic before its first record is sent. Set default.partitions and default.replication.factor, or define groups with include and exclude. Any topic-level setting is accepted. Not supported on Event Hubs."),
    connector("debezium.api.enabled", "false", ALL, NoEffect(DEBEZIUM_SERVER_RUNTIME), "Whether Debezium Server accepts signals over HTTP."),
    connector("debezium.termination.wait", "10", ALL, NoEffect("outboxd.shutdown.timeout.ms applies instead"), "How long Debezium Server waits for shutdown to complete, in seconds."),
    connector("debezium.sink.kafka.wait.message.delivery.timeout.ms", "30000", ALL, Better(RETRIES_INDEFINITELY), "How long Debezium Server waits for the broker to acknowledge a record."),
    connector("debezium.sink.eventhubs.connectionstring", "", ALL, Honoured, "Connection string of the Event Hubs namespace, including its key. outboxd connects over the Kafka protocol on port 9093."),
    connector("debezium.sink.eventhubs.hubname", "", ALL, Honoured, "Event hub that receives all events."),
    connector("debezium.sink.eventhubs.partitionid", "", ALL, Honoured, "Partition that receives all events. If not set, events are partitioned by key."),
    connector("debezium.sink.eventhubs.partitionkey", "", ALL, Honoured, "Partition key that selects the partition for all events. Record keys are not changed."),
    connector("debezium.sink.eventhubs.dynamicpartitionrouting", "default", ALL, Honoured, "Partition routing strategy. If set to 'partitionid', uses the field with placement 'partition', falling back to the record key. If set to 'default' or 'key', the partition is derived from the record key."),
    connector("debezium.sink.eventhubs.maxbatchsize", "0", ALL, Honoured, "Maximum batch size in bytes, up to 1000000. 0 uses the client's default."),
    connector("debezium.sink.eventhubs.hashmessagekeyfunction", "", ALL, Overruled("keys are sent unchanged (the 128-character limit applies only to AMQP)"), "Hash function applied to record keys."),
    connector("debezium.sink.servicebus.connectionstring", "", ALL, Honoured, "Alias for outboxd.servicebus.connection.string, following Debezium Server's naming convention for sink options."),
    connector("debezium.sink.rabbitmq.connection.uri", "", ALL, Honoured, "URL of the RabbitMQ broker. The other connection options override its parts."),
    connector("debezium.sink.rabbitmq.connection.host", "", ALL, Honoured, "Host of the RabbitMQ broker. Defaults to localhost."),
    connector("debezium.sink.rabbitmq.connection.port", "", ALL, Honoured, "Port of the RabbitMQ broker. Defaults to 5672, or 5671 with TLS."),
    connector("debezium.sink.rabbitmq.connection.username", "", ALL, Honoured, "RabbitMQ user. Defaults to guest."),
    connector("debezium.sink.rabbitmq.connection.password", "", ALL, Honoured, "Password of the RabbitMQ user. Defaults to guest."),
    connector("debezium.sink.rabbitmq.connection.virtual.host", "", ALL, Honoured, "RabbitMQ virtual host. Defaults to /."),
    connector("debezium.sink.rabbitmq.connection.ssl.enabled", "false", ALL, Honoured, "Whether to connect to RabbitMQ with TLS. Without this option and a URI, any other TLS option implies it."),
    connector("debezium.sink.rabbitmq.connection.ssl.key.store", "", ALL, Honoured, "JKS, PKCS#12 or PEM file with the client's certificate and key."),
    connector("debezium.sink.rabbitmq.connection.ssl.key.store.password", "", ALL, Honoured, "Password of the key store."),
    connector("debezium.sink.rabbitmq.connection.ssl.trust.store", "", ALL, Honoured, "JKS, PKCS#12 or PEM file with the CAs to trust."),
    connector("debezium.sink.rabbitmq.connection.ssl.trust.store.password", "", ALL, Honoured, "Password of the trust store."),
    connector("debezium.sink.rabbitmq.connection.ssl.validate.server.certificate", "false", ALL, Honoured, "Whether to verify the broker's certificate. Defaults to true with amqps:// or if the host name is verified. With a key store or trust store, it is always verified."),
    connector("debezium.sink.rabbitmq.connection.ssl.verify.hostname", "false", ALL, Honoured, "Whether to verify that the broker's certificate names its host. Defaults to true with amqps://."),
    connector("debezium.sink.rabbitmq.connection.ssl.*", "", ALL, NoEffect("outboxd detects the format of stores, and OpenSSL negotiates the protocol"), "Other TLS settings of the Java client."),
    connector("debezium.sink.rabbitmq.connection.*", "", ALL, NoEffect("this option tunes the Java client"), "Other settings of the Java client."),
    connector("debezium.sink.rabbitmq.exchange", "", ALL, Honoured, "Exchange that receives all events. Defaults to each event's routed topic."),
    connector("debezium.sink.rabbitmq.routingKey", "", ALL, Honoured, "Routing key of all events, if routingKey.source is static."),
    connector("debezium.sink.rabbitmq.routingKey.source", "static", ALL, Honoured, "Source of the routing key: static (routingKey), topic (the routed topic) or key (the record key, as its converter writes it)."),
    connector("debezium.sink.rabbitmq.routingKeyFromTopicName", "false", ALL, Instead("has no effect, as in Debezium Server 3.6", "set debezium.sink.rabbitmq.routingKey.source=topic, or remove this option"), "Former way to use the topic as the routing key."),
    connector("debezium.sink.rabbitmq.autoCreateRoutingKey", "false", ALL, Honoured, "Whether to declare a queue with the name of each routing key. It is not bound."),
    connector("debezium.sink.rabbitmq.routingKeyDurable", "true", ALL, Honoured, "Whether those queues are durable."),
    connector("debezium.sink.rabbitmq.deliveryMode", "2", ALL, Honoured, "Delivery mode of messages: 2 (persistent) or 1 (transient)."),
    connector("debezium.sink.rabbitmq.ackTimeout", "30000", ALL, Honoured, "Alias for outboxd.rabbitmq.timeout.ms."),
    connector("debezium.sink.rabbitmq.null.value", "default", ALL, Honoured, "Body of the message for a null value."),
    connector("debezium.sink.rabbitmq.*", "", ALL, Overruled("Debezium Server's RabbitMQ sink has no such option"), "Other RabbitMQ sink settings."),
    connector("debezium.sink.*", "", ALL, Overruled("debezium.sink.type selects a different sink"), "Debezium Server sink settings."),
    connector("debezium.source.*", "", ALL, Overruled("this prefix applies only in a Debezium Server file, which has debezium.sink.type"), "Connector options in a Debezium Server file."),
    connector("application.*", "", ALL, NoEffect("Debezium Server reads debezium.* and quarkus.* only"), "User-defined properties in a Debezium Server file, which other properties can reference."),
    connector("debezium.*", "", ALL, Overruled("outboxd does not recognise this option"), "Other Debezium Server options."),
    connector("quarkus.log.level", "INFO", ALL, Honoured, "Log level. OUTBOXD_LOG takes precedence."),
    connector("quarkus.log.console.json", "", ALL, Honoured, "Whether logs are formatted as JSON. --log-format takes precedence."),
    connector("quarkus.log.console.json.enabled", "", ALL, Honoured, "Newer name for quarkus.log.console.json."),
    connector("quarkus.log.*", "", ALL, Overruled("OUTBOXD_LOG and --log-format control logging"), "Other Debezium Server logging settings."),
    connector("quarkus.otel.enabled", "", ALL, Honoured, "If false, Debezium Server's other settings do not enable tracing."),
    connector("quarkus.otel.sdk.disabled", "", ALL, Honoured, "If false, enables tracing. If true, Debezium Server's other settings do not."),
    connector("quarkus.otel.*", "", ALL, Instead(OTEL_VARIABLES, OTEL_ENDPOINT), "Debezium Server's OpenTelemetry settings. An endpoint enables tracing, but no spans are exported to it."),
    connector("quarkus.opentelemetry.*", "", ALL, Instead(OTEL_VARIABLES, OTEL_ENDPOINT), "Older names for these settings."),
    connector("quarkus.*", "", ALL, NoEffect(DEBEZIUM_SERVER_RUNTIME), "Settings for Quarkus, the framework that Debezium Server is built on."),
    connector("errors.retry.delay.initial.ms", "300", ALL, Better(RETRIES_INDEFINITELY), "Initial delay before Debezium Server retries after an error."),
    connector("record.processing.*", "", ALL, NoEffect(DEBEZIUM_SERVER_RUNTIME), "Settings for Debezium Server's record processing threads."),
    connector("task.management.timeout.ms", "180000", ALL, NoEffect(DEBEZIUM_SERVER_RUNTIME), "How long Debezium Server waits for task management operations."),
    connector("schema.history.internal", "", ALL, NoEffect(NO_SCHEMA_HISTORY), "Java class that stores the schema history."),
    connector("schema.history.internal.*", "", ALL, NoEffect(NO_SCHEMA_HISTORY), "Settings for Debezium's schema history store."),
    connector("database.history", "", ALL, NoEffect(NO_SCHEMA_HISTORY), "Former name for schema.history.internal."),
    connector("database.history.*", "", ALL, NoEffect(NO_SCHEMA_HISTORY), "Former name for schema.history.internal.*."),

    // Azure Cosmos DB, using the option names of Microsoft's source connector.
    connector("azure.cosmos.account.endpoint", "", COSMOS, Honoured, "Endpoint URL or connection string of the Cosmos DB account."),
    connector("azure.cosmos.account.key", "", COSMOS, Honoured, "Access key of the Cosmos DB account."),
    connector("azure.cosmos.auth.type", "MasterKey", COSMOS, Honoured, "Authentication method: MasterKey, or ServicePrincipal for a Microsoft Entra application."),
    connector("azure.cosmos.account.tenantId", "", COSMOS, Honoured, "Tenant ID of the Microsoft Entra application."),
    connector("azure.cosmos.auth.aad.clientId", "", COSMOS, Honoured, "Client ID of the Microsoft Entra application."),
    connector("azure.cosmos.auth.aad.clientSecret", "", COSMOS, Honoured, "Client secret of the Microsoft Entra application."),
    connector("azure.cosmos.source.database.name", "", COSMOS, Honoured, "Database that contains the event container."),
    connector("azure.cosmos.source.containers.includedList", "", COSMOS, Honoured, "Container that stores the events."),
    connector("azure.cosmos.source.containers.includeAll", "false", COSMOS, OnlyDefault("each connector reads a single container"), "Whether all containers are read."),
    connector("azure.cosmos.source.containers.topicMap", "", COSMOS, Honoured, "Maps the container to a topic, in the form TOPIC#CONTAINER. The topic defaults to the container name."),
    connector("azure.cosmos.source.changeFeed.*", "", COSMOS, NO_CHANGE_FEED, "Change feed settings."),
    connector("azure.cosmos.source.metadata.*", "", COSMOS, NoEffect("each document records whether it has been published"), "Settings for the connector's metadata store, which tracks its progress."),
    connector("azure.cosmos.source.messageKey.*", "", COSMOS, Overruled("the partition key is used as the record key to preserve order"), "Selects the document property that is used as the record key."),
    connector("azure.cosmos.mode.gateway", "false", COSMOS, NoEffect("requests always use the gateway"), "Whether requests are sent through the gateway."),
    connector("azure.cosmos.preferredRegionList", "", COSMOS, NoEffect("events are read and marked as published in the write region"), "Preferred regions for reads."),
    connector("azure.cosmos.application.name", "", COSMOS, NoEffect("this option configures Microsoft's client library"), "Application name shown in the server's logs."),
    connector("azure.cosmos.throughputControl.enabled", "false", COSMOS, Honoured, "Whether the limits on request units and the priority level apply. Without a limit, outboxd only halves its concurrent requests, from 16 down to 1, whenever it is throttled. Lease renewals count towards a limit, but never wait for it."),
    connector("azure.cosmos.throughputControl.targetThroughput", "-1", COSMOS, Honoured, "Maximum request units per second that the connector consumes, or -1 for no limit."),
    connector("azure.cosmos.throughputControl.targetThroughputThreshold", "-1", COSMOS, Honoured, "Maximum fraction of the provisioned throughput that the connector consumes, such as 0.25, or -1 for no limit. Requires an account key. The throughput, or the autoscale maximum, is read every 5 minutes. If targetThroughput is also set, the lower limit applies."),
    connector("azure.cosmos.throughputControl.priorityLevel", "None", COSMOS, Honoured, "Priority of requests on an account with priority-based execution: None, Low or High."),
    connector("azure.cosmos.throughputControl.group.name", "", COSMOS, NoEffect("each connector has its own budget"), "Name of the group of clients that share a budget."),
    connector("azure.cosmos.throughputControl.*", "", COSMOS, Overruled("each connector has its own budget, and does not share it through a control container"), "Settings for sharing a budget between clients."),
    connector("connect.cosmos.connection.endpoint", "", COSMOS, Honoured, "Version 1 connector's name for azure.cosmos.account.endpoint."),
    connector("connect.cosmos.master.key", "", COSMOS, Honoured, "Version 1 connector's name for azure.cosmos.account.key."),
    connector("connect.cosmos.databasename", "", COSMOS, Honoured, "Version 1 connector's name for azure.cosmos.source.database.name."),
    connector("connect.cosmos.containers.topicmap", "", COSMOS, Honoured, "Version 1 connector's name for azure.cosmos.source.containers.topicMap. Also selects the container."),
    connector("connect.cosmos.task.poll.interval", "", COSMOS, Honoured, "Version 1 connector's name for outboxd.poll.interval.ms."),
    connector("connect.cosmos.offset.useLatest", "false", COSMOS, NO_CHANGE_FEED, "Whether the version 1 connector starts from the latest offset."),
    connector("connect.cosmos.messagekey.*", "", COSMOS, Overruled("the partition key is used as the record key to preserve order"), "Selects the document property that is used as the record key."),
    connector("connect.cosmos.connection.gateway.enabled", "false", COSMOS, NoEffect("requests always use the gateway"), "Whether requests are sent through the gateway."),

    // Database connection.
    connector("database.hostname", "", SQL, Honoured, "Host name or IP address of the database server. For PostgreSQL, this can be a comma-separated list of hosts, which are tried in order until a primary is found."),
    connector("database.port", "5432", SQL, Honoured, "Port of the database server, or for PostgreSQL a list with one port per host. Defaults to 3306 for MySQL and 1433 for SQL Server."),
    connector("database.user", "", SQL, Honoured, "Database user to connect as."),
    connector("database.password", "", SQL, Honoured, "Password of the database user."),
    connector("database.dbname", "", SQL, Honoured, "Name of the database that contains the outbox. For MySQL, it selects no tables, and is only the default database of outboxd's own table."),
    connector("database.sslmode", "prefer", POSTGRES, Honoured, "Determines whether connections use TLS and how the server's certificate is verified. If it is not set, a CA implies verify-ca, and a client certificate require."),
    connector("database.sslrootcert", "", POSTGRES, Honoured, "PEM file of trusted CA certificates, or 'system' to use the operating system's trust store."),
    connector("database.sslcert", "", POSTGRES, Honoured, "PEM file that contains the client certificate."),
    connector("database.sslkey", "", POSTGRES, Honoured, "PEM or DER file that contains the client's unencrypted private key."),
    connector("database.sslpassword", "", POSTGRES, OnlyDefault("encrypted keys are not supported; decrypt the key with openssl pkey"), "Password of the client's private key."),
    connector("database.sslfactory", "", POSTGRES, Honoured, "Java class that creates TLS sockets: LibPQFactory (the default), or NonValidatingFactory, which disables certificate verification."),
    connector("database.tcpKeepAlive", "true", POSTGRES, Honoured, "Whether TCP keepalive probes are sent."),
    connector("database.initial.statements", "", ALL, Overruled("outboxd configures its own sessions"), "SQL statements to execute on each new non-replication connection."),
    connector("database.connection.factory.class", "", ALL, Overruled(JAVA_ONLY), "Java class that opens database connections."),
    connector("connection.factory.class", "", ALL, Overruled(JAVA_ONLY), "Alias for database.connection.factory.class."),
    connector("database.query.timeout.ms", "600000", POSTGRES, NoEffect("outboxd runs only catalog queries"), "Query timeout; 0 disables it. On SQL Server, defaults to driver.queryTimeout, and on MySQL to 60000.").with_exceptions(QUERY_TIMEOUT),
    connector("database.shutdown.drain.timeout.ms", "0", WAL, NoEffect("what is unconfirmed when the server stops is read again after its restart"), "How long Debezium goes on reading from a server that shuts down."),
    connector("query.fetch.size", "0", ALL, NoEffect("outboxd runs only catalog queries"), "Number of rows that a query fetches at a time."),
    connector("database.server.name", "", ALL, Renamed("topic.prefix"), "Former name for topic.prefix."),
    connector("driver.connectTimeout", "10", POSTGRES_OR_SQL_SERVER, Honoured, "Timeout for connecting and authenticating to each server, in seconds.").with_exceptions(CONNECT_TIMEOUT),
    connector("driver.*", "", ALL, Overruled("outboxd does not use the JDBC driver"), "Settings for Debezium's JDBC driver. Those that ask for TLS are honoured."),
    connector("connection.validation.timeout.ms", "60000", ALL, NoEffect("this option applies only to Kafka Connect's validation request"), "Timeout for validating a connection."),

    // Slot and publication.
    connector("plugin.name", "pgoutput", WAL, Honoured, "Logical decoding plug-in. outboxd always uses pgoutput, which is built into PostgreSQL, even if this is decoderbufs (Debezium's default) or wal2json. If the slot has another plug-in, outboxd check prints the steps to convert it."),
    connector("slot.name", "debezium", WAL, Honoured, "Name of the replication slot. The slot is created if it does not exist.").with_exceptions(SWITCH_TO_POLLING),
    connector("slot.drop.on.stop", "false", WAL, Honoured, "Whether the slot is dropped on a clean shutdown. If it is dropped, events written before the next startup will not be streamed."),
    connector("slot.failover", "false", WAL, Honoured, "Whether a slot that outboxd creates is synchronised to standbys, so that it survives a failover (PostgreSQL 17)."),
    connector("slot.stream.params", "", WAL, Overruled("outboxd sets the parameters of pgoutput itself"), "Additional parameters for START_REPLICATION, separated by semicolons. A parameter that can change Debezium's records, such as origin=none, is refused."),
    connector("slot.max.retries", "6", WAL, Better(RETRIES_INDEFINITELY), "Maximum number of attempts to connect to the slot."),
    connector("slot.retry.delay.ms", "10000", WAL, Better(RETRIES_INDEFINITELY), "Delay between attempts to connect to the slot."),
    connector("publication.name", "dbz_publication", WAL, Honoured, "Name of the publication to read.").with_exceptions(SWITCH_TO_POLLING),
    connector("publication.autocreate.mode", "", WAL, Honoured, "Determines how a missing publication is created: disabled, filtered, all_tables or no_tables. With filtered, new and recreated outboxes are also added later. If not set, it is created for the tables in table.include.list, but a superuser's registered connector with the event router gets Debezium's default, all_tables. A publication of updates or deletes is never created for all tables."),
    connector("publish.via.partition.root", "false", WAL, NoEffect("outboxd enables this whenever it creates a publication for a partitioned table"), "Whether changes to a partition are published under the name of its root table.").without_router(Honoured),
    connector("replica.identity.autoset.values", "", WAL, Instead("tables are not altered: outbox inserts do not require a replica identity", "remove this option, or set the replica identity manually: ALTER TABLE … REPLICA IDENTITY …"), "Replica identities to set on tables.").without_router(OnlyDefault("outboxd alters no table; a replica identity that Debezium or ALTER TABLE has set stays in effect")),
    connector("status.update.interval.ms", "10000", WAL, Honoured, "Maximum interval between replication status updates sent to the server. It is capped at a quarter of wal_sender_timeout. A new position is confirmed within milliseconds."),
    connector("xmin.fetch.interval.ms", "0", WAL, NoEffect("outboxd stores no offsets, so xmin is not needed"), "Interval between reads of the slot's xmin."),
    connector("lsn.flush.mode", "connector", WAL, Instead(CONFIRMED_ON_ACK, "remove this option"), "Determines which component confirms LSNs to the slot."),
    connector("flush.lsn.source", "true", WAL, Instead(CONFIRMED_ON_ACK, "remove this option"), "Former name for lsn.flush.mode."),
    connector("lsn.flush.timeout.ms", "30000", WAL, Better(RETRIES_INDEFINITELY), "Timeout for confirming an LSN."),
    connector("lsn.flush.timeout.action", "fail", WAL, Better(RETRIES_INDEFINITELY), "Action to take when confirming an LSN times out."),
    connector("offset.mismatch.strategy", "no_validation", WAL, NoEffect("the stream always starts at the slot's position"), "Action to take when the stored offset and the slot's position differ."),
    connector("internal.*", "", ALL, NoEffect(UNRELATED_FEATURE), "Internal Debezium settings."),

    // Captured tables, columns and operations.
    connector("table.include.list", "", SQL, Honoured, "Regular expressions that match the outbox tables, in the form schema.table, or database.table for MySQL. If not set, tables that have the router's columns are used. Required without the event router."),
    connector("table.exclude.list", "", SQL, Honoured, "Regular expressions that match tables to exclude."),
    connector("table.whitelist", "", SQL, Renamed("table.include.list"), "Former name for table.include.list."),
    connector("table.blacklist", "", SQL, Renamed("table.exclude.list"), "Former name for table.exclude.list."),
    connector("table.ignore.builtin", "true", ALL, NoEffect("system tables are never outboxes"), "Whether system tables are excluded."),
    connector("table.filter.excluded.cache.size", "0", ALL, NoEffect("this option tunes a cache of Debezium"), "Number of excluded tables that Debezium remembers."),
    connector("schema.include.list", "", POSTGRES_OR_SQL_SERVER, Honoured, "Regular expressions that match the schemas to capture. Tables must still be specified separately.").with_exceptions(SCHEMA_LISTS),
    connector("schema.exclude.list", "", POSTGRES_OR_SQL_SERVER, Honoured, "Regular expressions that match schemas to exclude.").with_exceptions(SCHEMA_LISTS),
    connector("schema.whitelist", "", POSTGRES_OR_SQL_SERVER, Renamed("schema.include.list"), "Former name for schema.include.list.").with_exceptions(SCHEMA_LISTS),
    connector("schema.blacklist", "", POSTGRES_OR_SQL_SERVER, Renamed("schema.exclude.list"), "Former name for schema.exclude.list.").with_exceptions(SCHEMA_LISTS),
    connector("column.include.list", "", ALL, Honoured, "Regular expressions that match the columns to capture."),
    connector("column.exclude.list", "", ALL, Honoured, "Regular expressions that match columns to exclude."),
    connector("column.whitelist", "", ALL, Renamed("column.include.list"), "Former name for column.include.list."),
    connector("column.blacklist", "", ALL, Renamed("column.exclude.list"), "Former name for column.exclude.list."),
    connector("column.mask.*", "", ALL, OnlyDefault(UNSUPPORTED), "Columns whose values are masked."),
    connector("column.truncate.*", "", ALL, OnlyDefault(UNSUPPORTED), "Columns whose values are truncated."),
    connector("column.propagate.source.type", "", ALL, NoEffect("this option affects only schemas, and is rejected if a converter emits schemas"), "Columns whose source type is added to the record schema."),
    connector("datatype.propagate.source.type", "", ALL, NoEffect("this option affects only schemas, and is rejected if a converter emits schemas"), "Data types for which the original database type is added to the record schema."),
    connector("skipped.operations", "t", LOG_BASED, Honoured, "Operations to skip: u, d, t or none. Truncates are never sent, which causes a warning where Debezium would send them. With u, outboxd's own mapping does not apply a transaction's updates to its inserts."),
    connector("truncate.handling.mode", "skip", ALL, NoEffect("truncates are never sent"), "Whether Debezium 1 sends truncates.").without_router(OnlyDefault("truncates are never sent")),
    connector("skip.messages.without.change", "false", ALL, NoEffect("only inserts are sent, and an insert always changes data"), "Whether updates that change no captured column are skipped.").without_router(Honoured),
    connector("tombstones.on.delete", "true", ALL, NoEffect("the event router drops deletes and their tombstones"), "Whether a delete is followed by a tombstone.").without_router(Honoured),
    connector("message.key.columns", "", ALL, NoEffect("the event router sets the key of every record, and on PostgreSQL only uses these columns to tell which updates are events"), "Columns that form the key of a change event.").without_router(Honoured),
    connector("message.prefix.include.list", "", WAL, Honoured, "Prefixes of logical decoding messages to read."),
    connector("message.prefix.exclude.list", "", WAL, Honoured, "Prefixes of logical decoding messages to skip."),

    // Snapshots.
    connector("snapshot.mode", "initial", LOG_BASED, Honoured, "Determines whether existing rows are sent on first startup: no_data, initial, when_needed or configuration_based. A value of 'always' is treated as 'initial', and for MySQL, schema_only as no_data, while never starts at the oldest binlog file, and recovery requires a stored position. For SQL Server CDC, determines whether the existing contents of the change tables are sent on first startup.").with_exceptions(SNAPSHOT_MODE),
    connector("snapshot.mode.configuration.based.snapshot.data", "false", WAL_OR_BINLOG, Honoured, "Whether existing rows are sent on first startup. Applies only with snapshot.mode=configuration_based."),
    connector("snapshot.mode.configuration.based.start.stream", "false", WAL_OR_BINLOG, Honoured, "Whether events are streamed. Applies only with snapshot.mode=configuration_based."),
    connector("snapshot.mode.configuration.based.snapshot.on.data.error", "false", WAL_OR_BINLOG, Honoured, "Whether existing rows are sent again if the slot or the binlog position is lost. Applies only with snapshot.mode=configuration_based."),
    connector("snapshot.isolation.mode", "serializable", WAL, NoEffect(FIXED_SNAPSHOT_METHOD), "Transaction isolation level of the snapshot.").with_exceptions(SNAPSHOT_TUNING),
    connector("snapshot.locking.mode", "none", WAL, NoEffect(FIXED_SNAPSHOT_METHOD), "Determines how tables are locked during a snapshot.").with_exceptions(SNAPSHOT_TUNING),
    connector("snapshot.query.mode", "select_all", WAL_OR_BINLOG, NARROWS_SNAPSHOT, "Determines how the snapshot query is built.").with_exceptions(WITHOUT_SNAPSHOTS),
    connector("snapshot.include.collection.list", "", WAL_OR_BINLOG, NARROWS_SNAPSHOT, "Tables that a snapshot reads.").with_exceptions(WITHOUT_SNAPSHOTS),
    connector("snapshot.select.statement.overrides", "", WAL_OR_BINLOG, NARROWS_SNAPSHOT, "Tables whose snapshot uses a custom query.").with_exceptions(WITHOUT_SNAPSHOTS),
    connector("snapshot.select.statement.overrides.*", "", WAL_OR_BINLOG, NoEffect("it is only compared with outboxd.snapshot.filter and outboxd.snapshot.order.by"), "The query for one of those tables.").with_exceptions(WITHOUT_SNAPSHOTS),
    connector("snapshot.*", "", WAL, NoEffect(FIXED_SNAPSHOT_METHOD), "Other snapshot settings.").with_exceptions(SNAPSHOT_TUNING),
    connector("incremental.snapshot.*", "", WAL, NoEffect(FIXED_SNAPSHOT_METHOD), "Incremental snapshot settings.").with_exceptions(SNAPSHOT_TUNING),
    connector("read.only", "false", WAL, NoEffect(FIXED_SNAPSHOT_METHOD), "Whether incremental snapshots write watermarks.").with_exceptions(SNAPSHOT_TUNING),
    connector("legacy.snapshot.max.threads", "false", WAL, NoEffect(FIXED_SNAPSHOT_METHOD), "Whether each snapshot thread processes whole tables.").with_exceptions(SNAPSHOT_TUNING),
    connector("streaming.delay.ms", "0", WAL, Better("streaming always starts at the snapshot's position, so no delay is needed"), "Delay between the end of the snapshot and the start of streaming.").with_exceptions(SNAPSHOT_TUNING),

    // Value representation.
    connector("extended.headers.enabled", "true", ALL, Honoured, "Whether records include Debezium's context headers. Defaults to false if outboxd.debezium.version is below 3.2."),
    connector("time.precision.mode", "adaptive", SQL, Honoured, "Representation of date and time values. For MySQL, adaptive means adaptive_time_microseconds, which is its default."),
    connector("decimal.handling.mode", "precise", SQL, Honoured, "Representation of decimal and numeric values."),
    connector("binary.handling.mode", "bytes", SQL, Honoured, "Representation of binary (bytea) values."),
    connector("hstore.handling.mode", "json", POSTGRES, Honoured, "Representation of hstore values."),
    connector("interval.handling.mode", "numeric", POSTGRES, Honoured, "Representation of interval values."),
    connector("money.fraction.digits", "2", POSTGRES, OnlyDefault(UNSUPPORTED), "Number of fractional digits in money values."),
    connector("include.unknown.datatypes", "false", ALL, NoEffect("columns of unknown types cannot be sent"), "Whether columns of unknown data types are included.").without_router(Honoured),
    connector("include.schema.comments", "false", ALL, NoEffect("this option affects only schemas, and is rejected if a converter emits schemas"), "Whether column comments are added to the record schema."),
    connector("include.schema.changes", "true", ALL, NoEffect("outboxd sends only outbox events, and nothing to the schema change topic"), "Whether Debezium's MySQL and SQL Server connectors publish schema changes to the topic named by topic.prefix."),
    connector("schema.name.adjustment.mode", "none", ALL, Honoured, "Determines how the topic prefix and table name in the name of an envelope's schema are adjusted for Avro."),
    connector("field.name.adjustment.mode", "none", ALL, Honoured, "Determines how column names are adjusted for Avro. The event router's options can use the adjusted names."),
    connector("sanitize.field.names", "false", ALL, Overruled("field.name.adjustment.mode applies instead"), "Whether column names are adjusted for Avro, before Debezium 2.2.").without_router(Honoured),
    connector("unavailable.value.placeholder", "__debezium_unavailable_value", ALL, NoEffect("an insert always includes every value"), "Placeholder for a value that the database did not send.").without_router(Honoured),
    connector("toasted.value.placeholder", "", ALL, NoEffect("an insert always includes every value"), "Former name for unavailable.value.placeholder.").without_router(Honoured),
    connector("schema.refresh.mode", "columns_diff", ALL, NoEffect("column definitions are read from the WAL, in order"), "Determines when table schemas are refreshed."),
    connector("memory.management.schemas.class", "io.debezium.relational.ConcurrentMapTableMappingStorage", ALL, NoEffect("each table definition is stored only once"), "Java class that stores schemas."),
    connector("memory.management.tables.class", "io.debezium.relational.ConcurrentMapTableMappingStorage", ALL, NoEffect("each table definition is stored only once"), "Java class that stores table definitions."),
    connector("sourceinfo.struct.maker", "io.debezium.connector.postgresql.PostgresSourceInfoStructMaker", ALL, NoEffect(SET_BY_ROUTER), "Java class that builds the source block of a change event.").without_router(OnlyDefault(JAVA_ONLY)),
    connector("source.struct.version", "v2", ALL, NoEffect("the event router drops the source block"), "Format of the source block in Debezium 1.").without_router(OnlyDefault("the source block has the format of v2")),
    connector("converters", "", ALL, OnlyDefault("outboxd cannot run Java classes"), "Debezium's custom column converters."),
    connector("post.processors", "", ALL, OnlyDefault("outboxd cannot run Java classes"), "Debezium's post processors."),

    // Heartbeat, transaction and other non-event topics.
    connector("topic.prefix", "", ALL, Honoured, "Logical name of the source, used in context headers and schema names."),
    connector("topic.delimiter", ".", POSTGRES, Honoured, "Delimiter between the parts of the heartbeat topic's name. All other topic names are determined by the event router.").without_router(OnlyDefault("the parts of a table's topic are joined with dots, which RegexRouter can replace")),
    connector("topic.transaction", "transaction", ALL, NoEffect(SET_BY_ROUTER), "Name of the transaction metadata topic.").without_router(NoEffect("transaction markers are not sent")),
    connector("transaction.topic", "", ALL, NoEffect(SET_BY_ROUTER), "Former name for topic.transaction.").without_router(NoEffect("transaction markers are not sent")),
    connector("topic.naming.strategy", "io.debezium.schema.SchemaTopicNamingStrategy", ALL, NoEffect(SET_BY_ROUTER), "Java class that determines the names of change event topics.").without_router(OnlyDefault(JAVA_ONLY)),
    connector("topic.cache.size", "10000", ALL, NoEffect(SET_BY_ROUTER), "Number of topic names to cache.").without_router(NoEffect("each table's topic is prepared once")),
    connector("provide.transaction.metadata", "false", WAL, Instead("transaction begin and end markers are not sent", "remove this option, or set outboxd.position.headers=true to add the transaction's position to each event"), "Whether transaction boundaries are sent.").with_exceptions(TRANSACTION_METADATA).without_router(OnlyDefault("neither transaction markers nor the transaction block are sent")),
    connector("transaction.metadata.factory", "io.debezium.pipeline.txmetadata.DefaultTransactionMetadataFactory", ALL, NoEffect(SET_BY_ROUTER), "Java class that builds transaction metadata.").without_router(OnlyDefault(JAVA_ONLY)),
    connector("heartbeat.interval.ms", "0", POSTGRES, Honoured, "Interval between heartbeat records; 0 disables them. outboxd itself does not need heartbeats.").with_exceptions(HEARTBEAT_INTERVAL),
    connector("heartbeat.action.query", "", POSTGRES, Honoured, "SQL statement to execute with each heartbeat.").with_exceptions(HEARTBEAT_QUERY),
    connector("topic.heartbeat.prefix", "__debezium-heartbeat", POSTGRES, Honoured, "Prefix for the heartbeat topic name. The full name is this prefix followed by topic.prefix."),
    connector("topic.heartbeat.name", "", POSTGRES, Honoured, "Full name of the heartbeat topic. Overrides topic.heartbeat.prefix and topic.prefix."),
    connector("heartbeat.topics.prefix", "__debezium-heartbeat", POSTGRES, Honoured, "Former name for topic.heartbeat.prefix. Debezium 2 and later ignore it, so it causes a warning."),

    // Throughput, error handling and operations.
    connector("max.queue.size", "8192", ALL, Honoured, "Maximum number of events in flight between the database and the broker. Unless this is set, it grows to at most 32768 while a log waits for a healthy Kafka broker, except with exactly-once delivery."),
    connector("max.queue.size.in.bytes", "0", ALL, Honoured, "Maximum number of bytes in flight. 0 means 64 MiB, or the connector's share of outboxd.memory.budget.bytes if that is less."),
    connector("queue.provider.type", "memory", ALL, NoEffect("events in flight are kept in memory, limited by max.queue.size"), "Storage type of Debezium's event queue."),
    connector("max.batch.size", "2048", ALL, Better("events are forwarded as they arrive"), "Maximum number of events per batch."),
    connector("poll.interval.ms", "500", WAL_OR_BINLOG, Better("events are forwarded as they arrive"), "Interval between batches, or between reads of SQL Server's change tables.").with_exceptions(DEBEZIUM_POLL_INTERVAL),
    connector("poll.dispatch.interval.ms", "0", ALL, Better("events are forwarded as they arrive"), "Interval between batches."),
    connector("errors.max.retries", "-1", ALL, Better(RETRIES_INDEFINITELY), "Maximum number of restarts after an error."),
    connector("retriable.restart.connector.wait.ms", "10000", ALL, Better(RETRIES_INDEFINITELY), "Delay before a restart after a retriable error."),
    connector("custom.retriable.exception", "", ALL, Better(RETRIES_INDEFINITELY), "Additional Java exceptions to treat as retriable."),
    connector("errors.tolerance", "none", ALL, Instead(EVENTS_NEVER_SKIPPED, USE_DEAD_LETTER), "Whether failed events are skipped."),
    connector("errors.log.enable", "false", ALL, Better("every error is logged"), "Whether failed events are logged."),
    connector("errors.log.include.messages", "false", ALL, Better("payloads are never logged"), "Whether the content of failed events is logged."),
    connector("errors.retry.timeout", "0", ALL, Better(RETRIES_INDEFINITELY), "Maximum time to spend retrying one event."),
    connector("errors.retry.delay.max.ms", "60000", ALL, Better(RETRIES_INDEFINITELY), "Maximum delay between retries."),
    connector("errors.deadletterqueue.*", "", ALL, NoEffect("Kafka Connect supports dead-letter queues only for sink connectors"), "Dead-letter queue settings."),
    connector("event.processing.failure.handling.mode", "fail", ALL, Instead(EVENTS_NEVER_SKIPPED, USE_DEAD_LETTER), "Action to take when an event cannot be processed."),
    connector("event.converting.failure.handling.mode", "warn", ALL, NoEffect("a value that cannot be converted is never sent as null"), "Action to take when a value cannot be converted."),
    connector("event.deserialization.failure.handling.mode", "fail", ALL, Instead(EVENTS_NEVER_SKIPPED, USE_DEAD_LETTER), "Former name for event.processing.failure.handling.mode."),
    connector("executor.shutdown.timeout.ms", "4000", ALL, NoEffect("outboxd.shutdown.timeout.ms applies instead"), "Shutdown timeout for Debezium's threads."),
    connector("statistics.metrics.enabled", "true", ALL, NoEffect(UNRELATED_FEATURE), "Whether JMX statistics are collected."),
    connector("custom.metric.tags", "", ALL, Overruled("outboxd does not expose JMX metrics"), "Custom tags for JMX metrics."),
    connector("custom.sanitize.pattern", "", ALL, NoEffect("secrets are recognised by key name and never shown"), "Pattern for the keys whose values Debezium masks in logs."),
    connector("guardrail.*", "", ALL, NoEffect(UNRELATED_FEATURE), "Limits on the number of captured tables."),
    connector("signal.enabled.channels", "source", ALL, Overruled("this version does not process signals"), "Channels from which signals are read."),
    connector("signal.data.collection", "", ALL, Overruled("this version does not process signals"), "Table from which signals are read."),
    connector("signal.*", "", ALL, NoEffect("this version does not process signals"), "Other signalling settings."),
    connector("notification.enabled.channels", "", ALL, Overruled("this version does not send notifications"), "Channels to which notifications are sent."),
    connector("notification.*", "", ALL, NoEffect("this version does not send notifications"), "Other notification settings."),
    connector("openlineage.*", "", ALL, NoEffect(UNRELATED_FEATURE), "OpenLineage integration settings."),
    connector("consumer.override.*", "", ALL, NoEffect("outboxd does not consume records"), "Overrides for consumer settings."),
    connector("admin.override.security.*", "", ALL, Honoured, "Security protocol of the client that creates topics."),
    connector("admin.override.sasl.*", "", ALL, Honoured, "SASL settings of the client that creates topics."),
    connector("admin.override.ssl.*", "", ALL, Honoured, "TLS settings of the client that creates topics."),
    connector("admin.override.*", "", ALL, NoEffect("apart from its login, the client that creates topics has the producer's settings"), "Overrides for admin client settings."),

    // The outbox event router.
    router("type", "", ALL, Honoured, "Class of the transform: io.debezium.transforms.outbox.EventRouter."),
    router("plugin.version", "", ALL, NoEffect("outboxd does not load plug-ins, so there is no version to select"), "Version of the transform plug-in that Kafka Connect loads."),
    router("predicate", "", ALL, Honoured, "Alias of the predicate that determines whether the transform is applied."),
    router("negate", "false", ALL, Honoured, "Whether the predicate is negated."),
    router("table.field.event.id", "id", ALL, Honoured, "Column that contains the event ID, which is sent in the id header."),
    router("table.field.event.key", "aggregateid", ALL, Honoured, "Column that contains the record key."),
    router("table.field.event.type", "type", ALL, NoEffect("the event router does not use this option; to send the column, add it as a header"), "Column that contains the event type."),
    router("table.field.event.payload", "payload", ALL, Honoured, "Column that contains the payload, which is sent as the record value."),
    router("table.field.event.timestamp", "", ALL, Honoured, "Column that contains the record timestamp."),
    router("table.field.event.schema.version", "", ALL, Honoured, "Column that contains the schema version of the envelope."),
    router("table.fields.additional.placement", "", ALL, Honoured, "Comma-separated list of additional columns to send, in the form column:placement[:alias]. The placement is header, envelope or partition."),
    router("table.field.additional.missing", "error", ALL, Honoured, "Action to take when an additional column does not exist: error or ignore."),
    router("table.fields.additional.error.on.missing", "true", ALL, Honoured, "Boolean equivalent of table.field.additional.missing, used before Debezium 3.6."),
    router("table.expand.json.payload", "false", ALL, Honoured, "Whether a JSON payload is expanded into a structure."),
    router("table.json.payload.null.behavior", "ignore", ALL, Honoured, "Determines how null values in an expanded payload are handled."),
    router("table.json.payload.empty.array.behavior", "ignore", ALL, Honoured, "Determines how empty arrays in an expanded payload are handled."),
    router("table.op.invalid.behavior", "warn", WAL, Honoured, "Action to take when an outbox row is updated: warn, error or fatal.").with_exceptions(BINLOG_OPERATIONS),
    router("route.by.field", "aggregatetype", ALL, Honoured, "Column whose value determines the topic."),
    router("route.topic.regex", "(?<routedByValue>.*)", ALL, Honoured, "Java regular expression that must match the whole value of the route.by.field column."),
    router("route.topic.replacement", "outbox.event.${routedByValue}", ALL, Honoured, "Template for the topic name. It can reference the capture groups of route.topic.regex."),
    router("route.tombstone.on.empty.payload", "false", ALL, Honoured, "Whether an event with an empty payload is sent as a tombstone."),
    router("tracing.span.context.field", "tracingspancontext", ALL, Honoured, "Column that contains the trace context. It is read if a tracing option is set, ActivateTracingSpan is listed in transforms, or the worker's settings show that it traces."),
    router("tracing.span.context.format", "properties", ALL, Honoured, "Enables tracing. The trace context can be Java properties or JSON, whatever this option says."),
    router("tracing.operation.name", "debezium-read", ALL, Honoured, "Name of exported spans. If the option is not set, outboxd names them send TOPIC."),
    router("tracing.with.context.field.only", "false", ALL, Honoured, "Enables tracing. Only events that have a trace context are traced. Debezium starts a trace for the others if this is set to false, which is the default of ActivateTracingSpan."),
    router("field.name.adjustment.mode", "none", ALL, Honoured, "Determines how field names in an expanded payload are adjusted."),

    // Converters.
    converter("", "", ALL, Honoured, "Class of the converter."),
    converter(".schemas.enable", "true", ALL, Honoured, "Whether JSON output includes the schema."),
    converter(".schemas.cache.size", "1000", ALL, NoEffect("schemas are prepared once per table"), "Number of schemas to cache."),
    converter(".schema.content", "", ALL, NoEffect("this option applies only to JSON deserialisation"), "Schema to use for all JSON input."),
    converter(".plugin.version", "", ALL, NoEffect("outboxd does not load plug-ins, so there is no version to select"), "Version of the converter plug-in that Kafka Connect loads."),
    converter(".decimal.format", "BASE64", SQL, Honoured, "Representation of decimal values in JSON.").with_exceptions(DECIMAL_FORMAT),
    converter(".replace.null.with.default", "true", POSTGRES_OR_MYSQL, Honoured, "Whether a null value is replaced with the column's default.").with_exceptions(COLUMN_DEFAULTS),
    converter(".converter.type", "", ALL, NoEffect("the type is implied by the option's prefix"), "Specifies whether the converter handles keys, values or headers."),
    converter(".converter.encoding", "UTF-8", ALL, Honoured, "Character encoding used by StringConverter."),
    converter(".delegate.converter.type", "", ALL, Honoured, "Converter to which a binary converter delegates. This key is also the prefix of that converter's options."),
    converter(".delegate.converter.type.schemas.enable", "", ALL, Honoured, "Whether the delegate converter's JSON output includes the schema."),

    // Kafka client options (librdkafka names).
    client("bootstrap.servers", "localhost:9092", Honoured, "Comma-separated list of brokers for the initial connection, in the form host:port."),
    client("bootstrap.resolve.timeout.ms", "0", NoEffect("host name resolution is retried indefinitely"), "Timeout for resolving the brokers' host names at startup."),
    client("metadata.broker.list", "", Overruled("bootstrap.servers applies instead"), "Alias for bootstrap.servers."),
    client("client.id", "", Honoured, "Client identifier sent to the brokers."),
    client("client.rack", "", Honoured, "Rack identifier of the client."),
    client("client.dns.lookup", "use_all_dns_ips", Honoured, "Determines how the client resolves host names."),
    client("compression.type", "none", Honoured, "Compression codec for batches: none, gzip, snappy, lz4 or zstd."),
    client("compression.codec", "none", Honoured, "Alias for compression.type."),
    client("compression.level", "-1", Honoured, "Compression level, from 0 to 12 depending on the codec. -1 uses the codec's default."),
    client("linger.ms", "0", Honoured, "Time to wait for more records before a batch is sent, up to 900000. The Java client's default is 5."),
    client("batch.size", "1000000", Honoured, "Maximum batch size in bytes. A value from 16384, the Java client's default, to 1000000 has no effect, because here it would limit a whole request."),
    client("batch.num.messages", "10000", Honoured, "Maximum number of records per batch."),
    client("sticky.partitioning.linger.ms", "10", Honoured, "How long records without a key are sent to the same partition."),
    client("message.max.bytes", "1048576", Honoured, "Maximum request size in bytes. Larger records are rejected."),
    client("message.copy.max.bytes", "65535", Honoured, "Maximum size of a record that is copied into the request buffer."),
    client("receive.message.max.bytes", "100000000", Honoured, "Maximum response size in bytes."),
    client("request.timeout.ms", "30000", Honoured, "Maximum time that the broker waits for its replicas to acknowledge a request."),
    client("retry.backoff.ms", "100", Honoured, "Backoff before a failed request is retried."),
    client("retry.backoff.max.ms", "1000", Honoured, "Maximum backoff before a failed request is retried."),
    client("reconnect.backoff.ms", "100", Honoured, "Backoff before reconnecting to a broker. The Java client's default is 50."),
    client("reconnect.backoff.max.ms", "10000", Honoured, "Maximum backoff before reconnecting to a broker. The Java client's default is 1000."),
    client("reconnect.backoff.jitter.ms", "0", Honoured, "No longer used by librdkafka."),
    client("connections.max.idle.ms", "0", Honoured, "Time after which idle connections are closed; 0 or -1 keeps them open. The Java client's default is 540000."),
    client("metadata.max.age.ms", "900000", Honoured, "Maximum age of cached metadata. The Java client's default is 300000."),
    client("metadata.recovery.strategy", "none", Honoured, "Recovery strategy when none of the known brokers is available. With none, outboxd replaces the client once a new one works. The Java client's default is rebootstrap, with which librdkafka retries without a growing backoff."),
    client("metadata.recovery.rebootstrap.trigger.ms", "300000", Honoured, "Time without metadata after which the client reconnects to bootstrap.servers."),
    client("topic.metadata.refresh.interval.ms", "300000", Honoured, "Interval between topic metadata refreshes."),
    client("topic.metadata.refresh.fast.interval.ms", "100", Honoured, "Interval between topic metadata refreshes while a partition has no leader."),
    client("topic.metadata.refresh.sparse", "true", Honoured, "Whether metadata is refreshed only for topics in use."),
    client("topic.metadata.propagation.max.ms", "30000", Honoured, "Maximum time to wait for a new topic to appear in the metadata."),
    client("allow.auto.create.topics", "true", Honoured, "Whether brokers that support it may create missing topics automatically."),
    client("socket.timeout.ms", "60000", Honoured, "Timeout for network requests."),
    client("socket.connection.setup.timeout.ms", "30000", Honoured, "Timeout for establishing a connection. The Java client's default is 10000."),
    client("socket.send.buffer.bytes", "0", Honoured, "Size of the socket send buffer."),
    client("socket.receive.buffer.bytes", "0", Honoured, "Size of the socket receive buffer."),
    client("socket.keepalive.enable", "true", Honoured, "Whether TCP keepalive probes are sent."),
    client("socket.nagle.disable", "true", Honoured, "Whether Nagle's algorithm is disabled, so that small packets are sent immediately."),
    client("socket.max.fails", "1", Honoured, "Number of failed requests after which the client disconnects."),
    client("broker.address.ttl", "1000", Honoured, "How long resolved broker addresses are cached."),
    client("broker.address.family", "any", Honoured, "IP address family to use."),
    client("api.version.request.timeout.ms", "10000", Honoured, "Timeout for requesting the broker's API versions."),
    client("statistics.interval.ms", "10000", Honoured, "Interval for collecting the client statistics, which reveal throttling. 0 and values above 10000 mean 10000."),
    client("enable.metrics.push", "true", Honoured, "Whether the broker may collect client metrics."),
    client("debug", "", Honoured, "Debug logging contexts to enable in the client."),
    client("log_level", "6", Honoured, "Log level of the client."),
    client("log.connection.close", "true", Honoured, "Whether closed connections are logged."),
    client("security.protocol", "PLAINTEXT", Honoured, "Protocol for broker connections: PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL. If it is not set, a CA or a client certificate implies TLS."),
    client("sasl.mechanism", "GSSAPI", Honoured, "SASL mechanism: PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER."),
    client("sasl.mechanisms", "GSSAPI", Honoured, "Alias for sasl.mechanism."),
    client("sasl.username", "", Honoured, "SASL user name."),
    client("sasl.password", "", Honoured, "SASL password."),
    client("sasl.oauthbearer.config", "", Honoured, "Configuration string for OAUTHBEARER."),
    client("sasl.oauthbearer.method", "default", Honoured, "Method used to obtain tokens."),
    client("sasl.oauthbearer.client.id", "", Honoured, "OAuth client ID used to obtain tokens."),
    client("sasl.oauthbearer.client.secret", "", Honoured, "OAuth client secret used to obtain tokens."),
    client("sasl.oauthbearer.client.credentials.client.id", "", Honoured, "Newer name for sasl.oauthbearer.client.id."),
    client("sasl.oauthbearer.client.credentials.client.secret", "", Honoured, "Newer name for sasl.oauthbearer.client.secret."),
    client("sasl.oauthbearer.scope", "", Honoured, "OAuth scope to request."),
    client("sasl.oauthbearer.extensions", "", Refused("remove the extensions if the brokers do not require them (outboxd cannot send SASL extensions)"), "SASL extensions to send with the token."),
    client("sasl.oauthbearer.token.endpoint.url", "", Honoured, "URL of the token endpoint, or a file:// URL of a file that contains the token."),
    client("sasl.oauthbearer.jwt.retriever.class", "org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever", Honoured, "Java class that retrieves tokens. outboxd implements Kafka's built-in retrievers for client credentials and for files."),
    client("sasl.oauthbearer.jwt.validator.class", "org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator", NoEffect("the brokers validate tokens"), "Java class that validates tokens."),
    client("sasl.oauthbearer.header.urlencode", "false", Honoured, "Whether the client ID and secret are URL-encoded in requests to the token endpoint."),
    client("sasl.oauthbearer.scope.claim.name", "scope", NoEffect(BROKER_ONLY), "Name of the token claim that contains the scope."),
    client("sasl.oauthbearer.sub.claim.name", "sub", NoEffect("the user is always identified by the sub claim"), "Name of the token claim that contains the subject."),
    client("sasl.oauthbearer.clock.skew.seconds", "30", NoEffect(BROKER_ONLY), "Allowed clock skew for token validation."),
    client("sasl.oauthbearer.expected.*", "", NoEffect(BROKER_ONLY), "Expected audience and issuer of tokens."),
    client("sasl.oauthbearer.allow.unverified.*", "", NoEffect(BROKER_ONLY), "Whether verification of the audience or issuer is skipped."),
    client("sasl.oauthbearer.jwks.endpoint.*", "", NoEffect(BROKER_ONLY), "Settings for the endpoint that provides the token signing keys."),
    client("sasl.oauthbearer.assertion.*", "", NoEffect("outboxd authenticates to the token endpoint only with a client secret"), "Settings for client authentication with a signed assertion."),
    client("sasl.oauthbearer.*", "", Overruled(NOT_IN_LIBRDKAFKA), "Other OAUTHBEARER settings."),
    client("enable.sasl.oauthbearer.unsecure.jwt", "false", Honoured, "Whether unsigned tokens are generated. For testing only."),
    client("ssl.ca.location", "", Honoured, "PEM file or directory of trusted CA certificates."),
    client("ssl.ca.pem", "", Honoured, "Trusted CA certificates in PEM format."),
    client("ssl.certificate.location", "", Honoured, "PEM file that contains the client certificate."),
    client("ssl.certificate.pem", "", Honoured, "Client certificate in PEM format."),
    client("ssl.key.location", "", Honoured, "PEM file that contains the client's private key."),
    client("ssl.key.pem", "", Honoured, "Client private key in PEM format."),
    client("ssl.key.password", "", Honoured, "Password of the client's private key."),
    client("ssl.keystore.location", "", Honoured, "JKS, PKCS#12 or PEM file that contains the client's key and certificates."),
    client("ssl.keystore.password", "", Honoured, "Password of the key store."),
    client("ssl.crl.location", "", Honoured, "Path of the certificate revocation list."),
    client("ssl.cipher.suites", "", Honoured, "Cipher suites allowed for TLS 1.2 and earlier, using Java or OpenSSL names. Does not affect TLS 1.3."),
    client("ssl.curves.list", "", Honoured, "Allowed elliptic curves."),
    client("ssl.sigalgs.list", "", Honoured, "Allowed signature algorithms."),
    client("ssl.providers", "", Honoured, "OpenSSL providers to load."),
    client("ssl.endpoint.identification.algorithm", "https", Honoured, "Broker host name verification: https to enable, none to disable."),
    client("enable.ssl.certificate.verification", "true", Honoured, "Whether the broker's certificate is verified."),

    // Settings whose values are dictated by the delivery guarantees.
    client("acks", "all", Overruled(REQUIRED_FOR_DELIVERY), "Number of replicas that must acknowledge a record."),
    client("request.required.acks", "all", Overruled(REQUIRED_FOR_DELIVERY), "Alias for acks."),
    client("enable.idempotence", "true", Overruled(REQUIRED_FOR_DELIVERY), "Whether the broker discards duplicates caused by retries."),
    client("enable.gapless.guarantee", "true", Overruled(REQUIRED_FOR_DELIVERY), "Whether later records are prevented from overtaking a failed record."),
    client("retries", "2147483647", Overruled(REQUIRED_FOR_DELIVERY), "Maximum number of retries for a record."),
    client("message.send.max.retries", "", Overruled(REQUIRED_FOR_DELIVERY), "Alias for retries."),
    client("delivery.timeout.ms", "120000", Overruled(REQUIRED_FOR_DELIVERY), "Timeout for delivering a record."),
    client("message.timeout.ms", "", Overruled(REQUIRED_FOR_DELIVERY), "Alias for delivery.timeout.ms."),
    client("max.in.flight", "", Overruled(REQUIRED_FOR_DELIVERY), "Maximum number of requests in flight per connection."),
    client("max.in.flight.requests.per.connection", "5", Overruled(REQUIRED_FOR_DELIVERY), "Maximum number of requests in flight per connection."),
    client("partitioner", "", Honoured, "librdkafka's name for the algorithm that maps keys to partitions: murmur2, consistent or fnv1a, each with or without _random. outboxd.kafka.partitioner overrides it."),
    client("partitioner.class", "", Overruled("outboxd.kafka.partitioner selects the algorithm that maps keys to partitions"), "Java class that selects the partition."),
    client("partitioner.ignore.keys", "false", Overruled("the partition always follows the key, so that the events of a key stay in order"), "Whether keys are ignored when a partition is selected."),
    client("transactional.id", "", Overruled("exactly-once delivery derives the ID from group.id and name, as Kafka Connect does"), "Transactional ID of the producer."),
    client("transaction.timeout.ms", "60000", Honoured, "Time after which the broker aborts an open transaction of exactly-once delivery. It also limits a transaction's size: with the default, the first has at most 60 KiB, and the limit doubles while transactions are fast."),
    client("transaction.two.phase.commit.enable", "false", Overruled(NOT_IN_LIBRDKAFKA), "Whether transactions can take part in a two-phase commit."),
    client("queuing.strategy", "fifo", Overruled(REQUIRED_FOR_DELIVERY), "Ordering of the client's queue."),
    client("queue.buffering.max.ms", "", Overruled("linger.ms applies instead"), "Alias for linger.ms."),
    client("queue.buffering.*", "", Overruled(LIMITED_BY_QUEUE_SIZE), "Limits on the number of records and bytes in the client's queue."),
    client("delivery.report.only.error", "false", Overruled(REQUIRED_FOR_DELIVERY), "Whether delivery reports are generated only for failures."),

    // Java-only names.
    client("key.serializer", "", NoEffect("the key converter serialises keys"), "Java class that serialises keys."),
    client("value.serializer", "", NoEffect("the value converter serialises values"), "Java class that serialises values."),
    client("buffer.memory", "33554432", NoEffect(LIMITED_BY_QUEUE_SIZE), "Buffer memory of the Java client, in bytes."),
    client("buffer.memory.allocation.strategy", "full", NoEffect(LIMITED_BY_QUEUE_SIZE), "Allocation strategy for the Java client's buffer memory."),
    client("max.request.size", "1048576", Honoured, "Maximum request size in bytes, from 1000 to 1000000000. This is the Java client's name for message.max.bytes."),
    client("max.block.ms", "60000", Overruled(RETRIES_INDEFINITELY), "Maximum time that the Java client blocks when sending."),
    client("send.buffer.bytes", "-1", Honoured, "Size of the socket send buffer; -1 uses the system default. The Java client's default is 131072."),
    client("receive.buffer.bytes", "-1", Honoured, "Size of the socket receive buffer; -1 uses the system default. The Java client's default is 32768."),
    client("metadata.max.idle.ms", "300000", NoEffect("librdkafka caches the metadata of topics in use"), "How long metadata for idle topics is cached."),
    client("metadata.cluster.check.enable", "true", NoEffect(NOT_IN_LIBRDKAFKA), "Whether a broker can report that a request was intended for a different broker."),
    client("socket.connection.setup.timeout.max.ms", "30000", NoEffect("socket.connection.setup.timeout.ms applies instead"), "Maximum timeout for establishing a connection."),
    client("compression.gzip.level", "-1", Honoured, "Compression level for gzip."),
    client("compression.lz4.level", "-1", Honoured, "Compression level for lz4, up to 12. The Java client's default is 9."),
    client("compression.zstd.level", "3", Honoured, "Compression level for zstd, from 1 to 12."),
    client("partitioner.adaptive.partitioning.enable", "true", NoEffect(NOT_IN_LIBRDKAFKA), "Whether slow brokers receive fewer unkeyed records."),
    client("partitioner.availability.timeout.ms", "0", NoEffect(NOT_IN_LIBRDKAFKA), "Time after which a slow broker is treated as unavailable."),
    client("partitioner.rack.aware", "false", NoEffect(NOT_IN_LIBRDKAFKA), "Whether records without a key are sent to partitions in the same rack."),
    client("interceptor.classes", "", Instead("Java interceptors do not run, so anything they add to records, such as trace headers, will be missing", "remove this option; for trace headers, set outboxd.tracing.context"), "Java classes that intercept every record."),
    client("metric.reporters", "org.apache.kafka.common.metrics.JmxReporter", NoEffect(JAVA_ONLY), "Java classes that report metrics."),
    client("metrics.*", "", NoEffect("outboxd exposes its own metrics at /metrics"), "Java client metrics settings."),
    client("config.providers", "", NoEffect("a file can always use the built-in providers"), "Names of the config providers that registered connectors can use in worker mode."),
    client("config.providers.*", "", NoEffect("the file, env and dir providers are always available"), "Config provider settings."),
    client("security.providers", "", Overruled(JAVA_ONLY), "Java security providers."),
    client("sasl.jaas.config", "", Honoured, "JAAS login configuration: PlainLoginModule, ScramLoginModule or OAuthBearerLoginModule, with its options. Defaults to the KafkaClient section of the JAAS file that KAFKA_OPTS names."),
    client("sasl.client.callback.handler.class", "", Honoured, "Java class that handles SASL client callbacks. outboxd implements the AWS handler."),
    client("sasl.login.class", "", Overruled(JAVA_ONLY), "Java class that performs the SASL login."),
    client("sasl.login.callback.handler.class", "", Honoured, "Java class that obtains tokens. outboxd implements Kafka's OAuthBearerLoginCallbackHandler."),
    client("sasl.login.*", "", NoEffect(TOKENS_AUTO_RENEWED), "Token retrieval and refresh settings of the Java client."),
    client("sasl.kerberos.*", "", NoEffect("Kerberos support is not built in"), "Kerberos settings."),
    client("ssl.truststore.location", "", Honoured, "JKS, PKCS#12 or PEM file of trusted CA certificates."),
    client("ssl.truststore.password", "", Honoured, "Password of the trust store."),
    client("ssl.truststore.type", "JKS", NoEffect("the format is detected from the file's content"), "File format of the trust store."),
    client("ssl.truststore.certificates", "", Honoured, "Trusted CA certificates in PEM format."),
    client("ssl.keystore.type", "JKS", NoEffect("the format is detected from the file's content"), "File format of the key store."),
    client("ssl.keystore.key", "", Honoured, "Client private key in PEM format."),
    client("ssl.keystore.certificate.chain", "", Honoured, "Client certificate chain in PEM format."),
    client("ssl.protocol", "TLSv1.3", Overruled(TLS_VERSION_NEGOTIATED), "TLS version used by the Java client."),
    client("ssl.enabled.protocols", "TLSv1.2,TLSv1.3", Overruled(TLS_VERSION_NEGOTIATED), "Allowed TLS versions."),
    client("ssl.provider", "", Overruled(JAVA_ONLY), "Java security provider for TLS."),
    client("ssl.client.auth", "none", NoEffect(BROKER_ONLY), "Whether clients of the Kafka Connect REST API must present a certificate."),
    client("ssl.engine.factory.class", "", Instead("this Java class does not run, so any certificates it provides will be missing", "specify the certificates with ssl.truststore.location and ssl.keystore.location"), "Java class that creates TLS engines."),
    client("ssl.keymanager.algorithm", "SunX509", NoEffect(JAVA_ONLY), "Algorithm of the Java key manager."),
    client("ssl.trustmanager.algorithm", "PKIX", NoEffect(JAVA_ONLY), "Algorithm of the Java trust manager."),
    client("ssl.secure.random.implementation", "", NoEffect(JAVA_ONLY), "Secure random number generator used by the Java client."),

    // The Kafka Connect worker.
    worker("group.id", Honoured, "ID of the Kafka Connect cluster. Exactly-once delivery uses the transactional ID GROUP_ID-NAME-0, where GROUP_ID defaults to outboxd."),
    worker("client.id", NoEffect(CONNECT_RUNTIME), "Client identifier that the worker sends to the brokers."),
    worker("offset.storage.topic", Honoured, "Topic that stores the position in a binlog or in change tables, or for exactly-once delivery, and from which outboxd adopt reads Debezium's offset. It also stores the WAL's gaps if outboxd's role cannot store them in the database. Defaults to connect-offsets."),
    worker("offset.*", NoEffect("outboxd stores positions only in the database or in the offsets topic, and reads an offsets file only to take over from Debezium"), "Offset storage settings."),
    worker("config.storage.*", NoEffect(WORKER_MODE), "Settings for the topic that stores connector configurations."),
    worker("status.storage.*", NoEffect(WORKER_MODE), "Settings for the topic that stores connector status."),
    worker("config.providers", NoEffect("a file can always use the built-in providers"), "Names of the config providers that registered connectors can use in worker mode."),
    worker("config.providers.*", Honoured, "Maps a provider name to one of Kafka's three built-in config providers, or to Strimzi's for Secrets or ConfigMaps (.class). The names file, env, dir, secrets and configmaps are always available."),
    worker("plugin.path", NoEffect(CONNECT_RUNTIME), "Directories that contain Kafka Connect plug-ins."),
    worker("plugin.discovery", NoEffect(CONNECT_RUNTIME), "Strategy for discovering plug-ins."),
    worker("listeners", NoEffect(WORKER_MODE), "Listen addresses of the Kafka Connect REST API."),
    worker("listeners.*", NoEffect(CONNECT_RUNTIME), "TLS settings of the Kafka Connect REST API."),
    worker("rest.*", NoEffect(WORKER_MODE), "Settings for the Kafka Connect REST API."),
    worker("admin.security.*", Honoured, "Security protocol of the client that creates topics."),
    worker("admin.sasl.*", Honoured, "SASL settings of the client that creates topics."),
    worker("admin.ssl.*", Honoured, "TLS settings of the client that creates topics."),
    worker("admin.*", NoEffect("apart from its login, the client that creates topics has the producer's settings"), "Settings for the worker's admin client."),
    worker("consumer.*", NoEffect("outboxd does not consume records"), "Settings for the worker's consumers."),
    worker("internal.key.converter", NoEffect(CONNECT_RUNTIME), "Key converter that older Kafka Connect versions used to store offsets."),
    worker("internal.value.converter", NoEffect(CONNECT_RUNTIME), "Value converter that older Kafka Connect versions used to store offsets."),
    worker("internal.key.converter.*", NoEffect(CONNECT_RUNTIME), "Settings for internal.key.converter."),
    worker("internal.value.converter.*", NoEffect(CONNECT_RUNTIME), "Settings for internal.value.converter."),
    worker("task.shutdown.graceful.timeout.ms", NoEffect("outboxd.shutdown.timeout.ms applies instead"), "Timeout for the graceful shutdown of a task."),
    worker("topic.creation.enable", Honoured, "Whether connectors' topic.creation.* options are honoured."),
    worker("topic.tracking.enable", NoEffect(CONNECT_RUNTIME), "Whether Kafka Connect tracks the topics that each connector uses."),
    worker("topic.tracking.allow.reset", NoEffect(CONNECT_RUNTIME), "Whether the list of tracked topics can be reset."),
    worker("connector.client.config.override.policy", NoEffect("a connector may override any setting that does not have a fixed value"), "Policy that determines which client settings connectors may override."),
    worker("exactly.once.source.support", Honoured, "With 'enabled', events are delivered exactly once, as with exactly.once.support=required, if the source and the sink support it. Others warn, and deliver at least once. With 'disabled' (the default) or 'preparing', the connector's option decides."),
    worker("scheduled.rebalance.max.delay.ms", NoEffect(CONNECT_RUNTIME), "Maximum time to wait for a departed worker before rebalancing."),
    worker("heartbeat.interval.ms", NoEffect(CONNECT_RUNTIME), "Interval between the worker's heartbeats to its group."),
    worker("session.timeout.ms", NoEffect(CONNECT_RUNTIME), "Time without heartbeats after which a worker is removed from its group."),
    worker("rebalance.timeout.ms", NoEffect(CONNECT_RUNTIME), "Timeout for joining the group during a rebalance."),
    worker("connect.protocol", NoEffect(CONNECT_RUNTIME), "Protocol that distributes tasks among workers."),
    worker("worker.sync.timeout.ms", NoEffect(CONNECT_RUNTIME), "Timeout for resynchronising with the group."),
    worker("worker.unsync.backoff.ms", NoEffect(CONNECT_RUNTIME), "Backoff after failing to resynchronise with the group."),
    worker("inter.worker.*", NoEffect(CONNECT_RUNTIME), "Settings for authentication between workers."),
    worker("access.control.*", NoEffect(CONNECT_RUNTIME), "CORS headers of the Kafka Connect REST API."),
    worker("response.http.headers.config", NoEffect(CONNECT_RUNTIME), "Response headers of the Kafka Connect REST API."),
    worker("client.dns.lookup", NoEffect(CONNECT_RUNTIME), "Determines how the worker resolves host names."),
    worker("bootstrap.resolve.timeout.ms", NoEffect(CONNECT_RUNTIME), "Timeout for the worker to resolve the brokers' host names."),
    worker("internal.topics.automatic.creation.enable", NoEffect(CONNECT_RUNTIME), "Whether Kafka Connect creates its internal topics automatically."),
    worker("metadata.cluster.check.enable", NoEffect(CONNECT_RUNTIME), "Whether the worker's connections verify the identity of the cluster."),
    worker("connections.max.idle.ms", NoEffect(CONNECT_RUNTIME), "Time after which the worker closes idle connections."),
    worker("metadata.max.age.ms", NoEffect(CONNECT_RUNTIME), "Maximum age of the worker's cached metadata."),
    worker("metadata.recovery.*", NoEffect(CONNECT_RUNTIME), "Metadata recovery settings for the worker."),
    worker("metric.reporters", NoEffect(CONNECT_RUNTIME), "Java classes that report metrics."),
    worker("metrics.*", NoEffect(CONNECT_RUNTIME), "Metrics settings for the worker."),
    worker("receive.buffer.bytes", NoEffect(CONNECT_RUNTIME), "Size of the worker's socket receive buffer."),
    worker("send.buffer.bytes", NoEffect(CONNECT_RUNTIME), "Size of the worker's socket send buffer."),
    worker("reconnect.backoff.ms", NoEffect(CONNECT_RUNTIME), "Backoff before the worker reconnects to a broker."),
    worker("reconnect.backoff.max.ms", NoEffect(CONNECT_RUNTIME), "Maximum backoff before the worker reconnects to a broker."),
    worker("request.timeout.ms", NoEffect(CONNECT_RUNTIME), "Timeout for the worker's requests."),
    worker("retry.backoff.ms", NoEffect(CONNECT_RUNTIME), "Backoff before the worker retries a request."),
    worker("retry.backoff.max.ms", NoEffect(CONNECT_RUNTIME), "Maximum backoff before the worker retries a request."),
    worker("socket.connection.setup.*", NoEffect(CONNECT_RUNTIME), "Connection timeouts for the worker."),

    // Options specific to the SQL Server connector.
    sql_server("database.names", "", Honoured, "Name of the database that contains the outbox. Each additional database requires its own connector."),
    sql_server("database.instance", "", Honoured, "Name of the SQL Server instance. Not required if a port is specified."),
    sql_server("database.encrypt", "true", Honoured, "Whether the connection is encrypted: true, false or strict."),
    sql_server("database.trustServerCertificate", "false", Honoured, "Whether the server's certificate is accepted without verification."),
    sql_server("database.hostNameInCertificate", "", Honoured, "Host name expected in the server's certificate, if it differs from database.hostname. If it is a wildcard and Azure redirects the connection to a host below it, a certificate for that host is accepted too."),
    sql_server("database.applicationIntent", "ReadWrite", Honoured, "Application workload type. ReadOnly allows connections to a secondary replica, where `outboxd run` cannot record its progress."),
    sql_server("database.applicationName", "outboxd", Honoured, "Application name reported to the server."),
    sql_server("database.authentication", "SqlPassword", Honoured, "Authentication method: SqlPassword or ActiveDirectoryManagedIdentity."),
    sql_server("database.integratedSecurity", "false", Honoured, "Whether Windows authentication is used. Windows authentication is not supported."),
    sql_server("database.instanceName", "", Honoured, "Alias for database.instance."),
    sql_server("database.trustStore", "", Honoured, "Alias for driver.trustStore."),
    sql_server("database.trustStorePassword", "", Honoured, "Password of the trust store."),
    sql_server("database.failoverPartner", "", Honoured, "Alias for driver.failoverPartner."),
    sql_server("database.loginTimeout", "30", Honoured, "Alias for driver.loginTimeout."),
    sql_server("driver.encrypt", "true", Honoured, "Alias for database.encrypt. Like all driver.* options, it takes precedence over its database.* equivalent."),
    sql_server("driver.trustServerCertificate", "false", Honoured, "Alias for database.trustServerCertificate."),
    sql_server("driver.trustStore", "", Honoured, "JKS, PKCS#12 or PEM file with the CAs to trust in addition to the system's."),
    sql_server("driver.trustStorePassword", "", Honoured, "Password of the trust store."),
    sql_server("driver.hostNameInCertificate", "", Honoured, "Alias for database.hostNameInCertificate."),
    sql_server("driver.applicationIntent", "ReadWrite", Honoured, "Alias for database.applicationIntent."),
    sql_server("driver.applicationName", "outboxd", Honoured, "Alias for database.applicationName."),
    sql_server("driver.authentication", "SqlPassword", Honoured, "Alias for database.authentication."),
    sql_server("driver.integratedSecurity", "false", Honoured, "Alias for database.integratedSecurity."),
    sql_server("driver.msiClientId", "", Honoured, "Client ID of the managed identity, if more than one is assigned."),
    sql_server("driver.loginTimeout", "30", Honoured, "Timeout for connecting and authenticating to the server, in seconds."),
    sql_server("driver.queryTimeout", "30", Honoured, "Maximum time to wait for a server response while a statement is running, in seconds."),
    sql_server("driver.multiSubnetFailover", "false", NoEffect("outboxd always tries the addresses in parallel"), "Whether all of the server's addresses are tried in parallel."),
    sql_server("driver.failoverPartner", "", Honoured, "Other server of a mirrored database, as HOST, HOST,PORT or HOST\\INSTANCE."),
    sql_server("data.query.mode", "direct", NoEffect("change tables are read directly"), "Determines how Debezium queries change tables."),
    sql_server("internal.capture.instance.include.list", "", Overruled("outboxd does not select capture instances by name"), "Regular expressions that match the capture instances that Debezium reads."),
    sql_server("internal.capture.instance.exclude.list", "", Overruled("outboxd does not select capture instances by name"), "Regular expressions that match the capture instances that Debezium ignores."),
    sql_server("max.iteration.transactions", "500", NoEffect("max.queue.size limits the events in flight"), "Maximum number of transactions that Debezium reads per iteration."),
    sql_server("streaming.fetch.size", "0", NoEffect("rows are read as they arrive"), "Number of changes that a query fetches at a time."),
    sql_server("database.sqlserver.agent.status.query", "", NoEffect("this query is used only for Debezium's metrics"), "Query that Debezium uses to check whether SQL Server Agent is running."),

    // Options specific to outboxd.
    outboxd_option("outboxd.source.mode", "log", ALL, Honoured, "Determines how events are read: 'log' reads the WAL, the binlog or the change tables, and 'poll' queries the outbox tables periodically. If this option is set, the event router and the converters are optional."),
    outboxd_option("outboxd.poll.instances", "single", POLLING, Honoured, "Determines how multiple processes share a polled table. With 'single', one process publishes and a standby takes over if it fails. With 'keys', record keys are divided among the processes. With 'any', each process claims unlocked rows, and order is not preserved across processes."),
    outboxd_option("outboxd.poll.lease.table", "", &[PostgresPoll], Honoured, "Table through which instances coordinate instead of advisory locks, in the form schema.table. A pooler in transaction mode requires it, except with outboxd.poll.instances=any, which ignores it. outboxd setup creates it. Stop all instances before you set, change or remove this option."),
    outboxd_option("outboxd.poll.interval.ms", "5000", POLLING, Honoured, "Maximum interval between polls of an idle table. The interval starts at 25 ms and increases while the table remains idle. While there is a backlog, polls run without delay. Otherwise slow polls, as without an index, can be up to 30 s apart. Cosmos DB is polled at most once a second after events were found.").with_exceptions(OUTBOXD_POLL_INTERVAL),
    outboxd_option("outboxd.poll.keep.days", "forever", POLLING, Honoured, "Number of days to keep delivered rows in a polled table. 0 deletes each row on delivery instead of marking it as processed, and 'forever' disables deletion. Also applies to rows that were delivered before outboxd first ran. On SQL Server, rows are deleted in batches of 500 to avoid a table lock.").with_exceptions(KEEP_DAYS),
    outboxd_option("outboxd.poll.max.attempts", "10", POLLING, Honoured, "Number of rejections after which a polled row is marked as dead. Only rejections caused by the row itself are counted. Rows are retried ten at a time, or 100 at a time beyond 5,000 rejected rows. With outboxd.poll.pending, the attempts of only 5,000 rows are counted at a time."),
    outboxd_option("outboxd.poll.refused", "hold", POLLING, Honoured, "Determines what happens to later rows with the same key after a row is rejected: 'hold' blocks them, and 'skip' sends them."),
    outboxd_option("outboxd.poll.identity", "", SQL_POLLING, Honoured, "Comma-separated columns of the primary key or unique index that identifies a row of a polled table. Defaults to the sequence number, or else the primary key."),
    outboxd_option("outboxd.poll.order.by", "", POLLING, Honoured, "Comma-separated columns that determine the order in which a polled table is read; on PostgreSQL the order of writing breaks ties, and elsewhere the identity. Defaults to the sequence number, or else the creation time. On Cosmos DB, one property that holds a time or a number."),
    outboxd_option("outboxd.poll.pending", "", POLLING, Honoured, "SQL condition for the rows that must be sent, such as status = 'NEW'. If set, no state column is detected by name. On SQL Server, an index filter can contain only comparisons of a column with constants, IN and IS NULL or IS NOT NULL, joined by AND. The index that outboxd check recommends leaves other terms out, and is unfiltered if none remains."),
    outboxd_option("outboxd.poll.due", "", POLLING, Honoured, "SQL condition under which a pending row can be sent now, such as a due time that has passed or a lease that has expired. Other rows wait without blocking their key."),
    outboxd_option("outboxd.poll.on.delivered", "", POLLING, Honoured, "SQL assignments that mark a row as delivered, such as status = 'SENT', sent_at = now(). They must make the row no longer pending."),
    outboxd_option("outboxd.poll.on.failure", "", SQL_POLLING, Honoured, "SQL assignments applied each time a row is rejected. :error stands for 'outboxd: ' followed by the reason."),
    outboxd_option("outboxd.poll.on.dead", "", SQL_POLLING, Honoured, "SQL assignments applied when outboxd gives a row up, after outboxd.poll.max.attempts rejections. :error stands for 'outboxd gave up: ' followed by the reason."),
    outboxd_option("outboxd.poll.dead", "", SQL_POLLING, Honoured, "SQL condition for the rows that outboxd gave up. They are not sent, and block their key until they are retried or discarded."),
    outboxd_option("outboxd.poll.on.retry", "", SQL_POLLING, Honoured, "SQL assignments with which `outboxd dead retry` makes a dead row pending again."),
    outboxd_option("outboxd.poll.delivered", "", POLLING, Honoured, "SQL condition for delivered rows, used for retention and by `outboxd audit`. Defaults to the values that outboxd.poll.on.delivered assigns."),
    outboxd_option("outboxd.poll.ignored", "", POLLING, Honoured, "SQL condition for rows that are deliberately neither pending, delivered nor dead, such as status = 'CANCELLED'. They are not reported as stranded, and any other stranded row then makes `outboxd status` fail. It does not change which rows are sent or deleted. Reports of stranded rows show up to ten states, if they are words or numbers of at most 40 characters and the column is not part of the event. Rows that change or are locked during a search can be miscounted until the next."),
    outboxd_option("outboxd.poll.time.zone", "", SQL, Honoured, "Time zone of an outbox's timestamp columns that store none: UTC, 'database' for the database's default, a name such as Asia/Tokyo, or for MySQL an offset such as +08:00. Comma-separated entries such as created_at=UTC apply to one column. If not set, the zone follows from the names and defaults of the columns, or else is UTC. outboxd's own mapping converts such times to UTC, also from a log. For a polled table, outboxd check warns if a creation time is more than five minutes in the future, or if a role that can insert rows has its own TimeZone. It cannot detect an application that overrides a default with earlier times."),
    outboxd_option("outboxd.poll.column.order", "", SQL_POLLING, Honoured, "Monotonically increasing integer column that determines the order in which a polled table is read. If not set, the column is detected by name."),
    outboxd_option("outboxd.poll.column.processed", "", POLLING, Honoured, "Timestamp or boolean column that marks a row as processed. If not set, the column is detected by name. A NOT NULL timestamp cannot be used. Setting it also makes outboxd ignore the table's other state columns."),
    outboxd_option("outboxd.poll.column.created", "", POLLING, Honoured, "Column that contains the creation time of a row. If not set, the column is detected by name. On Cosmos DB, _ts means that events have none, and are sent in the order of insertion. Ages and --since then refer to a document's last change."),
    outboxd_option("outboxd.poll.column.attempts", "", POLLING, Honoured, "Column that counts how many times a row was rejected. If not set, the column is detected by name."),
    outboxd_option("outboxd.poll.column.error", "", POLLING, Honoured, "Column that stores the error for a rejected row. If not set, the column is detected by name."),
    outboxd_option("outboxd.cleanup.after", "", WAL, Honoured, "How long to keep an outbox row after its record is published, for example '2 days'. A row is deleted only if its record is found in the topic. If not set, no rows are deleted. This option cannot be used when polling PostgreSQL.").with_exceptions(CLEANUP_AFTER),
    outboxd_option("outboxd.cosmos.events", "Type=OutboxEvent", COSMOS, Honoured, "Property and value that distinguish events from other documents in the Cosmos DB container, a condition such as c.kind IN (1, 2), or * if all documents are events. outboxd samples the newest events for wrong names and types every 30 s until it has seen one, and then every 5 minutes. It refuses to start if no sampled event has all configured properties."),
    outboxd_option("outboxd.cosmos.event.type", "EventType", COSMOS, Honoured, "Document property that contains the event type, which is sent in the eventType header, or none."),
    outboxd_option("outboxd.cosmos.payload", "Payload", COSMOS, Honoured, "Document property that contains the payload, or _document for the whole document. A nested property is written as data->body."),
    outboxd_option("outboxd.cosmos.published.at", "PublishedAt", COSMOS, Honoured, "Document property that records when the event was published."),
    outboxd_option("outboxd.cosmos.certificate", "", COSMOS, Honoured, "File with the only server certificate to trust, such as an emulator's, in PEM or DER format. Its issuer, host names and expiry are not checked."),
    outboxd_option("outboxd.cosmos.lease.container", "", COSMOS, Honoured, "Container in the same database that stores the lease. Defaults to the container that stores the events. Its partition key must be /id. Give all instances of a connector the same setting. Wherever the lease is stored, an instance that has not renewed it for 25 s stops reading and marking."),
    outboxd_option("outboxd.cosmos.login", "none", COSMOS, Honoured, "Source of access tokens for the Cosmos DB account, used instead of azure.cosmos.account.key: azure, command, file or none."),
    outboxd_option("outboxd.cosmos.login.scope", "", COSMOS, Honoured, "Scope of Azure tokens for the account. Defaults to the Cosmos DB scope."),
    outboxd_option("outboxd.cosmos.login.command", "", COSMOS, Honoured, "Command line that prints an access token for the account."),
    outboxd_option("outboxd.cosmos.login.file", "", COSMOS, Honoured, "File that contains a token for the account. The file is reread whenever a token is needed."),
    outboxd_option("outboxd.message.topic", "", ALL, Honoured, "Topic of each event: a fixed name such as orders, a name in which {column} stands for a column's value, such as {topic} or shop.{aggregate_type|lower}.{event_type}, or SQL. Overrides route.by.field and route.topic.*."),
    outboxd_option("outboxd.message.key", "", ALL, Honoured, "Expression for the record key, or none for records without a key. An expression is a column, a field of a JSON column such as payload->orderId, text such as 'order-{id}', a JSON template, or SQL for a polled table. Overrides table.field.event.key."),
    outboxd_option("outboxd.message.value", "", ALL, Honoured, "Expression for the record value, such as payload, content->data, payload|base64, {\"id\":{id},\"data\":{payload}}, or * for the whole row as JSON. Overrides table.field.event.payload."),
    outboxd_option("outboxd.message.id", "", ALL, Honoured, "Expression for the id header, which is the message id on RabbitMQ and Service Bus, such as event_id or Id|lower. A column overrides table.field.event.id. With any other expression, commands still identify events by that column."),
    outboxd_option("outboxd.message.correlation.id", "", ALL, Honoured, "Expression for the correlation-id header, which is the correlation id on RabbitMQ and Service Bus, or none."),
    outboxd_option("outboxd.message.header.*", "", ALL, Honoured, "Expression for the header with this name. A NULL result sends no header. The value none removes a header that is otherwise sent, such as id or eventType."),
    outboxd_option("outboxd.message.headers", "", ALL, Honoured, "JSON column, a field of one such as content->headers, or another expression for an object whose members are sent as headers."),
    outboxd_option("outboxd.tracing.context", "", ALL, Honoured, "Column, or field of a JSON column such as metadata->trace, that contains the trace context: a W3C traceparent, or Java properties or JSON that contain one. Enables tracing, and overrides tracing.span.context.field. The value none disables tracing."),
    outboxd_option("outboxd.tracing.state", "", ALL, Honoured, "Column, or field of a JSON column, that contains the W3C tracestate if it is stored separately from the traceparent."),
    outboxd_option("outboxd.sink.type", "kafka", ALL, Honoured, "Destination of records: kafka, eventhubs, rabbitmq, servicebus, stdout or null. The last two consume events, like a broker."),
    outboxd_option("outboxd.topic.map", "", ALL, Honoured, "Comma-separated list of from=to pairs that map the router's topic names to broker topics. *=topic matches all remaining names. Useful for brokers that limit the number of topics, such as Event Hubs."),
    outboxd_option("outboxd.kafka.partitioner", "java", ALL, Honoured, "Algorithm that maps keys to partitions: java (murmur2; also KafkaJS, kafka-python and franz-go), librdkafka (CRC-32; also Confluent's clients for .NET, Go and Python) or fnv1a (Sarama, and kafka-go's Hash). A change moves keys to other partitions, so let consumers catch up first."),
    outboxd_option("outboxd.kafka.max.clients", "32", ALL, Honoured, "Maximum number of Kafka clients, from 1 to 64, over which a connector spreads its partitions while requests queue for a broker. Each has its own connections. The default on Event Hubs is 1, and exactly-once delivery always has one."),
    outboxd_option("outboxd.kafka.preset", "auto", ALL, Honoured, "Preset for the Kafka client's settings: event-hubs, none, or 'auto', which detects an Event Hubs namespace from its host name."),
    outboxd_option("outboxd.kafka.login", "none", ALL, Honoured, "Source of access tokens for the brokers (OAUTHBEARER): azure, aws, command, file or none."),
    outboxd_option("outboxd.kafka.login.scope", "", ALL, Honoured, "Scope of Azure tokens for the brokers. By default, the scope is derived from the namespace name."),
    outboxd_option("outboxd.kafka.login.command", "", ALL, Honoured, "Command line that prints a token for the brokers."),
    outboxd_option("outboxd.kafka.login.file", "", ALL, Honoured, "File that contains a token for the brokers. The file is reread whenever a token is needed."),
    outboxd_option("outboxd.rabbitmq.url", "", ALL, Honoured, "URL of RabbitMQ, such as amqp://user:password@host1:5672,host2:5672/vhost. amqps:// selects TLS. The hosts are tried in turn. Without a path, the virtual host is /."),
    outboxd_option("outboxd.rabbitmq.username", "", ALL, Honoured, "RabbitMQ user. Overrides the URL's. Without a user, the client certificate is the login, or else guest."),
    outboxd_option("outboxd.rabbitmq.password", "", ALL, Honoured, "Password of the RabbitMQ user. Overrides the URL's. A value from a file is reread for each connection."),
    outboxd_option("outboxd.rabbitmq.exchange", "", ALL, Honoured, "Exchange of each event, written like outboxd.message.topic, which it overrides. An empty value, or NULL from a lone {column} or SQL, is the default exchange. If it is not set, the exchange is the routed topic."),
    outboxd_option("outboxd.rabbitmq.routing.key", "", ALL, Honoured, "Routing key of each event, written like outboxd.message.topic. NULL from a lone {column} or SQL is the empty key, which is also the default. NULL within a longer template is a poison event."),
    outboxd_option("outboxd.rabbitmq.expiration", "", ALL, Honoured, "Milliseconds after which a queue discards the message, such as 60000 or {ttl}. NULL sets no expiry."),
    outboxd_option("outboxd.rabbitmq.priority", "", ALL, Honoured, "Priority from 0 to 255, such as 5 or {priority}. A priority queue can reorder a key's events."),
    outboxd_option("outboxd.rabbitmq.reply.to", "", ALL, Honoured, "The reply_to property, such as replies or {reply_to}."),
    outboxd_option("outboxd.rabbitmq.content.encoding", "", ALL, Honoured, "The content_encoding property, such as utf-8 or {encoding}. The body is not changed."),
    outboxd_option("outboxd.rabbitmq.unroutable", "wait", ALL, Honoured, "Action for an event that no queue receives: wait until a binding matches, dead-letter it to the exchange outboxd.poison.topic, or drop and count it. If it is not set, outboxd warns about waiting."),
    outboxd_option("outboxd.rabbitmq.declare", "none", ALL, Honoured, "What to declare if it is missing: none, or exchanges (as durable topic exchanges)."),
    outboxd_option("outboxd.rabbitmq.ssl.ca.location", "", ALL, Honoured, "PEM file with the CAs to trust instead of the system's."),
    outboxd_option("outboxd.rabbitmq.ssl.certificate.location", "", ALL, Honoured, "PEM file with the client's certificate chain."),
    outboxd_option("outboxd.rabbitmq.ssl.key.location", "", ALL, Honoured, "PEM file with the client's key. Defaults to the certificate's file."),
    outboxd_option("outboxd.rabbitmq.ssl.key.password", "", ALL, Honoured, "Password of the client's key."),
    outboxd_option("outboxd.rabbitmq.timeout.ms", "30000", ALL, Honoured, "Timeout for responses from RabbitMQ. It is suspended during a memory or disk alarm."),
    outboxd_option("outboxd.servicebus.connection.string", "", ALL, Honoured, "Connection string of the Azure Service Bus namespace, including its key, as shown in the Azure portal."),
    outboxd_option("outboxd.servicebus.namespace", "", ALL, Honoured, "Name of the Service Bus namespace, for authentication with tokens instead of a key."),
    outboxd_option("outboxd.servicebus.entity", "", ALL, Honoured, "Queue or topic that receives all events. Defaults to each event's routed topic name."),
    outboxd_option("outboxd.servicebus.message.id", "", ALL, Honoured, "Source of message ids: event (the event id) or digest (a UUID derived from topic.prefix, the table, and the event's id, key and payload). If it is not set, a UUID or a similar random id is kept, and any other, such as a row number, gets the digest."),
    outboxd_option("outboxd.servicebus.login", "azure", ALL, Honoured, "Source of access tokens for the namespace: azure, command or file."),
    outboxd_option("outboxd.servicebus.login.scope", "", ALL, Honoured, "Scope of Azure tokens for the namespace. Defaults to the Service Bus scope."),
    outboxd_option("outboxd.servicebus.login.command", "", ALL, Honoured, "Command line that prints a token for the namespace."),
    outboxd_option("outboxd.servicebus.login.file", "", ALL, Honoured, "File that contains a token for the namespace. The file is reread whenever a token is needed."),
    outboxd_option("outboxd.servicebus.management.port", "", ALL, Honoured, "Port that `outboxd check` uses to read queue and topic settings. Defaults to 443, or 5300 for the emulator. There is no default if AMQP uses a non-standard port."),
    outboxd_option("outboxd.servicebus.timeout.ms", "30000", ALL, Honoured, "Timeout for responses from Service Bus. outboxd reconnects when it expires."),
    outboxd_option("outboxd.database.connection.string", "", SQL_SERVER_OR_MYSQL, Honoured, "Address, database and credentials: an ADO.NET or JDBC connection string for SQL Server, or a URL such as mysql://user:password@host:3306/database?sslMode=REQUIRED, also with mariadb:// or jdbc:. Individual options take precedence."),
    outboxd_option("outboxd.database.login", "none", POSTGRES_OR_SQL_SERVER, Honoured, "Source of access tokens for the database, used instead of database.password: azure, aws, command, file or none.").with_exceptions(DATABASE_LOGIN),
    outboxd_option("outboxd.database.login.scope", "", POSTGRES_OR_SQL_SERVER, Honoured, "Scope of Azure tokens for the database. Defaults to the scope of Azure Database for PostgreSQL or Azure SQL.").with_exceptions(DATABASE_LOGIN),
    outboxd_option("outboxd.database.login.command", "", POSTGRES_OR_SQL_SERVER, Honoured, "Command line that prints a token or password for the database.").with_exceptions(DATABASE_LOGIN),
    outboxd_option("outboxd.database.login.file", "", POSTGRES_OR_SQL_SERVER, Honoured, "File that contains a token or password for the database. The file is reread whenever credentials are needed.").with_exceptions(DATABASE_LOGIN),
    outboxd_option("outboxd.login.lifetime.ms", "900000", ALL, Honoured, "Assumed lifetime of a token or password if the command does not report an expiry time."),
    outboxd_option("outboxd.azure.tenant.id", "", ALL, Honoured, "Tenant ID of the Microsoft Entra application (AZURE_TENANT_ID)."),
    outboxd_option("outboxd.azure.client.id", "", ALL, Honoured, "Client ID of the application or managed identity (AZURE_CLIENT_ID)."),
    outboxd_option("outboxd.azure.client.secret", "", ALL, Honoured, "Client secret of the application (AZURE_CLIENT_SECRET)."),
    outboxd_option("outboxd.azure.federated.file", "", ALL, Honoured, "File in which the cluster stores the workload identity token (AZURE_FEDERATED_TOKEN_FILE)."),
    outboxd_option("outboxd.azure.authority", "", ALL, Honoured, "Microsoft Entra authority URL (AZURE_AUTHORITY_HOST). Defaults to https://login.microsoftonline.com."),
    outboxd_option("outboxd.azure.identity.endpoint", "", ALL, Honoured, "Token endpoint of Container Apps and App Service (IDENTITY_ENDPOINT, used with IDENTITY_HEADER)."),
    outboxd_option("outboxd.azure.machine.endpoint", "", ALL, Honoured, "Instance metadata endpoint from which a virtual machine obtains managed identity tokens. Defaults to http://169.254.169.254."),
    outboxd_option("outboxd.aws.region", "", ALL, Honoured, "AWS region of the database and the brokers (AWS_REGION)."),
    outboxd_option("outboxd.aws.sts.endpoint", "", ALL, Honoured, "AWS STS endpoint that exchanges a web identity token for role credentials. Defaults to the regional endpoint."),
    outboxd_option("outboxd.aws.machine.endpoint", "", ALL, Honoured, "Instance metadata endpoint from which a virtual machine obtains role credentials. Defaults to http://169.254.169.254."),
    outboxd_option("outboxd.on.fatal", "stay", ALL, Honoured, "Action to take after a failure that needs manual intervention. With 'stay', the process keeps running in the failed state and rechecks the cause every 30 s. With 'exit', the process exits with code 1."),
    outboxd_option("outboxd.on.lost.slot", "repair", WAL, Honoured, "Action to take if the replication slot is lost in a failover, or invalidated. With 'repair', outboxd sends the rows that the slot may have had, and then resumes. With 'wait', it holds a new position until you run `outboxd setup --apply --resume`."),
    outboxd_option("outboxd.position.table", "dbo.outboxd_position", CHANGE_LOGS, Honoured, "Table in which outboxd stores its position, in the form schema.table. If it is not set and the sink has an offsets topic, the position is stored there, unless SQL Server has the default table. For MySQL, the form is database.table, and the default table is outboxd_position in the outbox's database."),
    outboxd_option("outboxd.position.headers", "false", WAL, Honoured, "Whether each record includes headers with its event's WAL position: the commit LSN, the sequence number within the transaction and the commit time."),
    outboxd_option("outboxd.exactly.once.commit.interval.ms", "0", ALL, Honoured, "Minimum time between Kafka transactions with exactly-once delivery. It reduces the number of positions in the offsets topic, and delays events by up to this time. A backlog and a clean stop do not wait for it. At most half of outboxd.ready.max.unacknowledged.ms is used."),
    outboxd_option("outboxd.poison.policy", "stop", ALL, Honoured, "Action to take for a poison event (one that cannot be delivered as is). With 'stop', the connector remains failed until the event can be sent. With 'dead-letter', the event is sent to the dead-letter topic."),
    outboxd_option("outboxd.poison.topic", "", ALL, Honoured, "Name of the dead-letter topic, or exchange. Defaults to topic.prefix followed by .dead-letter."),
    outboxd_option("outboxd.resume.transactions", "65536", LOG_BASED, Honoured, "Number of recently sent transactions to remember, so that they are recognised as duplicates if the server resends them after a reconnect. 0 disables duplicate detection."),
    outboxd_option("outboxd.server.shutdown.grace.ms", "5000", WAL, Honoured, "Maximum time by which outboxd delays a PostgreSQL shutdown so that events in flight can be confirmed."),
    outboxd_option("outboxd.catch.up.batch.bytes", "268435456", WAL, Honoured, "Amount of WAL in each batch with which outboxd catches up, and the backlog from which it does so. The default is 256 MiB. 0 disables batches."),
    outboxd_option("outboxd.gaps.audit.max.bytes", "2147483648", LOG_BASED, Honoured, "Maximum amount of table data, and of records, that an automatic audit examines after a kill or for a gap. The default is 2 GiB. 0 disables these audits. The audit command has no limit. In a larger PostgreSQL table, an automatic audit does not see new rows that reuse free space near its start. Larger MySQL and SQL Server tables are left to the command. A process runs one audit at a time, and repeats one that has read more than 16 MiB of records only hourly."),
    outboxd_option("outboxd.snapshot.filter", "", WAL_OR_BINLOG, Honoured, "SQL condition for the existing rows that the initial snapshot sends, such as sent_at IS NULL. It keeps the rows that a polling worker has delivered from being sent again. If not set, all rows are sent."),
    outboxd_option("outboxd.snapshot.order.by", "", WAL_OR_BINLOG, Honoured, "Comma-separated list of columns that determine the order of snapshot rows and resent rows. If not set, outboxd uses the best order that the table records."),
    outboxd_option("outboxd.tables.ignored", "", SQL, Honoured, "Regular expressions that match captured non-outbox tables, in the form schema.table. Changes to these tables are skipped, although Debezium would send them. Also use this option to skip the rows of a former outbox table, and for an unlisted table that outboxd takes for a possible outbox. These work tables are ignored anyway, unless table.include.list names them literally: `repack.table_OID` and `repack.log_OID` (pg_repack); `tmp_OID` and `pg_temp_OID` (pg_squeeze, table rewrites); `pgosc_st_TABLE_ID` and `pgosc_at_TABLE_ID` (pg-osc); `partman.template_*` and `public.template_public_*` (pg_partman); and TimescaleDB's compressed chunks, but not its other chunks. So is `pgosc_op_table_TABLE`, the table that pg-osc has replaced, but an event that is written to it is sent or stops delivery."),
    outboxd_option("outboxd.trusted.security.policies", "", SQL_SERVER, Honoured, "Comma-separated list of row-level security policies, in the form schema.policy, whose predicates accept every row for outboxd's user. outboxd cannot verify this. It refuses to query a table that has any other policy."),
    outboxd_option("outboxd.tables.passed.over", "", SQL, Refused("rename it to outboxd.tables.ignored"), "Former name for outboxd.tables.ignored."),
    outboxd_option("outboxd.memory.budget.bytes", "75497472", ALL, Honoured, "Memory for events in flight and read buffers, divided equally among the connectors of a process (OUTBOXD_MEMORY_BUDGET). The default is 72 MiB. If set, it also caps max.queue.size.in.bytes. If connectors set different values, the lowest applies."),
    outboxd_option("outboxd.sharing.topic", "", ALL, Honoured, "In worker mode, makes the replicas share the registered connectors. They divide the partitions of this topic, such as Kafka Connect's offsets topic, in the consumer group GROUP_ID-outboxd. Its records are neither read nor written. If not set, whichever replica first gets a connector's slot, lock or lease keeps it."),
    outboxd_option("outboxd.debezium.version", "", ALL, Honoured, "Version of Debezium that outboxd replaces, from 1.9 to 3.8, such as 2.7 or 2.7.3.Final. It determines the context headers, some types and defaults, the fields of the change envelope, and what ExtractNewRecordState does with deletes. Defaults to 3.6, or to 1.9 for a file that has database.server.name and neither topic.prefix nor the event router."),
    outboxd_option("outboxd.apicurio.converter.version", "", ALL, Honoured, "Version of Apicurio's Avro converter whose defaults apply, 2 or 3. If not set, it is 3 for a URL of version 3 or a Debezium image from 3.6, and otherwise 2."),
    outboxd_option("outboxd.shutdown.timeout.ms", "10000", ALL, Honoured, "Maximum time to wait for events in flight during shutdown."),
    outboxd_option("outboxd.http.host", "127.0.0.1", ALL, Honoured, "Listen address for metrics and health checks (OUTBOXD_HTTP_HOST)."),
    outboxd_option("outboxd.http.verbs", "false", ALL, Honoured, "Whether remote clients may search for events and pause, resume and restart connectors over HTTP. By default, only local clients are allowed to do so. Ignored if OUTBOXD_HTTP_TOKEN is set."),
    outboxd_option("outboxd.http.port", "8080", ALL, Honoured, "Port for metrics and health checks (OUTBOXD_HTTP_PORT). 0 selects a free port, and 'off' disables the listener."),
    outboxd_option("outboxd.ready.max.unacknowledged.ms", "10000", ALL, Honoured, "Maximum time that an event may remain unacknowledged before the connector is reported as not ready."),
];
