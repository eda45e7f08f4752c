//! A MySQL or MariaDB server of `dev/servers/mysql`.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::super::services::{run_dev_script, scratch_dir, send_signal, shared_dir, skip_test};
use super::Session;

const MARIADB: &str = "mariadb";

/// A handle to a server. A dedicated one is killed when its last handle is dropped.
#[derive(Clone)]
pub struct Server(Arc<Instance>);

struct Instance {
    dir: PathBuf,
    port: u16,
    version: String,
    is_shared: bool,
}

impl Server {
    /// Returns the MySQL server that all tests share, which the first of them starts. Tests must
    /// not change its global settings, or purge or reset its binlog.
    pub fn shared() -> Self {
        Self::shared_in("mysql", &[])
    }

    /// Like [`Self::shared`], for MariaDB.
    pub fn shared_mariadb() -> Self {
        Self::shared_in("mysql-mariadb", &["--version", MARIADB])
    }

    /// Like [`Self::shared`], for the server of this name, which has these options of
    /// `dev/servers/mysql`.
    pub fn shared_in(name: &str, arguments: &[&str]) -> Self {
        let dir = shared_dir(name, |dir| {
            run("start", dir, arguments);
        });
        Self::running_in(dir, true)
    }

    /// Describes a server for a test that stops or reconfigures it.
    pub fn dedicated() -> ServerBuilder {
        ServerBuilder::default()
    }

    fn running_in(dir: PathBuf, is_shared: bool) -> Self {
        Self(Arc::new(Instance {
            port: read(&dir, "port").parse().expect("parse the port"),
            version: read(&dir, "version"),
            dir,
            is_shared,
        }))
    }

    /// Returns the port on 127.0.0.1, which is also the server ID.
    pub fn port(&self) -> u16 {
        self.0.port
    }

    /// Returns `8.0`, `8.4`, `9` or `mariadb`.
    pub fn version(&self) -> &str {
        &self.0.version
    }

    pub fn is_mariadb(&self) -> bool {
        self.version() == MARIADB
    }

    pub fn is_shared(&self) -> bool {
        self.0.is_shared
    }

    /// Opens a session as root.
    pub async fn root(&self) -> Session {
        let session = self.try_session("root", "root").await;
        session.expect("connect to the test server")
    }

    pub async fn try_session(&self, user: &str, password: &str) -> mysql_async::Result<Session> {
        Session::connect(self, user, password).await
    }

    /// Shuts the server down and waits for it to exit.
    pub fn stop(&self) {
        run("stop", self.dedicated_dir(), &[]);
    }

    /// Kills the server with SIGKILL.
    pub fn kill(&self) {
        run("stop", self.dedicated_dir(), &["kill"]);
    }

    /// Starts a stopped server with the same data, port and options. Further `mysqld` options
    /// apply until the next stop.
    pub fn restart(&self, options: &[&str]) {
        run("start", self.dedicated_dir(), &[&["--"], options].concat());
    }

    /// Suspends the server with SIGSTOP.
    pub fn suspend(&self) {
        send_signal(&read(self.dedicated_dir(), "pid"), "STOP");
    }

    /// Resumes a suspended server.
    pub fn resume(&self) {
        send_signal(&self.pid(), "CONT");
    }

    fn dedicated_dir(&self) -> &Path {
        assert!(!self.is_shared(), "other tests use this server");
        &self.0.dir
    }

    pub fn pid(&self) -> String {
        read(&self.0.dir, "pid")
    }

    /// Returns the directory with the tables and the binlog.
    pub fn data_dir(&self) -> PathBuf {
        self.0.dir.join("data")
    }

    /// Returns the directory with `ca.pem`, `other-ca.pem`, `client.pem` and `client.key`, which
    /// exists after [`ServerBuilder::tls`].
    pub fn certificates_dir(&self) -> PathBuf {
        self.0.dir.join("certs")
    }

    /// Returns the server's log since its last start.
    pub fn log(&self) -> String {
        read(&self.0.dir, "log")
    }
}

impl Drop for Instance {
    fn drop(&mut self) {
        if !self.is_shared {
            run("stop", &self.dir, &["kill"]);
            let _ = std::fs::remove_dir_all(self.dir.join("data"));
        }
    }
}

/// The options of a dedicated server, which also apply after a restart.
#[derive(Default)]
#[must_use]
pub struct ServerBuilder {
    arguments: Vec<String>,
    options: Vec<String>,
}

impl ServerBuilder {
    pub fn mariadb(self) -> Self {
        self.version(MARIADB)
    }

    /// Selects `8.0`, `8.4` or `9` instead of the version under test, and downloads it if needed.
    pub fn version(self, version: &str) -> Self {
        self.with(&["--version", version])
    }

    pub fn gtids(self) -> Self {
        self.with(&["--gtids"])
    }

    /// Turns off the GTIDs that MySQL 9 has by default.
    pub fn without_gtids(self) -> Self {
        self.option("--gtid-mode=OFF")
            .option("--enforce-gtid-consistency=OFF")
    }

    /// Uses a certificate for localhost and 127.0.0.1. Otherwise MySQL has a self-signed one.
    pub fn tls(self) -> Self {
        self.with(&["--tls"])
    }

    /// Replicates from a server that has GTIDs and its whole binlog.
    pub fn replica_of(self, source: &Server) -> Self {
        let port = source.port().to_string();
        self.with(&["--version", source.version(), "--replica-of", &port])
    }

    /// Adds an option of `mysqld`, such as `--binlog-row-metadata=FULL`.
    pub fn option(mut self, option: &str) -> Self {
        self.options.push(option.to_owned());
        self
    }

    fn with(mut self, arguments: &[&str]) -> Self {
        (self.arguments).extend(arguments.iter().map(|&it| it.to_owned()));
        self
    }

    /// Starts the server and waits until it accepts connections.
    pub fn start(self) -> Server {
        let all = [self.arguments, vec!["--".to_owned()], self.options].concat();
        let all: Vec<&str> = all.iter().map(String::as_str).collect();
        let dir = scratch_dir("mysql");
        run("start", &dir, &all);
        Server::running_in(dir, false)
    }
}

fn run(command: &str, dir: &Path, arguments: &[&str]) {
    let is_first_start = !dir.join("port").exists();
    if is_first_start && !cfg!(target_arch = "x86_64") && !arguments.contains(&MARIADB) {
        skip_test("MySQL is available only for x86-64");
    }
    let dir = dir.to_str().unwrap();
    run_dev_script("servers/mysql", &[&[command, dir], arguments].concat());
}

fn read(dir: &Path, file: &str) -> String {
    let bytes = std::fs::read(dir.join(file)).expect(file);
    String::from_utf8_lossy(&bytes).trim().to_owned()
}
