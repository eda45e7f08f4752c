//! Tests for loading configurations, and their shared fixtures.

mod advice;
mod avro;
mod azure;
mod chain;
mod containers;
mod cosmos;
mod cosmos_client;
mod drop_in;
mod encodings;
mod exactly_once;
mod explanations;
mod findings;
mod forms;
mod identity;
mod ignored_lines;
mod jaas_file;
mod layers;
mod limits;
mod mapping;
mod message;
mod mounted;
mod multiple_connectors;
mod mysql;
mod narrowing;
pub(super) mod option_matrix;
mod rabbitmq;
mod readers;
mod registration;
mod released;
mod reshape;
mod runtime;
mod scripts;
mod secrets;
mod selection;
mod server;
mod service_bus;
mod sources;
mod spelling;
mod sqlserver;
mod strimzi;
mod tls;
mod tracing;
mod unrouted;
pub(super) mod upstream;
mod workers;
mod yaml;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use secrecy::ExposeSecret;
use tempfile::TempDir;

use super::origin::Layer;
use super::*;
use crate::convert::{Converter, DecimalFormat, Role};
use crate::model::TableName;
use crate::router::{MissingColumn, OnUpdate, Place};
use crate::sink::KafkaOptions;
use crate::source::postgres::{
    Authorities, Password, PublicationAutocreate, SnapshotMode, SslMode,
};
use std::time::Duration;

/// A typical Debezium outbox connector.
const CLAIMS_JSON: &str = r#"{"name": "claims-outbox-connector", "config": {
  "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
  "database.hostname": "localhost", "database.port": "5432", "database.user": "debezium",
  "database.password": "${file:/secrets/db.properties:password}", "database.dbname": "claims", "database.sslmode": "require",
  "topic.prefix": "claims-db", "plugin.name": "pgoutput", "slot.name": "claims_outbox_slot",
  "publication.name": "claims_outbox_pub", "publication.autocreate.mode": "filtered",
  "table.include.list": "public.outbox", "tombstones.on.delete": "false",
  "transforms": "outbox", "transforms.outbox.type": "io.debezium.transforms.outbox.EventRouter",
  "transforms.outbox.table.field.event.id": "id", "transforms.outbox.table.field.event.key": "aggregate_id",
  "transforms.outbox.table.field.event.type": "type", "transforms.outbox.table.field.event.payload": "payload",
  "transforms.outbox.route.by.field": "aggregate_type",
  "transforms.outbox.route.topic.replacement": "claims.${routedByValue}.events",
  "transforms.outbox.table.fields.additional.placement": "type:header:eventType"}}"#;

const CLAIMS_PROPERTIES: &str = r"name=claims-outbox-connector
connector.class = io.debezium.connector.postgresql.PostgresConnector
database.hostname = localhost
database.port = 5432
database.user = debezium
database.password = ${file:/secrets/db.properties:password}
database.dbname = claims
database.sslmode = require
topic.prefix = claims-db
plugin.name = pgoutput
slot.name = claims_outbox_slot
publication.name = claims_outbox_pub
publication.autocreate.mode = filtered
table.include.list = public.outbox
tombstones.on.delete = false
transforms = outbox
transforms.outbox.type = io.debezium.transforms.outbox.EventRouter
transforms.outbox.table.field.event.id = id
transforms.outbox.table.field.event.key = aggregate_id
transforms.outbox.table.field.event.type = type
transforms.outbox.table.field.event.payload = payload
transforms.outbox.route.by.field = aggregate_type
transforms.outbox.route.topic.replacement = claims.${routedByValue}.events
transforms.outbox.table.fields.additional.placement = type:header:eventType
";

/// The minimal connector settings, written to the file in alphabetical order starting at line 2.
const MINIMAL_SETTINGS: [(&str, &str); 8] = [
    ("connector.class", "PostgresConnector"),
    ("database.dbname", "claims"),
    ("database.hostname", "db"),
    ("database.user", "relay"),
    ("table.include.list", "public.outbox"),
    ("topic.prefix", "claims-db"),
    ("transforms", "outbox"),
    (
        "transforms.outbox.type",
        "io.debezium.transforms.outbox.EventRouter",
    ),
];

/// Returns the minimal settings with one line each, in this format.
fn lines(format: impl Fn(&str, &str) -> String) -> String {
    let lines = MINIMAL_SETTINGS.map(|(key, value)| format(key, value) + "\n");
    lines.concat()
}

