//! Azure Event Hubs delivery, against a Kafka broker configured to behave like a namespace.

use crate::config::connectors::{connectors_dir, setup_from_example};
use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::{Setup, run_live_suite};
use crate::support::secured_kafka::{HUB_CONNECTION_STRING, Listener, certificates};
use crate::support::services::{DedicatedKafka, Services, scratch_dir};
use crate::support::topic;

#[tokio::test(flavor = "multi_thread")]
async fn debezium_server_config_needs_only_connection_string_and_hub() {
    let certificates = certificates();
    let path = |name: &str| certificates.join(name).to_str().unwrap().to_owned();
    let services = Services::shared();
    let (_, hub) = HUB_CONNECTION_STRING.rsplit_once("EntityPath=").unwrap();
    let kafka = DedicatedKafka::shared_secured();
    topic::create(&kafka.address(), hub, 4).await;

    let database = TestDatabase::with_outbox(services.with_kafka(&kafka)).await;
    let text =
        std::fs::read_to_string(connectors_dir().join("debezium-server.properties")).unwrap();
    let lines = text
        .lines()
        .filter(|line| !line.starts_with("debezium.sink."));
    let sink_lines = [
        "debezium.sink.type=eventhubs".to_owned(),
        format!("debezium.sink.eventhubs.connectionstring={HUB_CONNECTION_STRING}"),
        format!("debezium.sink.eventhubs.hubname={hub}"),
        "debezium.sink.eventhubs.maxbatchsize=500000".to_owned(),
    ];
    let file = scratch_dir("event-hubs").join("application.properties");
    let lines: Vec<&str> = lines.chain(sink_lines.iter().map(String::as_str)).collect();
    std::fs::write(&file, lines.join("\n")).expect("write the file");
    let make_setup = |overrides: &[&str]| {
        let mut setup = setup_from_example(&database, file.clone());
        setup.set_kafka_address(&kafka.secured_address(Listener::SaslOverTls));
        let ca_setting = format!("producer.override.ssl.ca.location={}", path("root.pem"));
        for argument in overrides.iter().copied().chain([ca_setting.as_str()]) {
            setup
                .arguments
                .extend(["--set".to_owned(), argument.to_owned()]);
        }
        setup
    };

    let mut outboxd = make_setup(&[]).start().await;
    for key in ["CLM-1", "CLM-2", "CLM-3"] {
        database.insert_event(key, "{}").await;
    }
    database
        .execute(
            "ALTER TABLE outbox ALTER payload DROP NOT NULL;
             INSERT INTO outbox VALUES (gen_random_uuid(), 'claim', 'CLM-4', 't', NULL)",
        )
        .await;
    database.wait_for_confirmed_lsn().await;
    let records = topic::read_all(&kafka.address(), hub);
    let mut keys: Vec<String> = records.iter().map(topic::Record::key_text).collect();
    keys.sort();
    assert_eq!(
        keys,
        ["CLM-1", "CLM-2", "CLM-3"],
        "the null payload should be skipped"
    );
    assert!(
        records
            .iter()
            .all(|record| record.header("eventType").is_some())
    );
    assert_eq!(outboxd.stop().await, 0);
    let log = outboxd.log();
    assert!(!log.contains("s3cret"), "{log}");

    let by_key = "debezium.sink.eventhubs.partitionkey=everything";
    let mut partitions = Vec::new();
    for (setting, number) in [(by_key, 6), ("debezium.sink.eventhubs.partitionid=2", 9)] {
        let mut outboxd = make_setup(&[setting]).start().await;
        for key in ["CLM-1", "CLM-2", "CLM-3"] {
            database.insert_event(key, "{}").await;
        }
        database.wait_for_confirmed_lsn().await;
        assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
        let mut records = topic::read_all(&kafka.address(), hub);
        assert_eq!(records.len(), number);
        records.sort_by_key(|record| record.timestamp);
        let last = records
            .iter()
            .skip(number - 3)
            .map(|record| record.partition);
        let last: std::collections::HashSet<i32> = last.collect();
        assert_eq!(last.len(), 1, "all records should be in one partition");
        partitions.extend(last);
    }
    assert_eq!(partitions[1], 2);
}

/// A Kafka broker with the authentication, permissions and limits of an Event Hubs namespace (see
/// "Event Hubs quotas and limits" in the Azure documentation).
pub(crate) struct MockNamespace {
    kafka: DedicatedKafka,
    ca_path: String,
}

