apiVersion: v2
name: outboxd
description: Delivers transactional outboxes from PostgreSQL, MySQL, SQL Server or Cosmos DB to Kafka, RabbitMQ, Event Hubs or Service Bus
type: application
# Both are the version in Cargo.toml.
version: 0.2.0
appVersion: "0.2.0"
keywords: [outbox, postgresql, kafka, rabbitmq, debezium, cdc]