/// A connector file and an optional worker file in a temporary directory, with `--set` overrides
/// and environment variables.
struct ConfigFixture {
    dir: TempDir,
    connector: PathBuf,
    worker: Option<PathBuf>,
    overrides: Vec<String>,
    variables: Vec<(&'static str, String)>,
}

impl ConfigFixture {
    fn new_key(file: &str, text: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let connector = dir.path().join(file);
        std::fs::write(&connector, text).unwrap();
        Self {
            dir,
            connector,
            worker: None,
            overrides: Vec::new(),
            variables: vec![("SECRET", "hunter2".to_owned())],
        }
    }

    /// Creates a fixture from [`MINIMAL_SETTINGS`] with changes. An empty value removes a key.
    fn minimal(changes: &[(&str, &str)]) -> Self {
        let mut pairs = BTreeMap::from(MINIMAL_SETTINGS);
        for &(key, value) in changes {
            if value.is_empty() {
                pairs.remove(key)
            } else {
                pairs.insert(key, value)
            };
        }
        let pairs: Vec<String> = pairs
            .iter()
            .map(|(key, value)| format!("  {key:?}: {value:?}"))
            .collect();
        Self::new_key("c.json", &format!("{{\n{}\n}}", pairs.join(",\n")))
    }

    fn worker(mut self, text: &str) -> Self {
        let worker = self.dir.path().join("worker.properties");
        std::fs::write(&worker, text).unwrap();
        self.worker = Some(worker);
        self
    }

    fn set(mut self, argument: &str) -> Self {
        self.overrides.push(argument.to_owned());
        self
    }

    fn variable(mut self, name: &'static str, value: &str) -> Self {
        self.variables.push((name, value.to_owned()));
        self
    }

    /// Loads the configuration and drops the warnings about a missing worker file.
    fn load(&self) -> Result<LoadedConnector, ConfigErrors> {
        let mut loaded = self.load_with_all_warnings()?;
        let is_worker_warning = |finding: &ConfigFinding| finding.remedy.contains("--worker FILE");
        loaded
            .warnings
            .retain(|finding| !is_worker_warning(finding));
        Ok(loaded)
    }

    fn load_with_all_warnings(&self) -> Result<LoadedConnector, ConfigErrors> {
        let environment: Environment = self.variables.iter().cloned().collect();
        load_connector(
            &self.connector,
            self.worker.as_deref(),
            &self.overrides,
            &environment,
        )
    }

    /// Returns the configuration, ignoring any warnings.
    fn config_ignoring_warnings(&self) -> PostgresSettings {
        self.load().unwrap().config.into_postgres().unwrap()
    }

    /// Returns the configuration and asserts that there are no warnings.
    fn config(&self) -> PostgresSettings {
        let loaded = self.load().unwrap();
        assert_eq!(loaded.warnings, [], "warnings");
        loaded.config.into_postgres().unwrap()
    }

    fn format_findings(&self, findings: &[ConfigFinding]) -> Vec<String> {
        let dir = format!("{}/", self.dir.path().display());
        findings
            .iter()
            .map(|finding| finding.to_string().replace(&dir, ""))
            .collect()
    }

    fn problems(&self) -> Vec<String> {
        self.format_findings(self.load().unwrap_err().problems())
    }

    /// Returns the problems for which `adopt` refuses the configuration.
    fn unverified(&self) -> Vec<String> {
        let environment: Environment = self.variables.iter().cloned().collect();
        let worker = self.worker.as_deref();
        match load_verified(&self.connector, worker, &self.overrides, &environment) {
            Ok(_) => Vec::new(),
            Err(errors) => self.format_findings(errors.problems()),
        }
    }

    fn warnings(&self) -> Vec<String> {
        self.format_findings(&self.load().unwrap().warnings)
    }
}

/// Returns the options of the sink, which must be of this type.
fn sink_options<T: 'static>(config: &Settings) -> &T {
    let driver: &dyn std::any::Any = &*config.sink;
    driver.downcast_ref().expect("another type of sink")
}

fn kafka_settings(config: &Settings) -> (&str, BTreeMap<&str, &str>) {
    let kafka_settings: &KafkaOptions = sink_options(config);
    let properties = kafka_settings
        .properties
        .iter()
        .map(|(name, value)| (name.as_str(), value.as_str()));
    (&kafka_settings.bootstrap_servers, properties.collect())
}

fn password(password: &Option<Password>) -> String {
    let Some(Password::Text(password)) = password else {
        panic!("no password")
    };
    password.expose_secret().to_owned()
}

