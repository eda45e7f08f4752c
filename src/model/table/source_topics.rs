//! The topic that Debezium gives a table's changes before any transform runs.

use std::fmt::Display;
use std::sync::Arc;

use parking_lot::RwLock;

/// The maximum length of a Kafka topic name, at which Debezium truncates.
const MAX_LENGTH: usize = 249;

/// The naming of source topics (`SchemaTopicNamingStrategy`), which also name the envelope schemas.
#[derive(Debug, Clone, Default)]
pub(crate) struct SourceTopics {
    /// The database, if the names include it. Debezium uses the server's spelling, which is known
    /// only after connecting, so all clones share it.
    database: Option<Arc<RwLock<String>>>,
}

impl SourceTopics {
    /// Creates the naming of Debezium's SQL Server connector.
    pub(crate) fn with_database(name: &str) -> Self {
        Self {
            database: Some(Arc::new(RwLock::new(name.to_owned()))),
        }
    }

    /// Replaces the configured database name with the server's spelling of it.
    pub(crate) fn correct_database(&self, name: &str) {
        if let Some(database) = &self.database {
            name.clone_into(&mut database.write());
        }
    }

    /// Returns the source topic of a table.
    pub(crate) fn topic(&self, prefix: &str, table: &dyn Display) -> String {
        let Some(database) = &self.database else {
            return format!("{prefix}.{table}");
        };
        let database = database.read();
        Self::sanitise(&format!("{prefix}.{database}.{table}"))
    }

    /// Makes a name valid for a topic, as Debezium does.
    pub(crate) fn sanitise(name: &str) -> String {
        let is_valid = |c: &char| c.is_ascii_alphanumeric() || ".-".contains(*c);
        let sanitise = |unit: u16| char::from_u32(unit.into()).filter(is_valid).unwrap_or('_');
        name.encode_utf16().map(sanitise).take(MAX_LENGTH).collect()
    }

    /// Returns the name without the database, which predicates may also match, if it differs.
    pub(crate) fn short_topic(&self, prefix: &str, table: &dyn Display) -> Option<String> {
        self.database.is_some().then(|| format!("{prefix}.{table}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topic_has_the_database_as_the_server_spells_it() {
        let topics = SourceTopics::with_database("my shop");
        topics.clone().correct_database("My Shöp");
        assert_eq!(
            topics.topic("srv", &"dbo.Out$box"),
            "srv.My_Sh_p.dbo.Out_box"
        );
        assert_eq!(topics.topic("srv", &"x".repeat(300)).len(), MAX_LENGTH);
        let topic = SourceTopics::default().topic("srv", &"public.outbox");
        assert_eq!(topic, "srv.public.outbox");
    }
}
