//! Reports the tables that `table.include.list` leaves out although they may have events (rule R8).
//!
//! Their rows are never sent, because such a table can also be an archive, or another connector's
//! outbox. A person decides, by listing the table or by ignoring it.
//!
//! - `search` selects the tables by their parents and names.
//! - `watch` notices their inserts while a connector runs.

mod search;
mod watch;

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::task::spawn_blocking;
use tokio::time::timeout;

pub(super) use watch::watch_unlisted_tables;

use crate::config::Connector;
use crate::model::finding::Finding;
use crate::model::{Cause, ErrorClass, MAX_LISTED_NAMES, TableName, advice, list_names};
use crate::panics::describe_task_error;
use crate::source::DatabaseError;
use crate::source::advisory::unchecked;
use crate::source::table::directory::{DirectoryEntry, DirectorySource, TableActivity};
use search::Resemblance;

const SUBJECT: &str = "whether unlisted tables have events";
const SEARCH_TIMEOUT: Duration = Duration::from_secs(60);

/// A table that is neither listed nor ignored, and may be an outbox.
#[derive(Debug, Clone)]
struct UnlistedTable {
    name: TableName,
    resemblance: Resemblance,
    activity: TableActivity,
    /// Whether it has had an insert since the connector started. A command cannot know.
    is_receiving: bool,
}

/// What is known about an unlisted table's rows, the most urgent first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Evidence {
    Inserts,
    Rows,
    NoRows,
}

/// The result of a command's search.
#[derive(Default)]
pub(crate) struct UnlistedReport {
    /// The findings. Those about tables with rows have a cause.
    pub(crate) findings: Vec<Finding>,
    pub(crate) tables_with_rows: Vec<TableName>,
}

/// Searches once. A failure gives an unknown finding.
pub(crate) async fn check_unlisted_tables(config: &Connector) -> UnlistedReport {
    let Some(source) = searchable_source(config) else {
        return UnlistedReport::default();
    };

    match find_tables(source).await {
        Ok(tables) => {
            let with_rows = tables.iter().filter(|table| table.activity.has_had_rows);
            UnlistedReport {
                findings: to_findings(&tables),
                tables_with_rows: with_rows.map(|table| table.name.clone()).collect(),
            }
        }
        Err(error) => UnlistedReport {
            findings: vec![unchecked(SUBJECT, &error)],
            tables_with_rows: Vec::new(),
        },
    }
}

/// Returns `None` if nothing lists the tables, because one is then left out only on purpose.
fn searchable_source(config: &Connector) -> Option<&dyn DirectorySource> {
    let source = config.directory()?;
    let has_list = source.table_selection().has_include_list() || source.is_listed_by_publication();
    has_list.then_some(source)
}

/// Searches in a session of its own, so that neither a lock nor a large catalog delays delivery.
async fn find_tables(source: &dyn DirectorySource) -> Result<Vec<UnlistedTable>, DatabaseError> {
    let result = timeout(SEARCH_TIMEOUT, Box::pin(query_tables(source))).await;
    result.map_err(|_| DatabaseError::new(ErrorClass::Retry, "the server is not responding"))?
}

async fn query_tables(source: &dyn DirectorySource) -> Result<Vec<UnlistedTable>, DatabaseError> {
    let directory = source.open_directory().await?;
    let entries = directory.list_entries().await?;

    let selection = source.table_selection().clone();
    let is_child = |entry: &DirectoryEntry| entry.parent.is_some() && !entry.is_partition;
    let search = if selection.has_include_list() {
        spawn_blocking(move || search::find_resembling_tables(&selection, &entries))
    } else if entries.iter().any(is_child) {
        let outboxes = source.list_published_outboxes().await?;
        spawn_blocking(move || search::find_unpublished_children(&selection, &entries, &outboxes))
    } else {
        return Ok(Vec::new());
    };

    let found = match search.await {
        Ok(result) => result.map_err(|error| error.to_string()),
        Err(error) => Err(describe_task_error(error)),
    };
    let found = found.map_err(|reason| DatabaseError::new(ErrorClass::Fatal, reason))?;
    if found.is_empty() {
        return Ok(Vec::new());
    }

    let names = Vec::from_iter(found.keys().cloned());
    let activities = directory.read_activity(&names).await?;
    let tables = found.into_iter().map(|(name, resemblance)| UnlistedTable {
        activity: activities.get(&name).copied().unwrap_or_default(),
        is_receiving: false,
        name,
        resemblance,
    });
    Ok(tables.collect())
}

/// Returns one finding for the tables that have the same reason and evidence.
fn to_findings(tables: &[UnlistedTable]) -> Vec<Finding> {
    let mut groups: BTreeMap<_, Vec<&TableName>> = BTreeMap::new();
    for table in tables {
        let evidence = if table.is_receiving {
            Evidence::Inserts
        } else if table.activity.has_had_rows {
            Evidence::Rows
        } else {
            Evidence::NoRows
        };
        let group = groups.entry((evidence, &table.resemblance));
        group.or_default().push(&table.name);
    }

    let findings = groups
        .into_iter()
        .filter_map(|((evidence, resemblance), names)| to_finding(&names, resemblance, evidence));
    findings.collect()
}

fn to_finding(
    names: &[&TableName],
    resemblance: &Resemblance,
    evidence: Evidence,
) -> Option<Finding> {
    let cause = match (evidence, resemblance) {
        // The rows of a table that was probably meant are events, however old they are.
        (Evidence::Inserts, _) | (Evidence::Rows, Resemblance::NearUnmatchedEntry(_)) => {
            Some(Cause::TableUnlisted)
        }
        (Evidence::Rows, _) => Some(Cause::RowsUnlisted),
        (Evidence::NoRows, Resemblance::NearOutbox(_)) => return None,
        (Evidence::NoRows, _) => None,
    };

    let subject = match names {
        [name] => format!("Table {name}"),
        names => format!("Each of the tables {}", list_names(names)),
    };
    let consequence = match evidence {
        Evidence::Inserts => "It receives inserts, which are not sent",
        Evidence::Rows => "It has had rows, which are not sent",
        Evidence::NoRows => "Its rows will not be sent",
    };

    // Only a table that joins the list gets a gap for its earlier rows, and a check of its replica identity.
    let (list, tables_to_list) = match resemblance {
        Resemblance::UnpublishedChildOf(_) => ("the publication", "every outbox and this table"),
        _ => ("table.include.list", "the table"),
    };
    let message = format!("{subject} is not in {list}, but {resemblance}. {consequence}.");

    let setting = if names.len() <= MAX_LISTED_NAMES {
        let patterns = Vec::from_iter(names.iter().map(|name| name.to_pattern()));
        format!("outboxd.tables.ignored={}", patterns.join(","))
    } else {
        "outboxd.tables.ignored to a pattern that matches them".to_owned()
    };
    let fix = format!(
        "if these rows are events of this connector, list {tables_to_list} in table.include.list; otherwise set {setting}"
    );

    Some(Finding {
        cause,
        ..Finding::warning(message, advice(fix))
    })
}
