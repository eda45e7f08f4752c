//! Predicts the topics of a table's events.

use std::sync::Arc;

use super::EventTranslator;
use crate::model::{RelationId, TopicName};
use crate::router::{Outline, Part, RecordHeader, ValueKind};

impl EventTranslator {
    /// Returns the possible topics, including those of tombstones, for this table's events whose
    /// `route.by.field` column equals `route`. A topic that depends on more of the row is left out.
    pub(crate) fn destinations(&mut self, table: RelationId, route: &str) -> Vec<Arc<TopicName>> {
        let (Some(table), Ok(topic)) =
            (self.tables.outbox(table), self.router.resolve_topic(route))
        else {
            return Vec::new();
        };
        let chain = &self.settings.chain;
        if chain.is_router_only() {
            return vec![topic];
        }

        let source_topic = self.table_builder().source_topic(&table.name);
        let destinations = [ValueKind::Other, ValueKind::Null].map(|value| {
            let mut change = Outline::new(&source_topic, ValueKind::Change);
            change.headers.clone_from(&self.headers.context);
            let prediction = chain.predict(change, |event| {
                let names = table.plan.headers().iter().map(|it| it.name.as_str());
                (event.headers).extend(names.map(|name| RecordHeader::new(name, Part::NULL)));
                event.topic = Some(topic.as_str().into());
                event.value = value;
            });
            chain.destination(prediction.ok()?.topic()?.to_owned()).ok()
        });
        destinations.into_iter().flatten().map(Arc::new).collect()
    }
}
