//! `outboxd init`: generates a configuration from a PostgreSQL database.

mod database_url;
mod draft;
mod outbox;

use std::io::Write;
use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use secrecy::{ExposeSecret, SecretString};

use self::database_url::{DatabaseUrl, PASSWORD_VARIABLE};
use self::draft::ConfigDraft;
use self::outbox::{DetectedOutbox, Detection};
use super::setup::SetupArgs;
use super::{Exit, block_on, check, print_error, print_line};
use crate::config::{self, Environment};
use crate::model::{Relation, shell_word};
use crate::relay::findings::{self, Severity};
use crate::source::postgres::Database;

/// `outboxd init`
#[derive(Debug, Args)]
pub(super) struct InitArgs {
    /// Configuration file to create. An existing file is never overwritten.
    #[arg(value_name = "FILE", default_value = "connector.properties")]
    file: PathBuf,
    /// Database URL, e.g. postgres://user@host:5432/database. If the URL has no password,
    /// PGPASSWORD is used.
    #[arg(long, value_name = "URL")]
    database: String,
    /// Comma-separated list of Kafka brokers.
    #[arg(
        long,
        value_name = "HOST:PORT",
        alias = "kafka",
        default_value = "localhost:9092"
    )]
    brokers: String,
    /// Outbox table. Detected from table and column names by default.
    #[arg(long, value_name = "SCHEMA.TABLE")]
    table: Option<String>,
    /// Read the write-ahead log (log) or poll the table (poll). Defaults to poll if the table has a
    /// column that marks rows as processed.
    #[arg(long, value_enum)]
    mode: Option<ModeArg>,
}

/// `outboxd.source.mode`
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum ModeArg {
    Log,
    Poll,
}

impl InitArgs {
    pub(super) fn execute(self) -> Exit {
        if self.file.exists() {
            return print_error(&self.already_exists_message(), Exit::Usage);
        }
        let mut url: DatabaseUrl = match self.database.parse() {
            Ok(url) => url,
            Err(error) => return print_error(&error, Exit::Usage),
        };
        let env_password = std::env::var(PASSWORD_VARIABLE)
            .ok()
            .filter(|value| !value.is_empty());
        let is_password_exported = env_password.is_some();
        url.password = url.password.or(env_password.map(SecretString::from));
        match block_on(self.write(&url, is_password_exported)) {
            Ok(exit) => exit,
            Err(error) => print_error(&error, Exit::Failed),
        }
    }

    fn already_exists_message(&self) -> String {
        let file = self.file.display();
        format!("{file} already exists and will not be overwritten; specify another FILE")
    }

    async fn write(&self, url: &DatabaseUrl, is_password_exported: bool) -> Exit {
        let environment = environment(url);
        let load = |file: &Path, settings: &[String]| {
            let loaded = config::load(file, None, settings, &environment);
            loaded.map(|loaded| loaded.config.into_postgres())
        };
        // A provisional configuration, used to connect before the table is known.
        let draft = ConfigDraft::new(url, &self.brokers, &DetectedOutbox::default_table(), false);
        let config = match load(Path::new("/dev/null"), &draft.settings()) {
            Ok(config) => config,
            Err(errors) => return print_error(&errors, Exit::Usage),
        };
        let Some(config) = config else {
            return print_error(&"init supports only PostgreSQL", Exit::Usage);
        };
        let source = &config.source;
        let inspection = async {
            let database = Database::connect(source).await?;
            let tables = database.user_tables().await?;
            Ok((database, tables))
        };
        let (database, tables) = match inspection.await {
            Ok(result) => result,
            Err(error) => {
                let exit = print_error(&findings::diagnose_login(&error, source), Exit::Failed);
                return match url.password {
                    Some(_) => exit,
                    None => print_error(&"no password was provided: set PGPASSWORD", exit),
                };
            }
        };
        let (outbox, table_exists) = match self.select_table(&tables) {
            Ok(Some(outbox)) => (outbox, true),
            Ok(None) => (DetectedOutbox::default_table(), false),
            Err(reason) => return print_error(&reason, Exit::Usage),
        };
        let is_polled = match self.mode {
            Some(mode) => mode == ModeArg::Poll,
            None => outbox.has_processed_column,
        };
        let mut draft = ConfigDraft::new(url, &self.brokers, &outbox, is_polled);
        if is_polled {
            draft.add_retention(table_exists);
        }
        if let Err(error) = write_new(&self.file, &draft.render()) {
            let message = match error.kind() {
                std::io::ErrorKind::AlreadyExists => self.already_exists_message(),
                _ => format!("cannot write {}: {error}", self.file.display()),
            };
            return print_error(&message, Exit::Failed);
        }
        let config = match load(&self.file, &[]) {
            Ok(Some(config)) => config,
            Ok(None) => return print_error(&"init supports only PostgreSQL", Exit::Usage),
            Err(errors) => return print_error(&errors, Exit::Usage),
        };
        let (file, table) = (self.file.display(), &outbox.table);
        if table_exists {
            let verb = if is_polled {
                "polls"
            } else {
                "reads the WAL for"
            };
            print_line(&format_args!("Wrote {file}, which {verb} table {table}.\n"));
            if is_polled {
                print_line(&"Delivered rows are kept (outboxd.poll.keep.days=forever).\n");
            }
        } else {
            print_line(&format_args!(
                "No outbox table found in database {}. Wrote {file} for {table}, which must be created first:\n",
                url.database
            ));
            SetupArgs::default().print(&config).await;
            print_line(&"");
        }
        let all_findings = match table_exists {
            true => Box::pin(check::check_connector(&config.clone().into())).await,
            // The table is known to be missing, so skip the checks that depend on it.
            false => {
                let server = async {
                    let facts = database.server_facts().await;
                    let all_findings = facts.map(|facts| findings::check_server(&facts));
                    (all_findings.unwrap_or_default(), Vec::new())
                };
                check::check_with_broker(&config, Box::pin(server)).await
            }
        };
        let problems = all_findings
            .iter()
            .filter(|finding| finding.severity > Severity::Ok);
        problems
            .clone()
            .for_each(|finding| print_line(&check::format_finding(finding)));
        let max_severity = problems.map(|finding| finding.severity).max();
        let needs_password = url.password.is_some() && !is_password_exported;
        self.print_next_steps(
            needs_password,
            table_exists,
            max_severity == Some(Severity::Error),
        );
        match max_severity {
            Some(Severity::Error) => Exit::Preflight,
            Some(Severity::Wait) => Exit::Failed,
            _ => Exit::Clean,
        }
    }

