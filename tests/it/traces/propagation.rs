//! Without an exporter, a row's trace context reaches the record unchanged.

use super::{COLUMN_OPTION, PARENT, SECRET, insert, records, set_variable, traced_outbox};
use crate::support::collector::Collector;
use crate::support::topic::Record;

/// Lists the headers up to `id`, with the values of those before it. `$` is the valid traceparent.
fn leading_headers(record: &Record) -> String {
    let names = record.headers.iter().map(|(name, _)| name);
    let names = names.take_while(|name| *name != "id");
    let headers = names.map(|name| format!("{name}={} ", record.header(name).unwrap()));
    String::from_iter(headers).replace(PARENT, "$")
}

#[tokio::test(flavor = "multi_thread")]
async fn context_is_the_same_in_stream_peek_replay_and_dead_letters() {
    const BOTH: &str = "traceparent=$ tracestate=k=v ";
    let cases = [
        ("$", "traceparent=$ "),
        (
            "#date\ntracestate=k\\=v\nbaggage=user\\=alice\ntraceparent=$\n",
            "traceparent=$ tracestate=k=v baggage=user=alice ",
        ),
        (r#"{"traceparent":"$","tracestate":"k=v"}"#, BOTH),
        ("NULL", ""),
        (SECRET, ""),
        ("traceparent=$\ntracestate=invalid", "traceparent=$ "),
    ];
    let (database, mut setup) = traced_outbox().await;
    setup.set("outboxd.poison.policy", "dead-letter");
    setup.set(
        "outboxd.poison.topic",
        &format!("{}.dead.events", database.name),
    );
    for (context, _) in cases {
        insert(&database, "claim", &context.replace('$', PARENT), 1).await;
    }
    let output = setup.run_command("peek", &["-n", "1"]);
    output.assert_exit(0, &["traceparent", PARENT]);
    insert(&database, "no topic", PARENT, 1).await;

    let mut outboxd = setup.start().await;
    database.wait_until_confirmed().await;
    let headers = || Vec::from_iter(records(&database, "claim").iter().map(leading_headers));
    let expected = cases.map(|(_, headers)| headers);
    assert_eq!(headers(), expected);
    assert_eq!(
        records(&database, "dead")[0].header("traceparent").unwrap(),
        PARENT
    );
    let invalid = outboxd.metric("outboxd_invalid_trace_contexts_total").await;
    assert_eq!(invalid, Some(2.0));
    assert_eq!(outboxd.stop().await, 0);
    let log = outboxd.log();
    assert_eq!(
        log.matches("The trace context of event").count(),
        1,
        "{log}"
    );
    assert!(!log.contains(SECRET), "{log}");
    assert!(!log.contains("alice"), "{log}");

    database
        .execute("DELETE FROM outbox WHERE aggregate_type <> 'claim'")
        .await;
    let output = setup.run_command("replay", &["--all", "--apply"]);
    output.assert_exit(0, &["6 events sent again"]);
    assert_eq!(headers()[cases.len()..], expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn records_are_unchanged_unless_the_file_asks_for_tracing() {
    let (database, mut setup) = traced_outbox().await;
    let collector = Collector::mock().await;
    collector.configure(&mut setup);
    setup.connector.remove(COLUMN_OPTION);
    let mut outboxd = setup.start().await;
    insert(&database, "claim", PARENT, 1).await;
    database.wait_until_confirmed().await;
    assert_eq!(outboxd.stop().await, 0);
    let log = outboxd.log();
    assert!(log.contains("set outboxd.tracing.context"), "{log}");
    let names = records(&database, "claim").remove(0).headers.into_iter();
    assert_eq!(
        Vec::from_iter(names.map(|(name, _)| name)),
        ["id", "eventType"]
    );
    assert_eq!(collector.request_headers().len(), 0);

    // Neither a missing column nor an unsupported protocol prevents delivery.
    set_variable(&mut setup, "OTEL_EXPORTER_OTLP_PROTOCOL", "grpc");
    setup.set("outboxd.tracing.context", "trace");
    let output = setup.run_command("check", &[]);
    let missing = "Column 'trace' (outboxd.tracing.context) does not exist";
    output.assert_exit(0, &[missing, "supports only OTLP over HTTP"]);
    setup.set("outboxd.tracing.context", "tracingspancontext");
    let outboxd = setup.start().await;
    insert(&database, "claim", PARENT, 1).await;
    database.wait_until_confirmed().await;
    outboxd.wait_for_log("Spans are not exported").await;
    assert_eq!(
        leading_headers(&records(&database, "claim")[1]),
        "traceparent=$ "
    );
}
