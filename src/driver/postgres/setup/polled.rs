//! Setup steps for polled PostgreSQL tables.

use std::collections::BTreeSet;

use postgres_protocol::escape::escape_identifier;

use super::statements::{PASSWORD_PLACEHOLDER, ROLE_SQL, create_outbox_table_sql};
use super::step::{SetupStep, extract_statement, notice, step, table_step};
use crate::config::{Instances, PollConfig, Polling, PostgresSettings};
use crate::driver::Output;
use crate::driver::setup::admit;
use crate::model::finding::Finding;
use crate::model::{MappingOptions, SlotName, TableName};
use crate::relay::{Failure, PlannedTable, TableGuard, expired_rows_finding, streamed_tables};
use crate::router::AutoDetect;
use crate::source::poll::{Keep, NumberSource};
use crate::source::postgres::{
    Database, LeaseTable, NOTIFICATIONS, Password, PlannedQueue, RoleFacts, check_pooler,
    polling_peers, quoted,
};

const MESSAGES_SQL: &str = include_str!("../../../../sql/outbox-messages.sql");

/// The current state of the database objects that polling requires.
pub(super) struct PollSetupState {
    role_facts: Option<RoleFacts>,
    tables: Vec<PlannedTable>,
    /// The tables that are streamed through the configured slot.
    streamed_tables: Vec<TableName>,
    lease_table: LeaseTable,
    has_shared_backend: bool,
    allows_prepared_transactions: bool,
    /// Findings about the rows that `run` will delete, and about the connection.
    notices: Vec<Finding>,
    /// The steps for the indexes of each table.
    indexes: Vec<Vec<SetupStep>>,
}

impl PollSetupState {
    /// Inspects the database. The inner error explains why a table cannot be polled with this
    /// configuration.
    pub(super) async fn inspect(
        database: &Database,
        config: &PostgresSettings,
        polling: &Polling,
        output: &dyn Output,
    ) -> Result<Result<Self, String>, Failure> {
        let role_facts = database.role_facts(Some(&config.source.user)).await?;
        let tables = match PlannedTable::plan(database, config, polling).await? {
            Ok(tables) => tables,
            Err(reason) => return Ok(Err(reason)),
        };
        let lease_name = config.source.mapping.lease_table.as_ref();
        let mut lease_table = LeaseTable::default();
        if let Some(name) = lease_name {
            lease_table = LeaseTable::inspect(database, name, Some(&config.source.user)).await?;
            if let Some(conflict) = lease_table.conflict(name) {
                return Ok(Err(conflict));
            }
        }
        let peers = match polling_peers(database, lease_name.filter(|_| lease_table.exists)).await {
            // The connector's own role may still lack the privileges that a later step grants.
            Err(error) if error.sqlstate() == Some("42501") => {
                let unknown = TableGuard::unknown_peers(&error);
                output.notice(&format_args!("warning: {unknown}"));
                polling_peers(database, None).await?
            }
            peers => peers?,
        };
        let guard = TableGuard::new(PollConfig::new(config, polling, &config.source));
        let mappings: Vec<_> = tables.iter().map(|it| &it.planned.queue).collect();
        if let Err(reason) = admit(guard.judge(peers, &mappings), output) {
            return Ok(Err(reason));
        }
        let mut notices = Vec::from_iter(check_pooler(database, lease_name, polling.instances));
        let mut indexes = Vec::new();
        for table @ PlannedTable { planned, .. } in &tables {
            indexes.push(index_steps(database, table).await?);
            let expired_count = match planned.processed {
                // A table that still lacks the processed column has no delivered rows.
                Some(_) => Ok(0),
                None => planned.queue.count_expired(database).await,
            };
            notices.extend(expired_rows_finding(
                &planned.queue,
                expired_count.map_err(Into::into),
            ));
        }
        Ok(Ok(Self {
            role_facts,
            tables,
            streamed_tables: streamed_tables(database, config).await?,
            lease_table,
            has_shared_backend: database.has_shared_backend(),
            allows_prepared_transactions: database.allows_prepared_transactions().await?,
            notices,
            indexes,
        }))
    }
}

