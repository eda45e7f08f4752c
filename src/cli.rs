//! The command-line interface, with one module per command. All terminal output is printed here.

mod adopt;
mod check;
mod completions;
mod config_args;
mod events;
mod explain;
mod files;
mod gaps;
mod groups;
mod health;
mod http_client;
mod init;
mod man;
mod monitoring;
#[cfg(test)]
mod reference;
mod replicas;
mod report;
mod run;
mod runbook;
mod runbook_variables;
mod setup;
mod status;
mod teardown;
mod terminal;
mod traces;
mod verdict;

use std::io::Write;
use std::process::ExitCode;
use std::sync::LazyLock;

use anyhow::Context;
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use tokio_util::sync::CancellationToken;

use crate::config::{Connector, Settings};
use crate::driver::{self, CommandError, Output};
use crate::ops::{COMMIT, ConnectorInfo, LogFormat, Monitor};
use crate::relay::Stop;
use crate::spelling::spell;
use events::{audit, dead, find, peek, replay, skip};
use terminal::{Screen, Tone};

/// The process exit code. These values are a stable interface.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Exit {
    /// Success, or a clean shutdown.
    Clean = 0,
    /// A runtime failure.
    Failed = 1,
    /// Invalid usage or configuration.
    Usage = 2,
    /// A preflight check failed: an external problem must be fixed before outboxd can start.
    Preflight = 3,
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit as u8)
    }
}

/// Delivers transactional outboxes from PostgreSQL, MySQL, SQL Server or Azure Cosmos DB to Kafka,
/// RabbitMQ, Azure Event Hubs or Azure Service Bus.
///
/// outboxd reads PostgreSQL's WAL, MySQL's binlog or SQL Server's change tables, like Debezium's
/// Outbox Event Router, or polls a table or container. An event counts as delivered only after the
/// broker has acknowledged it.
#[derive(Debug, Parser)]
#[command(version = version(), arg_required_else_help = true, after_long_help = ENVIRONMENT_HELP)]
struct Cli {
    /// Format of the log written to standard error. Set OUTBOXD_LOG=debug for more detail.
    #[arg(long, value_enum, default_value_t, global = true)]
    log_format: LogFormat,
    /// On a terminal, also list the checks that have passed. Redirected
    /// output is always complete.
    #[arg(long, global = true)]
    verbose: bool,
    #[command(subcommand)]
    command: Command,
}

/// The environment section of `--help`. A test checks that it lists every variable.
const ENVIRONMENT_HELP: &str = "\
Environment variables:
  OUTBOXD_CONFIG          Colon-separated connector configuration files, used if no FILE is given
  OUTBOXD_WORKER          Kafka Connect worker configuration file (same as --worker)
  OUTBOXD_HTTP_HOST       Listen address for metrics, health and the status page (outboxd.http.host)
  OUTBOXD_HTTP_PORT       Listen port (outboxd.http.port)
  OUTBOXD_HTTP_TOKEN      Bearer token that event search, control and registration then require
  OUTBOXD_HTTP_ALLOWED_HOSTS
                          Comma-separated names of the HTTP server, such as a reverse proxy's
  OUTBOXD_HTTP_REGISTRATION
                          In worker mode, true permits registering connectors over HTTP
  OUTBOXD_MEMORY_BUDGET   Bytes for the events of all connectors (outboxd.memory.budget.bytes)
  OUTBOXD_SECRETS_DIR     Directory of mounted Secrets (default /run/outboxd/secrets)
  OUTBOXD_CONFIGMAPS_DIR  Directory of mounted ConfigMaps (default /run/outboxd/configmaps)
  OUTBOXD_LOG             Log level, or filter directives in RUST_LOG syntax
  NO_COLOR                If set, reports, help and the log have no colour

To export spans for events that have a trace context (same meaning as in the OpenTelemetry SDKs):
  OTEL_EXPORTER_OTLP_ENDPOINT and the other OTEL_* variables in docs/operate/tracing.md

With outboxd.kafka.login=azure or outboxd.database.login=azure (same meaning as in the Azure SDKs):
  AZURE_TENANT_ID  AZURE_CLIENT_ID  AZURE_CLIENT_SECRET  AZURE_FEDERATED_TOKEN_FILE
  AZURE_AUTHORITY_HOST  IDENTITY_ENDPOINT  IDENTITY_HEADER

