//! Microbenchmarks of the time and allocations per event in outboxd's own code.
//!
//! Run with `make micro`. Allocation counts are printed first and should be zero.

#![allow(
    missing_docs,
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "a benchmark fails by panicking and prints its results; criterion's macros generate undocumented functions"
)]

use std::alloc::System;
use std::hint::black_box;

use criterion::{BatchSize, Criterion, Throughput, criterion_group};
use outboxd::internals::convert::{self, Converter, DecimalFormat, Encoder, Modes};
use outboxd::internals::model::{AckWindow, Limits};
use outboxd::internals::model::{
    Column, ColumnType, Lsn, Relation, RelationId, Row, TableName, TypeOid, Value,
};
use outboxd::internals::postgres::{Message, decode};
use outboxd::internals::router::{Plan, Router, RouterSettings, TopicRoute, parse_placements};
use stats_alloc::{INSTRUMENTED_SYSTEM, Region, StatsAlloc};

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

const COLUMNS: [(&str, TypeOid); 6] = [
    ("id", TypeOid::UUID),
    ("aggregate_type", TypeOid::TEXT),
    ("aggregate_id", TypeOid::TEXT),
    ("type", TypeOid::TEXT),
    ("payload", TypeOid::JSONB),
    ("created_at", TypeOid::TIMESTAMPTZ),
];

const PAYLOAD: &str = r#"{"n": 4711, "ts": 1796836929696000, "lines": [{"qty": 3, "sku": "SKU-48151", "name": "USB-C Cable", "price": 162.34}, {"qty": 1, "sku": "SKU-62342", "name": "Notebook A5", "price": 15.16}], "orderId": "11111111-1111-4111-8111-111111111111", "currency": "EUR"}"#;

const VALUES: [&str; 6] = [
    "11111111-1111-4111-8111-111111111111",
    "order",
    "22222222-2222-4222-8222-222222222222",
    "orderChanged",
    PAYLOAD,
    "2026-12-09 17:26:33.123456+00",
];

const JSON: Converter = Converter::Json {
    schemas: true,
    decimal: DecimalFormat::Base64,
    replace_nulls: true,
};

/// Encodes the row as pgoutput sends it (PostgreSQL documentation, "Logical Replication Message
/// Formats", Insert).
fn insert_message() -> Vec<u8> {
    let mut message = b"I\0\0\x40\x01N".to_vec();
    message.extend(u16::try_from(VALUES.len()).unwrap().to_be_bytes());
    for value in VALUES {
        message.push(b't');
        message.extend(u32::try_from(value.len()).unwrap().to_be_bytes());
        message.extend(value.as_bytes());
    }
    message
}

/// State that is prepared once per table.
struct Bench {
    router: Router,
    plan: Plan,
    key: Encoder,
    value: Encoder,
    header: Encoder,
    arena: Vec<u8>,
}

impl Bench {
    fn new(value: &Converter) -> Self {
        let column = |&(name, type_oid): &(&str, TypeOid)| Column {
            name: name.to_owned(),
            type_oid,
            type_modifier: -1,
            is_key: false,
        };
        let relation = Relation {
            id: RelationId(16_385),
            table: TableName {
                schema: "public".to_owned(),
                name: "outbox".to_owned(),
            },
            columns: COLUMNS.iter().map(column).collect(),
        };
        let mut settings = RouterSettings::default();
        settings.key_column = "aggregate_id".to_owned();
        settings.route_column = "aggregate_type".to_owned();
        settings.route = TopicRoute::new("(?<routedByValue>.*)", "shop.${routedByValue}").unwrap();
        settings.placements = parse_placements("type:header:eventType").unwrap();
        let router = Router::with_settings(settings);
        let encoder = |converter: &Converter, type_oid| {
            let column_type = ColumnType::from_oid(type_oid, -1);
            let column = convert::Column::new(&column_type, true, None, &Modes::default());
            converter.encoder(&column.unwrap()).unwrap()
        };
        Self {
            plan: router.plan(&relation).unwrap(),
            router,
            key: encoder(&Converter::String, TypeOid::TEXT),
            value: encoder(value, TypeOid::JSONB),
            header: encoder(&Converter::String, TypeOid::TEXT),
            arena: Vec::new(),
        }
    }

