//! Delivery from tables that are described by a mapping.

use crate::sqlserver::configure_polling;
use crate::sqlserver::events::{COMPOSITE_KEY, Events, NUMBER_KEY, TEXT_KEY, UUID_KEY};
use crate::support::outboxd::Setup;
use crate::support::polled::{assert_sequences_eq, delivered_sequences};
use crate::support::service_bus::MockServiceBus;
use crate::support::services::Services;
use crate::support::topic::{self, Record};

const SENT: &str = "Status = 'SENT' AND SentAt IS NOT NULL";

/// Sends the events to a new topic with one partition, and returns its name.
async fn use_new_topic(setup: &mut Setup) -> String {
    let name = format!("events-{}", uuid::Uuid::new_v4());
    topic::create_with_max_message_bytes(&Services::shared().kafka, &name, "100000").await;
    setup.set("outboxd.topic.map", &format!("*={name}"));
    name
}

fn ids_in(name: &str) -> Vec<String> {
    let records = topic::read_all(&Services::shared().kafka, name);
    records.iter().map(Record::id).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn any_key_is_delivered_audited_and_replayed_in_order() {
    for key in [UUID_KEY, TEXT_KEY, COMPOSITE_KEY, NUMBER_KEY] {
        let events = Events::create(key).await;
        let mut setup = events.setup();
        let topic = use_new_topic(&mut setup).await;
        let abandoned = events.insert_with("a", "Status = 'FAILED'").await;
        let pending = events.insert_many(&["a", "b"], 12).await;
        let mut outboxd = setup.spawn();
        events.wait_for(SENT, &pending).await;
        assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
        assert_eq!(ids_in(&topic), pending, "{key}");
        assert_eq!(
            events.ids("Status = 'FAILED' AND SentAt IS NULL").await,
            [&*abandoned]
        );

        let audit = setup.run_command("audit", &["--all"]);
        audit.assert_exit(0, &["delivered      12\n", "missing        0\n"]);
        let replay = setup.run_command("replay", &["--all", "--except", &abandoned, "--apply"]);
        replay.assert_exit(0, &["12 events sent again"]);
        assert_eq!(ids_in(&topic)[12..], pending, "{key}");
        events.server.assert_no_unknown_statements();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn row_that_is_not_due_blocks_nothing_and_follows_later() {
    let events = Events::create(NUMBER_KEY).await;
    let mut setup = events.setup();
    setup.set(
        "outboxd.poll.due",
        "AvailableAt IS NULL OR AvailableAt <= SYSDATETIMEOFFSET()",
    );
    let topic = use_new_topic(&mut setup).await;
    let scheduled = events
        .insert_with("a", "AvailableAt = DATEADD(day, 1, SYSDATETIMEOFFSET())")
        .await;
    let due = events.insert("a").await;
    setup
        .run_command("status", &[])
        .assert_exit(1, &["pending         1 row", "is late: 1 pending row"]);
    let _outboxd = setup.spawn();
    events.wait_for(SENT, std::slice::from_ref(&due)).await;
    events
        .update(&scheduled, "AvailableAt = SYSDATETIMEOFFSET()")
        .await;
    events.wait_for("Status = 'NEW'", &[]).await;
    assert_eq!(ids_in(&topic), [due, scheduled]);
    events.server.assert_no_unknown_statements();
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_row_blocks_its_key_across_restarts_until_retried_or_discarded() {
    let events = Events::create(UUID_KEY).await;
    let bus = MockServiceBus::start(&["--queue", "claim-events"]);
    let mut setup = configure_polling(events.setup(), "single", &bus);
    setup.set("outboxd.poll.max.attempts", "2");
    let too_large = format!("Tries = 40, Payload = '{}'", "x".repeat(300_000));
    let dead = [
        events.insert_with("a", &too_large).await,
        events.insert_with("b", &too_large).await,
    ];
    let blocked = events.insert_many(&["a", "b"], 2).await;
    let mut outboxd = setup.spawn();
    let has_given_up = "Status = 'FAILED' AND Tries = 42 AND Reason LIKE 'outboxd gave up: %'";
    events.wait_for(has_given_up, &dead).await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());

    let other = events.insert("c").await;
    let _outboxd = setup.spawn();
    events.wait_for(SENT, std::slice::from_ref(&other)).await;
    setup
        .run_subcommand(&["dead", "list"], &[])
        .assert_exit(0, &[&dead[0], &dead[1]]);
    events.update(&dead[0], "Payload = '{}'").await;
    setup
        .run_subcommand(&["dead", "retry"], &["--id", &dead[0]])
        .assert_exit(0, &[]);
    events.wait_for("Status = 'NEW'", &blocked[1..]).await;
    let discard = ["--all", "--reason", "obsolete"];
    setup
        .run_subcommand(&["dead", "discard"], &discard)
        .assert_exit(0, &["1 row discarded"]);
    events.wait_for("Status <> 'SENT'", &[]).await;
    let sent: Vec<String> = bus.accepted().into_iter().map(|it| it.id).collect();
    assert_eq!(sent, [&*other, &dead[0], &blocked[0], &blocked[1]]);
    assert_eq!(
        events.ids("Reason = 'discarded: obsolete'").await,
        dead[1..]
    );
    events.server.assert_no_unknown_statements();
}

#[tokio::test(flavor = "multi_thread")]
async fn row_is_dead_as_soon_as_a_failure_ends_its_pending_state() {
    let events = Events::create(TEXT_KEY).await;
    let bus = MockServiceBus::start(&["--queue", "claim-events"]);
    let mut setup = configure_polling(events.setup(), "single", &bus);
    setup.set("outboxd.poll.pending", "Status = 'NEW' AND Tries < 1");
    let dead = events.insert(&"k".repeat(130)).await;
    let mut outboxd = setup.spawn();
    events
        .wait_for(
            "Status = 'FAILED' AND Tries = 1",
            std::slice::from_ref(&dead),
        )
        .await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    // `on.retry` does not reset the count.
    let retry = setup.run_subcommand(&["dead", "retry"], &["--all"]);
    assert!(
        retry
            .to_string()
            .contains("outboxd.poll.on.retry does not make them pending"),
        "{retry}"
    );
    assert_eq!(
        events.ids("Status = 'FAILED' AND Reason IS NOT NULL").await,
        [dead]
    );
    events.server.assert_no_unknown_statements();
}

#[tokio::test(flavor = "multi_thread")]
async fn mark_that_leaves_a_row_pending_is_undone_and_reported() {
    for instances in ["single", "any"] {
        let events = Events::create(UUID_KEY).await;
        let bus = MockServiceBus::start(&["--queue", "claim-events"]);
        let mut setup = configure_polling(events.setup(), instances, &bus);
        setup.set(
            "outboxd.poll.pending",
            "Status = 'NEW' OR AggregateId = 'stuck'",
        );
        let first = events.insert("a").await;
        let outboxd = setup.spawn();
        events.wait_for(SENT, std::slice::from_ref(&first)).await;
        let stuck = events.insert("stuck").await;
        outboxd
            .wait_for_problem("row_failed", "is still pending after it is marked")
            .await;
        events
            .wait_for(
                "Status = 'NEW' AND SentAt IS NULL",
                std::slice::from_ref(&stuck),
            )
            .await;
        assert_eq!(bus.accepted_count(), 2, "{}", outboxd.log());
        events.server.assert_no_unknown_statements();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn several_instances_deliver_every_row() {
    for instances in ["keys", "any"] {
        let events = Events::create(UUID_KEY).await;
        let bus = MockServiceBus::start(&["--queue", "claim-events"]);
        let setup = configure_polling(events.setup(), instances, &bus);
        let _instances = [setup.spawn(), setup.spawn()];
        for _ in 0..3 {
            events
                .insert_many(&["a", "b", "c", "d", "e", "f", "g"], 40)
                .await;
            events.wait_for("Status = 'NEW'", &[]).await;
        }
        let (mut delivered, mut written) = (
            delivered_sequences(&bus.accepted()),
            events.sequences(SENT).await,
        );
        if instances == "any" {
            delivered
                .values_mut()
                .chain(written.values_mut())
                .for_each(|ids| ids.sort());
        }
        assert_sequences_eq(&delivered, &written);
        events.server.assert_no_unknown_statements();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn retention_deletes_only_expired_delivered_rows() {
    // The first table has more expired rows than one statement deletes.
    for (key, expired) in [(UUID_KEY, 520), (COMPOSITE_KEY, 3), (NUMBER_KEY, 3)] {
        let events = Events::create(key).await;
        let mut setup = events.setup();
        setup.set("outboxd.poll.keep.days", "7");
        use_new_topic(&mut setup).await;
        let long_ago = "SentAt = DATEADD(day, -8, SYSUTCDATETIME())";
        events.insert_many(&["a"], expired).await;
        events
            .server
            .run(&format!(
                "UPDATE dbo.Events SET Status = 'SENT', {long_ago}"
            ))
            .await;
        let kept = [
            events
                .insert_with("a", &format!("Status = 'FAILED', {long_ago}"))
                .await,
            events
                .insert_with("a", "Status = 'SENT', SentAt = SYSUTCDATETIME()")
                .await,
            events.insert_with("a", long_ago).await,
        ];
        let outboxd = setup.spawn();
        outboxd
            .wait_for_log(&format!("will delete {expired} delivered rows"))
            .await;
        events.wait_for("Status <> 'NEW'", &kept).await;
        events.server.assert_no_unknown_statements();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_pending_rows_are_deleted_on_delivery() {
    let events = Events::create(TEXT_KEY).await;
    let mut setup = events.plain_setup();
    setup.set("outboxd.poll.pending", "Status = 'NEW'");
    setup.set("outboxd.poll.keep.days", "0");
    let topic = use_new_topic(&mut setup).await;
    let abandoned = events.insert_with("a", "Status = 'FAILED'").await;
    let pending = events.insert_many(&["a"], 3).await;
    let _outboxd = setup.spawn();
    events.wait_for("1 = 1", &[abandoned]).await;
    assert_eq!(ids_in(&topic), pending);
    events.server.assert_no_unknown_statements();
}

#[tokio::test(flavor = "multi_thread")]
async fn key_can_be_a_json_field_or_absent() {
    for (key, expected_key, is_blocked) in [
        ("Payload->order->id", Some(&b"b"[..]), true),
        ("none", None, false),
    ] {
        let events = Events::create(UUID_KEY).await;
        let mut setup = events.setup();
        setup.set("outboxd.message.key", key);
        setup.set("outboxd.poll.instances", "keys");
        let topic = use_new_topic(&mut setup).await;
        let dead = "Status = 'FAILED', Reason = 'outboxd gave up: test', AggregateId = NULL";
        events.insert_with("a", dead).await;
        events
            .insert_with("c", &format!("{dead}, Payload = 'not JSON'"))
            .await;
        let rows = events.insert_many(&["a", "b"], 2).await;
        let sent = &rows[usize::from(is_blocked)..];
        let _outboxd = setup.spawn();
        events.wait_for(SENT, sent).await;
        let records = topic::read_all(&Services::shared().kafka, &topic);
        assert_eq!(records.iter().map(Record::id).collect::<Vec<_>>(), sent);
        assert_eq!(records.last().unwrap().key.as_deref(), expected_key);
        events.server.assert_no_unknown_statements();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn stranded_rows_are_counted_once_with_any_key() {
    for key in [UUID_KEY, TEXT_KEY, COMPOSITE_KEY, NUMBER_KEY] {
        let events = Events::create(key).await;
        events.insert_many(&["a"], 35).await;
        events
            .server
            .run("UPDATE dbo.Events SET Status = 'SENDING'")
            .await;
        events.insert_with("a", "Status = 'SENT'").await;
        events
            .insert_with("a", "AvailableAt = DATEADD(day, 9, SYSDATETIMEOFFSET())")
            .await;
        let mut setup = events.setup();
        setup.use_small_limits();
        setup.set("outboxd.poll.due", "AvailableAt <= SYSDATETIMEOFFSET()");
        let status = setup.run_command("status", &[]);
        status.assert_exit(1, &["stranded        35 rows (Status 'SENDING': 35)"]);
        // Without a status column, there is only a total.
        setup.set("outboxd.poll.pending", "SentAt IS NULL");
        setup.set("outboxd.poll.ignored", "Status = 'SENDING'");
        setup
            .run_command("status", &[])
            .assert_exit(1, &["stranded        1 row\n"]);
        events.server.assert_no_unknown_statements();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn index_on_the_status_spares_the_search_the_delivered_rows() {
    let events = Events::create(NUMBER_KEY).await;
    events
        .server
        .run("CREATE INDEX [IX_Status] ON [dbo].[Events] ([Status]);")
        .await;
    events.insert_with("a", "Status = 'SENT', Tries = 7").await;
    events
        .insert_with("a", "Status = 'SENDING', Tries = 1")
        .await;
    let mut setup = events.setup();
    // This fails if the delivered row is examined.
    setup.set(
        "outboxd.poll.delivered",
        "1 / (Tries - 7) = 1 AND Status = 'SENT'",
    );

    let status = setup.run_command("status", &[]);
    status.assert_exit(1, &["stranded        1 row (Status 'SENDING': 1)"]);
    events.server.assert_no_unknown_statements();
}

#[tokio::test(flavor = "multi_thread")]
async fn binary_uuid_can_be_the_key() {
    let events = Events::create(&format!("Owner binary(16), {NUMBER_KEY}")).await;
    events
        .insert_with("a", "Owner = 0x00D82233445566778899AABBCCDDEEFF")
        .await;
    let mut setup = events.setup();
    setup.set("outboxd.message.key", "Owner|uuid-dotnet");

    let peek = setup.run_command("peek", &[]);
    peek.assert_exit(0, &["3322d800-5544-7766-8899-aabbccddeeff"]);
    events.server.assert_no_unknown_statements();
}
