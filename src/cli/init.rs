//! `outboxd init`: generates a configuration from a database.
//!
//! `connection` surveys the table, [`crate::infer`] derives its mapping, and `evidence` corrects
//! that with the old worker's records. `draft` writes the result, and `summary` and `preview` show
//! its effect. `own_role` chooses the file's login. `container` takes these steps for Cosmos DB.

mod connection;
mod container;
mod database_url;
mod destination;
mod draft;
mod evidence;
mod load;
mod own_role;
mod preview;
mod prompt;
mod rabbitmq;
mod report;
mod summary;
mod tls;
mod unmatched;
mod watching;
mod write;

use std::fmt::Display;
use std::path::PathBuf;

use clap::{Args, ValueEnum};
use secrecy::SecretString;

use self::database_url::DatabaseUrl;
use self::destination::Destination;
use self::draft::{ConfigDraft, DraftSection, sanitize_name};
use self::report::Report;
use super::{Exit, block_on, print_error, print_line};
use crate::config::Connector;
use crate::infer::dialect::SqlFlavour;
use crate::infer::frameworks::Framework;
use crate::infer::setting::Setting;
use crate::infer::{Addressing, CandidateTable, Disposal, KEEP_OPTION, PENDING_OPTION, search};
use crate::model::{Column, MappingOptions, Relation, RelationId, TableName, TypeOid};
use crate::router::MessageOptions;
use crate::source::DatabaseError;
use crate::source::table::survey::{Surveyor, TableSurvey};
use crate::tls::TlsMode;

/// `outboxd init`
#[derive(Debug, Args)]
pub(super) struct InitArgs {
    /// Configuration file to create. An existing file is never overwritten.
    #[arg(value_name = "FILE", default_value = "connector.properties")]
    file: PathBuf,
    /// Database URL, e.g. postgres://user@host:5432/database, mysql://user@host:3306/database or
    /// sqlserver://user@host:1433/database?trustServerCertificate=true. If the URL has no password,
    /// PGPASSWORD, MYSQL_PWD or SQLCMDPASSWORD is used. For Cosmos DB, use
    /// https://ACCOUNT.documents.azure.com/DATABASE/CONTAINER with the key in COSMOS_KEY or with
    /// ?login=azure, or a connection string.
    #[arg(long, value_name = "URL")]
    database: String,
    /// Database role for outboxd, with its password in RELAY_PASSWORD. `outboxd setup` has the SQL that
    /// creates it. Defaults to the login of --database, or to outboxd_DATABASE if that login may not read the log.
    #[arg(long, value_name = "NAME", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    role: Option<String>,
    /// Comma-separated list of Kafka brokers. For RabbitMQ, use amqp://user@host:5672/vhost or
    /// amqps://; the file takes the password from RABBITMQ_PASSWORD. For Azure Service Bus, use
    /// sb://NAMESPACE.servicebus.windows.net with an Azure identity, or a connection string, which
    /// the file then takes from SERVICEBUS_CONNECTION. The file is also written if no broker answers.
    #[arg(long, value_name = "HOST:PORT", default_value = "localhost:9092")]
    brokers: String,
    /// Topic, Service Bus queue or RabbitMQ exchange to send to. In its name, {COLUMN} stands for a
    /// column's value. Defaults to what the existing topics show; otherwise init asks on a terminal, or guesses.
    #[arg(long, value_name = "NAME")]
    topic: Option<String>,
    /// Read the records that your worker sent to Kafka for the newest delivered rows, and write the
    /// topic, key, value, headers and partitioner that reproduce them. Commits no offsets. Applies to
    /// polled SQL tables. Without this flag, init asks on a terminal.
    #[arg(long)]
    read_records: bool,
    /// Outbox table. Detected from table and column names by default. For Cosmos DB, the container or
    /// DATABASE/CONTAINER, if --database does not name it.
    #[arg(long, value_name = "SCHEMA.TABLE")]
    table: Option<String>,
    /// Read the database's log (log) or poll the table (poll). Defaults to poll if the table has a
    /// status, flag or time that records delivery.
    #[arg(long, value_enum)]
    mode: Option<Mode>,
    /// Poll the table and delete each row after delivery, instead of marking it.
    #[arg(long)]
    delete_delivered: bool,
    /// Use this option and write it to the file, e.g. producer.override.security.protocol=SASL_SSL.
    /// Give a secret as a reference in single quotes, such as ${env:KAFKA_PASSWORD}. Can be repeated.
    #[arg(long = "set", value_name = "KEY=VALUE")]
    overrides: Vec<String>,
}

