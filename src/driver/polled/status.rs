//! Status of polled tables.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::json;

use crate::config::{Instances, PollConfig, Polling};
use crate::driver::CommandError;
use crate::driver::status::{
    Details, Field, PendingEvents, Remark, SourceBacklog, Summary, TableFields, UpgradeCheck,
    causes_of,
};
use crate::model::finding::{Finding, Severity};
use crate::model::{Cause, OldestEvent, Problem};
use crate::model::{MappingOptions, quantity};
use crate::ops::BlockerView;
use crate::relay::{
    BacklogReport, Failure, PolledOutboxes, TableGuard, diagnose_polled_tables, name_dead_rows,
};
use crate::source::advisory::Advisory;
use crate::source::poll::interface::PollSession;
use crate::source::poll::{Backlog, Instance, OpenTransaction, TableMapping};

/// Status of all polled tables. Scripts depend on the JSON form: keys are never renamed.
#[derive(Debug, Serialize)]
struct PolledStatus {
    tables: Vec<TableStatus>,
    /// Problems that prevent or delay delivery.
    problems: Vec<Remark>,
    /// Possible problems, which do not affect the exit code.
    warnings: Vec<Remark>,
    /// The transactions that slow polling. They do not affect the exit code. Null if the
    /// role cannot look for them.
    open_transactions: Option<Vec<OpenTransaction>>,
    #[serde(skip)]
    causes: Vec<Cause>,
    #[serde(skip)]
    dead_rows: Vec<Problem>,
}

#[derive(Debug, Serialize)]
struct TableStatus {
    table: String,
    /// Null, like the other counts, if the server refuses to count.
    pending_rows: Option<u64>,
    /// Whether `pending_rows` is only a lower bound.
    pending_rows_more: bool,
    /// Age of the oldest pending row; null if the table has no timestamp column.
    oldest_pending_seconds: Option<f64>,
    dead_rows: Option<u64>,
    /// The pending rows that have been rejected, and are retried.
    rejected_rows: Option<u64>,
    /// The rows that are neither pending, delivered nor dead; null if a partial search found none.
    stranded_rows: Option<u64>,
    /// Whether only a part of the table was searched for them.
    stranded_rows_partial: bool,
    stranded_rows_by_state: BTreeMap<String, u64>,
    #[serde(skip)]
    stranded_text: String,
    /// The instances polling the table, publishers first; null if the database cannot report them.
    instances: Option<Vec<InstanceStatus>>,
}

#[derive(Debug, Serialize)]
struct InstanceStatus {
    /// The server process; null for an instance that has a lease.
    pid: Option<i32>,
    application: Option<String>,
    role: Option<String>,
    client: Option<String>,
    connected_since: Option<String>,
    /// Whether the instance owns part of the table. Otherwise it is on standby.
    publishes: bool,
}

pub(super) async fn summarize(config: PollConfig<'_>) -> Result<Summary, CommandError> {
    let describe_error = |error| CommandError::failed(diagnose_polled_tables(&error, config));
    let status = fetch_status(config).await.map_err(describe_error)?;
    let upgrade = UpgradeCheck {
        text: "\nSafe to upgrade: pending rows remain in their tables and will be sent after the upgrade."
            .to_owned(),
        is_safe: true,
    };

    let mut blockers = BlockerView::list(&status.dead_rows);
    for blocker in &mut blockers {
        blocker.since = None;
    }

    let count = status.tables.iter().map(|table| table.pending_rows).sum();
    let is_lower_bound = status.tables.iter().any(|table| table.pending_rows_more);
    Ok(Summary {
        details: status.to_details(),
        json: json!(status),
        pending: PendingEvents::new(count, is_lower_bound),
        blockers,
        backlog: status.backlog(),
        is_healthy: status.problems.is_empty(),
        upgrade: Some(upgrade),
        causes: status.causes,
    })
}