With ...login=aws (same meaning as in the AWS SDKs):
  AWS_REGION  AWS_DEFAULT_REGION  AWS_ACCESS_KEY_ID  AWS_SECRET_ACCESS_KEY  AWS_SESSION_TOKEN
  AWS_ROLE_ARN  AWS_WEB_IDENTITY_TOKEN_FILE  AWS_CONTAINER_CREDENTIALS_RELATIVE_URI
  AWS_CONTAINER_CREDENTIALS_FULL_URI  AWS_CONTAINER_AUTHORIZATION_TOKEN
  AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE";

#[derive(Debug, Subcommand)]
enum Command {
    /// Generate a configuration for the outbox in PostgreSQL, MySQL, SQL Server or Cosmos DB.
    ///
    /// Finds the table, and infers from its definition and a sample of its rows which rows are
    /// pending, how to mark them and how to build messages. Each inference is written to FILE with
    /// its evidence. What cannot be inferred is asked on a terminal, and is otherwise left as a
    /// line to set. Prints the row counts, the first message and the next steps, or the SQL to
    /// create a table if none is found. Only FILE is written; the database is not modified.
    ///
    /// The sample has the first and last 1,000 rows or documents. On Cosmos DB, sampling is
    /// repeated up to five times in search of rare events and states. Nothing is inferred from
    /// masked values on SQL Server. No other command accepts the file while it has a line to set.
    ///
    /// Exit codes: 0 FILE written, and `run` can start after the printed steps; 1 database unreachable, or
    /// `run` would not deliver immediately; 2 invalid usage, unsupported table, or FILE already exists;
    /// 3 FILE written, but lines must be set or errors fixed first.
    Init(init::InitArgs),
    /// Deliver outbox events until stopped by SIGTERM or Ctrl-C.
    Run(run::RunArgs),
    /// Check the database and the broker, and report problems with suggested fixes.
    ///
    /// Also prints the problems of the running instance, if it responds. This command is read-only.
    ///
    /// Exit codes: 0 `run` can start, possibly with warnings; 1 `run` would start, but would not
    /// deliver immediately, or its first start would change Debezium's deletes, or the slot contradicts
    /// slot.failover, or the running instance has a problem that pages; 2 invalid configuration; 3 `run`
    /// would fail to start.
    Check(check::CheckArgs),
    /// Show how each configuration property is interpreted, and any differences from Debezium.
    ///
    /// Does not connect to the database or the broker.
    ///
    /// Exit codes: 0 valid configuration; 2 invalid configuration.
    Explain(explain::ExplainArgs),
    /// Show the next events without sending them, or follow new ones.
    ///
    /// This command is read-only and is safe to use while outboxd or Debezium is running.
    ///
    /// Until a first start is complete, the existing rows that it will send come first.
    ///
    /// Without --json, only the first 4 KiB of a value are shown.
    ///
    /// With --follow, events are printed as they are committed, and no broker is contacted. A line on
    /// standard error that begins with `outboxd: listening` says that every later commit will be seen.
    /// Events that were already pending are not printed. In a polled table, a running relay can take a
    /// row first. The WAL needs the publication, which `outboxd setup FILE --apply` creates.
    ///
    /// Exit codes: 0 success, even if no events are pending; 1 the source cannot be read; 2 invalid
    /// usage or configuration. With --follow: 0 the count was reached, the timeout passed without -n, or
    /// a signal or a closed pipe ended the command; 1 the timeout passed before the count, events cannot
    /// or can no longer be seen, the output stayed blocked, or it would be a synchronous standby.
    Peek(peek::PeekArgs),
    /// Compare the outbox with the topics and list missing events.
    ///
    /// A row is delivered if its topic has a record with the same id, key and value. Otherwise it
    /// is pending, missing or unknown. Use --send to send the missing events.
    ///
    /// An audit needs up to about 200 MB of memory, plus 100 bytes for each row without a record.
    ///
    /// Exit codes: 0 every row is delivered, pending or was sent; 1 events are missing, dead or
    /// unknown, no row matches, or (with --all or --gap) a gap stays open; 2 invalid
    /// configuration.
    Audit(audit::AuditArgs),
    /// Trace an event from its row to its topic, partition and offset.
    ///
    /// This command is read-only.
    ///
    /// Exit codes: 0 every event is delivered or pending; 1 no event matches, an event is neither
    /// delivered nor pending, or one is pending while the running instance has a problem that
    /// pages; 2 invalid configuration.
    Find(find::FindArgs),
    /// Resend events that are still in the outbox (dry run unless --apply is given).
    ///
    /// The events have the same bytes, headers and partitions as the originals, and are appended to
    /// the end of the topic. Stored positions and processed markers are not changed.
    ///
    /// Exit codes: 0 events were listed, or all were acknowledged; 1 no event matches, not all were
    /// sent, or rows of the period may have been deleted; 2 invalid configuration.
    Replay(replay::ReplayArgs),
    /// Check whether outboxd can take over from Debezium or a polling worker, and print takeover and
    /// rollback steps.
    ///
    /// For the WAL, the binlog and change tables, compares Debezium's offset with the database.
    ///
    /// For a polled outbox, samples up to 400 of the 2,000 newest delivered rows, and finds the
    /// worker's records of them by event id or payload. It shows how outboxd's messages differ in
    /// topic, partition, key, headers and value, and the options that remove the differences.
    /// Additional headers, and values that are equal as JSON, are shown but count as safe. The result
    /// is inconclusive if an event type or a recent row has no record, or the sink cannot be read back.
    ///
    /// It also runs the checks of `outboxd check`, and compares the types of older and pending rows,
    /// the selection, the mark, the order and the time zones. It lists what it has not compared.
    ///
    /// The search reads the ends of the configured topics, then of the other topics, for at most 20
    /// seconds and 256 MiB. It needs the Read permission on the worker's topics. The output contains
    /// excerpts of events.
    ///
    /// This command is read-only, and commits no offsets.
    ///
    /// Exit codes: 0 safe; 1 unsafe or inconclusive; 2 invalid configuration; 3 the slot is in use.
    Adopt(adopt::AdoptArgs),
    /// Print a diagnostic report for a support request.
    ///
    /// Includes versions, configuration, check results, status and the recent errors of the running
    /// process. The report contains host, table and topic names, but no secrets or payloads.
    ///
    /// Exit codes: 0 report printed, regardless of its findings; 2 invalid configuration.
    Report(report::ReportArgs),
    /// Print a runbook.
    ///
    /// Errors and alerts refer to runbooks by name. The commands in the runbook are filled in from
    /// the connector's configuration. A running process also serves the runbooks at /runbooks.
    ///
    /// Exit codes: 0 success; 2 unknown runbook.
    Runbook(runbook::RunbookArgs),
    /// Print Prometheus alerting rules.
    Alerts(monitoring::AlertsArgs),
    /// Print a Grafana dashboard.
    Dashboard(monitoring::DashboardArgs),
    /// Check whether a running outboxd is delivering, e.g. as a container health check.
    ///
    /// Exit codes: 0 healthy; 1 unhealthy or unreachable.
    Health(health::HealthArgs),
    /// Print the SQL that prepares the database, or run it with --apply (PostgreSQL only).
    Setup(setup::SetupArgs),
    /// List what outboxd has created for a connector, or remove it with --apply.
    ///
    /// Removes the replication slot, the stored position and gaps, and any trigger or lease, so that the
    /// next start is a first start. For objects that others may use, or that outboxd may not have
    /// created, such as the publication and the role, it only prints the SQL. It never removes the
    /// outbox, its rows or columns, topics, or Debezium's offsets.
    ///
    /// It refuses while the connector is registered in the worker's config topic, an instance answers
    /// over HTTP, or one holds the slot, lock or lease. Waiting events, an unknown backlog and open
    /// gaps need --discard-pending. If it is interrupted, run it again.
    ///
    /// A slot that may be another reader's stays, together with the connector's state.
    ///
    /// Exit codes: 0 listed, or removed; 1 the source cannot be read, a slot or an unreadable position
    /// stays, or only a part was removed; 2 invalid configuration; 3 refused, and nothing was removed.
    Teardown(teardown::TeardownArgs),
    /// Show delivery status: pending events, lag and the active reader.
    ///
    /// The first line is the verdict: ok, info, warn, page or unknown. Only a running instance can
    /// tell that events are being delivered, so the command asks it over HTTP. The next lines say
    /// whether it is delivering, how late, how fast, and when it last did.
    ///
    /// With --json, those are under `progress`. A connector that reads a log has the keys `gaps`,
    /// `gaps_stored` and `unverified`. A WAL connector also has `expected_gaps`, and a
    /// binlog connector has `binlog`. Each polled table
    /// has `rejected_rows`, `stranded_rows`, `stranded_rows_by_state` and
    /// `stranded_rows_partial`, and `open_transactions` lists the transactions that slow polling.
    ///
    /// Exit codes: 0 no problem found, or only a warning; 1 the instance has a problem that pages,
    /// events are late, nothing reads events of unknown age, the source is missing or unusable, there
    /// are open or expected gaps, polled rows are dead, rejected or stranded in a waiting state, or (with
    /// --for-upgrade) some events have not been delivered.
    Status(status::StatusArgs),
    /// Permanently skip an undeliverable event in a log or a polled table.
    ///
    /// With one --id and no position, the command first asks the running instance. If the event
    /// blocks that instance, it skips the event and continues. If the instance is reading and the
    /// event does not block it, nothing is skipped.
    ///
    /// Otherwise, the command works on the database itself. In a polled table, it discards the row.
    /// In the WAL, the binlog or a change table, it delivers all earlier events, skips the event,
    /// and exits once the transaction is confirmed. If an outboxd process holds the slot or the
    /// connector's lock, the command waits for it.
    ///
    /// Exit codes: 0 skipped; 1 not skipped; 2 invalid configuration; 3 another error must be fixed
    /// first.
    Skip(skip::SkipArgs),
    /// List, retry or discard dead rows of a polled outbox.
    Dead(dead::DeadArgs),
    /// List or close gaps: periods in which events may have bypassed the connector's log.
    Gaps(gaps::GapsArgs),
    /// Print a shell completion script.
    Completions(completions::CompletionsArgs),
    /// Print the man page, or write all man pages to a directory.
    ///
    /// Exit codes: 0 success; 1 the pages cannot be written.
    Man(man::ManArgs),
}

