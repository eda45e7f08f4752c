//! The PostgreSQL and Kafka servers used by the tests.
//!
//! All tests share one broker, and each test process borrows a database server from a pool. A test
//! that stops, suspends or reconfigures a server starts a dedicated one.

mod pool;
mod standby;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use super::proxy::Proxy;
use super::{WAIT_TIMEOUT, database, eventually};

/// The addresses of the services that a test uses.
#[derive(Clone, Debug)]
pub struct Services {
    pub pg_port: u16,
    /// The CA certificate that signed the PostgreSQL server's certificate.
    pub pg_ca: PathBuf,
    /// The broker address, as `host:port`.
    pub kafka: String,
}

impl Services {
    pub fn shared() -> Self {
        let server = pool::borrow_postgres();
        Self {
            pg_port: server.port,
            pg_ca: server.ca.clone(),
            kafka: required_env("OUTBOXD_TEST_KAFKA"),
        }
    }

    /// Returns whether the broker is the shared one.
    pub fn has_shared_kafka(&self) -> bool {
        self.kafka == required_env("OUTBOXD_TEST_KAFKA")
    }

    /// Replaces the database server.
    pub fn with_postgres(mut self, postgres: &DedicatedPostgres) -> Self {
        self.pg_port = postgres.port();
        self.pg_ca = postgres.certificates_dir().join("ca.pem");
        self
    }

    /// Replaces the broker.
    pub fn with_kafka(mut self, kafka: &DedicatedKafka) -> Self {
        self.kafka = kafka.address();
        self
    }
}

/// Returns the PostgreSQL major version under test.
pub fn postgres_version() -> u32 {
    let version = required_env("OUTBOXD_TEST_PG_VERSION");
    version.parse().expect("parse the major version")
}

pub(super) fn required_env(name: &str) -> String {
    std::env::var(name).unwrap_or_else(|_| {
        panic!("{name} is not set: these tests need services; run them with `make it T=name`, or prefix the command with `dev/with-services`")
    })
}

/// Creates a unique temporary directory, which is removed when the services are stopped.
pub fn scratch_dir(name: &str) -> PathBuf {
    let dir = Path::new(&required_env("OUTBOXD_TEST_DIR"))
        .join(format!("{name}-{}", uuid::Uuid::new_v4().simple()));
    std::fs::create_dir_all(&dir).expect("create the scratch directory");
    dir
}

/// A broker dedicated to one test, which may suspend or stop it.
pub struct DedicatedKafka {
    dir: PathBuf,
    port: u16,
    /// The arguments that the broker was started with.
    arguments: Vec<String>,
}

impl DedicatedKafka {
    pub fn start() -> Self {
        Self::start_with(&[])
    }

    /// Starts a broker that can be suspended for up to a minute without being fenced by its
    /// controller. Fencing is covered by a separate test.
    pub fn start_suspendable() -> Self {
        Self::start_with(&["--prop", "broker.session.timeout.ms=60000"])
    }

    /// Starts a broker with additional `dev/kafka start` arguments, such as `--prop name=value`.
    pub fn start_with(arguments: &[&str]) -> Self {
        Self::start_in(scratch_dir("kafka"), arguments)
    }

    /// Starts a broker in the given directory, which may contain preassigned ports.
    pub fn start_in(dir: PathBuf, arguments: &[&str]) -> Self {
        let mut kafka = Self {
            dir,
            port: 0,
            arguments: arguments.iter().map(|text| (*text).to_owned()).collect(),
        };
        kafka.port = kafka.restart();
        kafka
    }

    /// Stops the broker gracefully, or simulates a crash if `kill` is set.
    pub fn stop(&self, kill: bool) {
        let stop = ["stop", self.dir.to_str().unwrap(), "kill"];
        run_dev_script("kafka", &stop[..2 + usize::from(kill)]);
    }

    /// Restarts a stopped broker with the same data and port. Returns the port.
    pub fn restart(&self) -> u16 {
        let start = ["start", self.dir.to_str().unwrap()];
        let arguments: Vec<&str> = self.arguments.iter().map(String::as_str).collect();
        let port = run_dev_script("kafka", &[&start, arguments.as_slice()].concat());
        port.parse().expect("parse the port")
    }

