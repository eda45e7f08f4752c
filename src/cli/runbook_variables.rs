//! Values for the variables in runbook commands, and the tags that select the steps.

use std::path::Path;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use super::verdict;
use crate::config::{Connector, PoisonPolicy};
use crate::driver;
use crate::model::{RegistryApi, SourceKind};
use crate::ops::RunbookVariables;
use crate::relay::recovery_command::absolute_argument;

/// Returns the values of the runbook variables for a connector.
pub(super) fn runbook_variables(config: &Connector) -> RunbookVariables {
    let mut variables = RunbookVariables::new();
    let mut add = |name, value: String| {
        if !value.is_empty() {
            variables.insert(name, value);
        }
    };
    let to_absolute = |path: &Path| absolute_argument(path).to_string_lossy().into_owned();
    // A configuration that comes only from environment variables has no file.
    if !config.file.as_os_str().is_empty() {
        add("FILE", to_absolute(&config.file));
    }
    if let Some(worker) = &config.worker {
        add("OUTBOXD_WORKER", to_absolute(worker));
    }
    add("NAME", encode_path_segment(&config.name));
    if let Some(address) = verdict::local_address(config) {
        add("OUTBOXD", format!("http://{address}"));
    }
    if let PoisonPolicy::DeadLetter(topic) = &config.poison {
        add("DEAD_LETTERS", topic.to_string());
    }
    if let Some(converter) = config.avro.value.as_ref().or(config.avro.key.as_ref())
        && converter.registry.api == RegistryApi::Confluent
        && let Some(url) = converter.registry.urls.first()
    {
        add("REGISTRY", url.clone());
    }

    let endpoint = config.sink.endpoint();
    add("sink", endpoint.system.to_owned());
    add("BROKERS", endpoint.brokers.unwrap_or_default());
    for (name, value) in config.sink.runbook_variables() {
        add(name, value);
    }

    let (database, method) = source_tags(config.source().kind());
    add("database", database.to_owned());
    add("method", method.to_owned());
    for (name, value) in driver::select(config).runbook_variables() {
        add(name, value);
    }
    variables
}

/// Returns the runbooks' tags for the database, and for the method by which it is read.
const fn source_tags(kind: SourceKind) -> (&'static str, &'static str) {
    match kind {
        SourceKind::PostgresLog => ("postgresql", "wal"),
        SourceKind::PostgresPoll => ("postgresql", "poll"),
        SourceKind::SqlServerCdc => ("sqlserver", "cdc"),
        SourceKind::SqlServerPoll => ("sqlserver", "poll"),
        SourceKind::MySqlBinlog => ("mysql", "binlog"),
        SourceKind::MySqlPoll => ("mysql", "poll"),
        SourceKind::Cosmos => ("cosmos", "poll"),
    }
}

/// Percent-encodes a URL path segment.
fn encode_path_segment(name: &str) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC
        .remove(b'-')
        .remove(b'_')
        .remove(b'.')
        .remove(b'~');
    utf8_percent_encode(name, RESERVED).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ops::Runbook;

    const DATABASE: &str = "topic.prefix=a\ndatabase.hostname=db\ndatabase.user=relay\ndatabase.password=p
table.include.list=app.outbox\ntransforms=r\ntransforms.r.type=io.debezium.transforms.outbox.EventRouter";
    const COSMOS: &str = "connector.class=com.azure.cosmos.kafka.connect.CosmosSourceConnector
