//! Plans the SQL that prepares a PostgreSQL database, and writes or runs it.

mod conversion;
mod first_script;
mod owner;
mod polled;
mod resume;
mod slot;
mod statements;
mod step;

use std::time::Duration;

use secrecy::SecretString;

use self::conversion::SlotConversion;
use self::polled::PollSetupState;
use self::statements::{PASSWORD_PLACEHOLDER, plan_steps};
use self::step::{RowFacts, SetupStep, StepKind};
use crate::config::PostgresSettings;
use crate::driver::setup::{admit, check_new_table, sql_comment};
use crate::driver::{CommandError, Output, SetupRequest};
use crate::model::finding::Finding;
use crate::relay::wal::{OlderRows, Slot, Survey, Trial};
use crate::relay::{
    Failure, StorePlace, WalStore, review_missing_slot, review_older_rows, with_blocker_reports,
};
use crate::source::postgres::findings::diagnose_login;
use crate::source::postgres::{
    Backend, Database, Password, SourceError, SourceOptions, password_verifier,
};

/// Interval between attempts to acquire a setup lock.
const LOCK_RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// The explanation of a state publication that could not be created.
const STORE_ADVICE: &str =
    "    Events are delivered, but gaps are not stored and are lost at a restart.
    This step needs a superuser, or a role that can grant the connector's role and CREATE on the
    database. Run the output of `outboxd setup` in psql to see the reason. With Kafka, you can set
    offsets.storage.topic instead.";

/// One run of `outboxd setup`.
pub(super) struct Setup<'a> {
    pub(super) config: &'a PostgresSettings,
    pub(super) request: &'a SetupRequest,
    pub(super) output: &'a dyn Output,
}

