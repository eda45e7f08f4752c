//! The statements whose refusal stops delivery from Cosmos DB.

use super::Guard;

#[rustfmt::skip]
pub const POLLING: &[Guard] = &[
    Guard::new("GET container", "The partition key addresses the documents."),
    Guard::new("GET pkranges", "Every range must be polled."),
    Guard::new("GET lease | POST lease | PATCH lease", "It claims the container."),
    Guard::new(r#"= "OutboxEvent" ORDER BY"#, "With a misspelt property, events would be sent without their payload."),
    Guard::new(r#"SELECT * FROM c WHERE c["Type"] = "OutboxEvent" AND c["Published"] = false;"#, "It reads the pending events."),
    Guard::new("PATCH event", "It marks an event."),
];
