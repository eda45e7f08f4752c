//! Debezium Server's file for Azure Event Hubs, against a broker that lets in as a namespace does.

use crate::config::connectors::{folder, of_file};
use crate::sinks::kafka_tls::certificates;
use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::Setup;
use crate::support::services::{OwnKafka, Services, scratch};
use crate::support::topic;

const CONNECTION: &str = "Endpoint=sb://claims.servicebus.windows.net/;SharedAccessKeyName=send;SharedAccessKey=s3cret+/==;EntityPath=";

#[tokio::test(flavor = "multi_thread")]
async fn a_connection_string_and_a_hub_are_all_that_has_to_be_said() {
    let certificates = certificates();
    let path = |name: &str| certificates.join(name).to_str().unwrap().to_owned();
    let services = Services::shared();
    let hub = format!("hub-{}", uuid::Uuid::new_v4().simple());
    let connection = format!("{CONNECTION}{hub}");
    let plain = "org.apache.kafka.common.security.plain.PlainLoginModule required";
    let listener = "listener.name.proxied";
    let settings = [
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,PROXIED:SASL_SSL,CONTROLLER:PLAINTEXT"
            .to_owned(),
        format!("{listener}.ssl.keystore.type=PEM"),
        format!("{listener}.ssl.keystore.location={}", path("store.pem")),
        format!("{listener}.sasl.enabled.mechanisms=PLAIN"),
        format!(
            "{listener}.plain.sasl.jaas.config={plain} user_$ConnectionString=\"{connection}\";"
        ),
    ];
    let arguments: Vec<&str> = settings
        .iter()
        .flat_map(|it| ["--prop", it.as_str()])
        .collect();
    let kafka = OwnKafka::start_with(&arguments);
    topic::create(&kafka.address(), &hub, 4).await;

    let database = TestDatabase::with_outbox(services.with_kafka(&kafka)).await;
    let text = std::fs::read_to_string(folder().join("debezium-server.properties")).unwrap();
    let lines = text
        .lines()
        .filter(|line| !line.starts_with("debezium.sink."));
    let own = [
        "debezium.sink.type=eventhubs".to_owned(),
        format!("debezium.sink.eventhubs.connectionstring={connection}"),
        format!("debezium.sink.eventhubs.hubname={hub}"),
        "debezium.sink.eventhubs.maxbatchsize=500000".to_owned(),
    ];
    let file = scratch("event-hubs").join("application.properties");
    let lines: Vec<&str> = lines.chain(own.iter().map(String::as_str)).collect();
    std::fs::write(&file, lines.join("\n")).expect("write the file");
    let with = |more: &[&str]| {
        let mut setup = of_file(&database, file.clone());
        setup.kafka_at(&kafka.second_address());
        let authority = format!("producer.override.ssl.ca.location={}", path("root.pem"));
        for argument in more.iter().copied().chain([authority.as_str()]) {
            setup
                .arguments
                .extend(["--set".to_owned(), argument.to_owned()]);
        }
        setup
    };

    let mut outboxd = with(&[]).start().await;
    for key in ["CLM-1", "CLM-2", "CLM-3"] {
        database.event(key, "{}").await;
    }
    database
        .execute(
            "ALTER TABLE outbox ALTER payload DROP NOT NULL;
             INSERT INTO outbox VALUES (gen_random_uuid(), 'claim', 'CLM-4', 't', NULL)",
        )
        .await;
    database.all_confirmed().await;
    let records = topic::read_all(&kafka.address(), &hub);
    let mut keys: Vec<String> = records.iter().map(topic::Record::key_text).collect();
    keys.sort();
    assert_eq!(keys, ["CLM-1", "CLM-2", "CLM-3"], "without the null");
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
        let mut outboxd = with(&[setting]).start().await;
        for key in ["CLM-1", "CLM-2", "CLM-3"] {
            database.event(key, "{}").await;
        }
        database.all_confirmed().await;
        assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
        let mut records = topic::read_all(&kafka.address(), &hub);
        assert_eq!(records.len(), number);
        records.sort_by_key(|record| record.timestamp);
        let last = records
            .iter()
            .skip(number - 3)
            .map(|record| record.partition);
        let last: std::collections::HashSet<i32> = last.collect();
        assert_eq!(last.len(), 1, "all in one partition");
        partitions.extend(last);
    }
    assert_eq!(partitions[1], 2);
}

/// A namespace as far as a real broker can be one: its login, its rights, its limits
/// (Azure documentation, "Event Hubs quotas and limits").
pub(crate) struct Namespace {
    kafka: OwnKafka,
    authority: String,
}

pub(crate) const KEY: &str =
    "Endpoint=sb://claims/;SharedAccessKeyName=send;SharedAccessKey=s3cret+/==";

impl Namespace {
    pub(crate) fn start() -> Self {
        let certificates = certificates();
        let path = |name: &str| certificates.join(name).to_str().unwrap().to_owned();
        let plain = "org.apache.kafka.common.security.plain.PlainLoginModule required";
        let listener = "listener.name.proxied";
        let settings = [
            "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,PROXIED:SASL_SSL,CONTROLLER:PLAINTEXT".to_owned(),
            format!("{listener}.ssl.keystore.type=PEM"),
            format!("{listener}.ssl.keystore.location={}", path("store.pem")),
            format!("{listener}.sasl.enabled.mechanisms=PLAIN"),
            format!("{listener}.plain.sasl.jaas.config={plain} user_$ConnectionString=\"{KEY}\";"),
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer".to_owned(),
            "super.users=User:ANONYMOUS".to_owned(),
            "auto.create.topics.enable=false".to_owned(),
            "socket.request.max.bytes=1046528".to_owned(),
            "message.max.bytes=1046528".to_owned(),
            // Shorter than anything that outboxd asks the brokers by itself.
            "connections.max.idle.ms=1500".to_owned(),
        ];
        let arguments = settings.iter().flat_map(|it| ["--prop", it.as_str()]);
        let kafka = OwnKafka::start_with(&arguments.collect::<Vec<_>>());
        let user = "User:$ConnectionString";
        let rights = [
            "--operation",
            "Write",
            "--operation",
            "Describe",
            "--topic",
            "*",
        ];
        let add = ["--add", "--allow-principal", user];
        kafka.tool("acls", &[add.as_slice(), &rights].concat());
        Self {
            kafka,
            authority: path("root.pem"),
        }
    }

