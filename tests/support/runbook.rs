//! Follows a runbook as an operator would, running its command blocks verbatim and in order.

use std::collections::VecDeque;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::{Duration, Instant};

use super::WAIT_TIMEOUT;
use super::database::TestDatabase;
use super::outboxd::{Outboxd, Setup};
use super::services::{Services, dev_script_path, scratch_dir};

/// The Kafka command-line tools that runbooks use, named as in the Kafka distribution.
const KAFKA_TOOLS: [&str; 4] = ["acls", "configs", "console-consumer", "topics"];

pub struct RunbookRunner {
    name: &'static str,
    blocks: VecDeque<String>,
    variables: Vec<(String, String)>,
    dir: PathBuf,
}

impl RunbookRunner {
    /// Loads the output of `outboxd runbook NAME` for a connector. `PAGE#SECTION` selects one
    /// section. The remaining variables are defined as in docs/runbooks/README.md.
    pub fn open(name: &'static str, database: &TestDatabase, setup: &Setup) -> Self {
        Self::open_in(name, &database.name, &database.services, setup)
    }

    /// Like [`Self::open`], given the name of the database.
    pub fn open_in(name: &'static str, database: &str, services: &Services, setup: &Setup) -> Self {
        let output = setup.run_subcommand(&["runbook", name], &[]);
        output.assert_exit(0, &["```sh"]);
        let text = output.stdout;
        let dir = scratch_dir("runbook");
        let mut runbook = Self {
            name,
            blocks: blocks(&text),
            variables: Vec::new(),
            dir,
        };
        let path = std::env::var("PATH").expect("PATH should be set");
        let bin_dir = create_bin_dir(&runbook.dir);
        let file = setup.write_connector_file();
        for (name, value) in [
            ("PATH", format!("{}:{path}", bin_dir.display())),
            (
                "FILE",
                file.to_str()
                    .expect("path should be valid UTF-8")
                    .to_owned(),
            ),
            ("NAME", "test".to_owned()),
            ("SLOT", database.to_owned()),
            ("PUBLICATION", database.to_owned()),
            ("TABLE", "public.outbox".to_owned()),
            ("ID_COLUMN", "id".to_owned()),
            ("TIME_COLUMN", "created_at".to_owned()),
            ("BROKERS", services.kafka.clone()),
            ("TOPIC", format!("{database}.claim.events")),
            ("PGHOST", "localhost".to_owned()),
            ("PGUSER", "postgres".to_owned()),
            ("PGPASSWORD", "postgres".to_owned()),
            ("PGDATABASE", database.to_owned()),
        ] {
            runbook.set_variable(name, &value);
        }
        runbook.set_server(services);
        runbook
    }

    /// Sets an environment variable for the commands.
    pub fn set_variable(&mut self, name: &str, value: &str) {
        self.variables.push((name.to_owned(), value.to_owned()));
    }

    /// Sets the database server that the commands connect to.
    pub fn set_server(&mut self, services: &Services) {
        self.set_variable("PGPORT", &services.pg_port.to_string());
    }

    /// Sets the outboxd instance that the commands operate on.
    pub async fn set_instance(&mut self, outboxd: &Outboxd) {
        let address = outboxd.wait_for_http_address().await;
        self.set_variable("OUTBOXD", &format!("http://{address}"));
        self.set_variable("PID", &outboxd.pid().to_string());
    }

    /// Runs the next block, which must contain `fragment`, and returns its stdout. Panics if
    /// any command fails.
    #[track_caller]
    pub fn run_next(&mut self, fragment: &str) -> String {
        let name = self.name;
        let block = self.blocks.pop_front();
        let block = block.unwrap_or_else(|| panic!("{name}: no block left for '{fragment}'"));
        assert!(
            block.contains(fragment),
            "{name}: '{fragment}' not found in {block}"
        );
        let output = self.run(&block);
        let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{name}: {block}\n{stdout}{stderr}");
        stdout
    }

