//! A connection that breaks within the same event each time.

use super::outboxd::{Outboxd, Setup, State};
use super::proxy::{Direction, Fault, Proxy};

/// The size of an event that no connection can carry during the loop.
pub const EVENT_BYTES: usize = 900_000;

/// Has `write` commit such an event, and requires that a new connection does not pass for a recovery.
/// Then lets the event through, and requires that an idle connector recovers too.
pub async fn assert_only_progress_recovers(
    setup: &Setup,
    outboxd: &Outboxd,
    proxy: &Proxy,
    write: impl AsyncFnOnce(),
) {
    proxy.set_fault(Fault::CutMidMessage(EVENT_BYTES / 3));
    write().await;
    outboxd.wait_for_reconnects(3).await;

    // A slow stream can be frozen while it is within the event.
    proxy.set_fault_for_new_connections(Fault::Throttled(100_000));
    let reconnects = outboxd.reconnects().await;
    proxy.cut();
    outboxd.wait_for_reconnects(reconnects + 1).await;
    proxy.set_fault(Fault::Stalled(Direction::ToClient));
    proxy.set_fault_for_new_connections(Fault::None);

    assert_eq!(outboxd.get("/health/ready").await.0, 503);
    let log = outboxd.log();
    let address = outboxd.wait_for_http_address().await;
    let status = setup.run_command("status", &["--http", &address]);
    status.assert_exit(1, &["page: "]);

    proxy.set_fault(Fault::None);
    outboxd.wait_for_state(State::Streaming).await;
    let count_resumptions = |log: &str| log.matches("Delivery has resumed").count();
    assert!(count_resumptions(&outboxd.log()) > count_resumptions(&log));

    let reconnects = outboxd.reconnects().await;
    proxy.cut();
    outboxd.wait_for_reconnects(reconnects + 1).await;
    outboxd.wait_for_state(State::Streaming).await;
}
