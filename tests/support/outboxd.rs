//! Configures the outboxd binary and runs its commands.

mod exit_watch;
mod process;
mod state;

use std::io::Read;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::mpsc::RecvTimeoutError;

use outboxd::internals::LoadedFile;
use outboxd::internals::config::Environment;
use serde_json::{Map, Value, json};

pub(super) use self::exit_watch::assert_no_relay_has_failed;
pub use self::process::Outboxd;
#[allow(unused_imports, reason = "the benchmarks do not use it")]
pub use self::state::State;
use super::WAIT_TIMEOUT;
use super::database::TestDatabase;
use super::proxy::Proxy;
use super::services::{Services, scratch_dir, send_signal};

/// A configuration and its working directory, used to launch outboxd processes.
pub struct Setup {
    dir: PathBuf,
    pub program: PathBuf,
    pub connector: Map<String, Value>,
    pub worker: Option<String>,
    pub arguments: Vec<String>,
    /// An existing connector file to use instead of `connector`.
    pub file: Option<PathBuf>,
    /// Whether to pass no connector file and take the configuration from `environment`.
    pub uses_environment_only: bool,
    /// Additional connectors to run in the same process, with their names.
    pub other_connectors: Vec<(String, Map<String, Value>)>,
    /// Environment variables to set in addition to the inherited ones.
    pub environment: Vec<(String, String)>,
    /// The options of the shell's `ulimit` under which outboxd runs, such as `-Sn 1024`.
    pub ulimit: Option<&'static str>,
    /// A step that prepares the database for the configuration, before each command except `setup`.
    pub preparation: Option<Preparation>,
    /// Whether the file may leave its converters open. Otherwise it says that it has none.
    pub omits_converters: bool,
    services: Services,
}

pub type Preparation = Box<dyn Fn(&Setup) + Send + Sync>;

const CONNECTOR_FILE: &str = "connector.json";
pub const TIMER_SPEEDUP_VAR: &str = "OUTBOXD_TEST_HURRY";
const BOOTSTRAP_OVERRIDE: &str = "producer.override.bootstrap.servers";

/// Returns the release binary that `dev/checks/memory` tests instead of the debug build, if any.
pub fn release_binary() -> Option<PathBuf> {
    std::env::var_os("OUTBOXD_TEST_RELEASE_BINARY").map(PathBuf::from)
}

/// Returns the previous release's binary, which `.ci/scheduled upgrade` builds, or skips the test.
pub fn previous_binary() -> PathBuf {
    match std::env::var_os("OUTBOXD_TEST_PREVIOUS_BINARY") {
        Some(path) => path.into(),
        None => super::services::skip_test("requires OUTBOXD_TEST_PREVIOUS_BINARY"),
    }
}

impl Setup {
    /// Creates the example connector for `database`, with topics prefixed by the database name.
    pub fn new(database: &TestDatabase) -> Self {
        let mut setup = Self::minimal(database);
        for (key, value) in [
            ("table.include.list", "public.outbox"),
            ("transforms", "outbox"),
            (
                "transforms.outbox.type",
                "io.debezium.transforms.outbox.EventRouter",
            ),
            ("transforms.outbox.table.field.event.key", "aggregate_id"),
            ("transforms.outbox.route.by.field", "aggregate_type"),
            (
                "transforms.outbox.table.fields.additional.placement",
                "type:header:eventType",
            ),
            ("extended.headers.enabled", "false"),
            ("snapshot.mode", "no_data"),
        ] {
            setup.set(key, value);
        }
        setup.set(
            "transforms.outbox.route.topic.replacement",
            &format!("{}.${{routedByValue}}.events", database.name),
        );
        setup
    }

    /// Creates a connector with only the database connection and replication settings.
    pub fn minimal(database: &TestDatabase) -> Self {
        let connector = json!({
            "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
            "database.hostname": "localhost",
            "database.port": database.services.pg_port.to_string(),
            "database.user": "postgres",
            "database.password": "postgres",
            "database.dbname": database.name,
            "database.sslmode": "require",
            "topic.prefix": "golden",
            "plugin.name": "pgoutput",
            "slot.name": database.name,
            "publication.name": database.name,
            "publication.autocreate.mode": "filtered",
            // Use any free port; `Outboxd::get` reads the actual port from the log.
            "outboxd.http.port": "0",
        });
        let Value::Object(connector) = connector else {
            unreachable!("the JSON literal is an object")
        };
        Self::from_connector(connector, database.services.clone())
    }