    /// Like [`Self::run_next`], but keeps the block for a step that may have to be repeated.
    #[track_caller]
    pub fn run_and_keep_next(&mut self, fragment: &str) -> String {
        let block = self.blocks.front().cloned();
        let stdout = self.run_next(fragment);
        self.blocks.extend(block);
        self.blocks.rotate_right(1);
        stdout
    }

    /// Returns the command that runs the first block with `fragment`, for a test that needs only some.
    pub fn command_with(&self, fragment: &str) -> Command {
        let block = self.blocks.iter().find(|block| block.contains(fragment));
        self.command(block.expect(fragment))
    }

    fn run(&self, block: &str) -> Output {
        self.command(block).output().expect("run bash")
    }

    fn command(&self, block: &str) -> Command {
        let mut command = Command::new("bash");
        command
            .args(["-euo", "pipefail", "-c", block])
            .current_dir(&self.dir)
            .envs(self.variables.iter().cloned());
        command
    }

    /// Runs each line of the next block separately and asserts that it fails. Keeps the block.
    #[track_caller]
    pub fn assert_each_line_fails(&self, fragment: &str) {
        let block = self
            .blocks
            .front()
            .expect("runbook should have another block");
        assert!(
            block.contains(fragment),
            "'{fragment}' not found in {block}"
        );
        for line in block.lines() {
            let output = self.run(line);
            assert!(!output.status.success(), "{line}: {output:?}");
        }
    }

    /// Runs the next block repeatedly until it prints all the expected text. Retries are needed
    /// because other tests write to the same server and the confirmed LSN lags slightly.
    #[track_caller]
    pub fn run_next_until(&mut self, fragment: &str, expected_output: &[&str]) {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        loop {
            let stdout = self.run_and_keep_next(fragment);
            let Some(missing) = expected_output
                .iter()
                .find(|expected| !stdout.contains(**expected))
            else {
                self.blocks.pop_front();
                return;
            };
            let name = self.name;
            assert!(
                Instant::now() < deadline,
                "{name}: '{missing}' not found in {stdout}"
            );
            std::thread::sleep(Duration::from_millis(200));
        }
    }

    /// Skips the next block, which must contain `fragment`.
    pub fn skip_next(&mut self, fragment: &str) {
        let block = self.blocks.pop_front();
        assert!(
            block.is_some_and(|block| block.contains(fragment)),
            "{fragment}"
        );
    }

    /// Asserts that no blocks remain.
    pub fn assert_finished(self) {
        let remaining = self.blocks;
        assert!(
            remaining.is_empty(),
            "{} has remaining blocks: {remaining:?}",
            self.name
        );
    }
}

/// Creates a `bin` directory with the programs that the commands invoke, and returns its path.
pub fn create_bin_dir(dir: &Path) -> PathBuf {
    let dir = dir.join("bin");
    std::fs::create_dir(&dir).expect("create the bin directory");
    std::os::unix::fs::symlink(env!("CARGO_BIN_EXE_outboxd"), dir.join("outboxd"))
        .expect("create a symlink to the binary");
    let kafka_tool = dev_script_path("servers/kafka-tool");
    for tool in KAFKA_TOOLS {
        let file = dir.join(format!("kafka-{tool}.sh"));
        let script = format!("#!/bin/sh\nexec {} {tool} \"$@\"\n", kafka_tool.display());
        std::fs::write(&file, script).expect("write a script");
        let permissions = std::fs::Permissions::from_mode(0o755);
        std::fs::set_permissions(&file, permissions).expect("make the script executable");
    }
    dir
}

/// Extracts the ```` ```sh ```` code blocks, removing any list indentation.
fn blocks(text: &str) -> VecDeque<String> {
    let mut blocks = VecDeque::new();
    let mut lines = text.lines();
    while let Some(line) = lines.next() {
        if line.trim() == "```sh" {
            let body = lines.by_ref().take_while(|line| line.trim() != "```");
            blocks.push_back(body.map(str::trim_start).collect::<Vec<_>>().join("\n"));
        }
    }
    blocks
}