    /// Computes the topic, key, headers and value, and returns their total size in bytes.
    fn translate(&mut self, row: &Row<'_>) -> usize {
        let arena = &mut self.arena;
        arena.clear();
        let routed = self.router.route(&self.plan, row).unwrap();
        let mut pieces = [
            Some(self.key.encode(routed.key, arena).unwrap()),
            Some(self.value.encode(routed.value, arena).unwrap()),
            None,
            None,
        ];
        for ((_, value), piece) in routed.headers().zip(pieces.iter_mut().skip(2)) {
            *piece = Some(self.header.encode(value, arena).unwrap());
        }
        let pieces = pieces.iter().flatten();
        let bytes = pieces
            .filter_map(|piece| piece.bytes(arena))
            .map(<[u8]>::len);
        routed.topic.as_str().len() + bytes.sum::<usize>()
    }
}

fn row() -> Row<'static> {
    Row::new(VALUES.map(|value| Value::Text(value.as_bytes())))
}

fn window() -> AckWindow {
    AckWindow::new(Limits {
        events: 8192,
        bytes: 64 << 20,
    })
}

/// Enqueues, commits and acknowledges a transaction with one event.
fn ack_transaction(window: &mut AckWindow, end: u64) {
    window.begin().unwrap();
    assert!(window.has_room(400));
    let sequence = window.enqueue(400).unwrap();
    window.commit(Lsn::new(end)).unwrap();
    window.acknowledge(sequence).unwrap();
}

/// Decodes an insert message, translates it and passes it through the ack window.
fn process_event(bench: &mut Bench, window: &mut AckWindow, message: &[u8], end: u64) {
    let Message::Insert { row, .. } = decode(message).unwrap() else {
        unreachable!("the message is an insert")
    };
    black_box(bench.translate(&row));
    ack_transaction(window, end);
}

/// Prints allocation counts, measured after a warm-up that fills the reusable buffers.
fn print_allocations() {
    const EVENTS: u64 = 100_000;
    for (name, converter) in [("text", &Converter::String), ("JSON with schemas", &JSON)] {
        let (mut bench, mut window, message) = (Bench::new(converter), window(), insert_message());
        for end in 1..=1000 {
            process_event(&mut bench, &mut window, &message, end);
        }
        let region = Region::new(ALLOCATOR);
        for end in 1001..=1000 + EVENTS {
            process_event(&mut bench, &mut window, &message, end);
        }
        let change = region.change();
        println!(
            "decode, route, convert ({name}), window: {} allocations and {} reallocations for {EVENTS} events",
            change.allocations, change.reallocations
        );
    }
}

fn bench_steps(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("event");
    group.throughput(Throughput::Elements(1));
    let message = insert_message();
    group.bench_function("decode", |b| b.iter(|| decode(black_box(&message))));
    let (mut bench, row) = (Bench::new(&Converter::String), row());
    group.bench_function("route", |b| {
        b.iter(|| {
            bench
                .router
                .route(&bench.plan, black_box(&row))
                .map(|routed| routed.topic)
        })
    });
    group.bench_function("route and convert, text", |b| {
        b.iter(|| bench.translate(black_box(&row)))
    });
    let mut json = Bench::new(&JSON);
    group.bench_function("route and convert, JSON with schemas", |b| {
        b.iter(|| json.translate(black_box(&row)));
    });
    let (mut ack_window, mut end) = (window(), 0);
    group.bench_function("window, one at a time", |b| {
        b.iter(|| {
            end += 1;
            ack_transaction(&mut ack_window, end);
        });
    });
    group.finish();

    let mut group = criterion.benchmark_group("window");
    group.throughput(Throughput::Elements(8192));
    group.bench_function("full, acknowledged backwards", |b| {
        b.iter_batched(
            || {
                let mut full = window();
                full.begin().unwrap();
                let sequences: Vec<_> = (0..8192).map(|_| full.enqueue(400).unwrap()).collect();
                full.commit(Lsn::new(1)).unwrap();
                (full, sequences)
            },
            |(mut full, sequences)| {
                for &sequence in sequences.iter().rev() {
                    full.acknowledge(sequence).unwrap();
                }
                full
            },
            BatchSize::LargeInput,
        );
    });
    group.finish();
}

criterion_group!(benches, bench_steps);

fn main() {
    print_allocations();
    benches();
    Criterion::default().configure_from_args().final_summary();
}
