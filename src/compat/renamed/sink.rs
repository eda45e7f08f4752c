//! Former method names in `sink`.

use crate::sink::{DeliveryFailure, Probe, Reports, ServiceBusOptions, Sink, SinkOptions};
use std::time::{Duration, Instant};

impl DeliveryFailure {
    alias!(fn is_of_the_event => is_event_specific(self: &Self) -> bool);
}

impl Probe {
    alias!(async fn held_up => diagnose_delay(self: &Self, topic: &str, since: Instant, timeout: Duration) -> Option<String>);
    alias!(fn give_up => abandon_producer(self: &Self));
    alias!(fn reachable => check_reachable(self: &Self, timeout: Duration) -> Result<(), String>);
    alias!(fn reachable_anew => is_reachable_with_new_client(self: &Self, timeout: Duration) -> bool);
}

impl Reports {
    alias!(async fn arrived => notified(self: &Self));
    alias!(fn clear_trouble => clear_connection_error(self: &Self));
    alias!(fn knows_cluster => has_cluster_id(self: &Self) -> bool);
    alias!(fn lost => fail_producer(self: &Self, failure: DeliveryFailure));
    alias!(fn set_trouble => set_connection_error(self: &Self, reason: String));
    alias!(fn suspect => request_fatal_error_check(self: &Self));
    alias!(fn take_suspicion => take_fatal_error_check(self: &Self) -> bool);
    alias!(fn trouble => connection_error(self: &Self) -> Option<String>);
    alias!(fn verdict => terminal_failure(self: &Self) -> Option<DeliveryFailure>);
    alias!(fn waiting => pending_count(self: &Self) -> usize);
}

impl ServiceBusOptions {
    alias!(fn longest_retry => max_retry_delay(self: &Self) -> Duration);
}

impl Sink {
    alias!(fn serve => poll(self: &mut Self));
    alias!(fn verdict => terminal_failure(self: &Self) -> Option<DeliveryFailure>);
}

impl SinkOptions {
    alias!(async fn fit_batches => reduce_batch_size(self: &mut Self, failure: &DeliveryFailure) -> Option<(String, usize)>);
}