/// Returns the definition of the command line, with the commands in their groups.
fn definition() -> clap::Command {
    groups::apply(Cli::command())
}

/// Parses the command line and runs the command.
pub fn main() -> ExitCode {
    let parsed = definition().try_get_matches().and_then(|matches| {
        config_args::local_file::permit_if_read_only(&matches);
        Cli::from_arg_matches(&matches)
    });
    let arguments = match parsed {
        Ok(arguments) => arguments,
        Err(error) => return print_usage(&error).into(),
    };
    terminal::set_verbose(arguments.verbose);
    // Any other first call makes OpenSSL free its state at exit, while detached threads still use it.
    openssl::init();
    let format = arguments.log_format;
    // `run` initialises logging later, from its configuration.
    if !matches!(arguments.command, Command::Run(_))
        && let Err(reason) = crate::ops::init(format, "info", None)
    {
        return print_error(&reason, Exit::Usage).into();
    }
    match arguments.command {
        Command::Init(init) => init.execute().into(),
        Command::Adopt(adopt) => adopt.execute().into(),
        Command::Audit(audit) => audit.execute().into(),
        Command::Report(report) => report.execute().into(),
        Command::Runbook(runbook) => runbook.execute().into(),
        Command::Alerts(alerts) => alerts.execute().into(),
        Command::Dashboard(dashboard) => dashboard.execute().into(),
        Command::Health(health) => health.execute().into(),
        Command::Run(run) => run.execute(format).into(),
        Command::Check(check) => check.execute().into(),
        Command::Find(find) => find.execute().into(),
        Command::Explain(explain) => explain.execute().into(),
        Command::Peek(peek) => peek.execute().into(),
        Command::Replay(replay) => replay.execute().into(),
        Command::Setup(setup) => setup.execute().into(),
        Command::Status(status) => status.execute().into(),
        Command::Teardown(teardown) => teardown.execute().into(),
        Command::Skip(skip) => skip.execute().into(),
        Command::Dead(dead) => dead.execute().into(),
        Command::Gaps(gaps) => gaps.execute().into(),
        Command::Completions(completions) => completions.execute(definition()).into(),
        Command::Man(man) => man.execute(definition()).into(),
    }
}