    /// Creates a setup from a connector configuration that is complete except for the brokers.
    pub fn from_connector(connector: Map<String, Value>, services: Services) -> Self {
        Self {
            dir: scratch_dir("outboxd"),
            program: release_binary().unwrap_or_else(|| env!("CARGO_BIN_EXE_outboxd").into()),
            connector,
            worker: None,
            arguments: Vec::new(),
            file: None,
            uses_environment_only: false,
            other_connectors: Vec::new(),
            environment: Vec::new(),
            ulimit: None,
            preparation: None,
            omits_converters: false,
            services,
        }
    }

    pub fn set(&mut self, key: &str, value: &str) {
        self.connector.insert(key.to_owned(), value.into());
    }

    /// Loads the connector's configuration as `outboxd run` would, with a sink that needs no broker.
    pub fn load_config(&self) -> LoadedFile {
        let sink = ["outboxd.sink.type=null".to_owned()];
        LoadedFile::new(&self.write_connector_file(), &sink, &Environment::default())
    }

    /// Switches to polling and removes the options that apply only to WAL streaming.
    pub fn use_polling(&mut self) {
        self.connector.retain(|key, _| {
            let prefixes = ["slot.", "publication.", "plugin.", "snapshot."];
            !prefixes.iter().any(|prefix| key.starts_with(prefix))
        });
        self.set("outboxd.source.mode", "poll");
    }

    /// Connects as `role`, after `outboxd setup` has created it with the least privileges.
    pub fn use_role_from_setup(&mut self, database: &TestDatabase, role: &str, password: &str) {
        self.set("database.user", role);
        self.set("database.password", password);
        let (port, name) = (database.services.pg_port, &database.name);
        let admin = format!("postgres://postgres:postgres@localhost:{port}/{name}");
        let output = self.run_command("setup", &["--apply", "--as", &admin]);
        output.assert_exit(0, &[]);
    }

    /// Asserts that `check` and `run` refuse a first start that would have to guess.
    #[track_caller]
    pub fn assert_refuses_guess(&self, reason: &str) {
        const REFUSAL: &str = "A first start does not guess";
        let check = self.run_command("check", &[]);
        check.assert_exit(3, &[reason, REFUSAL]);

        let (code, log) = self.run_until_exit();
        assert_eq!(code, 3, "{log}");
        assert!(log.contains(REFUSAL), "{log}");
    }

    /// Asserts that the connector could not start without its converters.
    #[track_caller]
    pub fn assert_needs_converters(&mut self) {
        let complete = self.connector.clone();
        self.connector.retain(|key, _| !key.ends_with(".converter"));
        self.omits_converters = true;
        self.assert_refuses_guess("no converter is specified");

        self.connector = complete;
        self.omits_converters = false;
    }

    /// Uses the production timer intervals instead of the shortened ones.
    pub fn use_real_timers(&mut self) {
        self.environment
            .push((TIMER_SPEEDUP_VAR.to_owned(), "1".to_owned()));
    }

    /// Keeps at most 10 rejected rows and 20 dead keys in memory.
    pub fn use_small_limits(&mut self) {
        let divisor = ("OUTBOXD_TEST_LIMIT_DIVISOR".to_owned(), "500".to_owned());
        self.environment.push(divisor);
    }

    /// Connects to PostgreSQL through `proxy`, without TLS so that the proxy can parse messages.
    pub fn use_database_proxy(&mut self, proxy: &Proxy) {
        self.set("database.hostname", "127.0.0.1");
        self.set("database.port", &proxy.port().to_string());
        self.set("database.sslmode", "disable");
    }

    /// Makes the Kafka producer open all its clients, even if no requests queue.
    pub fn use_several_kafka_clients(&mut self) {
        let spread = ("OUTBOXD_TEST_SPREAD".to_owned(), "1".to_owned());
        self.environment.push(spread);
    }

    /// Connects to Kafka through `proxy`; see `DedicatedKafka::start_behind_proxy`.
    pub fn use_kafka_proxy(&mut self, proxy: &Proxy) {
        self.set_kafka_address(&proxy.address());
    }

    /// Connects to Kafka at a different address than the test's own clients use.
    pub fn set_kafka_address(&mut self, address: &str) {
        self.services.kafka = address.to_owned();
    }

