//! An example of an idempotent consumer, on which duplicates have no effect.
//!
//! outboxd delivers every event at least once. After a crash of outboxd, the broker or this
//! consumer, recent events can be redelivered with the same `id`. Three rules make that harmless:
//!
//! 1. Apply an event's effect and record its id as processed in ONE database transaction, so that
//!    both are committed or neither is.
//! 2. Skip an event whose id is already recorded.
//! 3. Commit the Kafka offset only AFTER the database transaction. A crash between the two commits
//!    redelivers the event, and rule 2 skips it. The opposite order would lose the event.
//!
//! The tables are in `sql/processed-events.sql`. To run it against a local database and broker:
//!
//! ```text
//! psql -h localhost -U postgres -f sql/processed-events.sql
//! cargo run --example idempotent_consumer -- --postgres postgres://postgres:postgres@localhost/postgres
//! ```
//!
//! `make demo` crashes the consumer between the two commits and restarts it.

#![allow(clippy::print_stdout, reason = "the example prints its progress")]

use std::time::Duration;

use anyhow::{Context, bail};
use clap::Parser;
use rdkafka::ClientConfig;
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::message::{BorrowedMessage, Headers, Message};
use tokio_postgres::{Client, NoTls};
use uuid::Uuid;

/// Totals the claims in a topic, counting each exactly once.
#[derive(Parser)]
struct Args {
    /// Kafka brokers, as host:port, comma-separated.
    #[arg(long, default_value = "localhost:9092")]
    brokers: String,
    /// Consumer group; also the name under which events are marked as processed.
    #[arg(long, default_value = "claim-totals")]
    group: String,
    /// Topic to consume.
    #[arg(long, default_value = "claims.claim.events")]
    topic: String,
    /// Database for the totals and processed ids, as postgresql://user:password@host:port/database.
    #[arg(long)]
    postgres: String,
    /// Exit after N events.
    #[arg(long, value_name = "N")]
    stop_after: Option<u64>,
    /// Simulate a crash at the Nth event, after the database commit and before the offset commit.
    #[arg(long, value_name = "N")]
    crash_before_offset_commit: Option<u64>,
}

/// The result of handling an event.
enum Outcome {
    Processed,
    Duplicate,
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let args = Args::parse();
    let mut database = connect(&args.postgres).await?;
    let consumer: BaseConsumer = ClientConfig::new()
        .set("bootstrap.servers", &args.brokers)
        .set("group.id", &args.group)
        // Rule 3: commit offsets manually.
        .set("enable.auto.commit", "false")
        // A new group starts at the oldest event, so that it misses none.
        .set("auto.offset.reset", "earliest")
        .create()
        .context("could not create the Kafka consumer")?;
    consumer
        .subscribe(&[&args.topic])
        .with_context(|| format!("could not subscribe to {}", args.topic))?;

    let mut handled = 0;
    // Ctrl-C needs no handling: the rules make it safe to exit at any point.
    while args.stop_after.is_none_or(|limit| handled < limit) {
        // Blocking is fine here: the database connection runs on another thread of the runtime.
        let Some(message) = consumer.poll(Duration::from_millis(500)) else {
            continue;
        };
        let message = message.context("could not read from Kafka")?;
        let id = event_id(&message)?;
        let key = as_text(message.key()).unwrap_or("(no key)");
        let processed = process(&mut database, &args.group, id, as_text(message.payload())).await;
        let outcome = processed.with_context(|| {
            let (partition, offset) = (message.partition(), message.offset());
            format!(
                "could not process event {id} with key {key} (topic {}, partition {partition}, \
                 offset {offset}): it is not a claim with a currency and an amount, or the tables in \
                 sql/processed-events.sql are missing",
                args.topic
            )
        })?;
        match outcome {
            Outcome::Processed => println!("processed  {key}  event {id}"),
            Outcome::Duplicate => {
                println!("skipped    {key}  event {id}: duplicate, already processed")
            }
        }
        handled += 1;
        if args.crash_before_offset_commit == Some(handled) {
            bail!("crashed on purpose: {key} is in the database, but its offset is not committed");
        }
        // Committing every offset is simplest. Committing every 100 is faster and equally safe.
        consumer
            .commit_message(&message, CommitMode::Sync)
            .context("could not commit the offset; the event will be redelivered")?;
    }
    Ok(())
}

/// Records the event's id and applies its effect in one transaction (rules 1 and 2).
async fn process(
    database: &mut Client,
    consumer: &str,
    id: Uuid,
    payload: Option<&str>,
) -> anyhow::Result<Outcome> {
    let transaction = database.transaction().await?;
    // The primary key detects duplicates. A second consumer that receives the same event
    // concurrently blocks here until the first one's transaction ends, and then sees its row.
    let marked = transaction
        .execute(
            "INSERT INTO processed_events (consumer, event_id) VALUES ($1, $2::text::uuid)
             ON CONFLICT DO NOTHING",
            &[&consumer, &id.to_string()],
        )
        .await?;
    if marked == 0 {
        return Ok(Outcome::Duplicate);
    }
    // Apply your own effect here, in the same transaction. An event without a payload has no
    // effect. A payload that is not a claim fails, and its event is neither recorded nor skipped.
    transaction
        .execute(
            "INSERT INTO claim_totals (currency, claims, amount)
             SELECT claim ->> 'currency', 1, (claim ->> 'amount')::numeric
             FROM (SELECT $1::text::jsonb AS claim) AS event
             WHERE claim IS NOT NULL
             ON CONFLICT (currency) DO UPDATE
             SET claims = claim_totals.claims + 1,
                 amount = claim_totals.amount + excluded.amount",
            &[&payload],
        )
        .await?;
    transaction.commit().await?;
    Ok(Outcome::Processed)
}

/// Returns the event id from the `id` header, which outboxd sets to the outbox row's primary key.
fn event_id(message: &BorrowedMessage<'_>) -> anyhow::Result<Uuid> {
    message
        .headers()
        .and_then(|headers| headers.iter().find(|header| header.key == "id"))
        .and_then(|header| as_text(header.value))
        .and_then(|id| id.parse().ok())
        .with_context(|| {
            format!(
                "the record at partition {} offset {} has no \"id\" header with a UUID, so it is not an \
                 outbox event",
                message.partition(),
                message.offset()
            )
        })
}

/// Returns the bytes as a string if they are valid UTF-8.
fn as_text(bytes: Option<&[u8]>) -> Option<&str> {
    std::str::from_utf8(bytes?).ok()
}

/// Connects to the database. Use a TLS connector, such as tokio-postgres-rustls, for a remote
/// server.
async fn connect(url: &str) -> anyhow::Result<Client> {
    let (client, connection) = tokio_postgres::connect(url, NoTls)
        .await
        .context("could not connect to PostgreSQL")?;
    // The task fails if the connection breaks, and the next query reports the error.
    tokio::spawn(connection);
    Ok(client)
}
