//! `outboxd setup`: prints or runs the SQL that prepares the database.

mod peers;
mod polled;
mod similar;
mod slot;
pub(super) mod sqlserver;
mod statements;

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use secrecy::SecretString;

use self::polled::PollSetupState;
use self::statements::{PASSWORD_PLACEHOLDER, RowFacts, SetupStep, plan_steps};
use super::config_args::ConfigArgs;
use super::{Exit, block_on, print_error, print_line};
use crate::config::{PollConfig, PostgresSettings, Source};
use crate::relay::{Failure, check_slot_owner, findings, with_blocker_reports};
use crate::source::postgres::{
    Backend, Database, Facts, Password, SourceError, SourceOptions, password_verifier,
};

/// Interval between attempts to acquire a setup lock.
const LOCK_RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// The explanation of a publication that could not be transferred.
const OWNERSHIP_ADVICE: &str =
    "    Events are delivered, but gaps are not stored and are lost at a restart.
    The transfer needs a superuser or, unless the publication covers all tables or a schema, an
    owner of the publication who can grant the role and CREATE on the database. A publication is
    not taken from another connector's role. Run the output of `outboxd setup` in psql to see the
    reason.";

/// `outboxd setup`
#[derive(Debug, Default, Args)]
pub(super) struct SetupArgs {
    /// Connector configuration file. Defaults to the same locations as `outboxd run`.
    #[arg(value_name = "FILE")]
    connector: Option<PathBuf>,
    #[command(flatten)]
    sources: ConfigArgs,
    /// Connect as a privileged PostgreSQL user, e.g. postgres://user:password@host:port, instead of
    /// the connector's user. If the URL has no password, PGPASSWORD is used.
    #[arg(long = "as", value_name = "URL")]
    url: Option<String>,
    /// Run the SQL instead of printing it (PostgreSQL only).
    #[arg(long)]
    apply: bool,
}

impl SetupArgs {
    pub(super) fn execute(self) -> Exit {
        let config = match self.sources.load(self.connector.clone()) {
            Ok(loaded) => loaded.config,
            Err(errors) => return print_error(&errors, Exit::Usage),
        };
        if let Ok(Some(warning)) = block_on(Box::pin(findings::check_namesakes(config.mode()))) {
            print_error(&format_args!("warning: {warning}"), Exit::Clean);
        }
        match config.source() {
            Source::PostgresLog(config) | Source::PostgresPoll(config, _) => {
                self.set_up_postgres(config)
            }
            Source::SqlServerCdc(_) | Source::SqlServerPoll(..) if self.apply => {
                let message = "--apply is supported only for PostgreSQL; run the SQL from `outboxd setup` as an administrator";
                print_error(&message, Exit::Usage)
            }
            Source::SqlServerCdc(config) => {
                sqlserver::print_cdc_script(config);
                Exit::Clean
            }
            Source::SqlServerPoll(config, polling) => {
                sqlserver::warn_of_misspelt_tables(&config.source);
                let polled = PollConfig::new(config, polling, &config.source);
                if let Ok(Err(reason)) = block_on(Box::pin(peers::admit_polling(polled))) {
                    return print_error(&reason, Exit::Preflight);
                }
                sqlserver::print_polling_script(&config.source, &polling.queue);
                sqlserver::print_deletions(polled);
                Exit::Clean
            }
            Source::Cosmos(_) => {
                let message = "Cosmos DB requires no SQL setup; run `outboxd check` to verify the container's configuration";
                print_error(&message, Exit::Usage)
            }
        }
    }

    fn set_up_postgres(&self, config: &PostgresSettings) -> Exit {
        let result = block_on(async {
            match self.apply {
                true => self.apply(config).await,
                false => self.print(config).await,
            }
        });
        result.unwrap_or_else(|error| print_error(&error, Exit::Failed))
    }

