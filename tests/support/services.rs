//! The PostgreSQL and Kafka servers used by the tests.
//!
//! All tests share one broker, and each test process borrows a database server from a pool. A test
//! that stops, suspends or reconfigures a server starts a dedicated one.
//!
//! Each test has its own process, database, slot and topics. A test that disturbs a broker borrows
//! one. Further shared brokers have TLS and every kind of login (`secured_kafka`), or deny whatever
//! no ACL allows (`restricted_kafka`).

mod kafka;
mod pool;
mod standby;
mod template;

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;

pub use self::kafka::DedicatedKafka;
use super::{database, eventually};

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

    /// Returns the shared broker, for a test of another database.
    pub fn without_postgres() -> Self {
        Self {
            pg_port: 0,
            pg_ca: PathBuf::new(),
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

/// Returns whether the version under test is older than `major`. The caller must then return, and
/// `dev/it` lists its test as skipped.
#[must_use]
pub fn skip_before_postgres(major: u32) -> bool {
    let is_older = postgres_version() < major;
    if is_older {
        report_skip(&format!("requires PostgreSQL {major}"));
    }
    is_older
}

/// Installs `pg_dump` and `pg_restore` beside the server. They are available only for PostgreSQL 18 on
/// x86-64, so this ends the test elsewhere.
pub fn require_pg_dump() {
    if postgres_version() != 18 || !cfg!(target_arch = "x86_64") {
        skip_test("requires PostgreSQL 18 on x86-64");
    }
    run_dev_script("install", &["pg-upgrade"]);
}

/// Ends a test that cannot run on this machine. Each test has a process of its own.
pub fn skip_test(reason: &str) -> ! {
    report_skip(reason);
    std::process::exit(0)
}

fn report_skip(reason: &str) {
    let test = std::env::var("NEXTEST_TEST_NAME").unwrap_or_default();
    let line = format!("{test} ({reason})\n");
    print!("skipped: {line}");
    if let Some(path) = std::env::var_os("OUTBOXD_TEST_SKIPPED") {
        let mut file = File::options()
            .append(true)
            .open(path)
            .expect("open the list");
        file.write_all(line.as_bytes())
            .expect("record the skipped test");
    }
}

pub fn required_env(name: &str) -> String {
    std::env::var(name).unwrap_or_else(|_| {
        panic!("{name} is not set: these tests need services; run them with `make it T=name`, or prefix the command with `dev/with-services`")
    })
}

/// Returns the directory that `dev/with-services` has created for this run.
fn run_dir() -> PathBuf {
    required_env("OUTBOXD_TEST_DIR").into()
}

/// Creates a unique temporary directory, which is removed when the services are stopped.
pub fn scratch_dir(name: &str) -> PathBuf {
    let dir = run_dir().join(format!("{name}-{}", uuid::Uuid::new_v4().simple()));
    std::fs::create_dir_all(&dir).expect("create the scratch directory");
    dir
}

/// Returns a directory that all tests of this run share. The first caller fills it. If it fails
/// or is skipped, the next one tries again.
pub fn shared_dir(name: &str, fill: impl FnOnce(&Path)) -> PathBuf {
    let dir = run_dir().join(name);
    let lock = File::create(dir.with_extension("lock")).expect("create the lock file");
    lock.lock().expect("lock the directory");

    let marker = dir.with_extension("filled");
    if !marker.exists() {
        std::fs::create_dir_all(&dir).expect("create the shared directory");
        fill(&dir);
        File::create(marker).expect("create the marker");
    }
    dir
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

    /// Starts a server of the given major version, 14 to 19.
    pub fn start_version(version: u32, settings: &[&str]) -> Self {
        let version = version.to_string();
        let dir = scratch_dir("pg");
        template::copy_once(&version, &dir);
        Self::start_with_arguments(dir, &["--version", &version, "--"], settings)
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
        run_dev_script(
            "servers/postgres",
            &["stop", self.dir.to_str().unwrap(), mode],
        );
    }

    /// Restarts a stopped server with the same data and port.
    pub fn restart(&self, settings: &[&str]) {
        start_postgres(&self.dir, &["--"], settings);
    }

    /// Stops PostgreSQL 17, runs `pg_upgrade`, and starts version 18 on the same port.
    pub fn upgrade(&self) {
        run_dev_script("servers/postgres", &["upgrade", self.dir.to_str().unwrap()]);
        self.restart(&[]);
    }

    /// Restarts version 17 or 18 with this next transaction ID, after freezing all rows. The ID must
    /// be a multiple of 2^20, and less than 2^31 ahead.
    pub async fn skip_to_transaction(&self, xid: u32) {
        let session = database::connect(self.port, "postgres").await;
        database::execute(&session, "ALTER DATABASE template0 ALLOW_CONNECTIONS true").await;
        let names = session
            .query("SELECT datname::text FROM pg_database", &[])
            .await;
        for name in names.expect("list the databases") {
            let session = database::connect(self.port, name.get(0)).await;
            database::execute(&session, "VACUUM FREEZE").await;
        }

        let dir = self.dir.to_str().unwrap();
        run_dev_script("servers/postgres", &["set-xid", dir, &xid.to_string()]);
        self.restart(&[]);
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
        let _ = std::fs::remove_dir_all(self.data_dir());
    }
}

fn start_postgres(dir: &Path, arguments: &[&str], settings: &[&str]) -> u16 {
    let mut command = vec!["start", dir.to_str().unwrap()];
    command.extend(arguments);
    for setting in settings {
        command.extend(["-c", setting]);
    }
    run_dev_script("servers/postgres", &command)
        .parse()
        .expect("parse the port")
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

/// Returns the path of a program that `dev/servers/tool` provides, or skips the test if there is
/// none.
pub fn tool_path(name: &str) -> PathBuf {
    let path = run_dev_script("servers/tool", &[name]);
    if path.is_empty() {
        skip_test(&format!(
            "{name} is not installed, and this distribution has no package"
        ));
    }
    path.into()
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