/// Prints the help, the version or a usage error, all of which clap returns as errors.
fn print_usage(error: &clap::Error) -> Exit {
    let (screen, exit) = if error.use_stderr() {
        (Screen::stderr(), Exit::Usage)
    } else {
        (Screen::stdout(), Exit::Clean)
    };
    let Some(screen) = screen else { error.exit() };

    let text = if screen.has_colour {
        error.render().ansi().to_string()
    } else {
        error.render().to_string()
    };
    let text = terminal::render_help(screen, &text);
    if error.use_stderr() {
        let _ = writeln!(std::io::stderr(), "{text}");
    } else {
        Screen::print(&text);
    }
    exit
}

#[expect(clippy::print_stderr, reason = "user-facing error output")]
fn print_error(message: &dyn std::fmt::Display, exit: Exit) -> Exit {
    let text = spell(message.to_string());
    let tone = if exit == Exit::Clean {
        Tone::Neutral
    } else {
        Tone::Bad
    };
    match Screen::stderr() {
        Some(screen) => eprintln!("{}", terminal::render_error(screen, tone, &text)),
        None => eprintln!("outboxd: {text}"),
    }
    exit
}

/// Prints a message to standard output, spelt for the connector's file. On a terminal, its prose is
/// wrapped and coloured, while SQL and indented commands stay as they are.
fn print_line(message: &dyn std::fmt::Display) {
    let text = spell(message.to_string());
    match Screen::stdout() {
        Some(screen) => Screen::print(&terminal::render_text(screen, &text)),
        None => print_data(&text),
    }
}