    /// Sets the bootstrap servers in the connector itself, so that other connectors can differ.
    pub fn with_bootstrap_override(mut self) -> Self {
        let kafka = self.services.kafka.clone();
        self.set(BOOTSTRAP_OVERRIDE, &kafka);
        self
    }

    /// Writes the connector file and returns its path.
    pub fn write_connector_file(&self) -> PathBuf {
        self.build_command(&["check"]);
        self.dir.join(CONNECTOR_FILE)
    }

    /// Adds an empty value for each converter that nothing selects, because a first start needs a choice.
    fn with_converters(&self, connector: &Map<String, Value>) -> Map<String, Value> {
        let mut connector = connector.clone();
        let mut variables = self.environment.iter().map(|(name, _)| name.as_str());
        let has_other_worker = self.arguments.iter().any(|argument| argument == "--worker")
            || variables.any(|name| name.ends_with("CONVERTER") || name == "BOOTSTRAP_SERVERS");
        if self.omits_converters
            || has_other_worker
            || connector.contains_key("outboxd.source.mode")
        {
            return connector;
        }

        for key in ["key.converter", "value.converter"] {
            let mut lines = self.worker.iter().flat_map(|worker| worker.lines());
            if !lines.any(|line| line.trim_start().starts_with(&format!("{key}="))) {
                connector.entry(key).or_insert_with(|| "".into());
            }
        }
        connector
    }

    /// Writes the configuration files and builds the command line.
    fn build_command(&self, subcommand: &[&str]) -> Command {
        if let Some(prepare) = self
            .preparation
            .as_ref()
            .filter(|_| subcommand != ["setup"])
        {
            prepare(self);
        }
        let write = |file: &str, name: &str, connector: &Map<String, Value>| {
            let path = self.dir.join(file);
            let content = json!({"name": name, "config": self.with_converters(connector)});
            std::fs::write(&path, content.to_string()).expect("write the connector file");
            path
        };
        let connector = write(CONNECTOR_FILE, "test", &self.connector);
        let mut command = Command::new(&self.program);
        if let Some(options) = self.ulimit {
            let script = format!("ulimit {options} && exec \"$0\" \"$@\"");
            command = Command::new("sh");
            command.args(["-c", &script]).arg(&self.program);
        }
        command.args(["--log-format", "text"]).args(subcommand);
        if !self.uses_environment_only {
            command.arg(self.file.as_ref().unwrap_or(&connector));
        }
        for (name, connector) in &self.other_connectors {
            command.arg(write(&format!("{name}.json"), name, connector));
        }
        if !self.connector.contains_key(BOOTSTRAP_OVERRIDE) {
            let kafka = format!("bootstrap.servers={}", self.services.kafka);
            command.args(["--set", &kafka]);
        }
        if let Some(worker) = &self.worker {
            let file = self.dir.join("worker.properties");
            std::fs::write(&file, worker).expect("write the worker file");
            command.arg("--worker").arg(file);
        }
        command.args(&self.arguments).stdin(Stdio::null());
        // Run periodic checks and retries ten times as often, so that tests do not wait for them.
        command.env(TIMER_SPEEDUP_VAR, "10");
        command.envs(self.environment.iter().cloned());
        command
    }

    /// Spawns `outboxd run` without waiting for it to become ready.
    pub fn spawn(&self) -> Outboxd {
        Outboxd::spawn(&mut self.build_command(&["run"]), &self.dir)
    }

    /// Spawns a command that ends by itself, without waiting for it.
    pub fn spawn_command(&self, command: &str, arguments: &[&str]) -> Outboxd {
        let process = Outboxd::spawn(self.build_command(&[command]).args(arguments), &self.dir);
        process.expect_exit();
        process
    }

    /// Returns the combined log of all processes spawned from this setup.
    pub fn combined_log(&self) -> String {
        let bytes = std::fs::read(self.dir.join("stderr")).expect("read the log");
        String::from_utf8_lossy(&bytes).into_owned()
    }

    /// Spawns `outboxd run` and waits until a connector has begun to read.
    pub async fn start(&self) -> Outboxd {
        let outboxd = self.spawn();
        outboxd.wait_until_started().await;
        outboxd
    }

