//! The connector file that begins a page, in which a test can change only connection settings.

use std::fmt::Display;

use serde_json::Map;

use crate::support::database::TestDatabase;
use crate::support::guide::project_dir;
use crate::support::outboxd::{Outboxd, Setup};
use crate::support::services::{Services, scratch_dir};

/// The options that say where a server is, how to trust it, and who logs in.
const CONNECTION_OPTIONS: [&str; 15] = [
    "azure.cosmos.account.endpoint",
    "azure.cosmos.account.key",
    "bootstrap.servers",
    "database.dbname",
    "database.hostname",
    "database.port",
    "database.sslrootcert",
    "database.user",
    "driver.trustStore",
    "offset.storage.topic",
    "outboxd.rabbitmq.url",
    "outboxd.rabbitmq.username",
    "outboxd.servicebus.connection.string",
    "producer.override.ssl.ca.location",
    "value.converter.schema.registry.url",
];

pub(super) struct Example {
    page: &'static str,
    lines: Vec<String>,
}

impl Example {
    /// The value of every environment variable that the file refers to.
    pub(super) const SECRET: &str = "secret";

    /// Reads a page's first code block, which must precede its sections.
    pub(super) fn read(page: &'static str) -> Self {
        let text = std::fs::read_to_string(project_dir().join(page)).expect(page);
        let introduction = text.split("\n## ").next().unwrap();
        let block = introduction.split("```").nth(1);
        let file = block.and_then(|block| block.strip_prefix("properties\n"));
        let file = file.unwrap_or_else(|| panic!("{page} does not begin with a properties block"));
        let lines = file.lines().map(str::to_owned).collect();
        Self { page, lines }
    }

    /// Appends the page's later code block that starts with this text.
    pub(super) fn append_block(&mut self, start: &str) {
        let text = std::fs::read_to_string(project_dir().join(self.page)).expect(self.page);
        let mut blocks = text
            .split("```")
            .filter_map(|it| it.strip_prefix("properties\n"));
        let block = blocks.find(|it| it.starts_with(start)).expect(start);
        self.lines.extend(block.lines().map(str::to_owned));
    }

    /// Returns the value of an option that the file must have.
    pub(super) fn get(&self, option: &str) -> &str {
        let prefix = format!("{option}=");
        let value = self.lines.iter().find_map(|it| it.strip_prefix(&prefix));
        value.unwrap_or_else(|| panic!("{} does not set {option}", self.page))
    }

    /// Changes a connection setting that the file must have.
    pub(super) fn replace(&mut self, option: &str, value: impl Display) {
        self.get(option);
        self.set(option, value);
    }

    /// Changes or adds a connection setting.
    pub(super) fn set(&mut self, option: &str, value: impl Display) {
        assert!(CONNECTION_OPTIONS.contains(&option), "{option}");
        let prefix = format!("{option}=");
        self.lines.retain(|line| !line.starts_with(&prefix));
        self.lines.push(format!("{prefix}{value}"));
    }

    /// Connects to the database as a new role, with what `outboxd setup` creates and grants.
    pub(super) fn prepare_postgres(&mut self, database: &TestDatabase) {
        let (port, name) = (database.services.pg_port, &database.name);
        self.replace("database.hostname", "localhost");
        self.set("database.port", port);
        self.replace("database.dbname", name);
        self.replace("database.user", name);
        let admin = format!("postgres://postgres:postgres@localhost:{port}/{name}");
        let output = self
            .save()
            .run_command("setup", &["--apply", "--as", &admin]);
        output.assert_exit(0, &[]);
    }

    /// Returns the SQL that `outboxd setup` prints.
    pub(super) fn setup_script(&self) -> String {
        let output = self.save().run_command("setup", &[]);
        output.assert_exit(0, &[]);
        output.stdout
    }

    pub(super) fn run(&self) -> Outboxd {
        self.save().spawn()
    }

    fn save(&self) -> Setup {
        let (file, text) = (
            scratch_dir("example").join("connector.properties"),
            self.lines.join("\n"),
        );
        std::fs::write(&file, &text).expect("write the file");
        // The override is not in the file. It only keeps the brokers off the command line.
        let mut setup =
            Setup::from_connector(Map::new(), Services::shared()).with_bootstrap_override();
        setup.file = Some(file);
        let references = text.split("${env:").skip(1);
        let variables = references.filter_map(|rest| Some((rest.split_once('}')?.0, Self::SECRET)));
        setup.environment = variables
            .chain([("OUTBOXD_HTTP_PORT", "0")])
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect();
        setup
    }
}
