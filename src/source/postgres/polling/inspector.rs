//! The facts about a polled PostgreSQL table.

use postgres_protocol::escape::escape_identifier;

use crate::model::finding::Finding;
use crate::model::sql;
use crate::source::advisory::{Advisory, advise};
use crate::source::poll::{
    EventColumns, Instances, Keep, NumberSource, QueueFacts, QueueProblem, TableMapping, findings,
};
use crate::source::postgres::queue::{map_table, read_defaults};
use crate::source::postgres::session::row_security::can_write_all_rows;
use crate::source::postgres::{Database, SourceError};
use crate::source::sql::{
    ColumnDefault, FixSyntax, Inspector, Mapping, NewColumn, PollSettings, TableReport, Wakeup,
};
use crate::source::table::{OutboxFacts, RowSecurity, Table};

impl Inspector for Database {
    const FIXES: FixSyntax = FixSyntax {
        identity: "GENERATED ALWAYS AS IDENTITY",
        add_columns,
        for_problem: QueueProblem::fix_sql,
    };

    async fn map_outbox(
        &self,
        outbox: &OutboxFacts,
        table: Table,
        events: EventColumns,
        PollSettings { polling, mapping }: PollSettings<'_>,
    ) -> Result<Mapping, SourceError> {
        let mapped = map_table(self, outbox, &events.key, &polling.queue, mapping);
        Ok(Mapping::of(mapped.await?, table, events))
    }

    async fn column_defaults(
        &self,
        table: &TableMapping,
    ) -> Result<Vec<(String, ColumnDefault)>, SourceError> {
        read_defaults(self, table).await
    }

    async fn report(
        &self,
        outbox: &OutboxFacts,
        table: &mut TableMapping,
        PollSettings { polling, mapping }: PollSettings<'_>,
    ) -> Result<TableReport, SourceError> {
        let mut report = TableReport {
            invalid_sql: Vec::new(),
            zones: table.resolve_zones(self).await?,
            missing_indexes: Vec::new(),
            access: Vec::new(),
            is_ordered_by_application: false,
            wakeup: Wakeup::Polling(""),
            others: Vec::new(),
        };

        // Without this privilege, the server cannot even resolve the table's name.
        if outbox.may_use_schema {
            report.invalid_sql = table.validate(self).await?;
        }

        let name = &outbox.table.name;
        let locks_rows = polling.instances == Instances::Any;
        let facts = table.read_queue_facts(self, None, locks_rows).await;
        // A missing privilege makes a statement fail, whereas a policy hides rows silently.
        let facts = if outbox.row_security == RowSecurity::Off {
            facts.or_unknown(
                format!("the privileges and indexes of table {name}"),
                &mut report.access,
            )?
        } else {
            Some(facts?)
        };
        let Some(facts) = &facts else {
            return Ok(report);
        };

        report.access = check_privileges(outbox, table, facts);
        report
            .access
            .extend(check_row_security(self, outbox, table, &facts.role).await?);
        report.others.extend(check_sequence(table, &facts.numbers));
        report.is_ordered_by_application = match facts.numbers {
            // Each number of such a sequence stands for a block that the application uses up.
            NumberSource::Sequence { cached: 1, .. } => !table.keys.has_sequence,
            NumberSource::Application => true,
            _ => false,
        };
        report.wakeup = find_wakeup(self, facts, mapping.lease_table.is_some());

        let indexes = check_indexes(self, table, facts).await;
        report.missing_indexes = advise(format!("the indexes of table {name}"), indexes)?;
        Ok(report)
    }
}

fn add_columns(table: &TableMapping, columns: &[NewColumn]) -> String {
    let columns = columns.iter().map(|column| match column {
        NewColumn::Attempts => "ADD COLUMN attempts integer NOT NULL DEFAULT 0",
        NewColumn::LastError => "ADD COLUMN last_error varchar(500)",
        NewColumn::Created => "ADD COLUMN created_on_utc timestamptz DEFAULT now()",
    });
    let columns = Vec::from_iter(columns).join(", ");
    Database::with_lock_timeout(&format!("ALTER TABLE {} {columns};", table.table.quoted()))
}

fn find_wakeup(database: &Database, facts: &QueueFacts, has_leases: bool) -> Wakeup {
    if database.has_shared_backend() {
        Wakeup::Polling(", because notifications do not pass through a pooler in transaction mode")
    } else if facts.notifies {
        Wakeup::Notification
    } else if has_leases {
        Wakeup::Polling("")
    } else {
        Wakeup::Polling("; to remove this delay, create the trigger printed by `outboxd setup`")
    }
}

