//! Transactions that slow polling, because the server must keep old row versions for them.

use serde::Serialize;

use crate::model::finding::Finding;
use crate::model::{Fix, advice};

/// The holder of an old snapshot. `status --json` prints it, so fields are never renamed.
#[derive(Debug, Clone, Serialize)]
pub struct OpenTransaction {
    pub(in crate::source) kind: TransactionKind,
    pub(in crate::source) pid: Option<i32>,
    /// The name of a prepared transaction or a slot.
    pub(in crate::source) name: Option<String>,
    pub(in crate::source) role: Option<String>,
    pub(in crate::source) application: Option<String>,
    pub(in crate::source) database: Option<String>,
    /// The time since it started, if the role can see that.
    pub(in crate::source) age_seconds: Option<u64>,
    /// The number of writing transactions that have started since.
    pub(in crate::source) age_transactions: u64,
    /// The statement that ends it, unless that must be done on a standby.
    pub(in crate::source) end_statement: Option<String>,
    /// A table that is affected.
    pub(in crate::source) table: String,
    /// The number of old row versions that a poll of that table has to skip.
    pub(in crate::source) skipped_rows: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(in crate::source) enum TransactionKind {
    /// A session's transaction that has written something.
    Transaction,
    /// A session's transaction that has only read.
    Snapshot,
    Prepared,
    /// A standby that reports its queries' snapshots without a slot.
    Standby,
    Slot,
}

impl OpenTransaction {
    pub(crate) fn to_finding(&self) -> Finding {
        let (pid, name) = (self.pid.unwrap_or_default(), self.name.as_deref());
        let name = name.unwrap_or_default();
        let subject = match self.kind {
            TransactionKind::Transaction => format!("An open transaction in server process {pid}"),
            TransactionKind::Snapshot => format!("An old snapshot in server process {pid}"),
            TransactionKind::Prepared => format!("Prepared transaction {name:?}"),
            TransactionKind::Standby => format!("The standby of server process {pid}"),
            TransactionKind::Slot => format!("Replication slot {name}"),
        };
        let details = [
            ("role", &self.role),
            ("application", &self.application),
            ("database", &self.database),
        ];
        let details = details.into_iter();
        let mut details: Vec<String> = details
            .filter_map(|(label, value)| Some(format!("{label} {}", value.as_ref()?)))
            .collect();
        let transactions = self.age_transactions;
        details.push(match (self.age_seconds, self.kind) {
            (Some(seconds), _) => format!("open for {seconds} s"),
            (None, TransactionKind::Standby | TransactionKind::Slot) => {
                format!("age in transactions: {transactions}")
            }
            (None, _) => {
                format!(
                    "age in transactions: {transactions}; pg_read_all_stats would show since when"
                )
            }
        });
        let message = format!(
            "{subject} ({}) slows polling: it holds back vacuum, so a poll of table {} has to skip {} old row versions.",
            details.join(", "),
            self.table,
            self.skipped_rows
        );
        Finding::warning(message, self.fix())
    }

    /// A slow poll is no reason to roll back another role's work, which can include events.
    fn fix(&self) -> Fix {
        advice(match self.kind {
            TransactionKind::Prepared => "have its transaction manager finish it",
            TransactionKind::Standby | TransactionKind::Slot => {
                "check that the standby is running, and let its long query finish"
            }
            _ => "have its owner finish it",
        })
    }
}
