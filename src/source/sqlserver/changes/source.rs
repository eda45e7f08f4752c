//! The change tables as a [`ChangeSource`].

use std::error::Error;
use std::time::Duration;

use async_trait::async_trait;

use super::ChangeTableSession;
use super::stored_tables::SourceTables;
use crate::model::finding::{Finding, Severity};
use crate::model::{ConnectorIdentity, ErrorClass, TableName};
use crate::source::SourceOrigin;
use crate::source::changes::{ChangeSession, ChangeSource, EarlierRows, Result, StoredTables};
use crate::source::sqlserver::SqlServerOptions;
use crate::source::sqlserver::polling::findings::diagnose;

/// The settings of a connector that reads change tables.
#[derive(Clone)]
pub(crate) struct ChangeTableSource {
    pub(crate) options: SqlServerOptions,
    /// The connector's name, which identifies its lock and its position.
    pub(crate) connector: String,
    pub(crate) identity: ConnectorIdentity,
    pub(crate) position_table: TableName,
    /// Whether the position belongs in the offsets topic if that table does not exist.
    pub(crate) may_use_topic: bool,
    /// Whether a new connector starts with the oldest change, instead of the next one.
    pub(crate) starts_at_oldest: bool,
    pub(crate) poll_interval: Duration,
}

#[async_trait]
impl ChangeSource for ChangeTableSource {
    fn location(&self) -> String {
        self.options.location()
    }

    fn address(&self) -> String {
        let instance = self.options.instance.as_deref().unwrap_or_default();
        let port = self.options.port.unwrap_or_default();
        format!("{}\\{instance}:{port}", self.location())
    }

    fn with_name(&self, name: &str, _topic_prefix: &str) -> Box<dyn ChangeSource> {
        Box::new(Self {
            connector: name.to_owned(),
            ..self.clone()
        })
    }

    fn origin(&self) -> SourceOrigin<'_> {
        self.options.origin()
    }

    fn describe_retention(&self) -> &'static str {
        "Changes remain in their change tables until the cleanup job removes them"
    }

    fn earlier_rows(&self) -> EarlierRows {
        if self.starts_at_oldest {
            EarlierRows::Audited
        } else {
            EarlierRows::LeftOut
        }
    }

    async fn connect(&self) -> Result<Box<dyn ChangeSession>> {
        Ok(Box::new(ChangeTableSession::connect(self.clone()).await?))
    }

    async fn connect_to_tables(&self) -> Result<Box<dyn StoredTables>> {
        Ok(Box::new(SourceTables::connect(&self.options).await?))
    }

    fn offset_partition(&self) -> Vec<(&'static str, String)> {
        vec![("database", self.options.database.clone())]
    }

    fn diagnose(&self, error: &(dyn Error + 'static), class: ErrorClass) -> Option<Finding> {
        let mut finding = diagnose(error, class);
        // As in earlier releases, `check` exits with 3 even if the failure may pass.
        finding.severity = Severity::Error;
        Some(finding)
    }
}
