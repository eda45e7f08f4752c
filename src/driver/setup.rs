//! The parts of `outboxd setup` that do not depend on the database.

mod columns;
mod similar;

pub(super) use columns::{ColumnTypes, event_columns};
pub(super) use similar::check_new_table;

use super::{CommandError, Output};
use crate::config::PollConfig;
use crate::model::finding::{Finding, Severity};
use crate::model::quantity;
use crate::relay::{PolledOutboxes, TableGuard, preview_retention};
use crate::source::poll::Keep;

/// The arguments of `outboxd setup`.
#[derive(Default)]
pub(crate) struct SetupRequest {
    /// The URL of a privileged login, which replaces the connector's.
    pub(crate) login_url: Option<String>,
    /// Whether the SQL is run instead of printed.
    pub(crate) should_apply: bool,
    /// Whether the slot may be taken from another connector that has stopped.
    pub(crate) takes_over: bool,
    /// Whether the slot is converted to pgoutput, instead of the other steps.
    pub(crate) converts_slot: bool,
    /// Whether a lost slot is replaced, instead of the other steps.
    pub(crate) resumes: bool,
}

/// What `init` needs to know besides the SQL that creates an outbox.
#[derive(Default)]
pub(crate) struct NewTablePlan {
    /// Whether `setup --apply` can run that SQL.
    pub(crate) can_apply: bool,
    /// The findings that do not depend on the table.
    pub(crate) server_findings: Vec<Finding>,
}

/// Reports the warnings about other instances, so that `setup` does not prepare a slot or table
/// that belongs to another connector (rule R17).
///
/// # Errors
/// Fails if one of them belongs to another connector.
pub(super) fn admit(
    findings: impl IntoIterator<Item = Finding>,
    output: &dyn Output,
) -> Result<(), String> {
    for finding in findings {
        if finding.severity == Severity::Error {
            return Err(format!("nothing was changed: {finding}"));
        }
        output.notice(&format_args!("warning: {finding}"));
    }
    Ok(())
}

/// Like [`admit`], for the instances that the connector's own user can find. Before the first setup,
/// that user or its table may not exist, so a failed search is only a warning.
pub(super) async fn admit_polling(
    config: PollConfig<'_>,
    output: &dyn Output,
) -> Result<(), String> {
    let guard = TableGuard::new(config);
    let peers = match PolledOutboxes::open(config).await {
        Ok(outboxes) => guard.check(&*outboxes.session, &outboxes.tables).await,
        Err(error) => Err(TableGuard::unknown_peers(&error)),
    };
    admit(peers.unwrap_or_else(|unknown| vec![unknown]), output)
}

/// Writes the number of old rows that `run` will delete. A failed login is tolerated, because the
/// database user may not exist yet.
pub(super) async fn write_deletions(config: PollConfig<'_>, output: &dyn Output) {
    let Keep::Days(days) = config.polling.queue.keep else {
        return;
    };
    match Box::pin(preview_retention(config)).await {
        Ok(findings) => {
            for finding in findings {
                output.line(&format_args!("\n{}", sql_comment(&format!("{finding}."))));
            }
        }
        Err(_) => output.line(&format_args!(
            "\n-- outboxd run deletes delivered rows older than {} (outboxd.poll.keep.days). These rows could not be counted;\n-- run outboxd check to count them.",
            quantity(days, "day", "days")
        )),
    }
}

/// Refuses `--apply`, for a database whose script is only printed.
pub(super) fn refuse_to_apply(request: &SetupRequest) -> Result<(), CommandError> {
    match request.should_apply {
        true => Err(CommandError::usage(
            "--apply is supported only for PostgreSQL; run the SQL from `outboxd setup` as an administrator",
        )),
        false => Ok(()),
    }
}

/// Formats text as an SQL comment.
pub(super) fn sql_comment(text: &str) -> String {
    let lines: Vec<String> = text.lines().map(|line| format!("-- {line}")).collect();
    lines.join("\n")
}
