//! Measures `outboxd audit` on a million rows, a thousand of which are missing from the topics.

use std::time::Instant;

use crate::BenchOptions;
use crate::machine;
use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::Setup;
use crate::testbed::{EVENT_TYPES, Testbed};

const ROWS: f64 = 1_000_000.0;

pub async fn measure(testbed: &Testbed, options: &BenchOptions) {
    let database = TestDatabase::with_outbox(testbed.services()).await;
    let topics = testbed.create_topics(&database.name).await;
    let mut setup = Setup::new(&database);
    let route = format!("{}.${{routedByValue}}", database.name);
    setup.set("transforms.outbox.route.topic.replacement", &route);
    setup.set("database.sslmode", "prefer");
    setup.set("snapshot.mode", "no_data");
    let insert = |rows: u64| {
        format!(
            "INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
             SELECT gen_random_uuid(), '{}', n % 10000, 'T', jsonb_build_object('text', repeat('x', 280))
             FROM generate_series(1, {rows}) n",
            EVENT_TYPES[0]
        )
    };
    let rows = (ROWS * options.share) as u64;
    let missing = rows / 1000;
    // Inserted before the slot exists, so these rows are not streamed.
    database.execute(&insert(missing)).await;
    let mut outboxd = setup.start().await;
    database.execute(&insert(rows - missing)).await;
    database.wait_until_confirmed().await;
    for arguments in [&["--all", "--send"][..], &["--all"]] {
        machine::wait_until_idle(0.3).await;
        let (started, mut megabytes) = (Instant::now(), 0.0);
        let audit = setup.spawn_command("audit", arguments);
        let exited = eventually("the audit exits", async || {
            megabytes = machine::peak_megabytes(audit.pid()).unwrap_or(megabytes);
            audit.exit_status()
        });
        assert!(exited.await.success());
        let (arguments, seconds) = (arguments.join(" "), started.elapsed().as_secs_f64());
        println!("audit {arguments}: {rows} rows in {seconds:.1} s, {megabytes:.0} MB");
        assert_eq!(topics.count(), rows, "each event is sent exactly once");
    }
    outboxd.stop().await;
    topics.delete().await;
}
