//! Scenarios in which the mapping changes while events from before a migration are waiting.

use super::deployment::{Deployment, OUTBOX, Rows, find_between};
use super::relay::Verdict;
use super::source::Source;

const KEY: &str = "transforms.outbox.table.field.event.key";
const PAYLOAD: &str = "transforms.outbox.table.field.event.payload";
const PLACEMENT: &str = "transforms.outbox.table.fields.additional.placement";

/// Returns a stopped deployment in which the events 2 and 3 are waiting.
async fn with_backlog(source: Box<dyn Source>) -> Deployment {
    let mut deployment = Deployment::delivering(source).await;
    deployment.stop().await;
    deployment.write(OUTBOX, 2, Rows::Kept).await;
    deployment
}

async fn add_tenant(deployment: &Deployment) {
    let source = &deployment.source;
    source.add_column(OUTBOX, "tenant").await;
    source.set_default(OUTBOX, "tenant", "7").await;
    source.log_new_columns().await;
}

/// Expects `check`, `peek` and a start to name event 2, and returns the start's message.
async fn assert_blocked(deployment: &mut Deployment, reason: &str) -> String {
    let setup = &deployment.relay.setup;
    let check = setup.run_command("check", &[]);
    check.assert_exit(3, &["stops at event 2 from", reason]);
    let peek = setup.run_command("peek", &[]).to_string();
    assert!(
        peek.contains("event 3 from") && peek.contains(reason),
        "{peek}"
    );

    deployment.relay.spawn();
    let relay = &deployment.relay;
    let message = relay.wait_until("outboxd stops", Verdict::failure).await;
    assert!(
        message.contains("event 2 from") && message.contains(reason),
        "{message}"
    );
    message
}

pub async fn events_predate_a_header(source: Box<dyn Source>) {
    let mut deployment = with_backlog(source).await;
    add_tenant(&deployment).await;
    deployment.write(OUTBOX, 1, Rows::Kept).await;
    deployment.set("outboxd.message.header.own", "tenant");
    deployment.set(PLACEMENT, "tenant:header:placed");

    let setup = &deployment.relay.setup;
    setup.run_command("check", &[]).assert_exit(0, &[]);
    let peek = setup.run_command("peek", &[]);
    peek.assert_exit(0, &["event 2", "event 4"]);
    let find = setup.run_command("find", &["2"]).to_string();
    assert!(find.contains("pending"), "{find}");

    deployment.start().await;
    deployment.assert_delivered().await;
    let records = deployment.read_records();
    for name in ["own", "placed"] {
        let values = Vec::from_iter(records.iter().map(|record| record.header(name)));
        assert_eq!(values, [None, None, None, Some("7".to_owned())], "{name}");
    }
}

pub async fn events_predate_the_key(source: Box<dyn Source>) {
    let mut deployment = with_backlog(source).await;
    add_tenant(&deployment).await;
    deployment.set(KEY, "tenant");

    let message = assert_blocked(&mut deployment, "added column 'tenant'").await;
    assert!(
        message.contains(&format!("with the former value of {KEY}")),
        "{message}"
    );
    let on_call = deployment.relay.on_call();
    on_call.wait_for_blocker("2").await;
    assert_eq!(
        [on_call.state_of("2"), on_call.state_of("3")],
        ["blocking", "blocked"]
    );

    let address = deployment.relay.process().wait_for_http_address().await;
    let arguments = ["--id", "2", "--reason", "too old", "--http", &address];
    let skip = deployment.relay.setup.run_command("skip", &arguments);
    skip.assert_exit(0, &["The running instance continues"]);
    deployment.give_up(&[2]);

    deployment.set(KEY, "aggregateid");
    deployment.restart().await;
    deployment.assert_delivered().await;
    deployment.stop().await;

    deployment.set(KEY, "tenant");
    let check = deployment.relay.setup.run_command("check", &[]);
    check.assert_exit(0, &[]);
}

pub async fn events_predate_a_rename(source: Box<dyn Source>) {
    let mut deployment = with_backlog(source).await;
    deployment.rename_payload_column(OUTBOX, "body").await;
    deployment.write(OUTBOX, 1, Rows::Kept).await;
    deployment.set(PAYLOAD, "body");

    let message = assert_blocked(&mut deployment, "renamed or added column 'body'").await;
    deployment.stop().await;

    // The command also works without a running instance.
    deployment.run_printed_fix(&message).await;
    deployment.give_up(&[2]);

    let check = deployment.relay.setup.run_command("check", &[]);
    check.assert_exit(3, &["stops at event 3 from"]);
    if let Some(place) = find_between(&check.stdout, "column.names=", "COLUMN, ...") {
        let columns = format!("{place}id, aggregatetype, aggregateid, body, created_at)");
        deployment.set("outboxd.binlog.column.names", &columns);
    } else {
        deployment.set(PAYLOAD, "payload");
        deployment.relay.spawn();
        deployment.wait_for_event(3).await;
        let relay = &deployment.relay;
        relay.wait_until("outboxd stops", Verdict::failure).await;
        deployment.stop().await;
        deployment.set(PAYLOAD, "body");
    }

    let check = deployment.relay.setup.run_command("check", &[]);
    check.assert_exit(0, &[]);
    deployment.start().await;
    deployment.assert_delivered().await;
}