async fn index_steps(database: &Database, table: &PlannedTable) -> Result<Vec<SetupStep>, Failure> {
    let mapping = &table.planned.queue;
    let index_step = |rows: &str, sql: String, exists: bool| {
        let description = format!("the {rows}-row index on table {}", table.outbox.table.name);
        step(description, (!exists).then_some(sql))
    };
    if mapping.has_conventional_index() {
        let (sql, exists) = (mapping.pending_index(), table.facts.has_pending_index);
        return Ok(Vec::from_iter(
            sql.map(|sql| index_step("pending", sql, exists)),
        ));
    }
    let indexes = mapping.inspect_indexes(database).await?.into_iter();
    let steps =
        indexes.map(|(index, exists)| index_step(index.rows, index.sql, exists == Some(true)));
    Ok(steps.collect())
}

/// Returns the setup steps in execution order. If `facts` is `None`, an empty database is assumed.
///
/// # Errors
/// Fails if the table name cannot be determined, or only the table's owner can choose its key.
pub(super) fn plan_steps(
    facts: Option<&PollSetupState>,
    config: &PostgresSettings,
    polling: &Polling,
) -> Result<Vec<SetupStep>, String> {
    let mut steps = vec![role_step(facts, config)];
    steps.push(connect_step(facts, config));
    let lease_name = config.source.mapping.lease_table.as_ref();
    steps.extend(lease_name.map(|name| {
        let state = facts.map_or_else(LeaseTable::default, |facts| facts.lease_table);
        SetupStep {
            new_table: Some((name.clone(), MappingOptions::LEASE_TABLE)),
            ..step(
                format!("lease table {name}"),
                state.setup_sql(name, &config.source.user),
            )
        }
    }));
    // Notifications do not pass through a pooler, and would only slow down the application's commits.
    let can_listen = lease_name.is_none() && !facts.is_some_and(|facts| facts.has_shared_backend);
    let existing_tables = facts.map_or(&[][..], |facts| facts.tables.as_slice());
    let mut schemas = BTreeSet::new();
    let indexes = facts.iter().flat_map(|facts| &facts.indexes);
    for (table_plan, indexes) in existing_tables.iter().zip(indexes) {
        let name = &table_plan.outbox.table.name;
        let is_streamed = facts.is_some_and(|facts| facts.streamed_tables.contains(name));
        steps.extend(table_steps(
            table_plan,
            is_streamed.then_some(&config.source.slot),
        )?);
        steps.extend(indexes.iter().cloned());
        if schemas.insert(name.schema.clone()) {
            steps.push(usage_step(name, config, table_plan.outbox.may_use_schema));
        }
        let queue = &table_plan.planned.queue;
        let lacks_privileges = !table_plan.outbox.may_select
            || !table_plan.facts.not_updatable.is_empty()
            || !table_plan.facts.may_delete && queue.keep() != Keep::Forever;
        steps.push(privileges_step(
            name,
            &queue.assigned_columns(polling.instances == Instances::Any),
            config,
            polling,
            lacks_privileges,
        ));
        steps.extend(can_listen.then(|| trigger_step(facts, name, table_plan.facts.notifies)));
    }
    let notices = facts.iter().flat_map(|facts| &facts.notices);
    steps.extend(notices.map(|finding| notice(finding.to_string())));
    if !existing_tables.is_empty() {
        return Ok(steps);
    }
    if config.source.mapping.states.is_some() {
        return Err(
            "outboxd.poll.pending describes an existing table, but none was found; check table.include.list, and \
             that setup can connect to the database"
                .to_owned(),
        );
    }
    let names = config.source.tables.named_outboxes();
    let names = names.map_err(|error| error.to_string())?;
    if names.is_empty() {
        return Err(
            "no outbox table exists yet, and its name cannot be derived from table.include.list; \
            specify the list as schema.table"
                .to_owned(),
        );
    }
    for name in names {
        steps.push(table_step(&name, Some(create_table_sql(&name, config))));
        if schemas.insert(name.schema.clone()) {
            steps.push(usage_step(&name, config, false));
        }
        let updated_columns =
            [r#""processed_on_utc""#, r#""attempts""#, r#""last_error""#].map(String::from);
        steps.push(privileges_step(
            &name,
            &updated_columns,
            config,
            polling,
            true,
        ));
        steps.extend(can_listen.then(|| trigger_step(facts, &name, false)));
    }
    Ok(steps)
}

/// Returns the DDL for the conventional polled table, or for the configured columns if any are set.
fn create_table_sql(name: &TableName, config: &PostgresSettings) -> String {
    let quoted = quoted(name);
    if config.router.unnamed == AutoDetect::ALL && config.router.message().is_empty() {
        let from_template = |prefix| {
            extract_statement(MESSAGES_SQL, prefix).replace("public.outbox_messages", &quoted)
        };
        let table = from_template("CREATE TABLE IF NOT EXISTS public.outbox_messages");
        // Drop the index name, which another table may already use.
        let index = from_template("CREATE INDEX").replace("IF NOT EXISTS ix_outbox_pending ", "");
        return format!("{table}\n{index}");
    }
    format!(
        "{}
ALTER TABLE {quoted}
    ADD UNIQUE (position),
    ADD COLUMN processed_on_utc timestamptz,
    ADD COLUMN attempts integer NOT NULL DEFAULT 0,
    ADD COLUMN last_error varchar(500);
CREATE INDEX ON {quoted} (position) WHERE processed_on_utc IS NULL;",
        create_outbox_table_sql(name, &config.router)
    )
}

fn table_steps(
    table_plan: &PlannedTable,
    slot: Option<&SlotName>,
) -> Result<Vec<SetupStep>, String> {
    let name = &table_plan.outbox.table.name;
    let PlannedQueue {
        processed,
        columns,
        index,
        ..
    } = &table_plan.planned;

    if index.is_some() && !matches!(table_plan.facts.numbers, NumberSource::Sequence { .. }) {
        return Err(format!(
            "table {name} has no unique key, and a new one could make the application's inserts fail; add a \
             primary key on the columns that identify a row, and run setup again"
        ));
    }

    let mut steps = vec![columns_step(name, *processed, columns, slot)];
    steps.extend(
        index
            .clone()
            .map(|sql| step(format!("a unique index on table {name}"), Some(sql))),
    );
    Ok(steps)
}

fn columns_step(
    name: &TableName,
    processed_column: Option<&str>,
    other_columns: &[&str],
    slot: Option<&SlotName>,
) -> SetupStep {
    let table = quoted(name);
    let mut add_clauses: Vec<String> = other_columns
        .iter()
        .map(|column| format!("ADD COLUMN {column}"))
        .collect();
    let (mut note, mut is_delivered) = (String::new(), false);
    match (processed_column, slot) {
        (None, _) => {}
        (Some(processed_column), None) => {
            add_clauses.push(format!("ADD COLUMN {processed_column}"));
            note = format!(
                "Existing rows will be sent. If they have already been delivered, mark them as processed before starting outboxd:
  UPDATE {table} SET processed_on_utc = now() WHERE ...
If a connector currently streams this table, set its slot.name and publication.name, close its open gaps, and rerun setup to see the migration steps."
            );
        }
        (Some(processed_column), Some(slot)) => {
            add_clauses.push(format!("ADD COLUMN {processed_column} DEFAULT now()"));
            is_delivered = true;
            note = format!(
                "Polling cannot send a deleted row, so first make sure that the application and its jobs delete no pending rows.
To switch from the WAL to polling without losing events:
1. Run this while slot {slot} is still active. Existing rows are marked as processed, because the slot's consumer delivers them.
2. Run SELECT pg_current_wal_insert_lsn(), and wait until the slot's confirmed_flush_lsn in pg_replication_slots is past it.
3. Stop the slot's consumer and start outboxd with outboxd.source.mode=poll. Events written since step 1 are delivered twice, with the same ids.
4. Drop the slot, so that the server stops retaining WAL for it: SELECT pg_drop_replication_slot('{slot}')"
            );
        }
    }
    if other_columns
        .iter()
        .any(|column| column.contains("IDENTITY"))
    {
        note += if note.is_empty() { "" } else { "\n" };
        note += "Writes are blocked while the table is rewritten. Existing rows are numbered in storage order, which differs from their creation order if they were updated.";
    }

    let mut sql = format!("ALTER TABLE {table}\n    {};", add_clauses.join(",\n    "));
    // Without the transaction, a row inserted between the statements would count as delivered.
    if is_delivered {
        sql = format!("{sql}\nALTER TABLE {table} ALTER COLUMN processed_on_utc DROP DEFAULT;");
    }
    let sql = Database::with_lock_timeout(&sql);

    let description = format!("the polling columns of table {name}");
    SetupStep {
        note,
        ..step(description, (!add_clauses.is_empty()).then_some(sql))
    }
}

fn role_step(facts: Option<&PollSetupState>, config: &PostgresSettings) -> SetupStep {
    let source = &config.source;
    let role_facts = facts.and_then(|facts| facts.role_facts.as_ref());
    let name = escape_identifier(&source.user);
    let password = match &source.password {
        Some(Password::Text(_)) => format!(" PASSWORD {PASSWORD_PLACEHOLDER}"),
        Some(Password::Token(_)) | None => String::new(),
    };
    let sql = match role_facts {
        None => Some(format!("CREATE ROLE {name} LOGIN{password};")),
        Some(existing_role) if existing_role.login => None,
        Some(_) => Some(format!("ALTER ROLE {name} LOGIN;")),
    };
    step(format!("role {}", source.user), sql)
}

fn connect_step(facts: Option<&PollSetupState>, config: &PostgresSettings) -> SetupStep {
    let source = &config.source;
    let role_facts = facts.and_then(|facts| facts.role_facts.as_ref());
    let sql = extract_statement(ROLE_SQL, "GRANT CONNECT")
        .replace(":\"database\"", &escape_identifier(&source.database));
    step(
        format!("CONNECT on database {}", source.database),
        (!role_facts.is_some_and(|role_facts| role_facts.may_connect))
            .then(|| substitute_role(&sql, config)),
    )
}

fn usage_step(table: &TableName, config: &PostgresSettings, has_usage: bool) -> SetupStep {
    let sql = format!(
        "GRANT USAGE ON SCHEMA {} TO debezium;",
        escape_identifier(&table.schema)
    );
    step(
        format!("USAGE on schema {}", table.schema),
        (!has_usage).then(|| substitute_role(&sql, config)),
    )
}

fn privileges_step(
    table: &TableName,
    updated_columns: &[String],
    config: &PostgresSettings,
    polling: &Polling,
    lacks_privileges: bool,
) -> SetupStep {
    let mut privileges = vec!["SELECT".to_owned()];
    if !updated_columns.is_empty() {
        privileges.push(format!("UPDATE ({})", updated_columns.join(", ")));
    }
    if polling.queue.keep != Keep::Forever {
        privileges.push("DELETE".to_owned());
    }
    let sql = format!(
        "GRANT {} ON {} TO debezium;",
        privileges.join(", "),
        quoted(table)
    );
    step(
        format!("the privileges on table {table}"),
        lacks_privileges.then(|| substitute_role(&sql, config)),
    )
}

/// Substitutes the configured role. Matches the whole clause: other names may contain "debezium".
fn substitute_role(sql: &str, config: &PostgresSettings) -> String {
    let role_name = escape_identifier(&config.source.user);
    sql.replace(" TO debezium;", &format!(" TO {role_name};"))
}

/// Returns the step for the NOTIFY trigger, which sends one notification per transaction.
fn trigger_step(facts: Option<&PollSetupState>, table: &TableName, has_trigger: bool) -> SetupStep {
    let function = format!("{}.outboxd_notify", escape_identifier(&table.schema));
    let quoted = quoted(table);
    let sql = format!(
        "CREATE OR REPLACE FUNCTION {function}() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    PERFORM pg_notify('{NOTIFICATIONS}', '');
    RETURN NULL;
END $$;
CREATE TRIGGER outboxd_notify AFTER INSERT ON {quoted} FOR EACH STATEMENT EXECUTE FUNCTION {function}();"
    );
    let sql = Database::with_lock_timeout(&sql);

    if !has_trigger && facts.is_some_and(|facts| facts.allows_prepared_transactions) {
        return notice(format!(
            "The server allows prepared (XA) transactions, which fail if they notify. Only if none writes to \
             table {table}, run:\n{sql}\nWithout this trigger, the next poll finds new rows"
        ));
    }

    let description = format!("the trigger that notifies outboxd of new rows in table {table}");
    SetupStep {
        note: "NOTIFY serialises commits, so omit the trigger if you commit thousands of event-writing transactions per second.\n\
               Also omit it if prepared (XA) transactions write events, because they would fail."
            .to_owned(),
        ..step(description, (!has_trigger).then_some(sql))
    }
}