async fn fetch_status(config: PollConfig<'_>) -> Result<PolledStatus, Failure> {
    let outboxes = PolledOutboxes::open(config).await?;
    let is_blocking = |finding: &&Finding| finding.severity >= Severity::Wait;
    let guard = TableGuard::new(config);
    let peers = guard.check(&*outboxes.session, &outboxes.tables).await;
    let problems = outboxes
        .findings
        .iter()
        .chain(peers.iter().flatten())
        .filter(is_blocking);
    let mut status = PolledStatus {
        dead_rows: Vec::new(),
        causes: causes_of(problems.clone()),
        problems: problems.map(Remark::from).collect(),
        warnings: Vec::from_iter(peers.as_ref().err().map(Remark::from)),
        tables: Vec::with_capacity(outboxes.tables.len()),
        open_transactions: outboxes
            .session
            .open_transactions(&outboxes.tables)
            .await
            .ok(),
    };
    for table in &outboxes.tables {
        status.add_table(&*outboxes.session, table, config).await?;
    }
    Ok(status)
}

impl TableStatus {
    fn oldest_row(&self) -> OldestEvent {
        self.pending_rows.map_or(OldestEvent::Unknown, |count| {
            OldestEvent::of_rows(count, self.oldest_pending_seconds)
        })
    }

    fn has_publisher(&self) -> Option<bool> {
        Some(
            self.instances
                .as_ref()?
                .iter()
                .any(|instance| instance.publishes),
        )
    }

    fn new(
        table: &TableMapping,
        report: Option<&BacklogReport>,
        instances: Option<Vec<Instance>>,
        polling: &Polling,
    ) -> Self {
        let backlog = report.map(|report| report.backlog);
        let stranded = report.map(|report| &report.stranded);
        Self {
            table: table.name().to_string(),
            pending_rows: backlog.map(|backlog| backlog.pending),
            pending_rows_more: backlog.is_some_and(|backlog| backlog.pending >= Backlog::MAX_COUNT),
            oldest_pending_seconds: backlog
                .filter(|_| table.has_creation_time())
                .map(|backlog| backlog.oldest),
            dead_rows: backlog.map(|backlog| backlog.dead),
            rejected_rows: report.map(|report| report.rejected),
            stranded_rows: stranded
                .filter(|rows| rows.count > 0 || !rows.is_partial)
                .map(|rows| rows.count),
            stranded_rows_partial: stranded.is_none_or(|rows| rows.is_partial),
            stranded_rows_by_state: stranded
                .map(|rows| rows.by_state.clone())
                .unwrap_or_default(),
            stranded_text: stranded.map_or("unknown".to_owned(), ToString::to_string),
            instances: instances.map(|instances| {
                let instances = instances.into_iter();
                let status = |instance| InstanceStatus::new(instance, polling.instances);
                instances.map(status).collect()
            }),
        }
    }

    fn to_fields(&self) -> TableFields {
        let rows = |count: Option<u64>| {
            count.map_or("unknown".to_owned(), |count| quantity(count, "row", "rows"))
        };
        let mut pending = rows(self.pending_rows);
        if self.pending_rows_more {
            pending += " or more";
        }
        if self.pending_rows > Some(0) {
            pending += &match self.oldest_pending_seconds {
                Some(seconds) => format!(", oldest is {seconds:.0} s old"),
                None => ", age unknown (no creation time column)".to_owned(),
            };
        }

        let mut counts = vec![
            Field::new("pending", pending),
            Field::new("dead", rows(self.dead_rows)),
        ];
        if self.stranded_rows != Some(0) {
            counts.push(Field::new("stranded", &self.stranded_text));
        }

        let mut instances = Vec::new();
        if self.has_publisher() == Some(false) {
            instances.push(Field::new("published by", "none"));
        }
        let (publishers, standbys): (Vec<_>, Vec<_>) = self
            .instances
            .iter()
            .flatten()
            .partition(|instance| instance.publishes);
        instances.extend(
            publishers
                .iter()
                .map(|it| Field::new("published by", it.to_text())),
        );
        instances.extend(
            standbys
                .iter()
                .map(|it| Field::new("standby", it.to_text())),
        );

        TableFields {
            name: self.table.clone(),
            counts,
            instances,
        }
    }
}

