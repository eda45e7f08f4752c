//! outboxd delivers events with the files, arguments and environment that the chart renders.

use serde_json::{Value, json};

use super::pod::Pod;
use super::{Release, read_project_file};
use crate::support::database::TestDatabase;
use crate::support::http::{request, request_with_headers};
use crate::support::outboxd::Outboxd;
use crate::support::polled::PolledOutbox;
use crate::support::services::Services;
use crate::support::worker::{RestApi, example_connector};
use crate::support::{eventually, free_port, topic};

const TOKEN: &str = "0123456789abcdef0123456789abcdef";

/// The examples `claims` and `production`, with a third connector that is misconfigured.
struct Fleet {
    claims: TestDatabase,
    orders: PolledOutbox,
}

impl Fleet {
    /// Creates the databases, and a least-privilege role that is named like the first.
    async fn create() -> Self {
        let claims = TestDatabase::with_outbox(Services::shared()).await;
        let orders = PolledOutbox::with_claims(Services::shared()).await;
        let role = &claims.name;
        let sql = format!(
            "CREATE ROLE {role} LOGIN REPLICATION PASSWORD 'hunter2';
             GRANT SELECT ON outbox TO {role};
             CREATE PUBLICATION claims_outbox_pub FOR TABLE outbox WITH (publish = 'insert, update');
             ALTER PUBLICATION claims_outbox_pub OWNER TO {role}"
        );
        claims.execute(&sql).await;
        let grant = format!("GRANT SELECT, UPDATE ON outbox_messages TO {role}");
        orders.database.execute(&grant).await;
        Self { claims, orders }
    }

    /// Returns the values that point the examples to the test's servers.
    fn values(&self) -> Value {
        let (claims, orders) = (&self.claims.name, &self.orders.database.name);
        let services = &self.claims.services;
        let example = super::parse_yaml(&read_project_file("docker/helm/examples/production.yaml"));
        let orders_file = super::text(&example[0]["connectors"]["orders"])
            .replace("dbname=orders", &format!("dbname={orders}"))
            .replace("orders.events", &format!("{orders}.events"));
        let port = format!("database.port={}", services.pg_port);
        json!({
            // Each pod needs its own port, because all run on one host.
            "http": {"port": free_port()},
            "worker": {"bootstrap.servers": services.kafka},
            "extraArgs": [
                "--set", "database.hostname=localhost",
                "--set", port,
                "--set", format!("database.user={claims}"),
            ],
            "extraEnv": [{"name": "CLAIMS_DATABASE", "value": claims}],
            "memoryBudgetMiB": 18,
            "connectors": {
                "broken": {"connector.class": "org.example.Unknown"},
                "claims": {
                    "database.dbname": "${env:CLAIMS_DATABASE}",
                    "slot.name": claims,
                    "transforms.outbox.route.topic.replacement": format!("{claims}.${{routedByValue}}.events"),
                    // Helm's default formatting of this number is 1e+06.
                    "max.queue.size.in.bytes": 1_000_000,
                    "tombstones.on.delete": false,
                },
                "orders": orders_file,
            },
        })
    }

    /// Starts a pod, and waits until it listens. Returns the release's notes too.
    async fn start_pod(&self, values: &Value) -> (Pod, Outboxd, String) {
        let release = Release::render(&["claims", "production"], values);
        let ca_file = &self.claims.services.pg_ca;
        let existing = json!({
            "claims-database": {"password": "hunter2"},
            "orders-database": {"password": "hunter2"},
            "outboxd-http": {"token": TOKEN},
            "database-ca": {"ca.crt": std::fs::read_to_string(ca_file).expect("read the CA")},
        });
        let pod = Pod::create(&release, &existing);
        let process = pod.start();
        process
            .wait_for_log("Metrics and health at http://0.0.0.0:")
            .await;
        (pod, process, release.notes)
    }