/// `outboxd.source.mode`
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Mode {
    Log,
    Poll,
}

/// The environment variable for the database's password or key, and its value.
type Secret<'a> = (&'static str, Option<&'a SecretString>);

const READ_QUESTION: &str = "If a worker has been sending these rows, may init read its newest records from Kafka? It then writes the options that reproduce them. It sends nothing and commits no offsets.";

const BINLOG_QUESTION: &str = "The table does not record the order of its rows, so polling can reorder the events of a key. Read the binlog instead, which has the order of all new rows?";
const BINLOG_OFFER: &str = "The table does not record the order of its rows, so polling can reorder the events of a key. The binlog has the order of all new rows: to read it instead, delete the file, and run init with --mode log.";

fn lease_setting() -> Setting {
    Setting::new(MappingOptions::LEASE_TABLE, MappingOptions::SUGGESTED_LEASE_TABLE).explain(
        "The connection goes through a pooler in transaction mode, so instances coordinate through this table. `outboxd setup` creates it.",
    )
}

fn usage_error(message: impl Display) -> Exit {
    print_error(&message, Exit::Usage)
}

fn database_error(error: DatabaseError) -> Exit {
    print_error(
        &format_args!("{:#}", anyhow::Error::from(error)),
        Exit::Failed,
    )
}

impl InitArgs {
    pub(super) fn execute(self) -> Exit {
        if self.file.exists() {
            return usage_error(self.already_exists_message());
        }
        if self.delete_delivered && self.mode == Some(Mode::Log) {
            return usage_error(
                "--delete-delivered applies only to polling; remove it or --mode log",
            );
        }
        if let Some(reason) = self.destination().refusal(self.topic.as_deref()) {
            return usage_error(reason);
        }
        if let Some(reason) = self.find_invalid_override() {
            return usage_error(reason);
        }
        if container::is_cosmos_address(&self.database) {
            if self.role.is_some() {
                return usage_error("--role does not apply to Cosmos DB; remove it");
            }
            return self.execute_for_container();
        }
        let url = self.database.parse::<DatabaseUrl>();
        let mut url = match url.and_then(DatabaseUrl::with_tls_variables) {
            Ok(url) => url,
            Err(error) => return usage_error(error),
        };
        let env_password = std::env::var(url.password_variable())
            .ok()
            .filter(|value| !value.is_empty());
        let is_password_missing = url.password.is_some() && env_password.is_none();
        let report = self.report(is_password_missing.then(|| url.password_variable()));
        url.password = url.password.or(env_password.map(SecretString::from));
        match block_on(Box::pin(self.run(&mut url, &report))) {
            Ok(Ok(exit) | Err(exit)) => exit,
            Err(error) => print_error(&error, Exit::Failed),
        }
    }

