//! A failover that keeps the delivered transactions causes no duplicates. One that does not, or a
//! restore, loses no event.

use std::process::Command;

use super::fixture::{Outbox, Source, crash_after_commit};
use crate::support::services::{DedicatedPostgres, Services};
use crate::support::topic::isolation;

/// A stopped copy of a server, including its slots, as a disk snapshot would be.
struct Backup<'p>(&'p DedicatedPostgres);

impl<'p> Backup<'p> {
    async fn take(postgres: &'p DedicatedPostgres, outbox: &mut Outbox) -> Self {
        postgres.stop("fast");
        let data = postgres.data_dir();
        let copy = (Command::new("cp").arg("-a"))
            .args([&data, &data.with_extension("backup")])
            .status();
        assert!(copy.unwrap().success());
        postgres.restart(&[]);
        outbox.database.reconnect().await;
        Self(postgres)
    }

    /// Replaces the server. With `promote`, the copy starts a new timeline, like a lagging standby.
    async fn restore(self, outbox: &mut Outbox, promote: bool) {
        self.0.stop("immediate");
        let data = self.0.data_dir();
        std::fs::remove_dir_all(&data).unwrap();
        std::fs::rename(data.with_extension("backup"), &data).unwrap();
        if promote {
            std::fs::write(data.join("standby.signal"), "").unwrap();
        }
        self.0.restart(&[]);
        outbox.database.reconnect().await;
        if promote {
            outbox.database.execute("SELECT pg_promote()").await;
        }
    }
}

async fn insert_numbered(outbox: &Outbox, numbers: impl IntoIterator<Item = u32>) {
    for number in numbers {
        let sql =
            format!("INSERT INTO outbox VALUES (gen_random_uuid(), 'claim', 'k', 't', '{number}')");
        outbox.database.execute(&sql).await;
    }
}

fn delivered_numbers(outbox: &Outbox) -> Vec<u32> {
    let records = isolation::read_committed(outbox.kafka(), &outbox.topic("claim"));
    let numbers = records.iter().map(|record| record.value_text().parse());
    numbers.collect::<Result<_, _>>().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn lagging_slot_causes_duplicates_only_if_a_failover_loses_delivered_transactions() {
    let postgres = DedicatedPostgres::start();
    let mut outbox = Outbox::create(Source::Wal, Services::shared().with_postgres(&postgres)).await;
    outbox.create_topic("claim").await;
    let mut setup = outbox.setup();
    insert_numbered(&outbox, 1..=3).await;
    crash_after_commit(&mut setup).await;
    let slot = outbox.database.name.clone();
    postgres.fail_over_to_standby(&[&slot], &[]).await;
    outbox.database.reconnect().await;
    insert_numbered(&outbox, 4..=5).await;
    let mut outboxd = setup.spawn();
    outbox.assert_delivered_once("claim").await;
    assert_eq!(outboxd.stop().await, 0);

    // The next standby lacks events 8 and 9, and its slot lags behind events 6 and 7.
    insert_numbered(&outbox, 6..=7).await;
    let backup = Backup::take(&postgres, &mut outbox).await;
    insert_numbered(&outbox, 8..=9).await;
    let mut outboxd = setup.spawn();
    outbox.wait_until_delivered().await;
    assert_eq!(outboxd.stop().await, 0);
    backup.restore(&mut outbox, true).await;
    insert_numbered(&outbox, 10..=40).await;
    let outboxd = setup.spawn();
    outbox.wait_until_delivered().await;
    let expected = Vec::from_iter((1..=9).chain(6..=7).chain(10..=40));
    assert_eq!(delivered_numbers(&outbox), expected);
    outboxd.wait_for_log("lost in a failover").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn restored_database_loses_no_event_although_positions_repeat() {
    let postgres = DedicatedPostgres::start();
    // The new WAL passes the stored position, and polled rows get the same keys.
    for (source, new_events) in [(Source::Wal, 200), (Source::Polling, 20)] {
        let mut outbox = Outbox::create(source, Services::shared().with_postgres(&postgres)).await;
        outbox.create_topic("claim").await;
        let setup = outbox.setup();
        let backup = Backup::take(&postgres, &mut outbox).await;
        insert_numbered(&outbox, 1..=20).await;
        let mut outboxd = setup.spawn();
        outbox.wait_until_delivered().await;
        assert_eq!(outboxd.stop().await, 0);
        backup.restore(&mut outbox, false).await;
        insert_numbered(&outbox, 21..=20 + new_events).await;
        let mut outboxd = setup.spawn();
        outbox.wait_until_delivered().await;
        let expected = Vec::from_iter(1..=20 + new_events);
        assert_eq!(delivered_numbers(&outbox), expected, "{}", outboxd.log());
        if source == Source::Wal {
            outboxd.wait_for_log("lost in a failover or restore").await;
        }
        assert_eq!(outboxd.stop().await, 0);
    }
}