    /// Writes an event for each working connector, and waits until Kafka has both.
    async fn assert_delivers(&self, key: &str) {
        let claim = self.claims.insert_event(key, r#"{"amount": 1}"#).await;
        self.orders.write_claim(key, "submitted").await;
        self.claims.wait_until_confirmed().await;
        self.orders.wait_until_processed().await;
        let read = |topic: String| {
            let records = topic::read_all(&self.claims.services.kafka, &topic);
            // The key has no quotes or schema only if the worker's converter applies.
            let record = records.into_iter().find(|record| record.key_text() == key);
            record.unwrap_or_else(|| panic!("{key} is not in {topic}"))
        };
        let record = read(format!("{}.claim.events", self.claims.name));
        assert_eq!(record.id(), claim.to_string());
        assert_eq!(record.value_text(), r#"{"amount": 1}"#);
        let record = read(format!("{}.events", self.orders.database.name));
        assert_eq!(record.value_text(), format!(r#"{{"claimId": "{key}"}}"#));
    }
}

/// Sends a probe's request like the kubelet, which names the pod's address as the host.
async fn probe(pod: &Pod, probe: &str) -> (u16, String) {
    let (address, path) = pod.probe_target(probe);
    request_with_headers("Host: 10.244.0.7:8080\r\n", &address, "GET", path, "").await
}

/// Waits until the pod is ready with the connectors broken, claims and orders in these states.
async fn wait_until_ready(pod: &Pod, states: [&str; 3]) {
    eventually(&format!("the pod is ready with {states:?}"), async || {
        let (code, body) = probe(pod, "readinessProbe").await;
        let body: Value = serde_json::from_str(&body).expect("JSON");
        let connectors = super::items(&body["connectors"]).iter();
        let actual = connectors.map(|connector| super::text(&connector["state"]));
        (code == 200 && actual.eq(states)).then_some(())
    })
    .await;
    for name in ["startupProbe", "livenessProbe"] {
        assert_eq!(probe(pod, name).await.0, 200, "{name}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rollout_delivers_despite_one_misconfigured_connector() {
    let fleet = Fleet::create().await;
    let (old_pod, mut old_process, notes) = fleet.start_pod(&fleet.values()).await;
    wait_until_ready(&old_pod, ["failed", "streaming", "streaming"]).await;
    fleet.assert_delivers("CLM-1").await;

    // The commands in the notes find the misconfigured connector.
    let commands = notes
        .lines()
        .filter_map(|line| line.split_once(" -- outboxd "));
    let commands: Vec<&str> = commands.map(|(_, arguments)| arguments).collect();
    old_pod
        .exec(commands[0])
        .assert_exit(1, &["org.example.Unknown"]);
    assert_eq!(commands[1], "check /etc/outboxd/broken.json");
    assert_eq!(old_pod.exec(commands[1]).code, 2);
    assert!(!notes.contains("WARNING"), "{notes}");

    let (address, _) = old_pod.probe_target("livenessProbe");
    let (_, metrics) = request(&address, "GET", "/metrics", "").await;
    for (connector, bytes) in [("claims", 1_000_000), ("orders", 8 << 20)] {
        let series =
            format!("outboxd_in_flight_bytes_limit{{connector=\"{connector}\"}} {bytes}\n");
        assert!(metrics.contains(&series), "{series}{metrics}");
    }
    assert!(
        metrics.contains("outboxd_ready{connector=\"broken\"} 0\n"),
        "{metrics}"
    );
    for (token, expected) in [("wrong", 401), (TOKEN, 202)] {
        let header = format!("Authorization: Bearer {token}\r\n");
        let path = "/connectors/claims/resume";
        let (code, body) = request_with_headers(&header, &address, "PUT", path, "").await;
        assert_eq!(code, expected, "{body}");
    }

    // Kubernetes stops the old pod only when the new one is ready. A polling connector reports
    // `streaming` even while another instance publishes its table.
    let (new_pod, mut new_process, _) = fleet.start_pod(&fleet.values()).await;
    wait_until_ready(&new_pod, ["failed", "standby", "streaming"]).await;
    assert_eq!(old_process.stop().await, 0);
    wait_until_ready(&new_pod, ["failed", "streaming", "streaming"]).await;
    fleet.assert_delivers("CLM-2").await;
    assert_eq!(new_process.stop().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn pod_is_live_but_unready_if_no_connector_works() {
    let fleet = Fleet::create().await;
    let revoke = format!("ALTER ROLE {} PASSWORD 'rotated'", fleet.claims.name);
    fleet.claims.execute(&revoke).await;
    let (pod, process, _) = fleet.start_pod(&fleet.values()).await;
    process
        .wait_for_problem("authentication_failed", "password authentication failed")
        .await;
    assert_eq!(probe(&pod, "readinessProbe").await.0, 503);
    assert_eq!(probe(&pod, "livenessProbe").await.0, 200);
}

#[test]
fn workload_identity_example_needs_no_secret() {
    let release = Release::render(&["claims", "workload-identity"], &json!({}));
    let account = release
        .find("ServiceAccount", "outboxd")
        .expect("a service account");
    assert!(account["metadata"]["annotations"]["azure.workload.identity/client-id"].is_string());
    assert_eq!(release.pod()["spec"]["serviceAccountName"], "outboxd");
    assert_eq!(
        release.pod()["metadata"]["labels"]["azure.workload.identity/use"],
        "true"
    );
    // `explain` does not connect to anything.
    let output = Pod::create(&release, &json!({})).exec("explain");
    output.assert_exit(0, &["outboxd.kafka.login", "outboxd.database.login"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn worker_example_runs_a_registered_connector() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let name = &database.name;
    let values = json!({
        "http": {"host": "127.0.0.1", "port": free_port()},
        "worker": {
            "bootstrap.servers": database.services.kafka,
            "group.id": name,
            "config.storage.topic": format!("{name}-configs"),
            "offset.storage.topic": format!("{name}-offsets"),
        },
    });
    let existing = json!({"outboxd-http": {"token": TOKEN}});
    let pod = Pod::create(&Release::render(&["worker"], &values), &existing);
    let _process = pod.start();
    eventually("the worker answers", async || {
        (pod.exec("health /connectors").code == 0).then_some(())
    })
    .await;

    let api = RestApi::at(&pod.probe_target("readinessProbe").0);
    let config = example_connector(&database);
    assert_eq!(api.register("test", &config).await.0, 401);

    let token = format!("Authorization: Bearer {TOKEN}\r\n");
    let body = json!({"name": "test", "config": config}).to_string();
    let request = crate::support::http::request_with_headers(
        &token,
        &api.address,
        "POST",
        "/connectors",
        &body,
    );
    assert_eq!(request.await.0, 201);
    api.wait_for_state("test", "RUNNING").await;
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
    assert_eq!(probe(&pod, "readinessProbe").await.0, 200);
}
