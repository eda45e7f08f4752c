//! All metric names and descriptions.
//!
//! `make docs` generates docs/reference/metrics.md from this file. A test compares that page, the
//! alerting rules and the dashboard with the output of a running process.

use metrics::{
    Counter, Gauge, Histogram, Unit, counter, describe_counter, describe_gauge, describe_histogram,
    gauge, histogram,
};

/// A section of the reference page.
#[cfg(test)]
pub(crate) struct MetricSection {
    pub(crate) title: &'static str,
    pub(crate) notes: &'static [&'static str],
    pub(crate) metrics: &'static [MetricRow],
}

/// A metric on the reference page.
#[cfg(test)]
pub(crate) struct MetricRow {
    pub(crate) name: &'static str,
    pub(crate) kind: &'static str,
    pub(crate) help: &'static str,
    pub(crate) notes: &'static [&'static str],
}

/// Declares the metrics, in the sections of the reference page.
///
/// A metric under `names` gets a constant, for code that adds labels or exports it only sometimes.
/// A metric under `handles` gets a field of [`Handles`], and has only the label `connector`. The
/// string is the help text in `/metrics`, and a doc comment adds to it on the reference page.
macro_rules! metrics {
    ($(
        $(#[doc = $section_note:literal])*
        section $title:literal {
            $(names {$(
                $(#[doc = $note:literal])*
                $constant:ident = $kind:ident($name:literal, $unit:expr, $help:literal);
            )*})?
            $(handles {$(
                $(#[doc = $field_note:literal])*
                $field:ident = $field_kind:ident($field_name:literal, $field_unit:expr, $field_help:literal);
            )*})?
        }
    )*) => {
        $($($(pub(super) const $constant: &str = $name;)*)?)*

        /// Pre-registered metrics of one connector. An update costs one or two atomic operations.
        pub struct Handles {
            $($($(#[doc = $field_help] pub(crate) $field: metrics!(@type $field_kind),)*)?)*
        }

        impl Handles {
            pub(super) fn register(connector: &str) -> Self {
                Self {
                    $($($($field: $field_kind!($field_name, "connector" => connector.to_owned()),)*)?)*
                }
            }
        }

        /// Registers the unit and description of every metric.
        pub(super) fn describe() {
            $($($(metrics!(@$kind $constant, $unit, $help);)*)?)*
            $($($(metrics!(@$field_kind $field_name, $field_unit, $field_help);)*)?)*
        }

        #[cfg(test)]
        pub(crate) const METRIC_SECTIONS: &[MetricSection] = &[$(MetricSection {
            title: $title,
            notes: &[$($section_note),*],
            metrics: &[
                $($(metrics!(@row $kind $name, $help, [$($note),*]),)*)?
                $($(metrics!(@row $field_kind $field_name, $field_help, [$($field_note),*]),)*)?
            ],
        },)*];
    };
    (@row $kind:ident $name:literal, $help:literal, $notes:expr) => {
        MetricRow { name: $name, kind: stringify!($kind), help: $help, notes: &$notes }
    };
    (@type counter) => { Counter };
    (@type gauge) => { Gauge };
    (@type histogram) => { Histogram };
    (@counter $name:expr, $unit:expr, $help:literal) => {
        describe_counter!($name, $unit, $help)
    };
    (@gauge $name:expr, $unit:expr, $help:literal) => {
        describe_gauge!($name, $unit, $help)
    };
    (@histogram $name:expr, $unit:expr, $help:literal) => {
        describe_histogram!($name, $unit, $help)
    };
}

metrics! {
    section "Delivery" {
        names {
            /// Values of the label `topic` beyond the first 1000 share one series.
            EVENTS_DELIVERED = counter("outboxd_events_delivered_total", Unit::Count, "Events acknowledged by the broker, by topic");
            /// See the [values of `reason`](../reference/guarantees.md#reasons-for-not-sending-an-event).
            /// The count includes dead letters, skipped events and skipped duplicates.
            UNSENT_EVENTS = counter("outboxd_unsent_events_total", Unit::Count, "Events and other changes that were confirmed, marked or left out without being sent, by reason");
            /// The label is `class`. `retry` is a broken connection and `rewind` a rejected record;
            /// both are retried without loss. `poison` is an event that cannot be sent, and `fatal`
            /// requires manual intervention.
            ERRORS = counter("outboxd_errors_total", Unit::Count, "Errors that interrupted delivery, by class: retry, rewind, poison, fatal");
        }
        handles {
            /// Incremented when such an event stops the connector (`outboxd.poison.policy=stop`) or
            /// a polled row becomes dead.
            poison_events = counter("outboxd_poison_events_total", Unit::Count, "Events that cannot be sent because of a permanent error");
            dead_letters = counter("outboxd_dead_letters_total", Unit::Count, "Events sent to the dead-letter topic instead of their destination topic");
            skipped_events = counter("outboxd_skipped_events_total", Unit::Count, "Poison events permanently skipped with outboxd skip");
            skipped_duplicates = counter("outboxd_skipped_duplicates_total", Unit::Count, "Events resent by the server and skipped as duplicates");
            reconnects = counter("outboxd_reconnects_total", Unit::Count, "Reconnections after the replication stream was lost");
            /// A restarted snapshot counts them again.
            snapshot_rows = counter("outboxd_snapshot_rows_total", Unit::Count, "Rows that predate the slot and were enqueued by a snapshot");
            snapshot_running = gauge("outboxd_snapshot_running", Unit::Count, "1 while a snapshot is in progress");
            snapshot_pending_rows = gauge("outboxd_snapshot_pending_rows", Unit::Count, "Existing rows that a running snapshot, also that of a new outbox, has yet to deliver");
            exactly_once = gauge("outboxd_exactly_once", Unit::Count, "1 once the connector has started to deliver exactly once");
            kafka_transactions = counter("outboxd_kafka_transactions_total", Unit::Count, "Kafka transactions committed for exactly-once delivery");
        }
    }

    section "Connector state" {
        names {
            /// The labels `severity` and `runbook` follow from the label [`cause`](alerts.md#causes).
            PROBLEM = gauge("outboxd_problem", Unit::Count, "The rank of each cause among the connector's problems: 1 for the most urgent, 0 if absent");
            /// The label is `kind`. `waiting` is a wait for the database, the broker or the
            /// network, and `failed` requires manual intervention.
            INTERRUPTIONS = counter("outboxd_interruptions_total", Unit::Count, "Delivery interruptions of at least one second, by kind: waiting, failed, paused");
            /// It has the label `kind` too.
            INTERRUPTED_SECONDS = counter("outboxd_interrupted_seconds_total", Unit::Seconds, "Total duration of delivery interruptions, including an ongoing one");
        }
        handles {
            streaming = gauge("outboxd_streaming", Unit::Count, "1 while the source is being read, even if the broker is not accepting events");
            ready = gauge("outboxd_ready", Unit::Count, "1 while the connector is ready, as reported by /health/ready");
            paused = gauge("outboxd_paused", Unit::Count, "1 while the connector is paused through the HTTP API");
            standby = gauge("outboxd_standby", Unit::Count, "1 while another outboxd is reading the source and this instance is on standby");
            /// See [late events](../operate/monitor.md#late-events).
            delay = gauge("outboxd_delay_seconds", Unit::Seconds, "Age of the oldest undelivered event, for any source; 0 if there is none, NaN if unknown");
            /// It is measured from a delay of 30 s.
            backlog_trend = gauge("outboxd_backlog_trend", Unit::Count, "-1 while the backlog is shrinking, 1 while it is growing, 0 if it is unchanged, NaN if unknown");
            /// Initially 0.
            last_progress = gauge("outboxd_last_progress_timestamp_seconds", Unit::Seconds, "Unix time at which events were last acknowledged or the confirmed position last advanced");
        }
    }

    /// The last three histograms are the stages of `outboxd_commit_to_acknowledged_seconds`. For
    /// events that are processed together, each stage records one observation, for the oldest
    /// event.
    section "In-flight events and latency" {
        handles {
            in_flight_events = gauge("outboxd_in_flight_events", Unit::Count, "Events passed to the broker client and not yet acknowledged");
            /// If this limit is reached, the broker is the bottleneck.
            in_flight_events_limit = gauge("outboxd_in_flight_events_limit", Unit::Count, "Maximum number of in-flight events (max.queue.size, or the size to which its default has grown)");
            in_flight_bytes = gauge("outboxd_in_flight_bytes", Unit::Bytes, "Total size of in-flight events");
            /// A larger event is sent on its own.
            in_flight_bytes_limit = gauge("outboxd_in_flight_bytes_limit", Unit::Bytes, "Maximum total size of in-flight events (max.queue.size.in.bytes, less the memory of further Kafka clients, and 1 KiB per event of a window that has grown)");
            oldest_unacknowledged = gauge("outboxd_oldest_unacknowledged_age_seconds", Unit::Seconds, "Age of the oldest in-flight event; 0 if no events are in flight");
            /// The acknowledgement is timed by outboxd's clock. Events of one transaction that are
            /// read and acknowledged together count as one observation.
            commit_to_acknowledged = histogram("outboxd_commit_to_acknowledged_seconds", Unit::Seconds, "Time from a transaction's commit, by the database's clock, to the acknowledgement of its events");
            /// High if PostgreSQL's decoding is slow, or if reading is paused at the in-flight
            /// limit.
            commit_to_decoded = histogram("outboxd_commit_to_decoded_seconds", Unit::Seconds, "Time from commit until the event was read from the source");
            /// High if the broker is slow.
            decoded_to_enqueued = histogram("outboxd_decoded_to_enqueued_seconds", Unit::Seconds, "Time from reading an event until it was passed to the broker client, including waiting for capacity");
            enqueued_to_acknowledged = histogram("outboxd_enqueued_to_acknowledged_seconds", Unit::Seconds, "Time between enqueuing an event in the broker client and receiving its acknowledgement");
        }
    }

    /// outboxd monitors the slot over a separate connection, even while it cannot deliver.
    section "The replication slot" {
        names {
            /// If it is much larger than the confirmed lag, a session has a long-running
            /// transaction, which `SELECT pid, xact_start, query FROM pg_stat_activity ORDER BY
            /// xact_start` finds.
            SLOT_RETAINED_WAL = gauge("outboxd_slot_retained_wal_bytes", Unit::Bytes, "WAL that the server retains for the slot (restart_lsn), or for its holding slot after a loss");
            SLOT_CONFIRMED_LAG = gauge("outboxd_slot_confirmed_lag_bytes", Unit::Bytes, "WAL written after the slot's confirmed position");
            SLOT_SAFE_WAL = gauge("outboxd_slot_safe_wal_size_bytes", Unit::Bytes, "WAL that can be written before the slot may be invalidated; NaN if max_slot_wal_keep_size is not set");
            SLOT_WAL_LIMIT = gauge("outboxd_slot_wal_limit_bytes", Unit::Bytes, "Maximum WAL that a slot may retain (max_slot_wal_keep_size); NaN if unlimited");
            /// The label `status` is `reserved`, `extended`, `unreserved` or `lost`.
            SLOT_WAL_STATUS = gauge("outboxd_slot_wal_status", Unit::Count, "1 for the slot's current wal_status, 0 for the others");
            SLOT_ACTIVE = gauge("outboxd_slot_active", Unit::Count, "1 while the slot has a consumer; NaN if the server is not responding");
            /// Before PostgreSQL 17, it is measured from when this process first saw the slot
            /// inactive.
            SLOT_INACTIVE = gauge("outboxd_slot_inactive_seconds", Unit::Seconds, "Time since the slot last had a consumer; 0 while it is active, NaN if the server is not responding");
            SLOT_MISSING = gauge("outboxd_slot_missing", Unit::Count, "1 while the slot does not exist");
            /// The label `reason` is `wal_removed`, `rows_removed`, `wal_level_insufficient` or
            /// `idle_timeout`.
            SLOT_INVALIDATED = gauge("outboxd_slot_invalidated", Unit::Count, "1 for the slot's invalidation reason, 0 for the others (PostgreSQL 17 and later)");
            /// At about 2 billion, the server stops accepting writes.
            SLOT_CATALOG_XMIN_AGE = gauge("outboxd_slot_catalog_xmin_age", Unit::Count, "Age in transactions of the slot's catalog_xmin, which prevents vacuum from removing catalog rows");
            SLOT_OBSERVED = gauge("outboxd_slot_observed_timestamp_seconds", Unit::Seconds, "Unix time at which the slot metrics were last refreshed");
        }
    }

    /// The metrics of [gaps](../concepts/gaps.md) are exported for every log, but not for polled tables.
    section "Gaps" {
        names {
            /// The label is `state`. `checking` means not audited yet, `unknown` that the audit
            /// cannot tell whether the events were delivered, and `unverified` is only a warning.
            /// A routine period without a sign of loss is not counted.
            OPEN_GAPS = gauge("outboxd_open_gaps", Unit::Count, "Open gaps in the stream, by state: checking, missing, unknown, unverified");
            MISSING_EVENTS = gauge("outboxd_missing_events", Unit::Count, "Events that are known to be missing in open gaps");
            /// On PostgreSQL, they are not stored if the role has neither a publication of its own nor an offsets topic.
            GAPS_STORED = gauge("outboxd_gaps_stored", Unit::Count, "1 if gaps are stored, 0 if they are lost at a restart");
            CHECK_FAILING = gauge("outboxd_check_failing", Unit::Count, "1 while the periodic check of the log and the tables fails or times out");
        }
    }

    /// These metrics have the label `table`. The lag and the numbers of pending and dead rows are
    /// NaN while the connector is paused or interrupted.
    section "Polled tables" {
        names {
            OUTBOX_LAG = gauge("outbox_lag_seconds", Unit::Seconds, "Age of the oldest pending row in a polled table; 0 if no rows are pending");
            /// Only rows that are due are counted.
            PENDING_ROWS = gauge("outboxd_pending_rows", Unit::Count, "Pending rows in a polled table, capped at 100,000");
            DEAD_ROWS = gauge("outboxd_dead_rows", Unit::Count, "Rows in a polled table that were rejected too many times, capped at 100,000");
            /// The number of [stranded rows](../sources/polling.md#stranded-rows) is unknown on a
            /// standby, during an interruption, and if a partial search has found none.
            STRANDED_ROWS = gauge("outboxd_stranded_rows", Unit::Count, "Rows in a polled table that are neither pending, delivered nor dead; NaN if unknown");
            /// Up to 20 values of the label `state` get a series; other rows count as `(other)`.
            STRANDED_BY_STATE = gauge("outboxd_stranded_rows_by_state", Unit::Count, "Stranded rows by the value of the status column");
            STRANDED_PARTIAL = gauge("outboxd_stranded_rows_partial", Unit::Count, "1 if the count of stranded rows does not cover the whole table");
            ROWS_READ = histogram("outboxd_table_read_seconds", Unit::Seconds, "Time to read a batch of rows from a polled table");
            ROWS_MARKED = histogram("outboxd_table_mark_seconds", Unit::Seconds, "Time to mark or delete delivered rows in a polled table");
            ROWS_MARKED_ELSEWHERE = counter("outboxd_rows_marked_elsewhere_total", Unit::Count, "Delivered rows that another process changed, marked or deleted while they were in flight");
        }
    }

    /// These metrics have the label `table`. The first two are exported for polled tables and with
    /// `outboxd.cleanup.after`, and the others only with that option.
    section "Cleanup" {
        names {
            DELETED_ROWS = counter("outboxd_deleted_rows_total", Unit::Count, "Delivered rows deleted after their retention period (outboxd.poll.keep.days, outboxd.cleanup.after)");
            /// NaN if this instance does not delete rows.
            LAST_CLEANUP = gauge("outboxd_last_cleanup_timestamp_seconds", Unit::Seconds, "Unix time of the last completed cleanup of expired rows");
            /// The value is that of the last scan of the table, which happens at least daily.
            TABLE_ROWS = gauge("outboxd_table_rows", Unit::Count, "Rows in an outbox table at the last cleanup");
            /// The value is that of the same scan.
            OLDEST_ROW = gauge("outboxd_table_oldest_row_age_seconds", Unit::Seconds, "Age of the oldest row in an outbox table; NaN if the table has no timestamp column");
        }
    }

    /// These metrics are exported only for change tables, and are refreshed every 5 s.
    section "SQL Server change tables" {
        names {
            CAPTURE_LATENCY = gauge("outboxd_capture_latency_seconds", Unit::Seconds, "Delay between the newest commit and its capture by SQL Server's capture job");
            CAPTURE_AGE = gauge("outboxd_capture_age_seconds", Unit::Seconds, "Age of the newest commit seen by the capture job; up to a few minutes on an idle database");
            /// 0 if all changes have been delivered.
            CHANGES_LAG = gauge("outboxd_changes_lag_seconds", Unit::Seconds, "Time between the oldest undelivered commit and the newest captured commit");
            /// NaN if outboxd lacks the privilege to read the job's settings.
            CHANGES_RETENTION = gauge("outboxd_changes_retention_seconds", Unit::Seconds, "Retention period of the CDC cleanup job");
        }
    }

    /// These metrics are exported only for the binlog, and are refreshed every 5 s. They are NaN on a standby.
    section "MySQL binlog" {
        names {
            BINLOG_LAG = gauge("outboxd_binlog_lag_seconds", Unit::Seconds, "Age of the oldest transaction after the stored position; 0 if there is none");
            /// NaN if it is unlimited or unknown.
            BINLOG_RETENTION = gauge("outboxd_binlog_retention_seconds", Unit::Seconds, "Time for which the server keeps binlog files");
            /// `PURGE BINARY LOGS`, or a provider that is short of disk space, can remove it sooner.
            BINLOG_HEADROOM = gauge("outboxd_binlog_headroom_seconds", Unit::Seconds, "Time until that transaction can expire");
        }
    }

    section "Cosmos DB" {
        handles {
            request_units = counter("outboxd_request_units_total", Unit::Count, "Request units charged by Cosmos DB");
            throttled_requests = counter("outboxd_throttled_requests_total", Unit::Count, "Requests throttled by Cosmos DB for lack of request units, and then retried");
        }
    }

    /// These metrics are refreshed every 10 s. Those of a broker have the label `broker`. Of
    /// [several clients](../sinks/kafka.md#several-clients), they show the sums, and the longest times.
    section "The Kafka client" {
        names {
            CLIENT_QUEUED_RECORDS = gauge("outboxd_client_queued_records", Unit::Count, "Records in the Kafka client that are waiting to be sent or acknowledged");
            CLIENT_QUEUED_BYTES = gauge("outboxd_client_queued_bytes", Unit::Bytes, "Total size of the records queued in the Kafka client");
            /// NaN if no batch was sent.
            CLIENT_BATCH_RECORDS = gauge("outboxd_client_batch_records", Unit::Count, "Average number of records per batch over the last few seconds");
            CLIENT_BATCH_BYTES = gauge("outboxd_client_batch_bytes", Unit::Bytes, "Average batch size over the last few seconds");
            /// NaN once the client no longer knows the broker.
            BROKER_UP = gauge("outboxd_broker_up", Unit::Count, "1 while the Kafka client is connected to this broker and ready to send");
            /// The label is `quantile`.
            BROKER_ROUND_TRIP = gauge("outboxd_broker_round_trip_seconds", Unit::Seconds, "Broker round-trip time over the last few seconds, at quantiles 0.5 and 0.99");
            BROKER_WAITING = gauge("outboxd_broker_waiting_requests", Unit::Count, "Requests waiting to be sent to the broker");
            BROKER_UNANSWERED = gauge("outboxd_broker_unanswered_requests", Unit::Count, "Requests awaiting a response from the broker");
            /// The broker delays each request by this time because a quota is exhausted (on Event
            /// Hubs, throughput units). The metric keeps its value until that time has passed.
            BROKER_THROTTLE = gauge("outboxd_broker_throttle_seconds", Unit::Seconds, "Average broker throttle time over the last few seconds");
        }
    }

    /// See [Avro](../sinks/avro.md).
    section "Avro" {
        handles {
            schema_requests = counter("outboxd_schema_requests_total", Unit::Count, "Attempts to obtain a schema ID from the schema registry");
            schema_registry_errors = counter("outboxd_schema_registry_errors_total", Unit::Count, "Attempts that failed because the schema registry was unavailable or denied access");
            avro_dropped_members = counter("outboxd_avro_dropped_members_total", Unit::Count, "Members that were left out of sent events because the selected Avro schema has no field for them");
        }
    }

    /// See [tracing](../operate/tracing.md).
    section "Tracing" {
        handles {
            invalid_trace_contexts = counter("outboxd_invalid_trace_contexts_total", Unit::Count, "Events whose trace context, or its tracestate, was dropped because it is invalid");
            exported_spans = counter("outboxd_exported_spans_total", Unit::Count, "Spans that the collector accepted");
            dropped_spans = counter("outboxd_dropped_spans_total", Unit::Count, "Spans dropped because the collector was unavailable, too slow, or rejected them");
        }
    }

    /// The standard process metrics are also exported: `process_cpu_seconds_total`,
    /// `process_open_fds`, `process_max_fds`, `process_virtual_memory_bytes`,
    /// `process_virtual_memory_max_bytes`, `process_resident_memory_bytes`,
    /// `process_start_time_seconds` and `process_threads`.
    section "The process" {
        names {
            /// The label is `for`. Exported only with token authentication.
            TOKEN_EXPIRY = gauge("outboxd_token_expiry_timestamp_seconds", Unit::Seconds, "Unix time at which the current token expires, by purpose: kafka, database");
            /// The label is `for`. Exported only with token authentication.
            TOKEN_OVERDUE = gauge("outboxd_token_renewal_overdue", Unit::Count, "1 if the current token has less than 15% of its lifetime left, and should have been renewed");
            /// They are `version`, `commit` and `librdkafka` (the library's version).
            BUILD_INFO = gauge("outboxd_build_info", Unit::Count, "Always 1; the labels contain the version and build information");
        }
    }

    /// For existing dashboards, these metrics have the names that Debezium's JMX exporter uses.
    /// Their labels are `plugin` (`postgres`, `sql_server` or `cosmosdb`, depending on the source),
    /// `name` (the `topic.prefix`) and `context`.
    section "Debezium's names" {
        names {
            DEBEZIUM_CONNECTED = gauge("debezium_metrics_Connected", Unit::Count, "Same as outboxd_streaming");
            /// As in Debezium, the value does not change while idle.
            DEBEZIUM_BEHIND_SOURCE = gauge("debezium_metrics_MilliSecondsBehindSource", Unit::Milliseconds, "Time from commit to read for the last acknowledged event");
            DEBEZIUM_SINCE_LAST_EVENT = gauge("debezium_metrics_MilliSecondsSinceLastEvent", Unit::Milliseconds, "Time since the last acknowledged event; -1 before the first event");
            /// Debezium counts rows instead, including rows that are not events.
            DEBEZIUM_EVENTS_SEEN = gauge("debezium_metrics_TotalNumberOfEventsSeen", Unit::Count, "Events passed to the broker client since the process started");
            DEBEZIUM_TRANSACTIONS = gauge("debezium_metrics_NumberOfCommittedTransactions", Unit::Count, "Transactions read since the process started");
            DEBEZIUM_LAST_TRANSACTION = gauge("debezium_metrics_LastTransactionId", Unit::Count, "Id of the last transaction read");
            DEBEZIUM_ERRONEOUS = gauge("debezium_metrics_NumberOfErroneousEvents", Unit::Count, "Events that could not be sent because of a permanent error");
            DEBEZIUM_QUEUE_TOTAL = gauge("debezium_metrics_QueueTotalCapacity", Unit::Count, "Same as outboxd_in_flight_events_limit");
            DEBEZIUM_QUEUE_REMAINING = gauge("debezium_metrics_QueueRemainingCapacity", Unit::Count, "Remaining capacity for in-flight events");
            DEBEZIUM_QUEUE_BYTES = gauge("debezium_metrics_CurrentQueueSizeInBytes", Unit::Bytes, "Same as outboxd_in_flight_bytes");
            DEBEZIUM_QUEUE_BYTES_TOTAL = gauge("debezium_metrics_MaxQueueSizeInBytes", Unit::Bytes, "Same as outboxd_in_flight_bytes_limit");
            DEBEZIUM_SNAPSHOT_RUNNING = gauge("debezium_metrics_SnapshotRunning", Unit::Count, "Same as outboxd_snapshot_running");
        }
    }

    /// These metrics are exported only in [worker mode](worker-mode.md).
    section "Worker mode" {
        names {
            WORKER_READY = gauge("outboxd_worker_ready", Unit::Count, "1 while the config topic can be read and no Kafka Connect worker is active in the group");
            /// The labels are `connector` and `slot`.
            ABANDONED_SLOT_WAL = gauge("outboxd_abandoned_slot_retained_wal_bytes", Unit::Bytes, "WAL that the server retains for the slot of a deleted connector; NaN if unknown");
        }
    }
}