    fn destination(&self) -> Destination<'_> {
        Destination::of(&self.brokers)
    }

    /// Runs the command. An error has already been printed.
    async fn run(&self, url: &mut DatabaseUrl, report: &Report<'_>) -> Result<Exit, Exit> {
        // This configuration is also used to connect before the table is known. Any options for
        // the rows' states are incomplete until then.
        let mut draft = self.draft_new_table(url, Mode::Poll, false);
        draft
            .0
            .retain(|setting| DraftSection::of(&setting.key) != DraftSection::RowStates);
        let config = self.load_draft(url.secret(), &draft);
        // The loader takes all the draft's options for those of `--set`, although most are not.
        let config = config.map_err(|it| usage_error(it.to_string().replace("--set: ", "")))?;
        let tls_modes = tls::list_modes_to_try(url.dialect, &url.tls, &self.overrides);
        let (connected, topics) = tokio::join!(
            connection::connect(&config, url, &tls_modes),
            evidence::list_topics(&config, self.read_records)
        );
        let (surveyor, tls_mode) =
            connected.map_err(|message| print_error(&message, Exit::Failed))?;
        // Stating the default would only waive the protection of tokens and cleartext passwords.
        if let Some(mode) = tls_mode.filter(|mode| *mode != TlsMode::default()) {
            url.tls.state(mode);
        }
        let url = &*url;

        if let Err(reason) = &topics
            && self.read_records
            && config.sink.records().is_ok()
        {
            let message = format!(
                "{reason} No file was written; without --read-records, init guesses instead."
            );
            return Err(print_error(&message, Exit::Failed));
        }

        let log_obstacle = surveyor.log_obstacle();
        if let (Some(obstacle), Some(Mode::Log)) = (log_obstacle, self.mode) {
            return Err(usage_error(format_args!("{obstacle}, or use --mode poll")));
        }
        let tables = surveyor.list_tables().await.map_err(database_error)?;
        let relation = match &self.table {
            Some(name) => search::find_named(&tables, name, url.default_schema()).map(Some),
            None => search::find_outbox(&tables, url.dialect),
        };
        if let Some(relation) = relation.map_err(usage_error)? {
            let configure = self.configure(url, &config, &*surveyor, relation, topics, report);
            return Box::pin(configure).await;
        }
        let is_pooled = surveyor.is_pooled();
        let mode = self.mode.unwrap_or(match url.dialect {
            _ if self.delete_delivered || log_obstacle.is_some() => Mode::Poll,
            SqlFlavour::Postgres | SqlFlavour::MySql => Mode::Log,
            SqlFlavour::SqlServer => Mode::Poll,
        });
        let draft = self.draft_new_table(url, mode, is_pooled);
        let role = self.choose_role(url, &config, &*surveyor, mode).await;
        self.write_with_role(&draft, role.as_ref())?;
        print_line(&format_args!(
            "No outbox table found in database {}. Wrote {} for {}, which must be created first:\n",
            url.database,
            self.file.display(),
            default_table(url).table
        ));
        let config = self.load_with_login(url.secret(), &draft, role.as_ref())?;
        let report = report.with_role(role);
        let near_matches = search::find_near_matches(&tables, url.dialect);
        Ok(report.finish_new_table(&config, &near_matches).await)
    }

    /// Returns the configuration for the table that `outboxd setup` creates.
    fn draft_new_table(&self, url: &DatabaseUrl, mode: Mode, is_pooled: bool) -> ConfigDraft {
        let mut draft = ConfigDraft::new(url, &default_table(url).table, mode);
        draft.0.extend(is_pooled.then(lease_setting));
        if mode == Mode::Poll {
            let days = if self.delete_delivered { "0" } else { "7" };
            draft.0.push(
                Setting::new(KEEP_OPTION, days)
                    .explain("Number of days to keep delivered rows, or 'forever'."),
            );
        }
        let destination = self.destination();
        let messages = default_messages(url, mode, destination.addressing());
        draft.add_messages(&destination, &messages);
        self.apply_flags(&mut draft);
        draft
    }

    /// Writes the configuration for an existing table, and reports its effect. `login` is the
    /// configuration with which `surveyor` has connected.
    async fn configure(
        &self,
        url: &DatabaseUrl,
        login: &Connector,
        surveyor: &dyn Surveyor,
        relation: &Relation,
        topics: Result<Vec<String>, String>,
        report: &Report<'_>,
    ) -> Result<Exit, Exit> {
        let name = &relation.table;
        let framework = Framework::recognise(&search::outline(relation));
        if let Some(Framework {
            name: owner,
            refusal: Some(reason),
            ..
        }) = framework
        {
            return Err(usage_error(format_args!(
                "table {name} belongs to {owner}, and outboxd cannot deliver it: {reason}. Keep using {owner} for it, or select another table with --table"
            )));
        }
        if let Some(reason) = self.find_polling_refusal(framework, surveyor) {
            return Err(usage_error(format_args!("table {name} {reason}")));
        }
        let (survey, sample_note) = connection::survey(surveyor, relation, url.dialect)
            .await
            .map_err(database_error)?;
        let table = CandidateTable::new(&survey, url.dialect);
        let destination = self.destination();
        let messages = table.message_settings(&sanitize_name(&url.database), destination.addressing()).ok_or_else(|| {
            let columns: Vec<_> = relation.columns.iter().map(|column| column.name.as_str()).collect();
            usage_error(format_args!(
                "table {name} has no recognisable event id column or payload column. Available columns: {}",
                columns.join(", ")
            ))
        })?;
        if let Some(finding) = connection::find_large_objects(surveyor, &survey, &table).await {
            return Err(usage_error(format_args!(
                "table {name} cannot be delivered as it is. {finding}"
            )));
        }
        let mut mode = self.select_mode(&table, name).map_err(usage_error)?;
        let offers_binlog = mode == Mode::Poll
            && url.dialect == SqlFlavour::MySql
            && surveyor.log_obstacle().is_none()
            && table.lacks_order();
        let is_mode_open = self.mode.is_none() && !self.delete_delivered;
        if offers_binlog && is_mode_open && write::confirm(BINLOG_QUESTION, true)? {
            mode = Mode::Log;
        }
        if let (Some(obstacle), Mode::Log) = (surveyor.log_obstacle(), mode) {
            return Err(usage_error(format_args!(
                "table {name} has no column that can record delivery, and {obstacle}, or use --delete-delivered to poll the table and delete each row after delivery"
            )));
        }
        let mut draft = ConfigDraft::new(url, name, mode);
        draft.0.extend(surveyor.is_pooled().then(lease_setting));
        let mut notes = framework.map_or(Vec::new(), Framework::notes);
        draft.0.extend(notes.iter().map(Setting::note));
        let cursor = framework.and_then(|framework| framework.cursor);
        match mode {
            Mode::Poll if self.delete_delivered => {
                draft.0.extend(table.poll_settings(Disposal::Delete));
            }
            Mode::Poll => {
                draft.0.extend(table.poll_settings(Disposal::Mark));
                notes.push(format!("Delivered rows are kept ({KEEP_OPTION}=forever)."));
            }
            Mode::Log if cursor.is_some() => {
                draft.0.extend(snapshot_setting(surveyor, &survey, url.dialect, cursor).await);
            }
            Mode::Log if table.has_mark() => {
                draft.0.extend(snapshot_setting(surveyor, &survey, url.dialect, None).await);
                notes.push("Rows are not marked as delivered, so a worker that polls the table would send them again.".to_owned());
            }
            Mode::Log => notes.push(
                "No column records delivery, so rows stay as they are. To poll the table and delete each delivered row instead, run init with --delete-delivered.".to_owned(),
            ),
        }
        if mode == Mode::Log {
            draft.0.extend(table.zone_setting());
        }
        notes.extend(table.order_warning().filter(|_| mode == Mode::Poll));
        if offers_binlog && mode == Mode::Poll {
            notes.push(BINLOG_OFFER.to_owned());
        }
        notes.extend(sample_note);
        draft.add_messages(&destination, &messages);
        let completion = self.complete_messages(url, &table, topics, &mut draft);
        notes.extend(Box::pin(completion).await?);
        let role = self.choose_role(url, login, surveyor, mode).await;
        let questions = self.write_with_role(&draft, role.as_ref())?;
        let report = report.with_role(role.clone());
        let verb = match (mode, url.dialect) {
            (Mode::Poll, _) => "polls",
            (Mode::Log, SqlFlavour::Postgres) => "reads the WAL for",
            (Mode::Log, SqlFlavour::SqlServer) => "reads the change table of",
            (Mode::Log, SqlFlavour::MySql) => "reads the binlog for",
        };
        print_line(&format_args!(
            "Wrote {}, which {verb} table {name}.\n\n{}",
            self.file.display(),
            draft.summarize()
        ));
        if !notes.is_empty() {
            print_line(&format_args!("{}\n", notes.join("\n")));
        }
        if !questions.is_empty() {
            return Ok(report.finish_with_questions(&questions, &draft));
        }
        let config = self.load_with_login(url.secret(), &draft, role.as_ref())?;
        if let Some(config) = config.source().polled() {
            // `check` explains any SQL that the server rejects.
            match preview::describe_rows(surveyor, &survey, &draft.0).await {
                Ok(rows) => print_line(&rows),
                Err(error) => print_line(&format_args!("The rows could not be counted: {error}\n")),
            }
            print_line(&preview::describe_first_message(config).await);
        }
        Ok(report.finish(&config, &draft).await)
    }

    /// Improves the guessed messages with the existing topics, the worker's records and the user's
    /// answers. Returns what the user must know about them.
    async fn complete_messages(
        &self,
        url: &DatabaseUrl,
        table: &CandidateTable<'_>,
        topics: Result<Vec<String>, String>,
        draft: &mut ConfigDraft,
    ) -> Result<Vec<String>, Exit> {
        let mut notes = Vec::from_iter(topics.as_ref().err().cloned());
        let topics = topics.unwrap_or_default();
        if let Some(topic) = draft.find_mut(MessageOptions::TOPIC) {
            table.compare_topics(topic, &topics, &url.database);
        }
        let addressing = self.destination().addressing();
        // A worker that deletes its rows leaves nothing that `adopt` could check the key against.
        if let Some(key) = (draft.find_mut(MessageOptions::KEY)).filter(|_| self.delete_delivered) {
            key.choices = table.key_choices(addressing);
        }
        if self.delete_delivered {
            notes.extend(offer_envelope(draft));
        }
        if draft.is_polled() {
            table.spell_uuids(&mut draft.0);
        }
        self.apply_flags(draft);

        // The answers tell which rows are delivered.
        write::ask(draft, |section| !section.is_message())?;
        let can_read = draft.is_polled() && !self.delete_delivered && !topics.is_empty();
        let (mut has_records, mut unmatched) = (false, None);
        if can_read
            && (self.read_records || table.has_rows() && write::confirm(READ_QUESTION, true)?)
        {
            let reading = self.read_worker_records(url.secret(), url.dialect, draft);
            let reading = Box::pin(reading).await;
            (has_records, unmatched) = (reading.has_records, reading.unmatched);
            notes.extend(reading.notes);
            self.apply_flags(draft);
        } else if self.read_records {
            notes.push("No records were read: that needs topics in Kafka, and a polled table that keeps its delivered rows.".to_owned());
        }
        write::ask(draft, DraftSection::is_message)?;
        if let Some(rows) = unmatched {
            let answer = rows.question().map(|it| write::confirm(&it, false));
            notes.push(rows.apply(draft, answer.transpose()? == Some(true)));
        }
        if !has_records && draft.guesses().contains(&"key") {
            let warning = table.key_warning(addressing);
            notes.extend(warning.map(|warning| format!("warning: {warning}")));
        }
        let unsent = table.describe_unsent(&draft.0).filter(|_| !has_records);
        for note in table.id_warning().into_iter().chain(unsent) {
            draft.0.push(Setting::note(&note));
            notes.push(note);
        }
        Ok(notes)
    }

    /// Returns why the framework's table cannot be polled, if the flags or the server call for that.
    fn find_polling_refusal(
        &self,
        framework: Option<&Framework>,
        surveyor: &dyn Surveyor,
    ) -> Option<String> {
        let Framework {
            name,
            polling_refusal,
            ..
        } = framework?;
        let reason = (*polling_refusal)?;
        let is_requested = self.delete_delivered || self.mode == Some(Mode::Poll);

        let fix = match surveyor.log_obstacle() {
            Some(obstacle) => format!("It must be read from the log, but {obstacle}"),
            None if is_requested => "Use --mode log instead".to_owned(),
            None => return None,
        };
        Some(format!(
            "belongs to {name}, and cannot be polled: {reason}. {fix}"
        ))
    }

    fn select_mode(&self, table: &CandidateTable<'_>, name: &TableName) -> Result<Mode, String> {
        let fix = "use --delete-delivered to poll it and delete each row after delivery, or --mode log to read new rows from the database's log. If a column does record delivery, use neither, and write outboxd.poll.pending and outboxd.poll.on.delivered by hand";
        let worker_columns = table.worker_columns();
        match self.mode {
            Some(Mode::Log) => Ok(Mode::Log),
            _ if self.delete_delivered || table.has_mark() => Ok(Mode::Poll),
            Some(Mode::Poll) => Err(format!(
                "table {name} has no column that can record delivery; {fix}"
            )),
            None if worker_columns.is_empty() => Ok(Mode::Log),
            None => Err(format!(
                "table {name} has columns of a polling worker ({}), but none that can record delivery; {fix}",
                worker_columns.join(", ")
            )),
        }
    }
}