    /// Selects the outbox table. Returns `None` if the database does not have one yet.
    fn select_table(&self, tables: &[Relation]) -> Result<Option<DetectedOutbox>, String> {
        if let Some(table_name) = &self.table {
            let is_requested = |table: &&Relation| {
                table.table.to_string() == *table_name
                    || table.table.schema == "public" && table.table.name == *table_name
            };
            let table = tables.iter().find(is_requested);
            let table = table.ok_or_else(|| format!("table {table_name} does not exist"))?;
            let names = table.columns.iter().map(|column| column.name.as_str());
            let names: Vec<&str> = names.collect();
            return DetectedOutbox::from_relation(table).map(Some).ok_or_else(|| {
                format!(
                    "table {table_name} has no recognisable event id column or payload column. Available columns: {}",
                    names.join(", ")
                )
            });
        }
        match DetectedOutbox::detect(tables) {
            Detection::Found(outbox) => Ok(Some(outbox)),
            Detection::None => Ok(None),
            Detection::Ambiguous(names) => {
                let names: Vec<String> = names.iter().map(ToString::to_string).collect();
                Err(format!(
                    "several tables look like an outbox: {}; select one with --table",
                    names.join(", ")
                ))
            }
        }
    }

    /// Prints the next commands, ready to paste into a shell.
    fn print_next_steps(&self, needs_password: bool, table_exists: bool, has_errors: bool) {
        let name = self.file.to_string_lossy();
        let file = shell_word(&name);
        print_line(&"Next:\n");
        if needs_password {
            print_line(&format_args!(
                "    read -rs {PASSWORD_VARIABLE}; export {PASSWORD_VARIABLE}     # enter the password; it is not stored in the file"
            ));
        }
        if has_errors {
            print_line(&format_args!(
                "    outboxd check {file}     # once the errors above are fixed"
            ));
        }
        if !table_exists {
            print_line(&format_args!(
                "    outboxd setup {file} --apply     # runs the SQL above"
            ));
        }
        print_line(&format_args!("    outboxd run {file}"));
    }
}

/// Returns the process environment without `OUTBOXD_*` variables and with `PGPASSWORD` set.
fn environment(url: &DatabaseUrl) -> Environment {
    let process = Environment::from_process();
    let password = url.password.as_ref().map(ExposeSecret::expose_secret);
    let variables = process
        .iter()
        .filter(|(name, _)| !name.starts_with("OUTBOXD_"));
    variables
        .chain(password.map(|password| (PASSWORD_VARIABLE, password)))
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect()
}

/// Writes a new file. Fails if the file already exists.
fn write_new(path: &Path, text: &str) -> std::io::Result<()> {
    let mut options = std::fs::OpenOptions::new();
    let mut file = options.write(true).create_new(true).open(path)?;
    file.write_all(text.as_bytes())
}