pub(crate) const CONNECTION_STRING: &str =
    "Endpoint=sb://claims/;SharedAccessKeyName=send;SharedAccessKey=s3cret+/==";

impl MockNamespace {
    /// Starts a namespace whose connection string may only send, and whose idle timeout is shorter than
    /// the interval of any periodic request from outboxd.
    pub(crate) fn start() -> Self {
        let namespace =
            Self::start_with(&["super.users=User:ANONYMOUS", "connections.max.idle.ms=1500"]);
        let rule = "--add --allow-principal User:$ConnectionString --operation Write --operation Describe --topic *";
        namespace
            .kafka
            .run_tool("acls", &Vec::from_iter(rule.split(' ')));
        namespace
    }

    fn start_with(properties: &[&str]) -> Self {
        let certificates = certificates();
        let path = |name: &str| certificates.join(name).to_str().unwrap().to_owned();
        let plain = "org.apache.kafka.common.security.plain.PlainLoginModule required";
        let listener = "listener.name.proxied";
        let settings = [
            "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,PROXIED:SASL_SSL,CONTROLLER:PLAINTEXT".to_owned(),
            format!("{listener}.ssl.keystore.type=PEM"),
            format!("{listener}.ssl.keystore.location={}", path("store.pem")),
            format!("{listener}.sasl.enabled.mechanisms=PLAIN"),
            format!("{listener}.plain.sasl.jaas.config={plain} user_$ConnectionString=\"{CONNECTION_STRING}\";"),
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer".to_owned(),
            "auto.create.topics.enable=false".to_owned(),
            "socket.request.max.bytes=1046528".to_owned(),
            "message.max.bytes=1046528".to_owned(),
        ];
        let settings = settings
            .iter()
            .map(String::as_str)
            .chain(properties.iter().copied());
        let arguments = settings.flat_map(|setting| ["--prop", setting]);
        let kafka = DedicatedKafka::start_with(&arguments.collect::<Vec<_>>());
        Self {
            kafka,
            ca_path: path("root.pem"),
        }
    }

    /// Returns a connector with the plain Kafka settings for Event Hubs.
    fn setup(&self, database: &TestDatabase, connection_string: &str) -> Setup {
        let mut setup = Setup::new(database);
        self.configure_sink(&mut setup, connection_string);
        // With shortened probe intervals no connection would ever be idle.
        setup.use_real_timers();
        setup
    }

    /// Configures the connector to send to this namespace with the given connection string.
    pub(crate) fn configure_sink(&self, setup: &mut Setup, connection_string: &str) {
        setup.set_kafka_address(&self.kafka.second_address());
        setup.set("outboxd.kafka.preset", "event-hubs");
        for (name, value) in [
            ("sasl.mechanism", "PLAIN"),
            ("sasl.username", "$ConnectionString"),
            ("sasl.password", connection_string),
            ("ssl.ca.location", &self.ca_path),
            ("statistics.interval.ms", "500"),
        ] {
            setup.set(&format!("producer.override.{name}"), value);
        }
    }

    /// Returns the unauthenticated address that tests use to read and create topics.
    pub(crate) fn address(&self) -> String {
        self.kafka.address()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn namespace_limits_disconnects_and_rejections_lose_no_events() {
    let namespace = MockNamespace::start();
    let kafka = namespace.kafka.address();
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&namespace.kafka)).await;
    let events = format!("{}.claim.events", database.name);
    let mut compressed = namespace.setup(&database, CONNECTION_STRING);
    compressed.set("producer.override.compression.type", "zstd");
    let (code, output) = compressed.run_until_exit();
    assert_eq!(code, 2, "{output}");
    assert!(
        output.contains("accepts only uncompressed or gzip batches"),
        "{output}"
    );

    // A wrong key.
    let wrong = CONNECTION_STRING.replace("s3cret", "wr0ng");
    let mut outboxd = namespace.setup(&database, &wrong).start().await;
    let output = outboxd.wait_for_ready_status(503).await;
    assert!(output.to_lowercase().contains("authentication"), "{output}");
    assert_eq!(outboxd.stop().await, 0);
    assert!(!outboxd.log().contains("wr0ng"), "{}", outboxd.log());