/// Makes the guessed value a question on a terminal, for a worker whose records cannot be paired with
/// rows because it deletes them. Returns a note.
fn offer_envelope(draft: &mut ConfigDraft) -> Option<String> {
    let setting = draft.find_mut(MessageOptions::VALUE)?;
    let payload = setting.value.clone()?;
    let question = format!("Do consumers expect {payload} as it is, or within an envelope? ");
    setting.comment.insert_str(0, &question);
    setting.choices = vec![payload];

    Some(format!(
        "Deleted rows cannot be compared with their records, so an envelope or an added header is not detected. If a worker has been sending these rows, compare {} with its code.",
        MessageOptions::VALUE
    ))
}

/// Returns the option that keeps the history of a table with a mark out of the snapshot. If its
/// pending rows are not known, or the snapshot has no filter, returns a question instead. `cursor` is
/// that of the table's [`Framework`].
async fn snapshot_setting(
    surveyor: &dyn Surveyor,
    survey: &TableSurvey,
    dialect: SqlFlavour,
    cursor: Option<&str>,
) -> Option<Setting> {
    let table = CandidateTable::new(survey, dialect);
    let settings = table.poll_settings(Disposal::Mark);
    let pending = Setting::find(&settings, PENDING_OPTION).filter(|_| table.has_mark());
    if let (Some(pending), SqlFlavour::Postgres) = (pending, dialect) {
        return Some(Setting::new(MappingOptions::SNAPSHOT_FILTER, pending).explain(
            "The existing rows to send on the first start. The others were delivered or abandoned.",
        ));
    }
    let affected = dialect.always();
    if let Ok(Some(0)) = surveyor.count_matching(survey, affected, 1).await {
        return None;
    }
    let consequences = match dialect {
        SqlFlavour::Postgres => {
            "With initial, every row is sent, including those that were delivered or abandoned. With no_data, the rows that are pending now are never sent. If a worker sends them, run `outboxd setup --apply` to create the slot, and stop the worker only after it has delivered the rows written before that."
        }
        SqlFlavour::SqlServer => {
            "With initial, every row in the change table is sent, including those that were delivered. With no_data, none of them is. Rows that were written before CDC was enabled are never sent. If a worker sends them, let it finish."
        }
        SqlFlavour::MySql => {
            "With initial, every row is sent, including those that were delivered or abandoned. With no_data, the rows that are pending at the first start are never sent. If a worker sends them, stop it only after it has delivered them."
        }
    };
    let question = Setting::question(
        "snapshot.mode",
        vec!["no_data".to_owned(), "initial".to_owned()],
    );
    let alternative = "To send exactly the pending rows, run init without --mode log.";
    Some(
        question
            .explain(consequences)
            .explain(cursor.unwrap_or(alternative)),
    )
}