    /// Prints a psql script. If the database is unreachable, the script assumes an empty database.
    pub(super) async fn print(&self, config: &PostgresSettings) -> Exit {
        let (session, steps) = match self.plan(config).await {
            Ok((database, steps)) => (Some(database), steps),
            Err(error) => {
                print_error(&error, Exit::Clean);
                let all_steps = match &config.polling {
                    None => plan_steps(None, &RowFacts::default(), config),
                    Some(polling) => polled::plan_steps(None, config, polling),
                };
                (None, all_steps)
            }
        };
        let steps = match steps {
            Ok(steps) => steps,
            Err(reason) => return print_error(&reason, Exit::Preflight),
        };
        if let Some(session) = &session {
            let problem = find_misspelt_table(session, &steps).await;
            if let Some(problem) = problem.unwrap_or_else(|error| Some(error.to_string())) {
                print_error(&format_args!("warning: {problem}"), Exit::Clean);
            }
        }
        let database = &config.source.database;
        print_line(&match session.is_some() {
            true => format!("-- Remaining setup for database {database}."),
            false => format!(
                "-- Full setup for database {database}; its current state could not be inspected."
            ),
        });
        print_line(
            &"-- Run as a privileged user: outboxd setup FILE | psql -d DATABASE -v password=...",
        );
        for step in steps {
            match step.sql {
                None if step.is_notice => print_line(&format_args!(
                    "\n{}",
                    sql_comment(&format!("{}.", step.description))
                )),
                None => print_line(&format_args!("\n-- Already exists: {}.", step.description)),
                Some(sql) => {
                    let sql_comment = sql_comment(&format!("{}\n{}", step.description, step.note));
                    print_line(&format_args!("\n{sql_comment}\n{sql}"));
                }
            }
        }
        Exit::Clean
    }

    async fn apply(&self, config: &PostgresSettings) -> Exit {
        let (database, steps) = match self.plan(config).await {
            Ok(plan) => plan,
            Err(error) => return print_error(&error, Exit::Failed),
        };
        let steps = match steps {
            Ok(steps) => steps,
            Err(reason) => return print_error(&reason, Exit::Preflight),
        };
        match find_misspelt_table(&database, &steps).await {
            Ok(None) => {}
            Ok(Some(problem)) => {
                return print_error(
                    &format_args!("nothing was changed: {problem}"),
                    Exit::Preflight,
                );
            }
            Err(error) => return print_error(&error, Exit::Failed),
        }
        // Send only the password verifier to the server, never the password itself.
        let verifier = match &config.source.password {
            // A role that authenticates with tokens has no password.
            None | Some(Password::Token(_)) => None,
            Some(password) => match password.read().await {
                Ok(password) => Some(password_verifier(&password)),
                Err(error) => return print_error(&error, Exit::Failed),
            },
        };
        for step in steps {
            let Some(sql) = step.sql else {
                let label = if step.is_notice {
                    "note"
                } else {
                    "already exists"
                };
                print_line(&format_args!("{label}: {}", step.description));
                continue;
            };
            let sql = match &verifier {
                Some(verifier) => sql.replace(PASSWORD_PLACEHOLDER, verifier),
                None => sql,
            };
            if let Err(error) = self
                .run_statement(&database, config, &step.description, &sql)
                .await
            {
                let message = format!(
                    "could not set up {}: {error}; use --as with a privileged role, or have an administrator run the output of `outboxd setup`",
                    step.description
                );
                return print_error(&message, Exit::Failed);
            }
            if step.is_ownership_transfer {
                match is_publication_owned(&database, config).await {
                    Ok(true) => {}
                    Ok(false) => {
                        print_line(&format_args!("skipped: {}", step.description));
                        print_line(&OWNERSHIP_ADVICE);
                        continue;
                    }
                    Err(error) => return print_error(&error, Exit::Failed),
                }
            }
            print_line(&format_args!("done: {}", step.description));
            step.note
                .lines()
                .for_each(|line| print_line(&format_args!("    {line}")));
        }
        Exit::Clean
    }

    /// Runs a statement and reports any session that blocks it.
    async fn run_statement(
        &self,
        database: &Database,
        config: &PostgresSettings,
        description: &str,
        sql: &str,
    ) -> Result<(), String> {
        let to_message = |error: SourceError| error.to_string();
        if database.has_shared_backend() {
            return database.change(sql).await.map_err(to_message);
        }
        let backend = database.backend().await.map_err(to_message)?;
        let on_blocked = |blocker: &str| {
            print_error(
                &format_args!("setup of {description} is waiting for {blocker}"),
                Exit::Clean,
            );
        };
        let execution = database.change(sql);
        let options = self.connection_options(config)?;
        with_blocker_reports(&options, database.server(), backend, on_blocked, execution)
            .await
            .map_err(to_message)
    }

