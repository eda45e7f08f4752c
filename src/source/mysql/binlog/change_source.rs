//! The binlog as a [`ChangeSource`].

use std::error::Error;

use async_trait::async_trait;

use super::session::BinlogSession;
use super::snapshot;
use super::source::BinlogSource;
use crate::model::ErrorClass;
use crate::model::finding::Finding;
use crate::source::SourceOrigin;
use crate::source::changes::{
    ChangeSession, ChangeSource, EarlierRows, Result, SnapshotRows, SourcePosition, StoredTables,
};
use crate::source::mysql::error::diagnose;
use crate::source::mysql::stored_tables::SourceTables;

#[async_trait]
impl ChangeSource for BinlogSource {
    fn location(&self) -> String {
        self.options.location()
    }

    fn address(&self) -> String {
        format!("{}:{}", self.location(), self.options.port)
    }

    fn with_name(&self, name: &str, topic_prefix: &str) -> Box<dyn ChangeSource> {
        Box::new(Self {
            connector: name.to_owned(),
            topic_prefix: topic_prefix.to_owned(),
            ..self.clone()
        })
    }

    fn origin(&self) -> SourceOrigin<'_> {
        SourceOrigin {
            connector: "mysql",
            tables: &self.options.tables,
            messages: None,
            large_objects: None,
        }
    }

    fn describe_retention(&self) -> &'static str {
        "Events remain in the binlog only until the server purges it"
    }

    fn earlier_rows(&self) -> EarlierRows {
        self.start.earlier_rows()
    }

    fn configured_order(&self) -> &[String] {
        &self.snapshot_order
    }

    async fn connect(&self) -> Result<Box<dyn ChangeSession>> {
        Ok(Box::new(BinlogSession::connect(self.clone()).await?))
    }

    async fn connect_to_tables(&self) -> Result<Box<dyn StoredTables>> {
        Ok(Box::new(SourceTables::connect(&self.options).await?))
    }

    async fn open_snapshot(
        &self,
        position: Option<&SourcePosition>,
    ) -> Result<Box<dyn SnapshotRows>> {
        snapshot::open(self, position.map(SourcePosition::get).transpose()?).await
    }

    fn diagnose(&self, error: &(dyn Error + 'static), class: ErrorClass) -> Option<Finding> {
        Some(diagnose(&self.options, error, class))
    }
}
