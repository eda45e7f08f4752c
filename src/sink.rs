//! Sinks that deliver records to Kafka, Service Bus, RabbitMQ or standard output.
//!
//! A sink accepts records in order and reports each delivery by the record's sequence number.
//!
//! - `driver` describes a configured sink, `producer` an open one, and `probe` its health check.
//! - `records`, `offset_topic` and `transactions` are optional features of a driver.
//! - `queued` is the producer for brokers whose clients do not keep order through failures.
//! - `headers` maps headers to the properties of an AMQP message.

mod config_topic;
mod driver;
mod error;
mod failure;
mod headers;
pub(crate) mod kafka;
pub(crate) mod null;
mod offset_topic;
mod preview;
mod probe;
mod probe_schedule;
mod producer;
pub(crate) mod queued;
pub(crate) mod rabbitmq;
mod records;
mod replica_group;
mod reports;
pub(crate) mod servicebus;
mod size_limits;
mod status_topic;
pub(crate) mod stdout;
mod transactions;

pub(crate) use config_topic::{ConfigRecord, ConfigTail, ConfigTopic};
pub(crate) use driver::{
    Capabilities, CheckScope, DestinationLimit, Endpoint, NoTransactions, SinkDriver,
};
pub use error::{BrokerError, BrokerErrorKind, SinkError};
pub use failure::{DeliveryFailure, RetryDelay};
pub use kafka::{
    ClusterInfo, FixedPartition, KafkaOptions, SettingValidity, TopicCreation, TopicGroup,
    TopicSettings, client_library_version, partition_of, validate_setting,
};
pub(crate) use offset_topic::OffsetTopic;
pub(crate) use preview::MessagePreview;
pub(crate) use probe::{Credentials, Silence, SinkProbe};
pub(crate) use probe_schedule::ProbeSchedule;
pub(crate) use producer::SinkProducer;
pub use records::{ConsumedRecord, TimeWindow};
pub(crate) use records::{
    LatestRecords, Offsets, PartitionState, ReadLimits, RecordRange, RecordSource, RecordStore,
    StoredRecord, TopicReader, TopicState, Visitor, is_relevant_key,
};
pub(crate) use replica_group::{GroupView, ReplicaGroup};
pub(crate) use reports::RouteRefusal;
pub use reports::{DeliveryReport, Reports};
pub use servicebus::{EntitySettings, EntityState, ServiceBusCredential, ServiceBusOptions};
pub(crate) use size_limits::SizeLimits;
pub(crate) use status_topic::StatusTopic;
pub(crate) use transactions::{
    PositionTopic, StoredValue, TransactionControl, TransactionEvidence, TransactionOptions,
    TransactionSetupError, TransactionalProducer, TransactionalSink,
};