    /// Starts an instance with a bootstrap server override and waits until it delivers one event.
    pub async fn start_with_one_event() -> (TestDatabase, Self, Outboxd) {
        let database = TestDatabase::with_outbox(Services::shared()).await;
        let setup = Self::new(&database).with_bootstrap_override();
        let outboxd = setup.start().await;
        database.insert_event("CLM-0", "{}").await;
        database.wait_until_confirmed().await;
        (database, setup, outboxd)
    }

    /// Starts an instance that connects to PostgreSQL through a proxy, and waits until it has
    /// delivered one event and is ready.
    pub async fn start_behind_proxy(database: &TestDatabase) -> (Proxy, Outboxd) {
        let proxy = Proxy::with_postgres_target(database.services.pg_port).await;
        let mut setup = Self::new(database);
        setup.use_database_proxy(&proxy);
        let outboxd = setup.start().await;
        database.insert_event("CLM-1", "{}").await;
        database.wait_until_confirmed().await;
        outboxd.wait_for_ready_status(200).await;
        (proxy, outboxd)
    }

    /// Runs a command other than `run` to completion.
    pub fn run_command(&self, command: &str, arguments: &[&str]) -> CommandOutput {
        self.run_subcommand(&[command], arguments)
    }

    /// Runs a command that consists of several words, such as `runbook NAME`, to completion.
    pub fn run_subcommand(&self, subcommand: &[&str], arguments: &[&str]) -> CommandOutput {
        let mut command = self.build_command(subcommand);
        let output = command.args(arguments).output().expect("start outboxd");
        let output = CommandOutput::from_output(output);
        super::printed_tsql::record(self, subcommand, &output);
        output.assert_no_doubt_is_ok();
        output
    }

    /// Runs several commands at the same time. Each is given as its words and its arguments.
    pub fn run_concurrently(&self, commands: &[(&[&str], &[&str])]) -> Vec<CommandOutput> {
        // Building a command rewrites the files, so none may have started yet.
        let build = |(subcommand, arguments): &(&[&str], &[&str])| {
            let mut command = self.build_command(subcommand);
            command.args(*arguments);
            command
        };
        let commands = Vec::from_iter(commands.iter().map(build));

        std::thread::scope(|scope| {
            let start = |mut command: Command| scope.spawn(move || command.output());
            let threads = Vec::from_iter(commands.into_iter().map(start));
            let outputs = threads.into_iter().map(|thread| thread.join().unwrap());
            outputs
                .map(|output| CommandOutput::from_output(output.expect("start outboxd")))
                .collect()
        })
    }

    /// Runs a command on a pseudo-terminal of 24 rows. Both its streams become `stdout`.
    pub fn run_on_terminal(
        &self,
        columns: usize,
        command: &str,
        arguments: &[&str],
    ) -> CommandOutput {
        let spawn =
            "import os, pty, sys; sys.exit(os.waitstatus_to_exitcode(pty.spawn(sys.argv[1:])))";
        let resize = format!("stty rows 24 cols {columns} && exec \"$0\" \"$@\"");
        let outboxd = self.build_command(&[command]);
        let output = Command::new("python3")
            .args(["-c", spawn, "sh", "-c", &resize])
            .arg(outboxd.get_program())
            .args(outboxd.get_args())
            .args(arguments)
            .env("TERM", "xterm")
            .env_remove("NO_COLOR")
            .envs(self.environment.iter().cloned())
            .stdin(Stdio::null())
            .output();

        let mut output = CommandOutput::from_output(output.expect("start python3"));
        output.stdout = output.stdout.replace("\r\n", "\n");
        output
    }

    /// Runs `outboxd run`, which must exit on its own. Returns the exit code and standard error.
    pub fn run_until_exit(&self) -> (i32, String) {
        let mut command = self.build_command(&["run"]);
        command.stdout(Stdio::null()).stderr(Stdio::piped());
        let mut child = command.spawn().expect("start outboxd");
        let id = child.id().to_string();
        let mut stderr = child.stderr.take().expect("stderr should be piped");
        let (done_tx, done_rx) = std::sync::mpsc::channel::<()>();
        // Kill the process on timeout, so that the test fails and shows its output.
        let watchdog = std::thread::spawn(move || {
            if done_rx
                .recv_timeout(WAIT_TIMEOUT)
                .is_err_and(|error| error == RecvTimeoutError::Timeout)
            {
                send_signal(&id, "KILL");
            }
        });
        let mut output = String::new();
        stderr
            .read_to_string(&mut output)
            .expect("stderr should be valid UTF-8");
        let status = child.wait().expect("wait for outboxd");
        drop(done_tx);
        watchdog.join().expect("join the watchdog thread");
        let code = status
            .code()
            .unwrap_or_else(|| panic!("outboxd did not exit on its own:\n{output}"));
        (code, output)
    }
}