    /// Starts a broker that advertises the proxy's address to clients that connect through it, so
    /// that all their connections are proxied. [`Self::address`] bypasses the proxy.
    pub fn start_behind_proxy(proxy: &Proxy) -> Self {
        let kafka = Self::start_with(&["--proxy", &proxy.port().to_string()]);
        proxy.set_target(&kafka.second_address());
        kafka
    }

    /// Returns the address of the second listener, used for a proxy or for different settings.
    pub fn second_address(&self) -> String {
        let port = std::fs::read_to_string(self.dir.join("proxied-port"));
        format!("127.0.0.1:{}", port.expect("read the second port").trim())
    }

    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    /// Runs one of Kafka's command-line tools against this broker.
    pub fn run_tool(&self, name: &str, arguments: &[&str]) {
        let address = self.address();
        let prefix = [name, "--bootstrap-server", &address];
        run_dev_script("kafka-tool", &[&prefix, arguments].concat());
    }

    /// Suspends the broker with SIGSTOP, so connections stay open but get no response. Waits until
    /// all threads have stopped, which can take a while on a busy machine.
    pub fn suspend(&self) {
        let pid = self.pid();
        send_signal(&pid, "STOP");
        let deadline = Instant::now() + WAIT_TIMEOUT;
        while !is_stopped(&pid) {
            assert!(Instant::now() < deadline, "timed out suspending the broker");
            std::thread::park_timeout(Duration::from_millis(1));
        }
    }

    /// Resumes a suspended broker.
    pub fn resume(&self) {
        send_signal(&self.pid(), "CONT");
    }

    /// Returns the broker's process ID.
    pub fn process_id(&self) -> u32 {
        self.pid().parse().expect("parse the PID")
    }

    fn pid(&self) -> String {
        std::fs::read_to_string(self.dir.join("pid"))
            .expect("read the broker's PID file")
            .trim()
            .to_owned()
    }
}

impl Drop for DedicatedKafka {
    fn drop(&mut self) {
        self.stop(true);
    }
}

/// A PostgreSQL server dedicated to one test, which may stop it or change its authentication rules.
/// Declare it before its databases, so that it is dropped after them.
pub struct DedicatedPostgres {
    dir: PathBuf,
    port: u16,
}

impl DedicatedPostgres {
    /// Starts a server of the version under test.
    pub fn start() -> Self {
        Self::start_with(&[])
    }

    /// Starts a server with `name=value` settings, which apply until the next restart.
    pub fn start_with(settings: &[&str]) -> Self {
        Self::start_version(postgres_version(), settings)
    }

    /// Starts a server of the given major version, 14 to 18.
    pub fn start_version(version: u32, settings: &[&str]) -> Self {
        let version = version.to_string();
        Self::start_with_arguments(scratch_dir("pg"), &["--version", &version, "--"], settings)
    }

    /// Starts a server on the existing data in the given directory.
    fn start_in(dir: PathBuf, settings: &[&str]) -> Self {
        Self::start_with_arguments(dir, &["--"], settings)
    }

    fn start_with_arguments(dir: PathBuf, arguments: &[&str], settings: &[&str]) -> Self {
        let port = start_postgres(&dir, arguments, settings);
        Self { dir, port }
    }

    pub fn port(&self) -> u16 {
        self.port
    }

    /// Returns the data directory.
    pub fn data_dir(&self) -> PathBuf {
        self.dir.join("data")
    }

    /// Returns the directory with `ca.pem`, `other-ca.pem`, `client.pem` and `client.key`.
    pub fn certificates_dir(&self) -> PathBuf {
        self.dir.join("certs")
    }

    /// Stops the server and waits for it to exit. `mode` is `fast`, `immediate` or `kill`.
    pub fn stop(&self, mode: &str) {
        run_dev_script("postgres", &["stop", self.dir.to_str().unwrap(), mode]);
    }

    /// Restarts a stopped server with the same data and port.
    pub fn restart(&self, settings: &[&str]) {
        start_postgres(&self.dir, &["--"], settings);
    }

    /// Suspends the server and all its backends with SIGSTOP.
    pub fn suspend(&self) {
        self.signal_all("STOP");
    }