#[test]
fn typical_debezium_connector_loads_unchanged() {
    for (file, text) in [
        ("claims.json", CLAIMS_JSON),
        ("claims.properties", CLAIMS_PROPERTIES),
    ] {
        let mut fixture = ConfigFixture::new_key(file, text);
        let secrets = fixture.dir.path().join("db.properties");
        std::fs::write(&secrets, "password=hunter2").unwrap();
        let text = text.replace("/secrets/db.properties", &secrets.to_string_lossy());
        std::fs::write(&fixture.connector, text).unwrap();
        let config = fixture.config();
        assert_eq!(config.name, "claims-outbox-connector");
        assert_eq!(config.topic_prefix, "claims-db");
        assert_eq!(
            config.context_headers,
            Some(ContextHeaders {
                logical_name: "claims-db".to_owned()
            })
        );
        let source = &config.source;
        assert_eq!(source.servers.to_string(), "localhost:5432");
        assert_eq!(
            (source.user.as_str(), source.database.as_str()),
            ("debezium", "claims")
        );
        assert_eq!(password(&source.password), "hunter2");
        assert_eq!(source.tls.mode, SslMode::Require);
        assert_eq!(source.slot.as_str(), "claims_outbox_slot");
        assert_eq!(source.publication.as_str(), "claims_outbox_pub");
        assert_eq!(source.autocreate, PublicationAutocreate::Filtered);
        assert_eq!(source.snapshot, SnapshotMode::Initial);
        assert_eq!(source.status_interval, Duration::from_secs(10));
        let outbox = TableName {
            schema: "public".to_owned(),
            name: "outbox".to_owned(),
        };
        assert_eq!(source.tables.includes(&outbox), Ok(true));
        let router = &config.router;
        assert_eq!(
            (router.id_column.as_str(), router.key_column.as_str()),
            ("id", "aggregate_id")
        );
        assert_eq!(
            (router.payload_column.as_str(), router.route_column.as_str()),
            ("payload", "aggregate_type")
        );
        assert_eq!(
            router.topic_for("claim").unwrap().as_str(),
            "claims.claim.events"
        );
        let placements: Vec<_> = router
            .placements
            .iter()
            .map(|placement| (&*placement.column, placement.place, &*placement.name))
            .collect();
        assert_eq!(placements, [("type", Place::Header, "eventType")]);
        assert_eq!(
            (router.missing_column, router.on_update),
            (MissingColumn::Error, OnUpdate::Warn)
        );
        for (converter, role) in [
            (&config.convert.key, Role::Key),
            (&config.convert.value, Role::Value),
            (&config.convert.header, Role::Header),
        ] {
            assert_eq!(*converter, Converter::plain(role));
        }
        assert_eq!(kafka_settings(&config), ("localhost:9092", BTreeMap::new()));
        let delivery = config.delivery;
        assert_eq!(
            (delivery.max_queue_size, delivery.max_queue_bytes),
            (8192, 64 << 20)
        );
        assert_eq!(delivery.resume_transactions, 65_536);
        assert_eq!(delivery.shutdown_timeout, Duration::from_secs(10));

        // `--set` overrides the file's value, so the file's provider is not called.
        std::fs::remove_file(&secrets).unwrap();
        fixture = fixture
            .set("database.password= p=1 ")
            .set("database.port=1")
            .set("database.port=15432");
        let source = fixture.config().source;
        assert_eq!(password(&source.password), " p=1 ");
        assert_eq!(source.servers.to_string(), "localhost:15432");
    }
}

#[test]
fn omitted_options_use_debezium_defaults() {
    let config = ConfigFixture::minimal(&[]).config();
    assert_eq!(config.name, "c");
    let source = &config.source;
    assert_eq!(
        (source.slot.as_str(), source.publication.as_str()),
        ("debezium", "dbz_publication")
    );
    assert_eq!(source.servers.to_string(), "db:5432");
    assert_eq!(source.tls.mode, SslMode::Prefer);
    assert_eq!(source.autocreate, PublicationAutocreate::Unsaid);
    assert!(source.password.is_none());
    assert_eq!(config.router.key_column, "aggregateid");
    assert_eq!(
        config.router.topic_for("Order").unwrap().as_str(),
        "outbox.event.Order"
    );
}

#[test]
fn sslrootcert_affects_sslmode_as_in_libpq() {
    let tls =
        |changes: &[(&str, &str)]| ConfigFixture::minimal(changes).config().source.options.tls;
    let root_cert_key = "database.sslrootcert";
    let system = tls(&[(root_cert_key, "system")]);
    assert_eq!(
        (system.mode, system.authorities),
        (SslMode::VerifyFull, Authorities::System)
    );
    let file = tls(&[(root_cert_key, "ca.pem"), ("database.sslmode", "verify-ca")]);
    assert_eq!(
        (file.mode, file.authorities),
        (SslMode::VerifyCa, Authorities::File("ca.pem".into()))
    );
    let problems =
        ConfigFixture::minimal(&[(root_cert_key, "system"), ("database.sslmode", "require")])
            .problems();
    assert!(problems[0].contains("too weak"), "{problems:?}");
}