/// Returns the event columns of the table that `outboxd setup` creates.
fn default_table(url: &DatabaseUrl) -> Relation {
    let (name, columns): (_, &[&str]) = match url.dialect {
        SqlFlavour::Postgres | SqlFlavour::MySql => (
            "outbox",
            &["id", "aggregate_type", "aggregate_id", "type", "payload"],
        ),
        SqlFlavour::SqlServer => (
            "OutboxMessages",
            &["MessageId", "Type", "Payload", "PartitionKey"],
        ),
    };
    let column = |(index, name): (usize, &&str)| Column {
        name: (*name).to_owned(),
        type_oid: match index {
            0 => TypeOid::UUID,
            _ => TypeOid::TEXT,
        },
        type_modifier: -1,
        is_key: index == 0,
    };
    Relation {
        id: RelationId(0),
        table: TableName {
            schema: url.default_schema().to_owned(),
            name: name.to_owned(),
        },
        columns: columns.iter().enumerate().map(column).collect(),
    }
}

fn default_messages(url: &DatabaseUrl, mode: Mode, addressing: Addressing) -> Vec<Setting> {
    let survey = search::outline(&default_table(url));
    let table = CandidateTable::new(&survey, url.dialect);
    let settings = table.message_settings(&sanitize_name(&url.database), addressing);
    let mut settings = settings.expect("the default table has an id and a payload");
    if mode == Mode::Poll {
        table.spell_uuids(&mut settings);
    }
    settings
}