impl InstanceStatus {
    fn new(instance: Instance, instances: Instances) -> Self {
        let Instance {
            pid,
            application,
            role,
            client,
            since,
            parts,
        } = instance;
        Self {
            pid: (pid != 0).then_some(pid),
            application,
            role,
            client,
            connected_since: since,
            publishes: parts > 0 || instances == Instances::Any,
        }
    }

    fn to_text(&self) -> String {
        let or_unknown = |text: &Option<String>| text.clone().unwrap_or("unknown".to_owned());
        format!(
            "{} ({}, role {}, client {}), since {}",
            or_unknown(&self.application),
            self.pid
                .map_or("lease".to_owned(), |pid| format!("server process {pid}")),
            or_unknown(&self.role),
            self.client.as_deref().unwrap_or("local"),
            or_unknown(&self.connected_since),
        )
    }
}

impl PolledStatus {
    async fn add_table(
        &mut self,
        session: &dyn PollSession,
        table: &TableMapping,
        config: PollConfig<'_>,
    ) -> Result<(), Failure> {
        let subject = |part: &str| format!("the {part} of table {}", table.name());
        let mut warnings = Vec::from_iter(table.default_mark_warning());

        let report = BacklogReport::fetch(session, table).await;
        let report = report.or_unknown(subject("backlog"), &mut warnings)?;
        match &report {
            Some(report) => self.add_problems(table, report, config),
            None => self.causes.push(Cause::CheckFailing),
        }

        let instances = session.instances(table).await;
        let instances = instances.or_unknown(subject("instances"), &mut warnings)?;
        let frozen = session.find_frozen_instance(table).await;
        if let Some(frozen) = frozen
            .or_unknown(subject("publisher"), &mut warnings)?
            .flatten()
        {
            self.causes.push(Cause::InstanceFrozen);
            self.problems.push(Remark::Prose(Severity::Error, frozen));
        }

        let status = TableStatus::new(table, report.as_ref(), instances.flatten(), config.polling);
        if status.dead_rows > Some(0) {
            let named = name_dead_rows(session, table).await;
            let named = named.or_unknown(subject("dead rows"), &mut warnings)?;
            self.dead_rows.extend(named.unwrap_or_default());
        }

        self.causes
            .extend(warnings.iter().filter_map(|warning| warning.cause));
        self.warnings.extend(warnings.iter().map(Remark::from));
        self.tables.push(status);
        Ok(())
    }

    fn add_problems(
        &mut self,
        table: &TableMapping,
        report: &BacklogReport,
        config: PollConfig<'_>,
    ) {
        let problems = report.problems(table, config.polling);
        let doubt = table.age_doubt().filter(|_| report.has_unknown_age(table));
        self.causes.extend(report.causes());
        self.problems
            .extend(problems.iter().chain(doubt).map(Remark::from));

        let lists_ignored = config.common.is_set(MappingOptions::IGNORED);
        let list =
            if table.should_send_any(&report.stranded, config.polling.instances, lists_ignored) {
                &mut self.problems
            } else {
                &mut self.warnings
            };
        list.extend(report.stranded_findings.iter().map(Remark::from));
    }

    fn backlog(&self) -> SourceBacklog {
        let oldest = self.tables.iter().map(TableStatus::oldest_row).max();
        SourceBacklog {
            oldest: oldest.unwrap_or(OldestEvent::Unknown),
            has_reader: self
                .tables
                .iter()
                .filter_map(TableStatus::has_publisher)
                .max(),
            is_in_snapshot: false,
            unsent_rows: None,
        }
    }

    fn to_details(&self) -> Details {
        let mut remarks = [self.problems.as_slice(), &self.warnings].concat();
        match &self.open_transactions {
            Some(open) => remarks.extend(open.iter().map(|it| Remark::Finding(it.to_finding()))),
            None => {
                let text = "It is unknown whether an open transaction slows polling; run outboxd check FILE";
                remarks.push(Remark::Prose(Severity::Unknown, text.to_owned()));
            }
        }

        Details {
            tables: self.tables.iter().map(TableStatus::to_fields).collect(),
            fields: Vec::new(),
            remarks,
        }
    }
}