    /// Resumes a suspended server.
    pub fn resume(&self) {
        self.signal_all("CONT");
    }

    fn signal_all(&self, name: &str) {
        let pid = self.pid();
        send_signal(&pid, name);
        let children = std::fs::read_to_string(format!("/proc/{pid}/task/{pid}/children"));
        let children = children.expect("the server should be running");
        // Ignore errors, because a child process may already have exited.
        let _ = Command::new("kill")
            .arg(format!("-{name}"))
            .args(children.split_whitespace())
            .stderr(std::process::Stdio::null())
            .status();
    }

    /// Restarts the server in recovery mode, as a read-only standby without a primary.
    pub fn become_standby(&self) {
        self.stop("fast");
        std::fs::write(self.dir.join("data/standby.signal"), "").expect("write standby.signal");
        self.restart(&[]);
    }

    /// Rewrites pg_hba.conf with `lines` ahead of the default SCRAM rule, replacing any lines from
    /// an earlier call. Waits until the server has reloaded the file.
    pub async fn set_hba_rules(&self, lines: &[&str]) {
        let before = self.config_load_time().await;
        let content = format!(
            "{}\nlocal all all trust\nhost all all all scram-sha-256\n",
            lines.join("\n")
        );
        std::fs::write(self.dir.join("data/pg_hba.conf"), content).expect("write pg_hba.conf");
        send_signal(&self.pid(), "HUP");
        eventually("the server reloads pg_hba.conf", async || {
            (self.config_load_time().await != before).then_some(())
        })
        .await;
    }

    /// Returns the time at which the configuration was last loaded, as seen by a new session.
    async fn config_load_time(&self) -> String {
        let session = database::connect(self.port, "postgres").await;
        let row = session
            .query_one("SELECT pg_conf_load_time()::text", &[])
            .await
            .expect("query the configuration load time");
        row.get(0)
    }

    /// Returns the postmaster's process ID.
    pub fn pid(&self) -> String {
        let file = std::fs::read_to_string(self.dir.join("data/postmaster.pid"));
        let file = file.expect("the server should be running");
        file.lines()
            .next()
            .expect("postmaster.pid should contain a PID")
            .trim()
            .to_owned()
    }

    /// Returns the server log.
    pub fn log(&self) -> String {
        std::fs::read_to_string(self.dir.join("log")).expect("read the server log")
    }
}

impl Drop for DedicatedPostgres {
    fn drop(&mut self) {
        self.stop("kill");
    }
}

fn start_postgres(dir: &Path, arguments: &[&str], settings: &[&str]) -> u16 {
    let mut command = vec!["start", dir.to_str().unwrap()];
    command.extend(arguments);
    for setting in settings {
        command.extend(["-c", setting]);
    }
    run_dev_script("postgres", &command)
        .parse()
        .expect("parse the port")
}

/// Returns whether all threads of the process are stopped.
fn is_stopped(pid: &str) -> bool {
    let threads =
        std::fs::read_dir(format!("/proc/{pid}/task")).expect("the process should be running");
    threads.flatten().all(|thread| {
        // A thread that has just exited counts as stopped.
        std::fs::read_to_string(thread.path().join("status"))
            .map_or(true, |status| status.contains("\nState:\tT"))
    })
}

/// Sends the named signal to a process.
pub fn send_signal(pid: &str, name: &str) {
    let status = Command::new("kill")
        .args([&format!("-{name}"), pid])
        .status()
        .expect("run kill");
    assert!(status.success(), "kill -{name} {pid}");
}

/// Returns the path of a script in `dev/`.
pub fn dev_script_path(script: &str) -> PathBuf {
    Path::new(&required_env("OUTBOXD_TEST_DEV")).join(script)
}

/// Runs a script in `dev/` and returns its standard output.
pub fn run_dev_script(script: &str, arguments: &[&str]) -> String {
    let path = dev_script_path(script);
    let output = Command::new(&path)
        .args(arguments)
        .output()
        .expect("run the script");
    assert!(
        output.status.success(),
        "{} {arguments:?}: {}",
        path.display(),
        String::from_utf8_lossy(&output.stderr)
    );
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}
