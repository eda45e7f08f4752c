//! What 395c426 added to `outboxd::sink`. Never edit this file.

use std::time::{Duration, Instant};

use outboxd::sink;
use outboxd::sink::{
    BrokerError, BrokerErrorKind, ClusterInfo, ConsumedRecord, DeliveryFailure, DeliveryReport,
    FixedPartition, Probe, Reports, RetryDelay, ServiceBusOptions, SettingValidity, Sink,
    SinkOptions, TimeWindow,
};

same_type!(BrokerError, sink::BrokerTrouble);

same_type!(BrokerErrorKind, sink::BrokerTroubleKind);

same_type!(ClusterInfo, sink::BrokerFacts);

same_type!(ConsumedRecord<'static>, sink::SeenRecord<'static>);

function!(DeliveryFailure::is_event_specific(this: &DeliveryFailure) -> bool);

same_type!(DeliveryReport, sink::Report);

same_type!(FixedPartition, sink::Placement);

function!(Probe::check_reachable(this: &Probe, timeout: Duration) -> Result<(), String>);
async_fn!(Probe::diagnose_delay(this: &Probe, topic: &str, since: Instant, timeout: Duration) -> Option<String>);
function!(Probe::is_reachable_with_new_client(this: &Probe, timeout: Duration) -> bool);
function!(Probe::abandon_producer(this: &Probe));

function!(Reports::request_fatal_error_check(this: &Reports));
function!(Reports::take_fatal_error_check(this: &Reports) -> bool);
function!(Reports::fail_producer(this: &Reports, failure: DeliveryFailure));
function!(Reports::terminal_failure(this: &Reports) -> Option<DeliveryFailure>);
function!(Reports::set_connection_error(this: &Reports, message: String));
function!(Reports::clear_connection_error(this: &Reports));
function!(Reports::has_cluster_id(this: &Reports) -> bool);
function!(Reports::connection_error(this: &Reports) -> Option<String>);
function!(Reports::pending_count(this: &Reports) -> usize);
async_fn!(Reports::notified(this: &Reports));

same_type!(RetryDelay, sink::Pause);

function!(ServiceBusOptions::max_retry_delay(this: &ServiceBusOptions) -> Duration);

same_type!(SettingValidity, sink::Fit);

function!(Sink::poll(this: &mut Sink));
function!(Sink::terminal_failure(this: &Sink) -> Option<DeliveryFailure>);

async_fn!(SinkOptions::reduce_batch_size(this: &mut SinkOptions, failure: &DeliveryFailure) -> Option<(String, usize)>);

same_type!(TimeWindow, sink::Window);

function!(sink::validate_setting(name: &str, value: &str) -> SettingValidity);