/// Prints a document, such as JSON or a script, spelt for the connector's file but never wrapped.
fn print_verbatim(document: &dyn std::fmt::Display) {
    print_data(&spell(document.to_string()));
}

/// Prints the user's data unchanged, except that a terminal gets no control characters. Write
/// errors, such as a closed pipe, are ignored.
fn print_data(message: &dyn std::fmt::Display) {
    if Screen::stdout().is_some() {
        Screen::print(&terminal::escape_controls(&message.to_string()));
    } else {
        let _ = writeln!(std::io::stdout(), "{message}");
    }
}

/// Standard output and standard error, for the drivers.
struct Terminal;

impl Output for Terminal {
    fn line(&self, text: &dyn std::fmt::Display) {
        print_line(text);
    }

    fn notice(&self, text: &dyn std::fmt::Display) {
        print_error(text, Exit::Clean);
    }
}

/// Prints a driver's error and returns its exit code.
fn print_command_error(error: &CommandError) -> Exit {
    let exit = match error {
        CommandError::Usage(_) => Exit::Usage,
        CommandError::Preflight(_) => Exit::Preflight,
        CommandError::Failed(_) => Exit::Failed,
    };
    print_error(&error.message(), exit)
}

/// Runs a command that calls a driver to completion, and prints its error.
fn run_command(command: impl Future<Output = Result<Exit, CommandError>>) -> Exit {
    match block_on(command) {
        Ok(Ok(exit)) => exit,
        Ok(Err(error)) => print_command_error(&error),
        Err(error) => print_error(&error, Exit::Failed),
    }
}

/// Runs a short-lived command to completion on a new single-threaded runtime.
fn block_on<T>(future: impl Future<Output = T>) -> anyhow::Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("could not start the async runtime")?;
    Ok(runtime.block_on(future))
}

/// Runs a fallible command to completion. On failure, prints the error and returns the exit code.
fn try_block_on<T, E: Into<anyhow::Error>>(
    future: impl Future<Output = Result<T, E>>,
) -> Result<T, Exit> {
    match block_on(future) {
        Ok(Ok(value)) => Ok(value),
        Ok(Err(error)) => Err(print_error(
            &format_args!("{:#}", error.into()),
            Exit::Failed,
        )),
        Err(error) => Err(print_error(&error, Exit::Failed)),
    }
}

/// Returns a stop signal triggered by Ctrl-C, for commands that send events.
fn stop_on_ctrl_c(config: &Settings) -> Stop {
    let shutdown = CancellationToken::new();
    let stop = Stop::new(shutdown.clone(), config.delivery.shutdown_timeout);
    tokio::spawn(async move {
        if tokio::signal::ctrl_c().await.is_ok() {
            shutdown.cancel();
        }
    });
    stop
}

/// Creates the monitor that collects health and metrics.
fn new_monitor() -> Monitor {
    Monitor::new(&crate::sink::client_library_version())
}

/// Builds the connector description used by the monitor.
fn connector_info(config: &Connector) -> ConnectorInfo {
    let slot = driver::select(config).slot().map(ToString::to_string);
    ConnectorInfo {
        name: config.name.clone(),
        topic_prefix: config.topic_prefix.clone(),
        source: config.source().location(),
        target: config.destination(),
        slot: slot.unwrap_or_default(),
        settings: config.settings.clone(),
        names: runbook_variables::runbook_variables(config),
        max_events: config.delivery.max_queue_size,
        max_bytes: config.delivery.max_queue_bytes,
        max_unacknowledged: config.delivery.ready_max_unacknowledged,
    }
}

/// Returns the outboxd version and commit, and the version of the bundled Kafka client.
fn version() -> &'static str {
    static VERSION: LazyLock<String> = LazyLock::new(|| {
        format!(
            "{} (commit {COMMIT}, librdkafka {})",
            env!("CARGO_PKG_VERSION"),
            crate::sink::client_library_version()
        )
    });
    &VERSION
}

#[cfg(test)]
mod tests;