    /// Inspects the database and plans the remaining steps. The inner error means that setup is
    /// not possible.
    async fn plan(
        &self,
        config: &PostgresSettings,
    ) -> Result<(Database, Result<Vec<SetupStep>, String>), String> {
        let options = self.connection_options(config)?;
        let plan_future = async {
            let backend = match config.polling {
                Some(_) => Backend::Any,
                None => Backend::Dedicated,
            };
            let database = Database::connect_with(&options, backend).await?;
            // These locks belong to a session.
            if self.apply && !database.has_shared_backend() {
                let slot = &config.source.slot;
                wait_for_lock(async || database.claim_setup().await).await?;
                wait_for_lock(async || database.claim_slot(slot).await).await?;
            }
            let steps = match &config.polling {
                None => {
                    let facts = database.facts_for_role(&config.source).await?;
                    let rows = inspect_rows(&database, &facts, config).await?;
                    let owner = database.slot_owner(&config.source).await?;
                    peers::admit(check_slot_owner(&owner, config)).and_then(|()| {
                        let mut steps = plan_steps(Some(&facts), &rows, config)?;
                        if !rows.is_snapshot_due {
                            steps.extend(peers::plan_owner_step(&owner, &facts, config));
                        }
                        Ok(steps)
                    })
                }
                Some(polling) => {
                    let facts = PollSetupState::inspect(&database, config, polling).await?;
                    facts.and_then(|facts| polled::plan_steps(Some(&facts), config, polling))
                }
            };
            Ok::<_, Failure>((database, steps))
        };
        plan_future
            .await
            .map_err(|error| match error.into_postgres() {
                Ok(error) => findings::diagnose_login(&error, &options).to_string(),
                Err(error) => error.to_string(),
            })
    }

    fn connection_options(&self, config: &PostgresSettings) -> Result<SourceOptions, String> {
        let source = &config.source;
        let Some(url) = &self.url else {
            return Ok(source.clone());
        };
        let password = std::env::var("PGPASSWORD").ok().map(SecretString::from);
        source
            .with_login_url(url, password)
            .map_err(|error| error.to_string())
    }
}

async fn inspect_rows(
    database: &Database,
    facts: &Facts,
    config: &PostgresSettings,
) -> Result<RowFacts, SourceError> {
    let mut deletable = Vec::new();
    if config.cleanup_after.is_some() && facts.role.is_some() {
        for outbox in &facts.stream.tables {
            let cleanup = database.cleaning_facts(outbox, &config.source.user).await?;
            deletable.extend(cleanup.may_delete.then(|| outbox.table.name.clone()));
        }
    }
    Ok(RowFacts {
        is_snapshot_due: slot::snapshot_has_rows(database, facts, config).await,
        deletable,
    })
}

/// Returns the problem with the first table that would be created next to one with a similar name.
async fn find_misspelt_table(
    database: &Database,
    steps: &[SetupStep],
) -> Result<Option<String>, SourceError> {
    let mut new_tables = steps
        .iter()
        .filter_map(|step| step.new_table.as_ref())
        .peekable();
    if new_tables.peek().is_none() {
        return Ok(None);
    }
    let tables = database.tables().await?.into_iter();
    let existing: Vec<_> = tables.map(|table| table.name).collect();
    Ok(new_tables.find_map(|(name, option)| similar::check_new_table(name, option, &existing)))
}

/// Returns whether the connector's role has the privileges of the publication's owner.
async fn is_publication_owned(
    database: &Database,
    config: &PostgresSettings,
) -> Result<bool, SourceError> {
    let facts = database.facts_for_role(&config.source).await?;
    let publication = facts.stream.publication;
    Ok(publication.is_some_and(|publication| publication.may_alter))
}

/// Formats text as an SQL comment.
fn sql_comment(text: &str) -> String {
    let lines: Vec<String> = text.lines().map(|line| format!("-- {line}")).collect();
    lines.join("\n")
}

/// Retries `claim` until the lock is no longer held by another outboxd process (e.g. a replica).
async fn wait_for_lock(
    claim: impl AsyncFn() -> Result<(), SourceError>,
) -> Result<(), SourceError> {
    let mut is_reported = false;
    loop {
        match claim().await {
            Err(error @ SourceError::NotYet(_)) if !is_reported => {
                print_error(&error, Exit::Clean);
                is_reported = true;
            }
            Err(SourceError::NotYet(_)) => {}
            result => return result,
        }
        tokio::time::sleep(LOCK_RETRY_INTERVAL).await;
    }
}
