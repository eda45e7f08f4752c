//! Delivery to Kafka, Event Hubs, Service Bus, RabbitMQ and the local sinks.

mod amqp_broker;
mod broker_outage;
mod broker_rejections;
mod contract;
pub(crate) mod event_hubs;
mod java_files;
mod kafka_acls;
pub(crate) mod kafka_tls;
mod local;
mod message_ids;
mod missing_topic;
mod probing;
mod rabbitmq;
mod rabbitmq_recordings;
mod service_bus;
mod service_bus_entities;
mod several_clients;
mod slow_broker;
mod throttling;
mod tls_resets;
mod tokens;
mod topics;