impl Setup<'_> {
    /// Writes a psql script. If the database is unreachable, the script assumes an empty database.
    pub(super) async fn write_script(&self) -> Result<(), CommandError> {
        let Self { config, output, .. } = *self;
        let (session, steps) = match self.plan().await {
            Ok((database, steps)) => (Some(database), steps),
            Err(error) => {
                output.notice(&error);
                let all_steps = match &config.polling {
                    None => {
                        let rows = RowFacts {
                            has_store: WalStore::for_setup(config).has_named_topic(),
                            ..RowFacts::default()
                        };
                        plan_steps(None, &rows, config)
                            .and_then(|steps| first_script::shorten(steps, None, config))
                    }
                    Some(polling) => polled::plan_steps(None, config, polling),
                };
                (None, all_steps)
            }
        };
        let steps = steps.map_err(CommandError::Preflight)?;
        if let Some(session) = &session {
            let problem = find_misspelt_table(session, &steps).await;
            if let Some(problem) = problem.unwrap_or_else(|error| Some(error.to_string())) {
                output.notice(&format_args!("warning: {problem}"));
            }
        }
        let database = &config.source.database;
        output.line(&match session.is_some() {
            true => format!("-- Remaining setup for database {database}."),
            false => format!(
                "-- Full setup for database {database}; its current state could not be inspected."
            ),
        });
        output.line(
            &"-- Run as a privileged user: outboxd setup FILE | psql -d DATABASE -v password=...",
        );
        for step in steps {
            match step.sql {
                None if step.is_notice => output.line(&format_args!(
                    "\n{}",
                    sql_comment(&format!("{}.", step.description))
                )),
                None => output.line(&format_args!("\n-- Already exists: {}.", step.description)),
                Some(sql) => {
                    let sql_comment = sql_comment(&format!("{}\n{}", step.description, step.note));
                    output.line(&format_args!("\n{sql_comment}\n{sql}"));
                }
            }
        }
        Ok(())
    }

    pub(super) async fn apply(&self) -> Result<(), CommandError> {
        let (database, steps) = self.plan().await.map_err(CommandError::Failed)?;
        self.apply_steps(&database, steps).await
    }

    async fn apply_steps(
        &self,
        database: &Database,
        steps: Result<Vec<SetupStep>, String>,
    ) -> Result<(), CommandError> {
        let Self { config, output, .. } = *self;
        let steps = steps.map_err(CommandError::Preflight)?;
        let problem = find_misspelt_table(database, &steps).await;
        if let Some(problem) = problem.map_err(CommandError::failed)? {
            return Err(CommandError::Preflight(format!(
                "nothing was changed: {problem}"
            )));
        }
        // Send only the password verifier to the server, never the password itself.
        let verifier = match &config.source.password {
            // A role that authenticates with tokens has no password.
            None | Some(Password::Token(_)) => None,
            Some(password) => {
                let password = password.read().await.map_err(CommandError::failed)?;
                Some(password_verifier(&password))
            }
        };
        for step in steps {
            let Some(sql) = step.sql else {
                let label = if step.is_notice {
                    "note"
                } else {
                    "already exists"
                };
                output.line(&format_args!("{label}: {}", step.description));
                continue;
            };
            let sql = match &verifier {
                Some(verifier) => sql.replace(PASSWORD_PLACEHOLDER, verifier),
                None => sql,
            };
            if step.kind == StepKind::OwnerInTopic {
                let store = WalStore::for_setup(config);
                store
                    .replace_owner(database)
                    .await
                    .map_err(CommandError::failed)?;
            } else if let Err(error) = self.run_statement(database, &step.description, &sql).await {
                let message = format!(
                    "could not set up {}: {error}; after a lock timeout, run it again; otherwise use --as with a privileged role, or have an administrator run the output of `outboxd setup`",
                    step.description
                );
                return Err(CommandError::Failed(message));
            }
            if step.kind == StepKind::StatePublication {
                let state = WalStore::for_setup(config).read(database).await;
                if !state.map_err(CommandError::failed)?.is_writable() {
                    output.line(&format_args!("skipped: {}", step.description));
                    output.line(&STORE_ADVICE);
                    continue;
                }
            }
            output.line(&format_args!("done: {}", step.description));
            step.note
                .lines()
                .for_each(|line| output.line(&format_args!("    {line}")));
        }
        Ok(())
    }

    /// Opens the session for a flag that changes only the slot, and returns it with its login.
    async fn connect_for_slot(
        &self,
        flag: &str,
    ) -> Result<(Database, SourceOptions), CommandError> {
        if self.config.polling.is_some() {
            return Err(CommandError::usage(format!(
                "{flag} does not apply to a polled table, which has no slot"
            )));
        }

        let options = self.connection_options().map_err(CommandError::Failed)?;
        match self.connect(&options).await {
            Ok(database) => Ok((database, options)),
            Err(error) => Err(CommandError::failed(diagnose_login(&error, &options))),
        }
    }

    pub(super) async fn resume(&self) -> Result<(), CommandError> {
        let (database, options) = self.connect_for_slot("--resume").await?;
        let config = self.config;
        let mut current = survey(&database, config)
            .await
            .map_err(CommandError::failed)?;
        let is_copy = resume::is_new_copy(&database, &current).await;
        let is_copy = is_copy.map_err(CommandError::failed)?;

        // A dump has no roles, and often no privileges. The slot comes last, so that a failure can be retried.
        let should_apply = self.request.should_apply;
        if is_copy && should_apply {
            let steps = Box::pin(self.plan_for_slot(&database, &options)).await;
            let steps = steps.map_err(CommandError::failed)?;
            self.apply_steps(&database, steps).await?;
            current = survey(&database, config)
                .await
                .map_err(CommandError::failed)?;
        }
        let resume = resume::Resume {
            database: &database,
            options: &options,
            survey: &current,
            is_copy,
            should_apply,
            output: self.output,
        };
        Box::pin(resume.run()).await
    }

    pub(super) async fn convert_slot(&self) -> Result<(), CommandError> {
        let (database, options) = self.connect_for_slot("--convert-slot").await?;
        let conversion = SlotConversion {
            database: &database,
            options: &options,
            survey: &survey(&database, self.config)
                .await
                .map_err(conversion::interrupted)?,
            output: self.output,
        };
        Box::pin(conversion.run()).await
    }

    /// Opens a session. If it is to make changes, it excludes other setups and first starts.
    async fn connect(&self, options: &SourceOptions) -> Result<Database, SourceError> {
        let Self { config, output, .. } = *self;
        let backend = match config.polling {
            Some(_) => Backend::for_polling(&config.source.mapping),
            None => Backend::Dedicated,
        };
        let database = Database::connect_with(options, backend).await?;

        // These locks belong to a session.
        if self.request.should_apply && !database.has_shared_backend() {
            let slot = &config.source.slot;
            wait_for_lock(async || database.claim_setup().await, output).await?;
            wait_for_lock(async || database.claim_slot(slot).await, output).await?;
        }
        Ok(database)
    }

    /// Runs a statement and reports any session that blocks it.
    async fn run_statement(
        &self,
        database: &Database,
        description: &str,
        sql: &str,
    ) -> Result<(), String> {
        let to_message = |error: SourceError| error.to_string();
        if database.has_shared_backend() {
            return database.change(sql).await.map_err(to_message);
        }
        let backend = database.backend().await.map_err(to_message)?;
        let on_blocked = |blocker: &str| {
            self.output.notice(&format_args!(
                "setup of {description} is waiting for {blocker}"
            ));
        };
        let execution = database.change(sql);
        let options = self.connection_options()?;
        with_blocker_reports(&options, database.server(), backend, on_blocked, execution)
            .await
            .map_err(to_message)
    }

    /// Inspects the database and plans the remaining steps. The inner error means that setup is
    /// not possible.
    async fn plan(&self) -> Result<(Database, Result<Vec<SetupStep>, String>), String> {
        let Self { config, output, .. } = *self;
        let options = self.connection_options()?;
        let plan_future = async {
            let database = self.connect(&options).await?;
            let steps = match &config.polling {
                None => Box::pin(self.plan_for_slot(&database, &options)).await?,
                Some(polling) => {
                    let facts = PollSetupState::inspect(&database, config, polling, output).await?;
                    facts.and_then(|facts| polled::plan_steps(Some(&facts), config, polling))
                }
            };
            Ok::<_, Failure>((database, steps))
        };
        plan_future
            .await
            .map_err(|error| match error.into_postgres() {
                Ok(error) => diagnose_login(&error, &options).to_string(),
                Err(error) => error.to_string(),
            })
    }

    async fn plan_for_slot(
        &self,
        database: &Database,
        login: &SourceOptions,
    ) -> Result<Result<Vec<SetupStep>, String>, SourceError> {
        let Self { config, output, .. } = *self;
        let mut survey = survey(database, config).await?;
        // The other trials decode the slot with the connector's role, which may not exist yet.
        for trial in [
            Trial::Predecessor,
            Trial::FormerPublication,
            Trial::FirstRead,
        ] {
            survey.try_or_note(database, trial).await;
        }
        review_older_rows(&mut survey).await;
        if !self.request.takes_over {
            review_missing_slot(&mut survey, login).await;
        }
        let Survey {
            situation,
            facts,
            state,
            owner,
            ..
        } = &survey;

        let warnings = state.wait().into_iter().chain(survey.publication_finding());
        for warning in warnings.chain(survey.unknown.iter().cloned()) {
            output.notice(&format_args!("warning: {}", warning.what));
        }

        let is_taken_over = self.request.takes_over && owner.reader_pid.is_none();
        let difference = survey.owner_finding().filter(|_| !is_taken_over);
        if let Err(refusal) = admit(
            difference.into_iter().chain(survey.conversion_finding()),
            output,
        ) {
            return Ok(Err(refusal));
        }
        let resumes = self.request.resumes;
        if let Some(doubt) = survey.missing_slot_finding() {
            return Ok(Err(doubt.to_string()));
        }
        if situation.awaits_resumption() && !resumes || situation.slots.configured == Slot::Foreign
        {
            let reasons = Vec::from_iter(survey.slot_findings().iter().map(Finding::to_string));
            return Ok(Err(reasons.join(". Also: ")));
        }

        let rows = inspect_rows(database, &survey).await?;
        let is_answered = is_taken_over && situation.answers.older_rows == OlderRows::Undecided;
        let mut notices = slot::describe_unread_slot(&survey);
        notices.retain(|_| !is_answered);
        let steps = plan_steps(Some(facts), &rows, config).map(|mut steps| {
            // An answer must not need the publication's owner, who alone can write the marker.
            if resumes || is_answered {
                steps.retain(|step| step.kind != StepKind::Slot);
            }
            if !resumes && !situation.needs_conversion && !rows.is_snapshot_due {
                steps.extend(owner::plan_owner_step(
                    owner,
                    facts,
                    &survey.store,
                    is_answered,
                ));
            }
            steps.extend(notices);
            steps
        });

        let is_recorded_elsewhere = owner.recorded.is_some()
            || matches!(survey.store.place(), StorePlace::StatePublication(_));
        if self.request.should_apply || is_recorded_elsewhere {
            return Ok(steps);
        }
        Ok(steps.and_then(|steps| first_script::shorten(steps, Some(facts), config)))
    }

    fn connection_options(&self) -> Result<SourceOptions, String> {
        let source = &self.config.source;
        let Some(url) = &self.request.login_url else {
            return Ok(source.options.clone());
        };
        let password = std::env::var("PGPASSWORD").ok().map(SecretString::from);
        source
            .with_login_url(url, password)
            .map_err(|error| error.to_string())
    }
}