/// Also records in the mapping whether the table has a suitable index.
async fn check_indexes(
    database: &Database,
    table: &mut TableMapping,
    facts: &QueueFacts,
) -> Result<Vec<Finding>, SourceError> {
    if table.has_conventional_index() {
        table.has_pending_index = facts.has_pending_index;
        let index = table.pending_index().filter(|_| !facts.has_pending_index);
        return Ok(Vec::from_iter(
            index.map(|fix| findings::no_pending_index(table, fix)),
        ));
    }
    let mut results = Vec::new();
    for (index, exists) in table.inspect_indexes(database).await? {
        let (name, rows) = (table.name(), index.rows);
        let message = match exists {
            Some(true) => {
                table.has_pending_index |= rows == "pending";
                continue;
            }
            Some(false) if index.has_unordered_substitute(database, table).await? => {
                let message = format!(
                    "An index of table {name} finds the {rows} rows, but each poll sorts them. This one would help after a long outage:"
                );
                results.push(Finding::unknown(message, sql(index.sql)));
                continue;
            }
            Some(false) => format!(
                "Table {name} has no index that fits the query for {rows} rows, so it may scan or sort the whole table each time."
            ),
            None => format!(
                "It is unknown whether table {name} has an index for {rows} rows, because the query cannot be planned."
            ),
        };
        results.push(Finding::warning(message, sql(index.sql)));
    }
    Ok(results)
}

fn check_privileges(
    outbox: &OutboxFacts,
    table: &TableMapping,
    facts: &QueueFacts,
) -> Vec<Finding> {
    let name = &outbox.table.name;
    let role = escape_identifier(&facts.role);
    let mut findings = Vec::new();
    if !outbox.may_use_schema {
        findings.push(Finding::error(
            format!(
                "Role {} lacks the USAGE privilege on schema {}.",
                facts.role, name.schema
            ),
            sql(format!(
                "GRANT USAGE ON SCHEMA {} TO {role};",
                escape_identifier(&name.schema)
            )),
        ));
    }
    let mut missing_privileges = Vec::new();
    if !outbox.may_select {
        missing_privileges.push("SELECT".to_owned());
    }
    if !facts.not_updatable.is_empty() {
        missing_privileges.push(format!("UPDATE ({})", facts.not_updatable.join(", ")));
    }
    if !facts.may_delete && table.keep() != Keep::Forever {
        missing_privileges.push("DELETE".to_owned());
    }
    if !missing_privileges.is_empty() {
        let missing_privileges = missing_privileges.join(", ");
        let note = match (facts.may_delete, table.keep()) {
            (false, Keep::Days(_)) => {
                "  -- DELETE is needed only to clean up old rows (outboxd.poll.keep.days)"
            }
            _ => "",
        };
        findings.push(Finding::with_fix(
            findings::privilege_severity(table, &missing_privileges),
            format!(
                "Role {} lacks the following privileges on table {name}: {missing_privileges}.",
                facts.role
            ),
            sql(format!(
                "GRANT {missing_privileges} ON {} TO {role};{note}",
                outbox.table.quoted()
            )),
        ));
    }
    findings
}

async fn check_row_security(
    database: &Database,
    outbox: &OutboxFacts,
    table: &TableMapping,
    role: &str,
) -> Result<Option<Finding>, SourceError> {
    let (id, needs_delete) = (outbox.table.id, table.keep() != Keep::Forever);
    let is_restrictive = match &outbox.row_security {
        RowSecurity::Off => return Ok(None),
        RowSecurity::Open if can_write_all_rows(database, id, needs_delete).await? => {
            return Ok(None);
        }
        RowSecurity::Open => false,
        RowSecurity::Hides(rows) => rows.restrictive,
    };
    let bypass = format!("ALTER ROLE {} BYPASSRLS;", escape_identifier(role));
    let fix = if is_restrictive {
        bypass
    } else {
        let policy = Database::with_lock_timeout(&format!(
            "CREATE POLICY {} ON {} TO {} USING (true) WITH CHECK (true);",
            escape_identifier(&format!("{role} polls every row")),
            outbox.table.quoted(),
            escape_identifier(role)
        ));
        format!("{policy}  -- or, if a restrictive policy applies: {bypass}")
    };

    Ok(Some(Finding::error(
        format!(
            "Row-level security on table {} applies to role {role}, so outboxd may be unable to read some rows \
             or to mark them as delivered.",
            outbox.table.name
        ),
        sql(fix),
    )))
}

fn check_sequence(table: &TableMapping, numbers: &NumberSource) -> Option<Finding> {
    let NumberSource::Sequence { name, cached } = numbers else {
        return None;
    };
    (*cached > 1 && table.is_ordered_by_integer()).then(|| {
        Finding::warning(
            format!(
                "Sequence {name} caches {cached} values per session. Rows are read in sequence order, so events with \
                 the same key may be delivered out of order if different sessions write them."
            ),
            sql(Database::with_lock_timeout(&format!("ALTER SEQUENCE {name} CACHE 1;"))),
        )
    })
}
