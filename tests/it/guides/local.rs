//! Follows the README and the guides that start from the servers of `dev/services`.

use std::process::Command;

use crate::support::guide::{Guide, Shell};
use crate::support::services::{Services, dev_script_path, scratch_dir, skip_test};
use crate::support::{eventually, free_port, topic};

const GUIDES: [&str; 3] = [
    "docs/start/wal-to-kafka.md",
    "docs/start/polling-to-kafka.md",
    "docs/start/polling-to-service-bus.md",
];

/// The directory and the ports for `dev/services`. Dropping it stops the servers.
struct LocalServers {
    dir: String,
    postgres: String,
    mysql: String,
    kafka: String,
    rabbitmq: String,
    service_bus: String,
    worker: String,
}

impl LocalServers {
    fn reserve() -> Self {
        Self {
            dir: scratch_dir("services").display().to_string(),
            postgres: free_port().to_string(),
            mysql: free_port().to_string(),
            kafka: free_port().to_string(),
            rabbitmq: free_port().to_string(),
            service_bus: free_port().to_string(),
            worker: free_port().to_string(),
        }
    }

    fn open_shell(&self, http_port: &str) -> Shell {
        Shell::open(&[
            ("OUTBOXD_HTTP_PORT", http_port),
            ("SERVICES_DIR", &self.dir),
            ("SERVICES_POSTGRES_PORT", &self.postgres),
            ("SERVICES_MYSQL_PORT", &self.mysql),
            ("SERVICES_KAFKA_PORT", &self.kafka),
            ("SERVICES_RABBITMQ_PORT", &self.rabbitmq),
            ("SERVICES_SERVICEBUS_PORT", &self.service_bus),
        ])
    }

    /// Returns the texts of the pages that differ in a test, and what replaces them.
    fn replacements(&self) -> Vec<(&'static str, String)> {
        vec![
            ("15432", self.postgres.clone()),
            (":9092", format!(":{}", self.kafka)),
            (":5672", format!(":{}", self.rabbitmq)),
            (":5673", format!(":{}", self.service_bus)),
            (":8083", format!(":{}", self.worker)),
            ("HTTP_PORT=$port", "HTTP_PORT=0".into()),
            // The binary under test is already in the PATH.
            (
                r#"cargo build && export PATH="$PWD/target/debug:$PATH""#,
                "outboxd --version".into(),
            ),
        ]
    }

    async fn follow(&self, page: &'static str, shell: &mut Shell) {
        Guide::open(page, &self.replacements(), shell)
            .finish()
            .await;
    }

    async fn follow_worker_guide(&self) {
        let mut shell = self.open_shell(&self.worker);
        self.follow("docs/start/swap-image.md", &mut shell).await;
    }
}

impl Drop for LocalServers {
    fn drop(&mut self) {
        let mut services = Command::new(dev_script_path("services"));
        let _ = services.arg("stop").env("SERVICES_DIR", &self.dir).status();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn readme_and_guides_work_in_sequence_and_on_their_own() {
    let servers = LocalServers::reserve();
    let mut shell = servers.open_shell("0");
    servers.follow("README.md", &mut shell).await;
    for guide in GUIDES {
        servers.follow(guide, &mut shell).await;
    }

    // The records of the first pass must not satisfy the second.
    let kafka = format!("localhost:{}", servers.kafka);
    topic::delete_with_prefix(&kafka, "").await;
    eventually("the topics are deleted", async || {
        topic::list(&kafka).is_empty().then_some(())
    })
    .await;
    servers.follow_worker_guide().await;
    for guide in GUIDES.into_iter().rev() {
        servers.follow(guide, &mut servers.open_shell("0")).await;
    }

    servers.follow("docs/start/install.md", &mut shell).await;
    assert!(!std::fs::exists(&servers.dir).unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn binlog_guide_delivers_across_a_restart() {
    if cfg!(not(target_arch = "x86_64")) {
        skip_test("MySQL is available only for x86-64");
    }
    let servers = LocalServers::reserve();
    let mut shell = servers.open_shell("0");

    // The shared broker saves the start of another one.
    let replacements = [
        ("start mysql kafka", "start mysql".to_owned()),
        ("13306", servers.mysql.clone()),
        ("localhost:9092", Services::without_postgres().kafka),
    ];
    let guide = Guide::open("docs/start/binlog-to-kafka.md", &replacements, &mut shell);
    guide.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rabbitmq_guide_delivers_to_a_bound_queue() {
    let servers = LocalServers::reserve();
    // `outboxd status` must find the running instance.
    let mut shell = servers.open_shell(&free_port().to_string());
    servers
        .follow("docs/start/wal-to-rabbitmq.md", &mut shell)
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn exercises_continue_from_the_service_bus_guide() {
    let servers = LocalServers::reserve();
    let mut shell = servers.open_shell("0");

    let page = "docs/start/polling-to-service-bus.md";
    let preparation = Guide::open(page, &servers.replacements(), &mut shell);
    preparation.leave_after("outboxd check").await;

    servers.follow("docs/start/exercises.md", &mut shell).await;
}

#[test]
fn services_refuses_a_port_that_is_in_use() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let output = Command::new(dev_script_path("services"))
        .args(["start", "postgres"])
        .env("SERVICES_DIR", scratch_dir("services"))
        .env("SERVICES_POSTGRES_PORT", port.to_string())
        .output()
        .unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{stderr}");
    assert!(
        stderr.contains(&format!("port {port} is in use")),
        "{stderr}"
    );
}
