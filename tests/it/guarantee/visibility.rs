//! Scenarios in which an outbox becomes visible to the connector after its first start.