azure.cosmos.account.endpoint=https://db\nazure.cosmos.account.key=a2V5
azure.cosmos.source.database.name=app\nazure.cosmos.source.containers.includedList=outbox";
    const SINKS: [(&str, &str); 5] = [
        ("kafka", "bootstrap.servers=broker:9092"),
        (
            "eventhubs",
            "bootstrap.servers=a.servicebus.windows.net:9093\noutboxd.kafka.login=azure",
        ),
        (
            "rabbitmq",
            "outboxd.sink.type=rabbitmq\noutboxd.rabbitmq.url=amqp://u:p@broker",
        ),
        (
            "servicebus",
            "outboxd.sink.type=servicebus\noutboxd.servicebus.connection.string=Endpoint=sb://broker/;SharedAccessKeyName=a;SharedAccessKey=b",
        ),
        ("stdout", "outboxd.sink.type=stdout"),
    ];
    /// Texts that a connector's runbooks contain if, and only if, it has one of these tags.
    const STEPS: &[(&str, &[&str])] = &[
        ("postgresql", &["psql", "export PG"]),
        ("wal", &["pg_", "DROP PUBLICATION"]),
        ("binlog", &["SET PERSIST", "FLUSH BINARY LOGS"]),
        ("cdc", &["sp_cdc"]),
        ("sqlserver", &["`KILL`", "ALTER LOGIN"]),
        ("cosmos", &["request_units", "outboxd-lease-"]),
        ("poll", &["outboxd dead", "## A polled outbox"]),
        ("wal binlog cdc", &["outboxd gaps"]),
        ("binlog cdc", &["## The stored position"]),
        ("kafka", &[".sh ", "--bootstrap-server"]),
        ("kafka eventhubs", &["--all --send"]),
        ("eventhubs", &["throughput units"]),
        ("rabbitmq", &["rabbitmqctl", "rabbitmq-diagnostics"]),
        ("servicebus", &["messaging units"]),
    ];
    /// The variables whose values these connectors' configurations do not have.
    const UNKNOWN: &str = "AGGREGATE CONNECT DEAD_LETTERS GAP GRANTS ID KAFKA_USER LSN NEW_NAME NEW_PASSWORD OFFSETS \
        OTHER_PID OUTBOXD_HTTP_TOKEN OWNER PID POSITION REASON REGISTRY SECRET SINCE SUBJECT TIME_COLUMN TOPIC \
        TRANSACTION_PID WORKER";

    fn load(text: &str) -> Connector {
        let file = tempfile::NamedTempFile::with_suffix(".properties").unwrap();
        std::fs::write(&file, text).unwrap();
        let loaded = crate::config::load_connector(file.path(), None, &[], &Default::default());
        loaded.unwrap().config
    }

    fn source_settings(database: &str, method: &str) -> String {
        let class = match database {
            "postgresql" => "PostgresConnector\ndatabase.dbname=app",
            "sqlserver" => "SqlServerConnector\ndatabase.names=app",
            "mysql" => "MySqlConnector",
            _ => return COSMOS.to_owned(),
        };
        let mode = if method == "poll" {
            "outboxd.source.mode=poll"
        } else {
            ""
        };
        format!("connector.class={class}\n{DATABASE}\n{mode}")
    }

    fn assert_runbooks_fit(variables: &RunbookVariables, tags: [&str; 3]) {
        let mut all = String::new();
        for name in Runbook::names().chain(["README"]) {
            let text = Runbook::find(Some(name)).unwrap().text(variables);
            let has_step = text.contains("```sh") || text.contains(".md");
            assert!(has_step && !text.contains("<!--"), "{tags:?}: {text}");
            all.push_str(&text);
        }

        for (owners, steps) in STEPS {
            let is_own = owners.split(' ').any(|owner| tags.contains(&owner));
            for step in *steps {
                assert_eq!(all.contains(step), is_own, "{tags:?}: {step}");
            }
        }

        for rest in all.split('$').skip(1) {
            let letters = rest.trim_start_matches('{').chars();
            let name: String = letters
                .take_while(|c| matches!(c, 'A'..='Z' | '_'))
                .collect();
            let is_unknown = UNKNOWN.split(' ').any(|unknown| unknown == name);
            assert!(name.is_empty() || is_unknown, "{tags:?}: ${name}");
        }
    }

    #[test]
    fn every_source_and_sink_gets_its_own_steps_and_values() {
        for (database, method) in SourceKind::ALL.map(source_tags) {
            let source = source_settings(database, method);
            for (sink, settings) in SINKS {
                let config = load(&format!("name=a\n{source}\n{settings}"));
                assert_runbooks_fit(&runbook_variables(&config), [database, method, sink]);
            }
        }
    }

    #[test]
    fn runbook_names_the_connectors_table_column_and_options() {
        let text = "debezium.sink.type=kafka
debezium.sink.kafka.producer.bootstrap.servers=localhost:9092
debezium.source.connector.class=PostgresConnector
debezium.source.topic.prefix=a
debezium.source.database.hostname=db
debezium.source.database.dbname=claims
debezium.source.database.user=relay
debezium.source.table.include.list=billing.events
debezium.transforms=r
debezium.transforms.r.type=io.debezium.transforms.outbox.EventRouter
debezium.transforms.r.table.field.event.id=event_id";
        let config = load(text);
        let _spelling = config.spelling.enter();
        let runbook = Runbook::find(Some("poison-event")).unwrap();
        let text = runbook.text(&runbook_variables(&config));
        for expected in [
            "FROM billing.events outbox_row,",
            "WHERE outbox_row.event_id = ",
            "`debezium.sink.kafka.producer.max.request.size=",
        ] {
            assert!(text.contains(expected), "{text}");
        }
    }

    #[test]
    fn names_are_escaped_for_urls() {
        assert_eq!(encode_path_segment("claims-outbox"), "claims-outbox");
        assert_eq!(encode_path_segment("a b/ü"), "a%20b%2F%C3%BC");
    }
}