/// Surveys the connector, with the privileges of its role instead of the session's.
async fn survey(database: &Database, config: &PostgresSettings) -> Result<Survey, SourceError> {
    let facts = database.facts_for_role(&config.source).await?;
    Survey::for_command(database, &WalStore::for_setup(config), facts).await
}

async fn inspect_rows(database: &Database, survey: &Survey) -> Result<RowFacts, SourceError> {
    let Survey { facts, store, .. } = survey;
    let config = store.config();
    let mut deletable = Vec::new();
    if config.capture.cleanup_after.is_some() && facts.role.is_some() {
        for outbox in &facts.stream.tables {
            let cleanup = database.cleaning_facts(outbox, &config.source.user).await?;
            deletable.extend(cleanup.may_delete.then(|| outbox.table.name.clone()));
        }
    }

    let has_store = match store.place() {
        // The administrator may be unable to give the role a new publication.
        StorePlace::Publication(_) if facts.stream.publication.is_none() => store.has_named_topic(),
        _ => store.can_store(),
    };
    Ok(RowFacts {
        has_store,
        is_snapshot_due: slot::is_left_to_run(database, survey).await,
        deletable,
        is_marked: survey.stored.is_marked,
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
    Ok(new_tables.find_map(|(name, option)| check_new_table(name, option, &existing)))
}

/// Retries `claim` until the lock is no longer held by another outboxd process (e.g. a replica).
async fn wait_for_lock(
    claim: impl AsyncFn() -> Result<(), SourceError>,
    output: &dyn Output,
) -> Result<(), SourceError> {
    let mut is_reported = false;
    loop {
        match claim().await {
            Err(error @ SourceError::NotYet(_)) if !is_reported => {
                output.notice(&error);
                is_reported = true;
            }
            Err(SourceError::NotYet(_)) => {}
            result => return result,
        }
        tokio::time::sleep(LOCK_RETRY_INTERVAL).await;
    }
}