#[test]
fn missing_column_option_accepts_both_names() {
    let (new_key, old_key) = (
        "transforms.outbox.table.field.additional.missing",
        "transforms.outbox.table.fields.additional.error.on.missing",
    );
    for (changes, expected) in [
        (&[(new_key, " IGNORE ")][..], MissingColumn::Ignore),
        (&[(old_key, "false")], MissingColumn::Ignore),
        (
            &[(new_key, "ignore"), (old_key, "false")],
            MissingColumn::Ignore,
        ),
        (&[(old_key, "true")], MissingColumn::Error),
    ] {
        assert_eq!(
            ConfigFixture::minimal(changes)
                .config()
                .router
                .missing_column,
            expected,
            "{changes:?}"
        );
    }
    assert!(
        ConfigFixture::minimal(&[(new_key, "error"), (old_key, "false")]).problems()[0]
            .contains("conflicts with")
    );
}

#[test]
fn skipped_updates_never_stop_the_router() {
    let behaviour = ("transforms.outbox.table.op.invalid.behavior", "fatal");
    assert_eq!(
        ConfigFixture::minimal(&[behaviour])
            .config()
            .router
            .on_update,
        OnUpdate::Fatal
    );
    let fixture = ConfigFixture::minimal(&[behaviour, ("skipped.operations", "t,u")]);
    assert_eq!(fixture.config().router.on_update, OnUpdate::Warn);
}

#[test]
fn ipv6_listen_address_accepts_brackets() {
    for host in ["::1", "[::1]"] {
        let config = ConfigFixture::minimal(&[("outboxd.http.host", host)]).config();
        assert_eq!(
            config.common.http.map(|http| http.host).as_deref(),
            Some("::1")
        );
    }
}

/// Reloading returns the current connection settings after the secret files change.
#[test]
fn credentials_are_reloaded_with_related_settings() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("login.properties");
    let write = |version: u32| {
        let text = format!(
            "host=db{version}\nuser=u{version}\npassword=secret{version}\nbrokers=kafka{version}:9092\n"
        );
        std::fs::write(&file, text).unwrap();
    };
    write(1);
    let reference = |key: &str| format!("${{file:{}:{key}}}", file.display());
    let jaas = format!(
        "x.PlainLoginModule required username=\"{}\" password=\"{}\";",
        reference("user"),
        reference("password")
    );
    let config = ConfigFixture::minimal(&[
        ("database.hostname", &reference("host")),
        ("database.user", &reference("user")),
        ("database.password", &reference("password")),
        ("producer.override.bootstrap.servers", &reference("brokers")),
        ("producer.override.sasl.mechanism", "PLAIN"),
        ("producer.override.sasl.jaas.config", &jaas),
        ("producer.override.batch.size", "1000"),
    ])
    .config();
    write(2);
    let renewal = config.source.renewal.as_ref().unwrap();
    let source = renewal.read(&config.source).unwrap();
    assert_eq!(source.servers.to_string(), "db2:5432");
    assert_eq!(source.user, "u2");
    assert_eq!(password(&source.password), "secret2");
    let mut original_options = sink_options::<KafkaOptions>(&config).clone();
    // Simulate a value derived from a topic's configuration.
    original_options
        .properties
        .push(("batch.size".to_owned(), "500".to_owned()));
    let renewal = original_options.renewal.clone().unwrap();
    let reloaded = renewal.read(&original_options).unwrap();
    assert_eq!(reloaded.bootstrap_servers, "kafka2:9092");
    let property = |name: &str| {
        let mut properties = reloaded.properties.iter().rev();
        let property = properties.find(|(property_name, _)| property_name == name);
        property.map(|(_, value)| value.as_str())
    };
    assert_eq!(property("sasl.username"), Some("u2"));
    assert_eq!(property("sasl.password"), Some("secret2"));
    assert_eq!(property("batch.size"), Some("500"));

    // The file is partially written, then deleted.
    std::fs::write(&file, "user=\npassword=secret3\n").unwrap();
    let result = config.source.renewal.as_ref().unwrap();
    let result = result.read(&config.source).unwrap_err();
    assert!(
        result.contains("database.") && !result.contains("secret3"),
        "{result}"
    );
    std::fs::remove_file(&file).unwrap();
    let result = renewal.read(&original_options).unwrap_err();
    assert!(result.contains("could not read file"), "{result}");
}