/// Returns the WARN and ERROR lines of a log, and any lines that are not log entries.
///
/// These expected warnings are ignored: rows that predate the slot, a holding slot, apparent standbys
/// caused by other tests' slots on the same server, the missing worker file, and a busy broker's
/// timeout when the topics are listed.
pub fn warnings_and_errors(log: &str) -> Vec<String> {
    let is_unexpected = |line: &&str| {
        let level = line.split_whitespace().nth(1);
        !matches!(level, Some("INFO" | "DEBUG" | "TRACE"))
            && !line.contains("will not be sent (snapshot.mode=no_data)")
            && !line.contains("which holds position")
            && !line.contains("The server appears to have standbys")
            && !line.contains("pass the worker file with --worker")
            && !line.contains("because the topics could not be listed")
    };
    log.lines()
        .filter(is_unexpected)
        .map(str::to_owned)
        .collect()
}

/// The exit code and output of a finished command.
#[derive(Debug)]
pub struct CommandOutput {
    pub code: i32,
    pub stdout: String,
    pub stderr: String,
}

/// Returns the commands that `outboxd --help` lists.
pub fn list_commands() -> Vec<String> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_outboxd"));
    let help = CommandOutput::from_output(command.arg("--help").output().expect("run outboxd"));
    let groups = help.stdout.lines().take_while(|line| *line != "Options:");
    let names = groups.filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
    names.map(str::to_owned).collect()
}

impl CommandOutput {
    pub fn from_output(output: std::process::Output) -> Self {
        Self {
            code: output
                .status
                .code()
                .expect("process should exit with a code"),
            stdout: String::from_utf8(output.stdout).unwrap(),
            stderr: String::from_utf8(output.stderr).unwrap(),
        }
    }

    /// Asserts that the command exited with `code` and that its stdout contains all of `fragments`.
    #[track_caller]
    pub fn assert_exit(&self, code: i32, fragments: &[&str]) {
        assert_eq!(self.code, code, "{self}");
        for fragment in fragments {
            assert!(
                self.stdout.contains(fragment),
                "{fragment} not found in {self}"
            );
        }
    }

    /// Asserts the exit code, and that standard error contains each fragment.
    #[track_caller]
    pub fn assert_error(&self, code: i32, fragments: &[&str]) {
        assert_eq!(self.code, code, "{self}");
        for fragment in fragments {
            assert!(
                self.stderr.contains(fragment),
                "{fragment} not found in {self}"
            );
        }
    }

    /// Asserts that no finding that is labelled "ok" expresses a doubt.
    fn assert_no_doubt_is_ok(&self) {
        let doubts = [
            "cannot tell",
            "cannot view",
            "could not",
            "unknown whether",
            "provided that",
            "missing topics:",
            "records no order",
        ];
        for line in self.stdout.lines().filter(|line| line.starts_with("ok: ")) {
            let text = line.to_lowercase();
            assert!(!doubts.iter().any(|it| text.contains(it)), "{line}");
        }
    }

    /// Returns the suggested SQL statements that `check` prints below its findings.
    pub fn suggested_sql(&self) -> String {
        let lines = self
            .stdout
            .lines()
            .filter_map(|line| line.strip_prefix("    "));
        let lines: Vec<&str> = lines.filter(|line| !line.starts_with("->")).collect();
        lines.join("\n")
    }
}

impl std::fmt::Display for CommandOutput {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "exit code {}\n{}{}", self.code, self.stdout, self.stderr)
    }
}

/// Runs the tests that are meant for a real service, with the binary under test.
pub fn run_live_suite(service: &str, variables: &[(&str, &str)]) -> CommandOutput {
    let script = super::services::dev_script_path(&format!("checks/test-{service}"));
    let output = Command::new(script)
        .env("OUTBOXD_TEST_BINARY", env!("CARGO_BIN_EXE_outboxd"))
        .envs(variables.iter().copied())
        .output();
    CommandOutput::from_output(output.expect("run the script"))
}