    /// A connector with plain Kafka settings, as they are for Event Hubs.
    fn setup(&self, database: &TestDatabase, key: &str) -> Setup {
        let mut setup = Setup::of(database);
        self.receives_from(&mut setup, key);
        // With shortened probe intervals no connection would ever be idle.
        setup.use_real_timers();
        setup
    }

    /// Lets the connector send here with this connection string.
    pub(crate) fn receives_from(&self, setup: &mut Setup, key: &str) {
        setup.kafka_at(&self.kafka.second_address());
        setup.set("outboxd.kafka.preset", "event-hubs");
        for (name, value) in [
            ("sasl.mechanism", "PLAIN"),
            ("sasl.username", "$ConnectionString"),
            ("sasl.password", key),
            ("ssl.ca.location", &self.authority),
            ("statistics.interval.ms", "500"),
        ] {
            setup.set(&format!("producer.override.{name}"), value);
        }
    }

    /// For whoever reads or makes a topic.
    pub(crate) fn address(&self) -> String {
        self.kafka.address()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_namespace_that_cuts_limits_and_refuses_loses_nothing() {
    let namespace = Namespace::start();
    let kafka = namespace.kafka.address();
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&namespace.kafka)).await;
    let events = format!("{}.claim.events", database.name);
    let mut compressed = namespace.setup(&database, KEY);
    compressed.set("producer.override.compression.type", "zstd");
    let (code, said) = compressed.fails();
    assert_eq!(code, 2, "{said}");
    assert!(said.contains("refuses every other codec"), "{said}");

    // The wrong key.
    let wrong = KEY.replace("s3cret", "wr0ng");
    let mut outboxd = namespace.setup(&database, &wrong).start().await;
    let said = outboxd.ready_becomes(503).await;
    assert!(said.to_lowercase().contains("authentication"), "{said}");
    assert_eq!(outboxd.stop().await, 0);
    assert!(!outboxd.log().contains("wr0ng"), "{}", outboxd.log());

    // A hub that nobody has made.
    let outboxd = namespace.setup(&database, KEY).start().await;
    database.event("CLM-1", "{}").await;
    let said = outboxd.ready_becomes(503).await;
    let said = match said.contains(&events) {
        true => said,
        false => {
            eventually("the missing hub is named", async || {
                let (_, body) = outboxd.get("/health/ready").await;
                body.contains(&events).then_some(body)
            })
            .await
        }
    };
    assert!(said.contains("create the topic"), "{said}");
    topic::create(&kafka, &events, 2).await;
    database.all_confirmed().await;
    outboxd.ready_becomes(200).await;

    // Connections that are cut while nothing is sent.
    let lost = async || {
        let (_, report) = outboxd.get("/report").await;
        let report: serde_json::Value = serde_json::from_str(&report).expect("JSON");
        let brokers = report["connectors"][0]["client"]["brokers"]
            .as_array()
            .cloned();
        let brokers = brokers.unwrap_or_default();
        let lost = brokers
            .iter()
            .map(|broker| broker["connections"][1].as_i64());
        lost.flatten().sum::<i64>()
    };
    let before = lost().await;
    let said_before = outboxd.log().matches("Not delivering").count();
    eventually("idle connections are cut", async || {
        (lost().await >= before + 2).then_some(())
    })
    .await;
    assert_eq!(outboxd.get("/health/ready").await.0, 200);
    database.event("CLM-2", "{}").await;
    database.all_confirmed().await;
    assert_eq!(outboxd.log().matches("Not delivering").count(), said_before);

    // More than the service takes in one request: found before it is sent.
    let large = format!(r#"{{"text": "{}"}}"#, "x".repeat(1_020_000));
    let id = database.event("CLM-3", &large).await.to_string();
    let said = eventually("the large event is named", async || {
        let (_, body) = outboxd.get("/health/ready").await;
        body.contains(&id).then_some(body)
    })
    .await;
    println!("too large: {}", &said[..said.len().min(400)]);
    assert_eq!(topic::count(&kafka, &events), 2);
}

/// What Event Hubs does to a namespace whose throughput units are used up.
#[tokio::test(flavor = "multi_thread")]
async fn throttling_shows_as_a_metric_and_is_no_error() {
    let kafka = OwnKafka::start();
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let quota = ["--alter", "--add-config", "producer_byte_rate=20000"];
    let entity = ["--entity-type", "clients", "--entity-name", "outboxd"];
    kafka.tool("configs", &[quota.as_slice(), &entity].concat());
    let mut setup = Setup::of(&database);
    setup.set("producer.override.statistics.interval.ms", "200");
    let outboxd = setup.start().await;
    let address = kafka.address();
    let series = eventually("the broker throttles", async || {
        let payload = format!(r#"{{"text": "{}"}}"#, "x".repeat(20_000));
        database.event("CLM-1", &payload).await;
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
        outboxd.serious_complaints().is_empty(),
        "{:?}",
        outboxd.serious_complaints()
    );
}