    // A hub that does not exist.
    let outboxd = namespace.setup(&database, CONNECTION_STRING).start().await;
    database.insert_event("CLM-1", "{}").await;
    let output = outboxd.wait_for_ready_status(503).await;
    let output = match output.contains(&events) {
        true => output,
        false => {
            eventually("readiness names the missing hub", async || {
                let (_, body) = outboxd.get("/health/ready").await;
                body.contains(&events).then_some(body)
            })
            .await
        }
    };
    assert!(output.contains("create the topic"), "{output}");
    topic::create(&kafka, &events, 2).await;
    database.wait_until_confirmed().await;
    outboxd.wait_for_ready_status(200).await;

    // The broker closes idle connections.
    let disconnects = async || {
        let (_, report) = outboxd.get("/report").await;
        let report: serde_json::Value = serde_json::from_str(&report).expect("JSON");
        let brokers = report["connectors"][0]["client"]["brokers"]
            .as_array()
            .cloned();
        let brokers = brokers.unwrap_or_default();
        let disconnects = brokers
            .iter()
            .map(|broker| broker["connections"][1].as_i64());
        disconnects.flatten().sum::<i64>()
    };
    let before = disconnects().await;
    let warnings_before = outboxd.log().matches("Not delivering").count();
    eventually("idle connections are closed", async || {
        (disconnects().await >= before + 2).then_some(())
    })
    .await;
    assert_eq!(outboxd.get("/health/ready").await.0, 200);
    database.insert_event("CLM-2", "{}").await;
    database.wait_until_confirmed().await;
    assert_eq!(
        outboxd.log().matches("Not delivering").count(),
        warnings_before
    );

    // An event that exceeds the request size limit is detected before it is sent.
    let large = format!(r#"{{"text": "{}"}}"#, "x".repeat(1_020_000));
    let id = database.insert_event("CLM-3", &large).await.to_string();
    let output = eventually("readiness names the oversized event", async || {
        let (_, body) = outboxd.get("/health/ready").await;
        body.contains(&id).then_some(body)
    })
    .await;
    println!("too large: {}", &output[..output.len().min(400)]);
    assert_eq!(topic::count(&kafka, &events), 2);
}

/// Event Hubs throttles a namespace that has exhausted its throughput units.
#[tokio::test(flavor = "multi_thread")]
async fn throttling_is_reported_as_metric_not_error() {
    let kafka = DedicatedKafka::shared_secured();
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let quota = ["--alter", "--add-config", "producer_byte_rate=20000"];
    let entity = ["--entity-type", "clients", "--entity-name", &database.name];
    kafka.run_tool("configs", &[quota.as_slice(), &entity].concat());
    let mut setup = Setup::new(&database);
    setup.set("producer.override.client.id", &database.name);
    setup.set("producer.override.statistics.interval.ms", "200");
    let outboxd = setup.start().await;
    let address = kafka.address();
    let series = eventually("the broker throttles", async || {
        let payload = format!(r#"{{"text": "{}"}}"#, "x".repeat(20_000));
        database.insert_event("CLM-1", &payload).await;
        let (_, metrics) = outboxd.get("/metrics").await;
        let line = metrics.lines().find(|line| {
            let value = line
                .rsplit(' ')
                .next()
                .and_then(|text| text.parse::<f64>().ok());
            line.starts_with("outboxd_broker_throttle_seconds")
                && value.is_some_and(|value| value > 0.0)
        });
        line.map(str::to_owned)
    })
    .await;
    assert!(series.contains(&address), "{series}");
    assert_eq!(
        outboxd
            .metric(r#"outboxd_errors_total,class="rewind""#)
            .await,
        Some(0.0)
    );
    assert!(
        outboxd.warnings_except_timeouts().is_empty(),
        "{:?}",
        outboxd.warnings_except_timeouts()
    );
}

#[test]
fn live_suite_passes_and_leaves_the_namespace_unchanged() {
    let namespace = MockNamespace::start_with(&["allow.everyone.if.no.acl.found=true"]);
    let variables = [
        ("URL", CONNECTION_STRING),
        ("BROKER", &namespace.kafka.second_address()),
        ("CERTIFICATE", &namespace.ca_path),
    ];
    run_live_suite("eventhubs", &variables).assert_exit(0, &["3 passed, 0 failed"]);

    let topics = topic::list(&namespace.address());
    assert!(
        topics.iter().all(|topic| topic.starts_with("__")),
        "{topics:?}"
    );
}
