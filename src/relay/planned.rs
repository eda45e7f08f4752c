//! Plans the changes that `setup` must make to PostgreSQL tables before they can be polled.

use crate::config::{Instances, Polling, PostgresSettings};
use crate::relay::error::Failure;
use crate::relay::event::translation::translator;
use crate::source::poll::QueueFacts;
use crate::source::postgres::{Database, PlannedQueue};
use crate::source::table::OutboxFacts;

/// An existing outbox table and the changes required to poll it.
pub struct PlannedTable {
    pub outbox: OutboxFacts,
    pub planned: PlannedQueue,
    /// The queue metadata, with privileges evaluated for the connector's role.
    pub facts: QueueFacts,
}

impl PlannedTable {
    /// Inspects the existing tables, regardless of the session's role. The inner error explains why
    /// a table cannot be polled with this configuration.
    ///
    /// # Errors
    /// Fails if the catalog cannot be read.
    pub(crate) async fn plan(
        database: &Database,
        config: &PostgresSettings,
        polling: &Polling,
    ) -> Result<Result<Vec<Self>, String>, Failure> {
        let role = Some(config.source.user.as_str());
        let facts = database.polled_outboxes(&config.source, role).await?;
        let mut translator = translator(config, "")?;
        let mut tables = Vec::with_capacity(facts.tables.len());
        for outbox in facts.tables {
            let relation = outbox.relation();
            if let Err(problem) = translator.register_relation(&relation, &outbox.facts) {
                return Ok(Err(problem.to_string()));
            }
            let key = translator.plan(relation.id).map(|plan| plan.key_column());
            let key = key.and_then(|key| relation.columns.get(key));
            let key = key.map_or("", |column| &column.name);
            let configured = &config.source.mapping;
            let schema_plan =
                PlannedQueue::resolve(database, &outbox, key, &polling.queue, configured).await?;
            let schema_plan = match schema_plan {
                Ok(schema_plan) => schema_plan,
                Err(problems) => {
                    let problems: Vec<String> = problems.iter().map(ToString::to_string).collect();
                    return Ok(Err(problems.join(". ")));
                }
            };
            tables.push(Self {
                facts: schema_plan
                    .queue
                    .read_queue_facts(database, role, polling.instances == Instances::Any)
                    .await?,
                outbox,
                planned: schema_plan,
            });
        }
        Ok(Ok(tables))
    }
}
