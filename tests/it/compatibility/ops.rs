//! Tests the deprecated counter methods of `ops::Connector`.

use outboxd::ops::{ConnectorInfo, Monitor};

#[test]
fn each_counter_method_increments_its_own_metric() {
    let monitor = Monitor::new("test");
    let connector = monitor.connector(ConnectorInfo::named("orders"));
    connector.passed_over();
    (0..2).for_each(|_| connector.read_by_snapshot());
    (0..3).for_each(|_| connector.reconnected());
    connector.skipped(4);

    let metrics = monitor.metrics();
    for expected in [
        r#"outboxd_skipped_events_total{connector="orders"} 1"#,
        r#"outboxd_snapshot_rows_total{connector="orders"} 2"#,
        r#"outboxd_reconnects_total{connector="orders"} 3"#,
        r#"outboxd_skipped_duplicates_total{connector="orders"} 4"#,
    ] {
        let found = metrics.lines().any(|line| line == expected);
        assert!(found, "{expected} not found in:\n{metrics}");
    }
}
